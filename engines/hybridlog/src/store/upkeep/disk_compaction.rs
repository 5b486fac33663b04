//! [`DiskCompaction`]: keeps the space on disk close to that of the live data.
//!
//! It reads the oldest page, and copies each record that is still the newest of its key to the
//! tail. Then the record log begins after that page. The space is freed by the next checkpoint:
//! until then the current one may refer to the page.
//!
//! Two sources tell when it is due. The counters of the writes react at once, but miss garbage. The
//! [`Survey`] measures all of it.

use std::time::Duration;

use ferrokit_engine::{Error, Result, block_on};
use ferrokit_storage::Progress;

use super::alarm::Alarm;
use super::cleared_garbage::ClearedGarbage;
use super::device_space::GARBAGE_PERCENT_WHEN_SHORT;
use super::migration::Migration;
use super::survey::Survey;
use super::{DiskStore, any_more};
use crate::address::LogicalAddress;
use crate::disk::image::{StoredRecord, read_record};
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::{Purpose, Span};
use crate::primitive::{AtomicU64, Ordering};
use crate::store::Store;
use crate::store::cold::answers::{ColdAnswers, ColdKey};
use crate::store::cold::damage::is_damage;
use crate::store::cold::index::DeadRecords;
use crate::store::operations::chain::Lookup;
use crate::store::operations::expiry::Expired;
use crate::store::operations::sweep::running::PageClaim;
use crate::store::operations::write::{Stored, blueprint};
use crate::store::tiers::Tiers;

/// A store with fewer pages is compacted only when space is short.
const MIN_PAGES: u64 = 4;
/// With this many percent of garbage beyond the configured share, compaction has fallen behind.
const BEHIND_PERCENT: u64 = 4;
/// The pause after damage has halted the compaction. Keys may be written again meanwhile.
const HALT_TIME: Duration = Duration::from_secs(60);
/// While a sweep holds the oldest page, compaction looks again after this time.
const HOLD_CHECK: Duration = Duration::from_secs(10);

/// The task that compacts the disk. It works in *rounds*: a round goes through the pages that
/// existed when it began.
#[derive(Default)]
pub(super) struct DiskCompaction {
    survey: Survey,
    cleared: ClearedGarbage,
    /// The tail page after the last step, less the pages that the step has filled itself.
    paced_page: Option<u64>,
    /// The last page of this round.
    last_page: u64,
    /// Whether much of the page that was compacted last was dead.
    is_worth_it: bool,
    /// The oldest page, if damage whose keys cannot be told keeps it from being dropped, and when to
    /// try again.
    halt: Option<(u64, Duration, Error)>,
    /// A rewrite waits for the pages before this one.
    required_before: u64,
    /// A merge of the cold index needs the pages from this one on.
    pub(super) allowed_before: u64,
    alarm: Alarm,
    dead: UnmetWords,
    expired: UnmetWords,
}

/// The estimate of garbage words at the beginning of a round, less the words met since.
#[derive(Debug, Default)]
struct UnmetWords(u64);

impl UnmetWords {
    /// Subtracts the words met from an estimate; at the end of a round also those never met.
    fn note(&mut self, count: &AtomicU64, met: u64, is_over: bool) {
        self.0 = self.0.saturating_sub(met);
        let gone = if is_over { met + self.0 } else { met };
        let less = |words: u64| Some(words.saturating_sub(gone));
        let _ = count.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        if is_over {
            self.0 = count.load(Ordering::Relaxed);
        }
    }
}

impl DiskCompaction {
    /// The task of a store that was just recovered.
    pub(super) fn new(disk: DiskStore<'_>) -> Self {
        Self { survey: Survey::new(disk), ..Self::default() }
    }

    /// Has the pages before `page` compacted in any case. They are a round of their own.
    pub(super) fn require_before(&mut self, tiers: &Tiers, page: u64) {
        if std::mem::replace(&mut self.required_before, page) == 0 && page > 0 {
            self.last_page = page - 1;
            self.dead = UnmetWords(tiers.garbage.dead_words.0.load(Ordering::Relaxed));
            self.expired = UnmetWords(tiers.garbage.expired_words.load(Ordering::Relaxed));
        }
    }

