//! [`Export`]: reads the selected keys, and then what has changed.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use ferrokit_engine::deltas::{encode_batch_end, encode_delta};
use ferrokit_engine::{Change, ChangePosition, Delta, Entry, KeyspaceId, PartitionId, ReadOptions};
use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::beside::BesideExport;
use super::deadlines::DeadlineExport;
use super::feed::VisibleFeed;
use super::partitions::{PartitionExports, Portion};
use super::{CHUNK_BYTES, DATABASE, PAYLOADS};
use crate::concurrency::Boxed;
use crate::concurrency::reservation::{Reservation, Selection};
use crate::db::Listing;
use crate::feeds::Frozen;
use crate::layout::feeds::FEEDS_KEY;
use crate::layout::header::{CollectionId, Header};
use crate::layout::keyspaces::{
    DEADLINES, METADATA, OWNERS, PAGES, POSITIONS, RESTORED_REGION_KEY, SHADOWS, delta_of,
    partition_of,
};
use crate::layout::pages::{PageCursor, id_of};
use crate::layout::records::{self, RECORDS_KEY, Records};
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::{MARKER, Tally};

/// The entries of one read. A chunk ends after so many reads, so that the feed is not left behind.
const READ_ENTRIES: usize = 256;
const CHUNK_READS: usize = 64;
/// With more changed entries than these, a round takes them in, which bounds their memory.
const CHANGED_MAX: usize = 1 << 17;
const FLUSHED: Refusal = Refusal::text("ERR the database was flushed");

type Key = Box<[u8]>;

/// What an [`Export`] has left after a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unread {
    /// The rest of a round.
    Round,
    /// What has changed during the round that ends here.
    Changes,
    /// Nothing has changed during the last round. So the chunks give the keys of one moment.
    Nothing,
}

/// How the pages with some id travel.
enum Carrier {
    /// As they are, under this id.
    Pages(CollectionId),
    /// In the payload of this key.
    Payload(Key),
}

/// The sending side of a move.
pub struct Export {
    selection: Selection,
    feed: VisibleFeed,
    own: Rounds,
    tenants: Option<PartitionExports>,
    reservation: Option<Reservation>,
    frozen: Vec<Frozen>,
    /// The records as they were last sent.
    records: Records,
    /// The entries that were unread when this round last took changes in.
    unread_before: Option<usize>,
    is_outrun: bool,
}

/// The current round of one store, and what has changed for the next.
#[derive(Default)]
pub(super) struct Rounds {
    changed_keys: HashSet<Key>,
    changed_pages: BTreeSet<Key>,
    listing: Listing,
    keys: Vec<Key>,
    hooked_keys: Vec<Key>,
    /// The last is read first. So pages are stored in rising order, which leaves no gap in a crash.
    pages: Vec<Key>,
    new_collections: Vec<PageCursor>,
    carriers: HashMap<CollectionId, Carrier>,
    chunk: Vec<u8>,
    /// The keys that a hook covers only in the other store.
    hooked: Option<Selection>,
    deadlines: DeadlineExport,
    beside: BesideExport,
}

impl Export {
    /// Begins with a sweep.
    ///
    /// # Errors
    /// `Unsupported` if the engine has no feed; the engine's errors.
    pub async fn begin(store: &Store, selection: Selection) -> Result<Self> {
        let feed = VisibleFeed::open(store).await?;
        // An earlier flush outdates the deadlines only when the relay has passed it.
        Box::pin(store.drain_journal()).await?;
        let mut own = Rounds::sweeping();
        own.beside = BesideExport::begin(store).await?;
        if store.stores_deadlines().await? {
            own.deadlines().begin_sweep();
        }
        Ok(Self {
            selection,
            feed,
            own,
            tenants: None,
            reservation: None,
            frozen: Vec::new(),
            records: Records::new(),
            unread_before: None,
            is_outrun: false,
        })
    }

