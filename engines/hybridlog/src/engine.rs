//! [`HybridLogEngine`]: implements the engine traits on top of the `Store`.
//!
//! Each method checks its arguments, runs the store's operation, and waits for durability as the
//! options demand. The engine also starts and stops the upkeep job.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use ferrokit_engine::{
    Bulk, Capabilities, Changes, Checkpoint, CommitTicket, Compaction, Completion, Durability,
    EditBatch, EditBatches, EditValue, Entry, Error, ErrorKind, Expiries, Inventory, KeyEdit,
    KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered, PartitionLimits, Partitions, Parts,
    ReadOptions, Result, Seen, Snapshots, Span, Stats, SweepCursor, Swept, Transactions,
    UnixMillis, Update, WriteBatch, WriteOptions, Written,
};
use ferrokit_primitives::lock;
use ferrokit_storage::{Host, JobHandle, Progress};

use crate::config::HybridLogConfig;
use crate::options::HybridLogOptions;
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
        self.wake_upkeep();
        self.store.note_write();
        let Outcome { existed, ticket } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => return Op::err(error),
        };
        let existed = options.report_existed.then_some(existed);
        let Some(journal) = self.store.journal() else {
            return Op::ok(Written { existed, sequence: None, ticket: CommitTicket::NONE });
        };
        if journal.makes_upkeep_due(ticket)
            && let Some(tiers) = &self.store.tiers
        {
            tiers.job.wake();
        }
        self.completed(options.completion, ticket, move |ticket| Written {
            existed,
            sequence: None,
            ticket,
        })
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

    /// Runs a write once the log's buffer has room. The write itself checks the space on the
    /// device.
    #[inline]
    fn with_room<'a>(
        &'a self,
        durability: Durability,
        write: impl FnOnce() -> Op<'a, Outcome> + Send + 'a,
    ) -> Op<'a, Outcome> {
        let room = match self.store.journal() {
            Some(journal) if journal.core().logs(durability) => journal.log().room_to_free(),
            _ => return write(),
        };
        and_then(room, move |()| write())
    }

    /// Runs a batch whose limits were checked.
    fn write_batch<'a>(
        &'a self,
        batch: Result<BatchWrite<'a>>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let durability = options.durability;
        let completion = options.completion;
        let reports_existed = options.report_existed;
        match self.check_write("write", KeyspaceId::DEFAULT, b"", options).and(batch) {
            Ok(batch) => {
                let write = move || {
                    self.store.write(BatchWrite {
                        durability,
                        completion,
                        reports_existed,
                        ..batch
                    })
                };
                self.written(self.with_room(durability, write), options)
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
        self.written(self.with_room(logged_as, run), options)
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
        and_then(self.store.sweep(long_values, keyspace, cursor, budget, visit), answer)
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
        match self.check_read("get", keyspace, key) {
            Ok(()) => self.seen(self.store.get(keyspace, key, visit), options),
            Err(error) => Op::err(error),
        }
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
        match self.check_read("get_parts", keyspace, key) {
            Ok(()) => self.seen(self.store.get_parts(keyspace, key, spans, visit), options),
            Err(error) => Op::err(error),
        }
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
        self.written(self.with_room(options.durability, put), options)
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
        self.written(self.with_room(options.durability, delete), options)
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
        let durability = options.durability;
        let update = self.with_room(durability, move || self.store.update(intent, limit, change));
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
        let edit = self.with_room(options.durability, move || {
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
        // A swap always needs room in the journal.
        self.change_keyspaces("swap_keyspaces", options, Durability::Os, move || {
            self.store.swap_keyspaces(a, b, durability)
        })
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
        let edits = Some((batch, &self.capabilities));
        let limits = self.limits();
        let is_allowed =
            |edit: KeyEdit<'_>| limits.check_key("write_edits", edit.keyspace, edit.key).is_ok();
        // The store finds repeated keys by their hashes, for much less than the whole check costs.
        let checked = match batch.writes.len() + batch.edits().len()
            <= self.capabilities.max_batch_ops
            && batch.edits().all(is_allowed)
        {
            true => limits.check_batch("write_edits", &batch.writes),
            false => limits.check_edit_batch("write_edits", batch),
        };
        self.write_batch(
            checked.map(|()| BatchWrite { edits, ..BatchWrite::of(&batch.writes) }),
            options,
        )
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
