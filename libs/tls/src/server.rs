//! [`ServerTls`]: a server's certificate, and what it asks of clients.

use std::fmt::Display;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};

use crate::client_verifier::AnyVersion;
use crate::{version_1, with_advice};

/// Whether clients show a certificate, and in PEM the authorities that must have signed it.
#[derive(Debug, Clone, Copy)]
pub enum ClientCertificates<'p> {
    /// None is asked for.
    Unwanted,
    /// A client may show none, but not a wrong one.
    Optional(&'p [u8]),
    /// A client must show one.
    Required(&'p [u8]),
}

/// What the configuration of rustls is made from.
pub struct ServerTls<'p> {
    certificate_pem: &'p [u8],
    key_pem: &'p [u8],
    clients: ClientCertificates<'p>,
    /// The versions that the server speaks. By default 1.2 and 1.3.
    pub versions: Vec<&'static SupportedProtocolVersion>,
    /// Its cipher suites, the most wanted first. By default all that rustls has.
    pub suites: Vec<SupportedCipherSuite>,
    /// Whether its own certificate and those of clients may have X.509 version 1. By default not,
    /// because a client that checks the server's name finds none in such a certificate.
    pub takes_version_1: bool,
}

impl<'p> ServerTls<'p> {
    /// A server with this chain of certificates, its own first, and this key.
    pub fn new(
        certificate_pem: &'p [u8],
        key_pem: &'p [u8],
        clients: ClientCertificates<'p>,
    ) -> Self {
        let versions = rustls::DEFAULT_VERSIONS.to_vec();
        let suites = ring::DEFAULT_CIPHER_SUITES.to_vec();
        Self { certificate_pem, key_pem, clients, versions, suites, takes_version_1: false }
    }

    /// The configuration.
    ///
    /// # Errors
    /// What is wrong with which part, in words.
    pub fn config(self) -> Result<ServerConfig, String> {
        let provider = CryptoProvider { cipher_suites: self.suites, ..crate::provider() };
        let provider = Arc::new(provider);
        let verifier = verifier(self.clients, self.takes_version_1, &provider)?;
        let chain = certificates(self.certificate_pem).map_err(fault("the certificate"))?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.versions)
            .map_err(fault("the versions and ciphers"))?;
        let builder = builder.with_client_cert_verifier(verifier);
        let key = key(self.key_pem)?;
        let config = if self.takes_version_1 {
            version_1::identity(chain, key, &provider).map(|own| builder.with_cert_resolver(own))
        } else {
            builder.with_single_cert(chain, key)
        };
        config.map_err(fault("the certificate and its key"))
    }
}

pub(crate) fn verifier(
    clients: ClientCertificates<'_>,
    takes_version_1: bool,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let (ClientCertificates::Optional(pem) | ClientCertificates::Required(pem)) = clients else {
        return Ok(WebPkiClientVerifier::no_client_auth());
    };
    let what = "the authority of clients";
    let roots = Arc::new(roots(pem, what)?);
    let mut builder =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
    if matches!(clients, ClientCertificates::Optional(_)) {
        builder = builder.allow_unauthenticated();
    }
    let usual = builder.build().map_err(fault(what))?;
    let algorithms = provider.signature_verification_algorithms;
    Ok(if takes_version_1 { Arc::new(AnyVersion { usual, roots, algorithms }) } else { usual })
}

pub(crate) fn roots(pem: &[u8], what: &'static str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem).map_err(fault(what))? {
        roots.add(certificate).map_err(fault(what))?;
    }
    Ok(roots)
}

pub(crate) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    let found: Vec<_> =
        CertificateDer::pem_slice_iter(without_mark(pem)).collect::<Result<_, _>>()?;
    if found.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(found) }
}

pub(crate) fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    const ENCRYPTED: &[u8] = b"ENCRYPTED";
    PrivateKeyDer::from_pem_slice(without_mark(pem)).map_err(|error| {
        match pem.windows(ENCRYPTED.len()).any(|word| word == ENCRYPTED) {
            true => "the key: it has a passphrase; remove that with `openssl pkey`".to_owned(),
            // The message of an error may quote a line of the key.
            false if matches!(error, pem::Error::NoItemsFound) => fault("the key")(error),
            false => "the key: it is not valid PEM".to_owned(),
        }
    })
}

/// Editors on Windows may begin a file with a byte-order mark.
fn without_mark(pem: &[u8]) -> &[u8] {
    pem.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(pem)
}

pub(crate) fn fault<E: Display>(what: &'static str) -> impl Fn(E) -> String {
    move |error| format!("{what}: {}", with_advice(&error))
}
