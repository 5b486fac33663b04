//! [`OnRing`]: sends the reads, writes and syncs of a file through a ring.

use std::sync::Arc;

use ferrokit_engine::{Op, Result};
use io_uring::types::FsyncFlags;

use super::cache_probes::CacheProbes;
use super::request::{Action, Request};
use super::shared_ring::SharedRing;
use super::thread_ring::{begin, has_own_ring};
use crate::completion::completion;
use crate::posix::{Backend, CACHED_READ_BYTES_MAX, Cached, Descriptor};

pub(super) struct OnRing {
    shared: Arc<SharedRing>,
    probes: CacheProbes,
}

impl OnRing {
    pub(super) fn new(shared: Arc<SharedRing>) -> Self {
        Self { shared, probes: CacheProbes::default() }
    }

    /// Reads what the page cache has, unless the ring is likely to be cheaper.
    fn probe_cache(&self, descriptor: &Descriptor, offset: u64, len: usize) -> Result<Cached> {
        // The shared ring costs two switches of threads, which a hit should never pay.
        if len > CACHED_READ_BYTES_MAX || !has_own_ring(&self.shared) {
            return descriptor.read_cached(offset, len);
        }
        if self.probes.take_skip() {
            return Cached::nothing(len);
        }
        let cached = descriptor.read_cached(offset, len)?;
        self.probes.note(matches!(cached, Cached::Hit(_)));
        Ok(cached)
    }

    fn sync(&self, descriptor: &Arc<Descriptor>, flags: FsyncFlags) -> Op<'static, ()> {
        let (completer, completion) = completion();
        let request = Request::new(descriptor, Action::Sync { flags, completer });
        begin(&self.shared, request, completion)
    }
}

impl Backend for OnRing {
    /// Runs a rare operation on the pool. A ring would also hand it to a kernel thread.
    fn run<T: Send + 'static>(
        &self,
        descriptor: &Arc<Descriptor>,
        work: impl FnOnce(&Descriptor) -> Result<T> + Send + 'static,
    ) -> Op<'static, T> {
        let descriptor = Arc::clone(descriptor);
        self.shared.pool.run(move || work(&descriptor))
    }

    fn read(&self, descriptor: &Arc<Descriptor>, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        match self.probe_cache(descriptor, offset, len) {
            Err(error) => Op::err(error),
            Ok(Cached::Hit(buffer)) => Op::ok(buffer),
            // Do not submit an empty read: its result of 0 would look like the end of the file.
            Ok(Cached::Miss { buffer, .. }) if buffer.is_empty() => Op::ok(buffer),
            Ok(Cached::Miss { buffer, filled: done }) => {
                let (completer, completion) = completion();
                let action = Action::Read { offset, buffer, done, completer };
                begin(&self.shared, Request::new(descriptor, action), completion)
            }
        }
    }

    fn write(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        data: Vec<u8>,
    ) -> Op<'static, Vec<u8>> {
        if data.is_empty() {
            return Op::ok(data);
        }
        let (completer, completion) = completion();
        let action = Action::Write { offset, buffer: data, done: 0, completer };
        begin(&self.shared, Request::new(descriptor, action), completion)
    }

    fn sync_data(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()> {
        self.sync(descriptor, FsyncFlags::DATASYNC)
    }

    fn sync_all(&self, descriptor: &Arc<Descriptor>) -> Op<'static, ()> {
        self.sync(descriptor, FsyncFlags::empty())
    }
}
