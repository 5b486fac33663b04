//! [`Memtable`]: the newest versions, in memory. A [skip list](skip_list) of the keys serves scans,
//! and hash chains serve point lookups. Each key has a list of its [versions]. Any number of threads
//! insert and read in parallel without locks, except on [edited values](EditedValues). Of two threads
//! that add the same new key, one may wait until the other has linked it.
//!
//! A version never changes once it was inserted. A reader sees the versions up to a published
//! sequence, and ignores newer ones that it meets; it meets them completely or not at all.

mod edited;
mod expiries;
mod iter;
mod links;
mod loader;
mod raw;
mod skip_list;
mod versions;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::{ArcSwap, Guard};
use ferrokit_engine::{CommitTicket, Direction, Splices, UnixMillis};
use ferrokit_primitives::lock;
use smallvec::SmallVec;

use self::edited::EDITED_BYTES_MIN;
pub(crate) use self::edited::EditedValues;
use self::expiries::MemtableExpiries;
pub(crate) use self::iter::MemIter;
use self::links::{CHAIN, LEVEL_0, LEVELS, NEWEST, VERSION_LINKS, key_links};
pub(crate) use self::loader::MemtableLoader;
pub(crate) use self::raw::Node;
use self::raw::{Arena, NodeParts};
use self::skip_list::{Gap, Search, SkipList, is_before};
use self::versions::Versions;
use crate::memory::budget::Budget;
use crate::records::Kind;
use crate::records::key::{HashedKey, PhysicalKeyspace, StoredKey, StoredRange, split_stored_key};
use crate::records::partitions::BINDINGS;
use crate::records::range_deletes::{MemtableRangeDeletes, RangeDelete};

/// What a new version is made from.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Value(&'a [u8]),
    /// The result of an edit. More edits are likely to follow.
    EditedValue(&'a [u8]),
    /// An edit of the key's newest version, which is a put in the same memtable.
    Splices(Splices<'a>),
}

/// A version that is about to be inserted. Its sequence is new for its key, and few other versions
/// share it.
pub(crate) struct NewVersion<'a> {
    pub(crate) key: HashedKey,
    pub(crate) sequence: u64,
    pub(crate) kind: Kind,
    pub(crate) expire_at: Option<UnixMillis>,
    pub(crate) source: Source<'a>,
}

impl<'a> NewVersion<'a> {
    /// A put or a delete.
    pub(crate) fn of_value(
        key: HashedKey,
        sequence: u64,
        kind: Kind,
        expire_at: Option<UnixMillis>,
        value: &'a [u8],
    ) -> Self {
        Self { key, sequence, kind, expire_at, source: Source::Value(value) }
    }
}

/// What a hash chain knows of a key.
enum InChain<'m> {
    Present(Versions<'m>),
    Absent,
    /// The chain is too long to tell.
    Unknown,
}

/// So many keys are inserted or prefetched together. The processor can wait for about as many cache
/// misses at once.
pub(crate) const GROUP_MAX: usize = 16;
/// The anchor node of the skip list, and the one whose links are the heads of the hash chains.
const HEAD: usize = 0;
const CHAINS: usize = 1;
/// The memtable has one hash chain for this many bytes: about one per small entry.
const BYTES_PER_CHAIN: usize = 128;
/// A lookup examines this many keys of a chain, then it searches the skip list. An attacker can
/// choose keys that share a chain.
const CHAIN_STEPS_MAX: usize = 24;

pub(crate) struct Memtable {
    arena: Arena,
    chains: usize,
    balances: Balances,
    pub(crate) expiries: MemtableExpiries,
    /// Created with the first range delete, so that a memtable without any pays nothing.
    range_deletes: OnceLock<ArcSwap<MemtableRangeDeletes>>,
}

impl Memtable {
    /// A memtable for about this many bytes.
    pub(crate) fn new(bytes: usize, budget: &Arc<Budget>) -> Self {
        let chains = (bytes / BYTES_PER_CHAIN).next_power_of_two().clamp(16, 1 << 24);
        let arena = Arena::new(bytes, [LEVEL_0 + LEVELS, chains], budget);
        Self {
            arena,
            chains,
            expiries: MemtableExpiries::new(budget),
            balances: Balances::default(),
            range_deletes: OnceLock::new(),
        }
    }

