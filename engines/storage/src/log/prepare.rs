//! [`Preparer`]: the job that waits for the device in the place of the writers: it has what they leave
//! behind written back, brings a full segment to the device, and makes the next one's file ahead of need.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::Result;

use super::segment::{Segment, Spare};
use super::shared::Shared;
use super::store::Store;
use crate::background::{Job, Progress};

/// Linux keeps, dirties and writes pages in groups up to this size, which begin at its multiples. One that
/// is still written to would go to the device again and again.
pub(super) const PAGE_GROUP_BYTES_MAX: u64 = 2 << 20;

/// From so many syncs a segment on its successor is filled ahead.
const FILLED_FROM_SYNCS: u64 = 64;

/// Keeps one spare file ready. While commits sync, it is filled with zeros: overwriting them changes
/// no metadata, so that a sync has only data to write. For those that do not, it would write
/// everything twice. If that fails it fails quietly: the committer makes a file itself when it
/// finds none.
pub(super) struct Preparer {
    store: Arc<Store>,
    shared: Arc<Shared>,
    /// How often the log had been synced when the last file was ready.
    syncs_before: u64,
    /// The file under way, and how far it is filled.
    filling: Option<(Spare, u64)>,
    /// A segment's start, and how much of its file is on its way to the device.
    begun: (u64, u64),
}

impl Preparer {
    pub(super) fn new(store: Arc<Store>, shared: Arc<Shared>) -> Self {
        Self { store, shared, syncs_before: 0, filling: None, begun: (0, 0) }
    }

    /// Has the system begin to bring to the device what the writers have left behind. Else it would let
    /// dirty pages pile up for half a minute: more than a small machine, or a control group, has memory
    /// for.
    fn begin_writeback(&mut self, current: &Segment, offset: u64) {
        let (start, begun) = self.begun;
        let begun = if start == current.start { begun } else { 0 };
        let passed = offset - offset % PAGE_GROUP_BYTES_MAX;
        if begun < passed {
            current.file.begin_writeback(begun, passed - begun);
        }
        self.begun = (current.start, passed);
    }

    fn syncs(&self) -> u64 {
        self.shared.counters.syncs.load(Ordering::Relaxed)
    }

    fn keep(&mut self, spare: Spare) {
        self.syncs_before = self.syncs();
        self.shared.segments().spares.push(spare);
    }

    fn make_spare(&mut self, is_half_full: bool) -> Result<Progress> {
        let Some((spare, filled)) = self.filling.take() else {
            let is_needed = is_half_full && self.shared.reserve().is_whole();
            if !is_needed || !self.shared.segments().spares.is_empty() {
                return Ok(Progress::Idle);
            }
            let bytes = self.shared.affordable_bytes(self.shared.next_file_bytes());
            let spare = self.store.create_spare(bytes)?;
            if self.syncs() - self.syncs_before < FILLED_FROM_SYNCS {
                self.keep(spare);
                return Ok(Progress::Idle);
            }
            self.filling = Some((spare, 0));
            return Ok(Progress::More);
        };
        match self.store.fill_spare(&spare, filled) {
            Ok(Some(filled)) => {
                self.filling = Some((spare, filled));
                Ok(Progress::More)
            }
            Ok(None) => {
                self.keep(spare);
                Ok(Progress::Idle)
            }
            Err(error) => {
                self.store.discard_spare(&spare);
                Err(error)
            }
        }
    }
}

impl Job for Preparer {
    fn run(&mut self) -> Progress {
        let (current, written) = self.shared.current();
        self.begin_writeback(&current, current.offset_of(written));
        if let Err(error) = self.shared.finish_handover() {
            self.shared.fail(error);
            return Progress::Finished;
        }
        if let Err(error) = self.shared.note_synced() {
            tracing::debug!(%error, "the log does not tell how far it was synced");
        }
        // On a full device each refused append has the committer look for space.
        if self.shared.reserve().is_whole() {
            self.shared.refill_reserve();
        }
        let is_half_full = written >= current.half() && self.shared.planned_start().is_none();
        self.make_spare(is_half_full).unwrap_or_else(|error| {
            tracing::debug!(%error, "no log segment could be prepared ahead");
            Progress::Idle
        })
    }
}
