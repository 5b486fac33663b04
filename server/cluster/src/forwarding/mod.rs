//! [`Forwarder`]: passes a client's requests on to the primaries of their slots.
//!
//! Each client has links of its own, which are clients of the other servers under the same user. So
//! permissions, watches and blocking commands mean there what they mean here.
//!
//! | module | subject |
//! |---|---|
//! | [`errand`] | a request in parts, and how their replies become one |
//! | `peer` | a link within the cluster |
//! | [`scatter`] | a request for every shard |
//! | `unconfirmed` | the writes that REGION WAIT must cover |

pub mod errand;
mod peer;
pub(crate) mod scatter;
mod unconfirmed;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferrokit_engine::Clock;
use ferrokit_protocol::{Protocol, Reply};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::seams::DOWN;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::hops::Hops;
use ferrokit_slots::{Gate, NodeId, Slot};
use tokio::time::{Instant, sleep};

use self::errand::{Errand, Merge, Part, Target};
use self::peer::{Login, Peer};
use self::unconfirmed::Unconfirmed;
use crate::parameters::ClusterSettings;
use crate::state::refusals::{TRY_AGAIN, UNASSIGNED};

/// What a server that forwards gets instead of a redirection. A script that has run may answer with
/// MOVED or TRYAGAIN itself, and must not run again.
pub(crate) const NOT_RUN: &str = "NOTRUN This server does not serve the forwarded request now";
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// A request looks for its primary so much longer than a failover should take.
const EXTRA_PATIENCE: Duration = Duration::from_secs(3);
/// Enough for a slot to change its owner.
const INTERACTIVE_PATIENCE: Duration = Duration::from_secs(1);
const WATCH_PERIOD: Duration = Duration::from_millis(200);

/// Why an errand has no reply.
pub enum Failure {
    Refused(Refusal),
    /// A link has broken, and the request may have run. Only the end of its own connection tells
    /// that to a client: it takes an error reply for a mistake in a request that has had no effect.
    Lost,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// What a session keeps for forwarding.
#[derive(Default)]
pub struct Forwarder {
    links: BTreeMap<NodeId, Peer>,
    /// The slot of the keys that the client watches on another server.
    watched: Option<(Slot, Option<NodeId>)>,
    /// The servers that a WAIT must ask.
    written: BTreeSet<NodeId>,
    /// A WAIT has asked them in vain. Another one asks them again, unless a write comes between.
    was_awaited: bool,
    /// Present after a write since the last WAIT. False if a link to one of these servers has
    /// ended, so that a WAIT there would not know of the writes.
    is_traceable: Option<bool>,
    pub(crate) unconfirmed: Unconfirmed,
    /// How often the client's requests were forwarded before they came here.
    hops: Hops,
}

/// What forwarding needs of the server and of the client.
pub struct Origin<'o> {
    pub gate: &'o Gate,
    pub clock: &'o dyn Clock,
    pub settings: &'o Settings,
    pub user: &'o [u8],
    pub protocol: Protocol,
    pub reply_bytes_max: usize,
    /// A person waits for the reply, and would rather see an error than sit out a failover.
    pub is_interactive: bool,
}

impl Origin<'_> {
    /// How long a request looks for a server that takes it.
    fn patience(&self) -> Duration {
        if self.is_interactive {
            return INTERACTIVE_PATIENCE;
        }
        Duration::from_millis(self.settings.cluster().node_timeout.get_unsigned()) + EXTRA_PATIENCE
    }
}

impl Forwarder {
    /// The forwarder of a client with this name.
    pub(crate) fn of_client(name: &str) -> Self {
        Self { hops: Hops::of_client(name), ..Self::default() }
    }

    pub(crate) fn watched_slot(&self) -> Option<Slot> {
        self.watched.map(|(slot, _)| slot)
    }

    /// Ends the watches on another server.
    pub(crate) fn unwatch(&mut self) {
        if let Some((_, Some(node))) = self.watched.take() {
            self.links.entry(node).and_modify(Peer::unwatch_later);
        }
    }

    pub(crate) fn has_written(&self) -> bool {
        self.is_traceable.is_some() || !self.written.is_empty()
    }

    pub fn written(&self) -> &BTreeSet<NodeId> {
        &self.written
    }

    /// Whether a WAIT can cover the writes since the last one. `None` if there are none.
    pub fn begin_wait(&mut self) -> Option<bool> {
        self.was_awaited = true;
        self.is_traceable.take()
    }

    fn drop_link(&mut self, node: NodeId) {
        self.links.remove(&node);
        self.unconfirmed.note_lost_link(node);
        if self.written.remove(&node) {
            self.is_traceable = Some(false);
        }
        self.watched = self.watched.map(|(slot, at)| (slot, at.filter(|at| *at != node)));
    }

    /// Carries an errand out, and writes its reply.
    pub async fn run(
        &mut self,
        origin: &Origin<'_>,
        errand: &mut Errand,
        reply: &mut Reply,
    ) -> Result<(), Failure> {
        if let Some(gather) = errand.gather.take() {
            let answers = self.scatter(origin, errand).await?;
            let mark = reply.mark();
            return Ok(gather(answers, reply).await.inspect_err(|_| reply.rewind(mark))?);
        }
        let outcome = self.collect(origin, errand).await;
        if errand.merge == Merge::Exec {
            self.unwatch();
        }
        match outcome? {
            Some(replies) => {
                if errand.is_region_wait() {
                    self.unconfirmed.is_answered = errand.confirms_writes(&replies);
                } else if errand.confirms_writes(&replies) {
                    self.written.clear();
                }
                errand.merge(&replies, reply);
            }
            None if errand.is_wait() => reply.integer(0),
            None if errand.is_region_wait() => {
                self.unconfirmed.is_answered = true;
                reply.integer(0);
            }
            None => reply.null_array(),
        }
        Ok(())
    }

