//! Creates, alters and drops feeds. Each of these locks all keys, so no commit sees two states.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{BatchOp, Durability, Error, KeyspaceId, KvEngineExt, shrinking};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::contents::LOOKUPS;
use super::listing::{BEGIN_DEADLINES, BEGIN_SNAPSHOT, SLOTS};
use super::markers::Marker;
use super::reading::{read_lease, read_progress};
use crate::datatypes::streams::feed::Appender;
use crate::db::Db;
use crate::layout::changes::{Item, Op, Subject};
use crate::layout::feeds::{
    Definitions, FEEDS_BYPASSED_KEY, FEEDS_KEY, Feed, FeedOptions, WhenFull,
};
use crate::layout::handover::Shard;
use crate::layout::journal::OPERATION;
use crate::layout::keyspaces::{DEADLINES, JOURNAL, METADATA, SPARES};
use crate::layout::value::Type;
use crate::listeners::feed_counters::FeedCounters;
use crate::listeners::readers::OpenFeed;
use crate::store::Store;
use crate::write_path::transaction::{KeySet, Transaction};

/// The most feeds of a store. Each write compares its key with all of them.
pub const FEEDS_MAX: usize = 128;
const PREFIXES_MAX: usize = 64;

/// The refusal of a name that no feed of the database has.
pub const NO_SUCH_FEED: Refusal = Refusal::text("ERR no such feed");
const IN_TRANSACTION: Refusal = Refusal::text("ERR a transaction cannot change the feeds");
const MOVING: Refusal = Refusal::text("TRYAGAIN the slots of the feeds are changing");
const INTERRUPTED: Refusal = Refusal::text("TRYAGAIN the feeds are being read again");

/// What the first entries of a feed are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeedStart {
    /// The changes from now on.
    Now,
    /// The keys that exist, among the changes from now on.
    Snapshot,
}

/// Each method fails with the engine's errors, and inside a transaction.
impl<'s> Db<'s> {
    /// Creates a feed. Outside a cluster, its stream has its name as the key. Fails if that key
    /// exists, if the options are out of range, or if the engine cannot hold feeds.
    pub async fn create_feed(
        &mut self,
        name: &[u8],
        options: FeedOptions,
        start: FeedStart,
    ) -> Result<()> {
        let Self { store, keyspace: database, .. } = *self;
        store.check_recordable(OPERATION)?;
        check_options(&options)?;
        let mut change = self.begin_feed_change().await?;
        if change.index_of(database, name).is_ok() {
            return Err(Refusal::text("BUSYKEY a feed of this name exists already"));
        }
        if self.has(name).await? {
            return Err(Refusal::text("BUSYKEY a key of this name exists already"));
        }
        change.add(self, name, options, start).await?;
        change.commit(self).await?;
        // From now on the writes of its keys are logged. A crash must not take back earlier ones.
        if self.durability() == Durability::Memory {
            store.flush_unlogged().await?;
        }
        Ok(())
    }

    /// Changes the options of a feed. Its prefixes must stay.
    pub async fn alter_feed(
        &mut self,
        name: &[u8],
        alter: impl FnOnce(&mut FeedOptions) + Send,
    ) -> Result<()> {
        let mut change = self.begin_feed_change().await?;
        let index = change.index_of(self.keyspace, name)?;
        let feed = &mut change.feeds[index];
        let prefixes = feed.options.prefixes.clone();
        alter(&mut feed.options);
        check_options(&feed.options)?;
        if feed.options.prefixes != prefixes {
            return Err(Refusal::text("ERR the prefixes of a feed cannot change"));
        }
        let keeps_backlog = feed.options.when_full == WhenFull::Refuse;
        let mut db = self.at(self.keyspace).inside(change.transaction.overlay());
        for key in feed.streams() {
            let mut stream = db.write_collection(key, Type::Stream).await?;
            let mut appender = Appender::new(&mut stream)?;
            appender.trim(feed.options.max_len, keeps_backlog).await?;
            appender.commit().await?;
        }
        // It may be what frees a full device.
        shrinking(true, change.commit(self)).await
    }

    /// Has a feed list its keys again, after an entry that tells its consumers to forget them all.
    pub async fn snapshot_feed(&mut self, name: &[u8]) -> Result<()> {
        let mut change = self.begin_feed_change().await?;
        let feed = change.feeds[change.index_of(self.keyspace, name)?].clone();
        change.begin_again(&feed);
        change.commit(self).await
    }

