//! [`Versions`]: the keys that were written since the oldest view, with their older versions.
//!
//! It is both the undo log of views and the index in which commits find conflicts. The first write
//! of a key after a view leaves a version for that view, so the key stays here while the view is open.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ferrokit_engine::{KeyRange, KeyspaceId};

use super::views::Views;
use crate::image::Version;
use crate::name::Name;
use crate::timestamps::Timestamp;

/// About what the index takes for a version, beside its key and value.
const OVERHEAD_BYTES: usize = 320;

/// A key of the index, and the timestamp of the commit that replaced the version.
pub(super) type VersionId = (Name, Timestamp);

#[derive(Default)]
pub(crate) struct Versions {
    chains: BTreeMap<Name, Chain>,
    /// The keyspace in `chains` of each inner keyspace that a swap has moved.
    moved: BTreeMap<KeyspaceId, KeyspaceId>,
    /// The versions of closed views. Other views may still need them.
    orphans: Vec<Vec<VersionId>>,
    pub(crate) len: usize,
    pub(crate) bytes: usize,
    pub(crate) collected: u64,
}

pub(crate) struct Chain {
    /// The last write that counts as a conflict.
    pub(super) written: Timestamp,
    /// Each with the timestamp of the commit that replaced it, rising.
    versions: VecDeque<(Timestamp, Version)>,
}

impl Chain {
    /// The version that a view at `span.start` sees, if it was replaced before `span.end`.
    pub(crate) fn version(&self, span: Range<Timestamp>) -> Option<&Version> {
        let place = self.versions.partition_point(|(until, _)| *until <= span.start);
        self.versions.get(place).filter(|(until, _)| *until < span.end).map(|(_, version)| version)
    }

    /// Views before this timestamp have their version.
    pub(super) fn covered_until(&self) -> Timestamp {
        self.versions.back().map_or(0, |(until, _)| *until)
    }
}

pub(crate) fn memory_of(key: &[u8], version: &Version) -> usize {
    OVERHEAD_BYTES + 2 * key.len() + version.value_bytes()
}

impl Versions {
    pub(crate) fn chain(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&Chain> {
        if self.len == 0 {
            return None;
        }
        self.chains.get(&Name::new(self.home(keyspace), key))
    }

    pub(crate) fn chains(
        &self,
        keyspace: KeyspaceId,
        range: &KeyRange,
    ) -> impl DoubleEndedIterator<Item = (&Name, &Chain)> {
        self.chains.range(Name::range(self.home(keyspace), range))
    }

    pub(super) fn is_written(&self, keyspace: KeyspaceId, key: &[u8], since: Timestamp) -> bool {
        self.chain(keyspace, key).is_some_and(|chain| chain.written > since)
    }

    pub(super) fn is_any_written(&self, range: &Range<Name>, since: Timestamp) -> bool {
        let (first, home) = (range.start.keyspace, self.home(range.start.keyspace));
        let moved =
            |name: &Name| Name::new(KeyspaceId(name.keyspace.0 - first.0 + home.0), &name.key);
        self.chains.range(moved(&range.start)..moved(&range.end)).any(|(_, it)| it.written > since)
    }

    /// Notes a write, and keeps the replaced version if a view needs it.
    pub(super) fn record(
        &mut self,
        views: &mut Views,
        (keyspace, key): (KeyspaceId, &[u8]),
        timestamp: Timestamp,
        replaced: Option<Version>,
        is_conflict: bool,
    ) {
        let name = Name::new(self.home(keyspace), key);
        let entry = self.chains.entry(name.clone());
        let since = match &entry {
            Entry::Occupied(chain) => chain.get().covered_until(),
            Entry::Vacant(_) => 0,
        };
        let kept = replaced.zip(views.needing(since..timestamp, None));
        if kept.is_none() && since == 0 {
            return;
        }
        let chain =
            entry.or_insert_with(|| Chain { written: 0, versions: VecDeque::with_capacity(1) });
        if is_conflict {
            chain.written = timestamp;
        }
        if let Some((version, owner)) = kept.filter(|_| since < timestamp) {
            self.len += 1;
            self.bytes += memory_of(key, &version);
            chain.versions.push_back((timestamp, version));
            views.give(owner, (name, timestamp));
        }
    }

    pub(super) fn swap(&mut self, a: KeyspaceId, b: KeyspaceId) {
        self.moved.extend([(a, self.home(b)), (b, self.home(a))]);
    }

    pub(super) fn orphan(&mut self, versions: Vec<VersionId>) {
        if !versions.is_empty() {
            self.orphans.push(versions);
        }
    }

    pub(super) fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    /// Gives up to `budget` orphans to a view that needs them, or else removes them.
    pub(super) fn collect(&mut self, views: &mut Views, budget: usize) {
        for _ in 0..budget {
            let Some((name, until)) = self.orphans.last_mut().and_then(Vec::pop) else { return };
            self.orphans.pop_if(|list| list.is_empty());
            let Entry::Occupied(mut chain) = self.chains.entry(name) else { continue };
            let versions = &mut chain.get_mut().versions;
            let place = versions.partition_point(|(replaced, _)| *replaced < until);
            let since = place.checked_sub(1).map_or(0, |before| versions[before].0);
            if let Some(owner) = views.needing(since..until, None) {
                views.give(owner, (chain.key().clone(), until));
            } else if let Some((_, version)) = versions.remove(place) {
                (self.len, self.collected) = (self.len - 1, self.collected + 1);
                self.bytes -= memory_of(&chain.key().key, &version);
                if chain.get().versions.is_empty() {
                    chain.remove();
                }
            }
        }
    }

    /// Removes all versions, for the caller to free.
    pub(super) fn take(&mut self) -> Self {
        let collected = self.collected + self.len as u64;
        std::mem::replace(self, Self { collected, ..Self::default() })
    }

    fn home(&self, keyspace: KeyspaceId) -> KeyspaceId {
        self.moved.get(&keyspace).copied().unwrap_or(keyspace)
    }
}
