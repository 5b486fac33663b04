//! [`Coordinator`]: hands out read timestamps, and applies each commit at most once.

mod retention;
mod window;

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{Clock, Sequence, UnixMillis, Versionstamp};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::Reason;
use tokio::sync::Notify;
use tonic::{Result, async_trait};

use self::retention::Retention;
use self::window::Window;
use crate::commit::Commit;
use crate::lock;
use crate::storage::{ID_RETENTION_MS, Storage};

#[async_trait]
pub(crate) trait Coordinator: Send + Sync {
    /// A timestamp that includes every acknowledged write.
    async fn read_timestamp(&self) -> Result<Sequence>;

    /// Refuses a read timestamp that is too old. It then stays refused.
    fn check_age(&self, timestamp: Sequence) -> Result<()>;

    /// The time for new transaction ids. It is the clock's, unless that was set back to a time whose
    /// ids are refused.
    fn id_time(&self) -> UnixMillis;

    /// Returns the versionstamp, which is empty without writes. The future must run to its end.
    async fn commit(&self, commit: Commit) -> Result<Bytes>;

    /// Lets old timestamps expire. It is called several times a second.
    async fn maintain(&self);

    /// Removes the records of old ids when that is due. One task calls it, about once a second.
    async fn forget_ids(&self);
}

/// The coordinator of a single storage.
pub(crate) struct LocalCoordinator {
    storage: Arc<dyn Storage>,
    clock: Arc<dyn Clock>,
    window: Window,
    retention: Mutex<Retention>,
    committing: Mutex<HashSet<TransactionId>>,
    released: Notify,
}

/// Makes other commits with the same id wait.
struct Claim<'a> {
    coordinator: &'a LocalCoordinator,
    id: TransactionId,
    is_decided: bool,
}

impl LocalCoordinator {
    pub(crate) fn new(storage: Arc<dyn Storage>, clock: Arc<dyn Clock>, age: Duration) -> Self {
        let window = Window::new(Arc::clone(&storage), Arc::clone(&clock), age);
        let retention = Mutex::new(Retention::new(&*clock));
        Self {
            storage,
            clock,
            window,
            retention,
            committing: Mutex::default(),
            released: Notify::new(),
        }
    }

    async fn claim(&self, id: TransactionId) -> Claim<'_> {
        loop {
            let released = self.released.notified();
            if lock(&self.committing).insert(id) {
                return Claim { coordinator: self, id, is_decided: false };
            }
            released.await;
        }
    }

    /// The caller has claimed the id.
    async fn apply_once(&self, id: TransactionId, commit: Commit) -> Result<Bytes> {
        if let Some(versionstamp) = self.storage.outcome(id).await? {
            return Ok(versionstamp);
        }
        // An id is noted as forgotten before its record is removed. So the check follows the lookup.
        self.check_id(id)?;
        self.apply(commit).await
    }

    fn check_id(&self, id: TransactionId) -> Result<()> {
        let distance_ms = self.clock.now().0.abs_diff(id.time().0);
        if distance_ms > ID_RETENTION_MS && self.id_time().0.abs_diff(id.time().0) > ID_RETENTION_MS
        {
            return Err(Reason::IdExpired.status(format!(
                "the id's time is {distance_ms} ms from the node's, more than {ID_RETENTION_MS}"
            )));
        }
        if self.storage.first_unforgotten(id.time()) != id.time() {
            return Err(Reason::IdExpired.status(
                "the node's clock was set back, and the ids of this time are used up: ask Begin for one",
            ));
        }
        Ok(())
    }

    async fn apply(&self, commit: Commit) -> Result<Bytes> {
        commit.read_timestamp.map_or(Ok(()), |timestamp| self.check_age(timestamp))?;
        let stamp = self.storage.apply(commit).await?.map(Versionstamp::of);
        Ok(stamp.map_or_else(Bytes::new, |stamp| Bytes::copy_from_slice(&stamp.0)))
    }
}

#[async_trait]
impl Coordinator for LocalCoordinator {
    async fn read_timestamp(&self) -> Result<Sequence> {
        self.window.read_timestamp().await
    }

    fn check_age(&self, timestamp: Sequence) -> Result<()> {
        self.window.check(timestamp)
    }

    fn id_time(&self) -> UnixMillis {
        self.storage.first_unforgotten(self.clock.now())
    }

    async fn commit(&self, commit: Commit) -> Result<Bytes> {
        if let Some(timestamp) = commit.after_timestamp {
            self.storage.advance_to(timestamp).await?;
        }
        if commit.writes.is_empty() && commit.write_conflicts.is_empty() {
            return Ok(Bytes::new());
        }
        let Some(id) = commit.id else { return self.apply(commit).await };
        let mut claim = self.claim(id).await;
        let outcome = self.apply_once(id, commit).await;
        claim.is_decided = true;
        drop(claim);
        outcome
    }

    async fn maintain(&self) {
        self.window.slide();
        self.storage.collect().await;
    }

    async fn forget_ids(&self) {
        let Some(before) = lock(&self.retention).due(&*self.clock) else { return };
        if let Err(status) = self.storage.forget_ids(before).await {
            tracing::warn!(
                error = status.message(),
                "old transaction ids stay until the next round"
            );
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        // A worker that stops drops its calls, but a long commit goes on beside it. The id then
        // stays claimed, because a copy on another worker would find no record yet.
        if self.is_decided || std::thread::panicking() {
            lock(&self.coordinator.committing).remove(&self.id);
            self.coordinator.released.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::KeyspaceId;
    use ferrokit_proto::v1::{CommitRequest, Operation, Write};
    use ferrokit_storage::sim::SimMachine;
    use futures_util::FutureExt;

    use super::*;
    use crate::Config;
    use crate::storage::LocalStorage;

    #[test]
    fn a_copy_does_not_overtake_a_long_commit_whose_worker_has_stopped() {
        let host = SimMachine::new(1).threaded_host();
        let config = Config { engine: "memory:".into(), ..Config::default() };
        let storage: Arc<dyn Storage> = Arc::new(LocalStorage::open(&host, &config).unwrap());
        let clock = Arc::clone(&host.env.clock);
        let transaction_id = TransactionId::new(clock.now(), &*host.env.random).into();
        let coordinator =
            LocalCoordinator::new(Arc::clone(&storage), clock, config.transaction_age);
        let operation = Operation::Append.into();
        let writes = vec![Write { operation, value: "x".into(), ..Default::default() }; 300];
        let request = CommitRequest { transaction_id, writes, ..Default::default() };

        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.max_blocking_threads(1).build().unwrap().block_on(async {
            // Long commits queue behind this task.
            let (release, released) = tokio::sync::oneshot::channel::<()>();
            tokio::task::spawn_blocking(|| released.blocking_recv());
            for _ in 0..2 {
                let limits = &storage.description().limits;
                let commit = Commit::check(KeyspaceId(0), request.clone(), limits).unwrap();
                assert!(coordinator.commit(commit).now_or_never().is_none());
            }
            drop(release);
            tokio::task::spawn_blocking(|| ()).await.unwrap();
            assert_eq!(storage.get(KeyspaceId(0), b"", None).await.unwrap().unwrap().len(), 300);
        });
    }
}
