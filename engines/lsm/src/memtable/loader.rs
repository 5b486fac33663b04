//! [`MemtableLoader`]: fills a memtable that has no readers yet, as recovery does from the log.
//!
//! Inserting each key into the skip list would take a search with many cache misses. Instead
//! all keys are sorted once, and the skip list is built in that order.

use std::sync::Arc;

use ferrokit_engine::CommitTicket;

use super::links::{LEVEL_0, LEVELS, VERSION_LINKS, height_of, key_links};
use super::versions::Versions;
use super::{HEAD, InChain, Memtable, NewVersion, Node};
use crate::memory::budget::Budget;
use crate::records::key::{HashedKey, StoredKey, compare_keys};
use crate::records::range_deletes::RangeDelete;

/// Nodes are prefetched this many places ahead.
const PREFETCHED: usize = 8;
/// Groups of this size are sorted by comparing whole keys.
const COMPARED_MAX: usize = 16;
/// Keys are sorted by up to this many digests before whole keys are compared.
const DIGESTS_MAX: usize = 16;
/// If a hash chain has more keys, the skip list is built early. Chains get long when the log was
/// written with larger memtables.
const CHAIN_STEPS_MAX: usize = 64;

/// A memtable under construction. Its keys are in their hash chains, and on level 0 of the skip
/// list from last to first.
pub(crate) struct MemtableLoader {
    memtable: Memtable,
    keys: usize,
    /// Whether the skip list is built. Later versions are inserted one by one.
    is_sorted: bool,
}

/// A node, and eight bytes of its key as a number.
type Digested<'a> = (u64, Node<'a>);

impl MemtableLoader {
    /// A loader for about this many bytes.
    pub(crate) fn new(bytes: usize, budget: &Arc<Budget>) -> Self {
        Self { memtable: Memtable::new(bytes, budget), keys: 0, is_sorted: false }
    }

    pub(crate) fn insert(&mut self, new: &NewVersion<'_>) {
        let memtable = &self.memtable;
        let found = (!self.is_sorted).then(|| memtable.in_chain(&new.key, CHAIN_STEPS_MAX));
        match found {
            Some(InChain::Present(versions)) => {
                versions.insert(memtable.add(new, VERSION_LINKS, || Some(versions.newest())));
            }
            Some(InChain::Absent) => {
                let key_node = memtable.add(new, key_links(new.sequence), || None);
                let head = memtable.arena.anchor(HEAD);
                key_node.set_next(LEVEL_0, head.next(LEVEL_0));
                head.set_next(LEVEL_0, Some(key_node));
                memtable.link_chain(key_node, new.key.hash);
                self.keys += 1;
            }
            Some(InChain::Unknown) | None => {
                self.build_skip_list();
                self.memtable.insert_all(std::slice::from_ref(new));
            }
        }
    }

    /// The newest version of a key.
    pub(crate) fn newest(&self, key: &HashedKey) -> Option<Node<'_>> {
        if self.is_sorted {
            return self.memtable.get(key, u64::MAX);
        }
        match self.memtable.in_chain(key, usize::MAX) {
            InChain::Present(versions) => Some(versions.newest()),
            InChain::Absent | InChain::Unknown => None,
        }
    }

    /// As [`Memtable::delete_range`].
    pub(crate) fn delete_range(
        &mut self,
        range: (StoredKey, StoredKey),
        range_delete: RangeDelete,
        ticket: CommitTicket,
    ) -> usize {
        self.memtable.delete_range(range, range_delete, ticket)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.memtable.filled_bytes()
    }

    /// The finished memtable. Building it takes 32 bytes of additional memory per key.
    pub(crate) fn finish(mut self) -> Memtable {
        self.build_skip_list();
        self.memtable
    }

    fn build_skip_list(&mut self) {
        if std::mem::replace(&mut self.is_sorted, true) {
            return;
        }
        let head = self.memtable.arena.anchor(HEAD);
        let mut nodes = Vec::with_capacity(self.keys);
        let all = std::iter::successors(head.next(LEVEL_0), |node| node.next(LEVEL_0));
        nodes.extend(all.map(|node| (0, node)));
        sort(&mut nodes, 0);
        let mut last = [head; LEVELS];
        for (at, (_, node)) in nodes.iter().enumerate() {
            if let Some((_, ahead)) = nodes.get(at + PREFETCHED) {
                ahead.prefetch();
            }
            self.memtable.expiries.note(Versions(*node).newest(), None);
            let levels = height_of(node.sequence());
            for (level, last) in last.iter_mut().enumerate().take(levels) {
                last.set_next(LEVEL_0 + level, Some(*node));
                *last = *node;
            }
        }
        for (level, last) in last.iter().enumerate() {
            last.set_next(LEVEL_0 + level, None);
        }
    }
}

