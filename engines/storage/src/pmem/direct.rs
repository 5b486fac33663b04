//! [`DirectPmem`]: a mapped file whose stores become persistent by instructions of the CPU.

use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;
use rustix::fs::{FlockOperation, flock, major, minor};

use super::emulated::{check_growth, whole_pages};
use super::intrinsics::{self, WriteBack};
use super::mapped::{HUGE_PAGE_BYTES, MappedWords, page_bytes};
use super::{Pmem, PmemKind, StoreObserver};
use crate::posix::Descriptor;

/// How [`File::map_persistent`](crate::File::map_persistent) maps a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DirectAccess {
    /// The file is persistent memory: on a DAX mount, or a DAX device.
    Dax,
    /// The file's pages in memory stand in for persistent memory. They survive the process, but
    /// not the machine.
    Emulated,
}

pub(crate) struct DirectPmem {
    mapping: MappedWords,
    descriptor: Arc<Descriptor>,
    access: DirectAccess,
    write_back: WriteBack,
    is_device: bool,
    /// The bytes that are known to have storage.
    allocated_bytes: Mutex<u64>,
}

impl DirectPmem {
    /// See [`File::map_persistent`](crate::File::map_persistent).
    pub(crate) fn map(
        descriptor: Arc<Descriptor>,
        bytes: u64,
        access: DirectAccess,
    ) -> Result<Option<Arc<dyn Pmem>>> {
        let failed = |error| descriptor.error("pmem.map", 0, error);
        let write_back = WriteBack::detect();
        let is_dax = access == DirectAccess::Dax;
        if is_dax && (write_back == WriteBack::OrderOnly || !is_on_dax(&descriptor)?) {
            return Ok(None);
        }
        let device_bytes = lock_device(&descriptor)?;
        let bytes = match device_bytes {
            Some(device_bytes) => bytes.next_multiple_of(HUGE_PAGE_BYTES).min(device_bytes),
            None => bytes,
        };
        let bytes = whole_pages("pmem.map", bytes)?;
        let mapping = MappedWords::direct(descriptor.file(), bytes, is_dax).map_err(failed)?;
        let is_device = device_bytes.is_some();
        let allocated_bytes =
            Mutex::new(device_bytes.map_or_else(|| dense_bytes(&descriptor), Ok)?);
        Ok(Some(Arc::new(Self {
            mapping,
            descriptor,
            access,
            write_back,
            is_device,
            allocated_bytes,
        })))
    }

    fn extend(&self, from: u64, to: u64) -> Result<()> {
        // A range within the file may be all its content, which an opening must not read.
        let is_new = to > self.descriptor.len()?;
        if is_new && self.access == DirectAccess::Emulated {
            // The system makes a huge page only of a range that has a page, and copies each one.
            let huge_pages = from.div_ceil(HUGE_PAGE_BYTES)..to / HUGE_PAGE_BYTES;
            for start in huge_pages.map(|page| page * HUGE_PAGE_BYTES) {
                let end = start + HUGE_PAGE_BYTES;
                self.descriptor.allocate(end - page_bytes(), page_bytes())?;
                self.mapping.make_huge_pages(start..end);
            }
        }
        // A full device must be an error here, and not a signal at a later store.
        self.descriptor.allocate(from, to - from)?;
        if self.access == DirectAccess::Dax {
            self.descriptor.sync_all()?;
        }
        if is_new {
            self.mapping.populate(from - from % page_bytes()..to);
        }
        Ok(())
    }
}

impl Pmem for DirectPmem {
    fn kind(&self) -> PmemKind {
        match self.access {
            DirectAccess::Dax => PmemKind::File,
            DirectAccess::Emulated => PmemKind::Emulated,
        }
    }

    fn words(&self) -> &[AtomicU64] {
        self.mapping.words()
    }

    fn observer(&self) -> Option<&dyn StoreObserver> {
        None
    }

    fn grow(&self, bytes: u64) -> Result<()> {
        check_growth(self.words(), bytes)?;
        let mut allocated = lock(&self.allocated_bytes);
        if bytes <= *allocated {
            return Ok(());
        }
        let file_bytes = self.descriptor.len()?;
        if let Err(error) = self.extend(*allocated, bytes) {
            self.descriptor.set_len(file_bytes)?;
            return Err(error);
        }
        *allocated = bytes;
        Ok(())
    }

    /// The file keeps its length, because a read behind its end would end the process.
    fn shrink(&self, bytes: u64) {
        let mut allocated = lock(&self.allocated_bytes);
        if self.is_device || bytes >= *allocated {
            return;
        }
        if let Err(error) = self.descriptor.punch_hole(bytes, *allocated - bytes) {
            tracing::warn!(%error, "the file keeps the space that its region has given up");
        }
        *allocated = bytes;
    }

