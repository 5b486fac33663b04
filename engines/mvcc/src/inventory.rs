//! The wrapper's [`Inventory`]: that of the inner engine, without what only views can see.
//!
//! Old versions, tombstones and cleared keyspaces must not count. An eviction beside an open view
//! would otherwise free nothing, and a cache would give up all its keys.

use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use ferrokit_engine::{
    Candidate, Error, Inventory, Op, Parts, ReadOptions, Result, SweepCursor, Usage, VisitCandidate,
};

use crate::core::Core;
use crate::engine::{Mvcc, start_checked};
use crate::record::{HEADER_SPAN, RESERVED_KEYSPACES};

/// At least the inner engine's overhead for an entry, so that known garbage never counts.
const INNER_OVERHEAD_BYTES_MAX: u64 = 160;
/// A step of a walk meets entries of about this many bytes. The inner engine may have to decode a
/// whole value to lend its header.
const STEP_BYTES: u64 = 1 << 20;
/// The entries that a step of the count searches for forgotten tombstones.
const STEP_ENTRIES: usize = 256;

impl Inventory for Mvcc {
    fn count(&self) -> Op<'_, bool> {
        let core = &self.core;
        let inner = match core.check_open("count").and_then(|()| core.inner_inventory()) {
            Ok(inner) => inner,
            Err(error) => return Op::err(error),
        };
        let has_old_history = core.has_old_history.load(Ordering::Acquire);
        let forgotten = core.garbage.forgotten(|| core.oracle.watermark());
        if !has_old_history && forgotten.is_none() && !core.keyspaces.has_retired() {
            return inner.count();
        }
        Op::start(async move {
            if has_old_history {
                let _shared = core.lock_shared().await;
                core.try_reserve(true).await?;
            }
            if let Some(forgotten) = &forgotten {
                // The walk queues the tombstones that it meets, and needs room for them.
                core.remove_dead(STEP_ENTRIES).await;
                let next = self.walk(&forgotten.cursor, STEP_ENTRIES, &mut |_| {}).await?;
                core.garbage.walked(forgotten, next);
            }
            let before = core.keyspaces.unemptied();
            core.empty_retired_keyspaces().await;
            let goes_on = core.keyspaces.has_retired() && core.keyspaces.unemptied() < before;
            Ok(inner.count().await? && !goes_on && forgotten.is_none())
        })
    }

    fn usage(&self) -> Usage {
        let usage = self.core.usage_of_newest();
        match self.core.keyspaces.unemptied() {
            0 => usage,
            _ => minus(usage, *self.core.lock_usage_at_clear()),
        }
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        let core = &self.core;
        start_checked(core.check_open("walk"), async move {
            let _shared = core.lock_shared().await;
            let mut stored = Vec::new();
            let mut collect = |it: Candidate<'_>| {
                if it.keyspace.0 >= RESERVED_KEYSPACES {
                    stored.push((it.keyspace, it.key.to_vec()));
                }
            };
            let inventory = core.inner_inventory()?;
            let Usage { entries, bytes } = inventory.usage();
            let fitting = STEP_BYTES / (bytes / entries.max(1)).clamp(1, STEP_BYTES);
            let next = inventory.walk(cursor, budget.min(fitting as usize), &mut collect).await?;
            let map = core.keyspaces.current();
            for (inner, key) in &stored {
                let Some(keyspace) = map.logical(*inner) else { continue };
                // Only the header has the expiry.
                let visit = |_, parts: Parts<'_>| {
                    visit(Candidate { keyspace, key, expire_at: parts.expire_at });
                };
                let physical = map.physical(keyspace).id;
                core.read_parts(physical, key, &[HEADER_SPAN], &ReadOptions::APPLIED, visit)
                    .await?;
            }
            Ok(next)
        })
    }
}

impl Core {
    /// Notes that a keyspace was cleared. Its size is unknown, so everything that is stored now is
    /// left out of the usage until the keyspace is emptied.
    pub(crate) fn note_clear(&self) {
        *self.lock_usage_at_clear() = self.usage_of_newest();
    }

    fn usage_of_newest(&self) -> Usage {
        // Garbage may come or go while the inner engine is asked.
        let before = self.garbage.usage();
        let stored = self.inner.as_inventory().map(Inventory::usage).unwrap_or_default();
        let after = self.garbage.usage();
        let entries = before.entries.max(after.entries);
        let bytes = before.bytes.max(after.bytes) + entries * INNER_OVERHEAD_BYTES_MAX;
        minus(stored, Usage { entries, bytes })
    }

    fn lock_usage_at_clear(&self) -> MutexGuard<'_, Usage> {
        self.usage_at_clear.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn inner_inventory(&self) -> Result<&dyn Inventory> {
        self.inner
            .as_inventory()
            .ok_or_else(|| Error::unsupported("mvcc", "the inner engine has no inventory"))
    }
}

fn minus(a: Usage, b: Usage) -> Usage {
    Usage { entries: a.entries.saturating_sub(b.entries), bytes: a.bytes.saturating_sub(b.bytes) }
}
