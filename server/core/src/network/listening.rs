//! [`Listening`]: the listening sockets. Each worker has one for each address and port.
//!
//! Linux spreads connections over the sockets of a port. macOS would give them all to one, so there
//! the workers share one socket. The sockets can be replaced while the server runs: the new ones
//! listen before the old ones are closed.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::num::NonZeroUsize;
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, ErrorKind, Result};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::sync::Notify;

use super::inner::InnerListener;
use super::tls::Tls;
use super::unix::SocketFile;
use crate::configuration::settings::Settings;
use crate::system::lock;

/// A listening socket of one worker.
pub enum Listener {
    Tcp(TcpListener),
    Tls(TcpListener),
    Unix(UnixListener, Arc<str>),
}

impl Listener {
    /// A handle of the same socket for another worker.
    fn share(&self) -> Result<Self> {
        let shared = match self {
            Self::Tcp(socket) => socket.try_clone().map(Self::Tcp),
            Self::Tls(socket) => socket.try_clone().map(Self::Tls),
            Self::Unix(socket, path) => {
                socket.try_clone().map(|it| Self::Unix(it, Arc::clone(path)))
            }
        };
        shared.map_err(|error| Error::io("server.listen", error))
    }
}

/// Where the server listens by TCP.
#[derive(Clone, Default, PartialEq, Eq)]
struct Endpoints {
    plain: Vec<SocketAddr>,
    tls: Vec<SocketAddr>,
    /// These use TLS if any other does.
    admin: Vec<SocketAddr>,
}

impl Endpoints {
    /// The port without TLS; 0 if there is none.
    fn port(&self) -> u16 {
        self.plain.first().map_or(0, SocketAddr::port)
    }
}

/// The listening sockets of a server.
pub struct Listening {
    pub tls: Tls,
    pub inner: InnerListener,
    endpoints: Mutex<Endpoints>,
    unix: Option<SocketFile>,
    handovers: Box<[Handover]>,
    /// Whether all workers accept from the same TCP sockets.
    shares_sockets: bool,
}

/// Hands new sockets to a worker.
#[derive(Default)]
struct Handover {
    listeners: Mutex<Option<Vec<Listener>>>,
    changed: Notify,
}

impl Listening {
    /// Listens where the parameters say.
    ///
    /// # Errors
    /// `Locked`, `InvalidArgument` or `Io` for an address that cannot be listened on, saying what to
    /// do; `InvalidArgument` for a fault in the files or parameters of TLS.
    pub fn start(settings: &Settings) -> Result<Self> {
        let workers = match usize::try_from(settings.io_threads.get()) {
            Ok(0) | Err(_) => std::thread::available_parallelism().map_or(1, NonZeroUsize::get),
            Ok(workers) => workers,
        };
        let mut listening = Self::nowhere(workers);
        listening.tls.load(settings).map_err(|why| Error::invalid("server.tls", why))?;
        let endpoints = endpoints(settings, &Endpoints::default())?;
        listening.unix = SocketFile::listen(settings, backlog(settings))?;
        listening.hand_out(settings, endpoints)?;
        Ok(listening)
    }

    /// Listens nowhere.
    pub fn nowhere(workers: usize) -> Self {
        let handovers = (0..workers).map(|_| Handover::default()).collect();
        let shares_sockets = cfg!(not(target_os = "linux"));
        Self {
            tls: Tls::default(),
            inner: InnerListener::default(),
            endpoints: Mutex::default(),
            unix: None,
            handovers,
            shares_sockets,
        }
    }

    pub fn workers(&self) -> usize {
        self.handovers.len()
    }

    /// The port without TLS; 0 if there is none.
    pub fn port(&self) -> u16 {
        lock(&self.endpoints).port()
    }

    /// Waits for the sockets that replace those of a worker.
    pub async fn next(&self, worker: usize) -> Vec<Listener> {
        let handover = &self.handovers[worker];
        loop {
            handover.changed.notified().await;
            if let Some(listeners) = lock(&handover.listeners).take() {
                return listeners;
            }
        }
    }

