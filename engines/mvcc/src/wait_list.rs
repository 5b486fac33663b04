//! [`WaitList`]: tasks that wait for a change of some state.

use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use ferrokit_primitives::lock;

/// The wakers of waiting tasks. Every change wakes them all, and each checks the state again.
#[derive(Default)]
pub(crate) struct WaitList {
    wakers: Mutex<Vec<Waker>>,
}

impl WaitList {
    /// Waits until a condition holds. The code that makes it true must wake the list.
    pub(crate) async fn until(&self, holds: impl Fn() -> bool) {
        std::future::poll_fn(move |cx| {
            if holds() {
                return Poll::Ready(());
            }
            self.register(cx);
            if holds() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn register(&self, cx: &Context<'_>) {
        let mut wakers = lock(&self.wakers);
        if !wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            wakers.push(cx.waker().clone());
        }
    }

    pub(crate) fn wake_all(&self) {
        let wakers = {
            let mut wakers = lock(&self.wakers);
            std::mem::take(&mut *wakers)
        };
        wakers.into_iter().for_each(Waker::wake);
    }
}
