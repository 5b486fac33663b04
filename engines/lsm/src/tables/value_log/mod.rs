//! The value log. Long values are stored in files of their own, next to the tables, which hold
//! pointers to them. So compactions rewrite keys and pointers, but not the values (Lu et al.:
//! "WiscKey", FAST 2016).
//!
//! A value file is written together with a table. When much of it has become garbage, compactions
//! move the remaining values to new files (see `compaction/garbage.rs`). The file is removed when
//! no table points to it any more.
//!
//! ```text
//! file    = value* footer
//! value   = a stored block
//! footer  = "FerroVAL"(8) version(4) digest(8) crc32c(4) of what precedes
//! pointer = file offset length value_length?
//! ```
//! A table stores the pointer in place of the value. Its numbers are varints.

mod file;
mod footer;
mod writer;

pub(crate) use file::{ValueFile, ValueFiles, ValueUse};
pub(crate) use footer::is_same;
pub(crate) use writer::ValueWriter;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::{leb128, lock};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Fs, OpenMode};

use super::sst::{BlockHandle, TableContext};
use crate::records::encoding::{Malformed, Reader};
use footer::{Footer, VERSION};

const SUFFIX: &str = ".val";

/// The file name of a value file.
pub(crate) fn file_name(id: u64) -> String {
    format!("{id:06}{SUFFIX}")
}

/// The value file that a name belongs to.
pub(crate) fn id_of(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}

/// A pointer to a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ValuePointer {
    pub(crate) file: u64,
    pub(crate) block: BlockHandle,
    /// The length of the value before compression. Pointers from tables of version 4 lack it.
    pub(crate) value_len: Option<u32>,
}

impl ValuePointer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(20);
        leb128::push(&mut out, self.file);
        leb128::push(&mut out, self.block.offset);
        leb128::push(&mut out, u64::from(self.block.len));
        if let Some(len) = self.value_len {
            leb128::push(&mut out, u64::from(len));
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> std::result::Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let file = reader.varint()?;
        let block = BlockHandle { offset: reader.varint()?, len: reader.varint_u32()? };
        let value_len = (!reader.is_empty()).then(|| reader.varint_u32()).transpose()?;
        if reader.is_empty() {
            Ok(Self { file, block, value_len })
        } else {
            Err(Malformed("a value pointer has an invalid length"))
        }
    }
}

/// The value files of a tree.
pub(crate) struct ValueLog {
    fs: Arc<dyn Fs>,
    directory: String,
    table_context: Arc<TableContext>,
    /// The open files.
    files: Mutex<HashMap<u64, Weak<ValueFile>>>,
}

impl ValueLog {
    pub(crate) fn new(
        fs: &Arc<dyn Fs>,
        directory: &str,
        table_context: &Arc<TableContext>,
    ) -> Self {
        Self {
            fs: Arc::clone(fs),
            directory: directory.to_owned(),
            table_context: Arc::clone(table_context),
            files: Mutex::default(),
        }
    }

    /// Opens a value file, or returns it if it is open already.
    fn open(&self, id: u64) -> Result<Arc<ValueFile>> {
        if let Some(file) = lock(&self.files).get(&id).and_then(Weak::upgrade) {
            return Ok(file);
        }
        // Opened without the lock, so that reading statistics does not wait for the device.
        let path = join(&self.directory, &file_name(id));
        let file = self.fs.open(&path, OpenMode::Read).map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                Error::corruption("lsm.open", "a value file is missing", &path, 0)
            }
            _ => error,
        })?;
        let file_bytes = file.len()?;
        // The values can be read even if the footer is damaged. Only the version is needed here.
        if let Ok(Some(Footer { version, .. })) = Footer::read(&file, file_bytes)
            && version > VERSION
        {
            let message = format!("FerroVAL version {version}");
            let error = Error::new(ErrorKind::VersionTooNew, "lsm.open", message);
            return Err(error.with_file(&path));
        }
        let file = Arc::new(ValueFile::new(id, file, file_bytes, &self.table_context)?);
        let mut files = lock(&self.files);
        if let Some(known) = files.get(&id).and_then(Weak::upgrade) {
            return Ok(known);
        }
        files.retain(|_, file| file.strong_count() > 0);
        files.insert(id, Arc::downgrade(&file));
        Ok(file)
    }

    /// Opens the value files of a table. `pardon` is called with the damage of each file, and
    /// returns whether to go on without it.
    pub(crate) fn open_for(
        &self,
        table: &str,
        uses: &BTreeMap<u64, ValueUse>,
        mut pardon: impl FnMut(Error) -> Result<()>,
    ) -> Result<ValueFiles> {
        let mut files = Vec::with_capacity(uses.len());
        for (id, used) in uses {
            match self.open(*id) {
                Ok(file) => {
                    if file.file_bytes() != used.file_bytes {
                        let what = "a value file has the wrong length";
                        pardon(Error::corruption("lsm.open", what, file.path(), 0))?;
                    }
                    files.push((file, *used));
                }
                Err(error) => pardon(error)?,
            }
        }
        Ok(ValueFiles::new(table, files))
    }

    /// Opens the file of a pointer, even if no table lists it.
    pub(crate) fn open_pointer(&self, pointer: &[u8]) -> Result<ValueFiles> {
        let pointer = ValuePointer::decode(pointer)
            .map_err(|Malformed(what)| Error::corruption("lsm.read", what, &self.directory, 0))?;
        let file = self.open(pointer.file)?;
        Ok(ValueFiles::new("", vec![(file, ValueUse::default())]))
    }

    /// The number of files and their total size.
    pub(crate) fn totals(&self) -> (u64, u64) {
        let files = lock(&self.files);
        let open = files.values().filter_map(Weak::upgrade);
        open.fold((0, 0), |(count, bytes), file| (count + 1, bytes + file.file_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_pointer_round_trips() {
        let block = BlockHandle { offset: u64::MAX, len: u32::MAX };
        let pointer = ValuePointer { file: 1 << 40, block, value_len: Some(300) };
        let bytes = pointer.encode();
        assert_eq!(ValuePointer::decode(&bytes), Ok(pointer));
        assert!(ValuePointer::decode(&bytes[..bytes.len() - 1]).is_err());
        assert!(ValuePointer::decode(&[&bytes[..], &[0]].concat()).is_err());
    }
}
