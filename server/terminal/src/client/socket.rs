//! [`Socket`]: a blocking socket whose waits end after a timeout, or when the user interrupts them.

use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_redis_client::blocking::connect;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::Address;

/// A wait looks for an interrupt this often.
const TICK: Duration = Duration::from_millis(100);

/// A flag that ends the waits of all sockets that have it.
#[derive(Clone, Default)]
pub(crate) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    /// From now on, Ctrl-C raises the flag and does not end the process.
    pub(crate) fn catch_ctrl_c(&self) -> io::Result<()> {
        signal_hook::flag::register(signal_hook::consts::SIGINT, Arc::clone(&self.0)).map(drop)
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

pub(super) struct Socket {
    /// It is in non-blocking mode, and waits by `poll`.
    fd: OwnedFd,
    interrupt: Interrupt,
    /// How long one read or write may wait. `None` is for ever.
    pub(super) timeout: Option<Duration>,
}

impl Socket {
    pub(super) fn connect(
        address: &Address,
        timeout: Duration,
        interrupt: Interrupt,
    ) -> io::Result<Self> {
        let fd: OwnedFd = match address {
            Address::Tcp { host, port } => connect((host.as_str(), *port), timeout)?.into(),
            Address::Unix(path) => UnixStream::connect(path)?.into(),
        };
        rustix::io::ioctl_fionbio(&fd, true)?;
        Ok(Self { fd, interrupt, timeout: Some(timeout) })
    }

    fn when_ready(
        &self,
        readiness: PollFlags,
        mut transfer: impl FnMut(&OwnedFd) -> Result<usize, Errno>,
    ) -> io::Result<usize> {
        let tick = Timespec::try_from(TICK).map_err(io::Error::other)?;
        let mut waited = Duration::ZERO;
        loop {
            // Not `ErrorKind::Interrupted`, after which the standard library tries again.
            if self.interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            match transfer(&self.fd) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                outcome => return Ok(outcome?),
            }
            if self.timeout.is_some_and(|timeout| waited >= timeout) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match poll(&mut [PollFd::new(&self.fd, readiness)], Some(&tick)) {
                Ok(0) => waited += TICK,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.when_ready(PollFlags::IN, |fd| rustix::io::read(fd, &mut *buffer))
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.when_ready(PollFlags::OUT, |fd| rustix::io::write(fd, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
