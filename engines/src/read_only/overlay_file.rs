//! [`OverlayFile`]: a file whose changed blocks are in memory, or a new one in a scratch file.
//!
//! A write that changes nothing takes no memory, and neither does allocated space. So recovery may
//! rewrite the tail of a log and set its reserve aside for free.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_storage::{File, Mapping};

const BLOCK_BYTES: u64 = 4096;

/// The memory that the changed blocks of all files may still take.
pub(super) struct Budget {
    left_bytes: AtomicU64,
}

impl Budget {
    pub(super) fn new(bytes: u64) -> Self {
        Self { left_bytes: AtomicU64::new(bytes) }
    }

    fn take_block(&self) -> Result<()> {
        let take = |left: u64| left.checked_sub(BLOCK_BYTES);
        if self.left_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
            return Ok(());
        }
        let message = "the recovery of the store needs more memory: raise read_only_memory, or \
                       open the store for writing once and close it";
        Err(Error::new(ErrorKind::OutOfSpace, "open", message))
    }

    fn give_back(&self, blocks: usize) {
        self.left_bytes.fetch_add(blocks as u64 * BLOCK_BYTES, Ordering::Relaxed);
    }
}

/// The bytes of a file, shared by its names and handles.
pub(super) struct Content {
    base: Option<Arc<dyn File>>,
    /// Whether the base is a scratch file, which takes the writes itself.
    is_scratch: bool,
    budget: Arc<Budget>,
    changes: RwLock<Changes>,
}

#[derive(Default)]
struct Changes {
    len: u64,
    /// The base shows up to here. Behind it, bytes without a block are zeros.
    base_len: u64,
    /// Whole blocks, by their offset. Their bytes behind `len` are zeros.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl Changes {
    fn blocks_in(&self, range: Range<u64>) -> impl Iterator<Item = (&u64, &Vec<u8>)> {
        self.blocks.range(range.start - range.start % BLOCK_BYTES..range.end)
    }
}

impl Content {
    pub(super) fn empty(budget: &Arc<Budget>) -> Self {
        Self {
            base: None,
            is_scratch: false,
            budget: Arc::clone(budget),
            changes: RwLock::default(),
        }
    }

    pub(super) fn in_scratch(file: Arc<dyn File>, budget: &Arc<Budget>) -> Self {
        let budget = Arc::clone(budget);
        Self { base: Some(file), is_scratch: true, budget, changes: RwLock::default() }
    }

    fn scratch(&self) -> Option<&dyn File> {
        self.base.as_deref().filter(|_| self.is_scratch)
    }

    pub(super) fn over(base: Arc<dyn File>, budget: &Arc<Budget>) -> Result<Self> {
        let len = base.len()?;
        let changes = RwLock::new(Changes { len, base_len: len, blocks: BTreeMap::new() });
        Ok(Self { base: Some(base), is_scratch: false, budget: Arc::clone(budget), changes })
    }

    pub(super) fn len(&self) -> u64 {
        self.changes().len
    }

    fn changes(&self) -> RwLockReadGuard<'_, Changes> {
        self.changes.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn changes_mut(&self) -> RwLockWriteGuard<'_, Changes> {
        self.changes.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the base, if it has the current bytes of the whole range.
    fn unchanged(&self, offset: u64, len: usize) -> Option<&dyn File> {
        let changes = self.changes();
        let end = offset.checked_add(len as u64).filter(|end| *end <= changes.base_len)?;
        self.base.as_deref().filter(|_| changes.blocks_in(offset..end).next().is_none())
    }

