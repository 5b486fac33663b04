//! [`Tls`]: whom the client trusts, and how it proves itself.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use ferrokit_tls::shown::ShownCertificate;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use rustls_platform_verifier::BuilderVerifierExt;

use super::socket::Socket;

#[derive(Default, PartialEq, Eq)]
pub(super) struct TlsOptions {
    pub(super) authorities: Option<PathBuf>,
    pub(super) authorities_folder: Option<PathBuf>,
    pub(super) certificate: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    pub(super) name: Option<String>,
}

/// The authorities of the system sign for anyone, so with them the certificate must name the host.
/// With the user's own, it need not, as in redis-cli. A name from `--sni` is always checked.
#[derive(Clone)]
pub(crate) struct Tls {
    config: Arc<ClientConfig>,
    name: Option<String>,
}

impl TlsOptions {
    pub(super) fn load(&self) -> Result<Tls, String> {
        let certificate = self.certificate.as_deref().map(read).transpose()?;
        let key = self.key.as_deref().map(read).transpose()?;
        let own = certificate.as_deref().zip(key.as_deref());
        let mut authorities: Vec<_> = self.authorities.iter().map(|it| read(it)).collect();
        authorities.extend(self.authorities_folder.as_deref().map(read_folder));
        let config = if authorities.is_empty() {
            trusting_the_system(own)
        } else {
            let pem = authorities.into_iter().collect::<Result<Vec<_>, _>>()?.join(&b'\n');
            ferrokit_tls::client::config(&pem, own, rustls::DEFAULT_VERSIONS)
        };
        let config = config.map_err(|reason| format!("cannot set up TLS: {reason}"))?;
        Ok(Tls { config: Arc::new(config), name: self.name.clone() })
    }
}

impl Tls {
    pub(super) fn handshake(
        &self,
        host: &str,
        mut socket: Socket,
    ) -> io::Result<StreamOwned<ClientConnection, Socket>> {
        let name = self.name.as_deref().unwrap_or(host).to_owned();
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let mut session =
            ClientConnection::new(Arc::clone(&self.config), name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        let shown = session.peer_certificates().and_then(ShownCertificate::new);
        if let Some(name) = &self.name
            && !shown.is_some_and(|certificate| certificate.names_host(name))
        {
            return Err(io::Error::other(format!("the certificate is not valid for name {name}")));
        }
        Ok(StreamOwned::new(session, socket))
    }
}

fn trusting_the_system(own: Option<(&[u8], &[u8])>) -> Result<ClientConfig, String> {
    let provider = Arc::new(ferrokit_tls::provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(BuilderVerifierExt::with_platform_verifier)
        .map_err(|error| error.to_string())?;
    let Some((certificate, key)) = own else { return Ok(builder.with_no_client_auth()) };
    // The message of the parser may quote a line of the key.
    let chain = CertificateDer::pem_slice_iter(certificate).collect::<Result<_, _>>();
    let chain = chain.map_err(|_| "the certificate is not valid PEM")?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| "the key is not valid PEM")?;
    builder.with_client_auth_cert(chain, key).map_err(|error| ferrokit_tls::with_advice(&error))
}

fn read_folder(folder: &Path) -> Result<Vec<u8>, String> {
    let failure = |error| format!("cannot read {}: {error}", folder.display());
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(failure)? {
        let path = entry.map_err(failure)?.path();
        // OpenSSL names the files of such a folder HASH.0, HASH.1 and so on.
        let is_certificate = path.extension().and_then(|it| it.to_str()).is_some_and(|it| {
            matches!(it, "pem" | "crt" | "cer") || it.bytes().all(|byte| byte.is_ascii_digit())
        });
        if is_certificate && path.is_file() {
            files.push(read(&path)?);
        }
    }
    Ok(files.join(&b'\n'))
}

#[expect(clippy::disallowed_methods, reason = "the file is the user's, and no part of a store")]
fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
