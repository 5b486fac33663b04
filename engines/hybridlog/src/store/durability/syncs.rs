//! [`Syncs`]: file syncs that the upkeep job polls instead of waiting for them.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use ferrokit_engine::{Op, Result};

/// Syncs that have been started.
#[derive(Default)]
pub(super) struct Syncs(Vec<Op<'static, ()>>);

impl Syncs {
    pub(super) fn push(&mut self, sync: Op<'static, ()>) {
        self.0.push(sync);
    }

    /// Returns `Ready` when all syncs have completed, or at the first failure.
    pub(super) fn poll(&mut self, waker: &Waker) -> Poll<Result<()>> {
        let mut context = Context::from_waker(waker);
        while let Some(last) = self.0.last_mut() {
            let result = ready!(Pin::new(last).poll(&mut context));
            self.0.pop();
            result?;
        }
        Poll::Ready(Ok(()))
    }
}
