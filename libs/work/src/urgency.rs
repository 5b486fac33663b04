//! [`Urgency`]: whether something waits that long operations must not hold up.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Counts the urgent waiters of one kind. Long operations look at it whenever they give way.
#[derive(Debug, Default)]
pub struct Urgency(AtomicUsize);

/// An urgent waiter. Dropping it ends the wait.
#[derive(Debug)]
#[must_use = "the urge ends when it is dropped"]
pub struct Urge<'u>(&'u Urgency);

impl Urgency {
    /// Begins a wait.
    pub fn urge(&self) -> Urge<'_> {
        self.0.fetch_add(1, Relaxed);
        Urge(self)
    }

    /// Whether anything waits.
    pub fn is_urged(&self) -> bool {
        self.0.load(Relaxed) > 0
    }
}

impl Drop for Urge<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Relaxed);
    }
}
