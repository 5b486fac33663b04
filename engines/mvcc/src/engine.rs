//! [`Mvcc`]: the engine contract, implemented over an inner engine.

use std::sync::Arc;

use ferrokit_engine::damage::LAST_DAMAGE;
use ferrokit_engine::{
    Bulk, Capabilities, Changes, Checkpoint, CheckpointInfo, CommitTicket, Compaction, Direction,
    Durability, EditBatch, EditBatches, EditValue, Error, Expiries, Inventory, KeyRange,
    KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered, Partitions, Parts, ReadOptions, Result,
    ScanLimits, Scanned, Seen, Sequence, Snapshots, Span, Stats, SweepCursor, Swept, Transactions,
    UnixMillis, WriteBatch, WriteOptions, Written,
};

use crate::bulk::RangeWrite;
use crate::core::Core;
use crate::feed::Feeds;
use crate::lanes::SharedByLane;
use crate::layout::Layout;
use crate::name::Name;
use crate::options::{MvccOptions, ViewOptions};
use crate::reads::{Visit, VisitIndexed, VisitKeyed};
use crate::record::{META, MetaKey};
use crate::recovery::recover;
use crate::resolver::Among;
use crate::timestamps::{Need, Timestamps, long_start, short_start};
use crate::writes::{KeyRequest, Request, UpdateValue};

/// An engine that adds snapshots and transactions to the engine it wraps. All writes must go
/// through the wrapper.
pub struct Mvcc {
    pub(crate) core: Arc<Core>,
    /// The same, for views. Each transaction takes a reference.
    pub(crate) core_by_lane: SharedByLane<Core>,
    feeds: Feeds,
}

impl Mvcc {
    /// Wraps `engine` as `mvcc+` does: each value is stored with a header. `engine` may hold only
    /// what such a wrapper wrote. Opening writes nothing.
    ///
    /// # Errors
    /// - `InvalidArgument` for options out of their range, for an inner engine with fewer than 4
    ///   keyspaces or fewer than the store uses, and for one that holds data written without the
    ///   wrapper.
    /// - `Corruption` of the wrapper's own entries.
    /// - `VersionTooNew` for a store in a newer format.
    /// - The errors of the inner engine.
    pub fn new(engine: Arc<dyn KvEngine>, options: MvccOptions) -> Result<Arc<Self>> {
        Self::with_views(engine, options, ViewOptions::default())
    }

    /// Like [`new`](Self::new), with options for snapshots and transactions.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn with_views(
        engine: Arc<dyn KvEngine>,
        options: MvccOptions,
        views: ViewOptions,
    ) -> Result<Arc<Self>> {
        let recovered = recover(&*engine)?;
        let counter = Name::new(META, &MetaKey::ReservedTimestamps.encode());
        let timestamps = Timestamps::new(recovered.last, Some(counter));
        let layout = Layout::Headers(recovered.keyspaces);
        Core::new(engine, layout, timestamps, recovered.unindexed, options, views).map(Self::over)
    }

    /// Wraps `engine` without changing how entries are stored. The store can also be opened without
    /// the wrapper. Opening neither reads nor writes.
    ///
    /// An entry that the inner engine lets expire or evicts disappears from open views too, except
    /// from read-only ones over an engine with snapshots. A serializable transaction that writes
    /// conflicts if an entry that it has read expires before its commit. Neither happens after
    /// [`Transactions::begin`] if the inner engine has transactions of its own.
    ///
    /// Timestamps begin at the clock's nanoseconds, unless they are
    /// [short](ViewOptions::has_short_timestamps). With a `counter`, the first commit of a
    /// transaction reserves them under that key. Then they also rise across a restart with a clock
    /// that was set back.
    ///
    /// # Errors
    /// `InvalidArgument` for options out of their range, and for a counter beyond the limits.
    pub fn transparent(
        engine: Arc<dyn KvEngine>,
        options: MvccOptions,
        views: ViewOptions,
        counter: Option<(KeyspaceId, &[u8])>,
    ) -> Result<Arc<Self>> {
        if let Some((keyspace, key)) = counter {
            engine.capabilities().check_key("mvcc", keyspace, key)?;
        }
        let now = options.clock.now();
        let start = if views.has_short_timestamps { short_start(now) } else { long_start(now) };
        let timestamps =
            Timestamps::new(start, counter.map(|(keyspace, key)| Name::new(keyspace, key)));
        Core::new(engine, Layout::Transparent, timestamps, Vec::new(), options, views)
            .map(Self::over)
    }

    fn over(core: Core) -> Arc<Self> {
        let core = Arc::new(core);
        Arc::new(Self {
            core_by_lane: SharedByLane::new(&core),
            feeds: Feeds(Arc::clone(&core)),
            core,
        })
    }

    /// The timestamp of the last commit. While a [`History`](crate::History) is kept, a view at it
    /// sees every write that has completed.
    pub fn last_timestamp(&self) -> Sequence {
        Sequence(self.core.timestamps.last())
    }

    /// Makes all later commits have timestamps above `timestamp`, so that a view can read at it.
    ///
    /// # Errors
    /// `InvalidArgument` for a timestamp near 2^63 or above; those of a write.
    pub async fn advance_to(&self, timestamp: Sequence) -> Result<()> {
        self.core.reserve(timestamp.0, Need::Required).await?;
        self.core.between_commits(|| self.core.timestamps.raise(timestamp.0)).await
    }

    /// Removes about `budget` versions that no open view needs, and returns how many it removed.
    /// Every write removes some as well; call this when there are no writes.
    ///
    /// # Errors
    /// `Closed`; those of a write.
    pub fn collect(&self, budget: usize) -> Op<'_, usize> {
        Op::start(async move {
            self.core.check_open("collect")?;
            self.core.release_spares().await?;
            let mut resolver = self.core.resolver();
            let before = resolver.versions.len;
            resolver.close_overdue();
            let trash = resolver.collect(budget);
            let collected = before - resolver.versions.len;
            drop((resolver, trash));
            Ok(collected)
        })
    }

    async fn write_checkpoint(
        &self,
        base: Option<&str>,
        directory: &str,
    ) -> Result<CheckpointInfo> {
        let Core { inner, layout, stripes, timestamps, .. } = &*self.core;
        let missing = || Error::unsupported("checkpoint", "the inner engine has none");
        let inner = inner.as_checkpoint().ok_or_else(missing)?;
        let applied = stripes.lock(stripes.all()).await.map(|_all| Sequence(timestamps.last()))?;
        let info = match base {
            Some(base) => inner.checkpoint_upon(base, directory).await?,
            None => inner.checkpoint(directory).await?,
        };
        Ok(CheckpointInfo {
            sequence: if layout.has_headers() { Some(applied) } else { info.sequence },
            ..info
        })
    }
}

