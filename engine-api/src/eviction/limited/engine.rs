//! The engine traits of [`Limited`]. Point reads record uses, and writes make room first.

use super::{Limited, Limiter, lacks};
use crate::*;

/// Implements [`KvRead`] by an inner reader. Sweeps and scans do not count as uses.
macro_rules! reads_that_note_uses {
    ($reader:ty, $this:ident => ($limiter:expr, $inner:expr)) => {
        impl KvRead for $reader {
            fn get_with<'a>(
                &'a self,
                keyspace: KeyspaceId,
                key: &'a [u8],
                options: &ReadOptions,
                visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
            ) -> Op<'a, Seen> {
                let $this = self;
                $limiter.noting_use(keyspace, key, $inner.get_with(keyspace, key, options, visit))
            }

            fn get_many_with<'a>(
                &'a self,
                keyspace: KeyspaceId,
                keys: &'a [&'a [u8]],
                options: &ReadOptions,
                visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
            ) -> Op<'a, Seen> {
                let $this = self;
                let options = *options;
                Op::start(async move {
                    let mut visit = |index: usize, entry: Entry<'_>| {
                        $limiter.note_use(keyspace, keys[index]);
                        visit(index, entry);
                    };
                    $inner.get_many_with(keyspace, keys, &options, &mut visit).await
                })
            }

            fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
                let $this = self;
                $inner.prefetch(keyspace, keys)
            }

            fn sweep<'a>(
                &'a self,
                keyspace: KeyspaceId,
                cursor: &'a SweepCursor,
                budget: usize,
                options: &ReadOptions,
                visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
            ) -> Op<'a, Swept> {
                let $this = self;
                $inner.sweep(keyspace, cursor, budget, options, visit)
            }

            fn as_ordered(&self) -> Option<&dyn Ordered> {
                let $this = self;
                $inner.as_ordered()
            }
        }
    };
}
pub(super) use reads_that_note_uses;

reads_that_note_uses!(Limited, this => (this.0, this.0.engine));

impl Limiter {
    pub(super) fn noting_use<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        read: Op<'a, Seen>,
    ) -> Op<'a, Seen> {
        read.map(move |seen| {
            if seen.found > 0 {
                self.note_use(keyspace, key);
            }
            seen
        })
    }

    /// Completes an update or an edit whose function has decided on `wanted`.
    fn updated(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        has_room: bool,
        wanted: Update,
        written: Written,
    ) -> Result<Written> {
        match wanted {
            Update::Put { .. } if !has_room => return Err(self.refusal()),
            Update::Put { .. } => self.note_use(keyspace, key),
            Update::Keep if written.existed == Some(true) => self.note_use(keyspace, key),
            Update::Keep | Update::Delete => {}
        }
        Ok(written)
    }
}

/// Returns what an update does: without room it stores nothing.
fn allowed(wanted: Update, has_room: bool) -> Update {
    if has_room || wanted == Update::Delete { wanted } else { Update::Keep }
}

fn puts(batch: &WriteBatch) -> impl Iterator<Item = BatchOp<'_>> {
    batch.iter().filter(|op| matches!(op, BatchOp::Put { .. }))
}

