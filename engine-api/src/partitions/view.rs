//! [`PartitionView`] and [`shifted_view`]: a partition or another range of keyspaces as an engine.

#![deny(clippy::missing_trait_methods)]

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use super::feed::{OpenFeeds, PartitionFeed};
use crate::expiries::DelegatedRemoval;
use crate::*;

/// A thread keeps the buffers of a batch up to this size.
const SPARE_BYTES_MAX: usize = 256 << 10;

thread_local! {
    /// Buffers for the copy of a batch that has the engine's ids.
    static SPARE: Cell<EditBatch> = Cell::default();
}

/// Shows a partition as an engine with [`PartitionId::KEYSPACES`] keyspaces.
///
/// Tickets and positions are those of the whole engine. A feed reports the writes of others as empty
/// batches. A checkpoint is one of the whole engine too, with all partitions. Closing the view
/// neither closes nor syncs the engine, and does not wait for operations that have begun.
pub struct PartitionView {
    inner: Arc<dyn KvEngine>,
    /// The engine's id of the view's keyspace 0.
    first: KeyspaceId,
    /// `None` in a [`shifted_view`].
    partition: Option<PartitionId>,
    capabilities: Capabilities,
    is_closed: AtomicBool,
    feeds: Arc<OpenFeeds>,
}

/// Shows a range of keyspaces as an engine, without feeds, an inventory or an index of expiries.
///
/// It adds the start of the range to any id, and leaves the check to `inner`. So the ids of a
/// partition reach the same range within that partition. The statistics are those of `inner`, and
/// closing the view does nothing.
pub fn shifted_view(inner: Arc<dyn KvEngine>, keyspaces: Range<KeyspaceId>) -> Arc<dyn KvEngine> {
    Arc::new(PartitionView::of_range(inner, keyspaces, None))
}

impl PartitionView {
    /// Returns a view of a partition of `inner`.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no partitions.
    pub fn new(inner: Arc<dyn KvEngine>, partition: PartitionId) -> Result<Self> {
        inner.as_partitions().ok_or_else(|| lacks("partition_view", "partitions"))?;
        Ok(Self::of_range(inner, partition.keyspaces(), Some(partition)))
    }

    fn of_range(
        inner: Arc<dyn KvEngine>,
        keyspaces: Range<KeyspaceId>,
        partition: Option<PartitionId>,
    ) -> Self {
        let first = keyspaces.start;
        let capabilities = Capabilities {
            max_keyspaces: keyspaces.end.0.saturating_sub(first.0),
            changes: partition.is_some() && inner.capabilities().changes,
            ordered: false,
            bulk: false,
            snapshots: false,
            transactions: None,
            ..inner.capabilities().clone()
        };
        let feeds = Arc::new(OpenFeeds::new(Arc::clone(&inner)));
        Self { inner, first, partition, capabilities, is_closed: AtomicBool::new(false), feeds }
    }

    /// Returns the partition that it shows.
    pub fn partition(&self) -> PartitionId {
        self.partition.expect("a shifted view hides its type, its feeds and its inventory")
    }

    #[inline]
    fn if_open<'a, T>(
        &self,
        operation: &'static str,
        run: impl FnOnce() -> Op<'a, T>,
    ) -> Op<'a, T> {
        if self.is_closed.load(Ordering::Acquire) { Op::err(closed(operation)) } else { run() }
    }

    /// Runs an operation with the engine's id of a keyspace.
    #[inline]
    fn at<'a, T>(
        &self,
        operation: &'static str,
        local: KeyspaceId,
        run: impl FnOnce(KeyspaceId) -> Op<'a, T>,
    ) -> Op<'a, T> {
        self.if_open(operation, || self.id_of(operation, local).map_or_else(Op::err, run))
    }

    #[inline]
    fn id_of(&self, operation: &'static str, local: KeyspaceId) -> Result<KeyspaceId> {
        if self.partition.is_some() {
            self.capabilities.check_keyspace(operation, local)?;
        }
        Ok(KeyspaceId(self.first.0.saturating_add(local.0)))
    }
}

