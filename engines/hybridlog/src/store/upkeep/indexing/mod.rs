//! [`Indexing`]: the task that keeps the [cold index](crate::store::cold::index).
//!
//! | a [merge](merge) begins when | and then |
//! |---|---|
//! | the hot index is overloaded, and many of its records are on disk | it gives up their entries, and is tidied |
//! | a caller has got a guessed count, and writes have paused | the counts are exact |
//! | sweeps have searched many keys on disk | the list of dead records answers instead |
//! | the file is damaged | it is built from all pages |
//! | the store is opened with too little memory for its hot index | that index begins empty |
//!
//! A merge that fails harms no operation. Buckets are shared until one succeeds.

mod merge;

use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::Progress;
use ferrokit_storage::atomic_file::join;

use self::merge::{Merge, Merged, Tally};
use super::DiskStore;
use super::alarm::Alarm;
use crate::disk::cold_index_file::{self, ColdIndexFile, KEY_BYTES};
use crate::disk::runs::BLOCK_BYTES;
use crate::keyspaces::PhysicalKeyspace;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::cold::damage::is_damage;
use crate::store::durability::checkpointer::Checkpointer;
use crate::store::tiers::{Tiers, stalled};

/// A merge for room must free at least one part in so many of the hot index's pages.
const FREED_PARTS: u64 = 4;
/// It rewrites at most so many bytes of the older file for each byte of those pages.
const REWRITTEN_PER_FREED_BYTE: u64 = 16;
/// It is to end before writers have added one part in so many to the hot index's pages.
const HEADROOM_PARTS: u64 = 8;
/// The most bytes that one step merges. Writers may be waiting for frames.
const STEP_BYTES_MAX: u64 = 24 << 20;
/// Writes have paused when they have opened no page for this long.
const REST: Duration = Duration::from_secs(1);
/// Merges that are not needed for room take at most one part in so many of the time.
const DUTY_PARTS: u32 = 20;
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Sweeps start a merge when their random reads, at a block each, have moved one part in so many
/// of the bytes that it reads.
const AVOIDABLE_PARTS: u64 = 4;
const AVOIDABLE_READS_MIN: u64 = 1024;
/// One pause of the operations tidies so many buckets, out of at most 16 times as many.
const TIDIED_PER_PAUSE: usize = 1024;

/// The task that merges, publishes and drops the cold index.
#[derive(Default)]
pub(super) struct Indexing {
    stage: Stage,
    /// The number of the newest file.
    last_number: u64,
    /// The tail page at the last step, and since when it has been the tail.
    tail_page: u64,
    tail_since: Duration,
    began_at: Duration,
    /// No merge begins before this time, unless it is needed for room.
    resting_until: Duration,
    /// None at all begins before this time.
    failed_until: Duration,
    alarm: Alarm,
}

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    Merging(Box<Merge>),
    /// Waits until no checkpoint is being taken.
    Merged(Box<ColdIndexFile>, Vec<Tally>),
    Tidying {
        next_bucket: u64,
    },
}

impl Indexing {
    pub(super) fn new(store: &Store) -> Self {
        let last_number = store.cold_index.facts().map_or(0, |facts| facts.number);
        Self { last_number, ..Self::default() }
    }

    /// The first page that compaction must not drop yet.
    pub(super) fn first_needed_page(&self) -> u64 {
        match &self.stage {
            Stage::Merging(merge) => merge.next_page().unwrap_or(u64::MAX),
            _ => u64::MAX,
        }
    }

    /// Takes a bounded turn. `is_short` says that the device is nearly full.
    pub(super) fn step(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        is_short: bool,
    ) -> Progress {
        let store = disk.store;
        store.check_samples();
        let tail_page = store.log.tail_page();
        let written = tail_page - std::mem::replace(&mut self.tail_page, tail_page);
        if written > 0 {
            self.tail_since = store.clock.monotonic();
        }
        let mut progress = Progress::Idle;
        for _ in 0..self.parts_for(disk, written) {
            match self.take_part(disk, checkpointer, is_short) {
                Ok(Progress::More) => progress = Progress::More,
                Ok(_) => break,
                Err(error) => return self.fail(disk, error),
            }
        }
        progress
    }

