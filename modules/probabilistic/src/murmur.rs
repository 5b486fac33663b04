//! Austin Appleby's MurmurHash2, by which Redis places the items of these types.

use crate::fields::little_endian;

/// The multiplier of the 64-bit form.
pub(crate) const MULTIPLIER_64: u64 = 0xc6a4_a793_5bd1_e995;
/// The multiplier of the 32-bit form.
pub(crate) const MULTIPLIER_32: u32 = 0x5bd1_e995;

/// The 64-bit form A.
pub(crate) fn hash_64(bytes: &[u8], seed: u64) -> u64 {
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER_64);
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mut mixed = u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER_64);
        mixed ^= mixed >> 47;
        hash ^= mixed.wrapping_mul(MULTIPLIER_64);
        hash = hash.wrapping_mul(MULTIPLIER_64);
    }
    if !rest.is_empty() {
        hash = (hash ^ little_endian(rest)).wrapping_mul(MULTIPLIER_64);
    }
    hash ^= hash >> 47;
    hash = hash.wrapping_mul(MULTIPLIER_64);
    hash ^ hash >> 47
}

/// The 32-bit form.
pub(crate) fn hash_32(bytes: &[u8], seed: u32) -> u32 {
    let mut hash = seed ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks();
    for word in words {
        let mut mixed = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER_32);
        mixed ^= mixed >> 24;
        hash = hash.wrapping_mul(MULTIPLIER_32);
        hash ^= mixed.wrapping_mul(MULTIPLIER_32);
    }
    if !rest.is_empty() {
        hash = (hash ^ little_endian(rest) as u32).wrapping_mul(MULTIPLIER_32);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MULTIPLIER_32);
    hash ^ hash >> 15
}
