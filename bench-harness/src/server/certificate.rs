//! [`Certificate`]: a self-signed certificate for the loopback address, and a client that trusts it.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::contest::failure;

const REQUEST: &str = "req -x509 -newkey rsa:2048 -nodes -subj /CN=bench \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";

pub(super) struct Certificate {
    pub(super) file: String,
    pub(super) key_file: String,
    pub(super) client: Arc<ClientConfig>,
}

impl Certificate {
    pub(super) fn create(directory: &Path) -> Result<Self> {
        let file = directory.join("certificate.pem").display().to_string();
        let key_file = directory.join("key.pem").display().to_string();
        let mut command = Command::new("openssl");
        command.args(REQUEST.split(' ')).args(["-keyout", &key_file, "-out", &file]);
        let output =
            command.output().map_err(|error| Error::io("bench.tls", error).with_file("openssl"))?;
        if !output.status.success() {
            return Err(failure(format!("openssl: {}", String::from_utf8_lossy(&output.stderr))));
        }
        let client = trusting(&file).map_err(|error| failure(format!("{file}: {error}")))?;
        Ok(Self { file, key_file, client: Arc::new(client) })
    }
}

fn trusting(file: &str) -> Result<ClientConfig, Box<dyn std::error::Error>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file)?)?;
    let provider = Arc::new(ferrokit_tls::provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}
