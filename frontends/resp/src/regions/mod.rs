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
//! Lock order: `thread`, then any other lock.

pub(crate) mod addresses;
pub(crate) mod figures;
pub(crate) mod options;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ferrokit_redis::{Refusal, Result};
use ferrokit_regions::Region;
use tokio::sync::{Notify, mpsc};

use crate::clients::client::Client;
use crate::configuration::settings::Settings;
use crate::network::transport::Detached;
use crate::replication::role::{Order, Renewal, Role};
use crate::system::lock;

pub(crate) const NO_PRIMARY: Refusal =
    Refusal::text("ERR this server is not a primary now, and only primaries link regions");
const RENEWAL_POLL_TIME: Duration = Duration::from_millis(2);

/// The state of this server's region. That of a tenant stays empty.
#[derive(Default)]
pub(crate) struct Regions {
    /// Present while the server is a primary of a region.
    pub(crate) open: ArcSwapOption<OpenRegion>,
    /// The thread of the open region. Held while a region is opened or closed.
    pub(crate) thread: Mutex<Option<JoinHandle<()>>>,
    /// Why a primary has not opened its region.
    failure: Mutex<Option<String>>,
    /// This server's end of a connection to another server.
    own_ip: Mutex<Option<IpAddr>>,
}

/// One run of this server as a primary.
pub(crate) struct OpenRegion {
    pub(crate) region: Region,
    pub(crate) name: String,
    /// The number of the order to lead. A position means nothing in another run.
    pub(crate) run: u64,
    pub(crate) arrivals: mpsc::Sender<Arrival>,
    pub(crate) stop: Notify,
}

/// A connection that has sent REGION LINK.
pub(crate) struct Arrival {
    pub(crate) transport: Box<dyn Detached>,
    pub(crate) client: Arc<Client>,
    /// Keeps the client in the table.
    pub(crate) connection: Box<dyn Send>,
}

/// What REGION WAIT waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RegionQuorum {
    pub(crate) regions: usize,
    pub(crate) position: u64,
    /// `None` if the writes may be lost.
    pub(crate) run: Option<u64>,
}

impl Regions {
    pub(crate) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Refuses with the reason why the region is not open, if there is one.
    pub(crate) fn check_failure(&self) -> Result<()> {
        let Some(why) = self.failure() else { return Ok(()) };
        Err(Refusal::Text(format!("ERR the region is not open: {why}").into()))
    }

    /// Whether this server is a primary of a region, open or not.
    pub(crate) fn is_leading(&self) -> bool {
        self.open.load().is_some() || self.failure().is_some()
    }

    /// Has the thread of replication open the region anew. The caller must hold no key.
    pub(crate) async fn renew(&self, role: &Role, renewal: Renewal) -> Result<()> {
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

    /// Makes the region use the current parameters.
    pub(crate) fn tune(&self, settings: &Settings) {
        if let Some(open) = self.open.load_full() {
            open.region.tune(options::tuning(settings));
        }
    }

    /// The other regions that have what a quorum asks for.
    pub(crate) fn count_having(&self, quorum: RegionQuorum) -> usize {
        self.run_of(quorum).map_or(0, |open| open.region.confirmed(quorum.position))
    }

    /// Completes when enough regions have it, or when this server is no primary any more.
    pub(crate) async fn reached(&self, quorum: RegionQuorum) {
        if let Some(open) = self.run_of(quorum) {
            open.region.wait(quorum.position, quorum.regions).await;
        }
    }

    fn run_of(&self, quorum: RegionQuorum) -> Option<Arc<OpenRegion>> {
        self.open.load_full().filter(|open| Some(open.run) == quorum.run)
    }
}
