//! [`Tree`]: the state that all parts of the engine share.
//!
//! | file | subject |
//! |---|---|
//! | `admission`, `write_throttle` | when a write may begin |
//! | `commit`, `visible` | how it enters the log and the memtable, and becomes visible |
//! | `snapshots` | the open snapshots |
//! | `tally`, `recount`, `counters` | sizes and numbers of entries; counters of events |
//! | `expiry` | what listeners, feeds and counts learn of expired entries |
//! | `jobs`, `alarm` | how maintenance jobs are woken |
//! | `restriction`, `rate_limiter`, `leaky_bucket` | which compactions may start, and how fast they write |
//!
//! Lock order: the compaction schedule, then `manifest`, then `writer`, then the short inner locks
//! (snapshot registry, expiry queue, notifications, the log's own), which take no other. A thread
//! that holds `writer` may wait for writes that are being [inserted](commit): inserting
//! takes none of these locks.

pub(crate) mod admission;
pub(crate) mod alarm;
mod commit;
pub(crate) mod counters;
mod expiry;
pub(crate) mod jobs;
mod leaky_bucket;
mod rate_limiter;
pub(crate) mod recount;
pub(crate) mod restriction;
pub(crate) mod snapshots;
pub(crate) mod tally;
pub(crate) mod visible;
pub(crate) mod write_throttle;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::{ArcSwap, Guard};
use ferrokit_engine::{
    Capabilities, Clock, Error, ErrorKind, ExpiryListeners, KeyspaceId, Result, UnixMillis,
};
use ferrokit_primitives::lock;
use ferrokit_storage::{DurableCore, Host};

use self::alarm::Alarm;
use self::counters::Counters;
use self::jobs::Jobs;
use self::rate_limiter::RateLimiter;
use self::recount::RecountQueue;
use self::restriction::Restriction;
use self::snapshots::SnapshotRegistry;
use self::tally::{CountedWrite, PublishedUsage, Tally};
use self::visible::{ChangedKey, VisibleSequence};
use self::write_throttle::{Load, WriteThrottle};
use crate::cache::BlockCache;
use crate::config::{CompactionStyle, LsmConfig};
use crate::lookup::empty_ranges::EmptyRanges;
use crate::lookup::expiry_queue::{ExpiredVersion, ExpiryQueue};
use crate::lookup::{SealedMemtable, View};
use crate::manifest::{Manifest, TableRecord};
use crate::memory::budget::Budget;
use crate::memtable::Memtable;
use crate::records::key::PhysicalKeyspace;
use crate::tables::sst::TableContext;
use crate::tables::value_log::ValueLog;

/// A memtable that is filled to this part is always flushed when writers are idle.
const FLUSHED_SHARE: usize = 16;
/// On a full device, the writes that free space get reserved space for this part of the tables.
const RESERVED_SHARE: u64 = 16;
/// The smallest reserve, as a part of a log segment: the log cannot use less.
const RESERVED_SEGMENT_SHARE: u64 = 8;
/// The reserve is first raised when the active memtable has twice this size. Every store reserves
/// enough for a smaller flush.
const RESERVED_STEP_MIN: usize = 128 << 10;

/// What the write lock guards.
#[derive(Debug, Default)]
pub(crate) struct WriterState {
    pub(crate) last_sequence: u64,
    /// The number of writes that got their sequences.
    pub(crate) writes: u64,
    /// The buffer that log records are encoded into.
    pub(crate) record: Vec<u8>,
    /// Entries by physical keyspace; `None` unless `exact_len` is on.
    pub(crate) counts: Option<std::collections::HashMap<PhysicalKeyspace, i64>>,
    /// The last write that the log lacks, or that was made before the engine was opened.
    pub(crate) last_unlogged: u64,
    /// The last write since the opening that no ticket makes durable; 0 if there is none.
    pub(crate) last_volatile: u64,
    pub(crate) tally: Tally,
}

impl WriterState {
    pub(crate) fn new(last_sequence: u64) -> Self {
        Self { last_sequence, last_unlogged: last_sequence, ..Self::default() }
    }