    /// Replaces the sweep by all selected keys that there were at some moment after the beginning.
    pub fn skip_sweep(&mut self, keys: Vec<Box<[u8]>>) {
        self.own.listing = Listing::default();
        self.own.keys = keys;
    }

    /// Also reads the selected keys of all tenants, in the same rounds. Call it before the first chunk,
    /// and [`take_portions`](Self::take_portions) after each one. The tenants with feeds must
    /// [drain their journals](Store::drain_journal) before that chunk too.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn include_tenants(&mut self, store: &Store) -> Result<()> {
        self.tenants = Some(PartitionExports::begin(store).await?);
        Ok(())
    }

    /// What was read of the tenants in place of the last chunk, which is empty then.
    pub fn take_portions(&mut self) -> Vec<(PartitionId, Portion)> {
        self.tenants.as_mut().map(PartitionExports::take_portions).unwrap_or_default()
    }

    /// Keeps the store's own work away from the keys, so that they stop changing.
    pub fn freeze(&mut self, store: &Store) {
        self.reservation.get_or_insert_with(|| store.reservations().add(&self.selection));
    }

    /// Gives the [feeds](crate::feeds) the last changes of the frozen keys, which are those of these
    /// slots. Returns the chunk with which the other store goes on, if there is a feed.
    ///
    /// No crash or failover may undo the writes so far once that store has the slots. The export must
    /// be kept until it is known whether it has.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn cut_feeds(&mut self, store: &Store, slots: &str) -> Result<Option<Vec<u8>>> {
        let Some((handover, frozen)) = Box::pin(store.cut_feeds(slots)).await? else {
            return Ok(None);
        };
        self.frozen.push(frozen);
        let mut value = Vec::new();
        handover.encode(&mut value);
        Ok(Some(metadata_chunk(FEEDS_KEY, &value)))
    }

    /// [Cuts](Self::cut_feeds) the feeds of a tenant, whose store must stay open as long as the export.
    /// The chunk is among the last portions. Returns whether there is one.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn cut_feeds_of_tenant(
        &mut self,
        partition: PartitionId,
        store: &Store,
        slots: &str,
    ) -> Result<bool> {
        let Some(chunk) = self.cut_feeds(store, slots).await? else { return Ok(false) };
        if let Some(tenants) = &mut self.tenants {
            tenants.add_handover(partition, chunk);
        }
        Ok(true)
    }

    /// The next chunk, which may be empty.
    ///
    /// # Errors
    /// If the database was flushed or swapped; the engine's errors.
    pub async fn next(&mut self, store: &Store) -> Result<(Vec<u8>, Unread)> {
        if let Some(chunk) = self.changed_records(store).await? {
            return Ok((chunk, Unread::Round));
        }
        self.note_changes(store).await?;
        let changed =
            self.own.changed() + self.tenants.as_ref().map_or(0, PartitionExports::changed);
        if self.is_round_done() || changed > CHANGED_MAX {
            self.compare_unread();
            self.own.take_changes_in();
            self.tenants.iter_mut().for_each(PartitionExports::take_changes_in);
        }
        if self.is_round_done() {
            self.tenants.iter_mut().for_each(PartitionExports::release_handovers);
            return Ok((Vec::new(), Unread::Nothing));
        }
        let chunk = match self.tenants.as_mut().filter(|_| self.own.is_done()) {
            Some(tenants) => {
                Box::pin(tenants.read_some(store, &self.selection)).await.map(|()| Vec::new())?
            }
            None => self.own.read_chunk(store, &self.selection).await?,
        };
        Ok((chunk, if self.is_round_done() { Unread::Changes } else { Unread::Round }))
    }

    /// Whether entries have changed faster than they were read, since the last call. The round then
    /// does not end unless the writers slow down.
    pub fn take_outrun(&mut self) -> bool {
        std::mem::take(&mut self.is_outrun)
    }

    fn compare_unread(&mut self) {
        let unread = self.own.unread() + self.tenants.as_ref().map_or(0, PartitionExports::unread);
        // The pages of a new collection come first, and the changes wait for as long as they take.
        let is_reading_changes = !self.is_round_done() && self.own.new_collections.is_empty();
        let before =
            std::mem::replace(&mut self.unread_before, is_reading_changes.then_some(unread));
        self.is_outrun |= is_reading_changes && before.is_some_and(|it| unread > it + READ_ENTRIES);
    }

    fn is_round_done(&self) -> bool {
        self.own.is_done() && self.tenants.as_ref().is_none_or(PartitionExports::is_done)
    }

    /// A chunk with the records, if they differ from those that were sent.
    async fn changed_records(&mut self, store: &Store) -> Result<Option<Vec<u8>>> {
        let records =
            store.db(DATABASE, ClientId::default(), &mut Tally::default()).records().await?;
        if records == self.records {
            return Ok(None);
        }
        let chunk = records_chunk(&records);
        self.records = records;
        Ok(Some(chunk))
    }

    async fn note_changes(&mut self, store: &Store) -> Result<()> {
        let Self { selection, feed, own, tenants, .. } = self;
        let mut is_flushed = false;
        let note = |delta: &Delta<'_>| match partition_of(delta) {
            Some(partition) => {
                tenants.iter_mut().for_each(|it| it.note(partition, delta, selection))
            }
            None if delta.key().is_none() => is_flushed = true,
            None => own.note(delta, selection),
        };
        feed.read(store, note).await?;
        if is_flushed { Err(FLUSHED) } else { Ok(()) }
    }
}

