//! [`Errand`]: consecutive requests of one client for one upstream.

use std::sync::Arc;

use ferrokit_server_core::network::outbound::push_request;

use super::Upstream;

pub(crate) struct Errand {
    pub(crate) upstream: Arc<Upstream>,
    /// Each has its own reply.
    pub parts: Vec<Part>,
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

/// Commands, of which the reply of the last one counts.
#[derive(Default)]
pub(crate) struct Part {
    pub(super) requests: Vec<u8>,
    pub count: usize,
}

impl Part {
    pub(crate) fn with<'w>(mut self, words: impl IntoIterator<Item = &'w [u8]>) -> Self {
        push_request(&mut self.requests, &Vec::from_iter(words));
        self.count += 1;
        self
    }
}
