//! [`SlotKeys`]: finds the keys of a slot, although they are stored without it.
//!
//! That takes a sweep. Tools ask for one slot after the other, so the sweep also notes the keys of
//! the following slots. A feed keeps these notes true until nobody has asked for a while.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Change, Delta, Entry, KeyspaceId, ReadOptions, Result, SweepCursor};
use ferrokit_module::pace::give_way;
use ferrokit_module::work::{Holding, Purpose, Reservation};
use ferrokit_redis::keyspaces::partition_of;
use ferrokit_redis::transfer::{Selection, VisibleFeed};
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_server_core::system::rounds::next_round;
use ferrokit_slots::wire::{Holdings, decode};
use ferrokit_slots::{Precision, SLOTS, Slot, SlotSet, Volume, slot_of};
use tokio::sync::Mutex;

const DATABASE: KeyspaceId = KeyspaceId::DEFAULT;
const NOTES_BYTES_MAX: usize = 64 << 20;
/// The memory of a note without its key.
const NOTE_BYTES: usize = 40;
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
/// For more slots than these, a sweep of their own costs less than notes.
const NOTED_SLOTS_MAX: usize = 256;
const SWEPT_AT_ONCE: usize = 512;
const COPIED_AT_ONCE: usize = 4096;
/// A sample has the first so many keys, and then one key of each step.
const SAMPLED_FIRST: u64 = 4096;
const SAMPLE_STEP: u64 = 16;
/// About what a chunk, a log or a file adds to a key and its value.
const ENTRY_BYTES: usize = 16;

pub(crate) type Key = Box<[u8]>;

#[derive(Default)]
pub struct SlotKeys(Mutex<Option<Index>>);

struct Index {
    feed: VisibleFeed,
    notes: Notes,
    used_at: Duration,
}

/// The keys of some slots from `first` on. They may have expired.
struct Notes {
    first: Slot,
    /// How many slots are noted. After the last slot comes the first.
    len: usize,
    /// By the distance of their slot from the first.
    keys: BTreeMap<usize, HashSet<Key>>,
    bytes: usize,
    bytes_max: usize,
}

/// Lists the keys of some slots, in portions. A key may come twice.
pub struct Listing {
    slots: SlotSet,
    noted: Vec<Key>,
    cursor: Option<SweepCursor>,
    _memory: Reservation,
}

/// The store's record of its slots. A store that was never a shard has none.
pub async fn holdings_of(store: &Store) -> Result<Option<Holdings>> {
    let record = store.shard_record().await?;
    record.map(|bytes| decode(bytes.into()).map(Holdings::upgraded)).transpose()
}