    fn flush(&self, offset: u64, len: u64) {
        self.write_back.range(self.words(), offset, len);
    }

    fn fence(&self) -> Result<()> {
        intrinsics::store_fence();
        Ok(())
    }

    fn stream(&self, first_word: usize, values: &[u64]) {
        intrinsics::stream(&self.words()[first_word..first_word + values.len()], values);
    }
}

/// The length of a file, or 0 if it has holes. On a full device, a store into a hole would end the
/// process.
fn dense_bytes(descriptor: &Descriptor) -> Result<u64> {
    let metadata = descriptor.file().metadata();
    let metadata = metadata.map_err(|error| descriptor.error("pmem.map", 0, error))?;
    Ok(if metadata.blocks() * 512 < metadata.len() { 0 } else { metadata.len() })
}

fn is_on_dax(descriptor: &Descriptor) -> Result<bool> {
    use io::ErrorKind::{InvalidInput, Unsupported};
    match MappedWords::probe_synchronous(descriptor.file()) {
        Ok(()) => Ok(true),
        // Kernels before 4.15 do not know the flags. Some files cannot be mapped at all.
        Err(error) if matches!(error.kind(), Unsupported | InvalidInput) => Ok(false),
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(false),
        Err(error) => Err(descriptor.error("pmem.map", 0, error)),
    }
}

/// Locks a character device and returns its size. `None` for any other file.
fn lock_device(descriptor: &Descriptor) -> Result<Option<u64>> {
    let failed = |error| descriptor.error("pmem.map", 0, error);
    let metadata = descriptor.file().metadata().map_err(failed)?;
    if !metadata.file_type().is_char_device() {
        return Ok(None);
    }
    flock(descriptor.file(), FlockOperation::NonBlockingLockExclusive).map_err(|error| {
        Error::new(ErrorKind::Locked, "pmem.map", "the device is in use")
            .with_file(descriptor.path())
            .with_source(error)
    })?;
    let device = metadata.rdev() as rustix::fs::Dev;
    let path = format!("/sys/dev/char/{}:{}/size", major(device), minor(device));
    let text = std::fs::read_to_string(path).map_err(failed)?;
    text.trim().parse().map(Some).map_err(|error| failed(io::Error::other(error)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pmem::PmemRegion;
    use crate::pmem::provider::tests::ScratchDir;
    use crate::{Host, IoBackend, OpenMode};

    #[test]
    fn an_emulated_mapping_grows_its_file_and_keeps_its_stores() {
        let directory = ScratchDir::new("direct");
        let fs = Host::system(IoBackend::Threads).unwrap().fs;
        let file = fs.open(&directory.path("pool"), OpenMode::CreateNew).unwrap();
        let map = || file.map_persistent(1 << 30, DirectAccess::Emulated).unwrap().unwrap();
        let region = PmemRegion::new(map());
        region.grow(5 << 20).unwrap();
        region.store_persist((5 << 20) - 8, 7).unwrap();
        assert_eq!(region.grow(2 << 30).unwrap_err().kind(), ErrorKind::OutOfSpace);
        drop(region);
        assert_eq!(file.len().unwrap(), 5 << 20);
        assert_eq!(PmemRegion::new(map()).load((5 << 20) - 8), 7);
    }

    #[test]
    fn growing_fills_the_holes_of_a_file_and_shrinking_makes_one() {
        let directory = ScratchDir::new("direct-holes");
        let fs = Host::system(IoBackend::Threads).unwrap().fs;
        let file = fs.open(&directory.path("pool"), OpenMode::CreateNew).unwrap();
        file.set_len(1 << 20).wait().unwrap();
        let pmem = file.map_persistent(1 << 30, DirectAccess::Emulated).unwrap().unwrap();
        let stored_bytes = || std::fs::metadata(file.path()).unwrap().blocks() * 512;
        for _ in 0..2 {
            pmem.grow(1 << 20).unwrap();
            assert!(stored_bytes() >= 1 << 20);
            pmem.shrink(64 << 10);
            assert!(stored_bytes() < 1 << 19);
        }
    }

    #[test]
    fn a_device_that_is_no_persistent_memory_is_not_taken_for_dax() {
        let fs = Host::system(IoBackend::Threads).unwrap().fs;
        let file = fs.open("/dev/null", OpenMode::ReadWrite).unwrap();
        assert!(file.map_persistent(1 << 30, DirectAccess::Dax).unwrap().is_none());
    }
}
