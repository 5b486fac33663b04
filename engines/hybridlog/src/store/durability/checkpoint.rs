//! [`RunningCheckpoint`]: takes a checkpoint while operations go on.
//!
//! ```text
//! 1. The values that were written behind are stored. Operations pause. The tail page S is noted.
//! 2. The index is copied word by word while it is in use, unless an older copy will do.
//! 3. Operations pause again. The log position W and the physical keyspaces are noted. The tail
//!    page is closed, and the pages before the new tail, E, become read-only.
//! 4. These pages are flushed, and the facts are written.
//! 5. The log, the segments and the checkpoint's files are synced.
//! 6. `CURRENT` names the checkpoint.
//! ```
//! The second pause stands for the version shift of CPR (Prasaad et al., SIGMOD 2019). The pages
//! before E have every write before W, and nothing of a later one. So a replay from W applies each
//! edit exactly once.
//!
//! Most checkpoints are *incremental*: they name an older copy of the index, and
//! [`recovery`](super::recovery) adds the records of the pages written since.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;

use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Op, Result, block_on};
use ferrokit_storage::{Progress, replace_file};

use super::syncs::Syncs;
use crate::disk::checkpoint_file::{CURRENT, Current, Facts, IndexShape};
use crate::disk::chunks::Writer;
use crate::index::GrowthPause;
use crate::index::table::Table;
use crate::interrupt::Attempt;
use crate::keyspaces::PhysicalKeyspace;
use crate::primitive::Ordering;
use crate::store::operations::behind::Suspension;
use crate::store::tiers::Tiers;
use crate::store::upkeep::DiskStore;

/// The buckets that one step copies: 1 MiB.
const COPIED_PER_STEP: u64 = 1 << 14;
/// The bytes of pages that one step flushes.
const FLUSHED_PER_STEP: u64 = 8 << 20;
/// A new index is written when recovery would scan more bytes of pages than this per byte of index.
const SCANNED_PER_INDEX_BYTE: u64 = 4;

/// A checkpoint on disk.
pub(super) struct Checkpoint {
    /// The number of its file.
    pub(super) number: u64,
    pub(super) facts: Facts,
    pub(super) index: IndexFile,
}

impl Checkpoint {
    /// The number of the checkpoint that follows `current`.
    pub(super) fn number_after(current: Option<&Self>) -> u64 {
        current.map_or(1, |current| current.number + 1)
    }
}

/// A copy of the index on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IndexFile {
    /// The number of the checkpoint that wrote it.
    pub(super) number: u64,
    pub(super) primaries: u64,
    pub(super) bytes: u64,
    /// Every record linked since the copying began is in this page or a later one.
    pub(super) scan_from: u64,
    /// Whether it may have shared buckets. Recovery has to copy the later records of those.
    pub(super) is_shared: bool,
    /// How often a bucket had been tidied. Recovery would lack the room that later tidying made.
    pub(super) tidied_buckets: u64,
}

impl IndexFile {
    /// Whether an incremental checkpoint can use this file. It must have the size of `table`, and
    /// recovery must not have to scan too many pages.
    fn is_reusable(&self, tiers: &Tiers, table: &Table, tail_page: u64) -> bool {
        let scanned = tail_page.saturating_sub(self.scan_from) * tiers.config.page_bytes;
        let memory_bytes = tiers.config.memory_bytes;
        let limit = match tiers.job.is_closing.load(Ordering::Acquire) {
            // Scanning pages takes far longer than reading as many bytes of an index.
            true => self.bytes / SCANNED_PER_INDEX_BYTE,
            // A large index goes with short records, whose scan is slow.
            false => (self.bytes * SCANNED_PER_INDEX_BYTE)
                .clamp(memory_bytes / 2, memory_bytes.max(2 * self.bytes)),
        };
        // The pages do not tell which entry of a shared bucket leads to a key.
        !self.is_shared
            && table.shared_buckets() == 0
            && self.primaries == table.primaries()
            && self.tidied_buckets == table.tidied_buckets()
            && scanned <= limit
    }
}

/// A checkpoint that is being taken.
pub(super) struct RunningCheckpoint {
    /// Its facts are complete after step 4.
    checkpoint: Checkpoint,
    phase: Phase,
    /// Held from step 1 until the tail page is closed.
    growth_pause: Option<GrowthPause>,
    /// Held as long.
    suspension: Option<Suspension>,
    syncs: Syncs,
}

