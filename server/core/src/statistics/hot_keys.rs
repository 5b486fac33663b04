//! [`HotKeys`]: finds the keys that take the most time and traffic, from HOTKEYS START to STOP.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::{Slot, SlotSet};

use crate::system::lock;
use crate::system::process::ProcessTime;

/// The most keys that a ranking keeps.
const COUNTERS_MAX: usize = 2048;
/// A longer key is counted by its start.
const KEY_BYTES_MAX: usize = 1024;

/// The heaviest keys of a sequence, by the algorithm of Misra and Gries with weights.
///
/// When all counters are in use, each loses their median. So a sum is exact for up to
/// [`COUNTERS_MAX`] keys, and otherwise too low by at most a thousandth of all weight.
#[derive(Clone, Default)]
pub(crate) struct Ranking(HashMap<Box<[u8]>, u64>);

impl Ranking {
    fn add(&mut self, key: &[u8], weight: u64) {
        let key = &key[..key.len().min(KEY_BYTES_MAX)];
        if let Some(sum) = self.0.get_mut(key) {
            *sum += weight;
            return;
        }
        if self.0.len() == COUNTERS_MAX {
            let mut sums: Vec<u64> = self.0.values().copied().collect();
            let median = *sums.select_nth_unstable(COUNTERS_MAX / 2).1;
            self.0.retain(|_, sum| *sum > median);
            self.0.values_mut().for_each(|sum| *sum -= median);
        }
        self.0.insert(key.into(), weight);
    }

    /// Returns the heaviest keys with their sums, the heaviest first.
    pub(crate) fn top(&self, count: usize) -> Vec<(&[u8], u64)> {
        let mut all: Vec<_> = self.0.iter().map(|(key, sum)| (&**key, *sum)).collect();
        all.sort_unstable_by_key(|&(key, sum)| (std::cmp::Reverse(sum), key));
        all.truncate(count);
        all
    }
}

/// The time and the traffic of requests.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub nanos: u64,
    pub bytes: u64,
}

impl Usage {
    fn add(&mut self, other: Self) {
        self.nanos += other.nanos;
        self.bytes += other.bytes;
    }
}

/// One collection, with its options.
#[derive(Clone, Default)]
pub(crate) struct Collection {
    /// How many keys are reported.
    pub count: usize,
    /// One of so many requests counts for its keys.
    pub(crate) sample_ratio: u64,
    pub slots: Option<SlotSet>,
    pub(crate) duration: Option<Duration>,
    /// Each is present if it was asked for.
    pub(crate) by_nanos: Option<Ranking>,
    pub(crate) by_bytes: Option<Ranking>,
    pub began_at: UnixMillis,
    /// The monotonic time and the processor time, at its start and at its end.
    pub(crate) began: (Duration, ProcessTime),
    pub(crate) ended: Option<(Duration, ProcessTime)>,
    pub(crate) of_all: Usage,
    pub(crate) of_slots: Usage,
    pub(crate) of_sampled: Usage,
}

/// The running or the last collection.
#[derive(Default)]
pub(crate) struct HotKeys {
    is_active: AtomicBool,
    collection: Mutex<Option<Collection>>,
}

impl HotKeys {
    /// Whether requests must be [counted](Self::count).
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// Begins a collection, or with `None` drops the last one. Returns `false` if one is running.
    pub(crate) fn replace(&self, now: Duration, next: Option<Collection>) -> bool {
        self.with(now, |collection| {
            let is_idle = collection.as_ref().is_none_or(|it| it.ended.is_some());
            if is_idle {
                *collection = next;
            }
            is_idle
        })
    }

    /// Returns whether a collection was running.
    pub(crate) fn stop(&self, now: Duration) -> bool {
        self.with(now, |collection| {
            let running = collection.as_mut().filter(|it| it.ended.is_none());
            running.map(|it| it.ended = Some((now, ProcessTime::now()))).is_some()
        })
    }

    pub(crate) fn last(&self, now: Duration) -> Option<Collection> {
        self.with(now, |collection| collection.clone())
    }

    /// Counts a request. Its keys share its usage, if the random number puts it into the sample.
    pub(crate) fn count(
        &self,
        now: Duration,
        usage: Usage,
        (slot, keys): (Option<Slot>, &[&[u8]]),
        random: u64,
    ) {
        self.with(now, |collection| {
            let Some(it) = collection.as_mut().filter(|it| it.ended.is_none()) else { return };
            it.of_all.add(usage);
            if it.slots.as_ref().is_some_and(|slots| slot.is_none_or(|slot| !slots.contains(slot)))
            {
                return;
            }
            it.of_slots.add(usage);
            if !random.is_multiple_of(it.sample_ratio) {
                return;
            }
            it.of_sampled.add(usage);
            for (ranking, weight) in
                [(&mut it.by_nanos, usage.nanos), (&mut it.by_bytes, usage.bytes)]
            {
                let Some(ranking) = ranking else { continue };
                keys.iter().for_each(|key| ranking.add(key, weight / keys.len() as u64));
            }
        });
    }

    /// Ends a collection whose duration is over, before `work` sees it.
    fn with<T>(&self, now: Duration, work: impl FnOnce(&mut Option<Collection>) -> T) -> T {
        let mut collection = lock(&self.collection);
        if let Some(it) = collection.as_mut().filter(|it| it.ended.is_none())
            && let Some(end) = it.duration.map(|duration| it.began.0 + duration)
            && end <= now
        {
            it.ended = Some((end, ProcessTime::now()));
        }
        let outcome = work(&mut collection);
        let is_active = collection.as_ref().is_some_and(|it| it.ended.is_none());
        self.is_active.store(is_active, Ordering::Relaxed);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heavy_key_is_found_among_many_light_ones_in_bounded_memory() {
        let mut ranking = Ranking::default();
        for number in 0..20_000_u32 {
            ranking.add(&number.to_be_bytes(), 10);
            ranking.add(b"heavy", 1);
        }
        let [(b"heavy", sum)] = ranking.top(1)[..] else { panic!("{:?}", ranking.top(1)) };
        assert!((20_000 - 220..=20_000).contains(&sum), "{sum}");
        assert!(ranking.0.len() <= COUNTERS_MAX);
    }

    #[test]
    fn a_collection_ends_after_its_duration() {
        let at = Duration::from_secs;
        let hot_keys = HotKeys::default();
        let timed = Collection { sample_ratio: 2, duration: Some(at(5)), ..Collection::default() };
        assert!(hot_keys.replace(at(0), Some(timed)) && !hot_keys.replace(at(1), None));
        for (secs, random) in [(3, 0), (4, 1), (5, 0)] {
            hot_keys.count(at(secs), Usage { nanos: 1, bytes: 1 }, (None, &[]), random);
        }
        let last = hot_keys.last(at(9)).unwrap();
        assert_eq!((last.of_all.bytes, last.of_sampled.bytes), (2, 1));
        assert!(!hot_keys.is_active() && !hot_keys.stop(at(9)));
    }
}
