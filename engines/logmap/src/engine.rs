//! [`LogMapEngine`]: implements [`KvEngine`] on top of the `Store`.
//!
//! An operation has up to four steps:
//! 1. It checks its arguments against the limits in `CAPABILITIES`.
//! 2. A write waits until the log's buffer has room.
//! 3. The store does the work and returns a [`CommitTicket`]: the log position that must be durable
//!    before the result may be relied on.
//! 4. `DurableCore::answer` waits for the ticket or hands it to the caller, as `options.completion`
//!    asks.

use std::ops::{Bound, Range};
use std::sync::{Arc, Weak};

use ferrokit_engine::expiries::{DelegatedRemoval, Remover};
use ferrokit_engine::{
    BatchOp, Bulk, Capabilities, Change, Changes, Checkpoint, CommitTicket, Compaction, Direction,
    Durability, EditBatch, EditBatches, EditValue, Entry, Error, Expiries, ExpiryListener,
    ExpirySummary, Inventory, KeyRange, KeyspaceId, KeyspaceLen, KvEngine, KvRead, Op, Ordered,
    PartitionId, PartitionLimits, Partitions, Parts, ReadOptions, Result, ScanLimits, Scanned,
    Seen, Snapshots, Span, Stats, SweepCursor, Swept, Transactions, UnixMillis, Update, Usage,
    VisitCandidate, WriteBatch, WriteOptions, Written, fallback,
};
use ferrokit_storage::{Host, JobHandle, SpaceEffect};

use crate::config::LogMapConfig;
use crate::record::HEADER_BYTES;
use crate::requests::Purpose;
use crate::rewrite::{Phase, Rewriter};
use crate::store::Store;

/// The features and limits of this engine.
pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    ordered: true,
    exact_len: true,
    strongest_durability: Durability::Synced,
    ..Capabilities::minimal("logmap")
};

/// The checks of the operations that take the keyspaces of partitions.
const LIMITS: PartitionLimits<'static> = CAPABILITIES.with_partitions();

/// A sorted map in memory, made durable by a write-ahead log.
///
/// Dropping it without [`close`](KvEngine::close) may lose the same writes as a process crash.
pub struct LogMapEngine {
    store: Arc<Store>,
    rewriter: Arc<JobHandle>,
}

impl LogMapEngine {
    /// Opens or creates the engine in the configured directory. Blocks while it replays the log.
    ///
    /// # Errors
    /// `Locked` if it is open elsewhere, `Corruption` (with file and offset), `VersionTooNew`,
    /// `InvalidArgument` for a directory of another engine, `Io`, `OutOfSpace`.
    pub fn open(host: &Host, config: &LogMapConfig) -> Result<Arc<Self>> {
        let record_bytes_max =
            CAPABILITIES.max_batch_bytes + CAPABILITIES.max_batch_ops * HEADER_BYTES;
        let store = Arc::new(Store::open(host, config, record_bytes_max)?);
        let job = Rewriter {
            host: host.clone(),
            directory: host.fs.absolute(&config.directory)?,
            store: Arc::downgrade(&store),
            phase: Phase::Resting,
            request: None,
        };
        let rewriter = Arc::new(host.background.register("logmap-rewrite", Box::new(job))?);
        // Cannot fail: this is the only place that sets the handle.
        let _: std::result::Result<(), Weak<JobHandle>> =
            store.rewriter.set(Arc::downgrade(&rewriter));
        Ok(Arc::new(Self { store, rewriter }))
    }

    /// Checks that the engine is open and that keyspace and key are valid. Writes use it too.
    fn check_read(&self, operation: &'static str, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        self.store.core.check_open(operation)?;
        LIMITS.check_key(operation, keyspace, key)
    }

    /// Runs `write` once the log has room. Fails at once if `checked`, the result of the argument
    /// checks, is an error. `write` returns whether the key existed, and its ticket.
    fn write_when_ready<'a>(
        &'a self,
        checked: Result<()>,
        effect: SpaceEffect,
        options: &WriteOptions,
        write: impl FnOnce(&Store) -> Result<(bool, CommitTicket)> + Send + 'a,
    ) -> Op<'a, Written> {
        let core = &self.store.core;
        let options = *options;
        if let Err(error) = checked.and_then(|()| core.check_healthy()) {
            return Op::err(error);
        }
        let write = move || match write(&self.store) {
            Ok((existed, ticket)) => core.answer(options.completion, ticket, |ticket| Written {
                existed: options.report_existed.then_some(existed),
                sequence: None,
                ticket,
            }),
            Err(error) => Op::err(error),
        };
        match core.room(effect) {
            Op::Ready(Ok(())) => write(),
            Op::Ready(Err(error)) => Op::err(error),
            pending => Op::pending(async move {
                pending.await?;
                write().await
            }),
        }
    }
}

impl Drop for LogMapEngine {
    fn drop(&mut self) {
        self.store.core.begin_close();
        self.rewriter.stop();
        self.store.core.release_directory();
    }
}