    /// Brings the measure of the garbage up to date.
    pub(super) fn survey(&mut self, disk: DiskStore<'_>) -> Result<Progress> {
        let surveyed = self.survey.step(disk);
        let cleared = self.cleared.step(disk, self.survey.cleared_bytes())?;
        Ok(any_more([surveyed, cleared]))
    }

    /// Compacts the oldest page if enough is dead. `is_short` says that the device is nearly full.
    ///
    /// If it has fallen behind, it compacts enough pages to outweigh those written since the last
    /// step. Writers wait for frames meanwhile, so no load can outrun it.
    pub(super) fn step(
        &mut self,
        disk: DiskStore<'_>,
        migration: &mut Migration,
        is_short: bool,
    ) -> Result<Progress> {
        let DiskStore { store, tiers, .. } = disk;
        self.halt.take_if(|(page, until, _)| {
            *page != store.log.begin_page() || store.clock.monotonic() >= *until
        });
        if self.halt.is_some() {
            return Ok(Progress::Idle);
        }
        let progress = match self.compact_if_due(disk, migration, is_short) {
            Err(error) if is_damage(&error) => {
                tracing::error!(%error, "no space is freed behind damage whose keys are unknown");
                self.halt =
                    Some((store.log.begin_page(), store.clock.monotonic() + HALT_TIME, error));
                Ok(Progress::Idle)
            }
            progress => progress,
        };
        tiers.counters.compaction_halted.store(self.halt.is_some().into(), Ordering::Relaxed);
        progress
    }

    /// The damage that halts the compaction, if any does.
    pub(super) fn damage(&self) -> Option<Error> {
        self.halt.as_ref().map(|(_, _, error)| error.clone())
    }

    fn compact_if_due(
        &mut self,
        disk: DiskStore<'_>,
        migration: &mut Migration,
        is_short: bool,
    ) -> Result<Progress> {
        let store = disk.store;
        // A record that moves may need a larger index.
        if store.index.is_growth_paused() {
            return Ok(Progress::Idle);
        }
        if store.log.begin_page() < self.required_before {
            store.sweeps.end_holds();
        }
        let tail = store.log.tail_page();
        let written = tail.saturating_sub(self.paced_page.replace(tail).unwrap_or(tail));
        if !self.is_due(disk, is_short) {
            return Ok(Progress::Idle);
        }
        let behind_percent = store.garbage_percent.load(Ordering::Relaxed) + BEHIND_PERCENT;
        // On a full device, every page needs its own permission.
        let more_pages = if is_short { 0 } else { written * (100 / behind_percent + 2) };
        let mut moved_words = 0;
        let mut progress = self.compact_oldest(disk, migration, &mut moved_words)?;
        for _ in 0..more_pages {
            let is_behind = store.log.begin_page() + MIN_PAGES <= tail
                && self.has_surveyed_over(disk, behind_percent);
            if progress == Progress::Idle || !is_behind {
                break;
            }
            progress = self.compact_oldest(disk, migration, &mut moved_words)?;
        }
        self.paced_page = Some(tail + (moved_words >> disk.tiers.page_words_log2));
        Ok(progress)
    }

