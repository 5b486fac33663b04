//! Prefetching the buckets and records of keys into the CPU's caches, for later operations.

use ferrokit_engine::KeyspaceId;

use crate::index::table::Access;
use crate::interrupt::Attempt;
use crate::store::{Name, Store};

/// The keys of one step: about as many cache misses as a CPU can have outstanding.
const KEYS_PER_STEP: usize = 16;

impl Store {
    /// Prefetches the keys' buckets, then their records, so that the cache misses overlap.
    pub(crate) fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) {
        for keys in keys.chunks(KEYS_PER_STEP) {
            // Prefetching is only a hint, so interrupts are ignored.
            let _ = self.prefetch_step(keyspace, keys);
        }
    }

    fn prefetch_step(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> Attempt<()> {
        let guard = self.epochs.enter();
        let physical = self.keyspaces.load(&guard)?.of(keyspace)?.id();
        let table = &self.index.tables(&guard).current;
        let mut names: [Option<Name<'_>>; KEYS_PER_STEP] = [None; KEYS_PER_STEP];
        for (name, key) in names.iter_mut().zip(keys) {
            let hashed = self.name(physical, key);
            table.prefetch(hashed.hash);
            *name = Some(hashed);
        }
        for name in names.iter().flatten() {
            if let Ok(Some((_, entry))) = table.find(name.hash, Access::Mover) {
                self.log.prefetch(entry.address());
            }
        }
        Ok(())
    }
}
