//! [`ShadowFileProvider`]: shadow regions that crash and fail with a simulated machine.
//!
//! The persisted image of a region is a file of frames. A fence first writes a frame with a random
//! choice of the unfenced lines, as evictions would, then one with the flushed lines, and syncs. So
//! each I/O of the machine is a crash point of the region.
//!
//! ```text
//! frame = count(4) (line number(8) line(64))* crc32c(4)
//! ```
//! The checksum stands in for the error correction of real modules.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, Result, block_on};
use ferrokit_primitives::lock;

use super::shadow::{LINE_WORDS, Line};
use super::{CACHE_LINE_BYTES, Pmem, PmemKind, PmemProvider, ShadowPmem, StoreObserver, Survival};
use crate::atomic_file::{join, read_file, replace_file};
use crate::fs::{File, Fs, OpenMode};

const ENTRY_BYTES: usize = 8 + CACHE_LINE_BYTES as usize;

/// Provides [shadow](ShadowPmem) regions whose persisted images are files in a directory.
pub struct ShadowFileProvider {
    fs: Arc<dyn Fs>,
    directory: String,
}

impl ShadowFileProvider {
    /// Creates a provider of regions in `directory`, which must exist when one is opened.
    pub fn new(fs: Arc<dyn Fs>, directory: &str) -> Self {
        Self { fs, directory: directory.to_owned() }
    }

    /// Returns the persisted image of a region. Its file also has the earlier versions of each line.
    ///
    /// # Errors
    /// `Io`, `Corruption`.
    pub fn persisted_bytes(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for (number, line) in self.read_lines(&join(&self.directory, name))? {
            bytes.resize((number * CACHE_LINE_BYTES) as usize, 0);
            bytes.extend_from_slice(line.map(u64::to_le_bytes).as_flattened());
        }
        Ok(bytes)
    }

    fn read_lines(&self, path: &str) -> Result<BTreeMap<u64, Line>> {
        if !self.fs.exists(path)? {
            return Ok(BTreeMap::new());
        }
        let read = || block_on(read_file(&*self.fs, path, usize::MAX));
        let bytes = read()?;
        // A faulty read must not pass for a torn frame.
        if bytes != read()? {
            return Err(Error::corruption("pmem.shadow", "two reads differ", path, 0));
        }
        let mut rest = &bytes[..];
        Ok(std::iter::from_fn(|| take_frame(&mut rest)).flatten().collect())
    }
}

impl PmemProvider for ShadowFileProvider {
    fn open(&self, name: &str, bytes: u64) -> Result<Arc<dyn Pmem>> {
        let path = join(&self.directory, name);
        let lines = self.read_lines(&path)?;
        let used_bytes = lines.last_key_value().map_or(0, |(it, _)| (it + 1) * CACHE_LINE_BYTES);
        let shadow = ShadowPmem::from_lines(bytes.max(used_bytes), &lines)?;
        // What was read may not be on the device, and a torn frame may follow it.
        let image = frame(&lines.into_iter().collect::<Vec<_>>());
        let end = Mutex::new(Ok(image.len() as u64));
        block_on(replace_file(&*self.fs, &self.directory, name, image))?;
        let file = self.fs.open(&path, OpenMode::ReadWrite)?;
        Ok(Arc::new(ShadowFile { shadow, file, end }))
    }
}

struct ShadowFile {
    shadow: ShadowPmem,
    file: Arc<dyn File>,
    /// The end of the frames, or the failure of a fence.
    end: Mutex<Result<u64>>,
}

impl ShadowFile {
    /// Returns the new end.
    fn persist_flushed(&self, mut end: u64) -> Result<u64> {
        let evicted = self.shadow.surviving_lines(Survival::Seeded(end));
        for lines in [evicted, self.shadow.flushed_lines()] {
            let frame = frame(&lines);
            self.file.write_from(end, &frame)?;
            end += frame.len() as u64;
        }
        self.file.sync_data_now()?;
        self.shadow.fence()?;
        Ok(end)
    }
}

impl Pmem for ShadowFile {
    fn kind(&self) -> PmemKind {
        PmemKind::Shadow
    }

    fn words(&self) -> &[AtomicU64] {
        self.shadow.words()
    }

    fn observer(&self) -> Option<&dyn StoreObserver> {
        self.shadow.observer()
    }

    fn grow(&self, bytes: u64) -> Result<()> {
        self.shadow.grow(bytes)
    }

    fn flush(&self, offset: u64, len: u64) {
        self.shadow.flush(offset, len);
    }

    fn fence(&self) -> Result<()> {
        let mut end = lock(&self.end);
        *end = self.persist_flushed(end.clone().map_err(Error::into_poison)?);
        end.clone().map(drop)
    }

    fn stream(&self, first_word: usize, values: &[u64]) {
        self.shadow.stream(first_word, values);
    }
}

fn frame(lines: &[(u64, Line)]) -> Vec<u8> {
    let mut frame = (lines.len() as u32).to_le_bytes().to_vec();
    for (number, line) in lines {
        frame.extend_from_slice(&number.to_le_bytes());
        frame.extend_from_slice(line.map(u64::to_le_bytes).as_flattened());
    }
    frame.extend_from_slice(&crc32c::crc32c(&frame).to_le_bytes());
    frame
}

/// Returns the lines of the next frame. `None` if there is no intact one.
fn take_frame(bytes: &mut &[u8]) -> Option<Vec<(u64, Line)>> {
    let count = u32::from_le_bytes(*bytes.first_chunk()?) as usize;
    let frame = bytes.split_off(..4 + count * ENTRY_BYTES)?;
    if bytes.split_off(..4)? != crc32c::crc32c(frame).to_le_bytes() {
        return None;
    }
    let (words, _) = frame[4..].as_chunks::<8>();
    let entry = |words: &[[u8; 8]]| {
        let line = std::array::from_fn(|index| u64::from_le_bytes(words[1 + index]));
        (u64::from_le_bytes(words[0]), line)
    };
    Some(words.chunks(1 + LINE_WORDS).map(entry).collect())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::pmem::PmemRegion;
    use crate::sim::{CrashMode, SimMachine};

    fn open(machine: &SimMachine) -> PmemRegion {
        let fs = machine.host().fs;
        fs.create_dir_all("d").unwrap();
        PmemRegion::new(ShadowFileProvider::new(fs, "d").open("region", 1 << 20).unwrap())
    }

    #[test]
    fn a_power_cut_keeps_fenced_lines_and_some_of_the_others() {
        let mut unflushed_words = BTreeSet::new();
        for fences in 1..8 {
            let machine = SimMachine::new(1);
            let region = open(&machine);
            (0..fences).for_each(|value| region.store_persist(0, value).unwrap());
            region.store(4096, 9);
            region.store_persist(0, 100).unwrap();
            let region = open(&machine.crash(CrashMode::DropUnsynced));
            assert_eq!(region.load(0), 100);
            unflushed_words.insert(region.load(4096));
        }
        assert_eq!(unflushed_words, BTreeSet::from([0, 9]));
    }
}
