//! [`ExpirySchedule`]: where and when the [expiry cycle](crate::expiry) has to look.

mod expired;
mod fields;
mod late;
pub(crate) mod search;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

use ferrokit_engine::{Expiries, KeyspaceId, UnixMillis};
use ferrokit_primitives::lock;

use self::expired::ExpiredKeys;
use self::fields::FieldSchedule;
pub(crate) use self::fields::FieldState;
use self::search::ExpirySearch;
use super::Store;
use crate::concurrency::key_name::KeyName;
use crate::listeners::events::{ClientId, Event, EventClass, Interest};
use crate::listeners::notice::{Holds, Notice};

pub(crate) const WANTS_EXPIRED: Interest = Interest::in_events(EventClass::EXPIRED);
const EXPIRED: Event = Event::new(EventClass::EXPIRED, "expired");

/// Statistics about the expiries of a database. They may be estimates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ExpiryFigures {
    /// Keys with an expiry.
    pub keys: u64,
    /// Their mean remaining time to live, in milliseconds.
    pub mean_ttl_ms: u64,
}

/// What a store knows of expiries, beside the engine's index.
pub(crate) struct ExpirySchedule {
    has_index: bool,
    /// An engine works harder for a listener, so a store listens only once that is of use.
    listening: Once,
    expired: Arc<ExpiredKeys>,
    /// While the cycle is paused, it holds one of the [pauses](Store::begin_expiry_pause).
    pause: Mutex<Option<Weak<()>>>,
    search: ExpirySearch,
    fields: FieldSchedule,
}

impl ExpirySchedule {
    pub(super) fn new(databases: u32, has_index: bool) -> Self {
        Self {
            has_index,
            listening: Once::new(),
            expired: Arc::default(),
            pause: Mutex::default(),
            search: ExpirySearch::new(databases),
            fields: FieldSchedule::new(),
        }
    }

    pub(crate) fn fields(&self) -> &FieldSchedule {
        &self.fields
    }

    pub(crate) fn is_paused(&self) -> bool {
        lock(&self.pause).is_some()
    }

    pub(crate) fn count_expired(&self) {
        self.expired.count.fetch_add(1, Ordering::Relaxed);
    }
}

impl Store {
    /// Pauses or resumes the cycle. Expired keys are absent in any case.
    pub fn pause_expiry_cycle(&self, is_paused: bool) {
        *lock(&self.expiry_schedule.pause) = is_paused.then(|| self.begin_expiry_pause());
    }

    /// Whether a database may have keys with an expiry.
    pub fn may_expire(&self, keyspace: KeyspaceId) -> bool {
        match self.own_engine().as_expiries() {
            Some(index) => index.summary(keyspace).is_some(),
            None => self.expiry_search().includes(keyspace),
        }
    }

    /// Statistics about the expiries of a database.
    pub fn expiry_figures(&self, keyspace: KeyspaceId) -> ExpiryFigures {
        let Some(index) = self.own_engine().as_expiries() else {
            return self.expiry_search().round(keyspace).unwrap_or_default().last;
        };
        let Some(summary) = index.summary(keyspace) else { return ExpiryFigures::default() };
        let mean_ttl_ms = summary.mean_expire_at.0.saturating_sub(self.now().0);
        ExpiryFigures { keys: summary.entries, mean_ttl_ms }
    }

    /// The number of keys that have expired, since the first cycle or [interest](Self::set_interest).
    /// Without an [index](Expiries), only those for which a notification was sent.
    pub fn told_expired(&self) -> u64 {
        self.expiry_schedule.expired.count.load(Ordering::Relaxed)
    }

    /// The number of expired keys whose notifications were dropped, because the engine had got 16 MiB
    /// ahead of the cycle. The observer has heard of a flush instead.
    pub fn untold_expired(&self) -> u64 {
        self.expiry_schedule.expired.untold.load(Ordering::Relaxed)
    }

    /// False if the cycle has nothing to do until the next write.
    pub fn has_cycle_work(&self) -> bool {
        self.next_cycle_work().is_some()
    }

    /// False if the cycle has nothing to do for so long, or until the next write.
    pub fn has_cycle_work_within(&self, time: Duration) -> bool {
        let now = self.now();
        self.next_cycle_work()
            .is_some_and(|at| Duration::from_millis(at.0.saturating_sub(now.0)) <= time)
    }

    fn next_cycle_work(&self) -> Option<UnixMillis> {
        const AT_ONCE: Option<UnixMillis> = Some(UnixMillis(0));
        let may_expire = (0..self.databases()).any(|id| self.may_expire(KeyspaceId(id)));
        let index = self.own_engine().as_expiries();
        if may_expire && index.is_none() {
            return AT_ONCE;
        }
        if self.is_replica() {
            return None;
        }
        let has_reclaiming = self.may_reclaim() || self.reclaimer().is_unsettled();
        if has_reclaiming || self.has_due_expiries() || self.expiry_search().has_deadlines() {
            return AT_ONCE;
        }
        // The whole store also removes the keys of the parts that have no store.
        let of_keys = index.filter(|_| may_expire || !self.is_part()).and_then(Expiries::next_due);
        of_keys.into_iter().chain(self.expiry_schedule.fields.next_at()).min()
    }

