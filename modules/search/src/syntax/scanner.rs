//! [`Scanner`]: the characters, words and parameters of a query.

use ferrokit_module::{Refusal, Result};

use super::Parameters;
use crate::refusals::{self, shown};

const OPERATORS: &[u8] = b"@()[]{}|-~\"'%*$:;";
const SHOWN_BYTES: usize = 24;
/// For the bytes of the parameters that a text names, and for the search for them.
const PARAMETER_WORK_MAX: usize = 64 << 20;

/// Finds the value of a parameter. `work` adds up over one text, which may name a long value often.
pub(crate) fn value_of<'p>(
    parameters: &'p Parameters,
    name: &[u8],
    work: &mut usize,
) -> Result<&'p [u8]> {
    let found = parameters.iter().find(|(known, _)| known.as_bytes() == name);
    let (_, value) = found.ok_or_else(|| refusals::no_such_parameter(shown(name)))?;
    *work += value.len() + parameters.len();
    if *work > PARAMETER_WORK_MAX {
        return Err(refusals::LONG_PARAMETERS);
    }
    Ok(value)
}

/// An argument of a command, or the value of the parameter that it names as `$name`.
pub(crate) fn argument_of<'a>(argument: &'a [u8], parameters: &'a Parameters) -> Result<&'a [u8]> {
    let Some(name) = argument.strip_prefix(b"$") else { return Ok(argument) };
    // The bytes of a vector may begin with `$` too.
    let is_name = name.iter().all(u8::is_ascii_graphic);
    match value_of(parameters, name, &mut 0) {
        Err(_) if !is_name => Ok(argument),
        found => found,
    }
}

#[derive(Clone, Copy)]
pub(super) struct Scanner<'q> {
    text: &'q [u8],
    at: usize,
    parameters: &'q Parameters,
    parameter_work: usize,
    pub(super) dialect: u8,
}

pub(super) fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'\\' || !byte.is_ascii()
}

pub(super) fn lossy(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8_lossy(bytes.as_ref()).into_owned()
}

pub(super) fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    let mut plain = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        plain.push(if byte == b'\\' { bytes.next().unwrap_or(byte) } else { byte });
    }
    plain
}

impl<'q> Scanner<'q> {
    pub(super) fn new(text: &'q [u8], parameters: &'q Parameters, dialect: u8) -> Self {
        Self { text, at: 0, parameters, parameter_work: 0, dialect }
    }

    pub(super) fn rest(&self) -> &'q [u8] {
        &self.text[self.at..]
    }

    pub(super) fn peek(&self) -> Option<u8> {
        self.rest().first().copied()
    }

    pub(super) fn error(&self) -> Refusal {
        let rest = self.rest();
        let near = shown(&rest[..rest.len().min(SHOWN_BYTES)]);
        refusals::query_syntax(self.at, near)
    }

    pub(super) fn skip(&mut self, is_skipped: impl Fn(u8) -> bool) {
        self.at += self.rest().iter().take_while(|byte| is_skipped(**byte)).count();
    }

    pub(super) fn skip_spaces(&mut self) {
        self.skip(|byte| byte.is_ascii_whitespace());
    }

    /// Skips what only separates words, and returns the next byte.
    pub(super) fn next_token(&mut self) -> Option<u8> {
        loop {
            let byte = self.peek()?;
            let is_token = match byte {
                b'\'' => self.opens_quote(),
                b';' => false,
                b'=' => self.rest().starts_with(b"=>"),
                _ => is_word_byte(byte) || OPERATORS.contains(&byte),
            };
            if is_token {
                return Some(byte);
            }
            self.at += 1;
        }
    }

    /// An apostrophe is no quote.
    fn opens_quote(&self) -> bool {
        let follows_word = self.text[..self.at].last().is_some_and(|byte| is_word_byte(*byte));
        self.dialect > 1 && !follows_word && self.rest()[1..].contains(&b'\'')
    }

    /// Takes these bytes if they come next.
    pub(super) fn take_adjacent(&mut self, expected: &str) -> bool {
        let next = self.rest().get(..expected.len());
        let is_next = next.is_some_and(|next| next.eq_ignore_ascii_case(expected.as_bytes()));
        self.at += if is_next { expected.len() } else { 0 };
        is_next
    }

    /// Takes these bytes if they come after any spaces.
    pub(super) fn take(&mut self, expected: &str) -> bool {
        self.skip_spaces();
        self.take_adjacent(expected)
    }

    pub(super) fn expect(&mut self, expected: &str) -> Result<()> {
        if self.take(expected) { Ok(()) } else { Err(self.error()) }
    }

    /// Takes bytes while they belong or are escaped. The escapes stay.
    pub(super) fn run(&mut self, belongs: impl Fn(u8) -> bool) -> &'q [u8] {
        let start = self.at;
        while let Some(byte) = self.peek().filter(|byte| *byte == b'\\' || belongs(*byte)) {
            self.at = self.text.len().min(self.at + 1 + usize::from(byte == b'\\'));
        }
        &self.text[start..self.at]
    }

    pub(super) fn word(&mut self) -> Result<String> {
        match self.run(is_word_byte) {
            [] => Err(self.error()),
            word => Ok(lossy(unescape(word))),
        }
    }

    /// What stands between the quote that comes next and its partner. The escapes stay.
    pub(super) fn quoted(&mut self) -> Result<&'q [u8]> {
        let quote = self.peek().ok_or_else(|| self.error())?;
        self.at += 1;
        let inner = self.run(|byte| byte != quote);
        self.peek().ok_or_else(|| self.error())?;
        self.at += 1;
        Ok(inner)
    }

    /// The pattern of `w'...'`, if that comes next.
    pub(super) fn wildcard(&mut self) -> Result<Option<String>> {
        if self.dialect == 1 || !self.rest().starts_with(b"w'") {
            return Ok(None);
        }
        self.at += 1;
        let pattern = self.quoted()?;
        let value = pattern.strip_prefix(b"$").map_or(Ok(pattern), |name| self.value_of(name))?;
        Ok(Some(lossy(value)))
    }

    /// The value of `$name`, if that comes next.
    pub(super) fn parameter(&mut self) -> Result<Option<&'q [u8]>> {
        if self.peek() != Some(b'$') {
            return Ok(None);
        }
        if self.dialect == 1 {
            return Err(self.error());
        }
        self.at += 1;
        let name = self.word()?;
        self.value_of(name.as_bytes()).map(Some)
    }

    fn value_of(&mut self, name: &[u8]) -> Result<&'q [u8]> {
        value_of(self.parameters, name, &mut self.parameter_work)
    }

    /// A parameter's value, or the bytes up to a space or a bracket.
    pub(super) fn argument(&mut self) -> Result<&'q [u8]> {
        self.skip_spaces();
        if let Some(value) = self.parameter()? {
            return Ok(value);
        }
        match self.run(|byte| is_word_byte(byte) || b"+-.".contains(&byte)) {
            [] => Err(self.error()),
            argument => Ok(argument),
        }
    }

    /// The name behind `@`.
    pub(super) fn field(&mut self) -> Result<String> {
        self.expect("@")?;
        self.word()
    }
}
