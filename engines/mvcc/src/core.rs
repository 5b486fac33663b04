//! [`Core`]: the state that the engine, its views and its transactions share.
//!
//! The core also finishes *detached* commits, whose callers have dropped them ([`RunToEnd`]). Such
//! a commit still holds locks, and no other task polls it. So every task that has to wait for a
//! lock polls the detached commits first.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};

use ferrokit_engine::{
    Capabilities, Clock, CommitTicket, Completion, Durability, Entry, Error, ErrorKind, Isolation,
    KeyspaceId, KvEngine, ReadOptions, Result, UnixMillis, Usage, WriteBatch, WriteOptions,
};

use crate::garbage::{DeadKey, Garbage};
use crate::keyspaces::{KeyspaceMap, Keyspaces, PhysicalKeyspace, recover};
use crate::operation_lock::{OperationLock, SharedGuard};
use crate::options::MvccOptions;
use crate::oracle::Oracle;
use crate::record::{
    HEADER_BYTES, HISTORY, Header, META, MetaKey, Timestamp, VERSION_KEY_BYTES, encode_meta,
};
use crate::stripes::{StripeGuard, Stripes};

/// Timestamps reserved at a time. After a crash, numbering continues after the last reserved one.
const RESERVED_TIMESTAMPS: u64 = 1 << 20;

type DetachedCommit = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(crate) struct Core {
    pub(crate) inner: Arc<dyn KvEngine>,
    pub(crate) capabilities: Capabilities,
    pub(crate) options: MvccOptions,
    pub(crate) oracle: Arc<Oracle>,
    pub(crate) operation_lock: Arc<OperationLock>,
    pub(crate) stripes: Arc<Stripes>,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) garbage: Garbage,
    /// The usage at the last clear. It bounds what the cleared keyspaces still hold.
    pub(crate) usage_at_clear: Mutex<Usage>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Whether the history may still hold versions of earlier runs.
    pub(crate) has_old_history: AtomicBool,
    /// Whether this run has stored the geometry and removed the history of earlier runs.
    is_started: AtomicBool,
    pub(crate) collected: AtomicU64,
    closed: AtomicBool,
    /// Set when a change of the keyspace map failed: memory and store may differ.
    poison: OnceLock<Error>,
    /// Commits whose callers have dropped them. Tasks that wait for a lock poll them, with this
    /// mutex held; it is the outermost of all. `None` once the engine is dropped: the commits hold
    /// the core, and no task is left to poll them.
    detached: Mutex<Option<Vec<DetachedCommit>>>,
    detached_count: AtomicUsize,
}

/// The newest version of a key, as it was read.
pub(crate) struct NewestVersion {
    pub(crate) header: Header,
    /// Header and value. Empty if the caller asked for the header only.
    pub(crate) record: Vec<u8>,
}

impl NewestVersion {
    pub(crate) fn value(&self) -> &[u8] {
        self.record.get(HEADER_BYTES..).unwrap_or_default()
    }
}

impl Core {
    pub(crate) fn open(inner: Arc<dyn KvEngine>, options: MvccOptions) -> Result<Arc<Self>> {
        options.check()?;
        let recovered = recover(&*inner)?;
        let keyspaces = recovered.keyspaces.geometry.keyspaces;
        let capabilities = capabilities(inner.capabilities(), keyspaces)?;
        let clock = Arc::clone(&options.clock);
        Ok(Arc::new(Self {
            capabilities,
            oracle: Arc::new(Oracle::new(recovered.last, options.max_views)),
            operation_lock: Arc::default(),
            stripes: Arc::new(Stripes::new(options.stripes, options.max_waiters)),
            keyspaces: recovered.keyspaces,
            garbage: Garbage::default(),
            usage_at_clear: Mutex::default(),
            clock,
            has_old_history: AtomicBool::new(true),
            is_started: AtomicBool::new(false),
            collected: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            poison: OnceLock::new(),
            detached: Mutex::new(Some(Vec::new())),
            detached_count: AtomicUsize::new(0),
            inner,
            options,
        }))
    }

    // ---- Waiting, and commits without a caller.

    pub(crate) async fn lock_shared(self: &Arc<Self>) -> SharedGuard {
        self.operation_lock.lock_shared(|| self.poll_detached()).await
    }

