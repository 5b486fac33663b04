//! [`KeyFilter`]: a Bloom filter of the cold index's keys, which spares most absent keys their read.
//!
//! A key's bits lie in one word, so a test takes one cache miss. The words are in the order of the
//! keys, so a merge fills them one after the other.

use super::cold_index_file::IndexedKey;

/// More bits for a key would spare few further reads.
const BITS_PER_KEY_MAX: u64 = 10;
/// The fingerprint in a key's first word has six bits for each probe.
pub(super) const PROBES_MAX: u64 = 5;

/// The default filter has no words, and lets every key pass.
#[derive(Default)]
pub(crate) struct KeyFilter {
    pub(super) words: Vec<u64>,
    /// The bits that a key sets.
    pub(super) probes: u64,
}

impl KeyFilter {
    /// Returns an empty filter for up to so many keys.
    pub(crate) fn new(keys: u64, bytes_max: u64) -> Self {
        let words = Self::bytes_for(keys, bytes_max) / 8;
        let probes = (words * 64 / keys.max(1) * 2 / 3).clamp(1, PROBES_MAX);
        Self { words: vec![0; words as usize], probes }
    }

    /// Returns the size of such a filter. With less than a bit for a key it would rule out too few
    /// keys for its memory, so there is none.
    pub(crate) fn bytes_for(keys: u64, bytes_max: u64) -> u64 {
        let words = (keys * BITS_PER_KEY_MAX).div_ceil(64).min(bytes_max / 8);
        if words * 64 < keys { 0 } else { words * 8 }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.words.len() as u64 * 8
    }

    pub(crate) fn insert(&mut self, key: IndexedKey) {
        let (word, bits) = self.place_of(key);
        self.words.get_mut(word).into_iter().for_each(|word| *word |= bits);
    }

    pub(crate) fn may_have(&self, key: IndexedKey) -> bool {
        let (word, bits) = self.place_of(key);
        self.words.get(word).is_none_or(|word| word & bits == bits)
    }

    fn place_of(&self, key: IndexedKey) -> (usize, u64) {
        let word = (u128::from(key.position()) * self.words.len() as u128) >> u32::BITS;
        let bits = (0..self.probes).map(|probe| 1 << (key.0[0] >> (6 * probe) & 63));
        (word as usize, bits.fold(0, |all, bit| all | bit))
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn every_key_passes_and_the_fewer_others_the_larger_the_filter() {
        const KEYS: u64 = 10_000;
        let key = |n: u64| IndexedKey([xxh3_64(&n.to_le_bytes()), 0, 0]);
        for (bytes_max, percent) in [(KEYS / 9, 100..101), (KEYS / 4, 35..45), (u64::MAX, 0..3)] {
            let mut filter = KeyFilter::new(KEYS, bytes_max);
            (0..KEYS).for_each(|n| filter.insert(key(n)));
            assert!((0..KEYS).all(|n| filter.may_have(key(n))));
            let passed = (KEYS..2 * KEYS).filter(|n| filter.may_have(key(*n))).count() as u64;
            assert!(percent.contains(&(passed * 100 / KEYS)), "{passed} with {bytes_max} bytes");
        }
    }
}