    /// The sequence after which the current [run](crate::records::wal::Run) of log records begins.
    pub(crate) fn run_start(&self, view: &View) -> u64 {
        self.last_unlogged.max(view.sealed_sequence())
    }

    /// Counts the write of one key. `view` is from after the write, which may bind its keyspace.
    pub(crate) fn count_write(&mut self, view: &View, write: &CountedWrite) {
        let physical = view.keyspaces.physical(write.keyspace);
        self.count(physical, i64::from(write.new_len.is_some()) - i64::from(write.old.is_some()));
        self.tally.count_write(physical, write);
    }

    fn count_clear(&mut self, keyspace: KeyspaceId, physical: PhysicalKeyspace) {
        self.tally.clear(keyspace, physical);
        if let Some(counts) = &mut self.counts {
            counts.remove(&physical);
        }
    }

    /// Counts an entry that was added (`1`) or removed (`-1`).
    pub(crate) fn count(&mut self, keyspace: PhysicalKeyspace, change: i64) {
        if let Some(counts) = &mut self.counts {
            // The count can be negative until the entries of an ingest have been counted.
            *counts.entry(keyspace).or_default() += change;
        }
    }
}

/// Why the last flush, or the last compaction, failed; `None` if it succeeded. The job tries again.
#[derive(Default)]
pub(crate) struct JobFailure(Mutex<Option<Error>>);

impl JobFailure {
    pub(crate) fn get(&self) -> Option<Error> {
        lock(&self.0).clone()
    }

    pub(crate) fn is_out_of_space(&self) -> bool {
        self.get().is_some_and(|error| error.kind() == ErrorKind::OutOfSpace)
    }

    pub(crate) fn set(&self, tree: &Tree, failure: Option<Error>) {
        *lock(&self.0) = failure;
        tree.core.progress().notify();
    }
}

pub(crate) struct Tree {
    pub(crate) config: LsmConfig,
    pub(crate) capabilities: Capabilities,
    pub(crate) host: Host,
    /// The log, and the state that all durable engines have.
    pub(crate) core: DurableCore,
    /// The system's clock: it may step back.
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) view: ArcSwap<View>,
    /// The number of keyspace swaps. A reader whose view has fewer loads the view again before it
    /// reads.
    pub(crate) swaps: AtomicU64,
    pub(crate) visible: VisibleSequence,
    pub(crate) writer: Mutex<WriterState>,
    next_memtable: Mutex<Option<Arc<Memtable>>>,
    pub(crate) manifest: Mutex<Manifest>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) cache: BlockCache,
    pub(crate) table_context: Arc<TableContext>,
    pub(crate) values: Arc<ValueLog>,
    pub(crate) inventory: Arc<PublishedUsage>,
    pub(crate) snapshots: SnapshotRegistry,
    pub(crate) expiry: ExpiryQueue,
    pub(crate) listeners: ExpiryListeners,
    /// Whether a caller has used the index of expiries.
    uses_expiry_lists: AtomicBool,
    /// Whether an expiry cursor has moved since they were last encoded.
    pub(crate) has_moved_cursors: AtomicBool,
    pub(crate) empty_ranges: EmptyRanges,
    pub(crate) expiry_alarm: Alarm,
    pub(crate) recounts: RecountQueue,
    /// The number of ingests that hold writers back.
    pub(crate) writer_holds: AtomicUsize,
    /// Whether anything was written since the compaction jobs last found the writers idle.
    pub(crate) has_new_writes: AtomicBool,
    /// Whether the log has refused a write for lack of space since the compaction jobs last asked.
    pub(crate) has_refused_write: AtomicBool,
    /// The size of the active memtable at which the reserve has to grow for its flush.
    reserve_at: AtomicUsize,
    /// Whether a compaction is running.
    pub(crate) is_compacting: AtomicBool,
    restriction: Mutex<Restriction>,
    pub(crate) rate_limiter: RateLimiter,
    pub(crate) throttle: WriteThrottle,
    pub(crate) next_table_id: AtomicU64,
    pub(crate) jobs: Jobs,
    pub(crate) flush_failure: JobFailure,
    pub(crate) compaction_failure: JobFailure,
    pub(crate) counters: Counters,
}

