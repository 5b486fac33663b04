//! [`HybridLogEngine`]: implements the engine traits on top of the `Store`.
//!
//! Each method checks its arguments, runs the store's operation, and waits for durability as the
//! options demand. The engine also starts and stops the upkeep job.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use ferrokit_engine::{
    BehindCache, Bulk, Capabilities, Changes, Checkpoint, CommitTicket, Compaction, Completion,
    Durability, EditBatch, EditBatches, EditValue, Entry, Error, ErrorKind, Expiries, Inventory,
    KeyEdit, KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered, PartitionLimits, Partitions,
    Parts, ReadOptions, Result, Seen, Snapshots, Span, Stats, SweepCursor, Swept, Transactions,
    UnixMillis, Update, UpdateAt, UpdatedInPlace, WriteBatch, WriteBehind, WriteOptions, Written,
};
use ferrokit_primitives::lock;
use ferrokit_storage::{Host, JobHandle, Progress};

use crate::config::HybridLogConfig;
use crate::journal::Journal;
use crate::options::HybridLogOptions;
use crate::store::operations::behind::{Drain, LoggedEdits};
use crate::store::upkeep::Upkeep;
use crate::store::upkeep::migration::TierLimits;
use crate::store::{BatchWrite, Intent, LongValuesSwept, Outcome, Store};

/// A FASTER-style engine: a latch-free hash index over a record log that is updated in place.
///
/// Without a directory, all data is in memory and ends with the process. Operations complete at
/// once, except those on long values. With a directory, writes have the requested durability, and
/// the data may outgrow the memory.
///
/// For durability, dropping the engine without [`close`](KvEngine::close) equals a crash of the
/// process. The upkeep job stops either way.
pub struct HybridLogEngine {
    store: Arc<Store>,
    capabilities: Capabilities,
    closed: AtomicBool,
    /// The upkeep job; none once the engine is closed.
    upkeep: Mutex<Option<Arc<JobHandle>>>,
}

impl HybridLogEngine {
    /// Opens the store in the configured directory, or creates it. Without a directory, returns an
    /// empty engine. Blocks during recovery.
    ///
    /// # Errors
    /// `InvalidArgument` for options that cannot work, `OutOfSpace` if the system does not have the
    /// memory, `Locked` if it is open elsewhere, `Corruption` (with file and offset),
    /// `VersionTooNew`, `Io`.
    pub fn open(host: &Host, config: HybridLogConfig) -> Result<Arc<Self>> {
        Self::open_with(host, config, HybridLogOptions::default())
    }