    /// Listens where the parameters say now. Returns the port, if anything has changed.
    ///
    /// # Errors
    /// Those of [`start`](Self::start). The server then listens where it did before.
    pub fn change(&self, settings: &Settings) -> Result<Option<u16>> {
        let held = lock(&self.endpoints).clone();
        if held.plain.is_empty() && takes_free_port(settings) {
            // The operator has closed the plain port, and would not expect another one to open.
            return Err(Error::invalid("server.listen", "no port would be left; set port first"));
        }
        let endpoints = endpoints(settings, &held)?;
        if endpoints == held {
            return Ok(None);
        }
        self.hand_out(settings, endpoints)?;
        Ok(Some(self.port()))
    }

    fn hand_out(&self, settings: &Settings, endpoints: Endpoints) -> Result<()> {
        let mut per_worker: Vec<Vec<Listener>> = Vec::new();
        for _ in &self.handovers {
            let listeners = match per_worker.first() {
                Some(first) if self.shares_sockets => first.iter().map(Listener::share).collect(),
                _ => self.sockets(settings, &endpoints),
            };
            per_worker.push(listeners?);
        }
        *lock(&self.endpoints) = endpoints;
        for (handover, listeners) in self.handovers.iter().zip(per_worker) {
            *lock(&handover.listeners) = Some(listeners);
            handover.changed.notify_one();
        }
        Ok(())
    }

    /// The sockets of one worker.
    fn sockets(&self, settings: &Settings, endpoints: &Endpoints) -> Result<Vec<Listener>> {
        let plain = endpoints.plain.iter().map(|at| listen(settings, *at).map(Listener::Tcp));
        let tls = endpoints.tls.iter().map(|at| listen(settings, *at).map(Listener::Tls));
        let admin_kind = if endpoints.tls.is_empty() { Listener::Tcp } else { Listener::Tls };
        let admin = endpoints.admin.iter().map(|at| listen(settings, *at).map(admin_kind));
        let unix = self.unix.iter().map(|file| {
            let shared = file.share().map_err(|error| Error::io("server.listen", error))?;
            Ok(Listener::Unix(shared, Arc::clone(&file.path)))
        });
        plain.chain(tls).chain(admin).chain(unix).collect()
    }
}

/// Whether `port 0` means a free port. Beside TLS or a Unix socket it means none, as in Redis.
pub(crate) fn takes_free_port(settings: &Settings) -> bool {
    settings.port.get() == 0 && settings.tls_port.get() == 0 && settings.unixsocket.is_empty()
}

/// Where the server can listen. It already listens on `held`.
fn endpoints(settings: &Settings, held: &Endpoints) -> Result<Endpoints> {
    let held = [held.plain.as_slice(), &held.tls, &held.admin].concat();
    let [port, tls_port, admin_port] = [&settings.port, &settings.tls_port, &settings.admin_port]
        .map(|it| u16::try_from(it.get()).unwrap_or(0));
    if port != 0 && port == tls_port {
        let why = format!("port and tls-port are both {port}; for TLS alone, set port 0");
        return Err(Error::invalid("server.listen", why));
    }
    if admin_port != 0 && [port, tls_port].contains(&admin_port) {
        let why = format!("admin-port {admin_port} is also the port of the clients");
        return Err(Error::invalid("server.listen", why));
    }
    let mut endpoints = Endpoints::default();
    if admin_port != 0 {
        endpoints.admin = addresses(settings, admin_port, &held)?;
    }
    if port != 0 || takes_free_port(settings) {
        endpoints.plain = addresses(settings, port, &held)?;
    }
    if tls_port != 0 {
        endpoints.tls = addresses(settings, tls_port, &held)?;
    }
    Ok(endpoints)
}

