//! Files of frames, which end with a checksum and replace their predecessors atomically.
//!
//! ```text
//! file  = (frame | raw bytes)* | XXH3 of all that (8)
//! frame = length (8) | bytes
//! ```

#![expect(clippy::disallowed_methods, reason = "these files are only a cache, outside the engine")]

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, Take, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3Default;

const CHECKSUM_BYTES: u64 = 8;
const BUFFER_BYTES: usize = 64 << 10;

/// A file that is being written. Dropping it removes the file.
pub(super) struct Output {
    file: BufWriter<File>,
    hasher: Xxh3Default,
    path: PathBuf,
}

impl Output {
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file =
            BufWriter::with_capacity(BUFFER_BYTES, File::create(path.with_extension("new"))?);
        Ok(Self { file, hasher: Xxh3Default::new(), path })
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.file.write_all(bytes)
    }

    pub(super) fn frame(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.raw(&(bytes.len() as u64).to_le_bytes())?;
        self.raw(bytes)
    }

    /// Makes the file durable under its name, and returns its checksum.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        let checksum = self.hasher.digest();
        self.file.write_all(&checksum.to_le_bytes())?;
        self.file.flush()?;
        self.file.get_ref().sync_all()?;
        fs::rename(self.path.with_extension("new"), &self.path)?;
        self.path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())?;
        Ok(checksum)
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        // After `finish` there is no such file.
        _ = fs::remove_file(self.path.with_extension("new"));
    }
}

/// A file whose checksum is right.
pub(super) struct Input {
    pub(super) raw: Take<BufReader<File>>,
    pub(super) checksum: u64,
}

impl Input {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let len = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
        let mut file = BufReader::with_capacity(BUFFER_BYTES, file);
        let mut hashing = Hashing(Xxh3Default::new());
        io::copy(&mut file.by_ref().take(len), &mut hashing)?;
        let checksum = read_word(&mut file)?;
        if checksum != hashing.0.digest() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.rewind()?;
        Ok(Self { raw: file.take(len), checksum })
    }

    pub(super) fn frame(&mut self) -> io::Result<Vec<u8>> {
        let len = read_word(&mut self.raw)?;
        let mut bytes = Vec::new();
        self.raw.by_ref().take(len).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == len { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn read_word(reader: &mut impl Read) -> io::Result<u64> {
    let mut word = [0; 8];
    reader.read_exact(&mut word)?;
    Ok(u64::from_le_bytes(word))
}

struct Hashing(Xxh3Default);

impl Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
