//! Checks that existing data can become shared.

use ferrokit_redis::{ClientId, Result, Store, Tally};

use super::sweep::{SWEPT_ENTRIES, Sweep};
use crate::shadows::Shadow;
use crate::state::Scope;
use crate::views::{kind_of, no_merge};

/// Looks at each key of a scope.
///
/// # Errors
/// `NOMERGE` with the first key that has no merge rule; the engine's errors.
pub async fn check_shareable(store: &Store, scope: &Scope) -> Result<()> {
    let mut sweep = Sweep::of_values();
    let mut tally = Tally::default();
    while sweep.has_more() {
        for (database, key) in sweep.next(SWEPT_ENTRIES, store, scope, &|_, _| true).await? {
            let mut db = store.db(database, ClientId::default(), &mut tally).unnoticed();
            let Some(key_type) = db.type_of(&key).await? else { continue };
            kind_of(&key, key_type)?;
            if key.len() > Shadow::key_bytes_max(store) {
                return Err(no_merge(&key, "a key with so long a name"));
            }
        }
        store.pause().await;
    }
    Ok(())
}