/// The parts that a [`Tree`] is made of.
pub(crate) struct TreeParts {
    pub(crate) config: LsmConfig,
    pub(crate) capabilities: Capabilities,
    pub(crate) host: Host,
    pub(crate) core: DurableCore,
    pub(crate) view: View,
    pub(crate) writer: WriterState,
    pub(crate) manifest: Manifest,
    pub(crate) table_context: Arc<TableContext>,
    pub(crate) values: Arc<ValueLog>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) next_table_id: u64,
}

impl Tree {
    pub(crate) fn new(parts: TreeParts) -> Self {
        Self {
            core: parts.core,
            view: ArcSwap::from_pointee(parts.view),
            swaps: AtomicU64::new(0),
            visible: VisibleSequence::new(parts.writer.last_sequence),
            inventory: parts.writer.tally.published(),
            writer: Mutex::new(parts.writer),
            next_memtable: Mutex::new(None),
            manifest: Mutex::new(parts.manifest),
            cache: BlockCache::new(Arc::clone(&parts.budget)),
            budget: parts.budget,
            table_context: parts.table_context,
            values: parts.values,
            snapshots: SnapshotRegistry::default(),
            expiry: ExpiryQueue::default(),
            listeners: ExpiryListeners::default(),
            uses_expiry_lists: AtomicBool::new(false),
            has_moved_cursors: AtomicBool::new(false),
            empty_ranges: EmptyRanges::new(parts.config.memtable_bytes),
            expiry_alarm: Alarm::new(|tree| tree.jobs.expire.wake()),
            recounts: RecountQueue::default(),
            writer_holds: AtomicUsize::new(0),
            has_new_writes: AtomicBool::new(false),
            has_refused_write: AtomicBool::new(false),
            reserve_at: AtomicUsize::new(RESERVED_STEP_MIN * 2),
            is_compacting: AtomicBool::new(false),
            restriction: Mutex::default(),
            rate_limiter: RateLimiter::new(parts.config.background_bytes_per_s),
            throttle: WriteThrottle::default(),
            next_table_id: AtomicU64::new(parts.next_table_id),
            jobs: Jobs::default(),
            flush_failure: JobFailure::default(),
            compaction_failure: JobFailure::default(),
            counters: Counters::default(),
            config: parts.config,
            capabilities: parts.capabilities,
            clock: Arc::clone(&parts.host.env.clock),
            host: parts.host,
        }
    }

