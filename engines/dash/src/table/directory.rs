//! The directory: finds the segment of a hash by its most significant bits.
//!
//! In the pool it is an array of `2^depth` entries, each with the address and the depth of a
//! segment: a [`StoredDirectory`]. Lookups use a copy in ordinary memory, the [`Directory`]. An
//! entry of the copy is 0 until its segment is repaired, which is how a first use is noticed.
//!
//! Doubling makes another array and replaces the root. The copies of all depths are kept, so a
//! reader needs no lock. By an outdated entry it reaches a segment that says so.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock};

use super::hash::KeyHash;
use super::segment::{HashRange, Segment};
use crate::pool::layout::{BLOCK_BYTES, GRANULE_BYTES, HEAP, PAGE_BYTES, Pointer};
use crate::pool::{Pool, Step};
use crate::wait::{schedule_point, spin_locked};

/// The segments of a table of this depth take all addresses.
pub(crate) const DEPTH_MAX: u32 = 32;

/// In place of a depth: the table has no directory.
const EMPTY: u32 = u32::MAX;
/// In place of a depth: the directory has not been read since the opening.
const UNREAD: u32 = u32::MAX - 1;

/// The directory in the pool.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredDirectory {
    pub(crate) at: u64,
    pub(crate) depth: u32,
}

impl StoredDirectory {
    /// Reads and checks a root. `None` if its table is empty.
    pub(crate) fn load(pool: &Pool, root_at: u64) -> Step<Option<Self>> {
        let Some(root) = Pointer::from_word(pool.region().load(root_at)) else { return Ok(None) };
        if root.log2 > DEPTH_MAX || !root.at.is_multiple_of(GRANULE_BYTES) {
            return Err(pool.corrupt("a root names no directory", root_at).into());
        }
        let directory = Self { at: root.at, depth: root.log2 };
        if let Err(stop) = pool.check(directory.at, directory.bytes()) {
            stop.into_damage()?;
            pool.correct(directory.at, directory.bytes());
            pool.check(directory.at, directory.bytes())?;
        }
        Ok(Some(directory))
    }

    pub(crate) fn root_word(self) -> u64 {
        Pointer { at: self.at, log2: self.depth }.word()
    }

    pub(crate) fn bytes(self) -> u64 {
        8 << self.depth
    }

    pub(crate) fn entry_at(self, index: u64) -> u64 {
        self.at + index * 8
    }

    /// Reads and checks the entries of the segment that holds `hash`.
    pub(crate) fn segment(self, pool: &Pool, table: u32, hash: KeyHash) -> Step<Segment<'_>> {
        let segment = self.partial_segment(pool, table, hash)?;
        pool.check(segment.at(), BLOCK_BYTES).map(|()| segment)
    }

    /// As [`segment`](Self::segment), but some of its pages may be lost. Their slots read as empty.
    pub(crate) fn partial_segment(
        self,
        pool: &Pool,
        table: u32,
        hash: KeyHash,
    ) -> Step<Segment<'_>> {
        let entry_at = self.entry_at(hash.prefix(self.depth));
        let damaged = || pool.corrupt("a directory entry names no segment", entry_at);
        let word = pool.region().load(entry_at);
        let entry =
            Pointer::from_word(word).filter(|it| it.log2 <= self.depth).ok_or_else(damaged)?;
        let range = HashRange::around(hash, entry.log2);
        let mut entries = range.entries(self.depth).map(|it| pool.region().load(self.entry_at(it)));
        if !entry.at.is_multiple_of(BLOCK_BYTES) || entries.any(|other| other != word) {
            return Err(damaged().into());
        }
        let block = entry.at..entry.at + BLOCK_BYTES;
        // Correct only when all pages are read, so that a concurrent load adds none afterwards.
        if let Err(stop) = pool.check(entry.at, BLOCK_BYTES) {
            let error = stop.into_damage()?;
            pool.correct(entry.at, BLOCK_BYTES);
            let is_in_heap = HEAP <= block.start && block.end <= pool.len_bytes();
            if !is_in_heap || pool.lost_pages(block).len() as u64 == BLOCK_BYTES / PAGE_BYTES {
                return Err(error.into());
            }
        }
        Ok(Segment::new(pool, entry.at, table, range))
    }
}

/// The directory entry of a segment.
pub(crate) fn entry_word(segment: Segment<'_>) -> u64 {
    Pointer { at: segment.at(), log2: segment.range().depth }.word()
}

