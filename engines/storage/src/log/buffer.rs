//! [`Buffer`]: the end of the log, which one lock protects.

use std::collections::VecDeque;
use std::sync::atomic::{Ordering, compiler_fence};

use ferrokit_engine::Result;

use super::frame::split_frame;
use super::frame_writer::{FrameWriter, Frames};
use super::recovery::Recovered;
use super::segment::{Segment, Spare};
use super::tail::Tail;

/// The longest write that a waiting thread does itself.
pub(super) const SHORT_WRITE_BYTES_MAX: usize = 256 << 10;

/// The longest copy into the mapping. It holds up all appends.
const MAPPED_WRITE_BYTES_MAX: usize = 64 << 10;

/// From this mean size of the writes on, system calls cost less than mapping the pages.
const MAPPED_MEAN_BYTES_MAX: usize = 2 << 10;

/// The mean size of the writes follows about so many of the latest.
const MEAN_WRITES: usize = 16;

/// Segments grow by this factor up to their full size, so that a small store has a small log.
const SEGMENT_GROWTH: u64 = 4;

/// The end of the log. The fields that every append writes come first, so that they take two cache
/// lines together with the lock.
#[repr(C)]
pub(super) struct Buffer {
    /// The records of this opening.
    pub(super) records: u64,
    /// Records that are not written yet.
    pub(super) frames: FrameWriter,
    /// The segment being written.
    pub(super) current: Segment,
    /// The start positions and files of the next segments. A record has its place in a file as soon
    /// as it is appended, so writing it cannot find the device full.
    pub(super) planned: VecDeque<(u64, Spare)>,
    /// The first position that neither `current` nor the last of `planned` has space for.
    room_end: u64,
    /// The mapped part of the current segment.
    pub(super) tail: Tail,
    /// Whether the committer has taken earlier frames, and has not written them yet.
    is_taken: bool,
    /// Whether the commit job is going to take the records that are appended now.
    pub(super) is_scheduled: bool,
    /// The start of the first `Synced` record that may not be synced yet. Readers stop there.
    pub(super) unsynced: Option<u64>,
    /// The end of the last `Synced` record.
    pub(super) last_synced_end: u64,
    /// Where the closing frame starts; nothing follows it.
    pub(super) closing: Option<u64>,
    /// The buffer of an earlier commit, empty.
    unused: Vec<u8>,
    /// The memory of the frames that the committer has taken.
    taken_bytes: usize,
    mean_write_bytes: usize,
}

/// The frames of one commit.
pub(super) struct Batch {
    pub(super) frames: Frames,
    /// The position of the first frame.
    pub(super) start: u64,
    pub(super) closing: Option<u64>,
}

impl Buffer {
    pub(super) fn new(recovered: &Recovered) -> Self {
        Self {
            frames: FrameWriter::new(recovered.current.header.seed(), recovered.end),
            current: recovered.current.clone(),
            planned: VecDeque::new(),
            room_end: recovered.current.capacity_end(),
            tail: Tail::default(),
            is_taken: false,
            is_scheduled: false,
            unsynced: None,
            last_synced_end: 0,
            closing: None,
            records: 0,
            unused: Vec::new(),
            taken_bytes: 0,
            mean_write_bytes: 0,
        }
    }

    /// Whether a file has room for so many more bytes.
    #[inline]
    pub(super) fn has_place(&self, bytes: u64) -> bool {
        self.frames.end() + bytes <= self.room_end
    }

    /// Whether there are records, and a short write into the current segment is all they need.
    #[inline]
    pub(super) fn is_short(&self) -> bool {
        (1..=SHORT_WRITE_BYTES_MAX).contains(&self.frames.len())
            && self.planned.is_empty()
            && self.closing.is_none()
    }

    /// Whether the recent writes were so small, and so rarely synced, that a mapping pays.
    pub(super) fn wants_mapping(&self) -> bool {
        self.mean_write_bytes < MAPPED_MEAN_BYTES_MAX
    }

    fn count_write(&mut self) {
        // One long record among many short ones must not end the mapping.
        let long = 4 * MAPPED_MEAN_BYTES_MAX;
        // After a sync, a copy into the mapping faults, and dirties a whole group of pages.
        let is_for_sync = self.last_synced_end > self.frames.start();
        let bytes = if is_for_sync { long } else { self.frames.len().min(long) };
        self.mean_write_bytes = (self.mean_write_bytes * (MEAN_WRITES - 1) + bytes) / MEAN_WRITES;
    }

    /// Copies the frames to the mapped end of the segment, if they are few and the committer holds
    /// no earlier ones. Returns whether it did.
    #[inline]
    pub(super) fn copy_to_mapping(&mut self) -> Result<bool> {
        let is_short = self.is_short() && self.frames.len() <= MAPPED_WRITE_BYTES_MAX;
        if self.is_taken || !is_short {
            return Ok(false);
        }
        let mut offset = self.current.offset_of(self.frames.start());
        if !self.tail.reaches(offset + self.frames.len() as u64) {
            return Ok(false);
        }
        // They are copied in order, so a killed process leaves no complete frame after a torn one.
        let Some(mut frames) = self.frames.sealed() else { return Ok(false) };
        while let Some((frame, others)) = split_frame(frames) {
            if !self.tail.write(offset, frame)? {
                return Ok(false);
            }
            compiler_fence(Ordering::SeqCst);
            offset += frame.len() as u64;
            frames = others;
        }
        debug_assert!(frames.is_empty(), "the buffer holds whole frames");
        self.count_write();
        self.frames.clear();
        Ok(true)
    }

    /// Takes the frames, for the committer. No other thread writes until
    /// [`give_back`](Self::give_back).
    pub(super) fn take(&mut self) -> Batch {
        self.count_write();
        self.is_taken = true;
        let start = self.frames.start();
        self.taken_bytes = self.frames.allocated_bytes();
        let frames = self.frames.take(std::mem::take(&mut self.unused));
        Batch { frames, start, closing: self.closing }
    }

    /// Takes the vector of a written batch for reuse.
    pub(super) fn give_back(&mut self, mut bytes: Vec<u8>) {
        bytes.clear();
        self.unused = bytes;
        self.is_taken = false;
        self.taken_bytes = 0;
    }

    /// Returns the memory of all unwritten frames, and of the vectors that are kept for more.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.frames.allocated_bytes() + self.taken_bytes + self.unused.capacity()
    }

    /// Plans a new segment in `spare`, which begins with the next record.
    pub(super) fn plan(&mut self, spare: Spare) {
        self.frames.begin_segment();
        self.room_end = self.frames.end() + spare.capacity();
        self.planned.push_back((self.frames.end(), spare));
    }

    /// The usual size of the segment after the last one there is, or is planned.
    pub(super) fn next_file_bytes(&self, most: u64) -> u64 {
        let last = self.planned.back().map_or(self.current.file_bytes, |(_, last)| last.file_bytes);
        last.saturating_mul(SEGMENT_GROWTH).min(most)
    }
}
