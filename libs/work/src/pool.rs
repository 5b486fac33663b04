//! [`Pool`] and [`Share`]: how much memory is reserved, and how much more may be.
//!
//! A share has no fixed size. It may grow to twice of what the pool then has left, as a queue does
//! in the shared buffer of a switch. So one tenant gets two thirds, and greedy ones that come and go
//! get equal parts. Those that never release would leave next to nothing, so the last eighth is only
//! for small shares.
//!
//! The process can run short before the pool does: its other holders grow, and its allocator keeps
//! free pages. So a pool may have a [`Gauge`], as ClickHouse corrects its count by the resident size.

use std::panic::RefUnwindSafe;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

use async_lock::{Semaphore, SemaphoreGuardArc};

/// A client that holds more than this leaves a part of its share to the others.
const SMALL_BYTES: usize = 1 << 20;
/// A share or a pool keeps one part in so many for the small.
const KEPT_PARTS: usize = 8;
/// A share is small up to one part in so many of the pool.
const SMALL_SHARE_PARTS: usize = 64;
/// The gauge is read whenever one part in so many of the limit has been granted or released.
const PARTS_PER_READING: usize = 16;
/// However short the process is, one part in so many of the limit stays usable.
const LEAST_PARTS: usize = 8;

/// Returns how many more bytes the process can take, or `None` if that need not limit the pool. It
/// gets the bytes that would do, and may free memory to reach them.
pub type Gauge = Box<dyn Fn(usize) -> Option<usize> + Send + Sync>;

/// What memory is reserved for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// Long requests, with the copies that their commands make.
    Input,
    /// Replies and messages that are not sent yet.
    Replies,
    /// Queued commands, and writes that are not committed yet.
    Transactions,
    /// The values that commands read, change and compute.
    Values,
    /// The interpreters of running scripts.
    Scripts,
    /// The rows and tables of running queries.
    Queries,
    /// The former pages that writers keep for long reads.
    Snapshots,
    /// The keys that clients watch or wait for, and their subscriptions.
    Interests,
}

impl Purpose {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Input,
        Self::Replies,
        Self::Transactions,
        Self::Values,
        Self::Scripts,
        Self::Queries,
        Self::Snapshots,
        Self::Interests,
    ];

    /// Its name in statistics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Input => "input",
            Self::Replies => "replies",
            Self::Transactions => "transactions",
            Self::Values => "values",
            Self::Scripts => "scripts",
            Self::Queries => "queries",
            Self::Snapshots => "snapshots",
            Self::Interests => "interests",
        }
    }
}

/// The memory of all requests of a server.
#[derive(Default)]
pub struct Pool {
    /// 0 is no limit.
    limit: AtomicUsize,
    gauge: OnceLock<Gauge>,
    /// By so much the last reading of the gauge was below the limit.
    shortage: AtomicUsize,
    moved_since_reading: AtomicUsize,
    shares: AtomicUsize,
    turns: usize,
    reserved: AtomicUsize,
    by_purpose: [AtomicUsize; Purpose::ALL.len()],
    peak: AtomicUsize,
    refusals: AtomicU64,
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Pool").field("reserved", &self.reserved).finish_non_exhaustive()
    }
}

impl Pool {
    /// A pool without a limit. Each share lets `turns` operations be [large](crate::large_turn).
    pub fn new(turns: usize) -> Arc<Self> {
        Arc::new(Self { turns, ..Self::default() })
    }

    /// 0 is no limit. What is reserved stays so.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
        self.read_gauge();
    }

    /// Only the first call counts.
    pub fn set_gauge(&self, gauge: Gauge) {
        _ = self.gauge.set(gauge);
    }

    /// Adapts the [usable](Self::usable) limit. The pool does that by itself only while it is used.
    pub fn read_gauge(&self) {
        self.read_gauge_for(0);
    }

    fn read_gauge_for(&self, asked: usize) {
        self.moved_since_reading.store(0, Relaxed);
        let all = self.limit.load(Relaxed);
        // Twice as much, since a share gets only a part of what is usable.
        let wanted = self.reserved().saturating_add(asked).saturating_mul(2).clamp(all / 2, all);
        let room = self.gauge.get().filter(|_| all != 0).and_then(|gauge| gauge(wanted));
        let usable = room.map_or(all, |room| room.clamp(all / LEAST_PARTS, all));
        self.shortage.store(all - usable, Relaxed);
    }

    /// Comes before each decision. `bytes` is what would be granted by the last reading, so a
    /// request that waits for room causes no reading.
    pub(crate) fn renew_reading(&self, bytes: usize) {
        let moved = self.moved_since_reading.fetch_add(bytes, Relaxed).saturating_add(bytes);
        if self.limit().is_some_and(|all| moved >= all / PARTS_PER_READING) {
            self.read_gauge_for(bytes);
        }
    }

    /// The limit, or less while the process is short of memory.
    ///
    /// The pool cannot tell which reserved bytes are in use yet. So all of them must fit into what the
    /// process has left.
    pub fn usable(&self) -> Option<usize> {
        self.limit().map(|all| all.saturating_sub(self.shortage.load(Relaxed)))
    }

    /// The limit, if there is one.
    pub fn limit(&self) -> Option<usize> {
        Some(self.limit.load(Relaxed)).filter(|bytes| *bytes != 0)
    }

    /// A share for one more tenant.
    pub fn new_share(self: &Arc<Self>) -> Arc<Share> {
        self.shares.fetch_add(1, Relaxed);
        let turns = Arc::new(Semaphore::new(self.turns));
        Arc::new(Share { pool: Arc::clone(self), turns, reserved: 0.into(), refusals: 0.into() })
    }

    /// The bytes that are reserved now.
    pub fn reserved(&self) -> usize {
        self.reserved.load(Relaxed)
    }

    /// Those for one purpose.
    pub fn reserved_for(&self, purpose: Purpose) -> usize {
        self.by_purpose[purpose as usize].load(Relaxed)
    }

    /// The most that was reserved at once.
    pub fn peak(&self) -> usize {
        self.peak.load(Relaxed)
    }

    /// How often memory was refused.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Begins the peak and the count of refusals anew.
    pub fn reset_statistics(&self) {
        self.peak.store(self.reserved(), Relaxed);
        self.refusals.store(0, Relaxed);
    }
}

