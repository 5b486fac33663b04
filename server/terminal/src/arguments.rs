//! [`Arguments`]: the words behind the name of a tool, read as redis-cli reads them.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::str::FromStr;
use std::time::Duration;

use crate::error::{Error, Result};

/// Options come first. The first other word begins the command, whose words may look like options.
pub(crate) struct Arguments {
    words: VecDeque<OsString>,
    /// The latest option, for messages.
    option: String,
}

impl Arguments {
    pub(crate) fn new(words: Vec<OsString>) -> Self {
        Self { words: words.into(), option: String::new() }
    }

    pub(crate) fn next_option(&mut self) -> Option<String> {
        if !self.words.front()?.as_encoded_bytes().starts_with(b"-") {
            return None;
        }
        self.option = self.words.pop_front()?.to_string_lossy().into_owned();
        (self.option != "--").then(|| self.option.clone())
    }

    /// The value of the latest option.
    pub(crate) fn value(&mut self) -> Result<OsString> {
        self.words.pop_front().ok_or_else(|| self.needs("a value"))
    }

    pub(crate) fn parsed<T: FromStr>(&mut self, expected: &str) -> Result<T> {
        let value = self.value()?;
        value.to_str().and_then(|text| text.parse().ok()).ok_or_else(|| self.needs(expected))
    }

    pub(crate) fn seconds(&mut self) -> Result<Duration> {
        const EXPECTED: &str = "seconds from 0.1 to 3600";
        match self.parsed(EXPECTED)? {
            seconds @ 0.1..=3600.0 => Ok(Duration::from_secs_f64(seconds)),
            _ => Err(self.needs(EXPECTED)),
        }
    }

    /// The refusal of the latest option. It omits an attached value, which may be a password.
    pub(crate) fn unknown(&self) -> Error {
        let name = match self.option.starts_with("--") {
            true => self.option.split('=').next(),
            false => self.option.get(..2),
        };
        Error::usage(match name.filter(|name| *name != self.option) {
            Some(name) => format!("write {name} and what follows it as separate words"),
            None => format!("there is no option {}", self.option),
        })
    }

    /// For a tool whose other words may stand between its options.
    pub(crate) fn next_word(&mut self) -> Option<OsString> {
        self.words.pop_front()
    }

    /// The words behind the options.
    pub(crate) fn rest(self) -> Vec<Vec<u8>> {
        self.words.into_iter().map(OsString::into_vec).collect()
    }

    fn needs(&self, expected: &str) -> Error {
        Error::usage(format!("{} needs {expected}", self.option))
    }
}
