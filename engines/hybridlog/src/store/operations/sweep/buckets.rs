//! A sweep bucket by bucket.
//!
//! The cursor counts with its bits reversed (as Redis' SCAN does): the bucket numbers whose low
//! bits were visited in a small table are exactly those of the buckets they split into in a larger
//! one. A key keeps its low bits, so it is met at least once however the index grows. The reversed
//! bits are the key's *position*.
//!
//! If the keyspace has a [`KeyList`](crate::key_list::KeyList), the sweep looks only at the index
//! entries of its keys. Otherwise it follows all chains, and may learn the list on its way. The
//! cold index has the same order, so one read of it finds the other keys of a bucket.

use std::ops::RangeInclusive;

use ferrokit_engine::{CommitTicket, KeyspaceId, Op, Swept, damage};

use super::collected::{Collected, SweptRecord};
use super::cursor::Cursor;
use super::{LongValuesSwept, VisitKey, records_for};
use crate::epoch::Guard;
use crate::index::entry::KeyHash;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Interrupt, OwnedKeys};
use crate::key_list::ListState;
use crate::keyspaces::PhysicalKeyspace;
use crate::store::cold::answers::{ColdAnswers, ColdRequest, PositionsRequest};
use crate::store::operations::scratch::Scratch;
use crate::store::{Name, Store};

/// This many empty buckets cost as much time as one record.
const BUCKETS_PER_RECORD: usize = 16;

/// The state of one call of a sweep, kept between attempts.
#[derive(Default)]
struct Sweep {
    long_values: LongValuesSwept,
    keyspace: KeyspaceId,
    cursor: u32,
    budget: usize,
    /// Empty buckets that may still be looked into; a record counts as several.
    buckets: usize,
    visited: usize,
    /// The expired keys that the sweep skipped. It removes them before it answers.
    expired: OwnedKeys,
    is_over: bool,
    /// The ticket of the clears and swaps that the sweep has seen.
    ticket: CommitTicket,
}

/// The result of one step of a sweep.
struct Step {
    /// The cursor to go on from; 0 at the end.
    next: u32,
    /// The ticket of clears and swaps.
    ticket: CommitTicket,
    /// Whether the step has ended the learning of the keyspace's list.
    has_learned: bool,
}

