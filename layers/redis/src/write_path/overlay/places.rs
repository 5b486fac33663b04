//! [`Places`]: where the engine has the databases that a transaction has swapped or flushed.
//!
//! The engine swaps nothing before the commit. Until then the transaction reads and writes each
//! database at its *place*. SWAPDB exchanges two places. A flush gives its database an empty *spare*
//! keyspace.

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use super::Overlay;
use crate::layout::keyspaces::{DATABASES, SPARES, is_database};
use crate::store::Store;

/// The place of each database. `None` while each is at its own number.
#[derive(Debug, Default)]
pub(super) struct Places(Option<Box<[KeyspaceId; DATABASES as usize]>>);

impl Places {
    #[inline]
    pub(super) fn of(&self, keyspace: KeyspaceId) -> KeyspaceId {
        self.0
            .as_ref()
            .and_then(|places| places.get(keyspace.0 as usize))
            .map_or(keyspace, |it| *it)
    }

    /// The number that a place has after the commit. `None` if its contents are flushed.
    #[inline]
    pub(super) fn database_at(&self, place: KeyspaceId) -> Option<KeyspaceId> {
        let Some(places) = &self.0 else { return Some(place) };
        let found = databases().zip(places.iter()).find(|(_, it)| **it == place);
        found.map(|(database, _)| database).or(Some(place).filter(|place| !is_database(*place)))
    }

    /// The databases that are not at their own numbers, and their places.
    pub(super) fn moved(&self) -> impl Iterator<Item = (KeyspaceId, KeyspaceId)> {
        let places = self.0.iter().flat_map(|places| places.iter().copied());
        databases().zip(places).filter(|(database, place)| database != place)
    }

    /// The swaps that bring each database to its number, and the flushed contents to the spares.
    pub(super) fn swaps(&self) -> Vec<(KeyspaceId, KeyspaceId)> {
        let mut swaps: Vec<_> = self.moved().collect();
        for index in 0..swaps.len() {
            let (database, place) = swaps[index];
            let displaced = swaps[index + 1..].iter_mut().filter(|later| later.1 == database);
            displaced.for_each(|later| later.1 = place);
        }
        swaps.retain(|(database, place)| database != place);
        swaps
    }

    fn all_mut(&mut self) -> &mut [KeyspaceId] {
        let own_numbers = || Box::new(std::array::from_fn(|number| KeyspaceId(number as u32)));
        &mut **self.0.get_or_insert_with(own_numbers)
    }
}

fn databases() -> impl Iterator<Item = KeyspaceId> {
    (0..DATABASES).map(KeyspaceId)
}

/// The spare that takes the contents of a place. A spare has none: the engine has nothing in it.
fn spare_of(place: KeyspaceId) -> Option<KeyspaceId> {
    is_database(place).then(|| KeyspaceId(SPARES.start + place.0))
}

impl Overlay {
    /// Makes SWAPDB and the flush of a large database a part of the commit, which is then whole or
    /// absent after a crash. Otherwise they commit the earlier writes, and take effect at once.
    ///
    /// A program that calls this must call [`Store::finish_interrupted_commit`] at each opening.
    pub fn defer_database_changes(&mut self) {
        self.defers_databases = true;
    }

    /// The keyspace in which the engine has a database.
    #[inline]
    pub(crate) fn place_of(&self, keyspace: KeyspaceId) -> KeyspaceId {
        self.places.of(keyspace)
    }

    /// The databases that are swapped or flushed, and their places.
    pub(crate) fn moved_databases(&self) -> impl Iterator<Item = (KeyspaceId, KeyspaceId)> {
        self.places.moved()
    }

    /// The written keys of databases, each with the number that its database has after the commit.
    pub(crate) fn written_keys(&self) -> impl Iterator<Item = (KeyspaceId, &[u8])> {
        self.written().filter_map(|entry| {
            let database = self.places.database_at(entry.name.keyspace)?;
            is_database(database).then_some((database, &*entry.name.key))
        })
    }

    /// Whether a swap or a flush of these databases can wait for the commit. With hooks or a record
    /// of changes it has to, so that it is atomic with their writes.
    pub(crate) fn can_defer(&self, store: &Store, databases: &[KeyspaceId]) -> bool {
        (self.defers_databases || store.adds_to_commits())
            && store.engine().capabilities().max_keyspaces >= SPARES.end
            && databases.iter().all(|database| is_database(*database))
    }

    /// Whether a flush of these databases can wait for the commit. A program with access to the
    /// engine may keep data of its own in a spare.
    pub(crate) async fn can_defer_flush(
        &self,
        store: &Store,
        databases: &[KeyspaceId],
    ) -> Result<bool> {
        if !self.can_defer(store, databases) {
            return Ok(false);
        }
        for spare in databases.iter().filter_map(|it| spare_of(self.place_of(*it))) {
            if store.engine().keyspace_len(spare).await?.entries > 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn defer_swap(&mut self, a: KeyspaceId, b: KeyspaceId) {
        self.places.all_mut().swap(a.0 as usize, b.0 as usize);
        self.note_flush(Some(a));
        self.note_flush(Some(b));
    }

    pub(crate) fn defer_flush(&mut self, database: KeyspaceId) {
        let place = self.place_of(database);
        self.count_last_change();
        for index in 0..self.entries.len() {
            let entry = &mut self.entries[index];
            if entry.name.keyspace == place {
                entry.value = None;
                entry.edit = None;
                entry.stamp = None;
                entry.description = Default::default();
                self.count(index);
            }
        }
        let spare = spare_of(place).unwrap_or(place);
        self.places.all_mut()[database.0 as usize] = spare;
        self.emptied.insert(spare, 0);
    }
}
