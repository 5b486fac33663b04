//! [`Words`]: reads the arguments of a request from left to right.

use std::str::FromStr;

use ferrokit_module::{Refusal, Result};

use crate::refusals::{refusal, shown};

#[derive(Clone, Copy)]
pub(crate) struct Words<'a> {
    rest: &'a [&'a [u8]],
    /// The last keyword, which errors name.
    option: &'a [u8],
}

impl<'a> Words<'a> {
    pub(crate) fn new(words: &'a [&'a [u8]]) -> Self {
        Self { rest: words, option: b"the command" }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Takes the next word if it is this keyword.
    pub(crate) fn take(&mut self, keyword: &str) -> bool {
        let is_next =
            self.rest.first().is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        if is_next {
            self.option = self.rest[0];
            self.rest = &self.rest[1..];
        }
        is_next
    }

    /// Takes the next word as a keyword, and returns it in upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.option = self.rest.split_off_first()?;
        let mut keyword = shown(self.option);
        keyword.make_ascii_uppercase();
        Some(keyword)
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8]> {
        self.rest.split_off_first().copied().ok_or_else(|| self.bad("an argument is missing"))
    }

    pub(crate) fn text(&mut self) -> Result<&'a str> {
        str::from_utf8(self.bytes()?).map_err(|_| self.bad("an argument is not valid UTF-8"))
    }

    pub(crate) fn string(&mut self) -> Result<String> {
        self.text().map(str::to_owned)
    }

    /// The name of a property, which may be written with `@`.
    pub(crate) fn property(&mut self) -> Result<String> {
        self.text().map(|name| name.strip_prefix('@').unwrap_or(name).to_owned())
    }

    /// A property and its name in the result, which may follow AS.
    pub(crate) fn renaming(&mut self) -> Result<(String, String)> {
        let from = self.property()?;
        let name = if self.take("AS") { self.string()? } else { from.clone() };
        Ok((from, name))
    }

    pub(crate) fn integer<T: FromStr>(&mut self) -> Result<T> {
        self.text()?.parse().map_err(|_| self.bad("not an integer, or out of range"))
    }

    pub(crate) fn float(&mut self) -> Result<f64> {
        parse_number(self.bytes()?).ok_or_else(|| self.bad("not a number"))
    }

    /// Whether the next word could be a count.
    pub(crate) fn has_count(&self) -> bool {
        self.rest.first().is_some_and(|it| !it.is_empty() && it.iter().all(u8::is_ascii_digit))
    }

    /// Takes a count, and that many words.
    pub(crate) fn counted(&mut self) -> Result<Self> {
        let count: usize = self.integer()?;
        let taken = self.rest.split_off(..count);
        let rest = taken.ok_or_else(|| self.bad("fewer arguments than their count"))?;
        Ok(Self { rest, option: self.option })
    }

    /// Reads items until no word is left.
    pub(crate) fn all<T>(mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while !self.is_empty() {
            items.push(item(&mut self)?);
        }
        Ok(items)
    }

    /// Refuses any word that is left.
    pub(crate) fn end(&mut self) -> Result<()> {
        self.keyword().map_or(Ok(()), |_| Err(self.unknown()))
    }

    /// The refusal of the last keyword's arguments.
    pub(crate) fn bad(&self, why: &str) -> Refusal {
        refusal!("Bad arguments for {}: {why}", shown(self.option))
    }

    /// The refusal of the last keyword.
    pub(crate) fn unknown(&self) -> Refusal {
        refusal!("Unknown argument `{}`", shown(self.option))
    }
}

/// A decimal number or an infinity. Zero has no sign.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number + 0.0)
}
