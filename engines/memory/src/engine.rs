//! [`MemoryEngine`]: the engine contract over the shared state.

use std::ops::Range;
use std::sync::{Arc, Weak};

use ferrokit_engine::expiries::{DelegatedRemoval, Remover};
use ferrokit_engine::{
    Bulk, Capabilities, Change, ChangeFeed, ChangePosition, Changes, Checkpoint, CheckpointInfo,
    CommitTicket, Delta, DeltaFeed, Direction, Durability, EditBatch, EditBatches, EditValue,
    Entry, Expiries, ExpiryListener, ExpirySummary, Ingest, Inventory, KeyRange, KeyspaceId,
    KeyspaceLen, KvEngine, KvRead, Op, Ordered, PartitionId, Partitions, Parts, ReadOptions,
    Result, ScanLimits, Scanned, Seen, Snapshot, Snapshots, Span, Stats, SweepCursor, Swept,
    Transaction, TransactionOptions, Transactions, UnixMillis, Update, Usage, VisitCandidate,
    WriteBatch, WriteOptions, Written, fallback,
};
use ferrokit_storage::Host;

use crate::changes::{FeedKind, MemoryFeed};
use crate::checkpoint;
use crate::config::MemoryConfig;
use crate::ingest::MemoryIngest;
use crate::read::{live_range, scan_chunk, sweep_chunk, sweep_range};
use crate::recovery;
use crate::snapshot::MemorySnapshot;
use crate::state::{
    CAPABILITIES, Committed, LIMITS, LockedState, ORDINARY, State, change_log_full, usage_of, wake,
};
use crate::transaction::MemoryTransaction;

/// A step of a walk ends after it has removed this many expired records.
const WALK_EXPIRED_MAX: usize = 512;

/// The ordered in-memory engine. See the crate's documentation.
pub struct MemoryEngine {
    shared: Arc<LockedState>,
    host: Host,
}

impl MemoryEngine {
    /// Opens an engine, which is empty or has the content of the configured checkpoint.
    ///
    /// # Errors
    /// `NotFound` if there is no complete checkpoint in the directory; `Corruption`,
    /// `VersionTooNew`, `Io`.
    pub fn open(host: &Host, config: MemoryConfig) -> Result<Arc<Self>> {
        let shared = Arc::new(recovery::open(host, &config)?);
        Ok(Arc::new(Self { shared, host: host.clone() }))
    }

    fn now(&self) -> UnixMillis {
        self.shared.clock.now()
    }

    /// Applies a change that reads nothing.
    fn commit(
        &self,
        operation: &'static str,
        options: &WriteOptions,
        change: Change<'_>,
    ) -> Result<Written> {
        let delta = Delta::Change(change);
        let reported = delta.key().filter(|_| options.report_existed);
        self.modify(operation, options, [], |state, now| {
            let existed = reported.map(|(keyspace, key)| state.entry(keyspace, key, now).is_some());
            Ok((existed, state.commit(operation, &[delta], now)?))
        })
    }

