//! [`Errand`]: requests that other servers answer.
//!
//! A seam keeps the requests, and blocks the session. After the batch, the connection has that seam
//! carry them out.

use std::sync::Arc;

use ferrokit_engine::KeyspaceId;

use crate::access::user::User;
use crate::clients::client::Client;
use crate::commands::Services;
use crate::statistics::counters::WorkerStats;

/// What the connection knows of such requests.
#[derive(Clone, Copy)]
pub struct Errand {
    pub carrier: Carrier,
    /// It may wait for as long as its client does, so it is dropped when the client leaves.
    pub may_block: bool,
}

/// The seam that has the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Carrier {
    Router,
    Rules,
}

/// The client of an errand.
pub struct Sender {
    pub services: Arc<Services>,
    pub client: Arc<Client>,
    pub user: Arc<User>,
    pub worker: usize,
    pub database: KeyspaceId,
    /// False after CLIENT REPLY OFF or SKIP.
    pub is_answered: bool,
}

impl Sender {
    pub fn stats(&self) -> &WorkerStats {
        &self.services.statistics.workers[self.worker]
    }
}

/// How far an errand has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    Done,
    /// It goes on when the client has taken the replies so far.
    Partial,
    /// A request may have run. Only the end of its connection tells that to the client.
    Lost,
}
