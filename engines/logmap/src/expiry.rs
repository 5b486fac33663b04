//! The removal of expired entries. Their index lies in the tables, so the replay rebuilds it.

use ferrokit_engine::expiries::Remover;
use ferrokit_engine::{
    Change, Delta, Durability, Entry, KeyspaceId, Result, UnixMillis, WriteBatch,
};
use ferrokit_storage::{LogPosition, SpaceEffect};

use crate::store::{State, Store};

/// The most entries that are removed under one hold of the lock.
const STEP_ENTRIES: usize = 256;

impl Store {
    /// Removes up to `budget` entries that had expired at `until`. Returns whether more are left.
    pub(crate) async fn remove_due(&self, mut budget: usize, until: UnixMillis) -> Result<bool> {
        loop {
            self.core.check_open("remove_due")?;
            self.core.check_healthy()?;
            let is_due = Entry::is_expired_at(self.lock().tables.due.first(), until);
            if !is_due || budget == 0 {
                return Ok(is_due);
            }
            self.core.room(SpaceEffect::Frees).await?;
            let state = &mut *self.lock();
            // The clock may have stepped back during the wait.
            let now = until.min(self.clock.now());
            let Some(keyspace) = state.tables.due.due(now).next() else { return Ok(false) };
            let expired = state.tables.expiries[&keyspace].expired(now);
            let keys: Vec<_> =
                expired.take(budget.min(STEP_ENTRIES)).map(|key| key[..].into()).collect();
            self.remove_expired(state, keyspace, &keys);
            budget -= keys.len();
        }
    }

    /// Has `remover` remove up to `budget` entries that are due by its time. Returns whether more
    /// are left.
    pub(crate) async fn remove_due_with(
        &self,
        budget: usize,
        remover: &dyn Remover,
    ) -> Result<bool> {
        let began = remover.until();
        let first_due = || self.lock().tables.first_due(began.min(remover.until()));
        for _ in 0..budget {
            self.core.check_open("remove_due")?;
            let Some((keyspace, key, expire_at)) = first_due() else { return Ok(false) };
            if expire_at <= self.clock.now() {
                self.remove_due(1, expire_at).await?;
            } else if !remover.remove(keyspace, &key).await? {
                self.lock().tables.forget_expiry(keyspace, &key, expire_at);
            }
        }
        Ok(first_due().is_some())
    }

    /// Removes the expired entries that a batch would replace without a report.
    pub(crate) fn remove_expired_of(&self, state: &mut State, batch: &WriteBatch) {
        if state.tables.due.first().is_some_and(|due| due <= self.clock.now()) {
            for op in batch.iter() {
                self.find(state, op.keyspace(), op.key());
            }
        }
    }

    /// Removes entries that have expired. This is the only place that reports them.
    pub(crate) fn remove_expired(
        &self,
        state: &mut State,
        keyspace: KeyspaceId,
        keys: &[Box<[u8]>],
    ) {
        let changes: Vec<_> =
            keys.iter().map(|key| Delta::Change(Change::Expired { keyspace, key })).collect();
        keys.iter().for_each(|key| self.listeners.report(keyspace, key));
        if !changes.is_empty() && self.commit(state, &changes, Durability::Memory).is_err() {
            // The log is full or has failed. Remove the entries from memory anyway.
            for change in &changes {
                state.tables.apply(change, LogPosition::default());
            }
        }
    }
}
