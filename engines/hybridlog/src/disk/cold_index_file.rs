//! [`ColdIndexFile`]: the file of the cold index, which describes all pages before one page.
//!
//! ```text
//! cold-<number in hex> = keys | dead records | fences of both | words of the filter
//! key         = position(32) fingerprint(32) | fingerprint(16) physical(48)
//!               | fingerprint(15) address(48) tombstone(1)
//! dead record = address | address of the key's next record
//! ```
//! Each part is a [`Run`]. The checkpoint's facts have the numbers of items. The file never
//! changes: a merge writes another one.

use std::ops::{Range, RangeInclusive};

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_storage::atomic_file::{create_anew, join};
use ferrokit_storage::{Fs, OpenMode};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::checkpoint_file::number_behind;
use super::key_filter::{KeyFilter, PROBES_MAX};
use super::runs::{BLOCK_BYTES, BUFFERED_BLOCKS_MAX, BlockFile, Fences, ReadMode, Run, RunWriter};
use crate::address::LogicalAddress;
use crate::key_list::ListedKey;

const PREFIX: &str = "cold-";
/// The bytes of an [`IndexedKey`] in the file.
pub(crate) const KEY_BYTES: u64 = 24;
/// The bits of a key's last word that tell its record.
const RECORD_BITS: u32 = LogicalAddress::BITS + 1;

pub(crate) fn file_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// Returns the cold index that a file name belongs to.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    number_behind(PREFIX, name)
}

/// What a checkpoint stores about its cold index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ColdIndexFacts {
    /// The number of its file.
    pub(crate) number: u64,
    /// It describes the pages before this one.
    pub(crate) end_page: u64,
    /// The hot index leads to the records from this page on. It is at most `end_page`.
    pub(crate) hot_begin_page: u64,
    /// Before this page, the chains of an unshared bucket may have keys of other tags.
    pub(crate) unshared_page: u64,
    pub(crate) keys: u64,
    pub(crate) dead_records: u64,
    pub(crate) filter_words: u64,
    pub(crate) filter_probes: u64,
}

impl ColdIndexFacts {
    /// The fields in the order in which a checkpoint has them.
    pub(super) fn fields(&mut self) -> [&mut u64; 8] {
        [
            &mut self.number,
            &mut self.end_page,
            &mut self.hot_begin_page,
            &mut self.unshared_page,
            &mut self.keys,
            &mut self.dead_records,
            &mut self.filter_words,
            &mut self.filter_probes,
        ]
    }

    fn seed(&self, engine: u64) -> u64 {
        xxh3_64_with_seed([self.number, self.end_page].map(u64::to_le_bytes).as_flattened(), engine)
    }
}

/// A key and one of its records. 95 bits of two hashes stand for the key, so no two keys are taken
/// for one in practice. The order is that of a sweep by buckets, and then that of the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexedKey(pub(crate) [u64; 3]);

impl IndexedKey {
    pub(crate) fn new(key: ListedKey, physical: u64) -> Self {
        let [hash, fingerprint] = key.0;
        Self([
            hash >> 32 << 32 | fingerprint >> 32,
            fingerprint >> 16 << LogicalAddress::BITS | physical,
            fingerprint << RECORD_BITS,
        ])
    }

    /// Adds the record to a key that has none.
    pub(crate) fn with_record(mut self, address: LogicalAddress, is_tombstone: bool) -> Self {
        self.0[2] |= address.get() << 1 | u64::from(is_tombstone);
        self
    }

    pub(crate) fn is_same_key(self, other: Self) -> bool {
        self.0[..2] == other.0[..2] && (self.0[2] ^ other.0[2]) >> RECORD_BITS == 0
    }

    pub(crate) fn position(self) -> u32 {
        (self.0[0] >> 32) as u32
    }

    pub(crate) fn physical(self) -> u64 {
        self.0[1] & LogicalAddress::MASK
    }

    pub(crate) fn address(self) -> LogicalAddress {
        LogicalAddress::from_low_bits(self.0[2] >> 1)
    }

    /// Only a key on its way into the file can be one.
    pub(crate) fn is_tombstone(self) -> bool {
        self.0[2] & 1 == 1
    }
}

/// An open file of the cold index. Its fences and its filter are in memory.
pub(crate) struct ColdIndexFile {
    pub(crate) facts: ColdIndexFacts,
    pub(crate) keys: Run<3>,
    pub(crate) dead_records: Run<2>,
    key_fences: Fences,
    dead_fences: Fences,
    pub(crate) filter: KeyFilter,
}

