//! The engine contract: checks the arguments of each method, and hands it to the store.

use std::ops::Range;
use std::sync::{Arc, Weak};

use ferrokit_engine::expiries::{DelegatedRemoval, Remover};
use ferrokit_engine::{
    BatchOp, Bulk, Capabilities, ChangeFeed, ChangePosition, Changes, Checkpoint, CheckpointInfo,
    CommitTicket, Compaction, DeltaFeed, Durability, Edit, EditBatch, EditBatches, EditValue,
    Entry, Error, Expiries, ExpiryListener, ExpirySummary, Inventory, KeyEdit, KeyspaceId,
    KeyspaceLen, KvEngine, KvRead, Op, Ordered, PartitionId, Partitions, Parts, ReadOptions,
    Result, Seen, Snapshots, Span, Stats, SweepCursor, Swept, Transactions, UnixMillis, Update,
    Usage, VisitCandidate, WriteBatch, WriteOptions, Written, fallback,
};
use ferrokit_storage::{DurableCore, LogDeltaFeed, OpenFeed, SpaceEffect};

use super::{DashEngine, Files, journal};
use crate::pool::{Medium, Stop};
use crate::store::sweep::SweepStep;
use crate::store::writes::{EditDecision, Rules, UpdateDecision, put_action};
use crate::write::Action;
use crate::write::single::Decision;

impl DashEngine {
    #[inline]
    fn check_read(&self, operation: &'static str, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        self.check_open(operation)?;
        self.capabilities.with_partitions().check_key(operation, keyspace, key)
    }

    fn rules<'a>(&'a self, key: &'a [u8]) -> Rules<'a> {
        Rules { capabilities: &self.capabilities, clock: &*self.store.heap.clock, key }
    }

    /// Changes one key.
    #[inline]
    fn change<'a>(
        &'a self,
        operation: &'static str,
        (keyspace, key): (KeyspaceId, &'a [u8]),
        effect: SpaceEffect,
        options: &WriteOptions,
        mut decision: impl Decision + Send + 'a,
    ) -> Op<'a, Written> {
        let WriteOptions { durability, report_existed, .. } = *options;
        let checked = self.capabilities.with_partitions().check_key(operation, keyspace, key);
        self.write_with(operation, checked, effect, options, move || {
            let changed = self.store.change(keyspace, key, durability, &mut decision);
            let changed = changed.map_err(|stop| naming_key(stop, key))?;
            let existed = report_existed.then_some(changed.existed);
            Ok(Written { existed, sequence: None, ticket: changed.ticket })
        })
    }

    fn write_batch<'a>(
        &'a self,
        operation: &'static str,
        checked: Result<()>,
        batch: &'a WriteBatch,
        edits: impl ExactSizeIterator<Item = KeyEdit<'a>> + Clone + Send + 'a,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let only_deletes =
            edits.len() == 0 && batch.iter().all(|op| matches!(op, BatchOp::Delete { .. }));
        let effect = if only_deletes { SpaceEffect::Frees } else { SpaceEffect::Takes };
        let durability = options.durability;
        self.write_with(operation, checked, effect, options, move || {
            let ticket =
                self.store.write_batch(batch, edits.clone(), durability, &self.capabilities)?;
            Ok(Written { ticket, ..Written::default() })
        })
    }

    fn files(&self, operation: &'static str) -> Result<&Files> {
        self.check_open(operation)?;
        self.files
            .as_ref()
            .ok_or_else(|| Error::unsupported(operation, "the engine has no directory"))
    }

    fn open_feed(
        &self,
        from: Option<ChangePosition>,
        register: fn(&DurableCore) -> OpenFeed,
    ) -> Result<LogDeltaFeed<OpenFeed>> {
        let feeds = &self.files("subscribe")?.feeds;
        feeds.open(&self.store, journal(&self.store), from, register)
    }
}

