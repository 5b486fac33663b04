//! [`Studio`]: the thread that serves browsers. Their number and their patience are bounded.

use std::cell::RefCell;
use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener as StdListener};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Env, Error, ErrorKind, Result};
use ferrokit_redis_client::Stream;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::attempts::network_of;
use crate::guard::Guard;
use crate::routes::Site;
use crate::{Backend, Endpoints};

const OPERATION: &str = "--studio-addr";
const CONNECTIONS_MAX: usize = 256;
/// So one machine cannot take them all. A proxy may need many.
const CONNECTIONS_OF_NETWORK_MAX: usize = 96;
/// For the handshake of TLS, and for the head of the next request.
const HEAD_TIME: Duration = Duration::from_secs(15);
const HEAD_BYTES_MAX: usize = 32 << 10;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const UPKEEP_PERIOD: Duration = Duration::from_secs(30);

/// Where a studio is reached.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// Port 0 takes a free one.
    pub address: SocketAddr,
    /// The names under which browsers may reach it, beside `localhost` and addresses.
    pub hosts: Vec<String>,
}

impl Options {
    /// Without further names.
    pub fn new(address: SocketAddr) -> Self {
        Self { address, hosts: Vec::new() }
    }
}

/// A running studio. Dropping it closes all its connections, and waits for its thread.
pub struct Studio {
    url: String,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Studio {
    /// Listens, and serves on a thread.
    ///
    /// # Errors
    /// `Locked` if the address is taken; `InvalidArgument` if it cannot be used, or if it is no
    /// loopback address while the default user needs no password; `Io` without a thread.
    pub fn start(options: Options, backend: Arc<dyn Backend>, env: &Env) -> Result<Self> {
        let Options { address, hosts } = options;
        let is_loopback = address.ip().to_canonical().is_loopback();
        if !is_loopback && backend.takes_any_password(b"default") {
            let why = "without a password the studio listens only on loopback; set requirepass";
            return Err(Error::invalid(OPERATION, why));
        }
        let listener = bind(address)?;
        let failed = |error| Error::io(OPERATION, error);
        let scheme = if backend.tls().is_some() { "https" } else { "http" };
        if !is_loopback && backend.tls().is_none() {
            tracing::warn!("the studio sends passwords and data unencrypted; set studio-tls");
        }
        let url = format!("{scheme}://{}", listener.local_addr().map_err(failed)?);
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().map_err(failed)?;
        let listener = {
            let _inside = runtime.enter();
            TcpListener::from_std(listener).map_err(failed)?
        };
        let (stop, stopped) = oneshot::channel();
        let clock = Arc::clone(&env.clock);
        let body = Box::new(move || {
            let site = Rc::new(Site::new(Guard { hosts, is_loopback }, backend, clock));
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    never = accept(listener, &site) => match never {},
                    never = keep_up(&site) => match never {},
                    _ = stopped => {}
                }
            });
        });
        let thread = env.spawner.spawn("ferrokit-studio", body).map_err(failed)?;
        Ok(Self { url, running: Some((stop, thread)) })
    }

    /// Its address for a browser, such as `http://127.0.0.1:8001`.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for Studio {
    fn drop(&mut self) {
        let Some((stop, thread)) = self.running.take() else { return };
        drop(stop);
        if thread.join().is_err() {
            tracing::error!("the thread of the studio panicked");
        }
    }
}

fn bind(address: SocketAddr) -> Result<StdListener> {
    let listener = StdListener::bind(address);
    listener.and_then(|it| it.set_nonblocking(true).map(|()| it)).map_err(|error| {
        let is_taken = error.kind() == io::ErrorKind::AddrInUse;
        let kind = if is_taken { ErrorKind::Locked } else { ErrorKind::InvalidArgument };
        Error::new(kind, OPERATION, format!("{address}: {error}; choose another"))
    })
}

async fn keep_up(site: &Site) -> Infallible {
    loop {
        sleep(UPKEEP_PERIOD).await;
        site.end_what_is_idle();
    }
}

/// The number of connections from each network.
type Counts = Rc<RefCell<HashMap<IpAddr, usize>>>;

/// Counts a connection until it is dropped.
struct Seat(Counts, IpAddr);

impl Seat {
    fn take(counts: &Counts, peer: IpAddr) -> Option<Self> {
        let network = network_of(peer);
        let mut table = counts.borrow_mut();
        if table.values().sum::<usize>() >= CONNECTIONS_MAX
            || table.get(&network) >= Some(&CONNECTIONS_OF_NETWORK_MAX)
        {
            return None;
        }
        *table.entry(network).or_default() += 1;
        Some(Self(Rc::clone(counts), network))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut table = self.0.borrow_mut();
        table.entry(self.1).and_modify(|count| *count -= 1);
        table.retain(|_, count| *count > 0);
    }
}

async fn accept(listener: TcpListener, site: &Rc<Site>) -> Infallible {
    let counts = Counts::default();
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "the studio has not accepted a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(seat) = Seat::take(&counts, peer.ip()) else { continue };
        let site = Rc::clone(site);
        spawn_local(async move {
            if let Err(error) = serve(stream, peer, site).await {
                tracing::debug!(%peer, %error, "a connection of the studio has failed");
            }
            drop(seat);
        });
    }
}

async fn serve(stream: TcpStream, peer: SocketAddr, site: Rc<Site>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let ends = Endpoints { peer, local: stream.local_addr()? };
    let stream: Box<dyn Stream> = match site.backend.tls() {
        Some(tls) => Box::new(timeout(HEAD_TIME, TlsAcceptor::from(tls).accept(stream)).await??),
        None => Box::new(stream),
    };
    let service = service_fn(|request| {
        let site = Rc::clone(&site);
        async move { Ok::<_, Infallible>(site.answer(request, ends).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME).max_buf_size(HEAD_BYTES_MAX);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}
