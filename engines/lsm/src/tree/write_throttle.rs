//! [`WriteThrottle`]: slows writers down before they would have to stop.
//!
//! Writers stop when no memtable is left, or when level 0 is full (a write stall). To avoid that,
//! they are slowed earlier: once half of the memtables are full, or level 0 has `level0_slow_files`
//! tables. Their rate is such that the remaining room lasts until the next flush, or compaction of
//! level 0, makes room again. As the room shrinks, the rate falls with it: writers use up only a
//! part of what remains, and stop only if the jobs do. If the jobs keep up, writers are not slowed.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_primitives::lock;

use super::leaky_bucket::LeakyBucket;
use crate::config::LsmConfig;
use crate::lookup::View;

/// A writer that is ahead of the rate by less than this is not delayed: a short sleep costs more
/// than it delays.
const AHEAD_MAX: Duration = Duration::from_millis(2);
/// The longest delay of one write.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// The rate is computed for at least this part of a memtable, so that it never reaches zero.
const ROOM_SHARE_MIN: u64 = 16;

#[derive(Debug, Default)]
pub(crate) struct WriteThrottle {
    flush: ReliefTime,
    level0: ReliefTime,
    /// Bytes that had been written into memtables at the last look.
    written: Mutex<u64>,
    bucket: LeakyBucket,
    /// The last rate, for the statistics.
    bytes_per_s: AtomicU64,
}

/// How full memtables and level 0 are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Load {
    /// Bytes of the active memtable.
    active_bytes: u64,
    sealed: usize,
    level0: usize,
    flushes: u64,
}

impl Load {
    #[inline]
    pub(crate) fn of(view: &View) -> Self {
        Self {
            active_bytes: view.active.filled_bytes() as u64,
            sealed: view.sealed.len(),
            level0: view.table_set.level0_runs(),
            flushes: view.flushes,
        }
    }

    /// Whether there are more memtables than even deletes may fill while flushes fail.
    pub(crate) fn is_overfull(&self, config: &LsmConfig) -> bool {
        self.sealed > config.sealed_max() + 1
    }

    /// Whether writers have to stop.
    #[inline]
    pub(crate) fn is_full(&self, config: &LsmConfig) -> bool {
        self.lacks_memtables(config) || self.level0 >= config.level0_stop_files
    }

    /// Whether all memtables are full.
    #[inline]
    pub(crate) fn lacks_memtables(&self, config: &LsmConfig) -> bool {
        self.sealed >= config.sealed_max()
    }

    /// Whether writers are slowed.
    #[inline]
    pub(crate) fn is_high(&self, config: &LsmConfig) -> bool {
        self.sealed * 2 >= config.sealed_max() || self.level0 >= config.level0_slow_files
    }

    /// About the bytes written into memtables since the engine was opened.
    fn written(&self, config: &LsmConfig) -> u64 {
        let full = self.flushes + self.sealed as u64;
        full * config.memtable_bytes as u64 + self.active_bytes
    }
}

impl WriteThrottle {
    /// How long a writer has to wait now.
    pub(crate) fn delay(&self, load: Load, config: &LsmConfig, now: Duration) -> Duration {
        let pace = self.pace(load, config, now);
        let written = load.written(config);
        let before = std::mem::replace(&mut *lock(&self.written), written);
        let ahead = self.bucket.add(now, written.saturating_sub(before), pace);
        if ahead < AHEAD_MAX { Duration::ZERO } else { ahead.min(DELAY_MAX) }
    }

    /// The rate that writers may keep, in bytes per second.
    fn pace(&self, load: Load, config: &LsmConfig, now: Duration) -> f64 {
        let memtable = config.memtable_bytes as u64;
        let lasting = |memtables: usize, relief: &ReliefTime| {
            let room = (memtables as u64 * memtable).saturating_sub(load.active_bytes);
            let time = relief.duration(now).as_secs_f64();
            room.max(memtable / ROOM_SHARE_MIN) as f64 / time
        };
        let mut pace = lasting(config.sealed_max().saturating_sub(load.sealed), &self.flush);
        if load.level0 >= config.level0_slow_files {
            let left = config.level0_stop_files.saturating_sub(load.level0 + load.sealed);
            pace = pace.min(lasting(left, &self.level0));
        }
        let shown = if pace.is_finite() { pace as u64 } else { 0 };
        self.bytes_per_s.store(shown, Ordering::Relaxed);
        pace
    }

    /// Notes a change of the view: a seal, a flush or a compaction.
    pub(crate) fn change(&self, before: Load, after: Load, config: &LsmConfig, now: Duration) {
        if after.flushes > before.flushes {
            self.flush.end(now);
        }
        if after.sealed > 0 {
            self.flush.begin(now);
        }
        if after.level0 < before.level0 {
            self.level0.end(now);
        }
        if after.level0 >= config.level0_compact_files {
            self.level0.begin(now);
        }
        // Two things do not count as written: writes from before the throttle acted, and the unused
        // rest of a memtable that was sealed early.
        let was = before.written(config);
        let is = after.written(config);
        let mut written = lock(&self.written);
        *written =
            if before.is_high(config) { written.wrapping_add(is).wrapping_sub(was) } else { is };
        drop(written);
        if !after.is_high(config) {
            self.bytes_per_s.store(0, Ordering::Relaxed);
        }
    }

    /// The current rate limit of writers; 0 if there is none.
    pub(crate) fn bytes_per_s(&self) -> u64 {
        self.bytes_per_s.load(Ordering::Relaxed)
    }
}

