//! [`Notify`]: an async notification of state changes.

use std::future::poll_fn;
use std::sync::Mutex;
use std::task::{Poll, Waker};

use ferrokit_primitives::lock;

/// Wakes all waiting tasks. A task takes a [`ticket`](Self::ticket) and checks its condition. If
/// the condition is false, it awaits [`changed`](Self::changed) with that ticket. No change in
/// between is missed.
#[derive(Debug, Default)]
pub struct Notify {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    generation: u64,
    waiting: Vec<Waker>,
}

impl Notify {
    /// Returns the current generation, to pass to [`changed`](Self::changed).
    pub fn ticket(&self) -> u64 {
        lock(&self.state).generation
    }

    /// Wakes all waiting tasks.
    pub fn notify(&self) {
        let waiting = {
            let mut state = lock(&self.state);
            state.generation += 1;
            std::mem::take(&mut state.waiting)
        };
        for waker in waiting {
            waker.wake();
        }
    }

    /// Completes once [`notify`](Self::notify) was called after `ticket` was taken.
    pub async fn changed(&self, ticket: u64) {
        poll_fn(|cx| {
            let mut state = lock(&self.state);
            if state.generation != ticket {
                return Poll::Ready(());
            }
            // One entry per task: wakers of dropped waits are replaced or go at the next change.
            if !state.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
                state.waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }
}