impl Store {
    /// Visits about `budget` entries from `cursor` on.
    ///
    /// # Errors
    /// As [`sweep`](Self::sweep).
    pub(crate) fn sweep_buckets<'a>(
        &'a self,
        long_values: LongValuesSwept,
        keyspace: KeyspaceId,
        cursor: u32,
        budget: usize,
        visit: &'a mut VisitKey<'a>,
    ) -> Op<'a, Swept> {
        let buckets = records_for(budget).saturating_mul(BUCKETS_PER_RECORD);
        let budget = budget.max(1);
        let mut sweep =
            Sweep { long_values, keyspace, cursor, budget, buckets, ..Sweep::default() };
        self.retry("sweep", move |answers| self.sweep_now(&mut sweep, answers, visit))
    }

    fn sweep_now(
        &self,
        sweep: &mut Sweep,
        answers: &mut ColdAnswers,
        visit: &mut VisitKey<'_>,
    ) -> Attempt<Swept> {
        let mut collected = Collected::new(sweep.long_values);
        if sweep.cursor == 0 && !sweep.is_over {
            self.begin_learning(sweep.keyspace)?;
        }
        while !sweep.is_over && sweep.buckets > 0 && sweep.visited < sweep.budget {
            let step = self.attempt("sweep", |guard| {
                collected.clear();
                self.sweep_step(guard, sweep, answers, &mut collected)
            })?;
            if step.has_learned {
                self.advance_list(sweep.keyspace)?;
            }
            sweep.ticket = sweep.ticket.join(step.ticket);
            answers.clear();
            sweep.visited += collected.visit(visit);
            sweep.expired.append(&mut collected.expired);
            let effort = 1 + collected.records * BUCKETS_PER_RECORD;
            sweep.buckets = sweep.buckets.saturating_sub(effort);
            sweep.cursor = step.next;
            if sweep.cursor == 0 {
                break;
            }
        }
        sweep.is_over = true;
        self.expire_at_once(&mut sweep.expired)?;
        if !sweep.expired.is_empty() {
            return Err(Interrupt::ReadExpired(std::mem::take(&mut sweep.expired)));
        }
        let next = (sweep.cursor != 0).then_some(Cursor::Buckets(sweep.cursor));
        Ok(self.swept(next, sweep.visited, sweep.ticket))
    }

    /// Lets this sweep learn the keyspace's list, if it should have one.
    fn begin_learning(&self, keyspace: KeyspaceId) -> Attempt<()> {
        let lacks_list = self.attempt("sweep", |guard| {
            let keyspaces = self.keyspaces.load(guard)?;
            Ok(self.lacks_list(guard, keyspaces.of(keyspace)?))
        })?;
        if lacks_list {
            self.advance_list(keyspace)?;
        }
        Ok(())
    }

    /// Copies the entries of the next bucket that may have any.
    fn sweep_step(
        &self,
        guard: &Guard<'_>,
        sweep: &Sweep,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<Step> {
        let keyspaces = self.keyspaces.load(guard)?;
        let physical = keyspaces.of(sweep.keyspace)?;
        let list = physical.list();
        let ticket = keyspaces.ticket();
        let cursor = match list.first_from(sweep.cursor.reverse_bits()) {
            Some(None) => return Ok(Step { next: 0, ticket, has_learned: false }),
            Some(Some(hash)) => hash.low(),
            None => sweep.cursor,
        };
        let table = self.index.settle(cursor, self, guard)?;
        let next = next_cursor(cursor, table.primaries());
        if !list.is_on() {
            self.prefetch_buckets(table, next);
        }
        self.collect_bucket(guard, table, physical, cursor, answers, collected)?;
        for cut in answers.cuts() {
            damage::skip(cut.clone())?;
            // A list without the keys behind the cut would hide the damage from later sweeps.
            if matches!(list.state(), ListState::Learning(_)) {
                list.drop_keys();
            }
        }
        if !list.is_on() {
            return Ok(Step { next, ticket, has_learned: false });
        }
        let listed = collected.counted_keys().map(|key| self.name(physical.id(), key).listed());
        list.learn(positions(cursor, table.primaries()), listed);
        self.review_list(guard, physical);
        Ok(Step { next, ticket, has_learned: next == 0 && list.state() == ListState::Learned })
    }

    /// Prefetches the records of the cursor's bucket, and the bucket after it. Neither lies near
    /// the one before.
    fn prefetch_buckets(&self, table: &Table, cursor: u32) {
        table.prefetch_bucket(table.bucket_of(next_cursor(cursor, table.primaries())));
        let in_memory = self.log.head();
        for entry in table.slots(table.bucket_of(cursor)).map(|slot| slot.load()) {
            if entry.tag() != 0 && !entry.is_tentative() && entry.address() >= in_memory {
                self.log.record(entry.address()).prefetch();
            }
        }
    }

    /// Copies the entries of the cursor's bucket.
    fn collect_bucket(
        &self,
        guard: &Guard<'_>,
        table: &Table,
        physical: &PhysicalKeyspace,
        cursor: u32,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<()> {
        let positions = positions(cursor, table.primaries());
        let hashes = physical.list().hashes_at(positions.clone());
        let physical = physical.id();
        let bucket = table.bucket_of(cursor);
        let control = table.control(bucket);
        if control.is_latched() || control.is_migrated() {
            return Err(Interrupt::Again);
        }
        let mut requests = Vec::new();
        let mut key = Scratch::take();
        let listed = hashes.as_ref().map(|hashes| slots_of(table, hashes)).transpose()?;
        let bounds = self.bounds();
        let is_wanted =
            |slot: &Slot<'_>| listed.as_ref().is_none_or(|it| it.iter().any(|it| it.is(*slot)));
        for slot in table.slots(bucket).filter(is_wanted) {
            let entry = slot.load();
            if entry.is_held() {
                return Err(Interrupt::Again);
            }
            if entry.tag() == 0 || entry.is_tentative() {
                continue;
            }
            // Chains share their tails after a split, and in a shared bucket. A record is visited
            // only through its key's own entry.
            let is_here = |name: &Name<'_>| -> Attempt<bool> {
                let is_of_bucket = table.bucket_of(name.hash.low()) == bucket;
                if !is_of_bucket || !control.is_shared() {
                    return Ok(is_of_bucket && name.hash.tag() == entry.tag());
                }
                let found = table.find(name.hash, Access::Shared)?;
                Ok(found.is_some_and(|(found, _)| found.is(slot)))
            };
            let in_memory = self.log.head();
            let mut address = entry.address();
            while address >= in_memory {
                let record = self.log.record(address);
                collected.records += 1;
                if record.physical() == physical && is_here(&self.name_of(record, &mut key))? {
                    let met = SweptRecord { table, record, physical };
                    self.collect_record(met, guard, answers, collected)?;
                }
                address = record.header().previous();
            }
            if address != entry.address() && slot.load() != entry {
                // A key may have got a new head, and its record have been unlinked ahead of this walk.
                return Err(Interrupt::Again);
            }
            if address < bounds.hot_begin {
                continue;
            }
            if self.tiers.is_none() {
                return Err(Interrupt::Again);
            }
            let Some(records) = answers.chain(address, bounds) else {
                requests.push(ColdRequest::Chain { start: address, bounds });
                continue;
            };
            collected.records += records.len();
            for record in records {
                if record.physical != physical || !is_here(&self.name(physical, &record.key))? {
                    continue;
                }
                self.collect_cold(
                    physical,
                    &record.key,
                    record.value.as_ref(),
                    answers,
                    collected,
                )?;
            }
        }
        if !requests.is_empty() {
            return Err(Interrupt::Cold(requests));
        }
        if bounds.needs_cold_index() {
            let request = PositionsRequest { positions, physical, bounds };
            self.collect_indexed(request, hashes.as_deref(), answers, collected)?;
        }
        if control.is_shared()
            && table.control(bucket).version_and_latches() != control.version_and_latches()
        {
            // Keys may have gone over to another entry, which was passed already.
            return Err(Interrupt::Again);
        }
        Ok(())
    }

    /// Whether a key was met for each of these hashes.
    fn has_all(&self, hashes: &[KeyHash], physical: u64, collected: &Collected) -> bool {
        let met: Vec<_> =
            collected.counted_keys().map(|key| self.name(physical, key).hash).collect();
        let count = |hashes: &[KeyHash], hash| hashes.iter().filter(|it| **it == hash).count();
        hashes.iter().all(|hash| count(hashes, *hash) <= count(&met, *hash))
    }

    /// Adds the keys that only the cold index has. A key that a chain has, even as a tombstone, is
    /// collected already.
    fn collect_indexed(
        &self,
        request: PositionsRequest,
        listed: Option<&[KeyHash]>,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<()> {
        let physical = request.physical;
        if listed.is_some_and(|hashes| self.has_all(hashes, physical, collected)) {
            return Ok(());
        }
        let Some(records) = answers.positions(&request) else {
            return Err(Interrupt::Cold(vec![ColdRequest::Positions(request)]));
        };
        collected.records += 1 + records.len();
        // The chain of a key that is not listed was not followed, and may have its tombstone.
        let is_listed = |key| listed.is_none_or(|it| it.contains(&self.name(physical, key).hash));
        records.iter().filter(|record| is_listed(&record.key)).try_for_each(|record| {
            self.collect_cold(physical, &record.key, record.value.as_ref(), answers, collected)
        })
    }
}

/// Returns the slots that lead to the keys with these hashes.
fn slots_of<'t>(table: &'t Table, hashes: &[KeyHash]) -> Attempt<Vec<Slot<'t>>> {
    let found = hashes.iter().filter_map(|hash| table.find(*hash, Access::Shared).transpose());
    found.map(|found| found.map(|(slot, _)| slot)).collect()
}

