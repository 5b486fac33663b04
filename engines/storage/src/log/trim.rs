//! Trimming: removes or recycles the files of the oldest segments.

use std::sync::atomic::Ordering;

use ferrokit_engine::{Durability, Error, ErrorKind, Result};
use ferrokit_primitives::lock;

use super::segment::{Segment, Segments, Spare};
use super::state::LogState;
use super::{Log, LogPosition};

impl Log {
    /// Cuts off the unused ends of the segments that take no more records. That gives a full device
    /// some space without a write. It does nothing while there is a reader. Blocks.
    ///
    /// # Errors
    /// `Io`.
    pub fn release_unused_space(&self) -> Result<()> {
        let synced = self.shared.durable(Durability::Synced);
        let mut segments = self.shared.segments();
        if !segments.holds.is_empty() {
            return Ok(());
        }
        let ends: Vec<_> = segments.list.iter().skip(1).map(|next| next.start).collect();
        for (segment, end) in segments.list.iter_mut().zip(ends) {
            let used_bytes = segment.offset_of(end);
            if end <= synced && used_bytes < segment.file_bytes {
                segment.file.set_len(used_bytes).wait()?;
                segment.file_bytes = used_bytes;
            }
        }
        Ok(())
    }
}

impl LogState {
    pub(super) fn trim(&self, before: LogPosition, spares_max: usize) -> Result<()> {
        let _trimming = lock(&self.trimming);
        self.finish_handover()?;
        {
            let mut segments = self.segments();
            let mut count = segments.trimmable(before.0.min(self.durable(Durability::Synced)));
            if self.handover.is_due() {
                // A new segment began meanwhile. Recovery finds it only through a segment that has
                // its final name.
                count = count.min(segments.list.len().saturating_sub(2));
            }
            let Segments { list, trimmed, .. } = &mut *segments;
            trimmed.extend(list.drain(..count));
        }
        // Oldest first, so that a crash never leaves a hole. After a failure the segment stays in
        // the queue, and the next trim begins with it.
        while let Some(segment) = self.oldest_trimmed() {
            self.give_up(&segment, spares_max)?;
            self.segments().trimmed.pop_front();
        }
        // The preparer would make the last one again.
        while let Some(spare) = self.take_spare_beyond(spares_max.max(1)) {
            if let Err(error) = self.store.fs.remove_file(&spare.path)
                && !matches!(self.store.fs.exists(&spare.path), Ok(false))
            {
                // No erasure would find a file that is in no list.
                self.segments().spares.push(spare);
                return Err(error);
            }
        }
        Ok(())
    }

    fn take_spare_beyond(&self, kept: usize) -> Option<Spare> {
        let spares = &mut self.segments().spares;
        if spares.len() > kept { spares.pop() } else { None }
    }

    fn oldest_trimmed(&self) -> Option<Segment> {
        self.segments().trimmed.front().cloned()
    }

    /// Recycles or removes a segment's file. A missing file is no error: an earlier trim may have
    /// failed after removing it.
    fn give_up(&self, segment: &Segment, spares_max: usize) -> Result<()> {
        let is_done = |result: Result<()>| match result {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            result => result.map(|()| true),
        };
        let store = &self.store;
        let path = store.segment_path(segment.start);
        let is_to_be_erased = segment.start < self.segments().recycled_from;
        let recycles = !is_to_be_erased
            && self.segments().spares.len() < spares_max
            && segment.file_bytes == self.full_file_bytes()
            && self.fullness().is_none();
        if !recycles {
            is_done(store.fs.remove_file(&path))?;
            return store.fs.sync_dir(&store.directory);
        }
        let spare_path = store.new_spare_path();
        let is_renamed = is_done(store.fs.rename(&path, &spare_path))?;
        // No erasure would find a file that is in no list.
        let discard = |_: &Error| drop(store.fs.remove_file(&spare_path));
        // The file must not be written again while a crash could bring its old name back.
        store.fs.sync_dir(&store.directory).inspect_err(discard)?;
        if !is_renamed {
            return Ok(());
        }
        let spare = store.open_spare_at(spare_path.clone()).inspect_err(discard)?;
        self.segments().spares.push(spare);
        self.counters.segments_recycled.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
