//! [`TableIter`]: iterates over the versions of a table within a range, in either direction.

use std::ops::{Bound, Deref};
use std::sync::Arc;

use crossbeam_epoch as epoch;
use ferrokit_engine::{Direction, Entry, Sequence};

use super::block::{Block, Record};
use super::key_buffer::KeyBuffer;
use super::table::{BlockRef, Table};
use crate::records::encoding::Malformed;
use crate::records::key::{StoredKey, StoredRange};
use crate::tables::{BlockSource, Fault, Found};

/// Records are prefetched this many places ahead. That is further than the processor prefetches by
/// itself, so that short records cause no cache misses.
const RECORDS_AHEAD: usize = 5;

/// Iterates over index and data blocks together. [`start`](Self::start) must be called first. If a
/// block is missing, the iterator stays at its position.
pub(crate) struct TableIter<'t, B> {
    table: &'t Arc<Table>,
    range: &'t StoredRange,
    direction: Direction,
    /// Whether the table has keys beyond the end of the range.
    is_cut: bool,
    /// The current record in the top of the index.
    top: usize,
    /// The current index partition, and the current record in it. `None` if the index has one
    /// level.
    partition: Option<(Block<B>, usize)>,
    data: Option<Block<B>>,
    at: usize,
    /// `None` before the start and at the end.
    record: Option<Record>,
    key: KeyBuffer,
    /// Whether the previous version has the same key.
    repeats: bool,
}

/// Which plain records a scan visits, and how many more.
pub(crate) struct PlainWalk {
    /// Their sequences are above `hidden`, and up to `sequence`.
    pub(crate) hidden: u64,
    pub(crate) sequence: u64,
    pub(crate) entries_left: usize,
    /// Of stored keys and values. The entry that uses them up is visited.
    pub(crate) bytes_left: usize,
}

/// A data block, and the index partition that points to it.
type FoundBlock<B> = (Option<(Block<B>, usize)>, Block<B>);

impl<'t, B: Deref<Target = [u8]>> TableIter<'t, B> {
    pub(crate) fn new(table: &'t Arc<Table>, range: &'t StoredRange, direction: Direction) -> Self {
        let facts = table.properties();
        let is_cut = match direction {
            Direction::Forward => range.is_after(&facts.largest),
            Direction::Backward => range.is_before(&facts.smallest),
        };
        Self {
            table,
            range,
            direction,
            is_cut,
            top: 0,
            partition: None,
            data: None,
            at: 0,
            record: None,
            key: KeyBuffer::new(),
            repeats: false,
        }
    }

    /// Moves to the first version of the range in the direction.
    pub(crate) fn start(&mut self, blocks: &mut impl BlockSource<Bytes = B>) -> Result<(), Fault> {
        let is_found = match self.direction {
            Direction::Forward => match target_of(&self.range.start, u64::MAX, 0) {
                Some((key, sequence)) => self.seek(key, sequence, blocks)?,
                None => self.enter_top(0, blocks)?,
            },
            // `seek` finds the first version at or after the end of the range. The one before it is
            // the last in the range.
            Direction::Backward => match target_of(&self.range.end, 0, u64::MAX) {
                Some((key, sequence)) if self.seek(key, sequence, blocks)? => self.step(blocks)?,
                _ => self.enter_top(self.table.index().len() - 1, blocks)?,
            },
        };
        self.repeats = false;
        self.stop_outside(is_found);
        Ok(())
    }