impl KvRead for PartitionView {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.at("get", keyspace, |id| self.inner.get_with(id, key, options, visit))
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.at("get_many", keyspace, |id| self.inner.get_many_with(id, keys, options, visit))
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        match self.id_of("prefetch", keyspace) {
            Ok(id) => self.inner.prefetch(id, keys),
            Err(_) => self.inner.prefetch(KeyspaceId(0), &[]),
        }
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.at("sweep", keyspace, |id| self.inner.sweep(id, cursor, budget, options, visit))
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl KvEngine for PartitionView {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.at("get_parts", keyspace, |id| {
            self.inner.get_parts_with(id, key, spans, options, visit)
        })
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.at("sweep_keys", keyspace, |id| {
            self.inner.sweep_keys(id, cursor, budget, options, visit)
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
        self.at("put", keyspace, |id| self.inner.put(id, key, value, expire_at, options))
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.at("delete", keyspace, |id| self.inner.delete(id, key, options))
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        self.at("update", keyspace, |id| self.inner.update(id, key, options, change))
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        self.at("edit", keyspace, |id| self.inner.edit(id, key, spans, options, change))
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let options = *options;
        let write = async move {
            let mut copy = take_spare();
            copy.writes.copy_renamed(batch, |local| self.id_of("write", local))?;
            let written = self.inner.write(&copy.writes, &options).await;
            keep_spare(copy);
            written
        };
        self.if_open("write", || Op::start(write))
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.if_open("committed", || self.inner.committed(ticket))
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.if_open("sync", || self.inner.sync(level))
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        self.at("clear_keyspace", keyspace, |id| self.inner.clear_keyspace(id, options))
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        self.at("swap_keyspaces", a, |a| {
            self.at("swap_keyspaces", b, |b| self.inner.swap_keyspaces(a, b, options))
        })
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.at("keyspace_len", keyspace, |id| self.inner.keyspace_len(id))
    }

    fn reads_parts_alone(&self) -> bool {
        self.inner.reads_parts_alone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn stats(&self) -> Stats {
        if self.partition.is_none() {
            return self.inner.stats();
        }
        let mut stats = Stats::new();
        stats.push("data_bytes", self.usage().bytes);
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        if self.partition.is_some() {
            self.is_closed.store(true, Ordering::Release);
            self.feeds.end_at(self.position());
        }
        Op::ok(())
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        self.inner.as_checkpoint()
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        self.partition.and(self.inner.as_changes()).map(|_| self as _)
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        self.inner.as_edit_batches().map(|_| self as _)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        self.partition.and(self.inner.as_inventory()).map(|_| self as _)
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        None
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        self.partition.and(self.inner.as_expiries()).map(|_| self as _)
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        // It would rewrite the data of all partitions.
        None
    }
}

impl EditBatches for PartitionView {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let options = *options;
        let write = async move {
            let batches = self.inner.as_edit_batches();
            let batches = batches.ok_or_else(|| lacks("write_edits", "batches with edits"))?;
            let mut copy = take_spare();
            copy.writes.copy_renamed(&batch.writes, |local| self.id_of("write_edits", local))?;
            for edit in batch.edits() {
                let id = self.id_of("write_edits", edit.keyspace)?;
                copy.edit(id, edit.key, edit.splices, edit.expire_at);
            }
            let written = batches.write_edits(&copy, &options).await;
            keep_spare(copy);
            written
        };
        self.if_open("write_edits", || Op::start(write))
    }

    fn update_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        durability: Durability,
        change: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        match (self.inner.as_edit_batches(), self.id_of("update", keyspace)) {
            (Some(batches), Ok(id)) if !self.is_closed.load(Ordering::Acquire) => {
                batches.update_in_place(id, keys, durability, change)
            }
            _ => UpdatedInPlace::NONE,
        }
    }

    /// An engine has one cache, which no view may take from the others.
    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        None
    }
}

