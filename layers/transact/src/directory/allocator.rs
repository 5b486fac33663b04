//! The high-contention allocator: small unique numbers with few conflicts.
//!
//! Transactions draw random numbers from a window, and conflict only if they draw the same one. The
//! window advances when it is half used. `(0, start)` counts the allocations in the window at
//! `start`, and `(1, number)` marks a number as taken.

use ferrokit_engine::{Env, KeyRange};

use super::damaged;
use crate::{RangeOptions, Subspace, Txn};

const COUNTERS: u8 = 0;
const TAKEN: u8 = 1;
const DRAWS_MAX: usize = 16;

/// A number that was never allocated. `None` asks the caller to try again.
pub(super) async fn allocate<T: Txn>(
    txn: &T,
    space: &Subspace,
    env: &Env,
) -> Result<Option<u64>, T::Error> {
    let snapshot = txn.without_conflicts();
    let start = window_start(&snapshot, space).await?;
    let size: u64 = match start {
        0..255 => 64,
        255..65_535 => 1024,
        _ => 8192,
    };
    let end = start.checked_add(size).ok_or_else(|| damaged(space.prefix()))?;
    if increment(&snapshot, space.pack((COUNTERS, start))?).await? >= size / 2 {
        advance(&snapshot, space, end).await?;
        return Ok(None);
    }
    for _ in 0..DRAWS_MAX {
        let number = start + env.random.next_u64() % size;
        let mark = space.pack((TAKEN, number))?;
        if snapshot.get(mark.clone()).await?.is_none() {
            // The read of the mark excludes other transactions. Its count excludes other tasks of
            // this transaction, unless one of them has advanced the window and cleared the marks.
            let is_first = increment(txn, mark).await? == 1;
            let is_current = window_start(&snapshot, space).await? == start;
            return Ok((is_first && is_current).then_some(number));
        }
    }
    Ok(None)
}

async fn window_start<T: Txn>(snapshot: &T, space: &Subspace) -> Result<u64, T::Error> {
    let counters = space.child(COUNTERS)?;
    let mut last =
        snapshot.range_with(counters.range(), RangeOptions::default().reverse().limit(1));
    let Some((key, _)) = last.next().await.transpose()? else { return Ok(0) };
    Ok(counters.unpack::<u64>(&key).map_err(|_| damaged(&key))?)
}

async fn increment<T: Txn>(txn: &T, key: Vec<u8>) -> Result<u64, T::Error> {
    txn.add(key.clone(), 1).await?;
    let count = txn.get(key).await?.unwrap_or_default();
    Ok(count.first_chunk::<8>().copied().map_or(0, u64::from_le_bytes))
}

async fn advance<T: Txn>(snapshot: &T, space: &Subspace, start: u64) -> Result<(), T::Error> {
    snapshot.add(space.pack((COUNTERS, start))?, 0).await?;
    for part in [COUNTERS, TAKEN] {
        // Key by key, because `clear_range` would conflict with every concurrent allocation.
        let old = KeyRange::half_open(&space.pack(part)?, &space.pack((part, start))?);
        let mut entries = snapshot.range(old);
        while let Some((key, _)) = entries.next().await.transpose()? {
            snapshot.clear(key).await?;
        }
    }
    Ok(())
}
