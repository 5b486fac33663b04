//! Pauses long work, so that other tasks of the thread can run.
//!
//! An operation whose data are in memory is ready at once. A task that does thousands of them in a
//! row would delay every other task of its thread, and would miss its own timeouts. So each thread
//! counts its work. When a turn is over, the next operation [pauses](pause): it returns pending
//! once, and is polled again after the other tasks.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::Clock;
pub use ferrokit_primitives::pace::give_way;

pub use crate::algorithms::paced::sort_by;

/// How long a thread works without a pause. It is short, because an executor may look at its timers
/// only after some dozens of polls.
const TURN: Duration = Duration::from_micros(100);
/// The most work between two pauses, whatever the clock says.
const TURN_WORK: i64 = 1024;
/// The work between two readings of the clock.
const WORK_PER_LOOK: i64 = 32;
/// Copying this many bytes counts as one unit of work, like an operation on a small value.
const BYTES_PER_WORK: usize = 4096;

thread_local! {
    /// The work until the clock is read again.
    static WORK_LEFT: Cell<i64> = const { Cell::new(WORK_PER_LOOK) };
    /// The work and the start of this turn, as of the last reading of the clock.
    static TURN_SO_FAR: Cell<(i64, Duration)> = const { Cell::new((0, Duration::ZERO)) };
    /// Whether a turn has [begun](begin_turn) since that reading.
    static IS_NEW_TURN: Cell<bool> = const { Cell::new(false) };
}

/// Gives the next command a whole turn. The caller must let other tasks run between its commands.
///
/// Otherwise a short command would pause for the work of earlier ones. It may hold keys then, and all
/// clients that want these would be polled in vain.
#[inline]
pub fn begin_turn() {
    IS_NEW_TURN.set(true);
}

/// Counts units of work. An operation on a small value, or an entry, is one.
#[inline]
pub fn note_work(work: usize) {
    WORK_LEFT.set(WORK_LEFT.get().saturating_sub_unsigned(work as u64));
}

/// Counts the bytes of a value that was copied.
#[inline]
pub fn note_bytes(bytes: usize) {
    if bytes >= BYTES_PER_WORK {
        note_work(bytes / BYTES_PER_WORK);
    }
}

/// Begins an operation: counts it, and pauses first if this thread has worked for a whole turn.
#[inline]
pub async fn pause(clock: &dyn Clock) {
    note_work(1);
    if WORK_LEFT.get() <= 0 && is_turn_over(clock) {
        give_way().await;
    }
}

#[cold]
fn is_turn_over(clock: &dyn Clock) -> bool {
    let now = clock.monotonic();
    let (done, began) = if IS_NEW_TURN.take() { (0, now) } else { TURN_SO_FAR.get() };
    let done = done + WORK_PER_LOOK - WORK_LEFT.get();
    WORK_LEFT.set(WORK_PER_LOOK);
    // If the thread slept since the last reading, this pause is unnecessary.
    let is_over = done >= TURN_WORK || now.saturating_sub(began) >= TURN;
    TURN_SO_FAR.set(if is_over { (0, now) } else { (done, began) });
    is_over
}

/// Awaits `work`, unless the deadline passes first. The deadline is a timer's `sleep`.
pub async fn before<T>(
    mut deadline: Pin<&mut (dyn Future<Output = ()> + Send)>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(done) => Poll::Ready(Some(done)),
        Poll::Pending => deadline.as_mut().poll(cx).map(|()| None),
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake, Waker};

    use super::*;

    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how many of so many operations pause.
    fn pauses_in(operations: usize, clock: &dyn Clock) -> usize {
        let waker = Waker::from(Arc::new(Wakes(AtomicUsize::new(0))));
        let pauses =
            |_: &usize| pin!(pause(clock)).poll(&mut Context::from_waker(&waker)).is_pending();
        (0..operations).filter(pauses).count()
    }

    #[test]
    fn only_a_command_that_takes_a_whole_turn_pauses() {
        let machine = ferrokit_storage::sim::SimMachine::new(1);
        let clock = machine.host().env.clock;
        for _ in 0..100 {
            machine.clock().advance(2 * TURN);
            begin_turn();
            assert_eq!(pauses_in(100, &*clock), 0);
        }
        machine.clock().advance(2 * TURN);
        assert_eq!(pauses_in(100, &*clock), 1);
        begin_turn();
        assert_eq!(pauses_in(TURN_WORK as usize + 100, &*clock), 1);
    }

    #[test]
    fn a_pause_wakes_its_task_and_one_without_a_waker_goes_on() {
        let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
        let waker = Waker::from(Arc::clone(&wakes));
        let clock = ferrokit_engine::Env::system().clock;
        let mut pauses = 0;
        for _ in 0..10_000 {
            let mut pause = pin!(pause(&*clock));
            while pause.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
                pauses += 1;
                assert_eq!(wakes.0.load(Ordering::Relaxed), pauses);
            }
        }
        assert!(pauses >= 10_000 / TURN_WORK as usize, "{pauses}");
        for _ in 0..10_000 {
            let mut cx = Context::from_waker(Waker::noop());
            assert!(pin!(pause(&*clock)).poll(&mut cx).is_ready());
        }
    }
}