#[cold]
fn naming_key(stop: Stop, key: &[u8]) -> Stop {
    match stop {
        Stop::Full(error) => Stop::Full(error.with_key(key)),
        Stop::Failed(error) => Stop::Failed(error.with_key(key)),
        unloaded @ Stop::Unloaded(_) => unloaded,
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvRead for DashEngine {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.check_read("get", keyspace, key);
        self.read(checked, options.completion, move || self.store.get(keyspace, key, visit))
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.check_read("get_many", keyspace, &[]).and_then(|()| {
            keys.iter().try_for_each(|key| {
                self.capabilities.with_partitions().check_key("get_many", keyspace, key)
            })
        });
        self.read(checked, options.completion, move || self.store.get_many(keyspace, keys, visit))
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
        match self.check_read("sweep", keyspace, &[]).and_then(|()| SweepStep::new(cursor, budget))
        {
            Ok(mut step) => self.read(Ok(()), options.completion, move || {
                self.store.sweep(keyspace, &mut step, visit)
            }),
            Err(error) => Op::err(error),
        }
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl KvEngine for DashEngine {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.check_read("get_parts", keyspace, key);
        self.read(checked, options.completion, move || {
            let visit: &mut dyn FnMut(Entry<'_>) = &mut |entry| visit(Parts::of(entry, spans));
            self.store.get(keyspace, key, visit)
        })
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        if let Err(error) = self.capabilities.check_value("put", key, value) {
            return Op::err(error);
        }
        let action = put_action(value, expire_at, &*self.store.heap.clock);
        self.change("put", (keyspace, key), SpaceEffect::Takes, options, action)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.change("delete", (keyspace, key), SpaceEffect::Frees, options, Action::Remove)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let decision = UpdateDecision { rules: self.rules(key), change, value: Vec::new() };
        // It may be a delete, so a full device admits it. If it is a put, the log refuses it.
        self.change(
            "update",
            (keyspace, key),
            SpaceEffect::Frees,
            &options.reporting_existed(),
            decision,
        )
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        let decision = EditDecision { rules: self.rules(key), spans, change, edit: Edit::new() };
        self.change(
            "edit",
            (keyspace, key),
            SpaceEffect::Frees,
            &options.reporting_existed(),
            decision,
        )
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked = self.capabilities.with_partitions().check_batch("write", batch);
        self.write_batch("write", checked, batch, std::iter::empty(), options)
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.when_durable(ticket, ())
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        let pool = &self.store.heap.pool;
        let checked = self
            .check_open("sync")
            .and_then(|()| self.capabilities.check_durability("sync", level))
            .and_then(|()| pool.check_writable());
        match pool.journal() {
            Some(journal) if checked.is_ok() && pool.medium() == Medium::Logged => {
                journal.core().log().sync(level)
            }
            _ => Op::Ready(checked),
        }
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        let WriteOptions { durability, report_existed, .. } = *options;
        let checked =
            self.capabilities.with_partitions().check_keyspace("clear_keyspace", keyspace);
        self.write_with("clear_keyspace", checked, SpaceEffect::Frees, options, move || {
            let (had_entries, ticket) = self.store.clear(keyspace, durability)?;
            self.upkeep.start();
            Ok(Written { existed: report_existed.then_some(had_entries), sequence: None, ticket })
        })
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        let durability = options.durability;
        let checked = self.capabilities.with_partitions().check_swap("swap_keyspaces", a, b);
        self.write_with("swap_keyspaces", checked, SpaceEffect::Frees, options, move || {
            Ok(Written { ticket: self.store.swap(a, b, durability)?, ..Written::default() })
        })
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        if let Err(error) = self.check_read("keyspace_len", keyspace, &[]) {
            return Op::err(error);
        }
        let answer = |entries| {
            self.when_durable(self.store.ticket_of_all(), KeyspaceLen { entries, exact: true })
        };
        if let Ok(Some(entries)) = self.store.len(keyspace) {
            return answer(entries);
        }
        // After a crash the recovery has to count them first.
        Op::pending(async move {
            loop {
                self.store.maintain_until(|| Ok(self.store.len(keyspace)?.is_some())).await?;
                if let Some(entries) =
                    self.store.heap.pool.loading(|| self.store.len(keyspace)).await?
                {
                    return answer(entries).await;
                }
            }
        })
    }

    fn reads_parts_alone(&self) -> bool {
        true
    }

    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn stats(&self) -> Stats {
        let pool = &self.store.heap.pool;
        let mut stats = Stats::new();
        stats.push_label("backend", self.backend);
        self.store.stats_into(&mut stats);
        if let Some(files) = &self.files {
            let journal = journal(&self.store);
            stats.push("log_backlog_bytes", files.disk.backlog_bytes(journal));
            let recovered_bytes = pool.pages().map_or(0, |it| it.recovered().allocated_bytes());
            stats.push("job_buffer_bytes", journal.read_bytes() + recovered_bytes);
            journal.core().log().stats_into(&mut stats);
            if pool.medium() == Medium::Logged {
                // Other programs may have freed space, and no writer may be left to notice.
                files.disk.measure_device(pool.len_bytes());
            }
        }
        let failure =
            pool.check_writable().err().or_else(|| self.files.as_ref()?.write_backs.stoppage());
        stats.push("writes_stopped", failure.is_some().into());
        if let Some(failure) = failure {
            stats.push_label("write_failure", failure.to_string());
        }
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        self.begin_close();
        Op::start(self.finish_close())
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        self.files.as_ref().map(|_| self as _)
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        self.files.as_ref().map(|_| self as _)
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

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }
}

impl EditBatches for DashEngine {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked = self.capabilities.with_partitions().check_edit_batch("write_edits", batch);
        self.write_batch("write_edits", checked, &batch.writes, batch.edits(), options)
    }
}

impl Inventory for DashEngine {
    fn count(&self) -> Op<'_, bool> {
        match self.check_open("count").map(|()| self.store.is_counted()) {
            Ok(false) => Op::start(async {
                self.store.heap.pool.loading(|| self.store.maintain()).await?;
                Ok(self.store.is_counted())
            }),
            counted => Op::Ready(counted),
        }
    }

    fn usage(&self) -> Usage {
        self.store.usage()
    }

    fn room_bytes(&self) -> Option<i64> {
        let device_bytes = self.files.as_ref().map_or(u64::MAX, |it| it.disk.pool_bytes_max());
        Some(self.store.room_bytes(device_bytes.min(self.store.heap.pool.capacity_bytes())))
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        match self.check_open("walk") {
            Ok(()) => {
                fallback::walk(self, |from| self.store.first_used(from), cursor, budget, visit)
            }
            Err(error) => Op::err(error),
        }
    }
}

impl Partitions for DashEngine {
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>> {
        if let Err(error) = self.check_open("used_keyspaces") {
            return Op::err(error);
        }
        let used = self.store.used_keyspaces(partition);
        self.when_durable(self.store.ticket_of_keyspaces(), used)
    }

    fn partition_usage(&self, partition: PartitionId) -> Usage {
        self.store.partition_usage(partition)
    }

    fn erase_cleared(&self) -> Op<'_, ()> {
        Op::pending(async move {
            self.check_open("erase_cleared")?;
            let Some(files) = &self.files else { return self.upkeep.erase_unused().await };
            files.refuse_lost_files().await?;
            self.upkeep.erase_unused().await?;
            files.erase_log(&self.store).await
        })
    }
}

