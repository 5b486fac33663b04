//! [`Connection`]: to one broker, with TLS and a login if the declaration has them.

use std::fmt::{self, Display};
use std::pin::Pin;
use std::sync::Arc;

use rskafka::client::SaslConfig;
use rskafka::messenger::Messenger;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, BufStream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::Error;

/// An answer describes at most one topic.
const ANSWER_BYTES_MAX: usize = 16 << 20;

pub(super) type Connection = Messenger<Pin<Box<dyn Transport>>>;

pub(super) trait Transport: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Transport for T {}

#[derive(Debug, Clone)]
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.parse().ok()?;
        (!host.is_empty() && !host.contains('@')).then(|| Self { host: host.to_owned(), port })
    }

    /// An error that names this broker.
    pub(super) fn fault(&self, why: impl Display) -> Error {
        Error::unavailable(format!("the broker {self}: {why}"))
    }
}

impl Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

pub(super) struct Security {
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) login: Option<SaslConfig>,
}

impl Security {
    pub(super) async fn connect(&self, broker: &Address) -> Result<Connection, Error> {
        let transport = self.open(broker).await.map_err(|why| broker.fault(why))?;
        let mut connection = Messenger::new(transport, ANSWER_BYTES_MAX, "ferrokit".into());
        connection.sync_versions().await.map_err(|why| broker.fault(why))?;
        if let Some(login) = &self.login {
            connection.do_sasl(login.clone()).await.map_err(|why| broker.fault(why))?;
        }
        Ok(connection)
    }

    async fn open(&self, broker: &Address) -> std::io::Result<Pin<Box<dyn Transport>>> {
        let socket = TcpStream::connect((broker.host.as_str(), broker.port)).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return Ok(Box::pin(BufStream::new(socket))) };
        let name = ServerName::try_from(broker.host.clone()).map_err(std::io::Error::other)?;
        let encrypted = TlsConnector::from(Arc::clone(tls)).connect(name, socket).await?;
        Ok(Box::pin(BufStream::new(encrypted)))
    }
}
