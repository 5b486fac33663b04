//! [`ClearedGarbage`]: measures what clears have left, and starts a compaction if that is much.
//!
//! A clear knows the number of its keys, but not their size. The survey finds their records in the
//! flushed pages, and this task samples the other pages.

use ferrokit_engine::Result;
use ferrokit_storage::Progress;

use super::{DiskStore, more_if};
use crate::address::LogicalAddress;
use crate::keyspaces::KeyspaceMap;
use crate::primitive::Ordering;
use crate::store::Store;
use crate::store::tiers::stalled;

/// A sample has the first records of so many pages.
const SAMPLED_PAGES: u64 = 64;
const SAMPLED_RECORDS: usize = 256;

/// The task that measures the records of cleared keyspaces.
#[derive(Default)]
pub(super) struct ClearedGarbage {
    /// The number of clears at the last sample.
    clears: u64,
    /// The first unflushed page at that time.
    flushed_page: u64,
}

impl ClearedGarbage {
    /// `surveyed_bytes` are those of cleared keyspaces in the flushed pages.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(super) fn step(&mut self, disk: DiskStore<'_>, surveyed_bytes: u64) -> Result<Progress> {
        let DiskStore { store, tiers, .. } = disk;
        let clears = tiers.garbage.clears.load(Ordering::Acquire);
        let flushed_page = tiers.paging.flushed_page();
        let unflushed = &tiers.garbage.unflushed_cleared_words;
        let is_outdated =
            flushed_page != self.flushed_page && unflushed.load(Ordering::Relaxed) > 0;
        if clears != self.clears || is_outdated {
            unflushed.store(store.cleared_words_from(flushed_page)?, Ordering::Relaxed);
            *self = Self { clears, flushed_page };
        }
        let bytes = surveyed_bytes + unflushed.load(Ordering::Relaxed) * 8;
        if bytes == 0 || store.has_cleared_pages() || !store.is_worth_a_round(bytes) {
            return Ok(Progress::Idle);
        }
        store.collect_cleared();
        Ok(more_if(store.has_cleared_pages()))
    }
}

impl Store {
    /// Estimates the words of cleared keyspaces in the pages from `first` on, which are in memory.
    fn cleared_words_from(&self, first: u64) -> Result<u64> {
        let end = self.log.tail();
        // All records before `end` are written once the current epoch is safe.
        self.epochs.wait_safe(self.epochs.bump()).map_err(|_| stalled())?;
        let guard = self.epochs.enter();
        let keyspaces = self.keyspaces.load_paused(&guard);
        let last = end.page(self.log.page_words_log2());
        let stride = last.saturating_sub(first) / SAMPLED_PAGES + 1;
        let sampled = (first..=last).step_by(stride as usize);
        Ok(sampled.map(|page| self.cleared_words_of(keyspaces, page, end) * stride).sum())
    }

    /// Estimates them in one page, from its first records before `end`.
    fn cleared_words_of(&self, keyspaces: &KeyspaceMap, page: u64, end: LogicalAddress) -> u64 {
        let log2 = self.log.page_words_log2();
        let end = end.min(LogicalAddress::new(page + 1, 0, log2));
        let mut at = LogicalAddress::new(page, 0, log2);
        let mut seen_words = 0;
        let mut cleared_words = 0;
        for _ in 0..SAMPLED_RECORDS {
            if at >= end {
                break;
            }
            let record = self.log.record(at);
            let words = record.size_words() as u64;
            if words == 0 {
                break;
            }
            seen_words += words;
            // A dead record was counted when it died.
            if !record.header().is_dead() && !keyspaces.has_records_of(record.physical()) {
                cleared_words += words;
            }
            at = at.plus_words(words);
        }
        self.log.record_words_of(page) * cleared_words / seen_words.max(1)
    }
}
