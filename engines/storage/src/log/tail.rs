//! [`Tail`]: the end of the segment being written, mapped ahead of the writers by a job, the
//! [`Mapper`].

use std::collections::VecDeque;
use std::sync::Arc;

use ferrokit_engine::Result;

use super::prepare::PAGE_GROUP_BYTES_MAX;
use super::segment::Segment;
use super::state::LogState;
use crate::background::{Job, JobHandle, Progress};
use crate::fs::WriteMapping;

/// How far ahead of the writers the segment is mapped. It must last while the mapper waits to be
/// scheduled.
const AHEAD_BYTES: u64 = 1 << 20;

/// Contiguous mapped windows of the segment file.
#[derive(Default)]
pub(super) struct Tail {
    windows: VecDeque<Box<dyn WriteMapping>>,
    /// The file offset at which the last window ends.
    end: u64,
    passed: Vec<Box<dyn WriteMapping>>,
}

impl Tail {
    /// Returns whether the mapping reaches up to a file offset.
    pub(super) fn reaches(&self, offset: u64) -> bool {
        offset <= self.end
    }

    /// Writes `data` at `offset` if the whole range is mapped, and returns whether it was written.
    /// `offset` must not be before the previous write, nor before the offset that the first window
    /// was added for.
    pub(super) fn write(&mut self, mut offset: u64, mut data: &[u8]) -> Result<bool> {
        if !self.reaches(offset + data.len() as u64) {
            return Ok(false);
        }
        while let Some(window) = self.windows.front_mut() {
            if offset < window.end() {
                let count = window.write(offset, data)?;
                offset += count as u64;
                data = data.get(count..).unwrap_or_default();
            }
            if data.is_empty() {
                return Ok(true);
            }
            self.passed.extend(self.windows.pop_front());
        }
        debug_assert!(false, "the windows have a gap at {offset}");
        Ok(false)
    }

    /// Returns where the next window is to begin, for a writer at `offset`.
    pub(super) fn next(&self, offset: u64) -> u64 {
        self.end.max(offset)
    }

    /// Adds a window that begins at or before [`next`](Self::next).
    pub(super) fn push(&mut self, window: Box<dyn WriteMapping>, next: u64) {
        if self.end < next {
            // The writers have overtaken all mapped windows.
            self.passed.extend(self.windows.drain(..));
        }
        self.end = window.end();
        self.windows.push_back(window);
    }

    /// Takes the windows that the writers have passed. Unmapping is slow, so drop them outside any
    /// lock.
    pub(super) fn take_passed(&mut self) -> Vec<Box<dyn WriteMapping>> {
        std::mem::take(&mut self.passed)
    }
}

/// The job that maps windows while writes are small, and wakes the
/// [`Preparer`](super::prepare::Preparer) when that has work. The mapper waits for the device only
/// to read the old content of a recycled file.
pub(super) struct Mapper {
    shared: Arc<LogState>,
    preparer: Arc<JobHandle>,
    /// The group of log pages for which the preparer was last woken.
    group: u64,
}

impl Mapper {
    pub(super) fn new(shared: Arc<LogState>, preparer: Arc<JobHandle>) -> Self {
        Self { shared, preparer, group: 0 }
    }

    /// Maps the segment ahead of the writers, which are at `offset`.
    fn map_ahead(&self, current: &Segment, offset: u64) -> Result<()> {
        let goal = current.file_bytes.min(offset + AHEAD_BYTES);
        while let Some(next) = self.shared.with_tail(current, |tail| tail.next(offset))
            && next < goal
            && let Some(window) = current.file.map_for_writing(next)?
        {
            self.shared.with_tail(current, |tail| tail.push(window, next));
        }
        Ok(())
    }
}

impl Job for Mapper {
    fn run(&mut self) -> Progress {
        let (current, written) = self.shared.attend();
        let wants_mapping = self.shared.buffer().wants_mapping();
        if wants_mapping && let Err(error) = self.map_ahead(&current, current.offset_of(written)) {
            tracing::debug!(%error, "the log is written by system calls");
        }
        let group = written / PAGE_GROUP_BYTES_MAX;
        let wants_spare = written >= current.half() && self.shared.segments().spares.is_empty();
        if group != self.group || wants_spare {
            self.group = group;
            self.preparer.wake();
        }
        Progress::Idle
    }
}
