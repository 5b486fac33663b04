//! [`Ledger`]: what the clients were promised.

use std::collections::{BTreeMap, BTreeSet};

use super::store::{self, Key, Store, keys_of, slot_of};
use crate::{Slot, SlotSet};

/// What a client knows of its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Assurance {
    None,
    Answered,
    /// WAIT has answered at least 1.
    Replicated,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) key: Key,
    pub(super) is_deletion: bool,
    number: u32,
    assurance: Assurance,
}

pub(super) struct Ledger {
    /// Writes with at least this assurance must not be lost.
    pub(super) binding: Assurance,
    pub(super) are_clients_resting: bool,
    /// The servers that were told to take over by force, and have not done so yet.
    pub(super) forced: BTreeSet<String>,
    /// The first promise that a client has found broken.
    pub(super) breach: Option<String>,
    /// How many writes WAIT has acknowledged.
    pub(super) replicated: usize,
    /// The last write of each key.
    creations: BTreeMap<Key, Write>,
    deletions: BTreeMap<Key, Write>,
    last_number: u32,
}

impl Ledger {
    pub(super) fn new() -> Self {
        Self {
            binding: Assurance::Answered,
            are_clients_resting: true,
            forced: BTreeSet::new(),
            breach: None,
            replicated: 0,
            creations: BTreeMap::new(),
            deletions: BTreeMap::new(),
            last_number: 0,
        }
    }

    /// Notes the deletion of a key, or else the creation of a new one.
    pub(super) fn begin(&mut self, slot: Slot, deleted: Option<Key>) -> Write {
        self.last_number += 1;
        let number = self.last_number;
        let key = deleted.unwrap_or(store::key(slot, number));
        let write =
            Write { key, is_deletion: deleted.is_some(), number, assurance: Assurance::None };
        self.creations.remove(&key);
        self.like(write).insert(key, write);
        write
    }

    pub(super) fn assure(&mut self, write: Write, assurance: Assurance) {
        self.replicated += usize::from(assurance == Assurance::Replicated);
        if let Some(last) =
            self.like(write).get_mut(&write.key).filter(|it| it.number == write.number)
        {
            last.assurance = assurance;
        }
    }

    /// The writes so far to these slots may be lost.
    pub(super) fn excuse(&mut self, slots: &SlotSet) {
        self.creations.retain(|key, _| !slots.contains(slot_of(*key)));
        self.deletions.retain(|key, _| !slots.contains(slot_of(*key)));
    }

    /// Compares the keys of a slot's primary with the promises.
    pub(super) fn audit(&self, slot: Slot, keys: &BTreeSet<Key>) -> Result<(), String> {
        let is_binding = |write: &&Write| write.assurance >= self.binding;
        let created = self.creations.range(keys_of(slot)).map(|(_, write)| write);
        if let Some(write) = created.filter(is_binding).find(|it| !keys.contains(&it.key)) {
            return Err(format!("a key of slot {slot} is lost: {write:?}"));
        }
        let mut deleted = keys.range(keys_of(slot)).filter_map(|key| self.deletions.get(key));
        match deleted.find(is_binding) {
            Some(write) => Err(format!("a deletion in slot {slot} is lost: {write:?}")),
            None => Ok(()),
        }
    }

    /// A server gives up its data only for a copy that has all their binding writes. The slots that
    /// have moved away are exempt.
    pub(super) fn check_successor(&mut self, server: &str, old: &Store, new: &Store) {
        let slots = &old.owned() & &new.owned();
        let dropped = old.keys.difference(&new.keys).filter(|key| slots.contains(slot_of(**key)));
        let mut writes = dropped.filter_map(|key| self.creations.get(key));
        if let Some(write) = writes.find(|write| write.assurance >= self.binding) {
            self.breach
                .get_or_insert(format!("{server} takes a worse copy, and {write:?} is lost"));
        }
    }

    fn like(&mut self, write: Write) -> &mut BTreeMap<Key, Write> {
        if write.is_deletion { &mut self.deletions } else { &mut self.creations }
    }
}
