//! [`Mvcc`]: the engine contract, implemented over an inner engine.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{
    BatchOp, Bulk, Capabilities, Changes, Checkpoint, CommitTicket, Durability, EditBatch,
    EditBatches, EditValue, Entry, Inventory, KeyEdit, KeyspaceId, KeyspaceLen, KvEngine, KvRead,
    Op, Ordered, Parts, ReadOptions, Result, Seen, Snapshots, Span, Stats, SweepCursor, Swept,
    Transactions, UnixMillis, Update, WriteBatch, WriteOptions, Written,
};

use crate::commit::{CommitContext, KeyWrite, NewValue};
use crate::core::Core;
use crate::edits::inner_spans;
use crate::options::MvccOptions;
use crate::record::Header;

/// An engine that adds versions, snapshots and transactions to the engine it wraps. See the
/// documentation of the crate.
pub struct Mvcc {
    pub(crate) core: Arc<Core>,
}

impl Mvcc {
    /// Wraps `engine`. The wrapper must be the only writer: `engine` may hold only what a wrapper
    /// wrote, and must not be written to directly. Opening writes nothing.
    ///
    /// # Errors
    /// - `InvalidArgument` for options out of their range, for an inner engine with fewer than 4
    ///   keyspaces or fewer than the store uses, and for one that holds data written without the
    ///   wrapper.
    /// - `Corruption` of the wrapper's own entries.
    /// - `VersionTooNew` for a store in a newer format.
    /// - The errors of the inner engine.
    pub fn new(engine: Arc<dyn KvEngine>, options: MvccOptions) -> Result<Arc<Self>> {
        Ok(Arc::new(Self { core: Core::open(engine, options)? }))
    }

