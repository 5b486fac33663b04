//! [`Permissions`]: how a user logs in, and what the user may do.

use std::sync::Arc;

use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use subtle::{Choice, ConstantTimeEq};

use ferrokit_protocol::Keyword;

use super::catalog::Catalog;
use super::rule::{Fault, FaultyRule, join_selectors, tenant_name};
use super::selector::{Selector, Topic};

/// The rule that names a user's tenant, as in Dragonfly.
const NAMESPACE: &[u8] = b"namespace:";

/// The SHA-256 of a password, as in Redis' ACL files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct PasswordHash([u8; SHA256_OUTPUT_LEN]);

impl PasswordHash {
    pub(super) fn of(password: &[u8]) -> Self {
        let mut hash = [0; SHA256_OUTPUT_LEN];
        hash.copy_from_slice(digest(&SHA256, password).as_ref());
        Self(hash)
    }

    fn parse(digits: &[u8]) -> Result<Self, Fault> {
        let value = |digit: u8| match digit {
            b'0'..=b'9' => Ok(digit - b'0'),
            b'a'..=b'f' => Ok(digit - b'a' + 10),
            _ => Err(Fault::MalformedHash),
        };
        let mut hash = [0; SHA256_OUTPUT_LEN];
        if digits.len() != 2 * hash.len() {
            return Err(Fault::MalformedHash);
        }
        for (byte, &[high, low]) in hash.iter_mut().zip(digits.as_chunks().0) {
            *byte = value(high)? << 4 | value(low)?;
        }
        Ok(Self(hash))
    }

    fn digits(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// What rules are applied with.
#[derive(Clone, Copy)]
pub struct Defaults<'c> {
    pub catalog: &'c Catalog,
    /// `acl-pubsub-default`.
    pub(super) has_all_channels: bool,
}

impl Defaults<'_> {
    fn selector(self) -> Selector {
        Selector::new(self.catalog, self.has_all_channels)
    }
}

/// The state of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permissions {
    /// The user may log in. Clients that are logged in stay so.
    is_enabled: bool,
    takes_any_password: bool,
    passwords: Vec<PasswordHash>,
    /// A client may leave out the user's name.
    needs_no_name: bool,
    /// Only shown and saved: RESTORE always checks a payload.
    sanitizes_payloads: bool,
    /// The root selector, and those in parentheses.
    selectors: Vec<Selector>,
    tenant: Option<Arc<str>>,
}

impl Permissions {
    /// Those of a new user: none.
    pub fn new(defaults: Defaults<'_>) -> Self {
        Self {
            is_enabled: false,
            takes_any_password: false,
            passwords: Vec::new(),
            needs_no_name: false,
            sanitizes_payloads: true,
            selectors: vec![defaults.selector()],
            tenant: None,
        }
    }

    /// Those of the default user unless it is declared: all, with the password of `requirepass`.
    pub(super) fn of_default_user(defaults: Defaults<'_>, password: &[u8]) -> Self {
        let selectors = vec![Selector::unrestricted(defaults.catalog)];
        let mut permissions = Self { is_enabled: true, selectors, ..Self::new(defaults) };
        permissions.require_password(password);
        permissions
    }

    /// Makes this the only password. An empty one means that any password is right.
    pub(super) fn require_password(&mut self, password: &[u8]) {
        self.takes_any_password = password.is_empty();
        self.passwords = Vec::from_iter((!password.is_empty()).then(|| PasswordHash::of(password)));
    }

    pub(crate) fn takes_any_password(&self) -> bool {
        self.takes_any_password
    }

    /// Whether a client is logged in as this user without asking.
    pub fn is_open(&self) -> bool {
        self.is_enabled && self.takes_any_password
    }

    /// Whether the user may log in. The time taken tells nothing about the passwords.
    pub(super) fn accepts(&self, password: &[u8]) -> bool {
        let given = PasswordHash::of(password);
        let comparisons = self.passwords.iter().map(|known| known.0.ct_eq(&given.0));
        let is_known = bool::from(comparisons.fold(Choice::from(0), |any, one| any | one));
        self.is_enabled && (self.takes_any_password || is_known)
    }

    /// The passwords that log the user in without its name.
    pub(super) fn nameless_passwords(&self) -> &[PasswordHash] {
        if self.needs_no_name && self.is_enabled { &self.passwords } else { &[] }
    }

    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// `None` is the default tenant.
    pub fn tenant(&self) -> Option<&Arc<str>> {
        self.tenant.as_ref()
    }

