//! [`Client`]: single operations, and the beginning of transactions.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::Env;
use ferrokit_proto::v1::{self, Namespace, Range};
use ferrokit_transact::{Entries, KeyRange, RangeOptions, RetryPolicy, Transact};

use crate::error::{Error, Result};
use crate::options::Options;
use crate::pool::{Effect, Pool};
use crate::streams::{self, Backup, Watch};
use crate::task::Task;
use crate::transaction::Transaction;
use crate::{Status, copy};

/// Connects to the first address of `cluster://host:port,host:port` that answers. If that fails
/// later, the client turns to another address of the same store, or another node of its cluster.
///
/// # Errors
/// `InvalidArgument` for a malformed URL; `Unavailable` after one attempt at each address; `Denied`.
pub async fn connect(url: &str) -> Result<Client> {
    connect_with(url, Options::default()).await
}

/// Like [`connect`], with options.
///
/// # Errors
/// As [`connect`].
pub async fn connect_with(url: &str, options: Options) -> Result<Client> {
    let pool = Pool::connect(url, options).await?;
    Ok(Client { pool, namespace: Namespace::User.into() })
}

/// A handle of one namespace. Clones share their connections.
///
/// Reads and commits are sent again after a failure of the network. The single writes `set`,
/// `clear` and `clear_range` have no id, so they fail with
/// [`OutcomeUnknown`](crate::ErrorKind::OutcomeUnknown) if their answer is lost.
#[derive(Clone)]
pub struct Client {
    pub(crate) pool: Arc<Pool>,
    pub(crate) namespace: i32,
}

impl Client {
    /// A handle of another namespace. The first is that of `/user`.
    #[must_use]
    pub fn namespace(&self, namespace: Namespace) -> Self {
        Self { pool: Arc::clone(&self.pool), namespace: namespace.into() }
    }

    /// Runs `body` in a transaction and commits it, as [`Transact::transact`] does. It runs `body`
    /// again only if the earlier run has not committed and never will. A commit by `body` itself gets
    /// `InvalidArgument`. Use [`begin`](Transact::begin) to learn the versionstamp.
    pub async fn run_transaction<T: Send, F>(
        &self,
        body: impl FnMut(Transaction) -> F + Send,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send,
    {
        self.transact(body).await
    }

    /// The newest value of a key.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.read(copy(key), None).await?.value)
    }

    /// Stores a value.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.write(copy(key), Some(copy(value))).await
    }

    /// Removes a key.
    pub async fn clear(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.write(copy(key), None).await
    }

    /// Removes the keys of a range atomically. On lsm their number has no limit.
    pub async fn clear_range(&self, range: KeyRange) -> Result<()> {
        let range = Some(self.check_range(&range)?);
        let request = v1::ClearRangeRequest { shard_epoch: 0, namespace: self.namespace, range };
        let answer = self
            .pool
            .call(Effect::EachTime, &|link| {
                let mut request = link.request(request.clone());
                request.get_mut().shard_epoch = link.epoch;
                Box::pin(async move { link.stub().clear_range(request).await })
            })
            .await;
        answer.map(drop)
    }

    /// Streams one state of a range. It fails with [`TooOld`](crate::ErrorKind::TooOld) if reading
    /// takes longer than a transaction may, or if a leader of a cluster changes after the first entries.
    pub fn range(&self, range: KeyRange, options: RangeOptions) -> Entries<Error> {
        let opening = streams::range(self.clone(), range, options);
        Entries::new(async { Task::spawn(opening).await })
    }

    /// Follows the value of a key.
    pub async fn watch(&self, key: impl AsRef<[u8]>) -> Result<Watch> {
        Watch::begin(self.clone(), copy(key)).await
    }

    /// Streams one state of `/user` and `/system`, however long that takes.
    pub async fn backup(&self) -> Result<Backup> {
        Backup::begin(self).await
    }

    /// Makes later versionstamps greater than those that another store had given out at its
    /// [read timestamp](Transaction::read_timestamp). Call it before copying that store's data.
    pub async fn advance_timestamps(&self, after_timestamp: u64) -> Result<()> {
        let request = v1::CommitRequest { after_timestamp, ..Default::default() };
        self.pool.send(Effect::None, &request).await.map(drop)
    }

    /// The node's engine, limits and figures.
    pub async fn status(&self) -> Result<Status> {
        self.pool.call(Effect::None, &|link| Box::pin(async move { link.status().await })).await
    }

    /// The addresses that the client has learned from its cluster, in order. It makes no call.
    pub fn members(&self) -> Vec<String> {
        self.pool.members()
    }

    /// Reads at a timestamp, at a new one for 0, or without one.
    pub(crate) async fn read(&self, key: Bytes, at: Option<u64>) -> Result<v1::GetResponse> {
        self.pool.limits().check_key(&key)?;
        let namespace = self.namespace;
        let read_timestamp = at.unwrap_or(0);
        let begin = at == Some(0);
        let request = v1::GetRequest { shard_epoch: 0, namespace, key, read_timestamp, begin };
        self.pool.send(Effect::None, &request).await
    }

    pub(crate) fn check_range(&self, range: &KeyRange) -> Result<Range> {
        let range = range.into();
        self.pool.limits().check_range(&range)?;
        Ok(range)
    }

    async fn write(&self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        let limits = self.pool.limits();
        let namespace = self.namespace;
        limits.check_key(&key)?;
        let Some(value) = value else {
            let request = v1::ClearRequest { shard_epoch: 0, namespace, key };
            return self.pool.send(Effect::EachTime, &request).await.map(drop);
        };
        limits.check_value(&value)?;
        let request = v1::SetRequest { shard_epoch: 0, namespace, key, value };
        self.pool.send(Effect::EachTime, &request).await.map(drop)
    }
}

impl Transact for Client {
    type Error = Error;
    type Txn = Transaction;

    async fn begin(&self) -> Result<Transaction> {
        Ok(Transaction::new(self.clone()))
    }

    fn retry_policy(&self) -> (RetryPolicy, &Env) {
        (self.pool.options.retry, &self.pool.env)
    }

    async fn try_transact<T: Send, E: Send, F>(
        &self,
        mut body: impl FnMut(Transaction) -> F + Send,
    ) -> Result<Result<T, E>>
    where
        F: Future<Output = Result<Result<T, E>>> + Send,
    {
        RetryLoop(self.clone()).try_transact(|txn| body(txn.without_commit())).await
    }
}

/// Gives access to the provided `try_transact`, which [`Client`] overrides.
#[derive(Clone)]
struct RetryLoop(Client);

impl Transact for RetryLoop {
    type Error = Error;
    type Txn = Transaction;

    async fn begin(&self) -> Result<Transaction> {
        self.0.begin().await
    }

    fn retry_policy(&self) -> (RetryPolicy, &Env) {
        self.0.retry_policy()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("options", &self.pool.options).finish_non_exhaustive()
    }
}
