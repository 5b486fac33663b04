//! How a worker accepts connections, and which ones it refuses.

use std::net::TcpListener as StdListener;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, spawn_local};

use super::Worker;
use super::connection::{self, ConnectionState};
use super::fair_share::Turn;
use crate::clients::auth;
use crate::clients::client::Endpoints;
use crate::network::tcp;
use crate::network::transport::Transport;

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

/// Starts to accept connections from `listeners`.
pub(super) fn accept_from(listeners: Vec<StdListener>, worker: &Rc<Worker>) -> Vec<JoinHandle<()>> {
    let mut accepting = Vec::new();
    for listener in listeners {
        match TcpListener::from_std(listener) {
            Ok(listener) => accepting.push(spawn_local(accept(listener, Rc::clone(worker)))),
            Err(error) => {
                tracing::error!(%error, "a worker cannot listen; stopping");
                worker.services.instance.request_shutdown();
            }
        }
    }
    accepting
}

async fn accept(listener: TcpListener, worker: Rc<Worker>) {
    // New connections together get the share of one existing connection.
    let mut turn = Turn::default();
    for count in 1_u64.. {
        if count.is_multiple_of(ACCEPTS_PER_TURN) {
            tokio::task::yield_now().await;
        }
        match listener.accept().await {
            Ok((stream, _)) => {
                if turn.wake(&worker.fair_share) {
                    worker.fair_share.wait(&mut turn).await;
                }
                if let Ok(ends) = tcp::prepare(&stream, &worker.services.settings) {
                    connect(Box::new(stream), ends, &worker);
                }
                turn.rest(&worker.fair_share);
            }
            Err(error) => {
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves a new connection, or tells it why not.
pub(super) fn connect(transport: Box<dyn Transport>, ends: Endpoints, worker: &Rc<Worker>) {
    let services = &worker.services;
    if auth::is_refused(&services.settings, ends.peer.ip()) {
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

/// Sends the reason and closes the connection.
fn refuse(mut transport: Box<dyn Transport>, why: &'static [u8]) {
    // A new socket has room for the text. If not, the client sees the end without the reason.
    spawn_local(async move { transport.write(why).await });
}
