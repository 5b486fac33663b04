//! [`LocalStorage`]: an engine of this process, wrapped in mvcc.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{
    Clock, Entry, Error, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvRead, ReadOptions,
    ScanLimits, Sequence, Stats, Transaction, UnixMillis, WriteOptions, block_on,
};
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccTransaction};
use ferrokit_proto::v1::{self, BackupResponse, CommitRequest, KeyValue, Operation, Range, Reason};
use ferrokit_proto::{TransactionId, VALUE_BYTES_MAX};
use futures_util::stream::BoxStream;
use tonic::{Code, Result, Status, async_trait};

use super::apply::reason_of_invalid;
use super::health::Health;
use super::open::COORD;
use super::records::{RECORDS, Records};
use super::{Change, Description, PAGE, Retained, Scan, Storage};
use crate::commit::Commit;

/// A larger commit would hold up the other connections of its thread.
const SHORT_COMMIT_ITEMS: usize = 256;
const SHORT_COMMIT_BYTES: usize = 1 << 20;
const VERSIONS_PER_STEP: usize = 1024;
const COLLECTION_STEPS_MAX: usize = 256;
/// How far a client may put timestamps ahead of the clock's nanoseconds. No store begins above this
/// number, whatever its clock says, and none counts as fast as the bound rises.
const TIMESTAMP_LEAD_MAX: u64 = 1 << 62;
/// Timestamps end at 2^63. A client cannot use them up, even while the clock is wrong.
const ADVANCED_TIMESTAMP_MAX: u64 = 7 << 60;

pub(crate) struct LocalStorage(pub(super) Arc<Store>);

pub(super) struct Store {
    pub(super) mvcc: Arc<Mvcc>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) description: Description,
    pub(super) write_options: WriteOptions,
    /// Names of statistics, and the values at which mvcc refuses writes.
    pub(super) version_limits: [(&'static str, usize); 2],
    pub(super) has_snapshots: bool,
    pub(super) records: Records,
    pub(super) health: Health,
}

impl Store {
    /// Translates the error of an engine, and notes it for the health.
    pub(super) fn report<T>(&self, result: Result<T, Error>) -> Result<T> {
        result.map_err(|error| self.status(&error))
    }

    #[cold]
    fn status(&self, error: &Error) -> Status {
        let reason = match error.kind() {
            ErrorKind::Conflict => Reason::Conflict,
            ErrorKind::Busy => Reason::Busy,
            ErrorKind::InvalidArgument => reason_of_invalid(error),
            ErrorKind::Unsupported => Reason::Unsupported,
            _ => Reason::Storage,
        };
        self.health.note(error);
        reason.status(error.to_string())
    }

    pub(super) async fn begin(&self, options: BeginOptions) -> Result<MvccTransaction> {
        self.mvcc.begin_with(options).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Reason::TooOld.status(error.to_string()),
            _ => self.status(&error),
        })
    }

    pub(super) fn is_crowded(&self) -> bool {
        let stats = self.mvcc.stats();
        self.version_limits
            .iter()
            .any(|&(name, limit)| stats.get(name) > Some(limit as u64 / 4 * 3))
    }

    async fn read(
        &self,
        source: &dyn KvRead,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let mut value = None;
        let mut copy = |entry: Entry<'_>| value = Some(Bytes::copy_from_slice(entry.value));
        self.report(source.get_with(keyspace, key, &ReadOptions::default(), &mut copy).await)?;
        Ok(value)
    }

    async fn read_at(
        &self,
        at: Sequence,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let view = self.begin(BeginOptions::default().read_only().timestamp(at)).await?;
        self.read(&view, keyspace, key).await
    }
}

#[async_trait]
impl Storage for LocalStorage {
    fn description(&self) -> &Description {
        &self.0.description
    }

    fn stats(&self) -> Stats {
        self.0.mvcc.stats()
    }

    fn problem(&self) -> Option<String> {
        self.0.health.problem()
    }

