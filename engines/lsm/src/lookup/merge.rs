//! [`MergeIter`]: merges the versions of several sorted sources.

use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use ferrokit_engine::{Direction, Entry};
use smallvec::SmallVec;

use crate::memtable::{MemIter, Memtable, Node};
use crate::records::key::{StoredRange, compare_versions};
use crate::tables::sst::Table;
use crate::tables::sst::iter::{PlainWalk, TableIter};
use crate::tables::{BlockSource, Fault, Found, Missing, TableSet};

/// After this many versions in a row from one source, the iterator computes how many more will
/// follow.
const ROW_MIN: u32 = 4;

/// A memtable and one level. Room for more would be too large for the allocator's quick path.
const SOURCES_USUAL: usize = 2;

/// A sorted source.
enum Source<'v, B> {
    Memtable {
        iter: MemIter<'v>,
        at: Option<Node<'v>>,
        repeats: bool,
    },
    /// Tables that do not overlap: a table of level 0, or the tables of a deeper level.
    Tables {
        rest: &'v [Arc<Table>],
        iter: Option<TableIter<'v, B>>,
    },
}

/// Merges sorted sources: one per memtable, table of level 0 and deeper level. There are so few
/// that the next version is found by comparing all of them. Most often it comes from the same
/// source as the last one. Then a single comparison with the second-best source is enough, or none
/// while it is known how many versions come before that one.
pub(crate) struct MergeIter<'v, B> {
    sources: Vec<Source<'v, B>>,
    /// The head of the key at which each source stands.
    heads: SmallVec<[Head; 8]>,
    /// The length of the common prefix of all keys in the range.
    shared: usize,
    range: &'v StoredRange,
    direction: Direction,
    current: Option<usize>,
    /// The source with the next version after the current one.
    runner_up: Option<usize>,
    /// Whether the runner-up stands at the same key as the current source.
    ties: bool,
    repeats: bool,
    /// The number of versions that the current source has before the runner-up's key.
    run: usize,
    /// The number of versions in a row from the current source.
    row: u32,
    /// The source that had the last long run. It will probably have another, as the last level has
    /// between the keys of a memtable.
    dense: Option<usize>,
}

/// The first bytes of a key after the common prefix, as a number that sorts in the direction of the
/// iterator. [`END`] also stands for a source at its end.
type Head = u64;
const END: Head = Head::MAX;

fn head_of(key: &[u8], shared: usize, direction: Direction) -> Head {
    let rest = key.get(shared..).unwrap_or_default();
    let head = match rest.first_chunk() {
        Some(head) => u64::from_be_bytes(*head),
        None => {
            let mut head = [0; 8];
            head.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
            u64::from_be_bytes(head)
        }
    };
    if direction == Direction::Forward { head } else { !head }
}

/// The order of two versions in the direction of the iterator.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Order {
    is_before: bool,
    same_key: bool,
}

impl<'v, B: Deref<Target = [u8]>> MergeIter<'v, B> {
    /// Merges memtables and tables within a range. [`start`](Self::start) must be called first.
    pub(crate) fn new(
        memtables: impl Iterator<Item = &'v Arc<Memtable>>,
        table_set: &'v TableSet,
        range: &'v StoredRange,
        direction: Direction,
    ) -> Self {
        let memtables = memtables.filter(|memtable| !memtable.is_empty());
        let mut sources = Vec::with_capacity(SOURCES_USUAL);
        sources.extend(memtables.map(|memtable| {
            let iter = memtable.iter(range, direction);
            Source::Memtable { iter, at: None, repeats: false }
        }));
        let inside = table_set.level(0).iter().filter(|table| {
            let facts = table.properties();
            range.overlaps(&facts.smallest, &facts.largest)
        });
        let alone = inside.map(std::slice::from_ref);
        let levels = (1..table_set.levels().len())
            .filter(|level| !table_set.level(*level).is_empty())
            .map(|level| table_set.within(level, range));
        let runs = alone.chain(levels.filter(|tables| !tables.is_empty()));
        sources.extend(runs.map(|rest| Source::Tables { rest, iter: None }));
        Self {
            heads: sources.iter().map(|_| END).collect(),
            shared: range.shared_bytes(),
            sources,
            range,
            direction,
            current: None,
            runner_up: None,
            ties: false,
            repeats: false,
            run: 0,
            row: 0,
            dense: None,
        }
    }