    fn read_many(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        visit: &mut (dyn FnMut(usize, Entry<'_>) + Send + '_),
    ) -> Result<Seen> {
        for key in keys {
            LIMITS.check_key(operation, keyspace, key)?;
        }
        let mut state = self.shared.open_state(operation)?;
        let now = self.now();
        let wakers = state.expire_keys(keyspace, keys, now);
        let mut found = 0;
        for (index, key) in keys.iter().enumerate() {
            if let Some(entry) = state.entry(keyspace, key, now) {
                found += 1;
                visit(index, entry);
            }
        }
        drop(state);
        wake(wakers);
        Ok(Seen { found, ticket: CommitTicket::NONE })
    }

    fn sweep_step(
        &self,
        keyspace: KeyspaceId,
        cursor: &SweepCursor,
        budget: usize,
        visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send + '_),
    ) -> Result<Swept> {
        LIMITS.check_key("sweep", keyspace, &[])?;
        let mut state = self.shared.open_state("sweep")?;
        let now = self.now();
        let wakers = state.expire_all(keyspace, now);
        let records = state.records(keyspace);
        let greatest = || Some(records?.last_key_value()?.0.to_vec());
        let range = sweep_range(cursor, greatest)?;
        let swept = match (records, range) {
            (Some(records), Some(range)) => {
                sweep_chunk(live_range(records, &range, now), &range, budget, visit)
            }
            _ => Swept::default(),
        };
        drop(state);
        wake(wakers);
        Ok(swept)
    }

    /// Runs a write that reads `keys`, after those that have expired were removed.
    fn modify<'k>(
        &self,
        operation: &'static str,
        options: &WriteOptions,
        keys: impl IntoIterator<Item = (KeyspaceId, &'k [u8])>,
        write: impl FnOnce(&mut State, UnixMillis) -> Result<(Option<bool>, Committed)>,
    ) -> Result<Written> {
        CAPABILITIES.check_durability(operation, options.durability)?;
        let mut state = self.shared.open_state(operation)?;
        let now = self.now();
        let expire = |(keyspace, key)| state.expire_keys(keyspace, &[key], now);
        let wakers = keys.into_iter().flat_map(expire).collect();
        let committed = write(&mut state, now);
        drop(state);
        wake(wakers);
        let (existed, committed) = committed?;
        wake(committed.wakers);
        Ok(Written { existed, sequence: committed.sequence, ticket: CommitTicket::NONE })
    }

    fn open_feed(&self, from: Option<ChangePosition>, kind: FeedKind) -> Result<MemoryFeed> {
        let (feed, position) = self.shared.open_state("subscribe")?.log.subscribe(from, kind)?;
        Ok(MemoryFeed::new(Arc::clone(&self.shared), feed, position))
    }

    fn len(&self, keyspace: KeyspaceId) -> Result<KeyspaceLen> {
        LIMITS.check_key("keyspace_len", keyspace, &[])?;
        let mut state = self.shared.open_state("keyspace_len")?;
        let wakers = state.expire_all(keyspace, self.now());
        let entries = state.records(keyspace).map_or(0, |records| records.len() as u64);
        drop(state);
        wake(wakers);
        Ok(KeyspaceLen { entries, exact: true })
    }
}

impl KvRead for MemoryEngine {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.read_many("get", keyspace, &[key], &mut |_, entry| visit(entry)).into()
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.read_many("get_many", keyspace, keys, visit).into()
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.sweep_step(keyspace, cursor, budget, visit).into()
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        Some(self)
    }
}

impl KvEngine for MemoryEngine {
    fn get_parts_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let mut visit = |_, entry: Entry<'_>| visit(Parts::of(entry, spans));
        self.read_many("get", keyspace, &[key], &mut visit).into()
    }

    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let change = Change::Put { keyspace, key, value, expire_at };
        LIMITS
            .check_key("put", keyspace, key)
            .and_then(|()| CAPABILITIES.check_value("put", key, value))
            .and_then(|()| self.commit("put", options, change))
            .into()
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        let commit = |()| self.commit("delete", options, Change::Delete { keyspace, key });
        LIMITS.check_key("delete", keyspace, key).and_then(commit).into()
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        let update = |state: &mut State, now| {
            let current = state.entry(keyspace, key, now);
            let existed = Some(current.is_some());
            let mut value = Vec::new();
            let change = match change(current, &mut value) {
                Update::Keep => None,
                Update::Delete => Some(Change::Delete { keyspace, key }),
                Update::Put { expire_at } => {
                    CAPABILITIES.check_value("update", key, &value)?;
                    Some(Change::Put { keyspace, key, value: &value, expire_at })
                }
            };
            Ok((existed, state.commit("update", change.map(Delta::Change).as_slice(), now)?))
        };
        let checked = LIMITS.check_key("update", keyspace, key);
        checked.and_then(|()| self.modify("update", options, [(keyspace, key)], update)).into()
    }

    fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        options: &WriteOptions,
        change: &'a mut EditValue<'a>,
    ) -> Op<'a, Written> {
        let edit = |state: &mut State, now| state.edit(keyspace, key, spans, change, now);
        LIMITS
            .check_key("edit", keyspace, key)
            .and_then(|()| self.modify("edit", options, [(keyspace, key)], edit))
            .into()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, options: &WriteOptions) -> Op<'a, Written> {
        LIMITS
            .check_batch("write", batch)
            .and_then(|()| {
                let changes: Vec<_> = batch.iter().map(delta_of).collect();
                let write =
                    |state: &mut State, now| Ok((None, state.commit("write", &changes, now)?));
                self.modify("write", options, [], write)
            })
            .into()
    }

    fn committed(&self, _ticket: CommitTicket) -> Op<'_, ()> {
        self.shared.check_open("committed").into()
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        CAPABILITIES
            .check_durability("sync", level)
            .and_then(|()| self.shared.check_open("sync"))
            .into()
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        let commit = |()| self.commit("clear_keyspace", options, Change::Clear { keyspace });
        LIMITS.check_key("clear_keyspace", keyspace, &[]).and_then(commit).into()
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        options: &WriteOptions,
    ) -> Op<'_, Written> {
        let commit = |()| self.commit("swap_keyspaces", options, Change::Swap { a, b });
        LIMITS.check_swap("swap_keyspaces", a, b).and_then(commit).into()
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.len(keyspace).into()
    }

    fn reads_parts_alone(&self) -> bool {
        true
    }

    fn capabilities(&self) -> &Capabilities {
        &CAPABILITIES
    }

    fn stats(&self) -> Stats {
        let state = self.shared.state();
        let mut stats = Stats::new();
        stats
            .push("entries", state.usage.entries)
            .push("keyspaces", state.tables_in(ORDINARY).count() as u64)
            .push("last_sequence", state.last_sequence.0)
            .push("expired_collected", state.expired_collected)
            .push("change_log_bytes", state.log.bytes() as u64)
            .push("change_feeds_open", state.log.open_feeds() as u64)
            .push("transactions_open", state.conflicts.open_transactions() as u64)
            .push("views_open", self.shared.open_views() as u64);
        stats
    }

    fn close(&self) -> Op<'_, ()> {
        self.shared.close();
        Op::ok(())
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

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        Some(self)
    }
}