    async fn review_health(&self) {
        self.0.health.review().await;
    }

    async fn last_timestamp(&self) -> Result<Sequence> {
        self.0.report(self.0.mvcc.last_timestamp_for_double().await)
    }

    async fn advance_to(&self, timestamp: Sequence) -> Result<()> {
        let now_ns = self.0.clock.now().0.saturating_mul(1_000_000);
        if timestamp.0 > now_ns.saturating_add(TIMESTAMP_LEAD_MAX).min(ADVANCED_TIMESTAMP_MAX) {
            return Err(Reason::Invalid.status("after_timestamp is far ahead of the node's clock"));
        }
        self.0.report(self.0.mvcc.advance_to(timestamp).await)
    }

    async fn retain(&self) -> Result<Retained> {
        // An idle store must not retain a timestamp again that was too old before. So a commit that
        // writes nothing takes the next one. It also works on a full device.
        let mut step = self.0.begin(BeginOptions::default()).await?;
        self.0.report(step.add_write_conflict(COORD, &KeyRange::ALL))?;
        self.0.report(step.commit_with(self.0.write_options).await)?;
        let history = self.0.report(self.0.mvcc.keep_history().await)?;
        Ok(Retained { from: history.timestamp(), _guard: Box::new(history) })
    }

    fn is_crowded(&self) -> bool {
        self.0.is_crowded()
    }

    async fn collect(&self) {
        for _ in 0..COLLECTION_STEPS_MAX {
            if !matches!(self.0.report(self.0.mvcc.collect(VERSIONS_PER_STEP).await), Ok(1..)) {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    async fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        at: Option<Sequence>,
    ) -> Result<Option<Bytes>> {
        match at {
            None => self.0.read(&*self.0.mvcc, keyspace, key).await,
            // The box keeps the future of a plain read small.
            Some(at) => Box::pin(self.0.read_at(at, keyspace, key)).await,
        }
    }

    async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)> {
        let Scan { keyspace, ref range, direction, wanted, at } = *scan;
        let view = self.0.begin(BeginOptions::default().read_only().timestamp(at)).await?;
        let Some(ordered) = view.as_ordered() else {
            let message = format!("the engine {} has no ranges", self.0.description.engine);
            return Err(Reason::Unsupported.status(message));
        };
        let (mut entries, options) = (Vec::new(), ReadOptions::default());
        if range.is_empty() {
            return Ok((entries, None));
        }
        let limits = ScanLimits {
            entries: wanted.entries.min(PAGE.entries),
            bytes: wanted.bytes.min(PAGE.bytes),
        };
        let mut visit = |key: &[u8], entry: Entry<'_>| entries.push(copy(key, entry));
        let scanned =
            ordered.scan_with(keyspace, range, direction, limits, &options, &mut visit).await;
        Ok((entries, self.0.report(scanned)?.rest))
    }

    async fn watch(&self, keyspace: KeyspaceId, key: &[u8]) -> Result<(Option<Bytes>, Change)> {
        let view = self.0.begin(BeginOptions::default().name("watch")).await?;
        let value = self.0.read(&view, keyspace, key).await?;
        let (change, store) = (view.watch(keyspace, key), Arc::clone(&self.0));
        Ok((value, Box::pin(async move { store.report(change.await) })))
    }

    async fn dump(&self) -> Result<BoxStream<'static, Result<BackupResponse>>> {
        super::dump::begin(Arc::clone(&self.0)).await
    }

    async fn set(&self, keyspace: KeyspaceId, key: &[u8], value: &[u8]) -> Result<()> {
        let written = self.0.mvcc.put(keyspace, key, value, None, &self.0.write_options).await;
        self.0.report(written.map(drop))
    }

    async fn clear(&self, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
        self.0.report(self.0.mvcc.delete(keyspace, key, &self.0.write_options).await.map(drop))
    }

