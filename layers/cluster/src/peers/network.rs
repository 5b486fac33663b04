//! [`Network`]: the sockets between nodes. A simulation replaces them.

use std::io;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, unfold};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

/// Most failures to accept last a while, such as a lack of file descriptors.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// A connection.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

/// The connections that other nodes open.
pub type Incoming = BoxStream<'static, Box<dyn Socket>>;

/// Opens connections.
pub trait Network: Send + Sync {
    /// Connects to `host:port`.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>>;
}

/// The network of the operating system.
#[derive(Debug, Clone, Copy)]
pub struct Tcp;

impl Tcp {
    /// The connections of a listener.
    pub fn incoming(listener: TcpListener) -> Incoming {
        Box::pin(unfold(listener, |listener| async move {
            loop {
                match listener.accept().await.and_then(|(stream, _)| without_delay(stream)) {
                    Ok(socket) => return Some((socket, listener)),
                    Err(error) => tracing::warn!(%error, "a peer could not be accepted"),
                }
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
            }
        }))
    }
}

impl Network for Tcp {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Socket>>> {
        let address = address.to_owned();
        Box::pin(async move { without_delay(TcpStream::connect(address).await?) })
    }
}

fn without_delay(stream: TcpStream) -> io::Result<Box<dyn Socket>> {
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}