pub(crate) fn delta_of(op: ferrokit_engine::BatchOp<'_>) -> Delta<'_> {
    Delta::Change(match op {
        ferrokit_engine::BatchOp::Put { keyspace, key, value, expire_at } => {
            Change::Put { keyspace, key, value, expire_at }
        }
        ferrokit_engine::BatchOp::Delete { keyspace, key } => Change::Delete { keyspace, key },
    })
}

impl Ordered for MemoryEngine {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        _options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Scanned> {
        let mut scan = || {
            CAPABILITIES.check_key("scan", keyspace, &[])?;
            let mut state = self.shared.open_state("scan")?;
            let now = self.now();
            let wakers = state.expire_all(keyspace, now);
            let entries = state
                .records(keyspace)
                .into_iter()
                .flat_map(|records| live_range(records, range, now));
            let scanned = match direction {
                Direction::Forward => scan_chunk(entries, range, direction, limits, visit),
                Direction::Backward => scan_chunk(entries.rev(), range, direction, limits, visit),
            };
            drop(state);
            wake(wakers);
            Ok(scanned)
        };
        scan().into()
    }
}

impl Bulk for MemoryEngine {
    fn delete_range<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        CAPABILITIES
            .check_range("delete_range", keyspace, range)
            .and_then(|()| {
                let (from, to) = range.to_half_open();
                let change = Change::DeleteRange { keyspace, from: &from, to: to.as_deref() };
                self.commit("delete_range", options, change)
            })
            .into()
    }

    fn ingest(&self, keyspace: KeyspaceId) -> Op<'_, Box<dyn Ingest>> {
        CAPABILITIES
            .check_keyspace("ingest", keyspace)
            .and_then(|()| self.shared.check_open("ingest"))
            .map(|()| Box::new(MemoryIngest::new(Arc::clone(&self.shared), keyspace)) as _)
            .into()
    }
}

impl Snapshots for MemoryEngine {
    fn snapshot(&self) -> Op<'_, Arc<dyn Snapshot>> {
        let open = || {
            let guard = self.shared.open_view("snapshot")?;
            let view = self.shared.open_state("snapshot")?.view(self.now());
            Ok(Arc::new(MemorySnapshot::new(guard, view)) as Arc<dyn Snapshot>)
        };
        open().into()
    }
}

impl Checkpoint for MemoryEngine {
    fn checkpoint<'a>(&'a self, directory: &'a str) -> Op<'a, CheckpointInfo> {
        let start = || {
            let directory = self.host.fs.absolute(directory)?;
            let view = self.shared.open_state("checkpoint")?.view_of(.., self.now());
            checkpoint::start(&self.host, view, &directory)
        };
        start().map_or_else(Op::err, Op::pending)
    }

    fn checkpoint_upon<'a>(&'a self, _base: &'a str, directory: &'a str) -> Op<'a, CheckpointInfo> {
        // A checkpoint is a single file, so none can be shared.
        self.checkpoint(directory)
    }
}

impl Changes for MemoryEngine {
    fn position(&self) -> ChangePosition {
        ChangePosition(self.shared.state().log.end())
    }

    fn is_crowded(&self) -> bool {
        self.shared.state().log.is_half_full()
    }

    fn subscribe(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn ChangeFeed>> {
        Op::Ready(self.open_feed(from, FeedKind::WholeValues).map(|feed| Box::new(feed) as _))
    }

    fn subscribe_deltas(&self, from: Option<ChangePosition>) -> Op<'_, Box<dyn DeltaFeed>> {
        Op::Ready(self.open_feed(from, FeedKind::Deltas).map(|feed| Box::new(feed) as _))
    }
}

