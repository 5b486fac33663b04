//! [`Amount`]: what increments add up to.

use std::borrow::Cow;

use ferrokit_redis::integer::parse_integer;

use super::items::Items;
use super::number::Number;
use super::registers::Registers;
use super::wire::{Reader, put_bytes, put_signed};
use super::{Arithmetic, Bytes, Time};

/// The tag of registers. That of a sum is twice its arithmetic, plus 1 if it has ends.
const REGISTERS_TAG: u8 = 6;
const ITEMS_TAG: u8 = 7;
const ARITHMETICS: [Arithmetic; 3] = [Arithmetic::Decimal, Arithmetic::Score, Arithmetic::Json];

/// What increments add up to: integers, decimals, scores, numbers and items of JSON, registers of a
/// HyperLogLog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Amount(Sort);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Sort {
    Sum(Sum),
    Registers(Registers),
    Items(Items),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Sum {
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

impl Amount {
    /// The amount of INCRBY or HINCRBY.
    pub fn integer(amount: i128) -> Self {
        let difference = Number::Whole(amount);
        Self(Sort::Sum(Sum { arithmetic: Arithmetic::Decimal, difference, ends: None }))
    }

    /// The increment that has turned one value into another. `None` if either is no number.
    pub fn between(arithmetic: Arithmetic, before: Option<&[u8]>, after: &[u8]) -> Option<Self> {
        let from = arithmetic.parse(before)?;
        let difference = arithmetic.parse(Some(after))?.minus(from);
        let is_exact = matches!(from, Number::Whole(whole) if i64::try_from(whole).is_ok())
            && parse_integer(after).is_some();
        let ends = (!is_exact).then(|| Box::new(Ends { from, to: Bytes::from_slice(after) }));
        Some(Self(Sort::Sum(Sum { arithmetic, difference, ends })))
    }

    /// Whether it is a sum of integers, whose order makes no difference.
    pub fn is_exact(&self) -> bool {
        matches!(&self.0, Sort::Sum(sum) if sum.ends.is_none())
    }

    /// The registers that PFADD or PFMERGE has raised. `None` if a value is no HyperLogLog, or a
    /// register has fallen.
    pub fn registers(before: Option<&[u8]>, after: &[u8]) -> Option<Self> {
        Registers::between(before, after).map(Sort::Registers).map(Self)
    }

    /// The JSON texts that a commit has appended to an array.
    pub fn items(time: Time, texts: &[&[u8]]) -> Self {
        Self(Sort::Items(Items::new(time, texts)))
    }

    /// The length of its texts, if it has items.
    pub(super) fn item_bytes(&self) -> Option<usize> {
        if let Sort::Items(items) = &self.0 { Some(items.bytes()) } else { None }
    }

    /// Its registers, if it has any, by the parts of their runs.
    pub(super) fn register_parts(&self) -> Vec<(u32, Self)> {
        let Sort::Registers(registers) = &self.0 else { return Vec::new() };
        registers.parts().map(|(part, some)| (part, Self(Sort::Registers(some)))).collect()
    }

    /// The value with these amounts. Those of another sort than the value are skipped.
    pub(super) fn apply_all(mut value: Option<Bytes>, amounts: &[Cow<'_, Self>]) -> Option<Bytes> {
        let mut registers = Vec::new();
        let mut items = Vec::new();
        for amount in amounts {
            match &amount.0 {
                Sort::Sum(sum) => value = sum.apply(value.as_deref()).or(value),
                Sort::Registers(some) => registers.push(some),
                Sort::Items(some) => items.push(some),
            }
        }
        if !registers.is_empty() {
            value = Registers::apply_all(value.as_deref(), &registers).or(value);
        }
        if !items.is_empty() {
            value = Items::apply_all(value.as_deref(), &items).or(value);
        }
        value
    }

    /// Both amounts as one, if they are of one sort.
    pub(super) fn followed_by(&self, next: &Self) -> Option<Self> {
        Some(Self(match (&self.0, &next.0) {
            (Sort::Sum(sum), Sort::Sum(next)) => Sort::Sum(sum.followed_by(next)?),
            (Sort::Registers(own), Sort::Registers(next)) => Sort::Registers(own.followed_by(next)),
            (Sort::Items(own), Sort::Items(next)) => Sort::Items(own.union(next)),
            _ => return None,
        }))
    }

    /// What has followed an earlier total of the same run.
    pub(crate) fn since(&self, earlier: &Self) -> Option<Self> {
        Some(Self(match (&self.0, &earlier.0) {
            (Sort::Sum(sum), Sort::Sum(earlier)) => Sort::Sum(sum.since(earlier)?),
            (Sort::Registers(own), Sort::Registers(earlier)) => Sort::Registers(own.since(earlier)),
            (Sort::Items(own), Sort::Items(earlier)) => Sort::Items(own.since(earlier)),
            _ => return None,
        }))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match &self.0 {
            Sort::Sum(sum) => {
                out.push((sum.arithmetic as u8) << 1 | u8::from(sum.ends.is_some()));
                encode_number(sum.difference, out);
                if let Some(ends) = &sum.ends {
                    encode_number(ends.from, out);
                    put_bytes(out, &ends.to);
                }
            }
            Sort::Registers(registers) => {
                out.push(REGISTERS_TAG);
                registers.encode(out);
            }
            Sort::Items(items) => {
                out.push(ITEMS_TAG);
                items.encode(out);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let tag = reader.byte()?;
        if tag == REGISTERS_TAG {
            return Registers::decode(reader).map(Sort::Registers).map(Self);
        }
        if tag == ITEMS_TAG {
            return Items::decode(reader).map(Sort::Items).map(Self);
        }
        let arithmetic = *ARITHMETICS.get(usize::from(tag >> 1))?;
        let mut sum = Sum { arithmetic, difference: decode_number(reader)?, ends: None };
        if tag & 1 == 1 {
            let from = decode_number(reader)?;
            let to = reader.bytes().filter(|to| arithmetic.parse(Some(to)).is_some())?;
            sum.ends = Some(Box::new(Ends { from, to: Bytes::from_slice(to) }));
        }
        Some(Self(Sort::Sum(sum)))
    }
}

impl Sum {
    fn apply(&self, value: Option<&[u8]>) -> Option<Bytes> {
        let number = self.arithmetic.parse(value)?;
        Some(match &self.ends {
            Some(ends) if ends.from == number => ends.to.clone(),
            _ => self.arithmetic.print(number.plus(self.difference)),
        })
    }

    fn followed_by(&self, next: &Self) -> Option<Self> {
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

    fn since(&self, earlier: &Self) -> Option<Self> {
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
