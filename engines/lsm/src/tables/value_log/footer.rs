//! The footer of a value file: its format version, and a digest that tells whether two files are
//! equal.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::{File, Fs, OpenMode};

use crate::records::encoding::Reader;

const MAGIC: [u8; 8] = *b"FerroVAL";
pub(super) const VERSION: u32 = 1;
pub(super) const FOOTER_BYTES: usize = 24;

/// The footer of a value file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) version: u32,
    /// A hash of all values as they are stored.
    pub(super) digest: u64,
}

impl Footer {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FOOTER_BYTES);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&self.version.to_le_bytes());
        out.extend_from_slice(&self.digest.to_le_bytes());
        out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
        out
    }

    /// `None` if the bytes are not a footer, or damaged.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&MAGIC)?);
        let footer = Self { version: reader.u32().ok()?, digest: reader.u64().ok()? };
        (footer.encode() == bytes).then_some(footer)
    }

    /// Reads the footer of a file with this size. Blocks.
    pub(super) fn read(file: &Arc<dyn File>, file_bytes: u64) -> Result<Option<Self>> {
        let Some(at) = file_bytes.checked_sub(FOOTER_BYTES as u64) else { return Ok(None) };
        Ok(Self::decode(&file.read_at(at, FOOTER_BYTES).wait()?))
    }
}

/// Whether two value files are equal, judged by their footers. `false` if one cannot be read.
pub(crate) fn is_same(fs: &dyn Fs, a: &str, b: &str) -> bool {
    let facts = |path: &str| -> Result<(u64, Option<Footer>)> {
        let file = fs.open(path, OpenMode::Read)?;
        let bytes = file.len()?;
        Ok((bytes, Footer::read(&file, bytes)?))
    };
    matches!((facts(a), facts(b)), (Ok(a), Ok(b)) if a == b && a.1.is_some())
}
