//! [`DataLimit`]: `maxmemory`, the most that data may take, and what happens there.
//!
//! What counts is the engine's own figure `data_bytes`, where it has one; for an engine that keeps
//! its entries in allocated memory, what the process has allocated. The figure of an engine is
//! asked for a few times a second, and whenever a command would be refused by it.
//!
//! An engine may give the space of deleted keys back long after they were deleted. So that
//! deletions make room at once, as in Redis, its figure is corrected by how many keys are left: see
//! [`DataSize`].

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{KeyspaceId, Op, Tier};
use ferrokit_redis::eviction::{EvictionPolicy, EvictionStep};
use ferrokit_redis::{Refusal, Tally};

use crate::allocator::allocated_bytes;
use crate::client::lock;
use crate::shared::Shared;

/// Others have their turn after so much of an eviction without an end.
const SLICE: Duration = Duration::from_micros(500);

/// The eviction budget after a change of the limit, and for each tenth of a second, as a multiple
/// of one command's budget.
const EVICTIONS_AT_ONCE_MAX: usize = 64;

/// The same while the policy finds no key to evict.
const SEARCHES_AT_ONCE_MAX: usize = 8;

/// A refused command asks the engine for its size again, but only after a pause this many times as
/// long as the last query took.
const MEASURING_PART: u32 = 10;

/// Pages of an engine in memory count as a whole while they are being filled or emptied.
const PARTIAL_PAGES_BYTES: u64 = 8 << 20;

/// The engine's figure.
const DATA_BYTES: &str = "data_bytes";

/// Stands for the figure of an engine that has none.
const NO_FIGURE: u64 = u64::MAX;

/// How long a command may evict at a tenacity: a little, more and more, without an end.
fn eviction_time_max(tenacity: i64) -> Option<Duration> {
    let micros = match tenacity {
        ..=10 => 50 * tenacity.max(0),
        11..100 => (500.0 * 1.15_f64.powi((tenacity - 10) as i32)) as i64,
        _ => return None,
    };
    Some(Duration::from_micros(micros.unsigned_abs()))
}

/// How much data there is, by an engine's figure that still holds what was deleted.
#[derive(Debug, Default, Clone, Copy)]
struct DataSize {
    /// The engine's figure.
    stored_bytes: u64,
    /// Keys, where their number is known at once.
    keys: Option<u64>,
    /// The estimate.
    bytes: u64,
}

impl DataSize {
    /// What was stored since is added. Keys that are gone are taken to have been of mean size,
    /// until the engine's figure tells more.
    fn next(self, stored_bytes: u64, keys: Option<u64>) -> Self {
        let added = stored_bytes.saturating_sub(self.stored_bytes);
        let mut bytes = (self.bytes + added).min(stored_bytes);
        if let (Some(before), Some(now)) = (self.keys, keys)
            && now < before
        {
            let left = u128::from(self.bytes) * u128::from(now) / u128::from(before);
            bytes = bytes.min(u64::try_from(left).unwrap_or(u64::MAX));
        }
        Self { stored_bytes, keys, bytes }
    }
}

/// What is known of the data's size.
#[derive(Debug)]
pub(crate) struct DataLimit {
    /// The engine's own figure, corrected; or [`NO_FIGURE`].
    engine_bytes: AtomicU64,
    size: Mutex<DataSize>,
    /// Commands do without a new figure until then.
    measured_until: Mutex<Duration>,
    /// Keys evicted.
    evicted: AtomicU64,
    /// The policy found no key to evict in all databases: commands are refused without a search.
    is_exhausted: AtomicBool,
}

impl Default for DataLimit {
    fn default() -> Self {
        Self {
            engine_bytes: AtomicU64::new(NO_FIGURE),
            size: Mutex::default(),
            measured_until: Mutex::default(),
            evicted: AtomicU64::new(0),
            is_exhausted: AtomicBool::new(false),
        }
    }
}

impl DataLimit {
    /// Keys evicted so far.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }
}

impl Shared {
    /// Bytes that count against `maxmemory`.
    pub(crate) fn data_bytes(&self) -> u64 {
        match self.data_limit.engine_bytes.load(Ordering::Relaxed) {
            NO_FIGURE => allocated_bytes(),
            bytes => bytes,
        }
    }

    /// Asks the engine for its figure.
    pub(crate) fn measure_data(&self) {
        if self.settings.maxmemory.get() == 0 {
            // INFO is not to show how much there was when there was a limit.
            return self.data_limit.engine_bytes.store(NO_FIGURE, Ordering::Relaxed);
        }
        let clock = &self.host.env.clock;
        let began = clock.monotonic();
        let bytes = match self.engine.stats().get(DATA_BYTES) {
            None => NO_FIGURE,
            Some(stored) => {
                let keys = self.count_keys();
                let mut size = lock(&self.data_limit.size);
                *size = size.next(stored, keys);
                // An engine in memory collects what was deleted before it is half of all.
                let is_certain = self.frees_later() || keys == Some(0);
                let uncollected = (stored / 2).saturating_sub(PARTIAL_PAGES_BYTES);
                if is_certain { size.bytes } else { size.bytes.max(uncollected) }
            }
        };
        self.data_limit.engine_bytes.store(bytes, Ordering::Relaxed);
        let ended = clock.monotonic();
        let pause = ended.saturating_sub(began) * MEASURING_PART;
        *lock(&self.data_limit.measured_until) = ended.saturating_add(pause);
    }

    /// Whether the engine gives the space of deleted keys back only by and by, as that of files.
    fn frees_later(&self) -> bool {
        self.engine.capabilities().tiers.iter().any(|tier| *tier != Tier::Memory)
    }

