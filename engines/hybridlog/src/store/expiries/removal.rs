//! [`Removal`]: goes through the due zones of the expiry index, and removes their expired keys.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::expiries::Remover;
use ferrokit_engine::{Error, Result, block_on};
use ferrokit_primitives::lock;

use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::expiry_index::Claim;
use crate::store::Store;
use crate::store::cold::answers::{ColdAnswers, ColdKey};
use crate::store::cold::damage::is_damage;
use crate::store::listing::{Listed, Selection, Stretch};
use crate::store::operations::chain::Lookup;
use crate::store::operations::expiry::Expired;
use crate::store::tiers::Tiers;

const OPERATION: &str = "remove_due";
/// The most zones whose reads overlap.
const ZONES_AT_A_TIME: usize = 32;
/// Passing so many records is as much work as removing a key.
const RECORDS_PER_REMOVAL: usize = 64;
/// A key whose search meets damage is tried again after this time.
const DAMAGE_RETRY_MS: u64 = 60_000;
/// After a failure, the object tier is left alone for this time, and for a multiple of the time
/// that the failure has taken.
const OUTAGE_PAUSE: Duration = Duration::from_secs(1);
const OUTAGE_PAUSE_FACTOR: u32 = 10;
const WITH_EXPIRY: Selection = Selection {
    physical: None,
    has_replaced: false,
    needs_expiry: true,
    records_max: usize::MAX,
    effort_max: usize::MAX,
};

/// The last failure of a removal in the object tier, and when to try again.
#[derive(Default)]
pub(crate) struct Outage(Mutex<Option<(Duration, Error)>>);

/// One call that removes due keys.
struct Removal<'s> {
    store: &'s Store,
    /// Set in the upkeep job, which cannot wait for itself.
    in_job: Option<&'s Tiers>,
    /// Set if a wrapper removes the keys, and says what is due.
    remover: Option<&'s dyn Remover>,
    now: u64,
    budget: usize,
    spent: AtomicUsize,
}

/// What has become of a listed record.
enum Fate {
    /// Its key has a newer record, or no expiry any more, or a remover has declined it.
    Obsolete,
    Removed,
    ExpiresAt(u64),
}

impl Store {
    /// Removes about `budget` expired keys, the local ones first. Returns whether more may be due.
    pub(super) async fn remove_due(
        &self,
        budget: usize,
        remover: Option<&dyn Remover>,
    ) -> Result<bool> {
        let removal = Removal::new(self, None, remover, budget);
        let first_local = self.tiers.as_ref().map_or(0, |tiers| tiers.segments.first_local_page());
        if removal.run(first_local..u64::MAX).await? {
            return Ok(true);
        }
        let is_due = self.log.expiries.has_due_before(first_local, removal.now);
        let Some(tiers) = self.tiers.as_ref().filter(|_| is_due) else { return Ok(false) };
        let began = self.clock.monotonic();
        if let Some((_, error)) = lock(&tiers.outage.0).as_ref().filter(|(end, _)| began < *end) {
            return Err(error.clone());
        }
        // Compaction may move a due record to the tail meanwhile.
        removal.run(0..u64::MAX).await.inspect_err(|error| {
            let now = self.clock.monotonic();
            let pause = OUTAGE_PAUSE + now.saturating_sub(began) * OUTAGE_PAUSE_FACTOR;
            *lock(&tiers.outage.0) = Some((now + pause, error.clone()));
        })
    }

    /// As [`remove_due`](Self::remove_due), for the upkeep job and the pages in memory.
    pub(crate) fn remove_due_in_memory(&self, tiers: &Tiers, budget: usize) -> Result<bool> {
        block_on(Removal::new(self, Some(tiers), None, budget).run(self.log.head_page()..u64::MAX))
    }

    fn due_until(&self, remover: Option<&dyn Remover>) -> u64 {
        remover.map_or_else(|| self.clock.now(), Remover::until).0
    }

