//! [`Limited`]: an engine that holds a [`DataLimit`].

#![deny(clippy::missing_trait_methods)]

mod engine;
mod room;
mod transaction;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use super::{AccessTable, EvictionPolicy, Evictor, FrequencyOptions, VictimSearch};
use crate::{EngineUrl, Env, Error, Inventory, KeyspaceId, KvEngine, Result};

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
        ferrokit_eviction::tolerates(self.bytes, usage_bytes)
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
pub struct Limited(Arc<Limiter>);

/// Enforces the limit for an engine and its transactions.
struct Limiter {
    engine: Arc<dyn KvEngine>,
    limit: DataLimit,
    env: Env,
    opened_at: Duration,
    accesses: Option<AccessTable>,
    search: VictimSearch,
    evictor: Evictor,
}

impl Limited {
    /// Counts an engine's data, and limits it.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no [`Inventory`]; those of [`Inventory::count`].
    pub async fn new(engine: Arc<dyn KvEngine>, limit: DataLimit, env: &Env) -> Result<Arc<Self>> {
        let limiter = Limiter {
            engine,
            limit,
            env: env.clone(),
            opened_at: env.clock.monotonic(),
            accesses: limit.policy.goes_by_use().then(AccessTable::default),
            search: VictimSearch::default(),
            evictor: Evictor::default(),
        };
        while !limiter.inventory()?.count().await? {
            give_way().await;
        }
        Ok(Arc::new(Self(Arc::new(limiter))))
    }
}

impl Limiter {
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
