//! [`Brake`]: slows down the writers of moving slots if they outrun the copy.
//!
//! It holds them for a part of the time, as QEMU's auto-converge stops a machine that dirties its
//! memory too fast. A delay of each request would not bound a client with a long pipeline.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// They are served for so long between two holds.
const SERVED_TIME: Duration = Duration::from_millis(10);
/// Each level halves the part of the time in which they are served.
const LEVEL_MAX: u32 = 4;
/// A shorter round needs no brake, because clients can wait for as long at the switch.
const LONG_ROUND_TIME: Duration = Duration::from_secs(1);
/// The first round can take hours, so a level that it has reached is given up after so long.
const RELAXING_TIME: Duration = Duration::from_secs(30);

/// The brake of one attempt.
pub(super) struct Brake(watch::Sender<Setting>);

#[derive(Clone, Copy)]
struct Setting {
    level: u32,
    changed_at: Instant,
    /// The bytes of the last round.
    round_bytes: Option<usize>,
}

impl Setting {
    fn set(&mut self, level: u32) {
        self.level = level.min(LEVEL_MAX);
        self.changed_at = Instant::now();
    }
}

/// Calls its function with `false` when it is dropped.
struct Hold<'h>(&'h (dyn Fn(bool) + Sync));

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0(false);
    }
}

impl Brake {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new(Setting {
            level: 0,
            changed_at: Instant::now(),
            round_bytes: None,
        }))
    }

    pub(super) fn note_chunk(&self, is_outrun: bool) {
        self.0.send_modify(|it| {
            if is_outrun {
                it.set(it.level + 1);
            } else if it.round_bytes.is_none() && it.changed_at.elapsed() >= RELAXING_TIME {
                it.set(it.level.saturating_sub(1));
            }
        });
    }

    /// Each long round must have at most half the bytes of the one before.
    pub(super) fn note_round(&self, bytes: usize, time: Duration) {
        self.0.send_modify(|it| {
            let before = it.round_bytes.replace(bytes);
            if time >= LONG_ROUND_TIME && before.is_some_and(|before| bytes > before / 2) {
                it.set(it.level + 1);
            }
        });
    }

    /// Awaits `copying`, and meanwhile tells `set_held` when the writers are to be held.
    pub(super) async fn during<T>(
        &self,
        set_held: &(dyn Fn(bool) + Sync),
        copying: impl Future<Output = T>,
    ) -> T {
        tokio::select! {
            biased;
            outcome = copying => outcome,
            never = self.hold_in_turns(set_held) => never,
        }
    }

    async fn hold_in_turns(&self, set_held: &(dyn Fn(bool) + Sync)) -> ! {
        let mut setting = self.0.subscribe();
        loop {
            let level = setting.wait_for(|it| it.level > 0).await.map_or(0, |it| it.level);
            set_held(true);
            let hold = Hold(set_held);
            sleep(SERVED_TIME * ((1 << level) - 1)).await;
            drop(hold);
            sleep(SERVED_TIME).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Copies a byte in each millisecond, while clients change `written` bytes in ten of those in which
    /// they are served. Returns the bytes that are left after eight rounds, and the time of the holds.
    async fn catch_up(written: usize) -> (usize, usize) {
        let brake = Brake::new();
        let is_held = AtomicBool::new(false);
        let mut left = 5000;
        let mut held_millis = 0;
        let rounds = async {
            for _ in 0..8 {
                let mut served_millis = 0;
                for _ in 0..left {
                    sleep(Duration::from_millis(1)).await;
                    served_millis += usize::from(!is_held.load(Ordering::Relaxed));
                }
                brake.note_round(left, Duration::from_millis(left as u64));
                held_millis += left - served_millis;
                left = served_millis * written / 10;
            }
        };
        brake.during(&|holds| is_held.store(holds, Ordering::Relaxed), rounds).await;
        assert!(!is_held.into_inner());
        (left, held_millis)
    }

    #[tokio::test(start_paused = true)]
    async fn only_clients_that_outrun_the_copy_are_held_and_the_rounds_then_get_short() {
        assert_eq!(catch_up(4).await.1, 0);
        let (left, _) = catch_up(20).await;
        assert!(left < 1000, "{left}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_round_gives_up_a_level_that_it_has_not_needed_for_a_while() {
        let brake = Brake::new();
        (0..10).for_each(|_| brake.note_chunk(true));
        sleep(RELAXING_TIME).await;
        (0..10).for_each(|_| brake.note_chunk(false));
        assert_eq!(brake.0.borrow().level, LEVEL_MAX - 1);
    }
}