/// Reads the selected keys of a store that nobody writes, such as a backup. It sends no records.
pub struct StillExport {
    selection: Selection,
    rounds: Rounds,
}

impl StillExport {
    /// `hooked` says which keys the other store has [hooks](Store::is_hooked) for.
    pub fn new(selection: Selection, hooked: Selection) -> Self {
        Self { selection, rounds: Rounds { hooked: Some(hooked), ..Rounds::sweeping() } }
    }

    /// The next chunk, which may be empty. `None` at the end.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn next(&mut self, store: &Store) -> Result<Option<Vec<u8>>> {
        if self.rounds.is_done() {
            return Ok(None);
        }
        self.rounds.read_chunk(store, &self.selection).await.map(Some)
    }
}

/// The chunk that gives these records to a store which [takes](super::Import::take_records) them.
pub fn records_chunk(records: &Records) -> Vec<u8> {
    metadata_chunk(RECORDS_KEY, &records::encode(records))
}

/// The chunk that gives a region the [record](Store::restored_region) of its restored keys.
pub fn region_chunk(record: &[u8]) -> Vec<u8> {
    metadata_chunk(RESTORED_REGION_KEY, record)
}

pub(super) fn metadata_chunk(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut chunk = Vec::new();
    encode_delta(&mut chunk, &delta_of(METADATA, key, Some(value)));
    encode_batch_end(&mut chunk, ChangePosition::default());
    chunk
}

impl Rounds {
    pub(super) fn sweeping() -> Self {
        Self { listing: Listing::begin(), ..Self::default() }
    }

    pub(super) fn deadlines(&mut self) -> &mut DeadlineExport {
        &mut self.deadlines
    }

    /// The number of the entries that wait for the next round.
    pub(super) fn changed(&self) -> usize {
        self.changed_keys.len() + self.changed_pages.len() + self.beside.changed()
    }

    /// The number of the listed entries that this round has yet to read.
    pub(super) fn unread(&self) -> usize {
        self.keys.len() + self.pages.len()
    }

    /// Follows the change of one entry.
    pub(super) fn note(&mut self, delta: &Delta<'_>, selection: &Selection) {
        match delta.key() {
            Some((DATABASE, key)) if selection(key) && !self.changed_keys.contains(key) => {
                self.changed_keys.insert(key.into());
            }
            Some((PAGES, key)) => match id_of(PAGES, key).and_then(|id| self.carriers.get(&id)) {
                Some(Carrier::Pages(_)) => _ = self.changed_pages.insert(key.into()),
                Some(Carrier::Payload(owner)) => _ = self.changed_keys.insert(owner.clone()),
                None => {}
            },
            Some((keyspace @ (SHADOWS | POSITIONS), name)) => {
                self.beside.note(keyspace, name, selection)
            }
            // The key may have expired here, and not yet by the clock of the other store.
            Some((DEADLINES, _)) => self.changed_keys.extend(self.deadlines.note(delta, selection)),
            _ => {}
        }
    }

