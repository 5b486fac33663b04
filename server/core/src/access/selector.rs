//! [`Selector`]: commands, and the keys, channels and databases that they may use.

use std::collections::BTreeSet;

use bitflags::bitflags;
use ferrokit_module::Access;
use ferrokit_protocol::Keyword;
use ferrokit_redis::glob;
use ferrokit_redis::integer::parse_integer;

use super::catalog::Catalog;
use super::command_rules::CommandRules;
use super::rule::{Fault, is_one_word};

bitflags! {
    /// What is done to a key. Asking for its type or length is neither.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct KeyUse: u8 {
        const READ = 1;
        const WRITE = 1 << 1;
    }
}

impl KeyUse {
    /// The permission that an access needs.
    #[inline]
    pub fn of(access: Access) -> Self {
        let mut needed = Self::empty();
        needed.set(Self::READ, access.contains(Access::ACCESS));
        needed
            .set(Self::WRITE, access.intersects(Access::INSERT | Access::UPDATE | Access::DELETE));
        needed
    }
}

/// What a client subscribes or publishes to.
#[derive(Debug, Clone, Copy)]
pub enum Topic<'n> {
    Channel(&'n [u8]),
    /// A pattern is allowed only if a rule has the very same one.
    Pattern(&'n [u8]),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyPattern {
    pattern: Vec<u8>,
    allowed: KeyUse,
    /// So many of its first bytes match only themselves.
    literal_len: usize,
}

impl KeyPattern {
    fn new(pattern: &[u8], allowed: KeyUse) -> Self {
        let literal_len = pattern.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
        Self { pattern: pattern.to_vec(), allowed, literal_len }
    }

    /// Most patterns are a prefix and a star, and most keys differ from them in the first byte.
    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        let (literal, rest) = self.pattern.split_at(self.literal_len);
        let Some((start, end)) = key.split_at_checked(literal.len()) else { return false };
        start.iter().eq(literal) && (rest == b"*" || glob::matches(rest, end))
    }
}

/// A request is allowed if one selector allows its command, all its keys and all its channels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selector {
    commands: CommandRules,
    /// `None` allows all keys.
    keys: Option<Vec<KeyPattern>>,
    /// `None` allows all channels.
    channels: Option<Vec<Vec<u8>>>,
    /// `None` allows all databases.
    databases: Option<BTreeSet<i64>>,
}

impl Selector {
    /// A selector without commands and keys.
    pub fn new(catalog: &Catalog, has_all_channels: bool) -> Self {
        Self {
            commands: CommandRules::uniform(catalog, false),
            keys: Some(Vec::new()),
            channels: (!has_all_channels).then(Vec::new),
            databases: None,
        }
    }

    pub(super) fn unrestricted(catalog: &Catalog) -> Self {
        Self {
            commands: CommandRules::uniform(catalog, true),
            keys: None,
            channels: None,
            databases: None,
        }
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.keys.is_none()
            && self.channels.is_none()
            && self.databases.is_none()
            && self.commands.allows_all()
    }

    /// The databases that it allows, unless these are all.
    #[inline]
    pub fn databases(&self) -> Option<&BTreeSet<i64>> {
        self.databases.as_ref()
    }

    #[inline]
    pub fn allows_command(&self, number: u16, first_argument: Option<&[u8]>) -> bool {
        self.commands.allows(number.into(), first_argument)
    }

    #[inline]
    pub fn allows_key(&self, key: &[u8], needed: KeyUse) -> bool {
        let covers = |it: &KeyPattern| it.allowed.contains(needed) && it.matches(key);
        self.keys.as_ref().is_none_or(|patterns| patterns.iter().any(covers))
    }

    #[inline]
    pub fn allows_every_key(&self, needed: KeyUse) -> bool {
        let covers = |it: &KeyPattern| it.allowed.contains(needed) && it.pattern == b"*";
        self.keys.as_ref().is_none_or(|patterns| patterns.iter().any(covers))
    }

    /// Whether one pattern allows all keys that begin with `prefix`.
    pub fn allows_prefix(&self, prefix: &[u8], needed: KeyUse) -> bool {
        // What follows a match of a pattern that ends with a star matches that star.
        let is_open = |it: &KeyPattern| it.pattern.ends_with(b"*") && !it.pattern.ends_with(b"\\*");
        let covers =
            |it: &KeyPattern| it.allowed.contains(needed) && is_open(it) && it.matches(prefix);
        self.keys.as_ref().is_none_or(|patterns| patterns.iter().any(covers))
    }

    pub fn allows_topic(&self, topic: Topic<'_>) -> bool {
        let covers = |pattern: &Vec<u8>| match topic {
            Topic::Channel(name) => glob::matches(pattern, name),
            Topic::Pattern(wanted) => pattern == wanted,
        };
        self.channels.as_ref().is_none_or(|patterns| patterns.iter().any(covers))
    }

