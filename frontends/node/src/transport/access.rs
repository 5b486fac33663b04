//! [`Access`]: TLS and tokens.

use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use ferrokit_proto::certificate_advice;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use subtle::{Choice, ConstantTimeEq};
use tokio_rustls::TlsAcceptor;

use crate::config::{Config, Tls};

const SCHEME: &[u8] = b"bearer ";

pub(crate) struct Access {
    pub(super) tls: Option<TlsAcceptor>,
    tokens: Vec<String>,
}

impl Access {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let tls = config.tls.as_ref().map(acceptor).transpose()?;
        Ok(Self { tls, tokens: config.tokens.clone() })
    }

    /// The time of the comparison depends only on the lengths of the tokens.
    pub(super) fn admits(&self, headers: &HeaderMap) -> bool {
        if self.tokens.is_empty() {
            return true;
        }
        let header = headers.get(AUTHORIZATION).map_or(&[][..], |value| value.as_bytes());
        let Some((scheme, given)) = header.split_at_checked(SCHEME.len()) else { return false };
        let matches = self.tokens.iter().map(|token| token.as_bytes().ct_eq(given));
        scheme.eq_ignore_ascii_case(SCHEME) && matches.fold(Choice::from(0), |a, b| a | b).into()
    }
}

fn acceptor(tls: &Tls) -> Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let certificates = |pem| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    let verifier = match &tls.client_ca_pem {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(pem) => {
            let mut roots = RootCertStore::empty();
            let what = "the authority of clients";
            for certificate in certificates(pem).map_err(invalid(what))? {
                roots.add(certificate).map_err(invalid(what))?;
            }
            let builder =
                WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
            builder.build().map_err(invalid(what))?
        }
    };
    let chain = certificates(&tls.certificate_pem).map_err(invalid("the certificate"))?;
    let key = PrivateKeyDer::from_pem_slice(&tls.key_pem).map_err(invalid("the key"))?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|it| it.with_client_cert_verifier(verifier).with_single_cert(chain, key))
        .map_err(invalid("the certificate and its key"))?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

fn invalid<E: std::fmt::Display>(what: &'static str) -> impl Fn(E) -> Error {
    move |error| Error::invalid("node.tls", format!("{what}: {}", with_advice(&error)))
}

/// The message of an error, with a recipe if a certificate is its cause.
pub(super) fn with_advice(error: &dyn std::fmt::Display) -> String {
    let message = error.to_string();
    match certificate_advice(&message) {
        Some(advice) => format!("{message} ({advice})"),
        None => message,
    }
}
