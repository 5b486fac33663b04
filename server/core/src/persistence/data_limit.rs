//! [`DataLimit`]: `maxmemory`, the most that data may take, and what happens there.
//!
//! What counts is the engine's [usage](Inventory::usage) in all its tiers. An engine that keeps its
//! entries in allocated memory is known by its lack of the statistic `data_bytes`. There all that
//! the process has allocated counts, as in Redis. The [backlogs](ferrokit_redis::backlog) never count.
//!
//! A policy that evicts also does so when the engine has no [room](Inventory::room_bytes) left.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::eviction::{AccessTable, Budget, Cache, Evictor, Slice, Stop, Tolerance};
use ferrokit_engine::{Durability, EngineUrl, Inventory};
use ferrokit_primitives::compiled_once;
use ferrokit_redis::eviction::{EvictionPolicy, EvictionStep};
use ferrokit_redis::{Refusal, Tally};

use super::Persistence;
use crate::system::allocator::allocated_bytes;
use crate::system::process::system_memory_bytes;

/// Others have their turn after so much of an eviction without an end.
const SLICE: Duration = Duration::from_micros(500);

/// The eviction budget after a change of the limit, and for each tenth of a second, as a multiple
/// of one command's budget.
const EVICTIONS_AT_ONCE_MAX: usize = 64;

/// The same while the policy finds no key to evict.
const SEARCHES_AT_ONCE_MAX: usize = 8;

/// How long the engine may count its data at a time, in steps between which clients are served.
const COUNTING_TIME_MAX: Duration = Duration::from_millis(50);

/// An eviction makes this much more room than is needed, but at most this share of the limit. So
/// the commands that follow need none, and its victims are removed one after the other.
const HEADROOM_BYTES_MAX: u64 = 4 << 10;
const HEADROOM_SHARE: u64 = 2048;

/// What an empty store counts. So `maxmemory 1` refuses every write, as in Redis.
const EMPTY_BYTES: u64 = 1024;

/// The feeds keep this share of `maxmemory`, beside the data.
const FEED_SHARE: u64 = 4;
/// Resident pages take at most so much, and this share of the engine's memory and of `maxmemory`.
const RESIDENT_BYTES_MAX: u64 = 32 << 20;
const RESIDENT_SHARE: u64 = 16;
/// Hundreds of tenants may be awake.
const RESIDENT_BYTES_OF_TENANT: u64 = 8 << 20;

/// How long a command may evict at a tenacity: a little, more and more, without an end.
fn eviction_time_max(tenacity: i64) -> Option<Duration> {
    let micros = match tenacity {
        ..=10 => 50 * tenacity.max(0),
        11..100 => (500.0 * 1.15_f64.powi((tenacity - 10) as i32)) as i64,
        _ => return None,
    };
    Some(Duration::from_micros(micros.unsigned_abs()))
}

/// Why keys are evicted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Evicting {
    /// For no command.
    Idly,
    /// Before a command that needs no memory.
    ForRead,
    /// Before a command that needs memory.
    ForWrite,
}

impl Evicting {
    /// Returns the budget at a `maxmemory-eviction-tenacity`.
    fn budget(self, tenacity: i64) -> Budget {
        let time_max = eviction_time_max(tenacity);
        let (stop, tolerance) = match self {
            _ if time_max.is_none() => (Stop::Never, Tolerance::Strict),
            Self::Idly => (Stop::AfterSlice, Tolerance::Strict),
            Self::ForRead => (Stop::AfterSlice, Tolerance::WhileSearching),
            Self::ForWrite => (Stop::AfterVictim, Tolerance::WhileSearching),
        };
        Budget { slice: Slice::Time(time_max.unwrap_or(SLICE)), stop, tolerance, backoff: None }
    }
}

/// The state of the limit.
#[derive(Debug, Default)]
pub(crate) struct DataLimit {
    /// Whether the engine's usage counts, and not the allocated memory.
    counts_usage: AtomicBool,
    /// Whether the policy evicts, and the engine can become full.
    evicts_when_full: AtomicBool,
    /// While it is exhausted, commands are refused without a search.
    evictor: Evictor,
    /// It is a tenant's quota. Only the engine's usage counts then, even without a limit.
    is_quota: bool,
    /// The engine may not have counted all data yet, so writes that need room wait for that.
    awaits_count: AtomicBool,
    /// For a tenant, whose view of the engine does not tell.
    capacity_of_server: Option<u64>,
}

