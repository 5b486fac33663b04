//! How a worker accepts connections, and which ones it refuses.

use std::io;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::task::{JoinHandle, spawn_local};

use super::Worker;
use super::connection::{self, ConnectionState};
use super::fair_share::Turn;
use crate::access::audit::{Actor, Event};
use crate::clients::address::Address;
use crate::clients::client::Endpoints;
use crate::commands::Services;
use crate::network::listening::Listener;
use crate::network::polled::Polled;
use crate::network::transport::{Detached, Transport};
use crate::network::{tcp, unix};
use crate::system::rounds::next_round;

/// The answer to a client beyond `maxclients`.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// The answer to a client of another machine while there is no password.
const PROTECTED: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is \
    enabled and no password is set for the default user. Only this machine is served: set \
    requirepass, or, if nobody else can reach the port, protected-mode no.\r\n";

/// Pause after a failed accept, whose usual cause is a lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// After accepting this many connections, the worker serves those it has.
const ACCEPTS_PER_TURN: u64 = 4;

/// How long a refused client may take for the handshake of TLS, and to get the reason.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// A [`Listener`] for which its worker waits.
enum Acceptor {
    Tcp(Polled<TcpListener>),
    Tls(Polled<TcpListener>),
    Unix(Polled<UnixListener>, Arc<str>),
}

impl Acceptor {
    fn of(listener: Listener) -> io::Result<Self> {
        Ok(match listener {
            Listener::Tcp(socket) => Self::Tcp(Polled::in_runtime(socket)?),
            Listener::Tls(socket) => Self::Tls(Polled::in_runtime(socket)?),
            Listener::Unix(socket, path) => Self::Unix(Polled::in_runtime(socket)?, path),
        })
    }

    /// The next connection; `None` if its client has left already.
    async fn next(
        &self,
        services: &Services,
    ) -> io::Result<Option<(Box<dyn Transport>, Endpoints)>> {
        match self {
            Self::Tcp(listener) | Self::Tls(listener) => {
                let (stream, _) = listener.retry(TcpListener::accept).await?;
                let Ok(ends) = tcp::prepare(&stream, &services.settings) else { return Ok(None) };
                let mut transport = Box::new(stream).attach()?;
                if matches!(self, Self::Tls(_)) {
                    let audit = &services.access.audit;
                    transport =
                        services.listening.tls.accept(transport, ends.peer.clone(), audit)?;
                }
                Ok(Some((transport, ends)))
            }
            Self::Unix(listener, path) => {
                let (stream, _) = listener.retry(UnixListener::accept).await?;
                let Ok(ends) = unix::prepare(&stream, path) else { return Ok(None) };
                Ok(Some((Box::new(stream).attach()?, ends)))
            }
        }
    }
}

/// Starts to accept connections from `listeners`.
pub(super) fn accept_from(listeners: Vec<Listener>, worker: &Rc<Worker>) -> Vec<JoinHandle<()>> {
    let mut accepting = Vec::new();
    for listener in listeners {
        match Acceptor::of(listener) {
            Ok(acceptor) => accepting.push(spawn_local(accept(acceptor, Rc::clone(worker)))),
            Err(error) => {
                tracing::error!(%error, "a worker cannot listen; stopping");
                worker.services.instance.request_shutdown();
            }
        }
    }
    accepting
}

async fn accept(acceptor: Acceptor, worker: Rc<Worker>) {
    // New connections together get the share of one existing connection.
    let mut turn = Turn::default();
    for count in 1..u64::MAX {
        if count.is_multiple_of(ACCEPTS_PER_TURN) {
            next_round().await;
        }
        match acceptor.next(&worker.services).await {
            Ok(accepted) => {
                if turn.wake(&worker.fair_share) {
                    worker.fair_share.wait(&mut turn).await;
                }
                if let Some((transport, ends)) = accepted {
                    connect(transport, ends, &worker);
                }
                turn.rest(&worker.fair_share);
            }
            // This is how macOS reports a client that has left while it was in the queue.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Accepts the connections of the studio. One worker does, and they move like any others.
pub(super) async fn accept_inner(worker: Rc<Worker>) {
    loop {
        let (stream, ends) = worker.services.listening.inner.accept().await;
        match Box::new(stream).attach() {
            Ok(transport) => connect(transport, ends, &worker),
            Err(error) => tracing::warn!(%error, "a connection was not accepted"),
        }
    }
}

/// Serves a new connection, or tells it why not.
pub(super) fn connect(transport: Box<dyn Transport>, ends: Endpoints, worker: &Rc<Worker>) {
    let services = &worker.services;
    if is_kept_out(services, &ends.peer) {
        let actor = Actor { address: &ends.peer, id: None, user: None, tenant: None };
        services.access.audit.write(&actor, || Event::refusal("protected-mode", "connection"));
        tracing::warn!(peer = %ends.peer, "refused: protected mode");
        worker.stats().rejected_connections.add(1);
        return refuse(transport, PROTECTED);
    }
    let now = services.instance.uptime();
    let Some(client) = services.clients.table.connect(worker.index, ends, now) else {
        worker.stats().rejected_connections.add(1);
        return refuse(transport, TOO_MANY_CLIENTS);
    };
    worker.stats().connections.add(1);
    connection::spawn(transport, worker, ConnectionState::new(worker, client));
}

/// Whether `protected-mode` refuses a client: it is on another machine, and needs no password.
fn is_kept_out(services: &Services, peer: &Address) -> bool {
    services.settings.protected_mode.get()
        && !peer.is_local()
        && services.access.users.default_user().permissions().takes_any_password()
}

/// Sends the reason and closes the connection.
fn refuse(mut transport: Box<dyn Transport>, why: &'static [u8]) {
    // A new socket has room for the text. If not, the client sees the end without the reason.
    spawn_local(async move { tokio::time::timeout(REFUSAL_TIME, transport.write(why)).await });
}
