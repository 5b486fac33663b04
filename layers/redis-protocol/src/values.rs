//! The arguments of a [`Command`] as words and numbers, with the refusals that Redis gives.

use std::borrow::Cow;

use crate::arguments::Command;
use crate::integer::parse_integer;
use crate::refusal::{Refusal, Result};
use crate::score::parse_score;

/// The most bytes of an argument that an error shows.
const SHOWN_BYTES: usize = 128;
const KEYWORD_BYTES: usize = 64;

impl Command<'_> {
    /// Whether there is an argument `index`, and it is this word in any case.
    #[inline(always)]
    pub fn is(&self, index: usize, word: &str) -> bool {
        // A command tries its options one by one, and their lengths tell most apart without a call.
        self.len_of(index) == Some(word.len()) && self.has_letters(index, word)
    }

    #[inline(never)]
    fn has_letters(&self, index: usize, word: &str) -> bool {
        self.get(index).is_some_and(|argument| argument.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// Argument `index` as an integer.
    ///
    /// # Errors
    /// It is missing or no integer.
    #[inline]
    pub fn integer(&self, index: usize) -> Result<i64> {
        self.get(index).and_then(parse_integer).ok_or(Refusal::NOT_AN_INTEGER)
    }

    /// Argument `index` as an integer of 32 bits.
    ///
    /// # Errors
    /// It is missing, no integer or too large.
    pub fn short_integer(&self, index: usize) -> Result<i32> {
        i32::try_from(self.integer(index)?).map_err(|_| {
            Refusal::text(
                "ERR value is out of range, value must between -2147483648 and 2147483647",
            )
        })
    }

    /// Argument `index` as an integer from `least` on.
    ///
    /// # Errors
    /// `refusal`, for anything else.
    pub fn at_least(&self, index: usize, least: usize, refusal: &'static str) -> Result<usize> {
        let number = self.integer(index).ok().and_then(|number| usize::try_from(number).ok());
        number.filter(|number| *number >= least).ok_or(Refusal::text(refusal))
    }

    /// Argument `index` as a floating-point number other than NaN.
    ///
    /// # Errors
    /// It is missing or no such number.
    pub fn float(&self, index: usize) -> Result<f64> {
        self.get(index).and_then(parse_score).ok_or(Refusal::NOT_A_FLOAT)
    }
}

/// An argument as errors show it: as in Redis, its start, up to a zero byte.
pub fn shown(argument: &[u8]) -> Cow<'_, str> {
    let start = argument.get(..SHOWN_BYTES).unwrap_or(argument);
    String::from_utf8_lossy(start.split(|byte| *byte == 0).next().unwrap_or_default())
}

/// An argument in lower case, to compare with the words of a command.
///
/// Only its start is kept, which is longer than any such word. So a huge argument is not copied.
#[derive(Debug, Clone, Copy)]
pub struct Keyword {
    bytes: [u8; KEYWORD_BYTES],
    len: usize,
}

impl Keyword {
    /// Takes the start of an argument.
    pub fn of(argument: &[u8]) -> Self {
        let len = argument.len().min(KEYWORD_BYTES);
        let mut bytes = [0; KEYWORD_BYTES];
        bytes[..len].copy_from_slice(&argument[..len]);
        bytes.make_ascii_lowercase();
        Self { bytes, len }
    }

    /// The bytes, as a `match` needs them.
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}