    /// Removes the key of a listed record, if that is its newest and has expired.
    fn expire_listed(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        (listed, key): (&Listed, &[u8]),
        stretch: &Stretch,
    ) -> Attempt<Fate> {
        let Some((keyspace, physical)) = self.keyspaces.load(guard)?.named(listed.physical) else {
            return Ok(Fate::Obsolete);
        };
        let name = self.name(listed.physical, key);
        let expired = Expired { keyspace, physical, name: &name };
        let unless_due = |address, expire_at| match address == listed.address && expire_at != 0 {
            true => (!self.is_expired(expire_at)).then_some(Fate::ExpiresAt(expire_at)),
            false => Some(Fate::Obsolete),
        };
        let removed = match self.find(self.table_for(&name, guard)?, &name, Access::Shared)? {
            Lookup::Absent(_) => return Ok(Fate::Obsolete),
            Lookup::Found(found) => {
                // The write of a newer record may still fail while that is latched.
                let expire_at = found.record.latch().ok_or(Interrupt::Again)?.key_expiry();
                if let Some(fate) = unless_due(found.address, expire_at) {
                    return Ok(fate);
                }
                self.expire_found(&expired, &found)?
            }
            Lookup::Cold(cold) => {
                if !stretch.dead.is_newest(listed.address, &cold, &name, answers)? {
                    return Ok(Fate::Obsolete);
                }
                let stored =
                    stretch.stored(listed).map(|it| ColdKey::of(&it, listed.address, &cold));
                let old = stored.as_ref().map_or_else(|| answers.require(&cold, &name), Ok)?;
                let expire_at = old.value.as_ref().map_or(0, |value| value.expire_at);
                if let Some(fate) = unless_due(old.address, expire_at) {
                    return Ok(fate);
                }
                self.expire_cold(&expired, &cold, old)?
            }
        };
        removed.ok_or(Interrupt::Again)?;
        self.help_index(guard);
        Ok(Fate::Removed)
    }
}

impl<'s> Removal<'s> {
    fn new(
        store: &'s Store,
        in_job: Option<&'s Tiers>,
        remover: Option<&'s dyn Remover>,
        budget: usize,
    ) -> Self {
        let now = store.due_until(remover);
        Self { store, in_job, remover, now, budget: budget.max(1), spent: 0.into() }
    }

    fn budget_left(&self) -> usize {
        self.budget.saturating_sub(self.spent.load(Ordering::Relaxed))
    }

    /// Returns whether the budget has ended before the due zones of these pages.
    async fn run(&self, pages: Range<u64>) -> Result<bool> {
        let store = self.store;
        let mut count = 1;
        loop {
            // The clock may have been set back.
            let now = self.now.min(store.due_until(self.remover));
            let claims = store.log.expiries.claim(now, &pages, count);
            let before = self.budget_left();
            if claims.is_empty() || before == 0 {
                return Ok(!claims.is_empty());
            }
            if claims.iter().any(|claim| claim.left().start >= store.log.head()) {
                store.written_addresses()?;
            }
            let zones = claims.len();
            join_all(claims.into_iter().map(|claim| self.go_through(claim)).collect()).await?;
            // A zone that the budget does not reach would be read in vain.
            let work_per_zone = (before - self.budget_left()).div_ceil(zones).max(1);
            count = (self.budget_left() / work_per_zone).clamp(1, ZONES_AT_A_TIME);
        }
    }

    async fn go_through(&self, mut claim: Claim<'_>) -> Result<()> {
        let mut stretch = Stretch::reading(claim.words_left() as usize * 8);
        let mut effort = 0;
        // A record on disk does not show that an earlier claim has removed its key. But a key that has
        // met damage is indexed under a later time than its own.
        let is_sound = self.store.tiers.as_ref().is_none_or(|it| it.segments.damage.is_empty());
        let earliest = if is_sound { claim.earliest() } else { 0 }.max(1);
        while !claim.left().is_empty() {
            let listing = self.store.list(claim.left(), &WITH_EXPIRY, &mut stretch).await?;
            for (listed, key) in
                listing.iter().filter(|(it, _)| !it.is_tombstone && it.expire_at >= earliest)
            {
                claim.pass_to(listed.address);
                let fate = if claim.is_unindexed() {
                    effort += RECORDS_PER_REMOVAL;
                    self.count_and_expire((listed, key), &stretch).await?
                } else if listed.expire_at > self.now {
                    Fate::ExpiresAt(listed.expire_at)
                } else if self.budget_left() > 0 {
                    self.spent.fetch_add(1, Ordering::Relaxed);
                    let fate = self.expire((listed, key), &stretch).await?;
                    if !matches!(fate, Fate::Removed) {
                        // This work counts only when the zone is done. Otherwise each call could spend
                        // its budget on the same dead records.
                        self.spent.fetch_sub(1, Ordering::Relaxed);
                        effort += RECORDS_PER_REMOVAL;
                    }
                    fate
                } else {
                    return Ok(());
                };
                if let Fate::ExpiresAt(expire_at) = fate {
                    claim.keep(listed.address, listed.words, expire_at);
                }
            }
            claim.pass_to(listing.next);
            effort += listing.effort;
        }
        self.spent.fetch_add(1 + effort / RECORDS_PER_REMOVAL, Ordering::Relaxed);
        Ok(())
    }

