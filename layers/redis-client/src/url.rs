//! [`Url`]: `[SCHEME://][[USER:]PASSWORD@]HOST[:PORT][/DATABASE][?OPTIONS]`.

use crate::Login;

/// The parts of a URL. Each user decides which it allows, and has its own words for a mistake.
pub struct Url<'t> {
    /// Such as `redis`.
    pub scheme: Option<&'t str>,
    /// What stands before the last `@`, so a password needs no escape for that.
    pub credentials: &'t str,
    /// The host and the port.
    pub place: &'t str,
    /// The rest, from a `/` or a `?` on.
    pub tail: &'t str,
}

impl<'t> Url<'t> {
    /// Takes any text apart.
    pub fn split(text: &'t str) -> Self {
        let (scheme, rest) = text.split_once("://").unzip();
        let rest = rest.unwrap_or(text);
        let (credentials, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (place, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        Self { scheme, credentials, place, tail }
    }

    /// `None` unless the scheme is one of Redis or Valkey.
    pub fn uses_tls(&self) -> Option<bool> {
        match self.scheme? {
            "redis" | "valkey" => Some(false),
            "rediss" | "valkeys" => Some(true),
            _ => None,
        }
    }

    /// A lone word is the password. `None` for a wrong escape.
    pub fn login(&self) -> Option<Login> {
        let (user, password) = self.credentials.split_once(':').unwrap_or(("", self.credentials));
        Some(Login::new(&unescape(user)?, &unescape(password)?))
    }

    /// Either may be empty. `None` for wrong brackets around an address of IPv6.
    pub fn host_and_port(&self) -> Option<(&'t str, &'t str)> {
        let Some(bracketed) = self.place.strip_prefix('[') else {
            return Some(self.place.split_once(':').unwrap_or((self.place, "")));
        };
        match bracketed.split_once(']')? {
            (host, "") => Some((host, "")),
            (host, rest) => Some((host, rest.strip_prefix(':')?)),
        }
    }
}

/// Replaces each `%XX` by its byte. `None` if a `%` lacks its two digits.
pub fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).filter(|_| !part.starts_with('+'))?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}
