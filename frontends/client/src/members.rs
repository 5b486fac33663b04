//! [`Members`]: the client addresses that a cluster has named.

use ferrokit_proto::v1::LocateResponse;

#[derive(Default)]
pub(crate) struct Members {
    version: u64,
    pub(crate) addresses: Vec<String>,
}

impl Members {
    /// A node that lags, has just started or was removed may add members, but takes none away.
    pub(crate) fn update(&mut self, answer: &LocateResponse) {
        if answer.version >= self.version && !answer.addresses.is_empty() {
            self.version = answer.version;
            self.addresses.clear();
        }
        self.add(&answer.addresses);
    }

    pub(crate) fn add(&mut self, addresses: &[String]) {
        self.addresses.extend_from_slice(addresses);
        self.addresses.sort_unstable();
        self.addresses.dedup();
    }
}
