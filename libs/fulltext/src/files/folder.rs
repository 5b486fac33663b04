//! The directory of an index, and how long its files live.

#![expect(clippy::disallowed_methods, reason = "only real files can be mapped")]

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;
use tantivy::directory::OwnedBytes;

use super::mapping;

const EXTENSION: &str = "seg";

pub(crate) struct Folder {
    path: PathBuf,
    /// Whether the directory exists, and the files of an earlier process are gone.
    swept: Mutex<bool>,
    /// The files of every manifest that the caller may have on its disk.
    saved: Mutex<Vec<Arc<SegmentFile>>>,
}

impl Folder {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, swept: Mutex::new(false), saved: Mutex::default() }
    }

    /// A new file, which is deleted with its handle unless it is kept.
    pub(crate) fn create(&self) -> io::Result<(SegmentFile, File)> {
        self.sweep()?;
        // Random, so that an old manifest or an index that is still being dropped cannot name it.
        let number = RandomState::new().hash_one(&self.path);
        let path = self.path_of(number);
        let file = File::options().read(true).write(true).create_new(true).open(&path)?;
        Ok((SegmentFile { number, path, kept: false.into(), synced: false.into() }, file))
    }

    /// A file that a manifest names.
    pub(crate) fn existing(&self, number: u64) -> SegmentFile {
        SegmentFile { number, path: self.path_of(number), kept: true.into(), synced: true.into() }
    }

    /// Makes the directory and deletes the segments that are not kept, the first time.
    pub(crate) fn sweep(&self) -> io::Result<()> {
        let mut swept = lock(&self.swept);
        if *swept {
            return Ok(());
        }
        fs::create_dir_all(&self.path)?;
        let kept: HashSet<PathBuf> =
            lock(&self.saved).iter().map(|file| file.path.clone()).collect();
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if path.extension() == Some(OsStr::new(EXTENSION)) && !kept.contains(&path) {
                remove(&path);
            }
        }
        *swept = true;
        Ok(())
    }

    /// Makes the names of the files durable, and that of the directory.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.sweep()?;
        File::open(&self.path)?.sync_all()?;
        File::open(self.path.join(".."))?.sync_all()
    }

    /// Lets these files outlive their handles.
    pub(crate) fn keep(&self, files: &[Arc<SegmentFile>]) {
        let mut saved = lock(&self.saved);
        for file in files {
            file.kept.store(true, Ordering::Relaxed);
            if !saved.iter().any(|other| Arc::ptr_eq(other, file)) {
                saved.push(Arc::clone(file));
            }
        }
    }

    /// Lets all other files go with their last handles.
    pub(crate) fn keep_only(&self, files: &[Arc<SegmentFile>]) {
        lock(&self.saved).retain(|file| {
            let kept = files.iter().any(|other| Arc::ptr_eq(other, file));
            file.kept.store(kept, Ordering::Relaxed);
            kept
        });
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number:016x}.{EXTENSION}"))
    }
}

/// A file in a [`Folder`]. It holds no descriptor.
pub(crate) struct SegmentFile {
    number: u64,
    path: PathBuf,
    kept: AtomicBool,
    synced: AtomicBool,
}

impl SegmentFile {
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn map(&self) -> io::Result<OwnedBytes> {
        mapping::map(&File::open(&self.path)?)
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        if !self.synced.load(Ordering::Relaxed) {
            File::open(&self.path)?.sync_all()?;
            self.synced.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Drop for SegmentFile {
    fn drop(&mut self) {
        if !*self.kept.get_mut() {
            remove(&self.path);
        }
    }
}

fn remove(path: &Path) {
    // A file that stays does no harm, and the next load tries again.
    let _ = fs::remove_file(path);
}