    /// As [`open`](Self::open), with further options.
    ///
    /// # Errors
    /// Also `Unsupported` for a compression without its cargo feature.
    pub fn open_with(
        host: &Host,
        config: HybridLogConfig,
        options: HybridLogOptions,
    ) -> Result<Arc<Self>> {
        config.check()?;
        let config = config.with_absolute_paths(&*host.fs)?;
        let (store, mut upkeep, config) = match config.directory.is_empty() {
            true => {
                let config = config.with_pages(None);
                (Store::new(&host.env, &config)?, Upkeep::default(), config)
            }
            false => Store::open(host, &config, options)?,
        };
        let store = Arc::new(store);
        let weak: Weak<Store> = Arc::downgrade(&store);
        let job = move || weak.upgrade().map_or(Progress::Finished, |store| upkeep.step(&store));
        let handle = Arc::new(host.background.register("hybridlog-maintenance", Box::new(job))?);
        if let Some(tiers) = &store.tiers {
            tiers.job.connect(Arc::downgrade(&handle));
            if store.has_flushed_pages() {
                // They may be garbage, and no write may ever come.
                tiers.job.wake_soon();
            }
        }
        Ok(Arc::new(Self {
            store,
            capabilities: capabilities(&config),
            closed: AtomicBool::new(false),
            upkeep: Mutex::new(Some(handle)),
        }))
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the size limits of the tiers below memory; `None` without a directory.
    pub fn tier_limits(&self) -> Option<TierLimits> {
        self.store.tiers.as_ref().map(|tiers| *tiers.limits())
    }

    /// Changes the size limits of the tiers below memory, until the engine is closed. The engine
    /// begins at once to map, unmap and move segments. Segments in the object tier stay there until
    /// they are compacted.
    ///
    /// # Errors
    /// `Unsupported` without a directory, `InvalidArgument` for a limit of the disk without an
    /// object tier, `Closed`.
    pub fn set_tier_limits(&self, limits: TierLimits) -> Result<()> {
        const OPERATION: &str = "set_tier_limits";
        self.check_open(OPERATION)?;
        let Some(tiers) = &self.store.tiers else {
            return Err(Error::unsupported(OPERATION, "everything is in memory"));
        };
        if limits.disk_bytes != u64::MAX && !tiers.has_objects() {
            return Err(Error::invalid(OPERATION, "disk_bytes: there is no object tier"));
        }
        *tiers.limits() = limits;
        tiers.job.wake();
        Ok(())
    }

    #[inline]
    pub(crate) fn check_open(&self, operation: &'static str) -> Result<()> {
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::new(ErrorKind::Closed, operation, "the engine was closed"));
        }
        Ok(())
    }

    #[inline]
    fn limits(&self) -> PartitionLimits<'_> {
        self.capabilities.with_partitions()
    }

    fn check_read(&self, operation: &'static str, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        self.check_open(operation)?;
        self.limits().check_key(operation, keyspace, key)
    }

    fn check_write(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        key: &[u8],
        options: &WriteOptions,
    ) -> Result<()> {
        self.check_read(operation, keyspace, key)?;
        self.capabilities.check_durability(operation, options.durability)?;
        self.check_poison()
    }

    #[inline]
    pub(crate) fn check_poison(&self) -> Result<()> {
        self.store.tiers.as_ref().map_or(Ok(()), |tiers| tiers.check_poison())
    }

    /// Wakes the upkeep job if a write asked for it.
    #[inline]
    pub(crate) fn wake_upkeep(&self) {
        if self.store.take_upkeep_wanted()
            && let Some(job) = &*lock(&self.upkeep)
        {
            job.wake();
        }
    }

    /// Turns a write's outcome into the caller's result, and wakes the upkeep job if it has work.
    #[inline]
    fn written<'a>(&'a self, outcome: Op<'a, Outcome>, options: &WriteOptions) -> Op<'a, Written> {
        match outcome {
            Op::Ready(outcome) => self.report(outcome, options),
            pending => {
                let options = *options;
                Op::pending(async move {
                    let outcome = pending.await;
                    self.report(outcome, &options).await
                })
            }
        }
    }

    #[inline]
    fn report(&self, outcome: Result<Outcome>, options: &WriteOptions) -> Op<'_, Written> {
        self.note_written(outcome.as_ref().map_or(CommitTicket::NONE, |it| it.ticket));
        let Outcome { existed, ticket } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => return Op::err(error),
        };
        let existed = options.report_existed.then_some(existed);
        self.completed(options.completion, ticket, move |ticket| Written {
            existed,
            sequence: None,
            ticket,
        })
    }

    /// Follows a write that has ended or failed. Wakes the upkeep job if that has work.
    #[inline]
    fn note_written(&self, ticket: CommitTicket) {
        self.wake_upkeep();
        self.store.note_write();
        if let Some(tiers) = &self.store.tiers
            && self.store.journal().is_some_and(|journal| journal.makes_upkeep_due(ticket))
        {
            tiers.job.wake();
        }
    }

    /// Returns the result of `make`, after waiting for `ticket` if `completion` demands that.
    #[inline]
    fn completed<'a, T: Send + 'a>(
        &self,
        completion: Completion,
        ticket: CommitTicket,
        make: impl FnOnce(CommitTicket) -> T,
    ) -> Op<'a, T> {
        match self.store.journal() {
            Some(journal) => journal.core().answer(completion, ticket, make),
            None => Op::ok(make(CommitTicket::NONE)),
        }
    }

    /// Runs a write once the log's buffer has room, and the records of its `keys` are up to date.
    /// The write itself checks the space on the device.
    #[inline]
    fn when_ready<'a, 'k, T: Send + 'a>(
        &'a self,
        keys: impl IntoIterator<Item = (KeyspaceId, &'k [u8])>,
        durability: Durability,
        write: impl FnOnce() -> Op<'a, T> + Send + 'a,
    ) -> Op<'a, T> {
        let Some(journal) = self.store.journal() else { return write() };
        let mut ready = match journal.core().logs(durability) {
            true => journal.log().room_to_free(),
            false => Op::ok(()),
        };
        for (keyspace, key) in keys {
            if self.store.behind.is_unstored(keyspace, key) {
                ready = self.store_after(ready, key);
            }
        }
        and_then(ready, move |()| write())
    }

    /// Stores an unstored value, once `first` is done.
    #[cold]
    fn store_after<'a>(&'a self, first: Op<'a, ()>, key: &[u8]) -> Op<'a, ()> {
        let keys = vec![key.to_vec()];
        and_then(first, move |()| self.store.store_unstored(keys))
    }

    /// Brings all records of a keyspace up to date.
    fn store_all_of(&self, keyspace: KeyspaceId) -> Op<'_, ()> {
        match self.store.behind.cache_of(keyspace) {
            Some(_) => self.store.store_unstored(self.store.behind.unstored_keys()),
            None => Op::ok(()),
        }
    }

    /// Runs `operation` while all records of the cache's keyspace are up to date.
    #[cold]
    fn without_writing_behind<'a, T: Send + 'a>(
        &'a self,
        operation: impl FnOnce() -> Op<'a, T> + Send + 'a,
    ) -> Op<'a, T> {
        Op::pending(async move {
            let Drain { suspension: _suspension, keys } = self.store.begin_drain()?;
            self.store.store_unstored(keys).await?;
            operation().await
        })
    }

    /// No reader of several keys may see half of a batch, but the cache shows each key by itself.
    #[cold]
    fn get_many_stored<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.without_writing_behind(move || self.store.get_many(keyspace, keys, visit))
    }

    fn check_behind(&self, batch: &EditBatch, behind: &EditBatch) -> Result<()> {
        let cached = self.store.behind.keyspace();
        let is_allowed = |edit: KeyEdit<'_>| {
            Some(edit.keyspace) == cached
                && edit.expire_at.is_none()
                && edit.key.len() <= self.capabilities.max_key_bytes
        };
        if !behind.writes.is_empty() || !behind.edits().all(is_allowed) {
            let why = "only edits of the cache's keyspace, without an expiry, can stay behind";
            return Err(Error::invalid("write_behind", why));
        }
        let operations = batch.writes.len() + batch.edits().len() + behind.edits().len();
        if operations > self.capabilities.max_batch_ops {
            let limit = self.capabilities.max_batch_ops;
            let why = format!("operations: {operations}, the limit is {limit}");
            return Err(Error::invalid("write_behind", why));
        }
        Ok(())
    }

    /// Checks the limits of a batch that has edits.
    fn checked_edits<'a>(&'a self, batch: &'a EditBatch) -> Result<BatchWrite<'a>> {
        let limits = self.limits();
        let is_allowed =
            |edit: KeyEdit<'_>| limits.check_key("write_edits", edit.keyspace, edit.key).is_ok();
        // The store finds repeated keys by their hashes, for much less than the whole check costs.
        match batch.writes.len() + batch.edits().len() <= self.capabilities.max_batch_ops
            && batch.edits().all(is_allowed)
        {
            true => limits.check_batch("write_edits", &batch.writes)?,
            false => limits.check_edit_batch("write_edits", batch)?,
        }
        Ok(BatchWrite { edits: Some((batch, &self.capabilities)), ..BatchWrite::of(&batch.writes) })
    }

    /// Runs a batch whose limits were checked.
    fn write_batch<'a>(
        &'a self,
        batch: Result<BatchWrite<'a>>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        match self.check_write("write", KeyspaceId::DEFAULT, b"", options).and(batch) {
            Ok(batch) => {
                let batch = batch.with_options(options);
                let write = move || self.store.write(batch);
                self.written(self.when_ready(batch.keys(), options.durability, write), options)
            }
            Err(error) => Op::err(error),
        }
    }

    /// Runs a clear or a swap of keyspaces.
    fn change_keyspaces<'a>(
        &'a self,
        operation: &'static str,
        options: &WriteOptions,
        logged_as: Durability,
        change: impl Fn() -> Result<CommitTicket> + Send + 'a,
    ) -> Op<'a, Written> {
        let run = move || {
            self.store.retry(operation, move |_| Ok(Outcome { existed: false, ticket: change()? }))
        };
        self.written(self.when_ready([], logged_as, run), options)
            .map(|written| Written { existed: None, ..written })
    }

    fn sweep_with<'a>(
        &'a self,
        long_values: LongValuesSwept,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        if let Err(error) = self.check_read("sweep", keyspace, b"") {
            return Op::err(error);
        }
        let completion = options.completion;
        let answer = move |swept: Swept| {
            self.completed(completion, swept.ticket, |ticket| Swept { ticket, ..swept })
        };
        let swept = and_then(self.store_all_of(keyspace), move |()| {
            self.store.sweep(long_values, keyspace, cursor, budget, visit)
        });
        and_then(swept, answer)
    }

    /// Turns a read's outcome into the caller's result.
    #[inline]
    fn seen<'a>(&'a self, reading: Op<'a, Seen>, options: &ReadOptions) -> Op<'a, Seen> {
        let completion = options.completion;
        let answer = move |reading: Seen| {
            let found = reading.found;
            self.completed(completion, reading.ticket, move |ticket| Seen { found, ticket })
        };
        and_then(reading, answer)
    }
}

