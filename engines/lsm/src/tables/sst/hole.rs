//! [`Hole`]: what is known of the versions in a damaged data block.
//!
//! The index gives their range of keys, the filter excludes most other keys in that range, and the
//! properties give their greatest sequence. A key that fits all three is *in doubt*: reading it
//! fails until it is written again.

use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use ferrokit_engine::Error;

use super::Table;
use super::block::BlockBuilder;
use super::filter::Filter;
use crate::records::Kind;
use crate::records::key::{StoredKey, StoredRange, after, key_hash};
use crate::records::range_deletes::stored_bounds;
use crate::tables::value_log::ValueFiles;

/// The versions that a data block may hold, by its index.
#[derive(Clone)]
pub(crate) struct BlockBounds {
    /// A key and the greatest sequence that it may have. Its newer versions are in the block before.
    pub(super) first: (Vec<u8>, u64),
    pub(super) last: (Vec<u8>, u64),
}

impl BlockBounds {
    /// Returns a block that iterators pass instead of the damaged one. It has a tombstone in the
    /// place of the last version, so it agrees with the index.
    pub(crate) fn stand_in(&self) -> Vec<u8> {
        let mut block = BlockBuilder::data();
        block.add(&self.last.0, self.last.1, Kind::Delete, None, &[]);
        block.finish()
    }

    /// Adds the block to `holes`, with one hole for each of its keyspaces.
    pub(crate) fn add_holes(&self, table: &Arc<Table>, error: &Error, holes: &mut Vec<Hole>) {
        let first = StoredKey::from_slice(&self.first.0);
        for keyspace in table.properties().keyspaces.keys() {
            let (start, end) = stored_bounds(*keyspace, &[], None);
            let hole = Hole {
                table: table.id(),
                first_sequence_max: if first < start { u64::MAX } else { self.first.1 },
                from: start.max(first.clone()),
                to: end.min(after(&self.last.0)),
                sequence_max: table.properties().sequence_max,
                spared: OnceLock::new(),
                filter: HoleFilter::OfTable(Arc::clone(table)),
                values: ValueFiles::lost(error.clone()),
                error: error.clone(),
            };
            if hole.from < hole.to {
                hole.add_to(holes);
            }
        }
    }
}

/// The lost versions of one keyspace in adjacent blocks of a table.
#[derive(Clone)]
pub(crate) struct Hole {
    pub(crate) table: u64,
    /// The first stored key, and the first one after the hole.
    pub(crate) from: StoredKey,
    pub(crate) to: StoredKey,
    /// The greatest sequence of a lost version of `from`, and of any key.
    pub(crate) first_sequence_max: u64,
    pub(crate) sequence_max: u64,
    /// The sequences up to `sequence_max` that were on higher levels, ascending. Those versions are
    /// newer than the lost ones of their keys.
    pub(crate) spared: OnceLock<Vec<u64>>,
    pub(crate) filter: HoleFilter,
    /// Where the values of the keys in doubt are not.
    pub(crate) values: ValueFiles,
    pub(crate) error: Error,
}

/// The filter of the damaged table.
#[derive(Clone)]
pub(crate) enum HoleFilter {
    OfTable(Arc<Table>),
    /// A copy that outlives the table, and its encoding.
    Saved(Arc<(Filter, Vec<u8>)>),
    Absent,
}

impl Hole {
    /// The keys of which a reader at `sequence` may miss a version.
    pub(crate) fn range(&self, sequence: u64) -> StoredRange {
        let start = match sequence <= self.first_sequence_max {
            true => Bound::Included(self.from.clone()),
            false => Bound::Excluded(self.from.clone()),
        };
        StoredRange { start, end: Bound::Excluded(self.to.clone()) }
    }

    /// Whether the hole has keys in `smallest..=largest`.
    pub(crate) fn overlaps(&self, smallest: &[u8], largest: &[u8]) -> bool {
        self.from.as_slice() <= largest && smallest < self.to.as_slice()
    }

    /// Whether a version of `key` may have been lost.
    pub(crate) fn may_hold(&self, key: &[u8]) -> bool {
        self.overlaps(key, key)
            && match &self.filter {
                HoleFilter::OfTable(table) => table.may_contain(key_hash(key)),
                HoleFilter::Saved(saved) => saved.0.may_contain(key_hash(key)),
                HoleFilter::Absent => true,
            }
    }

    /// Whether a reader at `sequence` may have missed a newer version of `key` than `found`, which
    /// is 0 if it has found none.
    pub(crate) fn doubts(&self, key: &[u8], found: u64, sequence: u64) -> bool {
        found <= self.sequence_max
            && self.may_hold(key)
            && (sequence <= self.first_sequence_max || key != self.from.as_slice())
            && self.spared.get().is_none_or(|spared| spared.binary_search(&found).is_err())
    }

    /// Whether this hole says everything that `other` does.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let begins_earlier = self.from < other.from
            || self.from == other.from && self.first_sequence_max >= other.first_sequence_max;
        self.table == other.table && begins_earlier && other.to <= self.to
    }

    /// Joins the holes of adjacent blocks, so that a long damaged stretch is one hole.
    fn add_to(self, holes: &mut Vec<Self>) {
        if holes.iter().any(|known| known.contains(&self)) {
            return;
        }
        let end_of_previous = after(&self.from);
        match holes.iter_mut().find(|it| it.table == self.table && it.to == end_of_previous) {
            Some(previous) if previous.from < self.from => {
                previous.to = self.to;
                previous.spared.take();
            }
            _ => holes.push(self),
        }
    }
}
