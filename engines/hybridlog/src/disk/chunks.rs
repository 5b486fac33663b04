//! Files that are written once from beginning to end, in chunks with a checksum each.
//!
//! ```text
//! file  = magic(8) format(4) checksum(4) chunk*
//! chunk = len(4) checksum(8) bytes         words of 8 bytes only; seed of the checksum: its offset
//! ```

use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::Fields;
use ferrokit_storage::atomic_file::create_anew;
use ferrokit_storage::{File, Fs, OpenMode};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The format version of these files and of the pages they describe. Version 3 has only wide
/// records. Up to version 4, no index bucket is shared. From version 6 on, a long value's last
/// piece may be filled up, and the journal may have edits. Version 7 adds key lists.
pub(super) const FORMAT: u32 = 8;
/// The format of the files that name keyspaces of partitions.
pub(crate) const FORMAT_WITH_PARTITIONS: u32 = 9;
/// The format of the facts that name a cold index.
pub(crate) const FORMAT_WITH_COLD_INDEX: u32 = 10;
/// The format of the facts with an expiry index, compressed pages or a measure of the garbage.
/// It is the newest.
pub(crate) const FORMAT_WITH_ZONES: u32 = 11;
const OLDEST_FORMAT: u32 = 3;
const HEADER_BYTES: usize = 16;
const CHUNK_HEADER_BYTES: usize = 12;
/// Bytes of a full chunk.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
const READ_AHEAD_BYTES: u64 = 4 << 20;

/// Returns the checksum of magic and format.
fn header_checksum(header: &[u8]) -> [u8; 4] {
    (xxh3_64_with_seed(header, 0) as u32).to_le_bytes()
}

/// Writes a file of chunks. Blocks.
pub(crate) struct Writer {
    file: Arc<dyn File>,
    offset: u64,
    chunk: Vec<u8>,
}

impl Writer {
    /// Creates the file at `path`, replacing any leftover file.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn create(fs: &dyn Fs, path: &str, magic: &[u8; 8]) -> Result<Self> {
        Self::create_in(FORMAT, fs, path, magic)
    }

    /// As [`create`](Self::create), in another format.
    pub(crate) fn create_in(format: u32, fs: &dyn Fs, path: &str, magic: &[u8; 8]) -> Result<Self> {
        let file = create_anew(fs, path)?;
        let mut header = magic.to_vec();
        header.extend_from_slice(&format.to_le_bytes());
        header.extend_from_slice(&header_checksum(&header));
        file.write_at(0, header).wait()?;
        Ok(Self { file, offset: HEADER_BYTES as u64, chunk: Vec::new() })
    }

    #[inline]
    fn push(&mut self, word: [u8; 8]) -> Result<()> {
        self.chunk.extend_from_slice(&word);
        if self.chunk.len() == CHUNK_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let chunk = &self.chunk;
        let mut out = Vec::with_capacity(CHUNK_HEADER_BYTES + chunk.len());
        out.extend_from_slice(&(chunk.len() as u32).to_le_bytes());
        out.extend_from_slice(&xxh3_64_with_seed(chunk, self.offset).to_le_bytes());
        out.extend_from_slice(chunk);
        self.chunk.clear();
        let len = out.len() as u64;
        self.file.write_at(self.offset, out).wait()?;
        self.file.begin_writeback(self.offset, len);
        self.offset += len;
        Ok(())
    }

    /// Adds words in the byte order of the machine.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn words(&mut self, words: impl Iterator<Item = u64>) -> Result<()> {
        for word in words {
            self.push(word.to_ne_bytes())?;
        }
        Ok(())
    }

    /// Adds a number.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn number(&mut self, number: u64) -> Result<()> {
        self.push(number.to_le_bytes())
    }

    /// Adds length-prefixed bytes, padded to a whole word.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    #[cfg(test)]
    pub(crate) fn blob(&mut self, bytes: &[u8]) -> Result<()> {
        self.number(bytes.len() as u64)?;
        let padded = [bytes, &[0; 7]].concat();
        padded.as_chunks().0.iter().try_for_each(|word| self.push(*word))
    }

    /// Writes the last chunk. Returns the file, which is not synced yet, and its length.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub(crate) fn finish(mut self) -> Result<(Arc<dyn File>, u64)> {
        if !self.chunk.is_empty() {
            self.flush()?;
        }
        Ok((self.file, self.offset))
    }
}

