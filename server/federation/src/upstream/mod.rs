//! [`Upstream`]: a server outside the cluster that has the keys of some prefixes.
//!
//! All clients share one login there, so they can share links. A link serves one errand at a time,
//! and returns to its pool only after all replies have come.
//!
//! | module | subject |
//! |---|---|
//! | `pool` | opens links, and keeps the idle ones |
//! | `errand`, `relay` | the requests for an upstream; carries them out |
//! | [`health`] | failures, and the figures that show them |

pub(crate) mod errand;
pub(crate) mod health;
mod pool;
mod relay;

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use ferrokit_protocol::Protocol;
use ferrokit_server_core::configuration::settings::Settings;

use self::health::Health;
use self::pool::Pool;
use crate::parameters::FederationSettings;
use crate::parameters::upstreams::UpstreamUrl;

pub(crate) use self::relay::{Forwarder, Progress};

pub struct Upstream {
    pub(crate) url: UpstreamUrl,
    /// One for each worker, whose runtime polls its links.
    pools: Box<[Pool]>,
    health: Health,
    /// It has left the parameters. An idle session may still hold it, so it must keep no links.
    is_retired: AtomicBool,
}

impl Upstream {
    pub fn new(url: UpstreamUrl, workers: usize) -> Self {
        let pools = (0..workers).map(|_| Pool::default()).collect();
        Self { url, pools, health: Health::default(), is_retired: AtomicBool::new(false) }
    }
}

/// Whether both have the same keys. A new password does not change that.
impl PartialEq for Upstream {
    fn eq(&self, other: &Self) -> bool {
        self.url.name == other.url.name
            && self.url.host == other.url.host
            && self.url.port == other.url.port
            && self.url.user == other.url.user
    }
}

/// What an errand to an upstream needs of the server and of the client.
pub struct Sender<'s> {
    pub settings: &'s Settings,
    pub(crate) worker: usize,
    pub protocol: Protocol,
    pub database: u32,
    pub reply_bytes_max: usize,
}

impl Sender<'_> {
    fn pool_size(&self) -> usize {
        self.settings.federation().pool_size.get_unsigned() as usize
    }

    fn time_limit(&self) -> Duration {
        Duration::from_millis(self.settings.federation().timeout.get_unsigned())
    }
}
