//! Prefetching the buckets and records of keys into the CPU's caches, for later operations.

use ferrokit_engine::KeyspaceId;

use crate::index::table::{Access, Table};
use crate::interrupt::Attempt;
use crate::log::record::Record;
use crate::store::{Name, Store};

/// The keys of one step: about as many cache misses as a CPU can have outstanding.
pub(crate) const KEYS_PER_STEP: usize = 16;

impl Store {
    /// Prefetches the keys' buckets, then their records, then the rest of their values, so that the cache misses overlap.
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
            table.prefetch_overflow(table.bucket_of(name.hash.low()));
        }
        let mut records = [None; KEYS_PER_STEP];
        for (record, name) in records.iter_mut().zip(names.iter().flatten()) {
            *record = self.prefetch_record(table, name);
        }
        records.iter().flatten().for_each(Record::prefetch_value);
        Ok(())
    }

    /// Prefetches the start of the first record of a key's chain, which is nearly always the key's,
    /// and returns that record. The caller is in an epoch.
    #[inline]
    pub(super) fn prefetch_record(&self, table: &Table, name: &Name<'_>) -> Option<Record<'_>> {
        let (_, entry) = table.find(name.hash, Access::Mover).ok()??;
        let address = Some(entry.address()).filter(|address| *address >= self.log.head())?;
        let record = self.log.record(address);
        record.prefetch();
        Some(record)
    }
}