impl DataLimit {
    pub(crate) fn of_tenant(capacity_of_server: Option<u64>) -> Self {
        Self {
            is_quota: true,
            awaits_count: AtomicBool::new(true),
            capacity_of_server,
            ..Self::default()
        }
    }

    /// Keys evicted so far.
    pub(crate) fn evicted(&self) -> u64 {
        self.evictor.evicted()
    }
}

impl Persistence {
    /// Bytes that count against `maxmemory`.
    pub fn data_bytes(&self) -> u64 {
        let used = self.used_bytes();
        // The size of a backlog is an estimate, and may be too high.
        used.saturating_sub(self.backlog_bytes()).max(used.min(EMPTY_BYTES))
    }

    /// What the backlogs take, in the measure of `maxmemory`.
    pub fn backlog_bytes(&self) -> u64 {
        let bytes = self.store().backlogs().bytes();
        let counts_usage = self.data_limit.counts_usage.load(Ordering::Relaxed);
        if counts_usage { bytes.stored } else { bytes.stored + bytes.held }
    }

    fn used_bytes(&self) -> u64 {
        let Some(usage) = self.inventory().map(Inventory::usage) else { return allocated_bytes() };
        let remembered =
            if self.settings.maxmemory_policy.get().goes_by_use() { usage.entries } else { 0 };
        self.store().reserve_accesses(remembered);
        match self.data_limit.counts_usage.load(Ordering::Relaxed) {
            _ if self.data_limit.is_quota => usage.bytes,
            true => EMPTY_BYTES + usage.bytes + remembered * AccessTable::KEY_BYTES,
            false => allocated_bytes(),
        }
    }

    /// The engine's inventory, if there is a limit. Without one, writes need not keep it current.
    fn inventory(&self) -> Option<&dyn Inventory> {
        let is_needed = self.has_data_limit() || self.data_limit.is_quota;
        is_needed.then(|| self.engine().as_inventory()).flatten()
    }

    #[inline]
    fn has_data_limit(&self) -> bool {
        let evicts_when_full = self.data_limit.evicts_when_full.load(Ordering::Relaxed);
        (self.settings.maxmemory.get() != 0 || evicts_when_full) && !self.is_loading()
    }

    fn maxmemory_bytes(&self) -> u64 {
        Some(self.settings.maxmemory.get()).filter(|bytes| *bytes != 0).unwrap_or(u64::MAX)
    }

    /// `maxmemory`, or less if the engine is full before.
    fn limit_bytes(&self) -> u64 {
        if self.data_limit.evicts_when_full.load(Ordering::Relaxed)
            && let Some(room_bytes) = self.inventory().and_then(Inventory::room_bytes)
        {
            return self.data_bytes().saturating_add_signed(room_bytes).min(self.maxmemory_bytes());
        }
        self.maxmemory_bytes()
    }

    /// Whether a write may go on without an eviction. A nearly full engine decides that itself.
    fn admits_writes(&self) -> bool {
        self.is_within_data_limit() || self.data_bytes() <= self.maxmemory_bytes()
    }