    /// Removes up to about `budget` versions that no open view needs, and returns how many it
    /// removed. Every write removes some as well; call this when there are no writes.
    ///
    /// # Errors
    /// `Closed`.
    pub fn collect(&self, budget: usize) -> Op<'_, usize> {
        Op::start(async move {
            self.core.check_open("collect")?;
            Ok(self.core.collect(budget).await)
        })
    }

    async fn write_one(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        key: &[u8],
        value: Option<(NewValue<'_>, Option<UnixMillis>)>,
        options: WriteOptions,
    ) -> Result<Written> {
        let core = &self.core;
        let shared = core.lock_shared().await;
        let physical = core.physical(keyspace);
        let stripes = core.lock([(physical.id, key)].into_iter()).await?;
        let (mut newest, mut existed, mut seen) = (None, None, CommitTicket::NONE);
        if options.report_existed {
            let (read, ticket) = core.read_newest(&[(physical.id, key)], true).await?;
            seen = ticket;
            let now = core.now();
            existed = Some(
                read.iter()
                    .flatten()
                    .any(|version| core.is_live(physical.id, key, &version.header, now)),
            );
            newest = Some(read);
        }
        let context =
            CommitContext { shared, stripes, newest, unchanged: Vec::new(), reader: None };
        let key_write = KeyWrite { physical, key, value };
        let written = core.commit(operation, &[key_write], context, &options).await?;
        let ticket = core.complete(options.completion, written.ticket.join(seen)).await?;
        Ok(Written { existed, ticket, ..written })
    }

    async fn update_one(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        options: WriteOptions,
        change: &mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + '_),
    ) -> Result<Written> {
        let core = &self.core;
        let shared = core.lock_shared().await;
        let physical = core.physical(keyspace);
        let stripes = core.lock([(physical.id, key)].into_iter()).await?;
        let (newest, seen) = core.read_newest(&[(physical.id, key)], true).await?;
        let now = core.now();
        let stored = newest.iter().flatten().next();
        let current = stored.filter(|version| core.is_live(physical.id, key, &version.header, now));
        let existed = Some(current.is_some());
        let mut new = Vec::new();
        let entry = current.map(|version| version.header.entry(version.value()));
        let value = match change(entry, &mut new) {
            Update::Keep => {
                if let (Some(version), None) = (stored, current) {
                    core.found_dead(physical.id, key, &version.header);
                    core.remove_dead(1).await;
                }
                drop((stripes, shared));
                let ticket = core.complete(options.completion, seen).await?;
                return Ok(Written { existed, sequence: None, ticket });
            }
            Update::Delete => None,
            Update::Put { expire_at } => {
                core.capabilities.check_value("update", key, &new)?;
                Some((NewValue::Whole(&new), expire_at))
            }
        };
        let newest = Some(newest);
        let context =
            CommitContext { shared, stripes, newest, unchanged: Vec::new(), reader: None };
        let key_write = KeyWrite { physical, key, value };
        let written = core.commit("update", &[key_write], context, &options).await?;
        let ticket = core.complete(options.completion, written.ticket.join(seen)).await?;
        Ok(Written { existed, ticket, ..written })
    }

    async fn write_batch(
        &self,
        batch: &WriteBatch,
        edits: Vec<KeyEdit<'_>>,
        options: WriteOptions,
    ) -> Result<Written> {
        if batch.is_empty() && edits.is_empty() {
            return Ok(Written::default());
        }
        let core = &self.core;
        let shared = core.lock_shared().await;
        let map = core.keyspaces.current();
        // If a batch writes a key twice, the later write wins.
        let mut last: HashMap<(KeyspaceId, &[u8]), usize> = HashMap::new();
        for (index, op) in batch.iter().enumerate() {
            last.insert((op.keyspace(), op.key()), index);
        }
        let key_writes: Vec<KeyWrite<'_>> = batch
            .iter()
            .enumerate()
            .filter(|(index, op)| last.get(&(op.keyspace(), op.key())) == Some(index))
            .map(|(_, op)| KeyWrite {
                physical: Arc::clone(map.physical(op.keyspace())),
                key: op.key(),
                value: match op {
                    BatchOp::Put { value, expire_at, .. } => {
                        Some((NewValue::Whole(value), expire_at))
                    }
                    BatchOp::Delete { .. } => None,
                },
            })
            .chain(edits.iter().map(|edit| KeyWrite {
                physical: Arc::clone(map.physical(edit.keyspace)),
                key: edit.key,
                value: Some((NewValue::Edited(edit.splices), edit.expire_at)),
            }))
            .collect();
        drop(map);
        let stripes = core.lock(key_writes.iter().map(KeyWrite::target)).await?;
        let seen = core.check_edits(&edits, batch.bytes()).await?;
        let context =
            CommitContext { shared, stripes, newest: None, unchanged: Vec::new(), reader: None };
        let written = core.commit("write", &key_writes, context, &options).await?;
        let ticket = core.complete(options.completion, written.ticket.join(seen)).await?;
        Ok(Written { ticket, ..written })
    }

    fn check_write(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        key: &[u8],
        options: &WriteOptions,
    ) -> Result<()> {
        self.core.check_writable(operation, options)?;
        self.core.capabilities.check_key(operation, keyspace, key)
    }
}

impl Drop for Mvcc {
    fn drop(&mut self) {
        // Detached commits, whose callers have dropped them, hold the core. Without an engine no
        // task polls them, so they would never end.
        self.core.drop_detached();
    }
}

