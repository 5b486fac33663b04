//! [`Dialer`]: opens an authenticated stream to an address.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use futures_util::FutureExt;
use futures_util::stream::BoxStream;
use hyper_util::rt::TokioIo;
use prost::Message;
use tonic::codegen::http::Uri;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Status, Streaming};

use super::meter::Meter;
use super::{CallError, Keyring, Network};
use crate::wire::peer_client::PeerClient;
use crate::wire::{Frames, Hello};

/// The versions of the protocol that this program speaks. A release keeps that of the one before.
pub(crate) const VERSIONS: RangeInclusive<u32> = 1..=2;
pub(super) const TOKEN_HEADER: &str = "ferrokit-token-bin";
/// More than the largest entry of a log.
pub(super) const MESSAGE_BYTES_MAX: usize = 128 << 20;
pub(super) const WINDOW_BYTES: u32 = 8 << 20;
pub(super) const FRAME_BYTES: u32 = 256 << 10;
/// The status for a node that was removed.
pub(super) const REMOVED: Code = Code::PermissionDenied;
const HELLO_HEADER: &str = "ferrokit-hello-bin";

/// How the nodes of a cluster recognize each other.
#[derive(Clone, Default)]
pub struct Security {
    /// If there are any, a peer must present one. This node presents the first.
    pub tokens: Vec<String>,
    /// Mutual TLS.
    pub tls: Option<PeerTls>,
}

/// The certificates of a node, for both ends of its links.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerTls {
    /// The node's certificate chain. It names the host of the node's address.
    pub certificate_pem: Vec<u8>,
    /// Its private key.
    pub key_pem: Vec<u8>,
    /// Every holder of a certificate from these authorities counts as a node.
    pub ca_pem: Vec<u8>,
}

pub(crate) struct Dialer {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) keyring: Keyring,
    pub(crate) versions: RangeInclusive<u32>,
}

impl PeerTls {
    fn client(&self, host: &str) -> ClientTlsConfig {
        let authorities = Certificate::from_pem(&self.ca_pem);
        let name = host.trim_matches(['[', ']']);
        ClientTlsConfig::new()
            .identity(self.identity())
            .ca_certificate(authorities)
            .domain_name(name)
    }

    fn identity(&self) -> Identity {
        Identity::from_pem(&self.certificate_pem, &self.key_pem)
    }
}

impl Dialer {
    /// Refuses an address or certificates that no link could be opened with.
    pub(crate) fn check(&self, address: &str) -> Result<()> {
        self.endpoint(address).map(drop).map_err(|why| Error::invalid("cluster", why))
    }

    /// Returns the peer's greeting, and the stream of its answers. `calls` is boxed, because each
    /// type of stream would compile the whole client of HTTP/2 again.
    pub(super) async fn dial(
        &self,
        network: Arc<dyn Network>,
        address: &str,
        hello: Hello,
        calls: BoxStream<'static, Frames>,
        meter: Arc<Meter>,
    ) -> Result<(Hello, Streaming<Frames>), Status> {
        let target = address.to_owned();
        let connector = tower::service_fn(move |_| {
            let socket = network.connect(&target);
            let meter = Arc::clone(&meter);
            async move { socket.await.map(|socket| TokioIo::new(meter.attach(socket))) }
        });
        let endpoint = self.endpoint(address).map_err(Status::failed_precondition)?;
        let channel = endpoint.connect_with_connector(connector).await;
        let channel = channel.map_err(|error| Status::unavailable(cause(&error)))?;

        let mut request = Request::new(calls);
        let oldest_version = *self.versions.start();
        let newest_version = *self.versions.end();
        put_hello(request.metadata_mut(), &Hello { oldest_version, newest_version, ..hello });
        if let Some(token) = self.keyring.current().security.tokens.first() {
            let mut token = MetadataValue::from_bytes(token.as_bytes());
            token.set_sensitive(true);
            request.metadata_mut().insert_bin(TOKEN_HEADER, token);
        }
        let mut client = PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        // Without this box, rustc cannot prove that the future is `Send`.
        let response = client.exchange(request).boxed().await?;
        Ok((hello_in(response.metadata())?, response.into_inner()))
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, String> {
        let keys = self.keyring.current();
        let scheme = if keys.security.tls.is_some() { "https" } else { "http" };
        let uri = format!("{scheme}://{address}").parse::<Uri>().ok();
        let uri = uri.filter(|uri| uri.port().is_some() && uri.path() == "/");
        let uri = uri.ok_or_else(|| format!("the address {address:?} is not HOST:PORT"))?;
        let endpoint = Endpoint::from(uri.clone())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let Some(tls) = &keys.security.tls else { return Ok(endpoint) };
        let config = tls.client(uri.host().unwrap_or_default());
        endpoint.tls_config(config).map_err(|error| format!("peer TLS: {}", cause(&error)))
    }
}

/// The error of a link that could not be opened.
pub(super) fn refusal(address: &str, status: &Status) -> CallError {
    let why = format!("{address}: {}", reason(status));
    match status.code() {
        Code::Unauthenticated | Code::FailedPrecondition | REMOVED => CallError::Rejected(why),
        // rustls has no typed errors at this distance.
        _ if why.contains("fatal alert") || why.contains("invalid peer certificate") => {
            CallError::Rejected(why)
        }
        Code::Unimplemented => CallError::Rejected(format!("{address} is no address for peers")),
        _ => CallError::NotTaken(why),
    }
}

pub(super) fn reason(status: &Status) -> String {
    std::error::Error::source(status).map_or_else(|| status.message().to_owned(), cause)
}

/// The outer errors of the network say little, such as "transport error".
pub(super) fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.last().unwrap_or(error).to_string()
}

pub(super) fn put_hello(metadata: &mut MetadataMap, hello: &Hello) {
    metadata.insert_bin(HELLO_HEADER, MetadataValue::from_bytes(&hello.encode_to_vec()));
}

pub(super) fn hello_in(metadata: &MetadataMap) -> Result<Hello, Status> {
    let bytes = metadata.get_bin(HELLO_HEADER).and_then(|value| value.to_bytes().ok());
    let hello = bytes.and_then(|bytes| Hello::decode(bytes).ok());
    hello.ok_or_else(|| Status::failed_precondition("the greeting is missing or malformed"))
}
