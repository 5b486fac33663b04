//! Reading many keys at once, without seeing half of a batch.
//!
//! The read is optimistic: it notes each bucket's version, copies the values, and checks the
//! versions again. After a few failures, or for too many bytes, it latches the buckets instead.

use std::ops::ControlFlow::{Break, Continue};
use std::ops::Range;

use ferrokit_engine::{CommitTicket, Entry as Lent, KeyspaceId, Op, Seen};

use super::read::lent;
use super::scratch::Scratch;
use crate::epoch::Guard;
use crate::index::entry::{Control, Entry};
use crate::index::latches::Latches;
use crate::index::table::{Access, Slot, Table};
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::KeyspaceMap;
use crate::log::record::Copied;
use crate::primitive::{Ordering, fence};
use crate::store::cold::answers::ColdAnswers;
use crate::store::{Name, Store};

/// The most bytes that an optimistic read copies. Larger reads latch the buckets.
const MAX_COPIED_BYTES: usize = 8 << 20;
/// The optimistic reads that are tried before the buckets are latched.
const OPTIMISTIC_TRIES: u32 = 3;
/// The keys that are prefetched together. Measured at 5M keys: 16 and 32 are no faster.
const GROUP: usize = 8;

/// The result of a key's lookup in the index.
struct Look<'g> {
    table: &'g Table,
    /// The bucket's version before the lookup.
    version: u64,
    entry: Option<(Slot<'g>, Entry)>,
}

/// One key that was found.
struct Hit {
    index: usize,
    start: usize,
    copied: Copied,
}

type VisitMany<'a> = dyn FnMut(usize, Lent<'_>) + Send + 'a;

