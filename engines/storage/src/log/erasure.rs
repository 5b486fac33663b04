//! Erasure: removes the bytes of old records from the log's files.
//!
//! A trim leaves them in the current segment, and in the files that it recycles. So an erasure begins
//! a segment in a file without old records, and no earlier segment is recycled from then on.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::task::{Poll, Waker};

use ferrokit_engine::Result;
use ferrokit_primitives::lock;

use super::segment::Segments;
use super::state::{Effect, LogState};
use super::{Log, LogPosition};

impl Log {
    /// Begins a new segment at the end of the log, and returns that position. The engine then makes
    /// the earlier records unneeded, and calls [`poll_erasure`](Self::poll_erasure). Blocks: for
    /// maintenance jobs.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`, `Poisoned`, `Closed`.
    pub fn begin_erasure(&self) -> Result<LogPosition> {
        let start = self.shared.plan_clean_segment()?;
        self.committer.begin_planned_segments()?;
        self.shared.finish_handover()?;
        Ok(LogPosition(start))
    }

    /// Removes the files before a position that [`begin_erasure`](Self::begin_erasure) has returned.
    /// It is pending while a reader needs them; the waker of the last call is woken. Blocks.
    ///
    /// # Errors
    /// `Io`.
    pub fn poll_erasure(&self, before: LogPosition, waker: &Waker) -> Poll<Result<()>> {
        self.trim(before)?;
        let mut segments = self.shared.segments();
        if segments.first() >= before.0 && segments.trimmed.is_empty() {
            return Poll::Ready(Ok(()));
        }
        segments.eraser = Some((before.0, waker.clone()));
        drop(segments);
        // A reader may have moved on since the trim.
        self.shared.change_holds(|_| {});
        Poll::Pending
    }
}

impl LogState {
    /// Returns where the new segment starts.
    fn plan_clean_segment(&self) -> Result<u64> {
        self.failure().map_or(Ok(()), Err)?;
        // No file is recycled meanwhile.
        let _trimming = lock(&self.trimming);
        self.remove_spares()?;
        let spare = self.find_spare(0, self.store.first_segment_bytes(), Effect::Freeing)?;
        let mut buffer = self.open_buffer()?;
        let start = buffer.frames.end();
        buffer.plan(spare);
        self.segments().recycled_from = start;
        Ok(start)
    }

    fn remove_spares(&self) -> Result<()> {
        let planning = self.planning.write().unwrap_or_else(PoisonError::into_inner);
        let mut spares = std::mem::take(&mut self.segments().spares);
        drop(planning);
        while let Some(spare) = spares.last() {
            if let Err(error) = self.store.fs.remove_file(&spare.path) {
                // The next erasure has to find them again.
                spares.retain(|spare| !matches!(self.store.fs.exists(&spare.path), Ok(false)));
                self.segments().spares.append(&mut spares);
                return Err(error);
            }
            spares.pop();
        }
        self.store.fs.sync_dir(&self.store.directory)
    }

    /// Changes the positions that readers need, and wakes an erasure that they no longer hold back.
    pub(super) fn change_holds(&self, change: impl FnOnce(&mut BTreeMap<u64, u64>)) {
        let mut segments = self.segments();
        let Segments { holds, eraser, .. } = &mut *segments;
        change(holds);
        let eraser = eraser.take_if(|(before, _)| holds.values().all(|held| *held >= *before));
        drop(segments);
        if let Some((_, waker)) = eraser {
            waker.wake();
        }
    }
}
