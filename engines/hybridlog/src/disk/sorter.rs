//! [`Sorter`]: sorts more items than fit in memory, by sorted runs and one merge of them all.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::Fs;
use ferrokit_storage::atomic_file::{create_anew, join};

use super::runs::{BLOCK_BYTES, BUFFERED_BLOCKS_MAX, BlockFile, Run, RunReader, RunWriter};

/// The file of the runs. It is removed as soon as it is open, so only a crash can leave it.
pub(crate) const NAME: &str = "SORTING";

/// Takes items in any order. Blocks.
pub(crate) struct Sorter<const N: usize> {
    fs: Arc<dyn Fs>,
    path: String,
    memory_bytes: u64,
    unsorted: Vec<[u64; N]>,
    file: Option<BlockFile>,
    runs: Vec<Run<N>>,
}

impl<const N: usize> Sorter<N> {
    pub(crate) fn new(fs: &Arc<dyn Fs>, directory: &str, memory_bytes: u64) -> Self {
        Self {
            fs: Arc::clone(fs),
            path: join(directory, NAME),
            memory_bytes,
            unsorted: Vec::with_capacity((memory_bytes as usize / 8 / N).max(1)),
            file: None,
            runs: Vec::new(),
        }
    }

    /// # Errors
    /// `Io`, `OutOfSpace`.
    #[inline]
    pub(crate) fn push(&mut self, item: [u64; N]) -> Result<()> {
        if self.unsorted.len() == self.unsorted.capacity() {
            self.write_run()?;
        }
        self.unsorted.push(item);
        Ok(())
    }

    /// The number of items so far.
    pub(crate) fn items(&self) -> u64 {
        self.runs.iter().map(Run::items).sum::<u64>() + self.unsorted.len() as u64
    }

    fn write_run(&mut self) -> Result<()> {
        let file = self.file.take().map_or_else(|| self.create_file(), Ok)?;
        let first_block = self.runs.last().map_or(0, Run::end_block);
        let mut writer = RunWriter::new(self.file.insert(file).clone(), first_block);
        self.unsorted.sort_unstable();
        self.unsorted.drain(..).try_for_each(|item| writer.push(item))?;
        let (run, _) = writer.finish()?;
        self.runs.push(run);
        Ok(())
    }

    fn create_file(&self) -> Result<BlockFile> {
        let file = create_anew(&*self.fs, &self.path)?;
        self.fs.remove_file(&self.path)?;
        Ok(BlockFile { file, seed: 0 })
    }

    /// Returns all items in their order, together with those of a run that is sorted already.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `OutOfSpace`.
    pub(crate) fn finish(mut self, sorted: Option<&Run<N>>) -> Result<SortedItems<N>> {
        if !self.unsorted.is_empty() {
            self.write_run()?;
        }
        let blocks = self.memory_bytes / BLOCK_BYTES / (self.runs.len() as u64).max(1);
        let runs = self.runs.iter().map(|run| run.reader(blocks.clamp(1, BUFFERED_BLOCKS_MAX)));
        let sorted = sorted.map(|run| run.reader(BUFFERED_BLOCKS_MAX));
        let mut readers: Vec<_> = runs.chain(sorted).collect();
        drop(self);
        let mut heads = BinaryHeap::new();
        for (number, reader) in readers.iter_mut().enumerate() {
            heads.extend(reader.next()?.map(|item| Reverse((item, number))));
        }
        Ok(SortedItems { readers, heads })
    }
}

/// The result of a [`Sorter`]. Blocks.
pub(crate) struct SortedItems<const N: usize> {
    readers: Vec<RunReader<N>>,
    /// The next item of each reader that has one, with the reader's number.
    heads: BinaryHeap<Reverse<([u64; N], usize)>>,
}

impl<const N: usize> SortedItems<N> {
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn next(&mut self) -> Result<Option<[u64; N]>> {
        let Some(mut head) = self.heads.peek_mut() else { return Ok(None) };
        let Reverse((item, number)) = *head;
        match self.readers[number].next()? {
            Some(next) => *head = Reverse((next, number)),
            None => drop(PeekMut::pop(head)),
        }
        Ok(Some(item))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    proptest::proptest! {
        #[test]
        fn items_come_back_sorted_and_leave_no_file(
            mut items: Vec<[u64; 2]>,
            mut sorted: Vec<[u64; 2]>,
            memory_bytes in 0_u64..400,
        ) {
            let fs = SimMachine::new(1).host().fs;
            let file = BlockFile { file: create_anew(&*fs, "older").unwrap(), seed: 1 };
            let mut writer = RunWriter::new(file, 0);
            sorted.sort_unstable();
            sorted.iter().for_each(|item| writer.push(*item).unwrap());
            let mut sorter = Sorter::new(&fs, "", memory_bytes);
            items.iter().for_each(|item| sorter.push(*item).unwrap());
            let mut all = sorter.finish(Some(&writer.finish().unwrap().0)).unwrap();
            items.append(&mut sorted);
            items.sort_unstable();
            assert_eq!(Vec::from_iter(std::iter::from_fn(|| all.next().unwrap())), items);
            assert!(!fs.exists(NAME).unwrap());
        }
    }
}
