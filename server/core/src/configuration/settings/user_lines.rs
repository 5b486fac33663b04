//! [`UserLines`]: the lines `user NAME RULE...` of the configuration.
//!
//! They are no parameter: there may be many, and CONFIG GET does not show them. Their rules are
//! checked when the commands are known.

use std::sync::{Mutex, OnceLock};

use crate::system::lock;

/// The word that begins such a line.
pub(super) const KEYWORD: &str = "user";

/// The declaration of a user.
#[derive(Clone)]
pub struct UserLine {
    /// Where it stands, for error messages.
    pub origin: String,
    pub name: Vec<u8>,
    pub rules: Vec<Vec<u8>>,
}

impl UserLine {
    /// A line that stands nowhere yet.
    pub fn new(name: &[u8], rules: Vec<Vec<u8>>) -> Self {
        Self { origin: format!("{KEYWORD} {}", name.escape_ascii()), name: name.to_vec(), rules }
    }

    /// The name and the rules, with spaces in between.
    pub fn text(&self) -> Vec<u8> {
        [self.name.as_slice(), &self.rules.join(&b' ')].join(&b' ')
    }
}

#[derive(Default)]
pub(crate) struct UserLines {
    lines: Mutex<Vec<UserLine>>,
    /// The first line that does not stand in the main configuration file.
    pub foreign: OnceLock<String>,
}

impl UserLines {
    pub(crate) fn get(&self) -> Vec<UserLine> {
        lock(&self.lines).clone()
    }

    /// Sets the lines that CONFIG REWRITE writes.
    pub(crate) fn set(&self, lines: Vec<UserLine>) {
        *lock(&self.lines) = lines;
    }

    /// Adds the words behind the keyword. A single word may hold the name and the rules.
    pub(crate) fn add(&self, origin: String, is_in_main_file: bool, words: &[&[u8]]) {
        let mut words: Vec<&[u8]> = match words {
            [text] => text.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty()).collect(),
            words => words.to_vec(),
        };
        if words.is_empty() {
            return;
        }
        if !is_in_main_file {
            self.foreign.get_or_init(|| origin.clone());
        }
        let name = words.remove(0).to_vec();
        let rules = words.into_iter().map(<[u8]>::to_vec).collect();
        lock(&self.lines).push(UserLine { origin, name, rules });
    }
}

/// Whether a line that begins with this word declares a user.
pub(super) fn is_keyword(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(KEYWORD.as_bytes())
}
