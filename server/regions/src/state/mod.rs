//! [`Regions`]: this server as a part of a region. `ferrokit-regions` has the mechanism.
//!
//! This room has the state that commands use. The room `links` opens, runs and closes the region.
//!
//! | module | subject |
//! |---|---|
//! | [`options`] | what the parameters and the store's record ask for |
//! | [`addresses`] | where other regions dial the servers of this one |
//! | [`figures`] | the numbers of INFO and of the metrics |
//!
//! Lock order: `task`, then any other lock.

pub(crate) mod addresses;
pub(crate) mod figures;
pub mod options;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ferrokit_redis::{Refusal, Result};
use ferrokit_regions::Region;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::session::Arrival;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::system::pool::Task;
use ferrokit_server_replication::state::Replication;
use ferrokit_server_replication::state::role::{Order, Renewal};
use ferrokit_slots::Gate;
use tokio::sync::mpsc;

pub(crate) const NO_PRIMARY: Refusal =
    Refusal::text("ERR this server is not a primary now, and only primaries link regions");
const RENEWAL_POLL_TIME: Duration = Duration::from_millis(2);

/// The state of this server's region.
pub struct Regions {
    pub(crate) replication: Arc<Replication>,
    /// Present in cluster mode.
    pub(crate) gate: Option<Arc<Gate>>,
    /// Present while the server is a primary of a region.
    pub open: ArcSwapOption<OpenRegion>,
    /// The task of the open region. Held while a region is opened or closed.
    pub(crate) task: Mutex<Option<Task>>,
    /// Why a primary has not opened its region.
    failure: Mutex<Option<String>>,
    /// This server's end of a connection to another server.
    own_ip: Mutex<Option<IpAddr>>,
}

/// One run of this server as a primary.
pub struct OpenRegion {
    pub region: Region,
    pub name: String,
    /// The number of the order to lead. A position means nothing in another run.
    pub(crate) run: u64,
    pub(crate) arrivals: mpsc::Sender<Arrival>,
}

impl Regions {
    pub fn new(replication: Arc<Replication>, gate: Option<Arc<Gate>>) -> Self {
        Self {
            replication,
            gate,
            open: Default::default(),
            task: Mutex::default(),
            failure: Mutex::default(),
            own_ip: Mutex::default(),
        }
    }

    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Refuses with the reason why the region is not open, if there is one.
    pub fn check_failure(&self) -> Result<()> {
        let Some(why) = self.failure() else { return Ok(()) };
        Err(Refusal::Text(format!("ERR the region is not open: {why}").into()))
    }

    /// Has the thread of replication open the region anew. The caller must hold no key.
    pub async fn renew(&self, renewal: Renewal) -> Result<()> {
        let role = &self.replication.role;
        let current = role.order();
        if role.is_replica() || !role.is_fulfilled(&current) {
            return Err(NO_PRIMARY);
        }
        role.replace(&current, Order { renewal: Some(renewal), ..Order::default() });
        let order = role.order();
        while order.renewal == Some(renewal) && !role.is_outdated(&order) {
            if role.is_fulfilled(&order) {
                return self.check_failure();
            }
            tokio::time::sleep(RENEWAL_POLL_TIME).await;
        }
        Err(NO_PRIMARY)
    }

    /// Returns whether that is news.
    pub(crate) fn set_failure(&self, failure: Option<String>) -> bool {
        std::mem::replace(&mut *lock(&self.failure), failure.clone()) != failure
    }

    /// The limit follows the size of the data, so it is renewed often.
    pub(crate) fn limit_shadows(&self, server: &Services) {
        if let Some(open) = &*self.open.load() {
            open.region.limit_shadow_bytes(options::shadow_bytes_max(server));
        }
    }

    /// Makes the region use the current parameters.
    pub(crate) fn tune(&self, server: &Services) {
        if let Some(open) = self.open.load_full() {
            open.region.tune(options::tuning(&server.settings));
            server.store().set_shared_eviction(options::evicts_shared_keys(server));
        }
    }
}
