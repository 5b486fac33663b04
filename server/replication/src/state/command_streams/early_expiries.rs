//! [`EarlyExpiries`]: the keys that get an expiry while the server does not watch for expiries.
//!
//! Watching costs a reader of the engine's log, so it begins only with the first expiry. A key may be
//! gone by then, and is checked by its name.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::KeyspaceId;
use ferrokit_server_core::system::lock;
use tokio::sync::Notify;

/// Beyond this, an expired key may stay on a replica, where no client sees it.
const BYTES_MAX: usize = 32 << 20;

/// A key and its database.
pub(crate) type KeyName = (KeyspaceId, Box<[u8]>);

#[derive(Default)]
pub(crate) struct EarlyExpiries {
    is_watched: AtomicBool,
    kept: Mutex<Kept>,
    /// Notified of the first key.
    pub(crate) has_keys: Notify,
}

#[derive(Default)]
struct Kept {
    keys: Vec<KeyName>,
    bytes: usize,
}

impl EarlyExpiries {
    #[inline]
    pub(super) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Acquire)
    }

    pub(crate) fn set_watched(&self, is_watched: bool) {
        self.is_watched.store(is_watched, Ordering::SeqCst);
    }

    pub(crate) fn add(&self, database: KeyspaceId, key: &[u8]) {
        let mut kept = lock(&self.kept);
        if kept.keys.is_empty() {
            self.has_keys.notify_one();
        }
        if kept.bytes < BYTES_MAX {
            kept.bytes += size_of::<KeyName>() + key.len();
            kept.keys.push((database, key.into()));
        }
    }

    pub(crate) fn take(&self) -> Vec<KeyName> {
        std::mem::take(&mut *lock(&self.kept)).keys
    }
}
