//! [`MemIter`]: the versions in a range of keys. Forward, those of a key go from newest to oldest.

use ferrokit_engine::Direction;

use super::links::{LEVEL_0, NEWEST, OLDER};
use super::raw::Node;
use super::skip_list::{SkipList, is_before};
use super::versions::{Neighbours, Versions};
use crate::records::key::StoredRange;

pub(crate) struct MemIter<'m> {
    keys: SkipList<'m>,
    range: &'m StoredRange,
    direction: Direction,
    /// The current key and version.
    at: Option<(Versions<'m>, Node<'m>)>,
}

impl<'m> MemIter<'m> {
    pub(super) fn new(keys: SkipList<'m>, range: &'m StoredRange, direction: Direction) -> Self {
        Self { keys, range, direction, at: None }
    }

    /// The next version in the direction. Must not be called again after `None`.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<Node<'m>> {
        self.at = match self.direction {
            Direction::Forward => self.following(),
            Direction::Backward => self.preceding(),
        };
        self.at.map(|(_, version)| version)
    }

    #[inline]
    fn following(&self) -> Option<(Versions<'m>, Node<'m>)> {
        let key_node = match self.at {
            Some((versions, version)) => match version.next(OLDER) {
                Some(older) => {
                    older.prefetch_next(OLDER);
                    return Some((versions, older));
                }
                None => versions.0.next(LEVEL_0),
            },
            None => self.keys.seek(|node| self.range.is_before(node.key())),
        };
        let key_node = key_node.filter(|node| !self.range.is_after(node.key()))?;
        // The key after it was prefetched a key ago, unless this is the first one.
        match key_node.next(LEVEL_0) {
            Some(ahead) if self.at.is_some() => {
                ahead.prefetch_next(NEWEST);
                ahead.prefetch_next(LEVEL_0);
            }
            Some(ahead) => ahead.prefetch(),
            None => {}
        }
        let versions = Versions(key_node);
        Some((versions, versions.newest()))
    }

    fn preceding(&self) -> Option<(Versions<'m>, Node<'m>)> {
        let key_node = match self.at {
            Some((versions, version)) => match versions.around(version.sequence()).newer {
                Some(newer) => return Some((versions, newer)),
                None => self.keys.last_before(|node| is_before(node, version.key())),
            },
            None => self.keys.last_before(|node| !self.range.is_after(node.key())),
        };
        let versions = Versions(key_node.filter(|node| !self.range.is_before(node.key()))?);
        Some((versions, versions.oldest()?))
    }

    /// Skips versions of the current key that a reader at `sequence` does not need: forward those
    /// that are newer, backward those that an even newer visible one hides. Returns the last
    /// version skipped.
    pub(crate) fn skip_versions(&mut self, sequence: u64) -> Option<Node<'m>> {
        let (versions, at) = self.at?;
        let Neighbours { newer, visible } = versions.around(sequence);
        let skipped = match self.direction {
            Direction::Forward => newer.filter(|newer| newer.sequence() < at.sequence()),
            // The iterator has to stand after the version that comes next.
            Direction::Backward => match visible.filter(|it| it.sequence() > at.sequence()) {
                Some(visible) => visible.next(OLDER),
                None => Some(versions.newest()),
            },
        };
        let skipped = skipped.unwrap_or(at);
        self.at = Some((versions, skipped));
        Some(skipped)
    }
}
