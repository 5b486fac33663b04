//! [`Stream`]: the changes of this server as its replicas see them.
//!
//! A stream begins with the first replica. From then on every write is logged, also across restarts,
//! and the recent log is kept. It ends when no replica has come for `repl-backlog-ttl`, or when a
//! full sync replaces the data. A position is valid only in its stream.
//!
//! Lock order: `active`, then the leaves `shown` and `tail`.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use ferrokit_engine::deltas::Retention;
use ferrokit_engine::{Changes, Durability, EngineUrl, Env, Error, Result};
use ferrokit_redis::Store;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::system::lock;

use super::records::{self, Dataset, Id, OwnStream, Position, Promotion, Record, ReplicaCount};
use crate::parameters::ReplicationSettings;

/// How much of its primary's stream a replica keeps in memory.
const TAIL_BYTES_MAX: usize = 8 << 20;

/// The feeds of a store.
///
/// # Errors
/// `Unsupported` if its engine has none.
pub fn changes_of(store: &Store) -> Result<&dyn Changes> {
    let engine = store.own_engine();
    engine.as_changes().ok_or_else(|| {
        let name = engine.capabilities().engine;
        Error::unsupported("replication", format!("the engine {name} has no log to send"))
    })
}

/// The kind of checkpoint that the engine of these settings writes and opens, if a replica can begin
/// with one: its log must continue the primary's, and it must need no object store.
pub(crate) fn checkpoint_kind(settings: &Settings) -> Option<String> {
    let url = EngineUrl::parse(&settings.engine_url()).ok()?;
    let is_plain = url.wrapper().is_none()
        && !url.path().is_empty()
        && ["object", "read_only"].iter().all(|option| url.take(option).is_none());
    (is_plain && ["hybridlog", "lsm"].contains(&url.engine())).then(|| url.engine().to_owned())
}

/// What INFO shows of a stream.
#[derive(Debug, Clone, Copy)]
pub struct StreamStatus {
    /// Without a stream, the id that the next one will have.
    pub own: OwnStream,
    /// The oldest offset that is kept. `None` without a stream.
    pub kept_from: Option<u64>,
}

struct Active {
    retention: Retention,
    /// When it last had a replica, on the monotonic clock.
    used_at: Duration,
}

/// The last batches from the primary. After a promotion they let the other replicas catch up.
#[derive(Default)]
struct Tail {
    start: Option<Position>,
    /// Encoded batches, each with the offset after them.
    parts: VecDeque<(Vec<u8>, u64)>,
    bytes: usize,
}

pub struct Stream {
    active: tokio::sync::Mutex<Option<Active>>,
    shown: Mutex<StreamStatus>,
    tail: Mutex<Tail>,
    env: Env,
}

impl Stream {
    pub fn new(env: &Env) -> Self {
        Self {
            active: tokio::sync::Mutex::default(),
            shown: Mutex::new(Self::unused(env)),
            tail: Mutex::default(),
            env: env.clone(),
        }
    }

    fn unused(env: &Env) -> StreamStatus {
        let own = OwnStream { id: Id::random(&*env.random), promotion: None };
        StreamStatus { own, kept_from: None }
    }

    pub fn status(&self) -> StreamStatus {
        *lock(&self.shown)
    }

    /// The offset after all writes so far; 0 without a stream.
    pub fn offset(&self, store: &Store) -> u64 {
        let changes = self.status().kept_from.and(changes_of(store).ok());
        changes.map_or(0, |changes| changes.position().0)
    }

    /// Where the log has left its earlier histories, the latest first.
    pub(crate) fn forks(&self, store: &Store) -> Vec<Position> {
        let stream = self.status().own.id;
        let history = changes_of(store).ok().and_then(Changes::history);
        let forks = history.into_iter().flat_map(|history| history.forks);
        forks.map(|(history, end)| Position { stream, history, offset: end.0 }).collect()
    }

    /// Continues the stream of the last run. No write may come before this.
    pub async fn recover(&self, store: &Store) -> Result<()> {
        let Some(own) = records::load::<OwnStream>(store).await? else { return Ok(()) };
        let Some(changes) = changes_of(store).ok().filter(|it| it.history().is_some()) else {
            return self.end(store).await;
        };
        let active = self.activate(changes).await?;
        *lock(&self.shown) = StreamStatus { own, kept_from: Some(active.retention.position().0) };
        *self.active.lock().await = Some(active);
        Ok(())
    }

    async fn activate(&self, changes: &dyn Changes) -> Result<Active> {
        let retention = Retention::begin(changes).await?;
        Ok(Active { retention, used_at: self.env.clock.monotonic() })
    }

    /// Begins a stream, unless there is one. It also makes sure that the log ends with a batch: a
    /// feed does not get past the mark that the last close has left.
    pub async fn open(&self, store: &Store) -> Result<(OwnStream, Dataset)> {
        self.open_with(store, None).await
    }