impl Drop for HybridLogEngine {
    fn drop(&mut self) {
        // The upkeep job finishes its current step, and then touches no file any more.
        if let Some(job) = lock(&self.upkeep).take() {
            job.stop();
        }
    }
}

fn capabilities(config: &HybridLogConfig) -> Capabilities {
    let is_durable = !config.directory.is_empty();
    Capabilities {
        checkpoint: is_durable,
        changes: is_durable,
        exact_len: !is_durable,
        max_key_bytes: config.max_key_bytes(),
        max_value_bytes: config.max_value_bytes(),
        max_batch_ops: config.max_batch_ops(),
        max_batch_bytes: config.max_batch_bytes(),
        max_keyspaces: config.keyspaces,
        strongest_durability: if is_durable { Durability::Synced } else { Durability::Memory },
        tiers: config.tiers(),
        ..Capabilities::minimal("hybridlog")
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvRead for HybridLogEngine {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        if let Err(error) = self.check_read("get", keyspace, key) {
            return Op::err(error);
        }
        let reading = match self.store.read_unstored(keyspace, key, &mut *visit) {
            Some(seen) => Op::ok(seen),
            None => self.store.get(keyspace, key, visit),
        };
        self.seen(reading, options)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.check_read("get_many", keyspace, b"").and_then(|()| {
            keys.iter().try_for_each(|key| self.limits().check_key("get_many", keyspace, key))
        });
        match checked {
            Ok(()) if self.store.behind.cache_of(keyspace).is_some() => {
                self.seen(self.get_many_stored(keyspace, keys, visit), options)
            }
            Ok(()) => self.seen(self.store.get_many(keyspace, keys, visit), options),
            Err(error) => Op::err(error),
        }
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.store.prefetch(keyspace, keys);
        true
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.sweep_with(LongValuesSwept::Whole, keyspace, cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvEngine for HybridLogEngine {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        if let Err(error) = self.check_read("get_parts", keyspace, key) {
            return Op::err(error);
        }
        let visit_whole = |entry: Entry<'_>| visit(Parts::of(entry, spans));
        let reading = match self.store.read_unstored(keyspace, key, visit_whole) {
            Some(seen) => Op::ok(seen),
            None => self.store.get_parts(keyspace, key, spans, visit),
        };
        self.seen(reading, options)
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.sweep_with(LongValuesSwept::Empty, keyspace, cursor, budget, options, visit)
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let checked = self
            .check_write("put", keyspace, key, options)
            .and_then(|()| self.capabilities.check_value("put", key, value));
        if let Err(error) = checked {
            return Op::err(error);
        }
        let intent = intent("put", keyspace, key, options);
        let put = move || self.store.put(intent, value, expire_at);
        self.written(self.when_ready([(keyspace, key)], options.durability, put), options)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        if let Err(error) = self.check_write("delete", keyspace, key, options) {
            return Op::err(error);
        }
        let intent = intent("delete", keyspace, key, options);
        let delete = move || self.store.delete(intent);
        self.written(self.when_ready([(keyspace, key)], options.durability, delete), options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        if let Err(error) = self.check_write("update", keyspace, key, options) {
            return Op::err(error);
        }
        let options = &options.reporting_existed();
        let limit = self.capabilities.max_value_bytes;
        let intent = intent("update", keyspace, key, options);
        let update = self.when_ready([(keyspace, key)], options.durability, move || {
            self.store.update(intent, limit, change)
        });
        self.written(update, options)
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        if let Err(error) = self.check_write("edit", keyspace, key, options) {
            return Op::err(error);
        }
        let options = &options.reporting_existed();
        let intent = intent("edit", keyspace, key, options);
        let edit = self.when_ready([(keyspace, key)], options.durability, move || {
            self.store.edit(intent, &self.capabilities, spans, change)
        });
        self.written(edit, options)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked = self.limits().check_batch("write", batch);
        self.write_batch(checked.map(|()| BatchWrite::of(batch)), options)
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        if let Err(error) = self.check_open("committed") {
            return Op::err(error);
        }
        match self.store.journal() {
            _ if ticket == CommitTicket::NONE => Op::ok(()),
            Some(journal) => journal.log().committed(ticket),
            None => Op::err(Error::invalid(
                "committed",
                "the ticket is another engine's: this has no log",
            )),
        }
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        let checked = self
            .check_open("sync")
            .and_then(|()| self.capabilities.check_durability("sync", level))
            .and_then(|()| self.check_poison());
        match (checked, self.store.journal()) {
            (Err(error), _) => Op::err(error),
            (Ok(()), Some(journal)) => journal.log().sync(level),
            (Ok(()), None) => Op::ok(()),
        }
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        if let Err(error) = self.check_write("clear_keyspace", keyspace, b"", options) {
            return Op::err(error);
        }
        let durability = options.durability;
        self.change_keyspaces("clear_keyspace", options, durability, move || {
            self.store.clear_keyspace(keyspace, durability)
        })
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        let checked = self
            .check_write("swap_keyspaces", a, b"", options)
            .and_then(|()| self.limits().check_swap("swap_keyspaces", a, b));
        if let Err(error) = checked {
            return Op::err(error);
        }
        let durability = options.durability;
        let options = *options;
        let swap = move || {
            // A swap always needs room in the journal.
            self.change_keyspaces("swap_keyspaces", &options, Durability::Os, move || {
                self.store.swap_keyspaces(a, b, durability)
            })
        };
        match self.store.behind.keyspace() {
            Some(cached) if cached == a || cached == b => self.without_writing_behind(swap),
            _ => swap(),
        }
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        let checked = self.check_read("keyspace_len", keyspace, b"");
        if let Err(error) = checked {
            return Op::err(error);
        }
        let exact = self.capabilities.exact_len;
        let answer = move |(entries, ticket): (u64, CommitTicket)| {
            self.completed(Completion::Durable, ticket, move |_| KeyspaceLen { entries, exact })
        };
        and_then(self.store.keyspace_entries(keyspace), answer)
    }

    fn reads_parts_alone(&self) -> bool {
        true
    }

    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn stats(&self) -> Stats {
        self.store.stats()
    }

    fn close(&self) -> Op<'_, ()> {
        self.closed.store(true, Ordering::Release);
        let Some(tiers) = &self.store.tiers else {
            // Dropping the handle stops the upkeep job.
            drop(lock(&self.upkeep).take());
            return Op::ok(());
        };
        let Some(core) = tiers.core() else { return Op::ok(()) };
        Op::pending(async move {
            // This call also finishes an earlier close that was cancelled or is still running.
            let checkpointed = match core.is_closed() {
                true => Ok(()),
                // A last checkpoint saves the next open the replay.
                false => self.store.take_last_checkpoint().await,
            };
            let job = lock(&self.upkeep).take();
            if let Some(job) = job {
                job.stop();
            }
            // Not an error for the caller: the log has every durable write.
            if let Err(error) = checkpointed
                && error.kind() != ErrorKind::Closed
            {
                tracing::warn!(%error, "closed without a last checkpoint");
            }
            core.finish_close().await
        })
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        self.capabilities.checkpoint.then_some(self)
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        self.capabilities.changes.then_some(self)
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        Some(self)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        Some(self)
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        Some(self)
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        Some(self)
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        Some(self)
    }
}

impl EditBatches for HybridLogEngine {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        self.write_batch(self.checked_edits(batch), options)
    }

    fn update_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        durability: Durability,
        change: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        let has_room =
            |journal: &Journal| matches!(journal.log().room_to_free(), Op::Ready(Ok(())));
        let options = WriteOptions::with_durability(durability).applied();
        let may_write = self.check_write("update", keyspace, b"", &options).is_ok()
            && self.store.journal().is_none_or(has_room)
            && self.store.behind.cache_of(keyspace).is_none();
        let updated =
            may_write.then(|| self.store.update_in_place(keyspace, keys, durability, change));
        let Some(Ok(updated)) = updated else { return UpdatedInPlace::NONE };
        self.note_written(updated.ticket);
        updated
    }

    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        self.store.tiers.is_some().then_some(self)
    }
}