    /// Removes a feed with its streams.
    pub async fn drop_feed(&mut self, name: &[u8]) -> Result<()> {
        let mut change = self.begin_feed_change().await?;
        let feed = change.feeds.remove(change.index_of(self.keyspace, name)?);
        change.delete_parts(self, feed.streams()).await?;
        shrinking(true, change.commit(self)).await?;
        self.store.forget_stale_deadlines();
        Ok(())
    }

    /// In a cluster, the feeds have followed the slots when it returns.
    pub(super) async fn begin_feed_change(&mut self) -> Result<FeedChange<'s>> {
        if self.is_in_transaction() {
            return Err(IN_TRANSACTION);
        }
        Box::pin(self.store.follow_slots()).await?;
        let change = self.lock_feeds().await?;
        if self.store.readers().lags_behind_slots() { Err(MOVING) } else { Ok(change) }
    }

    pub(super) async fn lock_feeds(&mut self) -> Result<FeedChange<'s>> {
        let store = self.store;
        let mut transaction = Transaction::begin(store, KeySet::all()).await;
        if store.is_replica() {
            return Err(Error::unsupported(OPERATION, "a replica cannot change its feeds").into());
        }
        if store.recording().lookups.get().is_none() || store.readers().failure.is_some() {
            store.load_feeds().await?;
        }
        transaction.durability = Some(store.logged(&self.write_options()).durability);
        transaction.overlay.described.is_upkeep = true;
        let Definitions { feeds, shard } = store.read_definitions().await?;
        // A shard follows its slots only while it needs them.
        let shard = store.readers().sharding.as_ref().map(|sharding| {
            let followed = shard.filter(|shard| needs_slots(&feeds, shard));
            followed.unwrap_or_else(|| Shard { slots: sharding.owned(), ..Shard::default() })
        });
        let snapshots = Vec::new();
        Ok(FeedChange { store, feeds, shard, snapshots, is_unsettled: false, transaction })
    }
}

fn needs_slots(feeds: &[Feed], shard: &Shard) -> bool {
    !feeds.is_empty() || shard.arriving.is_some()
}

pub(super) fn check_options(options: &FeedOptions) -> Result<()> {
    if options.max_len == 0 || i64::try_from(options.max_len).is_err() {
        return Err(Refusal::text("ERR the length of a feed must be positive"));
    }
    if options.max_bytes == Some(0) || options.max_age_ms() == Some(0) {
        return Err(Refusal::text("ERR the size and the age of a feed must be positive"));
    }
    if options.prefixes.len() > PREFIXES_MAX {
        return Err(Refusal::Text(format!("ERR a feed can have {PREFIXES_MAX} prefixes").into()));
    }
    Ok(())
}

/// A transaction over all keys that changes the definitions.
pub(super) struct FeedChange<'s> {
    pub(super) store: &'s Store,
    pub(super) feeds: Vec<Feed>,
    /// Present in a cluster.
    pub(super) shard: Option<Shard>,
    /// The feeds that begin one.
    snapshots: Vec<u64>,
    /// Whether the readers may differ from the stored definitions.
    is_unsettled: bool,
    pub(super) transaction: Transaction<'s>,
}

