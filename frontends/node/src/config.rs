//! [`Config`]: what a node serves, to whom, and within which limits.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_proto::DEFAULT_PORT;

use crate::transport::LARGEST_CALL_BYTES;

/// The settings of a node.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The URL of the engine. It may also have the options `durability` (`sync`, `os` or `none`;
    /// by default the engine's strongest), `mvcc_versions` and `mvcc_version_memory`.
    pub engine: String,
    /// The addresses to listen on. Without TLS or tokens they must be loopback addresses.
    pub listen: Vec<SocketAddr>,
    /// The threads that serve connections. 0 is one for each core.
    pub threads: usize,
    /// Encrypts all connections.
    pub tls: Option<Tls>,
    /// If there are any, every call except a health check needs one of them.
    pub tokens: Vec<String>,
    /// Open connections. One more is closed at once.
    pub max_connections: usize,
    /// Open watches.
    pub max_watches: usize,
    /// Running backups.
    pub max_backups: usize,
    /// The memory that all connections share for requests and answers. At least 64 MiB.
    pub buffer_bytes: usize,
    /// How long a read timestamp is valid.
    pub transaction_age: Duration,
    /// How long a client may take to make its first call, to send a request, or to read a page.
    pub stall_timeout: Duration,
}

/// The certificates of a node.
#[derive(Clone)]
pub struct Tls {
    /// The node's certificate, followed by those of intermediate authorities.
    pub certificate_pem: Vec<u8>,
    /// Its private key.
    pub key_pem: Vec<u8>,
    /// For mutual TLS: clients need a certificate from one of these authorities.
    pub client_ca_pem: Option<Vec<u8>>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            engine: "lsm:./ferrokit-node-data".into(),
            listen: vec![(Ipv4Addr::LOCALHOST, DEFAULT_PORT).into()],
            threads: 0,
            tls: None,
            tokens: Vec::new(),
            max_connections: 1024,
            max_watches: 10_000,
            max_backups: 2,
            buffer_bytes: 256 << 20,
            transaction_age: Duration::from_secs(5),
            stall_timeout: Duration::from_secs(30),
        }
    }
}

impl Config {
    /// Checks all settings except the engine's URL and the certificates.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the setting.
    pub fn check(&self) -> Result<()> {
        let times = Duration::from_millis(10)..=Duration::from_secs(3600);
        within("the number of addresses", self.listen.len(), 1..=64)?;
        within("threads", self.threads, 0..=1024)?;
        within("max_connections", self.max_connections, 1..=1 << 20)?;
        within("max_watches", self.max_watches, 0..=1 << 24)?;
        within("max_backups", self.max_backups, 0..=1024)?;
        within("buffer_bytes", self.buffer_bytes, LARGEST_CALL_BYTES..=usize::MAX / 2)?;
        within("transaction_age", self.transaction_age, times.clone())?;
        within("stall_timeout", self.stall_timeout, times)?;
        for token in &self.tokens {
            within("the length of a token", token.len(), 1..=4096)?;
            if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(Error::invalid(
                    "node",
                    "a token must be printable ASCII without spaces",
                ));
            }
        }
        let public = self.listen.iter().find(|it| !it.ip().to_canonical().is_loopback());
        if let Some(address) = public.filter(|_| self.tls.is_none() && self.tokens.is_empty()) {
            let message = format!("other machines can reach {address}: set TLS or a token first");
            return Err(Error::invalid("node", message));
        }
        Ok(())
    }
}

fn within<T: PartialOrd + fmt::Debug>(
    name: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<()> {
    if range.contains(&value) {
        return Ok(());
    }
    let (least, most) = range.into_inner();
    Err(Error::invalid("node", format!("{name} is {value:?}, not {least:?} to {most:?}")))
}

/// Leaves out what may be secret: the URL, keys and tokens.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("listen", &self.listen)
            .field("tls", &self.tls.is_some())
            .field("tokens", &self.tokens.len())
            .field("threads", &self.threads)
            .field("max_connections", &self.max_connections)
            .field("max_watches", &self.max_watches)
            .field("max_backups", &self.max_backups)
            .field("buffer_bytes", &self.buffer_bytes)
            .field("transaction_age", &self.transaction_age)
            .field("stall_timeout", &self.stall_timeout)
            .finish_non_exhaustive()
    }
}
