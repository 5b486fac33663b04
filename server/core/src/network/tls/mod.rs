//! [`Tls`]: the certificates and options that new connections get.
//!
//! They are replaced as a whole while the server runs. A connection keeps those of its handshake.
//!
//! | module | subject |
//! |---|---|
//! | `ciphers` | versions and ciphers by OpenSSL's names |
//! | `stream` | the transport |

mod ciphers;
mod stream;

use std::io;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use ferrokit_primitives::compiled_once;
use ferrokit_service::config_file;
use ferrokit_tls::server::{ClientCertificates, ServerTls};
use rustls::server::{NoServerSessionStorage, ServerSessionMemoryCache};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use tokio::net::TcpStream;

use self::stream::TlsStream;
use super::transport::Transport;
use crate::access::audit::AuditLog;
use crate::clients::address::Address;
use crate::configuration::settings::Settings;
use crate::configuration::settings::choices::ClientAuth;

/// rustls allocates its table of sessions at once, so there is no unlimited one.
const SESSIONS_MAX: u64 = 1_000_000;

#[derive(Default)]
pub struct Tls(ArcSwapOption<ServerConfig>);

impl Tls {
    /// Reads the files and the parameters, if there is a `tls-port` or `studio-tls`.
    ///
    /// # Errors
    /// What is wrong, in words. The earlier certificates stay in use.
    pub fn load(&self, settings: &Settings) -> Result<(), String> {
        if settings.tls_replication.get() || settings.region_tls.get() {
            client_config(settings)?;
        }
        if settings.tls_port.get() != 0 || settings.studio_tls.get() {
            self.0.store(Some(Arc::new(config(settings)?)));
        }
        Ok(())
    }

    pub fn current(&self) -> Option<Arc<ServerConfig>> {
        self.0.load_full()
    }

    /// Begins TLS on a new connection. The handshake takes place as the transport is used.
    pub fn accept(
        &self,
        socket: Box<dyn Transport>,
        client: Address,
        audit: &Arc<AuditLog>,
    ) -> io::Result<Box<dyn Transport>> {
        let config = self.current().ok_or(io::ErrorKind::NotConnected)?;
        let connection = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Box::new(TlsStream::new(socket, client, connection, Arc::clone(audit))))
    }
}

/// Begins TLS on a connection to a primary. The files are read for each one.
///
/// # Errors
/// What is wrong, in words.
pub fn connect(settings: &Settings, host: &str) -> Result<ClientConnection, String> {
    let name = host.to_owned().try_into().map_err(|_| format!("'{host}' is no name for TLS"))?;
    ClientConnection::new(Arc::new(client_config(settings)?), name).map_err(|it| it.to_string())
}

/// Begins TLS on a connection of tokio to another server.
pub fn connect_over(
    stream: TcpStream,
    settings: &Settings,
    host: &str,
) -> impl Future<Output = io::Result<tokio_rustls::client::TlsStream<TcpStream>>> {
    compiled_once(async move {
        let config = Arc::new(client_config(settings).map_err(io::Error::other)?);
        let name = host.to_owned().try_into().map_err(io::Error::other)?;
        tokio_rustls::TlsConnector::from(config).connect(name, stream).await
    })
}

/// The certificate, its key and the authorities, for the other servers of a cluster.
///
/// # Errors
/// What is wrong, in words.
pub fn peer_files(settings: &Settings) -> Result<[Vec<u8>; 3], String> {
    if settings.tls_ca_cert_file.is_empty() && settings.tls_ca_cert_dir.is_empty() {
        return Err("it needs a tls-ca-cert-file or a tls-ca-cert-dir".to_owned());
    }
    let certificate = read("tls-cert-file", &settings.tls_cert_file.to_text())?;
    let key = read("tls-key-file", &settings.tls_key_file.to_text())?;
    // These links check names, which a certificate of version 1 lacks. This error has a recipe.
    ServerTls::new(&certificate, &key, ClientCertificates::Unwanted).config()?;
    Ok([certificate, key, authorities(settings)?])
}

