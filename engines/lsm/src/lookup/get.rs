//! Point lookups.

use crossbeam_epoch as epoch;

use super::View;
use super::doubt::unless_in_doubt;
use crate::records::key::HashedKey;
use crate::tables::{CachedBlocks, Fault, Found, HeldBlocks, TableSet};

/// The newest version of `key` up to `sequence`, which may be a tombstone. `visit` is called at
/// most once, after all needed blocks are in memory.
pub(crate) fn get<R>(
    view: &View,
    key: &HashedKey,
    sequence: u64,
    held: &HeldBlocks,
    visit: impl FnOnce(Found<'_>) -> R,
) -> Result<Option<R>, Fault> {
    for memtable in view.memtables().filter(|memtable| !memtable.is_empty()) {
        if let Some(entry) = memtable.get(key, sequence) {
            return Ok(Some(visit(Found::in_memtable(entry))));
        }
    }
    get_from_tables(&view.table_set, key, sequence, held, visit)
}

/// As [`get`], but searches only the tables.
pub(crate) fn get_from_tables<R>(
    table_set: &TableSet,
    key: &HashedKey,
    sequence: u64,
    held: &HeldBlocks,
    visit: impl FnOnce(Found<'_>) -> R,
) -> Result<Option<R>, Fault> {
    let pinned = epoch::pin();
    let blocks = CachedBlocks::new(&pinned, held);
    let mut newest = None;
    // Newer versions are found first: level 0 from newest to oldest, then level by level.
    for table in table_set.tables_with(&key.key) {
        table.prefetch_place(key.hash);
        if table.may_contain(key.hash)
            && let Some(found) = table.find(key, sequence, &blocks)?
        {
            newest = Some(found);
            break;
        }
    }
    if !table_set.holes.is_empty() {
        newest = unless_in_doubt(&table_set.holes, &key.key, newest, sequence);
    }
    Ok(newest.map(visit))
}
