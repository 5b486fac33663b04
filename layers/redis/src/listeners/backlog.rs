//! What waits in a store for a consumer or a peer, and so is not its users' data.
//!
//! Each backlog bounds itself, and keeps its [`Share`] of the store's sum current. A limit on the
//! data leaves that sum out. So an absent peer evicts no key, and stops no write of another key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A share is rounded down to this, so that few writes touch the sum.
const GRAIN_BYTES: u64 = 4 << 10;
/// About what an engine counts for an entry beside its value.
pub const ENTRY_OVERHEAD_BYTES: u64 = 80;

/// The size of some backlogs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BacklogBytes {
    /// In the engine.
    pub stored: u64,
    /// In copies that memory holds beside it.
    pub held: u64,
}

#[derive(Debug, Default)]
struct Gauges {
    stored: AtomicU64,
    held: AtomicU64,
}

/// All backlogs of a store.
#[derive(Debug, Default)]
pub struct Backlogs {
    sum: Arc<Gauges>,
    pub(crate) lack_space: AtomicBool,
}

impl Backlogs {
    /// Their size. It is cheap enough to be asked before each write.
    #[inline]
    pub fn bytes(&self) -> BacklogBytes {
        let Gauges { stored, held } = &*self.sum;
        BacklogBytes { stored: stored.load(Ordering::Relaxed), held: held.load(Ordering::Relaxed) }
    }

    /// Adds a backlog, which is empty at first.
    pub fn share(&self) -> Share {
        Share { sum: Arc::clone(&self.sum), own: Gauges::default() }
    }

    /// Whether the engine is full. A backlog should then keep only what it must.
    pub fn lack_space(&self) -> bool {
        self.lack_space.load(Ordering::Relaxed)
    }
}

/// One backlog. It counts until it is dropped.
#[derive(Debug)]
pub struct Share {
    sum: Arc<Gauges>,
    own: Gauges,
}

impl Share {
    /// Tells its size. Call it before a write that adds to the backlog, or right after it. Two calls
    /// must not overlap.
    pub fn set(&self, bytes: BacklogBytes) {
        replace(&self.own.stored, &self.sum.stored, bytes.stored);
        replace(&self.own.held, &self.sum.held, bytes.held);
    }
}

fn replace(own: &AtomicU64, sum: &AtomicU64, bytes: u64) {
    let bytes = bytes - bytes % GRAIN_BYTES;
    if own.load(Ordering::Relaxed) != bytes {
        let earlier = own.swap(bytes, Ordering::Relaxed);
        sum.fetch_add(bytes.wrapping_sub(earlier), Ordering::Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(BacklogBytes::default());
    }
}

/// The size of a ring of keys, whose entries stay until they are overwritten.
#[derive(Debug, Default)]
pub struct RingBytes {
    places: Vec<u32>,
    sum: u64,
}

impl RingBytes {
    /// Notes the length of the value in a place. `None` if it is deleted.
    pub fn set(&mut self, place: usize, value_bytes: Option<usize>) {
        if self.places.len() <= place {
            self.places.resize(place + 1, 0);
        }
        let bytes = value_bytes.map_or(0, |bytes| bytes as u64 + ENTRY_OVERHEAD_BYTES);
        self.sum = self.sum + bytes - u64::from(self.places[place]);
        self.places[place] = bytes as u32;
    }

    /// The bytes of all entries.
    pub fn sum(&self) -> u64 {
        self.sum
    }
}
