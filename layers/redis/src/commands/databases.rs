//! Commands on whole databases: FLUSHDB, SWAPDB, KEYS, RANDOMKEY and SCAN.

use ferrokit_engine::{
    Entry, ErrorKind, KeyspaceId, KeyspaceLen, SweepCursor, is_shrinking, shrinking,
    skipping_damage,
};
use ferrokit_protocol::refusal::{Refusal, Result, unless_damaged};
use ferrokit_work::Holding;

use super::kept_feeds::KeptFeeds;
use crate::algorithms::{glob, paced};
use crate::concurrency::Boxed;
use crate::concurrency::pace::{give_way, note_work};
use crate::db::Db;
use crate::layout::keyspaces::is_database;
use crate::write_path::transaction::KeySet;
use crate::write_path::{Committed, SweepStep, Write};

/// Entries that are visited before other tasks may run.
const SWEEP_BUDGET: usize = 1000;
/// RANDOMKEY chooses one of this many entries.
const RANDOM_SAMPLE: usize = 64;
/// A flush inside a transaction deletes up to this many keys in the transaction's batch.
const FLUSHED_KEYS_MAX: usize = 100_000;

const NO_SPARES: Refusal = Refusal::text(
    "ERR a store with commit hooks or feeds needs the keyspaces 32 to 47 to be empty for this",
);
/// One step visits at most this many parts of a large and nearly empty index.
const SWEEPS_PER_STEP: usize = 1024;

/// Entries that are visited before the task may pause.
const ENTRIES_PER_SWEEP: usize = 256;

type Keys = Vec<Box<[u8]>>;

