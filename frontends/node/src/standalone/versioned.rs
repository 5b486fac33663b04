//! [`Versioned`]: the engine of one machine, wrapped in mvcc.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{
    Entry, Error, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvRead, ReadOptions, Sequence,
    Transaction, block_on,
};
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions, MvccTransaction, ViewOptions};
use ferrokit_proto::v1::{self, CommitRequest, KeyValue, Operation, Range, Reason};
use ferrokit_proto::{TRANSACTION_ITEMS_MAX, VALUE_BYTES_MAX};
use ferrokit_storage::Host;
use futures_util::future::BoxFuture;
use tonic::{Code, Result, Status};

use super::journal::Journal;
use crate::backend::Scan;
use crate::commit::Commit;
use crate::config::Config;
use crate::journal::Retention;
use crate::store::{COORD, Format, Store, parse_url};

const TIMESTAMPS_KEY: &[u8] = b"ferrokit-node/timestamps";
/// A view lasts for one call, so this bounds the calls that wait for the engine.
const VIEWS_MAX: usize = 8192;
/// A larger commit would hold up the other connections of its thread.
const SHORT_COMMIT_ITEMS: usize = 256;
const SHORT_COMMIT_BYTES: usize = 1 << 20;
const VERSIONS_PER_STEP: usize = 1024;
const COLLECTION_STEPS_MAX: usize = 256;

pub(super) struct Versioned {
    pub(super) store: Arc<Store>,
    pub(super) mvcc: Arc<Mvcc>,
    /// With a journal, every write is a transaction.
    pub(super) journal: Option<Journal>,
    /// Names of statistics, and the values at which mvcc refuses writes.
    version_limits: [(&'static str, usize); 2],
}

/// Keeps versions until it is dropped.
pub(super) struct Retained {
    pub(super) from: Sequence,
    _guard: Box<dyn Send>,
}

/// Completes after the next write of a key. It holds no lock until it is first polled.
pub(super) type Change = BoxFuture<'static, Result<()>>;

impl Versioned {
    pub(super) fn open(host: &Host, config: &Config) -> Result<Arc<Self>, Error> {
        let url = parse_url(&config.engine)?;
        let size = |number| usize::try_from(number).unwrap_or(usize::MAX);
        let mut options = MvccOptions {
            clock: Arc::clone(&host.env.clock),
            max_views: VIEWS_MAX,
            max_reads: TRANSACTION_ITEMS_MAX,
            ..MvccOptions::default()
        };
        options.max_versions = url.take_number("mvcc_versions")?.map_or(options.max_versions, size);
        options.check()?;
        let mut views = ViewOptions::default();
        views.version_bytes =
            url.take_bytes("mvcc_version_memory")?.map_or(config.version_bytes, size);
        // The proxy limits them.
        views.max_watches = usize::MAX;
        views.has_short_timestamps = true;
        let version_limits = [
            ("mvcc_versions_kept", options.max_versions),
            ("mvcc_version_bytes", views.version_bytes),
        ];

        let store = Store::open(host, &url, config)?;
        let counter = Some((COORD, TIMESTAMPS_KEY));
        let mvcc = match store.format {
            Format::Standalone => {
                Mvcc::transparent(Arc::clone(&store.engine), options, views, counter)
            }
            Format::Clustered => Err(Error::invalid(
                "node",
                "the store is a node of a cluster already: start it with peer-listen, and without a bootstrap",
            )),
        };
        let mvcc = mvcc.inspect_err(|_| store.close_refused(host))?;
        let journal = host.wait(Journal::open(&store, &mvcc, Retention::of(config)));
        let journal = journal.inspect_err(|_| store.close_refused(host))?;
        Ok(Arc::new(Self { store, mvcc, journal, version_limits }))
    }

    pub(super) async fn begin(&self, options: BeginOptions) -> Result<MvccTransaction> {
        self.mvcc.begin_with(options).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Reason::TooOld.status(error.to_string()),
            _ => self.store.status(&error),
        })
    }

    pub(super) fn is_crowded(&self) -> bool {
        let stats = self.mvcc.stats();
        self.version_limits
            .iter()
            .any(|&(name, limit)| stats.get(name) > Some(limit as u64 / 4 * 3))
    }

    pub(super) async fn read_at(
        &self,
        at: Sequence,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let view = self.begin(BeginOptions::default().read_only().timestamp(at)).await?;
        self.store.read(&view, keyspace, key).await
    }

