//! [`Connection`]: the options by which the shell's client reaches a node.

use std::path::PathBuf;

use clap::Args;
use ferrokit_client::{Client, Options, Tls};
use ferrokit_proto::DEFAULT_PORT;

use crate::units::Time;
use crate::{Outcome, sources};

#[derive(Args)]
pub(super) struct Connection {
    /// The node, as cluster://HOST:PORT. The default is FERROKIT_NODE_URL, or this machine
    #[arg(long, global = true)]
    url: Option<String>,
    /// A file whose first token is presented. The default is FERROKIT_NODE_TOKEN_FILE
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Connects by TLS, and trusts the authorities in this PEM file
    #[arg(long, global = true, value_name = "FILE")]
    tls_ca_file: Option<PathBuf>,
    /// The client's certificate chain in PEM, for mutual TLS
    #[arg(long, global = true, value_name = "FILE")]
    tls_cert_file: Option<PathBuf>,
    /// The private key of that certificate in PEM
    #[arg(long, global = true, value_name = "FILE")]
    tls_key_file: Option<PathBuf>,
    /// The name in the node's certificate, if it is not the URL's host
    #[arg(long, global = true, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// How long a call may take, with its retries
    #[arg(long, global = true, value_name = "TIME")]
    #[arg(default_value_t = Time(Options::default().timeout))]
    timeout: Time,
}

impl Connection {
    pub(super) async fn open(&self) -> Outcome<Client> {
        let url = match (&self.url, sources::from_environment("url")) {
            (Some(url), _) => url.clone(),
            (None, Some(url)) => url.to_string_lossy().into_owned(),
            (None, None) => format!("cluster://127.0.0.1:{DEFAULT_PORT}"),
        };
        let mut options = Options::default();
        let inherited = || sources::from_environment("token-file").map(PathBuf::from);
        if let Some(path) = self.token_file.clone().or_else(inherited) {
            options.token = sources::tokens("token-file", &path)?.into_iter().next();
        }
        options.tls = self.tls()?;
        options.connections = 1;
        options.follows_hints = false;
        options.timeout = self.timeout.0;
        options.request_timeout = self.timeout.0;
        Ok(ferrokit_client::connect_with(&url, options).await?)
    }

    fn tls(&self) -> Outcome<Option<Tls>> {
        let identity_pem = match (&self.tls_cert_file, &self.tls_key_file) {
            (Some(certificate), Some(key)) => Some((
                sources::read("tls-cert-file", certificate)?,
                sources::read("tls-key-file", key)?,
            )),
            (None, None) => None,
            _ => return Err("mutual TLS needs both --tls-cert-file and --tls-key-file".into()),
        };
        let server_name = self.tls_server_name.clone();
        match &self.tls_ca_file {
            Some(path) => {
                let ca_pem = sources::read("tls-ca-file", path)?;
                Ok(Some(Tls { ca_pem, identity_pem, server_name }))
            }
            None if identity_pem.is_none() && server_name.is_none() => Ok(None),
            None => Err("TLS needs --tls-ca-file".into()),
        }
    }
}