    /// As [`expire`](Self::expire), for a record that its keyspace has not counted yet.
    async fn count_and_expire(&self, record: (&Listed, &[u8]), stretch: &Stretch) -> Result<Fate> {
        let (listed, _) = record;
        let exchange = |old, new| {
            let guard = self.store.epochs.enter();
            if let Some(physical) = self.store.keyspaces.load_paused(&guard).by_id(listed.physical)
            {
                physical.expiries().exchange(old, new);
            }
        };
        exchange(0, listed.expire_at);
        let fate = self.expire(record, stretch).await;
        if matches!(fate, Ok(Fate::Obsolete) | Err(_)) {
            exchange(listed.expire_at, 0);
        }
        fate
    }

    async fn expire(&self, record: (&Listed, &[u8]), stretch: &Stretch) -> Result<Fate> {
        match (self.expire_by_clock(record, stretch).await?, self.remover) {
            (Fate::ExpiresAt(at), Some(remover)) if at <= self.now => {
                Box::pin(self.delegate(record, stretch, remover)).await
            }
            (fate, _) => Ok(fate),
        }
    }

    async fn delegate(
        &self,
        record: (&Listed, &[u8]),
        stretch: &Stretch,
        remover: &dyn Remover,
    ) -> Result<Fate> {
        let (listed, key) = record;
        let keyspace = |guard: &Guard<'_>, _: &ColdAnswers| {
            Ok(self.store.keyspaces.load(guard)?.named(listed.physical).map(|(id, _)| id))
        };
        let Some(keyspace) = self.store.run(OPERATION, keyspace).await? else {
            return Ok(Fate::Obsolete);
        };
        if !remover.remove(keyspace, key).await? {
            return Ok(Fate::Obsolete);
        }
        Ok(match self.expire_by_clock(record, stretch).await? {
            Fate::Obsolete => Fate::Removed,
            fate => fate,
        })
    }

    async fn expire_by_clock(&self, record: (&Listed, &[u8]), stretch: &Stretch) -> Result<Fate> {
        let store = self.store;
        let attempt = |guard: &Guard<'_>, answers: &ColdAnswers| {
            store.expire_listed(guard, answers, record, stretch)
        };
        let fate = match self.in_job {
            Some(tiers) => store.run_in_job(tiers, OPERATION, attempt),
            None => {
                if let Some(journal) = store.journal() {
                    journal.log().room_to_free().await?;
                }
                store.run(OPERATION, attempt).await
            }
        };
        if let (Ok(Fate::Removed), Some(tiers)) = (&fate, &store.tiers) {
            let less = |words: u64| Some(words.saturating_sub(record.0.words));
            let _ =
                tiers.garbage.expired_words.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        }
        match fate {
            Err(error) if is_damage(&error) => {
                Ok(Fate::ExpiresAt(self.now.saturating_add(DAMAGE_RETRY_MS)))
            }
            fate => fate,
        }
    }
}

/// Runs all futures to their ends, concurrently. Returns the error of one that has failed.
async fn join_all(futures: Vec<impl Future<Output = Result<()>>>) -> Result<()> {
    let mut running: Vec<_> = futures.into_iter().map(Box::pin).collect();
    let mut failure = None;
    poll_fn(|context| {
        running.retain_mut(|future| {
            future.as_mut().poll(context).map_err(|error| failure = Some(error)).is_pending()
        });
        if running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    failure.map_or(Ok(()), Err)
}
