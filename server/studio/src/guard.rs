//! [`Guard`]: keeps the pages of other sites from using the studio through a visitor's browser.

use std::net::IpAddr;

use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, StatusCode};

use crate::responses::Failure;

pub(crate) struct Guard {
    pub(crate) hosts: Vec<String>,
    /// Whether the studio listens on a loopback address.
    pub(crate) is_loopback: bool,
}

/// From where a request may have come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    ThisMachine,
    /// Also through a proxy on this machine.
    Anywhere,
}

impl Guard {
    /// A site could point a name of its own at this machine, and would then be the same origin. An
    /// address cannot be abused so.
    pub(crate) fn check_host(&self, headers: &HeaderMap) -> Result<Reach, Failure> {
        let host = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let name = host.as_ref().map_or("", |host| host.host().trim_matches(['[', ']']));
        let is_local = match name.parse::<IpAddr>() {
            Ok(address) => address.is_loopback(),
            Err(_) if name.eq_ignore_ascii_case("localhost") => true,
            Err(_) if self.hosts.iter().any(|known| known.eq_ignore_ascii_case(name)) => false,
            Err(_) => {
                let why = "The studio does not know this host name. Add it to studio-hosts.";
                return Err(Failure::new(StatusCode::MISDIRECTED_REQUEST, why));
            }
        };
        let is_proxied =
            ["forwarded", "x-forwarded-for"].iter().any(|it| headers.contains_key(*it));
        let is_near = is_local && self.is_loopback && !is_proxied;
        Ok(if is_near { Reach::ThisMachine } else { Reach::Anywhere })
    }
}

/// A browser names the origin of each POST. The scheme is not compared, because a proxy may end TLS.
pub(crate) fn check_origin(headers: &HeaderMap) -> Result<(), Failure> {
    let text_of = |name| headers.get(name)?.to_str().ok();
    let origin = text_of(ORIGIN).and_then(|origin| origin.split_once("://"));
    match origin.zip(text_of(HOST)) {
        Some(((_, origin), host)) if origin.eq_ignore_ascii_case(host) => Ok(()),
        _ => Err(Failure::new(StatusCode::FORBIDDEN, "The request comes from another origin.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_host_is_an_address_or_a_known_name() {
        let guard = Guard { hosts: vec!["db.example".into()], is_loopback: true };
        let reach = |host| guard.check_host(&headers(&[("host", host)])).ok();
        for host in ["127.0.0.1:8001", "[::1]:8001", "LOCALHOST"] {
            assert_eq!(reach(host), Some(Reach::ThisMachine), "{host}");
        }
        for host in ["db.example:443", "192.0.2.1"] {
            assert_eq!(reach(host), Some(Reach::Anywhere), "{host}");
        }
        for host in ["", "localhost.example", "127.0.0.1.example", "db.example.example", "a b"] {
            assert_eq!(reach(host), None, "{host}");
        }
        let proxied = headers(&[("host", "localhost"), ("x-forwarded-for", "192.0.2.1")]);
        assert_eq!(guard.check_host(&proxied).ok(), Some(Reach::Anywhere));
        let open = Guard { hosts: Vec::new(), is_loopback: false };
        assert_eq!(open.check_host(&headers(&[("host", "localhost")])).ok(), Some(Reach::Anywhere));
    }

    #[test]
    fn the_origin_must_have_the_same_host_and_port() {
        let is_taken =
            |origin| check_origin(&headers(&[("host", "localhost:1"), ("origin", origin)])).is_ok();
        assert!(is_taken("http://localhost:1") && is_taken("https://localhost:1"));
        assert!(!is_taken("http://localhost:2") && !is_taken("null") && !is_taken("localhost:1"));
        assert!(check_origin(&headers(&[("host", "localhost:1")])).is_err());
    }
}