/// The addresses of `bind` that can be listened on at a port. Port 0 is replaced by a free one.
fn addresses(settings: &Settings, mut port: u16, held: &[SocketAddr]) -> Result<Vec<SocketAddr>> {
    let mut addresses = Vec::new();
    for bind_address in &settings.bind.get().0 {
        let address = bind_address.address;
        if held.contains(&SocketAddr::new(address, port)) {
            addresses.push(address);
            continue;
        }
        // SO_REUSEPORT would let a second server share the port unnoticed. A socket without it
        // finds out whether another process listens. With port 0 the first such socket also picks
        // the port.
        let probe = match bind(address, port, PortUse::Exclusive) {
            Err(error) if bind_address.is_optional && error.kind() != ErrorKind::Locked => continue,
            probe => probe?,
        };
        addresses.push(address);
        if let Some(bound) = probe.local_addr().ok().and_then(|address| address.as_socket()) {
            port = bound.port();
        }
    }
    if addresses.is_empty() {
        return Err(Error::invalid("server.listen", "no address to listen on; give --bind"));
    }
    Ok(addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Sockets on another port of the same addresses.
///
/// # Errors
/// Those of [`Listening::start`].
pub fn listen_beside(settings: &Settings, port: u16) -> Result<Vec<TcpListener>> {
    addresses(settings, port, &[])?.into_iter().map(|at| listen(settings, at)).collect()
}

fn backlog(settings: &Settings) -> i32 {
    i32::try_from(settings.tcp_backlog.get()).unwrap_or(i32::MAX)
}

fn listen(settings: &Settings, at: SocketAddr) -> Result<TcpListener> {
    let socket = bind(at.ip(), at.port(), PortUse::SharedByWorkers)?;
    let failed = |error| cannot_listen(at.ip(), at.port(), error);
    socket.listen(backlog(settings)).map_err(failed)?;
    socket.set_nonblocking(true).map_err(failed)?;
    Ok(TcpListener::from(socket))
}

/// Whether other sockets may listen on the same port.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PortUse {
    Exclusive,
    SharedByWorkers,
}

fn bind(address: IpAddr, port: u16, port_use: PortUse) -> Result<Socket> {
    let at = SocketAddr::new(address, port);
    let bound = || {
        let socket = Socket::new(Domain::for_address(at), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_reuse_port(port_use == PortUse::SharedByWorkers)?;
        socket.bind(&at.into())?;
        Ok(socket)
    };
    bound().map_err(|error| cannot_listen(address, port, error))
}

fn cannot_listen(address: IpAddr, port: u16, error: std::io::Error) -> Error {
    let (kind, advice) = match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            (ErrorKind::Locked, "another process listens there; choose another --port")
        }
        std::io::ErrorKind::AddrNotAvailable => {
            (ErrorKind::InvalidArgument, "the machine has no such address; choose another --bind")
        }
        std::io::ErrorKind::PermissionDenied => {
            (ErrorKind::InvalidArgument, "the system does not allow it; choose a --port above 1023")
        }
        _ => (ErrorKind::Io, "choose another --bind or --port"),
    };
    let at = SocketAddr::new(address, port);
    Error::new(kind, "server.listen", format!("{at}: {advice}")).with_source(error)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};
    use std::time::Duration;

    use socket2::SockRef;

    use super::*;

    #[test]
    fn any_worker_can_accept_any_connection_from_a_shared_socket() {
        let listening = Listening { shares_sockets: true, ..Listening::nowhere(3) };
        let plain = vec![(Ipv4Addr::LOCALHOST, 0).into()];
        listening
            .hand_out(&Settings::default(), Endpoints { plain, ..Endpoints::default() })
            .unwrap();
        let mut first_address = None;
        for handover in &listening.handovers {
            let listeners = lock(&handover.listeners).take().unwrap();
            let [Listener::Tcp(socket)] = &listeners[..] else { panic!("one TCP socket") };
            let address = *first_address.get_or_insert(socket.local_addr().unwrap());
            let client = TcpStream::connect(address).unwrap();
            socket.set_nonblocking(false).unwrap();
            SockRef::from(socket).set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            assert_eq!(socket.accept().unwrap().1, client.local_addr().unwrap());
        }
    }
}
