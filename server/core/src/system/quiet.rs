//! [`Quiet`]: lets a periodic job rest while no client sends anything.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Quiet {
    /// No input has come since the job's last call of `has_lasted`.
    lasts: AtomicBool,
    wakes: Notify,
}

impl Quiet {
    #[inline]
    pub(crate) fn note_input(&self) {
        if self.lasts.load(Ordering::Relaxed) {
            self.lasts.store(false, Ordering::Relaxed);
            self.wake();
        }
    }

    /// Whether no input has come since the last call.
    pub(crate) fn has_lasted(&self) -> bool {
        self.lasts.swap(true, Ordering::Relaxed)
    }

    /// Ends the job's rest, or its next one.
    pub(crate) fn wake(&self) {
        self.wakes.notify_one();
    }

    pub(crate) async fn rest(&self) {
        self.wakes.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn input_ends_the_rest_and_prevents_the_next() {
        let quiet = Quiet::default();
        assert!(!quiet.has_lasted());
        assert!(quiet.has_lasted());
        assert_eq!(quiet.rest().now_or_never(), None);
        quiet.note_input();
        assert_eq!(quiet.rest().now_or_never(), Some(()));
        assert!(!quiet.has_lasted());
    }
}
