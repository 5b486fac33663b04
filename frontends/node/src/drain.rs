//! [`Drain`]: whether the node still takes calls.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_proto::v1::Reason;
use tokio::sync::Notify;
use tonic::{Result, Status};

#[derive(Default)]
pub(crate) struct Drain {
    has_begun: AtomicBool,
    beginning: Notify,
}

impl Drain {
    /// Refuses a call once the drain has begun.
    pub(crate) fn admit(&self) -> Result<()> {
        if self.has_begun.load(Ordering::SeqCst) {
            return Err(Reason::Draining.status("the node is draining"));
        }
        Ok(())
    }

    pub(crate) fn begin(&self) {
        self.has_begun.store(true, Ordering::SeqCst);
        self.beginning.notify_waiters();
    }

    /// Completes once the drain has begun, with the error for calls that still wait.
    pub(crate) async fn begun(&self) -> Status {
        loop {
            let beginning = self.beginning.notified();
            match self.admit() {
                Ok(()) => beginning.await,
                Err(status) => return status,
            }
        }
    }
}
