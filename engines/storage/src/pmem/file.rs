//! [`FilePmem`]: a mapped file, correct on any disk.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;
use rustix::fs::{FlockOperation, flock};

use super::emulated::{check_growth, whole_pages};
use super::mapped::{MappedWords, page_bytes};
use super::{Pmem, PmemKind, StoreObserver, WORD_BYTES};
use crate::posix::platform;

/// A shared mapping of a file. `flush` notes the pages touched; `fence` writes them with `msync`
/// and waits for the device. Blocks its caller: for recovery and maintenance threads.
///
/// Exclusive: the file is locked for as long as it is open.
///
/// Lock order: `syncing`, then `flushed`. A fence holds `syncing` while it writes, so that no other
/// fence returns while its pages are still being written.
pub struct FilePmem {
    mapping: MappedWords,
    file: File,
    path: String,
    page_bytes: u64,
    flushed: Mutex<BTreeSet<u64>>,
    syncing: Mutex<Syncing>,
}

#[derive(Default)]
struct Syncing {
    failure: Option<Error>,
    #[cfg(test)]
    fail_next: bool,
}

impl FilePmem {
    /// Maps `bytes` (rounded up to pages) of the file at `path`, which is created if absent. An
    /// existing file keeps its content and is never shortened.
    ///
    /// # Errors
    /// `Locked` if the file is open elsewhere, `InvalidArgument` for an impossible length, `Io`.
    pub fn open(path: &str, bytes: u64) -> Result<Self> {
        let operation = "pmem.open";
        let failed = |error: io::Error| Error::io(operation, error).with_file(path);
        let bytes = whole_pages(operation, bytes)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(failed)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|error| {
            if error == rustix::io::Errno::WOULDBLOCK {
                return Error::new(ErrorKind::Locked, operation, "the region is open elsewhere")
                    .with_file(path);
            }
            failed(error.into())
        })?;
        let present = file.metadata().map_err(failed)?.len();
        let bytes = whole_pages(operation, present.max(bytes as u64))?;
        if present < bytes as u64 {
            file.set_len(bytes as u64).map_err(failed)?;
        }
        // Sync the length, and any unfenced stores of an earlier process, which reads will now see.
        platform::sync_all(&file).map_err(failed)?;
        // Sync the name too: a fence guarantees nothing if the file can vanish.
        crate::posix::namespace::sync_parent(path)?;
        let mapping = MappedWords::shared(&file, bytes).map_err(failed)?;
        Ok(Self {
            mapping,
            file,
            path: path.to_owned(),
            page_bytes: page_bytes(),
            flushed: Mutex::default(),
            syncing: Mutex::default(),
        })
    }

    fn sync(&self, syncing: &mut Syncing, pages: &BTreeSet<u64>) -> Result<()> {
        let failed = |error| Error::io("pmem.fence", error).with_file(&self.path);
        for (first, count) in runs(pages) {
            self.sync_pages(syncing, first, count)
                .map_err(|error| failed(error).with_offset(first * self.page_bytes))?;
        }
        platform::finish_msync(&self.file).map_err(failed)
    }

    fn sync_pages(&self, syncing: &mut Syncing, first: u64, pages: u64) -> io::Result<()> {
        #[cfg(test)]
        if std::mem::take(&mut syncing.fail_next) {
            return Err(io::Error::other("injected"));
        }
        let _ = syncing;
        self.mapping.sync((first * self.page_bytes) as usize, (pages * self.page_bytes) as usize)
    }
}

