//! [`ThreadsFs`]: files on a bounded pool of I/O threads.
//!
//! This backend is portable, and is the automatic fallback where io_uring is refused. A read of
//! bytes that are in the page cache is answered on the caller's thread (`preadv2` with
//! `RWF_NOWAIT`); everything else becomes a task of the pool.
//!
//! Invariants: tasks own their buffers and keep their file open. The queue is bounded. If it is
//! full, an operation waits for room in its own future and blocks no thread.
//!
//! Thread-safety: any thread may use any file. Operations on one file run in any order unless one
//! is awaited before the next is begun.

mod file;
pub(crate) mod pool;

use std::sync::Arc;

use ferrokit_engine::{Env, Result};

use self::file::OnPool;
use self::pool::Pool;
use crate::fs::File;
use crate::posix::namespace::PosixFs;
use crate::posix::{Descriptor, PosixFile};

/// Options of a [`ThreadsFs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThreadsOptions {
    /// The number of I/O threads, and so of concurrent device operations.
    pub threads: usize,
    /// Operations queued for a thread. Further ones wait in their futures.
    pub queue_len: usize,
    /// Whether a read is first tried on the caller's thread, where it is answered if the page cache
    /// has it all. Without that every read goes through a thread, for comparison.
    pub reads_cached_inline: bool,
}

impl Default for ThreadsOptions {
    fn default() -> Self {
        Self { threads: 8, queue_len: 256, reads_cached_inline: true }
    }
}

/// The [`Fs`](crate::Fs) of the machine, on a pool of threads.
pub struct ThreadsFs {
    pool: Arc<Pool>,
    reads_cached_inline: bool,
}

impl ThreadsFs {
    /// Creates a file system with its own pool. Dropping the last handle to it or its files waits
    /// for the operations in flight.
    ///
    /// # Errors
    /// `InvalidArgument` for a pool of no threads or no queue, `Io` if no thread can be started.
    pub fn new(env: &Env, options: ThreadsOptions) -> Result<Self> {
        let pool = Pool::start(env, "ferrokit-io", options.threads, options.queue_len)?;
        Ok(Self { pool, reads_cached_inline: options.reads_cached_inline })
    }
}

impl PosixFs for ThreadsFs {
    const BACKEND: &'static str = "threads";

    fn reads_cached_inline(&self) -> bool {
        self.reads_cached_inline
    }

    fn file(&self, descriptor: Descriptor) -> Arc<dyn File> {
        Arc::new(PosixFile::new(descriptor, OnPool(Arc::clone(&self.pool))))
    }
}
