//! [`Checkpointer`]: the task that decides when a [checkpoint](super::checkpoint) is taken, runs
//! it, and removes the files that it makes obsolete.
//!
//! A checkpoint is taken when the log has grown by its [interval](interval_bytes), or on request:
//! for a backup, at closing, after compaction has emptied a segment, and when space is short.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{LogPosition, Progress, ReserveLoan};

use super::checkpoint::{Checkpoint, RunningCheckpoint};
use super::recycling::Recycling;
use crate::disk::checkpoint_file::{file_name, index_name};
use crate::disk::cold_index_file;
use crate::disk::partitions_file::{self, PartitionNames};
use crate::key_list::LISTED_KEY_BYTES;
use crate::log::Span;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::operations::behind::Drain;
use crate::store::tiers::Tiers;
use crate::store::upkeep::{DiskStore, more_if};

/// A checkpoint that has failed is tried again after this time.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a keyspace of a partition takes in a checkpoint and in `PARTITIONS`, beside its listed keys.
const PARTITION_KEYSPACE_BYTES: u64 = 104;

/// A store of up to this size has the shortest interval.
const SMALL_STORE_BYTES: u64 = 20 << 20;
/// That interval is one part in so many of the configured one, but at least so many bytes.
const SHORT_INTERVAL_PARTS: u64 = 10;
const SHORT_INTERVAL_BYTES_MIN: u64 = 16 << 20;
/// Each further byte of a store lengthens its interval by so many bytes.
const INTERVAL_GROWTH: u64 = 4;
/// A shortened interval has at least so many log segments, since only whole ones are trimmed.
const SEGMENTS_PER_INTERVAL: u64 = 4;
/// A replay costs by the record. So a store beyond its memory with shorter records than this has a
/// shorter interval, down to one part in so many.
const SHORT_RECORD_BYTES: u64 = 256;
const SHORT_RECORD_PARTS: u64 = 4;
/// The copy of the index takes a further step for so many new bytes of the log, up to a limit.
/// Otherwise it would fall far behind while other tasks take long turns.
const LOGGED_BYTES_PER_STEP: u64 = 128 << 10;
const STEPS_MAX: u64 = 16;

/// The current checkpoint, and the one that is being taken.
#[derive(Default)]
pub(crate) struct Checkpointer {
    /// The checkpoint that `CURRENT` names.
    current: Option<Arc<Checkpoint>>,
    /// What precedes a checkpoint.
    drain: Option<Drain>,
    running: Option<RunningCheckpoint>,
    /// The log position from which the interval counts.
    interval_start: LogPosition,
    /// The end of the log at the last step.
    paced_to: LogPosition,
    /// The newest request for which a checkpoint has begun.
    begun_request: u64,
    /// How many checkpoints have completed or failed.
    ended: u64,
    /// When the last checkpoint failed, unless one has completed since.
    failed_at: Option<Duration>,
    /// Space from the reserve for a checkpoint that found the device full.
    loan: Option<ReserveLoan>,
    /// A backup needs the segments from this page on.
    pinned_page: Option<u64>,
    /// What this opening has last written to `PARTITIONS`.
    saved_names: Option<PartitionNames>,
    /// How many segments of the log the last interval has filled; 0 if a request has ended it early.
    filled_segments: usize,
    recycling: Recycling,
}

impl Checkpointer {
    pub(super) fn new(current: Option<Checkpoint>) -> Self {
        // Not the end of the log, or a store that is often killed would never take a checkpoint.
        let interval_start = current.as_ref().map(|it| it.facts.replay_from).unwrap_or_default();
        Self { current: current.map(Arc::new), interval_start, ..Self::default() }
    }

    /// Sets the log position at which the next checkpoint is due, and the size of the log's
    /// segments, for the present size of the store.
    pub(crate) fn schedule(&self, disk: DiskStore<'_>) {
        let configured = disk.tiers.config.checkpoint_bytes;
        let interval = present_interval_bytes(disk);
        // A power of two rarely changes, and only files of the present size are recycled.
        disk.journal.log().limit_segments(match interval < configured {
            true => 1 << (interval / SEGMENTS_PER_INTERVAL).ilog2(),
            false => u64::MAX,
        });
        // If each checkpoint writes the index, the log has to grow by at least as much.
        let rewritten = rewritten_index_bytes(disk.store) + disk.store.facts_bytes();
        let due = self.interval_start.0 + interval.max(rewritten);
        disk.journal.set_checkpoint_due(LogPosition(due));
    }

