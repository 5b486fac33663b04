//! [`Evictor`]: the loop that evicts keys until the data is within its limit.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::budget::{Budget, SliceProgress, Stop, Tolerance, tolerates};

/// The result of one step of an eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionStep {
    /// A key was evicted.
    Evicted,
    /// No key was evicted yet. The next step continues the search.
    Searching,
    /// All keys were searched, and none may be evicted.
    Exhausted,
}

/// Data with a limit, as one caller of an [`Evictor`] sees it.
pub trait Cache {
    /// Why a step may fail.
    type Error;

    /// Returns the limit. It may change during an eviction.
    fn limit_bytes(&self) -> u64;

    /// Returns what counts against the limit.
    fn used_bytes(&self) -> u64;

    /// Reads a clock that never steps back.
    fn monotonic(&self) -> Duration;

    /// Searches a little, and removes at most one key.
    fn evict_step(&mut self) -> impl Future<Output = Result<EvictionStep, Self::Error>>;

    /// Lets other tasks run.
    fn pause(&mut self) -> impl Future<Output = ()>;
}

/// The state of the eviction from one cache. All threads share it.
#[derive(Debug, Default)]
pub struct Evictor {
    evicted: AtomicU64,
    /// The millisecond at which a search found no victim, plus one. Zero if there has been room or
    /// a victim since.
    exhausted_at: AtomicU64,
}

