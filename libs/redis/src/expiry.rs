//! The expiry cycle: finds expired keys that no client asks for, removes them and sends their
//! notifications.
//!
//! An engine hides an expired entry at once, and removes it when an operation meets it. The cycle
//! goes through the databases in small sweeps, so that every entry is met before long. If a whole
//! round through a database finds no expiry, the database is skipped until a write sets one.
//!
//! While the observer is interested in expired keys, each expiry that is set or met becomes a
//! *deadline*: a time in a heap and a watch on the key. If a deadline is due, the watch was not
//! touched and the key is gone, the key has expired, and one notification is sent. Deadlines of
//! keys that were written since are dropped when they are as many as the valid ones. The heap is
//! bounded; later sweeps find the expiries that did not fit.
//!
//! Lock order: a key, then `deadlines`, then a stripe's list of watches.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferrokit_engine::{Entry, KeyspaceId, SweepCursor, UnixMillis};

use crate::db::Tally;
use crate::events::{ClientId, Event, EventClass, Interest};
use crate::hashes::FieldSchedule;
use crate::pace::note_work;
use crate::refusal::Result;
use crate::store::Store;
use crate::stripes::{Stripes, WatchFlag};
use crate::transaction::{KeySet, Transaction};

/// Deadlines kept.
const DEADLINES_MAX: usize = 100_000;
/// Up to this many deadlines, outdated ones are not looked for.
const OUTDATED_MIN: usize = 1024;
/// Entries that are visited before the task may pause.
const ENTRIES_PER_SWEEP: usize = 256;
/// Deadlines handled in one step of the cycle.
const DUE_PER_STEP: usize = 1000;

const EXPIRED: Event = Event::new(EventClass::EXPIRED, "expired");
const WANTS_EXPIRED: Interest = Interest::in_events(EventClass::EXPIRED);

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
    pub(crate) fields: FieldSchedule,
}

/// A round of sweeps over one database.
#[derive(Debug, Clone, Default)]
struct Round {
    cursor: SweepCursor,
    keys: u64,
    ttl_ms: u64,
    last: ExpiryFigures,
}

type DeadlineName = (KeyspaceId, Box<[u8]>, UnixMillis);

#[derive(Default)]
struct Deadlines {
    by_time: BinaryHeap<Reverse<Deadline>>,
    known: HashMap<DeadlineName, Arc<WatchFlag>>,
    /// Keys that were evicted since outdated deadlines were last dropped.
    evicted: usize,
    /// The number of deadlines that were left then.
    left: usize,
}

impl Deadlines {
    /// Drops the deadlines of keys that were written since.
    fn drop_outdated(&mut self, stripes: &Stripes) {
        let Self { by_time, known, .. } = self;
        by_time.retain(|Reverse(deadline)| {
            let Deadline { at, keyspace, key, flag } = deadline;
            let is_outdated = flag.is_touched();
            if is_outdated {
                stripes.unwatch(*keyspace, key, flag);
                known.remove(&(*keyspace, key.clone(), *at));
            }
            !is_outdated
        });
        by_time.shrink_to_fit();
        known.shrink_to_fit();
        self.left = by_time.len();
        self.evicted = 0;
    }
}

struct Deadline {
    at: UnixMillis,
    keyspace: KeyspaceId,
    key: Box<[u8]>,
    flag: Arc<WatchFlag>,
}

impl Deadline {
    fn order(&self) -> (UnixMillis, KeyspaceId, &[u8]) {
        (self.at, self.keyspace, &self.key)
    }
}

impl PartialEq for Deadline {
    fn eq(&self, other: &Self) -> bool {
        self.order() == other.order()
    }
}

impl Eq for Deadline {}

impl PartialOrd for Deadline {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Deadline {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.order().cmp(&other.order())
    }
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

    fn rounds(&self) -> MutexGuard<'_, Vec<Round>> {
        self.rounds.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn deadlines(&self) -> MutexGuard<'_, Deadlines> {
        self.deadlines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn bit(keyspace: KeyspaceId) -> u64 {
        1_u32.checked_shl(keyspace.0).unwrap_or(0).into()
    }

