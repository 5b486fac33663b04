//! [`ValueWriter`]: writes a value file.

use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_storage::atomic_file::{create_anew, join};
use ferrokit_storage::{BlockCodec, Compression, File, Fs};
use xxhash_rust::xxh3::Xxh3;

use super::footer::{Footer, VERSION};
use super::{ValuePointer, file_name};
use crate::config::MAX_VALUE_BYTES;
use crate::tables::sst::builder::write_block;

/// Encoded values are written to the file in pieces of this size.
const WRITE_BYTES: usize = 1 << 20;

/// Writes a value file. The file is created with the first value that is long enough.
pub(crate) struct ValueWriter {
    fs: Arc<dyn Fs>,
    path: String,
    id: u64,
    /// The shortest value that it accepts.
    value_bytes_min: usize,
    codec: BlockCodec,
    file: Option<Arc<dyn File>>,
    /// Encoded values that have not been written yet. Their position in the file is `written`.
    pending: Vec<u8>,
    written: u64,
    digest: Xxh3,
}

impl ValueWriter {
    pub(crate) fn new(
        fs: &Arc<dyn Fs>,
        directory: &str,
        id: u64,
        value_bytes_min: usize,
        compression: Compression,
    ) -> Result<Self> {
        Ok(Self {
            fs: Arc::clone(fs),
            path: join(directory, &file_name(id)),
            id,
            value_bytes_min,
            codec: BlockCodec::new(compression, MAX_VALUE_BYTES)?,
            file: None,
            pending: Vec::new(),
            written: 0,
            digest: Xxh3::new(),
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn takes(&self, value: &[u8]) -> bool {
        value.len() >= self.value_bytes_min
    }

    /// The size of the file so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    pub(crate) fn put(&mut self, value: &[u8]) -> Result<ValuePointer> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(create_anew(&*self.fs, &self.path)?),
        };
        let block =
            write_block(&self.codec, self.id, file, self.written, &mut self.pending, value)?;
        if self.pending.len() >= WRITE_BYTES {
            self.write_pending()?;
        }
        Ok(ValuePointer { file: self.id, block, value_len: u32::try_from(value.len()).ok() })
    }

    /// Completes and syncs the file. Returns its size, or 0 if it was not created. The caller has
    /// to sync the directory.
    pub(crate) fn finish(&mut self) -> Result<u64> {
        if self.file.is_none() {
            return Ok(0);
        }
        self.write_pending()?;
        let footer = Footer { version: VERSION, digest: self.digest.digest() };
        self.pending.extend_from_slice(&footer.encode());
        self.write_pending()?;
        if let Some(file) = &self.file {
            file.sync_all().wait()?;
        }
        Ok(self.written)
    }

    fn write_pending(&mut self) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let buffer = std::mem::take(&mut self.pending);
        let len = buffer.len() as u64;
        self.digest.update(&buffer);
        self.pending = file.write_at(self.written, buffer).wait()?;
        self.pending.clear();
        self.written += len;
        Ok(())
    }
}
