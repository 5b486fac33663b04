//! [`Burst`]: decides whether a sender lets changes gather.

use std::time::Duration;

/// So many short messages leave at once, for the sake of clients that read from replicas what
/// they have just written. The allowance comes back within `BURST_PERIOD`.
const BURST_MESSAGES: u32 = 100;
const BURST_PERIOD: Duration = Duration::from_secs(1);

/// Counts the short messages of one [`BURST_PERIOD`].
#[derive(Default)]
pub(super) struct Burst {
    ends_at: Duration,
    messages: u32,
}

impl Burst {
    pub(super) fn allows_another(&mut self, now: Duration) -> bool {
        if now >= self.ends_at {
            *self = Self { ends_at: now + BURST_PERIOD, messages: 0 };
        }
        self.messages += 1;
        self.messages <= BURST_MESSAGES
    }
}
