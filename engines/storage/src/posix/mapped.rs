//! [`Mapped`]: read-only memory over a range of a file.
//!
//! Unsafe code: mapping a file, whose bytes must not change while they are lent.
//!
//! A file must not be truncated while it is mapped: touching a page beyond the new end raises
//! SIGBUS. Backends and engines never shorten a file that may be mapped (tables and flushed
//! segments are immutable until they are removed, and a removed file lives on under its mapping);
//! other processes are kept out by the directory lock. A device error under a mapping raises SIGBUS
//! as well; a caller that must survive that reads with [`File::read_at`](crate::File::read_at).

#![allow(unsafe_code)]

use std::ops::Deref;

use ferrokit_engine::{Error, Result};
use memmap2::{Advice, Mmap, MmapOptions};

use super::Descriptor;
use crate::fs::Mapping;

/// A mapping. It keeps the file's bytes alive by itself; the descriptor may be closed.
pub(crate) struct Mapped(Mmap);

impl Mapped {
    /// Maps a range that lies within the file.
    pub(crate) fn new(descriptor: &Descriptor, offset: u64, len: usize) -> Result<Self> {
        let file_bytes = descriptor.len()?;
        let end = offset.checked_add(len as u64);
        if end.is_none_or(|end| end > file_bytes) {
            return Err(Error::invalid(
                "file.map",
                format!("{len} bytes asked, the file has {file_bytes} in all"),
            )
            .with_file(descriptor.path())
            .with_offset(offset));
        }
        // SAFETY: mapped files are immutable (module header). Otherwise a slice of the mapping
        // would alias a write, or fault.
        let mapping = unsafe { MmapOptions::new().offset(offset).len(len).map(descriptor.file()) };
        mapping.map(Self).map_err(|error| descriptor.error("file.map", offset, error))
    }
}

impl Deref for Mapped {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Mapping for Mapped {
    fn expect_random_reads(&self) {
        // A failure only makes reads slower.
        _ = self.0.advise(Advice::Random);
    }
}
