//! Paging: flushing pages to disk, and evicting them from memory.
//!
//! A page is *open* while it is the tail, *closed* when the next one was opened, *read-only* when
//! no thread changes its records any more, *flushed* when it is in its segment, *evicted* when its
//! frame is free. Each step waits for the epoch of the one before it. Most pages in memory stay
//! mutable; the oldest are flushed ahead of need, and evicted when frames run short.
//!
//! A flush does not sync. Recovery uses only the pages of the current checkpoint, and the log has
//! the later writes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::Waker;

use ferrokit_engine::{Error, ErrorKind, Result};

use super::DiskStore;
use crate::address::LogicalAddress;
use crate::disk::image::seal_page;
use crate::log::RESERVED_FRAMES;
use crate::primitive::{AtomicU64, Backoff, Ordering};
use crate::store::Store;
use crate::store::tiers::{Tiers, stalled};

/// The state of paging. Writers ask for frames here. Recovery moves the pages until the upkeep job
/// begins.
#[derive(Default)]
pub(crate) struct Paging {
    /// Pages before this one are in their segments.
    flushed_page: AtomicU64,
    /// Pages before this one were evicted only to be compacted, or are gone.
    cached_from: AtomicU64,
    /// The free frames that a writer waits for.
    wanted_frames: AtomicU64,
    /// Frames beyond the configured memory that a batch has.
    pub(super) lent_frames: Arc<AtomicU64>,
    /// Whether the last flush found the device full.
    is_blocked: AtomicBool,
}

impl Paging {
    pub(crate) fn new(flushed_page: u64) -> Self {
        Self { flushed_page: AtomicU64::new(flushed_page), ..Self::default() }
    }

    /// Pages before this one are in their segments.
    pub(crate) fn flushed_page(&self) -> u64 {
        self.flushed_page.load(Ordering::Acquire)
    }

    /// Marks the pages before `page` as flushed, because they are no longer needed.
    pub(crate) fn skip_to(&self, page: u64) {
        self.flushed_page.fetch_max(page, Ordering::AcqRel);
    }

    /// Keeps the records of the oldest page out of the read cache. They would be there for a moment,
    /// but the cache's index would take its memory for good, in a store that needs no cache.
    pub(crate) fn exclude_from_cache(&self, page: u64) {
        self.cached_from.store(page + 1, Ordering::Release);
    }

    /// Whether the records of a page may enter the read cache.
    pub(crate) fn is_cacheable(&self, page: u64) -> bool {
        page >= self.cached_from.load(Ordering::Acquire)
    }

    /// Asks for a frame beyond those that are kept for compaction.
    pub(crate) fn want_frame(&self) {
        self.wanted_frames.fetch_max(RESERVED_FRAMES as u64 + 1, Ordering::AcqRel);
    }

    /// Takes back the frames that the replay had.
    pub(crate) fn take_lent_back(&self) {
        self.lent_frames.store(0, Ordering::Release);
    }

    /// Lends `frames` frames; `None` while another batch has some.
    fn lend_frames(&self, frames: u64, words: u64, job: Waker) -> Option<LentFrames> {
        let taken =
            self.lent_frames.compare_exchange(0, frames, Ordering::AcqRel, Ordering::Acquire);
        taken.is_ok().then(|| LentFrames { lent: Arc::clone(&self.lent_frames), words, job })
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Ordering::Acquire)
    }
}

/// Frames beyond the configured memory, until this is dropped.
pub(crate) struct LentFrames {
    lent: Arc<AtomicU64>,
    words: u64,
    job: Waker,
}

impl LentFrames {
    /// Whether the frames were lent for at least so many words.
    pub(crate) fn covers(&self, words: u64) -> bool {
        words <= self.words
    }
}

impl Drop for LentFrames {
    fn drop(&mut self) {
        self.lent.store(0, Ordering::Release);
        // The upkeep job takes the frames back.
        self.job.wake_by_ref();
    }
}

