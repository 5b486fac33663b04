//! Removal of expired entries.
//!
//! Expiry follows the system's clock, which may step back. An entry that an operation has treated
//! as expired must not return then. So the operation writes a tombstone for it before it completes.
//! The log record of the tombstone becomes durable with the next write that requires durability; no
//! read waits for it. Each version gets one such tombstone, so that the change feed reports each
//! expiry once.
//!
//! A version that cannot be removed at once goes into a queue, and reads treat it as absent. The
//! read that met it then waits for its removal. If that fails, or the read is dropped, the expiry
//! job removes it. Flushes and compactions add the expired versions they find to the same queue.
//!
//! | module | subject |
//! |---|---|
//! | `due` | finds expired versions through the indexes of memtables and tables |
//! | `listed` | checks whether such a version is the newest of its key, and removes it |
//! | `summary` | counts the entries that expire |

mod due;
mod listed;
mod summary;

use ferrokit_engine::{Durability, Entry, Result, UnixMillis};

pub(crate) use self::due::remove_due;
pub(crate) use self::listed::remove_listed;
pub(crate) use self::summary::summary;
use crate::lookup::expiry_queue::{ExpiredVersion, QueuedExpiries};
use crate::lookup::{self, View};
use crate::records::Kind;
use crate::records::key::{HashedKey, split_stored_key};
use crate::records::wal::LogChange;
use crate::tables::{Fault, Found, HeldBlocks};
use crate::tree::counters::count;
use crate::tree::tally::{CountedWrite, Replaced};
use crate::tree::write_throttle::Load;
use crate::tree::{Tree, WriterState};

/// The versions that are removed in one critical section of the write lock.
const REMOVED_AT_A_TIME: usize = 128;

/// Whether a version has expired by the clock, or was treated as expired before.
#[inline]
pub(crate) fn has_expired(
    tree: &Tree,
    queued_expiries: &QueuedExpiries,
    key: &[u8],
    found: &Found<'_>,
) -> bool {
    found.expire_at.is_some()
        && (Entry::is_expired_at(found.expire_at, tree.clock.now())
            || queued_expiries.has(key, found.sequence))
}

/// Removes versions that an operation has treated as expired. They were the newest of their keys in
/// `view` at `sequence`. Returns those that are only queued, for [`remove_queued`].
#[cold]
pub(crate) fn remove(
    tree: &Tree,
    view: &View,
    sequence: u64,
    held: &HeldBlocks,
    mut expired: Vec<ExpiredVersion>,
) -> Vec<ExpiredVersion> {
    // An operation may have met a version twice.
    expired.sort_unstable();
    expired.dedup();
    let mut queued = Vec::new();
    for part in expired.chunks(REMOVED_AT_A_TIME) {
        for left in try_remove(tree, view, sequence, held, part) {
            tree.queue_expired(left.clone());
            queued.push(left.clone());
        }
    }
    queued
}

/// Removes the versions that a read has queued. A failure leaves them to the expiry job, so that a
/// full device fails no read.
pub(crate) async fn remove_queued(tree: &Tree, queued: Vec<ExpiredVersion>) {
    for part in queued.chunks(REMOVED_AT_A_TIME) {
        // Reads treat them as absent, whatever the clock says.
        if Box::pin(remove_listed(tree, part, None, UnixMillis(0))).await.is_err() {
            return;
        }
        part.iter().for_each(|version| tree.expiry.remove(version));
    }
}

/// Returns the versions that cannot be removed without waiting.
fn try_remove<'e>(
    tree: &Tree,
    view: &View,
    sequence: u64,
    held: &HeldBlocks,
    expired: &'e [ExpiredVersion],
) -> Vec<&'e ExpiredVersion> {
    let mut writer = tree.lock_writer();
    let now = tree.view.load_full();
    if Load::of(&now).is_overfull(&tree.config) {
        // Tombstones must not exceed the limit on memtables either.
        return expired.iter().collect();
    }
    // The version that the reader found in the tables is still the newest there unless versions
    // were added since. Ingested tables are in the view before their sequence is visible.
    let knows_tables = now.table_epoch == view.table_epoch && sequence >= now.ingested_sequence;
    let mut removed = Vec::with_capacity(expired.len());
    let mut left = Vec::new();
    for version in expired {
        match is_newest_in_memtables(&now, &version.0.clone().into(), version.1) {
            Some(false) => {}
            None if !knows_tables => left.push(version),
            _ => match measure(tree, &now, version, held) {
                Ok(replaced) => removed.push((version, replaced)),
                Err(_) => left.push(version),
            },
        }
    }
    if put_tombstones(tree, &mut writer, &now, &removed).is_err() {
        left.extend(removed.iter().map(|(version, _)| version));
    }
    left
}

/// What the inventory has to know of a version. Without an inventory nothing is read.
fn measure(
    tree: &Tree,
    view: &View,
    (key, sequence): &ExpiredVersion,
    held: &HeldBlocks,
) -> Result<Replaced, Fault> {
    if !tree.inventory.is_wanted() {
        return Ok(Replaced::DROPPED);
    }
    let found =
        lookup::get(view, &key.clone().into(), *sequence, held, |found| match found.kind {
            Kind::Put => Ok(Replaced::of(&found, found.len(held)?)),
            Kind::Delete => Ok(Replaced::DROPPED),
        })?;
    found.unwrap_or(Ok(Replaced::DROPPED))
}

/// Whether this is the newest version of the key; `None` if no memtable has the key.
fn is_newest_in_memtables(view: &View, key: &HashedKey, sequence: u64) -> Option<bool> {
    let newest = view.memtables().find_map(|memtable| memtable.get(key, u64::MAX))?;
    Some(newest.sequence() == sequence && newest.kind() == Kind::Put)
}

/// Writes tombstones over versions that are the newest of their keys.
fn put_tombstones(
    tree: &Tree,
    writer: &mut WriterState,
    view: &View,
    expired: &[(&ExpiredVersion, Replaced)],
) -> Result<()> {
    let mut changes = Vec::with_capacity(expired.len());
    let mut counted = Vec::new();
    for ((key, sequence), replaced) in expired {
        let Some((physical, user_key)) = split_stored_key(key) else { continue };
        // The keyspace may have been cleared since.
        let Some(keyspace) = view.keyspaces.logical(physical) else { continue };
        if !view.is_range_deleted(key, *sequence, u64::MAX) {
            changes.push(LogChange::Expired { keyspace, key: user_key });
            let key_len = user_key.len();
            let old = Some(*replaced);
            counted.push(CountedWrite { keyspace, key_len, old, new_len: None });
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    tree.apply(writer, changes.iter().copied(), Durability::Memory)?;
    for write in &counted {
        writer.count_write(view, write);
        count(&tree.counters.expired_keys);
    }
    Ok(())
}
