//! [`Connection`]: the operator as a client of one server.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue, RedisConnectionInfo, Value};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::pods::{ADMIN_PORT, CLIENT_PORT, OPERATOR_USER, PASSWORD_KEY, operator_secret};
use crate::api::cluster::ClusterSpec;
use crate::control::Owner;

const CONNECTING_TIME: Duration = Duration::from_secs(4);
/// A network policy may drop what goes to the port for administration.
const ADMIN_CONNECTING_TIME: Duration = Duration::from_secs(1);
/// An order waits for the Raft group.
const REPLY_TIME: Duration = Duration::from_secs(30);

/// What the operator needs to log in.
pub struct Access {
    pub password: String,
    tls: Option<Tls>,
}

struct Tls {
    connector: TlsConnector,
    chain: Vec<CertificateDer<'static>>,
}

pub struct Connection {
    pub has_old_certificate: bool,
    inner: MultiplexedConnection,
    /// Ends with the connection.
    _driver: JoinSet<()>,
}

/// The error reply of a server. After any other error, the command may have run.
#[derive(Debug)]
pub struct Refusal(pub String);

impl std::fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Refusal {}

impl Access {
    pub async fn read(owner: &Owner, spec: &ClusterSpec) -> Result<Self> {
        let password = owner.generated_secret(&operator_secret(owner), PASSWORD_KEY).await?;
        let tls = match &spec.tls {
            Some(tls) => Some(Tls::read(owner, &tls.secret_name).await.context("spec.tls")?),
            None => None,
        };
        Ok(Self { password: String::from_utf8(password)?, tls })
    }

    /// Takes the address from the pod, because DNS may still have that of its predecessor.
    pub async fn connect(&self, address: IpAddr, host: &str) -> Result<Connection> {
        let connecting = async {
            let stream = open(address).await?;
            stream.set_nodelay(true)?;
            let Some(tls) = &self.tls else { return self.log_in(stream, false).await };
            let stream = tls.connector.connect(host.to_owned().try_into()?, stream).await?;
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let has_old_certificate = shown != tls.chain.first();
            self.log_in(stream, has_old_certificate).await
        };
        timeout(CONNECTING_TIME, connecting).await.map_err(|_| anyhow!("no answer"))?
    }

    async fn log_in(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        has_old_certificate: bool,
    ) -> Result<Connection> {
        let login =
            RedisConnectionInfo::default().set_username(OPERATOR_USER).set_password(&self.password);
        let config = AsyncConnectionConfig::new().set_response_timeout(Some(REPLY_TIME));
        let (inner, task) = match MultiplexedConnection::new_with_config(&login, stream, config)
            .await
        {
            Err(error) if error.code() == Some("WRONGPASS") => {
                bail!("it refuses the operator's password; if that has changed, delete all pods")
            }
            outcome => outcome?,
        };
        let mut driver = JoinSet::new();
        driver.spawn(task);
        Ok(Connection { has_old_certificate, inner, _driver: driver })
    }
}

/// An older server has only the port for clients.
async fn open(address: IpAddr) -> std::io::Result<TcpStream> {
    match timeout(ADMIN_CONNECTING_TIME, TcpStream::connect((address, ADMIN_PORT.1))).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(_)) | Err(_) => TcpStream::connect((address, CLIENT_PORT.1)).await,
    }
}

impl Tls {
    async fn read(owner: &Owner, secret: &str) -> Result<Self> {
        let mut authorities = RootCertStore::empty();
        for authority in
            certificates(&owner.secret_value(secret, "ca.crt").await?).context("ca.crt")?
        {
            authorities.add(authority).context("ca.crt")?;
        }
        let chain =
            certificates(&owner.secret_value(secret, "tls.crt").await?).context("tls.crt")?;
        let key = owner.secret_value(secret, "tls.key").await?;
        let key = PrivateKeyDer::from_pem_slice(without_mark(&key)).context("tls.key")?;
        let builder = ClientConfig::builder_with_provider(Arc::new(ferrokit_tls::provider()));
        let builder = builder.with_safe_default_protocol_versions()?;
        let builder = builder.with_root_certificates(authorities);
        let config = builder.with_client_auth_cert(chain.clone(), key)?;
        Ok(Self { connector: Arc::new(config).into(), chain })
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    Ok(CertificateDer::pem_slice_iter(without_mark(pem)).collect::<Result<_, _>>()?)
}

/// Some editors begin a file with a byte-order mark.
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

impl Connection {
    pub async fn ask<T: FromRedisValue>(&mut self, words: &[impl AsRef<[u8]> + Sync]) -> Result<T> {
        let mut command = Cmd::new();
        for word in words {
            command.arg(word.as_ref());
        }
        match self.inner.send_packed_command(&command).await? {
            Value::ServerError(error) => {
                Err(Refusal(error.details().unwrap_or(error.code()).to_owned()).into())
            }
            reply => Ok(T::from_redis_value(reply)?),
        }
    }

    pub async fn run(&mut self, words: &[impl AsRef<[u8]> + Sync]) -> Result<()> {
        self.ask(words).await
    }
}
