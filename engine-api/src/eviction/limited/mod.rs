//! [`Limited`]: an engine that holds a [`DataLimit`].

#![deny(clippy::missing_trait_methods)]

mod engine;
mod transaction;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use super::{
    AccessTable, EvictionPolicy, FrequencyOptions, Ranking, SearchStep, Victim, VictimSearch,
};
use crate::shrinking::is_shrinking;
use crate::{
    Durability, Edit, EditBatch, EngineUrl, Env, Error, ErrorKind, Inventory, KeyspaceId, KvEngine,
    Op, Parts, Result, Update, WriteOptions,
};

/// One key in so many is a victim: the default of Redis' `maxmemory-samples`.
const SAMPLES: usize = 5;
/// A write lets other tasks run after so many steps of an eviction.
const STEPS_PER_TURN: u32 = 8;
/// The pause after a search that found no victim.
const EXHAUSTED_MILLIS: u64 = 1000;

/// How much an engine may hold, and what happens there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataLimit {
    /// The limit of the engine's [usage](crate::Usage::bytes).
    pub bytes: u64,
    /// Which keys make room for a write. If there are none, the write is refused.
    pub policy: EvictionPolicy,
}

impl DataLimit {
    /// Takes the options `data_limit` and `eviction` from a URL.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed value, and for a policy without a limit.
    pub fn from_url(url: &EngineUrl) -> Result<Option<Self>> {
        match (url.take_bytes("data_limit")?, url.take_choice("eviction", EvictionPolicy::NAMES)?) {
            (Some(0), _) => Err(Error::invalid("engine url", "data_limit: must be above 0")),
            (Some(bytes), policy) => Ok(Some(Self { bytes, policy: policy.unwrap_or_default() })),
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Error::invalid("engine url", "eviction: needs a data_limit")),
        }
    }

    /// Returns whether a write may go on at this usage while the search for victims is under way.
    /// That spreads a long search over many writes.
    pub fn tolerates(&self, usage_bytes: u64) -> bool {
        usage_bytes.saturating_sub(self.bytes) <= self.bytes / 128
    }
}

/// An engine with a data limit. It stores nothing of its own, so a store may be opened with any
/// limit or with none.
///
/// A write that stores a value first evicts keys until the usage is within the limit. If the policy
/// finds none, it fails with `OutOfSpace`. So the usage exceeds the limit only by the latest
/// writes, and by what a search [tolerates](DataLimit::tolerates). An ingestion counts as one
/// write. Reads, deletes, edits that do not lengthen a value, and
/// [shrinking](mod@crate::shrinking) writes always work.
pub struct Limited(Arc<Shared>);

/// What an engine shares with its transactions.
struct Shared {
    engine: Arc<dyn KvEngine>,
    limit: DataLimit,
    env: Env,
    opened_at: Duration,
    accesses: Option<AccessTable>,
    search: VictimSearch,
    /// After a search without a victim, writes are refused without another until this millisecond
    /// of the monotonic clock. A write that finds room sets it to 0.
    exhausted_until: AtomicU64,
    evicted: AtomicU64,
}

impl Limited {
    /// Counts an engine's data, and limits it.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no [`Inventory`]; those of [`Inventory::count`].
    pub async fn new(engine: Arc<dyn KvEngine>, limit: DataLimit, env: &Env) -> Result<Arc<Self>> {
        let shared = Shared {
            engine,
            limit,
            env: env.clone(),
            opened_at: env.clock.monotonic(),
            accesses: limit.policy.goes_by_use().then(AccessTable::default),
            search: VictimSearch::default(),
            exhausted_until: AtomicU64::new(0),
            evicted: AtomicU64::new(0),
        };
        while !shared.inventory()?.count().await? {
            give_way().await;
        }
        Ok(Arc::new(Self(Arc::new(shared))))
    }
}

impl Shared {
    fn inventory(&self) -> Result<&dyn Inventory> {
        self.engine.as_inventory().ok_or_else(|| lacks("an inventory"))
    }