    #[cfg(test)]
    pub(crate) fn insert(
        &self,
        key: &HashedKey,
        sequence: u64,
        kind: Kind,
        expire_at: Option<UnixMillis>,
        value: &[u8],
    ) {
        self.insert_all(&[NewVersion::of_value(key.clone(), sequence, kind, expire_at, value)]);
    }

    /// Inserts versions. The cache misses of up to [`GROUP_MAX`] overlap.
    pub(crate) fn insert_all(&self, group: &[NewVersion<'_>]) {
        if let [new] = group {
            return match self.in_chain(&new.key, CHAIN_STEPS_MAX) {
                InChain::Present(versions) => self.insert_version(versions, new),
                _ => self.insert_key(&self.keys().gap_of(&new.key.key), new),
            };
        }
        self.prefetch(group.iter().map(|new| new.key.hash));
        let mut searches = SmallVec::<[(&NewVersion<'_>, Search<'_>); GROUP_MAX]>::new();
        for new in group {
            match self.in_chain(&new.key, CHAIN_STEPS_MAX) {
                InChain::Present(versions) => self.insert_version(versions, new),
                _ => searches.push((new, Search::new(self.keys()))),
            }
        }
        let mut goes_on = true;
        while std::mem::take(&mut goes_on) {
            searches.iter_mut().for_each(|(new, search)| goes_on |= search.step(&new.key.key));
        }
        searches.iter().for_each(|(new, search)| self.insert_key(&search.gap, new));
    }

    #[inline]
    fn insert_version(&self, versions: Versions<'_>, new: &NewVersion<'_>) {
        let node = self.add(new, VERSION_LINKS, || versions.around(new.sequence).visible);
        self.expiries.note(node, versions.insert(node));
    }

    /// Inserts a version whose key was not found in its chain.
    fn insert_key(&self, gap: &Gap<'_>, new: &NewVersion<'_>) {
        let node = self.add(new, key_links(new.sequence), || self.get(&new.key, new.sequence));
        let Some(key_node) = gap.insert(node) else {
            self.link_chain(node, new.key.hash);
            return self.expiries.note(node, None);
        };
        // Another thread may be about to link the key node into its chain. If its write is a later
        // one, this one becomes visible without it.
        while matches!(self.in_chain(&new.key, CHAIN_STEPS_MAX), InChain::Absent) {
            std::thread::yield_now();
        }
        self.expiries.note(node, Versions(key_node).insert(node));
    }

    /// Adds a version that is not linked yet. `base` finds the version that splices apply to.
    #[inline]
    fn add<'m>(
        &'m self,
        new: &NewVersion<'_>,
        links: usize,
        base: impl FnOnce() -> Option<Node<'m>>,
    ) -> Node<'m> {
        let NewVersion { sequence, kind, expire_at, source, .. } = *new;
        let key = &new.key.key[..];
        if let Some((keyspace, _)) = split_stored_key(key)
            && !matches!(source, Source::Splices(_))
        {
            self.balances.add(keyspace, if kind == Kind::Put { 1 } else { -1 });
        }
        let add = |value: &[u8], is_edited| {
            self.arena.add(&NodeParts { links, key, sequence, kind, expire_at, value, is_edited })
        };
        let value = match source {
            Source::Value(value) => return add(value, false),
            Source::EditedValue(value) => value.to_vec(),
            Source::Splices(splices) => {
                let Some(base) = base() else { unreachable!("an edit's base is in its memtable") };
                let mut value = match base.edited() {
                    Some(edited) if EditedValues::is_cheap_to_undo(base.value(), splices) => {
                        let handle = edited.edit(base.value(), sequence, splices);
                        return add(handle.as_flattened(), true);
                    }
                    Some(edited) => edited.lend(base.value(), base.sequence(), <[u8]>::to_vec),
                    None => base.value().to_vec(),
                };
                splices.apply(&mut value);
                // Only the length is charged, and the value may have been far longer in between.
                value.shrink_to_fit();
                value
            }
        };
        match value.len() < EDITED_BYTES_MIN {
            true => add(&value, false),
            false => add(self.arena.edited.add(value).as_flattened(), true),
        }
    }

    /// Adds a range delete, and returns how many there are. Only one thread at a time may call
    /// this.
    pub(crate) fn delete_range(
        &self,
        (from, to): (StoredKey, StoredKey),
        range_delete: RangeDelete,
        ticket: CommitTicket,
    ) -> usize {
        let lists = self.range_deletes.get_or_init(ArcSwap::default);
        let now = lists.load();
        let mut deletes = now.deletes.clone();
        deletes.add(from, to, range_delete);
        let count = deletes.len();
        lists.store(Arc::new(MemtableRangeDeletes { deletes, ticket: now.ticket.join(ticket) }));
        count
    }

    /// The range deletes, if there are any. They also hide versions in older memtables and in
    /// tables.
    #[inline]
    pub(crate) fn range_deletes(&self) -> Option<Guard<Arc<MemtableRangeDeletes>>> {
        self.range_deletes.get().map(ArcSwap::load)
    }

    #[inline]
    fn keys(&self) -> SkipList<'_> {
        SkipList(self.arena.anchor(HEAD))
    }

    fn link_chain(&self, key_node: Node<'_>, hash: u64) {
        let heads = self.arena.anchor(CHAINS);
        let chain = self.chain_of(hash);
        loop {
            let next = heads.next(chain);
            key_node.set_next(CHAIN, next);
            if heads.insert_next(chain, next, key_node) {
                return;
            }
        }
    }

    #[inline]
    fn chain_of(&self, hash: u64) -> usize {
        (hash >> 32) as usize & (self.chains - 1)
    }

    /// Prefetches the chains of some hashes, then their first keys, then the newest versions of these.
    #[inline]
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = u64> + Clone) {
        let heads = self.arena.anchor(CHAINS);
        let chains = hashes.map(|hash| self.chain_of(hash));
        chains.clone().for_each(|chain| heads.prefetch_link(chain));
        chains.clone().for_each(|chain| heads.prefetch_next(chain));
        for key_node in chains.filter_map(|chain| heads.next(chain)) {
            key_node.prefetch_next(NEWEST);
            key_node.prefetch_next(CHAIN);
        }
    }

    /// The newest version of `key` up to `sequence`.
    #[inline]
    pub(crate) fn get(&self, key: &HashedKey, sequence: u64) -> Option<Node<'_>> {
        self.versions_of(key)?.around(sequence).visible
    }

    #[inline]
    fn versions_of(&self, key: &HashedKey) -> Option<Versions<'_>> {
        match self.in_chain(key, CHAIN_STEPS_MAX) {
            InChain::Present(versions) => Some(versions),
            InChain::Absent => None,
            InChain::Unknown => self.in_skip_list(&key.key),
        }
    }

    #[inline]
    fn in_chain(&self, key: &HashedKey, steps_max: usize) -> InChain<'_> {
        let mut next = self.arena.anchor(CHAINS).next(self.chain_of(key.hash));
        for _ in 0..steps_max {
            let Some(key_node) = next else { return InChain::Absent };
            if key_node.key() == key.key.as_slice() {
                return InChain::Present(Versions(key_node));
            }
            next = key_node.next(CHAIN);
        }
        InChain::Unknown
    }

    #[cold]
    fn in_skip_list(&self, key: &[u8]) -> Option<Versions<'_>> {
        let key_node = self.keys().seek(|node| is_before(node, key));
        key_node.filter(|node| node.key() == key).map(Versions)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.written_bytes() + self.arena.edited.value_bytes() + self.expiries.bytes()
    }

    /// The bytes that fill the memtable. The longest edited value does not count: otherwise each
    /// edit of a value that is longer than a memtable would cause a flush.
    pub(crate) fn filled_bytes(&self) -> usize {
        self.bytes().saturating_sub(self.arena.edited.longest_bytes())
    }

    /// The bytes without the edited values and the index of expiries.
    pub(crate) fn written_bytes(&self) -> usize {
        self.arena.used_bytes() + self.arena.edited.undo_bytes()
    }

    /// The ordinary keyspaces that have versions here.
    pub(crate) fn ordinary_keyspaces(&self) -> Vec<PhysicalKeyspace> {
        let names = self.balances.first.iter().map(|(name, _)| name.load(Ordering::Relaxed));
        let first = names.filter_map(|name| Some(PhysicalKeyspace(name.checked_sub(1)? as u32)));
        let others = lock(&self.balances.others);
        let others = others.range(..BINDINGS).map(|(keyspace, _)| *keyspace);
        first.filter(|keyspace| *keyspace < BINDINGS).chain(others).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.arena.anchor(HEAD).next(LEVEL_0).is_none()
    }

    /// Puts minus deletes in a keyspace, for the estimate of its length.
    pub(crate) fn estimated_entries(&self, keyspace: PhysicalKeyspace) -> i64 {
        self.balances.of(keyspace)
    }

    /// Iterates over the versions in `range`.
    pub(crate) fn iter<'m>(&'m self, range: &'m StoredRange, direction: Direction) -> MemIter<'m> {
        MemIter::new(self.keys(), range, direction)
    }
}

