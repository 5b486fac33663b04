//! [`Connection`]: one HTTP/2 connection, from its handshake to its end.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ferrokit_cluster::Socket;
use ferrokit_proto::CALLS_PER_CONNECTION;
use ferrokit_proto::v1::Reason;
use ferrokit_tls::shown::ShownCertificate;
use ferrokit_tls::with_advice;
use http::HeaderValue;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tonic::codegen::StdError;

use super::Transport;
use super::access::{Certificate, Identity};
use super::budget::Account;
use super::call::{self, Outgoing};
use crate::lock;

/// Watches may hold [`CALLS_PER_CONNECTION`] streams, so there are some more for other calls. As
/// many writes of the largest entry must fit into the memory of a connection.
const STREAMS_MAX: u32 = CALLS_PER_CONNECTION + 48;
const WINDOW_BYTES: u32 = 512 << 10;
const HEADERS_BYTES_MAX: u32 = 8 << 10;
/// Finds clients whose machine has gone, and so ends their watches.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// How long a draining node waits for an idle client to confirm the end.
const LINGER: Duration = Duration::from_millis(250);

type Http2 = h2::server::Connection<Box<dyn Socket>, Outgoing>;

pub(super) struct Connection {
    pub(super) transport: Arc<Transport>,
    pub(super) account: Arc<Account>,
    pub(super) peer: SocketAddr,
    pub(super) worker: usize,
    /// Whether a call has passed the check of tokens. Other connections cannot keep their place.
    is_trusted: AtomicBool,
    /// The generation of secrets in which a call has last passed, and the token of its first one.
    trusted_in: AtomicU64,
    trusted_for: Mutex<Option<HeaderValue>>,
    certificate: OnceLock<Certificate>,
    endless_calls: Arc<Semaphore>,
}

impl Connection {
    pub(super) fn new(
        transport: Arc<Transport>,
        account: Arc<Account>,
        peer: SocketAddr,
        worker: usize,
    ) -> Self {
        let endless_calls = Arc::new(Semaphore::new(CALLS_PER_CONNECTION as usize));
        Self {
            transport,
            account,
            peer,
            worker,
            is_trusted: false.into(),
            trusted_in: 0.into(),
            trusted_for: Mutex::default(),
            certificate: OnceLock::new(),
            endless_calls,
        }
    }

    /// Who makes a call with this header.
    pub(super) fn identify(&self, authorization: Option<&HeaderValue>) -> tonic::Result<Identity> {
        let generation = self.transport.access.generation();
        let identity = self.transport.access.identify(authorization, self.certificate.get())?;
        // A gateway's connection carries many users, and must outlast the revocation of its first.
        if !self.is_trusted.load(Ordering::Relaxed)
            || self.trusted_in.load(Ordering::Relaxed) != generation
        {
            self.trusted_in.store(generation, Ordering::Relaxed);
            *lock(&self.trusted_for) = authorization.cloned();
            self.is_trusted.store(true, Ordering::Relaxed);
        }
        Ok(identity)
    }

    /// Completes if no call is authenticated in time: after the start, or after a revocation.
    async fn probation(&self) {
        loop {
            sleep(self.transport.stall_timeout).await;
            if !self.is_trusted.load(Ordering::Relaxed) {
                return;
            }
            let authorization = lock(&self.trusted_for).clone();
            if self.identify(authorization.as_ref()).is_err() {
                self.is_trusted.store(false, Ordering::Relaxed);
            }
        }
    }

    /// Keeps calls without an end from taking all streams. Other calls would wait in the client,
    /// for ever and without an error.
    pub(super) fn admit_endless_call(&self) -> tonic::Result<OwnedSemaphorePermit> {
        Arc::clone(&self.endless_calls).try_acquire_owned().map_err(|_| {
            Reason::Busy.status(format!(
                "a connection carries {CALLS_PER_CONNECTION} watches: open another one for more"
            ))
        })
    }

    pub(super) async fn serve(
        self: Arc<Self>,
        stream: std::net::TcpStream,
    ) -> Result<(), StdError> {
        let drain = &self.transport.drain;
        let mut draining = pin!(drain.begun());
        let mut probation = pin!(self.probation());
        let mut http2 = tokio::select! {
            http2 = self.handshake(stream) => http2?,
            () = &mut probation => return Err("the handshake took too long".into()),
            _ = &mut draining => return Ok(()),
        };
        tokio::select! {
            biased;
            ended = self.accept_calls(&mut http2) => return ended,
            () = probation => {}
            _ = draining => {}
        }
        http2.graceful_shutdown();
        let mut was_idle = self.account.is_idle();
        loop {
            if let Ok(ended) = timeout(LINGER, self.accept_calls(&mut http2)).await {
                return ended;
            }
            let is_idle = self.account.is_idle();
            if was_idle && is_idle || !self.is_trusted.load(Ordering::Relaxed) {
                return Ok(());
            }
            was_idle = is_idle;
        }
    }

    async fn handshake(&self, stream: std::net::TcpStream) -> Result<Http2, StdError> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
        let stream = TcpStream::from_std(stream)?;
        let generation = self.transport.access.generation();
        let io: Box<dyn Socket> = match self.transport.access.tls() {
            Some(tls) => {
                let stream = tls.accept(stream).await.map_err(|error| with_advice(&error))?;
                let chain = stream.get_ref().1.peer_certificates();
                if let Some(shown) = chain.and_then(ShownCertificate::new) {
                    self.certificate.get_or_init(|| Certificate::new(shown, generation));
                }
                Box::new(stream)
            }
            None => Box::new(stream),
        };
        let handshake = h2::server::Builder::new()
            .max_concurrent_streams(STREAMS_MAX)
            // A client may cancel all its calls at once.
            .max_pending_accept_reset_streams(STREAMS_MAX as usize)
            .max_concurrent_reset_streams(STREAMS_MAX as usize)
            .max_header_list_size(HEADERS_BYTES_MAX)
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(io);
        Ok(handshake.await?)
    }

    async fn accept_calls(self: &Arc<Self>, http2: &mut Http2) -> Result<(), StdError> {
        while let Some((request, respond)) = http2.accept().await.transpose()? {
            call::start(self, request, respond);
        }
        Ok(())
    }
}
