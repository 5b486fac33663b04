//! [`Sum`]: the increments of one number.

use ferrokit_redis::integer::parse_integer;

use super::number::Number;
use super::wire::{Reader, put_bytes, put_signed};
use super::{Arithmetic, Bytes};

const ARITHMETICS: [Arithmetic; 3] = [Arithmetic::Decimal, Arithmetic::Score, Arithmetic::Json];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sum {
    arithmetic: Arithmetic,
    difference: Number,
    /// Integers need none.
    ends: Option<Box<Ends>>,
}

/// The writer's own result. Adding the difference would round once, and the writer did at each step.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Ends {
    from: Number,
    to: Bytes,
}

impl Sum {
    pub(super) fn integer(amount: i128) -> Self {
        Self { arithmetic: Arithmetic::Decimal, difference: Number::Whole(amount), ends: None }
    }

    /// `None` if either value is no number.
    pub(super) fn between(
        arithmetic: Arithmetic,
        before: Option<&[u8]>,
        after: &[u8],
    ) -> Option<Self> {
        let from = arithmetic.parse(before)?;
        let difference = arithmetic.parse(Some(after))?.minus(from);
        let is_exact = matches!(from, Number::Whole(whole) if i64::try_from(whole).is_ok())
            && parse_integer(after).is_some();
        let ends = (!is_exact).then(|| Box::new(Ends { from, to: Bytes::from_slice(after) }));
        Some(Self { arithmetic, difference, ends })
    }

    pub(super) fn is_exact(&self) -> bool {
        self.ends.is_none()
    }

    pub(super) fn apply(&self, value: Option<&[u8]>) -> Option<Bytes> {
        let number = self.arithmetic.parse(value)?;
        Some(match &self.ends {
            Some(ends) if ends.from == number => ends.to.clone(),
            _ => self.arithmetic.print(number.plus(self.difference)),
        })
    }

    pub(super) fn followed_by(&self, next: &Self) -> Option<Self> {
        let ends = match (&self.ends, &next.ends) {
            (Some(own), _) => Some(Ends { from: own.from, to: next.apply(Some(&own.to))? }),
            (None, Some(next)) => {
                Some(Ends { from: next.from.minus(self.difference), to: next.to.clone() })
            }
            (None, None) => None,
        };
        let difference = self.difference.plus(next.difference);
        Some(Self { arithmetic: self.arithmetic, difference, ends: ends.map(Box::new) })
    }

    pub(super) fn since(&self, earlier: &Self) -> Option<Self> {
        let mut rest = self.clone();
        rest.difference = self.difference.minus(earlier.difference);
        if let Some(ends) = &mut rest.ends {
            ends.from = match &earlier.ends {
                Some(earlier) => self.arithmetic.parse(Some(&earlier.to))?,
                None => ends.from.plus(earlier.difference),
            };
        }
        Some(rest)
    }

    /// It begins with a tag below 6: twice its arithmetic, plus 1 if it has ends.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push((self.arithmetic as u8) << 1 | u8::from(self.ends.is_some()));
        encode_number(self.difference, out);
        if let Some(ends) = &self.ends {
            encode_number(ends.from, out);
            put_bytes(out, &ends.to);
        }
    }

    /// Decodes what follows the tag.
    pub(super) fn decode(tag: u8, reader: &mut Reader<'_>) -> Option<Self> {
        let arithmetic = *ARITHMETICS.get(usize::from(tag >> 1))?;
        let mut sum = Self { arithmetic, difference: decode_number(reader)?, ends: None };
        if tag & 1 == 1 {
            let from = decode_number(reader)?;
            let to = reader.bytes().filter(|to| arithmetic.parse(Some(to)).is_some())?;
            sum.ends = Some(Box::new(Ends { from, to: Bytes::from_slice(to) }));
        }
        Some(sum)
    }
}

fn encode_number(number: Number, out: &mut Vec<u8>) {
    match number {
        Number::Whole(whole) => {
            out.push(0);
            put_signed(out, whole);
        }
        Number::Fixed(fixed) => {
            out.push(1);
            put_signed(out, fixed);
        }
        Number::Float(float) => {
            out.push(2);
            out.extend_from_slice(&float.to_le_bytes());
        }
    }
}

fn decode_number(reader: &mut Reader<'_>) -> Option<Number> {
    match reader.byte()? {
        0 => reader.signed().map(Number::Whole),
        1 => reader.signed().map(Number::of_fixed),
        2 => reader.word().map(f64::from_bits).filter(|it| !it.is_nan()).map(Number::Float),
        _ => None,
    }
}