/// Puts minus deletes by keyspace. The first few keyspaces have a counter that is found without a
/// lock.
#[derive(Default)]
struct Balances {
    first: [(AtomicU64, AtomicI64); 8],
    others: Mutex<BTreeMap<PhysicalKeyspace, i64>>,
}

/// Whether a keyspace that has no counter gets a free one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfAbsent {
    Assign,
    Skip,
}

impl Balances {
    /// The counter of a keyspace.
    fn counter(&self, keyspace: PhysicalKeyspace, absent: IfAbsent) -> Option<&AtomicI64> {
        // 0 marks a free counter.
        let name = u64::from(keyspace.0) + 1;
        let found = self.first.iter().find(|(owner, _)| {
            let now = owner.load(Ordering::Relaxed);
            let is_taken =
                || match owner.compare_exchange(0, name, Ordering::Relaxed, Ordering::Relaxed) {
                    Ok(_) => true,
                    Err(other) => other == name,
                };
            now == name || (now == 0 && absent == IfAbsent::Assign && is_taken())
        });
        found.map(|(_, balance)| balance)
    }

    fn add(&self, keyspace: PhysicalKeyspace, change: i64) {
        match self.counter(keyspace, IfAbsent::Assign) {
            Some(balance) => {
                balance.fetch_add(change, Ordering::Relaxed);
            }
            None => {
                let mut others = lock(&self.others);
                *others.entry(keyspace).or_default() += change;
            }
        }
    }

