//! The store behind a [`Db`]: what a setup, a job or a transaction of a module's own needs.
//!
//! A handler gets its [`Db`] from the server. Other code makes one with [`Store::db`], for the
//! database of a [`KeyspaceId`]. The [`Tally`] of that `Db` collects a [`CommitTicket`], and
//! [`Store::committed`] waits until the data that were read or written are durable.
//!
//! | to | use |
//! |---|---|
//! | keep state in memory | [`Store::attach`], [`Store::attached`] |
//! | keep definitions in the store | [`Db::records`], [`Db::set_records`] |
//! | change several keys atomically | [`Db::key_set`], [`Db::begin`], [`Db::within`], [`Db::commit`] |
//! | visit all keys | [`Db::sweep`] or [`sweep_type`], from a [`SweepCursor`] |
//! | learn which keys have changed since a file was saved | [`Store::version`], [`Store::keep_log`], [`Store::visit_keys_changed_since`] |
//! | take definitions from an RDB file of Redis | [`Store::add_importer`] |

pub use ferrokit_engine::{CommitTicket, Durability, Entry, KeyspaceId, SweepCursor, Swept};
pub use ferrokit_redis::rdb::{Imported, Importer, Item, ModuleData};
pub use ferrokit_redis::records::Records;
pub use ferrokit_redis::transfer::KeptLog;
pub use ferrokit_redis::{ClientId, KeySet, Scope, Store, Tally, Transaction};

use crate::failure::skipping_damage;
use crate::types::{KeyType, TypeName};
use crate::{Db, Result, VisitBytes};

const SWEPT_AT_ONCE: usize = 256;

/// Announces that these keys will be read next, so that their cache misses can overlap.
#[inline]
pub fn prefetch(db: &Db<'_>, keys: &[&[u8]]) {
    db.store().engine().prefetch(db.keyspace(), keys);
}

/// The most bytes that one commit can write. A value that changes more is copied first.
pub fn commit_bytes_max(store: &Store) -> usize {
    store.engine().capabilities().max_batch_bytes
}

/// Visits the next few keys of a module's type, pauses, and returns the cursor to go on from. It
/// skips what is damaged.
pub async fn sweep_type(
    db: &mut Db<'_>,
    name: TypeName,
    cursor: &SweepCursor,
    visit: &mut VisitBytes<'_>,
) -> Result<Option<SweepCursor>> {
    let mut visit = |key: &[u8], entry: Entry<'_>| {
        if KeyType::of(entry.value) == KeyType::Module(name) {
            visit(key);
        }
    };
    let swept = skipping_damage(db.sweep(cursor, SWEPT_AT_ONCE, &mut visit)).await.0?;
    db.store().pause().await;
    Ok(swept.next)
}
