//! Updates of several keys that share one operation of the engine. They are the usual case of
//! commands such as INCR in a pipeline, and never wait.

use ferrokit_engine::{Entry, KeyspaceId, UpdateAt};
use smallvec::SmallVec;

use super::Db;
use crate::concurrency::key_name::KeyHash;
use crate::store::Store;

/// The engine takes no more keys at once, unless they repeat.
const USUAL_KEYS: usize = 16;

impl Store {
    /// Loads the entries and the locks of keys into the processor's cache.
    pub fn prefetch_entries_and_locks(&self, keyspace: KeyspaceId, keys: &[&[u8]]) {
        self.engine().prefetch(keyspace, keys);
        self.prefetch(keyspace, keys);
    }
}

impl Db<'_> {
    /// Overwrites the stored forms of the first keys, and returns how many. It ends at a key that is
    /// absent, locked or recorded, or that `change` leaves alone. The caller tells the listeners.
    pub(crate) fn update_in_place(&mut self, keys: &[&[u8]], change: &mut UpdateAt<'_>) -> usize {
        if self.overlay.is_some() {
            return 0;
        }
        let Self { store, keyspace, .. } = *self;
        let mut writes = SmallVec::<[_; USUAL_KEYS]>::new();
        let mut if_free = |index: usize, entry: Entry<'_>, out: &mut Vec<u8>| {
            let key = keys[index];
            let hash = KeyHash::of(keyspace, key);
            let Some(write) = store.stripes().try_write(keyspace, key, hash) else { return false };
            writes.push((write, entry.expire_at));
            // A hook can only be ruled out while the key is held.
            !store.needs_overlay(keyspace, key) && change(index, entry, out)
        };
        let updated = store.commit_in_place(keyspace, keys, &self.write_options(), &mut if_free);
        self.tally.join(updated.ticket);
        for (index, (mut write, expire_at)) in writes.drain(..).enumerate() {
            if index >= updated.count {
                write.abandon();
                continue;
            }
            self.touch_hashed(write.hash());
            expire_at.into_iter().for_each(|at| self.note_expiry(&mut write, keys[index], at));
        }
        updated.count
    }
}
