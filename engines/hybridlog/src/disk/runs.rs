//! [`Run`]: a sorted sequence of items of `N` words, in blocks that can be read singly.
//!
//! ```text
//! block = checksum(8) item* zeros          4 KiB; little-endian
//! ```
//! Every block of a run but the last is full. So the first block and the number of items describe
//! a run, and a file has no header. The checksum's seed binds a block to its file and its place.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use ferrokit_engine::{Error, Op, Result};
use ferrokit_storage::File;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const BLOCK_BYTES: u64 = 4096;
const CHECKSUM_BYTES: usize = 8;
/// The most blocks of one sequential read or write.
pub(crate) const BUFFERED_BLOCKS_MAX: u64 = 64;
/// A guess of a hash's block is seldom off by more fences than these.
const NEAR_FENCES: usize = 4;

/// How bytes come from a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// On the calling thread, which has nothing else to wait for.
    Now,
    /// Asynchronously, so that reads overlap.
    Await,
    /// As `Await`, in far more data than the system can cache.
    Direct,
}

impl ReadMode {
    pub(crate) fn read(self, file: &dyn File, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        match self {
            Self::Now => file.read_now(offset, len).into(),
            Self::Await => file.read_at(offset, len),
            Self::Direct => file.read_direct(offset, len),
        }
    }
}

/// A file of blocks.
#[derive(Clone)]
pub(crate) struct BlockFile {
    pub(crate) file: Arc<dyn File>,
    pub(crate) seed: u64,
}

impl BlockFile {
    fn checksum(&self, block: u64, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
        xxh3_64_with_seed(content, self.seed.wrapping_add(block)).to_le_bytes()
    }
}

type StoredItem<const N: usize> = [[u8; 8]; N];

fn item_of<const N: usize>(stored: &StoredItem<N>) -> [u64; N] {
    stored.map(u64::from_le_bytes)
}

/// Items in consecutive blocks of a file.
#[derive(Clone)]
pub(crate) struct Run<const N: usize> {
    file: BlockFile,
    first_block: u64,
    items: u64,
}

impl<const N: usize> Run<N> {
    const BLOCK_ITEMS: u64 = (BLOCK_BYTES - CHECKSUM_BYTES as u64) / 8 / N as u64;

    pub(crate) fn new(file: BlockFile, first_block: u64, items: u64) -> Self {
        Self { file, first_block, items }
    }

    pub(crate) fn items(&self) -> u64 {
        self.items
    }

    pub(crate) fn blocks(&self) -> u64 {
        self.items.div_ceil(Self::BLOCK_ITEMS)
    }

    /// The block of the file at which another run may begin.
    pub(crate) fn end_block(&self) -> u64 {
        self.first_block + self.blocks()
    }

    /// Reads the items of some blocks, which are numbered from the start of the run.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn read(&self, blocks: Range<u64>, how: ReadMode) -> Op<'static, Vec<[u64; N]>> {
        let items = Vec::with_capacity(((blocks.end - blocks.start) * Self::BLOCK_ITEMS) as usize);
        self.fold(blocks, how, items, |items, stored| items.extend(stored.iter().map(item_of)))
    }

    /// Returns the first item in some blocks that is not below `least`.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn first_from(
        &self,
        least: [u64; N],
        blocks: Range<u64>,
        how: ReadMode,
    ) -> Op<'static, Option<[u64; N]>> {
        self.fold(blocks, how, None, move |first, stored| {
            let at = stored.partition_point(|item| item_of(item) < least);
            *first = first.or(stored.get(at).map(item_of));
        })
    }

    /// Reads some blocks, and lets `add` add the items of each to `result`.
    fn fold<T: Send + 'static>(
        &self,
        blocks: Range<u64>,
        how: ReadMode,
        mut result: T,
        add: impl Fn(&mut T, &[StoredItem<N>]) + Send + 'static,
    ) -> Op<'static, T> {
        if blocks.is_empty() {
            return Op::ok(result);
        }
        let offset = (self.first_block + blocks.start) * BLOCK_BYTES;
        let len = ((blocks.end - blocks.start) * BLOCK_BYTES) as usize;
        let bytes = how.read(&*self.file.file, offset, len);
        let run = self.clone();
        let decode = move |bytes: Vec<u8>| {
            let mut chunks = bytes.as_chunks::<{ BLOCK_BYTES as usize }>().0.iter();
            for block in blocks {
                let chunk = chunks.next().map_or(&[][..], |chunk| chunk.as_slice());
                add(&mut result, run.items_in(block, chunk)?);
            }
            Ok(result)
        };
        match bytes {
            Op::Ready(bytes) => bytes.and_then(decode).into(),
            pending => Op::pending(async move { decode(pending.await?) }),
        }
    }

    /// Checks the bytes of a block, and returns its items.
    fn items_in<'b>(&self, block: u64, bytes: &'b [u8]) -> Result<&'b [StoredItem<N>]> {
        let in_file = self.first_block + block;
        let parts = bytes.split_first_chunk();
        let Some((_, content)) =
            parts.filter(|(sum, content)| **sum == self.file.checksum(in_file, content))
        else {
            let what = "a block of the cold index does not match its checksum";
            let path = self.file.file.path();
            return Err(Error::corruption("hybridlog.read", what, path, in_file * BLOCK_BYTES));
        };
        let count = Self::BLOCK_ITEMS.min(self.items - block * Self::BLOCK_ITEMS);
        let (words, _) = content.as_chunks::<8>();
        let (stored, _) = words.as_chunks::<N>();
        Ok(&stored[..count as usize])
    }

    /// Returns a reader of all items, which buffers so many blocks.
    pub(crate) fn reader(&self, buffered_blocks: u64) -> RunReader<N> {
        let buffer = Vec::new().into_iter();
        RunReader { run: self.clone(), buffered_blocks, next_block: 0, buffer }
    }
}

