//! Shows the sections of one segment to tantivy as the files of a directory.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;
use tantivy::directory::error::{DeleteError, OpenReadError, OpenWriteError};
use tantivy::directory::{
    AntiCallToken, Directory, FileHandle, OwnedBytes, TerminatingWrite, WatchCallback, WatchHandle,
    WritePtr,
};
use tantivy::schema::{Field, Schema, TEXT};
use tantivy::{Index, IndexSettings};

use crate::error::{Error, Result};
use crate::files::Spool;

/// The extensions of tantivy's files, in the order of the sections. The last three hold no data,
/// but its reader opens them.
pub(super) const EXTENSIONS: [&str; 6] = ["term", "idx", "pos", "store", "fast", "fieldnorm"];
pub(super) const DICTIONARY: usize = 0;
pub(super) const POSTINGS: usize = 1;
pub(super) const POSITIONS: usize = 2;

/// The only field that tantivy knows. Ours are part of the keys.
pub(super) const FIELD: Field = Field::from_field_id(0);

/// A spool that tantivy writes and the [`SegmentWriter`](super::SegmentWriter) takes back.
#[derive(Clone)]
pub(super) struct SharedSpool(Arc<Mutex<Spool>>);

impl SharedSpool {
    pub(super) fn new(spool: Spool) -> Self {
        Self(Arc::new(Mutex::new(spool)))
    }

    pub(super) fn take(&self) -> Spool {
        std::mem::take(&mut lock(&self.0))
    }
}

impl Write for SharedSpool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        lock(&self.0).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        lock(&self.0).flush()
    }
}

impl TerminatingWrite for SharedSpool {
    fn terminate_ref(&mut self, _: AntiCallToken) -> io::Result<()> {
        self.flush()
    }
}

/// The sections in the order of [`EXTENSIONS`], either to read or to write.
#[derive(Clone, Default)]
pub(super) struct Sections {
    pub(super) readable: Vec<OwnedBytes>,
    pub(super) writable: Vec<SharedSpool>,
}

impl Sections {
    pub(super) fn into_segment(self) -> Result<tantivy::Segment> {
        let mut schema = Schema::builder();
        schema.add_text_field("keys", TEXT);
        let index = Index::create(self, schema.build(), IndexSettings::default());
        Ok(index.map_err(Error::other)?.new_segment())
    }
}

fn section<'a, T>(sections: &'a [T], path: &Path) -> Option<&'a T> {
    let extension = path.extension()?;
    sections.get(EXTENSIONS.iter().position(|known| extension == *known)?)
}

impl std::fmt::Debug for Sections {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Sections").finish_non_exhaustive()
    }
}

type Outcome<T, E> = std::result::Result<T, E>;

impl Directory for Sections {
    fn get_file_handle(&self, path: &Path) -> Outcome<Arc<dyn FileHandle>, OpenReadError> {
        match section(&self.readable, path) {
            Some(bytes) => Ok(Arc::new(bytes.clone())),
            None => Err(OpenReadError::FileDoesNotExist(path.to_owned())),
        }
    }

    fn exists(&self, path: &Path) -> Outcome<bool, OpenReadError> {
        Ok(section(&self.readable, path).is_some())
    }

    fn open_write(&self, path: &Path) -> Outcome<WritePtr, OpenWriteError> {
        let refusal =
            || OpenWriteError::wrap_io_error(io::ErrorKind::Unsupported.into(), path.to_owned());
        let spool = section(&self.writable, path).ok_or_else(refusal)?;
        Ok(BufWriter::new(Box::new(spool.clone())))
    }

    fn delete(&self, path: &Path) -> Outcome<(), DeleteError> {
        Err(DeleteError::FileDoesNotExist(path.to_owned()))
    }

    fn atomic_read(&self, path: &Path) -> Outcome<Vec<u8>, OpenReadError> {
        Err(OpenReadError::FileDoesNotExist(path.to_owned()))
    }

    /// Drops tantivy's lists of segments and files. The manifest takes their place.
    fn atomic_write(&self, _: &Path, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    fn watch(&self, _: WatchCallback) -> tantivy::Result<WatchHandle> {
        Ok(WatchHandle::empty())
    }
}
