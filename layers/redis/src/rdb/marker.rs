//! The marks that keep a load whole over a crash, and a file from being loaded twice.
//!
//! Both are keys of [`METADATA`] with an empty value. An engine without that keyspace has no marks.
//!
//! | key | exists |
//! |---|---|
//! | `loading` | from before the first write of a load until after its last one |
//! | `used` | once a load has finished, or the store was found with data beside a file |

use ferrokit_engine::{Durability, KeyspaceId, KvEngineExt, WriteOptions};
use ferrokit_protocol::refusal::{Result, unless_damaged};

use crate::db::Listing;
use crate::layout::keyspaces::{DATABASES, METADATA, PAGES};
use crate::listeners::events::ClientId;
use crate::replica::POSITION_KEY;
use crate::store::Store;
use crate::write_path::{Tally, Write};

const LOADING: &[u8] = b"loading";
const USED: &[u8] = b"used";

/// Marks the store durably as being loaded, and then removes all its keys and libraries. No command
/// may use the store until [`finish_load`] or [`discard_unfinished_load`].
///
/// # Errors
/// `NOMERGE` for a store that serves a region; the engine's errors.
pub async fn begin_load(store: &Store) -> Result<()> {
    if store.has_shared_keys() {
        return Err(store.no_merge("a file cannot replace the data of a region"));
    }
    write_mark(store, Write::put(METADATA, LOADING, &[], None)).await?;
    if store.replication_record(POSITION_KEY).await?.is_some() {
        // The store has been a replica. With other data it must not resume.
        store.set_replication_records(&[(POSITION_KEY, None)], Durability::Os).await?;
    }
    clear(store).await
}

/// Makes all writes since [`begin_load`] durable, and then removes its mark. The store counts
/// as [used](is_used) from then on.
///
/// # Errors
/// The engine's errors.
pub async fn finish_load(store: &Store) -> Result<()> {
    let engine = store.engine();
    store.flush_bulk_load().await?;
    store.bypass_feeds().await?;
    engine.sync(engine.capabilities().strongest_durability).await?;
    mark_used(store).await?;
    write_mark(store, Write::delete(METADATA, LOADING)).await?;
    // Blocked clients may find their keys now.
    store.tell_flushed(None, ClientId::default());
    Ok(())
}

/// If a load has begun and not finished, removes all keys and libraries, and returns `true`. Call it
/// after a load has failed, and after each opening.
///
/// # Errors
/// The engine's errors.
pub async fn discard_unfinished_load(store: &Store) -> Result<bool> {
    if !has_unfinished_load(store).await? {
        return Ok(false);
    }
    clear(store).await?;
    write_mark(store, Write::delete(METADATA, LOADING)).await?;
    Ok(true)
}

/// Whether a load has begun and not finished. The store then has only a part of its data.
///
/// # Errors
/// The engine's errors.
pub async fn has_unfinished_load(store: &Store) -> Result<bool> {
    has_mark(store, LOADING).await
}

/// Whether the store has had a load, or was [marked](mark_used). FLUSHALL does not change that.
///
/// # Errors
/// The engine's errors.
pub async fn is_used(store: &Store) -> Result<bool> {
    Ok(unless_damaged(has_mark(store, USED).await)?.unwrap_or(true))
}

/// Records durably that the store has had data, so that it stays empty after a FLUSHALL.
///
/// # Errors
/// The engine's errors.
pub async fn mark_used(store: &Store) -> Result<()> {
    write_mark(store, Write::put(METADATA, USED, &[], None)).await
}

/// Whether the store has no library, no region, and no key in any database. That includes the databases beyond
/// its [limit](Store::limited_to).
///
/// # Errors
/// The engine's errors.
pub async fn is_empty(store: &Store) -> Result<bool> {
    for keyspace in databases(store) {
        if unless_damaged(has_keys(store, keyspace).await)?.unwrap_or(true) {
            return Ok(false);
        }
    }
    Ok(store.libraries().await?.is_empty() && !store.has_region_record().await?)
}

/// Whether a keyspace is known to be empty without a sweep. On a hashed engine each sweep visits all
/// keyspaces.
pub(super) async fn is_surely_empty(store: &Store, keyspace: KeyspaceId) -> Result<bool> {
    let engine = store.engine();
    Ok(engine.capabilities().exact_len && engine.keyspace_len(keyspace).await?.entries == 0)
}

/// All databases that the engine may hold.
pub(super) fn databases(store: &Store) -> impl Iterator<Item = KeyspaceId> {
    (0..DATABASES).map(KeyspaceId).filter(|keyspace| store.has_keyspace(*keyspace))
}

async fn has_keys(store: &Store, keyspace: KeyspaceId) -> Result<bool> {
    Ok(!is_surely_empty(store, keyspace).await?
        && Listing::finds_any(&**store.engine(), keyspace).await?)
}

async fn clear(store: &Store) -> Result<()> {
    let options = store.logged(&WriteOptions::with_durability(store.durability()));
    let mut tally = Tally::default();
    // As a command, so that hooks, watches and caches of clients learn of it.
    let db = store.db(KeyspaceId(0), ClientId::default(), &mut tally);
    let mut db = db.with_durability(options.durability);
    store.forget_region().await?;
    db.flush_all().await?;
    if store.has_keyspace(METADATA) {
        store.set_libraries(&[], &mut tally).await?;
    }
    // The owner records of the pages are left to the reclaimer, which knows them.
    let hidden = databases(store).skip(store.databases() as usize);
    for keyspace in hidden.chain([PAGES]).filter(|keyspace| store.has_keyspace(*keyspace)) {
        tally.join(store.commit(Write::Clear(keyspace), &options).await?.ticket);
    }
    Ok(store.committed(tally.ticket).await?)
}

async fn has_mark(store: &Store, mark: &[u8]) -> Result<bool> {
    Ok(store.has_keyspace(METADATA) && store.engine().get(METADATA, mark).await?.is_some())
}

async fn write_mark<'a>(store: &'a Store, write: Write<'a>) -> Result<()> {
    if store.has_keyspace(METADATA) {
        let strongest = store.engine().capabilities().strongest_durability;
        store.commit(write, &WriteOptions::with_durability(strongest)).await?;
    }
    Ok(())
}