/// The first word of each block of a run. They tell which blocks to read.
#[derive(Default)]
pub(crate) struct Fences(pub(crate) Vec<u64>);

impl Fences {
    /// The blocks that may have an item whose first word lies in `words`.
    pub(crate) fn blocks(&self, words: &RangeInclusive<u64>) -> Range<u64> {
        // Items that equal a fence may also end the block before it.
        let first = self.0.partition_point(|fence| fence < words.start()).saturating_sub(1);
        let end = self.0.partition_point(|fence| fence <= words.end());
        first as u64..end as u64
    }

    /// As [`blocks`](Self::blocks), for one word of a run whose words are spread evenly, like hashes.
    /// A search of all fences would miss the processor's cache at most steps.
    pub(crate) fn blocks_of_hash(&self, word: u64) -> Range<u64> {
        let len = self.0.len();
        let place = |word: u64| ((u128::from(word) * len as u128) >> u64::BITS) as usize;
        let Some(fence) = self.0.get(place(word)) else { return 0..0 };
        // The guess is off by as much as the fence there is from its own place.
        let guess = (2 * place(word)).saturating_sub(place(*fence)).min(len);
        let near = guess.saturating_sub(NEAR_FENCES)..len.min(guess + NEAR_FENCES);
        let fences = &self.0[near.clone()];
        let below = fences.partition_point(|fence| *fence < word);
        let end = fences.partition_point(|fence| *fence <= word);
        if below == 0 || end == fences.len() {
            return self.blocks(&(word..=word));
        }
        (near.start + below - 1) as u64..(near.start + end) as u64
    }
}

/// Reads a run from start to end. Blocks.
pub(crate) struct RunReader<const N: usize> {
    run: Run<N>,
    buffered_blocks: u64,
    next_block: u64,
    buffer: std::vec::IntoIter<[u64; N]>,
}

impl<const N: usize> RunReader<N> {
    /// # Errors
    /// `Corruption`, `Io`.
    #[inline]
    pub(crate) fn next(&mut self) -> Result<Option<[u64; N]>> {
        if self.buffer.len() == 0 {
            self.refill()?;
        }
        Ok(self.buffer.next())
    }

    fn refill(&mut self) -> Result<()> {
        let end = self.run.blocks().min(self.next_block + self.buffered_blocks);
        self.buffer = self.run.read(self.next_block..end, ReadMode::Now).wait()?.into_iter();
        self.next_block = end;
        Ok(())
    }
}

/// Writes a run. Blocks.
///
/// The device gets the blocks at once. That makes a sync quick, and dirty pages would count towards
/// a container's memory.
pub(crate) struct RunWriter<const N: usize> {
    run: Run<N>,
    fences: Fences,
    written_blocks: u64,
    buffer: Vec<u8>,
}

impl<const N: usize> RunWriter<N> {
    pub(crate) fn new(file: BlockFile, first_block: u64) -> Self {
        let run = Run::new(file, first_block, 0);
        let fences = Fences::default();
        Self { run, fences, written_blocks: 0, buffer: Vec::new() }
    }

    /// # Errors
    /// `Io`, `OutOfSpace`.
    #[inline]
    pub(crate) fn push(&mut self, item: [u64; N]) -> Result<()> {
        if self.run.items.is_multiple_of(Run::<N>::BLOCK_ITEMS) {
            self.begin_block(item[0])?;
        }
        self.buffer.extend_from_slice(item.map(u64::to_le_bytes).as_flattened());
        self.run.items += 1;
        Ok(())
    }

