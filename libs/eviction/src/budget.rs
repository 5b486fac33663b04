//! [`Budget`]: how much of an eviction one caller takes on.

use std::time::Duration;

/// How much of an eviction one caller takes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// The work between two pauses.
    pub slice: Slice,
    /// At which pause the caller leaves the rest to later ones.
    pub stop: Stop,
    /// Whether the caller may go on slightly above the limit.
    pub tolerance: Tolerance,
    /// For this long after a search has found no victim, the caller fails without another one.
    /// With `None` it always searches.
    pub backoff: Option<Duration>,
}

/// The work between two pauses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Slice {
    /// A number of steps. The clock is not read.
    Steps(u32),
    /// A time, which begins after the first step: most callers evict one key, and need no clock.
    Time(Duration),
}

/// At which pause a caller stops, although the data is still above its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// At none.
    Never,
    /// At the first.
    AfterSlice,
    /// At the first after it has evicted a key, so that a slow search cannot let the data grow.
    AfterVictim,
}

/// Whether a caller may go on slightly above the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tolerance {
    /// It may not.
    Strict,
    /// After a step without a victim, if the limit [`tolerates`] the usage. That spreads a long
    /// search over many callers.
    WhileSearching,
}

/// Returns whether the usage exceeds the limit by at most a 128th.
#[inline]
pub const fn tolerates(limit_bytes: u64, used_bytes: u64) -> bool {
    used_bytes.saturating_sub(limit_bytes) <= limit_bytes / 128
}

/// How much of a [`Slice`] is used up.
#[derive(Default)]
pub(crate) struct SliceProgress {
    steps: u32,
    began_at: Option<Duration>,
}

impl SliceProgress {
    /// Counts a step. Returns whether the slice is over.
    pub(crate) fn step(&mut self, slice: Slice, monotonic: impl FnOnce() -> Duration) -> bool {
        match slice {
            Slice::Steps(steps) => {
                self.steps += 1;
                self.steps >= steps
            }
            Slice::Time(time) => {
                let now = monotonic();
                now.saturating_sub(*self.began_at.get_or_insert(now)) >= time
            }
        }
    }
}
