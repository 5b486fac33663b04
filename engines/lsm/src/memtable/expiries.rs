//! [`MemtableExpiries`]: the versions of a memtable that expire, the earliest first.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::UnixMillis;
use ferrokit_engine::expiries::ExpirySum;
use ferrokit_primitives::lock;

use super::Node;
use crate::memory::budget::{Budget, Charge, Use};
use crate::records::expiring::{CHECKED_VERSIONS_MAX, Due, Expiring, ExpirySums};
use crate::records::key::{PhysicalKeyspace, StoredKey};

/// About the memory of a version in a map whose nodes are half full.
const VERSION_BYTES: usize = 64;

/// A version leaves when the memtable gets a newer one of its key. If two threads insert these at
/// once, the older one may stay until it is due.
pub(crate) struct MemtableExpiries {
    index: Mutex<Index>,
    pub(crate) due: Due,
    /// The greatest size so far. A memtable never shrinks.
    bytes: AtomicUsize,
}

struct Index {
    /// By expiry and sequence, each with its place in `keys`.
    versions: BTreeMap<(UnixMillis, u64), Range<usize>>,
    keys: Vec<u8>,
    sums: ExpirySums,
    charge: Charge,
}

impl MemtableExpiries {
    pub(super) fn new(budget: &Arc<Budget>) -> Self {
        let index = Index {
            versions: BTreeMap::new(),
            keys: Vec::new(),
            sums: ExpirySums::default(),
            charge: budget.charge(Use::Memtables, 0),
        };
        Self { index: Mutex::new(index), due: Due::new(None), bytes: AtomicUsize::new(0) }
    }

    /// Notes a new version, and the next older one of its key.
    #[inline]
    pub(super) fn note(&self, new: Node<'_>, older: Option<Node<'_>>) {
        let old = older.filter(|older| older.expire_at().is_some());
        if old.is_some() || new.expire_at().is_some() {
            self.replace(old, new);
        }
    }

    /// Up to `most` versions that have expired at `now`.
    pub(crate) fn expired(&self, now: UnixMillis, most: usize) -> Vec<Expiring> {
        lock(&self.index).iter().take_while(|it| it.at <= now).take(most).collect()
    }

    /// Drops versions that are no longer the newest of their keys.
    pub(crate) fn pass(&self, versions: &[Expiring]) {
        let mut index = lock(&self.index);
        for version in versions {
            index.remove(&version.key, version.at, version.sequence);
        }
        self.due.set(index.first());
    }

    pub(crate) fn sum(&self, keyspace: PhysicalKeyspace) -> ExpirySum {
        lock(&self.index).sums.of(keyspace)
    }

    /// All versions, if they are few.
    pub(crate) fn few(&self) -> Option<Vec<Expiring>> {
        let index = lock(&self.index);
        (index.versions.len() <= CHECKED_VERSIONS_MAX).then(|| index.iter().collect())
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn replace(&self, old: Option<Node<'_>>, new: Node<'_>) {
        let index = &mut *lock(&self.index);
        let key = new.key();
        let place = old.and_then(|old| index.remove(key, old.expire_at()?, old.sequence()));
        if let Some(at) = new.expire_at() {
            let place = place.unwrap_or_else(|| {
                index.keys.extend_from_slice(key);
                index.keys.len() - key.len()..index.keys.len()
            });
            index.versions.insert((at, new.sequence()), place);
            index.sums.add(key, at);
        }
        self.due.set(index.first());
        let bytes = index.keys.len() + index.versions.len() * VERSION_BYTES;
        if bytes > self.bytes() {
            self.bytes.store(bytes, Ordering::Relaxed);
            index.charge.set(bytes as u64);
        }
    }
}

impl Index {
    fn first(&self) -> Option<UnixMillis> {
        self.versions.first_key_value().map(|((at, _), _)| *at)
    }

    fn remove(&mut self, key: &[u8], at: UnixMillis, sequence: u64) -> Option<Range<usize>> {
        self.versions.remove(&(at, sequence)).inspect(|_| self.sums.subtract(key, at))
    }

    fn iter(&self) -> impl Iterator<Item = Expiring> {
        self.versions.iter().map(|(&(at, sequence), place)| {
            let key = StoredKey::from_slice(self.keys.get(place.clone()).unwrap_or_default());
            Expiring { at, sequence, key }
        })
    }
}
