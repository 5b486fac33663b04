//! [`SystemTimer`]: the timer of [`Env::system`](crate::Env::system).
//!
//! One thread serves all its sleeps. It starts with the first, and ends soon after the last.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ferrokit_primitives::lock;

use crate::env::{Clock, Spawner, Timer};

/// The thread waits so long for a further sleep, because starting one costs as much as many.
const LINGER_TIME: Duration = Duration::from_millis(20);

pub(crate) struct SystemTimer(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    spawner: Arc<dyn Spawner>,
    /// No waker is called or dropped under this lock, because that may drop a sleep.
    state: Mutex<State>,
    /// Notified when the thread must look earlier than it has planned.
    has_changed: Condvar,
}

/// The deadline of a sleep, and a number that tells it from others.
type Place = (Duration, u64);

#[derive(Default)]
struct State {
    sleeps: BTreeMap<Place, Waker>,
    last_number: u64,
    has_thread: bool,
}

struct Sleep {
    shared: Arc<Shared>,
    duration: Duration,
    /// Present from the first poll on. The sleep is over when the timer lacks it.
    place: Option<Place>,
}

impl SystemTimer {
    pub(crate) fn new(clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Self {
        let has_changed = Condvar::new();
        Self(Arc::new(Shared { clock, spawner, state: Mutex::default(), has_changed }))
    }
}

impl Timer for SystemTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(Sleep { shared: Arc::clone(&self.0), duration, place: None })
    }
}

impl Shared {
    /// `None` if no thread can be started.
    fn add(self: &Arc<Self>, duration: Duration, waker: &Waker) -> Option<Place> {
        let deadline = self.clock.monotonic().saturating_add(duration);
        let mut state = lock(&self.state);
        if !state.has_thread {
            let shared = Arc::clone(self);
            self.spawner.spawn("ferrokit-sleep", Box::new(move || shared.serve())).ok()?;
            state.has_thread = true;
        }
        state.last_number += 1;
        let place = (deadline, state.last_number);
        let is_first = state.sleeps.keys().next().is_none_or(|first| place < *first);
        state.sleeps.insert(place, waker.clone());
        drop(state);
        if is_first {
            self.has_changed.notify_one();
        }
        Some(place)
    }

    fn serve(&self) {
        let mut state = lock(&self.state);
        let mut has_lingered = false;
        loop {
            let now = self.clock.monotonic();
            let wait = match state.sleeps.first_entry() {
                Some(first) if first.key().0 <= now => {
                    let waker = first.remove();
                    drop(state);
                    // The other sleeps must end even if this waker panics.
                    _ = catch_unwind(AssertUnwindSafe(|| waker.wake()));
                    state = lock(&self.state);
                    continue;
                }
                Some(first) => first.key().0 - now,
                None if has_lingered => break,
                None => LINGER_TIME,
            };
            let last_number = state.sleeps.is_empty().then_some(state.last_number);
            let waited = self.has_changed.wait_timeout(state, wait);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            has_lingered = last_number == Some(state.last_number);
        }
        state.has_thread = false;
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(place) = self.place else {
            self.place = self.shared.add(self.duration, cx.waker());
            // Without a thread the wait ends early: otherwise it would never end.
            return if self.place.is_some() { Poll::Pending } else { Poll::Ready(()) };
        };
        let mut waker = cx.waker().clone();
        let mut state = lock(&self.shared.state);
        let Some(stored) = state.sleeps.get_mut(&place) else { return Poll::Ready(()) };
        std::mem::swap(stored, &mut waker);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let Some(place) = self.place else { return };
        let mut state = lock(&self.shared.state);
        let waker = state.sleeps.remove(&place);
        let was_last = waker.is_some() && state.sleeps.is_empty();
        drop(state);
        if was_last {
            self.shared.has_changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::thread::JoinHandle;

    use super::*;
    use crate::env::Env;
    use crate::op::block_on;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Counts the threads that it starts.
    struct Counting(Arc<dyn Spawner>, Mutex<usize>);

    impl Spawner for Counting {
        fn spawn(&self, name: &str, body: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>> {
            *self.1.lock().unwrap() += 1;
            self.0.spawn(name, body)
        }
    }

    #[test]
    fn one_thread_serves_all_sleeps_and_ends_after_the_last() {
        let Env { clock, spawner, .. } = Env::system();
        let spawner = Arc::new(Counting(spawner, Mutex::new(0)));
        let timer = SystemTimer::new(Arc::clone(&clock), Arc::clone(&spawner) as _);
        for threads in 1..=2 {
            let mut long = [HOUR, Duration::MAX].map(|duration| timer.sleep(duration));
            let mut is_pending = || {
                let cx = &mut Context::from_waker(Waker::noop());
                long.iter_mut().all(|sleep| sleep.as_mut().poll(cx).is_pending())
            };
            assert!(is_pending());
            for short in [0, 1, 5].map(Duration::from_millis) {
                let before = clock.monotonic();
                block_on(timer.sleep(short));
                assert!(clock.monotonic() - before >= short);
            }
            assert!(is_pending());
            assert_eq!(*spawner.1.lock().unwrap(), threads);
            drop(long);
            let before = clock.monotonic();
            while lock(&timer.0.state).has_thread {
                assert!(clock.monotonic() - before < HOUR / 60, "the thread does not end");
                std::thread::yield_now();
            }
        }
    }
}