    /// Records that the data are those of a position of the former primary.
    pub(crate) async fn note_promotion(&self, store: &Store, left_at: Position) -> Result<()> {
        self.open_with(store, Some(left_at)).await.map(drop)
    }

    async fn open_with(
        &self,
        store: &Store,
        left_at: Option<Position>,
    ) -> Result<(OwnStream, Dataset)> {
        store.check_replicable()?;
        let changes = changes_of(store)?;
        let mut slot = self.active.lock().await;
        let active = match &mut *slot {
            Some(active) => active,
            None => slot.insert(self.activate(changes).await?),
        };
        active.used_at = self.env.clock.monotonic();
        let mut own = self.status().own;
        if let Some(left_at) = left_at {
            own.promotion = Some(Promotion { left_at, own_offset: changes.position().0 });
        }
        let new_dataset = || Dataset { id: Id::random(&*self.env.random), is_copy: false };
        let dataset = records::load(store).await?.unwrap_or_else(new_dataset);
        let records = [(OwnStream::KEY, own.encode()), (Dataset::KEY, dataset.encode())];
        let records = records.each_ref().map(|(key, value)| (*key, Some(value.as_slice())));
        store.committed(store.set_replication_records(&records, Durability::Synced).await?).await?;
        *lock(&self.shown) = StreamStatus { own, kept_from: Some(active.retention.position().0) };
        Ok((own, dataset))
    }

    /// Ends the stream. Its replicas are disconnected, and need a full sync.
    pub async fn end(&self, store: &Store) -> Result<()> {
        self.end_locked(store, &mut *self.active.lock().await).await
    }

    async fn end_locked(&self, store: &Store, active: &mut Option<Active>) -> Result<()> {
        *lock(&self.shown) = Self::unused(&self.env);
        if store.replication_record(OwnStream::KEY).await?.is_some() {
            // A later checkpoint may have unlogged writes, and must not have this record.
            store.set_replication_records(&[(OwnStream::KEY, None)], Durability::Os).await?;
        }
        *active = None;
        Ok(())
    }

    /// Lets the kept log move on, and ends a stream that nobody uses. Call it several times a second.
    pub async fn upkeep(
        &self,
        store: &Store,
        settings: &Settings,
        is_used: bool,
        backlog_bytes: u64,
    ) -> Result<()> {
        let Ok(mut slot) = self.active.try_lock() else { return Ok(()) };
        let Some(active) = &mut *slot else { return Ok(()) };
        let now = self.env.clock.monotonic();
        if is_used {
            active.used_at = now;
        }
        let ttl_secs = settings.replication().repl_backlog_ttl.get_unsigned();
        if ttl_secs > 0 && now.saturating_sub(active.used_at).as_secs() > ttl_secs {
            tracing::info!("no replica has come within repl-backlog-ttl: its log is let go");
            records::save(store, &ReplicaCount(0), Durability::Os).await?;
            return self.end_locked(store, &mut slot).await;
        }
        active.retention.keep(changes_of(store)?, backlog_bytes).await?;
        lock(&self.shown).kept_from = Some(active.retention.position().0);
        Ok(())
    }

    /// Begins the tail at a position of the primary, unless it leads there.
    pub(crate) fn continue_tail(&self, at: Position) {
        let mut tail = lock(&self.tail);
        let last = tail.parts.back().map(|(_, offset)| *offset);
        let end = tail.start.map(|it| Position { offset: last.unwrap_or(it.offset), ..it });
        if end != Some(at) {
            *tail = Tail { start: Some(at), ..Tail::default() };
        }
    }

    /// Adds batches that were applied.
    pub(crate) fn extend_tail(&self, batches: &[u8], offset: u64) {
        let Tail { start: Some(start), parts, bytes } = &mut *lock(&self.tail) else { return };
        if batches.len() > TAIL_BYTES_MAX {
            parts.clear();
            *bytes = 0;
            return start.offset = offset;
        }
        *bytes += batches.len() + size_of::<(Vec<u8>, u64)>();
        parts.push_back((batches.to_vec(), offset));
        while *bytes > TAIL_BYTES_MAX
            && let Some((oldest, offset)) = parts.pop_front()
        {
            *bytes -= oldest.len() + size_of::<(Vec<u8>, u64)>();
            start.offset = offset;
        }
    }

    /// The batches of the former primary from some offset before `from` up to `to`, if all are kept.
    pub(crate) fn tail_between(&self, from: Position, to: Position) -> Option<Vec<u8>> {
        if from == to {
            return Some(Vec::new());
        }
        let tail = lock(&self.tail);
        let start = tail.start?;
        let end = Position { offset: tail.parts.back()?.1, ..start };
        let is_covered = end == to
            && from == Position { offset: from.offset, ..start }
            && (start.offset..to.offset).contains(&from.offset);
        let later = tail.parts.iter().filter(|(_, offset)| *offset > from.offset);
        is_covered.then(|| later.flat_map(|(batches, _)| batches).copied().collect())
    }
}