impl ColdIndexFile {
    /// Creates an empty file for the index with these facts.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn create(
        fs: &dyn Fs,
        directory: &str,
        facts: &ColdIndexFacts,
        engine: u64,
    ) -> Result<BlockFile> {
        let file = create_anew(fs, &join(directory, &file_name(facts.number)))?;
        file.expect_random_reads();
        Ok(BlockFile { file, seed: facts.seed(engine) })
    }

    /// Adds the fences and the filter to a file that has its keys and dead records. The file is not synced.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn finish(
        file: BlockFile,
        facts: ColdIndexFacts,
        (keys, key_fences): (Run<3>, Fences),
        (dead_records, dead_fences): (Run<2>, Fences),
        filter: KeyFilter,
    ) -> Result<Self> {
        let mut writer = RunWriter::new(file.clone(), dead_records.end_block());
        key_fences.0.iter().chain(&dead_fences.0).try_for_each(|fence| writer.push([*fence]))?;
        let (fences, _) = writer.finish()?;
        let mut writer = RunWriter::new(file, fences.end_block());
        filter.words.iter().try_for_each(|word| writer.push([*word]))?;
        writer.finish()?;
        let facts = ColdIndexFacts {
            keys: keys.items(),
            dead_records: dead_records.items(),
            filter_words: filter.words.len() as u64,
            filter_probes: filter.probes,
            ..facts
        };
        Ok(Self { facts, keys, dead_records, key_fences, dead_fences, filter })
    }

    /// Opens a file, and reads its fences, and its filter unless that is too large. Blocks.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn open(
        fs: &dyn Fs,
        directory: &str,
        facts: ColdIndexFacts,
        engine: u64,
        filter_bytes_max: u64,
    ) -> Result<Self> {
        let path = join(directory, &file_name(facts.number));
        let corrupt = |what| Error::corruption("hybridlog.open", what, &path, 0);
        let file = fs.open(&path, OpenMode::Read).map_err(|error| match error.kind() {
            ErrorKind::NotFound => corrupt("the cold index is missing"),
            _ => error,
        })?;
        file.expect_random_reads();
        let file_blocks = file.len()? / BLOCK_BYTES;
        let file = BlockFile { file, seed: facts.seed(engine) };
        let keys = Run::new(file.clone(), 0, facts.keys);
        let dead_records = Run::new(file.clone(), keys.end_block(), facts.dead_records);
        let fences = Run::new(file.clone(), dead_records.end_block(), dead_records.end_block());
        let filter = Run::new(file, fences.end_block(), facts.filter_words);
        if filter.end_block() != file_blocks || facts.filter_probes > PROBES_MAX {
            return Err(corrupt("the cold index does not match its checkpoint"));
        }
        let mut key_fences = Fences(words_of(&fences)?);
        let dead_fences = Fences(key_fences.0.split_off(keys.blocks() as usize));
        let filter = match facts.filter_words * 8 <= filter_bytes_max {
            true => KeyFilter { words: words_of(&filter)?, probes: facts.filter_probes },
            false => KeyFilter::default(),
        };
        Ok(Self { facts, keys, dead_records, key_fences, dead_fences, filter })
    }

    /// Checks every block. Blocks.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn verify(&self) -> Result<()> {
        let mut keys = self.keys.reader(BUFFERED_BLOCKS_MAX);
        while keys.next()?.is_some() {}
        let mut dead_records = self.dead_records.reader(BUFFERED_BLOCKS_MAX);
        while dead_records.next()?.is_some() {}
        Ok(())
    }

    /// The size of the file, without its fences and its filter.
    pub(crate) fn bytes(&self) -> u64 {
        self.dead_records.end_block() * BLOCK_BYTES
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.dead_records.end_block() * 8 + self.filter.bytes()
    }

    /// Returns the address of a key's newest record, with one read at most.
    pub(crate) fn find(
        &self,
        key: IndexedKey,
        how: ReadMode,
    ) -> Op<'static, Option<LogicalAddress>> {
        if !self.filter.may_have(key) {
            return Op::ok(None);
        }
        let blocks = self.key_fences.blocks_of_hash(key.0[0]);
        self.keys.first_from(key.0, blocks, how).map(move |next| {
            next.map(IndexedKey).filter(|it| it.is_same_key(key)).map(IndexedKey::address)
        })
    }

    /// Returns the keys of all keyspaces whose positions lie in a range.
    pub(crate) fn keys_at(&self, positions: RangeInclusive<u32>) -> Op<'static, Vec<IndexedKey>> {
        let first = u64::from(*positions.start()) << 32;
        let last = u64::from(*positions.end()) << 32 | u64::from(u32::MAX);
        self.keys.read(self.key_fences.blocks(&(first..=last)), ReadMode::Await).map(move |items| {
            let keys = items.into_iter().map(IndexedKey);
            keys.filter(|key| positions.contains(&key.position())).collect()
        })
    }

    /// Returns the dead records among `addresses`, and maybe others, each with its successor.
    pub(crate) fn dead_among(
        &self,
        addresses: &Range<LogicalAddress>,
    ) -> Op<'static, Vec<[u64; 2]>> {
        let words = addresses.start.get()..=addresses.end.get();
        self.dead_records.read(self.dead_fences.blocks(&words), ReadMode::Await)
    }
}

fn words_of(run: &Run<1>) -> Result<Vec<u64>> {
    let mut words = Vec::with_capacity(run.items() as usize);
    let mut reader = run.reader(BUFFERED_BLOCKS_MAX);
    while let Some([word]) = reader.next()? {
        words.push(word);
    }
    Ok(words)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_fields_apart() {
        let last = LogicalAddress::from_low_bits(LogicalAddress::MASK);
        for (word, physical, address) in
            [(0, LogicalAddress::MASK, last), (u64::MAX, 0, LogicalAddress::NULL)]
        {
            let bare = IndexedKey::new(ListedKey([word; 2]), physical);
            let key = bare.with_record(address, word == 0);
            let fields = (key.position(), key.physical(), key.address(), key.is_tombstone());
            assert_eq!(fields, (word as u32, physical, address, word == 0));
            assert!(key.is_same_key(bare));
        }
    }

    #[test]
    fn all_bits_of_the_fingerprint_but_one_tell_keys_apart() {
        let key = |fingerprint| IndexedKey::new(ListedKey([5 << 32, fingerprint]), 1);
        assert_eq!((0..64).filter(|bit| !key(1 << bit).is_same_key(key(0))).count(), 63);
    }
}