    /// Whether it surely allows each topic that `other` allows.
    pub(super) fn has_topics_of(&self, other: &Self) -> bool {
        match (&self.channels, &other.channels) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(own), Some(others)) => others.iter().all(|pattern| own.contains(pattern)),
        }
    }

    pub fn apply(&mut self, catalog: &Catalog, rule: &[u8]) -> Result<(), Fault> {
        match Keyword::of(rule).as_slice() {
            b"allkeys" | b"~*" => self.keys = None,
            b"resetkeys" => self.keys = Some(Vec::new()),
            b"allchannels" | b"&*" => self.channels = None,
            b"resetchannels" => self.channels = Some(Vec::new()),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(BTreeSet::new()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(parse_databases(list)?),
            b"allcommands" => self.commands = CommandRules::uniform(catalog, true),
            b"nocommands" => self.commands = CommandRules::uniform(catalog, false),
            [b'~' | b'%', ..] => self.add_key_pattern(rule)?,
            [b'&', ..] => self.add_channel_pattern(&rule[1..])?,
            [b'+' | b'-', ..] => self.commands.apply(catalog, rule)?,
            _ => return Err(Fault::Syntax),
        }
        Ok(())
    }

    /// Applies `~pattern`, `%R~pattern`, `%W~pattern` or `%RW~pattern`.
    fn add_key_pattern(&mut self, rule: &[u8]) -> Result<(), Fault> {
        let patterns = self.keys.as_mut().ok_or(Fault::KeyAfterAllKeys)?;
        let tilde = rule.iter().position(|byte| *byte == b'~').unwrap_or(rule.len());
        let mut allowed = if tilde == 0 { KeyUse::all() } else { KeyUse::empty() };
        for letter in rule[..tilde].iter().skip(1) {
            allowed |= match letter.to_ascii_uppercase() {
                b'R' => KeyUse::READ,
                b'W' => KeyUse::WRITE,
                _ => return Err(Fault::Syntax),
            };
        }
        let pattern = rule.get(tilde + 1..).unwrap_or_default();
        if allowed.is_empty() || !is_one_word(pattern) {
            return Err(Fault::Syntax);
        }
        match patterns.iter_mut().find(|known| known.pattern == pattern) {
            Some(known) => known.allowed |= allowed,
            None => patterns.push(KeyPattern::new(pattern, allowed)),
        }
        Ok(())
    }

    fn add_channel_pattern(&mut self, pattern: &[u8]) -> Result<(), Fault> {
        let patterns = self.channels.as_mut().ok_or(Fault::ChannelAfterAllChannels)?;
        if !is_one_word(pattern) {
            return Err(Fault::Syntax);
        }
        if !patterns.iter().any(|known| known == pattern) {
            patterns.push(pattern.to_vec());
        }
        Ok(())
    }

    pub(crate) fn command_words(&self) -> Vec<Vec<u8>> {
        self.commands.words()
    }

    pub(crate) fn key_words(&self) -> Vec<Vec<u8>> {
        let Some(patterns) = &self.keys else { return vec![b"~*".to_vec()] };
        let word = |it: &KeyPattern| {
            let prefix: &[u8] = match it.allowed {
                KeyUse::READ => b"%R~",
                KeyUse::WRITE => b"%W~",
                // A plain `~*` would be read back as `allkeys`, which no pattern may follow.
                _ if it.pattern == b"*" => b"%RW~",
                _ => b"~",
            };
            [prefix, &it.pattern].concat()
        };
        patterns.iter().map(word).collect()
    }

    pub(crate) fn channel_words(&self) -> Vec<Vec<u8>> {
        let Some(patterns) = &self.channels else { return vec![b"&*".to_vec()] };
        patterns.iter().map(|pattern| [b"&", pattern.as_slice()].concat()).collect()
    }

    /// `None` for all databases, because Redis would refuse a file with `alldbs`.
    pub(crate) fn database_word(&self) -> Option<Vec<u8>> {
        let numbers: Vec<String> = self.databases()?.iter().map(i64::to_string).collect();
        Some(match numbers.is_empty() {
            true => b"resetdbs".to_vec(),
            false => format!("db={}", numbers.join(",")).into_bytes(),
        })
    }

    /// The rules that give this selector, whatever `acl-pubsub-default` is.
    pub(super) fn words(&self) -> Vec<Vec<u8>> {
        let mut words = self.key_words();
        words.extend(self.channels.is_some().then(|| b"resetchannels".to_vec()));
        words.extend(self.channel_words());
        words.extend(self.database_word());
        words.extend(self.command_words());
        words
    }
}

fn parse_databases(list: &[u8]) -> Result<BTreeSet<i64>, Fault> {
    let parse = |digits| match parse_integer(digits) {
        Some(number) if (0..=i32::MAX.into()).contains(&number) => Ok(number),
        Some(_) => Err(Fault::DatabaseOutOfRange),
        None => Err(Fault::Syntax),
    };
    list.split(|byte| *byte == b',').map(parse).collect()
}
