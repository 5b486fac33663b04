//! [`OperationLock`]: a reader-writer lock for tasks. Operations hold it shared; a clear, swap or
//! close holds it exclusively.
//!
//! So every operation sees one keyspace map from its beginning to its end. A waiting task does not
//! block its thread.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use crate::wait_list::WaitList;

const EXCLUSIVE: usize = 1 << (usize::BITS - 1);

/// A reader-writer lock that prefers the exclusive side. See the module's documentation.
#[derive(Default)]
pub(crate) struct OperationLock {
    /// The number of shared holders. The top bit is set while an exclusive holder has the lock or
    /// waits for the shared ones to leave.
    state: AtomicUsize,
    waiting: WaitList,
}

/// The lock, held shared.
pub(crate) struct SharedGuard(Arc<OperationLock>);

/// The lock, held exclusively or claimed: from the claim on no task can take it shared.
pub(crate) struct ExclusiveGuard(Arc<OperationLock>);

impl OperationLock {
    fn try_lock_shared(self: &Arc<Self>) -> Option<SharedGuard> {
        let lock_shared = |state: usize| (state & EXCLUSIVE == 0).then_some(state + 1);
        self.state.fetch_update(Ordering::Acquire, Ordering::Relaxed, lock_shared).ok()?;
        Some(SharedGuard(Arc::clone(self)))
    }

    /// Locks it shared. `poll_detached` is called before each wait.
    pub(crate) async fn lock_shared(self: &Arc<Self>, poll_detached: impl Fn()) -> SharedGuard {
        poll_fn(|cx| {
            if let Some(inside) = self.try_lock_shared() {
                return Poll::Ready(inside);
            }
            self.waiting.register(cx);
            poll_detached();
            self.try_lock_shared().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Locks it exclusively. New shared holders wait from now on; those that have the lock finish
    /// first.
    pub(crate) async fn lock_exclusive(
        self: &Arc<Self>,
        poll_detached: impl Fn(),
    ) -> ExclusiveGuard {
        let claim = || {
            let claim = |state: usize| (state & EXCLUSIVE == 0).then_some(state | EXCLUSIVE);
            self.state.fetch_update(Ordering::Acquire, Ordering::Relaxed, claim).is_ok()
        };
        poll_fn(|cx| {
            if claim() {
                return Poll::Ready(());
            }
            self.waiting.register(cx);
            poll_detached();
            if claim() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        let inside = ExclusiveGuard(Arc::clone(self));
        let has_left = || self.state.load(Ordering::Acquire) == EXCLUSIVE;
        poll_fn(|cx| {
            if has_left() {
                return Poll::Ready(());
            }
            self.waiting.register(cx);
            poll_detached();
            if has_left() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        inside
    }

    pub(crate) fn wake_all(&self) {
        self.waiting.wake_all();
    }
}

impl Drop for SharedGuard {
    fn drop(&mut self) {
        if self.0.state.fetch_sub(1, Ordering::Release) == EXCLUSIVE + 1 {
            self.0.waiting.wake_all();
        }
    }
}

impl Drop for ExclusiveGuard {
    fn drop(&mut self) {
        self.0.state.fetch_and(!EXCLUSIVE, Ordering::Release);
        self.0.waiting.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Waker};

    fn poll<F: Future>(future: std::pin::Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn an_exclusive_lock_waits_for_running_operations_and_blocks_later_ones() {
        let lock = Arc::new(OperationLock::default());
        let Poll::Ready(inside) = poll(pin!(lock.lock_shared(|| {}))) else {
            panic!("the lock is free")
        };
        let mut change = Box::pin(lock.lock_exclusive(|| {}));
        assert!(poll(change.as_mut()).is_pending());
        assert!(poll(pin!(lock.lock_shared(|| {}))).is_pending(), "a change is waiting");
        drop(inside);
        let Poll::Ready(exclusive) = poll(change.as_mut()) else {
            panic!("no operation is running")
        };
        assert!(poll(pin!(lock.lock_shared(|| {}))).is_pending());
        drop(exclusive);
        assert!(poll(pin!(lock.lock_shared(|| {}))).is_ready());
    }

    #[test]
    fn a_cancelled_exclusive_lock_lets_operations_in() {
        let lock = Arc::new(OperationLock::default());
        let Poll::Ready(_inside) = poll(pin!(lock.lock_shared(|| {}))) else {
            panic!("the lock is free")
        };
        let mut change = Box::pin(lock.lock_exclusive(|| {}));
        assert!(poll(change.as_mut()).is_pending());
        drop(change);
        assert!(poll(pin!(lock.lock_shared(|| {}))).is_ready());
    }
}
