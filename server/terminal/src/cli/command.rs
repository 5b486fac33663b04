//! [`Command`]: the words of a command, and what the client must know about them.

use crate::error::{Error, Result};

/// Their reply is a text of many lines, although RESP2 sends it as a plain string.
const WITH_TEXT_REPLY: &[&str] = &[
    "client info",
    "client list",
    "cluster info",
    "cluster nodes",
    "info",
    "latency doctor",
    "latency graph",
    "lolwut",
    "memory doctor",
    "memory malloc-stats",
];
/// These break the rule that the server sends one reply for each command.
const UNSUPPORTED: &[&str] = &["client reply off", "client reply skip", "psync", "sync"];
const WITH_SECRET: &[&str] =
    &["acl setuser", "auth", "cluster forwarded", "sentinel config set", "sentinel set"];
/// Parts of the names of parameters whose values are, or may hold, secrets.
const SECRET_PARAMETERS: &[&str] = &["auth", "embedders", "pass", "secret", "sinks"];

pub(super) struct Command(Vec<Vec<u8>>);

impl Command {
    pub(super) fn new(words: Vec<Vec<u8>>) -> Self {
        Self(words)
    }

    /// Splits a line by the quoting rules of redis-cli.
    pub(super) fn parse(line: &[u8]) -> Result<Self> {
        let words = ferrokit_protocol::split_line(line);
        words
            .map(Self)
            .ok_or_else(|| Error::usage("a quote is not closed, or does not end its word"))
    }

    pub(super) fn words(&self) -> &[Vec<u8>] {
        &self.0
    }

    pub(super) fn arguments(&self) -> &[Vec<u8>] {
        self.0.get(1..).unwrap_or_default()
    }

    /// Whether it begins with the words of `name`, in any case.
    pub(super) fn is(&self, name: &str) -> bool {
        let mut words = self.0.iter();
        name.split(' ').all(|part| words.next().is_some_and(|word| is_word(word, part)))
    }

    pub(super) fn has_text_reply(&self) -> bool {
        self.is_any(WITH_TEXT_REPLY)
    }

    pub(super) fn is_supported(&self) -> bool {
        !self.is_any(UNSUPPORTED)
    }

    pub(super) fn subscribes(&self) -> bool {
        self.is_any(&["subscribe", "psubscribe", "ssubscribe"])
    }

    pub(super) fn unsubscribes(&self) -> bool {
        self.is_any(&["unsubscribe", "punsubscribe", "sunsubscribe"])
    }

    /// It errs on the safe side.
    pub(super) fn may_have_secret(&self) -> bool {
        let has = |part: &str| self.arguments().iter().any(|word| contains(word, part));
        self.is_any(WITH_SECRET)
            || self.is_any(&["hello", "migrate"]) && has("auth")
            || self.is("config set") && SECRET_PARAMETERS.iter().copied().any(has)
            || self.0.iter().any(|word| contains(word, "://") && contains(word, "@"))
    }

    fn is_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.is(name))
    }
}

pub(super) fn is_word(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

fn contains(word: &[u8], part: &str) -> bool {
    word.windows(part.len()).any(|window| is_word(window, part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn may_have_secret(line: &str) -> bool {
        Command::parse(line.as_bytes()).unwrap().may_have_secret()
    }

    #[test]
    fn commands_with_passwords_are_recognized() {
        for line in [
            "AUTH p",
            r#" "\x61uth" ann p"#,
            "hello 3 Auth ann p",
            "MIGRATE host 1 key 0 5 AUTH2 ann p",
            "acl setuser ann >p",
            "CONFIG SET maxmemory 1 requirepass p",
            "config set masterauth p",
            "config set cluster-secret p",
            "SET source redis://ann:p@host",
        ] {
            assert!(may_have_secret(line), "{line}");
        }
        for line in ["", "GET auth", "HELLO 3", "config set maxmemory 1", "acl whoami"] {
            assert!(!may_have_secret(line), "{line}");
        }
    }
}
