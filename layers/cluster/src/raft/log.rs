//! [`SharedLog`]: the votes and entries of all replicas of a node, in one `Log` with one sync.
//!
//! Entries that are not purged are also in memory, so the files are read only at the start.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ferrokit_engine::{CommitTicket, Durability, Result};
use ferrokit_storage::{Appended, Host, Log, LogConfig, LogPosition};
use futures_util::FutureExt;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use prost::Message;
use tokio::sync::{Notify, mpsc};

use super::types::{self, Entry, LogId, Types, Vote, io_error};
use crate::wire::{self, LogPoint, LogRecord, ReplicaId, decode};
use crate::{GroupId, lock};

/// A call to a follower ends with the entry that reaches this size.
const APPEND_BYTES: usize = 1 << 20;
const SEGMENTS: u64 = 8;

/// What the log held at the start.
pub(super) type Recovered = BTreeMap<(GroupId, ReplicaId), Held>;

pub(super) struct SharedLog {
    pub(super) files: Arc<Log>,
    pub(super) has_grown: Notify,
    flushes: mpsc::UnboundedSender<(CommitTicket, IOFlushed<Types>)>,
}

/// What the log holds of one replica.
#[derive(Default)]
pub(super) struct Held {
    vote: Option<wire::Vote>,
    purged: Option<LogPoint>,
    /// Without gaps, each with the start of its record.
    entries: VecDeque<(LogPosition, wire::Entry)>,
    /// Covers the replica's last record.
    ticket: CommitTicket,
}

/// The part of one replica. Clones share it.
#[derive(Clone)]
pub(super) struct ReplicaLog {
    shared: Arc<SharedLog>,
    group: GroupId,
    replica: ReplicaId,
    held: Arc<Mutex<Held>>,
}

impl SharedLog {
    /// Blocks while it reads the records from `start` on.
    pub(super) fn open(
        host: &Host,
        directory: &str,
        start: LogPosition,
        bytes: u64,
    ) -> Result<(Arc<Self>, Recovered)> {
        let mut recovered = Recovered::new();
        let mut replay = |place: Appended, bytes: &[u8]| {
            let record: LogRecord = decode(Bytes::copy_from_slice(bytes))?;
            let owner = (record.group, record.replica.unwrap_or_default());
            recovered.entry(owner).or_default().note(record, place.start);
            Ok(())
        };
        let config =
            LogConfig { segment_bytes: (bytes / SEGMENTS).max(4096), ..LogConfig::default() };
        let files = Log::open(host, directory, config, start, &mut replay)?;
        let (flushes, mut waiting) = mpsc::unbounded_channel::<(_, IOFlushed<Types>)>();
        let flushed = Arc::clone(&files);
        tokio::spawn(async move {
            while let Some((ticket, callback)) = waiting.recv().await {
                callback.io_completed(flushed.committed(ticket).await.map_err(io_error));
            }
        });
        Ok((Arc::new(Self { files, has_grown: Notify::new(), flushes }), recovered))
    }

    pub(super) fn part(
        self: &Arc<Self>,
        group: GroupId,
        replica: ReplicaId,
        held: Held,
    ) -> ReplicaLog {
        ReplicaLog { shared: Arc::clone(self), group, replica, held: Arc::new(Mutex::new(held)) }
    }
}

fn point_of(entry: &wire::Entry) -> LogPoint {
    entry.point.unwrap_or_default()
}

impl Held {
    /// Replay may begin in the middle of a replica's records. A later record then restates it all.
    fn note(&mut self, record: LogRecord, position: LogPosition) {
        self.vote = record.vote.or(self.vote);
        if let Some(purged) = record.purged {
            self.entries.drain(..self.count_before(purged.index + 1));
            self.purged = Some(purged);
        }
        if let Some(index) = record.truncated {
            self.entries.truncate(self.count_before(index));
        }
        let Some(first) = record.entries.first().map(point_of) else { return };
        self.entries.truncate(self.count_before(first.index));
        if self.entries.back().is_some_and(|(_, last)| point_of(last).index + 1 != first.index) {
            self.entries.clear();
        }
        self.entries.extend(record.entries.into_iter().map(|entry| (position, entry)));
    }

    fn count_before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(index, |(_, entry)| point_of(entry).index);
        index.saturating_sub(first).min(self.entries.len() as u64) as usize
    }

    fn between(&self, start: u64, end: u64) -> impl Iterator<Item = &wire::Entry> {
        let start = self.count_before(start);
        self.entries.range(start..self.count_before(end).max(start)).map(|(_, entry)| entry)
    }
}

impl ReplicaLog {
    /// The last entry, whether or not it is purged.
    pub(super) fn last(&self) -> Option<LogPoint> {
        let held = lock(&self.held);
        held.entries.back().map(|(_, entry)| point_of(entry)).or(held.purged)
    }

    /// Where the record of the first entry starts, and the entry's index.
    pub(super) fn first(&self) -> Option<(LogPosition, u64)> {
        lock(&self.held).entries.front().map(|(start, entry)| (*start, point_of(entry).index))
    }

    pub(super) fn vote(&self) -> Option<wire::Vote> {
        lock(&self.held).vote
    }

