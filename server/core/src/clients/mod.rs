//! [`Clients`]: the connected clients as other threads see them, and what is sent to them unasked.
//!
//! | module | subject |
//! |---|---|
//! | [`client`], [`table`], `line` | one client; all of them; a line of CLIENT LIST |
//! | [`address`] | where a client is |
//! | `memory` | `maxmemory-clients` |
//! | [`pause`], [`wait_state`] | CLIENT PAUSE; CLIENT UNBLOCK |
//! | [`pubsub`], [`monitor`], [`tracking`] | channels, MONITOR, invalidation of client caches |
//! | `key_events`, `push` | what the store reports of keys; messages for many clients |

pub mod address;
pub mod client;
mod key_events;
pub(crate) mod line;
mod memory;
pub(crate) mod monitor;
mod outbox;
pub mod pause;
pub mod pubsub;
mod push;
pub(crate) mod table;
pub mod tracking;
pub mod wait_state;

use std::sync::Arc;

use self::key_events::KeyEvents;
use self::monitor::Monitors;
use self::pause::Pause;
use self::pubsub::PubSub;
use self::table::ClientTable;
use self::tracking::Tracking;
use crate::configuration::config::Limits;
use crate::configuration::settings::Settings;

/// The clients of a server.
pub struct Clients {
    pub table: Arc<ClientTable>,
    pub pubsub: Arc<PubSub>,
    pub tracking: Arc<Tracking>,
    pub(crate) key_events: Arc<KeyEvents>,
    pub pause: Arc<Pause>,
    pub(crate) monitors: Monitors,
}

impl Clients {
    pub fn new(
        workers: usize,
        settings: &Arc<Settings>,
        limits: &Limits,
        for_tracking: ferrokit_work::Allowance,
    ) -> Self {
        let table = ClientTable::new(workers, Arc::clone(settings), limits.output_hard_bytes);
        let table = Arc::new(table);
        let pubsub = Arc::new(PubSub::new(limits.subscription_bytes));
        let tracking =
            Arc::new(Tracking::new(Arc::clone(&table), Arc::clone(settings), for_tracking));
        let key_events = Arc::new(KeyEvents::new(Arc::clone(&pubsub), Arc::clone(&tracking)));
        Self {
            table,
            pubsub,
            tracking,
            key_events,
            pause: Arc::default(),
            monitors: Monitors::default(),
        }
    }
}