    fn running_bit(keyspace: KeyspaceId) -> u64 {
        Self::bit(keyspace) << 32
    }

    /// A write that sets an expiry from here on asks for another round.
    fn begin_round(&self, keyspace: KeyspaceId) {
        self.may_expire.fetch_or(Self::running_bit(keyspace), Ordering::AcqRel);
        self.may_expire.fetch_and(!Self::bit(keyspace), Ordering::AcqRel);
    }

    /// Keeps a round's state for the next step, or ends the round.
    fn keep_round(&self, keyspace: KeyspaceId, round: Round) {
        if round.cursor.is_start() {
            if round.last.keys > 0 {
                self.note_database(keyspace);
            }
            self.may_expire.fetch_and(!Self::running_bit(keyspace), Ordering::AcqRel);
        }
        if let Some(place) = self.rounds().get_mut(keyspace.0 as usize) {
            *place = round;
        }
    }

    /// Restarts the round of a database, because the database was swapped or the round failed.
    pub(crate) fn forget_round(&self, keyspace: KeyspaceId) {
        self.fields.sweep_again(keyspace);
        if let Some(round) = self.rounds().get_mut(keyspace.0 as usize) {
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
        self.expiry_schedule.note_database(keyspace);
        if self.keeps_deadlines() {
            self.keep_deadline(keyspace, key, at);
        }
    }

    /// Records the deadline of a key that was just written. Called before the key's stripe is
    /// released, and after the write has touched the watches on the key.
    #[cold]
    pub(crate) fn keep_deadline(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) {
        let mut deadlines = self.expiry_schedule.deadlines();
        if deadlines.by_time.len() >= OUTDATED_MIN.max(2 * deadlines.left) {
            deadlines.drop_outdated(&self.stripes);
        }
        let name = (keyspace, key.into(), at);
        if let Some(flag) = deadlines.known.get(&name) {
            // The write has kept the expiry, so the deadline still holds.
            return flag.clear();
        }
        if deadlines.by_time.len() >= DEADLINES_MAX {
            return;
        }
        let flag = Arc::default();
        deadlines.known.insert(name, Arc::clone(&flag));
        self.stripes.watch(keyspace, key, &flag);
        deadlines.by_time.push(Reverse(Deadline { at, keyspace, key: key.into(), flag }));
    }

    /// Records that a key was evicted: its deadline should be dropped before it is due.
    pub(crate) fn note_evicted(&self) {
        let mut deadlines = self.expiry_schedule.deadlines();
        deadlines.evicted += 1;
        if deadlines.evicted * 2 >= deadlines.by_time.len() {
            deadlines.drop_outdated(&self.stripes);
        }
    }

    /// Pauses or resumes the cycle. Expired keys are absent in any case.
    pub fn pause_expiry_cycle(&self, is_paused: bool) {
        self.expiry_schedule.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Whether the cycle visits a database.
    pub fn may_expire(&self, keyspace: KeyspaceId) -> bool {
        let bits = ExpirySchedule::bit(keyspace) | ExpirySchedule::running_bit(keyspace);
        self.expiry_schedule.may_expire.load(Ordering::Acquire) & bits != 0
    }

    /// Statistics about the expiries of a database.
    pub fn expiry_figures(&self, keyspace: KeyspaceId) -> ExpiryFigures {
        let rounds = self.expiry_schedule.rounds();
        rounds.get(keyspace.0 as usize).map(|round| round.last).unwrap_or_default()
    }

    /// The number of expired keys for which a notification was sent.
    pub fn told_expired(&self) -> u64 {
        self.expiry_schedule.expired.load(Ordering::Relaxed)
    }

    /// False if the cycle has nothing to do until the next write.
    pub fn has_cycle_work(&self) -> bool {
        let schedule = &self.expiry_schedule;
        if (0..self.databases()).any(|id| self.may_expire(KeyspaceId(id))) {
            return true;
        }
        let has_deadlines = !schedule.deadlines().by_time.is_empty();
        let has_pages = self.paging.reclaimer.has_pages() || self.may_reclaim();
        !self.is_replica() && (has_deadlines || has_pages || !schedule.fields.is_empty())
    }

    /// One step of the cycle. It visits about `budget` entries of each database that may have
    /// expiries, handles the deadlines that are due, and deletes pages of collections that are
    /// gone. One task should call it about ten times a second.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn run_expiry_cycle(&self, budget: usize) -> Result<()> {
        if !self.is_replica() {
            self.tell_expired().await?;
            self.write_scan_cursors().await;
        }
        if self.expiry_schedule.is_paused.load(Ordering::Relaxed) {
            return Ok(());
        }
        for id in 0..self.databases() {
            let keyspace = KeyspaceId(id);
            if self.may_expire(keyspace) {
                self.sweep_expiries(keyspace, budget).await?;
            }
        }
        if self.is_replica() {
            return Ok(());
        }
        let expired = Box::pin(self.expire_fields()).await;
        expired.and(self.reclaim_for_a_while().await)
    }

    /// The part of the cycle that deletes pages. A replica that runs the commands of its primary
    /// makes orphans of its own, so its applier calls this.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn reclaim_for_a_while(&self) -> Result<()> {
        let reclaimed = Box::pin(self.reclaim_pages()).await;
        reclaimed.and(Box::pin(self.free_detached()).await)
    }

