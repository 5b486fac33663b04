//! The steps that decisions are made of. Each leaves a map in which every server has a shard, and
//! every shard a primary.

use crate::wire::{Move, Shard, SlotMap, Succession};
use crate::{NodeId, SlotSet};

/// So many removed servers can be forgotten again without an error.
const FORGOTTEN_MAX: usize = 64;

impl Shard {
    /// Whether its primary gets no further lease.
    pub(crate) fn is_being_deposed(&self) -> bool {
        self.is_primary_stale || self.succession.is_some_and(|it| it.is_forced)
    }

    /// Lets a replica give up its data.
    pub(super) fn release(&mut self, node: NodeId) {
        self.unchecked.retain(|it| *it != node);
        self.diverged.retain(|it| *it != node);
    }

    pub(super) fn add_slots(&mut self, slots: &SlotSet) {
        self.slot_bounds = (&self.slots() | slots).bounds();
    }

    pub(super) fn remove_slots(&mut self, slots: &SlotSet) {
        self.slot_bounds = (&self.slots() - slots).bounds();
    }
}

impl SlotMap {
    pub(super) fn shard_of_mut(&mut self, node: NodeId) -> Option<&mut Shard> {
        self.shards.get_mut(&self.servers.get(&node)?.shard)
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Makes a server that has no slots the primary of a new shard.
    pub(super) fn give_own_shard(&mut self, node: NodeId) -> u64 {
        let id = self.next_number();
        let shard =
            Shard { id, primary: node, term: id, candidates_version: id, ..Shard::default() };
        self.shards.insert(id, shard);
        self.attach(node, id);
        id
    }

    /// Puts a server that has no slots into a shard.
    pub(super) fn attach(&mut self, node: NodeId, shard: u64) {
        let Some(server) = self.servers.get_mut(&node).filter(|it| it.shard != shard) else {
            return;
        };
        let left = std::mem::replace(&mut server.shard, shard);
        self.leave(node, left);
    }

    /// If the server was the primary, its shard ends.
    fn leave(&mut self, node: NodeId, shard: u64) {
        let version = self.next_number();
        let Some(shard) = self.shards.get_mut(&shard) else { return };
        shard.candidates.retain(|candidate| *candidate != node);
        shard.candidates_version = version;
        shard.former_candidates.retain(|candidate| *candidate != node);
        shard.release(node);
        shard.succession = shard.succession.filter(|it| it.successor != node);
        if shard.primary != node {
            return;
        }
        let id = shard.id;
        self.shards.remove(&id);
        self.moves.retain(|it| it.from != id && it.to != id);
        let members = self.servers.values().filter(|server| server.shard == id);
        for replica in members.map(|server| server.node).collect::<Vec<_>>() {
            self.give_own_shard(replica);
        }
    }

    /// Removes a server that has no slots, or whose lease is over.
    pub(super) fn remove(&mut self, node: NodeId) {
        let Some(server) = self.servers.remove(&node) else { return };
        self.leave(node, server.shard);
        self.releases.retain(|release| release.node != node);
        if self.forgotten.len() == FORGOTTEN_MAX {
            self.forgotten.pop_first();
        }
        self.forgotten.insert(node, server.name);
    }

    /// Begins a term that `node` leads. The last primary has stopped, or its lease is over.
    pub(super) fn promote(&mut self, node: NodeId) {
        let term = self.next_number();
        let Some(id) = self.servers.get(&node).map(|server| server.shard) else { return };
        let Some(shard) = self.shards.get_mut(&id) else { return };
        tracing::info!(shard = id, old = shard.primary, new = node, "a shard begins a term");
        shard.primary = node;
        shard.term = term;
        shard.candidates.retain(|candidate| *candidate != node);
        shard.is_primary_stale = false;
        shard.restarted_with = None;
        shard.release(node);
        self.void_work_of(id);
    }

    /// Keeps the requests of a shard's last primary, or of its last run, from having an effect.
    pub(super) fn void_work_of(&mut self, id: u64) {
        let version = self.next_number();
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.candidates_version = version;
            shard.succession = None;
        }
        let moves = self.moves.iter_mut().filter(|it| it.from == id || it.to == id);
        moves.for_each(|it| it.attempt += 1);
    }

    pub(super) fn begin_succession(&mut self, successor: NodeId, is_forced: bool) {
        let id = self.next_number();
        let shard = self.servers.get(&successor).and_then(|it| self.shards.get_mut(&it.shard));
        if let Some(shard) = shard {
            shard.succession = Some(Succession { id, successor, is_forced });
        }
    }

    /// Adds the moves that bring slots from their owners to a shard.
    pub(super) fn add_moves(&mut self, slots: &SlotSet, to: u64) {
        let parts = self.shards.values().map(|shard| (shard.id, slots & &shard.slots()));
        let parts: Vec<_> = parts.filter(|(from, part)| *from != to && !part.is_empty()).collect();
        for (from, part) in parts {
            let id = self.next_number();
            self.moves.push(Move { id, from, to, slot_bounds: part.bounds(), ..Move::default() });
        }
    }

    /// The slots that have no owner, and that no former owner may still serve.
    pub(super) fn free_slots(&self) -> SlotSet {
        let released = self.releases.iter().map(|it| SlotSet::from_bounds(&it.slot_bounds));
        released.fold(&SlotSet::all() - &self.assigned(), |free, slots| &free - &slots)
    }

    pub(super) fn moving_slots(&self) -> SlotSet {
        self.moves.iter().fold(SlotSet::default(), |all, it| &all | &it.slots())
    }

    /// Whether a shard has slots, or is about to get some.
    pub(super) fn is_in_use(&self, shard: &Shard) -> bool {
        !shard.slot_bounds.is_empty() || self.moves.iter().any(|it| it.to == shard.id)
    }
}
