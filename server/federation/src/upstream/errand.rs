//! [`Errand`]: consecutive requests of one client for one upstream.

use std::sync::Arc;

use ferrokit_redis_client::Requests;

use super::Upstream;

pub(crate) struct Errand {
    pub(crate) upstream: Arc<Upstream>,
    /// Each has its own reply: that of its last command.
    pub parts: Vec<Requests>,
    pub kind: Kind,
    pub(crate) writes: bool,
    /// It may wait for as long as its client does.
    pub(crate) may_block: bool,
    /// The keys for which it may wait there, or which it watches.
    pub(crate) awaited_keys: Vec<Box<[u8]>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Pipeline,
    /// The one part begins to watch keys.
    Watch,
    /// The one part is a transaction.
    Exec,
}
