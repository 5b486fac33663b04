//! [`Target`]: all that is needed to connect to a server and to log in.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use ferrokit_protocol::join_address;

use super::Login;
use super::tls::Tls;
use crate::escape;

#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) address: Address,
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<Login>,
    pub(crate) database: Option<u32>,
    pub(crate) is_resp3: bool,
    /// How long the server may be silent while a connection is made.
    pub(crate) timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    Tcp { host: String, port: u16 },
    Unix(PathBuf),
}

/// Escaped, because a redirect lets the server choose the host.
impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = match self {
            Self::Tcp { host, port } => join_address(host, (*port).into()),
            Self::Unix(path) => path.display().to_string(),
        };
        out.write_str(&escape::text(plain.as_bytes()))
    }
}