    /// The index of the last entry whose record starts before `position`.
    pub(super) fn last_before(&self, position: LogPosition) -> Option<u64> {
        let held = lock(&self.held);
        let count = held.entries.partition_point(|(start, _)| *start < position);
        Some(point_of(&held.entries[count.checked_sub(1)?].1).index)
    }

    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        lock(&self.held).between(index + 1, u64::MAX).map(|entry| entry.encoded_len() as u64).sum()
    }

    /// Completes when all that this replica has written is on the device.
    pub(super) async fn flushed(&self) -> Result<()> {
        let ticket = lock(&self.held).ticket;
        self.shared.files.committed(ticket).await
    }

    /// Writes again what the replica needs of the records before `position`.
    pub(super) async fn restate(&self, position: LogPosition) -> Result<()> {
        let restatement = |held: &Held| {
            let is_affected = held.entries.front().is_some_and(|(start, _)| *start < position);
            let entries =
                held.entries.iter().filter(|_| is_affected).map(|(_, entry)| entry.clone());
            LogRecord {
                vote: held.vote,
                purged: held.purged,
                entries: entries.collect(),
                ..LogRecord::default()
            }
        };
        self.write_with(restatement).await.map(drop)
    }

    pub(super) async fn write(&self, record: LogRecord) -> Result<CommitTicket> {
        self.write_with(|_| record).await
    }

    /// Leaders take no growing writes on a nearly full device. So what arrives here is needed to
    /// elect a leader or to free space, and may use the reserve.
    async fn write_with(&self, make: impl FnOnce(&Held) -> LogRecord) -> Result<CommitTicket> {
        self.shared.files.room_to_free().await?;
        let mut held = lock(&self.held);
        let record = LogRecord { group: self.group, replica: Some(self.replica), ..make(&held) };
        let bytes = record.encode_to_vec();
        let place = self.shared.files.append_freeing(&[&bytes], Durability::Synced)?;
        self.shared.has_grown.notify_one();
        held.note(record, place.start);
        held.ticket = place.ticket(Durability::Synced);
        Ok(held.ticket)
    }

    async fn write_durably(&self, record: LogRecord) -> io::Result<()> {
        self.write(record).await.map_err(io_error)?;
        self.flushed().await.map_err(io_error)
    }
}

impl RaftLogReader<Types> for ReplicaLog {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        Ok(lock(&self.held).between(start, end).map(types::entry).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut bytes = 0;
        let has_room = |entry: &&wire::Entry| {
            let fits = bytes < APPEND_BYTES;
            bytes += entry.encoded_len();
            fits
        };
        Ok(lock(&self.held).between(start, end).take_while(has_room).map(types::entry).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote().map(types::vote))
    }
}

impl RaftLogStorage<Types> for ReplicaLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_purged_log_id = lock(&self.held).purged.map(types::log_id);
        Ok(LogState { last_purged_log_id, last_log_id: self.last().map(types::log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = Some(types::stored_vote(*vote));
        self.write_durably(LogRecord { vote, ..LogRecord::default() }).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter().map(types::stored_entry).collect();
        let record = LogRecord { entries, ..LogRecord::default() };
        let ticket = self.write(record).await.map_err(io_error)?;
        // Begins the sync now. The task that waits for it runs only after all others that are ready.
        _ = self.shared.files.committed(ticket).now_or_never();
        let stopped = |_| io::Error::other("the node has stopped");
        self.shared.flushes.send((ticket, callback)).map_err(stopped)
    }

    /// It waits for the device. Otherwise a power loss could keep the effect of a later entry in the
    /// engine, and here the entry that it replaced.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let truncated = Some(last.map_or(0, |last| last.index() + 1));
        self.write_durably(LogRecord { truncated, ..LogRecord::default() }).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let record = LogRecord { purged: Some(types::point(last)), ..LogRecord::default() };
        self.write(record).await.map(drop).map_err(io_error)
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::{CrashMode, SimMachine};

    use super::*;

    const OWNER: (GroupId, ReplicaId) = (7, ReplicaId::founder(1));

    fn entries(term: u64, indexes: std::ops::Range<u64>) -> LogRecord {
        let entry = |index| wire::Entry { point: Some(LogPoint { term, index }), payload: None };
        LogRecord { entries: indexes.map(entry).collect(), ..LogRecord::default() }
    }

    fn points(held: &Held) -> Vec<(u64, u64)> {
        held.between(0, u64::MAX).map(point_of).map(|it| (it.term, it.index)).collect()
    }

    #[tokio::test]
    async fn a_replay_from_any_restated_position_gives_the_same_log() {
        let machine = SimMachine::new(1);
        let open = |machine: &SimMachine, start| {
            SharedLog::open(&machine.threaded_host(), "raft", start, 1 << 20).unwrap()
        };
        let (shared, _) = open(&machine, LogPosition(0));
        let log = shared.part(OWNER.0, OWNER.1, Held::default());
        let vote = Some(wire::Vote { term: 2, candidate: Some(OWNER.1), is_committed: true });
        let mut starts = Vec::new();
        for record in [
            LogRecord { vote, ..entries(1, 2..6) },
            entries(1, 6..9),
            LogRecord { truncated: Some(5), ..LogRecord::default() },
            entries(2, 5..7),
            LogRecord { purged: Some(LogPoint { term: 1, index: 3 }), ..LogRecord::default() },
        ] {
            starts.push(shared.files.end());
            log.write(record).await.unwrap();
        }
        log.restate(shared.files.end()).await.unwrap();
        log.flushed().await.unwrap();
        for start in starts {
            let (_, recovered) = open(&machine.crash(CrashMode::DropUnsynced), start);
            let held = &recovered[&OWNER];
            assert_eq!(points(held), [(1, 4), (2, 5), (2, 6)], "from {start:?}");
            assert_eq!((held.vote, held.purged.unwrap().index), (vote, 3));
        }
    }
}
