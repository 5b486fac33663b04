//! [`Address`]: one end of a connection.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub enum Address {
    Tcp(SocketAddr),
    /// Both ends have the path of the server's socket.
    Unix(Arc<str>),
}

impl Address {
    /// The host, without a port.
    pub fn host(&self) -> String {
        match self {
            Self::Tcp(address) => address.ip().to_canonical().to_string(),
            Self::Unix(_) => "localhost".to_owned(),
        }
    }

    /// Whether it is a Unix socket or a loopback address.
    pub(crate) fn is_local(&self) -> bool {
        match self {
            Self::Tcp(address) => address.ip().to_canonical().is_loopback(),
            Self::Unix(_) => true,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "{path}:0"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_local() {
        let is_local = |text: &str| Address::Tcp(text.parse().unwrap()).is_local();
        assert!(is_local("127.0.0.9:1") && is_local("[::ffff:127.0.0.1]:1"));
        assert!(!is_local("192.0.2.1:1"));
    }
}