impl Store {
    /// Waits until there is room for an ordinary write of `words` words. A batch that may not fit
    /// the configured memory borrows extra frames, until it drops the returned guard.
    ///
    /// # Errors
    /// A failure of the upkeep job, such as of a flush; `Poisoned`, `Closed`.
    pub(crate) async fn wait_for_frames(&self, words: u64) -> Result<Option<LentFrames>> {
        let Some(tiers) = &self.tiers else { return Ok(None) };
        let wanted = self.frames_for(words);
        if wanted + 2 > (tiers.config.frames() + tiers.config.frames_to_lend()) as u64 {
            return Err(too_large("write"));
        }
        let before = tiers.job.failure_count();
        let mut lent = None;
        let look = || {
            if self.log.has_room(words) {
                return Ok(Some(lent.take()));
            }
            tiers.job.check_failure_since(before)?;
            if lent.is_none() && wanted + 2 > tiers.config.frames_min() as u64 {
                lent = tiers.paging.lend_frames(wanted, words, tiers.job.waker());
            }
            tiers.paging.wanted_frames.fetch_max(wanted, Ordering::AcqRel);
            tiers.job.wake();
            Ok(None)
        };
        tiers.wait_until(look).await
    }

    /// Whether pages are only on disk. Compaction evicts one page even of a store that fits.
    pub(crate) fn has_outgrown_memory(&self) -> bool {
        self.log.head_page() > self.log.begin_page() + 1
    }

    /// Whether any page is in a segment.
    pub(crate) fn has_flushed_pages(&self) -> bool {
        self.tiers.as_ref().is_some_and(|tiers| tiers.paging.flushed_page() > self.log.begin_page())
    }

