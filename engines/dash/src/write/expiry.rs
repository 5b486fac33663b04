//! Keeps the [index of expiries](crate::table::expiry_index) current, and removes what is due.

use std::collections::BTreeSet;

use ferrokit_engine::{Change, Delta, KeyspaceId, UnixMillis};

use super::{Heap, Writer, deltas};
use crate::pool::Step;
use crate::pool::commit::Commit;
use crate::table::expiry_index::{HomeTimes, Place};
use crate::table::hash::KeyHash;
use crate::table::record::Record;
use crate::table::segment::{HashRange, Location, Segment, prefetch_record};
use crate::table::slot::Slot;
use crate::table::{Table, Tally};

/// What a [remover](ferrokit_engine::expiries::Remover) wants of a visit to a segment.
pub(crate) struct Delegation {
    /// The entries that expire by this time are due.
    pub(crate) until: UnixMillis,
    /// The entries that the index forgets.
    pub(crate) declined: BTreeSet<DueEntry>,
}

/// An entry that is due for a remover, and has not expired by the engine's clock.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DueEntry {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Vec<u8>,
    expire_at: UnixMillis,
}

/// The result of a visit to a segment.
#[derive(Default)]
pub(crate) struct Visited {
    pub(crate) removed: usize,
    /// They are still in the index.
    pub(crate) due: Vec<DueEntry>,
}

