//! What commits and joins need to know of their store: its writer, its clock and its epoch.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ferrokit_engine::{Clock, Env, UnixMillis};

use super::wire::Wire;
use super::{Copying, Counters, Phase, Scope};
use crate::crdt::{Epoch, Stamp, Time, Writer};
use crate::planted::{self, Fault};

const ROUNDS_PER_EPOCH: u64 = 16;
const ROUNDS_BEHIND_MAX: u64 = 6;
const COUNT_BITS: u32 = 16;
const DEFAULT_SKEW_MS: u64 = 5000;

/// A step that all stores take together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Round(pub u64);

impl Round {
    /// The round of a new store.
    pub const FIRST: Self = Self::first_of(Epoch(8));

    /// Returns the round with which an epoch begins.
    pub const fn first_of(epoch: Epoch) -> Self {
        Self(epoch.0.saturating_mul(ROUNDS_PER_EPOCH))
    }

    /// Returns the epoch of the round.
    pub fn epoch(self) -> Epoch {
        Epoch(self.0 / ROUNDS_PER_EPOCH)
    }

    /// Returns whether a store in this round is too far behind one in `other` to merge with it.
    pub(crate) fn is_outdated_by(self, other: Self) -> bool {
        self.0 + ROUNDS_BEHIND_MAX < other.0 && !planted::is(Fault::NeverOutdated)
    }
}

impl Wire for Round {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        // The bound keeps sums of rounds from overflowing.
        u64::take(rest).filter(|round| *round < 1 << 60).map(Self)
    }
}

impl Time {
    /// The time of the wall clock that it has followed.
    pub(crate) fn to_millis(self) -> UnixMillis {
        UnixMillis(self.0 >> COUNT_BITS)
    }
}

/// One run of one primary. All threads share it.
pub struct Local {
    name: String,
    scope: Scope,
    writer: AtomicU64,
    clock: Arc<dyn Clock>,
    skew_ms_max: AtomicU64,
    /// `i64::MAX` if it is not known.
    slowest_offset_ms: AtomicI64,
    has_expired_early: AtomicBool,
    time: AtomicU64,
    epoch: AtomicU64,
    last_unsettled: AtomicU64,
    awaits_merge: AtomicBool,
    is_detached: AtomicBool,
    copying: ArcSwapOption<Copying>,
    /// What it has done.
    pub counters: Counters,
}

impl Local {
    /// Returns a new writer, which is live in the first epoch.
    pub fn new(name: &str, scope: Scope, env: &Env) -> Self {
        let mut writer = Writer(env.random.next_u64().max(1));
        if planted::is(Fault::SameWriter) {
            writer = Writer(name.bytes().map(u64::from).sum());
        }
        Self {
            name: name.to_owned(),
            scope,
            writer: AtomicU64::new(writer.0),
            clock: Arc::clone(&env.clock),
            skew_ms_max: AtomicU64::new(DEFAULT_SKEW_MS),
            slowest_offset_ms: AtomicI64::new(i64::MAX),
            has_expired_early: AtomicBool::new(false),
            time: AtomicU64::new(0),
            epoch: AtomicU64::new(Round::FIRST.epoch().0),
            last_unsettled: AtomicU64::new(0),
            awaits_merge: AtomicBool::new(false),
            is_detached: AtomicBool::new(false),
            copying: ArcSwapOption::empty(),
            counters: Counters::default(),
        }
    }

    /// Returns the name of the region.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the shared keys.
    #[inline]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Returns the id of this run.
    pub fn writer(&self) -> Writer {
        Writer(self.writer.load(Ordering::Relaxed))
    }

    /// Goes on as another writer. All keys are locked.
    pub(crate) fn renew_writer(&self, env: &Env) {
        self.writer.store(env.random.next_u64().max(1), Ordering::Relaxed);
    }

    /// Returns a time above all earlier ones. The time just before it is never returned either.
    pub fn tick(&self) -> Time {
        let wall = self.clock.timestamp().0 << COUNT_BITS;
        if self.time.load(Ordering::Relaxed) < wall {
            self.time.fetch_max(wall, Ordering::SeqCst);
        }
        Time(self.time.fetch_add(2, Ordering::SeqCst) + 2)
    }

    /// Returns the stamp of a new change. The caller has reserved its number in the log.
    pub fn stamp(&self) -> Stamp {
        Stamp { time: self.tick(), writer: self.writer(), epoch: self.epoch() }
    }

