//! [`Link`]: a connection to another server, whose replies are single lines. MIGRATE uses it.

use std::io::{ErrorKind, Result};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_redis_client::{Connection, Decoder, Login, Value, within};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::system::lock;

/// As in Redis, so many links are kept for so long after their last use.
const IDLE_LINKS_MAX: usize = 64;
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
const LOOK_FOR_IDLE_EVERY: Duration = Duration::from_secs(1);
const LINE_BYTES_MAX: usize = 4096;

/// Where a link leads. A link stays logged in, so only the same login may use it again.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Destination {
    pub host: String,
    pub port: u16,
    pub login: Option<Login>,
}

/// Each method fails with `TimedOut` if the other side does nothing for the link's patience.
pub(crate) struct Link {
    connection: Connection<TcpStream>,
    patience: Duration,
}

impl Link {
    pub(crate) async fn connect(destination: &Destination, patience: Duration) -> Result<Self> {
        // Commands also run without a runtime, and then without a network: in a fuzz target.
        if destination.port == 0 || tokio::runtime::Handle::try_current().is_err() {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let address = (destination.host.as_str(), destination.port);
        let stream = within(patience, TcpStream::connect(address)).await?;
        stream.set_nodelay(true)?;
        Ok(Self::new(stream, patience))
    }

    fn new(stream: TcpStream, patience: Duration) -> Self {
        Self { connection: Connection { stream, decoder: Decoder::new(LINE_BYTES_MAX) }, patience }
    }

    pub(crate) async fn send(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            match within(self.patience, self.connection.stream.write(bytes)).await? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => bytes = &bytes[written..],
            }
        }
        Ok(())
    }

    /// Reads an OK, or an error reply, whose message it returns.
    pub(crate) async fn receive_refusal(&mut self) -> Result<Option<Vec<u8>>> {
        match within(self.patience, self.connection.receive(|it| it.value(LINE_BYTES_MAX))).await? {
            Value::Status(text) if text == b"OK" => Ok(None),
            Value::Error(text) => Ok(Some(text)),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

/// The links that wait for their next use, by any worker. Without them, moving a million keys one by
/// one would use up the ports of the machine.
#[derive(Default, Clone)]
pub(crate) struct IdleLinks(Arc<Mutex<Idle>>);

#[derive(Default)]
struct Idle {
    /// The oldest is first.
    links: Vec<(Destination, std::net::TcpStream, Instant)>,
    is_watched: bool,
}

impl IdleLinks {
    pub(crate) fn count(&self) -> usize {
        lock(&self.0).links.len()
    }

    /// The other side may have closed the link meanwhile.
    pub(crate) fn take(&self, destination: &Destination, patience: Duration) -> Option<Link> {
        let mut idle = lock(&self.0);
        let index = idle.links.iter().rposition(|(other, ..)| other == destination)?;
        let (_, stream, _) = idle.links.remove(index);
        Some(Link::new(TcpStream::from_std(stream).ok()?, patience))
    }

    /// Keeps a link on which no reply is outstanding.
    pub(crate) fn keep(&self, destination: Destination, link: Link) {
        if !link.connection.decoder.unread().is_empty() {
            return;
        }
        let Ok(stream) = link.connection.stream.into_std() else { return };
        let mut idle = lock(&self.0);
        if idle.links.len() == IDLE_LINKS_MAX {
            idle.links.remove(0);
        }
        idle.links.push((destination, stream, Instant::now()));
        if !std::mem::replace(&mut idle.is_watched, true) {
            tokio::spawn(self.clone().close_old_ones());
        }
    }

    async fn close_old_ones(self) {
        loop {
            tokio::time::sleep(LOOK_FOR_IDLE_EVERY).await;
            let mut idle = lock(&self.0);
            idle.links.retain(|(.., used_at)| used_at.elapsed() < IDLE_TIME_MAX);
            if idle.links.is_empty() {
                idle.is_watched = false;
                return;
            }
        }
    }
}