fn client_config(settings: &Settings) -> Result<ClientConfig, String> {
    if settings.tls_ca_cert_file.is_empty() && settings.tls_ca_cert_dir.is_empty() {
        let parameter = if settings.region_tls.get() { "region-tls" } else { "tls-replication" };
        return Err(format!("{parameter} needs a tls-ca-cert-file or a tls-ca-cert-dir"));
    }
    let files = if settings.tls_client_cert_file.is_empty() {
        [("tls-cert-file", &settings.tls_cert_file), ("tls-key-file", &settings.tls_key_file)]
    } else {
        [
            ("tls-client-cert-file", &settings.tls_client_cert_file),
            ("tls-client-key-file", &settings.tls_client_key_file),
        ]
    };
    let has_certificate = !files[0].1.is_empty();
    let [certificate, key] = files.map(|(parameter, path)| read(parameter, &path.to_text()));
    let own = if has_certificate { Some((certificate?, key?)) } else { None };
    let own = own.as_ref().map(|(certificate, key)| (certificate.as_slice(), key.as_slice()));
    let versions = ciphers::versions(&settings.tls_protocols.to_text())?;
    ferrokit_tls::client::config(&authorities(settings)?, own, &versions)
}

fn config(settings: &Settings) -> Result<ServerConfig, String> {
    let certificate = read("tls-cert-file", &settings.tls_cert_file.to_text())?;
    let key = read("tls-key-file", &settings.tls_key_file.to_text())?;
    let auth = settings.tls_auth_clients.get();
    let authorities = if auth == ClientAuth::No { Vec::new() } else { authorities(settings)? };
    let clients = match auth {
        ClientAuth::No => ClientCertificates::Unwanted,
        ClientAuth::Optional => ClientCertificates::Optional(&authorities),
        ClientAuth::Yes => ClientCertificates::Required(&authorities),
    };
    let mut tls = ServerTls::new(&certificate, &key, clients);
    tls.takes_version_1 = true;
    tls.versions = ciphers::versions(&settings.tls_protocols.to_text())?;
    tls.suites = ciphers::of_version_13(&settings.tls_ciphersuites.to_text())?;
    tls.suites.extend(ciphers::of_version_12(&settings.tls_ciphers.to_text())?);
    let mut config = tls.config()?;
    config.ignore_client_order = settings.tls_prefer_server_ciphers.get();
    if settings.tls_session_caching.get() {
        let wanted = settings.tls_session_cache_size.get_unsigned();
        let sessions = if wanted == 0 { SESSIONS_MAX } else { wanted.min(SESSIONS_MAX) };
        config.session_storage = ServerSessionMemoryCache::new(sessions as usize);
    } else {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// The certificates of `tls-ca-cert-file` and of all files in `tls-ca-cert-dir`.
fn authorities(settings: &Settings) -> Result<Vec<u8>, String> {
    let file = settings.tls_ca_cert_file.to_text();
    let directory = settings.tls_ca_cert_dir.to_text();
    if file.is_empty() && directory.is_empty() {
        return Err(
            "give tls-ca-cert-file or tls-ca-cert-dir, or set tls-auth-clients no".to_owned()
        );
    }
    let mut files = Vec::new();
    if !file.is_empty() {
        files.push(read("tls-ca-cert-file", &file)?);
    }
    if !directory.is_empty() {
        let found = read_directory(Path::new(&directory));
        files.extend(found.map_err(|error| format!("tls-ca-cert-dir '{directory}': {error}"))?);
    }
    Ok(files.join(&b'\n'))
}

fn read_directory(directory: &Path) -> io::Result<Vec<Vec<u8>>> {
    let paths = std::fs::read_dir(directory)?.map(|entry| entry.map(|entry| entry.path()));
    let paths: Vec<_> = paths.collect::<io::Result<_>>()?;
    paths.into_iter().filter(|path| path.is_file()).map(config_file::read).collect()
}

fn read(parameter: &str, path: &str) -> Result<Vec<u8>, String> {
    if path.is_empty() {
        return Err(format!("TLS needs a {parameter}"));
    }
    config_file::read(path).map_err(|error| format!("{parameter} '{path}': {error}"))
}
