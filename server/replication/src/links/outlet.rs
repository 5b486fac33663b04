//! [`Outlet`]: sends changes and publications to one replica.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::deltas::{encode_batch_end, encode_delta};
use ferrokit_engine::{
    Change, ChangePosition, Changes, CommitTicket, Delta, DeltaBatch, DeltaFeed, Durability,
    ErrorKind, KeyspaceId,
};
use ferrokit_redis::keyspaces::REPLICATION;
use ferrokit_redis::replica::{OpenCommits, POSITION_KEY, is_replicated};
use ferrokit_server_core::network::transport::Transport;
use tokio::io::{AsyncWriteExt, WriteHalf};

use super::ReplicationServices;
use super::burst::Burst;
use super::fault::{Fault, Result};
use crate::state::NEEDS_UPGRADE;
use crate::state::framing::Framer;
use crate::state::message::{FromPrimary, Upstream};
use crate::state::records::{self, Id, Progress, Record};
use crate::state::replicas::Replica;
use crate::state::stream::changes_of;

/// About so much of the log makes one message.
const MESSAGE_BYTES: usize = 256 << 10;
/// After a short message, the next changes gather for this long, unless a client waits for them. A
/// message costs both sides far more than a change does.
const GATHERING_TIME: Duration = Duration::from_millis(1);
const HEARTBEAT_TIME: Duration = Duration::from_millis(500);
const BUFFER_BYTES_KEPT: usize = 4 << 20;

pub(super) struct Outlet<'o> {
    pub services: &'o ReplicationServices,
    pub replica: &'o Replica,
    changes: &'o dyn Changes,
    stream: Id,
    has_log_files: bool,
    output: WriteHalf<Box<dyn Transport>>,
    framer: Framer,
    message: Vec<u8>,
    gathered: Gathered,
    has_read_progress: bool,
}

/// The batches that were read from a feed, and not sent yet.
#[derive(Default)]
struct Gathered {
    batches: Vec<u8>,
    /// The position after the last batch that `batches` has.
    encoded_through: ChangePosition,
    open_commits: OpenCommits,
    /// How far this server had come as a replica.
    progress: Option<Progress>,
    /// Before this position `progress` may be ahead of the batches.
    progress_from: ChangePosition,
    /// The clears and swaps, for a sweep.
    rearrangements: Vec<Rearrangement>,
}

/// A change of whole keyspaces.
pub(super) enum Rearrangement {
    Clear(KeyspaceId),
    Swap(KeyspaceId, KeyspaceId),
}

impl Gathered {
    fn add(&mut self, batch: &DeltaBatch<'_>) {
        let before = self.batches.len();
        for delta in batch.deltas {
            self.note(delta);
            if is_replicated(delta) {
                encode_delta(&mut self.batches, delta);
            }
        }
        if self.batches.len() > before {
            self.end_batch(batch.next);
        }
    }

    fn note(&mut self, delta: &Delta<'_>) {
        self.open_commits.note(delta);
        match *delta {
            Delta::Change(Change::Clear { keyspace }) => {
                self.rearrangements.push(Rearrangement::Clear(keyspace));
            }
            Delta::Change(Change::Swap { a, b }) => {
                self.rearrangements.push(Rearrangement::Swap(a, b));
            }
            Delta::Change(Change::Put {
                keyspace: REPLICATION, key: POSITION_KEY, value, ..
            }) => {
                self.progress = Progress::decode(value);
                self.progress_from = ChangePosition::default();
            }
            Delta::Change(Change::Delete { keyspace: REPLICATION, key: POSITION_KEY }) => {
                self.progress = None;
            }
            _ => {}
        }
    }

    fn end_batch(&mut self, next: ChangePosition) {
        encode_batch_end(&mut self.batches, next);
        self.encoded_through = next;
    }

    /// Where the data after the batches lie at the first primary of the chain, and at the next one.
    fn origins(&self) -> (Option<u64>, Option<Upstream>) {
        let Some(Progress::Ferrokit { position, root_offset, .. }) = self.progress else {
            return (None, None);
        };
        let upstream = Upstream { offset: self.encoded_through.0, position };
        (Some(root_offset), (self.encoded_through >= self.progress_from).then_some(upstream))
    }
}

impl<'o> Outlet<'o> {
    pub(crate) fn new(
        services: &'o ReplicationServices,
        replica: &'o Replica,
        stream: Id,
        output: WriteHalf<Box<dyn Transport>>,
    ) -> Result<Self> {
        let changes = changes_of(services.store())?;
        Ok(Self {
            services,
            replica,
            changes,
            stream,
            has_log_files: changes.history().is_some(),
            output,
            framer: Framer::new()?,
            message: Vec::new(),
            gathered: Gathered::default(),
            has_read_progress: false,
        })
    }

    pub(super) fn compress(&mut self) -> Result<()> {
        self.replica.is_compressed.store(true, Ordering::Relaxed);
        Ok(self.framer.compress()?)
    }

    pub(crate) async fn send(&mut self, message: FromPrimary<'_>) -> Result<()> {
        // A full sync ends the stream before it removes anything. No replica may get those removals.
        if self.services.state.stream.status().own.id != self.stream {
            return Err(Fault::passing("the data of this server are replaced"));
        }
        if !self.replica.takes_tenants && self.services.tenants.is_used() {
            return Err(Fault::passing(NEEDS_UPGRADE));
        }
        self.message.clear();
        message.encode(&mut self.message);
        self.framer.push(&self.message)?;
        self.flush().await
    }