/// Returns the positions of the keys in the cursor's bucket.
fn positions(cursor: u32, primaries: u64) -> RangeInclusive<u32> {
    let mask = (primaries - 1) as u32;
    (cursor & mask).reverse_bits()..=(cursor | !mask).reverse_bits()
}

/// Adds one to the reversed low bits of a cursor; 0 at the end.
fn next_cursor(cursor: u32, primaries: u64) -> u32 {
    let mask = (primaries - 1) as u32;
    ((cursor | !mask).reverse_bits().wrapping_add(1)).reverse_bits()
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_meets_every_bucket_once() {
        for log2 in [0, 1, 5, 10] {
            let primaries = 1_u64 << log2;
            let mut seen = vec![0; primaries as usize];
            let mut cursor = 0;
            loop {
                seen[cursor as usize & (primaries as usize - 1)] += 1;
                cursor = next_cursor(cursor, primaries);
                if cursor == 0 {
                    break;
                }
            }
            assert!(seen.iter().all(|&times| times == 1));
        }
    }

    #[test]
    fn growth_in_the_middle_loses_no_bucket() {
        for grow_after in 0..8 {
            let mut seen = [false; 16];
            let mut cursor = 0;
            for step in 0.. {
                let primaries = if step < grow_after { 8 } else { 16 };
                for (bucket, seen) in seen.iter_mut().enumerate() {
                    *seen |= bucket as u64 % primaries == u64::from(cursor) % primaries;
                }
                cursor = next_cursor(cursor, primaries);
                if cursor == 0 {
                    break;
                }
            }
            assert_eq!(seen, [true; 16], "grown after {grow_after}");
        }
    }
}
