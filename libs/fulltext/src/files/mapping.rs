//! A file as bytes that tantivy can hold.

use std::fs::File;
use std::io;
use std::ops::Deref;

use memmap2::Mmap;
use stable_deref_trait::StableDeref;
use tantivy::directory::OwnedBytes;

struct Mapping(Mmap);

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

// SAFETY: the mapped pages keep their address and length when the `Mmap` moves.
unsafe impl StableDeref for Mapping {}

/// Maps a file of the index that is complete.
pub(super) fn map(file: &File) -> io::Result<OwnedBytes> {
    // SAFETY: the directory belongs to the index, which never changes or shortens a complete file
    // and never uses a name twice.
    let pages = unsafe { Mmap::map(file)? };
    Ok(OwnedBytes::new(Mapping(pages)))
}