/// Sorts nodes by the eight bytes that follow their common prefix, and sorts groups with equal
/// bytes again by the next ones.
fn sort<'a>(nodes: &mut [Digested<'a>], digests: usize) {
    let first = match nodes.first() {
        Some((_, first)) if nodes.len() > COMPARED_MAX && digests < DIGESTS_MAX => first.key(),
        _ => return nodes.sort_unstable_by(|(_, a), (_, b)| compare_keys(a.key(), b.key())),
    };
    let shared = nodes.iter().map(|(_, node)| shared_bytes(first, node.key())).min();
    for (digest, node) in nodes.iter_mut() {
        *digest = digest_of(node.key(), shared.unwrap_or(0));
    }
    nodes.sort_unstable_by_key(|(digest, _)| *digest);
    // Digests cannot separate keys that differ only in zeros at their end.
    let are_alike = nodes.first().map(|it| it.0) == nodes.last().map(|it| it.0);
    let digests = if are_alike { DIGESTS_MAX } else { digests + 1 };
    let alike = nodes.chunk_by_mut(|(a, _), (b, _)| a == b).filter(|alike| alike.len() > 1);
    alike.for_each(|alike| sort(alike, digests));
}

fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// The eight bytes after the first `shared` ones, as a number. Keys with this common prefix sort as
/// their numbers do.
fn digest_of(key: &[u8], shared: usize) -> u64 {
    let rest = key.get(shared..).unwrap_or_default();
    let mut bytes = [0; 8];
    bytes.iter_mut().zip(rest).for_each(|(byte, of_key)| *byte = *of_key);
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::Direction;

    use super::*;
    use crate::memtable::Source;
    use crate::records::Kind;
    use crate::records::key::StoredRange;

    #[test]
    fn the_loader_builds_the_same_memtable_as_inserts() {
        let budget = Arc::new(Budget::new(64 << 20));
        for (prefixes, count) in [
            ([""; 2], 0),
            ([""; 2], 1),
            ([""; 2], 500),
            (["all begin like this: "; 2], 500),
            (["users by their names: ", "users by their towns: "], 1500),
        ] {
            let count = if cfg!(miri) { count.min(60) } else { count };
            let one_by_one = Memtable::new(4096, &budget);
            let mut loading = MemtableLoader::new(4096, &budget);
            for sequence in 1..=count {
                // Some keys are prefixes of others, with and without zeros; some have many
                // versions.
                let number = sequence * 7919 % 97;
                let zeros = "\0".repeat(sequence as usize % 3);
                let prefix = prefixes[sequence as usize / 2 % 2];
                let key = format!("{prefix}{number:b}{zeros}");
                let key = HashedKey::from(StoredKey::from_slice(key.as_bytes()));
                let kind = if sequence % 5 == 0 { Kind::Delete } else { Kind::Put };
                one_by_one.insert(&key, sequence, kind, None, b"value");
                loading.insert(&NewVersion::of_value(key, sequence, kind, None, b"value"));
            }
            let loaded = loading.finish();
            let extra = HashedKey::from(StoredKey::from_slice(b"1011"));
            for table in [&one_by_one, &loaded] {
                table.insert(&extra, count + 1, Kind::Put, None, b"later");
            }
            for direction in [Direction::Forward, Direction::Backward] {
                let versions = |table: &Memtable| {
                    let all = StoredRange::all();
                    let mut versions = Vec::new();
                    let mut iter = table.iter(&all, direction);
                    while let Some(node) = iter.next() {
                        versions.push((node.key().to_vec(), node.sequence(), node.kind()));
                    }
                    versions
                };
                assert_eq!(versions(&loaded).len() as u64, count + 1);
                assert_eq!(versions(&loaded), versions(&one_by_one));
            }
            for (key, sequence) in [(&extra, count), (&extra, count + 1)] {
                let found = |table: &Memtable| table.get(key, sequence).map(|it| it.sequence());
                assert_eq!(found(&loaded), found(&one_by_one));
            }
        }
    }

    #[test]
    fn edits_do_not_search_long_chains() {
        let mut loader = MemtableLoader::new(4096, &Arc::new(Budget::new(1 << 20)));
        let key = |number: u64| {
            let mut key = HashedKey::from(StoredKey::from_slice(&number.to_be_bytes()));
            key.hash = 0;
            key
        };
        let count = CHAIN_STEPS_MAX as u64 + 1;
        let mut edit = ferrokit_engine::Edit::new();
        let append = Source::Splices(edit.write(1, b"b").splices());
        let put = |n, sequence| NewVersion::of_value(key(n), sequence, Kind::Put, None, b"a");
        (1..=count).for_each(|n| loader.insert(&put(n, n)));
        (1..=count)
            .for_each(|n| loader.insert(&NewVersion { source: append, ..put(n, count + n) }));
        assert!(loader.is_sorted);
        let table = loader.finish();
        for n in 1..=count {
            assert_eq!(table.get(&key(n), count).unwrap().value(), b"a");
            assert_eq!(table.get(&key(n), u64::MAX).unwrap().value(), b"ab");
        }
    }
}
