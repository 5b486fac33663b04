//! [`Catalog`]: one state of a replicated map.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use crate::NodeId;
use crate::store::numbered;
use crate::wire::member::State;
use crate::wire::{Contacts, LogPoint, MapChange, Member, Settings, encode};

const MEMBER_PREFIX: &[u8] = b"cluster/member/";
const SETTINGS_KEY: &[u8] = b"cluster/settings";

/// One state of a replicated map. Keys that begin with `cluster/` belong to this crate.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The entry of the last change.
    pub version: LogPoint,
    pub(super) entries: BTreeMap<Bytes, Bytes>,
}

impl Catalog {
    /// The message under a key.
    pub fn get<M: Message + Default>(&self, key: &[u8]) -> Option<M> {
        M::decode(self.entries.get(key)?.clone()).ok()
    }

    /// The messages whose keys begin with `prefix`, in the order of the keys.
    pub fn list<M: Message + Default>(&self, prefix: &[u8]) -> Vec<M> {
        let from = self.entries.range(Bytes::copy_from_slice(prefix)..);
        let within = from.take_while(|(key, _)| key.starts_with(prefix));
        within.filter_map(|(_, value)| M::decode(value.clone()).ok()).collect()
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

    pub(super) fn contacts(&self) -> Contacts {
        let mut contacts = Contacts::default();
        for member in self.members() {
            match member.state() {
                State::Removed => contacts.removed.push(member.id),
                _ => drop(contacts.addresses.insert(member.id, member.peer_address)),
            }
        }
        contacts
    }

    pub(super) fn change(&mut self, changes: impl IntoIterator<Item = MapChange>) {
        for MapChange { key, value } in changes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
    }

    /// The changes that make this map of an empty one.
    pub(super) fn whole(&self) -> Vec<MapChange> {
        let put = |(key, value): (&Bytes, &Bytes)| MapChange {
            key: key.clone(),
            value: Some(value.clone()),
        };
        self.entries.iter().map(put).collect()
    }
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
