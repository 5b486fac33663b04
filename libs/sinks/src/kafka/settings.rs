//! [`Settings`]: the brokers and the topic of a declaration, and how to log in.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rskafka::client::{Credentials, SaslConfig};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

use super::connection::{Address, Security};
use crate::Error;
use crate::declaration::{Options, is_name};
use crate::files::{fault, read_certificates, read_text};

#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(super) brokers: Vec<Address>,
    pub(super) topic: String,
    tls: Option<Tls>,
    login: Option<Login>,
}

#[derive(Debug, Clone)]
struct Tls {
    ca_file: Option<PathBuf>,
    /// The client's certificate and its key.
    identity: Option<(PathBuf, PathBuf)>,
}

#[derive(Debug, Clone)]
struct Login {
    mechanism: fn(Credentials) -> SaslConfig,
    user: String,
    password_file: PathBuf,
}

impl Settings {
    pub(crate) fn parse(place: &str, options: &mut Options<'_>) -> Result<Self, Error> {
        let (brokers, topic) = place.split_once('/').unwrap_or_default();
        let brokers: Option<_> = brokers.split(',').map(Address::parse).collect();
        let Some(brokers) = brokers.filter(|_| is_name(topic)) else {
            return Err(Error::unavailable("the place must be like HOST:PORT,HOST:PORT/TOPIC"));
        };
        Ok(Self {
            brokers,
            topic: topic.to_owned(),
            tls: Tls::parse(options)?,
            login: Login::parse(options)?,
        })
    }

    /// It reads the files each time, so that new secrets need no restart.
    pub(super) fn security(&self) -> Result<Security, Error> {
        let tls = self.tls.as_ref().map(Tls::config).transpose()?;
        let login = self.login.as_ref().map(Login::config).transpose()?;
        Ok(Security { tls: tls.map(Arc::new), login })
    }
}

impl Tls {
    fn parse(options: &mut Options<'_>) -> Result<Option<Self>, Error> {
        let ca_file = options.path("ca_file")?;
        let identity = match (options.path("cert_file")?, options.path("key_file")?) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err(Error::unavailable("cert_file and key_file need each other")),
        };
        match options.text("tls") {
            Some("yes") => Ok(Some(Self { ca_file, identity })),
            None | Some("no") if ca_file.is_none() && identity.is_none() => Ok(None),
            None | Some("no") => Err(Error::unavailable("certificates need tls=yes")),
            Some(_) => Err(Error::unavailable("tls must be yes or no")),
        }
    }

    fn config(&self) -> Result<ClientConfig, Error> {
        let failed = |error: rustls::Error| Error::unavailable(format!("TLS: {error}"));
        let provider = Arc::new(ferrokit_tls::provider());
        let builder = ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().map_err(failed)?;
        let builder = match &self.ca_file {
            Some(path) => builder.with_root_certificates(read_roots(path)?),
            None => builder.with_platform_verifier().map_err(failed)?,
        };
        let Some((cert_file, key_file)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        let key = PrivateKeyDer::from_pem_slice(read_text(key_file)?.as_bytes());
        let key = key.map_err(|_| fault(key_file, "it must have a private key in PEM"))?;
        builder.with_client_auth_cert(read_certificates(cert_file)?, key).map_err(failed)
    }
}

fn read_roots(path: &Path) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        roots.add(certificate).map_err(|error| fault(path, error))?;
    }
    Ok(roots)
}

impl Login {
    fn parse(options: &mut Options<'_>) -> Result<Option<Self>, Error> {
        let given = (options.text("sasl"), options.text("user"), options.path("password_file")?);
        let (name, user, password_file) = match given {
            (Some(name), Some(user), Some(password_file)) => (name, user, password_file),
            (None, None, None) => return Ok(None),
            _ => return Err(Error::unavailable("sasl, user and password_file need each other")),
        };
        let mechanism = match name {
            "plain" => SaslConfig::Plain,
            "scram-sha-256" => SaslConfig::ScramSha256,
            "scram-sha-512" => SaslConfig::ScramSha512,
            _ => {
                let why = "sasl must be plain, scram-sha-256 or scram-sha-512";
                return Err(Error::unavailable(why));
            }
        };
        Ok(Some(Self { mechanism, user: user.to_owned(), password_file }))
    }

    fn config(&self) -> Result<SaslConfig, Error> {
        let credentials = Credentials::new(self.user.clone(), read_text(&self.password_file)?);
        Ok((self.mechanism)(credentials))
    }
}
