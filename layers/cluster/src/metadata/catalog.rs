//! [`Catalog`]: one state of a replicated map.

use std::ops::{Range, RangeBounds};

use bytes::Bytes;
use prost::Message;
use rpds::RedBlackTreeMapSync;

use super::journal::Journal;
use crate::NodeId;
use crate::store::numbered;
use crate::wire::member::State;
use crate::wire::{Contacts, LogPoint, MapChange, Member, Settings, detach, encode};

const MEMBER_PREFIX: &[u8] = b"cluster/member/";
pub(super) const SETTINGS_KEY: &[u8] = b"cluster/settings";

/// One state of a replicated map. Keys that begin with `cluster/` belong to this crate.
///
/// A clone takes constant time, and shares all entries that neither side changes.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The entry of the last change.
    pub version: LogPoint,
    entries: RedBlackTreeMapSync<Bytes, Bytes>,
    journal: Journal,
}

#[cfg(any(test, feature = "planted-faults"))]
thread_local! {
    static VISITS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

impl Catalog {
    /// The message under a key.
    pub fn get<M: Message + Default>(&self, key: &[u8]) -> Option<M> {
        M::decode(self.value(key)?.clone()).ok()
    }

    /// The messages whose keys begin with `prefix`, in the order of the keys.
    pub fn list<M: Message + Default>(&self, prefix: &[u8]) -> Vec<M> {
        let from = self.range(Bytes::copy_from_slice(prefix)..);
        let within = from.take_while(|(key, _)| key.starts_with(prefix));
        within.filter_map(|(_, value)| M::decode(value.clone()).ok()).collect()
    }

    /// The messages whose keys lie in `keys`, in the order of the keys. Each is decoded when it is reached.
    pub fn within<M: Message + Default>(
        &self,
        keys: Range<Bytes>,
    ) -> impl DoubleEndedIterator<Item = M> {
        self.range(keys).filter_map(|(_, value)| M::decode(value.clone()).ok())
    }

    /// The keys that were added, changed or removed since `earlier`, in order. If this state has
    /// recently come from that one, the cost is that of the changes.
    pub fn changed_keys<'a>(&'a self, earlier: &'a Self) -> Vec<&'a Bytes> {
        if let Some(mut written) = self.journal.keys_since(&earlier.journal) {
            written.retain(|key| self.value(key) != earlier.value(key));
            return written;
        }
        let mut changed = Vec::new();
        let mut old = earlier.range(..).peekable();
        for (key, value) in self.range(..) {
            while let Some((removed, _)) = old.next_if(|(old_key, _)| *old_key < key) {
                changed.push(removed);
            }
            let old_value = old.next_if(|(old_key, _)| *old_key == key).map(|(_, value)| value);
            changed.extend((old_value != Some(value)).then_some(key));
        }
        changed.extend(old.map(|(removed, _)| removed));
        changed
    }

    /// All nodes that have ever joined.
    pub fn members(&self) -> Vec<Member> {
        self.list(MEMBER_PREFIX)
    }

    /// One node.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        self.get(&numbered(MEMBER_PREFIX, node))
    }

    /// How many replicas a group should have.
    pub fn replicas(&self) -> usize {
        self.get::<Settings>(SETTINGS_KEY).unwrap_or_default().replicas as usize
    }

    pub(crate) fn contacts(&self) -> Contacts {
        let mut contacts = Contacts::default();
        for member in self.members() {
            match member.state() {
                State::Removed => contacts.removed.push(member.id),
                _ => drop(contacts.addresses.insert(member.id, member.peer_address)),
            }
        }
        contacts
    }

    /// Changes this copy alone, and leaves its version as it is.
    pub fn change(&mut self, changes: impl IntoIterator<Item = MapChange>) {
        let mut keys = Vec::new();
        for MapChange { key, value } in changes {
            note_visit();
            let key = detach(&key);
            match value {
                Some(value) => self.entries.insert_mut(key.clone(), detach(&value)),
                None => _ = self.entries.remove_mut(&key),
            }
            keys.push(key);
        }
        self.journal.record(keys);
    }

    /// How many entries this thread has read or written in all catalogs. Simulations count work by it.
    #[cfg(any(test, feature = "planted-faults"))]
    pub fn visits() -> u64 {
        VISITS.get()
    }

    pub(super) fn size(&self) -> usize {
        self.entries.size()
    }

    pub(super) fn has_other_members_than(&self, earlier: &Self) -> bool {
        self.changed_keys(earlier).iter().any(|key| key.starts_with(MEMBER_PREFIX))
    }

    /// The changes that store the entries from `start` on.
    pub(super) fn puts_from(&self, start: Bytes) -> impl Iterator<Item = MapChange> {
        let put = |(key, value): (&Bytes, &Bytes)| MapChange {
            key: key.clone(),
            value: Some(value.clone()),
        };
        self.range(start..).map(put)
    }

    fn value(&self, key: &[u8]) -> Option<&Bytes> {
        note_visit();
        self.entries.get(key)
    }

    fn range(
        &self,
        keys: impl RangeBounds<Bytes>,
    ) -> impl DoubleEndedIterator<Item = (&Bytes, &Bytes)> {
        self.entries.range(keys).inspect(|_| note_visit())
    }
}

