//! [`Upkeep`]: the engine's one background job.
//!
//! Each step gives every task a bounded turn, so that no writer waits for a frame while an index is
//! written or a device syncs. The job owns the state of its tasks. Operations reach it through the
//! [`mailbox`].
//!
//! | module | task |
//! |---|---|
//! | [`growth`] | doubling the index |
//! | [`indexing`] | merging the cold index |
//! | [`clearing`], [`cleared_garbage`] | dropping the pages of cleared keyspaces; measuring their records |
//! | [`memory_compaction`] | reclaiming memory, in an engine without a data directory |
//! | [`resident_compaction`] | reclaiming memory, in an engine with one whose pages are all in memory |
//! | [`memory_shares`] | dividing the memory between indexes, read cache and pages |
//! | [`paging`] | flushing pages to disk, and evicting them from memory |
//! | [`tombstones`] | freeing the index entries of tombstones that leave memory |
//! | [`durability`](super::durability) | checkpoints and backups |
//! | [`purge`], [`expiring`] | removing expired keys that no operation meets; how much expires when |
//! | [`migration`] | mapping segments, and moving them to the object tier |
//! | [`survey`] | measuring the garbage on disk |
//! | [`disk_compaction`], [`damaged_records`] | reclaiming space on disk |
//! | [`full_compaction`], [`rewrite`] | compacting all pages on request |
//! | [`erasure`] | removing the bytes of cleared keyspaces from all files |
//! | [`device_space`] | the reserve, and freeing space on a full device |

pub(crate) mod alarm;
mod cleared_garbage;
mod clearing;
mod damaged_records;
mod device_space;
mod disk_compaction;
mod erasure;
pub(crate) mod expiring;
mod full_compaction;
mod growth;
mod indexing;
pub(crate) mod mailbox;
pub(crate) mod memory_compaction;
mod memory_shares;
pub(crate) mod migration;
mod page_reader;
pub(crate) mod paging;
mod purge;
mod resident_compaction;
mod rewrite;
mod survey;
mod tombstones;

use ferrokit_engine::{ErrorKind, Result};
use ferrokit_storage::Progress;

use self::device_space::DeviceSpace;
use self::disk_compaction::DiskCompaction;
use self::erasure::Erasure;
use self::full_compaction::FullCompaction;
use self::growth::IndexGrowth;
use self::indexing::Indexing;
use self::memory_shares::MemoryWatch;
use self::migration::Migration;
use self::purge::Purge;
use self::resident_compaction::ResidentCompaction;
use super::Store;
use super::durability::backup::Backups;
use super::durability::checkpointer::Checkpointer;
use super::tiers::Tiers;
use crate::journal::Journal;

/// The state of the background job. The default is that of an engine without a directory.
#[derive(Default)]
pub(crate) struct Upkeep {
    growth: IndexGrowth,
    disk_tasks: Option<DiskTasks>,
}

/// The tasks of an engine with a directory.
#[derive(Default)]
struct DiskTasks {
    checkpointer: Checkpointer,
    memory: MemoryWatch,
    backups: Backups,
    purge: Purge,
    migration: Migration,
    indexing: Indexing,
    resident: ResidentCompaction,
    compaction: DiskCompaction,
    space: DeviceSpace,
    erasure: Erasure,
    full: FullCompaction,
}

/// An open store with a directory: what the disk tasks work on.
#[derive(Clone, Copy)]
pub(crate) struct DiskStore<'s> {
    pub(crate) store: &'s Store,
    pub(crate) tiers: &'s Tiers,
    pub(crate) journal: &'s Journal,
}

impl Store {
    /// `None` without a directory, and while the log is replayed.
    #[inline]
    pub(crate) fn on_disk(&self) -> Option<DiskStore<'_>> {
        let tiers = self.tiers.as_ref()?;
        Some(DiskStore { store: self, tiers, journal: tiers.journal.get()? })
    }
}

impl Upkeep {
    /// The job of a store that was just recovered. Sets the store's reserve aside, which blocks.
    pub(crate) fn on_disk(store: &Store, checkpointer: Checkpointer) -> Self {
        let mut space = DeviceSpace::default();
        if let Some(disk) = store.on_disk() {
            checkpointer.schedule(disk);
            space.resize_reserve(disk);
        }
        let indexing = Indexing::new(store);
        let compaction = store.on_disk().map(DiskCompaction::new).unwrap_or_default();
        let tasks = DiskTasks { checkpointer, compaction, space, indexing, ..DiskTasks::default() };
        Self { growth: IndexGrowth::default(), disk_tasks: Some(tasks) }
    }

