//! [`Holdings`]: which slots a store has keys of, and where those keys come from.
//!
//! The map names the owner of a slot. Only the stores know where its keys are, because an operator can
//! restore an older store or reassign a slot without its keys. So each whole copy of a slot has a
//! [`Provenance`], and is deleted only for a later copy of the same origin.

use crate::SlotSet;
use crate::wire::{Holdings, Provenance};

/// The origin of copies from a release that records none.
const UNKNOWN_ORIGIN: u64 = 0;

impl Provenance {
    /// The slots that it is about.
    pub fn slots(&self) -> SlotSet {
        SlotSet::from_bounds(&self.slot_bounds)
    }

    fn of(&self, slots: &SlotSet) -> Self {
        Self { slot_bounds: slots.bounds(), ..*self }
    }

    fn is_later_than(&self, other: &Self) -> bool {
        let rank = |it: &Self| (it.moves, !it.is_unserved);
        self.origin == other.origin && rank(self) > rank(other)
    }

    fn is_unknown(&self) -> bool {
        self.origin == UNKNOWN_ORIGIN && self.moves == 0 && !self.is_unserved
    }
}

fn slots_of<'l>(provenances: impl IntoIterator<Item = &'l Provenance>) -> SlotSet {
    provenances.into_iter().fold(SlotSet::default(), |all, it| &all | &it.slots())
}

impl Holdings {
    /// The slots of which the store may have keys.
    pub fn held(&self) -> SlotSet {
        SlotSet::from_bounds(&self.held_bounds)
    }

    /// The slots that its shard has owned last.
    pub fn owned(&self) -> SlotSet {
        SlotSet::from_bounds(&self.owned_bounds)
    }

    /// The slots of which it has all keys of some moment. Other keys are arriving or being purged.
    pub fn whole(&self) -> SlotSet {
        slots_of(&self.provenances)
    }

    /// The whole slots that have arrived by a move, and that the store has not owned since.
    pub fn unserved(&self) -> SlotSet {
        slots_of(self.provenances.iter().filter(|it| it.is_unserved))
    }

    /// Completes a record that a release without provenances has written.
    #[must_use]
    pub fn upgraded(mut self) -> Self {
        self.insert(Provenance::default().of(&(&self.owned() - &self.whole())));
        self
    }

    /// The record of a store that has only these of the slots.
    #[must_use]
    pub fn within(&self, slots: &SlotSet) -> Self {
        let mut part = self.clone();
        let others = &SlotSet::all() - slots;
        part.give_up(&others);
        part.release(&others);
        part
    }

    /// Notes that keys of these slots may be written from here on.
    pub fn hold(&mut self, slots: &SlotSet) {
        self.held_bounds = (&self.held() | slots).bounds();
    }

    /// Notes that the keys of these slots are about to be deleted.
    pub fn give_up(&mut self, slots: &SlotSet) {
        self.owned_bounds = (&self.owned() - slots).bounds();
        self.remove_provenances(slots);
    }

    /// Notes that they are deleted.
    pub fn release(&mut self, slots: &SlotSet) {
        self.held_bounds = (&self.held() - slots).bounds();
    }

    /// Notes that all keys of these slots have arrived.
    pub fn seal(&mut self, slots: &SlotSet, sent: &[Provenance]) {
        for provenance in sent {
            self.insert(Provenance {
                is_unserved: true,
                ..provenance.of(&(slots & &provenance.slots()))
            });
        }
    }

    /// Notes that the shard owns exactly these slots. Those that no move has brought get a new
    /// origin, for which `random` may be used.
    pub fn own(&mut self, slots: &SlotSet, random: u64) {
        let has_lost = !(&self.owned() - slots).is_empty();
        // Slots that are added one by one share an origin, but no slot gets the same one twice.
        if has_lost || self.next_origin == UNKNOWN_ORIGIN {
            self.next_origin = random.max(1);
        }
        let assigned = &(slots - &self.owned()) - &self.unserved();
        self.insert(Provenance { origin: self.next_origin, ..Provenance::default() }.of(&assigned));
        for arrived in self.within(slots).provenances.into_iter().filter(|it| it.is_unserved) {
            let moves = arrived.moves.saturating_add(1);
            self.insert(Provenance { moves, is_unserved: false, ..arrived });
        }
        self.hold(slots);
        self.owned_bounds = slots.bounds();
    }

