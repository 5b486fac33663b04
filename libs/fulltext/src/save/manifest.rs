//! The list of the segments of a saved index.

use std::io;

use ferrokit_primitives::Fields;
use roaring::RoaringBitmap;

use crate::error::{Error, Result};

/// The version of the manifest, of the segments, and of the rules that make keys of a text.
const VERSION: u8 = 2;

pub(super) struct Manifest {
    pub(super) total_length: u64,
    pub(super) entries: Vec<Entry>,
}

pub(super) struct Entry {
    pub(super) file: u64,
    pub(super) checksum: u32,
    pub(super) deleted: RoaringBitmap,
}

impl Manifest {
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![VERSION];
        bytes.extend(self.total_length.to_le_bytes());
        for entry in &self.entries {
            bytes.extend(entry.file.to_le_bytes());
            bytes.extend(entry.checksum.to_le_bytes());
            entry.deleted.serialize_into(&mut bytes)?;
        }
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        Ok(bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        let checked = bytes
            .split_last_chunk()
            .filter(|(body, checksum)| crc32c::crc32c(body) == u32::from_le_bytes(**checksum));
        match checked {
            None => Err(Error::Damaged("the manifest has a wrong checksum")),
            Some(([VERSION, body @ ..], _)) => {
                Self::read(Fields(body)).ok_or(Error::Damaged("the manifest is malformed"))
            }
            Some(_) => Err(Error::Damaged("the manifest has an unknown version")),
        }
    }

    fn read(mut input: Fields<'_>) -> Option<Self> {
        let total_length = input.u64()?;
        let mut entries = Vec::new();
        while !input.is_empty() {
            entries.push(Entry {
                file: input.u64()?,
                checksum: input.u32()?,
                deleted: RoaringBitmap::deserialize_from(&mut input.0).ok()?,
            });
        }
        Some(Self { total_length, entries })
    }
}
