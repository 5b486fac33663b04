//! Sources of blocks: the cache for readers, and the files for maintenance jobs.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use crossbeam_epoch::Guard;
use ferrokit_engine::{Direction, Error, ErrorKind, Op, Result, may_block};
use smallvec::{SmallVec, smallvec};

use super::sst::block::Block;
use super::sst::hole::{BlockBounds, Hole};
use super::sst::{BlockHandle, BlockRef, PAGE_BYTES, ReadMode, Table};
use super::value_log::ValueFile;
use crate::cache::{BlockCache, BlockPosition, Slot};

/// Files are read in pieces of this size when a table is read from beginning to end, unless a block
/// is larger.
const CHUNK_BYTES: u64 = 256 << 10;
/// A compaction gives a damaged block up for good, so it makes sure.
const REPEATED_READS_MAX: u32 = 4;
/// The most blocks that a scan reads ahead.
const AHEAD_MAX: usize = 64;
/// The fetches per table that a scan may still need: a block, its neighbours, and the index
/// partitions above them.
const HELD_PER_TABLE: usize = 6;

/// What has to be fetched before a lookup can go on.
#[derive(Clone)]
pub(crate) struct Missing {
    parts: SmallVec<[Part; 1]>,
    /// The scan has advanced since the last fault, so blocks from before that are no longer needed.
    has_moved: bool,
}

/// One read of a file.
#[derive(Clone)]
enum Part {
    Blocks(MissingBlocks),
    Value(Arc<ValueFile>, BlockHandle),
}

/// Adjacent blocks of a table. There may be the unused rest of a page between them.
#[derive(Clone)]
struct MissingBlocks {
    table: Arc<Table>,
    /// In ascending order. The lookup needs the one at `wanted`, and will probably need the others
    /// next.
    blocks: SmallVec<[(BlockPosition, BlockHandle); 1]>,
    wanted: usize,
    if_damaged: Option<Box<Substitute>>,
}

/// What takes the place of a damaged block.
#[derive(Clone)]
enum Substitute {
    /// The index partition of this number is rebuilt.
    Partition(usize),
    /// A scan passes a data block as a hole.
    Hole(BlockBounds),
}

impl Substitute {
    fn of(block_ref: &BlockRef<'_>, passes_damage: bool) -> Result<Option<Self>> {
        match block_ref.partition_number() {
            Some(number) => Ok(Some(Self::Partition(number))),
            None => passes_damage.then(|| block_ref.bounds().map(Self::Hole)).transpose(),
        }
    }

    /// Returns the block to use after `error`. It must not be cached.
    #[cold]
    fn block(&self, table: &Arc<Table>, error: Error, holes: &mut Vec<Hole>) -> Result<Vec<u8>> {
        match self {
            Self::Partition(number) => table.rebuilt_partition(*number, error),
            Self::Hole(bounds) if error.kind() == ErrorKind::Corruption => {
                bounds.add_holes(table, &error, holes);
                Ok(bounds.stand_in())
            }
            Self::Hole(_) => Err(error),
        }
    }
}

impl Missing {
    fn of(part: Part) -> Self {
        Self { parts: smallvec![part], has_moved: false }
    }

    /// A value in the value log.
    #[cold]
    pub(crate) fn value(file: &Arc<ValueFile>, at: BlockHandle) -> Self {
        Self::of(Part::Value(Arc::clone(file), at))
    }

    /// A block and, for a scan, the adjacent ones that it reads ahead in its direction.
    #[cold]
    fn blocks(block_ref: &BlockRef<'_>, scans: Option<(Direction, usize)>) -> Result<Self> {
        let (direction, ahead) = scans.unwrap_or((Direction::Forward, 0));
        let ahead = if block_ref.is_to_partition() { 0 } else { ahead };
        let mut blocks = MissingBlocks::of(block_ref, ahead, direction)?;
        blocks.if_damaged = Substitute::of(block_ref, scans.is_some())?.map(Box::new);
        Ok(Self::of(Part::Blocks(blocks)))
    }

    /// The path of the first file to read.
    pub(crate) fn path(&self) -> &str {
        match self.parts.first() {
            Some(Part::Blocks(blocks)) => blocks.table.path(),
            Some(Part::Value(file, _)) => file.path(),
            None => "",
        }
    }

    /// Adds the reads of another one.
    pub(crate) fn extend(&mut self, other: Self) {
        self.parts.extend(other.parts);
    }

