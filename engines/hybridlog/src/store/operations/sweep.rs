//! Visiting all keys of a keyspace, bucket by bucket.
//!
//! The cursor counts with its bits reversed (as Redis' SCAN does): the bucket numbers whose low
//! bits were visited in a small table are exactly those of the buckets they split into in a larger
//! one. A key keeps its low bits, so it is met at least once however the index grows. The reversed
//! bits are the key's *position*.
//!
//! If the keyspace has a [`KeyList`](crate::key_list::KeyList), the sweep looks only at the index
//! entries of its keys. Otherwise it follows all chains, and may learn the list on its way.

use std::ops::{Range, RangeInclusive};

use ferrokit_engine::{
    CommitTicket, Entry as Lent, Error, KeyspaceId, Op, Result, SweepCursor, Swept, damage,
};

use super::read::lent;
use crate::epoch::Guard;
use crate::index::entry::KeyHash;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Interrupt, OwnedKeys};
use crate::journal::Journal;
use crate::key_list::ListState;
use crate::keyspaces::PhysicalKeyspace;
use crate::log::record::{Copied, Record, Unreadable};
use crate::store::cold::answers::{ColdAnswers, ColdRequest};
use crate::store::{Name, Store};

/// The records examined per entry of the budget. Bounds the work if most are of other keyspaces.
const RECORDS_PER_ENTRY: usize = 16;
/// The lower bound of that limit.
const RECORDS_MIN: usize = 256;
/// This many empty buckets cost as much time as one record.
const BUCKETS_PER_RECORD: usize = 16;

/// A sweep of keys does not copy the value of a larger record.
const COPIED_BYTES_MAX: usize = 1024;

type VisitKey<'a> = dyn FnMut(&[u8], Lent<'_>) + Send + 'a;

/// How a sweep lends long values.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LongValuesSwept {
    #[default]
    Whole,
    /// Their pieces are not read, and the values of large records are not copied.
    Empty,
}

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

/// A record that a sweep meets.
struct SweptRecord<'g> {
    table: &'g Table,
    record: Record<'g>,
    physical: u64,
}

/// Copies of the entries of one bucket.
#[derive(Default)]
struct Collected {
    long_values: LongValuesSwept,
    bytes: Vec<u8>,
    /// The ranges of each key and its value in `bytes`.
    entries: Vec<(Range<usize>, Place)>,
    /// Keys that have expired, each with its physical keyspace.
    expired: OwnedKeys,
    /// Keys that were skipped because their values are damaged.
    lost: Vec<Range<usize>>,
    /// Records that were looked at.
    records: usize,
}

/// The range of a key's value; `None` if the key is absent.
type Place = Option<(Range<usize>, Copied)>;

impl Collected {
    fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
        self.expired.clear();
        self.lost.clear();
        self.records = 0;
    }

    /// Whether a value of this size is lent as empty.
    fn omits(&self, bytes: usize) -> bool {
        self.long_values == LongValuesSwept::Empty && bytes > COPIED_BYTES_MAX
    }

    /// Returns what was read of a key, or `None` if that is damaged and the caller skips damage.
    fn unless_lost<T>(&mut self, key: &Range<usize>, read: Attempt<T>) -> Attempt<Option<T>> {
        let Err(Interrupt::Failed(error)) = read else { return read.map(Some) };
        damage::skip(error.with_key(&self.bytes[key.clone()]))?;
        self.lost.push(key.clone());
        Ok(None)
    }

    fn has(&self, key: &[u8]) -> bool {
        self.entries.iter().any(|(range, _)| &self.bytes[range.clone()] == key)
    }

    /// Adds a key, and returns its range. Returns `None` if the key was added before.
    fn add_key(&mut self, append: impl FnOnce(&mut Vec<u8>)) -> Option<Range<usize>> {
        let start = self.bytes.len();
        append(&mut self.bytes);
        let key = start..self.bytes.len();
        if self.has(&self.bytes[key.clone()]) {
            self.bytes.truncate(start);
            return None;
        }
        Some(key)
    }
}