impl Store {
    /// Reads many keys. A caller that sees one write of a batch sees all of them. Either the
    /// buckets are latched, or a check after the last copy shows that no batch has changed a bucket
    /// since its lookup. Concurrent single writes may or may not be seen.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown keyspace; `Corruption`, `Io`.
    pub(crate) fn get_many<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        visit: &'a mut VisitMany<'a>,
    ) -> Op<'a, Seen> {
        self.retry("get_many", move |answers| self.read_many_now(keyspace, keys, answers, visit))
    }

    fn read_many_now(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        answers: &ColdAnswers,
        visit: &mut VisitMany<'_>,
    ) -> Attempt<Seen> {
        let mut hits = Vec::with_capacity(keys.len());
        let mut scratch = Scratch::take();
        for _ in 0..OPTIMISTIC_TRIES {
            let read = self.attempt("get_many", |guard| {
                scratch.clear();
                hits.clear();
                self.read_optimistically(guard, keyspace, keys, answers, &mut scratch, &mut hits)
            })?;
            if let Some(ticket) = read {
                visit_all(&hits, &scratch, visit);
                return Ok(Seen { found: hits.len(), ticket });
            }
        }
        drop(scratch);
        self.attempt("get_many", |guard| self.read_latched(guard, keyspace, keys, answers, visit))
    }

    /// Copies all values. Returns `None` if a batch came in between, or the values are too large.
    ///
    /// Groups of keys pass through a pipeline (after Chen et al., "Improving Hash Join Performance
    /// through Prefetching", ICDE 2004). The buckets of one group and the records of another are
    /// prefetched while a third is copied. A group's records are prefetched in a tight loop: with
    /// other work in between, the page table walks hardly overlap.
    fn read_optimistically(
        &self,
        guard: &Guard<'_>,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        answers: &ColdAnswers,
        scratch: &mut Vec<u8>,
        hits: &mut Vec<Hit>,
    ) -> Attempt<Option<CommitTicket>> {
        let keyspaces = self.keyspaces.load(guard)?;
        let physical = keyspaces.of(keyspace)?.id();
        let tables = self.index.tables(guard);
        let mut names = Vec::with_capacity(keys.len());
        let mut looks = Vec::with_capacity(keys.len());
        let mut requests = Vec::new();
        let mut expired = Vec::new();
        let mut is_much = false;
        let len = keys.len();
        for round in 0..len.div_ceil(GROUP) + 2 {
            for key in &keys[places(Some(round), len)] {
                let name = self.name(physical, key);
                tables.current.prefetch(name.hash);
                names.push(name);
            }
            let looked_up = places(round.checked_sub(1), len);
            for name in &names[looked_up.clone()] {
                looks.push(self.look_up(name, guard)?);
            }
            for (_, entry) in looks[looked_up].iter().filter_map(|look| look.entry.as_ref()) {
                self.log.prefetch(entry.address());
            }
            for index in places(round.checked_sub(2), len) {
                let start = scratch.len();
                match self.read_look(&names[index], &looks[index], guard, answers, scratch) {
                    Ok(read) => hits.extend(read.map(|copied| Hit { index, start, copied })),
                    // The waits for the device overlap, too.
                    Err(Interrupt::Cold(more)) => requests.extend(more),
                    Err(Interrupt::ReadExpired(more)) => expired.extend(more),
                    Err(other) => return Err(other),
                }
                if scratch.len() > MAX_COPIED_BYTES {
                    // Go on, to collect the cold requests of the remaining keys.
                    is_much = true;
                    scratch.clear();
                }
            }
        }
        if !requests.is_empty() {
            return Err(Interrupt::Cold(requests));
        }
        if !expired.is_empty() {
            return Err(Interrupt::ReadExpired(expired));
        }
        if is_much {
            return Ok(None);
        }
        // If a copy saw a write of a batch, the loads below see that batch's latches or versions.
        fence(Ordering::Acquire);
        let is_consistent = names
            .iter()
            .zip(&looks)
            .all(|(name, look)| control_of(look.table, name).version_and_latches() == look.version);
        Ok(is_consistent.then(|| self.ticket_of_all(keyspaces, &names)))
    }

    /// Looks a key up in the index.
    #[inline(always)]
    fn look_up<'g>(&'g self, name: &Name<'_>, guard: &'g Guard<'_>) -> Attempt<Look<'g>> {
        let table = self.table_for(name, guard)?;
        let control = control_of(table, name);
        if control.is_latched() {
            return Err(Interrupt::Again);
        }
        let version = control.version_and_latches();
        Ok(Look { table, version, entry: table.find(name.hash, Access::Shared)? })
    }

    /// Appends a copy of the value of a key that was looked up, if it is present.
    #[inline(always)]
    fn read_look(
        &self,
        name: &Name<'_>,
        look: &Look<'_>,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        out: &mut Vec<u8>,
    ) -> Attempt<Option<Copied>> {
        let lookup = self.find_from(look.entry, look.table, name, Access::Shared)?;
        match self.read_found(lookup, name, Access::Shared, guard, answers, out)? {
            Break(read) => Ok(read),
            Continue(()) => self.read_in(look.table, name, Access::Shared, guard, answers, out),
        }
    }

    /// Reads the keys under their bucket latches, which keep batches out.
    fn read_latched(
        &self,
        guard: &Guard<'_>,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        answers: &ColdAnswers,
        visit: &mut VisitMany<'_>,
    ) -> Attempt<Seen> {
        let keyspaces = self.keyspaces.load(guard)?;
        let physical = keyspaces.of(keyspace)?.id();
        let names: Vec<Name<'_>> = keys.iter().map(|key| self.name(physical, key)).collect();
        let table = self.table_for_all(names.iter(), guard)?;
        let latches = Latches::take(table, names.iter().map(|name| name.hash))?;
        // An evicted page or a long value may still interrupt the attempt. So the visitor is called
        // only after all keys are read.
        let mut hits = Vec::with_capacity(names.len());
        let mut scratch = Scratch::take();
        for (index, name) in names.iter().enumerate() {
            let start = scratch.len();
            let read = self.read_in(table, name, Access::Holder, guard, answers, &mut scratch)?;
            hits.extend(read.map(|copied| Hit { index, start, copied }));
        }
        drop(latches);
        visit_all(&hits, &scratch, visit);
        Ok(Seen { found: hits.len(), ticket: self.ticket_of_all(keyspaces, &names) })
    }

    fn ticket_of_all(&self, keyspaces: &KeyspaceMap, names: &[Name<'_>]) -> CommitTicket {
        if self.journal().is_none() {
            return CommitTicket::NONE;
        }
        let tickets = names.iter().map(|name| self.ticket_of(keyspaces, name));
        tickets.fold(keyspaces.ticket(), CommitTicket::join)
    }

    /// Returns the table that has the buckets of all keys.
    pub(crate) fn table_for_all<'g, 'n>(
        &'g self,
        names: impl Iterator<Item = &'n Name<'n>>,
        guard: &'g Guard<'_>,
    ) -> Attempt<&'g Table> {
        let table = &*self.index.tables(guard).current;
        for name in names {
            if !std::ptr::eq(self.table_for(name, guard)?, table) {
                return Err(Interrupt::Again);
            }
        }
        Ok(table)
    }
}

