//! [`Tiers`]: the part of a store that exists only with a data directory.
//!
//! Operations and the upkeep job share it. State that only the upkeep job uses is in
//! [`Upkeep`](super::upkeep::Upkeep).

use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, OnceLock};

use ferrokit_engine::{Error, ErrorKind, Result, Stats};
use ferrokit_primitives::lock;
use ferrokit_storage::{DurableCore, Host};

use super::Store;
use super::cold::damage::ExaminedRecords;
use super::cold::read_lengths::ReadLengths;
use super::durability::unlogged::UnloggedWrites;
use super::expiries::removal::Outage;
use super::operations::expiry::ExpiredKeys;
use super::upkeep::expiring::Expiring;
use super::upkeep::mailbox::{Mailbox, Requests};
use super::upkeep::migration::TierLimits;
use super::upkeep::paging::Paging;
use crate::config::HybridLogConfig;
use crate::disk::checkpoint_file::Facts;
use crate::disk::segment::Segments;
use crate::journal::Journal;
use crate::log::RecordLog;
use crate::primitive::{AtomicU64, CachePadded, Ordering};
use crate::read_cache::ReadCache;

/// A store's files, and the shared state that manages them.
pub(crate) struct Tiers {
    pub(super) host: Host,
    pub(super) config: HybridLogConfig,
    pub(super) page_words_log2: u32,
    pub(super) segments: Segments,
    pub(super) read_cache: Option<ReadCache>,
    pub(super) read_lengths: ReadLengths,
    /// The most bytes of the files that the system can cache.
    pub(super) page_cache_bytes: Option<u64>,
    pub(super) examined: ExaminedRecords,
    /// Not set while the log is replayed.
    pub(super) journal: OnceLock<Journal>,
    pub(super) unlogged: UnloggedWrites,
    pub(crate) job: Mailbox,
    pub(super) paging: Paging,
    limits: Mutex<TierLimits>,
    pub(super) garbage: Garbage,
    pub(super) expired: ExpiredKeys,
    pub(super) expiring: Expiring,
    pub(super) outage: Outage,
    pub(super) counters: TierCounters,
}

/// Estimates of the words that compaction could reclaim on disk.
#[derive(Default)]
pub(super) struct Garbage {
    /// Of dead records, expired ones included.
    pub(super) dead_words: CachePadded<AtomicU64>,
    /// Of expired records that neither the purge nor compaction has met.
    pub(super) expired_words: AtomicU64,
    /// How many records were replaced unread. Their words are only guessed.
    pub(super) unread: CachePadded<AtomicU64>,
    /// Of the flushed pages, as the survey has measured them.
    pub(super) surveyed_words: AtomicU64,
    /// Whether that measure covers all flushed pages.
    pub(super) is_surveyed: AtomicBool,
    /// How many keyspaces were cleared since the opening.
    pub(super) clears: AtomicU64,
    /// Of cleared keyspaces in the pages that the survey does not see yet.
    pub(super) unflushed_cleared_words: AtomicU64,
    /// Dropped unflushed since the last checkpoint. A replay writes them again.
    pub(super) dropped_words: AtomicU64,
}

/// Counters for the statistics.
#[derive(Default)]
pub(super) struct TierCounters {
    pub(super) read_cache_hits: CachePadded<AtomicU64>,
    pub(super) cold_reads: AtomicU64,
    pub(super) pages_evicted: AtomicU64,
    pub(super) checkpoints: AtomicU64,
    pub(super) checkpoints_incremental: AtomicU64,
    /// 1 while a checkpoint is being taken.
    pub(super) checkpoint_running: AtomicU64,
    /// 1 while damage keeps the oldest page from being compacted.
    pub(super) compaction_halted: AtomicU64,
}

impl Tiers {
    /// The tiers of a store that is opened from a checkpoint with these facts.
    ///
    /// # Errors
    /// `OutOfSpace` if the system does not have the memory.
    pub(super) fn new(
        host: &Host,
        config: &HybridLogConfig,
        page_cache_bytes: Option<u64>,
        segments: Segments,
        facts: &Facts,
    ) -> Result<Self> {
        let read_cache = ReadCache::new(config.read_cache_bytes()).map_err(|error| {
            Error::new(ErrorKind::OutOfSpace, "open", "no memory for the read cache")
                .with_source(error)
        })?;
        let tiers = Self {
            host: host.clone(),
            config: config.clone(),
            page_words_log2: config.page_words_log2(),
            segments,
            read_cache,
            read_lengths: ReadLengths::default(),
            page_cache_bytes,
            examined: ExaminedRecords::default(),
            journal: OnceLock::new(),
            unlogged: UnloggedWrites::default(),
            job: Mailbox::default(),
            paging: Paging::new(facts.end_page),
            limits: Mutex::new(config.tier_limits()),
            garbage: Garbage::default(),
            expired: ExpiredKeys::default(),
            outage: Outage::default(),
            expiring: Expiring::new(host.env.clock.now().0)?,
            counters: TierCounters::default(),
        };
        tiers.garbage.dead_words.0.store(facts.dead_words, Ordering::Relaxed);
        tiers.expiring.set_counts(&facts.expiring);
        tiers.garbage.surveyed_words.store(facts.surveyed_words.unwrap_or(0), Ordering::Relaxed);
        tiers.garbage.is_surveyed.store(facts.surveyed_words.is_some(), Ordering::Relaxed);
        Ok(tiers)
    }

