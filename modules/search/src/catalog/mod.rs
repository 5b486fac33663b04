//! [`Catalog`]: the indexes of a store, which follow its records.

mod import;
pub(crate) mod record;
mod view;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use ferrokit_module::follow::Follower;
use ferrokit_module::store::{ClientId, KeptLog, KeyspaceId, Records, Store, Tally};
use ferrokit_module::{Db, Refusal, Result, Site};
use ferrokit_primitives::lock;
use ferrokit_spill::Budget;

pub(crate) use self::import::import;
pub(crate) use self::record::Record;
pub(crate) use self::view::{Opened, View, unembedded_texts};
use crate::embedding::Embedders;
use crate::index::{Index, Journal, Space, Start};
use crate::settings::{Limits, Settings};

/// Only this database has indexes.
pub(crate) const DATABASE: KeyspaceId = KeyspaceId::DEFAULT;
const NOT_SET_UP: Refusal = Refusal::text("ERR the search module is not set up for this store");

pub(crate) struct Catalog {
    settings: Arc<Settings>,
    pub(crate) embedders: Embedders,
    pub(crate) budget: Budget,
    /// It has a directory for each index.
    pub(crate) directory: Option<PathBuf>,
    /// Keeps the log for the journals of saved indexes, until the job has loaded them.
    pub(crate) early_log: Mutex<Option<KeptLog>>,
    listing: RwLock<Arc<Listing>>,
    /// Held while the listing is renewed.
    renewing: async_lock::Mutex<()>,
    announced: Mutex<Vec<Announcement>>,
}

/// The indexes as of one version of the records.
#[derive(Default)]
pub(crate) struct Listing {
    version: Option<u64>,
    records: Records,
    /// Lacks those whose records cannot be read.
    pub(crate) entries: BTreeMap<String, Entry>,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) record: Arc<Record>,
    pub(crate) index: Arc<Index>,
}

/// Says that a definition comes from a client of this server, which is about to commit it.
struct Announcement {
    id: u64,
    fields: usize,
    /// Present for a new index.
    follower: Option<Follower>,
    skips_scan: bool,
}

/// A view of what is committed, whose reads no client can notice.
pub(crate) fn committed<'s>(store: &'s Store, tally: &'s mut Tally) -> Db<'s> {
    store.db(DATABASE, ClientId(0), tally).unnoticed()
}

fn follow(store: &Store, record: &Record) -> Result<Follower> {
    let prefixes = record.schema.definition.prefixes.iter();
    store.follow(DATABASE, prefixes.map(|prefix| prefix[..].into()).collect())
}

async fn keep_log_for_journals(store: &Store, directory: Option<&Path>) -> Option<KeptLog> {
    // Tenants that wake one after the other would keep the oldest part of their common log for ever.
    if store.is_part() {
        return None;
    }
    let mut indexes = std::fs::read_dir(directory?).ok()?.flatten();
    let has_journal = indexes.any(|index| Journal::is_in(&index.path()));
    // An import needs an empty store, and runs no job that would let go of the log.
    let has_keys = committed(store, &mut Tally::default()).len().await.ok()?.entries > 0;
    if has_journal && has_keys { store.keep_log(None).await.ok() } else { None }
}

#[derive(Default)]
struct IndexesOfAllTenants(ferrokit_spill::Total);

impl Catalog {
    pub(crate) async fn new(store: &Store, settings: Arc<Settings>) -> Result<Self> {
        let declarations = settings.embedders.get().map_or("", String::as_str);
        let embedders = Embedders::open(declarations, store.env())?;
        let directory = Site::directory(store, "search");
        let budget = || Budget::new(settings.limits().memory_max, directory.clone());
        let budget = settings.budget.get_or_init(budget).clone();
        budget.join(&store.common::<IndexesOfAllTenants>().0);
        let early_log = keep_log_for_journals(store, directory.as_deref()).await;
        Ok(Self {
            settings,
            embedders,
            budget,
            directory,
            early_log: Mutex::new(early_log),
            listing: RwLock::default(),
            renewing: async_lock::Mutex::default(),
            announced: Mutex::default(),
        })
    }

    pub(crate) fn of(store: &Store) -> Result<&Self> {
        store.attached().ok_or(NOT_SET_UP)
    }

    pub(crate) fn limits(&self) -> Limits {
        self.settings.limits()
    }

