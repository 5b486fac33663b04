//! The job that loads and saves indexes, merges their text, and keeps their memory within the budget.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferrokit_module::follow::Version;
use ferrokit_module::store::{Durability, KeptLog, Store, Tally};
use ferrokit_module::{Job, Result};
use ferrokit_primitives::lock;

use super::saves::{Saves, TICK};
use super::{Alarm, RETRY};
use crate::catalog::{Catalog, Entry, Listing, committed};
use crate::index::Index;
use crate::pace::Pace;

const REBALANCE_INTERVAL: Duration = Duration::from_secs(5);
/// Idle indexes may keep one part in so many of the limit, whatever other tenants need.
const IDLE_PARTS: usize = 16;
/// Lets the other job apply the writes that have woken both.
const SETTLING_TIME: Duration = Duration::from_millis(20);

pub(crate) async fn keep_files(mut job: Job<'_>) {
    let store = job.store;
    let Ok(catalog) = Catalog::of(store) else { return };
    let mut keeper = Keeper {
        store,
        catalog,
        files: HashMap::new(),
        swept: Weak::new(),
        rebalanced: None,
        last_tick: None,
        kept_log: lock(&catalog.early_log).take(),
    };
    while !job.is_stopping() {
        let mut alarm = Alarm::default();
        if keeper.turn(&job, &mut alarm).await.is_err() {
            alarm.within(RETRY);
            keeper.forget_journals();
        }
        if alarm.0 != Some(Duration::ZERO) {
            job.idle(alarm.0).await;
            if !keeper.files.is_empty() {
                super::rest(&mut job, SETTLING_TIME).await;
            }
        }
    }
    keeper.close().await;
}

struct Keeper<'j> {
    store: &'j Store,
    catalog: &'j Catalog,
    /// By the id of the index.
    files: HashMap<u64, File>,
    /// The listing for which other directories were last removed.
    swept: Weak<Listing>,
    /// When the arrays last followed the budget, and its limit then.
    rebalanced: Option<(Duration, usize)>,
    /// When the last tick was, and the version of the store then if journals were kept.
    last_tick: Option<(Duration, Option<Version>)>,
    /// Has the writes that the journals lack.
    kept_log: Option<KeptLog>,
}

struct File {
    index: Weak<Index>,
    saves: Saves,
}