    /// Locks the stripes of the keys.
    pub(crate) async fn lock<'k>(
        self: &Arc<Self>,
        keys: impl Iterator<Item = (u32, &'k [u8])>,
    ) -> Result<StripeGuard> {
        let indexes = keys.map(|(physical, key)| self.stripes.of(physical, key)).collect();
        self.stripes.lock(indexes, || self.poll_detached()).await
    }

    /// Waits for the dropped commits of these keys. A caller that has dropped a write and then
    /// misses it in a read relies on it never taking effect.
    #[inline]
    pub(crate) async fn finish_detached(
        self: &Arc<Self>,
        physical: u32,
        keys: &[&[u8]],
    ) -> Result<()> {
        if self.detached_count.load(Ordering::Acquire) > 0 {
            self.poll_detached();
            let indexes = keys.iter().map(|key| self.stripes.of(physical, key)).collect();
            Box::pin(self.stripes.lock(indexes, || self.poll_detached())).await?;
        }
        Ok(())
    }

    /// Polls the commits whose callers have dropped them.
    pub(crate) fn poll_detached(self: &Arc<Self>) {
        if self.detached_count.load(Ordering::Acquire) == 0 {
            return;
        }
        let waker = Waker::from(Arc::new(WakeWaiters(Arc::downgrade(self))));
        let mut cx = Context::from_waker(&waker);
        let mut detached = self.detached.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(detached) = &mut *detached else { return };
        detached.retain_mut(|commit| commit.as_mut().poll(&mut cx).is_pending());
        self.detached_count.store(detached.len(), Ordering::Release);
    }

    /// Takes over a commit from its caller. Each holds a stripe, so there are never more than
    /// stripes.
    fn detach(self: &Arc<Self>, commit: DetachedCommit) {
        {
            let mut detached = self.detached.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(detached) = &mut *detached else { return };
            detached.push(commit);
            self.detached_count.store(detached.len(), Ordering::Release);
        }
        self.wake_waiters();
    }

    pub(crate) fn drop_detached(&self) {
        let detached = self.detached.lock().unwrap_or_else(PoisonError::into_inner).take();
        drop(detached);
    }

    fn wake_waiters(&self) {
        self.operation_lock.wake_all();
        self.stripes.wake_all();
        self.oracle.wake_all();
    }

    // ---- State.

    pub(crate) fn now(&self) -> UnixMillis {
        self.clock.now()
    }

