//! [`Overlay`]: the writes of a [transaction](crate::transaction) that are not committed yet.

mod commit;
mod described;
mod expiring;
mod growth;
mod intent;
mod listing;
mod pending_value;
mod places;
mod size;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasherDefault;

use ferrokit_engine::{BatchOp, Edit, Entry, KeyspaceId, Splices, UnixMillis, WriteOptions};
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::{Reservation, unseen};

pub(crate) use self::commit::WRITTEN_AHEAD_BYTES;
pub(crate) use self::described::DESCRIBED_BYTES_MAX;
use self::described::{Described, KeyDescription};
pub(crate) use self::expiring::Uncopied;
use self::growth::Growth;
pub(crate) use self::intent::{INTENT_KEY, MARKER};
use self::listing::Stored;
pub(crate) use self::listing::{Chunk, SweepStep};
use self::pending_value::PendingValue;
use self::places::Places;
use self::size::Size;
use crate::concurrency::Boxed;
use crate::concurrency::key_name::{KeyName, NameHasher};
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::METADATA;
use crate::layout::pages::id_of;
use crate::layout::records::RECORDS_KEY;
use crate::listeners::events::{Event, Subkeys};
use crate::store::Store;

/// So many entries are searched one by one. Most transactions have no more.
const SEARCHED_ENTRIES: usize = 6;

/// The last state that a transaction has given to a key.
#[derive(Debug)]
pub(crate) struct PendingWrite {
    /// Its keyspace is the [place](places) of its database.
    pub(crate) name: KeyName,
    /// The whole value, if the transaction has it. Without a value or an edit, the key is deleted.
    pub(crate) value: Option<PendingValue>,
    /// What the commit writes instead of the value.
    pub(crate) edit: Option<PendingEdit>,
    pub(crate) expire_at: Option<UnixMillis>,
    /// How many of the key's writes may serve a waiter.
    waking_writes: u64,
    /// `None` for the copy of a value that was only read.
    stamp: Option<WriteStamp>,
    /// The observer does not hear of this write: it is a part of a flush, or in no database.
    is_untold: bool,
    description: KeyDescription,
    stored: Stored,
    /// What the entry has added to the overlay's size, and to the length of its database.
    size: Size,
    added_keys: i8,
}

impl PendingWrite {
    /// The collection, if the key is that of a page or of an owner record.
    fn collection(&self) -> Option<CollectionId> {
        id_of(self.name.keyspace, &self.name.key)
    }
}

/// The edits of a value that the engine holds.
#[derive(Debug)]
pub(crate) struct PendingEdit {
    pub(crate) edit: Edit,
    /// The length of the edited value.
    pub(crate) len: usize,
}

/// What the engine has of a transaction before its commit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) enum Committed {
    #[default]
    Nothing,
    /// The writes before a swap or a flush that took effect at once.
    FirstPart,
}

/// Identifies one write among all writes of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct WriteStamp(u64);

/// The writes of a transaction that are not committed yet.
#[derive(Debug, Default)]
pub struct Overlay {
    /// In the order of the first write to each key.
    entries: Vec<PendingWrite>,
    /// The indexes of the entries beyond [`SEARCHED_ENTRIES`].
    indexes: HashMap<KeyName, usize, BuildHasherDefault<NameHasher>>,
    /// The collections that get their first pages.
    pub(crate) new_collections: BTreeSet<CollectionId>,
    /// The collections that lose their heads when an optimistic transaction commits.
    pub(crate) suspects: Vec<CollectionId>,
    pub(crate) growth: Growth,
    events: Vec<(Event, KeyspaceId, Box<[u8]>, Subkeys)>,
    last_write: WriteStamp,
    /// Why a command stopped between two of its writes. The commit then fails.
    failure: Option<Refusal>,
    pub(crate) frozen_at: Option<UnixMillis>,
    /// The microseconds by which the frozen time is later than `frozen_at`.
    frozen_micros: Option<u16>,
    pub(crate) uncopied: Uncopied,
    size: Size,
    memory: Reservation,
    /// The entry that was last handed out for a change. The counts do not have that change yet.
    uncounted: Option<usize>,
    /// The entries before this index know whether the engine has their keys.
    looked_up: usize,
    /// By how many keys these entries change the length of each database.
    added_keys: BTreeMap<KeyspaceId, i64>,
    /// The stored keys of each database that the transaction has emptied.
    emptied: BTreeMap<KeyspaceId, i64>,
    /// The flushes to tell of. `None` is that of all databases.
    flushes: BTreeSet<Option<KeyspaceId>>,
    places: Places,
    defers_databases: bool,
    /// Whether its transaction has locked all keys.
    pub(crate) has_all_keys: bool,
    pub(crate) committed: Committed,
    /// Whether the caller tells of the written keys, so that the commit sends only their events.
    pub(crate) is_told_by_caller: bool,
    /// Whether the commit checks that the transaction has locked every key that it has written.
    pub(crate) checks_locks: bool,
    /// An entry outside the databases, with its new value. Only the last batch has it.
    pub(crate) last_entry: Option<(KeyName, Option<Vec<u8>>)>,
    /// The new [records](crate::records), encoded. Only the last batch has them.
    pub(crate) records: Option<Vec<u8>>,
    pub(crate) described: Described,
}

