//! [`Standalone`]: the backend of one machine. Its commits run side by side on all cores, and need
//! no log but the engine's.

mod apply;
mod dump;
mod journal;
mod trim;
mod versioned;
mod window;

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{KeyRange, KeyspaceId, KvEngine, Sequence, Stats};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{BackupResponse, KeyValue, Range};
use ferrokit_storage::Host;
use futures_util::stream::try_unfold;
use tokio::sync::Notify;
use tonic::{Result, async_trait};

use self::journal::Journal;
use self::versioned::{Change, Versioned};
use self::window::Window;
use crate::backend::{Backend, Pages, Scan};
use crate::commit::{Commit, Write};
use crate::config::Config;
use crate::journal::{Batch, Excerpt, no_journal};
use crate::lock;
use crate::store::{Store, repeat};

const MAINTENANCE_PERIOD: Duration = Duration::from_millis(100);

pub(crate) struct Standalone {
    data: Arc<Versioned>,
    window: Window,
    committing: Mutex<HashSet<TransactionId>>,
    released: Notify,
}

/// Makes other commits with the same id wait.
struct IdLock<'a> {
    node: &'a Standalone,
    id: TransactionId,
    is_decided: bool,
}

impl Standalone {
    /// It blocks while the engine recovers.
    pub(crate) fn open(host: &Host, config: &Config) -> ferrokit_engine::Result<Self> {
        let data = Versioned::open(host, config)?;
        let window = Window::new(Arc::clone(&data), config.transaction_age);
        Ok(Self { data, window, committing: Mutex::default(), released: Notify::new() })
    }

    /// A timestamp after all that the store has handed out.
    pub(crate) async fn next_timestamp(&self) -> Result<Sequence> {
        Ok(self.data.retain().await?.from)
    }

    fn journal(&self) -> Result<&Journal> {
        self.data.journal.as_ref().ok_or_else(no_journal)
    }

    async fn lock_id(&self, id: TransactionId) -> IdLock<'_> {
        loop {
            let released = self.released.notified();
            if lock(&self.committing).insert(id) {
                return IdLock { node: self, id, is_decided: false };
            }
            released.await;
        }
    }

    /// The caller has claimed the id.
    async fn apply_once(&self, id: TransactionId, commit: Commit) -> Result<Option<Sequence>> {
        match self.store().outcome(id, commit.digest).await? {
            None => self.apply(commit).await,
            earlier => Ok(earlier),
        }
    }

    async fn apply(&self, commit: Commit) -> Result<Option<Sequence>> {
        commit.read_timestamp.map_or(Ok(()), |timestamp| self.window.check(timestamp))?;
        self.data.apply(commit).await
    }
}

#[async_trait]
impl Backend for Standalone {
    fn store(&self) -> &Store {
        &self.data.store
    }

    fn store_id(&self) -> Bytes {
        self.store().id.clone()
    }

    fn stats(&self) -> Stats {
        let mut stats = self.data.mvcc.stats();
        if let Some(journal) = &self.data.journal {
            stats.push("journal_bytes", journal.bytes.load(Ordering::Relaxed));
        }
        stats
    }

    fn problem(&self) -> Option<String> {
        self.store().health.problem()
    }

    async fn read_timestamp(&self) -> Result<Sequence> {
        let _between_clears = match &self.data.journal {
            Some(journal) => Some(journal.between_clears().await),
            None => None,
        };
        self.window.read_timestamp().await
    }

