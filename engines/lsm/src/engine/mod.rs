//! [`LsmEngine`]: implements the engine's contract by calling the earlier rooms.

mod changes;
pub(crate) mod recovery;
mod stats;

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use ferrokit_engine::expiries::{DelegatedRemoval, Remover};
use ferrokit_engine::{
    Bulk, Capabilities, Changes, Checkpoint, CheckpointInfo, CommitTicket, Compaction, Direction,
    Durability, EditBatch, EditBatches, EditValue, Entry, Expiries, ExpiryListener, ExpirySummary,
    Ingest, Inventory, KeyRange, KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered,
    PartitionId, Partitions, Parts, ReadOptions, Result, ScanLimits, Scanned, Seen, Snapshot,
    Snapshots, Span, Stats, SweepCursor, Swept, Transactions, UnixMillis, Update, Usage,
    VisitCandidate, WriteBatch, WriteOptions, Written, fallback,
};
use ferrokit_storage::{Host, JobHandle};

use crate::config::LsmConfig;
use crate::maintenance::flush::flush_all;
use crate::maintenance::{self, Maintenance, checkpoint, erasure, full_compaction, ingest};
use crate::operations::reads::{self, ReadAt, SweepBudget};
use crate::operations::{expiry, inventory, keyspace_len, snapshot, writes};
use crate::tree::Tree;

/// A log-structured merge-tree.
///
/// Call [`close`](KvEngine::close) before dropping it. Otherwise recent writes are only as durable
/// as after a crash of the process. The maintenance jobs end in both cases.
pub struct LsmEngine {
    tree: Arc<Tree>,
    maintenance: Arc<Maintenance>,
    jobs: Vec<Arc<JobHandle>>,
}

impl LsmEngine {
    /// Opens the tree in the configured directory, or creates one. Blocks while it recovers.
    ///
    /// # Errors
    /// `Locked` if it is open elsewhere, `Corruption` (with file and offset), `VersionTooNew`,
    /// `InvalidArgument` for options that cannot work, `Io`, `OutOfSpace`.
    pub fn open(host: &Host, config: LsmConfig) -> Result<Arc<Self>> {
        let tree = Arc::new(recovery::open(host, config)?);
        let maintenance = Arc::default();
        let jobs = maintenance::start(&tree, &maintenance)?;
        let view = tree.view.load_full();
        if !view.sealed.is_empty() {
            tree.jobs.flush.wake();
        }
        if !view.table_set.is_empty() {
            tree.jobs.compact.wake();
        }
        if tree.expires_on_time() {
            tree.jobs.expire.wake();
        }
        Ok(Arc::new(Self { tree, maintenance, jobs }))
    }

    fn start_checkpoint(&self, base: Option<&str>, directory: &str) -> Op<'_, CheckpointInfo> {
        let base = base.map(|base| self.tree.host.fs.absolute(base)).transpose();
        let directory = self.tree.host.fs.absolute(directory);
        let queue = &self.maintenance.checkpoints;
        let request =
            base.and_then(|base| Ok(checkpoint::request(&self.tree, queue, directory?, base)));
        request.map_or_else(Op::err, Op::pending)
    }

    pub(crate) fn tree(&self) -> &Arc<Tree> {
        &self.tree
    }
}

impl Drop for LsmEngine {
    fn drop(&mut self) {
        self.tree.core.begin_close();
        for job in self.jobs.drain(..) {
            job.stop();
        }
        self.maintenance.ingests.stop();
        self.tree.core.release_directory();
    }
}

impl KvRead for LsmEngine {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        reads::get(&self.tree, ReadAt::Now, keyspace, key, options, visit)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        reads::get_many(&self.tree, ReadAt::Now, keyspace, keys, options, visit)
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        reads::prefetch(&self.tree, keyspace, keys);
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
        let budget = SweepBudget::Entries(budget);
        reads::sweep(&self.tree, ReadAt::Now, keyspace, cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        Some(self)
    }
}

impl Ordered for LsmEngine {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Scanned> {
        reads::scan(&self.tree, ReadAt::Now, keyspace, range, direction, limits, options, visit)
    }
}

impl EditBatches for LsmEngine {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        writes::write_edits(&self.tree, batch, options)
    }
}

impl Inventory for LsmEngine {
    fn count(&self) -> Op<'_, bool> {
        inventory::count(&self.tree)
    }

    fn usage(&self) -> Usage {
        self.tree.inventory.usage()
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        if let Err(error) = self.tree.core.check_open("lsm.walk") {
            return Op::err(error);
        }
        let first_used = |from| inventory::first_used(&self.tree.view.load(), from);
        fallback::walk(self, first_used, cursor, budget, visit)
    }
}

impl Partitions for LsmEngine {
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>> {
        if let Err(error) = self.tree.core.check_open("lsm.used_keyspaces") {
            return Op::err(error);
        }
        let map = &self.tree.view.load().keyspaces;
        self.tree.core.when_durable(map.ticket, map.partitions.used(partition))
    }

    fn partition_usage(&self, partition: PartitionId) -> Usage {
        self.tree.inventory.partition_usage(partition)
    }

