//! [`Rewrite`]: has all pages compacted that exist at its beginning, and their files removed.

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::Progress;

use super::DiskStore;
use super::migration::Migration;
use crate::store::durability::checkpointer::Checkpointer;
use crate::store::tiers::Tiers;

/// Returns what keeps compaction from going on, if anything does.
pub(super) type Obstacle<'a> = &'a dyn Fn() -> Option<Error>;

pub(super) struct Rewrite {
    /// How often the job had failed at the beginning.
    failures: u64,
    end_page: u64,
    /// The request for a checkpoint that comes before the phase.
    checkpoint: u64,
    phase: Phase,
}

/// What a rewrite does next.
#[derive(Clone, Copy)]
enum Phase {
    ChoosePages,
    Compact,
    RemoveFiles,
}

impl Rewrite {
    pub(super) fn begin(tiers: &Tiers) -> Self {
        Self {
            failures: tiers.job.failure_count(),
            end_page: 0,
            // It covers the journal so far, and closes the tail page.
            checkpoint: tiers.job.checkpoints.add(),
            phase: Phase::ChoosePages,
        }
    }

    /// The pages before this one must be compacted, however little garbage they have.
    pub(super) fn end_page(&self) -> u64 {
        self.end_page
    }

    /// Whether the job has failed since the beginning. The callers have got that failure.
    pub(super) fn has_failed(&self, tiers: &Tiers) -> bool {
        self.failures != tiers.job.failure_count()
    }

    /// After `Finished`, the pages are removed. Some may have lain in the segment of the tail.
    pub(super) fn step(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        migration: &Migration,
        obstacle: Obstacle<'_>,
    ) -> Result<Progress> {
        let DiskStore { store, tiers, .. } = disk;
        if !tiers.job.checkpoints.is_served(self.checkpoint) {
            return Ok(Progress::Idle);
        }
        let begin = store.log.begin_page();
        if begin < self.end_page {
            if tiers.segments.is_in_objects(begin) {
                migration.check_tier()?;
            }
            return obstacle().map_or(Ok(Progress::Idle), Err);
        }
        self.phase = match self.phase {
            Phase::ChoosePages => {
                self.end_page = checkpointer.pages().end;
                Phase::Compact
            }
            Phase::Compact => {
                self.checkpoint = tiers.job.checkpoints.add();
                Phase::RemoveFiles
            }
            // A running backup keeps its pages.
            Phase::RemoveFiles if !tiers.segments.is_removed(self.end_page - 1) => {
                return Ok(Progress::Idle);
            }
            Phase::RemoveFiles => {
                let segment_end = tiers.segments.pages_around(self.end_page - 1).end;
                if self.end_page == segment_end || segment_end > store.log.tail_page() {
                    return Ok(Progress::Finished);
                }
                // A full segment may be mapped, linked or uploaded, so it goes only as a whole.
                self.end_page = segment_end;
                Phase::Compact
            }
        };
        Ok(Progress::More)
    }
}

pub(super) fn lacks_space() -> Error {
    Error::new(ErrorKind::OutOfSpace, "compaction", "no space to copy the live records")
}
