//! [`EmptyRanges`]: key ranges in which every entry was deleted. Scans skip them.
//!
//! A program that takes the first entry of a queue again and again leaves a tombstone for each.
//! Without this list, the next scan for the first entry would pass all of them until a compaction
//! removes them.
//!
//! A scan that passes many deleted keys in a row notes their range. From then on the range is
//! *watched*: a put into it splits it before the put becomes visible. The next scan that finds the
//! range empty makes it *known*, and only known ranges are skipped. The first scan is not enough: a
//! put that it did not see may have begun before the range was watched.

use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::ArcSwap;
use ferrokit_engine::Direction;
use ferrokit_primitives::lock;

use crate::records::key::{StoredKey, StoredRange, after};

/// The number of ranges that are kept.
const RANGES_MAX: usize = 64;
/// Ranges with longer keys at their ends are not kept.
const KEY_BYTES_MAX: usize = 1024;
/// The number of deleted keys in a row that a scan notes. It is smaller if memtables are small.
const DELETED_MIN: usize = 64;

/// A range of stored keys that is watched or known to be empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EmptyRange {
    from: StoredKey,
    /// The first key after the range.
    to: StoredKey,
    /// If it is known: it is empty for readers of this sequence and later ones. Otherwise it has
    /// been watched since this sequence.
    since: u64,
    is_known: bool,
}

impl EmptyRange {
    /// The parts of `range` that a scan visits before and after this one.
    pub(crate) fn split(
        &self,
        range: &StoredRange,
        direction: Direction,
    ) -> (StoredRange, StoredRange) {
        let start = range.start.clone();
        let end = range.end.clone();
        let below = StoredRange { start, end: Bound::Excluded(self.from.clone()) };
        let above = StoredRange { start: Bound::Included(self.to.clone()), end };
        match direction {
            Direction::Forward => (below, above),
            Direction::Backward => (above, below),
        }
    }
}

/// The ranges that a reader may skip, sorted by key, without overlaps. The reader must have taken
/// its sequence before it gets this list.
#[derive(Clone, Default)]
pub(crate) struct SkippableRanges(Option<Arc<Vec<EmptyRange>>>);

impl SkippableRanges {
    /// The first known range that a scan of `range` at `sequence` meets.
    #[inline]
    pub(crate) fn next(
        &self,
        range: &StoredRange,
        direction: Direction,
        sequence: u64,
    ) -> Option<&EmptyRange> {
        self.0.as_ref().and_then(|ranges| next(ranges, range, direction, sequence))
    }
}

fn next<'r>(
    ranges: &'r [EmptyRange],
    range: &StoredRange,
    direction: Direction,
    sequence: u64,
) -> Option<&'r EmptyRange> {
    let ends_before_it = |it: &EmptyRange| match &range.start {
        Bound::Included(start) | Bound::Excluded(start) => it.to <= *start,
        Bound::Unbounded => false,
    };
    let begun = ranges.partition_point(ends_before_it);
    let behind = ranges.get(begun..).unwrap_or_default();
    let inside = behind.iter().take_while(|it| !range.is_after(&it.from));
    let mut known = inside.filter(|it| it.is_known && it.since <= sequence);
    match direction {
        Direction::Forward => known.next(),
        Direction::Backward => known.last(),
    }
}

pub(crate) struct EmptyRanges {
    ranges: ArcSwap<Vec<EmptyRange>>,
    /// The number of ranges, normally 0.
    count: AtomicUsize,
    changing: Mutex<()>,
    deleted_min: usize,
}

/// The index of the range that contains `key`.
fn position(ranges: &[EmptyRange], key: &[u8]) -> Option<usize> {
    let at = ranges.partition_point(|range| range.to.as_slice() <= key);
    ranges.get(at).is_some_and(|range| range.from.as_slice() <= key).then_some(at)
}

impl EmptyRanges {
    pub(crate) fn new(memtable_bytes: usize) -> Self {
        Self {
            ranges: ArcSwap::default(),
            count: AtomicUsize::new(0),
            changing: Mutex::new(()),
            deleted_min: (memtable_bytes >> 11).clamp(2, DELETED_MIN),
        }
    }

    /// The number of deleted keys in a row that a scan notes.
    pub(crate) fn deleted_min(&self) -> usize {
        self.deleted_min
    }