impl KvEngine for Limited {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let read = self.0.engine.get_parts_with(keyspace, key, spans, options, visit);
        self.0.noting_use(keyspace, key, read)
    }

    fn sweep_keys<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.0.engine.sweep_keys(keyspace, cursor, budget, options, visit)
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let options = *options;
        self.0.with_room(options.durability, move || {
            self.0.note_use(keyspace, key);
            self.0.engine.put(keyspace, key, value, expire_at, &options)
        })
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        if let Some(accesses) = &self.0.accesses {
            accesses.forget(super::hash(keyspace, key));
        }
        self.0.engine.delete(keyspace, key, options)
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
            let has_room = self.0.make_room(options.durability).await?;
            let mut wanted = Update::Keep;
            let mut change = |current: Option<Entry<'_>>, new: &mut Vec<u8>| {
                wanted = change(current, new);
                allowed(wanted, has_room)
            };
            let written = self.0.engine.update(keyspace, key, &options, &mut change).await?;
            self.0.updated(keyspace, key, has_room, wanted, written)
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
            let has_room = self.0.make_room(options.durability).await?;
            let mut wanted = Update::Keep;
            let mut fits = has_room;
            let mut change = |current: Option<Parts<'_>>, edit: &mut Edit| {
                wanted = change(current, edit);
                let len = current.map(|parts| parts.value_len());
                fits = has_room || len.is_some_and(|len| edit.splices().effect(len).len <= len);
                allowed(wanted, fits)
            };
            let written = self.0.engine.edit(keyspace, key, spans, &options, &mut change).await?;
            self.0.updated(keyspace, key, fits, wanted, written)
        })
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        if puts(batch).next().is_none() {
            return self.0.engine.write(batch, options);
        }
        let options = *options;
        self.0.with_room(options.durability, move || {
            puts(batch).for_each(|put| self.0.note_use(put.keyspace(), put.key()));
            self.0.engine.write(batch, &options)
        })
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.0.engine.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.0.engine.sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        self.0.engine.clear_keyspace(keyspace, options)
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        self.0.engine.swap_keyspaces(a, b, options)
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.0.engine.keyspace_len(keyspace)
    }

    fn reads_parts_alone(&self) -> bool {
        self.0.engine.reads_parts_alone()
    }

    fn capabilities(&self) -> &Capabilities {
        self.0.engine.capabilities()
    }

    fn stats(&self) -> Stats {
        let mut stats = self.0.engine.stats();
        let usage = self.0.inventory().map(Inventory::usage).unwrap_or_default();
        stats
            .push("data_limit_bytes", self.0.limit.bytes)
            .push("data_limit_used_bytes", usage.bytes)
            .push("entries_evicted", self.0.evictor.evicted());
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        self.0.engine.close()
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        self.0.engine.as_bulk().and(Some(self))
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        self.0.engine.as_snapshots()
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        self.0.engine.as_checkpoint()
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        self.0.engine.as_changes()
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        self.0.engine.as_transactions().and(Some(self))
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        self.0.engine.as_edit_batches().and(Some(self))
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        self.0.engine.as_inventory()
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        // The limit would not cover them.
        None
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        self.0.engine.as_expiries()
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        self.0.engine.as_compaction()
    }
}

impl EditBatches for Limited {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let Some(inner) = self.0.engine.as_edit_batches() else {
            return Op::err(lacks("edit batches"));
        };
        if batch.edits().len() == 0 {
            return self.write(&batch.writes, options);
        }
        let options = *options;
        Op::start(async move {
            if !self.0.make_room_for(options.durability, batch).await? {
                return Err(self.0.refusal());
            }
            batch.edits().for_each(|edit| self.0.note_use(edit.keyspace, edit.key));
            puts(&batch.writes).for_each(|put| self.0.note_use(put.keyspace(), put.key()));
            inner.write_edits(batch, &options).await
        })
    }

    /// Each update has to make room first, which may wait.
    fn update_in_place(
        &self,
        _: KeyspaceId,
        _: &[&[u8]],
        _: Durability,
        _: &mut UpdateAt<'_>,
    ) -> UpdatedInPlace {
        UpdatedInPlace::NONE
    }

    /// Such a write would go to the inner engine without making room first.
    fn as_write_behind(&self) -> Option<&dyn WriteBehind> {
        None
    }
}

impl Bulk for Limited {
    fn delete_range<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let Some(bulk) = self.0.engine.as_bulk() else { return Op::err(lacks("bulk writes")) };
        bulk.delete_range(keyspace, range, options)
    }

    fn reclaim_space(&self) {
        if let Some(bulk) = self.0.engine.as_bulk() {
            bulk.reclaim_space();
        }
    }

    fn ingest(&self, keyspace: KeyspaceId) -> Op<'_, Box<dyn Ingest>> {
        let Some(bulk) = self.0.engine.as_bulk() else { return Op::err(lacks("bulk writes")) };
        self.0.with_room(self.capabilities().strongest_durability, move || bulk.ingest(keyspace))
    }
}
