//! [`Remote`]: writes a stream in another slot than the source's, by PIPELINE.APPEND at its primary.
//!
//! That holds also while this server owns both slots, because either may move between two attempts.

use ferrokit_protocol::{Protocol, Reply, parse_integer};
use ferrokit_redis::streams::StreamEntry;
use ferrokit_server_cluster::forwarding::errand::{Errand, Merge, Part, Target};
use ferrokit_server_cluster::forwarding::{self, Forwarder, Origin};
use ferrokit_server_cluster::state::Clustering;
use ferrokit_slots::slot_of;

use super::assignment::{Assignment, REPLICAS_TIME_MAX};
use super::parent::{Parent, position_in};
use super::retry::Failure;
use crate::pipelines::targets;

const REPLY_BYTES_MAX: usize = 64 << 10;

/// The links of one courier to the primaries of its streams.
pub(super) struct Remote<'r> {
    assignment: &'r Assignment,
    cluster: &'r Clustering,
    forwarder: Forwarder,
}

impl<'r> Remote<'r> {
    pub(super) fn new(assignment: &'r Assignment, cluster: &'r Clustering) -> Self {
        Self { assignment, cluster, forwarder: Forwarder::default() }
    }

    /// Completes when the stream has the entries. It may have had some of them before.
    pub(super) async fn append(
        &mut self,
        key: &[u8],
        entries: &[StreamEntry],
    ) -> Result<(), Failure> {
        let Assignment { definition, source, .. } = self.assignment;
        let epoch = definition.epoch.to_string();
        let origin = targets::origin_of(source);
        let head_of = |entry: &StreamEntry| [entry.id.to_string(), entry.fields.len().to_string()];
        let heads: Vec<_> = entries.iter().map(head_of).collect();
        let mut words = vec![b"PIPELINE.APPEND".as_slice(), key];
        words.extend([&definition.name, &epoch, &origin].map(String::as_bytes));
        for (head, entry) in heads.iter().zip(entries) {
            words.extend(head.iter().map(String::as_bytes));
            words.extend(entry.fields.iter().flat_map(|(name, value)| [&**name, &**value]));
        }
        let part = Part::new(Target::Slot(slot_of(key))).with(words);
        line_of(&self.run(Errand::new(vec![part], Merge::Any, true)).await?)?;
        self.await_replicas().await
    }

    /// Otherwise a failover of the stream's shard could lose entries that the position has passed.
    async fn await_replicas(&mut self) -> Result<(), Failure> {
        let wanted = self.assignment.definition.replicas.cast_signed();
        if wanted == 0 {
            return Ok(());
        }
        let words = ["WAIT".into(), wanted.to_string(), REPLICAS_TIME_MAX.as_millis().to_string()];
        let part = |node| Part::new(Target::Server(node)).with(words.iter().map(String::as_bytes));
        let parts = self.forwarder.written().iter().copied().map(part).collect();
        if self.forwarder.begin_wait() == Some(true) {
            let reply = self.run(Errand::new(parts, Merge::Wait(wanted), false)).await?;
            if parse_integer(line_of(&reply)?) >= Some(wanted) {
                return Ok(());
            }
        }
        Err(Failure::other("too few replicas of the destination's shard have the entries"))
    }

    /// Whether the pipeline has delivered an entry of a part, or that part is gone.
    pub(super) async fn has_passed(&mut self, parent: &Parent) -> Result<bool, Failure> {
        let words = [b"XINFO".as_slice(), b"GROUPS", &parent.part];
        let part = Part::new(Target::Slot(slot_of(&parent.part))).with(words);
        let reply = self.run(Errand::new(vec![part], Merge::Any, false)).await?;
        if reply.starts_with(b"-ERR no such key") {
            return Ok(true);
        }
        line_of(&reply)?;
        Ok(position_in(&reply, &self.assignment.definition.group()) >= Some(parent.id))
    }

    async fn run(&mut self, mut errand: Errand) -> Result<Vec<u8>, Failure> {
        let Assignment { services, definition, .. } = self.assignment;
        let origin = Origin {
            gate: &self.cluster.gate,
            clock: &*services.host.env.clock,
            settings: &services.settings,
            user: &definition.user,
            protocol: Protocol::Resp2,
            reply_bytes_max: REPLY_BYTES_MAX,
            is_interactive: false,
        };
        let mut reply = Reply::new(origin.protocol, usize::MAX);
        match self.forwarder.run(&origin, &mut errand, &mut reply).await {
            Ok(()) => Ok(reply.unsent().to_vec()),
            Err(forwarding::Failure::Refused(refusal)) => Err(refusal.into()),
            Err(forwarding::Failure::Lost) => {
                Err(Failure::other("the link to the destination's shard has broken"))
            }
        }
    }
}

/// A reply of one line, without its type.
fn line_of(reply: &[u8]) -> Result<&[u8], Failure> {
    match reply.trim_ascii_end() {
        [b'-', error @ ..] => Err(Failure::other(&String::from_utf8_lossy(error))),
        line => Ok(line.get(1..).unwrap_or_default()),
    }
}
