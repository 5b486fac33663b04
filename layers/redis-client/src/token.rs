//! [`Token`]: the parser of replies.

use std::io::{self, ErrorKind};

/// Why there is no reply. More bytes can cure only `Incomplete`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Fault {
    #[error("a reply is incomplete")]
    Incomplete,
    #[error("the server does not speak the Redis protocol")]
    Foreign,
    #[error("a reply is malformed")]
    Malformed,
    #[error("a line has no end")]
    EndlessLine,
    #[error("a reply is too large")]
    TooLarge,
    #[error("a reply is nested too deeply")]
    TooDeep,
}

impl Fault {
    /// The fault behind an error of a connection. `None` if the stream has failed.
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl From<Fault> for io::Error {
    fn from(fault: Fault) -> Self {
        Self::new(ErrorKind::InvalidData, fault)
    }
}

/// A scalar, or the header of an aggregate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token<'b> {
    /// The byte that marks its type. Every null has `_`, and every error `-`.
    pub kind: u8,
    /// The content of a string, or else the rest of the line.
    pub text: &'b [u8],
    /// The values that follow as parts of an aggregate. Each pair of a map is two.
    pub elements: Option<usize>,
}

impl<'b> Token<'b> {
    /// Takes a token from the front. After a fault, `input` is unchanged.
    #[inline(always)]
    pub fn take(
        input: &mut &'b [u8],
        line_bytes_max: usize,
        string_bytes_max: usize,
    ) -> Result<Self, Fault> {
        let (&kind, rest) = input.split_first().ok_or(Fault::Incomplete)?;
        let (text, mut rest) = match rest {
            // The most frequent lines need no search.
            [b'O', b'K', b'\r', b'\n', behind @ ..] if kind == b'+' => {
                *input = behind;
                return Ok(Self { kind, text: b"OK", elements: None });
            }
            [b'-', b'1', b'\r', b'\n', behind @ ..] if matches!(kind, b'$' | b'*') => {
                *input = behind;
                return Ok(Self { kind: b'_', text: b"", elements: None });
            }
            _ => split_line(rest, line_bytes_max).map_err(|fault| unless_foreign(kind, fault))?,
        };
        let scalar = |kind, text| Self { kind, text, elements: None };
        let token = match kind {
            b':' => scalar(b':', text),
            b'$' => scalar(b'$', take_string(&mut rest, length(text)?, string_bytes_max)?),
            b'=' | b'!' => {
                let text = take_string(&mut rest, length(text)?, string_bytes_max)?;
                scalar(if kind == b'!' { b'-' } else { kind }, text)
            }
            _ => Self { kind, text, elements: elements(kind, text)? },
        };
        *input = rest;
        Ok(token)
    }

    /// The same without limits, for replies that a [`Decoder`](crate::Decoder) has checked.
    pub fn take_any(input: &mut &'b [u8]) -> Option<Self> {
        Self::take(input, usize::MAX, usize::MAX).ok()
    }

    /// The message, if it is an error.
    pub fn error(self) -> Option<&'b [u8]> {
        (self.kind == b'-').then_some(self.text)
    }
}

/// The tokens of whole replies, at any depth.
pub fn tokens(mut replies: &[u8]) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || Token::take_any(&mut replies))
}

/// The text of a line whose first byte was taken, and what follows the line.
#[inline(always)]
fn split_line(bytes: &[u8], line_bytes_max: usize) -> Result<(&[u8], &[u8]), Fault> {
    let searched = bytes.get(..line_bytes_max.saturating_sub(1));
    let Some(end) = searched.unwrap_or(bytes).iter().position(|byte| *byte == b'\n') else {
        return Err(if searched.is_some() { Fault::EndlessLine } else { Fault::Incomplete });
    };
    let rest = &bytes[end + 1..];
    Ok((bytes[..end].strip_suffix(b"\r").ok_or(Fault::Malformed)?, rest))
}

#[inline(never)]
fn elements(kind: u8, text: &[u8]) -> Result<Option<usize>, Fault> {
    Ok(match kind {
        b'+' | b'-' | b',' | b'(' | b'#' | b'_' => None,
        b'*' | b'~' | b'>' => Some(length(text)?),
        b'%' => Some(2 * length(text)?),
        // The last element is the value that the attributes describe.
        b'|' => Some(2 * length(text)? + 1),
        _ => return Err(Fault::Foreign),
    })
}

/// Another protocol may never send the end of a line.
#[cold]
fn unless_foreign(kind: u8, fault: Fault) -> Fault {
    if b"+-:,(#_$!=*~>%|".contains(&kind) { fault } else { Fault::Foreign }
}

/// At most `isize::MAX`, so it can be doubled.
#[inline(always)]
fn length(digits: &[u8]) -> Result<usize, Fault> {
    let len = parse_count(digits).filter(|len| isize::try_from(*len).is_ok());
    len.map(|len| len as usize).ok_or(Fault::Malformed)
}

/// A decimal number of digits alone.
#[inline(always)]
pub fn parse_count(digits: &[u8]) -> Option<u64> {
    let digit = |byte: &u8| Some(u64::from(*byte) ^ u64::from(b'0')).filter(|digit| *digit < 10);
    let sum = |digits: &[u8]| digits.iter().try_fold(0, |sum, byte| Some(sum * 10 + digit(byte)?));
    // Only the twentieth digit can overflow.
    match digits.len() {
        1..20 => sum(digits),
        20 => sum(&digits[..19])?.checked_mul(10)?.checked_add(digit(&digits[19])?),
        _ => None,
    }
}

#[inline(always)]
fn take_string<'b>(input: &mut &'b [u8], len: usize, len_max: usize) -> Result<&'b [u8], Fault> {
    if len > len_max {
        return Err(Fault::TooLarge);
    }
    let string = input.split_off(..len + 2).ok_or(Fault::Incomplete)?;
    string.strip_suffix(b"\r\n").ok_or(Fault::Malformed)
}