impl Evictor {
    /// Returns the number of keys evicted so far.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Relaxed)
    }

    /// Returns whether a search has found no victim, and there has been no room or victim since.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        self.exhausted_at.load(Relaxed) != 0
    }

    /// Forgets a search that found no victim, for example because the policy has changed.
    #[inline]
    pub fn clear_exhaustion(&self) {
        // Every write comes here, so the cache line must stay shared between the cores.
        if self.is_exhausted() {
            self.exhausted_at.store(0, Relaxed);
        }
    }

    /// Returns whether the data is within its limit. That ends an exhaustion, because the next
    /// write may store a key that can be evicted.
    #[inline]
    pub fn has_room(&self, limit_bytes: u64, used_bytes: u64) -> bool {
        let has_room = used_bytes <= limit_bytes;
        if has_room {
            self.clear_exhaustion();
        }
        has_room
    }

    /// Evicts keys from a cache that lacks [room](Self::has_room), until it has room or the budget
    /// is spent. Returns whether the caller may go on: `false` if no key may be evicted.
    ///
    /// # Errors
    /// Those of [`Cache::evict_step`].
    pub async fn make_room<C: Cache>(
        &self,
        mut cache: C,
        budget: Budget,
    ) -> Result<bool, C::Error> {
        let mut slice = SliceProgress::default();
        let mut may_stop = budget.stop == Stop::AfterSlice;
        loop {
            if budget.backoff.is_some_and(|backoff| self.is_backing_off(&cache, backoff)) {
                return Ok(false);
            }
            let step = cache.evict_step().await?;
            match step {
                EvictionStep::Evicted => {
                    may_stop = budget.stop != Stop::Never;
                    self.evicted.fetch_add(1, Relaxed);
                    self.clear_exhaustion();
                }
                EvictionStep::Searching => {}
                EvictionStep::Exhausted => {
                    self.exhausted_at.store(cache.monotonic().as_millis() as u64 + 1, Relaxed);
                    return Ok(false);
                }
            }
            if self.is_enough(&cache, step, budget.tolerance) {
                return Ok(true);
            }
            if slice.step(budget.slice, || cache.monotonic()) {
                // Even a caller that stops pauses first: its next request has a new budget.
                cache.pause().await;
                if may_stop {
                    return Ok(true);
                }
                // Other tasks may have made room meanwhile.
                if self.has_room(cache.limit_bytes(), cache.used_bytes()) {
                    return Ok(true);
                }
                slice = SliceProgress::default();
            }
        }
    }

    fn is_backing_off(&self, cache: &impl Cache, backoff: Duration) -> bool {
        let Some(millis) = self.exhausted_at.load(Relaxed).checked_sub(1) else { return false };
        cache.monotonic().saturating_sub(Duration::from_millis(millis)) < backoff
    }

    /// Returns whether a caller may go on after `step`.
    fn is_enough(&self, cache: &impl Cache, step: EvictionStep, tolerance: Tolerance) -> bool {
        let limit_bytes = cache.limit_bytes();
        let used_bytes = cache.used_bytes();
        let is_tolerant = step == EvictionStep::Searching && tolerance == Tolerance::WhileSearching;
        self.has_room(limit_bytes, used_bytes) || is_tolerant && tolerates(limit_bytes, used_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::EvictionStep::{Evicted, Exhausted, Searching};
    use super::*;
    use crate::Slice;

    const LIMIT_BYTES: u64 = 1280;
    const STRICT: Budget = Budget {
        slice: Slice::Steps(2),
        stop: Stop::Never,
        tolerance: Tolerance::Strict,
        backoff: None,
    };

    /// A cache whose steps are prescribed. Each takes a millisecond, and a victim has one byte.
    struct Scripted {
        surplus_bytes: u64,
        script: &'static [EvictionStep],
        steps: usize,
        pauses: usize,
    }

    impl Scripted {
        fn new(surplus_bytes: u64, script: &'static [EvictionStep]) -> Self {
            Self { surplus_bytes, script, steps: 0, pauses: 0 }
        }

        fn make_room(&mut self, evictor: &Evictor, budget: Budget) -> bool {
            let mut context = Context::from_waker(Waker::noop());
            match pin!(evictor.make_room(self, budget)).poll(&mut context) {
                Poll::Ready(Ok(may_go_on)) => may_go_on,
                Poll::Pending => unreachable!("no step waits"),
            }
        }
    }

    impl Cache for &mut Scripted {
        type Error = Infallible;

        fn limit_bytes(&self) -> u64 {
            LIMIT_BYTES
        }

        fn used_bytes(&self) -> u64 {
            LIMIT_BYTES + self.surplus_bytes
        }

        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.steps as u64)
        }

        async fn evict_step(&mut self) -> Result<EvictionStep, Infallible> {
            let step = self.script[self.steps];
            self.steps += 1;
            self.surplus_bytes -= u64::from(step == Evicted);
            Ok(step)
        }

        async fn pause(&mut self) {
            self.pauses += 1;
        }
    }

    #[test]
    fn a_caller_pauses_after_each_slice_and_stops_as_its_budget_says() {
        let one_milli = Slice::Time(Duration::from_millis(1));
        for slice in [Slice::Steps(2), one_milli] {
            for (stop, steps, pauses, evicted) in
                [(Stop::AfterSlice, 2, 1, 0), (Stop::AfterVictim, 4, 2, 1), (Stop::Never, 5, 2, 2)]
            {
                let evictor = Evictor::default();
                let mut cache =
                    Scripted::new(2, &[Searching, Searching, Evicted, Searching, Evicted]);
                assert!(cache.make_room(&evictor, Budget { slice, stop, ..STRICT }));
                assert_eq!((cache.steps, cache.pauses), (steps, pauses), "{slice:?}, {stop:?}");
                assert_eq!(evictor.evicted(), evicted);
            }
        }
    }

    #[test]
    fn a_small_surplus_is_tolerated_only_after_a_step_without_a_victim() {
        let mut cache = Scripted::new(12, &[Evicted, Searching, Evicted, Searching]);
        let budget = Budget { tolerance: Tolerance::WhileSearching, ..STRICT };
        assert!(cache.make_room(&Evictor::default(), budget));
        assert_eq!((cache.steps, cache.surplus_bytes), (4, 10));
    }

    #[test]
    fn no_search_follows_a_vain_one_until_the_backoff_is_over_or_there_is_room() {
        let evictor = Evictor::default();
        let budget = Budget { backoff: Some(Duration::from_millis(2)), ..STRICT };
        let mut cache = Scripted::new(1, &[Exhausted, Searching, Searching, Exhausted, Evicted]);
        assert!(!cache.make_room(&evictor, budget));
        assert!(!cache.make_room(&evictor, budget));
        assert_eq!(cache.steps, 1);
        cache.steps += 2;
        assert!(!cache.make_room(&evictor, budget));
        assert_eq!(cache.steps, 4);
        assert!(!evictor.has_room(1, 2) && evictor.is_exhausted());
        assert!(evictor.has_room(1, 1) && !evictor.is_exhausted());
        assert!(cache.make_room(&evictor, budget));
    }
}
