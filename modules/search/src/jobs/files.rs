//! The job that loads and saves indexes, merges their text, and keeps their memory within the budget.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferrokit_module::store::{Store, Tally};
use ferrokit_module::{Job, Result};

use super::{Alarm, RETRY};
use crate::catalog::{Catalog, Entry, Listing, committed};
use crate::index::{Index, Saved};
use crate::pace::Pace;

const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(30);
/// The pause after a save is this many times as long as the save.
const SAVE_PAUSE_FACTOR: u32 = 20;
const REBALANCE_INTERVAL: Duration = Duration::from_secs(5);
/// Lets the other job apply the writes that have woken both.
const SETTLING_TIME: Duration = Duration::from_millis(20);

pub(crate) async fn keep_files(mut job: Job<'_>) {
    let store = job.store;
    let Ok(catalog) = Catalog::of(store) else { return };
    let mut keeper =
        Keeper { store, catalog, files: HashMap::new(), swept: Weak::new(), rebalanced: None };
    while !job.is_stopping() {
        let mut alarm = Alarm::default();
        if keeper.turn(&job, &mut alarm).await.is_err() {
            alarm.within(RETRY);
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
}

struct File {
    index: Weak<Index>,
    saved: Option<Saved>,
    next_save: Duration,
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
        self.rebalance(&listing)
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
            let saved = index.load(record.id, self.store, self.catalog.opened_at).await;
            // The other job compares it with the keys.
            self.store.wake_jobs();
            let next_save = self.now() + SAVE_INTERVAL_MIN;
            self.files.insert(record.id, File { index: index_now, saved, next_save });
        }
    }

    async fn maintain(&mut self, Entry { record, index }: &Entry, alarm: &mut Alarm) -> Result<()> {
        let clock = &self.store.env().clock;
        if index.merge_text(&mut Pace::new(clock, Duration::ZERO)).await? {
            alarm.within(Duration::ZERO);
        }
        // The other job may change the index without a wake-up.
        if index.is_busy() {
            alarm.within(SETTLING_TIME);
        }
        let Some(file) = self.files.get_mut(&record.id) else { return Ok(()) };
        if self.catalog.directory.is_none() || !index.differs_from(file.saved) {
            return Ok(());
        }
        let began = clock.monotonic();
        if began >= file.next_save {
            let saved = index.save(record.id);
            let ended = clock.monotonic();
            file.next_save =
                ended + SAVE_INTERVAL_MIN.max(ended.saturating_sub(began) * SAVE_PAUSE_FACTOR);
            // No vector was linked meanwhile.
            self.store.wake_jobs();
            file.saved = saved?.or(file.saved);
            index.set_background_error(None);
        }
        alarm.within(file.next_save.saturating_sub(clock.monotonic()));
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
            // Without a new file, the next start has more to compare.
            _ = index
                .close(
                    &mut committed(self.store, &mut tally),
                    record.id,
                    file.and_then(|it| it.saved),
                )
                .await;
        }
    }
}
