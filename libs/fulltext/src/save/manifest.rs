//! The list of the segments of a saved index.

use std::io::{self, Read};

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
                Self::read(body).map_err(|_| Error::Damaged("the manifest is malformed"))
            }
            Some(_) => Err(Error::Damaged("the manifest has an unknown version")),
        }
    }

    fn read(mut input: &[u8]) -> io::Result<Self> {
        let total_length = u64::from_le_bytes(take(&mut input)?);
        let mut entries = Vec::new();
        while !input.is_empty() {
            entries.push(Entry {
                file: u64::from_le_bytes(take(&mut input)?),
                checksum: u32::from_le_bytes(take(&mut input)?),
                deleted: RoaringBitmap::deserialize_from(&mut input)?,
            });
        }
        Ok(Self { total_length, entries })
    }
}

fn take<const N: usize>(input: &mut &[u8]) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}
