//! The words of rules, and why a rule is refused.

use std::borrow::Cow;

use ferrokit_protocol::shown;

pub(crate) const TENANT_NAME_RULE: &str = "The name of a tenant has 1 to 64 letters, digits, dots, \
    hyphens or underscores, and is not 'default'";

/// Why a rule is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Syntax,
    UnknownCommand,
    ArgumentOfSubcommand,
    KeyAfterAllKeys,
    ChannelAfterAllChannels,
    NoSuchPassword,
    MalformedHash,
    UnclosedSelector,
    DatabaseOutOfRange,
    TenantName,
}

impl Fault {
    /// The text that Redis has for it.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Syntax => "Syntax error",
            Self::UnknownCommand => "Unknown command or category name in ACL",
            Self::ArgumentOfSubcommand => "Allowing first-arg of a subcommand is not supported",
            Self::KeyAfterAllKeys => {
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and \
                 does not have any effect. Try 'resetkeys' to start with an empty list of patterns"
            }
            Self::ChannelAfterAllChannels => {
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and \
                 does not have any effect. Try 'resetchannels' to start with an empty list of \
                 channels"
            }
            Self::NoSuchPassword => {
                "The password you are trying to remove from the user does not exist"
            }
            Self::MalformedHash => {
                "The password hash must be exactly 64 characters and contain only lowercase \
                 hexadecimal characters"
            }
            Self::UnclosedSelector => "Unmatched parenthesis in acl selector",
            Self::DatabaseOutOfRange => "The provided database ID is out of range",
            Self::TenantName => TENANT_NAME_RULE,
        }
    }
}

/// A refused rule.
#[derive(Debug)]
pub struct FaultyRule {
    pub(super) rule: Vec<u8>,
    pub fault: Fault,
    /// The rule before it is a password in the clear, so it may be the rest of that.
    pub(super) follows_password: bool,
}

impl FaultyRule {
    /// The error for the client that has sent the rule.
    pub(crate) fn reply(&self) -> String {
        let rule = shown(&self.rule);
        match self.fault {
            Fault::UnclosedSelector => format!("ERR {} starting at '{rule}'.", self.fault.text()),
            fault => format!("ERR Error in ACL SETUSER modifier '{rule}': {}", fault.text()),
        }
    }

    /// The error for a rule in a file, which may be logged. It shows a word only if that looks like
    /// a rule, because any other may be a misplaced password.
    pub fn without_secrets(&self) -> String {
        let text = self.fault.text();
        let show =
            |word| if looks_like_rule(word) { shown(word).to_string() } else { "***".into() };
        let words: Vec<String> = self.rule.split(u8::is_ascii_whitespace).map(show).collect();
        let rule = words.join(" ");
        match self.fault {
            Fault::UnknownCommand => format!("Error in applying operation '{rule}': {text}"),
            Fault::Syntax if self.follows_password => {
                format!("{text} in the word after a password")
            }
            _ if rule == "***" => format!("{text} (the word is not shown: it may be a password)"),
            _ => format!("{text}, at '{rule}'"),
        }
    }
}

/// Whether a word is a keyword, alone or with `=`, or begins like a command or a pattern.
fn looks_like_rule(word: &[u8]) -> bool {
    let word = word.strip_prefix(b"(").unwrap_or(word);
    let mut keyword = word.iter().take_while(|byte| !b"=)".contains(byte));
    word.first().is_some_and(|first| b"+-~%&".contains(first))
        || keyword.all(|byte| byte.is_ascii_lowercase() || b"-_".contains(byte))
}

/// Makes one rule of the words of each selector, from `(` to `)`.
pub(super) fn join_selectors<'w>(
    mut words: impl Iterator<Item = &'w [u8]>,
) -> Result<Vec<Cow<'w, [u8]>>, FaultyRule> {
    let mut rules = Vec::new();
    while let Some(first) = words.next() {
        let mut rule = Cow::Borrowed(first);
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let unclosed = || FaultyRule {
                rule: first.to_vec(),
                fault: Fault::UnclosedSelector,
                follows_password: false,
            };
            let word = words.next().ok_or_else(unclosed)?;
            rule.to_mut().push(b' ');
            rule.to_mut().extend_from_slice(word);
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// Whether a name or a pattern stays one word in an ACL file.
pub(crate) fn is_one_word(text: &[u8]) -> bool {
    const VERTICAL_TAB: u8 = 0x0b;
    !text.iter().any(|byte| byte.is_ascii_whitespace() || matches!(*byte, 0 | VERTICAL_TAB))
}

/// The text, if a tenant may have it as its name.
pub fn tenant_name(text: &[u8]) -> Option<&str> {
    let is_plain = text.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(byte));
    let fits = is_plain && (1..=64).contains(&text.len()) && !text.eq_ignore_ascii_case(b"default");
    str::from_utf8(text).ok().filter(|_| fits)
}