    /// The ranges that a reader may skip. It must know its sequence already, so that it does not
    /// see later puts.
    #[inline]
    pub(crate) fn skippable(&self) -> SkippableRanges {
        SkippableRanges((self.count.load(Ordering::Acquire) > 0).then(|| self.ranges.load_full()))
    }

    /// Excludes a key from the ranges. Must be called before the put of that key becomes visible.
    #[inline]
    pub(crate) fn cut(&self, key: &[u8]) {
        if self.count.load(Ordering::Acquire) > 0 && position(&self.ranges.load(), key).is_some() {
            self.cut_out(key);
        }
    }

    #[cold]
    fn cut_out(&self, key: &[u8]) {
        let changing = lock(&self.changing);
        let mut ranges = Vec::clone(&self.ranges.load());
        let Some(at) = position(&ranges, key) else { return };
        let whole = ranges.remove(at);
        let before = EmptyRange { to: StoredKey::from_slice(key), ..whole.clone() };
        let behind = EmptyRange { from: after(key), ..whole };
        let parts = [behind, before].into_iter().filter(|part| part.from < part.to);
        // Many puts into one range would create too many parts.
        for part in parts.take(RANGES_MAX - ranges.len()) {
            ranges.insert(at, part);
        }
        self.set(&changing, ranges);
    }

    /// Drops all ranges.
    pub(crate) fn clear(&self) {
        let changing = lock(&self.changing);
        self.set(&changing, Vec::new());
    }

    /// Notes that a reader at `sequence` found only deleted entries from `from` to before `to`.
    /// Returns whether the range is new, so that the caller should [`watch`](Self::watch) it.
    pub(crate) fn note(&self, from: &StoredKey, to: &StoredKey, sequence: u64) -> bool {
        from < to && from.len().max(to.len()) <= KEY_BYTES_MAX && !self.confirm(from, to, sequence)
    }

    /// Marks the watched parts of a range as known, if they were watched before the reader began.
    /// Returns whether there were any.
    fn confirm(&self, from: &StoredKey, to: &StoredKey, sequence: u64) -> bool {
        let changing = lock(&self.changing);
        let mut ranges = Vec::clone(&self.ranges.load());
        let mut is_found = false;
        for range in &mut ranges {
            let overlaps = range.from < *to && *from < range.to;
            if overlaps && !range.is_known && range.since <= sequence {
                range.from = range.from.clone().max(from.clone());
                range.to = range.to.clone().min(to.clone());
                range.since = sequence;
                range.is_known = true;
                is_found = true;
            }
        }
        if is_found {
            ranges.dedup_by(|next, range| {
                let joins = range.is_known && next.is_known && range.to == next.from;
                if joins {
                    range.to = std::mem::take(&mut next.to);
                    range.since = range.since.max(next.since);
                }
                joins
            });
            self.set(&changing, ranges);
        }
        is_found
    }

    /// Watches the part of a range that is not known yet. The caller holds the write lock.
    pub(crate) fn watch(&self, mut from: StoredKey, mut to: StoredKey, since: u64) {
        let changing = lock(&self.changing);
        let mut ranges = Vec::clone(&self.ranges.load());
        for range in ranges.iter().filter(|range| range.is_known) {
            if range.from <= from && from < range.to {
                from = range.to.clone();
            } else if from < range.from && range.from < to {
                to = range.from.clone();
            }
        }
        if from >= to {
            return;
        }
        ranges.retain(|range| range.is_known || range.to <= from || to <= range.from);
        if ranges.len() >= RANGES_MAX
            && let Some((oldest, _)) = ranges.iter().enumerate().min_by_key(|(_, it)| it.since)
        {
            ranges.remove(oldest);
        }
        let at = ranges.partition_point(|range| range.to <= from);
        ranges.insert(at, EmptyRange { from, to, since, is_known: false });
        self.set(&changing, ranges);
    }