#[inline(always)]
fn control_of(table: &Table, name: &Name<'_>) -> Control {
    table.control(table.bucket_of(name.hash.low()))
}

/// Returns the indexes of a group's keys; empty before the first group and after the last.
fn places(group: Option<usize>, len: usize) -> Range<usize> {
    let Some(group) = group else { return 0..0 };
    let start = len.min(group * GROUP);
    start..len.min(start + GROUP)
}

/// Passes the copied values to the visitor.
fn visit_all(hits: &[Hit], values: &[u8], visit: &mut VisitMany<'_>) {
    for hit in hits {
        let value = &values[hit.start..hit.start + hit.copied.value_len];
        visit(hit.index, lent(value, hit.copied));
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use std::time::Duration;

    use ferrokit_engine::Durability;
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::config::HybridLogConfig;
    use crate::store::Intent;

    #[test]
    fn batches_of_every_size_find_each_key_in_its_place() {
        let machine = SimMachine::new(1);
        let config = HybridLogConfig { memory_bytes: 64 << 20, ..HybridLogConfig::default() };
        let store = Store::new(&machine.host().env, &config.with_pages(None)).unwrap();
        let keyspace = KeyspaceId(0);
        let keys: Vec<Vec<u8>> = (0..=4 * GROUP as u8).map(|n| vec![n]).collect();
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        let is_present = |index: &usize| index % 5 != 3;
        for index in (0..keys.len()).filter(is_present) {
            store.put(Intent::plain(keyspace, keys[index]), keys[index], None).wait().unwrap();
        }
        for len in 0..=keys.len() {
            let mut seen = Vec::new();
            let mut visit = |index: usize, entry: Lent<'_>| {
                assert_eq!(entry.value, keys[index], "another key's value, of {len} keys");
                seen.push(index);
            };
            let reading = store.get_many(keyspace, &keys[..len], &mut visit).wait().unwrap();
            let expected: Vec<usize> = (0..len).filter(is_present).collect();
            assert_eq!((reading.found, seen), (expected.len(), expected), "of {len} keys");
        }
    }

    #[test]
    fn a_waiting_clear_does_not_make_a_reader_see_a_key_twice() {
        let machine = SimMachine::new(1);
        let config = HybridLogConfig { memory_bytes: 64 << 20, ..HybridLogConfig::default() };
        let config = config.with_pages(None);
        let store = Store::new(&machine.host().env, &config).unwrap();
        let keyspace = KeyspaceId(0);
        // Large enough that the read latches the buckets.
        let value = vec![7; 1 << 20];
        let keys: Vec<Vec<u8>> = (0..12_u8).map(|n| vec![n]).collect();
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        for key in &keys {
            store.put(Intent::plain(keyspace, key), &value, None).wait().unwrap();
        }
        let soon = store.clock.now().plus(10);
        store.put(Intent::plain(keyspace, keys[11]), b"expires", Some(soon)).wait().unwrap();
        machine.clock().advance(Duration::from_secs(1));
        let mut seen = [0; 12];
        std::thread::scope(|scope| {
            let mut visit = |index: usize, _: Lent<'_>| {
                if seen.iter().all(|times| *times == 0) {
                    scope
                        .spawn(|| store.clear_keyspace(KeyspaceId(1), Durability::Memory).unwrap());
                    while !store.keyspaces.is_paused() {
                        std::thread::yield_now();
                    }
                }
                seen[index] += 1;
            };
            assert_eq!(store.get_many(keyspace, &keys, &mut visit).wait().unwrap().found, 11);
        });
        assert_eq!(seen, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0]);
    }
}
