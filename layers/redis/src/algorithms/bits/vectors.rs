//! The loops over long strings, with the widest vectors that the processor has.

use fearless_simd::{Level, dispatch};

/// A search tests so many bytes at once, without a branch.
const BLOCK_BYTES: usize = 256;

/// The number of ones.
pub(super) fn ones(bytes: &[u8]) -> u64 {
    dispatch!(Level::new(), _ => count_ones(bytes))
}

#[inline(always)]
fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut count = 0;
    for word in words {
        count += u64::from(u64::from_ne_bytes(*word).count_ones());
    }
    for byte in rest {
        count += u64::from(byte.count_ones());
    }
    count
}

/// The index of the first byte that is not `skipped`.
pub(super) fn first_other(bytes: &[u8], skipped: u8) -> Option<usize> {
    let start = dispatch!(Level::new(), _ => len_of_skipped_blocks(bytes, skipped));
    let words = bytes[start..].as_chunks::<8>().0;
    let start = start + 8 * words.iter().take_while(|word| **word == [skipped; 8]).count();
    Some(start + bytes[start..].iter().position(|byte| *byte != skipped)?)
}

#[inline(always)]
fn len_of_skipped_blocks(bytes: &[u8], skipped: u8) -> usize {
    let mut len = 0;
    for block in bytes.as_chunks::<BLOCK_BYTES>().0 {
        let mut differences = 0;
        for byte in block {
            differences |= byte ^ skipped;
        }
        if differences != 0 {
            break;
        }
        len += BLOCK_BYTES;
    }
    len
}

/// Replaces each byte of `result` that has a partner in `source`.
pub(super) fn combine(result: &mut [u8], source: &[u8], operation: impl Fn(u8, u8) -> u8) {
    dispatch!(Level::new(), _ => {
        for (byte, other) in result.iter_mut().zip(source) {
            *byte = operation(*byte, *other);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_bit_is_found_and_counted_at_every_place() {
        let len = 2 * BLOCK_BYTES + 21;
        for (skipped, count) in [(0x00, 1), (0xFF, 8 * len as u64 - 1)] {
            assert_eq!(first_other(&vec![skipped; len], skipped), None);
            for index in 0..len {
                let mut bytes = vec![skipped; len];
                bytes[index] ^= 1 << (index % 8);
                assert_eq!(first_other(&bytes, skipped), Some(index));
                assert_eq!(ones(&bytes), count);
            }
        }
    }
}
