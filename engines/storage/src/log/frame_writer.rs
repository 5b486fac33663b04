//! [`FrameWriter`]: puts records into [frames](super::frame), in memory.
//!
//! The last frame stays *open* for more records until it is full or has to be written. Its header
//! has a fixed length, so a record has its final position at once.

use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::leb128;

use super::frame::{
    BLOCK_BYTES, CLOSING, ENTRIES_BYTES_MAX, HEADER_BYTES, LONG_HEADER_BYTES, RECORD, SYNCED, Seed,
    TIME, TIME_STEP,
};

/// The most bytes of entries beside a record's payload: two marks, and its length.
const ENTRY_OVERHEAD_MAX: usize = 2 * 11 + 2;
/// A longer record is a frame of its own.
const SHORT_RECORD_BYTES_MAX: usize = ENTRIES_BYTES_MAX - ENTRY_OVERHEAD_MAX;
/// A shorter part is copied, because a write of its own would cost more.
pub(crate) const SHARED_BYTES_MIN: usize = 256 << 10;
/// The length of the closing frame.
pub(super) const CLOSING_BYTES: usize = HEADER_BYTES + 1;

const _: () = assert!(LONG_HEADER_BYTES <= HEADER_BYTES + ENTRY_OVERHEAD_MAX);

/// The payload of a record that is about to be appended.
pub(super) struct Payload<'a> {
    parts: &'a [&'a [u8]],
    /// Buffers that may be kept in place of a copy, where a part is all of one.
    owners: &'a [Arc<Vec<u8>>],
    length: usize,
    /// The crc32c of a long record.
    long_crc: Option<u32>,
}

impl<'a> Payload<'a> {
    /// Sums a long record here, so call it before taking a lock. `length` is that of all parts.
    #[inline]
    pub(super) fn new(parts: &'a [&'a [u8]], owners: &'a [Arc<Vec<u8>>], length: usize) -> Self {
        let crc = || parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
        Self { parts, owners, length, long_crc: (length > SHORT_RECORD_BYTES_MAX).then(crc) }
    }

    fn owner_of(&self, part: &[u8]) -> Option<&'a Arc<Vec<u8>>> {
        let owners = if part.len() < SHARED_BYTES_MIN { &[] } else { self.owners };
        owners.iter().find(|owner| std::ptr::eq(owner.as_slice(), part))
    }

    /// Returns the most bytes by which the record can lengthen the log.
    pub(super) fn stored_bytes_max(&self) -> usize {
        HEADER_BYTES + ENTRY_OVERHEAD_MAX + self.length
    }
}

/// Whole frames, in pieces. There are `earlier` ones only if a part of a record was not copied.
pub(super) struct Frames {
    earlier: Vec<Arc<Vec<u8>>>,
    pub(super) last: Vec<u8>,
}

impl Frames {
    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        self.earlier.iter().map(|piece| piece.as_slice()).chain([self.last.as_slice()])
    }

    pub(super) fn len(&self) -> usize {
        self.pieces().map(<[u8]>::len).sum()
    }

    /// Returns the bytes of a range, in slices that are not empty.
    pub(super) fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        let mut end = 0;
        let slices = self.pieces().map(move |piece| {
            let start = end;
            end += piece.len();
            &piece[range.start.clamp(start, end) - start..range.end.clamp(start, end) - start]
        });
        slices.filter(|slice| !slice.is_empty())
    }
}

/// The frames at the end of the log that are not written yet.
pub(super) struct FrameWriter {
    seed: Seed,
    bytes: Vec<u8>,
    /// The position of `bytes`.
    start: u64,
    /// Where the open frame begins in `bytes`.
    open: Option<usize>,
    /// The block in which the last frame starts. `None` if the next frame must not rely on earlier
    /// ones.
    block: Option<u64>,
    /// The time of the last record.
    time: UnixMillis,
    /// The synced position that was marked last.
    synced: u64,
    /// The length of `earlier`.
    earlier_bytes: usize,
    /// What lies before `bytes`.
    earlier: Vec<Arc<Vec<u8>>>,
}

impl FrameWriter {
    pub(super) fn new(seed: Seed, end: u64) -> Self {
        Self {
            seed,
            bytes: Vec::new(),
            start: end,
            open: None,
            block: None,
            time: UnixMillis(0),
            synced: 0,
            earlier_bytes: 0,
            earlier: Vec::new(),
        }
    }

    /// Returns the position of the first byte that is not written.
    pub(super) fn start(&self) -> u64 {
        self.start - self.earlier_bytes as u64
    }

    /// Returns the position after the last record.
    #[inline]
    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Returns how many bytes are not written.
    pub(super) fn len(&self) -> usize {
        self.earlier_bytes + self.bytes.len()
    }

    /// Returns the memory that it holds.
    pub(super) fn allocated_bytes(&self) -> usize {
        self.earlier_bytes + self.bytes.capacity()
    }

    /// Returns the time of the last record; 0 before the first.
    pub(super) fn time(&self) -> UnixMillis {
        self.time
    }