    fn begin_interval(&mut self, disk: DiskStore<'_>) {
        // A checkpoint on request is often meant to free space.
        let filled_bytes =
            if disk.journal.is_checkpoint_due() { present_interval_bytes(disk) } else { 0 };
        self.filled_segments = filled_bytes.div_ceil(disk.journal.log().segment_bytes()) as usize;
        self.interval_start = disk.journal.log().end();
        self.schedule(disk);
    }

    /// The pages of the current checkpoint.
    pub(crate) fn pages(&self) -> Range<u64> {
        self.current.as_ref().map_or(0..0, |it| it.facts.begin_page..it.facts.end_page)
    }

    /// The cold index that the current checkpoint names.
    pub(crate) fn cold_index_number(&self) -> Option<u64> {
        self.current.as_ref()?.facts.cold_index_number()
    }

    /// Whether a checkpoint is being taken.
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a checkpoint is being taken, or begins with the next steps.
    pub(crate) fn is_busy(&self, tiers: &Tiers) -> bool {
        self.is_running()
            || self.drain.is_some()
            || tiers.job.checkpoints.last() > self.begun_request
    }

    /// How many checkpoints have completed or failed since the opening.
    pub(crate) fn ended(&self) -> u64 {
        self.ended
    }

    /// Whether a checkpoint now would free more of the log than it adds in other files.
    pub(crate) fn would_free_log(&self, disk: DiskStore<'_>) -> bool {
        let rewritten = rewritten_index_bytes(disk.store) + disk.store.facts_bytes();
        let cost_bytes = rewritten + disk.tiers.config.page_bytes;
        disk.journal.uncovered_bytes() >= cost_bytes
    }

    /// Whether the current checkpoint still holds pages that were compacted or cleared.
    pub(crate) fn would_free_pages(&self, disk: DiskStore<'_>) -> bool {
        disk.store.log.begin_page() > self.pages().start.max(Span::EMPTY.begin)
    }

    /// Whether no checkpoint is pending, and the last one did not fail a moment ago.
    pub(crate) fn is_ready(&self, disk: DiskStore<'_>) -> bool {
        !self.is_busy(disk.tiers) && !self.is_pausing(disk.store)
    }

    /// Returns the current checkpoint, and keeps its segments until [`unpin`](Self::unpin).
    pub(super) fn pin(&mut self) -> Option<Arc<Checkpoint>> {
        self.pinned_page = self.current.as_ref().map(|it| it.facts.begin_page);
        self.current.clone()
    }

    /// Removes the segments that only the backup needed.
    pub(super) fn unpin(&mut self, tiers: &Tiers) -> Result<()> {
        match self.pinned_page.take() {
            Some(_) => tiers.segments.remove_before(self.pages().start),
            None => Ok(()),
        }
    }

    /// Begins a checkpoint if one is due, and does a part of the running one.
    ///
    /// # Errors
    /// The failure of the checkpoint, or of removing obsolete files.
    pub(crate) fn step(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        let end = disk.journal.log().end();
        let logged_bytes = end.0.saturating_sub(std::mem::replace(&mut self.paced_to, end).0);
        let mut progress = self.advance(disk);
        for _ in 0..(logged_bytes / LOGGED_BYTES_PER_STEP).min(STEPS_MAX) {
            if self.running.as_ref().is_some_and(RunningCheckpoint::is_copying_index) {
                progress = self.advance(disk);
            }
        }
        let is_running = u64::from(self.is_running());
        disk.tiers.counters.checkpoint_running.store(is_running, Ordering::Relaxed);
        let progress = progress?;
        self.recycling.step(disk).map(|()| progress)
    }

