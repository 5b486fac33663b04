//! The nodes of sets in memory. A cache is never needed: what it lacks is read from the value.
//!
//! No lock of this module is held while a task waits.

mod contents;
mod rows;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::task::{Poll, Waker};

use ferrokit_module::store::Store;
use ferrokit_module::{Refusal, Result};
use ferrokit_spill::Budget;
use ferrokit_vectors::graph::scramble;

pub(crate) use self::contents::{Contents, Home};
pub(crate) use self::rows::Rows;
use crate::stored::Header;

const DEFAULT_LIMIT: usize = 1 << 30;
/// An eviction chooses among this many sets.
const SAMPLED_SETS: usize = 8;
const BYTES_PER_EVICTION: usize = 64 << 10;

/// The caches of all sets of a store.
pub(crate) struct Caches {
    budget: Budget,
    registry: RwLock<Registry>,
    /// Counts the evictions. It is the clock by which a cache is old.
    evictions: AtomicU64,
    /// Counts the nodes that were read from values.
    misses: AtomicU64,
}

#[derive(Default)]
struct Registry {
    by_id: BTreeMap<u64, Arc<Cache>>,
    /// Waits for the first cache.
    sweeper: Option<Waker>,
}

/// The cache of one set.
pub(crate) struct Cache {
    pub(crate) id: u64,
    contents: RwLock<Contents>,
    last_use: AtomicU64,
}

impl Cache {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Contents> {
        self.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Contents> {
        self.contents.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Caches {
    pub(crate) fn new() -> Self {
        Self {
            budget: Budget::new(DEFAULT_LIMIT, None),
            registry: RwLock::default(),
            evictions: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    pub(crate) fn of(store: &Store) -> Result<&Self> {
        let caches = store.attached::<Arc<Self>>().map(Arc::as_ref);
        caches.ok_or(Refusal::text("ERR the store is not set up for vector sets"))
    }

    /// Makes the limit hold for the caches of all tenants together.
    pub(crate) fn share_limit(&self, store: &Store) {
        #[derive(Default)]
        struct CachesOfAllTenants(ferrokit_spill::Total);
        self.budget.join(&store.common::<CachesOfAllTenants>().0);
    }

    pub(crate) fn set_limit(&self, bytes: Option<usize>) {
        self.budget.set_limit(bytes.unwrap_or(DEFAULT_LIMIT));
    }

    pub(crate) fn held_bytes(&self) -> u64 {
        self.budget.in_memory() as u64
    }

    pub(crate) fn report(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("vset_cache_bytes", self.held_bytes()),
            ("vset_cached_sets", self.registry().by_id.len() as u64),
            ("vset_cache_misses", self.misses.load(Relaxed)),
        ]
    }

    pub(crate) fn count_misses(&self, nodes: usize) {
        self.misses.fetch_add(nodes as u64, Relaxed);
    }

    /// The cache of a set, which may be new, or at another version.
    pub(crate) fn open(&self, header: &Header, home: impl FnOnce() -> Home) -> Arc<Cache> {
        let known = self.registry().by_id.get(&header.id).cloned();
        let cache = known.unwrap_or_else(|| self.add(header, home()));
        let now = self.evictions.load(Relaxed);
        if cache.last_use.load(Relaxed) != now {
            cache.last_use.store(now, Relaxed);
        }
        cache
    }

    /// Removes a cache, unless a command uses it: that would go on filling it, and nothing could
    /// evict. Returns whether it is gone.
    pub(crate) fn remove(&self, cache: Arc<Cache>) -> bool {
        let mut registry = self.registry_mut();
        let is_unused = Arc::strong_count(&cache) == 2
            && registry.by_id.get(&cache.id).is_some_and(|known| Arc::ptr_eq(known, &cache));
        is_unused && registry.by_id.remove(&cache.id).is_some()
    }

    /// The first cache from an id on.
    pub(crate) fn next(&self, id: u64) -> Option<Arc<Cache>> {
        self.registry().by_id.range(id..).next().map(|(_, cache)| Arc::clone(cache))
    }

    /// Waits until there is a cache. Only one task may.
    pub(crate) async fn exist(&self) {
        poll_fn(|cx| {
            let mut registry = self.registry_mut();
            if !registry.by_id.is_empty() {
                return Poll::Ready(());
            }
            registry.sweeper = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Evicts while the limit is exceeded, but only about twice what the caller has added. So no
    /// command pays for a lowered limit.
    pub(crate) fn make_room(&self, added_bytes: usize) {
        let goal = self.budget.in_memory().saturating_sub(added_bytes.saturating_mul(2));
        while self.budget.is_exceeded() && self.budget.in_memory() >= goal {
            let now = self.evictions.fetch_add(1, Relaxed);
            let Some(victim) = self.victim(now) else { break };
            let has_nodes = victim.write().evict(BYTES_PER_EVICTION, now);
            if !has_nodes && !self.remove(victim) {
                break;
            }
        }
    }

    /// A cache that is large, or long unused.
    fn victim(&self, now: u64) -> Option<Arc<Cache>> {
        let registry = self.registry();
        let start = scramble(now);
        let sample = registry.by_id.range(start..).chain(registry.by_id.range(..start));
        let sample: Vec<_> = sample.take(SAMPLED_SETS).map(|(_, it)| Arc::clone(it)).collect();
        drop(registry);
        sample.into_iter().max_by_key(|cache| {
            let age = now.saturating_sub(cache.last_use.load(Relaxed));
            (cache.read().bytes() as u64).saturating_mul(age + 1)
        })
    }

    fn add(&self, header: &Header, home: Home) -> Arc<Cache> {
        let mut registry = self.registry_mut();
        registry.sweeper.take().into_iter().for_each(Waker::wake);
        let cache = registry.by_id.entry(header.id).or_insert_with(|| {
            let contents = RwLock::new(Contents::new(header, home, self.budget.charge(0)));
            Arc::new(Cache { id: header.id, contents, last_use: AtomicU64::new(0) })
        });
        Arc::clone(cache)
    }

    fn registry(&self) -> RwLockReadGuard<'_, Registry> {
        self.registry.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn registry_mut(&self) -> RwLockWriteGuard<'_, Registry> {
        self.registry.write().unwrap_or_else(PoisonError::into_inner)
    }
}