    async fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        at: Option<Sequence>,
    ) -> Result<Option<Bytes>> {
        let Some(at) = at else { return self.store().read(&*self.data.mvcc, keyspace, key).await };
        self.window.check(at)?;
        // The box keeps the future of a plain read small.
        Box::pin(self.data.read_at(at, keyspace, key)).await
    }

    async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)> {
        self.window.check(scan.at)?;
        self.data.scan(scan).await
    }

    fn watch(&self, keyspace: KeyspaceId, key: Bytes) -> Pages<Option<Bytes>> {
        let at_once: Change = Box::pin(async { Ok(()) });
        let start = (Arc::clone(&self.data), key, at_once);
        Box::pin(try_unfold(start, move |(data, key, change)| async move {
            change.await?;
            let (value, change) = data.watch(keyspace, &key).await?;
            Ok(Some((value, (data, key, change))))
        }))
    }

    async fn journal_timestamp(&self) -> Result<Sequence> {
        self.store().report(self.journal()?.timestamp().await)
    }

    async fn commits(&self, excerpt: &Excerpt) -> Result<Batch> {
        self.journal()?.read(excerpt).await
    }

    async fn await_commit(&self, _: KeyspaceId, _: &Range, after: u64, _: u32) {
        if let Some(journal) = &self.data.journal {
            journal.await_commit(after).await;
        }
    }

    async fn dump(&self) -> Result<Pages<BackupResponse>> {
        dump::begin(Arc::clone(&self.data)).await
    }

    async fn write(&self, keyspace: KeyspaceId, key: &[u8], value: Option<Bytes>) -> Result<()> {
        if self.data.journal.is_some() {
            let write = Write::of_key(key, value);
            return Box::pin(self.data.apply(Commit::single(keyspace, write))).await.map(drop);
        }
        let options = &self.store().write_options;
        let written = match &value {
            Some(value) => self.data.mvcc.put(keyspace, key, value, None, options),
            None => self.data.mvcc.delete(keyspace, key, options),
        };
        self.store().report(written.await.map(drop))
    }

    async fn clear_range(&self, keyspace: KeyspaceId, range: Range) -> Result<()> {
        self.data.clear_range(keyspace, range).await
    }

    async fn commit(&self, commit: Commit) -> Result<Option<Sequence>> {
        if let Some(timestamp) = commit.after_timestamp {
            self.store().check_advance(timestamp)?;
            self.store().report(self.data.mvcc.advance_to(timestamp).await)?;
        }
        if commit.is_read_only() {
            return Ok(None);
        }
        let Some(id) = commit.id else { return self.apply(commit).await };
        let mut id_lock = self.lock_id(id).await;
        let outcome = self.apply_once(id, commit).await;
        id_lock.is_decided = true;
        drop(id_lock);
        outcome
    }

    async fn maintain(&self) {
        let expire_versions = || async {
            self.window.slide();
            self.data.collect().await;
        };
        let trim_journal = async {
            if let Some(journal) = &self.data.journal {
                journal.keep_trimmed().await;
            }
        };
        let versions = repeat(MAINTENANCE_PERIOD, expire_versions);
        tokio::join!(versions, trim_journal, self.store().maintain());
    }

    async fn close(&self) -> ferrokit_engine::Result<()> {
        self.data.mvcc.close().await
    }
}

impl Drop for IdLock<'_> {
    fn drop(&mut self) {
        // A worker that stops drops its calls, but a long commit goes on beside it. The id then
        // stays claimed, because a copy on another worker would find no record yet.
        if self.is_decided || std::thread::panicking() {
            lock(&self.node.committing).remove(&self.id);
            self.node.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_proto::v1::{CommitRequest, Operation, Write};
    use ferrokit_storage::sim::SimMachine;
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_copy_does_not_overtake_a_long_commit_whose_worker_has_stopped() {
        let host = SimMachine::new(1).threaded_host();
        let config = Config { engine: "memory:".into(), ..Config::default() };
        let node = Standalone::open(&host, &config).unwrap();
        let transaction_id = TransactionId::new(host.env.clock.now(), &*host.env.random).into();
        let operation = Operation::Append.into();
        let writes = vec![Write { operation, value: "x".into(), ..Default::default() }; 300];
        let request = CommitRequest { transaction_id, writes, ..Default::default() };

        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.max_blocking_threads(1).build().unwrap().block_on(async {
            // Long commits queue behind this task.
            let (release, released) = tokio::sync::oneshot::channel::<()>();
            tokio::task::spawn_blocking(|| released.blocking_recv());
            for _ in 0..2 {
                let limits = &node.store().limits;
                let commit = Commit::check(KeyspaceId(0), request.clone(), limits).unwrap();
                assert!(node.commit(commit).now_or_never().is_none());
            }
            drop(release);
            tokio::task::spawn_blocking(|| ()).await.unwrap();
            assert_eq!(node.get(KeyspaceId(0), b"", None).await.unwrap().unwrap().len(), 300);
        });
    }
}
