//! [`ExpirySchedule`]: where and when the [expiry cycle](crate::expiry) has to look.
//!
//! Lock order: a key, then `deadlines`, then a stripe's list of watches.

mod fields;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{KeyspaceId, SweepCursor, UnixMillis};
use ferrokit_primitives::lock;

use self::fields::FieldSchedule;
use super::Store;
use crate::concurrency::stripes::{Stripes, WatchFlag};
use crate::layout::header::Header;
use crate::listeners::events::{EventClass, Interest};

/// Deadlines kept.
const DEADLINES_MAX: usize = 100_000;
/// Up to this many deadlines, outdated ones are not looked for.
pub(crate) const OUTDATED_MIN: usize = 1024;
pub(crate) const WANTS_EXPIRED: Interest = Interest::in_events(EventClass::EXPIRED);

/// Statistics about the expiries of a database, from the last complete round of sweeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ExpiryFigures {
    /// Keys with an expiry.
    pub keys: u64,
    /// Their mean remaining time to live, in milliseconds.
    pub mean_ttl_ms: u64,
}

/// The expiry schedule of a store: which databases have expiries, and the deadlines.
pub(crate) struct ExpirySchedule {
    /// Two bits for each database. The lower half says that it needs another round, and the upper
    /// half that one is running.
    may_expire: AtomicU64,
    is_paused: AtomicBool,
    rounds: Mutex<Vec<Round>>,
    deadlines: Mutex<Deadlines>,
    expired: AtomicU64,
    fields: FieldSchedule,
}

impl ExpirySchedule {
    /// At first every database may have expiries. A round through it shows whether it has.
    pub(crate) fn new(databases: u32) -> Self {
        Self {
            may_expire: AtomicU64::new(u32::MAX.into()),
            is_paused: AtomicBool::new(false),
            rounds: Mutex::new(vec![Round::default(); databases as usize]),
            deadlines: Mutex::default(),
            expired: AtomicU64::new(0),
            fields: FieldSchedule::new(databases),
        }
    }

    fn bit(keyspace: KeyspaceId) -> u64 {
        1_u32.checked_shl(keyspace.0).unwrap_or(0).into()
    }

    fn running_bit(keyspace: KeyspaceId) -> u64 {
        Self::bit(keyspace) << 32
    }

    /// A write that sets an expiry from here on asks for another round.
    pub(crate) fn begin_round(&self, keyspace: KeyspaceId) {
        self.may_expire.fetch_or(Self::running_bit(keyspace), Ordering::AcqRel);
        self.may_expire.fetch_and(!Self::bit(keyspace), Ordering::AcqRel);
    }

    /// Keeps a round's state for the next step, or ends the round.
    pub(crate) fn keep_round(&self, keyspace: KeyspaceId, round: Round) {
        if round.cursor.is_start() {
            if round.last.keys > 0 {
                self.note_database(keyspace);
            }
            self.may_expire.fetch_and(!Self::running_bit(keyspace), Ordering::AcqRel);
        }
        if let Some(place) = lock(&self.rounds).get_mut(keyspace.0 as usize) {
            *place = round;
        }
    }

    /// Restarts the round of a database, because the database was swapped or the round failed.
    pub(crate) fn forget_round(&self, keyspace: KeyspaceId) {
        self.fields.sweep_again(keyspace);
        if let Some(round) = lock(&self.rounds).get_mut(keyspace.0 as usize) {
            *round = Round::default();
        }
        self.may_expire.fetch_or(Self::bit(keyspace), Ordering::AcqRel);
    }

    /// Records that a write sets an expiry in this database.
    #[inline]
    pub(crate) fn note_database(&self, keyspace: KeyspaceId) {
        let bit = Self::bit(keyspace);
        if self.may_expire.load(Ordering::Relaxed) & bit == 0 {
            self.may_expire.fetch_or(bit, Ordering::AcqRel);
        }
    }

    pub(crate) fn fields(&self) -> &FieldSchedule {
        &self.fields
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// A copy of a database's round, to be [kept](Self::keep_round) after the next sweep.
    pub(crate) fn round(&self, keyspace: KeyspaceId) -> Option<Round> {
        lock(&self.rounds).get(keyspace.0 as usize).cloned()
    }

    /// Whether a deadline is unknown, and there is room for it.
    pub(crate) fn wants_deadline(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) -> bool {
        let deadlines = lock(&self.deadlines);
        deadlines.by_time.len() < DEADLINES_MAX
            && !deadlines.by_time.contains_key(&(at, keyspace, key.into()))
    }

    pub(crate) fn count_expired(&self) {
        self.expired.fetch_add(1, Ordering::Relaxed);
    }

    fn pop_due(&self, now: UnixMillis) -> Option<(Deadline, Arc<WatchFlag>)> {
        let mut deadlines = lock(&self.deadlines);
        let due = deadlines.by_time.first_entry().filter(|first| first.key().0 <= now)?;
        Some(due.remove_entry())
    }

    #[cfg(test)]
    pub(crate) fn deadline_count(&self) -> usize {
        lock(&self.deadlines).by_time.len()
    }

    #[cfg(test)]
    pub(crate) fn drop_outdated_deadlines(&self, stripes: &Stripes) {
        lock(&self.deadlines).drop_outdated(stripes);
    }
}

/// A round of sweeps over one database.
#[derive(Debug, Clone, Default)]
pub(crate) struct Round {
    pub(crate) cursor: SweepCursor,
    pub(crate) keys: u64,
    pub(crate) ttl_ms: u64,
    pub(crate) last: ExpiryFigures,
}

type Deadline = (UnixMillis, KeyspaceId, Box<[u8]>);

#[derive(Default)]
struct Deadlines {
    /// Each with the flag of its watch.
    by_time: BTreeMap<Deadline, Arc<WatchFlag>>,
    /// Keys that were evicted since outdated deadlines were last dropped.
    evicted: usize,
    /// The number of deadlines that were left then.
    left: usize,
}

impl Deadlines {
    /// Drops the deadlines of keys that were written since.
    fn drop_outdated(&mut self, stripes: &Stripes) {
        self.by_time.retain(|(_, keyspace, key), flag| {
            let is_outdated = flag.is_touched();
            if is_outdated {
                stripes.unwatch(*keyspace, key, flag);
            }
            !is_outdated
        });
        self.left = self.by_time.len();
        self.evicted = 0;
    }
}

/// A key whose deadline has passed.
pub(crate) struct DueKey {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Box<[u8]>,
    /// Whether a write has outdated the deadline.
    pub(crate) was_written: bool,
}

impl Store {
    /// Whether deadlines are recorded.
    #[inline]
    pub(crate) fn keeps_deadlines(&self) -> bool {
        let interest = self.interest();
        // A replica learns of an expiry from its primary.
        (interest.includes(WANTS_EXPIRED) || interest.includes(Interest::MODIFICATIONS))
            && !self.is_replica()
    }