impl Expiries for DashEngine {
    fn listen(&self, keyspaces: Range<KeyspaceId>, listener: Weak<dyn ExpiryListener>) {
        self.store.heap.listeners.add(keyspaces, listener);
    }

    fn next_due(&self) -> Option<UnixMillis> {
        self.store.next_due()
    }

    fn remove_due(&self, budget: usize) -> Op<'_, bool> {
        self.check_open("remove_due")
            .map_or_else(Op::err, |()| Op::pending(self.store.remove_due(budget, None)))
    }

    fn summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        self.store.expiry_summary(keyspace)
    }

    fn as_delegated_removal(&self) -> Option<&dyn DelegatedRemoval> {
        Some(self)
    }
}

impl DelegatedRemoval for DashEngine {
    fn remove_due_with<'a>(&'a self, budget: usize, remover: &'a dyn Remover) -> Op<'a, bool> {
        self.check_open("remove_due")
            .map_or_else(Op::err, |()| Op::pending(self.store.remove_due(budget, Some(remover))))
    }
}

impl Compaction for DashEngine {
    fn compact_all(&self) -> Op<'_, ()> {
        self.check_open("compact_all")
            .map_or_else(Op::err, |()| Op::pending(self.upkeep.compact_all()))
    }
}

impl Checkpoint for DashEngine {
    fn checkpoint<'a>(&'a self, directory: &'a str) -> Op<'a, CheckpointInfo> {
        Op::start(async move {
            let files = self.files("checkpoint")?;
            let directory = files.fs.absolute(directory)?;
            let store = Arc::clone(&self.store);
            let disk = Arc::clone(&files.disk);
            let task = async move { disk.checkpoint(&store, journal(&store), &directory).await };
            files.checkpoints.run_while_awaited(task).await
        })
    }

    /// The pool is one file that changes in place, so a checkpoint shares nothing with another.
    fn checkpoint_upon<'a>(&'a self, _base: &'a str, directory: &'a str) -> Op<'a, CheckpointInfo> {
        self.checkpoint(directory)
    }

    fn can_flush(&self) -> bool {
        self.files.is_some()
    }

    fn flush(&self) -> Op<'_, ()> {
        self.files("flush").map_or_else(Op::err, |files| files.write_backs.write_back_all())
    }
}

impl Changes for DashEngine {
    fn position(&self) -> ChangePosition {
        self.store
            .heap
            .pool
            .journal()
            .map(|journal| journal.changes_end().into())
            .unwrap_or_default()
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        let feed = self.open_feed(from, DurableCore::open_feed);
        Op::Ready(feed.map(|feed| Box::new(feed.into_changes()) as _))
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        let feed = self.open_feed(from, DurableCore::open_delta_feed);
        Op::Ready(feed.map(|feed| Box::new(feed) as _))
    }
}