    /// The whole slots of which one of `others` is a later copy.
    pub fn outdated_by(&self, others: &[Provenance]) -> SlotSet {
        self.slots_where(others, |own, other| other.is_later_than(own))
    }

    /// The whole slots that must stay, given the copies that their owners serve.
    pub(crate) fn irreplaceable(&self, of_owners: &[Provenance]) -> SlotSet {
        // An older release takes slots without recording the move.
        let replaces = |own: &Provenance, other: &Provenance| {
            other.is_later_than(own) || other.is_unknown() && own.moves == 0
        };
        &self.whole() - &self.slots_where(of_owners, replaces)
    }

    fn slots_where(
        &self,
        others: &[Provenance],
        fits: impl Fn(&Provenance, &Provenance) -> bool,
    ) -> SlotSet {
        self.provenances.iter().fold(SlotSet::default(), |all, own| {
            let fitting = slots_of(others.iter().filter(|other| fits(own, other)));
            &all | &(&own.slots() & &fitting)
        })
    }

    fn remove_provenances(&mut self, slots: &SlotSet) {
        for provenance in &mut self.provenances {
            provenance.slot_bounds = (&provenance.slots() - slots).bounds();
        }
        self.provenances.retain(|it| !it.slot_bounds.is_empty());
    }

    fn insert(&mut self, new: Provenance) {
        if new.slot_bounds.is_empty() {
            return;
        }
        let slots = new.slots();
        self.remove_provenances(&slots);
        let name = |it: &Provenance| (it.origin, it.moves, it.is_unserved);
        match self.provenances.iter_mut().find(|it| name(it) == name(&new)) {
            Some(same) => same.slot_bounds = (&same.slots() | &slots).bounds(),
            None => self.provenances.push(new),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{decode, encode};

    fn slots(first: u32, last: u32) -> SlotSet {
        SlotSet::from_bounds(&[first, last])
    }

    fn owner_of(slots: &SlotSet, origin: u64) -> Holdings {
        let mut holdings = Holdings::default();
        holdings.own(slots, origin);
        holdings
    }

    #[test]
    fn a_copy_is_replaced_only_once_the_target_of_its_move_has_owned_it() {
        let source = owner_of(&slots(0, 9), 1);
        let mut target = owner_of(&slots(10, 19), 2);
        let mut restored = target.clone();
        target.seal(&slots(5, 9), &source.provenances);
        assert_eq!(source.irreplaceable(&target.provenances), slots(0, 9));
        assert_eq!(target.irreplaceable(&source.provenances), slots(10, 19));

        target.own(&slots(5, 19), 3);
        assert_eq!(source.irreplaceable(&target.provenances), slots(0, 4));
        assert_eq!(target.irreplaceable(&source.provenances), slots(5, 19));

        restored.own(&slots(5, 19), 4);
        assert_eq!(source.irreplaceable(&restored.provenances), slots(0, 9));
    }

    #[test]
    fn a_slot_that_is_assigned_again_has_a_new_origin() {
        let mut source = owner_of(&slots(0, 9), 1);
        let mut target = Holdings::default();
        target.seal(&slots(5, 9), &source.provenances);
        target.own(&slots(5, 9), 2);
        source.own(&slots(0, 4), 3);
        (5..=9).for_each(|last| source.own(&slots(0, last), last.into()));
        assert_eq!(source.irreplaceable(&target.provenances), slots(0, 9));
        assert_eq!(source.provenances.len(), 2);
    }

    #[test]
    fn the_records_are_those_that_stores_have() {
        let released: &[u8] = b"\x0a\x02\x00\x09\x12\x02\x00\x04";
        let mut holdings = decode::<Holdings>(released.into()).unwrap().upgraded();
        assert_eq!(holdings.whole(), slots(0, 4));
        assert!(holdings.irreplaceable(&holdings.provenances).is_empty());

        let sent = Provenance { origin: 7, moves: 2, ..Provenance::default() }.of(&slots(5, 9));
        holdings.seal(&slots(5, 9), &[sent]);
        let unknown = b"\xa2\x01\x04\x0a\x02\x00\x04";
        let sealed = b"\xa2\x01\x0a\x0a\x02\x05\x09\x10\x07\x18\x02\x20\x01";
        assert_eq!(encode(&holdings), [released, unknown, sealed].concat());
    }
}