/// What a running checkpoint does next.
enum Phase {
    CopyIndex(IndexCopy),
    CloseTail,
    Flush,
    Sync { log: Op<'static, ()>, segments: Vec<(u64, u64)> },
    Publish,
}

/// The index on its way into its file.
struct IndexCopy {
    table: Arc<Table>,
    shape: IndexShape,
    writer: Writer,
    next_bucket: u64,
}

impl RunningCheckpoint {
    /// Step 1, and the choice between a new index file and an older one. No value is unstored.
    pub(super) fn begin(
        disk: DiskStore<'_>,
        current: Option<&Checkpoint>,
        (table, growth_pause): (Arc<Table>, GrowthPause),
        suspension: Suspension,
    ) -> Result<Self> {
        let DiskStore { store, tiers, .. } = disk;
        // In the pause, no record is allocated and not yet linked.
        let tail_page = store.while_paused("checkpoint", || store.log.tail_page())?;
        let facts = Facts {
            begin_page: store.log.begin_page(),
            cold_index: store.cold_index.facts(),
            ..Facts::empty(tiers.segments.layout(), store.hash_seed, store.index.tag_bits())
        };
        let number = Checkpoint::number_after(current);
        let (index, phase) = match current.map(|current| current.index) {
            Some(index) if index.is_reusable(tiers, &table, tail_page) => (index, Phase::CloseTail),
            _ => {
                let shape = IndexShape {
                    engine: facts.layout.engine,
                    primaries: table.primaries(),
                    overflow_used: table.overflow_in_use(),
                    overflow_operations: table.overflow_operations(),
                };
                let index = IndexFile {
                    number,
                    primaries: shape.primaries,
                    bytes: shape.bytes(),
                    scan_from: tail_page,
                    is_shared: table.was_shared(),
                    tidied_buckets: table.tidied_buckets(),
                };
                let writer = shape.write(&*tiers.host.fs, &tiers.config.directory, number)?;
                (index, Phase::CopyIndex(IndexCopy { table, shape, writer, next_bucket: 0 }))
            }
        };
        Ok(Self {
            checkpoint: Checkpoint { number, facts, index },
            phase,
            growth_pause: Some(growth_pause),
            suspension: Some(suspension),
            syncs: Syncs::default(),
        })
    }

    /// Does a bounded part of steps 2 to 6. `Idle` means that the device will wake the job. After
    /// an error the checkpoint must be dropped.
    pub(super) fn step(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        self.phase = match std::mem::replace(&mut self.phase, Phase::CloseTail) {
            Phase::CopyIndex(copy) => self.copy_index(copy)?,
            Phase::CloseTail => self.close_tail(disk)?,
            Phase::Flush => self.flush(disk)?,
            Phase::Sync { mut log, segments } => {
                if !self.poll_syncs(disk.tiers, &mut log, &segments)? {
                    self.phase = Phase::Sync { log, segments };
                    return Ok(Progress::Idle);
                }
                Phase::Publish
            }
            Phase::Publish => return self.publish(disk.tiers).map(|()| Progress::Finished),
        };
        Ok(Progress::More)
    }

    pub(super) fn is_copying_index(&self) -> bool {
        matches!(self.phase, Phase::CopyIndex(_))
    }

    /// The result, after a step has returned `Finished`.
    pub(super) fn into_checkpoint(self) -> Checkpoint {
        self.checkpoint
    }

    /// A part of step 2.
    fn copy_index(&mut self, mut copy: IndexCopy) -> Result<Phase> {
        let IndexCopy { table, shape, writer, next_bucket } = &mut copy;
        let buckets = shape.primaries + shape.overflow_used;
        let end = (*next_bucket + COPIED_PER_STEP).min(buckets);
        writer.words(table.image(*next_bucket..end, shape.overflow_used))?;
        *next_bucket = end;
        if end < buckets {
            return Ok(Phase::CopyIndex(copy));
        }
        self.checkpoint.index.is_shared = copy.table.was_shared();
        let (file, _) = copy.writer.finish()?;
        self.syncs.push(file.sync_all());
        Ok(Phase::CloseTail)
    }