impl FeedChange<'_> {
    pub(super) fn index_of(&self, database: KeyspaceId, name: &[u8]) -> Result<usize> {
        let is_it = |feed: &Feed| feed.database == database && feed.name == name;
        self.feeds.iter().position(is_it).ok_or(NO_SUCH_FEED)
    }

    /// Adds a feed to the database of `db`.
    pub(super) async fn add(
        &mut self,
        db: &mut Db<'_>,
        name: &[u8],
        options: FeedOptions,
        start: FeedStart,
    ) -> Result<()> {
        if self.feeds.len() >= FEEDS_MAX {
            return Err(Refusal::Text(format!("ERR a store can have {FEEDS_MAX} feeds").into()));
        }
        let mut feed = Feed {
            database: db.keyspace,
            name: name.to_vec(),
            stream: name.to_vec(),
            options,
            id: self.store.env().random.next_u64(),
            since: self.store.recording().journal.pending().end,
            has_part: true,
            closed: Vec::new(),
        };
        if let Some(shard) = &self.shard {
            let marker = Marker::SlotsIn { slots: shard.slots.clone(), parent: None };
            self.open_part(db, &mut feed, &[marker], &[]).await?;
        } else {
            let mut db = db.at(feed.database).inside(self.transaction.overlay());
            let mut stream = db.write_collection(name, Type::Stream).await?;
            Appender::new(&mut stream)?.commit().await?;
        }
        if feed.has_part {
            self.begin_listing(&feed, start);
        }
        self.feeds.push(feed);
        Ok(())
    }

    /// Deletes streams that the feeds have given up. The commit must have no other change.
    pub(super) async fn delete_parts(
        &mut self,
        db: &mut Db<'_>,
        keys: impl Iterator<Item = &[u8]>,
    ) -> Result<()> {
        let keys = Vec::from_iter(keys);
        self.install();
        // No feed has seen these keys, so none must see them go.
        self.transaction.overlay().described.is_unrecorded = self.store.readers().tap.is_none();
        db.at(db.keyspace).inside(self.transaction.overlay()).delete(&keys).await.map(drop)
    }

    /// Has a feed tell its consumers to forget all keys, and list them again.
    pub(super) fn begin_again(&mut self, feed: &Feed) {
        let subject =
            Subject { feed: Some(feed.id), ..Subject::new(Op::Truncate, feed.database, &[]) };
        let out = &mut self.transaction.overlay().described.changes;
        subject.push(out, "flushdb", &[Item::cause("snapshot")]);
        self.begin_listing(feed, FeedStart::Snapshot);
    }

    fn begin_listing(&mut self, feed: &Feed, start: FeedStart) {
        self.push_listing(feed, start == FeedStart::Snapshot, &[]);
    }

    /// Has a feed list the keys of some slots.
    pub(super) fn list_slots(&mut self, feed: &Feed, has_values: bool, slots: &str) {
        self.push_listing(feed, has_values, &[Item::Note(SLOTS.as_bytes(), slots.as_bytes())]);
    }

    fn push_listing(&mut self, feed: &Feed, has_values: bool, items: &[Item<'_>]) {
        let command = if has_values { BEGIN_SNAPSHOT } else { BEGIN_DEADLINES };
        self.snapshots.extend(has_values.then_some(feed.id));
        let subject =
            Subject { feed: Some(feed.id), ..Subject::new(Op::Listing, feed.database, &[]) };
        subject.push(&mut self.transaction.overlay().described.changes, command, items);
    }

    fn definitions(&self) -> Definitions {
        Definitions { feeds: self.feeds.clone(), shard: self.shard.clone() }
    }

    /// The record of the commit is for the new feeds.
    fn install(&mut self) {
        self.is_unsettled = true;
        self.store.install_feeds(self.definitions(), |id| self.snapshots.contains(&id));
    }

    pub(super) async fn commit(mut self, db: &mut Db<'_>) -> Result<()> {
        self.install();
        let value = &self.definitions().encode();
        let put = BatchOp::Put { keyspace: METADATA, key: FEEDS_KEY, value, expire_at: None };
        self.transaction.overlay().add_untold(put);
        db.tally.changes += 1;
        let committed = self.transaction.publish(db.client, db.tally).await;
        if committed.is_err() {
            self.store.install_feeds(self.store.read_definitions().await?, |_| false);
        }
        self.is_unsettled = false;
        committed
    }
}

impl Drop for FeedChange<'_> {
    fn drop(&mut self) {
        if self.is_unsettled {
            self.store.change_readers(|readers| readers.failure = Some(INTERRUPTED));
        }
    }
}

impl Store {
    /// Begins to capture the changes for the stored feeds. Call it at each opening, before any
    /// write. Otherwise they miss the writes. A replica does it when it
    /// [becomes a primary](Self::become_primary).
    ///
    /// # Errors
    /// The engine's errors. No key can be written then, until a later call succeeds.
    pub async fn open_feeds(&self) -> Result<()> {
        let _all_keys = Transaction::begin(self, KeySet::all()).await;
        if self.is_replica() { Ok(()) } else { self.load_feeds().await }
    }

