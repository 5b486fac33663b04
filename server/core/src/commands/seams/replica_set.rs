//! [`ReplicaSet`]: what the other copies of the data demand of this server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_module::{Outcome, Refusal};
use ferrokit_redis::Store;

use crate::commands::Services;
use crate::configuration::settings::primary::Primary;
use crate::scripts::Libraries;

pub const READ_ONLY: Refusal =
    Refusal::text("READONLY You can't write against a read only replica.");

/// The primary and the replicas of a server.
#[async_trait(?Send)]
pub trait ReplicaSet: Send + Sync {
    /// Makes the store a primary or a replica, at the start.
    async fn recover(&self, server: &Services) -> Result<()>;

    /// Refuses a client's write on a replica, and on a primary with too few replicas.
    fn check_write(&self) -> Outcome;

    /// Refuses a read on a replica whose link is down, if `replica-serve-stale-data` says so.
    fn check_freshness(&self) -> Outcome;

    /// Refuses what a copy of a store must not do to other systems.
    fn check_attached(&self) -> Outcome;

    /// The server that this one follows.
    fn primary(&self) -> Option<Primary>;

    /// The end of the changes that are kept for replicas.
    fn offset(&self, store: &Store) -> u64;

    /// The default tenant has other functions now.
    fn note_libraries(&self, libraries: &Arc<Libraries>);

    /// DEBUG CHANGE-REPL-ID: no replica can resume afterwards.
    async fn change_id(&self, store: &Store) -> Result<()>;
}

/// The part of a server's role that every request reads.
#[derive(Default)]
pub struct RoleFlags {
    is_replica: AtomicBool,
    is_loading: AtomicBool,
}

impl RoleFlags {
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.is_replica.load(Ordering::Acquire)
    }

    /// Whether the store has only a part of a full sync.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.is_loading.load(Ordering::Acquire)
    }

    pub fn set_replica(&self, is_replica: bool) {
        self.is_replica.store(is_replica, Ordering::SeqCst);
    }

    pub fn set_loading(&self, is_loading: bool) {
        self.is_loading.store(is_loading, Ordering::SeqCst);
    }
}

impl Services {
    /// The replica set, unless it would refuse no command.
    #[inline]
    pub(crate) fn restricting_replica_set(&self) -> Option<&dyn ReplicaSet> {
        let may_refuse =
            self.role.is_replica() || self.server().settings.min_replicas_to_write.get() > 0;
        self.replica_set.as_deref().filter(|_| may_refuse)
    }
}
