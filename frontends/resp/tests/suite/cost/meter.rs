//! [`Meter`]: an engine that counts what is asked of another one.

#![deny(clippy::missing_trait_methods)]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::*;

/// A step of a sweep does bounded work for each entry of its budget. With a small budget, the
/// number of steps shows the work that an engine spends on entries that it does not visit.
const SWEEP_BUDGET_MAX: usize = 16;
/// These jobs of modules work at their own pace, so their reads would be charged to any later row.
const UNCOUNTED_JOBS: [&str; 2] = ["ferrokit-labels", "ferrokit-vsets"];

#[derive(Default)]
pub(super) struct Counters {
    pub(super) operations: AtomicU64,
    pub(super) sweep_steps: AtomicU64,
    /// The bytes that the engine has lent to its caller.
    pub(super) read_bytes: AtomicU64,
}

pub(super) struct Meter {
    pub(super) inner: Arc<dyn KvEngine>,
    pub(super) counters: Arc<Counters>,
}

fn add(counter: &AtomicU64, amount: usize) {
    if !std::thread::current().name().is_some_and(|name| UNCOUNTED_JOBS.contains(&name)) {
        counter.fetch_add(amount as u64, Ordering::Relaxed);
    }
}

impl Meter {
    fn count(&self, operations: usize) -> &dyn KvEngine {
        add(&self.counters.operations, operations);
        &*self.inner
    }

    fn count_step(&self) -> &dyn KvEngine {
        add(&self.counters.sweep_steps, 1);
        &*self.inner
    }

    fn count_bytes(&self, bytes: usize) {
        add(&self.counters.read_bytes, bytes);
    }

    fn count_spans(&self, parts: Parts<'_>, spans: &[Span]) {
        self.count_bytes(spans.iter().map(|span| span.within(parts.value_len()).len()).sum());
    }
}

impl KvRead for Meter {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let options = *options;
        Op::start(async move {
            let mut counting = |entry: Entry<'_>| {
                self.count_bytes(entry.value.len());
                visit(entry);
            };
            self.count(1).get_with(keyspace, key, &options, &mut counting).await
        })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let options = *options;
        Op::start(async move {
            let mut counting = |index: usize, entry: Entry<'_>| {
                self.count_bytes(entry.value.len());
                visit(index, entry);
            };
            self.count(keys.len()).get_many_with(keyspace, keys, &options, &mut counting).await
        })
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.inner.prefetch(keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let options = *options;
        let budget = budget.min(SWEEP_BUDGET_MAX);
        Op::start(async move {
            let mut counting = |key: &[u8], entry: Entry<'_>| {
                self.count_bytes(key.len() + entry.value.len());
                visit(key, entry);
            };
            self.count_step().sweep(keyspace, cursor, budget, &options, &mut counting).await
        })
    }

    /// No command scans ranges. One that began to would fail here, instead of going uncounted.
    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl KvEngine for Meter {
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
            let mut counting = |parts: Parts<'_>| {
                self.count_spans(parts, spans);
                visit(parts);
            };
            self.count(1).get_parts_with(keyspace, key, spans, &options, &mut counting).await
        })
    }

    /// The values do not count: by the contract, the engine lends only those that cost nothing.
    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let options = *options;
        let budget = budget.min(SWEEP_BUDGET_MAX);
        Op::start(async move {
            let mut counting = |key: &[u8], entry: Entry<'_>| {
                self.count_bytes(key.len());
                visit(key, entry);
            };
            self.count_step().sweep_keys(keyspace, cursor, budget, &options, &mut counting).await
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
        self.count(1).put(keyspace, key, value, expire_at, options)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.count(1).delete(keyspace, key, options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let options = *options;
        Op::start(async move {
            // An engine may run the function again, for reasons of its own. The last run counts.
            let mut bytes = 0;
            let mut counting = |entry: Option<Entry<'_>>, out: &mut Vec<u8>| {
                bytes = entry.map_or(0, |entry| entry.value.len());
                change(entry, out)
            };
            let written = self.count(1).update(keyspace, key, &options, &mut counting).await;
            self.count_bytes(bytes);
            written
        })
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        let options = *options;
        Op::start(async move {
            let mut is_counted = false;
            let mut counting = |parts: Option<Parts<'_>>, edit: &mut Edit| {
                if let Some(parts) = parts.filter(|_| !is_counted) {
                    self.count_spans(parts, spans);
                    is_counted = true;
                }
                change(parts, edit)
            };
            self.count(1).edit(keyspace, key, spans, &options, &mut counting).await
        })
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        self.count(batch.len()).write(batch, options)
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.inner.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.inner.sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        self.count(1).clear_keyspace(keyspace, options)
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        self.count(1).swap_keyspaces(a, b, options)
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.count(1).keyspace_len(keyspace)
    }

    fn reads_parts_alone(&self) -> bool {
        self.inner.reads_parts_alone()
    }

    fn capabilities(&self) -> &Capabilities {
        self.inner.capabilities()
    }

    fn stats(&self) -> Stats {
        self.inner.stats()
    }

    fn close(&self) -> Op<'_, ()> {
        self.inner.close()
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
        None
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        self.inner.as_edit_batches().map(|_| self as &dyn EditBatches)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        self.inner.as_inventory()
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        self.inner.as_partitions()
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        self.inner.as_expiries()
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        self.inner.as_compaction()
    }
}

impl EditBatches for Meter {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let engine = self.count(batch.writes.len() + batch.edits().len());
        engine.as_edit_batches().unwrap().write_edits(batch, options)
    }

    fn update_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        durability: Durability,
        change: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        let batches = self.count(0).as_edit_batches().unwrap();
        let updated = batches.update_in_place(keyspace, keys, durability, change);
        self.count(updated.count);
        updated
    }

    /// The edits of each command must count for that command.
    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        None
    }
}