/// What the directory says of a hash.
#[derive(Clone, Copy)]
pub(crate) enum Lookup<'a> {
    /// The table has no entries.
    Empty,
    /// The segment has to be repaired first.
    Unrepaired,
    Found(Segment<'a>),
}

impl<'a> Lookup<'a> {
    #[inline]
    pub(crate) fn found(self) -> Option<Segment<'a>> {
        if let Self::Found(segment) = self { Some(segment) } else { None }
    }
}

/// The copy of a directory.
pub(crate) struct Directory {
    depth: AtomicU32,
    copies: [OnceLock<Box<[AtomicU64]>>; DEPTH_MAX as usize + 1],
    changing: Mutex<()>,
}

/// The right to change a directory, in the pool and in its copy.
pub(crate) struct DirectoryGuard<'a> {
    directory: &'a Directory,
    _changing: MutexGuard<'a, ()>,
}

impl Directory {
    pub(crate) fn empty() -> Self {
        let copies = [const { OnceLock::new() }; DEPTH_MAX as usize + 1];
        Self { depth: AtomicU32::new(EMPTY), copies, changing: Mutex::new(()) }
    }

    pub(crate) fn unread() -> Self {
        Self { depth: AtomicU32::new(UNREAD), ..Self::empty() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.depth.load(Ordering::Acquire) == EMPTY
    }

    /// `None` if the table is empty, or not read yet.
    pub(crate) fn depth(&self) -> Option<u32> {
        Some(self.depth.load(Ordering::Acquire)).filter(|depth| *depth <= DEPTH_MAX)
    }

    /// The first hash behind the entry of `hash`: where to go on if its segment is unusable.
    pub(crate) fn hash_behind(&self, hash: KeyHash) -> Option<KeyHash> {
        HashRange::around(hash, self.depth()?).next_hash()
    }

    /// The segment that holds a hash, or held it a moment ago.
    #[inline(always)]
    pub(crate) fn lookup<'a>(&self, pool: &'a Pool, table: u32, hash: KeyHash) -> Lookup<'a> {
        schedule_point();
        let depth = self.depth.load(Ordering::Acquire);
        let Some(copy) = self.copies.get(depth as usize).and_then(OnceLock::get) else {
            return if depth == EMPTY { Lookup::Empty } else { Lookup::Unrepaired };
        };
        schedule_point();
        match Pointer::from_word(copy[hash.prefix(depth) as usize].load(Ordering::Acquire)) {
            Some(entry) => Lookup::Found(Segment::new(
                pool,
                entry.at,
                table,
                HashRange::around(hash, entry.log2),
            )),
            None => Lookup::Unrepaired,
        }
    }

    pub(crate) fn lock(&self) -> DirectoryGuard<'_> {
        DirectoryGuard { directory: self, _changing: spin_locked(&self.changing) }
    }
}

impl DirectoryGuard<'_> {
    /// Switches to the copy of a depth, with these entries.
    fn switch(&self, depth: u32, entry: impl Fn(usize) -> u64) {
        let zeros = || (0..1_u64 << depth).map(|_| AtomicU64::new(0)).collect();
        let copy = self.directory.copies[depth as usize].get_or_init(zeros);
        copy.iter().enumerate().for_each(|(index, it)| it.store(entry(index), Ordering::Release));
        schedule_point();
        self.directory.depth.store(depth, Ordering::Release);
    }

    fn copy(&self) -> Option<(u32, &[AtomicU64])> {
        let depth = self.directory.depth()?;
        Some((depth, self.directory.copies[depth as usize].get()?))
    }

    /// Begins a copy of this depth, in which no segment is repaired.
    pub(crate) fn begin(&self, depth: u32) {
        self.switch(depth, |_| 0);
    }

    pub(crate) fn double(&self) {
        if let Some((depth, copy)) = self.copy() {
            self.switch(depth + 1, |index| copy[index / 2].load(Ordering::Acquire));
        }
    }

    /// Goes back to a depth that all segments allow. The writes are stopped.
    pub(crate) fn reduce(&self, depth: u32) {
        if let Some((old_depth, copy)) = self.copy() {
            self.switch(depth, |index| copy[index << (old_depth - depth)].load(Ordering::Acquire));
        }
    }

    /// Lets lookups find a segment whose first lines are made.
    pub(crate) fn publish(&self, segment: Segment<'_>) {
        let Some((depth, copy)) = self.copy() else { return };
        for index in segment.range().entries(depth) {
            schedule_point();
            copy[index as usize].store(entry_word(segment), Ordering::Release);
        }
    }

    pub(crate) fn clear(&self) {
        self.directory.depth.store(EMPTY, Ordering::Release);
    }
}
