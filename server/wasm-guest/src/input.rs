//! The keys and arguments of a call. Both are counted from zero.

use alloc::vec::Vec;

use crate::Result;
use crate::ffi::{self, Input};
use crate::value::parse_integer;

/// A key, or an error if the call has too few.
#[inline]
pub fn key(index: usize) -> Result<Vec<u8>> {
    Input::Key.read(index).ok_or_else(|| "ERR too few keys".into())
}

/// An argument after the keys, or an error if the call has too few.
#[inline]
pub fn argument(index: usize) -> Result<Vec<u8>> {
    Input::Argument.read(index).ok_or_else(|| "ERR too few arguments".into())
}

/// An argument as a number, or an error if it is missing or no integer.
#[inline]
pub fn integer_argument(index: usize) -> Result<i64> {
    let number = ffi::short_argument(index, &mut [0; 20]).and_then(parse_integer);
    number.ok_or_else(|| "ERR an argument is missing or not an integer".into())
}

/// All keys.
pub fn keys() -> impl Iterator<Item = Vec<u8>> {
    (0..).map_while(|index| Input::Key.read(index))
}

/// All arguments after the keys.
pub fn arguments() -> impl Iterator<Item = Vec<u8>> {
    (0..).map_while(|index| Input::Argument.read(index))
}