    /// The root selector comes first.
    #[inline]
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted)
    }

    /// Whether a subscription may go on.
    pub fn allows_topic(&self, topic: Topic<'_>) -> bool {
        self.selectors.iter().any(|selector| selector.allows_topic(topic))
    }

    /// Whether each subscription that `earlier` allowed may surely go on.
    pub(super) fn has_topics_of(&self, earlier: &Self) -> bool {
        let is_kept = |old| self.selectors.iter().any(|new| new.has_topics_of(old));
        earlier.selectors.iter().all(is_kept)
    }

    /// Returns the permissions after these rules.
    pub(super) fn with_rules<'w>(
        mut self,
        defaults: Defaults<'_>,
        words: impl Iterator<Item = &'w [u8]>,
    ) -> Result<Self, FaultyRule> {
        let mut follows_password = false;
        for rule in join_selectors(words)? {
            self.apply(defaults, &rule).map_err(|fault| FaultyRule {
                rule: rule.to_vec(),
                fault,
                follows_password,
            })?;
            follows_password = matches!(rule.first(), Some(b'>' | b'<'));
        }
        Ok(self)
    }

    fn apply(&mut self, defaults: Defaults<'_>, rule: &[u8]) -> Result<(), Fault> {
        let rest = rule.get(1..).unwrap_or_default();
        match Keyword::of(rule).as_slice() {
            b"" => {}
            b"on" => self.is_enabled = true,
            b"off" => self.is_enabled = false,
            b"sanitize-payload" => self.sanitizes_payloads = true,
            b"skip-sanitize-payload" => self.sanitizes_payloads = false,
            b"nopass" => self.require_password(b""),
            b"noname" => self.needs_no_name = true,
            b"resetname" => self.needs_no_name = false,
            b"resetpass" => {
                self.takes_any_password = false;
                self.passwords.clear();
            }
            b"clearselectors" => self.selectors.truncate(1),
            // Without its tenant, the user would gain power over the server.
            b"reset" => *self = Self { tenant: self.tenant.take(), ..Self::new(defaults) },
            b"namespace:default" => self.tenant = None,
            lower if lower.starts_with(NAMESPACE) => {
                let name = tenant_name(&rule[NAMESPACE.len()..]).ok_or(Fault::TenantName)?;
                self.tenant = Some(name.into());
            }
            [b'>', ..] => self.add_password(PasswordHash::of(rest)),
            [b'#', ..] => self.add_password(PasswordHash::parse(rest)?),
            [b'<', ..] => self.remove_password(PasswordHash::of(rest))?,
            [b'!', ..] => self.remove_password(PasswordHash::parse(rest)?)?,
            [b'(', .., b')'] => self.add_selector(defaults, &rest[..rest.len() - 1])?,
            _ => self.selectors[0].apply(defaults.catalog, rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        self.takes_any_password = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: PasswordHash) -> Result<(), Fault> {
        let index = self.passwords.iter().position(|known| *known == hash);
        self.passwords.remove(index.ok_or(Fault::NoSuchPassword)?);
        Ok(())
    }

    fn add_selector(&mut self, defaults: Defaults<'_>, rules: &[u8]) -> Result<(), Fault> {
        let mut selector = defaults.selector();
        for rule in rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty()) {
            // In a file, such a rule would end the selector and give the others to the root.
            if rule.ends_with(b")") {
                return Err(Fault::Syntax);
            }
            selector.apply(defaults.catalog, rule)?;
        }
        self.selectors.push(selector);
        Ok(())
    }

    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.takes_any_password.then_some("nopass"));
        flags.extend(self.needs_no_name.then_some("noname"));
        flags.push(match self.sanitizes_payloads {
            true => "sanitize-payload",
            false => "skip-sanitize-payload",
        });
        flags
    }

    pub(crate) fn password_hashes(&self) -> Vec<String> {
        self.passwords.iter().map(PasswordHash::digits).collect()
    }

    /// The rules that give a new user these permissions.
    pub fn words(&self) -> Vec<Vec<u8>> {
        self.words_with(|hash| format!("#{}", hash.digits()))
    }

    /// The same for a log. A hash would let its readers guess the password.
    pub(super) fn words_without_secrets(&self) -> Vec<Vec<u8>> {
        self.words_with(|_| "#(redacted)".to_owned())
    }

    fn words_with(&self, password: fn(&PasswordHash) -> String) -> Vec<Vec<u8>> {
        let mut words: Vec<Vec<u8>> = self.flags().into_iter().map(Vec::from).collect();
        words.extend(self.passwords.iter().map(|hash| password(hash).into_bytes()));
        words.extend(self.tenant.iter().map(|name| [NAMESPACE, name.as_bytes()].concat()));
        words.extend(self.selectors[0].words());
        for selector in &self.selectors[1..] {
            words.push([b"(", selector.words().join(&b' ').as_slice(), b")"].concat());
        }
        words
    }
}