    /// The keys of all databases; `None` where an engine would have to count them.
    fn count_keys(&self) -> Option<u64> {
        (0..self.store.databases())
            .map(|id| match self.engine.keyspace_len(KeyspaceId(id)) {
                Op::Ready(Ok(len)) => Some(len.entries),
                _ => None,
            })
            .sum()
    }

    /// Refuses policies that would empty the store: space that is only given back by and by, as
    /// that of files, tempts an eviction to go on and on.
    pub(crate) fn apply_data_limit(&self) -> Result<(), &'static str> {
        let policy = self.settings.maxmemory_policy.get();
        if self.frees_later() && policy != EvictionPolicy::NoEviction {
            return Err(
                "this engine gives the space of deleted keys back only later: at maxmemory \
                        it can refuse writes (noeviction), but not evict",
            );
        }
        let options = ferrokit_redis::FrequencyOptions {
            log_factor: u32::try_from(self.settings.lfu_log_factor.get()).unwrap_or(u32::MAX),
            decay_minutes: u32::try_from(self.settings.lfu_decay_time.get()).unwrap_or(u32::MAX),
        };
        self.store.set_frequency_counting(policy.counts_frequencies().then_some(options));
        self.data_limit.is_exhausted.store(false, Ordering::Relaxed);
        self.measure_data();
        Ok(())
    }

    /// Whether the data is within its limit.
    #[inline]
    pub(crate) fn is_within_data_limit(&self) -> bool {
        let limit = self.settings.maxmemory.get();
        limit == 0 || self.data_bytes() <= limit
    }

    /// Evicts keys until the data is within its limit, or as many as may be without others waiting.
    pub(crate) async fn evict_surplus(&self, tally: &mut Tally) {
        if self.settings.maxmemory_policy.get() == EvictionPolicy::NoEviction {
            return;
        }
        for round in 0..EVICTIONS_AT_ONCE_MAX {
            if self.is_within_data_limit() {
                return self.data_limit.is_exhausted.store(false, Ordering::Relaxed);
            }
            match self.evict_for_a_while(tally).await {
                Ok(true) => {}
                // The next look, a tenth of a second later, begins another search.
                Ok(false) => return,
                Err(refusal) => return tracing::debug!(%refusal, "nothing is evicted"),
            }
            if self.is_exhausted() && round >= SEARCHES_AT_ONCE_MAX {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    fn is_exhausted(&self) -> bool {
        self.data_limit.is_exhausted.load(Ordering::Relaxed)
    }

    /// Makes room for a command that came upon the limit; false if there is none.
    ///
    /// # Errors
    /// Those of the engine.
    #[cold]
    pub(crate) async fn make_room(&self, tally: &mut Tally) -> Result<bool, Refusal> {
        // Keys may have been deleted since the engine was asked.
        if self.host.env.clock.monotonic() >= *lock(&self.data_limit.measured_until) {
            self.measure_data();
        }
        if self.is_within_data_limit() {
            self.data_limit.is_exhausted.store(false, Ordering::Relaxed);
            return Ok(true);
        }
        let evicts = self.settings.maxmemory_policy.get() != EvictionPolicy::NoEviction;
        if !evicts || self.is_exhausted() {
            return Ok(false);
        }
        self.evict_for_a_while(tally).await
    }

    /// Evicts keys until the data is within its limit or one command's budget is spent. Returns
    /// false if the policy finds no key.
    async fn evict_for_a_while(&self, tally: &mut Tally) -> Result<bool, Refusal> {
        let policy = self.settings.maxmemory_policy.get();
        let samples = usize::try_from(self.settings.maxmemory_samples.get()).unwrap_or(1);
        let clock = &self.host.env.clock;
        let time_max = eviction_time_max(self.settings.maxmemory_eviction_tenacity.get());
        let mut slice_ends = clock.monotonic().saturating_add(time_max.unwrap_or(SLICE));
        loop {
            match self.store.evict_step(policy, samples, tally).await? {
                EvictionStep::Evicted => {
                    self.data_limit.evicted.fetch_add(1, Ordering::Relaxed);
                    self.data_limit.is_exhausted.store(false, Ordering::Relaxed);
                    self.measure_data();
                }
                EvictionStep::Searching => {}
                EvictionStep::Exhausted => {
                    self.data_limit.is_exhausted.store(true, Ordering::Relaxed);
                    return Ok(false);
                }
            }
            if self.is_within_data_limit() {
                return Ok(true);
            }
            if clock.monotonic() >= slice_ends {
                if time_max.is_some() {
                    return Ok(true);
                }
                tokio::task::yield_now().await;
                slice_ends = clock.monotonic().saturating_add(SLICE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_keys_count_no_more_though_the_engine_still_stores_them() {
        let full = DataSize::default().next(1000, Some(100));
        assert_eq!(full.bytes, 1000);
        // A deletion may itself take space at first.
        let half = full.next(1010, Some(50));
        assert_eq!(half.bytes, 500);
        // What is written then counts, and what the engine frees later is not taken off twice.
        let more = half.next(1110, Some(60));
        assert_eq!(more.bytes, 600);
        let collected = more.next(610, Some(60));
        assert_eq!(collected.bytes, 600);
        assert_eq!(collected.next(610, Some(0)).bytes, 0);
    }

    #[test]
    fn the_estimate_never_exceeds_the_size_that_the_engine_reports() {
        let one_large = DataSize::default().next(1_000_000, Some(2)).next(10, Some(1));
        assert_eq!(one_large.bytes, 10);
        let uncounted = one_large.next(500, None);
        assert_eq!(uncounted.bytes, 500);
        assert_eq!(uncounted.next(600, Some(3)).bytes, 600);
    }
}
