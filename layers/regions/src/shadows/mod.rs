//! The stored heads and cells of the keys that are not settled.
//!
//! A [`Shadow`] is a linear hash table whose buckets are entries of [`SHADOWS`]. Their names contain
//! the key, so they move with it and need no owner record. A small shadow is only its root.
//!
//! ```text
//! root   = format (1) head cell_count bucket_count seed bucket    no part
//! bucket = (name cell)*                                           the part is its number (4)
//! long   = the bytes of a name                                     the part is its hash (15)
//! ```
//!
//! `head`, `name` and `cell` begin with their length. All numbers are LEB128. An empty bucket
//! is not stored. For a name above 1 KiB, a bucket has 0xFF and the hash. The format is 1 from the
//! first such alias on, and 0 until then. In both, a bucket may have a long name itself.

mod bucket;
mod budget;
mod long_names;
mod shadow;
#[cfg(test)]
mod tests;

use ferrokit_engine::{Entry, Error, ErrorKind, KeyspaceId, SweepCursor};
use ferrokit_redis::db::Listing;
use ferrokit_redis::keyspaces::{SHADOWS, side_key, split_side_key};
use ferrokit_redis::{Refusal, Result, Store};
use smallvec::SmallVec;

pub use self::budget::Budget;
pub(crate) use self::budget::Meter;
pub use self::shadow::Shadow;

const PROBED_ENTRIES: usize = 64;

/// Receives a database and a key.
pub type VisitKey<'a> = dyn FnMut(KeyspaceId, &[u8]) + Send + 'a;

/// Visits some keys that have a shadow, and returns where to go on. A key may come twice.
///
/// # Errors
/// The engine's errors.
pub async fn sweep(
    store: &Store,
    cursor: &SweepCursor,
    budget: usize,
    visit: &mut VisitKey<'_>,
) -> Result<Option<SweepCursor>> {
    let mut visit_root = |name: &[u8], _: Entry<'_>| {
        if let Some((database, key, [])) = split_side_key(name) {
            visit(database, key);
        }
    };
    let mut listing = Listing::resume(cursor.clone());
    listing.next_keys(store, SHADOWS, budget, &mut visit_root).await?;
    Ok(listing.cursor().cloned())
}

/// The number of roots, buckets and long names, as exactly as the engine knows it.
///
/// # Errors
/// The engine's errors.
pub async fn entry_count(store: &Store) -> Result<u64> {
    Ok(store.engine().keyspace_len(SHADOWS).await?.entries)
}

/// Returns whether no key has a shadow. It may pass over many tombstones of the engine.
pub(crate) async fn is_empty(store: &Store) -> Result<bool> {
    let mut is_empty = true;
    let mut next = Some(SweepCursor::start());
    while let Some(cursor) = next.filter(|_| is_empty) {
        next = sweep(store, &cursor, PROBED_ENTRIES, &mut |_, _| is_empty = false).await?;
        store.pause().await;
    }
    Ok(is_empty)
}

/// Announces that the shadows of these keys are about to be opened.
pub fn prefetch<'k>(store: &Store, keys: impl Iterator<Item = (KeyspaceId, &'k [u8])>) {
    let names: Vec<_> = keys.map(|(database, key)| side_key(database, key, &[])).collect();
    let names: SmallVec<[&[u8]; 32]> = names.iter().map(|name| &**name).collect();
    store.engine().prefetch(SHADOWS, &names);
}

#[cold]
fn damaged(key: &[u8]) -> Refusal {
    let why = "the shadow of a shared key is damaged";
    Error::new(ErrorKind::Corruption, "regions", why).with_key(key).into()
}
