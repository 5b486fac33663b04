//! [`Line`]: the waiters of one key in the order of their arrival, grouped by what they want.
//!
//! Once a waiter has found nothing, a round leaves out all others that want the same. So a round
//! costs as much as there are different wants and served waiters, however many clients wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Arrival, Awaited};
use crate::layout::stream_id::StreamId;
use crate::layout::value::Type;

/// What a waiter wants of one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Want {
    /// A key of the type with this mark, or any write. The caller may have further conditions.
    Key(Option<u8>),
    /// The entries of a stream after this id.
    EntriesAfter(StreamId),
    /// The entries that this consumer group has not read.
    EntriesOfGroup(Arc<[u8]>),
}

impl Want {
    pub(crate) fn of(awaited: Awaited) -> Self {
        match awaited {
            Awaited::Type(kind) => Self::Key(Some(Type::mark(kind))),
            Awaited::AnyWrite => Self::Key(None),
        }
    }

    /// Whether the removal of the key is of interest too.
    fn is_any_write(&self) -> bool {
        matches!(self, Self::Key(None) | Self::EntriesOfGroup(_))
    }
}

/// What a waiter has learned in its turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    /// Nothing that holds for other waiters.
    Inconclusive,
    /// It has tried its command in vain.
    NothingToTake,
    /// The key has another type than the awaited one.
    OtherType,
    /// The key is absent.
    Absent,
}

#[derive(Default)]
pub(super) struct Line {
    wants: BTreeMap<Arrival, Want>,
    by_want: BTreeMap<Want, BTreeSet<Arrival>>,
    /// For each want that is still part of the round, its next waiter.
    due: BTreeSet<Arrival>,
    /// The round ends behind this waiter, however many arrive meanwhile.
    last_of_round: Arrival,
}

impl Line {
    pub(super) fn is_empty(&self) -> bool {
        self.wants.is_empty()
    }

    pub(super) fn has_waiter_for_any_write(&self) -> bool {
        self.by_want.keys().any(Want::is_any_write)
    }

    /// Returns the waiter whose turn it is, during a round.
    pub(crate) fn turn(&self) -> Option<Arrival> {
        self.due.first().copied()
    }

    pub(super) fn has(&self, arrival: Arrival) -> bool {
        self.wants.contains_key(&arrival)
    }

    /// Adds the newest waiter. Outside a round it gets a round of its own.
    pub(super) fn add(&mut self, arrival: Arrival, want: Want) {
        self.by_want.entry(want.clone()).or_default().insert(arrival);
        self.wants.insert(arrival, want);
        if self.due.is_empty() {
            self.due.insert(arrival);
            self.last_of_round = arrival;
        }
    }

    pub(super) fn remove(&mut self, arrival: Arrival) {
        if self.due.remove(&arrival) {
            self.make_successor_due(arrival);
        }
        let Some(want) = self.wants.remove(&arrival) else { return };
        let Some(alike) = self.by_want.get_mut(&want) else { return };
        alike.remove(&arrival);
        if alike.is_empty() {
            self.by_want.remove(&want);
        }
    }

    pub(super) fn begin_round(&mut self, last_arrival: Arrival) {
        self.due = self.by_want.values().filter_map(BTreeSet::first).copied().collect();
        self.last_of_round = last_arrival;
    }

    pub(super) fn end_turn(&mut self, finding: Finding) {
        let Some(turn) = self.due.pop_first() else { return };
        match finding {
            Finding::Inconclusive => self.make_successor_due(turn),
            Finding::NothingToTake if matches!(self.wants.get(&turn), Some(Want::Key(_))) => {
                self.make_successor_due(turn);
            }
            Finding::NothingToTake | Finding::OtherType => {}
            Finding::Absent => {
                self.due.retain(|due| self.wants.get(due).is_some_and(Want::is_any_write));
            }
        }
    }

    fn make_successor_due(&mut self, arrival: Arrival) {
        let alike = self.wants.get(&arrival).and_then(|want| self.by_want.get(want));
        let next = alike.and_then(|alike| alike.range(arrival + 1..).next());
        self.due.extend(next.filter(|next| **next <= self.last_of_round));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a round of waiters 1, 2 and so on, for groups with these names.
    fn round_of(groups: &[u8]) -> Line {
        let mut line = Line::default();
        for (arrival, group) in (1..).zip(groups) {
            line.add(arrival, Want::EntriesOfGroup([*group].into()));
        }
        line.begin_round(groups.len() as Arrival);
        line
    }

    fn turns(mut line: Line, finding: Finding) -> Vec<Arrival> {
        std::iter::from_fn(|| line.turn().inspect(|_| line.end_turn(finding))).collect()
    }

    #[test]
    fn a_vain_try_ends_the_round_for_its_group_only() {
        assert_eq!(turns(round_of(b"aabacb"), Finding::NothingToTake), [1, 3, 5]);
        assert_eq!(turns(round_of(b"aabacb"), Finding::Inconclusive), [1, 2, 3, 4, 5, 6]);
    }

    #[test]
    fn a_waiter_that_leaves_hands_its_place_in_the_round_to_its_group() {
        let mut line = round_of(b"abab");
        line.remove(2);
        line.remove(1);
        line.add(5, Want::EntriesOfGroup((*b"a").into()));
        assert_eq!(turns(line, Finding::Inconclusive), [3, 4]);
    }

    #[test]
    fn a_vain_try_says_nothing_about_waiters_with_conditions_of_their_own() {
        let mut line = Line::default();
        (1..=3).for_each(|arrival| line.add(arrival, Want::of(Awaited::AnyWrite)));
        line.begin_round(3);
        assert_eq!(turns(line, Finding::NothingToTake), [1, 2, 3]);
    }
}