    /// Gives every task one turn.
    pub(crate) fn step(&mut self, store: &Store) -> Progress {
        let growth = self.growth.step(store);
        store.epochs.run_actions();
        let others = match (&mut self.disk_tasks, store.on_disk()) {
            (Some(tasks), Some(disk)) => tasks.step(disk),
            _ => store.compact_memory(),
        };
        any_more([growth, others])
    }
}

impl DiskTasks {
    fn step(&mut self, disk: DiskStore<'_>) -> Progress {
        let progress = self.run_tasks(disk).unwrap_or_else(|error| {
            tracing::warn!(%error, "upkeep has failed; it is tried again");
            disk.tiers.job.report_failure(error);
            self.space.release_writers(disk);
            Progress::Idle
        });
        disk.journal.core().progress().notify();
        progress
    }

    fn run_tasks(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        let DiskStore { store, tiers, journal } = disk;
        let Self {
            checkpointer,
            memory,
            backups,
            purge,
            migration,
            indexing,
            resident,
            compaction,
            space,
            erasure,
            full,
        } = self;
        // A task that finds the device full does not stop the later ones, which may free space.
        let unless_full = |result: Result<Progress>| match result {
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                tiers.job.report_failure(error);
                Ok(Progress::Idle)
            }
            result => result,
        };
        journal.core().check_healthy()?;
        // A running checkpoint may refer to cleared pages.
        if !checkpointer.is_running() && store.drop_cleared_pages(tiers)? {
            space.renew_patience();
        }
        unless_full(store.move_pages(tiers).map(|()| Progress::Idle))?;
        store.grow_if_wanted(tiers)?;
        memory.step(store, tiers);
        let progress = any_more([
            unless_full(checkpointer.step(disk))?,
            backups.step(disk, checkpointer)?,
            unless_full(store.collect_expired(tiers))?,
            unless_full(purge.step(store, tiers))?,
            migration.step(store, tiers, checkpointer.pages())?,
        ]);
        compaction.require_before(tiers, erasure.end_page().max(full.end_page()));
        let surveyed = compaction.survey(disk)?;
        space.step(disk, checkpointer)?;
        let indexed = indexing.step(disk, checkpointer, space.is_short());
        compaction.allowed_before = indexing.first_needed_page();
        // On a full device, compaction has to free files.
        let is_held = store.log.begin_page() >= compaction.allowed_before;
        let mut compacted = match space.is_short() || checkpointer.is_busy(tiers) || is_held {
            true => Progress::Idle,
            false => resident.step(disk)?,
        };
        if compacted == Progress::Idle && space.allows_compaction(disk, checkpointer) {
            compacted = unless_full(compaction.step(disk, migration, space.is_short()))?;
        }
        let requested = space.request_checkpoint(disk, checkpointer, compacted);
        space.answer_writers(disk, checkpointer, compacted);
        let obstacle = || {
            let is_stuck = !checkpointer.is_busy(tiers)
                && compacted == Progress::Idle
                && !space.allows_compaction(disk, checkpointer);
            compaction.damage().or_else(|| is_stuck.then(rewrite::lacks_space))
        };
        let erased = erasure.step(disk, checkpointer, migration, &obstacle);
        let rewritten = full.step(disk, checkpointer, migration, &obstacle);
        Ok(any_more([progress, surveyed, indexed, compacted, requested, erased, rewritten]))
    }
}

/// `More` if the condition holds, otherwise `Idle`.
pub(crate) fn more_if(has_more: bool) -> Progress {
    if has_more { Progress::More } else { Progress::Idle }
}

/// `More` if any task has more to do.
fn any_more<const N: usize>(tasks: [Progress; N]) -> Progress {
    more_if(tasks.contains(&Progress::More))
}

/// Compacts the oldest page on disk if that is due, and does nothing else.
#[cfg(all(test, not(loom)))]
pub(super) fn compact_once(disk: DiskStore<'_>) -> Result<Progress> {
    let mut compaction = DiskCompaction::default();
    compaction.allowed_before = u64::MAX;
    compaction.step(disk, &mut Migration::default(), false)
}
