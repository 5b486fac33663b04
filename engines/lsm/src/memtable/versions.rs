//! [`Versions`]: the versions of one key, in a list from the newest to the oldest.
//!
//! The version that was inserted first is the key's *key node*. Only that one is in the skip list
//! and in a hash chain, and it points to the newest version. So overwriting a key takes no search.

use super::links::{NEWEST, OLDER, SKIP, height_of};
use super::raw::Node;

/// The versions of a key, by its key node.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Versions<'m>(pub(super) Node<'m>);

/// The neighbours of a sequence in the list.
pub(super) struct Neighbours<'m> {
    /// The oldest version after the sequence.
    pub(super) newer: Option<Node<'m>>,
    /// The newest version up to the sequence.
    pub(super) visible: Option<Node<'m>>,
}

impl<'m> Versions<'m> {
    #[inline]
    pub(super) fn newest(self) -> Node<'m> {
        self.0.next(NEWEST).unwrap_or(self.0)
    }

    pub(super) fn oldest(self) -> Option<Node<'m>> {
        let Neighbours { newer, visible } = self.around(0);
        visible.or(newer)
    }

    /// Among n newer versions, this visits about log² n.
    #[inline]
    pub(super) fn around(self, sequence: u64) -> Neighbours<'m> {
        let is_newer = |version: &Node<'_>| version.sequence() > sequence;
        let mut newer = None;
        let mut next = Some(self.newest());
        while let Some(version) = next.filter(is_newer) {
            newer = Some(version);
            next = self.skip_from(version).filter(is_newer).or_else(|| version.next(OLDER));
        }
        Neighbours { newer, visible: next }
    }

    /// Links a further version. Returns the next older one.
    #[inline]
    pub(super) fn insert(self, new: Node<'m>) -> Option<Node<'m>> {
        loop {
            let Neighbours { newer, visible: older } = self.around(new.sequence());
            new.set_next(OLDER, older);
            new.set_next(SKIP, self.first_higher(older, height_of(new.sequence())));
            let is_linked = match newer {
                Some(newer) => newer.insert_next(OLDER, older, new),
                None => self.0.insert_next(NEWEST, older.filter(|it| *it != self.0), new),
            };
            if is_linked {
                return older;
            }
        }
    }

    #[inline]
    fn skip_from(self, version: Node<'m>) -> Option<Node<'m>> {
        if version == self.0 { None } else { version.next(SKIP) }
    }

    /// The first version from `next` on that is higher than `height`.
    #[inline]
    fn first_higher(self, mut next: Option<Node<'m>>, height: usize) -> Option<Node<'m>> {
        while let Some(version) = next {
            let its_height = height_of(version.sequence());
            if its_height > height {
                break;
            }
            next = self.skip_from(version);
            if its_height == height {
                // That one is higher, which saves the cache miss of looking at it.
                break;
            }
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::Memtable;
    use super::*;
    use crate::memory::budget::Budget;
    use crate::records::Kind;
    use crate::records::key::{HashedKey, StoredKey};

    #[test]
    fn an_old_version_of_a_hot_key_is_few_links_away() {
        let count = if cfg!(miri) { 300 } else { 100_000 };
        let table = Memtable::new(1 << 20, &Arc::new(Budget::new(64 << 20)));
        let key = HashedKey::from(StoredKey::from_slice(b"hot"));
        (1..=count).for_each(|sequence| table.insert(&key, sequence, Kind::Put, None, b""));
        let versions = table.versions_of(&key).unwrap();
        for sequence in (1..count).step_by(count as usize / 100) {
            assert_eq!(versions.around(sequence).visible.unwrap().sequence(), sequence);
            let step = |it: &_| {
                let far = versions.skip_from(*it).filter(|far| far.sequence() > sequence);
                far.or_else(|| it.next(OLDER)).filter(|next| next.sequence() > sequence)
            };
            let steps = std::iter::successors(Some(versions.newest()), step).count();
            assert!(steps < 300, "{steps} steps to {sequence}");
        }
    }
}
