//! A store as a replica: it changes only as its primary says.
//!
//! One thread, the *applier*, writes what the primary sends. Nothing expires for it, because the
//! primary may have changed a key just before its expiry, and that change may arrive much later. All
//! other threads get a view of the engine that refuses writes and hides expired entries. So a
//! replica cannot expire, evict or reclaim by itself.
//!
//! | module | subject |
//! |---|---|
//! | `applying` | writes the batches of a primary, so that readers see whole commands |
//! | `records` | what a store keeps about replication, and what it does not pass on |
//! | `staging`, `twins` | receives a full sync beside the old data |

mod applying;
mod records;
mod staging;
mod twins;

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{KeyspaceId, KvEngine, StoppableClock};

pub use self::applying::{Applied, PositionRecord};
pub use self::records::{
    LineageRecord, POSITION_KEY, is_lineage, is_replicated, is_within_commit, replicated_keyspaces,
};
use crate::claims::Claimed;
use crate::store::Store;

thread_local! {
    static IS_APPLIER: Cell<bool> = const { Cell::new(false) };
}

/// Makes this thread the applier of any replica that it uses, until it is dropped.
pub struct Applier(PhantomData<*const ()>);

impl Applier {
    /// Begins to apply on this thread.
    pub fn begin() -> Self {
        IS_APPLIER.set(true);
        Self(PhantomData)
    }
}

impl Drop for Applier {
    fn drop(&mut self) {
        IS_APPLIER.set(false);
    }
}

/// Whether a store is a replica, and what it needs to be one.
#[derive(Default)]
pub(crate) struct Role {
    is_replica: AtomicBool,
    view: Option<Arc<dyn KvEngine>>,
    engine_clock: Option<Arc<StoppableClock>>,
}

impl Role {
    /// What this thread uses instead of the engine.
    #[inline]
    pub(crate) fn view(&self) -> Option<&Arc<dyn KvEngine>> {
        if self.is_replica.load(Ordering::Acquire) && !IS_APPLIER.get() {
            return self.view.as_ref();
        }
        None
    }

    /// Whether this thread is the applier of a replica.
    #[inline]
    pub(crate) fn is_applying(&self) -> bool {
        self.is_replica.load(Ordering::Acquire) && IS_APPLIER.get()
    }

    fn stop_engine_clock(&self, is_stopped: bool) {
        self.engine_clock.iter().for_each(|clock| clock.set_stopped(is_stopped));
    }
}

impl Store {
    /// This store, but it can [become a replica](Self::become_replica). Its engine must run on
    /// `engine_clock`. `view` must read that engine, refuse writes, and hide expired entries.
    #[must_use]
    pub fn replicable(
        mut self,
        engine_clock: Arc<StoppableClock>,
        view: Arc<dyn KvEngine>,
    ) -> Self {
        self.role.view = Some(view);
        self.role.engine_clock = Some(engine_clock);
        self
    }

    /// Whether only an [`Applier`] can write.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.role.is_replica.load(Ordering::Acquire)
    }

    /// Waits for the writes that are under way, and refuses later ones.
    ///
    /// # Panics
    /// If the store is not [replicable](Self::replicable).
    pub async fn become_replica(&self) {
        assert!(self.role.view.is_some(), "the store is replicable");
        let _all_keys = self.stripes.claim(Claimed::All).await;
        self.role.is_replica.store(true, Ordering::SeqCst);
        self.paging.forget_work().await;
        self.role.stop_engine_clock(true);
    }

    /// Accepts writes, and lets keys expire. The applier must have stopped.
    pub async fn become_primary(&self) {
        let _all_keys = self.stripes.claim(Claimed::All).await;
        self.forget_contents().await;
        self.role.stop_engine_clock(false);
        self.role.is_replica.store(false, Ordering::SeqCst);
    }

    /// Makes the background work learn the contents anew, as after an opening.
    async fn forget_contents(&self) {
        self.paging.forget_work().await;
        for database in (0..self.databases()).map(KeyspaceId) {
            self.expiry_schedule.forget_round(database);
        }
    }
}
