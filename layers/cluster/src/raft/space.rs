//! [`Space`]: the free bytes of a node's device, and the reserve that the node keeps there.
//!
//! | free bytes | the node |
//! |---|---|
//! | below twice the log's size | is *full*: it does not count towards a majority with room |
//! | below the log's size | refuses entries and images that would grow its data |
//! | none | uses the reserve, for votes, for what it has acknowledged, and for what frees space |

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_storage::{Log, LogPosition};
use tokio::time::Instant;

use crate::lock;
use crate::planted::{self, Fault};

/// The reserve is this fraction of the log's size.
const RESERVE_FRACTION: u64 = 4;
const RESERVE_BYTES_MIN: u64 = 256 << 10;
/// The device is asked again after this time, or when the log has grown by this fraction of its size.
const READING_TIME: Duration = Duration::from_millis(100);
const READING_FRACTION: u64 = 16;
/// An entry lies in the Raft log, in the engine's log, and in the engine's files.
const ENTRY_COPIES: u64 = 3;

/// The room on a node's device.
pub struct Space {
    files: Arc<Log>,
    log_bytes: u64,
    is_engine_full: AtomicBool,
    /// The bytes that arriving images are going to take.
    claimed: AtomicU64,
    reading: Mutex<Option<Reading>>,
}

#[derive(Clone, Copy)]
struct Reading {
    free_bytes: Option<u64>,
    is_full: bool,
    time: Instant,
    log_end: LogPosition,
}

/// Keeps other images from counting on the same bytes.
pub(super) struct Claim(Arc<Space>, u64);

impl Space {
    /// Blocks while it allocates the reserve.
    pub(super) fn open(files: Arc<Log>, log_bytes: u64) -> Arc<Self> {
        let space = Self {
            files,
            log_bytes,
            is_engine_full: false.into(),
            claimed: 0.into(),
            reading: Mutex::default(),
        };
        space.size_reserve();
        Arc::new(space)
    }

    /// The free bytes without the reserve, if the file system tells them.
    pub fn free_bytes(&self) -> Option<u64> {
        self.read().free_bytes
    }

    /// The node is full with fewer free bytes than these.
    pub fn full_below_bytes(&self) -> u64 {
        2 * self.log_bytes
    }

    /// Whether the device is nearly full, or the engine is.
    pub fn is_full(&self) -> bool {
        self.read().is_full || self.is_engine_full()
    }

    /// Whether the engine refuses writes, whatever the device says. A quota or a data limit does that.
    pub fn is_engine_full(&self) -> bool {
        self.is_engine_full.load(Ordering::Relaxed)
    }

    /// Tells whether [the engine is full](Self::is_engine_full).
    pub fn set_engine_full(&self, is_full: bool) {
        self.is_engine_full.store(is_full, Ordering::Relaxed);
    }

    /// The size of the largest growing entry that a leader should count on this node for.
    pub fn room_bytes(&self) -> u64 {
        let reading = self.read();
        if reading.is_full { 0 } else { self.spare_bytes_at(reading) / ENTRY_COPIES }
    }

    /// Whether a follower takes growing entries of this size without being needed.
    pub(super) fn has_room_for(&self, entry_bytes: u64) -> bool {
        entry_bytes <= self.spare_bytes() / ENTRY_COPIES
    }

    /// The bytes that growth may take.
    pub(super) fn spare_bytes(&self) -> u64 {
        self.spare_bytes_at(self.read())
    }

    /// The bytes that urgent work may take. A part of the reserve stays for votes and clears.
    pub(super) fn usable_bytes(&self) -> u64 {
        let usable = self.files.reserve().usable_bytes().unwrap_or(u64::MAX);
        usable - (usable / 2).min(self.reserve_bytes() / 3)
    }

    pub(super) fn claimed_bytes(&self) -> u64 {
        self.claimed.load(Ordering::Relaxed)
    }

    pub(super) fn claim(self: &Arc<Self>, bytes: u64) -> Claim {
        self.claimed.fetch_add(bytes, Ordering::Relaxed);
        Claim(Arc::clone(self), bytes)
    }

    /// Whether a log of this length should be shortened ahead of its time.
    pub(super) fn is_log_too_long(&self, length: u64) -> bool {
        let Reading { free_bytes, is_full, .. } = self.read();
        let may_not_fit = free_bytes.is_some_and(|free| free < self.log_bytes);
        length > self.reserve_bytes() / 4 && (may_not_fit || is_full && length > self.log_bytes)
    }

    /// Whether the device is full, and the reserve is used up or was never made.
    pub(super) fn lacks_reserve(&self) -> bool {
        let reserve = self.files.reserve();
        let bytes = self.reserve_bytes();
        self.is_full() && (reserve.goal_bytes() < bytes || !reserve.has_with_free(bytes / 4))
    }

    pub(super) fn reserve_bytes(&self) -> u64 {
        (self.log_bytes / RESERVE_FRACTION).max(RESERVE_BYTES_MIN)
    }

    /// Gives the reserve its size, unless the device needs those bytes now. From then on the log
    /// refills it. Blocks if it changes the file.
    pub(super) fn size_reserve(&self) {
        if planted::is(Fault::FullFollowerTakesAll) {
            return;
        }
        let reserve = self.files.reserve();
        let goal = self.reserve_bytes();
        let is_affordable = || reserve.free_bytes().is_none_or(|free| free >= 2 * goal);
        if reserve.goal_bytes() > goal || reserve.goal_bytes() < goal && is_affordable() {
            reserve.set_goal(goal);
            self.files.refill_reserve();
        }
    }

    fn spare_bytes_at(&self, reading: Reading) -> u64 {
        let free = if self.is_engine_full() { 0 } else { reading.free_bytes.unwrap_or(u64::MAX) };
        free.saturating_sub(self.log_bytes)
    }

    fn read(&self) -> Reading {
        let last = *lock(&self.reading);
        let log_end = self.files.end();
        let is_fresh = |last: &Reading| {
            last.time.elapsed() < READING_TIME
                && log_end.0 < last.log_end.0 + self.log_bytes / READING_FRACTION
        };
        if let Some(last) = last.filter(is_fresh) {
            return last;
        }
        // Each change of the condition makes the controller plan, so a full node needs a little more.
        let hysteresis = if last.is_some_and(|it| it.is_full) { self.log_bytes / 8 } else { 0 };
        let free_bytes = self.files.reserve().free_bytes();
        let is_full = free_bytes.is_some_and(|free| free < self.full_below_bytes() + hysteresis);
        *lock(&self.reading).insert(Reading { free_bytes, is_full, time: Instant::now(), log_end })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.claimed.fetch_sub(self.1, Ordering::Relaxed);
    }
}