/// Like [`Op::start`], after checks that need no waiting.
pub(crate) fn start_checked<'a, T>(
    checked: Result<()>,
    future: impl Future<Output = Result<T>> + Send + 'a,
) -> Op<'a, T> {
    match checked {
        Ok(()) => Op::start(future),
        Err(error) => Op::err(error),
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvRead for Mvcc {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let (core, options) = (&self.core, *options);
        let checked =
            core.check_open("get").and_then(|()| core.capabilities.check_key("get", keyspace, key));
        start_checked(checked, async move {
            let _shared = core.lock_shared().await;
            let physical = core.physical(keyspace);
            let mut shown = LiveEntries::new(core, physical.id);
            core.finish_detached(physical.id, &[key]).await?;
            let mut decode = |entry: Entry<'_>| shown.show(key, entry, &mut *visit);
            let seen =
                core.inner.get_with(physical.inner_keyspace(), key, &options, &mut decode).await?;
            Ok(Seen { found: shown.finish().await?, ticket: seen.ticket })
        })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let (core, options) = (&self.core, *options);
        let checked = core
            .check_open("get_many")
            .and_then(|()| core.capabilities.check_keyspace("get_many", keyspace))
            .and_then(|()| {
                keys.iter()
                    .try_for_each(|key| core.capabilities.check_key("get_many", keyspace, key))
            });
        start_checked(checked, async move {
            let _shared = core.lock_shared().await;
            let physical = core.physical(keyspace);
            let mut shown = LiveEntries::new(core, physical.id);
            core.finish_detached(physical.id, keys).await?;
            let mut decode = |index: usize, entry: Entry<'_>| {
                let key = keys.get(index).copied().unwrap_or_default();
                shown.show(key, entry, |entry| visit(index, entry));
            };
            let seen = core
                .inner
                .get_many_with(physical.inner_keyspace(), keys, &options, &mut decode)
                .await?;
            Ok(Seen { found: shown.finish().await?, ticket: seen.ticket })
        })
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.core.prefetch(&self.core.keyspaces.current(), keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let (core, options) = (&self.core, *options);
        let checked = core
            .check_open("sweep")
            .and_then(|()| core.capabilities.check_keyspace("sweep", keyspace));
        start_checked(checked, async move {
            let _shared = core.lock_shared().await;
            let physical = core.physical(keyspace);
            let mut shown = LiveEntries::new(core, physical.id);
            let mut decode = |key: &[u8], entry: Entry<'_>| {
                shown.show(key, entry, |entry| visit(key, entry));
            };
            let inner = &core.inner;
            let swept = inner
                .sweep(physical.inner_keyspace(), cursor, budget, &options, &mut decode)
                .await?;
            Ok(Swept { next: swept.next, visited: shown.finish().await?, ticket: swept.ticket })
        })
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

/// Passes newest versions to a visitor, without their headers. Deleted and expired ones are
/// skipped.
struct LiveEntries<'c> {
    core: &'c Core,
    physical: u32,
    now: UnixMillis,
    count: usize,
    dead: usize,
    failed: Option<ferrokit_engine::Error>,
}

impl<'c> LiveEntries<'c> {
    fn new(core: &'c Core, physical: u32) -> Self {
        Self { core, physical, now: core.now(), count: 0, dead: 0, failed: None }
    }

