//! Taking tombstones out of the index as their page leaves memory.
//!
//! A blind write takes a chain on disk as the sign that its key exists. A tombstone there would make
//! it miscount every key that was deleted or has expired, and is written again. Most tombstones are
//! alone in their chain, because they skip the record that they replace. They hide nothing, so their
//! entry is freed. The record stays in its page, where recovery needs it.
//!
//! A tombstone keeps its entry while the cold index, or a bucket that was shared, may lead to an
//! older record of its key.

use crate::address::LogicalAddress;
use crate::epoch::Guard;
use crate::index::entry::Entry;
use crate::index::table::Access;
use crate::interrupt::Attempt;
use crate::store::{Name, Store};

impl Store {
    /// Frees the entries that lead only to a tombstone in `page`, which is flushed and in memory.
    pub(super) fn unlink_lone_tombstones(&self, page: u64) {
        if self.needs_all_tombstones() {
            return;
        }
        let log2 = self.log.page_words_log2();
        // Pages that the opening has loaded have no count of dead words.
        if self.log.dead_words_of(page) == 0 && page >= self.opened_at.page(log2) {
            return;
        }
        let mut key = Vec::new();
        let mut address = LogicalAddress::new(page, 0, log2);
        while address.page(log2) == page {
            // Only the caller evicts pages, so the record needs no epoch.
            let record = self.log.record(address);
            let header = record.header();
            if record.size_words() == 0 {
                return;
            }
            record.prefetch_later_records();
            if header.is_tombstone() && !header.is_dead() && header.previous() < self.log.begin() {
                let name = self.name_of(record, &mut key);
                // If the bucket is busy, the tombstone stays until it is compacted.
                let _ = self.free_entry(&self.epochs.enter(), &name, address);
            }
            address = address.plus_words(record.size_words() as u64);
        }
    }

    fn free_entry(&self, guard: &Guard<'_>, name: &Name<'_>, head: LogicalAddress) -> Attempt<()> {
        // During a pause the index may be replaced.
        self.keyspaces.load(guard)?;
        let table = self.table_for(name, guard)?;
        // In a shared bucket, the key would go over to another chain, which may have its old value.
        if let Some((slot, entry)) = table.find(name.hash, Access::Shared)?
            && entry.address() == head
            && !table.is_shared(name.hash)
        {
            slot.exchange(entry, Entry::FREE);
        }
        Ok(())
    }
}