/// Reads a file of chunks. Blocks.
pub(crate) struct Reader {
    file: Arc<dyn File>,
    path: String,
    format: u32,
    offset: u64,
    chunk: Vec<u8>,
    at: usize,
}

impl Reader {
    /// Opens the file at `path`.
    ///
    /// # Errors
    /// `Corruption` if it is missing or another kind of file, `VersionTooNew`, `Unsupported` for
    /// one of an older format, `Io`.
    pub(crate) fn open(fs: &dyn Fs, path: &str, magic: &[u8; 8]) -> Result<Self> {
        let corrupt = |what| Error::corruption("hybridlog.open", what, path, 0);
        let file = fs.open(path, OpenMode::Read).map_err(|error| match error.kind() {
            ErrorKind::NotFound => corrupt("a file of the checkpoint is missing"),
            _ => error,
        })?;
        if file.len()? < HEADER_BYTES as u64 {
            return Err(corrupt("a file without its header"));
        }
        let header = file.read_at(0, HEADER_BYTES).wait()?;
        if header.get(..8) != Some(magic) {
            return Err(corrupt("not a file of that kind"));
        }
        let checksum = header.get(12..).unwrap_or_default();
        let is_sound = checksum == header_checksum(&header[..12]);
        let format = Fields(&header[8..]).u32().unwrap_or(0);
        match format {
            // Format 1 had no header checksum.
            1 if checksum == [0; 4] => {
                let message = "the checkpoint has a format that no released version wrote";
                return Err(Error::unsupported("hybridlog.open", message).with_file(path));
            }
            _ if !is_sound => return Err(corrupt("a header does not match its checksum")),
            OLDEST_FORMAT..=FORMAT_WITH_ZONES => {}
            newer if newer > FORMAT_WITH_ZONES => {
                return Err(Error::new(
                    ErrorKind::VersionTooNew,
                    "hybridlog.open",
                    "the checkpoint was written by a newer version",
                ));
            }
            _ => return Err(corrupt("a file of an unknown format")),
        }
        let path = path.to_owned();
        let offset = HEADER_BYTES as u64;
        Ok(Self { file, path, format, offset, chunk: Vec::new(), at: 0 })
    }

    /// Returns the format of the file.
    pub(crate) fn format(&self) -> u32 {
        self.format
    }

