//! [`Polled`]: a listening socket or a ring of files, for which a worker waits.
//!
//! Registering a descriptor with tokio is the one unsafe step.

use std::future::poll_fn;
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixListener;

use ferrokit_storage::ThreadIo;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::reactor::{Reactor, Registration};

/// A value that keeps the same descriptor open until it is dropped.
///
/// # Safety
/// Otherwise tokio would watch a descriptor that has become another file.
pub(crate) unsafe trait OwnsDescriptor: AsRawFd {}

// SAFETY: the listener closes its descriptor only when it is dropped.
unsafe impl OwnsDescriptor for TcpListener {}
// SAFETY: the listener closes its descriptor only when it is dropped.
unsafe impl OwnsDescriptor for UnixListener {}
// SAFETY: the ring closes its descriptor only when it is dropped.
unsafe impl OwnsDescriptor for FileRing {}

/// The io_uring for the files of a thread.
pub(crate) struct FileRing(pub(crate) Box<dyn ThreadIo>);

impl AsRawFd for FileRing {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// A descriptor in the reactor of this thread, or else in its runtime.
pub(crate) enum Polled<T: OwnsDescriptor> {
    Reactor(Registration, T),
    Runtime(AsyncFd<T>),
}

impl<T: OwnsDescriptor> Polled<T> {
    /// # Errors
    /// Those of the runtime.
    pub(crate) fn new(owner: T) -> io::Result<Self> {
        if let Some(reactor) = Reactor::current() {
            return Ok(Self::Reactor(Registration::new(reactor, owner.as_raw_fd()), owner));
        }
        Self::in_runtime(owner)
    }

    /// For a descriptor that must close with its process. A ring keeps those that it waits for open
    /// for some time after a crash, and then a restarted server would find its port taken.
    ///
    /// # Errors
    /// Those of the runtime.
    pub(crate) fn in_runtime(owner: T) -> io::Result<Self> {
        // SAFETY: the descriptor must stay the same and open while it is registered. The `AsyncFd`
        // takes it off the poll before it drops its owner, and gives no mutable access here.
        Ok(Self::Runtime(unsafe { AsyncFd::register_with_interest(owner, Interest::READABLE) }?))
    }

    pub(crate) fn get(&self) -> &T {
        match self {
            Self::Reactor(_, owner) => owner,
            Self::Runtime(polled) => polled.get_ref(),
        }
    }

    /// Waits until the descriptor has become readable. The caller must exhaust it before it waits
    /// again.
    ///
    /// # Errors
    /// Those of the runtime.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Reactor(registration, _) => {
                poll_fn(|cx| registration.poll_readable(cx)).await;
                registration.clear_readable();
            }
            Self::Runtime(polled) => polled.readable().await?.clear_ready(),
        }
        Ok(())
    }

    /// Repeats `attempt` until it need not wait.
    pub(crate) async fn retry<R>(&self, attempt: impl Fn(&T) -> io::Result<R>) -> io::Result<R> {
        loop {
            match attempt(self.get()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.readable().await?,
                outcome => return outcome,
            }
        }
    }
}