    /// Follows the time of another writer, as far as the allowed skew.
    pub fn observe(&self, time: Time) {
        if planted::is(Fault::ClockFollows) {
            self.time.fetch_max(time.0, Ordering::SeqCst);
        }
        if time.0 > self.time.load(Ordering::Relaxed) {
            let limit_ms = self.clock.timestamp().0 + self.skew_ms_max.load(Ordering::Relaxed);
            self.time.fetch_max(time.0.min(limit_ms << COUNT_BITS), Ordering::SeqCst);
        }
    }

    /// Sets how far [`observe`](Self::observe) goes beyond the wall clock.
    pub fn set_max_clock_skew(&self, skew: Duration) {
        // Centuries would overflow the time.
        self.skew_ms_max.store(skew.as_millis().min(1 << 40) as u64, Ordering::Relaxed);
    }

    /// Sets the slowest wall clock of the other regions, less this store's monotonic clock. So a
    /// leap of the own wall clock shows at once.
    pub fn set_slowest_clock(&self, offset_ms: Option<i64>) {
        self.slowest_offset_ms.store(offset_ms.unwrap_or(i64::MAX), Ordering::Relaxed);
    }

    /// Returns whether a deadline has passed only because this clock is further ahead of another
    /// region's than is allowed.
    pub fn is_expired_early(&self, deadline: UnixMillis) -> bool {
        let elapsed_ms = self.clock.monotonic().as_millis() as u64;
        let allowed_ms = elapsed_ms + self.skew_ms_max.load(Ordering::Relaxed);
        let offset_ms = self.slowest_offset_ms.load(Ordering::Relaxed);
        deadline.0 > allowed_ms.saturating_add_signed(offset_ms)
            && deadline <= self.clock.timestamp()
    }

    /// Says that the store lacks a key for that reason. It copies once the clocks agree again.
    pub fn note_early_expiry(&self) {
        self.has_expired_early.store(true, Ordering::Relaxed);
    }

    /// Returns whether an early expiry was noted since the last call.
    pub fn take_early_expiry(&self) -> bool {
        self.has_expired_early.swap(false, Ordering::Relaxed)
    }

    /// Returns the present epoch.
    pub fn epoch(&self) -> Epoch {
        Epoch(self.epoch.load(Ordering::SeqCst))
    }

    /// Enters an epoch.
    pub fn set_epoch(&self, epoch: Epoch) {
        self.epoch.store(epoch.0, Ordering::SeqCst);
        // A store that joins a mesh can go back.
        self.last_unsettled.fetch_min(epoch.0, Ordering::Relaxed);
    }

    /// Says that a shadow was written, so that the rounds go on until it can settle.
    pub fn note_unsettled(&self) {
        let epoch = self.epoch().0;
        if self.last_unsettled.load(Ordering::Relaxed) != epoch {
            self.last_unsettled.store(epoch, Ordering::Relaxed);
        }
    }

    /// Returns the epoch of the last [`note_unsettled`](Self::note_unsettled), or 0.
    pub fn last_unsettled(&self) -> Epoch {
        Epoch(self.last_unsettled.load(Ordering::Relaxed))
    }

    /// Whether the store may have a writer's later change without an earlier one.
    pub fn may_have_gaps(&self) -> bool {
        self.awaits_merge.load(Ordering::SeqCst) || self.copying.load().is_some()
    }

    /// Says whether another store has begun a session anew, and has yet to end its merge.
    pub fn set_awaits_merge(&self, awaits_merge: bool) {
        self.awaits_merge.store(awaits_merge, Ordering::SeqCst);
    }

    /// Whether the store is a copy that must not act as its region.
    pub(crate) fn is_detached(&self) -> bool {
        self.is_detached.load(Ordering::Relaxed)
    }

    pub(crate) fn set_detached(&self, is_detached: bool) {
        self.is_detached.store(is_detached, Ordering::Relaxed);
    }

    /// Returns the phase.
    pub fn phase(&self) -> Phase {
        self.copying.load_full().map_or(Phase::Live, Phase::Copying)
    }

    /// Enters a phase. A copy begins, with its epoch, while all keys are locked.
    pub fn set_phase(&self, phase: Phase) {
        self.copying.store(match phase {
            Phase::Live => None,
            Phase::Copying(copying) => Some(copying),
        });
    }
}