    /// The parts of a merge for room keep pace with the pages that are written.
    fn parts_for(&self, disk: DiskStore<'_>, written_pages: u64) -> u64 {
        let DiskStore { store, tiers, .. } = disk;
        if matches!(self.stage, Stage::Idle) || !is_overloaded(store) {
            return 1;
        }
        let hot_pages = store.log.tail_page().saturating_sub(store.hot_begin_page()).max(1);
        let parts = 2 * hot_pages + file_bytes(store) / tiers.config.page_bytes;
        let paced = written_pages * (parts * HEADROOM_PARTS / hot_pages);
        1 + paced.min(STEP_BYTES_MAX / tiers.config.page_bytes)
    }

    fn take_part(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        is_short: bool,
    ) -> Result<Progress> {
        let store = disk.store;
        match std::mem::take(&mut self.stage) {
            Stage::Idle if !checkpointer.is_running() && is_obsolete(store) => {
                replace_file(disk, checkpointer, None, &[])?;
                disk.tiers.job.checkpoints.add();
            }
            Stage::Idle if !is_short && self.is_due(disk) => self.begin(disk)?,
            Stage::Idle => return Ok(Progress::Idle),
            Stage::Merging(_) if is_short || !has_space_for(disk, 0) => return Err(lacks_space()),
            Stage::Merging(merge) => match merge.step(store, disk.tiers)? {
                Merged::Going(merge) => self.stage = Stage::Merging(merge),
                Merged::Waiting(merge) => {
                    self.alarm.set(disk.tiers, INTERVAL_MIN);
                    return Ok(self.wait_in(Stage::Merging(merge)));
                }
                Merged::Finished(file, tallies) => self.stage = Stage::Merged(file, tallies),
            },
            stage @ Stage::Merged(..) if checkpointer.is_running() => {
                return Ok(self.wait_in(stage));
            }
            Stage::Merged(file, tallies) => self.publish(disk, checkpointer, *file, &tallies)?,
            stage @ Stage::Tidying { .. } if store.index.is_growth_paused() => {
                return Ok(self.wait_in(stage));
            }
            Stage::Tidying { next_bucket } => match store.tidy_buckets(next_bucket) {
                Some(next_bucket) => self.stage = Stage::Tidying { next_bucket },
                None => _ = disk.tiers.job.checkpoints.add(),
            },
        }
        Ok(Progress::More)
    }

    fn wait_in(&mut self, stage: Stage) -> Progress {
        self.stage = stage;
        Progress::Idle
    }

    /// Whether a merge begins now. Sets the alarm if one is to begin later.
    fn is_due(&mut self, disk: DiskStore<'_>) -> bool {
        let index = &disk.store.cold_index;
        let due = if index.is_damaged.load(Ordering::Acquire) || needs_room(disk) {
            Duration::ZERO
        } else if has_slow_sweeps(disk) {
            self.resting_until
        } else if index.wants_recount.load(Ordering::Acquire) {
            self.resting_until.max(self.tail_since + REST)
        } else {
            return false;
        };
        let delay = due.max(self.failed_until).saturating_sub(disk.store.clock.monotonic());
        if !delay.is_zero() {
            self.alarm.set(disk.tiers, delay.min(INTERVAL_MIN));
        }
        delay.is_zero()
    }

    fn begin(&mut self, disk: DiskStore<'_>) -> Result<()> {
        let DiskStore { store, tiers, .. } = disk;
        let index = &store.cold_index;
        self.began_at = store.clock.monotonic();
        self.last_number += 1;
        // Once sorted, and once in the new file. Dead records and pieces come on top.
        if !has_space_for(disk, 2 * KEY_BYTES * store.all_keys()) {
            return Err(lacks_space());
        }
        let older = index.current().filter(|_| !index.is_damaged.load(Ordering::Acquire));
        let Some(merge) = Merge::begin(store, tiers, self.last_number, older)? else {
            tiers.paging.want_frame();
            return store.free_frames_in_job(tiers);
        };
        index.merge_bytes.store(merge::memory_bytes(tiers, store.all_keys()), Ordering::Release);
        self.stage = Stage::Merging(merge);
        Ok(())
    }

