//! The values of the parameters of regions.

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::store::DATABASES;

use super::list::ListValue;
use super::primary::Primary;
use super::value::Problem;

const NAME_BYTES_MAX: usize = 64;

/// `region`.
pub(super) fn check_name(name: &[u8]) -> Result<(), Problem> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_".contains(byte);
    if name.len() <= NAME_BYTES_MAX && name.iter().all(is_allowed) {
        return Ok(());
    }
    Err("it takes up to 64 letters, digits and the signs . - _".into())
}

/// `region-announce`.
pub(super) fn check_address(address: &[u8]) -> Result<(), Problem> {
    if address.is_empty() || parse_address(address).is_some() {
        return Ok(());
    }
    Err("it takes HOST:PORT".into())
}

/// Parses `host:port`, where the host may stand in brackets.
pub fn parse_address(address: &[u8]) -> Option<Primary> {
    let (host, port) = str::from_utf8(address).ok()?.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    Primary::parse(host.as_bytes(), port.as_bytes()).ok().filter(|it| it.port != 0)
}

/// `region-databases`.
#[derive(Default)]
pub struct SharedDatabases(pub Vec<KeyspaceId>);

impl ListValue for SharedDatabases {
    const HINT: &'static str = "N";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let database = |word: &[u8]| {
            let number: u32 = str::from_utf8(word).ok()?.parse().ok()?;
            (number < DATABASES).then_some(KeyspaceId(number))
        };
        let words = words.iter().copied().filter(|word| !word.is_empty());
        let databases: Option<_> = words.map(database).collect();
        databases.map(Self).ok_or_else(|| "it takes numbers from 0 to 15, between spaces".into())
    }

    fn show(&self) -> String {
        Vec::from_iter(self.0.iter().map(|database| database.0.to_string())).join(" ")
    }
}

/// `region-prefixes`.
#[derive(Default)]
pub struct SharedPrefixes(pub Vec<Vec<u8>>);

impl ListValue for SharedPrefixes {
    const HINT: &'static str = "PREFIX";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut prefixes = Vec::new();
        for word in words.iter().filter(|word| !word.is_empty()) {
            if str::from_utf8(word).is_err() || word.iter().any(u8::is_ascii_whitespace) {
                return Err("a prefix must be UTF-8 without spaces".into());
            }
            // Such a prefix would match no key, and nothing would be shared.
            if word.ends_with(b"*") || word.ends_with(b",") {
                return Err("it takes prefixes between spaces, without a final * or comma".into());
            }
            prefixes.push(word.to_vec());
        }
        Ok(Self(prefixes))
    }

    fn show(&self) -> String {
        String::from_utf8_lossy(&self.0.join(&b' ')).into_owned()
    }
}
