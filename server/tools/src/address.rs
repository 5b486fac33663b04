//! [`Address`]: where a server is, and how to log in.

use std::os::unix::ffi::OsStringExt;

const DEFAULT_PORT: u16 = 6379;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// Host and port. Only this is shown.
    pub(crate) place: String,
    /// The arguments of AUTH.
    pub(crate) login: Vec<Vec<u8>>,
}

impl Address {
    /// The error quotes nothing, because the word may hold a password.
    pub(crate) fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let text = str::from_utf8(word).map_err(|_| "an ADDRESS is no UTF-8 text")?;
        let rest = match text.split_once("://") {
            None => text,
            Some(("redis" | "valkey", rest)) => rest,
            Some(_) => return Err("the URL of an ADDRESS begins with redis://, and has no TLS"),
        };
        let (credentials, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let place = place.trim_end_matches('/');
        if place.is_empty() || place.contains(['/', '?']) {
            return Err("an ADDRESS ends with its host and port: all databases are compared");
        }
        let login = match credentials.split_once(':') {
            None if credentials.is_empty() => Vec::new(),
            None => vec![unescape(credentials)?],
            Some(("", password)) => vec![unescape(password)?],
            Some((user, password)) => vec![unescape(user)?, unescape(password)?],
        };
        let has_port = place.contains(':') && !place.ends_with(']');
        let place = if has_port { place.to_owned() } else { format!("{place}:{DEFAULT_PORT}") };
        Ok(Self { place, login })
    }

    /// The arguments of AUTH. `REDISCLI_AUTH` supplies a password that the address lacks.
    pub(crate) fn completed_login(&self) -> Vec<Vec<u8>> {
        let mut login = self.login.clone();
        if login.last().is_none_or(Vec::is_empty)
            && let Some(password) = std::env::var_os("REDISCLI_AUTH")
        {
            login.pop();
            login.push(password.into_vec());
        }
        login
    }
}

fn unescape(text: &str) -> Result<Vec<u8>, &'static str> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.ok_or("in the user and the password of an ADDRESS, write %25 for %")?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_place_and_may_have_a_login() {
        for (text, place, login) in [
            ("one:1", "one:1", &[][..]),
            ("redis://one/", "one:6379", &[]),
            ("redis://:p@ss@[::1]", "[::1]:6379", &["p@ss"]),
            ("redis://ann:a%3Ab%25@[::1]:2", "[::1]:2", &["ann", "a:b%"]),
        ] {
            let login = login.iter().map(|word| word.as_bytes().to_vec()).collect();
            assert_eq!(Address::parse(text.as_bytes()), Ok(Address { place: place.into(), login }));
        }
        for text in ["", "rediss://one", "redis://one/3", "redis://:100%@one"] {
            assert!(Address::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
