//! [`AccessTable`]: when and how often keys were used.
//!
//! The table lies beside the engine, so a read changes no record. A key's hash selects a bucket of
//! eight slots, which is one cache line:
//!
//! ```text
//! slot = tag(20) | resident(1) | counter(8) | time of the last use(35)
//! ```
//!
//! The counter is logarithmic and decays, as that of Redis' LFU (Morris, "Counting large numbers of
//! events in small registers", 1978). An evicted key keeps its slot as a *ghost* until another key
//! needs it. So a key that returns continues its count, as in S3-FIFO (Yang et al., SOSP 2023).
//!
//! Slots are written without a lock, so a race may lose a use. A full bucket forgets its coldest
//! key, and a key that the table does not know counts as the coldest of all.

use std::hint::select_unpredictable;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const BUCKET_SLOTS: usize = 8;
/// A segment takes 256 KiB. A table of one segment stays in a core's cache.
const SEGMENT_BUCKETS: usize = 1 << 12;
/// The low bits of a tag select its segment.
const SEGMENTS_MAX: usize = 1 << 12;

const TIME_BITS: u32 = 35;
const TIME_MAX: u64 = (1 << TIME_BITS) - 1;
const RESIDENT: u64 = 1 << (TIME_BITS + 8);
const TAG_SHIFT: u32 = TIME_BITS + 9;
/// The unit of time.
const TICK_MILLIS: u64 = 20;
/// The time at which a table is created. Ten years lie before it, for [`AccessTable::set`], and ten
/// after it.
const TIME_START: u64 = 1 << (TIME_BITS - 1);
/// The counter of a new key. It is above zero, so that new keys are not evicted first.
const NEW_FREQUENCY: u8 = 5;

/// How frequencies are counted (Redis' `lfu-log-factor` and `lfu-decay-time`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrequencyOptions {
    /// How many accesses a step of the counter takes. Each step takes more than the one before.
    pub log_factor: u32,
    /// Minutes after which the counter falls by one. With 0 it never falls.
    pub decay_minutes: u32,
}

impl Default for FrequencyOptions {
    fn default() -> Self {
        Self { log_factor: 10, decay_minutes: 1 }
    }
}

#[derive(Default)]
#[repr(align(64))]
struct Bucket([AtomicU64; BUCKET_SLOTS]);

/// The last use and the frequency of keys, by their hashes.
pub struct AccessTable {
    /// The table doubles without a pause: a new segment is filled when it is first used.
    segments: Box<[OnceLock<Box<[Bucket]>>]>,
    /// The number of segments in use, less one.
    segment_mask: AtomicUsize,
    now: AtomicU64,
}

impl Default for AccessTable {
    fn default() -> Self {
        Self {
            segments: (0..SEGMENTS_MAX).map(|_| OnceLock::new()).collect(),
            segment_mask: AtomicUsize::new(0),
            now: AtomicU64::new(TIME_START),
        }
    }
}

impl AccessTable {
    /// The mean memory for each key that was [reserved](Self::reserve).
    pub const KEY_BYTES: u64 = 16;

    /// Advances the table's time to `elapsed` after its creation.
    #[inline]
    pub fn tick(&self, elapsed: Duration) {
        let now = TIME_START.saturating_add(ticks(elapsed)).min(TIME_MAX);
        if now > self.now() {
            self.now.fetch_max(now, Relaxed);
        }
    }

    /// Makes room for so many keys, up to about 90 million. The table never shrinks.
    #[inline]
    pub fn reserve(&self, keys: u64) {
        let full = keys.saturating_add(keys / 2) / (SEGMENT_BUCKETS * BUCKET_SLOTS) as u64;
        let last = full.min(SEGMENTS_MAX as u64 - 1) as usize;
        if last > self.segment_mask.load(Relaxed) {
            self.segment_mask.fetch_max((last + 1).next_power_of_two() - 1, Relaxed);
        }
    }

    /// Records a use of a key that is present.
    #[inline]
    pub fn note(&self, hash: u64) {
        let (slot, known) = self.claim(hash, |word| word & TIME_MAX);
        store(slot, hash, known.map_or(NEW_FREQUENCY, counter), self.now());
    }