    fn set(&self, _: &MutexGuard<'_, ()>, ranges: Vec<EmptyRange>) {
        let count = ranges.len();
        self.ranges.store(Arc::new(ranges));
        self.count.store(count, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use ferrokit_conformance::effort;
    use ferrokit_engine::{Durability, KeyRange, KeyspaceId, ScanLimits, WriteOptions};
    use ferrokit_engine::{KvEngine, Ordered, ReadOptions};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::lookup::scan::Scan;
    use crate::tables::HeldBlocks;
    use crate::{LsmConfig, LsmEngine};

    const KS: KeyspaceId = KeyspaceId::DEFAULT;
    const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

    fn key(number: u32) -> [u8; 4] {
        number.to_be_bytes()
    }

    fn put(engine: &LsmEngine, number: u32) {
        engine.put(KS, &key(number), b"v", None, &MEMORY).wait().unwrap();
    }

    fn delete(engine: &LsmEngine, number: u32) {
        engine.delete(KS, &key(number), &MEMORY).wait().unwrap();
    }

    /// The first entry of a scan in this direction.
    fn first(engine: &LsmEngine, direction: Direction) -> Option<u32> {
        let mut first = None;
        let mut visit = |key: &[u8], _: ferrokit_engine::Entry<'_>| {
            first = Some(u32::from_be_bytes(key.try_into().unwrap()));
        };
        let limits = ScanLimits::entries(1);
        let options = ReadOptions::default();
        let all = KeyRange::ALL;
        engine.scan_with(KS, &all, direction, limits, &options, &mut visit).wait().unwrap();
        first
    }

    /// The number of versions that the next scan for the first entry examines.
    fn examined(engine: &LsmEngine, direction: Direction) -> usize {
        let tree = engine.tree();
        let time = ferrokit_engine::UnixMillis(0);
        let range = StoredRange::new(tree.view.load().keyspaces.physical(KS), &KeyRange::ALL);
        let (view, sequence) = tree.read_point();
        let scan = Scan::new(range, direction, sequence, time, 1, usize::MAX);
        let mut scan = scan.skipping_empty_ranges(&tree.empty_ranges);
        assert!(scan.run(&view, &HeldBlocks::default(), &mut |_, _| {}).is_ok());
        scan.examined()
    }

    #[test]
    fn scans_skip_the_tombstones_of_a_queue() {
        let engine = LsmEngine::open(&SimMachine::new(3).host(), LsmConfig::new("db")).unwrap();
        (0..6000).for_each(|number| put(&engine, number));
        for taken in 0..2500 {
            for (direction, expected) in
                [(Direction::Forward, taken), (Direction::Backward, 5999 - taken)]
            {
                let number = first(&engine, direction).unwrap();
                assert_eq!(number, expected);
                delete(&engine, number);
                let examined = examined(&engine, direction);
                assert!(examined < 300, "{examined} versions after {taken} were taken");
            }
        }
        // An entry that comes back and one in the middle of the deleted range are found at once.
        put(&engine, 17);
        assert_eq!(first(&engine, Direction::Forward), Some(17));
        put(&engine, 5000);
        assert_eq!(first(&engine, Direction::Backward), Some(5000));
        delete(&engine, 17);
        assert_eq!(first(&engine, Direction::Forward), Some(2500));
        assert!(examined(&engine, Direction::Forward) < 300);
    }

    #[test]
    fn a_put_into_a_skipped_range_is_visible_at_once() {
        let config = LsmConfig { memtable_bytes: 4 << 20, ..LsmConfig::new("db") };
        let engine = LsmEngine::open(&SimMachine::new(4).host(), config).unwrap();
        (0..300).for_each(|number| put(&engine, number));
        (0..300).for_each(|number| delete(&engine, number));
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for direction in [Direction::Forward, Direction::Backward] {
                let engine = &engine;
                let is_over = &is_over;
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        first(engine, direction);
                    }
                });
            }
            for round in 0..effort(400_u32, 1500) {
                let number = round.wrapping_mul(0x9e37_79b9) % 300;
                put(&engine, number);
                assert_eq!(first(&engine, Direction::Forward), Some(number), "round {round}");
                assert_eq!(first(&engine, Direction::Backward), Some(number), "round {round}");
                delete(&engine, number);
                assert_eq!(first(&engine, Direction::Forward), None, "round {round}");
            }
            is_over.store(true, Ordering::Relaxed);
        });
        assert!(engine.tree().empty_ranges.count.load(Ordering::Relaxed) <= RANGES_MAX);
    }
}