    /// Compacts the oldest page, and adds the words that it copies to `all_moved_words`. Returns
    /// `Idle` if the page is held, or has yet to come from the object tier.
    fn compact_oldest(
        &mut self,
        disk: DiskStore<'_>,
        migration: &mut Migration,
        all_moved_words: &mut u64,
    ) -> Result<Progress> {
        let DiskStore { store, tiers, .. } = disk;
        let page = store.log.begin_page();
        if page >= self.allowed_before {
            return Ok(Progress::Idle);
        }
        let Some(_claim) = store.claim_page(tiers, page, &mut self.alarm) else {
            return Ok(Progress::Idle);
        };
        if page >= store.log.head_page() {
            tiers.paging.exclude_from_cache(page);
            // While the page is mutable, a put could revive a tombstone that compaction has passed.
            store.evict_before(tiers, page + 1, page + 1)?;
        }
        let Some(bytes) = migration.page_to_compact(tiers, page)? else {
            return Ok(Progress::Idle);
        };
        let dead = block_on(store.dead_records(store.log.begin()..store.log.page_start(page + 1)))?;
        let mut at = 0;
        let mut moved_words = 0;
        let mut expired_words = 0;
        while at < bytes.len() {
            let address = LogicalAddress::new(page, at as u64 / 8, tiers.page_words_log2);
            let Some(record) = read_record(&bytes[at..], address) else {
                at += store.compact_damaged(tiers, &bytes[at..], address)?;
                continue;
            };
            if store.is_expired(record.expire_at) {
                expired_words += record.size_bytes as u64 / 8;
            }
            if store.keep(tiers, &record, address, &dead)? {
                moved_words += record.size_bytes as u64 / 8;
            }
            at += record.size_bytes;
        }
        store.log.truncate(page + 1);
        self.survey.forget_before(page + 1);
        *all_moved_words += moved_words;
        store.pages_compacted.fetch_add(1, Ordering::Relaxed);
        let dead_words = (bytes.len() as u64 / 8).saturating_sub(moved_words);
        self.correct_estimates(disk, page, dead_words, expired_words);
        if tiers.segments.pages_around(page).end == page + 1 {
            // The checkpoint removes the file.
            tiers.job.checkpoints.add();
        }
        Ok(Progress::More)
    }

    /// Takes the garbage of a page off the estimates. Garbage that a whole round did not meet was
    /// never there, and is taken off too. Otherwise compaction would look for it forever.
    fn correct_estimates(&mut self, disk: DiskStore<'_>, page: u64, dead: u64, expired: u64) {
        let is_over = page >= self.last_page;
        self.is_worth_it = dead > disk.store.log.page_words() as u64 / 4;
        self.dead.note(&disk.tiers.garbage.dead_words.0, dead, is_over);
        self.expired.note(&disk.tiers.garbage.expired_words, expired, is_over);
        if is_over {
            self.last_page = disk.store.log.tail_page();
        }
    }

    fn is_due(&self, disk: DiskStore<'_>, is_short: bool) -> bool {
        let DiskStore { store, tiers, .. } = disk;
        let begin = store.log.begin_page();
        let tail = store.log.tail_page();
        if begin < self.required_before {
            return true;
        }
        let mut garbage_percent = store.garbage_percent.load(Ordering::Relaxed);
        if is_short {
            garbage_percent = garbage_percent.min(GARBAGE_PERCENT_WHEN_SHORT);
            // A complete segment frees nothing until all of it is compacted.
            let segment = tiers.segments.pages_around(begin);
            if tail >= segment.end && begin > segment.start.max(Span::EMPTY.begin) {
                return true;
            }
        }
        if tail < begin + if is_short { 1 } else { MIN_PAGES } {
            return false;
        }
        let limit = ((tail - begin) << tiers.page_words_log2) / 100 * garbage_percent;
        let dead_words =
            tiers.garbage.dead_words.0.load(Ordering::Relaxed) + store.log.dead_words();
        // Expired keys count for more: they are in the number of keys, and searches pass them.
        let expired_words = tiers.garbage.expired_words.load(Ordering::Relaxed);
        store.has_cleared_pages()
            || dead_words > limit
            || expired_words > limit / 2
            || self.has_surveyed_over(disk, garbage_percent)
            // Blind deletes leave more garbage than the estimate shows.
            || is_short && self.is_worth_it
    }