    fn of(&self, keyspace: PhysicalKeyspace) -> i64 {
        match self.counter(keyspace, IfAbsent::Skip) {
            Some(balance) => balance.load(Ordering::Relaxed),
            None => {
                let others = lock(&self.others);
                others.get(&keyspace).copied().unwrap_or(0)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use super::*;
    use crate::records::key::StoredKey;

    fn memtable() -> Memtable {
        Memtable::new(4096, &Arc::new(Budget::new(1 << 20)))
    }

    fn key(text: &str) -> HashedKey {
        StoredKey::from_slice(text.as_bytes()).into()
    }

    fn contents(table: &Memtable, range: &StoredRange, direction: Direction) -> Vec<(String, u64)> {
        let mut iter = table.iter(range, direction);
        std::iter::from_fn(|| iter.next())
            .map(|node| (String::from_utf8(node.key().to_vec()).unwrap(), node.sequence()))
            .collect()
    }

    #[test]
    fn a_read_sees_the_newest_version_up_to_its_sequence() {
        let table = memtable();
        table.insert(&key("k"), 3, Kind::Put, Some(UnixMillis(9)), b"old");
        table.insert(&key("k"), 7, Kind::Delete, None, b"");
        table.insert(&key("k\0"), 5, Kind::Put, None, b"other");
        let get = |sequence| table.get(&key("k"), sequence).map(|it| (it.kind(), it.sequence()));
        assert_eq!(get(2), None);
        assert_eq!(get(6), Some((Kind::Put, 3)));
        assert_eq!(get(7), Some((Kind::Delete, 7)));
        assert!(table.get(&key("j"), 9).is_none());
        let old = table.get(&key("k"), 3).unwrap();
        assert_eq!((old.value(), old.expire_at()), (&b"old"[..], Some(UnixMillis(9))));
    }

    #[test]
    fn iteration_respects_the_bounds_in_both_directions() {
        let table = memtable();
        assert!(table.is_empty());
        for (sequence, name) in (1..).zip(["d", "b", "a", "c", "b"]) {
            table.insert(&key(name), sequence, Kind::Put, None, b"");
        }
        let bound = |name: &str| StoredKey::from_slice(name.as_bytes());
        let all = [("a", 3), ("b", 5), ("b", 2), ("c", 4), ("d", 1)];
        for (start, end, from, to) in [
            (Bound::Unbounded, Bound::Unbounded, 0, 5),
            (Bound::Included(bound("b")), Bound::Included(bound("c")), 1, 4),
            (Bound::Excluded(bound("b")), Bound::Excluded(bound("d")), 3, 4),
            (Bound::Included(bound("aa")), Bound::Excluded(bound("b")), 1, 1),
        ] {
            let range = StoredRange { start, end };
            let mut wanted: Vec<_> =
                all[from..to].iter().map(|(key, at)| ((*key).to_owned(), *at)).collect();
            assert_eq!(contents(&table, &range, Direction::Forward), wanted, "{range:?}");
            wanted.reverse();
            assert_eq!(contents(&table, &range, Direction::Backward), wanted, "{range:?}");
        }
    }

    #[test]
    fn concurrent_inserts_are_complete_and_sorted() {
        const THREADS: u64 = 4;
        let each = if cfg!(miri) { 60 } else { 5000 };
        // Small chunks, so that threads often need a new one.
        let table = memtable();
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let table = &table;
                scope.spawn(move || {
                    for n in 0..each {
                        let sequence = 1 + n * THREADS + thread;
                        // Few keys, so that threads meet in chains and in the skip list.
                        let key = key(&format!("{}", sequence % 97));
                        let value = vec![sequence as u8; if n % 50 == 0 { 20_000 } else { 9 }];
                        table.insert(&key, sequence, Kind::Put, None, &value);
                        let found = table.get(&key, sequence).unwrap();
                        assert_eq!((found.sequence(), found.value()), (sequence, &value[..]));
                    }
                });
            }
        });
        let all = contents(&table, &StoredRange::all(), Direction::Forward);
        assert_eq!(all.len() as u64, each * THREADS);
        let order = |it: &(String, u64)| (it.0.clone(), std::cmp::Reverse(it.1));
        assert!(all.is_sorted_by_key(order));
        for sequence in [1, each, each * THREADS] {
            for name in 0..97 {
                let newest = (1..=sequence).rev().find(|at| at % 97 == name);
                let found = table.get(&key(&format!("{name}")), sequence);
                assert_eq!(found.map(|it| it.sequence()), newest);
            }
        }
        assert!(table.bytes() as u64 > each * THREADS * 30);
    }

