//! [`Cursors`]: the aggregations whose clients read them in batches.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ferrokit_module::Result;
use ferrokit_module::env::Env;
use ferrokit_module::store::Store;
use ferrokit_primitives::lock;
use ferrokit_spill::{Budget, Charge, Total};

use super::{CursorOptions, Rows};
use crate::refusals::{self, NO_SUCH_CURSOR};
use crate::settings::Limits;

const CURSORS_MAX: usize = 1024;

pub(crate) struct Cursor {
    pub(crate) rows: Rows,
    pub(crate) options: CursorOptions,
}

struct Kept {
    cursor: Cursor,
    _charge: Charge,
    expires_at: Duration,
}

pub(crate) struct Cursors {
    kept: Mutex<HashMap<u64, Kept>>,
    budget: Budget,
    env: Env,
}

#[derive(Default)]
struct CursorsOfAllTenants(Total);

impl Cursors {
    pub(crate) fn new(store: &Store) -> Self {
        let budget = Budget::unlimited();
        budget.join(&store.common::<CursorsOfAllTenants>().0);
        Self { kept: Mutex::default(), budget, env: store.env().clone() }
    }

    /// Keeps a cursor that has more rows, under its id or a new one. Returns that id, or else 0.
    pub(crate) fn keep(&self, id: Option<u64>, mut cursor: Cursor, limits: &Limits) -> Result<u64> {
        if cursor.rows.is_finished() {
            return Ok(0);
        }
        let mut kept = self.unexpired();
        let bytes = cursor.rows.bytes();
        if id.is_none() {
            self.budget.set_limit(limits.cursor_bytes_max());
            if kept.len() >= CURSORS_MAX || !self.budget.has_room_for(bytes) {
                return Err(refusals::TOO_MANY_CURSORS);
            }
            cursor.rows.pipeline.shrink_output();
        }
        // JavaScript can hold 53 bits.
        let id = id.unwrap_or_else(|| (self.env.random.next_u64() >> 11).max(1));
        let expires_at = self.env.clock.monotonic().saturating_add(cursor.options.idle_max);
        kept.insert(id, Kept { cursor, _charge: self.budget.charge(bytes), expires_at });
        Ok(id)
    }

    /// Removes a cursor, if `check` allows it.
    pub(crate) fn take(
        &self,
        id: u64,
        check: impl FnOnce(&Cursor) -> Result<()>,
    ) -> Result<Cursor> {
        let mut kept = self.unexpired();
        check(&kept.get(&id).ok_or(NO_SUCH_CURSOR)?.cursor)?;
        kept.remove(&id).map(|it| it.cursor).ok_or(NO_SUCH_CURSOR)
    }

    /// Removes the expired cursors, and returns the time until the next one expires.
    pub(crate) fn expire(&self) -> Option<Duration> {
        let next = self.unexpired().values().map(|it| it.expires_at).min()?;
        Some(next.saturating_sub(self.env.clock.monotonic()))
    }

    /// Their number and their bytes.
    pub(crate) fn size(&self) -> (usize, usize) {
        let count = self.unexpired().len();
        (count, self.budget.in_memory())
    }

    fn unexpired(&self) -> MutexGuard<'_, HashMap<u64, Kept>> {
        let now = self.env.clock.monotonic();
        let mut kept = lock(&self.kept);
        kept.retain(|_, it| it.expires_at > now);
        kept
    }
}