    /// Records a use of a key that is present, and counts it. `random` returns a uniformly
    /// distributed number.
    #[inline]
    pub fn count(&self, hash: u64, options: FrequencyOptions, random: impl FnOnce() -> u64) {
        let heat = |word| u64::from(self.decayed(word, options)) << TIME_BITS | word & TIME_MAX;
        let (slot, known) = self.claim(hash, heat);
        let counted = known.map_or(NEW_FREQUENCY, |word| {
            let counter = self.decayed(word, options);
            let steps = u64::from(counter.saturating_sub(NEW_FREQUENCY));
            let is_up = random().is_multiple_of(steps * u64::from(options.log_factor) + 1);
            counter.saturating_add(u8::from(is_up))
        });
        store(slot, hash, counted, self.now());
    }

    /// Sets how long a key has been idle, and its frequency if one is given.
    pub fn set(&self, hash: u64, idle: Duration, frequency: Option<u8>) {
        let (slot, known) = self.claim(hash, |word| word & TIME_MAX);
        let frequency = frequency.or(known.map(counter)).unwrap_or(NEW_FREQUENCY);
        store(slot, hash, frequency, self.now().saturating_sub(ticks(idle)));
    }

    /// Forgets a key that was deleted.
    #[inline]
    pub fn forget(&self, hash: u64) {
        if let Some((slot, _)) = self.bucket(hash).find(hash) {
            slot.store(0, Relaxed);
        }
    }

    /// Returns the time since a key's last use. For a key that the table has forgotten, this is an
    /// estimate.
    pub fn idle_time(&self, hash: u64) -> Duration {
        let time = |slot: &AtomicU64| (slot.load(Relaxed) & TIME_MAX).max(TIME_START);
        let last = self.last_use(hash).or_else(|| self.bucket(hash).0.iter().map(time).min());
        Duration::from_millis(self.now().saturating_sub(last.unwrap_or(TIME_START)) * TICK_MILLIS)
    }

    /// Returns a key's frequency counter, decayed until now.
    pub fn frequency(&self, hash: u64, options: FrequencyOptions) -> u8 {
        self.bucket(hash).find(hash).map_or(NEW_FREQUENCY, |(_, word)| self.decayed(word, options))
    }

    /// Records that a key was evicted. Its count continues if it returns.
    pub fn make_ghost(&self, hash: u64) {
        if let Some((slot, word)) = self.bucket(hash).find(hash) {
            slot.store(word & !RESIDENT, Relaxed);
        }
    }

    /// Returns a number that orders keys by how recently they were used.
    #[inline]
    pub fn last_use(&self, hash: u64) -> Option<u64> {
        self.bucket(hash).find(hash).map(|(_, word)| word & TIME_MAX)
    }

    /// Returns a number that orders keys by their frequency, and then by how recently they were
    /// used.
    #[inline]
    pub fn heat(&self, hash: u64, options: FrequencyOptions) -> Option<u64> {
        let (_, word) = self.bucket(hash).find(hash)?;
        let recency = TIME_MAX - self.now().saturating_sub(word & TIME_MAX);
        Some(u64::from(self.decayed(word, options)) << TIME_BITS | recency)
    }

    /// Loads the buckets of some keys into the cache, so that the misses overlap.
    #[inline]
    pub fn prefetch(&self, hashes: impl Iterator<Item = u64>) {
        hashes.for_each(|hash| ferrokit_primitives::prefetch(self.bucket(hash)));
    }

    #[inline]
    fn now(&self) -> u64 {
        self.now.load(Relaxed)
    }

    #[inline]
    fn decayed(&self, word: u64, options: FrequencyOptions) -> u8 {
        let idle_minutes = self.now().saturating_sub(word & TIME_MAX) / (60_000 / TICK_MILLIS);
        let steps = (idle_minutes as u32).checked_div(options.decay_minutes).unwrap_or(0);
        counter(word).saturating_sub(u8::try_from(steps).unwrap_or(u8::MAX))
    }

    /// Returns a key's slot and its word. An unknown key gets a free slot, or else that of the
    /// oldest ghost, or else that of the key with the least `heat`.
    #[inline]
    fn claim(&self, hash: u64, heat: impl Fn(u64) -> u64) -> (&AtomicU64, Option<u64>) {
        let bucket = self.bucket(hash);
        if let Some((slot, word)) = bucket.find(hash) {
            return (slot, Some(word));
        }
        let segment_bits = (self.segment_mask.load(Relaxed) as u64) << TAG_SHIFT;
        let worth = |word: u64| {
            let heat = if word & RESIDENT == 0 { word & TIME_MAX } else { heat(word) };
            // Such a key has belonged to another segment since the table doubled.
            let has_left = (word ^ hash) & segment_bits != 0;
            select_unpredictable(has_left, 0, word & RESIDENT | heat)
        };
        // With the index in its lowest bits, the least number is found without a branch.
        let slots = BUCKET_SLOTS as u64;
        let ranks = bucket.0.iter().zip(0..).map(|(it, at)| worth(it.load(Relaxed)) * slots + at);
        let least = ranks.fold(u64::MAX, u64::min);
        (&bucket.0[(least % slots) as usize], None)
    }

