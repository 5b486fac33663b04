//! Serves the links that other nodes open. Nothing of a link is decoded before it is authenticated.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_tls::shown::ShownCertificate;
use ferrokit_tls::with_advice;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, abortable};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::dialer::{
    FRAME_BYTES, MESSAGE_BYTES_MAX, REMOVED, TOKEN_HEADER, WINDOW_BYTES, hello_in, put_hello,
};
use super::keyring::Credentials;
use super::meter::Meter;
use super::outbox::Outbox;
use super::tunnel::splice;
use super::{Incoming, Peers, Service, Socket};
use crate::NodeId;
use crate::wire::peer_server::{Peer, PeerServer};
use crate::wire::{Frame, Frames, Hello, detach};

/// How long a connection may stay without an authenticated link.
const PROBATION: Duration = Duration::from_secs(5);
/// A live link pings much more often.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);
const RECEIPT_PERIOD: Duration = Duration::from_millis(250);

pub(crate) const NO_SUCH_SERVICE: &str = "the node has no such service";
pub(crate) const IS_FOREIGN: &str = "it is a node of another cluster";
pub(crate) const WAS_REMOVED: &str = "was removed from the cluster";

/// Answers a call from a node. An error says why the call was not taken.
pub(crate) type Handler =
    Arc<dyn Fn(NodeId, Service, Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// What goes back to the caller, and the work that lasts as long as the stream.
type Exchange = (BoxStream<'static, Frames>, BoxFuture<'static, ()>);

#[derive(Clone)]
struct Listener {
    peers: Arc<Peers>,
    handler: Handler,
}

/// A connection that fails after its probation, unless it carries a link.
struct Accepted {
    socket: Box<dyn Socket>,
    connection: Connection,
    probation: Pin<Box<Sleep>>,
}

/// What a socket and its stream share.
#[derive(Clone, Default)]
struct Connection {
    is_trusted: Arc<AtomicBool>,
    meter: Arc<Meter>,
    certificate: Option<Arc<ShownCertificate>>,
}

pub(crate) fn removal_notice(node: NodeId) -> String {
    format!("node {node} {WAS_REMOVED}: to use the machine again, let it join with an empty store")
}

pub(crate) fn serve(peers: Arc<Peers>, handler: Handler, incoming: Incoming) {
    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_concurrent_streams(1);
    let dialer = Arc::clone(&peers.dialer);
    let service = PeerServer::new(Listener { peers, handler });
    let service = service.max_decoding_message_size(MESSAGE_BYTES_MAX);
    // A silent caller must not hold up others. Its probation ends its handshake.
    let incoming = incoming
        .map(move |socket| Accepted::new(socket, dialer.keyring.current().acceptor.clone()))
        .buffer_unordered(usize::MAX)
        .filter(|accepted| {
            if let Err(error) = accepted {
                tracing::debug!(error = with_advice(error), "the handshake of a peer has failed");
            }
            std::future::ready(accepted.is_ok())
        })
        .boxed();
    tokio::spawn(async move {
        if let Err(error) = server.serve_with_incoming(service, incoming).await {
            tracing::error!(%error, "peers are no longer accepted");
        }
    });
}

#[async_trait]
impl Peer for Listener {
    type ExchangeStream = BoxStream<'static, Result<Frames, Status>>;

    async fn exchange(
        &self,
        request: Request<Streaming<Frames>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let connection: Connection = request.extensions().get().cloned().unwrap_or_default();
        let token = request.metadata().get_bin(TOKEN_HEADER).and_then(|it| it.to_bytes().ok());
        let credentials =
            Credentials { token: token.unwrap_or_default(), certificate: connection.certificate };
        let admitted = self.admit(&credentials, request.metadata());
        let (hello, version) = admitted.inspect_err(|status| {
            tracing::debug!(error = status.message(), "a peer was refused")
        })?;
        if hello.node != 0 {
            self.peers.note_greeting(&hello);
        }
        let incoming = request.into_inner();
        let (outgoing, work) = match hello.onward.is_empty() {
            true => self.accept_link(hello.node, incoming, connection.meter),
            false => self.accept_tunnel(&hello, incoming).await?,
        };
        connection.is_trusted.store(true, Ordering::Relaxed);
        let (outgoing, sending) = abortable(outgoing);
        let mut work = tokio::spawn(work);
        let dialer = Arc::clone(&self.peers.dialer);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = &mut work => {}
                () = dialer.keyring.revocation(&credentials) => {
                    tracing::warn!(node = hello.node, "a link is closed, since its secret is revoked");
                    work.abort();
                    sending.abort();
                }
            }
            connection.is_trusted.store(false, Ordering::Relaxed);
        });

        let mut response = Response::new(outgoing.map(Ok).boxed());
        let own = self.peers.hello(hello.node);
        let greeting = Hello { oldest_version: version, newest_version: version, ..own };
        put_hello(response.metadata_mut(), &greeting);
        Ok(response)
    }
}