    /// How much may be mapped, and on the local disk.
    pub(crate) fn limits(&self) -> MutexGuard<'_, TierLimits> {
        lock(&self.limits)
    }

    /// Makes a request, and waits until the upkeep job has served it.
    ///
    /// # Errors
    /// Any failure of the job meanwhile; `Poisoned`, `Closed`.
    pub(super) async fn ask_job(&self, requests: &Requests) -> Result<()> {
        let failures = self.job.failure_count();
        let request = requests.add();
        self.job.wake();
        let check = || match requests.is_served(request) {
            true => Ok(Some(())),
            false => self.job.check_failure_since(failures).map(|()| None),
        };
        self.wait_until(check).await
    }

    /// Whether segments may leave the local disk.
    pub(crate) fn has_objects(&self) -> bool {
        self.segments.objects().is_some()
    }

    /// Returns the core that all durable engines use; `None` while the log is replayed.
    #[inline]
    pub(crate) fn core(&self) -> Option<&DurableCore> {
        self.journal.get().map(Journal::core)
    }

    /// Fails if the store is poisoned.
    #[inline]
    pub(crate) fn check_poison(&self) -> Result<()> {
        self.core().map_or(Ok(()), DurableCore::check_healthy)
    }

    /// Waits until `look` returns `Some`. Calls it again after each step of the upkeep job.
    ///
    /// # Errors
    /// Those of `look`; `Poisoned`, `Closed`.
    pub(crate) async fn wait_until<T>(&self, look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
        // During recovery there is no upkeep job to wait for.
        let core = self.core().ok_or_else(stalled)?;
        core.wait_until("hybridlog.wait", look).await
    }

    /// Poisons the store, which ends all writes: the state of the device is unknown.
    pub(crate) fn set_poison(&self, error: Error) -> Error {
        match self.core() {
            Some(core) => core.set_poison(error),
            // During recovery, `open` returns this error.
            None => error.into_poison(),
        }
    }

    /// Returns the bytes of the records in all tiers, live or dead.
    pub(super) fn stored_bytes(&self, log: &RecordLog) -> u64 {
        let (compacted_bytes, _) = self.segments.bytes_before(log.begin_page());
        let flushed_bytes = self.segments.used_bytes().saturating_sub(compacted_bytes);
        let unflushed = self.paging.flushed_page()..=log.tail_page();
        flushed_bytes + unflushed.map(|page| log.record_words_of(page) * 8).sum::<u64>()
    }

    /// Estimates the bytes of the live records in all tiers.
    pub(super) fn live_bytes(&self, log: &RecordLog) -> u64 {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let unflushed = self.paging.flushed_page()..=log.tail_page();
        // The counters react at once, and the survey also finds what they miss.
        let counted_words = count(&self.garbage.dead_words.0) + log.dead_words();
        let unflushed_words: u64 = unflushed.map(|page| log.dead_words_of(page)).sum();
        let measured_words = count(&self.garbage.surveyed_words) + unflushed_words;
        let cleared_words = count(&self.garbage.unflushed_cleared_words);
        let garbage_words = counted_words.max(measured_words) + cleared_words;
        self.stored_bytes(log).saturating_sub(garbage_words * 8)
    }

    pub(crate) fn stats_into(&self, log: &RecordLog, stats: &mut Stats) {
        let page_bytes = 8_u64 << self.page_words_log2;
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        // Saturating, because the page numbers are not read atomically together.
        let mutable_pages = (log.tail_page() + 1).saturating_sub(log.read_only_page());
        let dead_words = count(&self.garbage.dead_words.0).max(count(&self.garbage.surveyed_words));
        if let Some(journal) = self.journal.get() {
            journal.log().stats_into(stats);
        }
        let disk_bytes = self.segments.stored_bytes();
        let plain_bytes = self.segments.used_bytes();
        let dead_bytes =
            (u128::from(dead_words * 8) * u128::from(disk_bytes)).checked_div(plain_bytes.into());
        stats
            .push("disk_bytes", disk_bytes)
            .push("disk_uncompressed_bytes", plain_bytes)
            .push("disk_dead_bytes", dead_bytes.unwrap_or(0) as u64)
            .push("pages_in_memory", (log.tail_page() + 1).saturating_sub(log.head_page()))
            .push("pages_on_disk_only", log.head_page().saturating_sub(log.begin_page()))
            .push("mutable_bytes", mutable_pages * page_bytes)
            .push("pages_evicted", count(&self.counters.pages_evicted))
            .push("cold_reads", count(&self.counters.cold_reads))
            .push("read_cache_hits", count(&self.counters.read_cache_hits.0))
            .push("read_cache_bytes", self.read_cache.as_ref().map_or(0, ReadCache::used_bytes))
            .push("compaction_halted", count(&self.counters.compaction_halted))
            .push("checkpoints", count(&self.counters.checkpoints))
            .push("checkpoints_incremental", count(&self.counters.checkpoints_incremental))
            .push("checkpoint_running", count(&self.counters.checkpoint_running));
        self.segments.damage.report(stats);
        self.segments.stats_into(stats);
    }
}

impl Store {
    /// Counts words on disk as dead.
    pub(crate) fn count_cold_dead_words(&self, words: usize) {
        if let Some(tiers) = &self.tiers {
            let before = tiers.garbage.dead_words.0.fetch_add(words as u64, Ordering::Relaxed);
            // Removals can leave much garbage without ever opening a page.
            if (before + words as u64) >> tiers.page_words_log2 != before >> tiers.page_words_log2 {
                tiers.job.wake_soon();
            }
        }
    }
}

/// The error when a thread stays in its epoch for too long.
pub(crate) fn stalled() -> Error {
    Error::new(ErrorKind::Busy, "hybridlog.flush", "an operation does not end")
}
