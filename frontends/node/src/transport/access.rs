//! [`Access`]: the secrets by which the node knows its clients. A reload replaces them at once.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use ferrokit_engine::{Error, Result};
use ferrokit_proto::v1::Reason;
use ferrokit_tls::server::{ClientCertificates, ServerTls};
use ferrokit_tls::shown::{Authorities, ShownCertificate};
use http::HeaderValue;
use subtle::{Choice, ConstantTimeEq};
use tokio::sync::Notify;
use tokio_rustls::TlsAcceptor;

use crate::config::{Config, Tls};
use crate::permissions::Rights;

const SCHEME: &[u8] = b"bearer ";

pub(crate) struct Access {
    secrets: ArcSwap<Secrets>,
    /// Rises after each replacement of the secrets.
    generation: AtomicU64,
    replaced: Notify,
}

pub(crate) struct Secrets {
    tls: Option<TlsAcceptor>,
    authorities: Option<Authorities>,
    /// Neither tokens nor users are configured.
    is_open: bool,
    unnamed_tokens: Vec<String>,
    /// By a keyed hash of the token, so that the time of a look-up tells nothing about tokens.
    by_token: HashMap<u64, Vec<(String, Arc<Rights>)>>,
    hasher: RandomState,
    by_common_name: HashMap<String, Arc<Rights>>,
}

/// Who makes a call.
#[derive(Clone)]
pub(super) enum Identity {
    /// A client of an open node, or one with a token that is no user's. It has all rights.
    Unnamed,
    User(Arc<Rights>),
}

/// The certificate of a connection's client.
pub(super) struct Certificate {
    shown: ShownCertificate,
    common_name: Option<String>,
    /// The last generation whose authorities have accepted it.
    accepted_in: AtomicU64,
}

impl Certificate {
    pub(super) fn new(shown: ShownCertificate, generation: u64) -> Self {
        Self { common_name: shown.common_name(), shown, accepted_in: generation.into() }
    }
}

impl Access {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let secrets = ArcSwap::from_pointee(Secrets::new(config)?);
        Ok(Self { secrets, generation: AtomicU64::new(0), replaced: Notify::new() })
    }

    /// The secrets of `config`, if they may replace the present ones.
    pub(crate) fn prepare(&self, config: &Config) -> Result<Secrets> {
        let old = self.secrets.load();
        let new = Secrets::new(config)?;
        if new.is_open && !old.is_open {
            return Err(Error::invalid("node", "only a restart removes all tokens and users"));
        }
        let layers = |it: &Secrets| [it.tls.is_some(), it.authorities.is_some()];
        if layers(&new) != layers(&old) {
            return Err(Error::invalid("node", "only a restart turns TLS or mutual TLS on or off"));
        }
        Ok(new)
    }

    pub(crate) fn replace(&self, secrets: Secrets) {
        self.secrets.store(Arc::new(secrets));
        self.generation.fetch_add(1, Ordering::SeqCst);
        self.replaced.notify_waiters();
    }

    /// Secrets that are used after this call are at least as new.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    pub(super) async fn replaced_since(&self, generation: u64) {
        let replaced = self.replaced.notified();
        if self.generation() == generation {
            replaced.await;
        }
    }

    pub(super) fn tls(&self) -> Option<TlsAcceptor> {
        self.secrets.load().tls.clone()
    }

    /// A token decides, also a wrong one: the clients of a gateway must not get the rights of its
    /// certificate by a mistake.
    pub(super) fn identify(
        &self,
        authorization: Option<&HeaderValue>,
        certificate: Option<&Certificate>,
    ) -> tonic::Result<Identity> {
        let generation = self.generation();
        let secrets = self.secrets.load();
        if certificate.is_some_and(|it| !secrets.accepts(it, generation)) {
            let message = "the authority of the client's certificate is no longer trusted";
            return Err(Reason::Unauthenticated.status(message));
        }
        if secrets.is_open {
            return Ok(Identity::Unnamed);
        }
        match (authorization, certificate.and_then(|it| it.common_name.as_ref())) {
            (None, Some(name)) => secrets.owner_of_name(name).ok_or_else(|| {
                let message = format!("the token is missing, and no user has the CN {name:?}");
                Reason::Unauthenticated.status(message)
            }),
            _ => authorization
                .and_then(|header| secrets.owner_of_token(header.as_bytes()))
                .ok_or_else(|| Reason::Unauthenticated.status("the token is missing or wrong")),
        }
    }
}

impl Secrets {
    fn new(config: &Config) -> Result<Self> {
        let authorities = config.tls.as_ref().and_then(|tls| tls.client_ca_pem.as_deref());
        let mut secrets = Self {
            tls: config.tls.as_ref().map(acceptor).transpose()?,
            authorities: authorities.map(Authorities::from_pem).transpose().map_err(invalid_tls)?,
            is_open: config.tokens.is_empty() && config.users.is_empty(),
            unnamed_tokens: config.tokens.clone(),
            by_token: HashMap::new(),
            hasher: RandomState::new(),
            by_common_name: HashMap::new(),
        };
        for user in &config.users {
            let rights = Arc::new(Rights::of(user));
            for token in &user.tokens {
                let hash = secrets.hasher.hash_one(token.as_bytes());
                secrets
                    .by_token
                    .entry(hash)
                    .or_default()
                    .push((token.clone(), Arc::clone(&rights)));
            }
            for name in &user.common_names {
                secrets.by_common_name.insert(name.clone(), Arc::clone(&rights));
            }
        }
        Ok(secrets)
    }

    fn accepts(&self, certificate: &Certificate, generation: u64) -> bool {
        if certificate.accepted_in.load(Ordering::Relaxed) == generation {
            return true;
        }
        let is_accepted = self.authorities.as_ref().is_some_and(|it| it.accept(&certificate.shown));
        if is_accepted {
            certificate.accepted_in.store(generation, Ordering::Relaxed);
        }
        is_accepted
    }

    fn owner_of_name(&self, common_name: &str) -> Option<Identity> {
        self.by_common_name.get(common_name).cloned().map(Identity::User)
    }

    /// The time of a comparison depends only on the lengths of the tokens.
    fn owner_of_token(&self, header: &[u8]) -> Option<Identity> {
        let (scheme, given) = header.split_at_checked(SCHEME.len())?;
        if !scheme.eq_ignore_ascii_case(SCHEME) {
            return None;
        }
        let matches = |token: &String| token.as_bytes().ct_eq(given);
        if self.unnamed_tokens.iter().map(matches).fold(Choice::from(0), |a, b| a | b).into() {
            return Some(Identity::Unnamed);
        }
        let candidates = self.by_token.get(&self.hasher.hash_one(given))?;
        let (_, rights) = candidates.iter().find(|(token, _)| matches(token).into())?;
        Some(Identity::User(Arc::clone(rights)))
    }
}

fn acceptor(tls: &Tls) -> Result<TlsAcceptor> {
    let authority = tls.client_ca_pem.as_deref();
    let clients = authority.map_or(ClientCertificates::Unwanted, ClientCertificates::Required);
    let config = ServerTls::new(&tls.certificate_pem, &tls.key_pem, clients).config();
    let mut config = config.map_err(invalid_tls)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config).into())
}

fn invalid_tls(why: String) -> Error {
    Error::invalid("node.tls", why)
}