    fn publish(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        mut file: ColdIndexFile,
        tallies: &[Tally],
    ) -> Result<()> {
        let store = disk.store;
        let index = &store.cold_index;
        let makes_room = is_overloaded(store);
        file.facts.hot_begin_page = match makes_room {
            true => store.log.head_page().min(file.facts.end_page),
            false => index.facts().map_or(0, |older| older.hot_begin_page),
        };
        tracing::debug!(keys = file.facts.keys, makes_room, "the cold index is merged");
        replace_file(disk, checkpointer, Some(file), tallies)?;
        index.end_merge();
        index.merges.fetch_add(1, Ordering::Relaxed);
        if makes_room {
            self.stage = Stage::Tidying { next_bucket: 0 };
        } else {
            self.rest(store);
            disk.tiers.job.checkpoints.add();
        }
        Ok(())
    }

    /// Delays the next merge that is not needed, the longer the longer the last one took.
    fn rest(&mut self, store: &Store) {
        let now = store.clock.monotonic();
        self.resting_until = now + INTERVAL_MIN.max(now.saturating_sub(self.began_at) * DUTY_PARTS);
    }

    /// Ends a merge that has failed. If it has met damage in the older file, the next one begins
    /// at once, without that file.
    fn fail(&mut self, disk: DiskStore<'_>, error: Error) -> Progress {
        let DiskStore { store, tiers, .. } = disk;
        tracing::warn!(%error, "the cold index could not be merged; it is tried again");
        store.cold_index.end_merge();
        let current = store.cold_index.facts().map(|facts| facts.number);
        if current != Some(self.last_number) {
            remove_file(tiers, self.last_number);
        }
        if store.is_damage_of_cold_index(tiers, &error) {
            store.note_index_damage(&error);
            return Progress::More;
        }
        let now = store.clock.monotonic();
        self.failed_until = now + RETRY_PAUSE.max(now.saturating_sub(self.began_at));
        self.rest(store);
        self.alarm.set(tiers, INTERVAL_MIN);
        Progress::Idle
    }
}

/// A store that needs its cold index anyway begins to merge earlier.
fn is_overloaded(store: &Store) -> bool {
    store.index.is_overloaded(store.bounds().needs_cold_index(), &store.epochs.enter())
}

/// Whether so many more bytes would leave a segment's worth of the device to the writers.
fn has_space_for(disk: DiskStore<'_>, bytes: u64) -> bool {
    let free_bytes = disk.journal.log().reserve().free_bytes().unwrap_or(u64::MAX);
    free_bytes >= bytes + disk.tiers.segments.pages_bytes()
}

/// Whether compaction has passed all pages that the facts of the file are about.
fn is_obsolete(store: &Store) -> bool {
    let last_page = store.cold_index.facts().map(|it| it.end_page.max(it.unshared_page));
    last_page.is_some_and(|page| page <= store.log.begin_page())
}

fn file_bytes(store: &Store) -> u64 {
    store.cold_index.current().map_or(0, |generation| generation.file.bytes())
}

fn needs_room(disk: DiskStore<'_>) -> bool {
    let DiskStore { store, tiers, .. } = disk;
    let freed_pages = store.log.head_page().saturating_sub(store.hot_begin_page());
    let hot_pages = store.log.tail_page().saturating_sub(store.hot_begin_page());
    freed_pages > 0
        && freed_pages * FREED_PARTS >= hot_pages
        && is_overloaded(store)
        && freed_pages * tiers.config.page_bytes * REWRITTEN_PER_FREED_BYTE >= file_bytes(store)
}

fn has_slow_sweeps(disk: DiskStore<'_>) -> bool {
    let DiskStore { store, tiers, .. } = disk;
    let reads = store.cold_index.avoidable_reads.load(Ordering::Relaxed);
    let merged_bytes = || {
        let indexed = store.cold_index.facts().map_or(0, |facts| facts.end_page);
        let pages = store.log.tail_page().saturating_sub(indexed.max(store.log.begin_page()));
        pages * tiers.config.page_bytes + file_bytes(store)
    };
    reads >= AVOIDABLE_READS_MIN && reads * BLOCK_BYTES * AVOIDABLE_PARTS >= merged_bytes()
}