    /// Takes the write lock, and waits until all earlier writes are visible.
    pub(crate) fn lock_writer(&self) -> MutexGuard<'_, WriterState> {
        let writer = self.lock_writer_only();
        self.visible.wait_for(writer.last_sequence);
        writer
    }

    /// Takes the write lock. Earlier writes may still be on their way into the memtable.
    pub(crate) fn lock_writer_only(&self) -> MutexGuard<'_, WriterState> {
        lock(&self.writer)
    }

    /// Takes the write lock, and waits until all earlier writes that may change this key are
    /// visible.
    pub(crate) fn lock_key(&self, key: ChangedKey) -> MutexGuard<'_, WriterState> {
        let writer = self.lock_writer_only();
        self.visible.wait_for_key(writer.writes, key);
        writer
    }

    pub(crate) fn lock_manifest(&self) -> MutexGuard<'_, Manifest> {
        lock(&self.manifest)
    }

    pub(crate) fn lock_restriction(&self) -> MutexGuard<'_, Restriction> {
        lock(&self.restriction)
    }

    /// Wakes the compaction jobs, and lets them repeat a compaction that has failed.
    pub(crate) fn retry_compactions(&self) {
        self.lock_restriction().lift();
        self.jobs.compact.wake();
    }

    /// Hands a version to the expiry job.
    pub(crate) fn queue_expired(&self, expired: ExpiredVersion) {
        self.expiry.note(expired);
        self.jobs.expire.wake();
    }

    /// Waits until `look` returns a result. Fails if the engine is closed or poisoned.
    pub(crate) async fn wait_for<T>(
        &self,
        operation: &'static str,
        mut look: impl FnMut() -> Option<T>,
    ) -> Result<T> {
        loop {
            let ticket = self.core.progress().ticket();
            if let Some(found) = look() {
                return Ok(found);
            }
            self.core.check_open(operation)?;
            self.core.check_healthy()?;
            self.core.progress().changed(ticket).await;
        }
    }

    /// Seals the active memtable, even an empty one, and wakes the flush job. The caller holds the
    /// write lock.
    pub(crate) fn seal(&self, writer: &WriterState, time: UnixMillis) {
        self.seal_with(writer, time, Vec::new());
    }

    /// As [`seal`](Self::seal), for a memtable that is sealed because these tables were ingested.
    pub(crate) fn seal_with(
        &self,
        writer: &WriterState,
        time: UnixMillis,
        ingested: Vec<TableRecord>,
    ) {
        let view = self.view.load_full();
        let sealed = SealedMemtable {
            memtable: Arc::clone(&view.active),
            log_end: self.core.log().end(),
            last_sequence: writer.last_sequence,
            keyspaces: Arc::clone(&view.keyspaces),
            time,
            ingested,
        };
        self.change_view(writer, |view| {
            view.active = self.take_memtable();
            view.sealed.insert(0, Arc::new(sealed));
        });
        self.jobs.flush.wake();
    }

    /// Whether the active memtable is due for a flush. On a full device it is due earlier, because
    /// only a flush lets compactions free the space of deleted entries, and lets the log be
    /// trimmed.
    #[inline]
    pub(crate) fn is_full(&self, view: &View) -> bool {
        view.active.filled_bytes() >= self.config.memtable_bytes
            || !self.core.log().reserve().is_whole()
                && view.active.bytes() >= self.config.memtable_bytes / FLUSHED_SHARE
                && view.sealed.is_empty()
    }

    /// Whether the active memtable holds enough to be flushed once writers are idle. With tiered
    /// compaction it never does, because each flush adds a sorted run.
    pub(crate) fn is_filled_enough(&self, view: &View) -> bool {
        self.config.compaction == CompactionStyle::Leveled
            && view.sealed.is_empty()
            && view.active.written_bytes() >= self.config.memtable_bytes / FLUSHED_SHARE
    }

    /// Whether the device is full, or too full for a flush or a compaction.
    pub(crate) fn lacks_space(&self) -> bool {
        !self.core.log().reserve().is_whole()
            || self.flush_failure.is_out_of_space()
            || self.compaction_failure.is_out_of_space()
    }

    /// Whether a flush is under way or about to begin.
    pub(crate) fn is_flushing(&self, view: &View) -> bool {
        !view.sealed.is_empty() && self.flush_failure.get().is_none()
    }

    /// Seals a memtable if it is still the active one.
    pub(crate) fn seal_if_active(&self, memtable: &Arc<Memtable>) {
        let writer = self.lock_writer();
        if Arc::ptr_eq(&self.view.load().active, memtable) {
            self.seal(&writer, self.clock.now());
        }
    }

    /// Tells the jobs about a write: compactions may find more garbage, and the next flush may need
    /// a larger reserve.
    #[inline]
    pub(crate) fn note_write(&self, view: &View) {
        if view.active.bytes() >= self.reserve_at.load(Ordering::Relaxed) {
            self.reserve_at.store(usize::MAX, Ordering::Relaxed);
            self.jobs.flush.wake();
        }
        // The first memtable needs its early flush too, or its log could fill a small device.
        if !self.has_new_writes.load(Ordering::Relaxed)
            && (view.has_more_than_active() || self.is_filled_enough(view))
        {
            self.has_new_writes.store(true, Ordering::Relaxed);
            self.retry_compactions();
        }
    }

    /// Tells the compaction jobs of a write that found no space. The device may have room for
    /// shorter ones, and then does not count as full.
    #[cold]
    fn note_refusal(&self, error: &Error) {
        if error.kind() == ErrorKind::OutOfSpace {
            self.has_refused_write.store(true, Ordering::Relaxed);
            self.jobs.compact.wake();
        }
    }

    /// Reserves space so that flushes and compactions can go on when the device is full: as much as
    /// the memtables need, the largest table, and a part of all tables.
    pub(crate) fn reserve_space(&self) {
        let view = self.view.load_full();
        let unflushed: usize = view.memtables().map(|memtable| memtable.bytes()).sum();
        let sizes = || view.table_set.tables().map(|(_, table)| table.file_bytes());
        let stored = sizes().sum::<u64>();
        let usual_max = self.config.file_bytes.max(self.config.memtable_bytes as u64);
        let largest = sizes().max().unwrap_or(0).min(usual_max);
        let merged = largest + (stored / RESERVED_SHARE).min(self.config.file_bytes);
        // The reserve is computed again when the active memtable has doubled.
        let next = view.active.bytes().max(RESERVED_STEP_MIN) * 2;
        self.reserve_at.store(next, Ordering::Relaxed);
        // The active memtable grows until then. The log cannot use less than a part of a segment.
        let growth = next.min(self.config.memtable_bytes).saturating_sub(view.active.bytes());
        let needed = (unflushed + growth) as u64 + merged;
        let least = self.config.log_segment_bytes.min(stored + needed) / RESERVED_SEGMENT_SHARE;
        self.core.log().reserve().set_goal(needed.max(least));
        self.core.log().refill_reserve();
    }

    /// Replaces the view, and returns the old one. The caller drops it after it has released the
    /// write lock: freeing memtables and tables takes time.
    pub(crate) fn change_view(&self, _: &WriterState, change: impl FnOnce(&mut View)) -> Arc<View> {
        let before = self.view.load_full();
        let mut after = View::clone(&before);
        change(&mut after);
        let now = self.host.env.clock.monotonic();
        self.throttle.change(Load::of(&before), Load::of(&after), &self.config, now);
        self.view.store(Arc::new(after));
        before
    }

    /// An empty memtable. The flush job normally has prepared one, because allocating it takes
    /// time.
    fn take_memtable(&self) -> Arc<Memtable> {
        let ahead = lock(&self.next_memtable).take();
        ahead.unwrap_or_else(|| Arc::new(Memtable::new(self.config.memtable_bytes, &self.budget)))
    }

    /// Prepares the memtable that will follow the active one.
    pub(crate) fn prepare_memtable(&self) {
        let next = || lock(&self.next_memtable);
        if next().is_none() {
            let memtable = Arc::new(Memtable::new(self.config.memtable_bytes, &self.budget));
            *next() = Some(memtable);
        }
    }

    /// The view, and the sequence up to which a reader sees its versions. They are loaded in the
    /// order that keeps them consistent.
    pub(crate) fn read_point(&self) -> (Guard<Arc<View>>, u64) {
        loop {
            let view = self.view.load();
            if let Some(sequence) = self.visible_in(&view) {
                return (view, sequence);
            }
        }
    }

    /// The visible sequence for a reader that has just loaded `view`. `None` if keyspaces were
    /// swapped since: the map of this view would lead to later writes of the other keyspace.
    #[inline]
    fn visible_in(&self, view: &View) -> Option<u64> {
        let sequence = self.visible.now();
        (self.swaps.load(Ordering::Relaxed) <= view.swaps).then_some(sequence)
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::LsmEngine;

    /// A reader that is preempted between loading the keyspace map and the sequence starts again.
    #[test]
    fn a_read_during_a_swap_does_not_see_the_other_keyspace() {
        let host = SimMachine::new(8).host();
        let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
        let tree = engine.tree();
        let [a, b] = [0, 1].map(KeyspaceId);
        let view = tree.view.load_full();
        host.wait(engine.set(a, b"k", b"of a")).unwrap();
        assert_eq!(tree.visible_in(&view), Some(1));
        host.wait(engine.swap_keyspaces(a, b, &WriteOptions::default())).unwrap();
        host.wait(engine.set(b, b"k", b"of b")).unwrap();
        assert_eq!(tree.visible_in(&view), None);
        let (view, sequence) = tree.read_point();
        assert_eq!((sequence, view.swaps), (3, 1));
    }
}