    fn show(&mut self, key: &[u8], entry: Entry<'_>, visit: impl FnOnce(Entry<'_>)) {
        match Header::decode(entry.value) {
            Err(error) => self.failed = Some(error.with_key(key)),
            Ok((header, value)) if self.core.is_live(self.physical, key, &header, self.now) => {
                self.count += 1;
                visit(header.entry(value));
            }
            Ok((header, _)) => {
                self.dead += 1;
                self.core.found_dead(self.physical, key, &header);
            }
        }
    }

    /// Removes the versions that were found dead, and returns how many entries the visitor has
    /// seen.
    async fn finish(self) -> Result<usize> {
        if self.dead > 0 {
            self.core.remove_dead(self.dead).await;
        }
        self.failed.map_or(Ok(self.count), Err)
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvEngine for Mvcc {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let (core, options) = (&self.core, *options);
        let checked = core
            .check_open("get_parts")
            .and_then(|()| core.capabilities.check_key("get_parts", keyspace, key));
        start_checked(checked, async move {
            let _shared = core.lock_shared().await;
            let (physical, spans) = (core.physical(keyspace), inner_spans(spans));
            core.finish_detached(physical.id, &[key]).await?;
            core.read_parts(physical.id, key, &spans, &options, |_, parts| visit(parts)).await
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
        // The expiry is in the header of the inner value.
        self.sweep(keyspace, cursor, budget, options, visit)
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
            .and_then(|()| self.core.capabilities.check_value("put", key, value));
        start_checked(
            checked,
            self.write_one(
                "put",
                keyspace,
                key,
                Some((NewValue::Whole(value), expire_at)),
                *options,
            ),
        )
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let checked = self.check_write("delete", keyspace, key, options);
        start_checked(checked, self.write_one("delete", keyspace, key, None, *options))
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let checked = self.check_write("update", keyspace, key, options);
        start_checked(checked, self.update_one(keyspace, key, *options, change))
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        let checked = self.check_write("edit", keyspace, key, options);
        start_checked(checked, self.core.edit(keyspace, key, spans, *options, change))
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked = self
            .core
            .check_writable("write", options)
            .and_then(|()| self.core.capabilities.check_batch("write", batch));
        start_checked(checked, self.write_batch(batch, Vec::new(), *options))
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        match self.core.check_open("committed") {
            Ok(()) => self.core.inner.committed(ticket),
            Err(error) => Op::err(error),
        }
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        match self.core.check_open("sync") {
            Ok(()) => self.core.inner.sync(level),
            Err(error) => Op::err(error),
        }
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        let checked = self.check_write("clear_keyspace", keyspace, b"", options);
        let options = *options;
        start_checked(checked, async move { self.core.clear(keyspace, options).await })
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        let checked = self
            .check_write("swap_keyspaces", a, b"", options)
            .and_then(|()| self.core.capabilities.check_keyspace("swap_keyspaces", b));
        let options = *options;
        start_checked(checked, async move { self.core.swap(a, b, options).await })
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        let core = &self.core;
        let checked = core
            .check_open("keyspace_len")
            .and_then(|()| core.capabilities.check_keyspace("keyspace_len", keyspace));
        start_checked(checked, async move {
            let _shared = core.lock_shared().await;
            // The inner engine also counts tombstones that open views need.
            let len = core.inner.keyspace_len(core.physical(keyspace).inner_keyspace()).await?;
            Ok(KeyspaceLen { entries: len.entries, exact: false })
        })
    }

    fn capabilities(&self) -> &Capabilities {
        &self.core.capabilities
    }

    /// The wrapper's figures, whose names begin with `mvcc_`, then the inner engine's.
    fn stats(&self) -> Stats {
        let core = &self.core;
        let (views, oldest) = core.views();
        let (versions, dead_keys) = core.garbage.len();
        let mut stats = Stats::new();
        stats
            .push("mvcc_last_timestamp", core.oracle.last().0)
            .push("mvcc_views_open", views as u64)
            .push("mvcc_oldest_view_timestamp", oldest.map_or(0, |(at, _)| at.0))
            .push("mvcc_oldest_view_age_ms", oldest.map_or(0, |(_, age_ms)| age_ms))
            .push("mvcc_versions_kept", versions as u64)
            .push("mvcc_dead_heads", dead_keys as u64)
            .push("mvcc_collected", core.collected.load(Ordering::Relaxed));
        for stat in core.inner.stats().iter() {
            stats.push(stat.name, stat.value);
        }
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        let core = &self.core;
        Op::start(async move {
            if core.check_open("close").is_ok() {
                // Waits until running operations have ended. Meanwhile it polls detached commits.
                let exclusive = core.operation_lock.lock_exclusive(|| core.poll_detached()).await;
                core.close();
                // An entry that was found expired must not reappear in the next run, whose clock
                // may be behind.
                core.remove_dead(usize::MAX).await;
                drop(exclusive);
            }
            // The inner engine is closed even if the wrapper was closed before.
            core.inner.close().await
        })
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        Some(self)
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        None
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        None
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        Some(self)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        self.core.inner.as_inventory().map(|_| self as _)
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        Some(self)
    }
}

impl EditBatches for Mvcc {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked = self
            .core
            .check_writable("write_edits", options)
            .and_then(|()| self.core.capabilities.check_edit_batch("write_edits", batch));
        start_checked(checked, self.write_batch(&batch.writes, batch.edits().collect(), *options))
    }
}