    pub(crate) fn check_open(&self, operation: &'static str) -> Result<()> {
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::new(ErrorKind::Closed, operation, "the engine was closed"));
        }
        Ok(())
    }

    pub(crate) fn check_writable(
        &self,
        operation: &'static str,
        options: &WriteOptions,
    ) -> Result<()> {
        self.check_open(operation)?;
        self.capabilities.check_durability(operation, options.durability)?;
        self.poison.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    pub(crate) fn poison(&self, error: &Error) {
        let _ = self.poison.set(error.clone().into_poison());
    }

    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// Options for writes that recovery depends on: they are logged, if the inner engine has a log.
    pub(crate) fn logged(&self, at_least: Durability) -> WriteOptions {
        let level = at_least.max(Durability::Os).min(self.capabilities.strongest_durability);
        WriteOptions::with_durability(level).applied()
    }

    // ---- The inner engine.

    /// Reads the newest versions of keys. The ticket is what a caller awaits before it shows them.
    pub(crate) async fn read_newest(
        &self,
        targets: &[(u32, &[u8])],
        with_values: bool,
    ) -> Result<(Vec<Option<NewestVersion>>, CommitTicket)> {
        let mut newest: Vec<Option<NewestVersion>> = targets.iter().map(|_| None).collect();
        let mut order: Vec<usize> = (0..targets.len()).collect();
        order.sort_unstable_by_key(|index| targets[*index].0);
        let mut ticket = CommitTicket::NONE;
        for group in order.chunk_by(|a, b| targets[*a].0 == targets[*b].0) {
            let keyspace = crate::keyspaces::inner_keyspace(targets[group[0]].0);
            let keys: Vec<&[u8]> = group.iter().map(|index| targets[*index].1).collect();
            let mut failed = None;
            let mut visit = |at: usize, entry: Entry<'_>| match Header::decode(entry.value) {
                Ok((header, _)) => {
                    let record = if with_values { entry.value.to_vec() } else { Vec::new() };
                    newest[group[at]] = Some(NewestVersion { header, record });
                }
                Err(error) => failed = Some(error.with_key(keys[at])),
            };
            let options = ReadOptions::APPLIED;
            let seen = self.inner.get_many_with(keyspace, &keys, &options, &mut visit).await?;
            if let Some(error) = failed {
                return Err(error);
            }
            ticket = ticket.join(seen.ticket);
        }
        Ok((newest, ticket))
    }

    /// Writes a batch, as a single put or delete if it holds only one.
    pub(crate) async fn write_inner(
        &self,
        batch: &WriteBatch,
        options: &WriteOptions,
    ) -> Result<CommitTicket> {
        use ferrokit_engine::BatchOp;
        let mut ops = batch.iter();
        let written = match (ops.next(), ops.next()) {
            (None, _) => return Ok(CommitTicket::NONE),
            (Some(BatchOp::Put { keyspace, key, value, expire_at }), None) => {
                self.inner.put(keyspace, key, value, expire_at, options).await?
            }
            (Some(BatchOp::Delete { keyspace, key }), None) => {
                self.inner.delete(keyspace, key, options).await?
            }
            _ => self.inner.write(batch, options).await?,
        };
        Ok(written.ticket)
    }

    /// Waits for durability if the caller asked for it, and returns the ticket that is left to wait
    /// for.
    pub(crate) async fn complete(
        &self,
        completion: Completion,
        ticket: CommitTicket,
    ) -> Result<CommitTicket> {
        if completion == Completion::Applied || ticket == CommitTicket::NONE {
            return Ok(ticket);
        }
        self.inner.committed(ticket).await?;
        Ok(CommitTicket::NONE)
    }

    /// Reserves timestamps in the inner engine. The first call of a run also stores the geometry
    /// and removes the older versions of earlier runs, whose views no longer exist.
    pub(crate) async fn reserve(self: &Arc<Self>) -> Result<()> {
        let guard = self.stripes.lock(vec![self.stripes.meta()], || self.poll_detached()).await?;
        let Some(last) = self.oracle.reserve_from() else { return Ok(()) };
        if last.0 == u64::MAX {
            let message = "all timestamps are used up; copy the data into a new engine";
            return Err(Error::new(ErrorKind::OutOfSpace, "mvcc.reserve", message));
        }
        let core = Arc::clone(self);
        let reserve = async move {
            let end = Timestamp(last.0.saturating_add(RESERVED_TIMESTAMPS));
            let options = WriteOptions::with_durability(core.capabilities.strongest_durability);
            let mut batch = WriteBatch::new();
            if !core.is_started.load(Ordering::Acquire) {
                core.inner.clear_keyspace(HISTORY, &options).await?;
                core.has_old_history.store(false, Ordering::Release);
                core.keyspaces.put_geometry(&mut batch);
            }
            let number = encode_meta(end.0);
            batch.put(META, &MetaKey::ReservedTimestamps.encode(), &number, None);
            core.inner.write(&batch, &options).await?;
            core.is_started.store(true, Ordering::Release);
            core.oracle.reserved(end);
            drop(guard);
            Ok(())
        };
        RunToEnd::new(self, reserve).await
    }

    // ---- Expiry.

    /// Whether a newest version is present at `now`. A version that was once found expired stays
    /// absent even if the clock is set back.
    pub(crate) fn is_live(
        &self,
        physical: u32,
        key: &[u8],
        header: &Header,
        now: UnixMillis,
    ) -> bool {
        self.is_live_to(physical, key, header, now, u64::MAX)
    }

    /// Like [`is_live`](Self::is_live), but considers only the first `found` versions that were
    /// found dead.
    pub(crate) fn is_live_to(
        &self,
        physical: u32,
        key: &[u8],
        header: &Header,
        now: UnixMillis,
        found: u64,
    ) -> bool {
        header.is_live_at(now)
            && (header.expire_at.is_none()
                || !self.garbage.is_dead(physical, key, header.timestamp, found))
    }

    /// Notes that the newest version of a key is a tombstone or expired. Before it answers, the
    /// caller [removes](Self::remove_dead) those that no open view needs.
    pub(crate) fn found_dead(&self, physical: u32, key: &[u8], header: &Header) {
        // Views that are open now may have been opened before the expiry and still see the value.
        let from = match header.is_tombstone {
            true => header.timestamp,
            false => Timestamp(self.oracle.last().0.saturating_add(1)),
        };
        let timestamp = header.timestamp;
        self.garbage.add_dead(DeadKey { from, timestamp, physical, key: key.to_vec() });
    }

    /// The physical keyspace behind a keyspace. The caller holds the operation lock.
    pub(crate) fn physical(&self, keyspace: KeyspaceId) -> Arc<PhysicalKeyspace> {
        Arc::clone(self.keyspaces.current().physical(keyspace))
    }

    /// Asks the inner engine to fetch ahead what operations on these keys need.
    pub(crate) fn prefetch(&self, map: &KeyspaceMap, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        match self.capabilities.check_keyspace("prefetch", keyspace) {
            Ok(()) => self.inner.prefetch(map.physical(keyspace).inner_keyspace(), keys),
            // The answer says whether the engine fetches ahead at all, which does not depend on the
            // keys.
            Err(_) => self.inner.prefetch(KeyspaceId::DEFAULT, &[]),
        }
    }
}

