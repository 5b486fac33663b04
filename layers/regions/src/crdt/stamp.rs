//! [`Stamp`]: the writer and the time of a change.

use crate::planted::{self, Fault};

/// One run of one primary. 0 is the writer of bases.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Writer(pub u64);

/// A time of a hybrid logical clock: Unix milliseconds, and 16 bits that count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

/// Sixteen rounds. A store begins at epoch 8, so 0 is before everything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The last epoch that every store has in this one.
    pub fn known(self) -> Self {
        Self(self.0.saturating_sub(2))
    }

    /// The last epoch that needs no stamps in this one.
    pub fn settled(self) -> Self {
        if planted::is(Fault::SettlesEarly) {
            return Self(self.0.saturating_sub(1));
        }
        Self(self.0.saturating_sub(4))
    }
}

/// Identifies one change by its time and writer. Of two copies, the later epoch counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// Rises with each change of the writer.
    pub time: Time,
    /// The author.
    pub writer: Writer,
    /// The writer's epoch, unless copying has moved the change to a later one.
    pub epoch: Epoch,
}

impl Stamp {
    /// The stamp of a settled value.
    pub fn base(epoch: Epoch) -> Self {
        Self { epoch, ..Self::default() }
    }

    /// Whether it stands for a settled value.
    pub fn is_base(self) -> bool {
        self.writer == Writer(0)
    }

    /// Whether every store has the change in the epoch `now`.
    pub fn is_known(self, now: Epoch) -> bool {
        self.is_base() || self.epoch <= now.known()
    }

    /// Whether the change needs no stamp in the epoch `now`.
    pub fn is_settled(self, now: Epoch) -> bool {
        self.is_base() || self.epoch <= now.settled()
    }

    /// Takes the later time and the later epoch of one writer's stamps. Returns whether it grew.
    pub(super) fn raise(&mut self, other: Self) -> bool {
        let grows = other.time > self.time || other.epoch > self.epoch;
        self.time = self.time.max(other.time);
        self.epoch = self.epoch.max(other.epoch);
        grows
    }
}
