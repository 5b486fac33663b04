//! [`PosixFile`]: a file of a real backend.

use std::sync::Arc;

use ferrokit_engine::{Op, Result};

use super::mapped::Mapped;
use super::{Descriptor, check_range, direct_write};
use crate::fs::{File, Mapping, WriteMapping};
use crate::pmem::{DirectAccess, DirectPmem, Pmem};

/// Runs the operations of a file that must not block their caller. Their ranges are checked.
pub(crate) trait Backend: Send + Sync + 'static {
    /// Runs `work` on a thread that may block.
    fn run<T: Send + 'static>(
        &self,
        descriptor: &Arc<Descriptor>,
        work: impl FnOnce(&Descriptor) -> Result<T> + Send + 'static,
    ) -> Op<'static, T>;

    fn read(&self, descriptor: &Arc<Descriptor>, offset: u64, len: usize) -> Op<'static, Vec<u8>>;

    fn read_direct(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        len: usize,
    ) -> Op<'static, Vec<u8>> {
        self.read(descriptor, offset, len)
    }

    fn write(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        data: Vec<u8>,
    ) -> Op<'static, Vec<u8>>;

    fn sync_data(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()>;

    fn sync_all(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()>;
}

pub(crate) struct PosixFile<B> {
    descriptor: Arc<Descriptor>,
    backend: B,
}

impl<B> PosixFile<B> {
    pub(crate) fn new(descriptor: Descriptor, backend: B) -> Self {
        Self { descriptor: Arc::new(descriptor), backend }
    }

    fn check_range(&self, operation: &'static str, offset: u64, len: u64) -> Result<()> {
        check_range(operation, self.descriptor.path(), offset, len)
    }
}

impl<B: Backend> File for PosixFile<B> {
    fn path(&self) -> &str {
        self.descriptor.path()
    }

    fn read_at(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        if let Err(error) = self.descriptor.check_read(offset, len) {
            return Op::err(error);
        }
        self.backend.read(&self.descriptor, offset, len)
    }

    fn read_direct(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        if let Err(error) = self.descriptor.check_read(offset, len) {
            return Op::err(error);
        }
        self.backend.read_direct(&self.descriptor, offset, len)
    }

    fn read_now(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.descriptor.read(offset, len)
    }

    fn write_at(&self, offset: u64, data: Vec<u8>) -> Op<'static, Vec<u8>> {
        if let Err(error) = self.check_range("file.write", offset, data.len() as u64) {
            return Op::err(error);
        }
        self.backend.write(&self.descriptor, offset, data)
    }

    fn write_now(&self, offset: u64, data: Vec<u8>) -> Result<Vec<u8>> {
        self.write_from(offset, &data)?;
        Ok(data)
    }

    fn write_from(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.check_range("file.write", offset, data.len() as u64)?;
        self.descriptor.write_all(offset, data)
    }

    fn write_direct(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.check_range("file.write", offset, data.len() as u64)?;
        direct_write::write(&self.descriptor, offset, data)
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
        self.backend.sync_data(&self.descriptor)
    }

    fn sync_data_now(&self) -> Result<()> {
        self.descriptor.sync_data()
    }

    fn sync_all(&self) -> Op<'static, ()> {
        self.backend.sync_all(&self.descriptor)
    }

    fn identity(&self) -> Result<u64> {
        self.descriptor.identity()
    }

    fn len(&self) -> Result<u64> {
        self.descriptor.len()
    }

    fn set_len(&self, len: u64) -> Op<'static, ()> {
        if let Err(error) = self.check_range("file.set_len", len, 0) {
            return Op::err(error);
        }
        self.backend.run(&self.descriptor, move |it| it.set_len(len))
    }

    fn allocate(&self, offset: u64, len: u64) -> Op<'static, ()> {
        match self.check_range("file.allocate", offset, len) {
            Err(error) => Op::err(error),
            Ok(()) if len == 0 => Op::ok(()),
            Ok(()) => self.backend.run(&self.descriptor, move |it| it.allocate(offset, len)),
        }
    }

    fn punch_hole(&self, offset: u64, len: u64) -> Op<'static, ()> {
        match self.check_range("file.punch_hole", offset, len) {
            Err(error) => Op::err(error),
            Ok(()) if len == 0 => Op::ok(()),
            Ok(()) => self.backend.run(&self.descriptor, move |it| it.punch_hole(offset, len)),
        }
    }

    fn map(&self, offset: u64, len: usize) -> Result<Box<dyn Mapping>> {
        Ok(Box::new(Mapped::new(&self.descriptor, offset, len)?))
    }
}