    /// The number of reads, and about the bytes of values among them.
    pub(crate) fn size(&self) -> (usize, u64) {
        let bytes = |part: &Part| match part {
            Part::Blocks(_) => 0,
            Part::Value(_, at) => u64::from(at.len),
        };
        (self.parts.len(), self.parts.iter().map(bytes).sum())
    }

    /// Whether both need the same block or value.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let mut pairs = self.parts.iter().zip(&other.parts);
        self.parts.len() == other.parts.len()
            && pairs.all(|pair| match pair {
                (Part::Blocks(a), Part::Blocks(b)) => a.is_same(b),
                (Part::Value(a, at), Part::Value(b, other)) => Arc::ptr_eq(a, b) && at == other,
                _ => false,
            })
    }
}

impl Part {
    fn read(&self, mode: ReadMode) -> Op<'static, Vec<u8>> {
        match self {
            Self::Blocks(blocks) => blocks.read(mode),
            Self::Value(file, at) => file.read(*at, mode),
        }
    }
}

/// Whether at most the rest of a page is between the end of a block and the start of another.
fn follows(end: Option<u64>, start: u64) -> bool {
    end.and_then(|end| start.checked_sub(end)).is_some_and(|gap| gap < PAGE_BYTES)
}

impl MissingBlocks {
    fn of(block_ref: &BlockRef<'_>, ahead: usize, direction: Direction) -> Result<Self> {
        let (position, handle) = block_ref.stored(0)?;
        let mut blocks = smallvec![(position, handle)];
        let mut start = handle.offset;
        let mut end = handle.end();
        let forward = direction == Direction::Forward;
        for distance in 1..=ahead as isize {
            // A block with long values can be large.
            if end.is_none_or(|end| end - start >= CHUNK_BYTES) {
                break;
            }
            // Damaged or distant blocks are fetched only when they are needed.
            match block_ref.stored(if forward { distance } else { -distance }) {
                Ok((position, handle)) if forward && follows(end, handle.offset) => {
                    blocks.push((position, handle));
                    end = handle.end();
                }
                Ok((position, handle)) if !forward && follows(handle.end(), start) => {
                    blocks.push((position, handle));
                    start = handle.offset;
                }
                _ => break,
            }
        }
        if !forward {
            blocks.reverse();
        }
        let wanted = if forward { 0 } else { blocks.len() - 1 };
        Ok(Self { table: Arc::clone(block_ref.table), blocks, wanted, if_damaged: None })
    }

    fn is_same(&self, other: &Self) -> bool {
        let wanted = |it: &Self| it.blocks.get(it.wanted).map(|(position, _)| *position);
        Arc::ptr_eq(&self.table, &other.table) && wanted(self) == wanted(other)
    }

    /// The file position of the first block.
    fn start(&self) -> u64 {
        self.blocks.first().map_or(0, |(_, handle)| handle.offset)
    }

    fn read(&self, mode: ReadMode) -> Op<'static, Vec<u8>> {
        let end = self.blocks.last().and_then(|(_, handle)| handle.end()).unwrap_or(u64::MAX);
        let len = usize::try_from(end.saturating_sub(self.start())).unwrap_or(usize::MAX);
        self.table.read(self.start(), len, mode)
    }

    /// Decodes the blocks. Damage in a block that was only read ahead is ignored.
    fn decode(self, read: &[u8], holes: &mut Vec<Hole>) -> Result<Fetched> {
        let mut blocks = Vec::with_capacity(self.blocks.len());
        let start = self.start();
        for (index, (position, handle)) in self.blocks.into_iter().enumerate() {
            let stored = handle.within(start, read).unwrap_or_default();
            match self.table.decode(handle, stored) {
                Ok(block) => blocks.push((position, block)),
                Err(error) if index == self.wanted => {
                    let Some(substitute) = self.if_damaged else { return Err(error) };
                    let blocks = vec![(position, substitute.block(&self.table, error, holes)?)];
                    return Ok(Fetched { table: self.table, blocks, is_substitute: true });
                }
                Err(_) => {}
            }
        }
        Ok(Fetched { table: self.table, blocks, is_substitute: false })
    }
}

/// Why a lookup stopped.
pub(crate) enum Fault {
    Missing(Missing),
    Failed(Error),
}