/// The part of a [`Pool`] that the clients of one tenant hold.
#[derive(Debug)]
pub struct Share {
    pool: Arc<Pool>,
    turns: Arc<Semaphore>,
    reserved: AtomicUsize,
    refusals: AtomicU64,
}

// No panic leaves its counters or its semaphore halfway. Each type with a reservation needs this.
impl RefUnwindSafe for Share {}

/// The right to be one of the few large operations of a share. Dropping it passes it on.
#[derive(Debug)]
pub struct Turn {
    _permit: SemaphoreGuardArc,
}

impl Share {
    /// The pool.
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// The bytes that are reserved now.
    pub fn reserved(&self) -> usize {
        self.reserved.load(Relaxed)
    }

    /// How often memory was refused.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// The most that it may hold while the other shares keep what they have.
    pub fn limit(&self) -> Option<usize> {
        self.pool.limit().map(|all| self.part_of(all, self.of_others()))
    }

    fn of_others(&self) -> usize {
        self.pool.reserved().saturating_sub(self.reserved())
    }

    fn is_alone(&self) -> bool {
        self.pool.shares.load(Relaxed) == 1
    }

    /// Its limit in a pool of `all` bytes.
    fn part_of(&self, all: usize, of_others: usize) -> usize {
        let left = all.saturating_sub(of_others);
        if self.is_alone() {
            return left;
        }
        let unkept = left.saturating_sub(all / KEPT_PARTS);
        (left / 3 * 2).min(unkept.max(all / SMALL_SHARE_PARTS))
    }

    /// The most that it may hold by a reservation after which the client holds `of_client`.
    pub(crate) fn limit_for(&self, of_client: usize) -> usize {
        let Some((all, usable)) = self.pool.limit().zip(self.pool.usable()) else {
            return usize::MAX;
        };
        let of_others = self.of_others();
        let [limit, short] =
            [all, usable].map(|it| part_for(self.part_of(it, of_others), of_client));
        // What is reserved may already exceed the usable limit. Small clients must not pay for that.
        if self.is_alone() && of_client <= SMALL_BYTES {
            return limit;
        }
        short.max(all / SMALL_SHARE_PARTS).min(limit)
    }

    /// Whether a client could get so much once all others have released theirs.
    pub(crate) fn could_hold(&self, of_client: usize) -> bool {
        self.pool.limit().is_none_or(|all| of_client <= part_for(self.part_of(all, 0), of_client))
    }

    /// Returns false, and adds nothing, if the share would then hold more than `limit`.
    pub(crate) fn try_add(&self, purpose: Purpose, bytes: usize, limit: usize) -> bool {
        let within_limit = |total: usize| total.checked_add(bytes).filter(|it| *it <= limit);
        if self.reserved.try_update(Relaxed, Relaxed, within_limit).is_err() {
            return false;
        }
        self.pool.by_purpose[purpose as usize].fetch_add(bytes, Relaxed);
        let before = self.pool.reserved.fetch_add(bytes, Relaxed);
        self.pool.peak.fetch_max(before.saturating_add(bytes), Relaxed);
        true
    }

    pub(crate) fn subtract(&self, purpose: Purpose, bytes: usize) {
        self.pool.by_purpose[purpose as usize].fetch_sub(bytes, Relaxed);
        self.pool.reserved.fetch_sub(bytes, Relaxed);
        self.pool.moved_since_reading.fetch_add(bytes, Relaxed);
        self.reserved.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn note_refusal(&self) {
        self.refusals.fetch_add(1, Relaxed);
        self.pool.refusals.fetch_add(1, Relaxed);
    }

    pub(crate) async fn turn(&self) -> Turn {
        Turn { _permit: self.turns.acquire_arc().await }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.pool.shares.fetch_sub(1, Relaxed);
    }
}

fn part_for(limit: usize, of_client: usize) -> usize {
    if of_client <= SMALL_BYTES { limit } else { limit - limit / KEPT_PARTS }
}
