//! [`ReadOnly`]: the engine contract over an engine that must not be written.

#![deny(clippy::missing_trait_methods)]

use std::sync::{Arc, Mutex};

use ferrokit_engine::{
    Bulk, Capabilities, Changes, Checkpoint, Clock, CommitTicket, Compaction, Durability,
    EditBatch, EditBatches, EditValue, Entry, Error, Expiries, Ingest, Inventory, KeyRange,
    KeyspaceId, KeyspaceLen, KvEngine, Op, PartitionId, Partitions, Parts, ReadOptions, Seen,
    Snapshot, Snapshots, Span, Stats, SweepCursor, Swept, Transactions, UnixMillis, Update,
    UpdateAt, UpdatedInPlace, Usage, VisitCandidate, WriteBatch, WriteBehind, WriteOptions,
    Written,
};
use ferrokit_primitives::lock;
use ferrokit_storage::DirLock;

use super::STAT_NAME;
use super::unexpired::{Unexpired, VisitKeyed};

/// Passes reads on, and refuses writes. It has no checkpoints and no feed, because both need the
/// engine's jobs.
pub(super) type ReadOnly = Unexpired<Wrapped>;

pub(super) struct Wrapped {
    engine: Arc<dyn KvEngine>,
    capabilities: Capabilities,
    lock: Mutex<Option<Box<dyn DirLock>>>,
}

impl ReadOnly {
    pub(super) fn new(
        engine: Arc<dyn KvEngine>,
        clock: Arc<dyn Clock>,
        lock: Option<Box<dyn DirLock>>,
    ) -> Self {
        let capabilities = Capabilities {
            checkpoint: false,
            changes: false,
            transactions: None,
            ..engine.capabilities().clone()
        };
        let source = Arc::clone(&engine);
        Self::over(source, clock, Wrapped { engine, capabilities, lock: Mutex::new(lock) })
    }

    fn refuse<'a, T>(&self, operation: &'static str) -> Op<'a, T> {
        let refusal = || Error::unsupported(operation, "the store is open read-only");
        Op::err(self.check_open(operation).err().unwrap_or_else(refusal))
    }

    fn if_open<'a, T>(
        &self,
        operation: &'static str,
        run: impl FnOnce() -> Op<'a, T>,
    ) -> Op<'a, T> {
        self.check_open(operation).map_or_else(Op::err, |()| run())
    }
}

impl KvEngine for ReadOnly {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let options = *options;
        Op::start(async move {
            let mut filter = self.filter("get_parts")?;
            let mut show = |parts: Parts<'_>| {
                if filter.shows(parts.expire_at) {
                    visit(parts);
                }
            };
            let seen =
                self.own.engine.get_parts_with(keyspace, key, spans, &options, &mut show).await?;
            Ok(Seen { found: filter.shown, ..seen })
        })
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut VisitKeyed<'a>,
    ) -> Op<'a, Swept> {
        let options = *options;
        Op::start(async move {
            let mut filter = self.filter("sweep")?;
            let mut show = filter.keyed(visit);
            let swept =
                self.own.engine.sweep_keys(keyspace, cursor, budget, &options, &mut show).await?;
            drop(show);
            Ok(Swept { visited: filter.shown, ..swept })
        })
    }

    fn put<'a>(
        &'a self,
        _: KeyspaceId,
        _: &'a [u8],
        _: &'a [u8],
        _: Option<UnixMillis>,
        _: &WriteOptions,
    ) -> Op<'a, Written> {
        self.refuse("put")
    }

    fn delete<'a>(&'a self, _: KeyspaceId, _: &'a [u8], _: &WriteOptions) -> Op<'a, Written> {
        self.refuse("delete")
    }

    fn update<'a>(
        &'a self,
        _: KeyspaceId,
        _: &'a [u8],
        _: &WriteOptions,
        _: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        self.refuse("update")
    }

    fn edit<'a>(
        &'a self,
        _: KeyspaceId,
        _: &'a [u8],
        _: &'a [Span],
        _: &WriteOptions,
        _: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        self.refuse("edit")
    }

    fn write<'a>(&'a self, _: &'a WriteBatch, _: &WriteOptions) -> Op<'a, Written> {
        self.refuse("write")
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.own.engine.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.if_open("sync", || self.own.capabilities.check_durability("sync", level).into())
    }

    fn clear_keyspace(&self, _: KeyspaceId, _: &WriteOptions) -> Op<'_, Written> {
        self.refuse("clear_keyspace")
    }

    fn swap_keyspaces(&self, _: KeyspaceId, _: KeyspaceId, _: &WriteOptions) -> Op<'_, Written> {
        self.refuse("swap_keyspaces")
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.if_open("keyspace_len", || self.own.engine.keyspace_len(keyspace))
    }

    fn reads_parts_alone(&self) -> bool {
        self.own.engine.reads_parts_alone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.own.capabilities
    }

    fn stats(&self) -> Stats {
        let mut stats = self.own.engine.stats();
        stats.push(STAT_NAME, 1);
        stats
    }

    /// The inner engine is only dropped. It has nothing to save, and would wait for its jobs.
    fn close(&self) -> Op<'_, ()> {
        self.mark_closed();
        *lock(&self.own.lock) = None;
        Op::ok(())
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        self.own.engine.as_bulk().map(|_| self as _)
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        self.own.engine.as_snapshots().map(|_| self as _)
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        None
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        None
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        self.own.engine.as_edit_batches().map(|_| self as _)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        self.own.engine.as_inventory().map(|_| self as _)
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        self.own.engine.as_partitions().map(|_| self as _)
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        None
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        None
    }
}

