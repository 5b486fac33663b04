//! [`Controller`]: knows the shard's epoch, and whether this node serves it.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_proto::v1::Reason;
use tokio::sync::Notify;
use tonic::{Result, Status, async_trait};

#[async_trait]
pub(crate) trait Controller: Send + Sync {
    fn epoch(&self) -> u64;

    /// Refuses a request for another epoch, or for a shard that the node has given up. 0 stands for
    /// any epoch.
    fn admit(&self, epoch: u64) -> Result<()>;

    /// Gives up the shard.
    fn resign(&self);

    /// Completes once the node has given up the shard, with the error for calls that still wait.
    async fn resigned(&self) -> Status;
}

/// One shard with all keys, which never moves.
#[derive(Default)]
pub(crate) struct SingleShard {
    has_resigned: AtomicBool,
    resignation: Notify,
}

#[async_trait]
impl Controller for SingleShard {
    fn epoch(&self) -> u64 {
        1
    }

    fn admit(&self, epoch: u64) -> Result<()> {
        if self.has_resigned.load(Ordering::SeqCst) {
            return Err(Reason::Draining.status("the node is draining"));
        }
        if epoch != 0 && epoch != self.epoch() {
            let message = format!("the shard has the epoch {}, not {epoch}", self.epoch());
            return Err(Reason::WrongEpoch.status(message));
        }
        Ok(())
    }

    fn resign(&self) {
        self.has_resigned.store(true, Ordering::SeqCst);
        self.resignation.notify_waiters();
    }

    async fn resigned(&self) -> Status {
        loop {
            let resignation = self.resignation.notified();
            match self.admit(0) {
                Ok(()) => resignation.await,
                Err(status) => return status,
            }
        }
    }
}
