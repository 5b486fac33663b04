//! The codes of single numbers.

use super::bits::{BitReader, Code};

/// An Elias code whose order follows the lengths of the last numbers. It holds their moving average
/// in quarters of a bit.
///
/// A number below `2^order` is a one and `order` bits. A number that is `n` bits longer is `n` zeros,
/// a one, and its bits but the highest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Adaptive(pub(super) u8);

impl Adaptive {
    #[inline]
    fn order(self) -> u32 {
        u32::from(self.0) / 4
    }

    #[inline]
    fn adapt(&mut self, len: u32) {
        self.0 = ((3 * u32::from(self.0) + 4 * len) / 4).min(255) as u8;
    }

    #[inline]
    pub(super) fn push(&mut self, number: u64, code: &mut Code) {
        let len = 64 - number.leading_zeros();
        let excess = len.saturating_sub(self.order());
        code.push_unary(excess);
        code.push(number, if excess == 0 { self.order() } else { len - 1 });
        self.adapt(len);
    }

    #[inline]
    pub(super) fn take(&mut self, bits: &mut BitReader<'_>) -> Option<u64> {
        let number = match bits.take_unary() {
            0 => bits.take(self.order()),
            excess => {
                let highest = self.order() + excess - 1;
                1_u64.checked_shl(highest)? | bits.take(highest)
            }
        };
        self.adapt(64 - number.leading_zeros());
        Some(number)
    }
}

/// Maps differences near 0 to small numbers.
#[inline]
pub(super) fn zigzag(difference: i64) -> u64 {
    ((difference << 1) ^ (difference >> 63)).cast_unsigned()
}

#[inline]
pub(super) fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

/// Appends the XOR of two doubles. Leading zeros are counted in fours. Trailing zeros are counted
/// only if that pays.
pub(super) fn push_xor(xor: u64, code: &mut Code) {
    code.push(u64::from(xor != 0), 1);
    if xor == 0 {
        return;
    }
    let fours = xor.leading_zeros() / 4;
    let trailing = Some(xor.trailing_zeros()).filter(|zeros| *zeros > 6).unwrap_or(0);
    code.push(fours.into(), 4);
    code.push(u64::from(trailing > 0), 1);
    if trailing > 0 {
        code.push(trailing.into(), 6);
    }
    code.push(xor >> trailing, 64 - 4 * fours - trailing);
}

pub(super) fn take_xor(bits: &mut BitReader<'_>) -> Option<u64> {
    if bits.take(1) == 0 {
        return Some(0);
    }
    let leading = 4 * bits.take(4) as u32;
    let trailing = if bits.take(1) == 0 { 0 } else { bits.take(6) as u32 };
    Some(bits.take(64_u32.checked_sub(leading + trailing)?) << trailing)
}