impl EditBatches for MemoryEngine {
    fn write_edits<'a>(&'a self, batch: &'a EditBatch, options: &WriteOptions) -> Op<'a, Written> {
        let keys = batch.edits().map(|edit| (edit.keyspace, edit.key));
        let write = |state: &mut State, now| Ok((None, state.write_edits(batch, now)?));
        LIMITS
            .check_edit_batch("write_edits", batch)
            .and_then(|()| self.modify("write_edits", options, keys, write))
            .into()
    }
}

impl Inventory for MemoryEngine {
    fn count(&self) -> Op<'_, bool> {
        self.shared.check_open("count").map(|()| true).into()
    }

    fn usage(&self) -> Usage {
        self.shared.state().usage
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        let mut state = match self.shared.open_state("walk") {
            Ok(state) => state,
            Err(error) => return Op::err(error),
        };
        // A sweep removes all expired records at once, which could take long.
        let before = state.expired_collected;
        let wakers = state.expire_some(WALK_EXPIRED_MAX, self.now());
        let may_have_more = state.expired_collected - before == WALK_EXPIRED_MAX as u64;
        drop(state);
        wake(wakers);
        if may_have_more {
            return Op::ok(Some(cursor.clone()));
        }
        let first_used =
            |from| self.shared.state().tables_in(ORDINARY).map(|(id, _)| id).find(|id| *id >= from);
        fallback::walk(self, first_used, cursor, budget, visit)
    }
}

impl Expiries for MemoryEngine {
    fn listen(&self, keyspaces: Range<KeyspaceId>, listener: Weak<dyn ExpiryListener>) {
        self.shared.state().listeners.add(keyspaces, listener);
    }

    fn next_due(&self) -> Option<UnixMillis> {
        self.shared.state().due.first()
    }

    fn remove_due(&self, budget: usize) -> Op<'_, bool> {
        Op::Ready(self.shared.open_state("remove_due").and_then(|mut state| {
            let now = self.now();
            let before = state.expired_collected;
            let wakers = state.expire_some(budget.max(1), now);
            let has_more = Entry::is_expired_at(state.due.first(), now);
            if has_more && state.expired_collected == before {
                return Err(change_log_full("remove_due"));
            }
            drop(state);
            wake(wakers);
            Ok(has_more)
        }))
    }

    fn summary(&self, keyspace: KeyspaceId) -> Option<ExpirySummary> {
        self.shared.state().tables_in(keyspace..=keyspace).next()?.1.expiries().summary()
    }

    fn as_delegated_removal(&self) -> Option<&dyn DelegatedRemoval> {
        Some(self)
    }
}

impl DelegatedRemoval for MemoryEngine {
    fn remove_due_with<'a>(&'a self, budget: usize, remover: &'a dyn Remover) -> Op<'a, bool> {
        Op::start(async move {
            let began = remover.until();
            let first_due = || {
                let until = began.min(remover.until());
                self.shared.open_state("remove_due").map(|state| state.first_due(until))
            };
            for _ in 0..budget.max(1) {
                let Some((keyspace, key, expire_at)) = first_due()? else { return Ok(false) };
                if expire_at <= self.now() {
                    self.remove_due(1).await?;
                } else if !remover.remove(keyspace, &key).await? {
                    self.shared.state().forget_expiry(keyspace, key, expire_at);
                }
            }
            Ok(first_due()?.is_some())
        })
    }
}

impl Partitions for MemoryEngine {
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>> {
        let ids = partition.map_or(PartitionId::ALL_KEYSPACES, PartitionId::keyspaces);
        let state = self.shared.open_state("used_keyspaces");
        Op::Ready(state.map(|state| state.tables_in(ids).map(|(id, _)| id).collect()))
    }

    fn partition_usage(&self, partition: PartitionId) -> Usage {
        usage_of(self.shared.state().tables_in(partition.keyspaces()).map(|(_, table)| table))
    }

    /// The engine has no files of its own.
    fn erase_cleared(&self) -> Op<'_, ()> {
        self.shared.check_open("erase_cleared").into()
    }
}

impl Transactions for MemoryEngine {
    fn begin(&self, options: &TransactionOptions) -> Op<'_, Box<dyn Transaction>> {
        let begin = || {
            let guard = self.shared.open_view("begin")?;
            let mut state = self.shared.open_state("begin")?;
            let view = state.view(self.now());
            state.conflicts.begin(view.sequence);
            drop(state);
            let transaction = MemoryTransaction::new(guard, view, options.isolation);
            Ok(Box::new(transaction) as Box<dyn Transaction>)
        };
        begin().into()
    }
}
