//! [Writing behind](ferrokit_engine::write_behind): edits that are in the journal, while their
//! results are only in a caller's cache.
//!
//! Such a value is *stored* by a put that is not logged. That is safe because a checkpoint is taken
//! only while no value is unstored: a replay begins there, and repeats each later edit.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, TryLockError};

use ferrokit_engine::{
    BehindCache, CommitTicket, Completion, Durability, EditBatch, Entry as Lent, KeyspaceId, Op,
    Result, Seen,
};

use super::batch::BatchWrite;
use super::scratch::Scratch;
use super::write::{Intent, NewValue, Outcome, WriteTarget};
use crate::epoch::Guard;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::Purpose;
use crate::store::Store;
use crate::store::cold::answers::ColdAnswers;
use crate::store::tiers::Tiers;

const OPERATION: &str = "write_behind";
/// The values that the upkeep job stores in one step.
const STORED_PER_STEP: usize = 512;

/// The cache of a store, and what keeps it in step with the records.
#[derive(Default)]
pub(crate) struct Behind {
    attached: OnceLock<(KeyspaceId, Arc<dyn BehindCache>)>,
    /// Held while a value is copied and stored, so that an older copy never follows a newer one.
    /// It is only tried, inside an epoch.
    storing: Mutex<()>,
    /// How many [`Suspension`]s there are.
    suspensions: Arc<AtomicUsize>,
    /// The unstored bytes for which the device's reserve has room.
    reserved_bytes: AtomicU64,
    pub(crate) edits: AtomicU64,
    pub(crate) stored_values: AtomicU64,
}

/// No write that begins while it exists goes behind.
pub(crate) struct Suspension(Arc<AtomicUsize>);

impl Drop for Suspension {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// The way to a state in which no value is unstored.
pub(crate) struct Drain {
    pub(crate) suspension: Suspension,
    /// The values that may still be unstored.
    pub(crate) keys: Vec<Vec<u8>>,
}

impl Drain {
    pub(crate) fn is_done(&self) -> bool {
        self.keys.is_empty()
    }
}

/// The part of a batch that is only logged.
#[derive(Clone, Copy)]
pub(crate) struct LoggedEdits<'a> {
    pub(crate) edits: &'a EditBatch,
    /// Puts their results into the cache.
    pub(crate) keep: &'a (dyn Fn() + Sync),
}

impl Behind {
    /// Returns `false` if there is a cache already.
    pub(crate) fn attach(&self, keyspace: KeyspaceId, cache: Arc<dyn BehindCache>) -> bool {
        self.attached.set((keyspace, cache)).is_ok()
    }

    pub(crate) fn keyspace(&self) -> Option<KeyspaceId> {
        self.attached.get().map(|(keyspace, _)| *keyspace)
    }

    #[inline]
    pub(crate) fn cache_of(&self, keyspace: KeyspaceId) -> Option<&dyn BehindCache> {
        self.attached.get().filter(|(of, _)| *of == keyspace).map(|(_, cache)| &**cache)
    }

    #[inline]
    pub(crate) fn is_unstored(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.cache_of(keyspace).is_some_and(|cache| cache.has(key))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.attached.get().map_or(0, |(_, cache)| cache.bytes())
    }

    /// See [`BehindCache::growth`].
    #[inline]
    pub(crate) fn growth(&self) -> i64 {
        self.attached.get().map_or(0, |(_, cache)| cache.growth())
    }