    /// Records an expiry that the holder of the key's claim has written.
    pub(crate) fn note_expiry(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) {
        self.expiry_schedule().note_database(keyspace);
        if self.keeps_deadlines() {
            self.keep_deadline(keyspace, key, at);
        }
    }

    /// Records the deadline of a key that was just written. Called before the key's stripe is
    /// released, and after the write has touched the watches on the key.
    #[cold]
    pub(crate) fn keep_deadline(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) {
        let mut deadlines = lock(&self.expiry_schedule().deadlines);
        if deadlines.by_time.len() >= OUTDATED_MIN.max(2 * deadlines.left) {
            deadlines.drop_outdated(self.stripes());
        }
        let deadline = (at, keyspace, key.into());
        if let Some(flag) = deadlines.by_time.get(&deadline) {
            // The write has kept the expiry, so the deadline still holds.
            return flag.clear();
        }
        if deadlines.by_time.len() >= DEADLINES_MAX {
            return;
        }
        let flag = Arc::default();
        self.stripes().watch(keyspace, key, &flag);
        deadlines.by_time.insert(deadline, flag);
    }

    /// Records that a key was evicted: its deadline should be dropped before it is due.
    pub(crate) fn note_evicted(&self) {
        let mut deadlines = lock(&self.expiry_schedule().deadlines);
        deadlines.evicted += 1;
        if deadlines.evicted * 2 >= deadlines.by_time.len() {
            deadlines.drop_outdated(self.stripes());
        }
    }

    /// Pauses or resumes the cycle. Expired keys are absent in any case.
    pub fn pause_expiry_cycle(&self, is_paused: bool) {
        self.expiry_schedule().is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Whether the cycle visits a database.
    pub fn may_expire(&self, keyspace: KeyspaceId) -> bool {
        let bits = ExpirySchedule::bit(keyspace) | ExpirySchedule::running_bit(keyspace);
        self.expiry_schedule().may_expire.load(Ordering::Acquire) & bits != 0
    }

    /// Statistics about the expiries of a database.
    pub fn expiry_figures(&self, keyspace: KeyspaceId) -> ExpiryFigures {
        let rounds = lock(&self.expiry_schedule().rounds);
        rounds.get(keyspace.0 as usize).map(|round| round.last).unwrap_or_default()
    }

    /// The number of expired keys for which a notification was sent.
    pub fn told_expired(&self) -> u64 {
        self.expiry_schedule().expired.load(Ordering::Relaxed)
    }

    /// False if the cycle has nothing to do until the next write.
    pub fn has_cycle_work(&self) -> bool {
        let schedule = self.expiry_schedule();
        if (0..self.databases()).any(|id| self.may_expire(KeyspaceId(id))) {
            return true;
        }
        let has_deadlines = !lock(&schedule.deadlines).by_time.is_empty();
        let has_pages = self.reclaimer().has_pages() || self.may_reclaim();
        !self.is_replica() && (has_deadlines || has_pages || !schedule.fields.is_empty())
    }

    /// Whether notifications of expired keys are due. The cycle sends them within a tenth of a
    /// second. A caller that finds a key absent can send them at once.
    #[inline]
    pub fn has_due_expiries(&self) -> bool {
        self.keeps_deadlines() && self.is_deadline_due()
    }

    #[cold]
    fn is_deadline_due(&self) -> bool {
        let now = self.now();
        let deadlines = lock(&self.expiry_schedule().deadlines);
        deadlines.by_time.keys().next().is_some_and(|(at, ..)| *at <= now)
    }

    /// Removes the earliest deadline and its watch, if it has passed.
    pub(crate) fn take_due_key(&self) -> Option<DueKey> {
        let ((_, keyspace, key), flag) = self.expiry_schedule().pop_due(self.now())?;
        self.stripes().unwatch(keyspace, &key, &flag);
        Some(DueKey { keyspace, key, was_written: flag.is_touched() })
    }

    #[inline]
    pub(crate) fn expiry_schedule(&self) -> &ExpirySchedule {
        &self.expiry_schedule
    }

    /// Schedules the deadline of a stored value, if it has one.
    pub(crate) fn schedule_fields_of(&self, keyspace: KeyspaceId, key: &[u8], stored: &[u8]) {
        if let Some(deadline) = Header::of(stored).and_then(|header| header.deadline) {
            self.expiry_schedule().fields().add(keyspace, key, deadline);
        }
    }
}
