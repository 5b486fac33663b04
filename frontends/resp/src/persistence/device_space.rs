//! [`DeviceSpace`]: whether the device that holds the data is full.
//!
//! A write that the engine refuses for want of space sets the state. When no write was refused for
//! some seconds, a small write probes whether there is space again.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::{Durability, Error, KeyspaceId, WriteOptions};
use ferrokit_redis::Refusal;
use ferrokit_redis::refusal::is_device_full;

use super::Persistence;

/// Seconds without a refused write before the device is probed.
const QUIET_SECS: u64 = 3;

/// The key of the probing write.
const PROBE_KEY: &[u8] = b"\0ferrokit-server: is there space?";
/// As large as ordinary values: a smaller one may find room in a file that is not full.
const PROBE_BYTES: usize = 64 << 10;

/// Whether the device of the data is full.
#[derive(Debug, Default)]
pub(crate) struct DeviceSpace {
    /// Seconds until the next probe, from 1 on; 0 while there is space.
    secs_until_probe: AtomicU64,
}

impl DeviceSpace {
    /// Whether writes are refused for want of space.
    pub(crate) fn is_full(&self) -> bool {
        self.secs_until_probe.load(Ordering::Relaxed) != 0
    }
}

impl Persistence {
    /// Notes why a command was refused, if the engine refused it.
    pub(crate) fn note_refusal(&self, refusal: &Refusal) {
        if let Refusal::Engine(error) = refusal {
            self.note_engine_error(error);
        }
    }

    /// Notes an error of the engine. That the device is full is logged once.
    pub(crate) fn note_engine_error(&self, error: &Error) {
        if !is_device_full(error) {
            return;
        }
        if self.device_space.secs_until_probe.swap(QUIET_SECS, Ordering::Relaxed) == 0 {
            tracing::error!(%error, "the device of the data is full: writes are refused");
        }
    }

    /// Whether the engine accepts a probing write. The entry expires at once. It is in a keyspace
    /// that no client reads, if the engine has more keyspaces than there are databases. A deletion
    /// would prove nothing, since a full device still accepts what frees space.
    async fn takes_probe(&self) -> bool {
        let capabilities = self.engine().capabilities();
        let last = capabilities.max_keyspaces.saturating_sub(1);
        let value = vec![0; capabilities.max_value_bytes.min(PROBE_BYTES)];
        let keyspace = KeyspaceId(self.store().databases().min(last));
        let expire_at = Some(self.host.env.clock.now().plus(1));
        let options = WriteOptions::with_durability(self.store().durability());
        self.engine().put(keyspace, PROBE_KEY, &value, expire_at, &options).await.is_ok()
    }

    /// Probes the device when it is time to. It is called every second.
    pub(crate) async fn probe_device_space(&self) {
        let left = &self.device_space.secs_until_probe;
        let order = Ordering::Relaxed;
        match left.load(order) {
            0 => {}
            1 => {
                // This makes a stalled log try again.
                let is_synced = self.engine().sync(Durability::Synced).await.is_ok();
                if is_synced
                    && self.takes_probe().await
                    && left.compare_exchange(1, 0, order, order).is_ok()
                {
                    tracing::info!("the device of the data has space again");
                }
            }
            // A write that is refused meanwhile restarts the count. The order of the two does not
            // matter.
            _ => {
                left.fetch_sub(1, order);
            }
        }
    }
}
