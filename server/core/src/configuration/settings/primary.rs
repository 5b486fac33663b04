//! [`Primary`]: the address of the server that a replica follows.

use std::fmt::{self, Display};

use ferrokit_redis::integer::parse_integer;

use super::list::ListValue;
use super::value::Problem;

const HOST_BYTES_MAX: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Primary {
    pub host: String,
    pub port: u16,
}

impl Primary {
    pub fn parse(host: &[u8], port: &[u8]) -> Result<Self, &'static str> {
        let port = parse_integer(port).and_then(|port| port.try_into().ok());
        let port = port.ok_or("Invalid master port")?;
        Ok(Self { host: parse_host(host).ok_or("Invalid master host")?, port })
    }
}

impl Display for Primary {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

/// A name or an address. It has nothing that could break a line of INFO or of the configuration.
pub fn parse_host(host: &[u8]) -> Option<String> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(byte);
    let is_valid = (1..=HOST_BYTES_MAX).contains(&host.len()) && host.iter().all(is_allowed);
    is_valid.then(|| String::from_utf8_lossy(host).into_owned())
}

/// `replicaof`.
#[derive(Debug, Default)]
pub struct ReplicaOf(pub Option<Primary>);

impl ListValue for ReplicaOf {
    const HINT: &'static str = "HOST PORT";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        match words {
            [] | [b""] => Ok(Self(None)),
            [no, one] if no.eq_ignore_ascii_case(b"no") && one.eq_ignore_ascii_case(b"one") => {
                Ok(Self(None))
            }
            [host, port] => Ok(Self(Some(Primary::parse(host, port)?))),
            _ => Err("it takes a host and a port".into()),
        }
    }

    fn show(&self) -> String {
        self.0.as_ref().map_or_else(String::new, |it| format!("{} {}", it.host, it.port))
    }
}

/// Parses `host:port`, where the host may stand in brackets.
pub fn parse_address(address: &[u8]) -> Option<Primary> {
    let (host, port) = str::from_utf8(address).ok()?.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    Primary::parse(host.as_bytes(), port.as_bytes()).ok().filter(|it| it.port != 0)
}
