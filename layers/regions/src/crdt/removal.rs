//! [`Removal`]: the tombstone of an element or of a key.

use smallvec::SmallVec;

use super::{Epoch, Stamp, Time};

/// What some removals have seen: all up to the [floor](Self::floor), and each writer's changes up to
/// a stamp. A remover adds itself to `seen`, one tick before its stamp. That tells whether it is late.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// The epoch of the latest removal, or 0 if there is none.
    pub epoch: Epoch,
    /// Stamps above the floor, in the order of their writers.
    pub seen: SmallVec<[Stamp; 2]>,
}

// A derived `clone` would copy item by item.
impl Clone for Removal {
    fn clone(&self) -> Self {
        Self { epoch: self.epoch, seen: SmallVec::from_slice(&self.seen) }
    }
}

impl Removal {
    /// Whether it removes nothing.
    pub fn is_empty(&self) -> bool {
        self.epoch == Epoch(0)
    }

    /// The last epoch that is removed as a whole.
    pub fn floor(&self) -> Epoch {
        self.epoch.known()
    }

    /// Whether it removes the assignment or lifetime with this stamp.
    pub fn covers(&self, stamp: Stamp) -> bool {
        stamp.epoch <= self.floor()
            || self.position(stamp).is_ok_and(|at| self.seen[at].time >= stamp.time)
    }

    /// Also removes what is known in `epoch`. Returns whether it grew.
    pub fn raise(&mut self, epoch: Epoch) -> bool {
        if epoch <= self.epoch {
            return false;
        }
        self.epoch = epoch;
        self.seen.retain(|seen| seen.epoch > epoch.known());
        true
    }

    /// Also removes a writer's changes up to `stamp`. Returns whether it grew. It must have been
    /// [raised](Self::raise) to the present epoch.
    pub fn observe(&mut self, stamp: Stamp) -> bool {
        if stamp.is_known(self.epoch) {
            return false;
        }
        match self.position(stamp) {
            Ok(at) => self.seen[at].raise(stamp),
            Err(at) => {
                self.seen.insert(at, stamp);
                true
            }
        }
    }

    /// Also removes what `other` does. Returns whether it grew.
    pub fn join(&mut self, other: &Self) -> bool {
        let mut has_grown = self.raise(other.epoch);
        for seen in &other.seen {
            has_grown |= self.observe(*seen);
        }
        has_grown
    }

    /// Adds a local removal of `seen`, and of all that its writer did before `stamp`.
    pub(crate) fn record(&mut self, stamp: Stamp, seen: impl Iterator<Item = Stamp>) {
        self.raise(stamp.epoch);
        self.observe(Stamp { time: Time(stamp.time.0.saturating_sub(1)), ..stamp });
        for other in seen.filter(|other| other.writer != stamp.writer) {
            self.observe(other);
        }
    }

    /// Empties it unless it is later than `epoch`. Returns whether it changed.
    pub(super) fn forget_up_to(&mut self, epoch: Epoch) -> bool {
        let is_due = !self.is_empty() && self.epoch <= epoch;
        if is_due {
            *self = Self::default();
        }
        is_due
    }

    fn position(&self, stamp: Stamp) -> Result<usize, usize> {
        self.seen.binary_search_by_key(&stamp.writer, |seen| seen.writer)
    }
}
