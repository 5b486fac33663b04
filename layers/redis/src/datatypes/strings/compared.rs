//! Writes that depend on the string in their key: SET with IFEQ, DELEX and their like.

use ferrokit_protocol::refusal::{Refusal, Result};

const DIGEST_DIGITS: usize = 16;

/// A condition on the string of a key. An absent key equals nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Comparison<'a> {
    /// IFEQ: the string is this one.
    Equal(&'a [u8]),
    /// IFNE: it is not.
    Different(&'a [u8]),
    /// IFDEQ: the string has this [`digest`], in any case.
    EqualDigest(&'a [u8]),
    /// IFDNE: it has not.
    DifferentDigest(&'a [u8]),
}

impl Comparison<'_> {
    pub(super) fn holds(self, string: Option<&[u8]>) -> Result<bool> {
        let has_digest = |wanted: &[u8]| match string {
            None => Ok(false),
            Some(_) if wanted.len() != DIGEST_DIGITS => {
                Err(Refusal::text("ERR must be exactly 16 hexadecimal characters"))
            }
            Some(string) => Ok(wanted.eq_ignore_ascii_case(digest(string).as_bytes())),
        };
        match self {
            Self::Equal(other) => Ok(string == Some(other)),
            Self::Different(other) => Ok(string != Some(other)),
            Self::EqualDigest(wanted) => has_digest(wanted),
            Self::DifferentDigest(wanted) => has_digest(wanted).map(|is_equal| !is_equal),
        }
    }
}

/// What DIGEST answers: the XXH3 of a string, in 16 hexadecimal digits.
pub fn digest(string: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(string))
}
