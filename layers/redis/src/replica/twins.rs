//! [`Twins`]: a view of an engine in which each keyspace stands for its twin.

#![deny(clippy::missing_trait_methods)]

use std::sync::Arc;

use ferrokit_engine::*;

use crate::layout::keyspaces::{TWINS, twin_of};

/// It has what a full sync needs. Closing it leaves the engine open.
pub(super) struct Twins {
    inner: Arc<dyn KvEngine>,
    capabilities: Capabilities,
}

impl Twins {
    pub(super) fn of(inner: Arc<dyn KvEngine>) -> Self {
        let max_keyspaces = TWINS.end - TWINS.start;
        Self { capabilities: Capabilities { max_keyspaces, ..inner.capabilities().clone() }, inner }
    }
}

fn for_twins(batch: &WriteBatch) -> WriteBatch {
    let mut moved = WriteBatch::new();
    for write in batch.iter() {
        match write {
            BatchOp::Put { keyspace, key, value, expire_at } => {
                moved.put(twin_of(keyspace), key, value, expire_at)
            }
            BatchOp::Delete { keyspace, key } => moved.delete(twin_of(keyspace), key),
        };
    }
    moved
}

impl EditBatches for Twins {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let Some(batches) = self.inner.as_edit_batches() else {
            return Op::err(Error::unsupported("commit", "the engine takes no edits in a batch"));
        };
        let mut moved = EditBatch::new();
        moved.writes = for_twins(&batch.writes);
        for edit in batch.edits() {
            moved.edit(twin_of(edit.keyspace), edit.key, edit.splices, edit.expire_at);
        }
        let options = *options;
        Op::start(async move { batches.write_edits(&moved, &options).await })
    }
}

impl KvRead for Twins {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_with(twin_of(keyspace), key, options, visit)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_many_with(twin_of(keyspace), keys, options, visit)
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.inner.prefetch(twin_of(keyspace), keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.inner.sweep(twin_of(keyspace), cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl KvEngine for Twins {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_parts_with(twin_of(keyspace), key, spans, options, visit)
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.inner.sweep_keys(twin_of(keyspace), cursor, budget, options, visit)
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.inner.put(twin_of(keyspace), key, value, expire_at, options)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.inner.delete(twin_of(keyspace), key, options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        self.inner.update(twin_of(keyspace), key, options, change)
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        self.inner.edit(twin_of(keyspace), key, spans, options, change)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let batch = for_twins(batch);
        let options = *options;
        Op::start(async move { self.inner.write(&batch, &options).await })
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.inner.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.inner.sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        self.inner.clear_keyspace(twin_of(keyspace), options)
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        self.inner.swap_keyspaces(twin_of(a), twin_of(b), options)
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.inner.keyspace_len(twin_of(keyspace))
    }

    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn stats(&self) -> Stats {
        self.inner.stats()
    }

    fn close(&self) -> Op<'_, ()> {
        Op::Ready(Ok(()))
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
        self.inner.as_edit_batches().map(|_| self as _)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        None
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        None
    }
}
