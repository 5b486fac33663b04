//! [`Options`] of a client, and the addresses in its URL.

use std::fmt;
use std::time::Duration;

use ferrokit_proto::DEFAULT_PORT;
use ferrokit_transact::RetryPolicy;
use tonic::codegen::http::uri::Authority;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::error::{Error, Result, causes};

/// What an unread stream buffers in the client.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// More than that of all streams, so that unread ones hold up no other.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// Lets a watch notice that its node has gone.
const KEEPALIVE: Duration = Duration::from_secs(10);
const CONNECTIONS_MAX: usize = 1024;

/// How a client connects and retries.
#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    /// Sent with every call. Without TLS it can be read on the network.
    pub token: Option<String>,
    /// Encrypts the connections.
    pub tls: Option<Tls>,
    /// The connections that calls take in turn. The default is 2. Streams have their own.
    pub connections: usize,
    /// How long to wait for one answer. The default is 10 s.
    pub request_timeout: Duration,
    /// How long a call may take with its resends. The default is 30 s.
    pub timeout: Duration,
    /// How often a transaction is run.
    pub retry: RetryPolicy,
    /// Whether the client learns the addresses of a cluster's nodes, to send each call to the best
    /// one and to fail over. The default is `true`. Otherwise it connects only to those of the URL.
    pub follows_hints: bool,
    /// How often such a client asks for the cluster's members, even if it is idle. The default is 5 s.
    pub members_period: Duration,
}

/// The certificates of a client.
#[derive(Clone, Default)]
pub struct Tls {
    /// The authorities that may have signed a node's certificate.
    pub ca_pem: Vec<u8>,
    /// For mutual TLS: the client's certificate and its key.
    pub identity_pem: Option<(Vec<u8>, Vec<u8>)>,
    /// The name in a node's certificate, if it is not the host in the URL.
    pub server_name: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            token: None,
            tls: None,
            connections: 2,
            request_timeout: Duration::from_secs(10),
            timeout: Duration::from_secs(30),
            retry: RetryPolicy::default(),
            follows_hints: true,
            members_period: Duration::from_secs(5),
        }
    }
}

impl Options {
    /// Checks the options, and returns at least one address.
    pub(crate) fn addresses(&self, url: &str) -> Result<Vec<String>> {
        if !(1..=CONNECTIONS_MAX).contains(&self.connections) {
            return Err(Error::invalid(format!("connections must be 1 to {CONNECTIONS_MAX}")));
        }
        if self.timeout.is_zero() || self.request_timeout.is_zero() {
            return Err(Error::invalid("a timeout must be above 0"));
        }
        if self.members_period.is_zero() {
            return Err(Error::invalid("members_period must be above 0"));
        }
        let checked = |address: &str| self.endpoint(address).map(|_| address.to_owned());
        url.strip_prefix("cluster://").ok_or_else(malformed)?.split(',').map(checked).collect()
    }

    pub(crate) fn endpoint(&self, address: &str) -> Result<Endpoint> {
        let (host, port) = split_address(address).ok_or_else(malformed)?;
        self.configure(&host, port).map_err(|error| {
            Error::invalid(causes(&error).last().unwrap_or(&error).to_string()).within(address)
        })
    }

    fn configure(&self, host: &str, port: u16) -> Result<Endpoint, tonic::transport::Error> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{host}:{port}"))?
            .connect_timeout(self.request_timeout)
            .http2_keep_alive_interval(KEEPALIVE)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let Some(tls) = &self.tls else { return Ok(endpoint) };
        let mut config = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(&tls.ca_pem))
            .domain_name(tls.server_name.as_deref().unwrap_or(host.trim_matches(['[', ']'])));
        if let Some((certificate, key)) = &tls.identity_pem {
            config = config.identity(Identity::from_pem(certificate, key));
        }
        endpoint.tls_config(config)
    }
}

fn malformed() -> Error {
    Error::invalid("the URL must look like cluster://host:port,host:port")
}

fn split_address(address: &str) -> Option<(String, u16)> {
    let host = address.parse::<Authority>().ok()?.host().to_owned();
    let port = match address.strip_prefix(&host)? {
        "" => DEFAULT_PORT,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    (!host.is_empty()).then_some((host, port))
}

/// Leaves out the token and the key.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("connections", &self.connections)
            .field("request_timeout", &self.request_timeout)
            .field("timeout", &self.timeout)
            .field("retry", &self.retry)
            .field("follows_hints", &self.follows_hints)
            .field("members_period", &self.members_period)
            .finish_non_exhaustive()
    }
}
