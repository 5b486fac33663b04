//! Whole databases as a transaction sees them: the engine's entries, with the overlay laid over
//! them. Nothing is written for that, so the transaction stays one batch.

use std::collections::BTreeMap;

use ferrokit_engine::{
    Direction, Entry, KeyRange, KeyspaceId, KeyspaceLen, Parts, ReadOptions, ScanLimits, UnixMillis,
};
use ferrokit_protocol::refusal::Result;

use super::expiring::Uncopied;
use super::{Overlay, PendingWrite};
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::tally::Tally;

type Visit<'a> = dyn FnMut(&[u8], Entry<'_>) + Send + 'a;

/// What the engine holds under the key of a pending write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Unknown,
    Absent,
    Present { expire_at: Option<UnixMillis> },
}

impl PendingWrite {
    fn is_present(&self, now: Option<UnixMillis>) -> bool {
        (self.value.is_some() || self.edit.is_some())
            && !now.is_some_and(|now| Entry::is_expired_at(self.expire_at, now))
    }

    /// Whether a sweep of the engine that begins now may not meet the key.
    fn escapes_sweep(&self, now: UnixMillis) -> bool {
        let Stored::Present { expire_at } = self.stored else { return true };
        self.value.is_some() && Entry::is_expired_at(expire_at, now.plus(Uncopied::MARGIN_MILLIS))
    }

    /// Visits the value that this write makes of the stored one. Without that, an edited value is
    /// lent as empty.
    fn visit(&self, stored: Option<&[u8]>, visit: &mut Visit<'_>) {
        let mut edited = Vec::new();
        if let (None, Some(pending), Some(stored)) = (&self.value, &self.edit, stored) {
            edited.extend_from_slice(stored);
            pending.edit.splices().apply(&mut edited);
        }
        let value = self.value.as_deref().unwrap_or(&edited);
        visit(&self.name.key, Entry { value, expire_at: self.expire_at, sequence: None });
    }
}

/// One database of an overlay whose entries all know what the engine holds.
#[derive(Clone, Copy)]
pub(crate) struct Listing<'o> {
    overlay: &'o Overlay,
    place: KeyspaceId,
    /// The time of the engine.
    now: UnixMillis,
}

impl Overlay {
    /// Looks up the keys that were written since the last call.
    pub(crate) async fn listing(
        &mut self,
        store: &Store,
        keyspace: KeyspaceId,
        tally: &mut Tally,
    ) -> Result<Listing<'_>> {
        self.count_last_change();
        while let Some(entry) = self.entries.get_mut(self.looked_up) {
            if entry.stored == Stored::Unknown && entry.collection().is_none() {
                let mut stored = Stored::Absent;
                let mut note = |it: Parts<'_>| stored = Stored::Present { expire_at: it.expire_at };
                let name = &entry.name;
                let options = ReadOptions::APPLIED;
                let read = store.engine().get_parts_with(
                    name.keyspace,
                    &name.key,
                    &[],
                    &options,
                    &mut note,
                );
                tally.join(read.await?.ticket);
                entry.stored = stored;
                self.count_key(self.looked_up);
                store.pause().await;
            }
            self.looked_up += 1;
        }
        Ok(Listing { overlay: self, place: self.place_of(keyspace), now: store.now() })
    }

    /// Deletes all keys of a database, which a [`Listing`] has just given. So the engine has those
    /// that the overlay lacks.
    pub(crate) fn empty_database(&mut self, keyspace: KeyspaceId, keys: &[Box<[u8]>]) {
        for key in keys {
            let pending = self.write_to(keyspace, key);
            pending.value = None;
            pending.edit = None;
            pending.expire_at = None;
            pending.is_untold = true;
            if pending.stored == Stored::Unknown {
                pending.stored = Stored::Present { expire_at: None };
            }
        }
        self.count_last_change();
        let place = self.place_of(keyspace);
        self.emptied.insert(place, -self.added_to(place));
    }

    /// Has the commit tell of the flush of one database, or of all.
    pub(crate) fn note_flush(&mut self, keyspace: Option<KeyspaceId>) {
        self.flushes.insert(keyspace);
    }

    pub(super) fn tell_flushes(&mut self, store: &Store, client: ClientId) {
        let emptied = self.emptied.keys().filter_map(|place| self.places.database_at(*place));
        emptied.for_each(|database| store.note_emptied(database));
        self.places.moved().for_each(|(database, _)| store.expiry_search().forget_round(database));
        while let Some(keyspace) = self.flushes.pop_first() {
            store.tell_flushed(keyspace, client);
        }
    }

    /// Brings the length of a database up to date with one entry.
    pub(super) fn count_key(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        if entry.stored != Stored::Unknown {
            let is_stored = entry.stored != Stored::Absent;
            let new = i8::from(entry.is_present(self.frozen_at)) - i8::from(is_stored);
            let old = std::mem::replace(&mut entry.added_keys, new);
            *self.added_keys.entry(entry.name.keyspace).or_default() += i64::from(new - old);
        }
    }

    fn added_to(&self, place: KeyspaceId) -> i64 {
        self.added_keys.get(&place).copied().unwrap_or(0)
    }
}