impl WriteBehind for HybridLogEngine {
    fn attach(&self, keyspace: KeyspaceId, cache: Arc<dyn BehindCache>) -> Option<usize> {
        self.store.behind.attach(keyspace, cache).then(|| self.store.unstored_bytes_max())
    }

    fn write_behind<'a>(
        &'a self,
        batch: &'a EditBatch,
        behind: &'a EditBatch,
        options: &WriteOptions,
        keep: &'a (dyn Fn() + Sync),
    ) -> Op<'a, Option<Written>> {
        let checked = self
            .check_write("write_behind", KeyspaceId::DEFAULT, b"", options)
            .and_then(|()| self.check_behind(batch, behind))
            .and_then(|()| self.checked_edits(batch));
        let logged = Some(LoggedEdits { edits: behind, keep });
        let batch = match checked {
            Ok(_) if behind.edits().len() == 0 => return Op::ok(None),
            Ok(batch) => BatchWrite { logged, ..batch.with_options(options) },
            Err(error) => return Op::err(error),
        };
        let options = *options;
        let write = move || self.store.write_behind(batch);
        and_then(self.when_ready(batch.keys(), options.durability, write), move |outcome| {
            let Some(outcome) = outcome else {
                self.wake_upkeep();
                return Op::ok(None);
            };
            self.report(Ok(outcome), &options).map(Some)
        })
    }

    fn store<'a>(&'a self, key: &'a [u8]) -> Op<'a, ()> {
        let stored = self.store_after(Op::Ready(self.check_open("write_behind")), key);
        self.wake_upkeep();
        stored
    }
}

/// Runs `next` with the result of `first`. Nothing is allocated if that is ready.
#[inline(always)]
fn and_then<'a, T: Send + 'a, U: Send + 'a>(
    first: Op<'a, T>,
    next: impl FnOnce(T) -> Op<'a, U> + Send + 'a,
) -> Op<'a, U> {
    match first {
        Op::Ready(Ok(value)) => next(value),
        Op::Ready(Err(error)) => Op::err(error),
        pending => Op::pending(async move { next(pending.await?).await }),
    }
}

fn intent<'a>(
    operation: &'static str,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &WriteOptions,
) -> Intent<'a> {
    let durability = options.durability;
    let reports_existed = options.report_existed;
    let completion = options.completion;
    Intent { operation, keyspace, key, durability, completion, reports_existed }
}