impl Db<'_> {
    /// FLUSHDB: removes all keys of this database in one atomic step.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn flush(&mut self) -> Result<()> {
        let keyspace = self.keyspace;
        self.flush_databases(&[keyspace], Some(keyspace)).await
    }

    /// FLUSHALL: removes all keys, one database after the other. Each is emptied atomically, and no
    /// writer runs in between.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn flush_all(&mut self) -> Result<()> {
        let all: Vec<KeyspaceId> = (0..self.store().databases()).map(KeyspaceId).collect();
        self.flush_databases(&all, None).await
    }

    /// `told` is what the observer hears.
    fn flush_databases<'a>(
        &'a mut self,
        databases: &'a [KeyspaceId],
        told: Option<KeyspaceId>,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            if self.overlay.is_some()
                && !databases.iter().any(|database| self.store.shares_any(*database))
                && !self.store.is_recording()
                && let Some(listed) = self.keys_if_few(databases).await?
                && let Some(overlay) = self.overlay.as_deref_mut()
            {
                for (keyspace, keys) in databases.iter().zip(listed) {
                    overlay.empty_database(*keyspace, &keys);
                }
                overlay.note_flush(told);
                self.tally.changes += databases.len() as u64;
                return self.flush_records(databases).await;
            }
            let mut scope = self.begin(KeySet::all()).await;
            let mut db = self.within(&mut scope);
            db.store.check_none_shared(databases)?;
            db.flush_records(databases).await?;
            let feeds = KeptFeeds::of(&mut db, databases).await?;
            if let Some(overlay) = db.overlay.as_deref_mut()
                && overlay.can_defer_flush(db.store, databases).await?
            {
                databases.iter().for_each(|database| overlay.defer_flush(*database));
                overlay.note_flush(told);
                feeds.after_flush(&mut db, databases);
                db.tally.changes += databases.len() as u64;
                // The heads of the feeds take no new room.
                return shrinking(!feeds.is_empty() || is_shrinking(), self.commit(scope)).await;
            }
            db.check_no_hook_is_bypassed(databases)?;
            db.split().await?;
            for &keyspace in databases {
                db.touch_watched(keyspace, None).await?;
                let store = db.store();
                let _under_way = store.stripes().write_all();
                let options = db.write_options();
                let written = store.commit(Write::Clear(keyspace), &options).await?;
                store.note_emptied(keyspace);
                db.tally().join(written.ticket);
                db.tally().changes += 1;
            }
            self.commit(scope).await?;
            self.store().tell_flushed(told, self.client);
            Ok(())
        })
    }

    /// Returns the keys of each database, if their deletes leave most of a batch to other writes.
    fn keys_if_few<'a>(&'a mut self, databases: &'a [KeyspaceId]) -> Boxed<'a, Option<Vec<Keys>>> {
        Box::pin(async move {
            let limits = self.store.engine().capabilities();
            let mut keys_left = FLUSHED_KEYS_MAX.min(limits.max_batch_ops / 4);
            let mut bytes_left = limits.max_batch_bytes / 4;
            let mut listed = Vec::new();
            for &keyspace in databases {
                let mut db = self.at(keyspace);
                let keys = match db.len().await? {
                    KeyspaceLen { entries: 0, exact: true } => Some(Vec::new()),
                    len if len.entries > keys_left as u64 => None,
                    _ => unless_damaged(db.keys_where(&|_| true, bytes_left).await)?.flatten(),
                };
                let Some(keys) = keys.filter(|keys| keys.len() <= keys_left) else {
                    return Ok(None);
                };
                keys_left -= keys.len();
                bytes_left -= keys.iter().map(|key| key.len()).sum::<usize>();
                listed.push(keys);
            }
            Ok(Some(listed))
        })
    }

    /// SWAPDB: exchanges two databases in one atomic step.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn swap(&mut self, a: KeyspaceId, b: KeyspaceId) -> Result<()> {
        let mut scope = self.begin(KeySet::all()).await;
        let mut db = self.within(&mut scope);
        db.store.check_none_shared(&[a, b])?;
        let feeds = KeptFeeds::of(&mut db, &[a, b]).await?;
        feeds.check_swap(&mut db, [a, b]).await?;
        db.share_field_timers([a, b]).await?;
        if let Some(overlay) = db.overlay.as_deref_mut()
            && overlay.can_defer(db.store, &[a, b])
        {
            overlay.defer_swap(a, b);
            feeds.after_swap(&mut db, [a, b]);
            db.tally.changes += 1;
            return self.commit(scope).await;
        }
        db.check_no_hook_is_bypassed(&[a, b])?;
        db.split().await?;
        db.touch_watched(a, Some(b)).await?;
        db.touch_watched(b, Some(a)).await?;
        let store = db.store();
        let under_way = store.stripes().write_all();
        let options = store.logged(&db.write_options());
        let written = store.commit(Write::Swap(a, b), &options).await?;
        drop(under_way);
        db.tally().join(written.ticket);
        db.tally().changes += 1;
        store.expiry_search().forget_round(a);
        store.expiry_search().forget_round(b);
        store.tell_flushed(Some(a), db.client);
        store.tell_flushed(Some(b), db.client);
        self.commit(scope).await
    }

    /// A swap or a flush that takes effect at once is no batch, so nothing could be added to it.
    fn check_no_hook_is_bypassed(&self, keyspaces: &[KeyspaceId]) -> Result<()> {
        let is_bypassed =
            self.store.adds_to_commits() && keyspaces.iter().copied().any(is_database);
        if is_bypassed { Err(NO_SPARES) } else { Ok(()) }
    }

    /// Commits the first part of a transaction, before a swap or a flush that takes effect at once.
    async fn split(&mut self) -> Result<()> {
        self.spill().await?;
        self.overlay.iter_mut().for_each(|overlay| overlay.committed = Committed::FirstPart);
        Ok(())
    }

    /// Marks the watched keys of a database that is about to be emptied, or replaced by another, as
    /// changed. Only keys that exist before or after count.
    async fn touch_watched(&mut self, keyspace: KeyspaceId, by: Option<KeyspaceId>) -> Result<()> {
        for key in self.store().stripes().watched_keys(keyspace) {
            let mut is_affected = false;
            for of in std::iter::once(keyspace).chain(by) {
                // Past the overlay, where a copy of the key would outlive the flush or the swap.
                let exists = self.at(of).peek_stored(&key, &[], &mut |_| {}).await;
                is_affected |= unless_damaged(exists)?.unwrap_or(true);
            }
            if is_affected {
                self.store().stripes().touch(keyspace, &key);
            }
        }
        Ok(())
    }

    /// KEYS: all keys that match a pattern, without duplicates. `None` if they take more than
    /// `bytes_max`. Damaged keys may be missing.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn keys(
        &mut self,
        pattern: &[u8],
        bytes_max: usize,
    ) -> Result<Option<Vec<Box<[u8]>>>> {
        skipping_damage(self.keys_where(&|key| glob::matches(pattern, key), bytes_max)).await.0
    }

    async fn keys_where(
        &mut self,
        is_wanted: &(dyn Fn(&[u8]) -> bool + Sync),
        bytes_max: usize,
    ) -> Result<Option<Keys>> {
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        let mut bytes: usize = 0;
        let mut memory = Holding::default();
        let mut cursor = Some(SweepCursor::start());
        while let Some(from) = cursor {
            let mut visit = |key: &[u8], _: Entry<'_>| {
                if bytes <= bytes_max && is_wanted(key) {
                    bytes += key.len() + size_of::<Box<[u8]>>();
                    keys.push(memory.copy(key).into());
                }
            };
            cursor = self.sweep_keys(&from, SWEEP_BUDGET, &mut visit).await?.next;
            if bytes > bytes_max {
                return Ok(None);
            }
            give_way().await;
        }
        // A sweep can visit a key twice while the engine's index grows.
        paced::sort_by(&mut keys, Ord::cmp).await?;
        keys.dedup();
        Ok(Some(keys))
    }

    /// RANDOMKEY: any key. In a large database it is one near the end of the previous call, so that
    /// a call reads a few entries only.
    /// # Errors
    /// The engine's errors.
    pub async fn random_key(&mut self) -> Result<Option<Vec<u8>>> {
        let stored = skipping_damage(self.random_stored_key()).await.0?;
        let store = self.store;
        let place = self.place();
        let Some(overlay) = self.overlay.as_deref_mut() else { return Ok(stored) };
        let listing = overlay.listing(store, self.keyspace, self.tally).await?;
        let len = listing.len(store.engine().keyspace_len(place).await?).entries;
        let random = &store.env().random;
        if stored.is_some() && random.next_u64() % len.max(1) >= listing.added_keys() {
            return Ok(stored);
        }
        Ok(listing.random_unstored(random.next_u64()).map(<[u8]>::to_vec).or(stored))
    }

    /// Any key that the engine has, unless the transaction has deleted it.
    async fn random_stored_key(&mut self) -> Result<Option<Vec<u8>>> {
        let store = self.store();
        let keyspace = self.keyspace;
        let mut cursor = store.random_cursor(keyspace);
        let mut is_from_start = cursor.is_start();
        loop {
            let mut chosen = None;
            let mut seen = 0;
            let mut visit = |key: &[u8], _: Entry<'_>| {
                seen += 1;
                if store.env().random.next_u64().is_multiple_of(seen) {
                    chosen = Some(key.to_vec());
                }
            };
            let step = SweepStep { needs_values: false, visits_unstored: false };
            let next = match self.sweep_step(&cursor, RANDOM_SAMPLE, step, &mut visit).await {
                Ok(swept) => swept.next,
                // The cursor may come from before a SWAPDB or FLUSHDB: start at the beginning.
                Err(Refusal::Engine(error))
                    if error.kind() == ErrorKind::InvalidArgument && !is_from_start =>
                {
                    None
                }
                Err(refusal) => return Err(refusal),
            };
            if chosen.is_some() {
                store.keep_random_cursor(keyspace, next);
                return Ok(chosen);
            }
            let is_at_end = next.is_none();
            if is_at_end && is_from_start {
                return Ok(None);
            }
            is_from_start |= is_at_end;
            cursor = next.unwrap_or_default();
            give_way().await;
        }
    }

    /// One step of SCAN: visits about `count` entries from the cursor with this number on; 0 is the
    /// start. Returns the number to continue from, or 0 at the end. Even in a large index with few
    /// entries, a scan takes few steps. Damaged keys may be missing.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn list(
        &mut self,
        from: u64,
        count: usize,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
    ) -> Result<u64> {
        self.list_with(true, from, count, visit).await
    }

    /// Like [`list`](Self::list). Unless the caller `needs_values`, long ones may be lent as empty.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn list_with(
        &mut self,
        needs_values: bool,
        from: u64,
        count: usize,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
    ) -> Result<u64> {
        let store = self.store();
        let keyspace = self.keyspace();
        let mut cursor = match from {
            0 => SweepCursor::start(),
            number => unless_damaged(store.cursor_of(keyspace, number).await)?.unwrap_or_default(),
        };
        let mut left = count;
        for _ in 0..SWEEPS_PER_STEP {
            let budget = left.min(ENTRIES_PER_SWEEP);
            let swept = match needs_values {
                true => skipping_damage(self.sweep(&cursor, budget, &mut *visit)).await.0,
                false => self.sweep_readable_keys(&cursor, budget, &mut *visit).await,
            };
            let swept = match swept {
                Ok(swept) => swept,
                // A client sent a number that no step has returned.
                Err(Refusal::Engine(error))
                    if error.kind() == ErrorKind::InvalidArgument && !cursor.is_start() =>
                {
                    cursor = SweepCursor::start();
                    continue;
                }
                Err(refusal) => return Err(refusal),
            };
            let Some(next) = swept.next else { return Ok(0) };
            cursor = next;
            left = left.saturating_sub(swept.visited);
            if left == 0 {
                break;
            }
            note_work(swept.visited);
            store.pause().await;
        }
        Ok(store.number_of(keyspace, cursor))
    }
}
