//! [`UringFile`]: a file whose reads, writes and syncs go through a ring.

use std::sync::Arc;

use ferrokit_engine::{Op, Result};
use io_uring::types::FsyncFlags;

use super::cache_probes::CacheProbes;
use super::request::{Action, Request};
use super::shared_ring::SharedRing;
use super::thread_ring::{begin, has_own_ring};
use crate::completion::completion;
use crate::fs::{File, Mapping, WriteMapping};
use crate::pmem::{DirectAccess, DirectPmem, Pmem};
use crate::posix::mapped::Mapped;
use crate::posix::{CACHED_READ_BYTES_MAX, Cached, Descriptor, check_range};

pub(super) struct UringFile {
    descriptor: Arc<Descriptor>,
    shared: Arc<SharedRing>,
    probes: CacheProbes,
}

impl UringFile {
    pub(super) fn new(descriptor: Descriptor, shared: Arc<SharedRing>) -> Self {
        Self { descriptor: Arc::new(descriptor), shared, probes: CacheProbes::default() }
    }

    /// Reads what the page cache has, unless the ring is likely to be cheaper.
    fn probe_cache(&self, offset: u64, len: usize) -> Result<Cached> {
        self.descriptor.check_read(offset, len)?;
        // The shared ring costs two switches of threads, which a hit should never pay.
        if len > CACHED_READ_BYTES_MAX || !has_own_ring(&self.shared) {
            return self.descriptor.read_cached(offset, len);
        }
        if self.probes.take_skip() {
            return Cached::nothing(len);
        }
        let cached = self.descriptor.read_cached(offset, len)?;
        self.probes.note(matches!(cached, Cached::Hit(_)));
        Ok(cached)
    }

    /// Runs a rare operation on the pool. A ring would also hand it to a kernel thread.
    fn run(
        &self,
        work: impl FnOnce(&Descriptor) -> Result<()> + Send + 'static,
    ) -> Op<'static, ()> {
        let descriptor = Arc::clone(&self.descriptor);
        self.shared.pool.run(move || work(&descriptor))
    }

    fn sync(&self, flags: FsyncFlags) -> Op<'static, ()> {
        let (completer, completion) = completion();
        let request = Request::new(&self.descriptor, Action::Sync { flags, completer });
        begin(&self.shared, request, completion)
    }

    fn check_range(&self, operation: &'static str, offset: u64, len: u64) -> Result<()> {
        check_range(operation, self.descriptor.path(), offset, len)
    }
}

impl File for UringFile {
    fn path(&self) -> &str {
        self.descriptor.path()
    }

    fn read_at(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        match self.probe_cache(offset, len) {
            Err(error) => Op::err(error),
            Ok(Cached::Hit(buffer)) => Op::ok(buffer),
            // Do not submit an empty read: its result of 0 would look like the end of the file.
            Ok(Cached::Miss { buffer, .. }) if buffer.is_empty() => Op::ok(buffer),
            Ok(Cached::Miss { buffer, filled: done }) => {
                let (completer, completion) = completion();
                let action = Action::Read { offset, buffer, done, completer };
                begin(&self.shared, Request::new(&self.descriptor, action), completion)
            }
        }
    }

    fn read_now(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.descriptor.read(offset, len)
    }

    fn write_at(&self, offset: u64, data: Vec<u8>) -> Op<'static, Vec<u8>> {
        match self.check_range("file.write", offset, data.len() as u64) {
            Err(error) => Op::err(error),
            Ok(()) if data.is_empty() => Op::ok(data),
            Ok(()) => {
                let (completer, completion) = completion();
                let action = Action::Write { offset, buffer: data, done: 0, completer };
                begin(&self.shared, Request::new(&self.descriptor, action), completion)
            }
        }
    }

    fn write_now(&self, offset: u64, data: Vec<u8>) -> Result<Vec<u8>> {
        self.check_range("file.write", offset, data.len() as u64)?;
        self.descriptor.write_all(offset, &data)?;
        Ok(data)
    }

    fn write_from(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.check_range("file.write", offset, data.len() as u64)?;
        self.descriptor.write_all(offset, data)
    }

    fn map_for_writing(&self, offset: u64) -> Result<Option<Box<dyn WriteMapping>>> {
        self.descriptor.map_for_writing(offset)
    }

    fn map_persistent(&self, bytes: u64, access: DirectAccess) -> Result<Option<Arc<dyn Pmem>>> {
        DirectPmem::map(Arc::clone(&self.descriptor), bytes, access)
    }

    fn allocate_now(&self, offset: u64, len: u64) -> Result<()> {
        self.check_range("file.allocate", offset, len)?;
        self.descriptor.allocate_or_restore(offset, len)
    }

    fn begin_writeback(&self, offset: u64, len: u64) {
        self.descriptor.begin_writeback(offset, len);
    }

    fn begin_read(&self, offset: u64, len: u64) {
        self.descriptor.begin_read(offset, len);
    }

    fn expect_random_reads(&self) {
        self.descriptor.expect_random_reads();
    }

    fn sync_data(&self) -> Op<'static, ()> {
        self.sync(FsyncFlags::DATASYNC)
    }

    fn sync_data_now(&self) -> Result<()> {
        self.descriptor.sync_data()
    }

    fn sync_all(&self) -> Op<'static, ()> {
        self.sync(FsyncFlags::empty())
    }

    fn identity(&self) -> Result<u64> {
        self.descriptor.identity()
    }

    fn len(&self) -> Result<u64> {
        self.descriptor.len()
    }

    fn set_len(&self, len: u64) -> Op<'static, ()> {
        match self.check_range("file.set_len", len, 0) {
            Err(error) => Op::err(error),
            Ok(()) => self.run(move |descriptor| descriptor.set_len(len)),
        }
    }

    fn allocate(&self, offset: u64, len: u64) -> Op<'static, ()> {
        match self.check_range("file.allocate", offset, len) {
            Err(error) => Op::err(error),
            Ok(()) if len == 0 => Op::ok(()),
            Ok(()) => self.run(move |descriptor| descriptor.allocate(offset, len)),
        }
    }

    fn punch_hole(&self, offset: u64, len: u64) -> Op<'static, ()> {
        match self.check_range("file.punch_hole", offset, len) {
            Err(error) => Op::err(error),
            Ok(()) if len == 0 => Op::ok(()),
            Ok(()) => self.run(move |descriptor| descriptor.punch_hole(offset, len)),
        }
    }

    fn map(&self, offset: u64, len: usize) -> Result<Box<dyn Mapping>> {
        Ok(Box::new(Mapped::new(&self.descriptor, offset, len)?))
    }
}
