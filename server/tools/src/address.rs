//! [`Address`]: where a server is, and how to log in.

use std::os::unix::ffi::OsStringExt;

use ferrokit_redis_client::{Login, Url};

const DEFAULT_PORT: u16 = 6379;

pub(crate) struct Address {
    /// Host and port. Only this is shown.
    pub(crate) place: String,
    pub(crate) login: Option<Login>,
}

impl Address {
    /// The error quotes nothing, because the word may hold a password.
    pub(crate) fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let text = str::from_utf8(word).map_err(|_| "an ADDRESS is no UTF-8 text")?;
        let url = Url::split(text);
        if url.scheme.is_some() && url.uses_tls() != Some(false) {
            return Err("the URL of an ADDRESS begins with redis://, and has no TLS");
        }
        let place = url.place;
        if place.is_empty() || !url.tail.trim_end_matches('/').is_empty() {
            return Err("an ADDRESS ends with its host and port: all databases are compared");
        }
        let login =
            url.login().ok_or("in the user and the password of an ADDRESS, write %25 for %")?;
        let login = (!url.credentials.is_empty()).then_some(login);
        let has_port = place.contains(':') && !place.ends_with(']');
        let place = if has_port { place.to_owned() } else { format!("{place}:{DEFAULT_PORT}") };
        Ok(Self { place, login })
    }

    /// `REDISCLI_AUTH` supplies a password that the address lacks.
    pub(crate) fn completed_login(&self) -> Option<Login> {
        let mut login = self.login.clone();
        if login.as_ref().is_none_or(|it| it.password.is_empty())
            && let Some(password) = std::env::var_os("REDISCLI_AUTH")
        {
            login.get_or_insert_default().password = password.into_vec();
        }
        login
    }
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
            let address = Address::parse(text.as_bytes()).unwrap();
            assert_eq!(address.place, place);
            let arguments = address.login.iter().flat_map(Login::words).skip(1);
            assert!(arguments.eq(login.iter().map(|word| word.as_bytes())), "{text}");
        }
        for text in ["", "rediss://one", "redis://one/3", "redis://:100%@one"] {
            assert!(Address::parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
