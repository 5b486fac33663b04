//! The engine's part of a data limit: it counts the live entries, and offers them for eviction.
//!
//! Both go through the record log from its oldest page on. So evictions empty the pages that
//! compaction drops next, and the keys that stay get their second chance at the tail.

pub(crate) mod census;

use std::ops::Range;

use ferrokit_engine::{
    Candidate, Error, Inventory, Op, Result, SweepCursor, Usage, VisitCandidate,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::cold::answers::ColdAnswers;
use super::listing::{Listed, Listing, Selection, Stretch};
use super::operations::chain::Lookup;
use super::{Store, shown_expiry};
use crate::address::LogicalAddress;
use crate::engine::HybridLogEngine;
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Gathered};
use crate::primitive::Ordering;

/// The records of one step. Operations pause for about 0.1 ms while so many are counted.
const STEP_RECORDS: usize = 512;
/// A step passes at most so many records for each one that it may list.
const PASSED_PER_LISTED: usize = 4;
/// The bytes that one step reads from disk, unless its first record is longer.
const READ_BYTES: usize = 64 << 10;
/// From the first walk on, compaction begins at this much garbage. So the space that a cache takes
/// stays near its limit.
const GARBAGE_PERCENT_WHEN_EVICTING: u64 = 25;

impl Inventory for HybridLogEngine {
    fn count(&self) -> Op<'_, bool> {
        match (self.check_open("count"), &self.store().census) {
            (Err(error), _) => Op::err(error),
            (Ok(()), census) if census.is_on() && census.uncounted().is_empty() => Op::ok(true),
            (Ok(()), _) => Op::start(self.store().count_some()),
        }
    }

    fn usage(&self) -> Usage {
        let Store { census, behind, .. } = self.store();
        let Usage { entries, bytes } = census.usage();
        // The census has the lengths of records, and those of unstored values are older.
        let growth = if census.is_on() { behind.growth() } else { 0 };
        Usage { entries, bytes: bytes.saturating_add_signed(growth) }
    }

    fn walk<'a>(
        &'a self,
        cursor: &'a SweepCursor,
        budget: usize,
        visit: &'a mut VisitCandidate<'a>,
    ) -> Op<'a, Option<SweepCursor>> {
        Op::start(async move {
            self.check_open("walk")?;
            self.store().walk(cursor, budget.clamp(1, STEP_RECORDS), visit).await
        })
    }
}

impl Store {
    /// Counts the next records. Returns whether all are counted.
    async fn count_some(&self) -> Result<bool> {
        if !self.census.is_on() {
            self.while_paused("count", || {
                if !self.census.is_on() {
                    self.census.set_uncounted(self.log.begin()..self.log.tail());
                }
            })?;
        }
        let uncounted = self.census.uncounted();
        let (listing, stretch) = self.list_all(uncounted.clone(), STEP_RECORDS).await?;
        // In the pause, no write can fall between the look at a record and its counting.
        let count = self.retry("count", |answers| {
            self.while_paused("count", || {
                // Another caller may have taken this step.
                if self.census.uncounted() == uncounted {
                    self.attempt("count", |guard| {
                        self.count_listed(guard, answers, &listing, &stretch)
                    })?;
                    self.census.set_uncounted(listing.next..uncounted.end);
                }
                Ok(self.census.uncounted().is_empty())
            })?
        });
        count.await
    }

    /// Adds the live records of a listing to the census: all, or none if it is interrupted.
    fn count_listed(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        listing: &Listing,
        stretch: &Stretch,
    ) -> Attempt<()> {
        let keyspaces = self.keyspaces.load_paused(guard);
        let mut live = Vec::new();
        let mut gathered = Gathered::default();
        for (listed, key) in listing.iter() {
            if let Some(physical) = keyspaces.by_id(listed.physical) {
                let bytes = self.live_bytes(guard, answers, (listed, key), stretch);
                live.push((physical, gathered.add(bytes)?.flatten()));
            }
        }
        gathered.finish()?;
        live.into_iter().for_each(|(physical, bytes)| self.census.exchange(physical, None, bytes));
        Ok(())
    }