impl KvRead for LogMapEngine {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        if let Err(error) = self.check_read("get", keyspace, key) {
            return Op::err(error);
        }
        let seen = self.store.get(keyspace, &[key], &mut |_, entry| visit(entry));
        self.store.core.answer(options.completion, seen.ticket, |ticket| Seen { ticket, ..seen })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let checked = self.check_read("get_many", keyspace, &[]).and_then(|()| {
            keys.iter().try_for_each(|key| LIMITS.check_key("get_many", keyspace, key))
        });
        if let Err(error) = checked {
            return Op::err(error);
        }
        let seen = self.store.get(keyspace, keys, visit);
        self.store.core.answer(options.completion, seen.ticket, |ticket| Seen { ticket, ..seen })
    }

    /// Visits keys in order, up to the key that was the greatest when the sweep began. So a sweep
    /// ends even if greater keys keep being added.
    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        if let Err(error) = self.check_read("sweep", keyspace, &[]) {
            return Op::err(error);
        }
        let range = match cursor.is_start() {
            true => self.store.whole_range(keyspace),
            false => match decode_cursor(cursor) {
                Ok(range) => range,
                Err(error) => return Op::err(error),
            },
        };
        let limits = ScanLimits { entries: budget.max(1), bytes: usize::MAX };
        let scanned = self.store.scan(keyspace, &range, Direction::Forward, limits, visit);
        let next = scanned.rest.as_ref().and_then(encode_cursor);
        let visited = scanned.visited;
        let answer = |ticket| Swept { next, visited, ticket };
        self.store.core.answer(options.completion, scanned.ticket, answer)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        Some(self)
    }
}

/// Encodes the remaining range of a sweep: `greatest_key_len(4) greatest_key last_visited_key`.
fn encode_cursor(rest: &KeyRange) -> Option<SweepCursor> {
    let (Bound::Excluded(passed), Bound::Included(greatest)) = (&rest.start, &rest.end) else {
        return None;
    };
    let length = u32::try_from(greatest.len()).ok()?.to_le_bytes();
    Some(SweepCursor::from_bytes(&[&length[..], greatest, passed].concat()))
}

fn decode_cursor(cursor: &SweepCursor) -> Result<KeyRange> {
    let (length, keys) = cursor.as_bytes().split_first_chunk().unwrap_or((&[0xff; 4], &[]));
    match keys.split_at_checked(u32::from_le_bytes(*length) as usize) {
        Some((greatest, passed)) if passed <= greatest => Ok(KeyRange {
            start: Bound::Excluded(passed.to_vec()),
            end: Bound::Included(greatest.to_vec()),
        }),
        _ => Err(Error::invalid("sweep", "the cursor is not one of this engine")),
    }
}

impl Ordered for LogMapEngine {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Scanned> {
        let checked = self.store.core.check_open("scan");
        if let Err(error) = checked.and_then(|()| CAPABILITIES.check_range("scan", keyspace, range))
        {
            return Op::err(error);
        }
        let scanned = self.store.scan(keyspace, range, direction, limits, visit);
        let Scanned { rest, visited, ticket } = scanned;
        let answer = |ticket| Scanned { rest, visited, ticket };
        self.store.core.answer(options.completion, ticket, answer)
    }
}