    /// The listing as it was last renewed.
    pub(crate) fn last_listing(&self) -> Arc<Listing> {
        Arc::clone(&self.listing.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The indexes that are committed.
    pub(crate) async fn listing(&self, store: &Store, tally: &mut Tally) -> Result<Arc<Listing>> {
        let mut db = committed(store, tally);
        let listing = self.last_listing();
        if listing.version == db.records_version() {
            return Ok(listing);
        }
        Box::pin(self.renew(&mut db)).await
    }

    async fn renew(&self, db: &mut Db<'_>) -> Result<Arc<Listing>> {
        let _renewing = self.renewing.lock().await;
        let before = self.last_listing();
        let version = db.records_version();
        if before.version == version {
            return Ok(before);
        }
        let records = db.records().await?;
        let mut entries = BTreeMap::new();
        let mut added = Vec::new();
        for (name, bytes) in record::all(&records, record::INDEX) {
            let known = before.entries.get(name);
            let known_bytes = before.records.get(&record::key(record::INDEX, name));
            if let Some(known) = known.filter(|_| known_bytes.is_some_and(|it| it == bytes)) {
                entries.insert(name.to_owned(), known.clone());
                continue;
            }
            let Ok(record) = Record::decode(name, bytes).map(Arc::new) else { continue };
            match known
                .filter(|it| it.record.id == record.id && record.schema.extends(&it.record.schema))
            {
                Some(known) => {
                    _ = entries.insert(name.to_owned(), self.alter(known, record).await?)
                }
                None => added.push(record),
            }
        }
        for entry in self.start(db.store(), added) {
            entries.insert(entry.record.name.clone(), entry);
        }
        let listing = Arc::new(Listing { version, records, entries });
        *self.listing.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&listing);
        Ok(listing)
    }

    async fn alter(&self, known: &Entry, record: Arc<Record>) -> Result<Entry> {
        if record.schema.fields().len() > known.record.schema.fields().len() {
            let start = self.take_announcement(&record).map_or(Start::Compare, |it| it.start());
            known.index.extend(&record.schema, start).await?;
        }
        Ok(Entry { record, index: Arc::clone(&known.index) })
    }

    /// Makes the indexes of new records. One that this engine cannot follow is left out.
    fn start(&self, store: &Store, records: Vec<Arc<Record>>) -> Vec<Entry> {
        let start = |record: Arc<Record>| {
            let mut announcement = self.take_announcement(&record);
            let follower = announcement.as_mut().and_then(|it| it.follower.take());
            let follower = follower.or_else(|| follow(store, &record).ok())?;
            let directory = self.directory_of(record.id);
            let start = match announcement {
                Some(announcement) => announcement.start(),
                None if directory.is_some() => Start::Load,
                None => Start::Compare,
            };
            let space = Space { directory, ..self.private_space(store) };
            let index = Index::new(&record.schema, space, Some(follower), start).ok()?;
            Some(Entry { record, index: Arc::new(index) })
        };
        records.into_iter().filter_map(start).collect()
    }

    pub(crate) fn directory_of(&self, id: u64) -> Option<PathBuf> {
        self.directory.as_ref().map(|directory| directory.join(format!("{id:016x}")))
    }

    fn private_space(&self, store: &Store) -> Space {
        Space { budget: self.budget.clone(), directory: None, seed: store.env().random.next_u64() }
    }

    /// Call it within the transaction that stores a new or an altered definition.
    pub(crate) fn announce(
        &self,
        store: &Store,
        record: &Record,
        is_new: bool,
        skips_scan: bool,
    ) -> Result<()> {
        let follower = is_new.then(|| follow(store, record)).transpose()?;
        let fields = record.schema.fields().len();
        lock(&self.announced).push(Announcement { id: record.id, fields, follower, skips_scan });
        // If the transaction fails, the job must withdraw it.
        store.wake_jobs();
        Ok(())
    }

    pub(crate) fn has_announcements(&self) -> bool {
        !lock(&self.announced).is_empty()
    }

    /// Call it after renewing the listing, while no transaction can change the records.
    pub(crate) fn withdraw_announcements(&self) {
        lock(&self.announced).clear();
    }

    /// Joins those that lead up to a record.
    fn take_announcement(&self, record: &Record) -> Option<Announcement> {
        let fields = record.schema.fields().len();
        let mut announced = lock(&self.announced);
        let taken = announced.extract_if(.., |it| it.id == record.id && it.fields <= fields);
        let join = |first: Announcement, later: Announcement| Announcement {
            skips_scan: first.skips_scan && later.skips_scan,
            ..first
        };
        taken.reduce(join)
    }
}

impl Announcement {
    fn start(&self) -> Start {
        if self.skips_scan { Start::Keys(Vec::new()) } else { Start::Build }
    }
}