    /// Lets the engine count for a while, if it has data that it has not counted.
    async fn count_data(&self) -> ferrokit_engine::Result<()> {
        let Some(inventory) = self.inventory() else { return Ok(()) };
        let clock = &self.host.env.clock;
        let end = clock.monotonic() + COUNTING_TIME_MAX;
        while !inventory.count().await? {
            crate::system::rounds::next_round().await;
            if clock.monotonic() >= end {
                return Ok(());
            }
        }
        self.data_limit.awaits_count.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Makes the settings of the limit take effect.
    pub(crate) fn apply_data_limit(&self) -> Result<(), &'static str> {
        let policy = self.settings.maxmemory_policy.get();
        let stats = self.engine().stats();
        if stats.get("data_limit_bytes").is_some() {
            // The engine's evictions would not reach watches, notifications and client-side caches.
            return Err(
                "the server takes maxmemory and maxmemory-policy instead of the engine's data_limit",
            );
        }
        let counts_usage = stats.get("data_bytes").is_some() || self.data_limit.is_quota;
        if counts_usage
            && self.settings.maxmemory.get() != 0
            && self.engine().as_inventory().is_none()
        {
            return Err("this engine does not count its data");
        }
        self.data_limit.counts_usage.store(counts_usage, Ordering::Relaxed);
        self.limit_resident_pages(stats.get("memory_limit_bytes"), counts_usage);
        self.limit_feeds();
        if self.data_limit.is_quota {
            self.store().set_quota_bytes(self.settings.maxmemory.get());
        }
        let can_be_full = self.engine().as_inventory().and_then(Inventory::room_bytes).is_some();
        let evicts_when_full = can_be_full && policy != EvictionPolicy::NoEviction;
        self.data_limit.evicts_when_full.store(evicts_when_full, Ordering::Relaxed);
        let options = ferrokit_redis::FrequencyOptions {
            log_factor: u32::try_from(self.settings.lfu_log_factor.get()).unwrap_or(u32::MAX),
            decay_minutes: u32::try_from(self.settings.lfu_decay_time.get()).unwrap_or(u32::MAX),
        };
        self.store().set_frequency_counting(policy.counts_frequencies().then_some(options));
        self.data_limit.evictor.clear_exhaustion();
        Ok(())
    }

    /// The operator may give a feed more than its share. A tenant could evade its quota by that.
    fn limit_feeds(&self) {
        let maxmemory = Some(self.settings.maxmemory.get()).filter(|bytes| *bytes > 0);
        let share_of = |bytes: Option<u64>| {
            bytes.and_then(|bytes| usize::try_from(bytes / FEED_SHARE).ok()).unwrap_or(usize::MAX)
        };
        let room = maxmemory.or_else(|| self.capacity_bytes());
        self.store().set_feed_bytes_default(share_of(room));
        self.store().set_relayed_bytes_max(self.settings.small_part_of_budget());
        if self.data_limit.is_quota {
            self.store().set_feed_bytes_max(share_of(maxmemory));
        }
    }

    /// The size of what holds the data: the engine's pool, the memory, or the device.
    pub(super) fn capacity_bytes(&self) -> Option<u64> {
        if self.data_limit.is_quota {
            return self.data_limit.capacity_of_server;
        }
        let engine = self.engine();
        let stats = engine.stats();
        if let Some(room) = engine.as_inventory().and_then(Inventory::room_bytes) {
            return Some(stats.get("data_bytes")?.saturating_add_signed(room));
        }
        let outgrows_memory = stats.get("memory_limit_bytes").is_some();
        if !outgrows_memory || engine.capabilities().strongest_durability == Durability::Memory {
            let machine = || Some(system_memory_bytes()).filter(|bytes| *bytes > 0);
            return self.settings.budget_bytes().or_else(machine);
        }
        self.host.fs.device_bytes(EngineUrl::parse(&self.settings.engine_url()).ok()?.path())
    }

    /// Where all allocated memory counts against `maxmemory`, resident pages would displace keys.
    fn limit_resident_pages(&self, engine_memory: Option<u64>, counts_usage: bool) {
        let engine_memory = engine_memory.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
        let share = engine_memory.min(self.maxmemory_bytes()) / RESIDENT_SHARE;
        let would_displace = !counts_usage && self.settings.maxmemory.get() != 0;
        let most =
            if self.data_limit.is_quota { RESIDENT_BYTES_OF_TENANT } else { RESIDENT_BYTES_MAX };
        let bytes = if would_displace { 0 } else { share.min(most) };
        self.store().set_resident_bytes_max(bytes as usize);
    }

    /// Whether the data is within its limit.
    #[inline]
    pub(crate) fn is_within_data_limit(&self) -> bool {
        // A replica holds what its primary holds.
        if !self.has_data_limit() || self.store().is_replica() {
            return true;
        }
        !self.data_limit.awaits_count.load(Ordering::Relaxed)
            && self.data_limit.evictor.has_room(self.limit_bytes(), self.data_bytes())
    }