impl KvEngine for LogMapEngine {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        if let Err(error) = self.check_read("get_parts", keyspace, key) {
            return Op::err(error);
        }
        let seen = self.store.get(keyspace, &[key], &mut |_, entry| visit(Parts::of(entry, spans)));
        self.store.core.answer(options.completion, seen.ticket, |ticket| Seen { ticket, ..seen })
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
            .check_read("put", keyspace, key)
            .and_then(|()| CAPABILITIES.check_value("put", key, value));
        let durability = options.durability;
        self.write_when_ready(checked, SpaceEffect::Takes, options, move |store| {
            let put = &mut |_: Option<Entry<'_>>, out: &mut Vec<u8>| {
                out.extend_from_slice(value);
                Update::Put { expire_at }
            };
            store.update(keyspace, key, durability, put)
        })
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let checked = self.check_read("delete", keyspace, key);
        let durability = options.durability;
        self.write_when_ready(checked, SpaceEffect::Frees, options, move |store| {
            store.update(keyspace, key, durability, &mut |_, _| Update::Delete)
        })
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let checked = self.check_read("update", keyspace, key);
        let options = options.reporting_existed();
        // The update may be a delete, so it is admitted on a full device. If it turns out to be a
        // put, the log refuses the append.
        self.write_when_ready(checked, SpaceEffect::Frees, &options, move |store| {
            store.update(keyspace, key, options.durability, change)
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
        let checked = self.check_read("edit", keyspace, key);
        let options = options.reporting_existed();
        self.write_when_ready(checked, SpaceEffect::Frees, &options, move |store| {
            store.edit(keyspace, key, spans, options.durability, change)
        })
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        let checked =
            self.store.core.check_open("write").and_then(|()| LIMITS.check_batch("write", batch));
        let is_delete = |op: BatchOp<'_>| matches!(op, BatchOp::Delete { .. });
        let frees_space = batch.iter().all(is_delete);
        let effect = if frees_space { SpaceEffect::Frees } else { SpaceEffect::Takes };
        let options = WriteOptions { report_existed: false, ..*options };
        self.write_when_ready(checked, effect, &options, move |store| {
            let ticket = store.write(batch, options.durability)?;
            Ok((false, ticket))
        })
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.store.core.when_durable(ticket, ())
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        match self.store.core.check_open("sync") {
            Ok(()) if level == Durability::Memory => self.store.core.check_healthy().into(),
            Ok(()) => self.store.core.log().sync(level),
            Err(error) => Op::err(error),
        }
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        let checked = self.check_read("clear_keyspace", keyspace, &[]);
        let durability = options.durability;
        self.write_when_ready(checked, SpaceEffect::Frees, options, move |store| {
            store.change_keyspaces(&Change::Clear { keyspace }, durability)
        })
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        let checked = self
            .check_read("swap_keyspaces", a, &[])
            .and_then(|()| LIMITS.check_swap("swap_keyspaces", a, b));
        let durability = options.durability;
        self.write_when_ready(checked, SpaceEffect::Frees, options, move |store| {
            store.change_keyspaces(&Change::Swap { a, b }, durability)
        })
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        if let Err(error) = self.check_read("keyspace_len", keyspace, &[]) {
            return Op::err(error);
        }
        let (entries, ticket) = self.store.len(keyspace);
        self.store.core.when_durable(ticket, KeyspaceLen { entries, exact: true })
    }

    fn reads_parts_alone(&self) -> bool {
        true
    }

    fn capabilities(&self) -> &Capabilities {
        &CAPABILITIES
    }

    fn stats(&self) -> Stats {
        let mut stats = Stats::new();
        stats.push("data_bytes", self.store.lock().tables.bytes());
        self.store.core.log().stats_into(&mut stats);
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        self.store.core.begin_close();
        self.rewriter.stop();
        Op::pending(self.store.core.finish_close())
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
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

impl EditBatches for LogMapEngine {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        if batch.edits().len() == 0 {
            return self.write(&batch.writes, options);
        }
        let checked = self.store.core.check_open("write_edits");
        let checked = checked.and_then(|()| LIMITS.check_edit_batch("write_edits", batch));
        let options = WriteOptions { report_existed: false, ..*options };
        self.write_when_ready(checked, SpaceEffect::Takes, &options, move |store| {
            Ok((false, store.write_edits(batch, options.durability)?))
        })
    }
}

impl Inventory for LogMapEngine {
    /// The tables always know their size, so there is nothing to count.
    fn count(&self) -> Op<'_, bool> {
        self.store.core.check_open("count").map(|()| true).into()
    }

    fn usage(&self) -> Usage {
        self.store.lock().tables.usage()
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        if let Err(error) = self.store.core.check_open("walk") {
            return Op::err(error);
        }
        let keyspaces = self.store.lock().tables.keyspaces(..PartitionId::ALL_KEYSPACES.start);
        let first_used = |from| keyspaces.into_iter().filter(|id| *id >= from).min();
        fallback::walk(self, first_used, cursor, budget, visit)
    }
}

impl Partitions for LogMapEngine {
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>> {
        if let Err(error) = self.store.core.check_open("used_keyspaces") {
            return Op::err(error);
        }
        let ids = partition.map_or(PartitionId::ALL_KEYSPACES, PartitionId::keyspaces);
        let (used, ticket) = self.store.keyspaces(ids);
        self.store.core.when_durable(ticket, used)
    }

    fn partition_usage(&self, partition: PartitionId) -> Usage {
        self.store.lock().tables.partition_usage(partition)
    }

    fn erase_cleared(&self) -> Op<'_, ()> {
        Op::start(self.store.rewrite("erase_cleared", Purpose::Erasure))
    }
}

impl Expiries for LogMapEngine {
    fn listen(&self, keyspaces: Range<KeyspaceId>, listener: Weak<dyn ExpiryListener>) {
        self.store.listeners.add(keyspaces, listener);
    }

    fn next_due(&self) -> Option<UnixMillis> {
        self.store.lock().tables.due.first()
    }

    fn remove_due(&self, budget: usize) -> Op<'_, bool> {
        Op::start(self.store.remove_due(budget.max(1), self.store.clock.now()))
    }

    fn summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        self.store.lock().tables.expiries.get(&keyspace)?.summary()
    }

    fn as_delegated_removal(&self) -> Option<&dyn DelegatedRemoval> {
        Some(self)
    }
}

impl DelegatedRemoval for LogMapEngine {
    fn remove_due_with<'a>(&'a self, budget: usize, remover: &'a dyn Remover) -> Op<'a, bool> {
        Op::start(self.store.remove_due_with(budget.max(1), remover))
    }
}

impl Compaction for LogMapEngine {
    fn compact_all(&self) -> Op<'_, ()> {
        Op::start(async {
            self.store.remove_due(usize::MAX, self.store.clock.now()).await?;
            self.store.rewrite("compact_all", Purpose::Compaction).await
        })
    }
}