impl Keeper<'_> {
    fn now(&self) -> Duration {
        self.store.env().clock.monotonic()
    }

    async fn turn(&mut self, job: &Job<'_>, alarm: &mut Alarm) -> Result<()> {
        let listing = self.catalog.listing(self.store, &mut Tally::default()).await?;
        if !self.swept.ptr_eq(&Arc::downgrade(&listing)) {
            self.remove_other_directories().await?;
            self.files.retain(|id, _| listing.entries.values().any(|it| it.record.id == *id));
            self.swept = Arc::downgrade(&listing);
        }
        // Queries wait for the loads.
        for entry in listing.entries.values().take_while(|_| !job.is_stopping()) {
            self.load(entry).await;
        }
        for entry in listing.entries.values().take_while(|_| !job.is_stopping()) {
            if let Err(refusal) = self.maintain(entry, alarm).await {
                entry.index.set_background_error(Some(refusal.to_string()));
                alarm.within(RETRY);
            }
        }
        self.tick(job, &listing, alarm).await;
        let budget = &self.catalog.budget;
        // Nothing tells when other tenants need this memory.
        if self.catalog.directory.is_some() && budget.in_memory() > budget.limit() / IDLE_PARTS {
            alarm.within(REBALANCE_INTERVAL);
        }
        self.rebalance(&listing)
    }

    /// The version of the store, if its log has every write.
    fn logged_version(&self) -> Option<Version> {
        self.store.version().filter(|_| self.store.durability() > Durability::Memory)
    }

    /// Saves the indexes and extends their journals, as far as that is due.
    async fn tick(&mut self, job: &Job<'_>, listing: &Listing, alarm: &mut Alarm) {
        if self.catalog.directory.is_none() || listing.entries.is_empty() {
            self.last_tick = None;
            self.kept_log = None;
            return;
        }
        let now = self.now();
        let version = self.logged_version();
        let (last, earlier) = *self.last_tick.get_or_insert((now, version));
        if now < last + TICK {
            return alarm.within(last + TICK - now);
        }
        self.last_tick = Some((now, version));
        // A write tells its follower an instant after it is logged. A whole tick covers that.
        let settled = version.and(earlier);
        // Writes of other keys wake no job, but make the kept log grow. So ticks go on with a log.
        let mut is_at_rest = version.is_none();
        for Entry { record, index } in listing.entries.values().take_while(|_| !job.is_stopping()) {
            let Some(File { saves, .. }) = self.files.get_mut(&record.id) else { continue };
            if let Err(refusal) = saves.tick(self.store, (record.id, index), settled).await {
                index.set_background_error(Some(refusal.to_string()));
            }
            is_at_rest &= saves.is_at_rest(index);
        }
        self.keep_log(version).await;
        if !is_at_rest {
            alarm.within(TICK);
        }
    }

    /// Lets go of the log that no journal needs. The next journals begin at `version`.
    async fn keep_log(&mut self, version: Option<Version>) {
        let journals = self.files.values().filter_map(|file| file.saves.journal.as_ref());
        let needed = journals.map(|journal| journal.complete_until).chain(version);
        self.kept_log = match needed.min_by_key(|version| version.position) {
            Some(oldest) => self.store.keep_log(Some(oldest)).await.ok(),
            None => None,
        };
    }

    /// A job that cannot extend the journals must not keep the log from being trimmed.
    fn forget_journals(&mut self) {
        self.files.values_mut().for_each(|file| file.saves.journal = None);
        self.kept_log = None;
    }

    async fn remove_other_directories(&self) -> Result<()> {
        let Some(Ok(found)) = self.catalog.directory.as_ref().map(std::fs::read_dir) else {
            return Ok(());
        };
        let found: Vec<_> = found.flatten().map(|entry| entry.path()).collect();
        // An index is listed before it has a directory. So this listing has all that are in use.
        let listing = self.catalog.listing(self.store, &mut Tally::default()).await?;
        let used: Vec<_> = listing
            .entries
            .values()
            .flat_map(|it| self.catalog.directory_of(it.record.id))
            .collect();
        for directory in found.iter().filter(|path| path.is_dir() && !used.contains(path)) {
            // What remains is removed at the next change of the definitions.
            _ = std::fs::remove_dir_all(directory);
        }
        Ok(())
    }

    async fn load(&mut self, Entry { record, index }: &Entry) {
        let index_now = Arc::downgrade(index);
        if self.files.get(&record.id).is_none_or(|file| !file.index.ptr_eq(&index_now)) {
            let version = self.store.version();
            let saved = index.load(record.id, self.store).await;
            // The other job compares it with the keys.
            self.store.wake_jobs();
            let mut journal = None;
            if let Some((saved, version)) = saved.zip(version) {
                let mut tally = Tally::default();
                let mut db = committed(self.store, &mut tally);
                // Without a journal, the next tick saves the index.
                journal = index.begin_journal(&mut db, saved, version).await.unwrap_or(None);
            }
            let saves = Saves::new(saved, journal, self.now());
            self.files.insert(record.id, File { index: index_now, saves });
        }
    }

    async fn maintain(&self, Entry { index, .. }: &Entry, alarm: &mut Alarm) -> Result<()> {
        if index.merge_text(&mut Pace::unhurried(self.store.env())).await? {
            alarm.within(Duration::ZERO);
        }
        // The other job may change the index without a wake-up.
        if index.is_busy() {
            alarm.within(SETTLING_TIME);
        }
        Ok(())
    }

    fn rebalance(&mut self, listing: &Listing) -> Result<()> {
        let budget = &self.catalog.budget;
        let now = self.now();
        let is_due = |(at, limit): (Duration, usize)| {
            limit != budget.limit() || budget.is_exceeded() && now >= at + REBALANCE_INTERVAL
        };
        if !self.rebalanced.is_none_or(is_due) {
            return Ok(());
        }
        self.rebalanced = Some((now, budget.limit()));
        listing.entries.values().try_for_each(|entry| entry.index.rebalance())
    }

    async fn close(&self) {
        let mut tally = Tally::default();
        let Ok(listing) = self.catalog.listing(self.store, &mut tally).await else { return };
        for Entry { record, index } in
            listing.entries.values().filter(|_| self.catalog.directory.is_some())
        {
            let file =
                self.files.get(&record.id).filter(|it| it.index.ptr_eq(&Arc::downgrade(index)));
            let mut db = committed(self.store, &mut tally);
            // Without a new file, the next start has more to compare.
            _ = index.close(&mut db, record.id, file.and_then(|it| it.saves.saved)).await;
        }
    }
}