impl Store {
    /// Visits about `budget` entries from `cursor` on.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown keyspace; `Corruption`, `Io`.
    pub(crate) fn sweep<'a>(
        &'a self,
        long_values: LongValuesSwept,
        keyspace: KeyspaceId,
        cursor: u32,
        budget: usize,
        visit: &'a mut VisitKey<'a>,
    ) -> Op<'a, Swept> {
        let records = budget.saturating_mul(RECORDS_PER_ENTRY).max(RECORDS_MIN);
        let buckets = records.saturating_mul(BUCKETS_PER_RECORD);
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
        let mut collected = Collected { long_values: sweep.long_values, ..Collected::default() };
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
            for (key, value) in &collected.entries {
                let Some((value, copied)) = value else { continue };
                let entry = lent(&collected.bytes[value.clone()], *copied);
                visit(&collected.bytes[key.clone()], entry);
                sweep.visited += 1;
            }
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
        let next = (sweep.cursor != 0).then(|| encode_cursor(sweep.cursor));
        let keys = self.journal().map_or(CommitTicket::NONE, Journal::ticket_all);
        let ticket = sweep.ticket.join(keys);
        Ok(Swept { next, visited: sweep.visited, ticket })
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
        self.collect_bucket(guard, table, physical, cursor, answers, collected)?;
        let next = next_cursor(cursor, table.primaries());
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
        let live = collected.entries.iter().filter(|(_, value)| value.is_some());
        let keys = live
            .map(|(key, _)| key)
            .chain(&collected.lost)
            .map(|key| &collected.bytes[key.clone()]);
        let keys = keys.chain(collected.expired.iter().map(|(_, key)| &**key));
        let listed = keys.map(|key| self.name(physical.id(), key).listed());
        list.learn(positions(cursor, table.primaries()), listed);
        self.review_list(guard, physical);
        Ok(Step { next, ticket, has_learned: next == 0 && list.state() == ListState::Learned })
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
        let listed = physical.list().hashes_at(positions(cursor, table.primaries()));
        let physical = physical.id();
        let bucket = table.bucket_of(cursor);
        let control = table.control(bucket);
        if control.is_latched() || control.is_migrated() {
            return Err(Interrupt::Again);
        }
        let mut requests = Vec::new();
        let mut key = Vec::new();
        let listed = listed.map(|hashes| slots_of(table, &hashes)).transpose()?;
        let is_wanted =
            |slot: &Slot<'_>| listed.as_ref().is_none_or(|it| it.iter().any(|it| it.is(*slot)));
        for slot in table.slots(bucket).filter(is_wanted) {
            // Read `begin` before the entry. If compaction moves a record after this, its old
            // address still counts as part of the chain.
            let begin = self.log.begin();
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
            if address < begin {
                continue;
            }
            if self.tiers.is_none() {
                return Err(Interrupt::Again);
            }
            let Some(records) = answers.chain(address) else {
                requests.push(ColdRequest::Chain { start: address, begin });
                continue;
            };
            collected.records += records.len();
            for record in records {
                if record.physical != physical || !is_here(&self.name(physical, &record.key))? {
                    continue;
                }
                let key = collected.add_key(|bytes| bytes.extend_from_slice(&record.key));
                let Some(key) = key else { continue };
                let live = record.value.as_ref().filter(|it| !self.is_expired(it.expire_at));
                if record.value.is_some() && live.is_none() {
                    collected.expired.push((physical, record.key.as_slice().into()));
                }
                let value = match live {
                    None => None,
                    Some(live) if collected.omits(live.value.len()) => {
                        Some((key.end..key.end, Copied { value_len: 0, ..live.copied() }))
                    }
                    Some(live) => {
                        collected.bytes.extend_from_slice(&live.value);
                        let copied = self.swept_value(answers, physical, live.copied(), collected);
                        collected
                            .unless_lost(&key, copied)?
                            .map(|it| (key.end..key.end + it.value_len, it))
                    }
                };
                collected.entries.push((key, value));
            }
        }
        if !requests.is_empty() {
            return Err(Interrupt::Cold(requests));
        }
        if control.is_shared()
            && table.control(bucket).version_and_latches() != control.version_and_latches()
        {
            // Keys may have gone over to another entry, which was passed already.
            return Err(Interrupt::Again);
        }
        Ok(())
    }

    fn collect_record(
        &self,
        met: SweptRecord<'_>,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<()> {
        let SweptRecord { table, record, physical } = met;
        let header = record.header();
        if header.is_dead() && !header.is_replaced() {
            return Ok(());
        }
        let Some(key) = collected.add_key(|bytes| record.copy_key(bytes)) else { return Ok(()) };
        let copied = match collected.omits(record.size_words() * 8) {
            true => record.read_spans(&[], &mut collected.bytes).map(|copied| {
                collected.bytes.truncate(key.end);
                Copied { value_len: 0, ..copied }
            }),
            false => record.read(&mut collected.bytes),
        };
        let read = match copied {
            Ok(copied) if !self.is_expired(copied.expire_at) => {
                let copied = self.swept_value(answers, physical, copied, collected);
                collected.unless_lost(&key, copied)?
            }
            Ok(_) => {
                let key = collected.bytes[key.clone()].into();
                collected.expired.push((physical, key));
                None
            }
            Err(Unreadable::Tombstone) => None,
            Err(Unreadable::Latched) => return Err(Interrupt::Again),
            // Its successor may lie where this sweep has been already.
            Err(Unreadable::Dead) => {
                let copy = collected.bytes[key.clone()].to_vec();
                let name = self.name(physical, &copy);
                let read = self.read_in(
                    table,
                    &name,
                    Access::Shared,
                    guard,
                    answers,
                    &mut collected.bytes,
                );
                collected.unless_lost(&key, read)?.flatten()
            }
        };
        let value = read.map(|copied| (key.end..key.end + copied.value_len, copied));
        if value.is_none() {
            collected.bytes.truncate(key.end);
        }
        collected.entries.push((key, value));
        Ok(())
    }

    /// If the last collected value is a manifest, replaces it by what the sweep lends.
    fn swept_value(
        &self,
        answers: &ColdAnswers,
        physical: u64,
        copied: Copied,
        collected: &mut Collected,
    ) -> Attempt<Copied> {
        let start = collected.bytes.len() - copied.value_len;
        if copied.is_long && collected.long_values == LongValuesSwept::Empty {
            return Ok(Copied { value_len: 0, ..copied });
        }
        self.resolve(answers, physical, copied, &mut collected.bytes, start)
    }

    /// The name of a stored record.
    pub(crate) fn name_of<'k>(&self, record: Record<'_>, key: &'k mut Vec<u8>) -> Name<'k> {
        key.clear();
        record.copy_key(key);
        self.name(record.physical(), key)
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

/// The first byte of a cursor: its format.
const CURSOR_FORMAT: u8 = 1;

fn encode_cursor(cursor: u32) -> SweepCursor {
    let [a, b, c, d] = cursor.to_le_bytes();
    SweepCursor::from_bytes(&[CURSOR_FORMAT, a, b, c, d])
}

pub(crate) fn decode_cursor(cursor: &SweepCursor) -> Result<u32> {
    match *cursor.as_bytes() {
        [] => Ok(0),
        [CURSOR_FORMAT, a, b, c, d] => Ok(u32::from_le_bytes([a, b, c, d])),
        _ => Err(Error::invalid("sweep", "the cursor is not one of this engine")),
    }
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