/// Makes `file` the cold index, and corrects the counts. No checkpoint is being taken.
fn replace_file(
    disk: DiskStore<'_>,
    checkpointer: &Checkpointer,
    file: Option<ColdIndexFile>,
    tallies: &[Tally],
) -> Result<()> {
    let DiskStore { store, tiers, .. } = disk;
    let older = store.cold_index.facts().map(|facts| facts.number);
    store.switch_cold_index(tiers, file, tallies)?;
    // The next checkpoint removes the file that the current one names.
    if let Some(older) = older.filter(|_| older != checkpointer.cold_index_number()) {
        remove_file(tiers, older);
    }
    Ok(())
}

fn path_of(tiers: &Tiers, number: u64) -> String {
    join(&tiers.config.directory, &cold_index_file::file_name(number))
}

/// If this fails, the next opening removes the file.
fn remove_file(tiers: &Tiers, number: u64) {
    if let Err(error) = tiers.host.fs.remove_file(&path_of(tiers, number))
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, "a file of the cold index could not be removed");
    }
}

fn lacks_space() -> Error {
    Error::new(ErrorKind::OutOfSpace, "hybridlog.merge", "the device has no room for a new file")
}

impl Store {
    /// Gives all keys of the checkpoint to the cold index, while the store is opened. The hot index
    /// is empty, and no page is in memory. Blocks.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `OutOfSpace`. The files are then as they were.
    pub(crate) fn make_all_keys_cold(&self, tiers: &Tiers) -> Result<()> {
        let number = self.cold_index.facts().map_or(0, |facts| facts.number) + 1;
        let merge =
            |older| Merge::begin(self, tiers, number, older)?.ok_or_else(stalled)?.run(self, tiers);
        let merged = match merge(self.cold_index.current()) {
            Err(error) if self.is_damage_of_cold_index(tiers, &error) => merge(None),
            merged => merged,
        };
        let (mut file, tallies) = merged.inspect_err(|_| remove_file(tiers, number))?;
        file.facts.hot_begin_page = file.facts.end_page;
        self.switch_cold_index(tiers, Some(*file), &tallies)?;
        self.cold_index.merges.fetch_add(1, Ordering::Relaxed);
        tiers.job.checkpoints.add();
        Ok(())
    }

    fn is_damage_of_cold_index(&self, tiers: &Tiers, error: &Error) -> bool {
        let path = self.cold_index.facts().map(|facts| path_of(tiers, facts.number));
        is_damage(error) && path.is_some_and(|path| error.file() == Some(&path))
    }

    /// Lets the operations search `file`, and corrects the counts.
    fn switch_cold_index(
        &self,
        tiers: &Tiers,
        file: Option<ColdIndexFile>,
        tallies: &[Tally],
    ) -> Result<()> {
        self.while_paused("merge", || {
            self.cold_index.publish(file, tiers.config.read_cache_bytes());
            let guard = self.epochs.enter();
            let keyspaces = self.keyspaces.load_paused(&guard);
            for tally in tallies {
                if let Some(correction) = tally.correction()
                    && let Some(physical) = keyspaces.by_id(tally.physical)
                {
                    physical.end_recount(correction);
                }
            }
        })
    }

    pub(crate) fn all_keys(&self) -> u64 {
        let guard = self.epochs.enter();
        self.keyspaces.load_paused(&guard).written().map(PhysicalKeyspace::entries).sum()
    }

    /// Tidies some buckets from `first` on. Returns the next one, or `None` at the end. No
    /// checkpoint is copying the index.
    fn tidy_buckets(&self, first: u64) -> Option<u64> {
        let Some((table, _growth_pause)) = self.try_pause_growth() else { return Some(first) };
        let mut end = table.primaries().min(first + 16 * TIDIED_PER_PAUSE as u64);
        let untidy = (first..end).filter(|bucket| table.may_be_untidy(*bucket));
        let buckets: Vec<u64> = untidy.take(TIDIED_PER_PAUSE).collect();
        if let Some(last) = buckets.get(TIDIED_PER_PAUSE - 1) {
            end = last + 1;
        }
        let tidy = || {
            let shared_buckets = table.shared_buckets();
            buckets.iter().for_each(|bucket| table.tidy(*bucket, self));
            if table.shared_buckets() < shared_buckets {
                self.cold_index.unshared_page.store(self.log.tail_page() + 1, Ordering::Release);
            }
        };
        if !buckets.is_empty() && self.while_paused("tidy", tidy).is_err() {
            return Some(first);
        }
        (end < table.primaries()).then_some(end)
    }
}
