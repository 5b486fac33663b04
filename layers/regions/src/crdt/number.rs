//! The numbers in values, and their sums. A sum is exact unless a float takes part.

use ferrokit_redis::decimal;
use ferrokit_redis::integer::parse_integer;
use ferrokit_redis::score::{parse_score, push_score};

use super::Bytes;

/// 1 as a fixed-point number of [`decimal`].
const ONE: i128 = 10_i128.pow(17);

/// How a type reads and prints its numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arithmetic {
    /// Strings and fields: integers, and the decimals of INCRBYFLOAT.
    Decimal,
    /// The scores of a sorted set.
    Score,
    /// Numbers of JSON, where `3` and `3.0` differ.
    Json,
}

impl Arithmetic {
    /// An absent value is zero.
    pub(super) fn parse(self, value: Option<&[u8]>) -> Option<Number> {
        let text = value.unwrap_or(b"0");
        match self {
            Self::Score => parse_score(text).map(Number::Float),
            Self::Decimal => parse_whole(text).or_else(|| match decimal::Number::parse(text)? {
                decimal::Number::Fixed(fixed) => Some(Number::of_fixed(fixed)),
                decimal::Number::Float(float) => finite(float),
            }),
            Self::Json => {
                parse_whole(text).or_else(|| finite(str::from_utf8(text).ok()?.parse().ok()?))
            }
        }
    }

    /// A number beyond the type's range becomes the nearest one in it.
    pub(super) fn print(self, number: Number) -> Bytes {
        let bounded = || number.as_float().clamp(f64::MIN, f64::MAX);
        let json_integers = i128::from(i64::MIN)..=i128::from(u64::MAX);
        match (self, number) {
            (Self::Decimal, Number::Whole(whole)) => print_whole(whole),
            (Self::Decimal, Number::Fixed(fixed)) => print_decimal(decimal::Number::Fixed(fixed)),
            (Self::Decimal, Number::Float(_)) => print_decimal(decimal::Number::Float(bounded())),
            (Self::Json, Number::Whole(whole)) if json_integers.contains(&whole) => {
                print_whole(whole)
            }
            (Self::Json, _) => format!("{:?}", bounded()).into_bytes().into(),
            (Self::Score, _) => {
                let mut text = Vec::new();
                push_score(&mut text, number.as_float());
                text.into()
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Number {
    Whole(i128),
    /// In units of 10^-17. It has a fraction.
    Fixed(i128),
    /// Never NaN.
    Float(f64),
}

impl Eq for Number {}

impl Number {
    pub(super) fn of_fixed(fixed: i128) -> Self {
        // The lowest number could not be negated for printing.
        if fixed % ONE == 0 { Self::Whole(fixed / ONE) } else { Self::Fixed(fixed.max(-i128::MAX)) }
    }

    /// Of two opposite infinities, the first stays.
    pub(super) fn plus(self, other: Self) -> Self {
        self.exactly(other, i128::checked_add).unwrap_or_else(|| {
            let sum = self.as_float() + other.as_float();
            if sum.is_nan() { self } else { Self::Float(sum) }
        })
    }

    /// Equal infinities differ by zero.
    pub(super) fn minus(self, other: Self) -> Self {
        self.exactly(other, i128::checked_sub).unwrap_or_else(|| {
            let difference = self.as_float() - other.as_float();
            Self::Float(if difference.is_nan() { 0.0 } else { difference })
        })
    }

    fn exactly(self, other: Self, operation: fn(i128, i128) -> Option<i128>) -> Option<Self> {
        match (self, other) {
            (Self::Whole(left), Self::Whole(right)) => operation(left, right).map(Self::Whole),
            _ => operation(self.as_fixed()?, other.as_fixed()?).map(Self::of_fixed),
        }
    }

    fn as_fixed(self) -> Option<i128> {
        match self {
            Self::Whole(whole) => whole.checked_mul(ONE),
            Self::Fixed(fixed) => Some(fixed),
            Self::Float(_) => None,
        }
    }

    fn as_float(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Fixed(fixed) => fixed as f64 / ONE as f64,
            Self::Float(float) => float,
        }
    }
}

fn finite(float: f64) -> Option<Number> {
    float.is_finite().then_some(Number::Float(float))
}

fn parse_whole(text: &[u8]) -> Option<Number> {
    let short = parse_integer(text).map(i128::from);
    short.or_else(|| str::from_utf8(text).ok()?.parse().ok()).map(Number::Whole)
}

/// Allocates nothing for the numbers of INCR.
fn print_whole(whole: i128) -> Bytes {
    let Ok(mut rest) = u64::try_from(whole.unsigned_abs()) else {
        return whole.to_string().into_bytes().into();
    };
    let mut text = Bytes::new();
    while rest > 0 || text.is_empty() {
        text.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    if whole < 0 {
        text.push(b'-');
    }
    text.reverse();
    text
}

fn print_decimal(finite: decimal::Number) -> Bytes {
    decimal::add(finite, decimal::Number::Fixed(0)).unwrap_or_default().into_bytes().into()
}