/// The wrapper's capabilities, derived from the inner engine's.
fn capabilities(inner: &Capabilities, keyspaces: u32) -> Result<Capabilities> {
    let too_small =
        || Error::invalid("mvcc", "the inner engine's limits leave no room for headers");
    // The room that a batch has beside its longest value is for headers and the clock's entry.
    let batch = inner.max_batch_bytes;
    let spare = batch.saturating_sub(inner.max_value_bytes).clamp(batch / 8, batch / 2);
    let max_batch_ops =
        inner.max_batch_ops.saturating_sub(1).min((spare / HEADER_BYTES).saturating_sub(1));
    let max_batch_bytes = batch.saturating_sub((max_batch_ops + 1) * HEADER_BYTES);
    let max_key_bytes = inner.max_key_bytes.checked_sub(VERSION_KEY_BYTES).ok_or_else(too_small)?;
    let max_value_bytes = inner.max_value_bytes.checked_sub(HEADER_BYTES).ok_or_else(too_small)?;
    let max_value_bytes = max_value_bytes.min(max_batch_bytes);
    if max_batch_ops == 0 {
        return Err(too_small());
    }
    Ok(Capabilities {
        engine: "mvcc",
        ordered: false,
        bulk: false,
        snapshots: true,
        checkpoint: false,
        changes: false,
        transactions: Some(Isolation::Serializable),
        sequence_numbers: true,
        exact_len: false,
        max_key_bytes,
        max_value_bytes,
        max_batch_ops,
        max_batch_bytes,
        max_keyspaces: keyspaces,
        strongest_durability: inner.strongest_durability,
        tiers: inner.tiers,
        persistent_memory: inner.persistent_memory,
    })
}

/// The waker of detached commits: it wakes every task that waits for a lock, and each polls them.
struct WakeWaiters(Weak<Core>);

impl Wake for WakeWaiters {
    fn wake(self: Arc<Self>) {
        if let Some(core) = self.0.upgrade() {
            core.wake_waiters();
        }
    }
}

/// A future that runs to its end even if its caller drops it, because it holds locks until the
/// inner engine has answered. After a drop, tasks that wait for a lock poll it.
pub(crate) struct RunToEnd<T: Send + 'static> {
    core: Arc<Core>,
    future: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
}

impl<T: Send + 'static> RunToEnd<T> {
    pub(crate) fn new(core: &Arc<Core>, future: impl Future<Output = T> + Send + 'static) -> Self {
        Self { core: Arc::clone(core), future: Some(Box::pin(future)) }
    }
}

impl<T: Send + 'static> Future for RunToEnd<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let Some(future) = &mut self.future else { return Poll::Pending };
        let result = future.as_mut().poll(cx);
        if result.is_ready() {
            self.future = None;
        }
        result
    }
}

impl<T: Send + 'static> Drop for RunToEnd<T> {
    fn drop(&mut self) {
        if let Some(future) = self.future.take() {
            self.core.detach(Box::pin(async move {
                let _ = future.await;
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferrokit_memory::{MemoryConfig, MemoryEngine};
    use ferrokit_storage::sim::SimMachine;

    #[test]
    fn running_out_of_timestamps_is_an_error() {
        let host = SimMachine::new(1).host();
        let inner = MemoryEngine::open(&host, MemoryConfig::default()).unwrap();
        let options = WriteOptions::with_durability(Durability::Memory);
        let mut batch = WriteBatch::new();
        batch.put(META, &MetaKey::ReservedTimestamps.encode(), &encode_meta(u64::MAX), None);
        inner.write(&batch, &options).wait().unwrap();
        let core = Core::open(inner, MvccOptions::default()).unwrap();
        let error = ferrokit_engine::block_on(core.reserve()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::OutOfSpace);
    }
}
