//! Filters: they tell which keys are not in a table.
//!
//! ```text
//! filter = probes(1) line*         a blocked bloom filter; line = 64 bytes, probes = 1 to 30
//!        | 128 + columns(1) word*  a ribbon filter; word = 64 bits of a column
//! ```

mod bloom;
mod ribbon;

use self::bloom::Bloom;
use self::ribbon::Ribbon;
use crate::config::FilterKind;
use crate::records::encoding::Malformed;

/// Set in the first byte of a ribbon filter.
const RIBBON: u8 = 0x80;

/// The number of hashes in a piece.
const PIECE_LEN: usize = 4096;

/// The hashes of a table's keys. They are stored in pieces, so that a growing vector never has to
/// be copied, which would take three times the memory.
#[derive(Debug, Default)]
pub(crate) struct Hashes {
    pieces: Vec<Vec<u64>>,
}

impl Hashes {
    pub(crate) fn push(&mut self, hash: u64) {
        match self.pieces.last_mut().filter(|piece| piece.len() < PIECE_LEN) {
            Some(piece) => piece.push(hash),
            None => {
                let mut piece = Vec::with_capacity(PIECE_LEN);
                piece.push(hash);
                self.pieces.push(piece);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    fn len(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }

    fn iter(&self) -> impl Iterator<Item = u64> {
        self.pieces.iter().flatten().copied()
    }
}

/// Builds the encoded filter for distinct hashes, with about this many bits per hash.
pub(crate) fn build(kind: FilterKind, hashes: &Hashes, bits_per_key: f64) -> Vec<u8> {
    match kind {
        FilterKind::Bloom => bloom::build(hashes, bits_per_key),
        FilterKind::Ribbon => ribbon::build(hashes, bits_per_key),
    }
}

/// A decoded filter.
#[derive(Debug)]
pub(crate) enum Filter {
    Bloom(Bloom),
    Ribbon(Ribbon),
}

impl Filter {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Malformed> {
        match bytes.split_first() {
            Some((first, words)) if first & RIBBON != 0 => {
                Ok(Self::Ribbon(Ribbon::parse(first & !RIBBON, words)?))
            }
            Some((probes, lines)) => Ok(Self::Bloom(Bloom::parse(*probes, lines)?)),
            None => Err(Malformed("filter of no bytes")),
        }
    }

    /// Prefetches the memory that a query for this hash reads.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        match self {
            Self::Bloom(bloom) => bloom.prefetch(hash),
            Self::Ribbon(ribbon) => ribbon.prefetch(hash),
        }
    }

    /// Whether a key with this hash may be in the table. `false` is certain.
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        match self {
            Self::Bloom(bloom) => bloom.may_contain(hash),
            Self::Ribbon(ribbon) => ribbon.may_contain(hash),
        }
    }

    /// The memory that the filter uses.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Bloom(bloom) => bloom.bytes(),
            Self::Ribbon(ribbon) => ribbon.bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::key::key_hash;

    fn hash(number: u64) -> u64 {
        key_hash(&number.to_le_bytes())
    }

    fn hashes(count: u64) -> Hashes {
        let mut hashes = Hashes::default();
        (0..count).for_each(|number| hashes.push(hash(number)));
        hashes
    }

    /// The false positives among a million absent keys.
    fn false_positives(kind: FilterKind, keys: u64, bits: f64) -> u64 {
        let hashes = hashes(keys);
        let bytes = build(kind, &hashes, bits);
        let most = keys as f64 * bits / 8.0 + 200.0;
        assert!((bytes.len() as f64) < most, "{} bytes for {keys} keys, {bits} bits", bytes.len());
        let filter = Filter::parse(&bytes).unwrap();
        assert!(hashes.iter().all(|hash| filter.may_contain(hash)));
        (keys..keys + 1_000_000).filter(|key| filter.may_contain(hash(*key))).count() as u64
    }

    #[test]
    fn filters_find_every_key_with_few_false_positives() {
        // Measured values plus a tenth. The number of keys hardly matters.
        for (kind, bits, most) in [
            (FilterKind::Bloom, 8.0, 30_000),
            (FilterKind::Bloom, 10.0, 14_000),
            (FilterKind::Bloom, 16.0, 2_000),
            (FilterKind::Ribbon, 8.0, 9_000),
            (FilterKind::Ribbon, 10.0, 2_500),
            (FilterKind::Ribbon, 16.0, 100),
        ] {
            for keys in [1000, 30_000, 300_000] {
                let wrong = false_positives(kind, keys, bits);
                println!("{kind:?}, {bits} bits, {keys} keys: {wrong} in a million");
                assert!(wrong < most, "{kind:?}, {bits} bits, {keys} keys: {wrong} in a million");
            }
        }
    }

    #[test]
    fn small_filters_find_all_keys() {
        for kind in [FilterKind::Bloom, FilterKind::Ribbon] {
            for keys in 1..100 {
                let hashes = hashes(keys);
                for bits in [1.0, 3.0, 40.0] {
                    let filter = Filter::parse(&build(kind, &hashes, bits)).unwrap();
                    assert!(hashes.iter().all(|hash| filter.may_contain(hash)));
                }
            }
        }
    }

    #[test]
    fn a_filter_with_an_invalid_length_is_refused() {
        for len in [0, 1, 64, 66] {
            assert!(Filter::parse(&vec![0; len]).is_err());
        }
        for (first, len) in [(RIBBON, 17), (RIBBON | 3, 1), (RIBBON | 3, 26), (RIBBON | 3, 25)] {
            let mut bytes = vec![0; len];
            bytes[0] = first;
            assert!(Filter::parse(&bytes).is_err(), "{first} and {len} bytes");
        }
    }
}
