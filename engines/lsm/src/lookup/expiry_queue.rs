//! [`ExpiryQueue`]: expired versions that have no tombstone yet. Lookups treat them as absent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;

use crate::records::key::StoredKey;

/// The longest queue. Further versions are queued when an operation meets them again.
const WAITING_MAX: usize = 1 << 14;

/// An expired version: its key and its sequence.
pub(crate) type ExpiredVersion = (StoredKey, u64);

/// The versions that have expired and wait for the expiry job.
#[derive(Debug, Default)]
pub(crate) struct ExpiryQueue {
    waiting: Mutex<Arc<Waiting>>,
    /// The length of the queue, to be read without the lock.
    count: AtomicUsize,
}

/// Sequences by key.
type Waiting = BTreeMap<StoredKey, u64>;

/// The content of the expiry queue at one moment.
///
/// A reader takes it before it takes its sequence. So it finds an expired version either here or
/// replaced by a tombstone.
#[derive(Clone, Default)]
pub(crate) struct QueuedExpiries(Option<Arc<Waiting>>);

impl QueuedExpiries {
    #[inline]
    pub(crate) fn has(&self, key: &[u8], sequence: u64) -> bool {
        self.0.as_ref().is_some_and(|queued_expiries| queued_expiries.get(key) == Some(&sequence))
    }
}

impl ExpiryQueue {
    /// The queued versions. Normally there are none.
    #[inline]
    pub(crate) fn queued(&self) -> QueuedExpiries {
        if self.count.load(Ordering::Acquire) == 0 {
            return QueuedExpiries::default();
        }
        QueuedExpiries(Some(Arc::clone(&lock(&self.waiting))))
    }

    /// Queues a version, unless the queue is full.
    pub(crate) fn note(&self, (key, sequence): ExpiredVersion) {
        self.change(|waiting| {
            if waiting.len() < WAITING_MAX {
                waiting.insert(key, sequence);
            }
        });
    }

    pub(crate) fn first(&self) -> Option<ExpiredVersion> {
        lock(&self.waiting).first_key_value().map(|(key, sequence)| (key.clone(), *sequence))
    }

    pub(crate) fn remove(&self, (key, sequence): &ExpiredVersion) {
        self.change(|waiting| {
            if waiting.get(key) == Some(sequence) {
                waiting.remove(key);
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = lock(&self.waiting);
        // Copies the map only while a reader uses it.
        let waiting = Arc::make_mut(&mut waiting);
        change(waiting);
        self.count.store(waiting.len(), Ordering::Release);
    }
}
