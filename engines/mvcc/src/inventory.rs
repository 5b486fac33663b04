//! The wrapper's [`Inventory`]: that of the inner engine, without what only views can see.
//!
//! Old versions, tombstones and cleared keyspaces must not count. An eviction beside an open view
//! would otherwise free nothing, and a cache would give up all its keys.

use std::sync::{MutexGuard, PoisonError};

use ferrokit_engine::{
    Candidate, Error, Inventory, Op, Parts, ReadOptions, Result, SweepCursor, Usage, VisitCandidate,
};

use crate::core::Core;
use crate::engine::{Mvcc, start_checked};
use crate::record::{HEADER_SPAN, RESERVED_KEYSPACES};

/// At least the inner engine's overhead for an entry, so that garbage makes the usage err low.
const INNER_OVERHEAD_BYTES_MAX: u64 = 160;

impl Inventory for Mvcc {
    fn count(&self) -> Op<'_, bool> {
        let core = &self.core;
        let inner = match core.check_open("count").and_then(|()| core.inner_inventory()) {
            Ok(inner) => inner,
            Err(error) => return Op::err(error),
        };
        if !core.keyspaces.has_retired() {
            return inner.count();
        }
        Op::start(async move {
            let before = core.keyspaces.unemptied();
            core.empty_retired_keyspaces().await;
            let goes_on = core.keyspaces.has_retired() && core.keyspaces.unemptied() < before;
            Ok(inner.count().await? && !goes_on)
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
            let next = core.inner_inventory()?.walk(cursor, budget, &mut collect).await?;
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
        let mut garbage = self.garbage.usage();
        garbage.bytes += garbage.entries * INNER_OVERHEAD_BYTES_MAX;
        minus(self.inner.as_inventory().map(Inventory::usage).unwrap_or_default(), garbage)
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
