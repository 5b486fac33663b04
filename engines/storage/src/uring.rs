//! [`UringFs`]: files through io_uring.
//!
//! An operation reaches a ring in one of two ways:
//! - A [registered](crate::Fs::register_thread) thread has its own ring ([`ThreadRing`]). The
//!   thread pushes operations without a system call, submits them in batches, and reaps their
//!   completions between its other work.
//! - All other operations go through a bounded queue to one shared ring. That ring's thread submits
//!   all queued operations in one batch.
//!
//! A read of bytes that are in the page cache needs neither: it is answered on the caller's thread.
//! A thread with its own ring seldom tries that on a file whose bytes are often not cached.
//! [`File::read_direct`] then bypasses the cache.
//!
//! Invariants: buffers and descriptors belong to the ring from the push to the completion, whatever
//! becomes of the future; a ring never has more operations in flight than its completion queue
//! holds, so that none overflows. Short reads and writes go on where they stopped.
//!
//! Thread-safety: any thread may use any file. Operations on one file run in any order unless one
//! is awaited before the next is begun.

mod cache_probes;
mod direct;
mod event;
mod file;
mod request;
mod ring;
mod shared_ring;
mod thread_ring;

pub use thread_ring::ThreadRing;

use std::sync::Arc;

use ferrokit_engine::{Env, Error, ErrorKind, Result};

use self::file::OnRing;
use self::shared_ring::SharedRing;
use crate::fs::{File, ThreadIo};
use crate::posix::namespace::PosixFs;
use crate::posix::{Descriptor, PosixFile};

/// Options of a [`UringFs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UringOptions {
    /// Operations in flight on the shared ring. A power of two, 2 to 4096.
    pub shared_entries: u32,
    /// Operations in flight on the ring of a registered thread. A power of two, 2 to 4096.
    pub thread_entries: u32,
    /// Operations queued for the shared ring. Further ones wait in their futures.
    pub queue_len: usize,
    /// Whether a read is first tried on the caller's thread, where it is answered if the page cache
    /// has it all. Without that every read goes through a ring, for comparison.
    pub reads_cached_inline: bool,
}

impl Default for UringOptions {
    fn default() -> Self {
        Self { shared_entries: 256, thread_entries: 128, queue_len: 256, reads_cached_inline: true }
    }
}

/// The [`Fs`](crate::Fs) of the machine, through io_uring.
pub struct UringFs {
    shared: Arc<SharedRing>,
}

impl UringFs {
    /// Creates a file system with its own shared ring. Dropping the last handle to it or its files
    /// waits for the operations in flight.
    ///
    /// # Errors
    /// `Unsupported` where the kernel or a security policy refuses io_uring, or it lacks an
    /// operation; `InvalidArgument` for sizes out of range; `Io` if no thread can be started.
    pub fn new(env: &Env, options: UringOptions) -> Result<Self> {
        for entries in [options.shared_entries, options.thread_entries] {
            if !entries.is_power_of_two() || !(2..=4096).contains(&entries) {
                return Err(Error::invalid(
                    "uring.start",
                    format!("a ring of {entries} entries: powers of two from 2 to 4096"),
                ));
            }
        }
        if options.queue_len == 0 {
            return Err(Error::invalid("uring.start", "a queue of no length"));
        }
        Ok(Self { shared: SharedRing::start(env, options)? })
    }
}

/// Returns the error for a system that refuses io_uring.
#[cold]
fn refused(error: std::io::Error) -> Error {
    Error::new(
        ErrorKind::Unsupported,
        "uring.start",
        "io_uring is refused here (by the kernel, or by a security policy such as that of a \
         container); use the threads backend",
    )
    .with_source(error)
}

impl PosixFs for UringFs {
    const BACKEND: &'static str = "uring";

    fn reads_cached_inline(&self) -> bool {
        self.shared.options.reads_cached_inline
    }

    fn file(&self, descriptor: Descriptor) -> Arc<dyn File> {
        Arc::new(PosixFile::new(descriptor, OnRing::new(Arc::clone(&self.shared))))
    }

    fn thread_io(&self) -> Result<Option<Box<dyn ThreadIo>>> {
        Ok(Some(Box::new(ThreadRing::register(&self.shared)?)))
    }
}