impl Overlay {
    /// Keeps the keys that the transaction has read or written from expiring before its commit. For
    /// that it copies a value that is about to expire.
    pub fn freeze_time(&mut self, now: UnixMillis) {
        self.frozen_at = Some(now);
    }

    /// Like [`freeze_time`](Self::freeze_time), for a caller that also shows the time in
    /// microseconds. They are moved into the millisecond `now`, so that both times agree.
    pub fn freeze_time_exactly(&mut self, now: UnixMillis, unix_micros: u64) {
        self.freeze_time(now);
        self.frozen_micros = None;
        self.freeze_micros(unix_micros);
    }

    pub(crate) fn freeze_micros(&mut self, unix_micros: u64) {
        let Some(now) = self.frozen_at else { return };
        let micros = unix_micros.saturating_sub(now.0.saturating_mul(1000)).min(999);
        self.frozen_micros.get_or_insert(micros as u16);
    }

    pub(crate) fn frozen_unix_micros(&self) -> Option<u64> {
        let micros = self.frozen_micros.unwrap_or(0);
        Some(self.frozen_at?.0.saturating_mul(1000).saturating_add(micros.into()))
    }

    /// See [`Db::maintain_transaction`](crate::Db::maintain_transaction).
    pub(crate) async fn maintain(&mut self, store: &Store, options: &WriteOptions) -> Result<()> {
        self.count_last_change();
        if self.failure.is_none() && (self.uncopied.is_due(store) || self.size.is_notable()) {
            self.failure = self.do_maintenance(store, options).await.err();
        }
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn do_maintenance<'a>(
        &'a mut self,
        store: &'a Store,
        options: &'a WriteOptions,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            self.copy_expiring(store).await?;
            self.count_last_change();
            self.size.check(store, self.committed)?;
            if self.size.has_many_new_pages() {
                store.admit_write(self.size.written_bytes())?;
                unseen(self.release_new_pages(store, &store.logged(options))).await?;
            }
            Ok(())
        })
    }

    pub(crate) fn spoil(&mut self, failure: &Refusal) {
        self.failure = Some(failure.clone());
    }

    pub(crate) fn get(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&PendingWrite> {
        self.get_at(self.place_of(keyspace), key)
    }

    fn get_at(&self, place: KeyspaceId, key: &[u8]) -> Option<&PendingWrite> {
        self.entries.get(self.index_of(place, key)?)
    }

    #[inline]
    fn index_of(&self, place: KeyspaceId, key: &[u8]) -> Option<usize> {
        let mut searched = self.entries.iter().take(SEARCHED_ENTRIES);
        match searched.position(|entry| entry.name.is(place, key)) {
            None if !self.indexes.is_empty() => {
                self.indexes.get(&KeyName::new(place, key)).copied()
            }
            index => index,
        }
    }

    /// Adds an entry for a key that has none, and returns its index.
    fn add_entry(&mut self, place: KeyspaceId, key: &[u8]) -> usize {
        let index = self.entries.len();
        let name = KeyName::new(place, key);
        if index >= SEARCHED_ENTRIES {
            self.indexes.insert(name.clone(), index);
        }
        self.entries.push(PendingWrite {
            name,
            value: None,
            edit: None,
            expire_at: None,
            waking_writes: 0,
            stamp: None,
            is_untold: false,
            description: KeyDescription::default(),
            stored: Stored::Unknown,
            size: Size::default(),
            added_keys: 0,
        });
        index
    }

    pub(crate) fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) {
        self.put_owned(keyspace, key, value.to_vec(), expire_at);
    }

    pub(crate) fn put_owned(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: Vec<u8>,
        expire_at: Option<UnixMillis>,
    ) {
        let pending = self.write_to(keyspace, key);
        pending.value = Some(value.into());
        pending.edit = None;
        pending.expire_at = expire_at;
    }

    /// Like [`put`](Self::put), for a value that `splices` have made of the one before.
    pub(crate) fn put_edited(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        splices: Splices<'_>,
        expire_at: Option<UnixMillis>,
    ) {
        let is_first = self.get(keyspace, key).is_none();
        let pending = self.write_to(keyspace, key);
        let edit = if is_first { Some(Edit::new()) } else { pending.edit.take().map(|it| it.edit) };
        pending.edit =
            edit.filter(|edit| edit.splices().are_worth_logging(value.len())).map(|mut edit| {
                edit.extend(splices);
                PendingEdit { edit, len: value.len() }
            });
        value.clone_into(pending.value.get_or_insert_default().to_mut());
        pending.expire_at = expire_at;
    }

    /// Keeps the copy of a stored value, which the commit does not write.
    pub(crate) fn keep_copy(&mut self, place: KeyspaceId, key: &[u8], entry: Entry<'_>) {
        let pending = self.write_at(place, key);
        pending.value = Some(entry.value.to_vec().into());
        pending.expire_at = entry.expire_at;
        pending.stamp = None;
    }

    pub(crate) fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) {
        let pending = self.write_to(keyspace, key);
        pending.value = None;
        pending.edit = None;
        pending.expire_at = None;
    }

    /// The write that gave a key its state. `None` if this transaction has not written the key, or
    /// if the write is already in the engine.
    pub fn stamp(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<WriteStamp> {
        self.get(keyspace, key)?.stamp
    }

    /// Returns the state of a key for the next write to change.
    pub(crate) fn write_to(&mut self, keyspace: KeyspaceId, key: &[u8]) -> &mut PendingWrite {
        self.write_at(self.place_of(keyspace), key)
    }

    fn write_at(&mut self, place: KeyspaceId, key: &[u8]) -> &mut PendingWrite {
        self.count_last_change();
        let index = self.index_of(place, key).unwrap_or_else(|| self.add_entry(place, key));
        self.last_write.0 += 1;
        self.uncounted = Some(index);
        let pending = &mut self.entries[index];
        pending.waking_writes += 1;
        pending.stamp = Some(self.last_write);
        pending.is_untold = false;
        pending.description.is_complete = false;
        pending
    }

    /// Records that the last write of a key can serve no waiter.
    pub(crate) fn take_back_wake_up(&mut self, keyspace: KeyspaceId, key: &[u8]) {
        if let Some(index) = self.index_of(self.place_of(keyspace), key) {
            let pending = &mut self.entries[index];
            pending.waking_writes = pending.waking_writes.saturating_sub(1);
        }
    }

    fn count_last_change(&mut self) {
        if let Some(index) = self.uncounted.take() {
            self.count(index);
        }
    }

    fn count(&mut self, index: usize) {
        self.count_size(index);
        self.count_key(index);
    }

    pub(crate) fn note_event(
        &mut self,
        event: Event,
        keyspace: KeyspaceId,
        key: &[u8],
        fields: Subkeys,
    ) {
        self.size.add_event(key);
        fields.iter().for_each(|field| self.size.add_event(field));
        self.events.push((event, keyspace, key.into(), fields));
    }

    /// Turns [`last_entry`](Self::last_entry) and the records into writes.
    pub(crate) fn add_last_entries(&mut self) {
        let records = self.records.take().map(|entry| {
            (KeyName::new(METADATA, RECORDS_KEY), Some(entry).filter(|it| !it.is_empty()))
        });
        for (name, value) in self.last_entry.take().into_iter().chain(records) {
            let pending = self.write_at(name.keyspace, &name.key);
            pending.value = value.map(PendingValue::from);
            pending.is_untold = true;
        }
    }

    /// Adds a write outside the databases.
    pub(crate) fn add_untold(&mut self, write: BatchOp<'_>) {
        match write {
            BatchOp::Put { keyspace, key, value, expire_at } => {
                self.put(keyspace, key, value, expire_at)
            }
            BatchOp::Delete { keyspace, key } => self.delete(keyspace, key),
        }
        self.write_to(write.keyspace(), write.key()).is_untold = true;
    }

    fn forget_entries(&mut self) {
        self.entries.clear();
        self.indexes.clear();
        self.described.beside.clear();
        self.new_collections.clear();
        self.added_keys.clear();
        self.emptied.clear();
        self.places = Places::default();
        self.uncopied = Uncopied::default();
        self.size = Size::default();
        self.memory.release();
        self.uncounted = None;
        self.looked_up = 0;
    }

    pub(crate) fn written(&self) -> impl Iterator<Item = &PendingWrite> {
        self.entries.iter().filter(|entry| entry.stamp.is_some())
    }

    /// Whether the writes remove or move elements of collections, and store nothing else.
    pub(crate) fn only_removes_elements(&self) -> bool {
        let stored = self.stored().filter(|it| it.collection().is_none());
        self.growth.only_removes(stored.filter_map(|it| it.stamp))
    }

    /// The writes that are not deletes.
    pub(crate) fn stored(&self) -> impl Iterator<Item = &PendingWrite> {
        self.written().filter(|it| it.value.is_some() || it.edit.is_some())
    }

    /// Whether no reader can find a value before the commit, even if the engine has it. Deletes wait
    /// for the commit, so that a crash leaves no gap in the numbers of the pages.
    fn is_unreachable(&self, entry: &PendingWrite) -> bool {
        entry.value.is_some()
            && entry.collection().is_some_and(|id| self.new_collections.contains(&id))
    }
}