impl Drop for FilePmem {
    fn drop(&mut self) {
        // A child that is being started has a copy of the descriptor, which would keep the lock.
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl Pmem for FilePmem {
    fn kind(&self) -> PmemKind {
        PmemKind::File
    }

    fn words(&self) -> &[AtomicU64] {
        self.mapping.words()
    }

    fn observer(&self) -> Option<&dyn StoreObserver> {
        None
    }

    fn grow(&self, bytes: u64) -> Result<()> {
        check_growth(self.words(), bytes)?;
        // Allocate now, so that a full device causes an error here instead of a SIGBUS on a later
        // store.
        platform::fill_holes(&self.file, bytes)
            .map_err(|error| Error::io("pmem.grow", error).with_file(&self.path))
    }

    fn flush(&self, offset: u64, len: u64) {
        assert!(
            offset
                .checked_add(len)
                .is_some_and(|end| end <= self.words().len() as u64 * WORD_BYTES),
            "flush of {offset}+{len} leaves the region"
        );
        if len > 0 {
            let pages = offset / self.page_bytes..(offset + len).div_ceil(self.page_bytes);
            lock(&self.flushed).extend(pages);
        }
    }

    fn fence(&self) -> Result<()> {
        let mut syncing = lock(&self.syncing);
        if let Some(failure) = &syncing.failure {
            return Err(failure.clone().into_poison());
        }
        let pages = std::mem::take(&mut *lock(&self.flushed));
        if pages.is_empty() {
            return Ok(());
        }
        let synced = self.sync(&mut syncing, &pages);
        syncing.failure = synced.clone().err();
        synced
    }

    fn stream(&self, first_word: usize, values: &[u64]) {
        // The page cache is the medium's buffer: storing past the CPU's cache would gain nothing.
        for (word, value) in self.words()[first_word..].iter().zip(values) {
            word.store(*value, std::sync::atomic::Ordering::Release);
        }
        let bytes = WORD_BYTES * values.len() as u64;
        self.flush(first_word as u64 * WORD_BYTES, bytes);
    }
}

/// Returns the runs of consecutive pages, as first page and count.
fn runs(pages: &BTreeSet<u64>) -> Vec<(u64, u64)> {
    let mut runs: Vec<(u64, u64)> = Vec::new();
    for &page in pages {
        match runs.last_mut() {
            Some((first, count)) if *first + *count == page => *count += 1,
            _ => runs.push((page, 1)),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pmem::PmemRegion;
    use crate::pmem::provider::tests::ScratchDir;
    use std::sync::Arc;

    #[test]
    fn persisted_stores_survive_reopening() {
        let dir = ScratchDir::new("file-reopen");
        let path = dir.path("region");
        let region = PmemRegion::new(Arc::new(FilePmem::open(&path, 100_000).unwrap()));
        region.grow(100_000).unwrap();
        region.write(4096, b"persistent bytes");
        region.persist(4096, 16).unwrap();
        let error = FilePmem::open(&path, 100_000).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Locked);
        let len_bytes = region.len_bytes();
        drop(region);
        // Requesting a shorter length does not truncate the file.
        let region = PmemRegion::new(Arc::new(FilePmem::open(&path, 1).unwrap()));
        assert_eq!(region.len_bytes(), len_bytes);
        let mut out = [0; 16];
        region.read(4096, &mut out);
        assert_eq!(&out, b"persistent bytes");
    }

    #[test]
    fn a_fence_writes_what_was_flushed_and_nothing_twice() {
        let dir = ScratchDir::new("file-pages");
        let pmem = FilePmem::open(&dir.path("region"), 1 << 20).unwrap();
        pmem.flush(10, 1);
        pmem.flush(pmem.page_bytes - 1, 2);
        pmem.flush(5 * pmem.page_bytes, 1);
        assert_eq!(runs(&lock(&pmem.flushed)), [(0, 2), (5, 1)]);
        pmem.fence().unwrap();
        assert!(lock(&pmem.flushed).is_empty());
    }

    #[test]
    fn a_failed_sync_poisons() {
        let dir = ScratchDir::new("file-poison");
        let pmem = FilePmem::open(&dir.path("region"), 1 << 16).unwrap();
        lock(&pmem.syncing).fail_next = true;
        pmem.flush(0, 8);
        assert_eq!(pmem.fence().unwrap_err().kind(), ErrorKind::Io);
        for _ in 0..2 {
            let error = pmem.fence().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Poisoned);
            assert!(error.to_string().contains("injected"), "{error}");
        }
    }
}
