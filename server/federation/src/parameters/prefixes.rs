//! [`ByPrefix`]: parameters whose words are `TENANT/PREFIX*=VALUE`.

use std::collections::BTreeMap;
use std::ops::Bound;

use ferrokit_server_core::configuration::settings::list::ListValue;
use ferrokit_server_core::configuration::settings::value::Problem;

/// How these words name the default tenant.
pub const DEFAULT_TENANT: &str = "default";
const NAME_BYTES_MAX: usize = 64;

/// What a word assigns to its prefix.
pub trait Assigned: Sized + Send + Sync {
    const HINT: &'static str;
    fn parse(text: &str) -> Result<Self, Problem>;
}

pub struct ByPrefix<T> {
    pub by_tenant: BTreeMap<String, PrefixMap<T>>,
    words: Vec<String>,
}

impl<T> Default for ByPrefix<T> {
    fn default() -> Self {
        Self { by_tenant: BTreeMap::new(), words: Vec::new() }
    }
}

impl<T: Assigned> ByPrefix<T> {
    fn add(&mut self, word: &[u8]) -> Result<(), Problem> {
        let syntax = || format!("write it as {}", T::HINT);
        let word = one_word(word)?;
        let (pattern, value) = word.rsplit_once("*=").ok_or_else(syntax)?;
        let (tenant, prefix) = pattern.split_once('/').ok_or_else(syntax)?;
        if !is_name(tenant) {
            return Err(syntax().into());
        }
        if prefix.contains('*') {
            return Err("a prefix is no pattern; write a star within it as %2A".into());
        }
        let is_default = tenant.eq_ignore_ascii_case(DEFAULT_TENANT);
        let tenant = if is_default { DEFAULT_TENANT } else { tenant };
        let prefixes = self.by_tenant.entry(tenant.to_owned()).or_default();
        if prefixes.insert(&unescape(prefix)?, T::parse(value)?).is_some() {
            return Err("its prefix is named twice".into());
        }
        self.words.push(word.to_owned());
        Ok(())
    }
}

impl<T: Assigned> ListValue for ByPrefix<T> {
    const HINT: &'static str = T::HINT;

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let mut all = Self::default();
        for (number, word) in (1..).zip(words.iter().filter(|word| !word.is_empty())) {
            all.add(word).map_err(|problem| format!("word {number}: {problem}"))?;
        }
        Ok(all)
    }

    fn show(&self) -> String {
        self.words.join(" ")
    }
}

/// Values by the prefixes of keys.
#[derive(Clone, PartialEq)]
pub struct PrefixMap<T>(BTreeMap<Box<[u8]>, T>);

impl<T> Default for PrefixMap<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> PrefixMap<T> {
    pub fn insert(&mut self, prefix: &[u8], value: T) -> Option<T> {
        self.0.insert(prefix.into(), value)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &T)> {
        self.0.iter().map(|(prefix, value)| (&**prefix, value))
    }

    /// The value of the longest prefix of `key`.
    pub fn longest(&self, mut key: &[u8]) -> Option<&T> {
        loop {
            let mut before = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
            let (nearest, value) = before.next_back()?;
            let shared = nearest.iter().zip(key).take_while(|(one, other)| one == other).count();
            if shared == nearest.len() {
                return Some(value);
            }
            // A longer prefix of the key would lie between the two.
            key = &key[..shared];
        }
    }

    /// The values of the prefixes that begin with `start`.
    pub fn below<'a>(&'a self, start: &'a [u8]) -> impl Iterator<Item = &'a T> {
        let after = self.0.range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        after.take_while(move |(prefix, _)| prefix.starts_with(start)).map(|(_, value)| value)
    }
}

/// Whether a tenant or an upstream can have this name.
pub(super) fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

/// A quoted word with a space would not be read again as it is shown.
pub(super) fn one_word(word: &[u8]) -> Result<&str, Problem> {
    let text = str::from_utf8(word).ok().filter(|_| !word.iter().any(u8::is_ascii_whitespace));
    text.ok_or("write spaces, and bytes that are no UTF-8, as %XX".into())
}

/// Replaces each `%XX` by its byte.
fn unescape(text: &str) -> Result<Vec<u8>, Problem> {
    Ok(ferrokit_redis_client::unescape(text).ok_or("a % needs two hexadecimal digits")?)
}
