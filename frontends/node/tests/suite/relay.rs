//! A bad network between a client and a node. Its address outlives restarts of the node.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Network {
    Good,
    Slow,
    LosesAnswers,
}

#[derive(Clone)]
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

struct State {
    node: Option<SocketAddr>,
    network: Network,
    connections: JoinSet<io::Result<()>>,
}

impl Relay {
    pub(crate) async fn to(node: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let state = State { node: Some(node), network: Network::Good, connections: JoinSet::new() };
        let relay = Self { address: listener.local_addr().unwrap(), state: Arc::new(state.into()) };
        tokio::spawn(relay.clone().accept(listener));
        relay
    }

    pub(crate) fn set(&self, network: Network) {
        self.state.lock().unwrap().network = network;
    }

    /// Drops all connections. New ones reach `node` over a good network.
    pub(crate) fn cut(&self, node: Option<SocketAddr>) {
        *self.state.lock().unwrap() =
            State { node, network: Network::Good, connections: JoinSet::new() };
    }

    async fn accept(self, listener: TcpListener) {
        while let Ok((client, _)) = listener.accept().await {
            let mut state = self.state.lock().unwrap();
            if let Some(node) = state.node {
                state.connections.spawn(self.clone().connect(client, node));
            }
        }
    }

    async fn connect(self, mut client: TcpStream, node: SocketAddr) -> io::Result<()> {
        let mut node = TcpStream::connect(node).await?;
        client.set_nodelay(true).and(node.set_nodelay(true))?;
        let (requests, to_client) = client.split();
        let (answers, to_node) = node.split();
        tokio::select! {
            ended = self.copy(requests, to_node, false) => ended,
            ended = self.copy(answers, to_client, true) => ended,
        }
    }

    async fn copy(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
        is_answer: bool,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 16 << 10];
        while let len @ 1.. = from.read(&mut buffer).await? {
            let network = self.state.lock().unwrap().network;
            if network == Network::LosesAnswers && is_answer {
                return std::future::pending().await;
            }
            let first = if network == Network::Slow { len / 2 } else { 0 };
            if first > 0 {
                to.write_all(&buffer[..first]).await?;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            to.write_all(&buffer[first..len]).await?;
        }
        Ok(())
    }
}