    /// Whether notifications of expired keys are due. The cycle sends them within a tenth of a
    /// second. A caller that finds a key absent can send them at once.
    #[inline]
    pub fn has_due_expiries(&self) -> bool {
        self.has_expired_keys()
            || self.expiry_schedule.expired.late.has_any()
            || self.keeps_deadlines() && self.is_deadline_due()
    }

    /// The index, if the cycle may use it. It removes the keys of all stores on the engine, so the
    /// others search while one of them has paused its cycle.
    pub(crate) fn usable_expiry_index(&self) -> Option<&dyn Expiries> {
        self.own_engine().as_expiries().filter(|_| !self.is_any_cycle_paused())
    }

    /// Has the engine report the keys that expire.
    pub(crate) fn listen_to_expiries(&self) {
        let ExpirySchedule { listening, expired, .. } = &self.expiry_schedule;
        listening.call_once(|| {
            if let Some(index) = self.own_engine().as_expiries() {
                let databases = KeyspaceId(0)..KeyspaceId(self.databases());
                index.listen(databases, Arc::downgrade(expired) as _);
            }
        });
    }

    pub(super) fn note_interest_in_expiries(&self) {
        self.expiry_schedule.expired.is_wanted.store(self.wants_expired(), Ordering::Release);
        self.listen_to_expiries();
    }

    #[inline]
    fn wants_expired(&self) -> bool {
        let interest = self.interest();
        interest.includes(WANTS_EXPIRED) || interest.includes(Interest::MODIFICATIONS)
    }

    /// Whether the listeners have yet to learn of keys that the engine has reported.
    #[inline]
    pub(crate) fn has_expired_keys(&self) -> bool {
        self.expiry_schedule.expired.has_any()
    }

    /// Records an expiry that the holder of the key has written.
    #[inline]
    pub(crate) fn note_expiry(&self, database: KeyspaceId, key: &[u8], at: UnixMillis) {
        self.note_expiry_with_clock(database, key, at, || self.now());
    }

    /// The same for keys that share a reading of the clock, which must follow their write.
    #[inline]
    pub(crate) fn note_expiry_with_clock(
        &self,
        database: KeyspaceId,
        key: &[u8],
        at: UnixMillis,
        now: impl FnOnce() -> UnixMillis,
    ) {
        let ExpirySchedule { has_index, listening, search, .. } = &self.expiry_schedule;
        search.note_database(database);
        if self.keeps_deadlines() {
            self.keep_deadline(database, key, at);
        } else if *has_index && listening.is_completed() && at <= now() {
            self.note_late_key(database, key);
        }
    }

    #[cold]
    fn note_late_key(&self, database: KeyspaceId, key: &[u8]) {
        let expired = &self.expiry_schedule.expired;
        // Of so many, hardly any was stored in time.
        if database.0 < self.databases() && !expired.late.add(database, key) {
            expired.add(database, key);
        }
    }

    /// The keys whose expiry had passed when their write ended, and that the engine has not reported.
    pub(crate) fn late_keys(&self) -> Vec<KeyName> {
        self.expiry_schedule.expired.late.names()
    }

    /// Reports such a key after it was read, unless the engine has done that.
    pub(crate) fn report_late_key(&self, name: &KeyName) {
        let expired = &self.expiry_schedule.expired;
        let writes = expired.late.take(name, usize::MAX);
        (0..writes).for_each(|_| expired.add(name.keyspace, &name.key));
    }

    pub(crate) fn expired_key_count(&self) -> usize {
        self.expiry_schedule.expired.waiting()
    }

    /// Tells the listeners of up to `count` such keys.
    #[cold]
    pub(crate) fn tell_expired_keys(&self, count: usize) {
        let tell = |database, key: &[u8]| self.tell_of_expiry(database, key);
        if self.expiry_schedule.expired.pass_on(count, tell) {
            self.tell_observer_of_flush(None, ClientId::default());
        }
    }

    pub(crate) fn tell_of_expiry(&self, database: KeyspaceId, key: &[u8]) {
        if let Some(observer) = self.observer_of(WANTS_EXPIRED) {
            observer.event(EXPIRED, database, key);
        }
        self.tell(database, key, Notice::of_store(Holds::Builtin));
    }

    /// Begins again as after an opening, for data that another store has written.
    pub(crate) fn forget_expiries(&self) {
        (0..self.databases()).for_each(|id| self.expiry_search().forget_round(KeyspaceId(id)));
        self.expiry_schedule.fields.outdate();
    }

    #[inline]
    pub(crate) fn expiry_schedule(&self) -> &ExpirySchedule {
        &self.expiry_schedule
    }

    #[inline]
    pub(crate) fn expiry_search(&self) -> &ExpirySearch {
        &self.expiry_schedule.search
    }
}
