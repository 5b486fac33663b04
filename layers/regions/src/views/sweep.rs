//! [`Sweep`]: deletes the side entries of lists and streams that are gone.

use std::collections::BTreeMap;
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, ReadOptions, SweepCursor, WriteBatch};
use ferrokit_redis::keyspaces::{POSITIONS, split_side_key};
use ferrokit_redis::refusal::unless_damaged;
use ferrokit_redis::{ClientId, KeySet, Result, Store, Tally, Transaction, Type};

use super::lists::Index;
use super::side::Side;
use super::streams;
use crate::crdt::Bytes;

const ENTRIES_PER_STEP: usize = 256;
/// The pause after a step that has found little. So the sweep costs about what it frees.
const REST: Duration = Duration::from_millis(100);

/// An endless walk over [`POSITIONS`]. No write tells of an expiry, or of what a plain SET replaces.
#[derive(Debug, Default)]
pub struct Sweep {
    cursor: SweepCursor,
    due_at: Duration,
}

impl Sweep {
    /// Looks at some entries if that is due, and returns whether the next step is due at once.
    /// It skips keys that the store does not own, whose values may be on their way.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn step(
        &mut self,
        store: &Store,
        owns: &(dyn Fn(KeyspaceId, &[u8]) -> bool + Send + Sync + '_),
    ) -> Result<bool> {
        let now = store.env().clock.monotonic();
        if now < self.due_at {
            return Ok(false);
        }
        let mut found = BTreeMap::<Side, Vec<Bytes>>::new();
        let mut keep = |name: &[u8], _: Entry<'_>| {
            if let Some((database, key, part)) = split_side_key(name) {
                found.entry(Side { database, key: key.into() }).or_default().push(part.into());
            }
        };
        let options = &ReadOptions::APPLIED;
        let step = store.engine().sweep_keys(
            POSITIONS,
            &self.cursor,
            ENTRIES_PER_STEP,
            options,
            &mut keep,
        );
        self.cursor = step.await?.next.unwrap_or_default();
        found.retain(|side, _| owns(side.database, &side.key));
        let mut deleted = 0;
        for (side, parts) in &found {
            deleted += unless_damaged(delete_stale(store, side, parts).await)?.unwrap_or(0);
            store.pause().await;
        }
        let is_fruitful = 8 * deleted > found.values().map(Vec::len).sum();
        self.due_at = if is_fruitful { now } else { now + REST };
        Ok(is_fruitful)
    }
}

async fn delete_stale(store: &Store, side: &Side, parts: &[Bytes]) -> Result<usize> {
    // Most keys have nothing stale, and their writers should not wait for that answer.
    if deletions(store, side, parts).await?.is_empty() {
        return Ok(0);
    }
    let _lock = Transaction::begin(store, KeySet::of([(side.database, &*side.key)])).await;
    let batch = deletions(store, side, parts).await?;
    store.write_beside(&batch).await?;
    Ok(batch.len())
}

async fn deletions(store: &Store, side: &Side, parts: &[Bytes]) -> Result<WriteBatch> {
    let mut tally = Tally::default();
    let mut db = store.db(side.database, ClientId::default(), &mut tally).unnoticed();
    let kind = db.key_info(&side.key).await?.and_then(|info| info.kind);
    let index = if kind == Some(Type::List) { Index::read(store, side).await? } else { None };
    let is_used = |part: &[u8]| match &index {
        Some(index) => index.has_part(part),
        None => kind == Some(Type::Stream) && part == streams::PART,
    };
    let mut batch = WriteBatch::new();
    parts.iter().filter(|part| !is_used(part)).for_each(|part| side.delete(&mut batch, part));
    Ok(batch)
}
