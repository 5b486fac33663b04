//! [`Pool`] and [`Share`]: how much memory is reserved, and how much more may be.
//!
//! A share has no fixed size. It may grow to twice of what the pool then has left, as a queue does
//! in the shared buffer of a switch. So one tenant gets two thirds, and greedy ones that come and go
//! get equal parts. Those that never release would leave next to nothing, so the last eighth is only
//! for small shares.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use async_lock::{Semaphore, SemaphoreGuardArc};

/// A client that holds more than this leaves a part of its share to the others.
const SMALL_BYTES: usize = 1 << 20;
/// A share or a pool keeps one part in so many for the small.
const KEPT_PARTS: usize = 8;
/// A share is small up to one part in so many of the pool.
const SMALL_SHARE_PARTS: usize = 64;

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
        }
    }
}

/// The memory of all requests of a server.
#[derive(Debug, Default)]
pub struct Pool {
    /// 0 is no limit.
    limit: AtomicUsize,
    shares: AtomicUsize,
    turns: usize,
    reserved: AtomicUsize,
    by_purpose: [AtomicUsize; Purpose::ALL.len()],
    peak: AtomicUsize,
    refusals: AtomicU64,
}

impl Pool {
    /// A pool without a limit. Each share lets `turns` operations be [large](crate::large_turn).
    pub fn new(turns: usize) -> Arc<Self> {
        Arc::new(Self { turns, ..Self::default() })
    }

    /// 0 is no limit. What is reserved stays so.
    pub fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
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
        let of_others = self.pool.reserved().saturating_sub(self.reserved());
        self.limit_beside(of_others)
    }

    fn limit_beside(&self, of_others: usize) -> Option<usize> {
        let all = self.pool.limit()?;
        let left = all.saturating_sub(of_others);
        if self.pool.shares.load(Relaxed) == 1 {
            return Some(left);
        }
        let unkept = left.saturating_sub(all / KEPT_PARTS);
        Some((left / 3 * 2).min(unkept.max(all / SMALL_SHARE_PARTS)))
    }

    /// The most that it may hold by a reservation after which the client holds `of_client`.
    pub(crate) fn limit_for(&self, of_client: usize) -> usize {
        self.limit().map_or(usize::MAX, |limit| part_for(limit, of_client))
    }

    /// Whether a client could get so much once all others have released theirs.
    pub(crate) fn could_hold(&self, of_client: usize) -> bool {
        self.limit_beside(0).is_none_or(|limit| of_client <= part_for(limit, of_client))
    }

    /// Returns false, and adds nothing, if the share would then hold more than `limit`.
    pub(crate) fn try_add(&self, purpose: Purpose, bytes: usize, limit: usize) -> bool {
        let within_limit = |total: usize| total.checked_add(bytes).filter(|it| *it <= limit);
        if self.reserved.fetch_update(Relaxed, Relaxed, within_limit).is_err() {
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