    /// Returns the newest value, and a future for the next write.
    pub(super) async fn watch(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<(Option<Bytes>, Change)> {
        let view = self.begin(BeginOptions::default().name("watch")).await?;
        let value = self.store.read(&view, keyspace, key).await?;
        let change = view.watch(keyspace, key);
        let store = Arc::clone(&self.store);
        Ok((value, Box::pin(async move { store.report(change.await) })))
    }

    /// A timestamp at or after the last commit. A double holds it exactly.
    pub(super) async fn last_timestamp(&self) -> Result<Sequence> {
        self.store.report(self.mvcc.last_timestamp_for_double().await)
    }

    /// Keeps all versions from a new timestamp on, which is above every earlier one.
    pub(super) async fn retain(&self) -> Result<Retained> {
        // An idle store must not retain a timestamp again that was too old before. So a commit that
        // writes nothing takes the next one. It also works on a full device.
        let mut step = self.begin(BeginOptions::default()).await?;
        self.store.report(step.add_write_conflict(COORD, &KeyRange::ALL))?;
        self.store.report(step.commit_with(self.store.write_options).await)?;
        let history = self.store.report(self.mvcc.keep_history().await)?;
        Ok(Retained { from: history.timestamp(), _guard: Box::new(history) })
    }

    /// Frees the versions that are no longer retained.
    pub(super) async fn collect(&self) {
        for _ in 0..COLLECTION_STEPS_MAX {
            if !matches!(self.store.report(self.mvcc.collect(VERSIONS_PER_STEP).await), Ok(1..)) {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    pub(super) async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)> {
        let Scan { keyspace, ref range, direction, at, .. } = *scan;
        let view = self.begin(BeginOptions::default().read_only().timestamp(at)).await?;
        let Some(ordered) = view.as_ordered() else {
            let message =
                format!("the engine {} has no ranges", self.store.engine.capabilities().engine);
            return Err(Reason::Unsupported.status(message));
        };
        let mut entries = Vec::new();
        let options = ReadOptions::default();
        if range.is_empty() {
            return Ok((entries, None));
        }
        let limits = scan.page();
        let mut visit = |key: &[u8], entry: Entry<'_>| entries.push(copy(key, entry));
        let scanned =
            ordered.scan_with(keyspace, range, direction, limits, &options, &mut visit).await;
        Ok((entries, self.store.report(scanned)?.rest))
    }

    pub(super) async fn clear_range(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        range: Range,
    ) -> Result<()> {
        let mut busy = None;
        if let Some(bulk) = self.mvcc.as_bulk().filter(|_| !range.is_empty()) {
            let keys = KeyRange::from(&range);
            let cleared = match &self.journal {
                Some(journal) => journal.clear_in_bulk(bulk, keyspace, &range).await,
                None => {
                    bulk.delete_range(keyspace, &keys, &self.store.write_options).await.map(drop)
                }
            };
            match cleared {
                // Retained versions keep an engine from applying its range deletes.
                Err(error) if error.kind() == ErrorKind::Busy => busy = Some(error),
                cleared => return self.store.report(cleared),
            }
        }
        let operation = Operation::ClearRange.into();
        let Range { begin: key, end } = range;
        let writes = vec![v1::Write { operation, key, end, ..Default::default() }];
        let request = CommitRequest { writes, ..Default::default() };
        let commit = Commit::check(keyspace, request, &self.store.limits)?;
        self.apply(commit).await.map(drop).map_err(|status| match busy {
            // A range that is too large for a transaction has to wait for the engine.
            Some(busy) if status.code() == Code::InvalidArgument => self.store.status(&busy),
            _ => status,
        })
    }

    /// Validates a commit, and writes it together with the record of its id.
    pub(super) async fn apply(self: &Arc<Self>, commit: Commit) -> Result<Option<Sequence>> {
        let bytes = commit.bytes.saturating_add(commit.rewrites().saturating_mul(VALUE_BYTES_MAX));
        let is_short = commit.items <= SHORT_COMMIT_ITEMS && bytes <= SHORT_COMMIT_BYTES;
        if is_short && !commit.clears_ranges() {
            return self.apply_here(&commit).await;
        }
        let data = Arc::clone(self);
        let applied = tokio::task::spawn_blocking(move || block_on(data.apply_here(&commit))).await;
        applied.map_err(|error| Status::unavailable(error.to_string()))?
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

    #[test]
    fn a_short_request_that_may_rewrite_megabytes_waits_for_a_thread() {
        let config = Config { engine: "memory:".into(), ..Config::default() };
        let storage = Versioned::open(&SimMachine::new(1).threaded_host(), &config).unwrap();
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
                let commit = Commit::check(KeyspaceId(0), request, &storage.store.limits);
                let applied = storage.apply(commit.unwrap()).now_or_never().transpose().unwrap();
                assert_eq!(applied.is_some(), is_short, "{keys} of {operation:?}");
            }
        });
    }
}