    pub(super) fn take_changes_in(&mut self) {
        self.deadlines.take_changes_in();
        self.beside.take_changes_in();
        self.changed_keys.extend(self.keys.drain(..));
        self.keys.extend(self.changed_keys.drain());
        self.changed_pages.extend(self.pages.drain(..));
        self.pages = std::mem::take(&mut self.changed_pages).into_iter().collect();
        sort::by(&mut self.pages, |one, other| (other.len(), other).cmp(&(one.len(), one)));
    }

    pub(super) fn is_done(&self) -> bool {
        self.listing.is_done()
            && self.new_collections.is_empty()
            && self.deadlines.is_done()
            && self.beside.is_done()
            && [&self.keys, &self.hooked_keys, &self.pages].iter().all(|it| it.is_empty())
    }

    fn is_full(&self) -> bool {
        self.chunk.len() >= CHUNK_BYTES
    }

    pub(super) fn read_chunk<'a>(
        &'a mut self,
        store: &'a Store,
        selection: &'a Selection,
    ) -> Boxed<'a, Vec<u8>> {
        Box::pin(async move {
            self.chunk.reserve(CHUNK_BYTES + CHUNK_BYTES / 8);
            for _ in 0..CHUNK_READS {
                if self.is_done() || self.is_full() {
                    break;
                }
                self.read_some(store, selection).await?;
            }
            let mut chunk = std::mem::take(&mut self.chunk);
            if !chunk.is_empty() {
                encode_batch_end(&mut chunk, ChangePosition::default());
            }
            Ok(chunk)
        })
    }

    async fn read_some(&mut self, store: &Store, selection: &Selection) -> Result<()> {
        if let Some(pages) = self.new_collections.pop() {
            self.read_new_pages(store, pages).await
        } else if let Some(key) = self.hooked_keys.pop() {
            self.dump(store, &key).await
        } else if !self.pages.is_empty() {
            let pages = self.pages.split_off(self.pages.len().saturating_sub(READ_ENTRIES));
            self.read_changed_pages(store, pages).await
        } else if !self.keys.is_empty() {
            let keys = self.keys.split_off(self.keys.len().saturating_sub(READ_ENTRIES));
            self.read_keys(store, &keys).await
        } else if !self.deadlines.is_done() {
            self.deadlines.read_some(store, selection, &mut self.chunk).await
        } else if !self.beside.is_done() {
            self.beside.read_some(store, selection, &mut self.chunk).await
        } else {
            self.sweep(store, Arc::clone(selection)).await
        }
    }

    async fn sweep(&mut self, store: &Store, selection: Selection) -> Result<()> {
        let mut listing = self.listing.clone();
        let mut visit = |key: &[u8], entry: Entry<'_>| match entry.value {
            _ if !selection(key) => {}
            // A value that would take time to read is lent as empty.
            [] => self.keys.push(key.into()),
            _ => self.add_head(store, key, entry),
        };
        listing.next_keys(store, DATABASE, READ_ENTRIES, &mut visit).await?;
        self.listing = listing;
        Ok(())
    }

    async fn read_keys(&mut self, store: &Store, keys: &[Key]) -> Result<()> {
        let keys: Vec<&[u8]> = keys.iter().map(|key| &**key).filter(|key| *key != MARKER).collect();
        let mut is_present = vec![false; keys.len()];
        let mut visit = |index: usize, entry: Entry<'_>| {
            is_present[index] = true;
            self.add_head(store, keys[index], entry);
        };
        store.engine().get_many_with(DATABASE, &keys, &ReadOptions::APPLIED, &mut visit).await?;
        for (key, _) in keys.iter().zip(is_present).filter(|(_, is_present)| !is_present) {
            self.add(DATABASE, key, None);
        }
        Ok(())
    }

    /// Adds an entry of the database, or puts it off.
    fn add_head(&mut self, store: &Store, key: &[u8], entry: Entry<'_>) {
        if self.is_full() {
            return self.keys.push(key.into());
        }
        let id = Header::pages_of(entry.value);
        if store.is_hooked(key) || self.hooked.as_ref().is_some_and(|it| it(key)) {
            self.carriers.extend(id.map(|id| (id, Carrier::Payload(key.into()))));
            return self.hooked_keys.push(key.into());
        }
        let Some(id) = id else { return self.add(DATABASE, key, Some(entry)) };
        let new_id = self.new_id(id).unwrap_or_else(|| {
            let new_id = store.env().random.next_u64().max(1);
            self.carriers.insert(id, Carrier::Pages(new_id));
            self.new_collections.extend(PageCursor::both_kinds(id));
            new_id
        });
        self.add(
            OWNERS,
            &new_id.to_be_bytes(),
            Some(Entry { value: key, expire_at: None, ..entry }),
        );
        let value = &Header::with_pages(entry.value, new_id);
        self.add(DATABASE, key, Some(Entry { value, ..entry }));
    }

    fn new_id(&self, id: CollectionId) -> Option<CollectionId> {
        match self.carriers.get(&id)? {
            Carrier::Pages(new_id) => Some(*new_id),
            Carrier::Payload(_) => None,
        }
    }

    /// Pages are numbered without a gap. The feed names those that come after the first absent one.
    async fn read_new_pages(&mut self, store: &Store, mut pages: PageCursor) -> Result<()> {
        for _ in 0..READ_ENTRIES {
            if !self.read_page(store, &pages.next_key()).await? {
                return Ok(());
            }
            if self.is_full() {
                break;
            }
        }
        self.new_collections.push(pages);
        Ok(())
    }

    async fn read_changed_pages(&mut self, store: &Store, mut pages: Vec<Key>) -> Result<()> {
        while !self.is_full()
            && let Some(key) = pages.pop()
        {
            if !self.read_page(store, &key).await? {
                self.add_page(&key, None);
            }
        }
        self.pages.append(&mut pages);
        Ok(())
    }

    /// Returns whether the page exists.
    async fn read_page(&mut self, store: &Store, key: &[u8]) -> Result<bool> {
        let mut visit = |entry: Entry<'_>| self.add_page(key, Some(entry));
        Ok(store.engine().get_with(PAGES, key, &ReadOptions::APPLIED, &mut visit).await?.found > 0)
    }

    fn add_page(&mut self, key: &[u8], entry: Option<Entry<'_>>) {
        if let Some(new_id) = id_of(PAGES, key).and_then(|id| self.new_id(id)) {
            let id = new_id.to_be_bytes();
            self.add(PAGES, &[&id, &key[id.len()..]].concat(), entry);
        }
    }

    async fn dump(&mut self, store: &Store, key: &[u8]) -> Result<()> {
        let mut tally = Tally::default();
        let mut db = store.db(DATABASE, ClientId::default(), &mut tally).unnoticed();
        let payload = Box::pin(db.dump(key)).await?;
        match payload.as_deref().zip(db.peek_expiry(key).await?) {
            Some((value, expire_at)) => {
                self.add(PAYLOADS, key, Some(Entry { value, expire_at, sequence: None }))
            }
            None => self.add(DATABASE, key, None),
        }
        Ok(())
    }

    fn add(&mut self, keyspace: KeyspaceId, key: &[u8], entry: Option<Entry<'_>>) {
        let change = match entry {
            Some(Entry { value, expire_at, .. }) => Change::Put { keyspace, key, value, expire_at },
            None => Change::Delete { keyspace, key },
        };
        encode_delta(&mut self.chunk, &Delta::Change(change));
    }
}
