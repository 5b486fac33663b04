//! [`Recount`]: keeps the numbers of entries exact after a write of many keys.
//!
//! Writes count the entries that they add and remove. A range delete does not know how many entries
//! it removes, nor an ingest how many it replaces. The expiry job counts them afterwards, in
//! snapshots from before and after the write. A caller that asks for the length waits for that.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Direction, Entry, Error, Result, UnixMillis};
use ferrokit_primitives::lock;

use super::snapshots::SnapshotPoint;
use super::{Tree, WriterState};
use crate::lookup::View;
use crate::lookup::scan::{Scan, ScanEnd};
use crate::records::key::{PhysicalKeyspace, StoredRange, split_stored_key};
use crate::tables::{HeldBlocks, run_now};

/// After this many entries the counting scan is renewed at its current position.
const ENTRIES_AT_A_TIME: usize = 1 << 20;

/// A write whose effect on the counts is unknown. The entries in its ranges have to be counted in a
/// snapshot from before it and one from after it.
pub(crate) struct Recount {
    ranges: Vec<StoredRange>,
    before: CountPoint,
    /// `None` if the write left no entry in the ranges.
    after: Option<CountPoint>,
}

/// A sequence, and the snapshot that keeps its versions.
#[derive(Debug, Clone, Copy)]
struct CountPoint {
    sequence: u64,
    snapshot: u64,
}

/// The recount for a write that is about to take effect; `None` if entries are not counted.
pub(crate) struct PendingRecount(Option<Recount>);

impl Recount {
    /// Prepares the recount for the write that will have `sequence`. The caller holds the write
    /// lock.
    pub(crate) fn begin(
        tree: &Tree,
        writer: &WriterState,
        view: &View,
        ranges: Vec<StoredRange>,
        sequence: u64,
    ) -> Result<PendingRecount> {
        let mut begun = Self::begin_removal(tree, writer, view, ranges)?;
        if let Some(recount) = &mut begun.0 {
            match count_point(tree, view, sequence) {
                Ok(after) => recount.after = Some(after),
                Err(error) => {
                    begun.give_up(tree);
                    return Err(error);
                }
            }
        }
        Ok(begun)
    }

    /// As [`begin`](Self::begin), for a write that removes all entries in the ranges.
    pub(crate) fn begin_removal(
        tree: &Tree,
        writer: &WriterState,
        view: &View,
        ranges: Vec<StoredRange>,
    ) -> Result<PendingRecount> {
        if writer.counts.is_none() {
            return Ok(PendingRecount(None));
        }
        let before = count_point(tree, view, writer.last_sequence)?;
        Ok(PendingRecount(Some(Self { ranges, before, after: None })))
    }

    /// By how much the number of entries has changed in each keyspace.
    fn count(&self, view: &View) -> Result<HashMap<PhysicalKeyspace, i64>> {
        let mut changes: HashMap<PhysicalKeyspace, i64> = HashMap::new();
        let count_points = [(Some(self.before), -1), (self.after, 1)];
        for range in &self.ranges {
            for (count_point, sign) in count_points {
                let Some(count_point) = count_point else { continue };
                for (keyspace, count) in count(view, count_point.sequence, range.clone())? {
                    *changes.entry(keyspace).or_default() += sign * count;
                }
            }
        }
        Ok(changes)
    }

    fn release_snapshots(&self, tree: &Tree) {
        let count_points = std::iter::once(self.before).chain(self.after);
        count_points.for_each(|count_point| tree.snapshots.remove(count_point.snapshot));
    }
}

impl PendingRecount {
    /// Queues the recount after the write has taken effect. Must be called before the write lock is
    /// released.
    pub(crate) fn end(self, tree: &Tree) {
        if let Some(recount) = self.0 {
            lock(&tree.recounts.state).0.push_back(Arc::new(recount));
            tree.jobs.expire.wake();
        }
    }

    /// Drops the recount, because the write has failed.
    pub(crate) fn give_up(self, tree: &Tree) {
        if let Some(recount) = self.0 {
            recount.release_snapshots(tree);
        }
    }
}

fn count_point(tree: &Tree, view: &View, sequence: u64) -> Result<CountPoint> {
    let keyspaces = Arc::clone(&view.keyspaces);
    let point = SnapshotPoint { sequence, opened_at: tree.clock.now(), keyspaces };
    Ok(CountPoint { sequence, snapshot: tree.snapshots.add(point)? })
}

/// The recounts that the expiry job has to do, and the error of the last one that failed.
#[derive(Default)]
pub(crate) struct RecountQueue {
    state: Mutex<(VecDeque<Arc<Recount>>, Option<Error>)>,
}

impl RecountQueue {
    /// Whether no recount is left. Otherwise returns the error of the last one, once.
    pub(crate) fn is_done(&self) -> Result<bool> {
        let (recounts, failure) = &mut *lock(&self.state);
        if recounts.is_empty() {
            return Ok(true);
        }
        failure.take().map_or(Ok(false), Err)
    }
}

/// Counts the entries in a range by keyspace, by reading all keys. Entries that have expired but
/// were not removed count.
pub(crate) fn count(
    view: &View,
    sequence: u64,
    range: StoredRange,
) -> Result<HashMap<PhysicalKeyspace, i64>> {
    let mut counts: HashMap<PhysicalKeyspace, i64> = HashMap::new();
    // At time 0 nothing has expired.
    let time = UnixMillis(0);
    let entries = ENTRIES_AT_A_TIME;
    let mut scan =
        Scan::new(range, Direction::Forward, sequence, time, entries, usize::MAX).of_keys();
    loop {
        let mut visit = |key: &[u8], _: Entry<'_>| {
            if let Some((keyspace, _)) = split_stored_key(key) {
                *counts.entry(keyspace).or_default() += 1;
            }
        };
        let held = HeldBlocks::for_scan(Direction::Forward);
        let end = run_now(held, |held| scan.run_stored(view, held, &mut visit))?;
        if end == ScanEnd::Exhausted {
            return Ok(counts);
        }
        scan.renew(entries);
    }
}

/// Does the first queued recount. Returns whether there was one and it succeeded.
pub(crate) fn run_first(tree: &Tree) -> bool {
    let Some(recount) = lock(&tree.recounts.state).0.front().cloned() else { return false };
    let counted = recount.count(&tree.view.load_full());
    let is_counted = counted.is_ok();
    match counted {
        Ok(changes) => {
            let mut writer = tree.lock_writer();
            changes.into_iter().for_each(|(keyspace, change)| writer.count(keyspace, change));
            lock(&tree.recounts.state).0.pop_front();
            recount.release_snapshots(tree);
        }
        Err(error) => {
            tracing::warn!(%error, "entries could not be counted; the next call of keyspace_len tries again");
            lock(&tree.recounts.state).1 = Some(error);
        }
    }
    tree.core.progress().notify();
    is_counted
}