    /// Whether the survey has found more than `percent` of all records to be garbage.
    fn has_surveyed_over(&self, disk: DiskStore<'_>, percent: u64) -> bool {
        let unflushed = disk.tiers.paging.flushed_page()..=disk.store.log.tail_page();
        let unflushed_bytes = disk.unflushed_bytes();
        let dead_words: u64 = unflushed.map(|page| disk.store.log.dead_words_of(page)).sum();
        // The count includes the pieces of dead long values, wherever they lie.
        let garbage = self.survey.garbage_bytes() + (dead_words * 8).min(unflushed_bytes);
        let has_pages = self.survey.garbage_bytes() >= disk.tiers.config.page_bytes;
        has_pages && garbage * 100 > (self.survey.bytes() + unflushed_bytes) * percent
    }
}

impl Store {
    /// Claims the oldest page for compaction. If a sweep holds it, the job is woken later.
    pub(super) fn claim_page(
        &self,
        tiers: &Tiers,
        page: u64,
        alarm: &mut Alarm,
    ) -> Option<PageClaim<'_>> {
        let claim = self.sweeps.claim(page, self.clock.monotonic());
        if claim.is_none() {
            alarm.set(tiers, HOLD_CHECK);
        }
        claim
    }

    /// Moves a record of the oldest page to the tail if its key has no newer one and has not
    /// expired. Returns whether it was moved.
    fn keep(
        &self,
        tiers: &Tiers,
        record: &StoredRecord<'_>,
        address: LogicalAddress,
        dead: &DeadRecords,
    ) -> Result<bool> {
        // A tombstone in the oldest page has no older record to hide.
        if record.header.is_removed() || record.header.is_tombstone() {
            return Ok(false);
        }
        if dead.successor_of(address).is_some() {
            return Ok(false);
        }
        self.run_in_job(tiers, "compaction", |guard, answers| {
            if !self.keyspaces.load(guard)?.has_records_of(record.physical) {
                return Ok(false);
            }
            self.try_keep(guard, record, address, dead, answers)
        })
    }

    fn try_keep(
        &self,
        guard: &crate::epoch::Guard<'_>,
        record: &StoredRecord<'_>,
        address: LogicalAddress,
        dead: &DeadRecords,
        answers: &ColdAnswers,
    ) -> Attempt<bool> {
        let name = self.name(record.physical, record.key);
        if !self.is_in_use(guard, answers, &name, record.value)? {
            return Ok(false);
        }
        let table = self.table_for(&name, guard)?;
        let cold = match self.find(table, &name, Access::Mover)? {
            Lookup::Cold(cold) => cold,
            Lookup::Absent(_) => return Ok(false),
            // The write of a newer record may still fail while that is latched.
            Lookup::Found(found) => {
                return found.record.latch().map(|_| false).ok_or(Interrupt::Again);
            }
        };
        if !dead.is_newest(address, &cold, &name, answers)? {
            return Ok(false);
        }
        if self.is_expired(record.expire_at) {
            // The removal is logged. Otherwise recovery would bring the record back, and a clock
            // that was set back would show it.
            let old = ColdKey::of(record, address, &cold);
            if let Some((keyspace, physical)) = self.keyspaces.load(guard)?.named(record.physical) {
                let expired = Expired { keyspace, physical, name: &name };
                self.expire_cold(&expired, &cold, &old)?.ok_or(Interrupt::Again)?;
            }
            return Ok(false);
        }
        let stored = Stored { bytes: record.value, is_long: record.header.is_long() };
        let plan = blueprint(&name, stored, record.expire_at, record.value.len());
        let keyspaces = self.keyspaces.load(guard)?;
        match self.insert_over(&cold, None, &plan, Purpose::Compaction, None)? {
            None => Err(Interrupt::Again),
            Some(_) => {
                if self.census.is_on()
                    && !self.census.counts(address)
                    && let Some(physical) = keyspaces.by_id(record.physical)
                {
                    self.census.exchange(physical, None, self.census.of_new(&plan));
                }
                self.count_moved_expiry(keyspaces, address, &plan);
                self.records_moved.fetch_add(1, Ordering::Relaxed);
                Ok(true)
            }
        }
    }
}
