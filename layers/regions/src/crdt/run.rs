//! [`Run`]: the increments of one writer in one epoch.

use std::borrow::Cow;
use std::cmp::Ordering;

use smallvec::SmallVec;

use super::{Amount, Bytes, Epoch, Stamp, Time, Writer};
use crate::planted::{self, Fault};

/// The increments of one writer in one epoch. `born`, `last.writer` and `part` identify it. A writer
/// that has seen its run removed begins it again, and the later `start` replaces the earlier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// `last.epoch`, unless that was moved.
    pub born: Epoch,
    /// Each increment sends its whole run. So the amounts that grow have several.
    pub part: u32,
    /// The time of the first increment.
    pub start: Time,
    /// The stamp of the last increment.
    pub last: Stamp,
    /// All increments since `start`.
    pub total: Amount,
    /// The part that a removal has seen. `Removal::seen` does not apply to runs.
    pub removed: Option<(Time, Amount)>,
}

impl Run {
    /// Whether some increment is not removed.
    pub fn is_live(&self) -> bool {
        self.removed_until() < Some(self.last.time)
    }

    pub(super) fn begin(stamp: Stamp, part: u32, total: Amount) -> Self {
        Self { born: stamp.epoch, part, start: stamp.time, last: stamp, total, removed: None }
    }

    pub(crate) fn id(&self) -> (Epoch, Writer, u32) {
        (self.born, self.last.writer, self.part)
    }

    /// An amount of another sort begins the run again. The writer could only add it because the
    /// earlier ones had no effect on the value.
    pub(super) fn add(&mut self, stamp: Stamp, amount: Amount) {
        match self.total.followed_by(&amount).filter(|_| self.is_live()) {
            Some(total) => {
                self.total = total;
                self.last.raise(stamp);
            }
            None => *self = Self::begin(stamp, self.part, amount),
        }
    }

    pub(super) fn remove(&mut self) {
        self.removed = Some((self.last.time, self.total.clone()));
    }

    /// Joins another copy of this run. Returns whether it changed.
    pub(super) fn join(&mut self, other: &Self) -> bool {
        let mut is_changed = false;
        match other.start.cmp(&self.start) {
            Ordering::Less => return self.last.raise(Stamp { time: self.last.time, ..other.last }),
            Ordering::Greater => {
                *self = Self { last: self.last, ..other.clone() };
                is_changed = true;
            }
            Ordering::Equal if other.last.time > self.last.time => self.total = other.total.clone(),
            // The fault must only miscount. Beginning a removed run again can change its place in
            // the cell, and the servers refuse such a cell before any value is compared.
            Ordering::Equal
                if planted::is(Fault::RepeatsCount) && self.is_live() && self.total.is_exact() =>
            {
                self.add(self.last, Amount::integer(1));
                is_changed = true;
            }
            Ordering::Equal => {}
        }
        if other.removed_until() > self.removed_until() {
            self.removed.clone_from(&other.removed);
            is_changed = true;
        }
        self.last.raise(other.last) || is_changed
    }

    /// The value after the runs of one epoch.
    pub(super) fn apply_all(value: Option<Bytes>, runs: &[&Self]) -> Option<Bytes> {
        let amounts: SmallVec<[_; 4]> = runs.iter().filter_map(|run| run.live_amount()).collect();
        Amount::apply_all(value, &amounts)
    }

    /// The increments that are not removed.
    pub(crate) fn live_amount(&self) -> Option<Cow<'_, Amount>> {
        match &self.removed {
            Some((_, removed)) => self.total.since(removed).map(Cow::Owned),
            None => Some(Cow::Borrowed(&self.total)),
        }
    }

    fn removed_until(&self) -> Option<Time> {
        self.removed.as_ref().map(|(time, _)| *time)
    }
}
