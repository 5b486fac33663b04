//! [`LongNames`]: the names that lie outside the buckets of a shadow, so that the writes of other
//! cells do not store them again.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_128_with_seed;

/// A bucket has a longer name as an alias.
pub(super) const INLINE_BYTES_MAX: usize = 1024;
/// The name of a cell begins with its kind, which is never this byte.
const MARK: u8 = 0xFF;

/// Stands for a long name: [`MARK`], and 15 bytes of its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Alias([u8; 16]);

impl Alias {
    pub(super) fn of(name: &[u8], seed: u64) -> Self {
        let mut bytes = xxh3_128_with_seed(name, seed).to_le_bytes();
        bytes[0] = MARK;
        Self(bytes)
    }

    /// `None` if a bucket has the name itself.
    pub(super) fn parse(stored: &[u8]) -> Option<Self> {
        stored.try_into().ok().filter(|bytes: &[u8; 16]| bytes[0] == MARK).map(Self)
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The part of the entry that has the name.
    pub(super) fn part(&self) -> &[u8] {
        &self.0[1..]
    }
}

/// The long names that were added or removed since a shadow was opened.
#[derive(Default)]
pub(super) struct LongNames(BTreeMap<Alias, Change>);

struct Change {
    /// `None` if it is removed.
    name: Option<Vec<u8>>,
    is_saved: bool,
}

impl LongNames {
    pub(super) fn set(&mut self, alias: Alias, name: Option<&[u8]>) {
        self.0.insert(alias, Change { name: name.map(Vec::from), is_saved: false });
    }

    /// A name that the store may not have yet.
    pub(super) fn added(&self, alias: Alias) -> Option<&[u8]> {
        self.0.get(&alias)?.name.as_deref()
    }

    /// Visits each change once.
    pub(super) fn save(&mut self, mut write: impl FnMut(Alias, Option<&[u8]>)) {
        for (alias, change) in self.0.iter_mut().filter(|(_, change)| !change.is_saved) {
            write(*alias, change.name.as_deref());
            change.is_saved = true;
        }
    }
}