    /// Returns the length of the file.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn file_bytes(&self) -> Result<u64> {
        self.file.len()
    }

    /// Returns a `Corruption` error at the current offset.
    pub(crate) fn corruption(&self, what: &'static str) -> Error {
        Error::corruption("hybridlog.open", what, &self.path, self.offset)
    }

    #[cold]
    fn next_chunk(&mut self) -> Result<()> {
        let left = self.file.len()?.saturating_sub(self.offset);
        if left < CHUNK_HEADER_BYTES as u64 {
            return Err(self.corruption("the file ends too early"));
        }
        let header = self.file.read_at(self.offset, CHUNK_HEADER_BYTES).wait()?;
        let mut header = Fields(&header);
        let len = header.u32().unwrap_or(0) as usize;
        let is_whole = (1..=CHUNK_BYTES).contains(&len) && len.is_multiple_of(8);
        if !is_whole || (len + CHUNK_HEADER_BYTES) as u64 > left {
            return Err(self.corruption("a chunk of a wrong length"));
        }
        let at = self.offset + CHUNK_HEADER_BYTES as u64;
        self.file.begin_read(at + len as u64, READ_AHEAD_BYTES);
        let chunk = self.file.read_now(at, len)?;
        if chunk.len() != len || Some(xxh3_64_with_seed(&chunk, self.offset)) != header.u64() {
            return Err(self.corruption("a chunk does not match its checksum"));
        }
        self.chunk = chunk;
        self.offset = at + len as u64;
        self.at = 0;
        Ok(())
    }

    #[inline(always)]
    fn bytes(&mut self) -> Result<[u8; 8]> {
        if self.at == self.chunk.len() {
            self.next_chunk()?;
        }
        let word = self.chunk[self.at..].first_chunk().expect("a chunk has whole words");
        self.at += word.len();
        Ok(*word)
    }

    /// Returns the next number.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn number(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.bytes()?))
    }

    /// Returns the next word in the byte order of the machine.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    #[inline]
    pub(crate) fn word(&mut self) -> Result<u64> {
        Ok(u64::from_ne_bytes(self.bytes()?))
    }

    /// Reads length-prefixed bytes into `out`. Returns `false` if the length is the end marker,
    /// `u64::MAX`.
    ///
    /// # Errors
    /// `Corruption`, also if the length exceeds `most`; `Io`.
    pub(crate) fn blob(&mut self, most: usize, out: &mut Vec<u8>) -> Result<bool> {
        out.clear();
        let number = self.number()?;
        if number == u64::MAX {
            return Ok(false);
        }
        let len = usize::try_from(number).ok().filter(|len| *len <= most);
        let Some(len) = len else { return Err(self.corruption("a record out of range")) };
        while out.len() < len {
            out.extend_from_slice(&self.bytes()?);
        }
        out.truncate(len);
        Ok(true)
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    const MAGIC: &[u8; 8] = b"a magic!";

    #[test]
    fn chunks_round_trip_and_damage_is_detected() {
        let fs = SimMachine::new(1).host().fs;
        let words = 300_000_u64;
        let mut writer = Writer::create(&*fs, "f", MAGIC).unwrap();
        writer.blob(b"twelve chars").unwrap();
        writer.words(0..words).unwrap();
        writer.number(7).unwrap();
        writer.finish().unwrap();
        let read = || -> Result<()> {
            let mut reader = Reader::open(&*fs, "f", MAGIC)?;
            let mut blob = Vec::new();
            assert!(reader.blob(12, &mut blob)?);
            assert_eq!(blob, b"twelve chars");
            for word in 0..words {
                assert_eq!(reader.word()?, word);
            }
            assert_eq!(reader.number()?, 7);
            assert!(reader.number().is_err(), "there is no more");
            Ok(())
        };
        read().unwrap();
        assert!(Reader::open(&*fs, "f", b"another!").is_err());
        let refused = |header: Vec<u8>| {
            fs.open("g", OpenMode::OpenOrCreate).unwrap().write_at(0, header).wait().unwrap();
            Reader::open(&*fs, "g", MAGIC).err().unwrap().kind()
        };
        let mut newer = [&MAGIC[..], &(FORMAT_WITH_ZONES + 1).to_le_bytes()].concat();
        assert_eq!(refused([&newer[..], &[1; 4]].concat()), ErrorKind::Corruption);
        newer.extend_from_slice(&header_checksum(&newer));
        assert_eq!(refused(newer), ErrorKind::VersionTooNew);
        let older = [&MAGIC[..], &1_u32.to_le_bytes(), &[0; 4]].concat();
        assert_eq!(refused(older), ErrorKind::Unsupported);
        let mut blob = Vec::new();
        assert!(Reader::open(&*fs, "f", MAGIC).unwrap().blob(11, &mut blob).is_err());
        let file = fs.open("f", OpenMode::ReadWrite).unwrap();
        let len = file.len().unwrap();
        for offset in [0, 9, 20, 1 << 20, len - 1] {
            let old = file.read_at(offset, 1).wait().unwrap();
            file.write_at(offset, vec![old[0] ^ 1]).wait().unwrap();
            assert!(read().is_err(), "at {offset}");
            file.write_at(offset, old).wait().unwrap();
        }
    }
}