/// Whether any tenant, with the default one, has keys in these slots.
pub async fn has_keys(store: &Store, slots: SlotSet) -> Result<bool> {
    if has_own_keys(store, &slots).await? {
        return Ok(true);
    }
    for partition in store.partitions_using(DATABASE).await? {
        if has_own_keys(&store.on_partition(partition)?, &slots).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The same for one store.
pub(crate) async fn has_own_keys(store: &Store, slots: &SlotSet) -> Result<bool> {
    let len = store.own_engine().keyspace_len(DATABASE).await?;
    let is_empty = slots.is_empty() || len.exact && len.entries == 0;
    Ok(!is_empty && Listing::by_sweep(slots.clone()).next(store).await?.is_some())
}

/// The first database with keys beside database 0, which is the only one of a cluster.
pub async fn other_used_database(store: &Store) -> ferrokit_redis::Result<Option<u32>> {
    let mut tally = Tally::default();
    for number in 1..store.databases() {
        let mut db = store.db(KeyspaceId(number), ClientId::default(), &mut tally);
        if db.len().await?.entries > 0 && db.random_key().await?.is_some() {
            return Ok(Some(number));
        }
    }
    Ok(None)
}

pub fn selection(slots: &SlotSet) -> Selection {
    let slots = slots.clone();
    Arc::new(move |key| slots.contains(slot_of(key)))
}

/// The bytes of a key with its value. `None` if it has expired.
async fn bytes_of(store: &Store, key: &[u8]) -> Result<Option<u64>> {
    let mut tally = Tally::default();
    let mut db = store.db(DATABASE, ClientId::default(), &mut tally).unnoticed();
    let info = db.key_info(key).await.map_err(|refusal| refusal.into_error("cluster"))?;
    Ok(info.map(|info| (ENTRY_BYTES + key.len() + info.value_bytes) as u64))
}

impl Notes {
    fn new(first: Slot, bytes_max: usize) -> Self {
        Self { first, len: SLOTS, keys: BTreeMap::new(), bytes: 0, bytes_max }
    }

    fn place(&self, slot: Slot) -> Option<usize> {
        Some((usize::from(slot) + SLOTS - usize::from(self.first)) % SLOTS)
            .filter(|it| *it < self.len)
    }

    fn add(&mut self, key: &[u8]) {
        let Some(place) = self.place(slot_of(key)) else { return };
        let keys = self.keys.entry(place).or_default();
        if !keys.contains(key) {
            keys.insert(key.into());
            self.bytes += NOTE_BYTES + key.len();
        }
        while self.bytes > self.bytes_max
            && let Some((last, dropped)) = self.keys.pop_last()
        {
            self.len = last;
            self.bytes -= dropped.iter().map(|key| NOTE_BYTES + key.len()).sum::<usize>();
        }
    }

    fn follow(&mut self, delta: &Delta<'_>) {
        match (delta, delta.key()) {
            (
                Delta::Change(Change::Delete { .. } | Change::Expired { .. }),
                Some((DATABASE, key)),
            ) => {
                let keys = self.place(slot_of(key)).and_then(|place| self.keys.get_mut(&place));
                if keys.is_some_and(|keys| keys.remove(key)) {
                    self.bytes -= NOTE_BYTES + key.len();
                }
            }
            (_, Some((DATABASE, key))) => self.add(key),
            (_, Some(_)) => {}
            (_, None) if partition_of(delta).is_some() => {}
            (_, None) => *self = Self { len: 0, ..Self::new(self.first, self.bytes_max) },
        }
    }

    fn has_all_of(&self, slots: &SlotSet) -> bool {
        slots.iter().all(|slot| self.place(slot).is_some())
    }

    /// `None` if some of the slots are not noted, or if there is no memory for the copy.
    async fn keys_of(&self, slots: &SlotSet, memory: &mut Reservation) -> Option<Vec<Key>> {
        let places: Vec<usize> =
            slots.iter().map(|slot| self.place(slot)).collect::<Option<_>>()?;
        let mut copies = Vec::new();
        let mut bytes = 0;
        for place in places {
            for key in self.keys.get(&place).into_iter().flatten() {
                bytes += Holding::bytes_of_copy(key.len());
                memory.try_cover(Purpose::Values, bytes).ok()?;
                copies.push(key.clone());
                if copies.len().is_multiple_of(COPIED_AT_ONCE) {
                    give_way().await;
                }
            }
        }
        Some(copies)
    }
}

impl Index {
    async fn build(store: &Store, first: Slot) -> Result<Self> {
        let feed = VisibleFeed::open(store).await?;
        let mut index =
            Self { feed, notes: Notes::new(first, NOTES_BYTES_MAX), used_at: Duration::ZERO };
        let mut cursor = Some(SweepCursor::start());
        let mut steps = 0_usize;
        while let Some(from) = cursor.filter(|_| index.notes.len > 0) {
            cursor = sweep(store, &from, &mut |key, _| index.notes.add(key)).await?;
            steps += 1;
            if steps.is_multiple_of(SWEPT_AT_ONCE) {
                index.catch_up(store).await?;
            }
        }
        index.catch_up(store).await?;
        Ok(index)
    }

    async fn catch_up(&mut self, store: &Store) -> Result<()> {
        self.feed.read(store, |delta| self.notes.follow(delta)).await
    }
}

async fn sweep(
    store: &Store,
    cursor: &SweepCursor,
    visit: &mut (dyn FnMut(&[u8], Entry<'_>) + Send),
) -> Result<Option<SweepCursor>> {
    next_round().await;
    let options = ReadOptions::APPLIED;
    Ok(store.own_engine().sweep_keys(DATABASE, cursor, SWEPT_AT_ONCE, &options, visit).await?.next)
}

impl SlotKeys {
    /// All keys that the slots have now, unless they are too many. Some may have expired.
    pub(crate) async fn noted(
        &self,
        store: &Store,
        slots: &SlotSet,
        memory: &mut Reservation,
    ) -> Result<Option<Vec<Key>>> {
        let Some(first) = slots.first() else { return Ok(Some(Vec::new())) };
        let mut place = self.0.lock().await;
        // An index whose work fails or is dropped has missed changes.
        let mut index = place.take();
        if let Some(index) = &mut index {
            index.catch_up(store).await?;
        }
        let is_noted = index.as_ref().is_some_and(|index| index.notes.has_all_of(slots));
        let is_new_start =
            index.as_ref().is_none_or(|it| it.notes.first != first || it.notes.len == 0);
        if !is_noted && is_new_start && slots.len() <= NOTED_SLOTS_MAX {
            drop(index);
            index = Some(Index::build(store, first).await?);
        }
        let keys = match &index {
            Some(index) => index.notes.keys_of(slots, memory).await,
            None => None,
        };
        *place = index.map(|index| Index { used_at: store.env().clock.monotonic(), ..index });
        Ok(keys)
    }

    /// Lists the keys that the slots have from now until the listing ends, and perhaps others.
    pub async fn list(&self, store: &Store, slots: SlotSet) -> Result<Listing> {
        // Copying the notes of so many slots would keep the other clients waiting.
        if slots.len() > NOTED_SLOTS_MAX {
            return Ok(Listing::by_sweep(slots));
        }
        let mut memory = Reservation::default();
        Ok(match self.noted(store, &slots, &mut memory).await? {
            Some(noted) => Listing { slots, noted, cursor: None, _memory: memory },
            None => Listing::by_sweep(slots),
        })
    }

    /// Lets the feed move on, and drops notes that nobody uses. Call it several times a second.
    pub(crate) async fn upkeep(&self, store: &Store) {
        let Ok(mut place) = self.0.try_lock() else { return };
        let is_used = |index: &Index| store.env().clock.monotonic() < index.used_at + IDLE_TIME_MAX;
        if let Some(mut index) = place.take().filter(is_used)
            && index.catch_up(store).await.is_ok()
        {
            *place = Some(index);
        }
    }
}

impl Listing {
    /// By a sweep alone, which ends as soon as its caller has seen enough.
    pub fn by_sweep(slots: SlotSet) -> Self {
        let cursor = Some(SweepCursor::start());
        Self { slots, noted: Vec::new(), cursor, _memory: Reservation::default() }
    }

    /// Notes keep a key beyond its expiry, and a sweep does not. Ask before the first keys.
    pub(crate) fn may_have_expired_keys(&self) -> bool {
        self.cursor.is_none()
    }

    /// Counts the keys, and adds up their sizes.
    pub async fn measure(mut self, store: &Store, precision: Precision) -> Result<Volume> {
        let mut volume = Volume::default();
        while let Some(keys) = self.next(store).await? {
            for key in keys {
                volume.keys += 1;
                let is_exact = precision == Precision::Exact || volume.keys <= SAMPLED_FIRST;
                let step = if is_exact { 1 } else { SAMPLE_STEP };
                if volume.keys.is_multiple_of(step) {
                    volume.bytes += step * bytes_of(store, &key).await?.unwrap_or(0);
                }
            }
            next_round().await;
        }
        Ok(volume)
    }

    /// The next keys. `None` at the end. Other clients are served between the portions.
    pub async fn next(&mut self, store: &Store) -> Result<Option<Vec<Key>>> {
        if self.noted.len() > SWEPT_AT_ONCE {
            next_round().await;
        }
        while self.noted.is_empty()
            && let Some(cursor) = self.cursor.take()
        {
            let mut visit = |key: &[u8], _: Entry<'_>| {
                self.noted.extend(self.slots.contains(slot_of(key)).then(|| key.into()));
            };
            self.cursor = sweep(store, &cursor, &mut visit).await?;
        }
        let keys = self.noted.split_off(self.noted.len().saturating_sub(SWEPT_AT_ONCE));
        Ok(Some(keys).filter(|keys| !keys.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use ferrokit_engine::block_on;
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    #[test]
    fn a_long_listing_of_noted_keys_gives_way() {
        let host = SimMachine::new(1).host();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        for (count, gives_way) in [(SWEPT_AT_ONCE, false), (2 * SWEPT_AT_ONCE, true)] {
            let noted = vec![Key::default(); count];
            let mut listing =
                Listing { noted, cursor: None, ..Listing::by_sweep(SlotSet::default()) };
            let polled = pin!(listing.next(&store)).poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(polled.is_pending(), gives_way, "{count} keys");
        }
    }

    #[test]
    fn full_notes_keep_all_keys_of_the_nearest_slots() {
        let keys: Vec<String> = (0..2000).map(|number| format!("key:{number:04}")).collect();
        let mut notes = Notes::new(16_000, 200 * (NOTE_BYTES + keys[0].len()));
        keys.iter().for_each(|key| notes.add(key.as_bytes()));
        assert!((1000..2400).contains(&notes.len), "{}", notes.len);

        let near = SlotSet::from_bounds(&[16_000, 16_383, 0, 400]);
        let memory = &mut Reservation::default();
        let mut noted = block_on(notes.keys_of(&near, memory)).unwrap();
        noted.sort();
        let wanted = keys.iter().map(String::as_bytes).filter(|key| near.contains(slot_of(key)));
        assert!(noted.iter().map(|key| &**key).eq(wanted));
        assert_eq!(block_on(notes.keys_of(&SlotSet::from_bounds(&[8000, 8000]), memory)), None);
    }
}
