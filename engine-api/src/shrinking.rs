//! Shrinking writes: puts and edits that remove data, and that a full device should accept.
//!
//! An engine knows that a delete frees space. It cannot know that of the puts with which a caller
//! removes an element from a structure of its own, such as a queue. The caller marks them with
//! [`shrinking`]. The mark holds while the write is started or polled, so it passes through every
//! wrapper of the engine.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;

thread_local! {
    static IS_SHRINKING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `writes`. If `shrinks`, the caller promises that they leave no more data than they find,
/// and a full device accepts them as long as its reserve lasts. So does an engine at its data limit.
///
/// An engine may apply a write in the call that starts it, so start it inside the future:
/// `shrinking(true, async { engine.write(&batch, &options).await })`.
pub async fn shrinking<T>(shrinks: bool, writes: impl Future<Output = T>) -> T {
    let mut writes = pin!(writes);
    poll_fn(|context| {
        let _restore = Restore(IS_SHRINKING.replace(shrinks));
        writes.as_mut().poll(context)
    })
    .await
}

/// For engines: whether the write that the calling thread works on is marked as [`shrinking`].
#[inline]
pub fn is_shrinking() -> bool {
    IS_SHRINKING.get()
}

/// Restores the mark, also after a panic.
struct Restore(bool);

impl Drop for Restore {
    #[inline]
    fn drop(&mut self) {
        IS_SHRINKING.set(self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn the_mark_does_not_reach_other_tasks_of_the_thread() {
        let mut marks = Vec::new();
        {
            let waits = poll_fn(|_| {
                marks.push(is_shrinking());
                Poll::<()>::Pending
            });
            let mut write = pin!(shrinking(true, waits));
            for _ in 0..2 {
                assert!(write.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                assert!(!is_shrinking());
            }
        }
        assert_eq!(marks, [true, true]);
    }
}
