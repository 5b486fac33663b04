//! Long work in short steps.
//!
//! The work is written as `async fn`s, only so that the compiler keeps their state between steps.
//! They wait for nothing.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use ferrokit_primitives::pace::pausing_waker;

/// The work of one step. A unit is about one posting, or 10 ns.
const STEP: usize = 10_000;

/// Work that advances only when it is asked to. Drop it to give up.
#[must_use = "a task does nothing unless it is stepped"]
pub struct Task<'a, T>(Pin<Box<dyn Future<Output = T> + Send + 'a>>);

impl<'a, T> Task<'a, T> {
    pub(crate) fn new(work: impl Future<Output = T> + Send + 'a) -> Self {
        Self(Box::pin(work))
    }

    /// Works for about 0.1 ms, plus the time of any file access. Returns the outcome at the end.
    ///
    /// # Panics
    ///
    /// If the outcome was already returned.
    pub fn step(&mut self) -> Option<T> {
        match self.0.as_mut().poll(&mut Context::from_waker(pausing_waker())) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    /// Does all remaining steps.
    pub fn finish(mut self) -> T {
        loop {
            if let Some(outcome) = self.step() {
                return outcome;
            }
        }
    }
}

impl<T> fmt::Debug for Task<'_, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Task").finish_non_exhaustive()
    }
}

/// Counts the work of a [`Task`], and ends its steps.
pub(crate) type Pacer = ferrokit_primitives::pace::Pacer<STEP>;