    /// Step 3.
    fn close_tail(&mut self, disk: DiskStore<'_>) -> Result<Phase> {
        let store = disk.store;
        let facts = &mut self.checkpoint.facts;
        let close = || -> Attempt<_> {
            // A scan of the pages waits for this epoch, and so for the page's end marker.
            let guard = store.epochs.enter();
            facts.end_page = store.log.close_tail()?;
            store.log.set_read_only(facts.end_page);
            disk.tiers.unlogged.begin_checkpoint();
            facts.replay_from = disk.journal.log().end();
            facts.time = store.clock.now();
            facts.log_end = facts.replay_from;
            let map = store.keyspaces.load_paused(&guard);
            store.settle_expiry_counts(map);
            // A later snapshot would lack the records that die after this pause.
            facts.zones = Some(store.log.expiries.snapshot());
            facts.long_keys = store.long_values.keys(map);
            facts.keyspaces = map.ordinary().map(PhysicalKeyspace::facts).collect();
            facts.in_partitions = map.in_partitions().map(|(id, it)| (*id, it.facts())).collect();
            facts.next_physical = map.next_id();
            Ok(map.key_lists())
        };
        let Ok(lists) = store.while_paused("checkpoint", close)? else {
            disk.tiers.paging.want_frame();
            store.free_frames_in_job(disk.tiers)?;
            return Ok(Phase::CloseTail);
        };
        facts.key_lists =
            lists.into_iter().map(|(id, keys)| (id, keys.iter().copied().collect())).collect();
        // The copy leads only to pages before E. Records of a grown index will lie after them.
        self.growth_pause = None;
        self.suspension = None;
        Ok(Phase::Flush)
    }

    /// A part of step 4. After the last part, step 5 begins.
    fn flush(&mut self, disk: DiskStore<'_>) -> Result<Phase> {
        let DiskStore { store, tiers, journal } = disk;
        let flushed = tiers.paging.flushed_page();
        let end_page = self.checkpoint.facts.end_page;
        if flushed < end_page {
            let pages = (FLUSHED_PER_STEP / tiers.config.page_bytes).max(1);
            store.flush_before(tiers, end_page.min(flushed + pages))?;
            return Ok(Phase::Flush);
        }
        self.complete_facts(disk);
        let Checkpoint { number, facts, .. } = &self.checkpoint;
        let (file, _) = facts.write(&*tiers.host.fs, &tiers.config.directory, *number)?.finish()?;
        self.syncs.push(file.sync_all());
        let mut segments = Vec::new();
        for (segment, sync) in tiers.segments.begin_sync() {
            segments.push(segment);
            self.syncs.push(sync);
        }
        let log = journal.log().committed(CommitTicket::at(facts.log_end.0, Durability::Synced));
        Ok(Phase::Sync { log, segments })
    }

    /// Adds the facts of the pages, and the estimates.
    fn complete_facts(&mut self, disk: DiskStore<'_>) {
        let DiskStore { store, tiers, .. } = disk;
        let Checkpoint { facts, index, .. } = &mut self.checkpoint;
        let begin = facts.begin_page;
        let end = facts.end_page;
        facts.pages = BTreeMap::from_iter(tiers.segments.facts_between(begin, end));
        facts.tables = tiers.segments.tables(begin..end);
        facts.expiring = tiers.expiring.counts();
        // The survey of a store that is loaded whole needs no reads.
        let is_large = (end - begin) * 2 > store.log.frames_allowed() as u64;
        let is_surveyed = is_large && tiers.garbage.is_surveyed.load(Ordering::Relaxed);
        facts.surveyed_words =
            is_surveyed.then(|| tiers.garbage.surveyed_words.load(Ordering::Relaxed));
        facts.dead_words =
            tiers.garbage.dead_words.0.load(Ordering::Relaxed) + store.log.dead_words();
        facts.collect_before_page = store.collect_before_page.load(Ordering::Acquire).min(end);
        facts.index = index.number;
        facts.scan_from = index.scan_from;
    }

    /// Step 5. Returns whether everything is on the device.
    fn poll_syncs(
        &mut self,
        tiers: &Tiers,
        log: &mut Op<'static, ()>,
        segments: &[(u64, u64)],
    ) -> Result<bool> {
        let waker = tiers.job.waker();
        // The data that a failed sync covered may be lost for good.
        if self.syncs.poll(&waker).map_err(|error: Error| tiers.set_poison(error))?.is_pending() {
            return Ok(false);
        }
        tiers.segments.note_synced(segments);
        Ok(Pin::new(log).poll(&mut Context::from_waker(&waker))?.is_ready())
    }

    /// Step 6.
    fn publish(&self, tiers: &Tiers) -> Result<()> {
        let fs = &*tiers.host.fs;
        let directory = tiers.config.directory.as_str();
        fs.sync_dir(directory).map_err(|error| tiers.set_poison(error))?;
        let current = Current { number: self.checkpoint.number }.encode();
        block_on(replace_file(fs, directory, CURRENT, current)).map_err(|error| {
            match error.kind() {
                // Nothing was replaced.
                ErrorKind::OutOfSpace => error,
                _ => tiers.set_poison(error),
            }
        })
    }
}
