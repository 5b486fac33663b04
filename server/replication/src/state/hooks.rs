//! [`Hooks`]: what the features above replication add to it.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_module::{Outcome, Refusal};
use ferrokit_protocol::{SlotSet, slot_of};
use ferrokit_redis::Store;
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::primary::Primary;

use super::role::Renewal;

/// They are set before the server starts. Their features hold the replication, so these are weak.
#[derive(Default)]
pub struct Hooks {
    pub shard: OnceLock<Weak<dyn ShardHooks>>,
    pub region: OnceLock<Weak<dyn RegionHooks>>,
    pub fitness: OnceLock<Weak<dyn Fitness>>,
    /// This server can serve the tenants of a primary.
    pub takes_tenants: AtomicBool,
}

impl Hooks {
    pub fn shard(&self) -> Option<Arc<dyn ShardHooks>> {
        self.shard.get()?.upgrade()
    }

    pub(crate) fn region(&self) -> Option<Arc<dyn RegionHooks>> {
        self.region.get()?.upgrade()
    }

    /// Refuses the promotion of a replica that could not serve all that it holds.
    pub(crate) async fn check_fitness(&self, server: &Services) -> Outcome {
        let fitness = self.fitness.get().and_then(Weak::upgrade);
        let Some(fitness) = fitness.filter(|_| server.role.is_replica()) else { return Ok(()) };
        let lack = fitness.lack(server).await;
        lack.map_or(Ok(()), |lack| Err(Refusal::Text(format!("ERR {lack}").into())))
    }

    pub(crate) fn leads_region(&self) -> bool {
        self.region().is_some_and(|region| region.is_leading())
    }
}

/// A program may lack features whose data it gets from its primary.
#[async_trait(?Send)]
pub trait Fitness: Send + Sync {
    /// Why this server cannot be the primary of its store.
    async fn lack(&self, server: &Services) -> Option<String>;
}

/// The primary and its replicas are one shard of a cluster.
#[async_trait(?Send)]
pub trait ShardHooks: Send + Sync {
    /// Answers REPLICAOF.
    async fn follow_source(
        self: Arc<Self>,
        cx: &mut Context<'_>,
        source: Option<Primary>,
    ) -> Outcome;

    /// The slots as they are now, for a checkpoint that is taken next.
    fn slots(&self) -> Box<dyn ShardSlots>;
}

/// The slots of a shard at one moment.
#[async_trait(?Send)]
pub trait ShardSlots {
    /// Whether this server served them then, and has a lease at this monotonic time.
    fn is_served(&self, now: Duration) -> bool;

    /// What a file may take from a later checkpoint.
    async fn extent(&self, checkpoint: &Store, wanted: Option<&SlotSet>) -> Result<FileExtent>;
}

/// What a file has of a store.
#[derive(Default)]
pub struct FileExtent {
    /// The slots of which it has all keys.
    pub slots: SlotSet,
    pub left_out: SlotSet,
    pub aux_fields: Vec<(String, String)>,
}

impl FileExtent {
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        !self.left_out.contains(slot_of(key))
    }
}

/// A primary may lead a region. The calls that get a server block.
pub trait RegionHooks: Send + Sync {
    /// The store is a primary. Returns false if the call must be repeated.
    fn keep_open(self: Arc<Self>, server: &Arc<Services>, renewal: Option<Renewal>) -> bool;

    /// The store is about to take no writes.
    fn close(&self);

    /// Whether this server is a primary of a region, open or not.
    fn is_leading(&self) -> bool;

    /// The region of a server in any role.
    fn name(&self, server: &Services) -> Option<String>;

    /// Whether the parameters name a region, or an address for it.
    fn is_configured(&self, settings: &Settings) -> bool;

    /// Where other regions reach this server. `own_end` is its end of a link.
    fn address(&self, settings: &Settings, own_end: &Address) -> String;
}