    /// Records a use of a key that is present.
    fn note_use(&self, keyspace: KeyspaceId, key: &[u8]) {
        let Some(accesses) = &self.accesses else { return };
        accesses.tick(self.env.clock.monotonic().saturating_sub(self.opened_at));
        match self.limit.policy.counts_frequencies() {
            true => {
                accesses.count(hash(keyspace, key), FrequencyOptions::default(), &*self.env.random)
            }
            false => accesses.note(hash(keyspace, key)),
        }
    }

    /// Runs a write after it has made room.
    fn with_room<'a, T: Send + 'a>(
        &'a self,
        durability: Durability,
        write: impl FnOnce() -> Op<'a, T> + Send + 'a,
    ) -> Op<'a, T> {
        Op::start(async move {
            if self.make_room(durability).await? { write().await } else { Err(self.refusal()) }
        })
    }

    /// Evicts keys until a write may go on. Returns `false` if the policy finds none, and the write
    /// needs room.
    async fn make_room(&self, durability: Durability) -> Result<bool> {
        self.make_room_for(durability, &EditBatch::new()).await
    }

    /// As [`make_room`](Self::make_room), but spares the keys that a batch edits.
    async fn make_room_for(&self, durability: Durability, batch: &EditBatch) -> Result<bool> {
        let inventory = self.inventory()?;
        inventory.count().await?;
        if let Some(accesses) = &self.accesses {
            accesses.reserve(inventory.usage().entries);
        }
        let mut steps = 0_u32;
        while inventory.usage().bytes > self.limit.bytes {
            if self.millis() < self.exhausted_until.load(Relaxed) {
                return Ok(is_shrinking());
            }
            let ranking = self.ranking();
            match self.search.step(&*self.engine, &ranking).await? {
                SearchStep::Found(Victim { keyspace, key, .. })
                    if batch.edits().any(|edit| (edit.keyspace, edit.key) == (keyspace, &key)) => {}
                SearchStep::Found(victim) => self.evict(&victim, &ranking, durability).await?,
                SearchStep::Searching if self.limit.tolerates(inventory.usage().bytes) => break,
                SearchStep::Searching => {}
                SearchStep::Exhausted => {
                    self.exhausted_until.store(self.millis() + EXHAUSTED_MILLIS, Relaxed);
                    return Ok(is_shrinking());
                }
            }
            steps = (steps + 1) % STEPS_PER_TURN;
            if steps == 0 {
                give_way().await;
            }
        }
        if self.exhausted_until.load(Relaxed) != 0 {
            self.exhausted_until.store(0, Relaxed);
        }
        Ok(true)
    }

    fn millis(&self) -> u64 {
        self.env.clock.monotonic().as_millis() as u64
    }

    fn ranking(&self) -> Ranking<'_> {
        Ranking {
            policy: self.limit.policy,
            samples: SAMPLES,
            keyspaces: u32::MAX,
            accesses: self.accesses.as_ref(),
            hash,
            frequency: FrequencyOptions::default(),
            now: self.env.clock.now(),
        }
    }

    async fn evict(&self, victim: &Victim, ranking: &Ranking<'_>, level: Durability) -> Result<()> {
        let mut is_evicted = false;
        let mut remove = |current: Option<Parts<'_>>, _: &mut Edit| {
            is_evicted = current.is_some_and(|parts| ranking.policy.admits(parts.expire_at));
            if is_evicted { Update::Delete } else { Update::Keep }
        };
        // The write that needs the room follows in the log, and waits for both.
        let options = WriteOptions::with_durability(level).applied();
        self.engine.edit(victim.keyspace, &victim.key, &[], &options, &mut remove).await?;
        if is_evicted {
            self.search.note_evicted(victim, ranking);
            self.evicted.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    fn refusal(&self) -> Error {
        let bytes = self.limit.bytes;
        let why = format!("the data limit of {bytes} bytes is reached, and no key may be evicted");
        Error::new(ErrorKind::OutOfSpace, "data limit", why)
    }
}

fn hash(keyspace: KeyspaceId, key: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((keyspace, key))
}

fn lacks(what: &str) -> Error {
    Error::unsupported("data limit", format!("the engine lacks {what}"))
}

/// Lets the other tasks of this thread run once.
async fn give_way() {
    let mut has_given_way = false;
    let poll = |context: &mut std::task::Context<'_>| {
        if std::mem::replace(&mut has_given_way, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    };
    std::future::poll_fn(poll).await;
}
