//! Capture, join, repairs and settling.
//!
//! All of them work on an [`OpenKey`], which loads cells into memory as they are needed.
//!
//! | source | changes cells by | then |
//! |---|---|---|
//! | a command | the operations of its view | saves the shadow, and logs the delta |
//! | a link | joining deltas, and by repairs | writes the value, saves the shadow, and logs the repairs |
//! | settling | folding and dropping them | the same |
//!
//! The removals of the head apply to a stored cell when it is loaded. So they stay until settling
//! has passed over all cells.

mod apply;
mod capture;
mod expiry;
mod export;
mod field_expiries;
mod join;
mod loading;
mod locked;
mod open;
mod orphans;
mod outbox;
mod oversized;
mod overwrites;
mod patches;
mod queue;
mod rescue;
mod retraction;
mod settle;
mod showing;
mod status;
mod stray_sums;
mod writing;

use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_engine::{KeyspaceId, UnixMillis, WriteBatch};
use ferrokit_primitives::lock;
use ferrokit_redis::Refusal;
use ferrokit_redis::shared::{Boxed, Commit, Replicator, SharedKeys};

pub use self::apply::Applied;
pub use self::export::ExportCursor;
pub use self::locked::Locked;
pub use self::open::{OpenKey, Shown};
pub(crate) use self::oversized::may_need_steps;
use self::queue::Queue;
use self::settle::Settling;
use crate::crdt::Epoch;
use crate::log::Log;
use crate::shadows::Budget;
use crate::state::{Local, Phase};

/// Chooses keys by their database and name.
pub type KeyFilter<'a> = dyn Fn(KeyspaceId, &[u8]) -> bool + Send + Sync + 'a;

/// The shared keys of one primary. The `async` methods fail with the engine's errors.
pub struct Keys {
    local: Arc<Local>,
    log: Arc<Log>,
    /// It is locked before any key.
    settling: tokio::sync::Mutex<Settling>,
    queue: Mutex<Queue>,
    /// Each export that is under way holds a clone.
    exports: Arc<()>,
    pub(crate) budget: Budget,
}

impl Keys {
    /// The keys of a store that has just become a primary.
    pub fn new(local: Arc<Local>, log: Arc<Log>) -> Self {
        Self {
            local,
            log,
            settling: Default::default(),
            queue: Mutex::new(Queue::new()),
            exports: Arc::default(),
            budget: Budget::default(),
        }
    }

    /// The store's writer, clock and epoch.
    pub fn local(&self) -> &Arc<Local> {
        &self.local
    }

    /// Makes settling visit a key once `epoch` is settled.
    fn enqueue(&self, epoch: Epoch, database: KeyspaceId, key: &[u8]) {
        self.queue().push(epoch, database, key);
        self.local.note_unsettled();
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

impl Replicator for Keys {
    fn shared_keys(&self) -> SharedKeys {
        self.local.scope().shared_keys()
    }

    fn writer(&self) -> u64 {
        self.local.writer().0
    }

    fn capture<'a>(
        &'a self,
        commit: Commit<'a>,
        batch: &'a mut WriteBatch,
    ) -> Boxed<'a, Option<u64>> {
        Box::pin(async move {
            let store = commit.store;
            // The store counts the refusals that it makes.
            self.capture_commit(commit, batch).await.map_err(|refusal| match &refusal {
                Refusal::Text(text) => match text.strip_prefix("NOMERGE ") {
                    Some(why) => store.no_merge(why),
                    None => refusal,
                },
                _ => refusal,
            })
        })
    }

    fn end(&self, number: u64, is_written: bool) {
        self.log.end(number, is_written);
    }

    /// A store that copies or is detached may have outdated deadlines, and its removals would reach
    /// all regions. So would those of a clock that is far ahead.
    fn may_expire_fields(&self, now: UnixMillis) -> bool {
        self.local.phase() == Phase::Live
            && !self.local.is_detached()
            && !self.local.is_expired_early(now)
    }
}