    async fn clear_range(&self, keyspace: KeyspaceId, range: Range) -> Result<()> {
        let mut busy = None;
        if let Some(bulk) = self.0.mvcc.as_bulk().filter(|_| !range.is_empty()) {
            let range = KeyRange::from(&range);
            match bulk.delete_range(keyspace, &range, &self.0.write_options).await {
                // Retained versions keep an engine from applying its range deletes.
                Err(error) if error.kind() == ErrorKind::Busy => busy = Some(error),
                written => return self.0.report(written.map(drop)),
            }
        }
        let (operation, Range { begin: key, end }) = (Operation::ClearRange.into(), range);
        let writes = vec![v1::Write { operation, key, end, ..Default::default() }];
        let request = CommitRequest { writes, ..Default::default() };
        let commit = Commit::check(keyspace, request, &self.0.description.limits)?;
        self.apply(commit).await.map(drop).map_err(|status| match busy {
            // A range that is too large for a transaction has to wait for the engine.
            Some(busy) if status.code() == Code::InvalidArgument => self.0.status(&busy),
            _ => status,
        })
    }

    async fn apply(&self, commit: Commit) -> Result<Option<Sequence>> {
        let bytes = commit.bytes.saturating_add(commit.rewrites().saturating_mul(VALUE_BYTES_MAX));
        let is_short = commit.items <= SHORT_COMMIT_ITEMS && bytes <= SHORT_COMMIT_BYTES;
        if is_short && !commit.clears_ranges() {
            return self.0.apply(&commit).await;
        }
        let store = Arc::clone(&self.0);
        let applied = tokio::task::spawn_blocking(move || block_on(store.apply(&commit))).await;
        applied.map_err(|error| Status::unavailable(error.to_string()))?
    }

    async fn outcome(&self, id: TransactionId) -> Result<Option<Bytes>> {
        self.0.read(&*self.0.mvcc, RECORDS, &id.0).await
    }

    fn first_unforgotten(&self, time: UnixMillis) -> UnixMillis {
        self.0.records.first_unforgotten(time)
    }

    async fn forget_ids(&self, before: UnixMillis) -> Result<()> {
        self.0.report(self.0.records.forget(before).await)
    }

    async fn close(&self) -> Result<(), Error> {
        self.0.mvcc.close().await
    }
}

pub(super) fn copy(key: &[u8], entry: Entry<'_>) -> KeyValue {
    KeyValue { key: Bytes::copy_from_slice(key), value: Bytes::copy_from_slice(entry.value) }
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::SimMachine;
    use futures_util::FutureExt;

    use super::*;
    use crate::Config;

    #[test]
    fn a_short_request_that_may_rewrite_megabytes_waits_for_a_thread() {
        let config = Config { engine: "memory:".into(), ..Config::default() };
        let storage = LocalStorage::open(&SimMachine::new(1).threaded_host(), &config).unwrap();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.max_blocking_threads(1).build().unwrap().block_on(async {
            // Long commits queue behind this task.
            let (_release, released) = tokio::sync::oneshot::channel::<()>();
            tokio::task::spawn_blocking(|| released.blocking_recv());
            for (operation, keys, is_short) in [
                (Operation::Add, 100, true),
                (Operation::Append, 10, true),
                (Operation::Append, 11, false),
                (Operation::ByteMin, 11, false),
                (Operation::ByteMax, 11, false),
                (Operation::CompareAndClear, 11, false),
            ] {
                let write = v1::Write { operation: operation.into(), ..Default::default() };
                let writes =
                    (0..keys).map(|key| v1::Write { key: vec![key].into(), ..write.clone() });
                let request = CommitRequest { writes: writes.collect(), ..Default::default() };
                let commit = Commit::check(KeyspaceId(0), request, &storage.description().limits);
                let applied = storage.apply(commit.unwrap()).now_or_never().transpose().unwrap();
                assert_eq!(applied.is_some(), is_short, "{keys} of {operation:?}");
            }
        });
    }
}
