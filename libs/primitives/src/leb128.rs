//! Unsigned LEB128: seven bits in each byte, the lowest first. All bytes but the last have their high
//! bit set.
//!
//! Logs, tables, pages and archives store these bytes, so the encoding must not change.

/// The longest encoding of a number.
pub const BYTES_MAX: usize = 10;

/// Returns the length of a number's encoding.
#[inline]
pub fn len(number: u64) -> usize {
    (u64::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

/// Passes each byte of a number's encoding to `emit`.
#[inline]
pub fn encode(mut number: u64, mut emit: impl FnMut(u8)) {
    while number >= 0x80 {
        emit(number as u8 | 0x80);
        number >>= 7;
    }
    emit(number as u8);
}

/// Appends a number.
#[inline]
pub fn push(out: &mut Vec<u8>, number: u64) {
    encode(number, |byte| out.push(byte));
}

/// Appends the length of `bytes`, and then the bytes.
#[inline]
pub fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Takes a number from the front of `rest`. Returns `None` if it is cut off, or longer than
/// [`BYTES_MAX`]. Bits beyond the 64th are dropped.
#[inline(always)]
pub fn take(rest: &mut &[u8]) -> Option<u64> {
    let first = *rest.split_off_first()?;
    if first < 0x80 {
        return Some(first.into());
    }
    let mut number = u64::from(first & 0x7f);
    for shift in (7..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Takes what [`push_bytes`] has appended.
#[inline]
pub fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = take(rest)?.try_into().ok()?;
    rest.split_off(..len)
}

/// Like [`take`], but reads eight bytes at once, which suits long numbers such as sequence numbers.
/// It refuses bits beyond the 64th.
#[inline]
pub fn take_wide(rest: &mut &[u8]) -> Option<u64> {
    match **rest {
        [byte @ ..0x80, ref after @ ..] => {
            *rest = after;
            Some(byte.into())
        }
        _ => take_within_word(rest).or_else(|| take_without_overflow(rest)),
    }
}

/// Takes nothing unless eight bytes are left, and the number ends within them.
#[inline]
fn take_within_word(rest: &mut &[u8]) -> Option<u64> {
    const HIGH_BITS: u64 = u64::from_le_bytes([0x80; 8]);
    let word = u64::from_le_bytes(*rest.first_chunk()?);
    let ends = !word & HIGH_BITS;
    if ends == 0 {
        return None;
    }
    // Keeps the bits up to the first end, and joins groups of 7, 14 and 28 bits.
    let bits = word & (ends ^ ends.wrapping_sub(1)) & !HIGH_BITS;
    let bits = (bits & 0x007f_007f_007f_007f) | ((bits & 0x7f00_7f00_7f00_7f00) >> 1);
    let bits = (bits & 0x0000_3fff_0000_3fff) | ((bits & 0x3fff_0000_3fff_0000) >> 2);
    *rest = rest.get(ends.trailing_zeros() as usize / 8 + 1..).unwrap_or_default();
    Some((bits & 0x0fff_ffff) | ((bits & 0x0fff_ffff_0000_0000) >> 4))
}

#[cold]
fn take_without_overflow(rest: &mut &[u8]) -> Option<u64> {
    let before = *rest;
    let number = take(rest)?;
    let taken = &before[..before.len() - rest.len()];
    taken.get(BYTES_MAX - 1).is_none_or(|last| *last <= 1).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_the_stored_one() {
        let mut bytes = Vec::new();
        for number in [0, 127, 128, 624_485] {
            push(&mut bytes, number);
        }
        push_bytes(&mut bytes, b"ab");
        assert_eq!(bytes, b"\x00\x7f\x80\x01\xe5\x8e\x26\x02ab");
        assert_eq!(take_bytes(&mut &b"\x02abc"[..]), Some(&b"ab"[..]));
        assert_eq!(take_bytes(&mut &b"\x02a"[..]), None);
    }

    #[test]
    fn numbers_of_every_length_come_back_whatever_follows() {
        let patterns = [u64::MAX, 1 << 63, 0x9e37_79b9_7f4a_7c15];
        for number in (0..64).flat_map(|shift| patterns.map(|bits| bits >> shift)) {
            let mut bytes = Vec::new();
            push(&mut bytes, number);
            bytes.extend([0xff, 0].repeat(5));
            for decode in [take, take_wide] {
                for end in 0..=bytes.len() {
                    let mut rest = &bytes[..end];
                    let taken = decode(&mut rest).map(|taken| (taken, rest.len()));
                    assert_eq!(taken, end.checked_sub(len(number)).map(|left| (number, left)));
                }
            }
        }
    }

    #[test]
    fn padding_is_accepted_and_excess_is_dropped_or_refused() {
        let decode = |padding, last| {
            let bytes = [vec![0x80; padding], vec![last]].concat();
            (take(&mut &bytes[..]), take_wide(&mut &bytes[..]))
        };
        assert_eq!(decode(7, 0), (Some(0), Some(0)));
        assert_eq!(decode(9, 3), (Some(1 << 63), None));
        assert_eq!(decode(10, 0), (None, None));
    }
}