    async fn sweep_expiries(&self, keyspace: KeyspaceId, budget: usize) -> Result<()> {
        let Some(mut round) = self.expiry_schedule.rounds().get(keyspace.0 as usize).cloned()
        else {
            return Ok(());
        };
        if round.cursor.is_start() {
            self.expiry_schedule.begin_round(keyspace);
        }
        // For an empty database, an engine may have to visit the entries of all databases.
        if round.cursor.is_start() && self.engine().keyspace_len(keyspace).await?.entries == 0 {
            self.expiry_schedule.keep_round(keyspace, Round::default());
            return Ok(());
        }
        let now = self.now();
        let keeps = self.keeps_deadlines();
        let mut found: Vec<(Box<[u8]>, UnixMillis)> = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            if let Some(at) = entry.expire_at {
                round.keys += 1;
                round.ttl_ms = round.ttl_ms.saturating_add(at.0.saturating_sub(now.0));
                if keeps {
                    found.push((key.into(), at));
                }
            }
        };
        let mut tally = Tally::default();
        let mut db = self.db(keyspace, ClientId::default(), &mut tally);
        let mut next = Some(std::mem::take(&mut round.cursor));
        let mut left = budget;
        while let Some(cursor) = &next
            && left > 0
        {
            let part = left.min(ENTRIES_PER_SWEEP);
            next = match db.sweep_readable_keys(cursor, part, &mut visit).await {
                Ok(swept) => swept.next,
                Err(refusal) => {
                    self.expiry_schedule.forget_round(keyspace);
                    return Err(refusal);
                }
            };
            left -= part;
            note_work(part);
            self.pause().await;
        }
        match next {
            Some(next) => round.cursor = next,
            None => {
                let mean_ttl_ms = round.ttl_ms.checked_div(round.keys).unwrap_or(0);
                let last = ExpiryFigures { keys: round.keys, mean_ttl_ms };
                round = Round { last, ..Round::default() };
            }
        }
        self.expiry_schedule.keep_round(keyspace, round);
        for (key, at) in found {
            self.meet_deadline(keyspace, &key, at).await?;
        }
        Ok(())
    }

    /// Records the deadline of a key that a sweep met, if the key still has that expiry.
    async fn meet_deadline(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) -> Result<()> {
        {
            let deadlines = self.expiry_schedule.deadlines();
            if deadlines.by_time.len() >= DEADLINES_MAX
                || deadlines.known.contains_key(&(keyspace, key.into(), at))
            {
                return Ok(());
            }
        }
        // The lock keeps writers away between the check of the key and the watch on it. If a
        // transaction holds the key, the next round records the deadline: this code may run in the
        // task of that transaction.
        let keys = KeySet::of([(keyspace, key)]);
        let Some(_locked) = Transaction::try_begin(self, keys).await else { return Ok(()) };
        if self.expiry_of(keyspace, key).await? == Some(Some(at)) {
            self.keep_deadline(keyspace, key, at);
        }
        Ok(())
    }

    /// The expiry of a key. `None` if the key is absent.
    async fn expiry_of(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<Option<UnixMillis>>> {
        let mut tally = Tally::default();
        self.db(keyspace, ClientId::default(), &mut tally).peek_expiry(key).await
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
        self.expiry_schedule
            .deadlines()
            .by_time
            .peek()
            .is_some_and(|Reverse(first)| first.at <= now)
    }

    /// Sends the notifications of keys whose deadlines have passed.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn tell_expired(&self) -> Result<()> {
        for _ in 0..DUE_PER_STEP {
            let now = self.now();
            let due = {
                let mut deadlines = self.expiry_schedule.deadlines();
                match deadlines.by_time.peek() {
                    Some(Reverse(first)) if first.at <= now => {}
                    _ => return Ok(()),
                }
                let Some(Reverse(due)) = deadlines.by_time.pop() else { return Ok(()) };
                deadlines.known.remove(&(due.keyspace, due.key.clone(), due.at));
                due
            };
            let Deadline { keyspace, key, flag, .. } = due;
            self.stripes.unwatch(keyspace, &key, &flag);
            if flag.is_touched() {
                continue;
            }
            match self.expiry_of(keyspace, &key).await? {
                None => {
                    self.expiry_schedule.expired.fetch_add(1, Ordering::Relaxed);
                    self.tell_event(EXPIRED, keyspace, &key);
                    self.tell_modified(keyspace, &key, ClientId::default());
                }
                // The deadlines of two concurrent writers may be recorded in reverse order.
                Some(Some(later)) => self.meet_deadline(keyspace, &key, later).await?,
                Some(None) => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{Env, KvEngine, block_on};
    use ferrokit_storage::{Host, IoBackend};

    use super::*;
    use crate::eviction::EvictionPolicy;

    fn store() -> Store {
        let host = Host::system(IoBackend::Threads).unwrap();
        let engine: Arc<dyn KvEngine> = ferrokit_engines::open(&host, "memory:").unwrap();
        let store = Store::new(engine, &Env::system());
        store.set_interest(WANTS_EXPIRED);
        store
    }

    fn set(store: &Store, key: &str, seconds: u64) {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(0), ClientId(1), &mut tally);
        let at = UnixMillis(store.now().0 + seconds * 1000);
        block_on(db.set(key.as_bytes(), b"value", Some(at))).unwrap();
    }

    fn kept(store: &Store) -> (usize, usize) {
        let deadlines = store.expiry_schedule.deadlines();
        (deadlines.by_time.len(), deadlines.known.len())
    }

    #[test]
    fn deadlines_of_keys_that_were_written_again_do_not_pile_up() {
        let store = store();
        (0..100).for_each(|number| set(&store, &format!("kept{number}"), 1000));
        (0..10 * OUTDATED_MIN as u64).for_each(|number| set(&store, "k", 1000 + number));
        let (deadlines, known) = kept(&store);
        assert!((101..=OUTDATED_MIN).contains(&deadlines), "{deadlines}");
        assert_eq!(deadlines, known);
        // The valid deadlines must all be left.
        store.expiry_schedule.deadlines().drop_outdated(&store.stripes);
        assert_eq!(kept(&store), (101, 101));
    }

    #[test]
    fn a_deadline_goes_with_the_key_that_is_evicted() {
        let store = store();
        (0..100).for_each(|number| set(&store, &format!("k{number}"), 1000));
        assert_eq!(kept(&store), (100, 100));
        let mut tally = Tally::default();
        for _ in 0..100 {
            let policy = EvictionPolicy::VolatileTtl;
            assert!(block_on(store.evict_one(policy, 5, &mut tally)).unwrap());
        }
        assert!(kept(&store).0 <= 1, "{:?}", kept(&store));
    }
}