    fn erase_cleared(&self) -> Op<'_, ()> {
        let work = erasure::erase(Arc::clone(&self.tree), Arc::clone(&self.maintenance.schedule));
        Op::pending(self.maintenance.requests.run(
            erasure::OPERATION,
            &self.tree,
            Op::pending(work),
        ))
    }
}

impl Compaction for LsmEngine {
    fn compact_all(&self) -> Op<'_, ()> {
        let Maintenance { requests, schedule, .. } = &*self.maintenance;
        let work = full_compaction::compact(Arc::clone(&self.tree), Arc::clone(schedule));
        Op::pending(requests.run(full_compaction::OPERATION, &self.tree, Op::pending(work)))
    }
}

impl Expiries for LsmEngine {
    fn listen(&self, keyspaces: Range<KeyspaceId>, listener: Weak<dyn ExpiryListener>) {
        self.tree.listeners.add(keyspaces, listener);
        self.tree.want_expiry_lists();
    }

    fn next_due(&self) -> Option<UnixMillis> {
        self.tree.view.load().next_due()
    }

    fn remove_due(&self, budget: usize) -> Op<'_, bool> {
        Op::pending(expiry::remove_due(&self.tree, budget, None))
    }

    fn summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        expiry::summary(&self.tree.view.load(), keyspace)
    }

    fn as_delegated_removal(&self) -> Option<&dyn DelegatedRemoval> {
        Some(self)
    }
}

impl DelegatedRemoval for LsmEngine {
    fn remove_due_with<'a>(&'a self, budget: usize, remover: &'a dyn Remover) -> Op<'a, bool> {
        Op::pending(expiry::remove_due(&self.tree, budget, Some(remover)))
    }
}

impl Snapshots for LsmEngine {
    fn snapshot(&self) -> Op<'_, Arc<dyn Snapshot>> {
        snapshot::open(&self.tree)
    }
}

impl Checkpoint for LsmEngine {
    fn checkpoint<'a>(&'a self, directory: &'a str) -> Op<'a, CheckpointInfo> {
        self.start_checkpoint(None, directory)
    }

    fn checkpoint_upon<'a>(&'a self, base: &'a str, directory: &'a str) -> Op<'a, CheckpointInfo> {
        self.start_checkpoint(Some(base), directory)
    }

    fn can_flush(&self) -> bool {
        true
    }

    fn flush(&self) -> Op<'_, ()> {
        Op::pending(flush_all(&self.tree))
    }
}

impl Bulk for LsmEngine {
    fn delete_range<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        writes::delete_range(&self.tree, keyspace, range, options)
    }

    fn reclaim_space(&self) {
        self.maintenance.schedule.reclaim_space();
        self.tree.retry_compactions();
    }

    fn ingest(&self, keyspace: KeyspaceId) -> Op<'_, Box<dyn Ingest>> {
        let Maintenance { ingests, schedule, .. } = &*self.maintenance;
        Op::Ready(ingest::begin(&self.tree, ingests, schedule, keyspace))
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvEngine for LsmEngine {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        reads::get_parts(&self.tree, keyspace, key, spans, options, visit)
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let budget = SweepBudget::Keys(budget);
        reads::sweep(&self.tree, ReadAt::Now, keyspace, cursor, budget, options, visit)
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        writes::put(&self.tree, keyspace, key, value, expire_at, options)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        writes::delete(&self.tree, keyspace, key, options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        writes::update(&self.tree, keyspace, key, options, change)
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        writes::edit(&self.tree, keyspace, key, spans, options, change)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        writes::write(&self.tree, batch, options)
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.tree.core.when_durable(ticket, ())
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        if let Err(error) = self.tree.core.check_open("lsm.sync") {
            return Op::err(error);
        }
        if level == Durability::Memory {
            // A failure of the tables does not keep the log from being synced, so only this tells it.
            return self.tree.core.check_healthy().into();
        }
        self.tree.core.log().sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        writes::clear_keyspace(&self.tree, keyspace, options)
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        writes::swap_keyspaces(&self.tree, a, b, options)
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        keyspace_len::keyspace_len(&self.tree, keyspace)
    }

    fn reads_parts_alone(&self) -> bool {
        // A value in a file is one block, which is decoded whole.
        false
    }

    fn capabilities(&self) -> &Capabilities {
        &self.tree.capabilities
    }

    fn stats(&self) -> Stats {
        stats::collect(&self.tree)
    }

    fn close(&self) -> Op<'_, ()> {
        let tree = &self.tree;
        Op::pending(async move {
            let was_open = !tree.core.is_closing();
            tree.core.begin_close();
            tree.jobs.wake_all();
            self.maintenance.ingests.wake();
            loop {
                let ticket = tree.core.progress().ticket();
                if tree.jobs.running.load(Ordering::Acquire) == 0 {
                    break;
                }
                tree.core.progress().changed(ticket).await;
            }
            if was_open {
                self.maintenance.expiry.cursors.save(tree).await;
            }
            tree.core.finish_close().await
        })
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        Some(self)
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        Some(self)
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        Some(self)
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        Some(self)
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
