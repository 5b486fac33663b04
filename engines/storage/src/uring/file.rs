//! [`OnRing`]: sends the reads, writes and syncs of a file through a ring.

use std::sync::{Arc, OnceLock};

use ferrokit_engine::{Op, Result};
use io_uring::types::FsyncFlags;

use super::cache_probes::CacheProbes;
use super::direct::{DirectFile, DirectRead};
use super::request::{Action, Request};
use super::shared_ring::SharedRing;
use super::thread_ring::{begin, has_own_ring};
use crate::completion::completion;
use crate::posix::{Backend, CACHED_READ_BYTES_MAX, Cached, Descriptor};

pub(super) struct OnRing {
    shared: Arc<SharedRing>,
    probes: CacheProbes,
    /// Opened for the first direct read.
    direct: OnceLock<Option<Arc<DirectFile>>>,
}

impl OnRing {
    pub(super) fn new(shared: Arc<SharedRing>) -> Self {
        Self { shared, probes: CacheProbes::default(), direct: OnceLock::new() }
    }

    /// Whether a read is better off without asking the page cache first.
    fn skips_probe(&self, len: usize) -> bool {
        self.is_adaptive(len) && self.probes.take_skip()
    }

    /// The shared ring costs two switches of threads, which a hit should never pay.
    fn is_adaptive(&self, len: usize) -> bool {
        (1..=CACHED_READ_BYTES_MAX).contains(&len) && has_own_ring(&self.shared)
    }

    /// Reads what the page cache has.
    fn probe_cache(
        &self,
        descriptor: &Descriptor,
        offset: u64,
        len: usize,
        note: fn(&CacheProbes, bool),
    ) -> Result<Cached> {
        let cached = descriptor.read_cached(offset, len)?;
        if self.is_adaptive(len) {
            note(&self.probes, matches!(cached, Cached::Hit(_)));
        }
        Ok(cached)
    }

    /// Reads what a probe has left.
    fn read_rest(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        cached: Result<Cached>,
    ) -> Op<'static, Vec<u8>> {
        match cached {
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
        let cached = match self.skips_probe(len) {
            true => Cached::nothing(len),
            false => self.probe_cache(descriptor, offset, len, CacheProbes::note),
        };
        self.read_rest(descriptor, offset, cached)
    }

    /// The probes go on, so a file that the system has cached is read from there.
    fn read_direct(
        &self,
        descriptor: &Arc<Descriptor>,
        offset: u64,
        len: usize,
    ) -> Op<'static, Vec<u8>> {
        if !self.skips_probe(len) {
            let cached = self.probe_cache(descriptor, offset, len, CacheProbes::note_direct);
            return self.read_rest(descriptor, offset, cached);
        }
        let file = self.direct.get_or_init(|| DirectFile::of(descriptor));
        let Some(read) = file.as_ref().and_then(|file| DirectRead::new(file, offset, len)) else {
            return self.read_rest(descriptor, offset, Cached::nothing(len));
        };
        let (completer, completion) = completion();
        let action = Action::ReadDirect { read, completer };
        begin(&self.shared, Request::new(descriptor, action), completion)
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
