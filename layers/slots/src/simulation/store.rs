//! [`Store`]: a set of keys, and the log of all its changes.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::wire::Position;
use crate::{Slot, SlotSet};

/// A slot, and the number of the write that has made the key. So no key is made twice.
pub(super) type Key = u64;

pub(super) fn key(slot: Slot, number: u32) -> Key {
    Key::from(slot) << 32 | Key::from(number)
}

pub(super) fn slot_of(key: Key) -> Slot {
    (key >> 32) as Slot
}

pub(super) fn keys_of(slot: Slot) -> RangeInclusive<Key> {
    key(slot, 0)..=key(slot, u32::MAX)
}

/// An entry of the log, or a chunk of a move.
#[derive(Clone, prost::Message)]
pub(super) struct Change {
    /// Random. Two logs with the same stamp are the same up to it.
    #[prost(uint64, tag = "1")]
    pub(super) stamp: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) added: Vec<Key>,
    #[prost(uint64, repeated, tag = "3")]
    pub(super) removed: Vec<Key>,
    #[prost(message, optional, tag = "4")]
    pub(super) holdings: Option<crate::wire::Holdings>,
    /// The shard and the term that begin here.
    #[prost(message, optional, tag = "10")]
    pub(super) term: Option<Position>,
}

#[derive(Default, Clone)]
pub(super) struct Store {
    pub(super) keys: BTreeSet<Key>,
    pub(super) holdings: Option<crate::wire::Holdings>,
    pub(super) log: Vec<Change>,
    /// It has all data of a primary, as they were at some time.
    pub(super) is_copy: bool,
    synced: usize,
}

impl Store {
    pub(super) fn apply(&mut self, change: Change) {
        self.keys.extend(&change.added);
        change.removed.iter().for_each(|key| _ = self.keys.remove(key));
        if change.holdings.is_some() {
            self.holdings.clone_from(&change.holdings);
        }
        self.log.push(change);
    }

    pub(super) fn position(&self) -> Option<Position> {
        let term = self.log.iter().rev().find_map(|change| change.term)?;
        Some(Position { offset: self.log.len() as u64, ..term })
    }

    pub(super) fn sync(&mut self) {
        self.synced = self.log.len();
    }

    /// The stamp of the change that ends at an offset.
    pub(super) fn stamp_at(&self, offset: usize) -> Option<u64> {
        Some(self.log.get(offset.checked_sub(1)?)?.stamp)
    }

    pub(super) fn keys_in(&self, slots: &SlotSet) -> Vec<Key> {
        self.keys.iter().copied().filter(|key| slots.contains(slot_of(*key))).collect()
    }

    pub(super) fn held(&self) -> SlotSet {
        self.holdings.as_ref().map(|it| SlotSet::from_bounds(&it.held_bounds)).unwrap_or_default()
    }

    pub(super) fn owned(&self) -> SlotSet {
        self.holdings.as_ref().map(|it| SlotSet::from_bounds(&it.owned_bounds)).unwrap_or_default()
    }

    pub(super) fn after_power_cut(self) -> Self {
        let mut store = Self { is_copy: self.is_copy, synced: self.synced, ..Self::default() };
        self.log.into_iter().take(self.synced).for_each(|change| store.apply(change));
        store
    }
}
