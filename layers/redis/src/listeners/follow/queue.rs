//! [`Queue`]: the keys that one follower has not yet taken.

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::lock;

use crate::concurrency::key_name::KeyHash;
use crate::layout::type_name::TypeName;

/// A follower that is further behind forgets its keys, and must compare all.
const PENDING_BYTES_MAX: usize = 64 << 20;
const KEY_OVERHEAD_BYTES: usize = 48;
const RECENT_KEYS: usize = 1024;

pub(crate) struct Queue {
    pub(super) database: KeyspaceId,
    pub(super) prefixes: Vec<Box<[u8]>>,
    /// A follower of a type has no prefixes.
    pub(super) value_type: Option<TypeName>,
    pending: Mutex<Pending>,
    /// A commit of several covered keys shares it until it has noted them. It is taken after the
    /// claims of keys, and before the latches of pages.
    pub(super) gate: Arc<async_lock::RwLock<()>>,
    /// The number of such commits that have begun.
    pub(super) commits: AtomicU64,
}

#[derive(Default)]
struct Pending {
    /// In the order of their first changes.
    keys: VecDeque<Box<[u8]>>,
    /// The number of keys that were ever added, which wraps around.
    added: u32,
    /// By the hash of a key, the value of `added` when the last such key came. It finds most
    /// repetitions, and the others do no harm.
    recent: Vec<u32>,
    bytes: usize,
    has_gap: bool,
}

impl Queue {
    pub(crate) fn new(
        database: KeyspaceId,
        prefixes: Vec<Box<[u8]>>,
        value_type: Option<TypeName>,
    ) -> Self {
        Self {
            database,
            prefixes,
            value_type,
            pending: Mutex::default(),
            gate: Arc::default(),
            commits: AtomicU64::new(0),
        }
    }

    pub(super) fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the number of pending keys if the key is a new one, and otherwise 0.
    pub(crate) fn add(&self, key: &[u8]) -> usize {
        let mut pending = lock(&self.pending);
        if pending.bytes > PENDING_BYTES_MAX {
            *pending = Pending::gap();
        }
        if pending.add(key) { pending.keys.len() } else { 0 }
    }

    pub(super) fn covers_several<'k>(
        &self,
        keys: impl Iterator<Item = (KeyspaceId, &'k [u8])>,
    ) -> bool {
        let mut covered =
            keys.filter(|(database, key)| *database == self.database && self.covers(key));
        covered.nth(1).is_some()
    }

    pub(super) fn take(&self, count: usize) -> Vec<Box<[u8]>> {
        let mut pending = lock(&self.pending);
        if pending.keys.len() <= count {
            pending.bytes = 0;
            return std::mem::take(&mut pending.keys).into();
        }
        let keys: Vec<_> = pending.keys.drain(..count).collect();
        pending.bytes -= keys.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum::<usize>();
        keys
    }

    pub(super) fn note_gap(&self) {
        *lock(&self.pending) = Pending::gap();
    }

    pub(super) fn take_gap(&self) -> bool {
        std::mem::take(&mut lock(&self.pending).has_gap)
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.pending).keys.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        let pending = lock(&self.pending);
        pending.keys.is_empty() && !pending.has_gap
    }
}

impl Pending {
    fn gap() -> Self {
        Self { has_gap: true, ..Self::default() }
    }

    /// Returns `false` if the key is known to be pending.
    fn add(&mut self, key: &[u8]) -> bool {
        self.recent.resize(RECENT_KEYS, 0);
        let recent =
            &mut self.recent[KeyHash::of(KeyspaceId::DEFAULT, key).0 as usize % RECENT_KEYS];
        let place = self.keys.len().checked_sub(self.added.wrapping_sub(*recent) as usize);
        if place.and_then(|place| self.keys.get(place)).is_some_and(|known| **known == *key) {
            return false;
        }
        *recent = self.added;
        self.added = self.added.wrapping_add(1);
        self.keys.push_back(key.into());
        self.bytes += key.len() + KEY_OVERHEAD_BYTES;
        true
    }
}