    async fn flush(&mut self) -> Result<()> {
        let bytes = self.framer.output.len() as u64;
        self.output.write_all(&self.framer.output).await?;
        self.services.state.counts.output_bytes.fetch_add(bytes, Ordering::Relaxed);
        for buffer in [&mut self.framer.output, &mut self.message] {
            buffer.clear();
            buffer.shrink_to(BUFFER_BYTES_KEPT);
        }
        // A full sync must not hold up the other replicas of this thread.
        ferrokit_redis::pace::give_way().await;
        Ok(())
    }

    /// Sends all changes and publications so far. Returns the clears and swaps among them.
    pub(crate) async fn catch_up(
        &mut self,
        feed: &mut dyn DeltaFeed,
    ) -> Result<Vec<Rearrangement>> {
        // Not before the feed is open, which then has every later record.
        if !std::mem::replace(&mut self.has_read_progress, true) {
            self.gathered.progress = records::load(self.services.store()).await?;
            self.gathered.progress_from = self.changes.position();
        }
        // Before the end of the log is read, so that each follows the writes that came before it.
        let publications = self.replica.take_publications();
        let wants_sync = self.replica.take_sync_request();
        // The positions of such an engine end with its process. Only ticks show what it has lost then.
        let store = self.services.store();
        let is_durable =
            store.own_engine().capabilities().strongest_durability > Durability::Memory;
        if is_durable && !self.has_log_files {
            self.services.state.tick(store).await?;
        }
        let end = self.changes.position();
        self.replica.sent_offset.fetch_min(feed.position().0, Ordering::Relaxed);
        loop {
            let is_done = feed.position() >= end;
            let is_due = is_done || self.gathered.batches.len() >= MESSAGE_BYTES;
            if is_due && self.gathered.open_commits.is_empty() {
                self.send_gathered(feed.position()).await?;
                if is_done {
                    break;
                }
            }
            let read = feed.next_with(MESSAGE_BYTES, &mut |batch| self.gathered.add(batch)).await;
            self.check_read(read).await?;
        }
        self.send_publications(&publications).await?;
        if wants_sync {
            self.send(FromPrimary::Heartbeat { wants_sync }).await?;
        }
        Ok(std::mem::take(&mut self.gathered.rearrangements))
    }

    /// Ends the stream if the log cannot be read, or a replica would ask for the same place for ever.
    async fn check_read(&self, read: ferrokit_engine::Result<ChangePosition>) -> Result<()> {
        if let Err(error) = &read
            && matches!(error.kind(), ErrorKind::Corruption | ErrorKind::NotFound)
        {
            tracing::error!(%error, "the log cannot be sent: all replicas get a full sync");
            self.services.state.stream.end(self.services.store()).await?;
        }
        Ok(read.map(drop)?)
    }

    async fn send_gathered(&mut self, through: ChangePosition) -> Result<()> {
        if self.replica.sent_offset.load(Ordering::Relaxed) == through.0 {
            return Ok(());
        }
        // Removals of expired keys are not synced for their own sake. If a power failure took them
        // away, the replica would be ahead of the log, and need a full sync.
        let store = self.services.store();
        if self.has_log_files && store.durability() == Durability::Synced {
            store.committed(CommitTicket::at(through.0, Durability::Synced)).await?;
        }
        if self.gathered.encoded_through != through {
            self.gathered.end_batch(through);
        }
        let mut batches = std::mem::take(&mut self.gathered.batches);
        let (root_offset, upstream) = self.gathered.origins();
        self.send(FromPrimary::Changes { root_offset, upstream, batches: &batches }).await?;
        self.replica.sent_offset.store(through.0, Ordering::Relaxed);
        batches.clear();
        batches.shrink_to(BUFFER_BYTES_KEPT);
        self.gathered.batches = batches;
        Ok(())
    }

    async fn send_publications(&mut self, messages: &[Arc<[u8]>]) -> Result<()> {
        if messages.is_empty() {
            return Ok(());
        }
        messages.iter().try_for_each(|message| self.framer.push(message))?;
        self.flush().await
    }

    pub(super) async fn send_changes_for_ever(
        &mut self,
        mut feed: Box<dyn DeltaFeed>,
    ) -> Result<Infallible> {
        let replica = self.replica;
        let mut burst = Burst::default();
        loop {
            let before = replica.sent_offset.load(Ordering::Relaxed);
            self.catch_up(&mut *feed).await?;
            let is_short = feed.position().0.saturating_sub(before) < MESSAGE_BYTES as u64;
            if is_short && !burst.allows_another(self.services.monotonic()) {
                let urged = tokio::time::timeout(GATHERING_TIME, replica.is_urgent.notified());
                if urged.await.is_ok() {
                    continue;
                }
            }
            if self.changes.position() > feed.position() {
                continue;
            }
            let mut gather = |batch: &DeltaBatch<'_>| self.gathered.add(batch);
            let is_idle = tokio::select! {
                read = feed.next_with(MESSAGE_BYTES, &mut gather) => read.map(|_| false)?,
                () = replica.is_urgent.notified() => false,
                () = tokio::time::sleep(HEARTBEAT_TIME) => true,
            };
            if is_idle {
                self.send(FromPrimary::Heartbeat { wants_sync: false }).await?;
            }
        }
    }
}
