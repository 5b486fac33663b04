//! Bytes that are written once, to memory or to a file, and then only read.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use tantivy::directory::OwnedBytes;

use super::{CHUNK_BYTES, Folder, SegmentFile, mapping};

pub(crate) enum Spool {
    Memory(Vec<u8>),
    File(SegmentFile, BufWriter<File>),
}

impl Spool {
    /// A file in the folder, or memory if there is none.
    pub(crate) fn new(folder: Option<&Folder>) -> io::Result<Self> {
        let Some(folder) = folder else { return Ok(Self::default()) };
        let (handle, file) = folder.create()?;
        Ok(Self::File(handle, BufWriter::with_capacity(CHUNK_BYTES, file)))
    }

    pub(crate) fn finish(self) -> io::Result<(OwnedBytes, Option<SegmentFile>)> {
        match self {
            Self::Memory(mut bytes) => {
                bytes.shrink_to_fit();
                Ok((OwnedBytes::new(bytes), None))
            }
            Self::File(handle, writer) => Ok((mapping::map(&writer.into_inner()?)?, Some(handle))),
        }
    }
}

impl Default for Spool {
    fn default() -> Self {
        Self::Memory(Vec::new())
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Memory(memory) => memory.write(bytes),
            Self::File(_, writer) => writer.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Memory(_) => Ok(()),
            Self::File(_, writer) => writer.flush(),
        }
    }
}