impl Fault {
    /// Records whether the scan has advanced since the last fault.
    pub(crate) fn of_scan(mut self, has_moved: bool) -> Self {
        if let Self::Missing(missing) = &mut self {
            missing.has_moved = has_moved;
        }
        self
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The blocks from one fetch.
struct Fetched {
    table: Arc<Table>,
    blocks: Vec<(BlockPosition, Vec<u8>)>,
    is_substitute: bool,
}

/// A fetched value: its file, its position and its content.
type FetchedValue = (Arc<ValueFile>, BlockHandle, Vec<u8>);

/// The blocks and values that an operation has fetched. It finds them here, even if the cache has
/// evicted them.
#[derive(Default)]
pub(crate) struct HeldBlocks {
    fetched: Vec<Fetched>,
    values: Vec<FetchedValue>,
    /// For a scan: its direction, and how many blocks it reads ahead.
    scans: Option<(Direction, usize)>,
    /// The damaged blocks and values that a scan has met.
    holes: Vec<Hole>,
    lost_values: Vec<(u64, BlockHandle, Error)>,
}

impl HeldBlocks {
    /// For a scan, which reads ahead and soon drops blocks that it has passed.
    pub(crate) fn for_scan(direction: Direction) -> Self {
        Self { scans: Some((direction, 0)), ..Self::default() }
    }

    fn get(&self, block_ref: &BlockRef<'_>) -> Option<&[u8]> {
        let position = block_ref.position();
        let of_table = self.fetched.iter().filter(|it| Arc::ptr_eq(&it.table, block_ref.table));
        let mut blocks = of_table.flat_map(|it| &it.blocks);
        blocks.find(|(at, _)| *at == position).map(|(_, block)| block.as_slice())
    }

    /// A value of the value log, if it was fetched.
    pub(crate) fn value(&self, file: &Arc<ValueFile>, at: BlockHandle) -> Option<&[u8]> {
        let found =
            self.values.iter().find(|(of, position, _)| *position == at && Arc::ptr_eq(of, file));
        found.map(|(.., value)| value.as_slice())
    }

    pub(crate) fn holes(&self) -> &[Hole] {
        &self.holes
    }

    /// The damage of a value that a scan could not fetch.
    pub(crate) fn loss_of(&self, file: &ValueFile, at: BlockHandle) -> Option<&Error> {
        let mut lost = self.lost_values.iter();
        lost.find(|(id, position, _)| *id == file.id() && *position == at).map(|(.., error)| error)
    }

    fn hold(&mut self, cache: Option<&BlockCache>, fetched: Fetched) {
        if let Some(cache) = cache.filter(|_| !fetched.is_substitute) {
            for (position, block) in &fetched.blocks {
                fetched.table.locate_records(*position, block);
                cache.insert(fetched.table.slots(), *position, block);
            }
        }
        self.fetched.push(fetched);
    }

    /// Keeps only the last few fetches of each table.
    fn trim(&mut self) {
        let mut newer: Vec<(u64, usize)> = Vec::new();
        for index in (0..self.fetched.len()).rev() {
            let Some(id) = self.fetched.get(index).map(|it| it.table.id()) else { continue };
            match newer.iter_mut().find(|(table, _)| *table == id) {
                Some((_, HELD_PER_TABLE)) => drop(self.fetched.remove(index)),
                Some((_, count)) => *count += 1,
                None => newer.push((id, 1)),
            }
        }
    }

    /// Fetches what is missing. The reads overlap. They do not block the calling thread, unless
    /// there is a single read and the thread has nothing else to do.
    pub(crate) async fn fetch(
        &mut self,
        cache: &BlockCache,
        missing: impl IntoIterator<Item = Missing>,
    ) -> Result<()> {
        let parts: SmallVec<[(Part, bool); 1]> =
            missing.into_iter().flat_map(|missing| self.begin(missing)).collect();
        let may_block = parts.len() == 1 && may_block();
        let mode = if may_block { ReadMode::Blocking } else { ReadMode::Async };
        let read = |part: (Part, bool)| (part.0.read(mode), Some(part));
        let mut reads: SmallVec<[_; 1]> = parts.into_iter().map(read).collect();
        // Polls all reads in every round, so that all of them are started.
        std::future::poll_fn(|cx| {
            for (read, part) in &mut reads {
                if part.is_some()
                    && let Poll::Ready(stored) = Pin::new(read).poll(cx)
                    && let Some((part, is_wanted)) = part.take()
                    && let Err(error) = self.take(Some(cache), part, stored)
                    && is_wanted
                {
                    return Poll::Ready(Err(error));
                }
            }
            let is_done = reads.iter().all(|(_, part)| part.is_none());
            if is_done { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }

    /// Fetches what is missing, and blocks. Does not use the cache.
    pub(crate) fn fetch_now(&mut self, missing: Missing) -> Result<()> {
        self.begin(missing).try_for_each(|(part, is_wanted)| {
            let read = part.read(ReadMode::Blocking).wait();
            self.take(None, part, read).or_else(|error| if is_wanted { Err(error) } else { Ok(()) })
        })
    }

    /// Drops what is no longer needed, and returns what to read. The flag says whether the lookup
    /// needs it now. The other reads are for later, and an error in them is reported only when the
    /// scan gets there.
    fn begin(&mut self, missing: Missing) -> impl Iterator<Item = (Part, bool)> + use<> {
        let needs_blocks = missing.parts.iter().any(|part| matches!(part, Part::Blocks(_)));
        if let (true, Some((_, ahead))) = (needs_blocks, &mut self.scans) {
            // A scan may need only a few blocks. The more often it has to fetch, the more it reads
            // ahead.
            *ahead = (*ahead * 2).clamp(1, AHEAD_MAX);
        }
        if missing.has_moved {
            self.trim();
            if missing.parts.iter().any(|part| matches!(part, Part::Value(..))) {
                self.values.clear();
            }
        }
        missing.parts.into_iter().enumerate().map(|(index, part)| (part, index == 0))
    }

    fn take(
        &mut self,
        cache: Option<&BlockCache>,
        part: Part,
        read: Result<Vec<u8>>,
    ) -> Result<()> {
        match part {
            Part::Blocks(blocks) => {
                let fetched = blocks.decode(&read?, &mut self.holes)?;
                self.hold(cache, fetched);
            }
            Part::Value(file, at) => match file.decode(at, &read?) {
                Err(error) if self.scans.is_some() && error.kind() == ErrorKind::Corruption => {
                    self.lost_values.push((file.id(), at, error));
                }
                value => self.values.push((file, at, value?)),
            },
        }
        Ok(())
    }
}

/// Runs a lookup to its end, and blocks while it fetches blocks. Does not use the cache.
pub(crate) fn run_now<T>(
    mut held: HeldBlocks,
    mut look: impl FnMut(&HeldBlocks) -> Result<T, Fault>,
) -> Result<T> {
    loop {
        match look(&held) {
            Ok(found) => return Ok(found),
            Err(Fault::Failed(error)) => return Err(error),
            Err(Fault::Missing(missing)) => held.fetch_now(missing)?,
        }
    }
}

/// The source that iterators get their blocks from.
pub(crate) trait BlockSource {
    type Bytes: std::ops::Deref<Target = [u8]>;

    fn block(&mut self, block_ref: &BlockRef<'_>) -> Result<Block<Self::Bytes>, Fault>;

    /// Tells the source that no more blocks of a table are needed.
    fn is_done_with(&mut self, _table: &Table) {}
}

/// Cached blocks, and those that the operation has fetched. They are borrowed while the thread is
/// pinned.
#[derive(Clone, Copy)]
pub(crate) struct CachedBlocks<'b> {
    pinned: &'b Guard,
    held: &'b HeldBlocks,
}

impl<'b> CachedBlocks<'b> {
    pub(crate) fn new(pinned: &'b Guard, held: &'b HeldBlocks) -> Self {
        Self { pinned, held }
    }

    /// The block of a slot, if it is cached. An operation that has fetched blocks gets none, since
    /// those must not count as used again.
    #[inline]
    pub(crate) fn in_slot(&self, slot: &Slot) -> Option<Block<&'b [u8]>> {
        if !self.held.fetched.is_empty() {
            return None;
        }
        Block::parse(slot.get(self.pinned)?).ok()
    }

    #[inline]
    pub(crate) fn get(&self, block_ref: &BlockRef<'_>) -> Result<Block<&'b [u8]>, Fault> {
        // A block that was fetched for this operation does not count as a cache hit.
        let held = if self.held.fetched.is_empty() { None } else { self.held.get(block_ref) };
        let cached =
            || block_ref.slot.get(self.pinned).inspect(|_| block_ref.table.reads().hits.count());
        match held.or_else(cached) {
            Some(block) => {
                Block::parse(block).map_err(|it| block_ref.table.malformed(0, it).into())
            }
            None => Err(Missing::blocks(block_ref, self.held.scans)
                .map_or_else(Fault::Failed, Fault::Missing)),
        }
    }
}

impl<'b> BlockSource for CachedBlocks<'b> {
    type Bytes = &'b [u8];

    #[inline]
    fn block(&mut self, block_ref: &BlockRef<'_>) -> Result<Block<&'b [u8]>, Fault> {
        self.get(block_ref)
    }
}

/// Blocks read directly from the files, in large pieces. For maintenance jobs: they may block, and
/// reading all data once must not evict what readers use.
#[derive(Default)]
pub(crate) struct LoadedBlocks {
    chunks: Vec<Chunk>,
    passes_damage: bool,
    holes: Vec<Hole>,
}

/// The last piece that was read of a table's file.
struct Chunk {
    table: u64,
    offset: u64,
    bytes: Vec<u8>,
}

impl LoadedBlocks {
    /// A source that passes damaged data blocks as [`holes`](Self::holes).
    pub(crate) fn passing_damage() -> Self {
        Self { passes_damage: true, ..Self::default() }
    }

    pub(crate) fn holes(&self) -> &[Hole] {
        &self.holes
    }

    /// Reads a block again, because the fault may have been in the transfer. If it is damaged each
    /// time, returns its substitute.
    #[cold]
    fn load_again(&mut self, block_ref: &BlockRef<'_>, handle: BlockHandle) -> Result<Vec<u8>> {
        let table = block_ref.table;
        let mut reads_left = REPEATED_READS_MAX;
        let error = loop {
            let stored =
                table.read(handle.offset, handle.len as usize, ReadMode::Blocking).wait()?;
            reads_left -= 1;
            match table.decode(handle, &stored) {
                Ok(plain) => return Ok(plain),
                Err(error) if reads_left == 0 => break error,
                Err(_) => {}
            }
        };
        match Substitute::of(block_ref, self.passes_damage)? {
            Some(substitute) => substitute.block(table, error, &mut self.holes),
            None => Err(error),
        }
    }

    fn load(&mut self, block_ref: &BlockRef<'_>, handle: BlockHandle) -> Result<Vec<u8>> {
        let table = block_ref.table;
        let known = self.chunks.iter().position(|chunk| chunk.table == table.id());
        let chunk = known
            .and_then(|at| self.chunks.get(at))
            .and_then(|chunk| handle.within(chunk.offset, &chunk.bytes));
        let plain = match chunk {
            Some(stored) => table.decode(handle, stored)?,
            // An index partition is stored after its data blocks, which are read next.
            None if block_ref.is_to_partition() => {
                let stored =
                    table.read(handle.offset, handle.len as usize, ReadMode::Blocking).wait()?;
                table.decode(handle, &stored)?
            }
            None => {
                let rest = table.file_bytes().saturating_sub(handle.offset);
                let len = CHUNK_BYTES.min(rest).max(u64::from(handle.len)) as usize;
                let bytes = table.read(handle.offset, len, ReadMode::Blocking).wait()?;
                let chunk = Chunk { table: table.id(), offset: handle.offset, bytes };
                if let Some(known) = known {
                    self.chunks.remove(known);
                    // The second piece in a row: the whole file will probably be read.
                    table.begin_read(handle.offset + len as u64, CHUNK_BYTES);
                }
                self.chunks.push(chunk);
                let stored =
                    self.chunks.last().and_then(|chunk| handle.within(chunk.offset, &chunk.bytes));
                table.decode(handle, stored.unwrap_or_default())?
            }
        };
        Ok(plain)
    }
}

impl BlockSource for LoadedBlocks {
    type Bytes = Vec<u8>;

    fn block(&mut self, block_ref: &BlockRef<'_>) -> Result<Block<Vec<u8>>, Fault> {
        let table = block_ref.table;
        let (_, handle) = block_ref.stored(0)?;
        let plain = match self.load(block_ref, handle) {
            Err(error) if error.kind() == ErrorKind::Corruption => {
                self.load_again(block_ref, handle)?
            }
            plain => plain?,
        };
        Block::parse(plain).map_err(|malformed| table.malformed(handle.offset, malformed).into())
    }

    fn is_done_with(&mut self, table: &Table) {
        self.chunks.retain(|chunk| chunk.table != table.id());
    }
}

/// The result of reading from a source that loads every block itself, such as
/// [`LoadedBlocks`].
pub(crate) fn expect_loaded<T>(result: Result<T, Fault>) -> Result<T> {
    result.map_err(|fault| match fault {
        Fault::Failed(error) => error,
        Fault::Missing(missing) => {
            Error::corruption("lsm.read", "a block was not loaded", missing.path(), 0)
        }
    })
}