    /// Adds a record. `synced` tells how far the log is on the device.
    #[inline]
    pub(super) fn push(&mut self, payload: &Payload<'_>, time: UnixMillis, synced: u64) {
        if let Some(crc) = payload.long_crc {
            return self.push_long(payload, crc, time, synced);
        }
        let needed = ENTRY_OVERHEAD_MAX + payload.length;
        self.bytes.reserve(HEADER_BYTES + needed);
        let fits = |at: &usize| self.bytes.len() - at + needed <= HEADER_BYTES + ENTRIES_BYTES_MAX;
        let (frame, is_first_of_block) = match self.open.filter(fits) {
            Some(at) => (at, false),
            None => self.open_frame(),
        };
        if is_first_of_block || time < self.time {
            self.push_mark(TIME, time.0);
        } else if time > self.time {
            self.push_mark(TIME_STEP, time.0 - self.time.0);
        }
        if is_first_of_block || synced > self.synced {
            // Only written frames can be synced, so the position is not after this frame's.
            self.push_mark(SYNCED, self.start + frame as u64 - synced);
        }
        self.time = time;
        self.synced = synced;
        self.push_number(RECORD + payload.length as u64);
        payload.parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
    }

    #[cold]
    fn push_long(&mut self, payload: &Payload<'_>, crc: u32, time: UnixMillis, synced: u64) {
        self.seal();
        let position = self.end();
        let mut fields = [0; LONG_HEADER_BYTES - HEADER_BYTES];
        // Below the limit of a record, which is below 4 GiB.
        fields[..4].copy_from_slice(&(payload.length as u32).to_le_bytes());
        fields[4..12].copy_from_slice(&time.0.to_le_bytes());
        fields[12..].copy_from_slice(&synced.to_le_bytes());
        let header = self.header(position, 0, crc32c::crc32c_append(crc, &fields));
        let copied = payload.parts.iter().filter(|part| payload.owner_of(part).is_none());
        self.bytes.reserve(LONG_HEADER_BYTES + copied.map(|part| part.len()).sum::<usize>());
        self.bytes.extend_from_slice(&header);
        self.bytes.extend_from_slice(&fields);
        for part in payload.parts {
            match payload.owner_of(part) {
                Some(owner) => self.push_shared(owner),
                None => self.bytes.extend_from_slice(part),
            }
        }
        self.block = Some(position / BLOCK_BYTES);
        self.time = time;
        self.synced = synced;
    }

    fn push_shared(&mut self, part: &Arc<Vec<u8>>) {
        let added_bytes = self.bytes.len() + part.len();
        let before = std::mem::take(&mut self.bytes);
        self.earlier.extend([Arc::new(before), Arc::clone(part)]);
        self.earlier_bytes += added_bytes;
        self.start += added_bytes as u64;
    }

    /// Adds the frame that ends a cleanly closed log.
    pub(super) fn push_closing(&mut self) {
        self.open_frame();
        self.bytes.push(CLOSING);
        self.seal();
    }

    /// Returns where the new frame begins in `bytes`, and whether it is the first of its block.
    #[inline]
    fn open_frame(&mut self) -> (usize, bool) {
        self.seal();
        let at = self.bytes.len();
        let block = Some(self.end() / BLOCK_BYTES);
        let is_first_of_block = self.block != block;
        self.block = block;
        self.open = Some(at);
        self.bytes.extend_from_slice(&[0; HEADER_BYTES]);
        (at, is_first_of_block)
    }

    fn push_mark(&mut self, kind: u8, number: u64) {
        self.bytes.push(kind);
        self.push_number(number);
    }

    #[inline]
    fn push_number(&mut self, number: u64) {
        leb128::push(&mut self.bytes, number);
    }

    #[inline]
    fn header(&self, position: u64, length: usize, crc: u32) -> [u8; HEADER_BYTES] {
        let checksum = self.seed.checksum(position, length, crc);
        (u64::from(self.seed.tagged(position, length)) << 32 | u64::from(checksum)).to_le_bytes()
    }

    /// Completes the open frame, if there is one.
    #[inline]
    fn seal(&mut self) {
        let Some(at) = self.open.take() else { return };
        let entries = &self.bytes[at + HEADER_BYTES..];
        let header = self.header(self.start + at as u64, entries.len(), crc32c::crc32c(entries));
        self.bytes[at..at + HEADER_BYTES].copy_from_slice(&header);
    }

    /// Makes the next record the first of a segment, which is read without its predecessors.
    pub(super) fn begin_segment(&mut self) {
        self.seal();
        self.block = None;
    }

    /// Returns the unwritten frames, all complete, unless they lie in several pieces.
    #[inline]
    pub(super) fn sealed(&mut self) -> Option<&[u8]> {
        self.seal();
        (self.earlier_bytes == 0).then_some(&self.bytes)
    }

    /// Forgets the [sealed](Self::sealed) frames, which are written now.
    pub(super) fn clear(&mut self) {
        self.start = self.end();
        self.bytes.clear();
    }

    /// Takes the unwritten frames, all complete, and goes on in the empty vector `next`.
    pub(super) fn take(&mut self, next: Vec<u8>) -> Frames {
        self.seal();
        self.start = self.end();
        self.earlier_bytes = 0;
        let last = std::mem::replace(&mut self.bytes, next);
        Frames { earlier: std::mem::take(&mut self.earlier), last }
    }
}