    fn advance(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        if disk.journal.is_checkpoint_due() {
            // A store that has grown meanwhile has a longer interval.
            self.schedule(disk);
        }
        let mut running = match self.running.take() {
            Some(running) => running,
            None if !self.is_due(disk) => return Ok(Progress::Idle),
            None => match self.try_begin(disk) {
                Ok(Some(running)) => running,
                Ok(None) => return Ok(Progress::More),
                Err(error) => return self.fail(disk, error),
            },
        };
        match running.step(disk) {
            Ok(Progress::Finished) => {
                self.make_current(disk, running.into_checkpoint())?;
                // Cleared pages are dropped only between checkpoints.
                Ok(more_if(self.is_busy(disk.tiers) || disk.store.has_cleared_pages()))
            }
            Ok(progress) => {
                self.running = Some(running);
                Ok(progress)
            }
            Err(error) => self.fail(disk, error),
        }
    }

    /// Stores some unstored values, and begins the checkpoint once none is left. They come first,
    /// because a put may need a larger index, and that cannot grow during a checkpoint.
    fn try_begin(&mut self, disk: DiskStore<'_>) -> Result<Option<RunningCheckpoint>> {
        let DiskStore { store, tiers, .. } = disk;
        self.begun_request = tiers.job.checkpoints.last();
        let mut drain = self.drain.take().map_or_else(|| store.begin_drain(), Ok)?;
        store.continue_drain(tiers, &mut drain)?;
        let Some(index) = drain.is_done().then(|| store.try_pause_growth()).flatten() else {
            self.drain = Some(drain);
            return Ok(None);
        };
        self.begin_interval(disk);
        RunningCheckpoint::begin(disk, self.current.as_deref(), index, drain.suspension).map(Some)
    }

    fn is_due(&self, disk: DiskStore<'_>) -> bool {
        let is_retry_due = self.failed_at.is_some()
            && !self.is_pausing(disk.store)
            && disk.journal.log().reserve().is_whole();
        self.is_busy(disk.tiers) || disk.journal.is_checkpoint_due() || is_retry_due
    }

    fn is_pausing(&self, store: &Store) -> bool {
        self.failed_at.is_some_and(|at| store.clock.monotonic() < at + RETRY_PAUSE)
    }

    /// Takes a published checkpoint as the current one, and removes the files that only the older
    /// one needed. If that fails, the next open removes them.
    fn make_current(&mut self, disk: DiskStore<'_>, checkpoint: Checkpoint) -> Result<()> {
        let DiskStore { tiers, journal, .. } = disk;
        let checkpoint = Arc::new(checkpoint);
        let older = self.current.replace(Arc::clone(&checkpoint));
        self.ended += 1;
        self.failed_at = None;
        self.loan = None;
        tiers.unlogged.finish_checkpoint();
        tiers.garbage.dropped_words.store(0, Ordering::Relaxed);
        tiers.job.checkpoints.serve(self.begun_request);
        tiers.counters.checkpoints.fetch_add(1, Ordering::Relaxed);
        if checkpoint.index.number != checkpoint.number {
            tiers.counters.checkpoints_incremental.fetch_add(1, Ordering::Relaxed);
        }
        self.save_partition_names(tiers, checkpoint.facts.partition_names());
        journal.note_covered(checkpoint.facts.replay_from);
        self.recycling.trim(disk, self.filled_segments)?;
        let first_kept = checkpoint.facts.begin_page.min(self.pinned_page.unwrap_or(u64::MAX));
        tiers.segments.remove_before(first_kept)?;
        let Some(older) = older else { return Ok(()) };
        let remove = |name: &str| tiers.host.fs.remove_file(&join(&tiers.config.directory, name));
        if older.index.number != checkpoint.index.number {
            remove(&index_name(older.index.number))?;
        }
        if let Some(number) = older.facts.cold_index_number()
            && Some(number) != checkpoint.facts.cold_index_number()
        {
            remove(&cold_index_file::file_name(number))?;
        }
        remove(&file_name(older.number))
    }

    /// Only a repair needs the file, so after a failure the next checkpoint just tries again.
    fn save_partition_names(&mut self, tiers: &Tiers, names: PartitionNames) {
        if self.saved_names.as_ref() != Some(&names) {
            let saved = partitions_file::write(&*tiers.host.fs, &tiers.config.directory, &names)
                .inspect_err(|error| tracing::warn!(%error, "PARTITIONS could not be written"));
            self.saved_names = saved.is_ok().then_some(names);
        }
    }

