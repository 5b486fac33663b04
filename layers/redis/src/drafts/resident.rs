//! [`ResidentPages`]: pages of a busy collection that stay in memory from one write to the next.
//!
//! They equal what the engine has. A draft takes a page out, and gives it back after its commit. So
//! no page is copied, and one whose changes are discarded is simply not given back.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferrokit_engine::CommitTicket;

use crate::concurrency::key_name::NameHasher;
use crate::layout::header::CollectionId;
use crate::layout::pages::PageNumber;

/// What the table and the allocator spend on a page.
const PAGE_OVERHEAD_BYTES: usize = 64;
const CACHE_LINE_BYTES: usize = 64;
/// A longer page has one long element, which few commands need.
const PAGE_BYTES_MAX: usize = 4 << 10;

/// The memory for the resident pages of all collections of a store.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    bytes_max: AtomicUsize,
    used_bytes: AtomicUsize,
}

impl Budget {
    pub(crate) fn set_bytes_max(&self, bytes: usize) {
        self.bytes_max.store(bytes, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }
}

/// The resident pages of one collection.
#[derive(Debug)]
pub(crate) struct ResidentPages {
    pub(crate) id: CollectionId,
    /// The pages are valid while the latch of the collection has seen so many commits.
    pub(crate) commits: u64,
    /// Covers the writes that have made the pages.
    pub(crate) ticket: CommitTicket,
    /// Whether a write has come since the last [tick](crate::Store::tick).
    pub(crate) is_in_use: bool,
    pages: HashMap<PageNumber, Vec<u8>, BuildHasherDefault<NameHasher>>,
    bytes: usize,
    /// The part of the budget that these pages have; see [`count`](Self::count).
    counted_bytes: usize,
    budget: Arc<Budget>,
}

impl ResidentPages {
    pub(crate) fn new(id: CollectionId, commits: u64, budget: Arc<Budget>) -> Self {
        Self {
            id,
            commits,
            ticket: CommitTicket::NONE,
            is_in_use: true,
            pages: HashMap::default(),
            bytes: 0,
            counted_bytes: 0,
            budget,
        }
    }

    /// Loads pages into the processor's cache, so that their misses overlap.
    pub(crate) fn prefetch(&self, numbers: &[PageNumber]) {
        numbers.iter().filter_map(|number| self.pages.get(number)).for_each(|page| load(page));
    }

    #[inline]
    pub(super) fn take(&mut self, number: PageNumber) -> Option<Vec<u8>> {
        let page = self.pages.remove(&number)?;
        self.bytes -= page.capacity() + PAGE_OVERHEAD_BYTES;
        Some(page)
    }

    /// Takes the bytes of a page that is as stored, if there is room for it.
    #[inline]
    pub(super) fn offer(&mut self, number: PageNumber, page: &mut Vec<u8>) {
        if page.len() > PAGE_BYTES_MAX {
            return;
        }
        // A draft's buffer may have held a much longer page before.
        let is_snug = page.capacity() <= 2 * page.len() + PAGE_OVERHEAD_BYTES;
        let bytes = PAGE_OVERHEAD_BYTES + if is_snug { page.capacity() } else { page.len() };
        let of_others = self.budget.used_bytes().saturating_sub(self.counted_bytes);
        if of_others + self.bytes + bytes <= self.budget.bytes_max() {
            let page = if is_snug { std::mem::take(page) } else { page.clone() };
            self.bytes += page.capacity() + PAGE_OVERHEAD_BYTES;
            self.pages.insert(number, page);
        }
    }

    /// Brings the budget up to date. This must follow offers before the command pauses or ends.
    #[inline]
    pub(crate) fn count(&mut self) {
        let more = self.bytes.wrapping_sub(self.counted_bytes);
        if more != 0 {
            self.budget.used_bytes.fetch_add(more, Ordering::Relaxed);
            self.counted_bytes = self.bytes;
        }
    }
}

impl Drop for ResidentPages {
    fn drop(&mut self) {
        self.budget.used_bytes.fetch_sub(self.counted_bytes, Ordering::Relaxed);
    }
}

/// Brings a page into the processor's cache. A search would wait for one line after the other.
#[inline]
pub(super) fn load(page: &[u8]) {
    let lines = page.as_chunks::<CACHE_LINE_BYTES>().0;
    std::hint::black_box(lines.iter().fold(0, |all, line| all ^ line[0]));
}