    /// Returns the bytes of a record's entry, if the record holds its key's current value.
    fn live_bytes(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        (listed, key): (&Listed, &[u8]),
        stretch: &Stretch,
    ) -> Attempt<Option<u64>> {
        let name = self.name(listed.physical, key);
        let cold = match self.find(self.table_for(&name, guard)?, &name, Access::Mover)? {
            Lookup::Found(found) if found.address == listed.address => {
                return Ok(found.record.latch().as_ref().and_then(census::latched_bytes));
            }
            Lookup::Cold(cold)
                if stretch.dead.is_newest(listed.address, &cold, &name, answers)? =>
            {
                cold
            }
            _ => return Ok(None),
        };
        Ok(match stretch.stored(listed) {
            Some(record) => Some(census::stored_bytes(&record)),
            None => census::cold_bytes(answers.require(&cold, &name)?),
        })
    }

    /// Lists up to `records_max` records of all keyspaces.
    async fn list_all(
        &self,
        addresses: Range<LogicalAddress>,
        records_max: usize,
    ) -> Result<(Listing, Stretch)> {
        let effort_max = (records_max * PASSED_PER_LISTED).max(STEP_RECORDS);
        let selection = Selection {
            physical: None,
            has_replaced: false,
            needs_expiry: false,
            records_max,
            effort_max,
        };
        let mut stretch = Stretch::reading(READ_BYTES);
        Ok((self.list(addresses, &selection, &mut stretch).await?, stretch))
    }

    async fn walk(
        &self,
        cursor: &SweepCursor,
        budget: usize,
        visit: &mut VisitCandidate<'_>,
    ) -> Result<Option<SweepCursor>> {
        let round =
            if cursor.is_start() { self.begin_round()? } else { self.rest_of_round(cursor)? };
        let (listing, stretch) = self.list_all(round.clone(), budget).await?;
        let candidates = self.run("walk", |guard, answers| {
            let keyspaces = self.keyspaces.load(guard)?;
            let mut candidates = Vec::with_capacity(budget);
            let mut gathered = Gathered::default();
            let mut named = (None, None);
            for (listed, key) in listing.iter().filter(|(listed, _)| !listed.is_tombstone) {
                if named.0 != Some(listed.physical) {
                    named = (Some(listed.physical), keyspaces.named(listed.physical));
                }
                let Some((keyspace, _)) = named.1.filter(|(_, it)| !it.is_in_partition()) else {
                    continue;
                };
                // A record that has come from the disk does not show that it was replaced.
                if stretch.stored(listed).is_some() || listed.address < self.opened_at {
                    let bytes = self.live_bytes(guard, answers, (listed, key), &stretch);
                    if gathered.add(bytes)?.flatten().is_none() {
                        continue;
                    }
                }
                candidates.push(Candidate {
                    keyspace,
                    key,
                    expire_at: shown_expiry(listed.expire_at),
                });
            }
            gathered.finish().map(|()| candidates)
        });
        candidates.await?.into_iter().for_each(visit);
        Ok((listing.next < round.end).then(|| self.cursor_of(listing.next..round.end)))
    }

    fn begin_round(&self) -> Result<Range<LogicalAddress>> {
        self.garbage_percent.fetch_min(GARBAGE_PERCENT_WHEN_EVICTING, Ordering::Relaxed);
        self.written_addresses()
    }

    /// A cursor has a checksum, because only the address of a record may be read.
    fn cursor_of(&self, rest: Range<LogicalAddress>) -> SweepCursor {
        let [start, end] = [rest.start, rest.end].map(|address| address.get().to_le_bytes());
        let checksum = xxh3_64_with_seed([start, end].as_flattened(), self.instance);
        SweepCursor::from_bytes([start, end, checksum.to_le_bytes()].as_flattened())
    }

    fn rest_of_round(&self, cursor: &SweepCursor) -> Result<Range<LogicalAddress>> {
        let address = |bytes: &[u8; 8]| LogicalAddress::from_low_bits(u64::from_le_bytes(*bytes));
        match cursor.as_bytes().as_chunks().0 {
            [start, end, _] if self.cursor_of(address(start)..address(end)) == *cursor => {
                Ok(address(start)..address(end))
            }
            _ => Err(Error::invalid("walk", "the cursor is not one of this engine")),
        }
    }
}