impl<'o> Listing<'o> {
    /// The length of the database, given the engine's.
    pub(crate) fn len(self, stored: KeyspaceLen) -> KeyspaceLen {
        let added = self.overlay.added_to(self.place);
        match self.overlay.emptied.get(&self.place) {
            Some(deleted) => KeyspaceLen { entries: (deleted + added).max(0) as u64, exact: true },
            None => {
                // The estimate may be too low, so deletes must not bring it to 0.
                let least = u64::from(!stored.exact && stored.entries > 0);
                let entries = stored.entries.saturating_add_signed(added).max(least);
                KeyspaceLen { entries, ..stored }
            }
        }
    }

    /// How many more keys the database has than the engine's.
    pub(crate) fn added_keys(self) -> u64 {
        self.overlay.added_to(self.place).max(0) as u64
    }

    /// Visits the keys that a sweep of the engine would miss. This belongs to the first step of a
    /// sweep, because its later steps may come after the commit.
    pub(crate) fn visit_unstored(self, visit: &mut Visit<'_>) {
        self.unstored(&self.overlay.entries).for_each(|entry| entry.visit(None, visit));
    }

    /// One of the keys of [`visit_unstored`](Self::visit_unstored).
    pub(crate) fn random_unstored(self, random: u64) -> Option<&'o [u8]> {
        let entries = &self.overlay.entries;
        let (before, after) = entries.split_at(random.checked_rem(entries.len() as u64)? as usize);
        self.unstored(after).chain(self.unstored(before)).next().map(|entry| &*entry.name.key)
    }

    /// Visits what the transaction has made of an entry that a sweep of the engine has met.
    pub(crate) fn visit_stored(
        self,
        key: &[u8],
        stored: Entry<'_>,
        step: SweepStep,
        visit: &mut Visit<'_>,
    ) {
        let Some(pending) = self.overlay.get_at(self.place, key) else { return visit(key, stored) };
        if self.has(pending) && !(step.visits_unstored && pending.escapes_sweep(self.now)) {
            pending.visit(step.needs_values.then_some(stored.value), visit);
        }
    }

    /// Visits a chunk of an ordered scan of `range`, of which the engine has left `rest`. Returns
    /// what is left within the limits.
    pub(crate) fn visit_chunk(
        self,
        mut chunk: Chunk,
        (range, rest): (&KeyRange, Option<KeyRange>),
        (direction, limits): (Direction, ScanLimits),
        visit: &mut Visit<'_>,
    ) -> Option<KeyRange> {
        let is_covered =
            |key: &[u8]| range.contains(key) && !rest.as_ref().is_some_and(|it| it.contains(key));
        for pending in self.overlay.entries.iter().filter(|it| it.name.keyspace == self.place) {
            if is_covered(&pending.name.key) {
                let stored = chunk.0.remove(&*pending.name.key).map(|(value, _)| value);
                if self.has(pending) {
                    pending.visit(stored.as_deref(), &mut |key, entry| chunk.push(key, entry));
                }
            }
        }
        let mut bytes = 0;
        for visited in 1.. {
            let next = match direction {
                Direction::Forward => chunk.0.pop_first(),
                Direction::Backward => chunk.0.pop_last(),
            };
            let Some((key, (value, expire_at))) = next else { break };
            visit(&key, Entry { value: &value, expire_at, sequence: None });
            bytes += key.len() + value.len();
            if (visited >= limits.entries || bytes >= limits.bytes) && !chunk.0.is_empty() {
                return Some(range.after(&key, direction));
            }
        }
        rest
    }

    fn has(self, entry: &PendingWrite) -> bool {
        entry.name.keyspace == self.place
            && entry.is_present(self.overlay.frozen_at.or(Some(self.now)))
    }

    fn unstored(self, entries: &'o [PendingWrite]) -> impl Iterator<Item = &'o PendingWrite> {
        entries.iter().filter(move |entry| self.has(entry) && entry.escapes_sweep(self.now))
    }
}

/// What one step of a sweep does.
#[derive(Clone, Copy)]
pub(crate) struct SweepStep {
    pub(crate) needs_values: bool,
    pub(crate) visits_unstored: bool,
}

/// The copied entries of one step of an ordered scan.
#[derive(Default)]
pub(crate) struct Chunk(BTreeMap<Vec<u8>, (Vec<u8>, Option<UnixMillis>)>);

impl Chunk {
    pub(crate) fn push(&mut self, key: &[u8], entry: Entry<'_>) {
        self.0.insert(key.to_vec(), (entry.value.to_vec(), entry.expire_at));
    }
}
