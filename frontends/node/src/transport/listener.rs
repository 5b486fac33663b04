//! [`Listener`]: accepts connections, and hands them to the workers in turn.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

use super::Transport;
use super::connection::Connection;
use crate::worker::Worker;

const BACKLOG: i32 = 1024;
/// Most failures last a while, such as a lack of file descriptors.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

pub(crate) struct Listener {
    socket: std::net::TcpListener,
    pub(crate) address: SocketAddr,
}

impl Listener {
    pub(crate) fn bind(address: &SocketAddr) -> Result<Self> {
        Self::open(*address).map_err(|error| {
            Error::io("node.listen", io::Error::new(error.kind(), format!("{address}: {error}")))
        })
    }

    fn open(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        let socket = std::net::TcpListener::from(socket);
        Ok(Self { address: socket.local_addr()?, socket })
    }

    /// The socket, on the current runtime.
    pub(crate) fn into_tokio(self) -> Result<TcpListener> {
        TcpListener::from_std(self.socket).map_err(|error| Error::io("node.listen", error))
    }

    /// Accepts on `control` until the node drains.
    pub(crate) fn serve(
        self,
        control: &Worker,
        transport: Arc<Transport>,
        workers: Vec<Worker>,
    ) -> Result<()> {
        let _context = control.runtime.enter();
        let socket = self.into_tokio()?;
        control.spawn(async move {
            tokio::select! {
                () = accept(socket, &transport, &workers) => {}
                _ = transport.drain.begun() => {}
            }
        });
        Ok(())
    }
}

async fn accept(socket: TcpListener, transport: &Arc<Transport>, workers: &[Worker]) {
    for worker in (0..workers.len()).cycle() {
        let (stream, peer) = match socket.accept().await.and_then(|it| Ok((it.0.into_std()?, it.1)))
        {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                continue;
            }
        };
        let Some(account) = transport.budget.open_account() else {
            tracing::debug!(%peer, "a connection beyond the limit was closed");
            continue;
        };
        let transport = Arc::clone(transport);
        let connection = Connection::new(transport, account, peer, worker);
        workers[worker].spawn(async move {
            if let Err(error) = Arc::new(connection).serve(stream).await {
                tracing::debug!(%peer, %error, "a connection has failed");
            }
        });
    }
}
