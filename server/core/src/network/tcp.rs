//! TCP as a [`Transport`].

use std::io;
use std::net::TcpStream as StdStream;
use std::os::fd::{AsRawFd, RawFd};
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::reactor::{Reactor, RingStream};
use super::transport::{Detached, PlainSocket, Transport};
use crate::clients::address::Address;
use crate::clients::client::Endpoints;
use crate::configuration::settings::Settings;

/// A silent connection is given up after this many probes.
const KEEPALIVE_PROBES: u32 = 3;

/// Sets the options of a connection that was just accepted, and returns its addresses.
pub(crate) fn prepare(stream: &StdStream, settings: &Settings) -> io::Result<Endpoints> {
    stream.set_nonblocking(true)?;
    let peer = Address::Tcp(stream.peer_addr()?);
    let local = Address::Tcp(stream.local_addr()?);
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "replies may be delayed");
    }
    let keepalive_secs = settings.tcp_keepalive.get_unsigned();
    if keepalive_secs > 0
        && let Err(error) = keep_alive(stream, Duration::from_secs(keepalive_secs))
    {
        tracing::debug!(%error, "a silent connection is not probed");
    }
    Ok(Endpoints { peer, local, descriptor: stream.as_raw_fd(), is_of_studio: false })
}

/// Makes the system probe a silent connection three times before it is given up.
fn keep_alive(stream: &StdStream, after: Duration) -> io::Result<()> {
    let interval = (after / KEEPALIVE_PROBES).max(Duration::from_secs(1));
    let probes = TcpKeepalive::new().with_time(after).with_interval(interval);
    SockRef::from(stream).set_tcp_keepalive(&probes.with_retries(KEEPALIVE_PROBES))
}

impl Transport for TcpStream {
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        TcpStream::poll_read_ready(self, cx)
    }

    fn plain(&self) -> Option<&(dyn PlainSocket + 'static)> {
        Some(self)
    }

    fn detach(self: Box<Self>) -> io::Result<Box<dyn Detached>> {
        Ok(Box::new(self.into_std()?))
    }
}

impl Detached for StdStream {
    fn attach(self: Box<Self>) -> io::Result<Box<dyn Transport>> {
        Ok(match Reactor::current() {
            Some(reactor) => Box::new(RingStream::new(reactor, *self)),
            None => Box::new(TcpStream::from_std(*self)?),
        })
    }
}

impl PlainSocket for TcpStream {
    fn descriptor(&self) -> RawFd {
        self.as_raw_fd()
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        TcpStream::try_read(self, buffer)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        TcpStream::try_write(self, bytes)
    }

    fn clear_readiness(&self) {
        let is_empty = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = self.try_io(Interest::READABLE, is_empty);
    }
}