    /// Ends a checkpoint that has failed. On a full device it begins again with space from the
    /// reserve, as long as there is any.
    fn fail(&mut self, disk: DiskStore<'_>, error: Error) -> Result<Progress> {
        self.begin_interval(disk);
        // After a failure that poisons the engine, `CURRENT` may name the files.
        if disk.journal.core().check_healthy().is_ok() {
            discard(disk.tiers, Checkpoint::number_after(self.current.as_deref()));
        }
        let is_full = error.kind() == ErrorKind::OutOfSpace;
        self.loan = is_full.then(|| disk.borrow_reserve()).flatten();
        if self.loan.is_some() {
            disk.tiers.job.checkpoints.add();
            return Ok(Progress::More);
        }
        self.ended += 1;
        self.failed_at = Some(disk.store.clock.monotonic());
        if self.is_busy(disk.tiers) {
            disk.tiers.job.wake();
        }
        Err(error)
    }
}

impl Store {
    /// The bytes that the expiry index, the chunk tables, the key lists and the keyspaces of
    /// partitions take in each checkpoint.
    pub(crate) fn facts_bytes(&self) -> u64 {
        let guard = self.epochs.enter();
        let map = self.keyspaces.load_paused(&guard);
        self.log.expiries.bytes()
            + self.tiers.as_ref().map_or(0, |tiers| tiers.segments.table_bytes())
            + map.listed_keys() * LISTED_KEY_BYTES
            + map.partition_keyspace_count() * PARTITION_KEYSPACE_BYTES
    }

    /// Takes the last checkpoint before closing. It contains all writes before this call.
    ///
    /// # Errors
    /// The failure of the job; `Poisoned`, `Closed`.
    pub(crate) async fn take_last_checkpoint(&self) -> Result<()> {
        if let Some(tiers) = &self.tiers {
            tiers.job.is_closing.store(true, Ordering::Release);
        }
        self.take_checkpoint().await
    }

    /// Takes a checkpoint that contains all writes before this call.
    pub(crate) async fn take_checkpoint(&self) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        tiers.ask_job(&tiers.job.checkpoints).await
    }
}

fn longest_interval_bytes(disk: DiskStore<'_>) -> u64 {
    let configured = disk.tiers.config.checkpoint_bytes;
    if !disk.store.has_outgrown_memory() {
        return configured;
    }
    let record_bytes = disk.tiers.live_bytes(&disk.store.log) / disk.store.all_keys().max(1);
    let shortest = SHORT_INTERVAL_BYTES_MIN.max(configured / SHORT_RECORD_PARTS);
    (configured * record_bytes.min(SHORT_RECORD_BYTES) / SHORT_RECORD_BYTES)
        .max(shortest)
        .min(configured)
}

fn present_interval_bytes(disk: DiskStore<'_>) -> u64 {
    interval_bytes(longest_interval_bytes(disk), disk.live_bytes_max())
}

/// The bytes of log between two checkpoints of a store with so many live bytes.
///
/// The log would be most of a small store's files, so its interval is shorter than the configured
/// one. But each checkpoint writes all changed records again, so the interval grows faster than the
/// store. A load of new keys never reaches a shortened interval.
fn interval_bytes(configured: u64, live_bytes: u64) -> u64 {
    let shortest = SHORT_INTERVAL_BYTES_MIN.max(configured / SHORT_INTERVAL_PARTS);
    configured.min(shortest + INTERVAL_GROWTH * live_bytes.saturating_sub(SMALL_STORE_BYTES))
}

/// The size of the index if every checkpoint writes it, because it has shared buckets; otherwise 0.
fn rewritten_index_bytes(store: &Store) -> u64 {
    let guard = store.epochs.enter();
    let table = &store.index.tables(&guard).current;
    if table.shared_buckets() > 0 { table.bytes() } else { 0 }
}

/// Removes the files of a failed checkpoint. If that fails too, the next checkpoint replaces them,
/// or the next open removes them.
fn discard(tiers: &Tiers, number: u64) {
    for name in [index_name(number), file_name(number)] {
        let path = join(&tiers.config.directory, &name);
        if matches!(tiers.host.fs.exists(&path), Ok(true))
            && let Err(error) = tiers.host.fs.remove_file(&path)
        {
            tracing::warn!(%error, "a file of a failed checkpoint could not be removed");
        }
    }
}
