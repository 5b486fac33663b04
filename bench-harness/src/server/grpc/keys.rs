//! [`Keys`]: whether the two writes of a commit lie in one range or in two.

use bytes::Bytes;

use super::caller::COMMIT_WRITES;

/// What comes before the keys of even records, and of odd ones.
const PREFIXES: [&[u8]; 2] = [b"a", b"b"];
/// Where the second range begins.
pub(super) const SPLIT_KEY: &[u8] = PREFIXES[1];

/// But for `Plain`, even records lie in one range and odd ones in another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    Plain,
    OneRange,
    TwoRanges,
}

impl Keys {
    pub(super) fn key(self, item: u64, plain: &[u8]) -> Bytes {
        match self {
            Self::Plain => Bytes::copy_from_slice(plain),
            _ => [PREFIXES[(item % 2) as usize], plain].concat().into(),
        }
    }

    /// The record near `drawn` in the range whose turn it is. There must be two records or more.
    pub(super) fn item(self, access: u64, drawn: u64, records: u64) -> u64 {
        let commit = access / COMMIT_WRITES as u64;
        let range = match self {
            Self::Plain => return drawn,
            Self::OneRange => commit % 2,
            Self::TwoRanges => (commit + access) % 2,
        };
        let item = drawn - drawn % 2 + range;
        if item < records { item } else { item - 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writes_of_a_commit_lie_in_so_many_ranges() {
        for (keys, is_shared) in [(Keys::OneRange, true), (Keys::TwoRanges, false)] {
            let is_in_second_range = |access: u64| {
                let item = keys.item(access, access % 5, 5);
                assert!(item < 5);
                keys.key(item, b"key") >= SPLIT_KEY
            };
            for first in (0..20).step_by(COMMIT_WRITES) {
                assert_eq!(is_in_second_range(first) == is_in_second_range(first + 1), is_shared);
            }
        }
    }
}