    pub(crate) fn unstored_keys(&self) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        if let Some((_, cache)) = self.attached.get() {
            cache.visit_keys(&mut |key| keys.push(key.to_vec()));
        }
        keys
    }

    /// The bytes that the reserve should hold for unstored values. With twice their size, a growing
    /// cache seldom has to wait for the upkeep job.
    pub(crate) fn bytes_to_reserve(&self) -> u64 {
        2 * self.bytes()
    }

    pub(crate) fn note_reserved(&self, bytes: u64) {
        self.reserved_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Store {
    /// The length of the longest value that may be unstored.
    pub(crate) fn unstored_bytes_max(&self) -> usize {
        self.sizes.record_value_bytes
    }

    /// Applies a batch that has [edits to log](BatchWrite::logged). `None` if it has done nothing.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub(crate) fn write_behind<'a>(&'a self, batch: BatchWrite<'a>) -> Op<'a, Option<Outcome>> {
        if self.has_long_values(batch.writes) {
            return Op::ok(None);
        }
        self.run(OPERATION, move |guard, answers| {
            if !self.may_write_behind(batch.durability) {
                return Ok(None);
            }
            self.write_batch(guard, answers, batch, &[]).map(Some)
        })
    }

    /// The answer holds until the caller leaves its epoch.
    fn may_write_behind(&self, durability: Durability) -> bool {
        let Some(disk) = self.on_disk() else { return false };
        if self.behind.bytes() > self.behind.reserved_bytes.load(Ordering::Relaxed) {
            self.want_upkeep();
            return false;
        }
        self.behind.suspensions.load(Ordering::SeqCst) == 0
            && disk.journal.core().logs(durability)
            && self.may_log_splices()
            && disk.journal.log().reserve().is_whole()
    }

    /// Reads a key from the cache. `None` if its record is up to date.
    #[inline]
    pub(crate) fn read_unstored(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        visit: impl FnOnce(Lent<'_>),
    ) -> Option<Seen> {
        let cache = self.behind.cache_of(keyspace)?;
        let mut value = Scratch::take();
        cache.copy(key, &mut value)?;
        visit(Lent { value: &value, expire_at: None, sequence: None });
        Some(Seen { found: 1, ticket: self.ticket_of_unstored() })
    }

    /// Edits that are only logged note no ticket for their keys.
    fn ticket_of_unstored(&self) -> CommitTicket {
        self.journal().map_or(CommitTicket::NONE, |journal| journal.ticket_all())
    }

    /// Brings the records of these keys of the cache up to date.
    ///
    /// # Errors
    /// As [`put`](Self::put). The values that are left stay unstored.
    pub(crate) fn store_unstored(&self, mut keys: Vec<Vec<u8>>) -> Op<'_, ()> {
        self.retry(OPERATION, move |answers| {
            while let Some(key) = keys.last() {
                self.attempt(OPERATION, |guard| self.store_value(guard, answers, key))?;
                keys.pop();
            }
            Ok(())
        })
    }

    /// Suspends writing behind, and waits for the writes that are under way.
    ///
    /// # Errors
    /// As [`while_paused`](Self::while_paused).
    pub(crate) fn begin_drain(&self) -> Result<Drain> {
        self.behind.suspensions.fetch_add(1, Ordering::SeqCst);
        let suspension = Suspension(Arc::clone(&self.behind.suspensions));
        if self.behind.attached.get().is_some() {
            self.while_paused(OPERATION, || ())?;
        }
        Ok(Drain { suspension, keys: self.behind.unstored_keys() })
    }

    /// Stores some values, in the upkeep job.
    ///
    /// # Errors
    /// As [`run_past_damage_in_job`](Self::run_past_damage_in_job).
    pub(crate) fn continue_drain(&self, tiers: &Tiers, drain: &mut Drain) -> Result<()> {
        let left = drain.keys.len().saturating_sub(STORED_PER_STEP);
        drain.keys.drain(left..).try_for_each(|key| {
            self.run_past_damage_in_job(tiers, OPERATION, |guard, cold| {
                self.store_value(guard, cold, &key)
            })
        })
    }

    fn store_value(&self, guard: &Guard<'_>, answers: &ColdAnswers, key: &[u8]) -> Attempt<()> {
        let (Some((keyspace, cache)), Some(journal)) = (self.behind.attached.get(), self.journal())
        else {
            return Ok(());
        };
        let keyspaces = self.keyspaces.load(guard)?;
        let _storing = match self.behind.storing.try_lock() {
            Ok(storing) => storing,
            Err(TryLockError::Poisoned(storing)) => storing.into_inner(),
            Err(TryLockError::WouldBlock) => return Err(Interrupt::Again),
        };
        let mut value = Scratch::take();
        let Some(version) = cache.copy(key, &mut value) else { return Ok(()) };
        let intent = Intent {
            operation: OPERATION,
            keyspace: *keyspace,
            key,
            // The edits are in the journal. At `Memory` the put would count as one that a crash undoes.
            durability: Durability::Os,
            completion: Completion::Applied,
            reports_existed: false,
        };
        // The value was acknowledged, so a full device must not refuse it.
        let target = self.target(guard, keyspaces, answers, intent)?;
        let target = WriteTarget { journal: None, purpose: Purpose::Removal, ..target };
        journal.core().note_pending(target.name.hash.0, self.ticket_of_unstored());
        self.put_at(&target, NewValue::short(&value, 0))?;
        cache.note_stored(key, version, value.len());
        self.behind.stored_values.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