    #[test]
    fn searches_are_correct_during_inserts_at_the_same_place() {
        let last = if cfg!(miri) { 200 } else { 100_000 };
        let table = Memtable::new(1 << 20, &Arc::new(Budget::new(64 << 20)));
        table.insert(&key("b"), 1, Kind::Put, None, b"");
        let from_b = StoredRange { start: Bound::Included(key("b").key), end: Bound::Unbounded };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for sequence in 2..=last {
                    // Directly before the newest version of b, and before all versions of b.
                    table.insert(&key("b"), sequence, Kind::Put, None, b"");
                    table.insert(&key(&format!("a{sequence:09}")), sequence, Kind::Put, None, b"");
                }
            });
            while table.get(&key("b"), last).is_none_or(|it| it.sequence() < last) {
                let newest = table.get(&key("b"), last).unwrap().sequence();
                let found = table.in_skip_list(b"b").unwrap().around(newest).visible.unwrap();
                assert_eq!((found.key(), found.sequence()), (&b"b"[..], newest));
                let first = table.iter(&from_b, Direction::Forward).next().unwrap();
                assert_eq!(first.key(), b"b");
            }
        });
    }

    proptest::proptest! {
        #[test]
        fn groups_in_any_order_give_the_sorted_versions(
            names in proptest::collection::vec(0..60_u8, 1..if cfg!(miri) { 20 } else { 300 }),
            group_len in 1..=GROUP_MAX,
            is_reversed: bool,
            shares_chain: bool,
        ) {
            let key_of = |name: u8| {
                let mut key = key(&format!("{name:02}"));
                key.hash *= u64::from(!shares_chain);
                key
            };
            let new = |(sequence, name): (u64, &u8)| {
                NewVersion::of_value(key_of(*name), sequence, Kind::Put, None, b"")
            };
            let versions: Vec<_> = (1..).zip(&names).map(new).collect();
            let mut groups: Vec<_> = versions.chunks(group_len).collect();
            if is_reversed {
                groups.reverse();
            }
            let table = memtable();
            groups.into_iter().for_each(|group| table.insert_all(group));

            let mut wanted: Vec<_> =
                (1..).zip(&names).map(|(sequence, name)| (format!("{name:02}"), sequence)).collect();
            wanted.sort_by_key(|(name, sequence)| (name.clone(), std::cmp::Reverse(*sequence)));
            assert_eq!(contents(&table, &StoredRange::all(), Direction::Forward), wanted);
            wanted.reverse();
            assert_eq!(contents(&table, &StoredRange::all(), Direction::Backward), wanted);
            for new in &versions {
                assert_eq!(table.get(&new.key, new.sequence).unwrap().sequence(), new.sequence);
            }
        }
    }

    #[test]
    fn a_write_does_not_end_before_its_key_can_be_looked_up() {
        let table = memtable();
        let key = key("k");
        // A later write has stopped between the skip list and the chain.
        let later = NewVersion::of_value(key.clone(), 2, Kind::Put, None, b"");
        let key_node = table.add(&later, key_links(2), || None);
        assert!(table.keys().gap_of(b"k").insert(key_node).is_none());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                table.insert(&key, 1, Kind::Put, None, b"");
                assert_eq!(table.get(&key, 1).map(|it| it.sequence()), Some(1));
            });
            let bytes = table.bytes();
            (0..10_000)
                .take_while(|_| table.bytes() == bytes)
                .for_each(|_| std::thread::yield_now());
            (0..100).for_each(|_| std::thread::yield_now());
            table.link_chain(key_node, key.hash);
        });
    }

    #[test]
    fn balances_work_for_many_keyspaces() {
        let balances = Balances::default();
        for keyspace in (0..20).chain(0..10).map(PhysicalKeyspace) {
            balances.add(keyspace, 1);
        }
        balances.add(PhysicalKeyspace(0), -1);
        let of = |keyspace| balances.of(PhysicalKeyspace(keyspace));
        assert_eq!([of(0), of(9), of(15), of(99)], [1, 2, 1, 0]);
    }

    #[test]
    fn growing_and_cutting_in_one_edit_keeps_no_long_undos() {
        let table = Memtable::new(4096, &Arc::new(Budget::new(1 << 20)));
        let key = HashedKey::from(StoredKey::from_slice(b"k"));
        let edit_to = |sequence, source| {
            let put = NewVersion::of_value(key.clone(), sequence, Kind::Put, None, &[]);
            table.insert_all(&[NewVersion { source, ..put }]);
        };
        edit_to(1, Source::EditedValue(&[7; 700]));
        let mut edit = ferrokit_engine::Edit::new();
        for _ in 0..10 {
            edit.resize(2000).resize(600);
        }
        edit_to(2, Source::Splices(edit.splices()));
        assert!(table.bytes() < 2000, "{} bytes", table.bytes());
        for (sequence, len) in [(1, 700), (2, 600)] {
            let node = table.get(&key, sequence).unwrap();
            node.edited().unwrap().lend(node.value(), sequence, |it| assert_eq!(it, vec![7; len]));
        }
    }
}
