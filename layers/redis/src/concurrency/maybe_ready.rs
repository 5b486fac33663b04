//! [`MaybeReady`]: the result of a plain function, or the future that finishes its work.
//!
//! Most steps of a command find all that they need in memory. As an `async fn`, each would still
//! build and copy the state of every wait within it, and its code would be spread among theirs. So
//! such a step runs at once, and only a miss makes a future: that fetches what is absent, and goes
//! on with the same functions.

use std::pin::Pin;
use std::task::{Context, Poll};

use ferrokit_engine::Op;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::Boxed;

/// The step has begun when this is returned, so await it at once.
#[must_use = "the step may not be finished unless it is awaited"]
pub(crate) enum MaybeReady<'a, T> {
    Ready(Result<T>),
    Later(Boxed<'a, T>),
    /// A poll has returned the result.
    Taken,
}

/// Like `?`, in a function that returns a [`MaybeReady`].
macro_rules! or_fail {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(refusal) => return $crate::concurrency::MaybeReady::err(refusal),
        }
    };
}
pub(crate) use or_fail;

/// Returns the result of a read of the engine, or gives the read up if it would have to wait.
#[inline(always)]
pub(crate) fn if_ready<T>(read: Op<'_, T>) -> Option<ferrokit_engine::Result<T>> {
    match read {
        Op::Ready(result) => Some(result),
        Op::Pending(_) | Op::Taken => None,
    }
}

impl<'a, T> MaybeReady<'a, T> {
    #[inline(always)]
    pub(crate) fn ok(value: T) -> Self {
        Self::Ready(Ok(value))
    }

    #[inline(always)]
    pub(crate) fn err(refusal: Refusal) -> Self {
        Self::Ready(Err(refusal))
    }

    /// It takes a function, so that the future is built in its box and not copied there.
    #[inline(never)]
    pub(crate) fn later<F>(rest: impl FnOnce() -> F) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'a,
    {
        let memory = Box::new_uninit();
        Self::Later(Box::into_pin(Box::write(memory, rest())))
    }

    #[inline(always)]
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U + Send + 'a) -> MaybeReady<'a, U>
    where
        T: 'a,
    {
        match self {
            Self::Ready(result) => MaybeReady::Ready(result.map(convert)),
            Self::Later(rest) => MaybeReady::later(|| async move { rest.await.map(convert) }),
            Self::Taken => MaybeReady::Taken,
        }
    }
}

// The result is never pinned, and the future has its box.
impl<T> Unpin for MaybeReady<'_, T> {}

impl<T> Future for MaybeReady<'_, T> {
    type Output = Result<T>;

    #[inline(always)]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        let this = self.get_mut();
        if let Self::Later(rest) = this {
            return rest.as_mut().poll(cx);
        }
        match std::mem::replace(this, Self::Taken) {
            Self::Ready(result) => Poll::Ready(result),
            _ => panic!("a step was polled after its end"),
        }
    }
}
