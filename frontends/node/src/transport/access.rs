//! [`Access`]: TLS and tokens.

use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use ferrokit_tls::server::{ClientCertificates, ServerTls};
use http::HeaderMap;
use http::header::AUTHORIZATION;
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
    let authority = tls.client_ca_pem.as_deref();
    let clients = authority.map_or(ClientCertificates::Unwanted, ClientCertificates::Required);
    let config = ServerTls::new(&tls.certificate_pem, &tls.key_pem, clients).config();
    let mut config = config.map_err(|why| Error::invalid("node.tls", why))?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}
