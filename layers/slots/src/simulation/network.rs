//! The sockets of a process.
//!
//! turmoil runs all its hosts, always, at the same rate. So a host of turmoil is only the kernel: it
//! carries bytes between turmoil's network and a process, which can stand still on its own runtimes.

use std::io;
use std::sync::Arc;

use ferrokit_cluster::{Incoming, Network, Socket};
use futures_util::future::BoxFuture;
use futures_util::stream::unfold;
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, oneshot};
use turmoil::net::{TcpListener, TcpStream};

pub(super) const PEER_PORT: u16 = 16379;
pub(super) const REPLICATION_PORT: u16 = 6379;
const BUFFER_BYTES: usize = 64 << 10;

type Dialing = (String, oneshot::Sender<io::Result<DuplexStream>>);

pub(super) struct Kernel {
    peer_port: u16,
    dialings: UnboundedReceiver<Dialing>,
    peers: UnboundedSender<DuplexStream>,
    replicas: UnboundedSender<DuplexStream>,
}

pub(super) struct Sockets {
    dialings: UnboundedSender<Dialing>,
    pub(super) peers: Listener,
    pub(super) replicas: Listener,
}

pub(super) struct Listener(Arc<Mutex<UnboundedReceiver<DuplexStream>>>);

pub(super) fn boot(peer_port: u16) -> (Kernel, Arc<Sockets>) {
    let (to_dial, dialings) = unbounded_channel();
    let (peers, of_peers) = unbounded_channel();
    let (replicas, of_replicas) = unbounded_channel();
    let listener = |accepted| Listener(Arc::new(Mutex::new(accepted)));
    let sockets =
        Sockets { dialings: to_dial, peers: listener(of_peers), replicas: listener(of_replicas) };
    (Kernel { peer_port, dialings, peers, replicas }, Arc::new(sockets))
}

impl Kernel {
    pub(super) async fn run(mut self) {
        tokio::spawn(listen(self.peer_port, self.peers));
        tokio::spawn(listen(REPLICATION_PORT, self.replicas));
        while let Some((address, caller)) = self.dialings.recv().await {
            tokio::spawn(async move { caller.send(TcpStream::connect(address).await.map(carry)) });
        }
    }
}

async fn listen(port: u16, accepted: UnboundedSender<DuplexStream>) {
    let listener = TcpListener::bind(("0.0.0.0", port)).await.unwrap();
    while let Ok((stream, _)) = listener.accept().await {
        _ = accepted.send(carry(stream));
    }
}

fn carry(mut stream: TcpStream) -> DuplexStream {
    let (mut of_kernel, of_process) = duplex(BUFFER_BYTES);
    tokio::spawn(async move { copy_bidirectional(&mut stream, &mut of_kernel).await });
    of_process
}

impl Listener {
    pub(super) fn incoming(&self) -> Incoming {
        Box::pin(unfold(Arc::clone(&self.0), |accepted| async {
            let stream = accepted.lock().await.recv().await?;
            Some((Box::new(stream) as Box<dyn Socket>, accepted))
        }))
    }
}

impl Network for Sockets {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        let (caller, outcome) = oneshot::channel();
        _ = self.dialings.send((address.to_owned(), caller));
        Box::pin(async { Ok(Box::new(outcome.await.map_err(io::Error::other)??) as _) })
    }
}
