//! [`Cache`]: copies of the table's entries for one query. Their changes are written back late.

use ferrokit_cypher::Result;
use ferrokit_module::work::Holding;
use foldhash::HashMap;

use super::format::keys::Key;
use crate::run::Entries;

const BYTES_PER_SLOT: usize = 64;

/// An absent entry is an empty one.
#[derive(Default)]
pub(super) struct Cache {
    slots: Vec<Slot>,
    places: HashMap<Key, Place>,
    /// No entry has the default key.
    last: (Key, Place),
    bytes: usize,
    /// It stays at the most that the cache has held, since a flushed one fills again.
    memory: Holding,
}

struct Slot {
    key: Key,
    bytes: Vec<u8>,
    is_changed: bool,
}

/// It is valid until the cache is given the entries again.
#[derive(Clone, Copy, Default)]
pub(super) struct Place(usize);

impl Cache {
    #[inline]
    pub(super) fn find(&mut self, entries: &mut Entries<'_, '_>, key: Key) -> Result<Place> {
        if self.last.0 != key {
            let place = match self.places.get(&key) {
                Some(place) => *place,
                None => self.load(entries, key)?,
            };
            self.last = (key, place);
        }
        Ok(self.last.1)
    }

    #[inline]
    pub(super) fn at(&self, place: Place) -> &[u8] {
        &self.slots[place.0].bytes
    }

    #[inline]
    pub(super) fn get(&mut self, entries: &mut Entries<'_, '_>, key: Key) -> Result<&[u8]> {
        self.find(entries, key).map(|place| self.at(place))
    }

    #[inline]
    pub(super) fn change<T>(
        &mut self,
        entries: &mut Entries<'_, '_>,
        key: Key,
        change: impl FnOnce(&mut Vec<u8>) -> T,
    ) -> Result<T> {
        self.shrink_to(entries, entries.cache_bytes_max())?;
        let place = self.find(entries, key)?;
        let slot = &mut self.slots[place.0];
        slot.is_changed = true;
        self.bytes -= slot.bytes.capacity();
        let outcome = change(&mut slot.bytes);
        self.bytes += slot.bytes.capacity();
        self.reserve();
        Ok(outcome)
    }

    #[inline(never)]
    fn load(&mut self, entries: &mut Entries<'_, '_>, key: Key) -> Result<Place> {
        self.shrink_to(entries, entries.cache_bytes_max())?;
        let bytes = entries.table_get(&key.in_table())?.unwrap_or_default().to_vec();
        let place = Place(self.slots.len());
        self.bytes += BYTES_PER_SLOT + bytes.capacity();
        self.slots.push(Slot { key, bytes, is_changed: false });
        self.places.insert(key, place);
        self.reserve();
        Ok(place)
    }

    /// Without memory, the query ends at its next pause or at its commit.
    #[inline]
    fn reserve(&mut self) {
        // The list and the map of the slots grow by doubling.
        _ = self.memory.raise_to(self.bytes + self.slots.len() * BYTES_PER_SLOT);
    }

    #[inline]
    pub(super) fn shrink_to(
        &mut self,
        entries: &mut Entries<'_, '_>,
        bytes_max: usize,
    ) -> Result<()> {
        if self.bytes > bytes_max { self.flush(entries) } else { Ok(()) }
    }

    /// Writes the changes, and forgets all.
    pub(super) fn flush(&mut self, entries: &mut Entries<'_, '_>) -> Result<()> {
        self.places.clear();
        self.last = Default::default();
        self.bytes = 0;
        for slot in self.slots.drain(..).filter(|slot| slot.is_changed) {
            match slot.bytes.is_empty() {
                true => entries.table_remove(&slot.key.in_table())?,
                false => entries.table_put(&slot.key.in_table(), &slot.bytes)?,
            };
        }
        Ok(())
    }
}
