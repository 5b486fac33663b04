//! [`Clustering`]: this server as a member of a cluster. `ferrokit-slots` has the mechanism.
//!
//! This room has the state that commands use. The threads of the room `agent` run the agent.
//!
//! | module | subject |
//! |---|---|
//! | [`refusals`] | the errors that redirect a request |
//! | [`endpoints`] | the addresses that clients and other servers are told |
//! | [`slot_keys`] | finds the keys of a slot |
//! | [`slot_usage`] | the time and the traffic of each slot |
//! | [`sharding`] | the slots of this shard, for the feeds |
//! | `status` | the fields of CLUSTER INFO |

pub(crate) mod endpoints;
pub(crate) mod refusals;
pub(crate) mod sharding;
pub mod slot_keys;
pub(crate) mod slot_usage;
mod status;

use std::sync::{Arc, OnceLock, Weak};

use ferrokit_protocol::slot_of;
use ferrokit_redis::Refusal;
use ferrokit_server_core::clients::pubsub::{Kind, Relay};
use ferrokit_server_core::commands::per_client::PerClient;
use ferrokit_server_regions::state::Regions;
use ferrokit_server_replication::state::Replication;
use ferrokit_slots::{Agent, Gate, Restoration, View};

use self::slot_keys::SlotKeys;
use self::slot_usage::SlotUsage;

/// The state of cluster mode.
pub struct Clustering {
    pub gate: Arc<Gate>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) regions: Arc<Regions>,
    /// Present while a client restores a backup.
    pub(crate) restorations: PerClient<Option<Box<Restoration>>>,
    pub keys: SlotKeys,
    pub usage: SlotUsage,
    /// Held while the record of the store's slots is read and written.
    pub(crate) holdings_turn: tokio::sync::Mutex<()>,
    pub(crate) agent: AgentCell,
}

/// Set once the engine is open. The agent's thread owns it.
type AgentCell = Arc<OnceLock<Weak<Agent>>>;

impl Clustering {
    pub fn new(gate: Arc<Gate>, replication: Arc<Replication>, regions: Arc<Regions>) -> Self {
        Self {
            gate,
            replication,
            regions,
            restorations: PerClient::default(),
            keys: SlotKeys::default(),
            usage: SlotUsage::default(),
            holdings_turn: Default::default(),
            agent: Arc::default(),
        }
    }

    /// Takes the messages of a tenant to the other servers. `None` is the default tenant.
    pub(crate) fn broadcast_of(&self, tenant: Option<&Arc<str>>) -> Arc<dyn Relay> {
        Arc::new(TenantBroadcast { agent: Arc::clone(&self.agent), tenant: tenant.cloned() })
    }

    pub(crate) fn agent(&self) -> Result<Arc<Agent>, Refusal> {
        self.agent.get().and_then(Weak::upgrade).ok_or(Refusal::LOADING)
    }
}

struct TenantBroadcast {
    agent: AgentCell,
    tenant: Option<Arc<str>>,
}

impl Relay for TenantBroadcast {
    fn relay(&self, kind: Kind, channel: &[u8], text: &[u8]) {
        let Some(agent) = self.agent.get().and_then(Weak::upgrade) else { return };
        let is_sharded = kind == Kind::ShardChannel;
        match &self.tenant {
            Some(tenant) => agent.publish_for(tenant, is_sharded, channel, text),
            None => agent.publish(is_sharded, channel, text),
        }
    }
}

/// Whether the slot of a key belongs to this server's shard.
pub fn owns(view: &View, key: &[u8]) -> bool {
    view.owner(slot_of(key)).zip(view.shard()).is_some_and(|(owner, own)| owner.id == own.id)
}