/// How long a flush, or a compaction of level 0, takes to make room.
#[derive(Debug, Default)]
struct ReliefTime {
    last_nanos: AtomicU64,
    /// When the need for room began, plus one; 0 if there is none.
    since_nanos: AtomicU64,
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl ReliefTime {
    fn begin(&self, now: Duration) {
        if self.since_nanos.load(Ordering::Relaxed) == 0 {
            self.since_nanos.store(nanos(now) + 1, Ordering::Relaxed);
        }
    }

    fn end(&self, now: Duration) {
        let since = self.since_nanos.swap(0, Ordering::Relaxed);
        if since > 0 {
            self.last_nanos.store((nanos(now) + 1).saturating_sub(since), Ordering::Relaxed);
        }
    }

    /// The duration of the last one, or of the current one if that has already taken longer.
    fn duration(&self, now: Duration) -> Duration {
        let since = self.since_nanos.load(Ordering::Relaxed);
        let until_now = if since == 0 { 0 } else { (nanos(now) + 1).saturating_sub(since) };
        Duration::from_nanos(self.last_nanos.load(Ordering::Relaxed).max(until_now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMTABLE: u64 = 1 << 20;
    const MILLI: Duration = Duration::from_millis(1);

    /// Simulates writers at full speed. A flush takes `flush_ms`, a compaction of all of level 0
    /// `compact_ms`. Returns the bytes written in each second.
    fn run(flush_ms: u64, compact_ms: u64, seconds: u64) -> Vec<u64> {
        const WRITE_BYTES: u64 = 1000;
        let config = LsmConfig { memtable_bytes: MEMTABLE as usize, ..LsmConfig::new("d") };
        let throttle = WriteThrottle::default();
        let mut load = Load { active_bytes: 0, sealed: 0, level0: 0, flushes: 0 };
        let mut flushed_at = None;
        let mut compacted_at = None;
        let mut compacting = 0;
        let mut now = Duration::ZERO;
        let mut next_write = Duration::ZERO;
        let mut written = vec![0; seconds as usize];
        while now.as_secs() < seconds {
            let before = load;
            if flushed_at.is_some_and(|at| at <= now) {
                load = Load {
                    sealed: load.sealed - 1,
                    level0: load.level0 + 1,
                    flushes: load.flushes + 1,
                    ..load
                };
                flushed_at = None;
            }
            if compacted_at.is_some_and(|at| at <= now) {
                load.level0 -= compacting;
                compacted_at = None;
            }
            if load.active_bytes >= MEMTABLE {
                load = Load { active_bytes: 0, sealed: load.sealed + 1, ..load };
            }
            if load != before {
                throttle.change(before, load, &config, now);
            }
            if load.sealed > 0 && flushed_at.is_none() {
                flushed_at = Some(now + MILLI * flush_ms as u32);
            }
            if load.level0 >= config.level0_compact_files && compacted_at.is_none() {
                compacted_at = Some(now + MILLI * compact_ms as u32);
                compacting = load.level0;
            }
            assert!(!load.is_full(&config), "writers stop after {now:?}: {load:?}");
            if next_write <= now {
                let delay = if load.is_high(&config) {
                    throttle.delay(load, &config, now)
                } else {
                    Duration::ZERO
                };
                assert!(delay <= DELAY_MAX);
                next_write = now + delay;
                if delay.is_zero() {
                    load.active_bytes += WRITE_BYTES;
                    written[now.as_secs() as usize] += WRITE_BYTES;
                }
            }
            // A write takes 10 us: 100 MB/s.
            now += Duration::from_micros(10);
        }
        written
    }

    #[test]
    fn writers_keep_the_rate_of_the_jobs_and_never_stop() {
        // First the flushes limit writers, to 2.6 MB/s; then the compactions of level 0 do.
        for (flush_ms, compact_ms) in [(400, 100), (20, 4000)] {
            let written = run(flush_ms, compact_ms, 60);
            assert!(written.iter().all(|bytes| *bytes > 0), "{written:?}");
            // By then the throttle knows how long the jobs take.
            let later = &written[40..];
            let least = later.iter().min().unwrap();
            let most = later.iter().max().unwrap();
            assert!(most / least <= 3, "{written:?}");
        }
    }

    #[test]
    fn the_unused_rest_of_a_memtable_does_not_count_as_written() {
        let config = LsmConfig { memtable_bytes: MEMTABLE as usize, ..LsmConfig::new("d") };
        let throttle = WriteThrottle::default();
        let second = Duration::from_secs(1);
        let level0 = config.level0_slow_files;
        let busy = Load { active_bytes: 1000, sealed: 0, level0, flushes: 9 };
        // Level 0 gets room once a second, and needs it.
        throttle.change(Load { level0: level0 - 1, ..busy }, busy, &config, second);
        throttle.change(Load { level0: level0 + 1, ..busy }, busy, &config, second * 2);
        let sealed = Load { active_bytes: 0, sealed: 1, ..busy };
        throttle.change(busy, sealed, &config, second * 2);
        let written = |bytes| Load { active_bytes: bytes, ..sealed };
        assert_eq!(throttle.delay(written(1000), &config, second * 2), Duration::ZERO);
        assert!(throttle.delay(written(MEMTABLE), &config, second * 2) > AHEAD_MAX);
    }

    #[test]
    fn writers_are_not_slowed_if_the_jobs_keep_up() {
        let written = run(9, 30, 3);
        assert!(written.iter().all(|bytes| *bytes > 98_000_000), "{written:?}");
    }
}
