//! How threads and tasks wait for each other.

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::task::Poll;

/// Pauses between attempts. It spins at first. Then it yields, because the other thread may need
/// this core.
#[derive(Default)]
pub(crate) struct Backoff {
    attempts: u32,
}

impl Backoff {
    const SPINS: u32 = 64;

    #[inline]
    pub(crate) fn pause(&mut self) {
        #[cfg(test)]
        if crate::schedules::yield_to_others() {
            return;
        }
        if self.attempts < Self::SPINS {
            self.attempts += 1;
            std::hint::spin_loop();
        } else {
            std::thread::yield_now();
        }
    }
}

/// Marks an access to shared memory. Before it, the tests of schedules may run another thread.
#[inline(always)]
pub(crate) fn schedule_point() {
    #[cfg(test)]
    crate::schedules::switch();
}

/// A panic in a caller's closure leaves the guarded state sound, so poison is ignored.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    #[cfg(test)]
    if crate::schedules::is_scheduled() {
        return spin_locked(mutex);
    }
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[inline]
pub(crate) fn try_locked<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    schedule_point();
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poison)) => Some(poison.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// Locks a mutex that is held for microseconds, without sleeping.
pub(crate) fn spin_locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    let mut backoff = Backoff::default();
    loop {
        match try_locked(mutex) {
            Some(guard) => return guard,
            None => backoff.pause(),
        }
    }
}

/// Lets the other tasks of this thread run once.
pub(crate) async fn give_way() {
    let mut is_first_poll = true;
    std::future::poll_fn(|context| {
        if !std::mem::take(&mut is_first_poll) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
