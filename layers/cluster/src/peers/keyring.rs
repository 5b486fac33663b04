//! [`Keyring`]: the secrets between nodes, which can be replaced while links are open.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{Error, Result};
use ferrokit_tls::server::{ClientCertificates, ServerTls};
use ferrokit_tls::shown::{Authorities, ShownCertificate};
use subtle::{Choice, ConstantTimeEq};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::{PeerTls, Peers, Security};
use crate::lock;

pub(crate) struct Keyring(watch::Sender<Arc<Keys>>);

pub(super) struct Keys {
    pub(super) security: Security,
    pub(super) acceptor: Option<TlsAcceptor>,
    authorities: Option<Authorities>,
}

/// What a caller has presented.
pub(super) struct Credentials {
    pub(super) token: Bytes,
    pub(super) certificate: Option<Arc<ShownCertificate>>,
}

impl Keyring {
    pub(crate) fn new(security: Security) -> Result<Self> {
        Ok(Self(watch::Sender::new(Arc::new(Keys::new(security)?))))
    }

    pub(super) fn current(&self) -> Arc<Keys> {
        Arc::clone(&self.0.borrow())
    }

    /// Completes once the credentials are refused.
    pub(super) async fn revocation(&self, credentials: &Credentials) {
        // The sender outlives this wait.
        _ = self.0.subscribe().wait_for(|keys| keys.admit(credentials).is_err()).await;
    }
}

impl Keys {
    fn new(security: Security) -> Result<Self> {
        let tls = security.tls.as_ref();
        let invalid = |why| Error::invalid("cluster", format!("peer TLS: {why}"));
        let acceptor = tls.map(acceptor).transpose().map_err(invalid)?;
        let authorities = tls.map(|tls| Authorities::from_pem(&tls.ca_pem));
        let authorities = authorities.transpose().map_err(invalid)?;
        Ok(Self { security, acceptor, authorities })
    }

    /// The time of the comparison depends only on the lengths of the tokens.
    pub(super) fn admit(&self, credentials: &Credentials) -> Result<(), &'static str> {
        let tokens = &self.security.tokens;
        let matches = tokens.iter().map(|token| token.as_bytes().ct_eq(&credentials.token));
        if !tokens.is_empty() && !bool::from(matches.fold(Choice::from(0), |a, b| a | b)) {
            return Err("the cluster token is missing or wrong");
        }
        match (&self.authorities, &credentials.certificate) {
            (None, _) => Ok(()),
            (Some(authorities), Some(certificate)) if authorities.accept(certificate) => Ok(()),
            _ => Err("the authority of the certificate is no longer trusted"),
        }
    }

    /// Whether a node with the same authorities would take this one at its address.
    fn check_own_certificate(&self, address: &str) -> Result<(), String> {
        let Some((tls, authorities)) = self.security.tls.as_ref().zip(self.authorities.as_ref())
        else {
            return Ok(());
        };
        let own =
            ShownCertificate::from_pem(&tls.certificate_pem).filter(|it| authorities.accept(it));
        let own = own.ok_or("the node's certificate is not valid under its own authorities")?;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        if !own.names_host(host.trim_matches(['[', ']'])) {
            return Err(format!("the node's certificate lacks {host} in its subjectAltName"));
        }
        Ok(())
    }
}

impl Peers {
    pub(crate) fn replace_security(&self, security: Security) -> Result<()> {
        let refuse = |why: &str| Err(Error::invalid("cluster", why.to_owned()));
        let old = self.dialer.keyring.current();
        if security.tokens == old.security.tokens && security.tls == old.security.tls {
            return Ok(());
        }
        if security.tls.is_some() != old.security.tls.is_some() {
            return refuse("only a restart turns TLS between nodes on or off");
        }
        if security.tokens.is_empty() && !old.security.tokens.is_empty() {
            return refuse("only a restart removes all cluster tokens");
        }
        let new = Keys::new(security)?;
        // The node would cut itself off at once.
        if let Err(why) = new.check_own_certificate(&self.address)
            && old.check_own_certificate(&self.address).is_ok()
        {
            return refuse(&why);
        }
        self.dialer.keyring.0.send_replace(Arc::new(new));
        // The next step of a rotation would end these links in the middle of their calls.
        let _context = self.runtime.enter();
        let links = std::mem::take(&mut *lock(&self.links));
        links.values().for_each(|link| link.retire());
        Ok(())
    }
}

fn acceptor(tls: &PeerTls) -> Result<TlsAcceptor, String> {
    let clients = ClientCertificates::Required(&tls.ca_pem);
    let mut config = ServerTls::new(&tls.certificate_pem, &tls.key_pem, clients).config()?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}