    /// Moves to the next version in the direction.
    pub(crate) fn advance(
        &mut self,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<(), Fault> {
        if !self.move_on(blocks)? {
            self.record = None;
        }
        Ok(())
    }

    /// As [`advance`](Self::advance), but at the end it stays on the last version and returns
    /// `false`.
    #[inline]
    pub(crate) fn move_on(
        &mut self,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<bool, Fault> {
        let is_moved = self.step(blocks)?;
        if is_moved && self.is_cut && self.is_outside() {
            self.record = None;
            return Ok(false);
        }
        Ok(is_moved)
    }

    /// Moves forward over up to `count` versions in the current block, and calls `visit` for each.
    /// The arguments are the key, the version, and whether the previous version has the same key.
    /// Stops at the first version for which `visit` returns `false`. Returns the number of versions
    /// visited.
    #[inline]
    pub(crate) fn walk(
        &mut self,
        count: usize,
        visit: &mut impl FnMut(&[u8], Found<'_>, bool) -> bool,
    ) -> Result<usize, Fault> {
        let Some(data) = &self.data else { return Ok(0) };
        let data = data.lend();
        let prefix_len = data.prefix().len();
        for walked in 1..=count {
            let at = self.at + 1;
            data.prefetch_record(at + RECORDS_AHEAD);
            let record = match data.record(at) {
                Ok(record) => record,
                Err(malformed) => return Err(Fault::Failed(self.table.malformed(0, malformed))),
            };
            self.key.replace_from(prefix_len, data.bytes_from_suffix(&record), record.suffix_len());
            self.at = at;
            self.record = Some(record);
            self.repeats = record.repeats;
            if !visit(
                &self.key,
                Found::in_block(data, &record, self.table.values()),
                record.repeats,
            ) {
                return Ok(walked);
            }
        }
        Ok(count)
    }

    /// Like [`walk`](Self::walk), but only while the records are
    /// [plain](super::block::PlainRecord) and `plain` accepts them. Visits them as entries.
    #[inline]
    pub(crate) fn walk_plain(
        &mut self,
        count: usize,
        plain: &mut PlainWalk,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<usize, Fault> {
        let Some(data) = &self.data else { return Ok(0) };
        let data = data.lend();
        let prefix_len = data.prefix().len();
        let mut bytes_left = plain.bytes_left;
        let mut walked = 0;
        let mut records = data.plain_records(self.at + 1);
        while walked < count.min(plain.entries_left)
            && let Some(record) = records.next()
        {
            if record.sequence <= plain.hidden
                || record.sequence > plain.sequence
                || bytes_left == 0
            {
                break;
            }
            self.key.replace_from(prefix_len, record.from_suffix, record.suffix_len);
            let sequence = Some(Sequence(record.sequence));
            visit(&self.key, Entry { value: record.value, expire_at: None, sequence });
            bytes_left =
                bytes_left.saturating_sub(prefix_len + record.suffix_len + record.value.len());
            walked += 1;
        }
        if walked > 0 {
            plain.bytes_left = bytes_left;
            self.at += walked;
            self.record = Some(data.record(self.at).map_err(|malformed| self.bad(malformed))?);
            self.repeats = false;
        }
        Ok(walked)
    }

    /// The current version and its key; `None` at the end.
    #[inline]
    pub(crate) fn current(&self) -> Option<(&[u8], Found<'_>)> {
        let record = self.record.as_ref()?;
        let data = self.data.as_ref()?;
        Some((&self.key, Found::in_block(data.lend(), record, self.table.values())))
    }

    /// Whether the previous version has the same key.
    #[inline]
    pub(crate) fn repeats(&self) -> bool {
        self.repeats
    }

    /// The number of versions in the current block that come before the versions of `key`.
    pub(crate) fn run_before(&self, key: &[u8]) -> usize {
        let Some(data) = &self.data else { return 0 };
        let run = match self.direction {
            Direction::Forward => {
                data.lend().lower_bound(key, u64::MAX).map(|end| end.saturating_sub(self.at + 1))
            }
            Direction::Backward => {
                data.lend().lower_bound(key, 0).map(|end| self.at.saturating_sub(end))
            }
        };
        // A damaged record is reported when it is read.
        run.unwrap_or(0)
    }

    /// A lower limit for the number of versions of the range that follow in the current block.
    pub(crate) fn run(&self) -> usize {
        let end = match self.direction {
            Direction::Forward => &self.range.end,
            Direction::Backward => &self.range.start,
        };
        match (end, &self.data) {
            (Bound::Included(key) | Bound::Excluded(key), _) if self.is_cut => self.run_before(key),
            (_, Some(data)) if self.direction == Direction::Forward => data.len() - 1 - self.at,
            _ => self.at,
        }
    }

    /// Whether readers used the current block.
    pub(crate) fn is_hot(&self) -> bool {
        let block_ref = match &self.partition {
            Some((partition, at)) => self.table.child_of_partition(self.top, partition.lend(), *at),
            None => self.table.child_of_top(self.top),
        };
        block_ref.is_some_and(|block_ref| block_ref.slot.is_used(&epoch::pin()))
    }

    pub(crate) fn table(&self) -> &'t Arc<Table> {
        self.table
    }

    fn is_outside(&self) -> bool {
        match self.direction {
            Direction::Forward => self.range.is_after(&self.key),
            Direction::Backward => self.range.is_before(&self.key),
        }
    }

    fn stop_outside(&mut self, is_found: bool) {
        if !is_found || self.is_outside() {
            self.record = None;
        }
    }

    fn bad(&self, malformed: Malformed) -> Fault {
        Fault::Failed(self.table.malformed(0, malformed))
    }

    /// Moves to the first version at or after this one, in any direction. Returns whether there is
    /// one.
    fn seek(
        &mut self,
        key: &[u8],
        sequence: u64,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<bool, Fault> {
        let seek = |block: Block<&[u8]>| block.lower_bound(key, sequence);
        let top = seek(self.table.index()).map_err(|it| self.bad(it))?;
        let Some((partition, data)) = self.below_top(top, seek, blocks)? else { return Ok(false) };
        let at = seek(data.lend()).map_err(|it| self.bad(it))?;
        if at == data.len() {
            return Err(self.bad(Malformed("an index names a key that its block does not have")));
        }
        self.enter(top, partition, data, at)?;
        Ok(true)
    }

    /// Moves to the first version, in the direction, below a record of the top of the index.
    fn enter_top(
        &mut self,
        top: usize,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<bool, Fault> {
        let direction = self.direction;
        let edge = |block: Block<&[u8]>| Ok(edge_of(block.len(), direction));
        let Some((partition, data)) = self.below_top(top, edge, blocks)? else { return Ok(false) };
        let at = edge_of(data.len(), direction);
        self.enter(top, partition, data, at)?;
        Ok(true)
    }

    /// Loads the data block below a record of the top of the index. With two levels, `select`
    /// selects the record in the partition.
    fn below_top(
        &self,
        top: usize,
        select: impl FnOnce(Block<&[u8]>) -> Result<usize, Malformed>,
        blocks: &mut impl BlockSource<Bytes = B>,
    ) -> Result<Option<FoundBlock<B>>, Fault> {
        let Some(block_ref) = self.table.child_of_top(top) else { return Ok(None) };
        let block = blocks.block(&block_ref)?;
        if !self.table.two_level_index {
            return Ok(Some((None, block)));
        }
        let at = select(block.lend()).map_err(|malformed| self.bad(malformed))?;
        let block_ref = self.table.child_of_partition(top, block.lend(), at);
        let block_ref = block_ref.ok_or_else(|| {
            self.bad(Malformed("an index names a key that its partition does not have"))
        })?;
        let data = blocks.block(&block_ref)?;
        Ok(Some((Some((block, at)), data)))
    }

    /// Moves to a record of another data block.
    fn enter(
        &mut self,
        top: usize,
        partition: Option<(Block<B>, usize)>,
        data: Block<B>,
        at: usize,
    ) -> Result<(), Fault> {
        self.top = top;
        self.partition = partition;
        self.enter_data(data, at)
    }

    fn enter_data(&mut self, data: Block<B>, at: usize) -> Result<(), Fault> {
        let mut ahead = at;
        let end = ahead_of(at, self.direction);
        while ahead != end {
            data.lend().prefetch_record(ahead);
            ahead = if ahead < end { ahead + 1 } else { ahead - 1 };
        }
        let record = data.lend().record(at).map_err(|malformed| self.bad(malformed))?;
        let prefix = data.lend().prefix();
        let suffix = data.lend().suffix(&record);
        // The flags of a block do not tell whether its first key is also the last one of the
        // previous block.
        self.repeats = self.key.strip_prefix(prefix) == Some(suffix);
        self.key.replace_from(0, prefix, prefix.len());
        self.key.replace_from(prefix.len(), data.lend().bytes_from_suffix(&record), suffix.len());
        self.at = at;
        self.record = Some(record);
        self.data = Some(data);
        if let Some(block_ref) = self.next_block() {
            block_ref.slot.prefetch();
        }
        Ok(())
    }

    /// The next data block, if the same index block points to it.
    fn next_block(&self) -> Option<BlockRef<'_>> {
        match &self.partition {
            Some((partition, at)) => {
                let next = next_of(*at, partition.len(), self.direction)?;
                self.table.child_of_partition(self.top, partition.lend(), next)
            }
            None => {
                let next = next_of(self.top, self.table.index().len(), self.direction)?;
                self.table.child_of_top(next)
            }
        }
    }

    /// Moves by one version, ignoring the range. Returns whether there is one.
    #[inline]
    fn step(&mut self, blocks: &mut impl BlockSource<Bytes = B>) -> Result<bool, Fault> {
        let Some(data) = &self.data else { return Ok(false) };
        let Some(at) = next_of(self.at, data.len(), self.direction) else {
            return self.step_to_block(blocks);
        };
        let data = data.lend();
        data.prefetch_record(ahead_of(at, self.direction));
        let record = match data.record(at) {
            Ok(record) => record,
            Err(malformed) => return Err(self.bad(malformed)),
        };
        self.repeats = match self.direction {
            Direction::Forward => record.repeats,
            Direction::Backward => self.record.is_some_and(|behind| behind.repeats),
        };
        let prefix_len = data.prefix().len();
        self.key.replace_from(prefix_len, data.bytes_from_suffix(&record), record.suffix_len());
        self.at = at;
        self.record = Some(record);
        Ok(true)
    }

    fn step_to_block(&mut self, blocks: &mut impl BlockSource<Bytes = B>) -> Result<bool, Fault> {
        let direction = self.direction;
        if let Some((partition, at)) = &self.partition
            && let Some(next) = next_of(*at, partition.len(), direction)
        {
            let Some(block_ref) = self.table.child_of_partition(self.top, partition.lend(), next)
            else {
                return Ok(false);
            };
            let data = blocks.block(&block_ref)?;
            if let Some((_, at)) = &mut self.partition {
                *at = next;
            }
            let at = edge_of(data.len(), direction);
            self.enter_data(data, at)?;
            return Ok(true);
        }
        match next_of(self.top, self.table.index().len(), direction) {
            Some(top) => self.enter_top(top, blocks),
            None => Ok(false),
        }
    }
}

impl<'b> TableIter<'b, &'b [u8]> {
    /// The current version, borrowed for as long as its block.
    pub(crate) fn lent(&self) -> Option<Found<'b>> {
        Some(Found::in_block(*self.data.as_ref()?, self.record.as_ref()?, self.table.values()))
    }
}

/// The first index in a direction.
fn edge_of(len: usize, direction: Direction) -> usize {
    match direction {
        Direction::Forward => 0,
        Direction::Backward => len - 1,
    }
}

/// The record to prefetch.
#[inline]
fn ahead_of(at: usize, direction: Direction) -> usize {
    match direction {
        Direction::Forward => at + RECORDS_AHEAD,
        Direction::Backward => at.saturating_sub(RECORDS_AHEAD),
    }
}

/// The next index in a direction.
#[inline]
fn next_of(at: usize, len: usize, direction: Direction) -> Option<usize> {
    match direction {
        Direction::Forward => Some(at + 1).filter(|next| *next < len),
        Direction::Backward => at.checked_sub(1),
    }
}

/// The version to seek for a bound. It has the sequence `included` if the key belongs to the range,
/// and `excluded` if it does not: the newest version of a key sorts first.
fn target_of(bound: &Bound<StoredKey>, included: u64, excluded: u64) -> Option<(&[u8], u64)> {
    match bound {
        Bound::Included(key) => Some((key, included)),
        Bound::Excluded(key) => Some((key, excluded)),
        Bound::Unbounded => None,
    }
}
