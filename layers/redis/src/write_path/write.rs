//! [`Write`]: one atomic write, its options, and the one function that gives it to the engine.

use ferrokit_engine::{
    Checkpoint, CommitTicket, Delta, Durability, EditBatch, EditBatches, EditValue, Entry, Error,
    KeyspaceId, Op, Span, UnixMillis, Update, UpdateAt, UpdatedInPlace, WriteBatch, WriteOptions,
    Written,
};

use crate::store::Store;

/// One atomic write. It only borrows, so describing it costs no allocation and no copy.
pub(crate) enum Write<'a> {
    Key(KeyspaceId, &'a [u8], KeyOperation<'a>),
    Batch(&'a WriteBatch),
    /// It may have edits only if the engine [takes them](Store::takes_edit_batches).
    EditBatch(&'a EditBatch),
    Clear(KeyspaceId),
    Swap(KeyspaceId, KeyspaceId),
}

impl<'a> Write<'a> {
    #[inline(always)]
    pub(crate) fn put(
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
    ) -> Self {
        Self::Key(keyspace, key, KeyOperation::Put(value, expire_at))
    }

    #[inline(always)]
    pub(crate) fn delete(keyspace: KeyspaceId, key: &'a [u8]) -> Self {
        Self::Key(keyspace, key, KeyOperation::Delete)
    }

    #[inline(always)]
    pub(crate) fn update(keyspace: KeyspaceId, key: &'a [u8], change: &'a mut Change<'a>) -> Self {
        Self::Key(keyspace, key, KeyOperation::Update(change))
    }

    #[inline(always)]
    pub(crate) fn edit(
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'a>,
    ) -> Self {
        Self::Key(keyspace, key, KeyOperation::Edit(spans, change))
    }
}

/// What a write does to its one key.
pub(crate) enum KeyOperation<'a> {
    Put(&'a [u8], Option<UnixMillis>),
    Delete,
    Update(&'a mut Change<'a>),
    Edit(&'a [Span], &'a mut EditValue<'a>),
}

/// What an [`update`](crate::Db::update) does to an entry; see
/// [`KvEngine::update`](ferrokit_engine::KvEngine::update).
pub type Change<'a> = dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a;

impl Store {
    /// Gives a write to the engine. The caller holds the locks that it needs, and has asked the
    /// hooks. Each caller names its variant, so after inlining only the engine's call is left.
    #[inline(always)]
    pub(crate) fn commit<'a>(
        &'a self,
        write: Write<'a>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        ferrokit_work::note_write();
        let engine = self.engine();
        match write {
            Write::Key(keyspace, key, operation) => match operation {
                KeyOperation::Put(value, at) => engine.put(keyspace, key, value, at, options),
                KeyOperation::Delete => engine.delete(keyspace, key, options),
                KeyOperation::Update(change) => engine.update(keyspace, key, options, change),
                KeyOperation::Edit(spans, change) => {
                    engine.edit(keyspace, key, spans, options, change)
                }
            },
            Write::Batch(batch) => engine.write(batch, options),
            Write::EditBatch(batch) if batch.edits().len() == 0 => {
                engine.write(&batch.writes, options)
            }
            Write::EditBatch(batch) => match engine.as_edit_batches() {
                Some(batches) => batches.write_edits(batch, options),
                None => {
                    Op::err(Error::unsupported("commit", "the engine takes no edits in a batch"))
                }
            },
            Write::Clear(keyspace) => engine.clear_keyspace(keyspace, options),
            Write::Swap(a, b) => engine.swap_keyspaces(a, b, options),
        }
    }

    /// Like [`commit`](Self::commit), with further edits that the engine only logs; see
    /// [`WriteBehind`](ferrokit_engine::WriteBehind). `None` if it has done nothing.
    #[inline]
    pub(crate) fn commit_behind<'a>(
        &'a self,
        batch: &'a EditBatch,
        behind: &'a EditBatch,
        options: &WriteOptions,
        keep: &'a (dyn Fn() + Sync),
    ) -> Op<'a, Option<Written>> {
        ferrokit_work::note_write();
        // The engine of a replica's commands refuses all writes.
        match self.engine().as_edit_batches().and_then(EditBatches::as_write_behind) {
            Some(engine) => engine.write_behind(batch, behind, options, keep),
            None => Op::ok(None),
        }
    }

    /// See [`EditBatches::update_in_place`]. The function must lock each key that it changes.
    #[inline]
    pub(crate) fn commit_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        options: &WriteOptions,
        change: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        let Some(engine) = self.engine().as_edit_batches() else { return UpdatedInPlace::NONE };
        let updated = engine.update_in_place(keyspace, keys, options.durability, change);
        if updated.count > 0 {
            ferrokit_work::note_write();
        }
        updated
    }

    /// Gives the engine what a primary has written, or records of replication. A replica does not
    /// refuse these, and no hook sees them: the primary's hooks have added their writes.
    pub(crate) async fn commit_deltas(
        &self,
        deltas: &[Delta<'_>],
        options: &WriteOptions,
    ) -> ferrokit_engine::Result<CommitTicket> {
        ferrokit_engine::deltas::apply(&**self.own_engine(), deltas, options).await
    }

    /// Whether a batch may have edits. Otherwise it needs whole values.
    #[inline]
    pub(crate) fn takes_edit_batches(&self) -> bool {
        self.engine().as_edit_batches().is_some()
    }

    /// The options for writes at `level`, or at the store's durability. They complete when applied;
    /// [`committed`](Self::committed) awaits their tickets.
    #[inline]
    pub(crate) fn write_options(&self, level: Option<Durability>) -> WriteOptions {
        let level = level.unwrap_or_else(|| self.durability());
        if level == Durability::Memory {
            self.paging().note_unlogged_write();
        }
        WriteOptions::with_durability(level).applied()
    }

    /// The options for a write that involves pages. It is logged whatever its caller asks: after a
    /// crash, a logged head must not meet pages of an earlier time.
    pub(crate) fn logged(&self, options: &WriteOptions) -> WriteOptions {
        let least = self.engine().capabilities().strongest_durability.min(Durability::Os);
        WriteOptions::with_durability(options.durability.max(least)).applied()
    }

    fn flusher(&self) -> Option<&dyn Checkpoint> {
        self.own_engine().as_checkpoint().filter(|it| it.can_flush())
    }

    /// The options of a bulk load, whose writes need not be durable before the last one is. They skip
    /// the log if the engine can flush them.
    pub(crate) fn bulk_options(&self) -> WriteOptions {
        let unlogged = WriteOptions::with_durability(Durability::Memory).applied();
        if self.flusher().is_some() { unlogged } else { self.logged(&unlogged) }
    }

    /// Makes the writes of a bulk load as durable as logged ones, and tells the followers.
    pub fn flush_bulk_load(&self) -> Op<'_, ()> {
        self.followers().note_gap(None);
        self.note_changed_records();
        self.flush_unlogged()
    }

    pub(crate) fn flush_unlogged(&self) -> Op<'_, ()> {
        self.flusher().map_or(Op::Ready(Ok(())), Checkpoint::flush)
    }
}