    #[inline]
    fn bucket(&self, hash: u64) -> &Bucket {
        let number = (hash >> TAG_SHIFT) as usize & self.segment_mask.load(Relaxed);
        &self.segment(number)[hash as usize % SEGMENT_BUCKETS]
    }

    #[inline]
    fn segment(&self, number: usize) -> &[Bucket] {
        self.segments[number].get_or_init(|| self.new_segment(number))
    }

    /// Copies the segment that had the keys of a new one.
    #[cold]
    fn new_segment(&self, number: usize) -> Box<[Bucket]> {
        let Some(top_bit) = number.checked_ilog2() else {
            return (0..SEGMENT_BUCKETS).map(|_| Bucket::default()).collect();
        };
        let copy =
            |bucket: &Bucket| Bucket(bucket.0.each_ref().map(|slot| slot.load(Relaxed).into()));
        self.segment(number ^ 1 << top_bit).iter().map(copy).collect()
    }
}

impl Bucket {
    #[inline]
    fn find(&self, hash: u64) -> Option<(&AtomicU64, u64)> {
        // The words with this tag form a range, less the 0 of a free slot. That takes one comparison.
        let first = (hash >> TAG_SHIFT << TAG_SHIFT).max(1);
        let last = hash | ((1 << TAG_SHIFT) - 1);
        let mut words = self.0.iter().map(|slot| (slot, slot.load(Relaxed)));
        words.find(|(_, word)| word.wrapping_sub(first) <= last - first)
    }
}

#[inline]
fn store(slot: &AtomicU64, hash: u64, counter: u8, time: u64) {
    let word = hash >> TAG_SHIFT << TAG_SHIFT | RESIDENT | u64::from(counter) << TIME_BITS | time;
    // The cache line of a hot key stays shared between the cores while nothing changes.
    if slot.load(Relaxed) != word {
        slot.store(word, Relaxed);
    }
}

fn counter(word: u64) -> u8 {
    (word >> TIME_BITS) as u8
}

#[inline]
fn ticks(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX) / TICK_MILLIS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mixed;

    #[test]
    fn idle_time_is_since_the_last_use() {
        let table = AccessTable::default();
        let secs = Duration::from_secs;
        table.tick(secs(100));
        table.note(mixed(1));
        table.set(mixed(2), secs(1000), None);
        table.tick(secs(160));
        assert_eq!([1, 2, 3].map(|key| table.idle_time(mixed(key))), [60, 1060, 160].map(secs));
    }

    #[test]
    fn frequencies_grow_ever_more_slowly_and_decay() {
        let table = AccessTable::default();
        let options = FrequencyOptions::default();
        let hash = mixed(1);
        (1..=1000).for_each(|seed| table.count(hash, options, || mixed(seed)));
        let counter = table.frequency(hash, options);
        assert!((12..25).contains(&counter), "{counter} after 1000 uses");
        table.tick(Duration::from_secs(180));
        assert_eq!(table.frequency(hash, options), counter - 3);
    }

    #[test]
    fn an_evicted_key_continues_its_count_and_a_deleted_one_does_not() {
        let table = AccessTable::default();
        let options = FrequencyOptions::default();
        let count_both = || [1, 2].map(|key| table.count(mixed(key), options, || mixed(1)));
        count_both();
        table.make_ghost(mixed(1));
        table.forget(mixed(2));
        count_both();
        assert_eq!([1, 2].map(|key| table.frequency(mixed(key), options)), [6, 5]);
    }

    #[test]
    fn the_lowest_and_the_highest_tags_are_told_from_their_neighbours_and_from_free_slots() {
        let table = AccessTable::default();
        let highest = u64::MAX >> TAG_SHIFT;
        for hash in [1, 0, highest - 1, highest].map(|tag| tag << TAG_SHIFT) {
            assert_eq!(table.last_use(hash), None);
            table.note(hash);
            assert_eq!(table.last_use(hash), Some(TIME_START));
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many keys")]
    fn a_table_that_grows_remembers_nearly_all_keys() {
        let table = AccessTable::default();
        for key in 1..=200_000 {
            table.reserve(key);
            table.note(mixed(key));
        }
        let known = (1..=200_000).filter(|key| table.last_use(mixed(*key)).is_some()).count();
        assert!(known > 188_000, "{known}");
    }
}
