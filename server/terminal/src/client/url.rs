//! [`Url`]: the value of the option `-u`.

/// `redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE]`. Any part may be missing.
#[derive(Default)]
pub(super) struct Url {
    pub(super) has_tls: bool,
    pub(super) user: Option<Vec<u8>>,
    pub(super) password: Option<Vec<u8>>,
    pub(super) host: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) database: Option<u32>,
}

impl Url {
    /// The error quotes nothing, because the text may hold a password.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (has_tls, rest) = match text.split_once("://") {
            Some(("redis" | "valkey", rest)) => (false, rest),
            Some(("rediss" | "valkeys", rest)) => (true, rest),
            _ => return Err("a URL begins with redis:// or rediss://"),
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        if rest.contains(['?', '#']) {
            return Err("a URL ends with its database, and has no parameters");
        }
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (place, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = split_place(place).ok_or("write an IPv6 address as [ADDRESS]")?;
        let port = given(port).map(str::parse).transpose();
        let database = given(database).map(str::parse).transpose();
        Ok(Self {
            has_tls,
            user: given(user).map(unescape).transpose()?,
            password: given(password).map(unescape).transpose()?,
            host: given(host).map(str::to_owned),
            port: port.map_err(|_| "the port of a URL is a number up to 65535")?,
            database: database.map_err(|_| "the database of a URL is a number")?,
        })
    }
}

fn given(part: &str) -> Option<&str> {
    (!part.is_empty()).then_some(part)
}

fn split_place(place: &str) -> Option<(&str, &str)> {
    let Some(bracketed) = place.strip_prefix('[') else {
        return Some(place.split_once(':').unwrap_or((place, "")));
    };
    match bracketed.split_once(']')? {
        (host, "") => Some((host, "")),
        (host, rest) => Some((host, rest.strip_prefix(':')?)),
    }
}

fn unescape(text: &str) -> Result<Vec<u8>, &'static str> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or_default();
        let byte = u8::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
        bytes.push(byte.ok_or("in the user and the password of a URL, write %25 for %")?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_are_read() {
        let url = Url::parse("rediss://ann:p@ss%3A%25@[::1]:7000/3").unwrap();
        assert_eq!((url.has_tls, url.port, url.database), (true, Some(7000), Some(3)));
        assert_eq!(url.host.unwrap(), "::1");
        assert_eq!(url.user.unwrap(), b"ann");
        assert_eq!(url.password.unwrap(), b"p@ss:%");
    }

    #[test]
    fn a_lone_word_before_the_host_is_the_password() {
        for text in ["redis://secret@one", "redis://:secret@one/"] {
            let url = Url::parse(text).unwrap();
            assert_eq!((url.user, url.port, url.database), (None, None, None));
            assert_eq!(url.password.unwrap(), b"secret");
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        assert!(Url::parse("http://one").is_err());
        for rest in ["one:65536", "one/x", "one?db=1", "[::1", "[::1]7", "::1", "1%@a", "%+1@a"] {
            assert!(Url::parse(&format!("redis://{rest}")).is_err(), "{rest}");
        }
    }
}