    /// Evicts keys until the data is within its limit, or as many as may be without others waiting.
    pub fn evict_surplus(&self, tally: &mut Tally) -> impl Future<Output = ()> {
        compiled_once(async move {
            if let Err(error) = self.count_data().await {
                tracing::warn!(%error, "the data cannot be counted for maxmemory");
            }
            if self.settings.maxmemory_policy.get() == EvictionPolicy::NoEviction {
                return;
            }
            for round in 0..EVICTIONS_AT_ONCE_MAX {
                if self.is_within_data_limit() {
                    return;
                }
                match self.evict_for_a_while(Evicting::Idly, tally).await {
                    Ok(true) => {}
                    // The next look, a tenth of a second later, begins another search.
                    Ok(false) => return,
                    Err(refusal) => return tracing::debug!(%refusal, "nothing is evicted"),
                }
                if self.is_exhausted() && round >= SEARCHES_AT_ONCE_MAX {
                    return;
                }
                crate::system::rounds::next_round().await;
            }
        })
    }

    /// Whether commands that need memory are refused. A cache that evicts takes them.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        let evicts = self.settings.maxmemory_policy.get() != EvictionPolicy::NoEviction;
        !self.admits_writes() && (!evicts || self.is_exhausted())
    }

    fn is_exhausted(&self) -> bool {
        self.data_limit.evictor.is_exhausted()
    }

    /// Makes room for a command that came upon the limit; false if there is none.
    ///
    /// # Errors
    /// Those of the engine.
    #[cold]
    pub async fn make_room(&self, why: Evicting, tally: &mut Tally) -> Result<bool, Refusal> {
        let needs_memory = why == Evicting::ForWrite;
        while self.data_limit.awaits_count.load(Ordering::Relaxed) && self.inventory().is_some() {
            if !needs_memory {
                return Ok(true);
            }
            self.count_data().await?;
        }
        let evicts = self.settings.maxmemory_policy.get() != EvictionPolicy::NoEviction;
        self.store().note_expired_collections();
        if !needs_memory && self.store().may_reclaim() {
            // The reclaimer may wait for a busy key, and a read must not.
            self.store().reclaim_without_waiting(tally).await?;
            if self.store().may_reclaim() || self.is_within_data_limit() {
                return Ok(true);
            }
        }
        if !evicts || self.is_exhausted() {
            while needs_memory && self.store().may_reclaim() && !self.is_within_data_limit() {
                self.store().reclaim_step(tally).await?;
            }
            return Ok(self.admits_writes());
        }

        Ok(self.evict_for_a_while(why, tally).await? || self.admits_writes())
    }

    /// Evicts keys until the data is within its limit or one command's budget is spent. Returns
    /// false if the policy finds no key. A command leaves a long search to later ones.
    async fn evict_for_a_while(&self, why: Evicting, tally: &mut Tally) -> Result<bool, Refusal> {
        let databases = Databases {
            persistence: self,
            policy: self.settings.maxmemory_policy.get(),
            samples: usize::try_from(self.settings.maxmemory_samples.get()).unwrap_or(1),
            tally,
        };
        let budget = why.budget(self.settings.maxmemory_eviction_tenacity.get());
        let has_headroom = self.data_limit.evictor.make_room(databases, budget).await?;
        Ok(has_headroom || self.is_within_data_limit())
    }
}

/// The databases as a cache. Victims are removed under their locks, and with their notifications.
struct Databases<'a> {
    persistence: &'a Persistence,
    policy: EvictionPolicy,
    samples: usize,
    tally: &'a mut Tally,
}

impl Cache for Databases<'_> {
    type Error = Refusal;

    fn limit_bytes(&self) -> u64 {
        // The limit may be lifted while an eviction pauses.
        if !self.persistence.has_data_limit() {
            return u64::MAX;
        }
        let limit = self.persistence.limit_bytes();
        limit - (limit / HEADROOM_SHARE).min(HEADROOM_BYTES_MAX)
    }

    fn used_bytes(&self) -> u64 {
        self.persistence.data_bytes()
    }

    fn monotonic(&self) -> Duration {
        self.persistence.host.env.clock.monotonic()
    }

    fn evict_step(&mut self) -> impl Future<Output = Result<EvictionStep, Refusal>> {
        self.persistence.store().evict_step(self.policy, self.samples, self.tally)
    }

    fn pause(&mut self) -> impl Future<Output = ()> {
        crate::system::rounds::next_round()
    }
}
