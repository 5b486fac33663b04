//! Atomic operations of transactions: [`Mutation`] and [`Versionstamp`]. Both follow FoundationDB.

use crate::entry::Sequence;
use crate::error::{Error, Result};

/// A change of a value by an operand. It is applied at the commit, so it causes no conflict.
///
/// Numbers are unsigned and little-endian. For them and for bits, the value is first cut or padded
/// with zeros to the length of the operand. An absent key gets the operand as its value, except by
/// [`CompareAndClear`](Self::CompareAndClear).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutation {
    /// The sum. It wraps around, so it also adds numbers in two's complement.
    Add,
    /// Bitwise and.
    And,
    /// Bitwise or.
    Or,
    /// Bitwise exclusive or.
    Xor,
    /// The smaller number.
    Min,
    /// The larger number.
    Max,
    /// The first of the two in byte order.
    ByteMin,
    /// The last of the two in byte order.
    ByteMax,
    /// The value, followed by the operand.
    Append,
    /// Removes the key if its value equals the operand.
    CompareAndClear,
}

impl Mutation {
    /// Returns the new value. `None` stands for an absent key.
    pub fn apply(self, value: Option<&[u8]>, operand: &[u8]) -> Option<Vec<u8>> {
        let Some(value) = value else {
            return (self != Self::CompareAndClear).then(|| operand.to_vec());
        };
        let pairs = value.iter().copied().chain(std::iter::repeat(0)).zip(operand.iter().copied());
        Some(match self {
            Self::Add => {
                let mut sum = 0;
                let add = |(a, b)| {
                    sum = (sum >> 8) + u16::from(a) + u16::from(b);
                    sum as u8
                };
                pairs.map(add).collect()
            }
            Self::And => pairs.map(|(a, b)| a & b).collect(),
            Self::Or => pairs.map(|(a, b)| a | b).collect(),
            Self::Xor => pairs.map(|(a, b)| a ^ b).collect(),
            Self::Min | Self::Max => {
                let fitted: Vec<u8> = pairs.map(|(a, _)| a).collect();
                let is_less = fitted.iter().rev().lt(operand.iter().rev());
                if is_less == (self == Self::Min) { fitted } else { operand.to_vec() }
            }
            Self::ByteMin => value.min(operand).to_vec(),
            Self::ByteMax => value.max(operand).to_vec(),
            Self::Append => [value, operand].concat(),
            Self::CompareAndClear if value == operand => return None,
            Self::CompareAndClear => value.to_vec(),
        })
    }
}

/// Ten bytes that identify a commit, and sort in the order of commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Versionstamp(pub [u8; Self::BYTES]);

impl Versionstamp {
    /// The length.
    pub const BYTES: usize = 10;

    /// Returns the stamp of a commit: its timestamp, big-endian, and two zeros.
    pub fn of(timestamp: Sequence) -> Self {
        let mut bytes = [0; Self::BYTES];
        bytes[..8].copy_from_slice(&timestamp.0.to_be_bytes());
        Self(bytes)
    }
}

/// The ten bytes of a write that its commit replaces by the [`Versionstamp`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StampAt {
    /// Those at this offset of the key.
    Key(usize),
    /// Those at this offset of the value.
    Value(usize),
}

impl StampAt {
    /// Refuses a place that is not inside the key or the value.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check(self, key: &[u8], value: &[u8]) -> Result<()> {
        let (offset, len) = match self {
            Self::Key(offset) => (offset, key.len()),
            Self::Value(offset) => (offset, value.len()),
        };
        if offset.saturating_add(Versionstamp::BYTES) > len {
            let message = format!("10 bytes at offset {offset} do not lie within {len} bytes");
            return Err(Error::invalid("versionstamp", message).with_key(key));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Mutation::*;

    #[test]
    fn a_value_is_fitted_to_its_operand() {
        let cases: [(_, &[u8], &[u8], &[u8]); 12] = [
            (Add, &[255], &[1, 0], &[0, 1]),
            (Add, &[5, 0, 9], &[255, 255], &[4, 0]),
            (And, &[6], &[3, 3], &[2, 0]),
            (Or, &[6], &[3, 3], &[7, 3]),
            (Xor, &[6, 1], &[3], &[5]),
            (Min, &[9], &[0, 1], &[9, 0]),
            (Max, &[9], &[0, 1], &[0, 1]),
            (Max, &[2, 9], &[1], &[2]),
            (ByteMin, &[9], &[0, 1], &[0, 1]),
            (ByteMax, &[9], &[0, 1], &[9]),
            (Append, b"a", b"b", b"ab"),
            (CompareAndClear, b"a", b"b", b"a"),
        ];
        for (mutation, value, operand, expected) in cases {
            assert_eq!(mutation.apply(Some(value), operand).unwrap(), expected, "{mutation:?}");
            let of_absent = (mutation != CompareAndClear).then(|| operand.to_vec());
            assert_eq!(mutation.apply(None, operand), of_absent, "{mutation:?}");
        }
        assert_eq!(CompareAndClear.apply(Some(b"a"), b"a"), None);
    }
}