    /// The reply of each part. `None` for an EXEC whose watches are lost, and for a WAIT whose
    /// writes may be.
    async fn collect(
        &mut self,
        origin: &Origin<'_>,
        errand: &Errand,
    ) -> Result<Option<Vec<Vec<u8>>>, Failure> {
        let mut deadline: Option<Instant> = None;
        // Only once, since the request itself may be what ends the link.
        let mut may_repeat = !errand.writes && !errand.may_block;
        let mut replies = vec![None; errand.parts.len()];
        loop {
            let mut obstacle = DOWN;
            for (node, indexes) in group(origin.gate, errand, &replies)? {
                let parts: Vec<&Part> = indexes.iter().map(|index| &errand.parts[*index]).collect();
                let connected = self.connect(origin, node).await?;
                if errand.is_wait() && self.is_traceable == Some(false)
                    || errand.is_region_wait() && self.unconfirmed.is_in_doubt
                {
                    return Ok(None);
                }
                if let Err(refusal) = connected {
                    obstacle = refusal;
                    continue;
                }
                if errand.merge == Merge::Exec
                    && self.watched.is_some_and(|(_, at)| at != Some(node))
                {
                    return Ok(None);
                }
                let sent_at = Instant::now();
                let answers = match self.exchange(origin, node, &parts).await {
                    Some(answers) => answers,
                    None if errand.is_wait() || errand.is_region_wait() => return Ok(None),
                    None if std::mem::take(&mut may_repeat) => continue,
                    None => return Err(Failure::Lost),
                };
                if errand.may_block {
                    // Waiting for an element is no search for the primary.
                    deadline = deadline.map(|it| it + sent_at.elapsed());
                }
                for (index, reply) in indexes.into_iter().zip(answers) {
                    if errand.merge == Merge::Exec && self.watched.is_some() && reply.is_none() {
                        return Ok(None);
                    }
                    if reply.is_some() {
                        self.note_done(errand, &errand.parts[index], node);
                    }
                    replies[index] = reply;
                }
            }
            if replies.iter().all(Option::is_some) {
                return Ok(Some(replies.into_iter().flatten().collect()));
            }
            if Instant::now() >= *deadline.get_or_insert(Instant::now() + origin.patience()) {
                return Err(obstacle.into());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn note_done(&mut self, errand: &Errand, part: &Part, node: NodeId) {
        if errand.writes {
            if std::mem::take(&mut self.was_awaited) {
                self.written.clear();
            }
            self.written.insert(node);
            self.unconfirmed.note_write(node);
            self.is_traceable.get_or_insert(true);
        }
        if let (Merge::Watch, Target::Slot(slot)) = (errand.merge, part.target) {
            // Earlier watches of the slot on another server are lost.
            let at = self.watched.is_none_or(|(_, at)| at == Some(node)).then_some(node);
            self.watched = Some((slot, at));
        }
    }

    /// The inner error may pass.
    async fn connect(&mut self, origin: &Origin<'_>, node: NodeId) -> Result<Result<()>> {
        let login = Login { user: origin.user.into(), protocol: origin.protocol, hops: self.hops };
        if self.links.get_mut(&node).is_some_and(|link| link.serves(&login)) {
            return Ok(Ok(()));
        }
        self.drop_link(node);
        let view = origin.gate.view();
        let Some(server) = view.map.servers.get(&node).filter(|it| !it.is_failed) else {
            return Ok(Err(DOWN));
        };
        let opened = Peer::open(origin.settings, server.profile(), login).await?;
        Ok(opened.map(|link| _ = self.links.insert(node, link)))
    }

    /// `None` if the link breaks. A part without a reply has not run, and should be sent again.
    async fn exchange(
        &mut self,
        origin: &Origin<'_>,
        node: NodeId,
        parts: &[&Part],
    ) -> Option<Vec<Option<Vec<u8>>>> {
        let link = self.links.get_mut(&node)?;
        // A machine that has lost its power does not close its connections.
        let failure = async {
            while !origin.gate.view().map.is_failed(node)
                && !origin.gate.is_down(origin.clock.monotonic())
            {
                sleep(WATCH_PERIOD).await;
            }
        };
        let replies = tokio::select! {
            biased;
            replies = link.exchange(parts, origin.reply_bytes_max) => replies.ok(),
            () = failure => None,
        };
        if replies.is_none() {
            self.drop_link(node);
        }
        replies
    }
}

/// The parts without a reply, by their server.
fn group(
    gate: &Gate,
    errand: &Errand,
    replies: &[Option<Vec<u8>>],
) -> Result<BTreeMap<NodeId, Vec<usize>>> {
    let view = gate.view();
    let mut groups: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
    for (index, part) in
        errand.parts.iter().enumerate().filter(|(index, _)| replies[*index].is_none())
    {
        let node = match part.target {
            Target::Slot(slot) => view.owner(slot).ok_or(UNASSIGNED)?.primary,
            Target::Server(node) => node,
            Target::Shard(id) => view.map.shards.get(&id).ok_or(TRY_AGAIN)?.primary,
        };
        groups.entry(node).or_default().push(index);
    }
    Ok(groups)
}
