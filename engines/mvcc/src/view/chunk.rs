//! [`Chunk`]: a part of a scan. Older versions, and then a transaction's own writes, are laid over
//! what the inner engine has returned.

use std::collections::BTreeMap;
use std::ops::Bound;

use ferrokit_engine::{CommitTicket, Direction, KeyRange, ScanLimits};

use crate::image::Image;

pub(crate) struct Chunk {
    /// All entries of `covered`.
    pub(crate) entries: BTreeMap<Vec<u8>, Image>,
    /// The part of the scan's range that lies before `rest`.
    pub(crate) covered: KeyRange,
    pub(crate) rest: Option<KeyRange>,
    pub(crate) ticket: CommitTicket,
    pub(super) direction: Direction,
}

impl Chunk {
    pub(crate) fn new(range: &KeyRange, direction: Direction) -> Self {
        Self {
            entries: BTreeMap::new(),
            covered: range.clone(),
            rest: None,
            ticket: CommitTicket::NONE,
            direction,
        }
    }

    /// Ends the chunk where `rest` begins.
    pub(crate) fn leave(&mut self, rest: KeyRange) {
        let (begin, end) = match self.direction {
            Direction::Forward => (&rest.start, &mut self.covered.end),
            Direction::Backward => (&rest.end, &mut self.covered.start),
        };
        match begin.clone() {
            Bound::Included(key) => *end = Bound::Excluded(key),
            Bound::Excluded(key) => *end = Bound::Included(key),
            Bound::Unbounded => self.covered = KeyRange::half_open(&[], &[]),
        }
        self.rest = Some(rest);
    }

    /// Ends the chunk behind a key that it covers.
    pub(crate) fn end_at(&mut self, key: &[u8]) {
        self.leave(self.rest.as_ref().unwrap_or(&self.covered).after(key, self.direction));
        self.entries.retain(|key, _| self.covered.contains(key));
    }

    pub(crate) fn set(&mut self, key: &[u8], image: Option<Image>) {
        match image {
            Some(image) => self.entries.insert(key.to_vec(), image),
            None => self.entries.remove(key),
        };
    }

    /// Ends the chunk at the entry that reaches a limit.
    pub(crate) fn limit(&mut self, limits: ScanLimits) {
        let mut entries = 0;
        let mut bytes = 0;
        let last = self.in_order(self.entries.iter()).find(|(key, image)| {
            entries += 1;
            bytes = bytes + key.len() + image.value.len();
            entries >= limits.entries || bytes >= limits.bytes
        });
        if let Some((key, _)) = last.filter(|_| entries < self.entries.len() || self.rest.is_some())
        {
            self.end_at(&key.clone());
        }
    }

    /// Sorted items in the direction of the scan.
    pub(crate) fn in_order<I: DoubleEndedIterator>(
        &self,
        mut items: I,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let is_forward = self.direction == Direction::Forward;
        std::iter::from_fn(move || if is_forward { items.next() } else { items.next_back() })
    }
}