    /// The feeds of all databases, also on a replica.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn feeds(&self) -> Result<Vec<Feed>> {
        Ok(self.read_definitions().await?.feeds)
    }

    /// Whether the stored feeds have yet to [follow](Self::follow_slots) a shard that owns these
    /// slots. They need not be open.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn feeds_lag_behind(&self, owned: &str) -> Result<bool> {
        let Definitions { feeds, shard } = self.read_definitions().await?;
        Ok(shard.map_or(!feeds.is_empty(), |it| needs_slots(&feeds, &it) && it.slots != owned))
    }

    pub(super) async fn read_definitions(&self) -> Result<Definitions> {
        if !self.has_keyspace(DEADLINES) {
            return Ok(Definitions::default());
        }
        let entry = self.engine().get(METADATA, FEEDS_KEY).await?;
        entry.map_or(Ok(Definitions::default()), |entry| Definitions::decode(&entry))
    }

    /// The caller holds all keys.
    pub(crate) async fn load_feeds(&self) -> Result<()> {
        self.set_lookups(&LOOKUPS);
        let loaded = self.read_feed_state().await;
        if let Err(refusal) = &loaded {
            self.change_readers(|readers| readers.failure = Some(refusal.clone()));
        }
        loaded
    }

    fn read_feed_state(&self) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            if !self.has_keyspace(DEADLINES) {
                return Ok(());
            }
            self.load_membership().await?;
            // A store that has never had a feed has no journal.
            let entry = match self.engine().get(METADATA, FEEDS_KEY).await.map_err(Refusal::from) {
                Err(it)
                    if it.is_damage()
                        && self.engine().keyspace_len(JOURNAL).await?.entries == 0 =>
                {
                    None
                }
                entry => entry?,
            };
            let Some(entry) = entry else {
                self.close_feeds();
                return Ok(());
            };
            let definitions = Definitions::decode(&entry)?;
            let progress = read_progress(self).await?;
            let lease = read_lease(self).await?.unwrap_or(0);
            let has_deadlines = self.stores_deadlines().await?;
            let is_timed = has_deadlines && self.are_deadlines_timed(&progress).await?;
            let is_bypassed = self.engine().contains(METADATA, FEEDS_BYPASSED_KEY).await?;
            self.close_feeds();
            self.recording().is_bypassed.store(is_bypassed, Ordering::SeqCst);
            if is_timed {
                self.recording().deadlines().has_any = true;
            } else if has_deadlines {
                self.recording().deadlines().begin_sweep();
            }
            self.recording().journal.open(progress.number..lease);
            let is_listing = |id| progress.listings.iter().any(|it| it.feed == id && it.has_values);
            self.install_feeds(definitions, is_listing);
            for open in &self.readers().feeds {
                // Until then it would count as data. Its review reports a failure.
                _ = self.measure(open).await;
            }
            Ok(())
        })
    }

    /// Forgets all that memory has of the feeds. The caller holds all keys.
    pub(crate) fn close_feeds(&self) {
        self.recording().journal.open(0..0);
        self.recording().is_bypassed.store(false, Ordering::SeqCst);
        *self.recording().deadlines() = Default::default();
        self.recording().deadline_timers().outdate();
        self.install_feeds(Definitions::default(), |_| false);
    }

    fn install_feeds(&self, definitions: Definitions, is_listing: impl Fn(u64) -> bool) {
        let Definitions { feeds, shard } = definitions;
        let slots = shard.filter(|shard| needs_slots(&feeds, shard)).map(|shard| shard.slots);
        self.change_readers(|readers| {
            let open = |feed: Feed| {
                let known = readers.feeds.iter().find(|it| it.feed.id == feed.id);
                let new = || Arc::new(FeedCounters::new(self.backlogs().share()));
                let counters = known.map_or_else(new, |it| Arc::clone(&it.counters));
                let open = OpenFeed { feed, counters };
                open.counters.is_listing.fetch_or(is_listing(open.feed.id), Ordering::SeqCst);
                open
            };
            readers.feeds = feeds.into_iter().map(open).collect();
            readers.failure = None;
            readers.set_slots(slots);
        });
        self.review_all_feeds();
    }

    /// A flush must be atomic with its record, and that needs the spares.
    pub(crate) fn check_recordable(&self, operation: &'static str) -> Result<()> {
        let why = if self.evicts_by_itself() {
            "an engine with a data_limit evicts keys unnoticed: use maxmemory".to_owned()
        } else if !self.has_keyspace(KeyspaceId(SPARES.end - 1)) {
            format!("they need an engine with {} keyspaces", SPARES.end)
        } else {
            return Ok(());
        };
        Err(Error::unsupported(operation, why).into())
    }
}
