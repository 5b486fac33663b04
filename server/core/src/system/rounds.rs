//! [`next_round`] lets a long job pause until its thread has polled the sockets.
//!
//! tokio's `yield_now` does that only on a thread that waits in tokio. On a worker that waits in its
//! own ring, it would continue in the same round.

use std::cell::RefCell;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::task::{Poll, Waker};

thread_local! {
    /// The paused tasks, if this thread has [`PausedTasks`].
    static PAUSED: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Continues after the other ready tasks have run, and the sockets were polled.
pub async fn next_round() {
    if PAUSED.with_borrow(Option::is_none) {
        return tokio::task::yield_now().await;
    }
    let mut has_paused = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_paused, true) {
            return Poll::Ready(());
        }
        PAUSED.with_borrow_mut(|paused| match paused {
            Some(paused) => paused.push(cx.waker().clone()),
            None => cx.waker().wake_by_ref(),
        });
        Poll::Pending
    })
    .await;
}

/// The tasks of this thread that wait in [`next_round`]. A thread that polls its sockets by itself
/// holds this, and resumes them after each poll.
pub(crate) struct PausedTasks(PhantomData<*const ()>);

impl PausedTasks {
    pub(crate) fn of_this_thread() -> Self {
        PAUSED.set(Some(Vec::new()));
        Self(PhantomData)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        PAUSED.with_borrow(|paused| paused.as_ref().is_none_or(Vec::is_empty))
    }

    #[inline]
    pub(crate) fn resume(&self) {
        PAUSED.with_borrow_mut(|paused| {
            if let Some(paused) = paused {
                paused.drain(..).for_each(Waker::wake);
            }
        });
    }
}

impl Drop for PausedTasks {
    fn drop(&mut self) {
        self.resume();
        PAUSED.set(None);
    }
}
