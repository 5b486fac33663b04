//! [`Number`]: an integer or a float, which stays what it is.

use std::cmp::Ordering;
use std::fmt;

use ferrokit_module::Result;
use ferrokit_module::text::push_integer;

use super::packed::tag;
use crate::refusals::{NOT_FINITE, OVERFLOW};

/// A number. `3` and `3.0` are different ones.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// An integer.
    Integer(i64),
    /// An integer above [`i64::MAX`].
    Unsigned(u64),
    /// A number with a fraction or an exponent, or an integer beyond 64 bits. It is finite.
    Float(f64),
}

/// What [`calculate`](crate::calculate) does with a number and an operand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arithmetic {
    /// JSON.NUMINCRBY.
    Add,
    /// JSON.NUMMULTBY.
    Multiply,
    /// JSON.NUMPOWBY.
    Power,
}

impl Number {
    /// The nearest float.
    pub fn as_f64(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Unsigned(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    fn as_integer(self) -> Option<i128> {
        match self {
            Self::Integer(number) => Some(number.into()),
            Self::Unsigned(number) => Some(number.into()),
            Self::Float(_) => None,
        }
    }

    /// Compares by magnitude, so `3` equals `3.0`.
    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match self.as_integer().zip(other.as_integer()) {
            Some((left, right)) => Some(left.cmp(&right)),
            None => self.as_f64().partial_cmp(&other.as_f64()),
        }
    }

    /// Two integers give an integer, which must fit into an `i64`. A float must be finite.
    pub(crate) fn calculate(self, arithmetic: Arithmetic, operand: Self) -> Result<Self> {
        if let Some((left, right)) = self.as_integer().zip(operand.as_integer()) {
            let result = match arithmetic {
                Arithmetic::Add => left.checked_add(right),
                Arithmetic::Multiply => left.checked_mul(right),
                Arithmetic::Power => right.try_into().ok().and_then(|it| left.checked_pow(it)),
            };
            return result.and_then(|it| it.try_into().ok()).map(Self::Integer).ok_or(OVERFLOW);
        }
        let result = match arithmetic {
            Arithmetic::Add => self.as_f64() + operand.as_f64(),
            Arithmetic::Multiply => self.as_f64() * operand.as_f64(),
            Arithmetic::Power => self.as_f64().powf(operand.as_f64()),
        };
        if result.is_finite() { Ok(Self::Float(result)) } else { Err(NOT_FINITE) }
    }

    /// Returns `None` for a value of another kind.
    #[inline]
    pub(crate) fn unpack(value: &[u8]) -> Option<Self> {
        let (&tag, bytes) = value.split_first()?;
        match tag {
            tag::FLOAT => Some(Self::Float(f64::from_le_bytes(*bytes.first_chunk()?))),
            tag::UNSIGNED => Some(Self::Unsigned(u64::from_le_bytes(*bytes.first_chunk()?))),
            tag::INTEGER..=tag::INTEGER_LAST => {
                let sign = bytes.last().map_or(0, |high| i64::from(high.cast_signed() >> 7));
                let append = |high: i64, low: &u8| high << 8 | i64::from(*low);
                Some(Self::Integer(bytes.iter().rfold(sign, append)))
            }
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn pack(self, out: &mut Vec<u8>) {
        let (tag, bytes, len) = match self {
            Self::Float(number) => (tag::FLOAT, number.to_le_bytes(), 8),
            Self::Unsigned(number) => (tag::UNSIGNED, number.to_le_bytes(), 8),
            Self::Integer(0) => (tag::INTEGER, [0; 8], 0),
            Self::Integer(number) => {
                let bits_with_sign = 65 - (number ^ number >> 63).leading_zeros();
                let len = bits_with_sign.div_ceil(8) as u8;
                (tag::INTEGER + len, number.to_le_bytes(), len)
            }
        };
        out.push(tag);
        out.extend_from_slice(&bytes[..len.into()]);
    }

    pub(crate) fn packed(self) -> Vec<u8> {
        let mut value = Vec::with_capacity(9);
        self.pack(&mut value);
        value
    }

    /// A float gets the fewest digits that identify it, and a fraction or an exponent.
    pub(crate) fn print(self, out: &mut Vec<u8>) {
        match self {
            Self::Integer(number) => push_integer(out, number),
            Self::Unsigned(number) => out.extend_from_slice(number.to_string().as_bytes()),
            Self::Float(number) => {
                out.extend_from_slice(zmij::Buffer::new().format(number).as_bytes());
            }
        }
    }
}

impl fmt::Display for Number {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => number.fmt(formatter),
            Self::Unsigned(number) => number.fmt(formatter),
            Self::Float(number) => formatter.write_str(zmij::Buffer::new().format(*number)),
        }
    }
}

impl From<i64> for Number {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<f64> for Number {
    fn from(number: f64) -> Self {
        Self::Float(number)
    }
}