impl Listener {
    /// Returns the caller's greeting, and the newest version that both speak.
    fn admit(
        &self,
        credentials: &Credentials,
        metadata: &MetadataMap,
    ) -> Result<(Hello, u32), Status> {
        self.peers.dialer.keyring.current().admit(credentials).map_err(Status::unauthenticated)?;
        let hello = hello_in(metadata)?;
        let versions = &self.peers.dialer.versions;
        let version = hello.newest_version.min(*versions.end());
        if version < hello.oldest_version.max(*versions.start()) {
            let theirs = hello.oldest_version..=hello.newest_version;
            return Err(Status::failed_precondition(format!(
                "it speaks the protocols {versions:?} and the caller {theirs:?}: upgrade one release at a time"
            )));
        }
        let id = self.peers.id();
        let is_newcomer = hello.cluster.is_empty() && hello.node == 0;
        if !is_newcomer && hello.cluster != self.peers.identity.cluster {
            return Err(Status::failed_precondition(IS_FOREIGN));
        }
        if hello.target != 0 && hello.target != id {
            return Err(Status::not_found(format!("it is node {id}, not node {}", hello.target)));
        }
        if self.peers.is_removed(hello.node) {
            return Err(Status::new(REMOVED, removal_notice(hello.node)));
        }
        if !self.serves(hello.node) {
            return Err(Status::unavailable("it has retired"));
        }
        Ok((hello, version))
    }

    /// A removed node still takes visits, and tells other removed nodes what it knows.
    fn serves(&self, caller: NodeId) -> bool {
        !self.peers.retirement.initialized() || caller == 0 && self.peers.was_removed()
    }

    fn accept_link(&self, from: NodeId, calls: Streaming<Frames>, meter: Arc<Meter>) -> Exchange {
        let outbox = Arc::new(Outbox::default());
        outbox.open();
        let answers = Arc::clone(&outbox).stream();
        let listener = self.clone();
        let work = async move {
            tokio::select! {
                biased;
                () = listener.answer(from, calls, &outbox) => {}
                () = send_receipts(&meter, &outbox) => {}
            }
            outbox.close();
        };
        (answers.boxed(), Box::pin(work))
    }

    async fn accept_tunnel(
        &self,
        hello: &Hello,
        incoming: Streaming<Frames>,
    ) -> Result<Exchange, Status> {
        if hello.node == 0 {
            return Err(Status::failed_precondition("the caller has not joined"));
        }
        let socket = self.peers.connect_along(&hello.onward).await;
        let socket = socket.map_err(|error| Status::unavailable(error.to_string()))?;
        let (outgoing, outlet) = splice(socket);
        Ok((outgoing, Box::pin(outlet.pour(incoming))))
    }

    async fn answer(&self, from: NodeId, mut calls: Streaming<Frames>, outbox: &Arc<Outbox>) {
        while let Ok(Some(Frames { frames })) = calls.message().await
            && !self.peers.is_removed(from)
            && self.serves(from)
        {
            for Frame { id, service, body, .. } in frames {
                let refuse = |why: &str| Frame { id, refusal: why.into(), ..Frame::default() };
                match Service::of(service) {
                    None => outbox.push(refuse(NO_SUCH_SERVICE)),
                    Some(Service::Ping) => outbox.push(Frame { id, ..Frame::default() }),
                    Some(service)
                        if from == 0
                            && !matches!(
                                service,
                                Service::Join | Service::Visit | Service::Contacts
                            ) =>
                    {
                        outbox.push(refuse("the caller has not joined"));
                    }
                    Some(service) => {
                        let answer = match service {
                            Service::Path => Box::pin(Arc::clone(&self.peers).tell_path(body)),
                            _ => (self.handler)(from, service, detach(&body)),
                        };
                        let outbox = Arc::clone(outbox);
                        tokio::spawn(async move {
                            outbox.push(match answer.await {
                                Ok(body) => Frame { id, body, ..Frame::default() },
                                Err(refusal) => Frame { id, refusal, ..Frame::default() },
                            });
                        });
                    }
                }
            }
        }
    }
}

/// Tells the caller that its bytes arrive, since its pings may wait behind a large call. It returns
/// when the caller is silent.
async fn send_receipts(meter: &Meter, outbox: &Outbox) {
    loop {
        let heard = meter.bytes();
        match timeout(SILENCE_MAX, meter.step()).await {
            Ok(()) => outbox.push(Frame::default()),
            Err(_) if meter.bytes() == heard => return,
            Err(_) => {}
        }
        sleep(RECEIPT_PERIOD).await;
    }
}

impl Accepted {
    async fn new(socket: Box<dyn Socket>, tls: Option<TlsAcceptor>) -> io::Result<Self> {
        let mut connection = Connection::default();
        let probation = Box::pin(sleep(PROBATION));
        let mut socket: Box<dyn Socket> = Box::new(Arc::clone(&connection.meter).attach(socket));
        if let Some(tls) = tls {
            let stream = timeout(PROBATION, tls.accept(socket)).await??;
            let chain = stream.get_ref().1.peer_certificates();
            connection.certificate = chain.and_then(ShownCertificate::new).map(Arc::new);
            socket = Box::new(stream);
        }
        Ok(Self { socket, connection, probation })
    }
}

impl Connected for Accepted {
    type ConnectInfo = Connection;

    fn connect_info(&self) -> Connection {
        self.connection.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let is_trusted = self.connection.is_trusted.load(Ordering::Relaxed);
        if !is_trusted && self.probation.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