impl<'a> Writer<'a, '_> {
    /// Notes that the expiry of a key has changed. Its home is latched, in the segment of `range`.
    #[inline(never)]
    pub(super) fn change_expiry(
        &self,
        table: &Table,
        range: HashRange,
        hash: KeyHash,
        old: Option<UnixMillis>,
        new: Option<UnixMillis>,
    ) {
        if table.first_unaudited().is_none_or(|first| hash < first) {
            table.tallies.change_expiry(self.lane.number, old, new);
        }
        if let Some(new) = new.filter(|new| old.is_none_or(|old| *new < old)) {
            self.heap.expiries.note(Place::of(table, range), hash.home(), new);
        }
    }

    /// Gives the halves of a latched segment their own times, before it is split.
    pub(super) fn index_halves(
        &self,
        table: &Table,
        old: Segment<'_>,
        entries: &[(Location, Slot, bool)],
    ) -> Step<()> {
        let mut times = [HomeTimes::NONE; 2];
        for (_, slot, is_upper) in entries.iter().filter(|(_, slot, _)| slot.expires()) {
            let expire_at = self.load_if_sound(*slot)?.and_then(Record::expire_at);
            times[usize::from(*is_upper)].note(slot.tag().home(), expire_at);
        }
        // The lower half has the old place, which must cover the upper half until that has its own.
        for (range, times) in old.range().halves().into_iter().zip(times).rev() {
            self.heap.expiries.set(Place::of(table, range), times);
        }
        Ok(())
    }

    /// Removes the expired entries of the homes that are due at a place.
    pub(crate) fn remove_due(
        &mut self,
        table: &'a Table,
        place: Place,
        delegation: Option<&Delegation>,
    ) -> Step<Visited> {
        let heap = self.heap;
        let index = &heap.expiries;
        let (segment, _latches) = match self.latch_segment(table, KeyHash(place.hash)) {
            Ok(Some(latched)) => latched,
            Ok(None) => {
                // The lock keeps out the first put since the clear.
                let _guard = table.directory.lock();
                if table.directory.is_empty() {
                    index.set(place, HomeTimes::NONE);
                }
                return Ok(Visited::default());
            }
            Err(stop) => {
                stop.into_damage()?;
                index.set(place, HomeTimes::NONE);
                return Ok(Visited::default());
            }
        };
        let own = Place::of(table, segment.range());
        let mut times = index.get(place).join(&index.get(own));
        let homes = times.take_due(delegation.map_or_else(|| heap.clock.now(), |it| it.until));
        let slots = homes.into_iter().flat_map(|home| segment.slots_of_home(home));
        let mut due = Vec::new();
        let keep = |location, slot: Slot, record: Record| {
            if let Some((delegation, expire_at)) = delegation.zip(record.expire_at())
                && expire_at <= delegation.until
            {
                let Some((_, key)) = sound_key(heap, segment, (location, slot), record) else {
                    return;
                };
                let entry = DueEntry { keyspace: table.keyspace(), key, expire_at };
                if delegation.declined.contains(&entry) {
                    return;
                }
                due.push(entry);
            }
            times.note(slot.tag().home(), record.expire_at());
        };
        let removed = self.remove_expired(table, segment, slots, keep)?;
        index.set(own, times);
        if place != own {
            index.set(place, HomeTimes::NONE);
        }
        Ok(Visited { removed, due })
    }

    /// Removes the expired entries among `slots`, and returns how many. `keep` gets the others.
    /// All buckets of the segment are latched.
    pub(super) fn remove_expired(
        &mut self,
        table: &Table,
        segment: Segment<'_>,
        slots: impl Iterator<Item = (Location, Slot)>,
        mut keep: impl FnMut(Location, Slot, Record),
    ) -> Step<usize> {
        let heap = self.heap;
        let expiring: Vec<_> = slots.filter(|(_, slot)| slot.expires()).collect();
        expiring.iter().for_each(|(_, slot)| prefetch_record(&heap.pool, *slot));
        // The latches keep out entries from after the clock was set back.
        let now = heap.clock.now();
        let wants_changes = self.wants_changes();
        let mut commit = Commit::default();
        let mut expired = Vec::new();
        for (location, slot) in expiring {
            let Some(record) = self.load_if_sound(slot)? else { continue };
            if !record.is_expired(|| now) {
                keep(location, slot, record);
                continue;
            }
            let Some((hash, key)) = sound_key(heap, segment, (location, slot), record) else {
                continue;
            };
            commit.store(segment.slot_at(location), Slot::EMPTY.0);
            if wants_changes {
                let change = Change::Expired { keyspace: table.keyspace(), key: &key };
                deltas::encode(Delta::Change(change), &mut commit.changes);
            }
            expired.push((location, record, hash, key));
        }
        if !expired.is_empty() {
            self.commit_removals(&mut commit, table, expired.iter().map(|(.., key)| &key[..]))?;
        }
        for &(location, record, hash, _) in &expired {
            if table.counts(hash) {
                self.count(table, Tally::default().minus(Tally::of(Some(record))));
            }
            self.change_expiry(table, segment.range(), hash, record.expire_at(), None);
            segment.forget(location, segment.tag(hash));
            self.release(record);
        }
        Ok(expired.len())
    }

    /// Commits the removal of expired keys, and reports them.
    fn commit_removals<'k>(
        &mut self,
        commit: &mut Commit,
        table: &Table,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Step<()> {
        let committed = self.commit(commit);
        // A commit that has poisoned the pool may have reached the medium.
        if committed.is_ok() || self.heap.pool.check_writable().is_err() {
            keys.for_each(|key| self.heap.listeners.report(table.keyspace(), key));
        }
        committed.map(drop)
    }

    fn load_if_sound(&self, slot: Slot) -> Step<Option<Record>> {
        Record::load(&self.heap.pool, slot.record()).map(Some).or_else(|stop| {
            self.heap.pool.note_damage(&stop.into_damage()?);
            Ok(None)
        })
    }
}

/// The hash and the key of a record. `None` if its slot disagrees, which is damage.
fn sound_key(
    heap: &Heap,
    segment: Segment<'_>,
    (location, slot): (Location, Slot),
    record: Record,
) -> Option<(KeyHash, Vec<u8>)> {
    let mut key = Vec::new();
    let hash = record.hash(&heap.pool, heap.seed, &mut key);
    if segment.tag(hash) != slot.tag() {
        let message = "a slot and the key of its record disagree";
        heap.pool.note_damage(&heap.pool.corrupt(message, segment.slot_at(location)));
        return None;
    }
    Some((hash, key))
}