    /// Reads the part of a range that the base shows.
    fn read_base(&self, changes: &Changes, range: Range<u64>) -> Op<'static, Vec<u8>> {
        let len = range.end.min(changes.base_len).saturating_sub(range.start) as usize;
        match &self.base {
            Some(base) if len > 0 => base.read_at(range.start, len),
            _ => Op::ok(Vec::new()),
        }
    }

    /// Blocks while it reads the base. Only a recovery writes, and that blocks anyway.
    fn write(&self, offset: u64, data: &[u8]) -> Result<()> {
        let changes = &mut *self.changes_mut();
        let end = offset + data.len() as u64;
        if let Some(file) = self.scratch().filter(|_| !data.is_empty()) {
            file.write_from(offset, data)?;
            changes.len = changes.len.max(end);
            changes.base_len = changes.base_len.max(end);
            return Ok(());
        }
        let first = offset - offset % BLOCK_BYTES;
        let base = self.read_base(changes, first..end.next_multiple_of(BLOCK_BYTES)).wait()?;
        let mut base_blocks = base.chunks(BLOCK_BYTES as usize);
        changes.len = changes.len.max(end);
        for start in (first..end).step_by(BLOCK_BYTES as usize) {
            let base_block = base_blocks.next().unwrap_or_default();
            let (in_block, in_data) = overlap(start, offset..end);
            if let Some(block) = changes.blocks.get_mut(&start) {
                block[in_block].copy_from_slice(&data[in_data]);
                continue;
            }
            let mut block = vec![0; BLOCK_BYTES as usize];
            block[..base_block.len()].copy_from_slice(base_block);
            if block[in_block.clone()] != data[in_data.clone()] {
                self.budget.take_block()?;
                block[in_block].copy_from_slice(&data[in_data]);
                changes.blocks.insert(start, block);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let mut changes = self.changes_mut();
        if let Some(file) = self.scratch().filter(|_| len < changes.base_len) {
            file.set_len(len).wait()?;
        }
        changes.len = len;
        changes.base_len = changes.base_len.min(len);
        self.budget.give_back(changes.blocks.split_off(&len).len());
        if let Some(block) = changes.blocks.get_mut(&(len - len % BLOCK_BYTES)) {
            block[(len % BLOCK_BYTES) as usize..].fill(0);
        }
        Ok(())
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        self.budget.give_back(self.changes().blocks.len());
    }
}

/// Returns the bytes that the block at `start` shares with `range`, as indexes into each of them.
fn overlap(start: u64, range: Range<u64>) -> (Range<usize>, Range<usize>) {
    let shared = start.max(range.start)..(start + BLOCK_BYTES).min(range.end);
    let from = |origin: u64| (shared.start - origin) as usize..(shared.end - origin) as usize;
    (from(start), from(range.start))
}

pub(super) struct OverlayFile {
    path: String,
    content: Arc<Content>,
}

impl OverlayFile {
    pub(super) fn new(path: &str, content: Arc<Content>) -> Self {
        Self { path: path.to_owned(), content }
    }
}

impl File for OverlayFile {
    fn path(&self) -> &str {
        &self.path
    }

    fn read_at(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        if let Some(base) = self.content.unchanged(offset, len) {
            return base.read_at(offset, len);
        }
        let range = offset..offset.saturating_add(len as u64);
        let changes = self.content.changes();
        if range.end > changes.len {
            let error = Error::io("fs.read", io::ErrorKind::UnexpectedEof.into());
            return Op::err(error.with_file(&self.path).with_offset(offset));
        }
        let base = self.content.read_base(&changes, range.clone());
        drop(changes);
        let content = Arc::clone(&self.content);
        base.map(move |mut bytes| {
            bytes.resize(len, 0);
            for (start, block) in content.changes().blocks_in(range.clone()) {
                let (in_block, in_bytes) = overlap(*start, range.clone());
                bytes[in_bytes].copy_from_slice(&block[in_block]);
            }
            bytes
        })
    }

    fn read_now(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        match self.content.unchanged(offset, len) {
            Some(base) => base.read_now(offset, len),
            None => self.read_at(offset, len).wait(),
        }
    }

    fn write_at(&self, offset: u64, data: Vec<u8>) -> Op<'static, Vec<u8>> {
        self.content.write(offset, &data).map(|()| data).into()
    }

    /// Dirty pages count towards a container's memory.
    fn begin_writeback(&self, offset: u64, len: u64) {
        if let Some(file) = self.content.scratch() {
            file.begin_writeback(offset, len);
        }
    }

    fn begin_read(&self, offset: u64, len: u64) {
        if let Some(base) = &self.content.base {
            base.begin_read(offset, len);
        }
    }

    fn expect_random_reads(&self) {
        if let Some(base) = &self.content.base {
            base.expect_random_reads();
        }
    }

    fn sync_data(&self) -> Op<'static, ()> {
        Op::ok(())
    }

    fn sync_all(&self) -> Op<'static, ()> {
        Op::ok(())
    }

    fn len(&self) -> Result<u64> {
        Ok(self.content.len())
    }

    fn set_len(&self, len: u64) -> Op<'static, ()> {
        self.content.set_len(len).into()
    }

    fn allocate(&self, offset: u64, len: u64) -> Op<'static, ()> {
        let mut changes = self.content.changes_mut();
        changes.len = changes.len.max(offset.saturating_add(len));
        Op::ok(())
    }

    fn punch_hole(&self, _: u64, _: u64) -> Op<'static, ()> {
        Op::err(Error::unsupported("fs.punch_hole", "the store is read-only").with_file(&self.path))
    }

    /// A copy, because a mapping may outlive the lock, and a writer may then shorten the file.
    fn map(&self, offset: u64, len: usize) -> Result<Box<dyn Mapping>> {
        if offset.saturating_add(len as u64) > self.content.len() {
            return Err(Error::invalid("fs.map", "beyond the end").with_file(&self.path));
        }
        Ok(Box::new(self.read_now(offset, len)?))
    }
}