#[deny(clippy::missing_trait_methods)]
impl KvRead for Mvcc {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut Visit<'a>,
    ) -> Op<'a, Seen> {
        let core = &*self.core;
        let options = *options;
        core.after_decided(Some(&[key]), move || core.reader().get(keyspace, key, options, visit))
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut VisitIndexed<'a>,
    ) -> Op<'a, Seen> {
        let core = &*self.core;
        let options = *options;
        core.after_decided(Some(keys), move || {
            core.reader().get_many(keyspace, keys, options, visit)
        })
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.core.prefetch(keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut VisitKeyed<'a>,
    ) -> Op<'a, Swept> {
        let core = &*self.core;
        let options = *options;
        core.after_decided(None, move || {
            core.reader().sweep(keyspace, cursor, budget, options, visit)
        })
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        self.core.inner.as_ordered().map(|_| self as _)
    }
}

impl Ordered for Mvcc {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut VisitKeyed<'a>,
    ) -> Op<'a, Scanned> {
        let core = &*self.core;
        let options = *options;
        core.after_decided(None, move || {
            core.reader().scan(keyspace, range, direction, limits, options, visit)
        })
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
        let core = &self.core;
        let options = *options;
        core.after_decided(Some(&[key]), move || match core.layout {
            Layout::Transparent => core.inner.get_parts_with(keyspace, key, spans, &options, visit),
            Layout::Headers(_) => Op::start(async move {
                let keyspace = core.check_plain("get_parts", keyspace, &[key])?;
                core.read_parts(keyspace, key, spans, &options, visit).await
            }),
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
        match self.core.layout {
            Layout::Transparent => {
                let core = &*self.core;
                let options = *options;
                core.after_decided(None, move || {
                    core.inner.sweep_keys(keyspace, cursor, budget, &options, visit)
                })
            }
            // The expiry is part of the stored value.
            Layout::Headers(_) => self.sweep(keyspace, cursor, budget, options, visit),
        }
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.core.write(Request::Key(keyspace, key, KeyRequest::Put(value, expire_at)), *options)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.core.write(Request::Key(keyspace, key, KeyRequest::Delete), *options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut UpdateValue<'a>,
    ) -> Op<'a, Written> {
        self.core.write(Request::Key(keyspace, key, KeyRequest::Update(change)), *options)
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        self.core.write(Request::Key(keyspace, key, KeyRequest::Edit(spans, change)), *options)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        self.core.write(Request::Batch(batch), *options)
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.core.inner.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.core.inner.sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        Op::start(self.core.write_range(keyspace, RangeWrite::Clear, *options))
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        Op::start(self.core.write_range(a, RangeWrite::Swap(b), *options))
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        let keyspace = self.core.check_plain("keyspace_len", keyspace, &[]);
        keyspace.map_or_else(Op::err, |keyspace| self.core.inner.keyspace_len(keyspace))
    }

    fn reads_parts_alone(&self) -> bool {
        self.core.inner.reads_parts_alone()
    }

    fn capabilities(&self) -> &Capabilities {
        &self.core.capabilities
    }

    /// The wrapper's figures, whose names begin with `mvcc_`, then the inner engine's. The label
    /// `mvcc_oldest_view` has the name of the oldest view.
    fn stats(&self) -> Stats {
        let core = &self.core;
        let mut stats = Stats::new();
        let inner = core.inner.stats();
        // The inner engine may be a wrapper too, which keeps the versions of snapshots.
        let total = |name, own: u64| own + inner.get(name).unwrap_or(0);
        let resolver = core.resolver();
        let oldest = resolver.views.describe_oldest(core.options.clock.monotonic(), Among::All);
        stats
            .push("mvcc_last_timestamp", core.timestamps.last())
            .push("mvcc_views_open", resolver.views.len() as u64)
            .push("mvcc_oldest_view_timestamp", oldest.as_ref().map_or(0, |it| it.id.timestamp))
            .push("mvcc_oldest_view_age_ms", oldest.as_ref().map_or(0, |it| it.age_ms))
            .push("mvcc_versions_kept", total("mvcc_versions_kept", resolver.versions.len as u64))
            .push("mvcc_version_bytes", total("mvcc_version_bytes", resolver.versions.bytes as u64))
            // Always zero. It is kept for programs that read it.
            .push("mvcc_dead_heads", 0)
            .push("mvcc_collected", total("mvcc_collected", resolver.versions.collected))
            .push("mvcc_conflicts", resolver.conflicts)
            .push("mvcc_watches", resolver.watches.len() as u64)
            .push("mvcc_prepared", resolver.intents.len() as u64);
        drop(resolver);
        if let Some(oldest) = oldest {
            stats.push_label("mvcc_oldest_view", oldest.to_string());
        }
        if let Some(damage) = inner.label(LAST_DAMAGE) {
            stats.push_label(LAST_DAMAGE, damage);
        }
        for stat in inner.iter() {
            if stats.get(stat.name).is_none() {
                stats.push(stat.name, stat.value);
            }
        }
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        self.core.close();
        self.core.inner.close()
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        self.core.inner.as_bulk().map(|_| self as _)
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        Some(self)
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        self.core.inner.as_checkpoint().map(|_| self as _)
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        let inner = self.core.inner.as_changes()?;
        Some(if self.core.layout.has_headers() { &self.feeds } else { inner })
    }

    fn as_edit_batches(&self) -> Option<&dyn EditBatches> {
        (self.core.layout.has_headers() || self.core.inner.as_edit_batches().is_some())
            .then_some(self)
    }

    fn as_inventory(&self) -> Option<&dyn Inventory> {
        let inner = self.core.inner.as_inventory()?;
        Some(if self.core.layout.has_headers() { self } else { inner })
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        self.core.inner.as_partitions().map(|_| self as _)
    }

    fn as_expiries(&self) -> Option<&dyn Expiries> {
        match self.core.layout.has_headers() {
            true => self.core.layout.postpones_expiries().then_some(&*self.core),
            false => self.core.inner.as_expiries(),
        }
    }

    fn as_compaction(&self) -> Option<&dyn Compaction> {
        let inner = self.core.inner.as_compaction()?;
        Some(if self.core.layout.has_headers() { self } else { inner })
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        Some(self)
    }
}

impl EditBatches for Mvcc {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        self.core.write(Request::Edits(batch), *options)
    }
}

impl Checkpoint for Mvcc {
    fn checkpoint<'a>(&'a self, directory: &'a str) -> Op<'a, CheckpointInfo> {
        Op::start(self.write_checkpoint(None, directory))
    }

    fn checkpoint_upon<'a>(&'a self, base: &'a str, directory: &'a str) -> Op<'a, CheckpointInfo> {
        Op::start(self.write_checkpoint(Some(base), directory))
    }

    fn can_flush(&self) -> bool {
        self.core.inner.as_checkpoint().is_some_and(Checkpoint::can_flush)
    }

    fn flush(&self) -> Op<'_, ()> {
        match self.core.inner.as_checkpoint() {
            Some(inner) => inner.flush(),
            None => Op::err(Error::unsupported("flush", "the inner engine has no files")),
        }
    }
}