impl Snapshots for ReadOnly {
    fn snapshot(&self) -> Op<'_, Arc<dyn Snapshot>> {
        let Some(snapshots) = self.own.engine.as_snapshots() else { return missing("snapshot") };
        self.if_open("snapshot", || snapshots.snapshot()).map(|snapshot| self.of_snapshot(snapshot))
    }
}

impl Bulk for ReadOnly {
    fn delete_range<'a>(
        &'a self,
        _: KeyspaceId,
        _: &'a KeyRange,
        _: &WriteOptions,
    ) -> Op<'a, Written> {
        self.refuse("delete_range")
    }

    fn reclaim_space(&self) {}

    fn ingest(&self, _: KeyspaceId) -> Op<'_, Box<dyn Ingest>> {
        self.refuse("ingest")
    }
}

impl EditBatches for ReadOnly {
    fn write_edits<'a>(&'a self, _: &'a EditBatch, _: &WriteOptions) -> Op<'a, Written> {
        self.refuse("write_edits")
    }

    fn update_in_place(
        &self,
        _: KeyspaceId,
        _: &[&[u8]],
        _: Durability,
        _: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        UpdatedInPlace::NONE
    }

    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        None
    }
}

impl Inventory for ReadOnly {
    fn count(&self) -> Op<'_, bool> {
        let Some(inventory) = self.own.engine.as_inventory() else { return missing("count") };
        self.if_open("count", || inventory.count())
    }

    fn usage(&self) -> Usage {
        self.own.engine.as_inventory().map(Inventory::usage).unwrap_or_default()
    }

    /// Nothing is evicted through a view.
    fn room_bytes(&self) -> Option<i64> {
        None
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        let Some(inventory) = self.own.engine.as_inventory() else { return missing("walk") };
        self.if_open("walk", || inventory.walk(cursor, budget, visit))
    }
}

impl Partitions for ReadOnly {
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>> {
        let Some(partitions) = self.own.engine.as_partitions() else {
            return missing("used_keyspaces");
        };
        self.if_open("used_keyspaces", || partitions.used_keyspaces(partition))
    }

    fn partition_usage(&self, partition: PartitionId) -> Usage {
        self.own.engine.as_partitions().map(|it| it.partition_usage(partition)).unwrap_or_default()
    }

    fn erase_cleared(&self) -> Op<'_, ()> {
        self.refuse("erase_cleared")
    }
}

fn missing<'a, T>(operation: &'static str) -> Op<'a, T> {
    Op::err(Error::unsupported(operation, "the engine lacks it"))
}
