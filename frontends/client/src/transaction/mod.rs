//! [`Transaction`]: reads at one timestamp, with the buffered writes on top.

mod buffer;
mod ranges;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use bytes::Bytes;
use ferrokit_proto::v1::GetReadVersionRequest;
use ferrokit_transact::{
    Changed, Entries, KeyRange, Mutation, RangeOptions, StampAt, Txn, TxnError, Versionstamp,
};
use tokio::sync::OnceCell;

use self::buffer::Buffer;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::pool::Effect;
use crate::{copy, lock};

/// A transaction of a [`Client`]. Its operations are those of [`Txn`].
///
/// It sees the state at its first read. Until the commit, the node keeps nothing for it.
#[derive(Clone)]
pub struct Transaction {
    shared: Arc<TransactionState>,
    adds_conflicts: bool,
    may_commit: bool,
}

/// What all handles of a transaction refer to.
struct TransactionState {
    client: Client,
    /// Concurrent reads wait for the first, which obtains it.
    read_timestamp: OnceCell<u64>,
    buffer: Mutex<Buffer>,
    /// The first retryable error of a read.
    failure: OnceLock<Error>,
}

impl Transaction {
    pub(crate) fn new(client: Client) -> Self {
        let buffer = Mutex::new(Buffer::new(client.pool.limits()));
        let shared = Arc::new(TransactionState {
            client,
            read_timestamp: OnceCell::new(),
            buffer,
            failure: OnceLock::new(),
        });
        Self { shared, adds_conflicts: true, may_commit: true }
    }

    /// The handle for a closure that may run again, and whose error must mean a rollback.
    pub(crate) fn without_commit(self) -> Self {
        Self { may_commit: false, ..self }
    }

    /// The timestamp of the reads. Before the first read, this call fixes it.
    pub async fn read_timestamp(&self) -> Result<u64> {
        let obtain = || async {
            let pool = &self.shared.client.pool;
            let request = GetReadVersionRequest::default();
            pool.send(Effect::None, &request).await.map(|it| it.read_timestamp)
        };
        self.shared.read_timestamp.get_or_try_init(obtain).await.copied()
    }

    fn buffer(&self) -> Result<MutexGuard<'_, Buffer>> {
        let buffer = Some(lock(&self.shared.buffer)).filter(|buffer| !buffer.is_finished);
        buffer.ok_or_else(|| Error::invalid("the transaction has ended"))
    }

    /// Runs `read` with the read timestamp, or with 0 to obtain it.
    async fn at_timestamp<T, F>(&self, read: impl Fn(u64) -> F) -> Result<T>
    where
        F: Future<Output = Result<(T, u64)>>,
    {
        let read = |timestamp| {
            let answer = read(timestamp);
            async { answer.await.inspect_err(|error| self.note_failure(error)) }
        };
        let mut first = None;
        let obtain = async { Ok::<_, Error>(first.insert(read(0).await?).1) };
        let timestamp = *self.shared.read_timestamp.get_or_try_init(|| obtain).await?;
        match first {
            Some((answer, _)) => Ok(answer),
            None => Ok(read(timestamp).await?.0),
        }
    }

    fn note_failure(&self, error: &Error) {
        if error.is_retryable() {
            self.shared.failure.get_or_init(|| Error::new(error.kind(), error.to_string()));
        }
    }

    async fn stored(&self, key: &Bytes) -> Result<Option<Bytes>> {
        let read = |at| async move {
            let answer = self.shared.client.read(key.clone(), Some(at)).await?;
            Ok((answer.value, answer.read_timestamp))
        };
        self.at_timestamp(read).await
    }

    async fn read(&self, key: Bytes) -> Result<Option<Bytes>> {
        // Taken first, so that the read does not see a write that was made after it began.
        let own = self.buffer()?.own(&key).clone();
        if !own.needs_stored() {
            return own.apply(None);
        }
        let stored = self.stored(&key).await?;
        let mut buffer = self.buffer()?;
        if self.adds_conflicts {
            buffer.note_key(key);
        }
        own.apply(stored)
    }

    async fn watch_key(&self, key: Bytes) -> Result<Changed<Error>> {
        drop(self.buffer()?);
        let stored = self.stored(&key).await?;
        let shared = Arc::clone(&self.shared);
        Ok(Box::pin(async move {
            // The future runs after the commit, so the transaction's later writes count as seen.
            let Ok(seen) = lock(&shared.buffer).own(&key).apply(stored) else { return Ok(()) };
            let mut watch = shared.client.watch(key).await?;
            drop(shared);
            while watch.next().await? == seen {}
            Ok(())
        }))
    }
}

impl Txn for Transaction {
    type Error = Error;

    async fn get(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        self.read(copy(key)).await
    }

    fn range_with(&self, range: KeyRange, options: RangeOptions) -> Entries<Error> {
        ranges::begin(self.clone(), &range, options)
    }

    fn without_conflicts(&self) -> Self {
        Self { adds_conflicts: false, ..self.clone() }
    }

    async fn set(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> Result<()> {
        self.buffer()?.set(copy(key), Some(copy(value)))
    }

    async fn clear(&self, key: impl AsRef<[u8]> + Send) -> Result<()> {
        self.buffer()?.set(copy(key), None)
    }

    async fn clear_range(&self, range: KeyRange) -> Result<()> {
        let range = self.shared.client.check_range(&range)?;
        self.buffer()?.clear_range(range)
    }

    async fn mutate(
        &self,
        key: impl AsRef<[u8]> + Send,
        mutation: Mutation,
        operand: impl AsRef<[u8]> + Send,
    ) -> Result<()> {
        self.buffer()?.mutate(copy(key), mutation, copy(operand))
    }

    async fn set_versionstamped(
        &self,
        key: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        place: StampAt,
    ) -> Result<()> {
        self.buffer()?.set_versionstamped(copy(key), copy(value), place)
    }

    async fn add_read_conflict(&self, range: KeyRange) -> Result<()> {
        let range = self.shared.client.check_range(&range)?;
        self.read_timestamp().await?;
        self.buffer()?.note_range(range);
        Ok(())
    }

    async fn add_write_conflict(&self, range: KeyRange) -> Result<()> {
        let range = self.shared.client.check_range(&range)?;
        self.buffer()?.add_write_conflict(range)
    }

    /// The watch compares values. It may miss a change that is undone at once.
    async fn watch(&self, key: impl AsRef<[u8]> + Send) -> Result<Changed<Error>> {
        self.watch_key(copy(key)).await
    }

    fn retryable_failure(&self) -> Option<Error> {
        self.shared.failure.get().map(|error| Error::new(error.kind(), error.to_string()))
    }

    async fn commit(self) -> Result<Option<Versionstamp>> {
        if !self.may_commit {
            return Err(Error::invalid("the transaction commits when its closure returns"));
        }
        let Some(mut request) = self.buffer()?.finish()? else { return Ok(None) };
        let TransactionState { client, read_timestamp, .. } = &*self.shared;
        request.namespace = client.namespace;
        request.read_timestamp = read_timestamp.get().copied().unwrap_or(0);
        request.transaction_id = client.pool.transaction_id().into();
        let answer = client.pool.send(Effect::Once, &request).await?;
        Ok(answer.versionstamp[..].try_into().ok().map(Versionstamp))
    }
}
