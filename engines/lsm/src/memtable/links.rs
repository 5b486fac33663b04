//! What the links of a [node](super::raw) mean.
//!
//! | link | in a [key node](super::versions) | in a further version |
//! |---|---|---|
//! | 0 | the next older version | the same |
//! | 1 | the newest version, unless that is the node itself | the first older one that is [higher](height_of) |
//! | 2 | the next key in the hash chain | |
//! | from 3 | the next key on each level of the skip list | |

pub(super) const OLDER: usize = 0;
pub(super) const NEWEST: usize = 1;
pub(super) const SKIP: usize = 1;
pub(super) const CHAIN: usize = 2;
pub(super) const LEVEL_0: usize = 3;
/// The levels of the skip list.
pub(super) const LEVELS: usize = 12;
/// The number of links of a version that is no key node.
pub(super) const VERSION_LINKS: usize = 2;

/// The number of links of a key node.
#[inline]
pub(super) fn key_links(sequence: u64) -> usize {
    LEVEL_0 + height_of(sequence)
}

/// A pseudo-random height from 1 on. A quarter of all versions are higher than 1, and a sixteenth
/// higher than 2. A key node is on so many levels.
#[inline]
pub(super) fn height_of(sequence: u64) -> usize {
    let mixed = sequence.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 16;
    (1 + mixed.trailing_zeros() as usize / 2).min(LEVELS)
}
