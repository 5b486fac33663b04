//! [`Preparer`]: the job that does slow file work, so that writers need not wait for it.
//!
//! It starts the writeback of written pages, syncs each full segment, and creates the next
//! segment's file ahead of need.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::Result;

use super::segment::{Segment, Spare};
use super::state::LogState;
use super::store::Store;
use crate::background::{Job, Progress};

/// Linux caches, dirties and writes pages in aligned groups (folios) of up to this size. Writeback
/// skips the group that is still being filled, which would go to the device again and again.
pub(super) const PAGE_GROUP_BYTES_MAX: u64 = 2 << 20;

/// After this many syncs during one segment, the next file is filled with zeros in advance.
const FILLED_FROM_SYNCS: u64 = 64;

/// Keeps one spare file ready.
///
/// If the log syncs often, the file is filled with zeros. Overwriting them changes no metadata, so
/// a sync has only data to write. Without syncs, the zeros would only double the writes. A failure
/// is harmless: an append that finds no spare file creates one.
pub(super) struct Preparer {
    store: Arc<Store>,
    shared: Arc<LogState>,
    /// How often the log had been synced when the last file was ready.
    syncs_before: u64,
    /// The file being prepared, and how far it is filled.
    filling: Option<(Spare, u64)>,
    /// A segment's start, and the file offset up to which writeback has been started.
    begun: (u64, u64),
}

impl Preparer {
    pub(super) fn new(store: Arc<Store>, shared: Arc<LogState>) -> Self {
        Self { store, shared, syncs_before: 0, filling: None, begun: (0, 0) }
    }

    /// Starts the writeback of the pages that the writers have passed. Otherwise dirty pages pile
    /// up for half a minute, which can exceed the memory of a small machine or a cgroup.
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
        // On a full device the committer does this instead, after each refused append.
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
