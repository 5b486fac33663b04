//! [`Task`]: a call that goes on while its caller does not poll it.
//!
//! A stream keeps its pending call when a wait for it is dropped. That call may be obtaining a read
//! timestamp or searching for a node, and other calls wait for both.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::JoinHandle;

use crate::error::{Error, ErrorKind, Result};

/// Dropping it cancels the call.
pub(crate) struct Task<T>(JoinHandle<Result<T>>);

impl<T: Send + 'static> Task<T> {
    pub(crate) fn spawn(call: impl Future<Output = Result<T>> + Send + 'static) -> Self {
        Self(tokio::spawn(call))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll(cx)) {
            Ok(outcome) => outcome,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Error::new(ErrorKind::Unavailable, "the runtime has shut down")),
        })
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}
