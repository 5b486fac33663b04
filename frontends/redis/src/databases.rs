//! Commands on whole databases: FLUSHDB, SWAPDB, DBSIZE, KEYS, RANDOMKEY, and sweeps and scans over
//! keys.

use ferrokit_engine::{
    Direction, Entry, Error, ErrorKind, KeyRange, KeyspaceId, KeyspaceLen, ReadOptions, ScanLimits,
    Scanned, SweepCursor, Swept,
};

use crate::db::Db;
use crate::glob;
use crate::pace::give_way;
use crate::refusal::{Refusal, Result};
use crate::transaction::KeySet;

/// Entries that are visited before other tasks may run.
const SWEEP_BUDGET: usize = 1000;
/// RANDOMKEY chooses one of this many entries.
const RANDOM_SAMPLE: usize = 64;

impl Db<'_> {
    /// FLUSHDB: removes all keys of this database in one atomic step.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn flush(&mut self) -> Result<()> {
        let keyspace = self.keyspace;
        self.flush_databases(&[keyspace]).await?;
        self.store().tell_flushed(Some(keyspace), self.client);
        Ok(())
    }

    /// FLUSHALL: removes all keys, one database after the other. Each is emptied atomically, and no
    /// writer runs in between.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn flush_all(&mut self) -> Result<()> {
        let all: Vec<KeyspaceId> = (0..self.store().databases()).map(KeyspaceId).collect();
        self.flush_databases(&all).await?;
        self.store().tell_flushed(None, self.client);
        Ok(())
    }

    async fn flush_databases(&mut self, databases: &[KeyspaceId]) -> Result<()> {
        let mut scope = self.begin(KeySet::all()).await;
        let mut db = self.within(&mut scope);
        db.spill().await?;
        for &keyspace in databases {
            db.touch_watched(keyspace, None).await?;
            let store = db.store();
            let _under_way = store.stripes.write_all();
            let options = db.write_options();
            let written = store.engine().clear_keyspace(keyspace, &options).await?;
            store.paging.reclaimer.patrol(usize::MAX);
            store.expiry_schedule.forget_round(keyspace);
            db.tally().join(written.ticket);
            db.tally().changes += 1;
        }
        self.commit(scope).await
    }

    /// SWAPDB: exchanges two databases in one atomic step.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn swap(&mut self, a: KeyspaceId, b: KeyspaceId) -> Result<()> {
        let mut scope = self.begin(KeySet::all()).await;
        let mut db = self.within(&mut scope);
        db.spill().await?;
        db.touch_watched(a, Some(b)).await?;
        db.touch_watched(b, Some(a)).await?;
        let store = db.store();
        let under_way = store.stripes.write_all();
        let written =
            store.engine().swap_keyspaces(a, b, &store.logged(&db.write_options())).await?;
        drop(under_way);
        db.tally().join(written.ticket);
        db.tally().changes += 1;
        store.expiry_schedule.forget_round(a);
        store.expiry_schedule.forget_round(b);
        store.tell_flushed(Some(a), db.client);
        store.tell_flushed(Some(b), db.client);
        self.commit(scope).await
    }

    /// Marks the watched keys of a database that is about to be emptied, or replaced by another, as
    /// changed. Only keys that exist before or after count.
    async fn touch_watched(&mut self, keyspace: KeyspaceId, by: Option<KeyspaceId>) -> Result<()> {
        for key in self.store().stripes.watched_keys(keyspace) {
            let mut is_affected = false;
            for of in std::iter::once(keyspace).chain(by) {
                // Past the overlay, where a copy of the key would outlive the flush or the swap.
                is_affected |= self.at(of).peek_stored(&key, &[], &mut |_| {}).await?;
            }
            if is_affected {
                self.store().stripes.touch(keyspace, &key);
            }
        }
        Ok(())
    }

    /// KEYS: all keys that match a pattern, without duplicates. `None` if they take more than
    /// `bytes_max`.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn keys(
        &mut self,
        pattern: &[u8],
        bytes_max: usize,
    ) -> Result<Option<Vec<Box<[u8]>>>> {
        let (mut keys, mut bytes): (Vec<Box<[u8]>>, usize) = (Vec::new(), 0);
        let mut cursor = Some(SweepCursor::start());
        while let Some(from) = cursor {
            let mut visit = |key: &[u8], _: Entry<'_>| {
                if bytes <= bytes_max && glob::matches(pattern, key) {
                    bytes += key.len() + size_of::<Box<[u8]>>();
                    keys.push(key.into());
                }
            };
            cursor = self.sweep_keys(&from, SWEEP_BUDGET, &mut visit).await?.next;
            if bytes > bytes_max {
                return Ok(None);
            }
            give_way().await;
        }
        // A sweep can visit a key twice while the engine's index grows.
        keys.sort_unstable();
        keys.dedup();
        Ok(Some(keys))
    }

    /// RANDOMKEY: any key. In a large database it is one near the end of the previous call, so that
    /// a call reads a few entries only.
    /// # Errors
    /// The engine's errors.
    pub async fn random_key(&mut self) -> Result<Option<Vec<u8>>> {
        let (store, keyspace) = (self.store(), self.keyspace);
        let mut cursor = store.random_cursor(keyspace);
        let mut is_from_start = cursor.is_start();
        loop {
            let (mut chosen, mut seen) = (None, 0);
            let mut visit = |key: &[u8], _: Entry<'_>| {
                seen += 1;
                if store.env().random.next_u64().is_multiple_of(seen) {
                    chosen = Some(key.to_vec());
                }
            };
            let next = match self.sweep_keys(&cursor, RANDOM_SAMPLE, &mut visit).await {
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

    /// DBSIZE.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn len(&mut self) -> Result<KeyspaceLen> {
        self.spill().await?;
        Ok(self.store().engine().keyspace_len(self.keyspace).await?)
    }

    /// Visits about `budget` entries in their stored form; see
    /// [`KvRead::sweep`](ferrokit_engine::KvRead::sweep).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn sweep<'a>(
        &mut self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Swept> {
        self.spill().await?;
        let options = ReadOptions::APPLIED;
        let engine = self.store().engine();
        let swept = engine.sweep(self.keyspace, cursor, budget, &options, visit).await?;
        self.tally().join(swept.ticket);
        Ok(swept)
    }

    /// Like [`sweep`](Self::sweep), but long values may be lent as empty.
    pub(crate) async fn sweep_keys<'a>(
        &mut self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Swept> {
        self.spill().await?;
        let options = ReadOptions::APPLIED;
        let engine = self.store().engine();
        let swept = engine.sweep_keys(self.keyspace, cursor, budget, &options, visit).await?;
        self.tally().join(swept.ticket);
        Ok(swept)
    }

    /// Visits the entries of a range in their stored form, in key order or backwards, up to
    /// `limits`; see [`Ordered::scan_with`](ferrokit_engine::Ordered::scan_with).
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered; the engine's errors.
    pub async fn scan<'a>(
        &mut self,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Result<Scanned> {
        self.spill().await?;
        let engine = self.store().engine();
        let ordered = engine.as_ordered().ok_or_else(|| {
            let name = engine.capabilities().engine;
            Error::unsupported("scan", format!("the keys of the engine \"{name}\" have no order"))
        })?;
        let options = ReadOptions::APPLIED;
        let scanned =
            ordered.scan_with(self.keyspace, range, direction, limits, &options, visit).await?;
        self.tally().join(scanned.ticket);
        Ok(scanned)
    }
}
