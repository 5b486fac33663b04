//! [`Versions`]: the keys that were written since the oldest view, with their older versions.
//!
//! It is both the undo log of views and the index in which commits find conflicts. The first write
//! of a key after a view leaves a version for that view, so the key stays here while the view is open.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ferrokit_engine::{Direction, KeyRange, KeyspaceId};

use super::recent_writes::RecentWrites;
use super::views::Views;
use crate::image::Version;
use crate::name::Name;
use crate::timestamps::Timestamp;

/// About what the index takes for a version, beside its key and value.
const OVERHEAD_BYTES: usize = 320;
/// A smaller index is quick to walk, so its writes are not listed.
const LISTED_FROM_CHAINS: usize = 256;
/// A walk passes so many unchanged keys before it turns to the recent writes, and one more for
/// each [`WRITES_PER_PASSED`] of those.
const PASSED_MIN: usize = 16;
const WRITES_PER_PASSED: usize = 8;

/// A key of the index, and the timestamp of the commit that replaced the version.
pub(super) type VersionId = (Name, Timestamp);

#[derive(Default)]
pub(crate) struct Versions {
    chains: BTreeMap<Name, Chain>,
    recent: RecentWrites,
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

    /// The chains of a range that were written after `since`, and some of the others, in order.
    pub(crate) fn chains(
        &self,
        keyspace: KeyspaceId,
        range: &KeyRange,
        direction: Direction,
        since: Timestamp,
    ) -> impl Iterator<Item = (&Name, &Chain)> {
        self.walk(Name::range(self.home(keyspace), range), direction, since)
    }

    pub(super) fn is_written(&self, keyspace: KeyspaceId, key: &[u8], since: Timestamp) -> bool {
        self.chain(keyspace, key).is_some_and(|chain| chain.written > since)
    }

    pub(super) fn is_any_written(&self, range: &Range<Name>, since: Timestamp) -> bool {
        let first = range.start.keyspace;
        let home = self.home(range.start.keyspace);
        let moved =
            |name: &Name| Name::new(KeyspaceId(name.keyspace.0 - first.0 + home.0), &name.key);
        let names = moved(&range.start)..moved(&range.end);
        self.walk(names, Direction::Forward, since).any(|(_, chain)| chain.written > since)
    }

    /// Walks the range while that is cheaper than a search of the recent writes.
    fn walk(
        &self,
        names: Range<Name>,
        direction: Direction,
        since: Timestamp,
    ) -> impl Iterator<Item = (&Name, &Chain)> {
        let mut chains = self.chains.range::<Name, _>(&names.start..&names.end);
        let mut passed = 0;
        let mut listed: Option<Vec<&Name>> = None;
        let patience = self.recent.after(since).map(|it| PASSED_MIN + it.len() / WRITES_PER_PASSED);
        std::iter::from_fn(move || {
            if let Some(listed) = &mut listed {
                let mut rest = std::iter::from_fn(|| listed.pop());
                return rest.find_map(|name| self.chains.get_key_value(name));
            }
            let (name, chain) = match direction {
                Direction::Forward => chains.next()?,
                Direction::Backward => chains.next_back()?,
            };
            passed += usize::from(chain.written.max(chain.covered_until()) <= since);
            if Some(passed) == patience {
                listed = self.list_behind(name, &names, direction, since);
            }
            Some((name, chain))
        })
    }

    /// The recently written keys that a walk has yet to meet. The next one is last.
    fn list_behind(
        &self,
        reached: &Name,
        names: &Range<Name>,
        direction: Direction,
        since: Timestamp,
    ) -> Option<Vec<&Name>> {
        let order = |a: &Name, b: &Name| match direction {
            Direction::Forward => a.cmp(b),
            Direction::Backward => b.cmp(a),
        };
        let is_ahead = |name: &&Name| names.contains(name) && order(reached, name).is_lt();
        let mut listed: Vec<_> = self.recent.after(since)?.filter(is_ahead).collect();
        listed.sort_unstable_by(|a, b| order(b, a));
        listed.dedup();
        Some(listed)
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
        match self.chains.len() < LISTED_FROM_CHAINS {
            true => self.recent.omit(timestamp),
            false => self.recent.push(timestamp, name.clone()),
        }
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
                self.len -= 1;
                self.collected += 1;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::resolver::{ViewInfo, ViewKind};

    const KS: KeyspaceId = KeyspaceId::DEFAULT;

    /// The index after these writes, of which a history keeps every version.
    fn written(writes: impl Iterator<Item = (u32, Timestamp)>) -> Versions {
        let mut views = Views::default();
        let mut versions = Versions::default();
        let kind = ViewKind::History;
        views.insert(0, ViewInfo { kind, name: "", opened: Duration::ZERO, deadline: None });
        for (key, timestamp) in writes {
            let replaced = Some(Version::default());
            versions.record(&mut views, (KS, &key.to_be_bytes()), timestamp, replaced, true);
        }
        versions
    }

    #[test]
    fn a_walk_does_not_pay_for_keys_that_were_written_before_its_view() {
        let removed = (0..20_000).map(|key| (key, 1));
        let versions = written(removed.chain([(10_000, 2)]));
        for direction in [Direction::Forward, Direction::Backward] {
            let met = |since| versions.chains(KS, &KeyRange::ALL, direction, since).count();
            assert_eq!([met(2), met(1), met(0)], [PASSED_MIN, PASSED_MIN + 1, 20_000]);
        }
    }

    #[test]
    fn a_walk_meets_every_key_that_was_written_after_its_view() {
        // Every seventh commit has an earlier timestamp, as a prepared one may.
        let timestamp = |n: u32| Timestamp::from(if n % 7 == 6 { n - 4 } else { n + 1 });
        let key = |n: u32| n.wrapping_mul(0x9e37_79b9) % 5000;
        let versions = written((0..12_000).map(|n| (key(n), timestamp(n))));
        let range = KeyRange::half_open(&500_u32.to_be_bytes(), &4500_u32.to_be_bytes());
        for since in [0, 3000, 3900, 9000, 11_500].into_iter().chain(11_980..=12_000) {
            let changed =
                |(name, chain): (&Name, &Chain)| (chain.written > since).then(|| name.clone());
            let all = versions.chains.range(Name::range(KS, &range));
            let mut expected: Vec<_> = all.filter_map(changed).collect();
            assert_eq!(
                versions.is_any_written(&Name::range(KS, &range), since),
                !expected.is_empty()
            );
            for direction in [Direction::Forward, Direction::Backward] {
                let met = versions.chains(KS, &range, direction, since);
                assert_eq!(met.filter_map(changed).collect::<Vec<_>>(), expected, "{since}");
                expected.reverse();
            }
        }
    }
}
