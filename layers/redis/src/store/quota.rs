//! The quota of a store, as far as one large write is concerned.
//!
//! A server compares the data with the quota before each command. That cannot stop a command that
//! writes many times the quota by itself.

use std::sync::atomic::Ordering;

use ferrokit_protocol::refusal::Result;
use ferrokit_work::{Stop, fail_with};

use super::Store;

/// A smaller write is never refused, so it does not ask the engine for its bytes.
pub(crate) const LARGE_WRITE_BYTES: usize = 1 << 20;

const FAR_BEYOND: Stop = Stop("OOM the command would take the data beyond twice 'maxmemory'");

impl Store {
    /// Refuses the large writes of clients that would take the data beyond twice `bytes`. 0 is no quota.
    pub fn set_quota_bytes(&self, bytes: u64) {
        self.settings.quota_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Comes before a write that adds up to `bytes`.
    #[inline]
    pub(crate) fn admit_write(&self, bytes: usize) -> Result<()> {
        if bytes < LARGE_WRITE_BYTES { Ok(()) } else { self.admit_part_of_large_write(bytes) }
    }

    /// The same for a part of any size. The engine has the earlier parts already.
    #[cold]
    pub(crate) fn admit_part_of_large_write(&self, bytes: usize) -> Result<()> {
        let quota = self.settings.quota_bytes.load(Ordering::Relaxed);
        // What a relay, a move or a peer writes is acknowledged already.
        let is_of_client = ferrokit_work::with_current(|_| ()).is_some();
        let inventory = self.engine().as_inventory().filter(|_| quota != 0 && is_of_client);
        let Some(inventory) = inventory else { return Ok(()) };
        let used = inventory.usage().bytes.saturating_sub(self.backlogs().bytes().stored);
        let fits = used.saturating_add(bytes as u64) <= quota.saturating_mul(2);
        if fits { Ok(()) } else { Err(fail_with(FAR_BEYOND).into()) }
    }
}