fn note_visit() {
    #[cfg(any(test, feature = "planted-faults"))]
    VISITS.set(VISITS.get() + 1);
}

impl MapChange {
    /// Stores a message.
    pub fn put(key: impl Into<Bytes>, value: &impl Message) -> Self {
        Self { key: key.into(), value: Some(encode(value)) }
    }

    /// Removes a key.
    pub fn remove(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: None }
    }
}

pub(crate) fn member_change(member: &Member) -> MapChange {
    MapChange::put(numbered(MEMBER_PREFIX, member.id), member)
}

pub(crate) fn founding_changes(first: &Member, replicas: u32) -> Vec<MapChange> {
    vec![member_change(first), MapChange::put(SETTINGS_KEY, &Settings { replicas })]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::journal::KEYS_MAX;

    fn catalog(entries: &[(&'static str, u64)]) -> Catalog {
        let mut catalog = Catalog::default();
        catalog.change(entries.iter().map(|(key, value)| MapChange::put(*key, value)));
        catalog
    }

    #[test]
    fn changed_keys_are_those_added_changed_or_removed() {
        let earlier = catalog(&[("a", 1), ("b", 1), ("d", 1), ("e", 1), ("g", 1)]);
        let later = catalog(&[("b", 1), ("c", 1), ("d", 2), ("e", 1)]);
        assert_eq!(later.changed_keys(&earlier), ["a", "c", "d", "g"]);
    }

    #[test]
    fn a_comparison_with_a_recent_state_reads_only_the_changes() {
        let mut earlier = Catalog::default();
        earlier.change((0..=KEYS_MAX).map(|key| MapChange::put(key.to_string(), &1u64)));
        let mut later = earlier.clone();
        later.change([MapChange::remove("7"), MapChange::put("5", &1u64)]);
        later.change([MapChange::put("3", &2u64), MapChange::remove("7")]);
        let before = Catalog::visits();
        assert_eq!(later.changed_keys(&earlier), ["3", "7"]);
        assert_eq!(Catalog::visits() - before, 6);
    }

    #[test]
    fn states_that_the_journal_does_not_connect_are_compared_whole() {
        let origin = catalog(&[("a", 1), ("b", 1)]);
        let mut left = origin.clone();
        let mut right = origin.clone();
        left.change([MapChange::remove("a")]);
        right.change([MapChange::remove("b")]);
        assert_eq!(left.changed_keys(&right), ["a", "b"]);
        assert_eq!(origin.changed_keys(&right), ["b"]);
        for _ in 0..3 {
            left.change(vec![MapChange::put("c", &1u64); KEYS_MAX]);
        }
        assert_eq!(left.changed_keys(&origin), ["a", "c"]);
    }
}
