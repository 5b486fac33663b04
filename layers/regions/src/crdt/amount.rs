//! [`Amount`]: what increments add up to.

use std::borrow::Cow;

use super::array_sums::ArraySums;
use super::items::Items;
use super::registers::Registers;
use super::sum::Sum;
use super::wire::Reader;
use super::{Arithmetic, Bytes, Time};

/// The lower tags are those of a sum.
const REGISTERS_TAG: u8 = 6;
const ITEMS_TAG: u8 = 7;
const ARRAY_SUMS_TAG: u8 = 8;

/// What increments add up to: integers, decimals, scores, numbers and items of JSON, registers of a
/// HyperLogLog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Amount(Sort);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Sort {
    Sum(Sum),
    Registers(Registers),
    Items(Items),
    ArraySums(ArraySums),
}

impl Amount {
    /// The amount of INCRBY or HINCRBY.
    pub fn integer(amount: i128) -> Self {
        Self(Sort::Sum(Sum::integer(amount)))
    }

    /// The increment that has turned one value into another. `None` if either is no number.
    pub fn between(arithmetic: Arithmetic, before: Option<&[u8]>, after: &[u8]) -> Option<Self> {
        Sum::between(arithmetic, before, after).map(Sort::Sum).map(Self)
    }

    /// The increments that have turned one array of JSON into another. `None` if the two are equal,
    /// or differ in very many numbers or in anything else.
    pub fn within_array(before: &[u8], after: &[u8]) -> Option<Self> {
        ArraySums::between(before, after).map(Sort::ArraySums).map(Self)
    }

    /// Whether it is a sum of integers, whose order makes no difference.
    pub fn is_exact(&self) -> bool {
        matches!(&self.0, Sort::Sum(sum) if sum.is_exact())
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

    pub(super) fn array_sums(&self) -> Option<&ArraySums> {
        if let Sort::ArraySums(sums) = &self.0 { Some(sums) } else { None }
    }

    pub(super) fn of_array_sums(sums: ArraySums) -> Self {
        Self(Sort::ArraySums(sums))
    }

    /// Its registers, if it has any, by the parts of their runs.
    pub(super) fn register_parts(&self) -> Vec<(u32, Self)> {
        let Sort::Registers(registers) = &self.0 else { return Vec::new() };
        registers.parts().map(|(part, some)| (part, Self(Sort::Registers(some)))).collect()
    }

    /// The value with this amount, which is skipped if it is of another sort.
    pub(crate) fn apply(&self, value: Bytes) -> Option<Bytes> {
        Self::apply_all(Some(value), &[Cow::Borrowed(self)])
    }

    /// The value with these amounts. Those of another sort than the value are skipped.
    pub(super) fn apply_all(mut value: Option<Bytes>, amounts: &[Cow<'_, Self>]) -> Option<Bytes> {
        let mut registers = Vec::new();
        let mut items = Vec::new();
        let mut array_sums = Vec::new();
        for amount in amounts {
            match &amount.0 {
                Sort::Sum(sum) => value = sum.apply(value.as_deref()).or(value),
                Sort::Registers(some) => registers.push(some),
                Sort::Items(some) => items.push(some),
                Sort::ArraySums(some) => array_sums.push(some),
            }
        }
        if !registers.is_empty() {
            value = Registers::apply_all(value.as_deref(), &registers).or(value);
        }
        if !items.is_empty() {
            value = Items::apply_all(value.as_deref(), &items).or(value);
        }
        // They may concern the new items.
        if !array_sums.is_empty() {
            value = ArraySums::apply_all(value.as_deref(), &array_sums).or(value);
        }
        value
    }

    /// Both amounts as one, if they are of one sort.
    pub(super) fn followed_by(&self, next: &Self) -> Option<Self> {
        Some(Self(match (&self.0, &next.0) {
            (Sort::Sum(sum), Sort::Sum(next)) => Sort::Sum(sum.followed_by(next)?),
            (Sort::Registers(own), Sort::Registers(next)) => Sort::Registers(own.followed_by(next)),
            (Sort::Items(own), Sort::Items(next)) => Sort::Items(own.union(next)),
            (Sort::ArraySums(own), Sort::ArraySums(next)) => {
                Sort::ArraySums(own.followed_by(next)?)
            }
            _ => return None,
        }))
    }

    /// What has followed an earlier total of the same run.
    pub(crate) fn since(&self, earlier: &Self) -> Option<Self> {
        Some(Self(match (&self.0, &earlier.0) {
            (Sort::Sum(sum), Sort::Sum(earlier)) => Sort::Sum(sum.since(earlier)?),
            (Sort::Registers(own), Sort::Registers(earlier)) => Sort::Registers(own.since(earlier)),
            (Sort::Items(own), Sort::Items(earlier)) => Sort::Items(own.since(earlier)),
            (Sort::ArraySums(own), Sort::ArraySums(earlier)) => {
                Sort::ArraySums(own.since(earlier)?)
            }
            _ => return None,
        }))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match &self.0 {
            Sort::Sum(sum) => sum.encode(out),
            Sort::Registers(registers) => {
                out.push(REGISTERS_TAG);
                registers.encode(out);
            }
            Sort::Items(items) => {
                out.push(ITEMS_TAG);
                items.encode(out);
            }
            Sort::ArraySums(sums) => {
                out.push(ARRAY_SUMS_TAG);
                sums.encode(out);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self(match reader.byte()? {
            REGISTERS_TAG => Sort::Registers(Registers::decode(reader)?),
            ITEMS_TAG => Sort::Items(Items::decode(reader)?),
            ARRAY_SUMS_TAG => Sort::ArraySums(ArraySums::decode(reader)?),
            tag => Sort::Sum(Sum::decode(tag, reader)?),
        }))
    }
}