impl Inventory for PartitionView {
    fn count(&self) -> Op<'_, bool> {
        let Some(inventory) = self.inner.as_inventory() else {
            return Op::err(lacks("count", "inventory"));
        };
        self.if_open("count", || inventory.count())
    }

    fn usage(&self) -> Usage {
        let partitions = self.inner.as_partitions();
        partitions.map(|it| it.partition_usage(self.partition())).unwrap_or_default()
    }

    /// A partition does not evict to make room for others.
    fn room_bytes(&self) -> Option<i64> {
        None
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        let partition = self.partition();
        let walk = async move {
            let partitions =
                self.inner.as_partitions().ok_or_else(|| lacks("walk", "partitions"))?;
            let used = partitions.used_keyspaces(Some(partition)).await?;
            let first_used = move |from: KeyspaceId| {
                used.iter().filter_map(|id| partition.local(*id)).find(|local| *local >= from)
            };
            fallback::walk(self, first_used, cursor, budget, visit).await
        };
        self.if_open("walk", || Op::start(walk))
    }
}

/// The index is that of the whole engine, so a removal also takes the entries of other partitions.
impl Expiries for PartitionView {
    fn listen(&self, keyspaces: Range<KeyspaceId>, listener: Weak<dyn ExpiryListener>) {
        let shifted = |id: KeyspaceId| KeyspaceId(self.first.0 + id.0.min(PartitionId::KEYSPACES));
        if let Some(expiries) = self.inner.as_expiries() {
            expiries.listen(shifted(keyspaces.start)..shifted(keyspaces.end), listener);
        }
    }

    fn next_due(&self) -> Option<UnixMillis> {
        self.inner.as_expiries()?.next_due()
    }

    fn remove_due(&self, budget: usize) -> Op<'_, bool> {
        let Some(expiries) = self.inner.as_expiries() else {
            return Op::err(lacks("remove_due", "index of expiries"));
        };
        self.if_open("remove_due", || expiries.remove_due(budget))
    }

    fn summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        self.inner.as_expiries()?.summary(self.partition().keyspace(keyspace)?)
    }

    /// A remover would get the entries of other partitions.
    fn as_delegated_removal(&self) -> Option<&dyn DelegatedRemoval> {
        None
    }
}

impl Changes for PartitionView {
    fn position(&self) -> ChangePosition {
        self.inner.as_changes().map(Changes::position).unwrap_or_default()
    }

    fn history(&self) -> Option<LogHistory> {
        self.inner.as_changes()?.history()
    }

    fn has_no_change_between(&self, from: ChangePosition, to: ChangePosition) -> bool {
        self.inner.as_changes().is_some_and(|changes| changes.has_no_change_between(from, to))
    }

    fn oldest_position(&self) -> Option<ChangePosition> {
        self.inner.as_changes()?.oldest_position()
    }

    fn is_crowded(&self) -> bool {
        self.inner.as_changes().is_some_and(Changes::is_crowded)
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        let Some(changes) = self.inner.as_changes() else {
            return Op::err(lacks("subscribe", "feed"));
        };
        self.if_open("subscribe", || changes.subscribe(from))
            .map(|feed| Box::new(PartitionFeed::new(feed, self.partition(), &self.feeds)) as _)
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        let Some(changes) = self.inner.as_changes() else {
            return Op::err(lacks("subscribe", "feed"));
        };
        self.if_open("subscribe", || changes.subscribe_deltas(from))
            .map(|feed| Box::new(PartitionFeed::new(feed, self.partition(), &self.feeds)) as _)
    }
}

fn take_spare() -> EditBatch {
    SPARE.try_with(Cell::take).unwrap_or_default()
}

fn keep_spare(mut batch: EditBatch) {
    if batch.allocated_bytes() <= SPARE_BYTES_MAX {
        batch.clear();
        // A thread that is ending needs no spare.
        let _ = SPARE.try_with(|spare| spare.set(batch));
    }
}

#[cold]
pub(super) fn closed(operation: &'static str) -> Error {
    Error::new(ErrorKind::Closed, operation, "the partition's view was closed")
}

#[cold]
fn lacks(operation: &'static str, what: &str) -> Error {
    Error::unsupported(operation, format!("the engine has no {what}"))
}
