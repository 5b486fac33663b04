//! Commands, and [`Value`], their result.

use alloc::vec::Vec;

use crate::ffi::{self, Word};
use crate::{Error, Result};

/// The result of a command, as RESP2 has it: a map is an array, and a double is a string.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// No value, as for a key that is absent.
    Null,
    /// A number.
    Integer(i64),
    /// Any bytes.
    String(Vec<u8>),
    /// A line such as `OK`.
    Status(Vec<u8>),
    /// An error inside an array.
    Error(Error),
    /// Several values.
    Array(Vec<Value>),
}

/// Runs a command. An error reply becomes `Err`, and the function may go on after it.
#[inline(always)]
pub fn call<const N: usize>(words: [&[u8]; N]) -> Result<Value> {
    run(&words.map(Word::of))
}

/// Like [`call`], for a number of words that is not fixed.
pub fn call_slice(words: &[impl AsRef<[u8]>]) -> Result<Value> {
    run(&words.iter().map(|word| Word::of(word.as_ref())).collect::<Vec<_>>())
}

#[inline(always)]
fn run(words: &[Word]) -> Result<Value> {
    ffi::call(words.as_ptr(), words.len());
    match Value::read() {
        Value::Error(error) => Err(error),
        value => Ok(value),
    }
}

impl Value {
    /// The number in an integer or in a string. Any other value is an error.
    #[inline]
    pub fn integer(&self) -> Result<i64> {
        let number = match self {
            Self::Integer(number) => Some(*number),
            other => other.bytes().and_then(parse_integer),
        };
        number.ok_or_else(|| "ERR value is not an integer or out of range".into())
    }

    /// The bytes of a string or a status.
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::String(bytes) | Self::Status(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Inlined, because a call costs much in an interpreter.
    #[inline(always)]
    fn read() -> Self {
        let mut number = 0;
        match ffi::result_next(&mut number) {
            ffi::INTEGER => Self::Integer(number),
            kind => Self::read_content(kind, number as usize),
        }
    }

    fn read_content(kind: u32, len: usize) -> Self {
        match kind {
            ffi::STRING => Self::String(ffi::result_text(len)),
            ffi::STATUS => Self::Status(ffi::result_text(len)),
            ffi::ERROR => Self::Error(Error(ffi::result_text(len).into())),
            ffi::ARRAY => Self::Array((0..len).map(|_| Self::read()).collect()),
            _ => Self::Null,
        }
    }
}

/// `str::parse` would need a check of UTF-8 first.
#[inline]
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    // So many digits always fit in a u64.
    if !(1..=19).contains(&digits.len()) {
        return None;
    }
    let magnitude = digits.iter().try_fold(0, |sum: u64, digit| {
        digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'))
    })?;
    if digits.len() < text.len() {
        0_i64.checked_sub_unsigned(magnitude)
    } else {
        magnitude.try_into().ok()
    }
}