    /// Makes room while the store is opened: there is no job yet.
    pub(crate) fn free_frames_at_opening(&self, operation: &'static str, words: u64) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let wanted = self.frames_for(words);
        if wanted + 2 > tiers.config.frames_min() as u64 {
            // The frames are lent until the replay ends.
            tiers.paging.lent_frames.store(wanted, Ordering::Release);
        }
        tiers.paging.wanted_frames.fetch_max(wanted, Ordering::AcqRel);
        match self.move_pages(tiers) {
            // Recovery must take every logged write. On a full device it exceeds the configured
            // memory, until deletes have freed space.
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                let frames = self.log.used_frames() as u64 + wanted;
                tiers.paging.lent_frames.store(frames, Ordering::Release);
                self.divide_memory(tiers);
            }
            moved => moved?,
        }
        if self.log.has_room(words) {
            return Ok(());
        }
        Err(too_large(operation))
    }

    /// Returns how many free frames an ordinary write of `words` words needs.
    pub(super) fn frames_for(&self, words: u64) -> u64 {
        RESERVED_FRAMES as u64 + words.div_ceil(self.log.page_words() as u64 / 2)
    }

    /// Frees frames for the upkeep job's writes. On a full device they may exceed the configured
    /// memory.
    pub(crate) fn free_frames_in_job(&self, tiers: &Tiers) -> Result<()> {
        match self.move_pages(tiers) {
            Err(error) if error.kind() == ErrorKind::OutOfSpace && self.log.free_frames() > 0 => {
                Ok(())
            }
            moved => moved,
        }
    }

    /// Flushes pages ahead of need, and evicts pages until enough frames are free.
    pub(crate) fn move_pages(&self, tiers: &Tiers) -> Result<()> {
        self.divide_memory(tiers);
        let frames = self.log.frames_allowed() as u64;
        // `low_frames` stay free. `mutable_pages` stay mutable unless frames run short.
        // A merge works off the pages that were written since its last step, so fewer free frames make
        // its steps and the waits of writers shorter.
        let spare_frames = frames / if self.cold_index.is_merging() { 64 } else { 16 };
        let low_frames = RESERVED_FRAMES as u64 + 1 + spare_frames;
        let mutable_pages = (frames - low_frames) * 7 / 8;
        let wanted = tiers.paging.wanted_frames.swap(0, Ordering::AcqRel).max(low_frames);
        let missing = self.log.frames_missing(wanted.min(frames - 2) as usize) as u64;
        let tail = self.log.tail_page();
        let evict_before = (self.log.head_page() + missing).min(tail);
        let flush_before = tail.saturating_sub(mutable_pages).max(evict_before);
        let moved = self.evict_before(tiers, flush_before, evict_before);
        if moved.is_err() && tiers.paging.is_blocked() {
            // Allow the frames for removals now, before waiting writers learn of the failure.
            self.divide_memory(tiers);
        }
        moved
    }

    /// Flushes the pages before `flush_before`, and evicts those before `evict_before`.
    pub(crate) fn evict_before(
        &self,
        tiers: &Tiers,
        flush_before: u64,
        evict_before: u64,
    ) -> Result<()> {
        self.flush_before(tiers, flush_before)?;
        let mut freed = None;
        while self.log.head_page() < evict_before {
            let page = self.log.head_page();
            self.unlink_lone_tombstones(page);
            tiers.garbage.dead_words.0.fetch_add(self.log.dead_words_of(page), Ordering::Relaxed);
            freed = Some(self.log.evict_oldest());
            tiers.counters.pages_evicted.fetch_add(1, Ordering::Relaxed);
        }
        match freed {
            Some(epoch) => self.epochs.wait_safe(epoch).map_err(|_| stalled()),
            None => Ok(()),
        }
    }

    /// Drops the pages before `first`, flushed or not. No record in them is live.
    pub(super) fn drop_pages_before(&self, tiers: &Tiers, first: u64) -> Result<()> {
        self.log.truncate(first);
        // A thread in an older epoch may follow a chain down to the old `begin`. Wait before
        // evicting, so that it does not read an unflushed page from disk.
        self.epochs.wait_safe(self.log.set_read_only(first)).map_err(|_| stalled())?;
        tiers.paging.skip_to(first);
        let mut freed = 0;
        while self.log.head_page() < first {
            freed = self.log.evict_oldest();
        }
        self.epochs.wait_safe(freed).map_err(|_| stalled())
    }

    /// Waits until all records of these closed pages in memory are written, and no thread updates
    /// them or older ones in place.
    pub(super) fn make_read_only(&self, pages: Range<u64>) -> Result<()> {
        let mut safe = self.log.set_read_only(pages.end);
        for page in pages {
            let mut backoff = Backoff::default();
            // The thread that opened the next page is about to publish the epoch.
            let closed = loop {
                match self.log.closed_epoch(page) {
                    Some(epoch) => break epoch,
                    None => backoff.wait(),
                }
            };
            safe = safe.max(closed);
        }
        self.epochs.wait_safe(safe).map_err(|_| stalled())
    }

    /// Brings all pages before `end` into their segments.
    pub(crate) fn flush_before(&self, tiers: &Tiers, end: u64) -> Result<()> {
        let first = tiers.paging.flushed_page.load(Ordering::Acquire);
        if first >= end {
            return Ok(());
        }
        self.make_read_only(first..end)?;
        for page in first..end {
            let written = self.flush_page(tiers, page);
            let is_blocked =
                written.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutOfSpace);
            tiers.paging.is_blocked.store(is_blocked, Ordering::Release);
            written?;
            tiers.paging.flushed_page.store(page + 1, Ordering::Release);
        }
        Ok(())
    }

    /// A store begins to compress when it outgrows its memory. It goes on while it has compressed
    /// pages, or their compaction would take more space than it frees.
    fn compresses_pages(&self, tiers: &Tiers) -> bool {
        (self.has_outgrown_memory() || tiers.segments.table_bytes() > 0)
            && self.has_memory_for_tables(tiers)
    }

    /// Whether flushed pages are unlikely to be read, and no writer is about to wait for a flush.
    fn is_far_from_eviction(&self) -> bool {
        !self.has_outgrown_memory() && self.log.free_frames() > self.log.frames() / 4
    }

    /// Writes a read-only page to its segment. On a full device it takes its space from the
    /// reserve.
    fn flush_page(&self, tiers: &Tiers, page: u64) -> Result<()> {
        let start = LogicalAddress::new(page, 0, tiers.page_words_log2);
        let mut _loan = None;
        loop {
            let bytes = seal_page(self.log.page_words_of(page), start);
            let written = if self.compresses_pages(tiers) {
                tiers.segments.write_cold_page(page, bytes)
            } else if self.is_far_from_eviction() && tiers.paging.is_cacheable(page) {
                tiers.segments.write_resident_page(page, &bytes)
            } else {
                tiers.segments.write_page(page, bytes)
            };
            match written {
                Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                    _loan = Some(self.on_disk().and_then(DiskStore::borrow_reserve).ok_or(error)?);
                }
                written => return written,
            }
        }
    }
}

fn too_large(operation: &'static str) -> Error {
    Error::new(ErrorKind::OutOfSpace, operation, "a batch takes more memory than there is")
}
