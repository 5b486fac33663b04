//! [`DeletedRun`]: finds runs of deleted keys during a scan. The longest run is noted, so that
//! later scans can skip it; see [`EmptyRanges`](crate::lookup::empty_ranges::EmptyRanges).

use std::ops::Bound;

use ferrokit_engine::Direction;

use crate::records::key::{StoredKey, StoredRange, after};

/// A run is noted from this key on, so that the many shorter runs cost nothing. At the edge of a
/// scan it is noted from its first key on.
const LATE_KEYS: usize = 4;

pub(super) struct DeletedRun {
    direction: Direction,
    /// The length from which on a run is noted.
    least: usize,
    keys: usize,
    /// Whether the scan has met no key since it began or skipped a range.
    is_at_edge: bool,
    /// The end of the run that the scan met first. Forward it is the first key of the run, backward
    /// the first key after it.
    edge: Option<StoredKey>,
    longest: usize,
    noted: Option<(StoredKey, StoredKey)>,
}

/// The first key that may be in a range.
fn first_of(range: &StoredRange) -> StoredKey {
    match &range.start {
        Bound::Included(key) => key.clone(),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => StoredKey::new(),
    }
}

/// The first key after a range; `None` if there is none.
fn end_of(range: &StoredRange) -> Option<StoredKey> {
    match &range.end {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(key.clone()),
        Bound::Unbounded => None,
    }
}

impl DeletedRun {
    /// Notes no runs until [`note_from`](Self::note_from) sets their length.
    pub(super) fn new(direction: Direction) -> Self {
        Self {
            direction,
            least: usize::MAX,
            keys: 0,
            is_at_edge: true,
            edge: None,
            longest: 0,
            noted: None,
        }
    }

    pub(super) fn note_from(&mut self, least: usize) {
        self.least = least;
    }

    /// The scan begins at the edge of its range.
    pub(super) fn begin(&mut self) {
        self.keys = 0;
        self.is_at_edge = true;
        self.edge = None;
    }

    /// The scan of `range` has met a deleted key.
    #[inline]
    pub(super) fn pass(&mut self, key: &[u8], range: &StoredRange) {
        self.keys += 1;
        if self.edge.is_none() && (self.is_at_edge || self.keys == LATE_KEYS) {
            self.set_edge(key, range);
        }
    }

    fn set_edge(&mut self, key: &[u8], range: &StoredRange) {
        self.edge = match (self.direction, self.is_at_edge) {
            (Direction::Forward, true) => Some(first_of(range)),
            (Direction::Forward, false) => Some(StoredKey::from_slice(key)),
            (Direction::Backward, true) => end_of(range),
            (Direction::Backward, false) => Some(after(key)),
        };
        self.is_at_edge = false;
    }

    /// Whether [`end_at`](Self::end_at) would change nothing.
    #[inline]
    pub(super) fn is_ended(&self) -> bool {
        self.keys == 0 && !self.is_at_edge
    }

    /// The scan has met a key that exists.
    #[inline]
    pub(super) fn end_at(&mut self, key: &[u8]) {
        if self.keys > 0 {
            let direction = self.direction;
            self.end(|| match direction {
                Direction::Forward => Some(StoredKey::from_slice(key)),
                Direction::Backward => Some(after(key)),
            });
        }
        self.is_at_edge = false;
    }

    /// The scan stops after this key.
    pub(super) fn end_behind(&mut self, key: &[u8]) {
        let direction = self.direction;
        self.end(|| match direction {
            Direction::Forward => Some(after(key)),
            Direction::Backward => Some(StoredKey::from_slice(key)),
        });
    }

    /// The scan has reached the end of its range.
    pub(super) fn end_with(&mut self, range: &StoredRange) {
        let direction = self.direction;
        self.end(|| match direction {
            Direction::Forward => end_of(range),
            Direction::Backward => Some(first_of(range)),
        });
    }

    fn end(&mut self, end: impl FnOnce() -> Option<StoredKey>) {
        let edge = self.edge.take();
        if self.keys >= self.least.max(self.longest)
            && let Some((edge, end)) = edge.zip(end())
        {
            self.longest = self.keys;
            self.noted = Some(match self.direction {
                Direction::Forward => (edge, end),
                Direction::Backward => (end, edge),
            });
        }
        self.keys = 0;
    }

    /// The longest run: its first key, and the first key after it.
    pub(super) fn take(&mut self) -> Option<(StoredKey, StoredKey)> {
        self.longest = 0;
        self.noted.take()
    }
}