    fn begin_block(&mut self, fence: u64) -> Result<()> {
        self.fill_block();
        if self.buffer.len() as u64 == BUFFERED_BLOCKS_MAX * BLOCK_BYTES {
            self.flush()?;
        }
        self.buffer.extend_from_slice(&[0; CHECKSUM_BYTES]);
        self.fences.0.push(fence);
        Ok(())
    }

    fn fill_block(&mut self) {
        self.buffer.resize(self.buffer.len().next_multiple_of(BLOCK_BYTES as usize), 0);
    }

    fn flush(&mut self) -> Result<()> {
        let first = self.run.first_block + self.written_blocks;
        let blocks = self.buffer.as_chunks_mut::<{ BLOCK_BYTES as usize }>().0;
        for (block, bytes) in (first..).zip(blocks) {
            let (sum, content) = bytes.split_at_mut(CHECKSUM_BYTES);
            sum.copy_from_slice(&self.run.file.checksum(block, content));
        }
        let file = &self.run.file.file;
        file.write_from(first * BLOCK_BYTES, &self.buffer)?;
        file.begin_writeback(first * BLOCK_BYTES, self.buffer.len() as u64);
        self.written_blocks += self.buffer.len() as u64 / BLOCK_BYTES;
        self.buffer.clear();
        Ok(())
    }

    /// Writes the last blocks. The file is not synced.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn finish(mut self) -> Result<(Run<N>, Fences)> {
        if !self.buffer.is_empty() {
            self.fill_block();
            self.flush()?;
        }
        Ok((self.run, self.fences))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use ferrokit_engine::ErrorKind;
    use ferrokit_storage::atomic_file::create_anew;
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    fn written(items: impl Iterator<Item = [u64; 3]>) -> (Run<3>, Fences) {
        let file = create_anew(&*SimMachine::new(1).host().fs, "f").unwrap();
        let mut writer = RunWriter::new(BlockFile { file, seed: 9 }, 2);
        items.for_each(|item| writer.push(item).unwrap());
        writer.finish().unwrap()
    }

    #[test]
    fn a_run_of_any_length_comes_back() {
        for len in [0, 1, 169, 170, 171, 170 * 64, 170 * 64 + 1, 30_000] {
            let item = |n| [n, u64::MAX - n, 0];
            let mut reader = written((0..len).map(item)).0.reader(3);
            assert!((0..len).all(|n| reader.next().unwrap() == Some(item(n))), "{len}");
            assert_eq!(reader.next().unwrap(), None);
        }
    }

    #[test]
    fn the_fences_lead_to_all_items_with_a_first_word() {
        let (run, fences) = written((0..3000).map(|n| [10 + n / 100 * 2, n, 0]));
        for word in 0..80 {
            let blocks = fences.blocks(&(word..=word));
            assert!(blocks.end - blocks.start <= 2);
            let items = run.read(blocks, ReadMode::Await).wait().unwrap();
            let expected = if (10..70).contains(&word) && word % 2 == 0 { 100 } else { 0 };
            assert_eq!(items.iter().filter(|item| item[0] == word).count(), expected, "{word}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_guess_leads_to_the_same_blocks_as_a_search(mut words: Vec<u64>, other: u64, shift in 0..64) {
            words.iter_mut().for_each(|word| *word = *word >> shift << shift);
            words.sort_unstable();
            let fences = Fences(words.clone());
            for word in words.into_iter().chain([0, other, u64::MAX]) {
                assert_eq!(fences.blocks_of_hash(word), fences.blocks(&(word..=word)));
            }
        }
    }

    #[test]
    fn a_damaged_misplaced_or_foreign_block_is_refused() {
        let (run, _) = written((0..400).map(|n| [n; 3]));
        let first_of = |run: &Run<3>| run.read(0..1, ReadMode::Now).wait().map_err(|it| it.kind());
        assert!(first_of(&run).is_ok());
        let foreign = Run::new(BlockFile { seed: 77, ..run.file.clone() }, 2, 400);
        assert_eq!(first_of(&foreign), Err(ErrorKind::Corruption));
        let file = &run.file.file;
        let mut flipped = file.read_now(2 * BLOCK_BYTES, 4096).unwrap();
        flipped[100] ^= 1;
        for bytes in [flipped, file.read_now(3 * BLOCK_BYTES, 4096).unwrap()] {
            file.write_from(2 * BLOCK_BYTES, &bytes).unwrap();
            assert_eq!(first_of(&run), Err(ErrorKind::Corruption));
        }
    }
}
