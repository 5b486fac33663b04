//! [`Systemd`]: the notifications of a service with `Type=notify`.

use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The variable that names systemd's socket.
pub const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// The service manager of the process. The default is none.
#[derive(Debug, Default)]
pub struct Systemd {
    socket: Option<SocketAddr>,
}

impl Systemd {
    /// The manager that [`SOCKET_VARIABLE`] names, if it is set.
    ///
    /// # Errors
    /// The variable holds no address.
    pub fn from_environment() -> io::Result<Self> {
        let name = std::env::var(SOCKET_VARIABLE).ok();
        Ok(Self { socket: name.map(|name| address(&name)).transpose()? })
    }

    /// Whether there is a manager.
    pub fn is_present(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that the service is opening its engine.
    pub fn loading(&self) {
        self.tell("STATUS=Opening the engine\n");
    }

    /// Reports that the service is ready.
    pub fn ready(&self) {
        self.tell("READY=1\nSTATUS=Ready to accept connections\n");
    }

    /// Reports that the service is about to end.
    pub fn stopping(&self) {
        self.tell("STOPPING=1\nSTATUS=Stopping\n");
    }

    fn tell(&self, state: &str) {
        let Some(address) = &self.socket else { return };
        let told = UnixDatagram::unbound()
            .and_then(|socket| socket.send_to_addr(state.as_bytes(), address));
        if let Err(error) = told {
            tracing::warn!(%error, "systemd was not told");
        }
    }
}

fn address(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.strip_prefix('@') {
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
