//! Unix sockets: the file that the server listens on, and a connection as a [`Transport`].

#![expect(clippy::disallowed_methods, reason = "a socket exists only on the real machine")]

use std::fs::Permissions;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream as StdStream};
use std::sync::Arc;
use std::task::{Context, Poll};

use ferrokit_engine::{Error, ErrorKind, Result};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::Interest;
use tokio::net::UnixStream;

use super::reactor::{Reactor, RingStream};
use super::transport::{Detached, PlainSocket, Transport};
use crate::clients::address::Address;
use crate::clients::client::Endpoints;
use crate::configuration::settings::Settings;
use crate::configuration::settings::paths::absolute;

/// The listening socket, which all workers share. Dropping it removes its file.
pub(crate) struct SocketFile {
    pub path: Arc<str>,
    listener: UnixListener,
    _removal: Removal,
}

/// The absolute path of a file that this server has created.
struct Removal(String);

impl Drop for Removal {
    fn drop(&mut self) {
        // A file that stays is replaced at the next start.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl SocketFile {
    /// Listens on `unixsocket`, if that is set.
    ///
    /// # Errors
    /// `Locked` if another process listens there, `InvalidArgument` for any other obstacle.
    pub(super) fn listen(settings: &Settings, backlog: i32) -> Result<Option<Self>> {
        let path = settings.unixsocket.to_text();
        if path.is_empty() {
            return Ok(None);
        }
        let listening = remove_stale(&path).and_then(|()| Self::bind(&path, settings, backlog));
        listening.map(Some).map_err(|error| {
            let is_taken = error.kind() == io::ErrorKind::AddrInUse;
            let kind = if is_taken { ErrorKind::Locked } else { ErrorKind::InvalidArgument };
            Error::new(
                kind,
                "server.listen",
                format!("{path}: {error}; choose another --unixsocket"),
            )
        })
    }

    fn bind(path: &str, settings: &Settings, backlog: i32) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&SockAddr::unix(path)?)?;
        let removal = Removal(absolute(path));
        // No client can connect before `listen`, so none gets in with the umask's permissions.
        if let mode @ 1.. = settings.unixsocketperm.get() {
            std::fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        socket.listen(backlog)?;
        socket.set_nonblocking(true)?;
        Ok(Self { path: path.into(), listener: socket.into(), _removal: removal })
    }

    /// A handle for one worker.
    pub(super) fn share(&self) -> io::Result<UnixListener> {
        self.listener.try_clone()
    }
}

/// Removes the socket of a server that has crashed, and no other file.
fn remove_stale(path: &str) -> io::Result<()> {
    let Ok(metadata) = std::fs::symlink_metadata(path) else { return Ok(()) };
    if !metadata.file_type().is_socket() {
        return Err(io::Error::other("the file exists, and is no socket"));
    }
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // A listener with a full queue would make the probe wait.
    probe.set_nonblocking(true)?;
    match probe.connect(&SockAddr::unix(path)?) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path)
        }
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::new(io::ErrorKind::AddrInUse, "another process listens there")),
    }
}

/// Sets the options of a connection that was just accepted at `path`, and returns its addresses.
pub(crate) fn prepare(stream: &StdStream, path: &Arc<str>) -> io::Result<Endpoints> {
    stream.set_nonblocking(true)?;
    let address = Address::Unix(Arc::clone(path));
    Ok(Endpoints {
        peer: address.clone(),
        local: address,
        descriptor: stream.as_raw_fd(),
        is_of_studio: false,
    })
}

impl Transport for UnixStream {
    fn poll_read_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        UnixStream::poll_read_ready(self, cx)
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
            None => Box::new(UnixStream::from_std(*self)?),
        })
    }
}

impl PlainSocket for UnixStream {
    fn descriptor(&self) -> RawFd {
        self.as_raw_fd()
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        UnixStream::try_read(self, buffer)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        UnixStream::try_write(self, bytes)
    }

    fn clear_readiness(&self) {
        let is_empty = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = self.try_io(Interest::READABLE, is_empty);
    }
}
