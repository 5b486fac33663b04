//! [`Tunnel`]: a connection whose bytes other nodes relay. The link within is greeted, authenticated
//! and encrypted from end to end, so its target need not know of tunnels.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, future};
use tokio::io::{AsyncWriteExt, WriteHalf, duplex, split};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::io::ReaderStream;
use tonic::Streaming;

use super::dialer::reason;
use super::listener::SILENCE_MAX;
use super::{Network, Peers, Socket};
use crate::NodeId;
use crate::wire::{Frame, Frames, Hello};

/// Small, since a relay passes a piece on only when it is whole.
const PIECE_BYTES: usize = 16 << 10;

pub(super) struct Tunnel {
    pub(super) peers: Arc<Peers>,
    /// The relays, and then the target.
    pub(super) path: Vec<NodeId>,
}

/// Writes what comes out of a gRPC stream to a socket.
pub(super) struct Outlet {
    socket: WriteHalf<Box<dyn Socket>>,
    /// Ends the opposite direction when it is dropped.
    _is_open: oneshot::Sender<()>,
}

impl Network for Tunnel {
    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        let peers = Arc::clone(&self.peers);
        let path = self.path.clone();
        Box::pin(async move { peers.connect_along(&path).await })
    }
}

impl Peers {
    /// Connects to the last node of `path`. A caller names nodes and never addresses, so a relay
    /// connects to members only.
    pub(super) async fn connect_along(&self, path: &[NodeId]) -> io::Result<Box<dyn Socket>> {
        let (next, onward) = path.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let address = self.address_of(*next).map_err(io::Error::other)?;
        let network = Arc::clone(&self.dialer.network);
        if onward.is_empty() {
            return network.connect(&address).await;
        }
        let (near, far) = duplex(4 * PIECE_BYTES);
        let (outgoing, outlet) = splice(Box::new(far));
        let hello = Hello { onward: onward.to_vec(), ..self.hello(*next) };
        let dialed = self.dialer.dial(network, &address, hello, outgoing, Arc::default()).await;
        let failure =
            |status| io::Error::other(format!("through node {next}: {}", reason(&status)));
        let (_, incoming) = dialed.map_err(failure)?;
        tokio::spawn(outlet.pour(incoming));
        Ok(Box::new(near))
    }
}

/// Turns a socket into the two directions of a gRPC stream.
pub(super) fn splice(socket: Box<dyn Socket>) -> (BoxStream<'static, Frames>, Outlet) {
    let (reader, socket) = split(socket);
    let (_is_open, has_closed) = oneshot::channel();
    let outgoing = ReaderStream::with_capacity(reader, PIECE_BYTES)
        .filter_map(|piece| future::ready(piece.ok()))
        .map(|body| Frames { frames: vec![Frame { body, ..Frame::default() }] })
        .take_until(has_closed);
    (outgoing.boxed(), Outlet { socket, _is_open })
}

impl Outlet {
    /// Ends when either side closes, fails or stalls.
    pub(super) async fn pour(mut self, mut incoming: Streaming<Frames>) {
        while let Ok(Some(())) = timeout(SILENCE_MAX, self.pass_on(&mut incoming)).await {}
        _ = timeout(SILENCE_MAX, self.socket.shutdown()).await;
    }

    async fn pass_on(&mut self, incoming: &mut Streaming<Frames>) -> Option<()> {
        for frame in incoming.message().await.ok()??.frames {
            self.socket.write_all(&frame.body).await.ok()?;
        }
        Some(())
    }
}
