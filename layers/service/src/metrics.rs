//! Serves `/metrics` for Prometheus, `/health` and `/ready` over HTTP at `metrics-addr`, on a thread
//! of its own.
//!
//! The number of connections and the time of each are bounded. When there are too many, a new
//! connection replaces the oldest one that is not being answered.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt::Write;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::{Error, Result, Spawner};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{AbortHandle, LocalSet, spawn_local};

/// The most connections at a time.
const CONNECTIONS_MAX: usize = 32;
/// How long a connection may be open.
const CONNECTION_TIME: Duration = Duration::from_secs(30);
/// How long a request's head may take.
const HEAD_TIME: Duration = Duration::from_secs(2);
/// Bytes of a request's head.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Pause after an accept that failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A service that reports about itself. It is called on the thread of the metrics.
pub trait Observed: Send + Sync + 'static {
    /// The body of `/metrics`. [`metric`] and [`head`] write its format.
    fn metrics(&self) -> Pin<Box<dyn Future<Output = String> + '_>>;

    /// Why the service cannot do its work now, if so.
    fn trouble(&self) -> Option<String>;

    /// Why no clients should be sent to the service now, if so. By default that is any trouble.
    fn unreadiness(&self) -> Pin<Box<dyn Future<Output = Option<String>> + '_>> {
        Box::pin(async { self.trouble() })
    }
}

/// The listening socket, before the service can answer.
pub struct MetricsSocket(StdListener);

impl MetricsSocket {
    /// Listens at `address`; nowhere if it is empty.
    ///
    /// # Errors
    /// `InvalidArgument` if the address cannot be used.
    pub fn bind(address: &str) -> Result<Option<Self>> {
        if address.is_empty() {
            return Ok(None);
        }
        let bound = || {
            let listener = StdListener::bind(address)?;
            listener.set_nonblocking(true)?;
            Ok(listener)
        };
        bound().map(|listener| Some(Self(listener))).map_err(|error: std::io::Error| {
            Error::invalid("--metrics-addr", format!("{address}: {error}; choose another"))
        })
    }

    /// Serves on a thread until [`MetricsServer::stop`].
    ///
    /// # Errors
    /// `Io` if no thread can be started.
    pub fn serve(
        self,
        observed: Arc<dyn Observed>,
        spawner: &dyn Spawner,
    ) -> Result<MetricsServer> {
        let failed = |error| Error::io("server.metrics", error);
        let address = self.0.local_addr().map_err(failed)?;
        let stop = Arc::new(Notify::new());
        let stopped = Arc::clone(&stop);
        let body = Box::new(move || run(self.0, observed, &stopped));
        let thread = spawner.spawn("ferrokit-metrics", body).map_err(failed)?;
        Ok(MetricsServer { stop, thread, address })
    }
}

/// The running thread.
pub struct MetricsServer {
    stop: Arc<Notify>,
    thread: JoinHandle<()>,
    address: SocketAddr,
}

impl MetricsServer {
    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Closes all connections and waits for the thread.
    pub fn stop(self) {
        self.stop.notify_one();
        if self.thread.join().is_err() {
            tracing::error!("the metrics' thread panicked");
        }
    }
}

fn run(listener: StdListener, observed: Arc<dyn Observed>, stop: &Notify) {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return tracing::error!(%error, "there are no metrics: no runtime"),
    };
    LocalSet::new().block_on(&runtime, async {
        match TcpListener::from_std(listener) {
            Ok(listener) => tokio::select! {
                () = accept(listener, observed) => {}
                () = stop.notified() => {}
            },
            Err(error) => tracing::error!(%error, "there are no metrics: no listener"),
        }
    });
}

/// A scraper's connection.
struct Scraper {
    number: u64,
    /// A request has arrived and is being answered.
    is_answered: Rc<Cell<bool>>,
    task: AbortHandle,
}

/// All connections, the oldest first.
#[derive(Default)]
struct Scrapers {
    connected: RefCell<VecDeque<Scraper>>,
    disconnected: Notify,
}

impl Scrapers {
    /// Waits until there is room for another connection, which may end the oldest one that is not
    /// being answered.
    async fn make_room(&self) {
        while self.connected.borrow().len() >= CONNECTIONS_MAX {
            match self.remove_oldest() {
                Some(scraper) => scraper.task.abort(),
                None => self.disconnected.notified().await,
            }
        }
    }

    fn remove_oldest(&self) -> Option<Scraper> {
        let mut connected = self.connected.borrow_mut();
        let oldest = connected.iter().position(|scraper| !scraper.is_answered.get())?;
        connected.remove(oldest)
    }
}

/// Removes a connection when it has ended.
struct Disconnect(Rc<Scrapers>, u64);

impl Drop for Disconnect {
    fn drop(&mut self) {
        self.0.connected.borrow_mut().retain(|scraper| scraper.number != self.1);
        self.0.disconnected.notify_one();
    }
}

async fn accept(listener: TcpListener, observed: Arc<dyn Observed>) {
    let scrapers = Rc::new(Scrapers::default());
    for number in 0..u64::MAX {
        match listener.accept().await {
            Ok((stream, _)) => {
                scrapers.make_room().await;
                let observed = Arc::clone(&observed);
                let is_answered = Rc::new(Cell::new(false));
                let disconnect = Disconnect(Rc::clone(&scrapers), number);
                let answered = Rc::clone(&is_answered);
                let task = spawn_local(async move {
                    let _disconnect = disconnect;
                    let serving = serve(stream, observed, &answered);
                    let _ = tokio::time::timeout(CONNECTION_TIME, serving).await;
                });
                let scraper = Scraper { number, is_answered, task: task.abort_handle() };
                scrapers.connected.borrow_mut().push_back(scraper);
            }
            Err(error) => {
                tracing::warn!(%error, "a scraper was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, observed: Arc<dyn Observed>, is_answered: &Cell<bool>) {
    let service = service_fn(async |request| {
        is_answered.set(true);
        let response = answer(request, observed.as_ref()).await;
        is_answered.set(false);
        response
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.max_buf_size(HEAD_BYTES_MAX).timer(TokioTimer::new()).header_read_timeout(HEAD_TIME);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a scraper's connection ended");
    }
}

async fn answer(
    request: Request<Incoming>,
    observed: &dyn Observed,
) -> std::result::Result<Response<Full<Bytes>>, Infallible> {
    let (status, body) = match (request.method(), request.uri().path()) {
        (&Method::GET | &Method::HEAD, "/metrics") => (StatusCode::OK, observed.metrics().await),
        (&Method::GET | &Method::HEAD, "/health") => verdict(observed.trouble()),
        (&Method::GET | &Method::HEAD, "/ready") => verdict(observed.unreadiness().await),
        (_, "/metrics" | "/health" | "/ready") => (StatusCode::METHOD_NOT_ALLOWED, String::new()),
        _ => (StatusCode::NOT_FOUND, "there are /metrics, /health and /ready\n".to_owned()),
    };
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    if status == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    }
    Ok(response)
}

fn verdict(objection: Option<String>) -> (StatusCode, String) {
    match objection {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

/// Appends the metric `ferrokit_{name}`, which has no labels.
pub fn metric(out: &mut String, name: &str, kind: &str, help: &str, value: u64) {
    head(out, name, kind, help);
    // Writing to a string cannot fail.
    let _ = writeln!(out, "ferrokit_{name} {value}");
}

/// Appends the description of the metric `ferrokit_{name}`.
pub fn head(out: &mut String, name: &str, kind: &str, help: &str) {
    let _ = writeln!(out, "# HELP ferrokit_{name} {help}.\n# TYPE ferrokit_{name} {kind}");
}