    /// Moves to the first version in the direction. If several sources miss blocks, they are
    /// reported together, so that their fetches overlap.
    pub(crate) fn start(&mut self, blocks: &mut impl BlockSource<Bytes = B>) -> Result<(), Fault> {
        let mut missing: Option<Missing> = None;
        for source in &mut self.sources {
            let entered = match source {
                Source::Memtable { iter, at, .. } => {
                    *at = iter.next();
                    Ok(())
                }
                Source::Tables { .. } => source.enter_next(self.range, self.direction, blocks),
            };
            match (entered, &mut missing) {
                (Ok(()), _) => {}
                (Err(Fault::Missing(more)), Some(missing)) => missing.extend(more),
                (Err(Fault::Missing(first)), None) => missing = Some(first),
                (Err(failed), _) => return Err(failed),
            }
        }
        if let Some(missing) = missing {
            return Err(Fault::Missing(missing));
        }
        (0..self.sources.len()).for_each(|index| self.note_head(index));
        self.dense = self.sources.len().checked_sub(1);
        self.choose(self.first_but(None));
        Ok(())
    }

    /// Moves to the next version. After a fault the current version is still valid, but the
    /// iterator cannot go on.
    #[inline]
    pub(crate) fn advance(
        &mut self,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<(), Fault> {
        let Some(current) = self.current else { return Ok(()) };
        let Some(source) = self.sources.get_mut(current) else { return Ok(()) };
        source.advance(self.range, self.direction, blocks)?;
        self.repeats = source.repeats();
        if self.run > 0 {
            self.run -= 1;
            return Ok(());
        }
        let Some(runner_up) = self.runner_up else {
            self.run = self.run_of(current, None);
            return Ok(());
        };
        self.note_head(current);
        let order = self.order(current, runner_up);
        if order.is_before {
            self.ties = order.same_key;
            self.row += 1;
            if self.row >= ROW_MIN && !self.ties {
                self.run = self.run_of(current, Some(runner_up));
                if self.run >= ROW_MIN as usize {
                    self.dense = Some(current);
                }
            }
        } else {
            self.repeats = self.ties;
            self.choose(Some(runner_up));
        }
        Ok(())
    }

    /// Moves forward over the versions that are known to come from the current source, and calls
    /// `visit` for each. The arguments are the key, the version, and whether the previous version
    /// has the same key. Returns `false` if `visit` did.
    #[inline]
    pub(crate) fn walk(
        &mut self,
        mut visit: impl FnMut(&[u8], Found<'_>, bool) -> bool,
    ) -> Result<bool, Fault> {
        let current = self.current.and_then(|index| self.sources.get_mut(index));
        let (1.., Some(Source::Tables { iter: Some(iter), .. })) = (self.run, current) else {
            return Ok(true);
        };
        let mut goes_on = true;
        let walked = iter.walk(self.run, &mut |key, found, repeats| {
            goes_on = visit(key, found, repeats);
            goes_on
        })?;
        self.run -= walked;
        self.repeats = iter.repeats();
        Ok(goes_on)
    }

    /// Like [`walk`](Self::walk), for [`TableIter::walk_plain`]. Returns the number of entries.
    #[inline]
    pub(crate) fn walk_plain(
        &mut self,
        plain: &mut PlainWalk,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<usize, Fault> {
        let current = self.current.and_then(|index| self.sources.get_mut(index));
        let (1.., Some(Source::Tables { iter: Some(iter), .. })) = (self.run, current) else {
            return Ok(0);
        };
        let walked = iter.walk_plain(self.run, plain, visit)?;
        self.run -= walked;
        self.repeats &= walked == 0;
        Ok(walked)
    }

    /// Whether the current source is known to have the next version, too.
    #[inline]
    pub(crate) fn has_run(&self) -> bool {
        self.run > 0
    }

    /// Skips versions of the current key that a reader at `sequence` does not need, as long as they
    /// come from the same memtable. See [`MemIter::skip_versions`].
    #[cold]
    pub(crate) fn skip_versions(&mut self, sequence: u64) {
        let current = self.current.and_then(|index| self.sources.get_mut(index));
        if let Some(Source::Memtable { iter, at, .. }) = current {
            *at = iter.skip_versions(sequence);
        }
    }

    /// The current version and its key.
    #[inline]
    pub(crate) fn current(&self) -> Option<(&[u8], Found<'_>)> {
        self.sources.get(self.current?)?.current()
    }

    /// Whether the previous version has the same key.
    #[inline]
    pub(crate) fn repeats(&self) -> bool {
        self.repeats
    }

    /// Whether readers used the block of the current version.
    pub(crate) fn is_hot(&self) -> bool {
        match self.current.and_then(|index| self.sources.get(index)) {
            Some(Source::Tables { iter: Some(iter), .. }) => iter.is_hot(),
            _ => false,
        }
    }

    fn position(&self, source: usize) -> Option<(&[u8], u64)> {
        self.sources.get(source)?.current().map(|(key, found)| (key, found.sequence))
    }

    #[inline]
    fn note_head(&mut self, source: usize) {
        let key = self.sources.get(source).and_then(|source| source.current());
        let head = key.map_or(END, |(key, _)| head_of(key, self.shared, self.direction));
        if let Some(place) = self.heads.get_mut(source) {
            *place = head;
        }
    }

    /// The order of two sources. A source at its end comes last.
    #[inline]
    fn order(&self, a: usize, b: usize) -> Order {
        let heads = (self.heads.get(a), self.heads.get(b));
        if heads.0 == heads.1 {
            return self.order_in_full(a, b);
        }
        Order { is_before: heads.0 < heads.1, same_key: false }
    }

    fn order_in_full(&self, a: usize, b: usize) -> Order {
        let (Some(a), Some(b)) = (self.position(a), self.position(b)) else {
            return Order { is_before: self.position(a).is_some(), same_key: false };
        };
        let order = match self.direction {
            Direction::Forward => compare_versions(a, b),
            Direction::Backward => compare_versions(b, a),
        };
        Order { is_before: order == Ordering::Less, same_key: a.0 == b.0 }
    }

    /// The source that comes first, ignoring `other`.
    fn first_but(&self, other: Option<usize>) -> Option<usize> {
        let others = (0..self.sources.len()).filter(|index| Some(*index) != other);
        let first = others.reduce(|a, b| if self.order(b, a).is_before { b } else { a })?;
        self.position(first).map(|_| first)
    }

    /// Makes `best` the current source, and finds the runner-up.
    fn choose(&mut self, best: Option<usize>) {
        self.current = best;
        self.runner_up = self.first_but(best);
        self.run = 0;
        self.row = 0;
        let both = self.current.zip(self.runner_up);
        self.ties = both.is_some_and(|(best, second)| self.order(best, second).same_key);
        if let Some(dense) = self.dense.filter(|dense| best == Some(*dense) && !self.ties) {
            self.run = self.run_of(dense, self.runner_up);
            self.row = ROW_MIN;
            if self.run == 0 {
                self.dense = None;
            }
        }
    }

    /// The number of versions that a source has before the key of another one, if it is known.
    fn run_of(&self, source: usize, other: Option<usize>) -> usize {
        match self.sources.get(source) {
            Some(Source::Tables { iter: Some(iter), .. }) => other.map_or_else(
                || iter.run(),
                |it| self.position(it).map_or(0, |(key, _)| iter.run_before(key)),
            ),
            _ => 0,
        }
    }
}

impl<'v> MergeIter<'v, &'v [u8]> {
    /// The current version, borrowed for as long as its block.
    pub(crate) fn lent(&self) -> Option<Found<'v>> {
        match self.sources.get(self.current?)? {
            Source::Memtable { at, .. } => at.map(Found::in_memtable),
            Source::Tables { iter, .. } => iter.as_ref()?.lent(),
        }
    }
}

impl<'v, B: Deref<Target = [u8]>> Source<'v, B> {
    #[inline]
    fn advance(
        &mut self,
        range: &'v StoredRange,
        direction: Direction,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<(), Fault> {
        match self {
            Self::Memtable { iter, at, repeats } => {
                let next = iter.next();
                *repeats = at.zip(next).is_some_and(|(at, next)| at.key() == next.key());
                *at = next;
            }
            Self::Tables { iter: Some(iter), .. } => {
                if !iter.move_on(blocks)? {
                    self.enter_next(range, direction, blocks)?;
                }
            }
            Self::Tables { .. } => {}
        }
        Ok(())
    }

    /// Moves on to the next table of the source that has versions in the range.
    fn enter_next(
        &mut self,
        range: &'v StoredRange,
        direction: Direction,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<(), Fault> {
        let Self::Tables { rest, iter } = self else { return Ok(()) };
        loop {
            let split = match direction {
                Direction::Forward => rest.split_first(),
                Direction::Backward => rest.split_last(),
            };
            let mut next = None;
            if let Some((table, others)) = split {
                let mut entered = TableIter::new(table, range, direction);
                entered.start(blocks)?;
                *rest = others;
                next = Some(entered);
            }
            let is_found = next.as_ref().is_none_or(|next| next.current().is_some());
            if let Some(done) = std::mem::replace(iter, next) {
                blocks.is_done_with(done.table());
            }
            if is_found {
                return Ok(());
            }
        }
    }

    #[inline]
    fn repeats(&self) -> bool {
        match self {
            Self::Memtable { repeats, .. } => *repeats,
            Self::Tables { iter, .. } => iter.as_ref().is_some_and(TableIter::repeats),
        }
    }

    #[inline]
    fn current(&self) -> Option<(&[u8], Found<'_>)> {
        match self {
            Self::Memtable { at, .. } => at.map(|node| (node.key(), Found::in_memtable(node))),
            Self::Tables { iter, .. } => iter.as_ref()?.current(),
        }
    }
}
