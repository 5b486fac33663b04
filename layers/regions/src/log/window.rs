//! [`Window`]: what memory knows of the log.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::UnixMillis;
use ferrokit_redis::backlog::{BacklogBytes, RingBytes};

use super::format::{Place, RING_COMMIT_BYTES_MAX, RING_ENTRIES};

/// Beyond this, commits are read from the engine.
const HELD_BYTES_MAX: usize = 16 << 20;

/// A commit that is in no segment.
#[derive(Debug, Clone)]
pub(super) struct Loose {
    pub(super) time: UnixMillis,
    pub(super) has_ended: bool,
    /// `None` if it has no entry.
    pub(super) place: Option<Place>,
    pub(super) len: usize,
    pub(super) held: Option<Arc<[u8]>>,
}

#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub(super) numbers: Range<u64>,
    pub(super) time: UnixMillis,
    pub(super) len: usize,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) segments: VecDeque<Segment>,
    pub(super) segment_bytes: u64,
    /// The number of the first loose commit.
    pub(super) packed: u64,
    pub(super) loose: VecDeque<Loose>,
    pub(super) loose_bytes: usize,
    /// The ring has no entry with a lower number.
    pub(super) emptied: u64,
    /// While entries of the ring are deleted, no commit gets into it.
    pub(super) is_emptying: bool,
    ring_bytes: RingBytes,
    is_awaited: bool,
}

impl Window {
    pub(super) fn first(&self) -> u64 {
        self.segments.front().map_or(self.packed, |it| it.numbers.start)
    }

    pub(super) fn next(&self) -> u64 {
        self.packed + self.loose.len() as u64
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segment_bytes + self.loose_bytes as u64
    }

    /// A loose commit in the ring counts twice, so that the log is never taken for data.
    pub(super) fn backlog_bytes(&self) -> BacklogBytes {
        let held = self.loose_bytes.min(HELD_BYTES_MAX) as u64;
        BacklogBytes { stored: self.bytes() + self.ring_bytes.sum(), held }
    }

    /// Notes the length of the commit that now lies in a place of the ring.
    pub(super) fn set_in_ring(&mut self, number: u64, len: Option<usize>) {
        self.ring_bytes.set((number % RING_ENTRIES) as usize, len);
    }

    pub(super) fn reserve(&mut self, time: UnixMillis) -> u64 {
        self.loose.push_back(Loose { time, has_ended: false, place: None, len: 0, held: None });
        self.next() - 1
    }

    /// Returns the place and the time of the commit.
    pub(super) fn fill(&mut self, number: u64, commit: Arc<[u8]>) -> (Place, UnixMillis) {
        let index = number - self.packed;
        let is_free = index < RING_ENTRIES && !self.is_emptying;
        let fits = is_free && commit.len() <= RING_COMMIT_BYTES_MAX;
        let place = if fits { Place::Ring } else { Place::Alone };
        if fits {
            self.set_in_ring(number, Some(commit.len()));
        }
        self.loose_bytes += commit.len();
        let loose = &mut self.loose[index as usize];
        loose.place = Some(place);
        loose.len = commit.len();
        loose.held = (self.loose_bytes <= HELD_BYTES_MAX).then_some(commit);
        (place, loose.time)
    }

    /// Returns whether a reader waits.
    pub(super) fn end(&mut self, number: u64, is_written: bool) -> bool {
        let loose = &mut self.loose[(number - self.packed) as usize];
        loose.has_ended = true;
        if !is_written {
            loose.held = None;
        }
        std::mem::take(&mut self.is_awaited)
    }

    pub(super) fn has_ended_or_await(&mut self, number: u64) -> bool {
        let has_ended = number < self.packed || self.ended_from(number).next().is_some();
        self.is_awaited |= !has_ended;
        has_ended
    }

    /// The loose commits from a number on, until one is under way.
    pub(super) fn ended_from(&self, number: u64) -> impl Iterator<Item = &Loose> {
        let skipped = number.saturating_sub(self.packed) as usize;
        self.loose.iter().skip(skipped).take_while(|it| it.has_ended)
    }

    /// The number behind the oldest loose commits that have so many bytes together.
    pub(super) fn end_of_loose(&self, bytes: u64) -> u64 {
        let mut sum = 0;
        let is_enough = |loose: &Loose| {
            sum += loose.len as u64;
            sum >= bytes
        };
        self.loose.iter().position(is_enough).map_or(self.next(), |it| self.packed + it as u64 + 1)
    }

    /// The first segment that has this number or a later one.
    pub(super) fn segment_from(&self, number: u64) -> Option<&Segment> {
        self.segments.get(self.segments.partition_point(|it| it.numbers.end <= number))
    }

    pub(super) fn time_of(&self, number: u64) -> Option<UnixMillis> {
        match self.segment_from(number) {
            Some(segment) => Some(segment.time),
            None => Some(self.loose.get(number.saturating_sub(self.packed) as usize)?.time),
        }
    }

    pub(super) fn push_segment(&mut self, segment: Segment) {
        self.segment_bytes += segment.len as u64;
        self.segments.push_back(segment);
    }

    /// Returns the loose commits below a number, so that they can be freed without the lock.
    pub(super) fn take_loose(&mut self, end: u64) -> Vec<Loose> {
        let taken: Vec<Loose> = self.loose.drain(..(end - self.packed) as usize).collect();
        self.loose_bytes -= taken.iter().map(|it| it.len).sum::<usize>();
        self.packed = end;
        self.loose.shrink_to(4 * self.loose.len().max(RING_ENTRIES as usize));
        taken
    }
}
