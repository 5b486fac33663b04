//! The record log: one address space of pages, of which the newest are in memory.
//!
//! ```text
//!  begin          head                 read-only            tail
//!    | on disk only | in memory and on disk | in memory, mutable |
//! ```
//!
//! [`RecordLog::allocate`] adds to the tail page. A full page is closed and the next one opened in
//! a free *frame*, a page-sized slot of memory. Records of pages before `read_only` are not changed
//! any more, so that the pages can be written to disk. Pages before `head` have given their frames
//! back. No record is live before `begin`. A boundary moves first, and the pages that it passed are
//! flushed or freed when the epoch is safe.
//!
//! Without a disk `begin` and `head` are equal, and all pages are mutable: [`release_oldest`] gives
//! a page up once the store has moved its live records to the tail.
//!
//! A few frames are kept from ordinary writes ([`RESERVED_FRAMES`]), so that compaction always has
//! somewhere to move records to. While it has to dip into them, ordinary writes wait.
//!
//! [`release_oldest`]: RecordLog::release_oldest

pub(crate) mod expiry_index;
pub(crate) mod record;
pub(crate) mod zone;

use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_primitives::lock;

use self::expiry_index::ExpiryIndex;
use self::record::Record;
use crate::address::LogicalAddress;
use crate::epoch::Epochs;
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::{AtomicU64, CachePadded, Ordering};
use crate::raw::Words;

/// Frames that only compaction and removals may open. Moving the records of one page takes at most
/// one frame. The others make up for the room that ordinary writes take from a page that compaction
/// opened.
pub(crate) const RESERVED_FRAMES: usize = 3;
/// The reserved frames that removals may not open.
const RESERVED_FOR_COMPACTION: usize = 2;
/// The first page; address 0 is null, so page 0 does not exist.
const FIRST_PAGE: u64 = 1;
/// The bits of the tail word that hold the offset. An allocation that overshoots the page still
/// adds to the offset. Each thread can overshoot once per page.
const OFFSET_BITS: u32 = 32;

/// The reason for an allocation, which decides how many reserved frames it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A write.
    Write,
    /// The removal of a key: it works when there is no room for anything else.
    Removal,
    /// Compaction, which gives more back than it takes.
    Compaction,
}

/// The state of a page in memory.
#[derive(Default)]
struct PageState {
    /// The frame that holds the page.
    frame: AtomicU64,
    /// Words of dead records in the page.
    dead_words: AtomicU64,
    /// The words that stayed empty because a checkpoint closed the page early.
    unused_words: AtomicU64,
    /// The words at its end that were too few for the next record.
    gap_words: AtomicU64,
    /// The epoch that ended when the page was closed, or [`NOT_CLOSED`]. Once that epoch is safe,
    /// all records of the page are fully written.
    closed_epoch: AtomicU64,
}

/// No epoch: the page is still open.
const NOT_CLOSED: u64 = u64::MAX;

/// The in-memory pages and the boundaries of the record log.
pub(crate) struct RecordLog {
    words: Words,
    page_words_log2: u32,
    /// By page number modulo its length (a power of two, at least the number of frames): the
    /// pages that are kept never collide.
    pages: Box<[PageState]>,
    frames: usize,
    /// Extra frames for a batch that does not fit in `frames`. They are withheld at other times.
    lendable: usize,
    /// `page << 32 | offset in words` of the next record.
    tail: CachePadded<AtomicU64>,
    /// The oldest page that is kept.
    begin_page: CachePadded<AtomicU64>,
    /// The oldest page that is in memory.
    head_page: CachePadded<AtomicU64>,
    /// Records of pages before this one are not changed any more.
    read_only_page: CachePadded<AtomicU64>,
    /// The number of frames that must stay unused, because their memory is not in the record log's
    /// budget.
    withheld: AtomicU64,
    /// The number of free frames that may be used, for a look without the lock.
    free_count: CachePadded<AtomicU64>,
    /// Free frames; the last one freed is the first one used again. Held while a page is opened.
    free: Mutex<Vec<u64>>,
    /// Whether each frame has memory of the system. A free one keeps it until it is given back.
    are_resident: Box<[std::sync::atomic::AtomicBool]>,
    resident_frames: std::sync::atomic::AtomicUsize,
    pub(crate) expiries: ExpiryIndex,
    epochs: Arc<Epochs>,
}

/// The initial pages of a record log. Pages from `head` on are in memory, and only `tail` is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span {
    /// The oldest page.
    pub(crate) begin: u64,
    /// The oldest page in memory.
    pub(crate) head: u64,
    /// The page that grows, empty so far.
    pub(crate) tail: u64,
}

impl Span {
    /// The span of an empty record log.
    pub(crate) const EMPTY: Self = Self { begin: FIRST_PAGE, head: FIRST_PAGE, tail: FIRST_PAGE };
}

impl RecordLog {
    /// Creates a record log of `frames` pages of `2^page_words_log2` words, and of `lendable` more
    /// that are used only when [allowed](Self::allow_frames). Pages of `span` before its tail are
    /// zeroed, read-only, and to be [filled](Self::page_words_of) before any other thread sees the
    /// log.
    ///
    /// # Errors
    /// `OutOfSpace` if the address space cannot be reserved.
    pub(crate) fn new(
        (frames, lendable): (usize, usize),
        page_words_log2: u32,
        epochs: Arc<Epochs>,
        span: Span,
    ) -> Result<Self, Error> {
        let no_memory =
            || Error::new(ErrorKind::OutOfSpace, "open", "no address space for the record log");
        let all = frames + lendable;
        let words = all.checked_shl(page_words_log2).ok_or_else(no_memory)?;
        let words = Words::zeroed(words).map_err(|error| no_memory().with_source(error))?;
        let pages: Box<[PageState]> =
            (0..all.next_power_of_two()).map(|_| PageState::default()).collect();
        let used = (span.tail - span.head + 1) as usize;
        assert!(span.begin <= span.head && used <= frames, "pages in memory have frames");
        let free: Vec<u64> = (used as u64..all as u64).rev().collect();
        let log = Self {
            words,
            page_words_log2,
            pages,
            frames,
            lendable,
            tail: CachePadded(AtomicU64::new(span.tail << OFFSET_BITS)),
            begin_page: CachePadded(AtomicU64::new(span.begin)),
            head_page: CachePadded(AtomicU64::new(span.head)),
            read_only_page: CachePadded(AtomicU64::new(span.tail)),
            withheld: AtomicU64::new(lendable as u64),
            free_count: CachePadded(AtomicU64::new((free.len() - lendable) as u64)),
            free: Mutex::new(free),
            are_resident: (0..all).map(|frame| (frame < used).into()).collect(),
            resident_frames: used.into(),
            expiries: ExpiryIndex::new(all, page_words_log2)
                .map_err(|error| no_memory().with_source(error))?,
            epochs,
        };
        for (frame, page) in (span.head..=span.tail).enumerate() {
            let state = log.page(page);
            state.frame.store(frame as u64, Ordering::Relaxed);
            // No thread was ever in epoch 0: it is safe.
            let closed = if page == span.tail { NOT_CLOSED } else { 0 };
            state.closed_epoch.store(closed, Ordering::Relaxed);
        }
        Ok(log)
    }

    /// Returns the page size in words.
    #[inline]
    pub(crate) fn page_words(&self) -> usize {
        1 << self.page_words_log2
    }

    /// Returns the number of address bits that hold the word offset in a page.
    #[inline]
    pub(crate) fn page_words_log2(&self) -> u32 {
        self.page_words_log2
    }

    /// Returns the number of frames in the configured memory.
    pub(crate) fn frames(&self) -> usize {
        self.frames
    }

    /// Returns the number of frames that are free and not withheld.
    pub(crate) fn free_frames(&self) -> usize {
        self.free_count.0.load(Ordering::Acquire) as usize
    }

    /// Returns the number of frames that hold pages.
    pub(crate) fn used_frames(&self) -> usize {
        self.frames + self.lendable - lock(&self.free).len()
    }

    /// Returns the number of frames that take memory.
    pub(crate) fn resident_frames(&self) -> usize {
        self.resident_frames.load(Ordering::Relaxed)
    }

    /// Returns the number of frames that are not withheld.
    pub(crate) fn frames_allowed(&self) -> usize {
        self.frames + self.lendable - self.withheld.load(Ordering::Acquire) as usize
    }

    /// Limits the usable frames to `frames`. Excess frames return their memory to the system, at
    /// once if they are free, or else when they become free.
    pub(crate) fn allow_frames(&self, frames: usize) {
        let all = self.frames + self.lendable;
        let withheld = all - frames.min(all);
        let free = lock(&self.free);
        let before = self.withheld.swap(withheld as u64, Ordering::AcqRel) as usize;
        // Frames are popped from the end of the list, so the withheld frames are at its start.
        for &frame in free.iter().take(withheld).skip(before) {
            self.give_back(frame);
        }
        self.count_free(&free);
    }

    /// Returns how many more frames must become free for `wanted` of them to be usable.
    pub(crate) fn frames_missing(&self, wanted: usize) -> usize {
        let free = lock(&self.free).len();
        (wanted + self.withheld.load(Ordering::Acquire) as usize).saturating_sub(free)
    }

    /// Gives the memory of the `count` frames that were freed last back to the system, after the
    /// `kept` ones that are used next.
    pub(crate) fn give_back_free(&self, kept: usize, count: usize) {
        for from_end in kept..kept.saturating_add(count) {
            // Lock once per frame, so that a writer that opens a page does not wait for the whole
            // loop.
            let free = lock(&self.free);
            let Some(&frame) = free.iter().nth_back(from_end) else { return };
            self.give_back(frame);
        }
    }

    fn give_back(&self, frame: u64) {
        let start = (frame as usize) << self.page_words_log2;
        self.words.give_back(start..start + self.page_words());
        if self.are_resident[frame as usize].swap(false, Ordering::Relaxed) {
            self.resident_frames.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn count_free(&self, free: &[u64]) {
        let withheld = self.withheld.load(Ordering::Acquire) as usize;
        self.free_count.0.store(free.len().saturating_sub(withheld) as u64, Ordering::Release);
    }

    /// Returns the lowest address that can hold a live record.
    #[inline]
    pub(crate) fn begin(&self) -> LogicalAddress {
        LogicalAddress::new(self.begin_page(), 0, self.page_words_log2)
    }

    /// Returns the first address of a page.
    #[inline]
    pub(crate) fn page_start(&self, page: u64) -> LogicalAddress {
        LogicalAddress::new(page, 0, self.page_words_log2)
    }

    /// Returns the oldest page that is kept.
    #[inline]
    pub(crate) fn begin_page(&self) -> u64 {
        self.begin_page.0.load(Ordering::Acquire)
    }

    /// Returns the lowest address in memory.
    #[inline]
    pub(crate) fn head(&self) -> LogicalAddress {
        LogicalAddress::new(self.head_page(), 0, self.page_words_log2)
    }

    /// Returns the oldest page that is in memory.
    #[inline]
    pub(crate) fn head_page(&self) -> u64 {
        self.head_page.0.load(Ordering::Acquire)
    }

    /// Returns the first page whose records may be changed.
    pub(crate) fn read_only_page(&self) -> u64 {
        self.read_only_page.0.load(Ordering::Acquire)
    }

    /// Returns whether the record at an address may be changed where it is, until the caller leaves
    /// its epoch.
    #[inline]
    pub(crate) fn is_mutable(&self, address: LogicalAddress) -> bool {
        address.page(self.page_words_log2) >= self.read_only_page()
    }

    /// Returns the words of a page that is in memory.
    pub(crate) fn page_words_of(&self, page: u64) -> &[AtomicU64] {
        let frame = self.page(page).frame.load(Ordering::Acquire) as usize;
        &self.words[frame << self.page_words_log2..(frame + 1) << self.page_words_log2]
    }

    /// Returns the end of what was allocated so far.
    pub(crate) fn tail(&self) -> LogicalAddress {
        let tail = self.tail.0.load(Ordering::Acquire);
        let offset = offset_of(tail).min(self.page_words());
        // At the end of a page that is the beginning of the next one.
        let start = LogicalAddress::new(tail >> OFFSET_BITS, 0, self.page_words_log2);
        start.plus_words(offset as u64)
    }

    /// Returns the page that grows.
    pub(crate) fn tail_page(&self) -> u64 {
        self.tail.0.load(Ordering::Acquire) >> OFFSET_BITS
    }

    #[inline]
    fn page(&self, page: u64) -> &PageState {
        &self.pages[page as usize & (self.pages.len() - 1)]
    }

    /// Returns the record at `address`, which is neither null nor before [`head`](Self::head) as
    /// the caller's epoch saw it.
    #[inline]
    pub(crate) fn record(&self, address: LogicalAddress) -> Record<'_> {
        let frame = self.page(address.page(self.page_words_log2)).frame.load(Ordering::Acquire);
        let start =
            ((frame as usize) << self.page_words_log2) + address.offset(self.page_words_log2);
        let end = (frame as usize + 1) << self.page_words_log2;
        Record::at(&self.words[start..end])
    }

    /// Adds a record in memory to the expiry index.
    #[inline(never)]
    pub(crate) fn index_expiry(&self, address: LogicalAddress, expire_at: u64) {
        let frame = self.page(address.page(self.page_words_log2)).frame.load(Ordering::Acquire);
        let start =
            ((frame as usize) << self.page_words_log2) + address.offset(self.page_words_log2);
        self.expiries.add(start, address, self.record(address).size_words() as u64, expire_at);
    }

    /// Prefetches the record at `address`, if it is in memory.
    #[inline(always)]
    pub(crate) fn prefetch(&self, address: LogicalAddress) {
        if address >= self.head() {
            self.record(address).prefetch();
        }
    }

    /// Takes `words` words at the tail. The caller writes a record there, or abandons it, before
    /// it leaves its epoch.
    ///
    /// # Errors
    /// `NoFrames` if a page would have to be opened and no frame is free for `purpose`.
    #[inline]
    pub(crate) fn allocate(&self, words: usize, purpose: Purpose) -> Attempt<LogicalAddress> {
        loop {
            let tail = self.tail.0.load(Ordering::Acquire);
            if purpose == Purpose::Write && self.is_short() {
                return Err(Interrupt::NoFrames { words: words as u64 });
            }
            if offset_of(tail) <= self.page_words() {
                let tail = self.tail.0.fetch_add(words as u64, Ordering::AcqRel);
                let page = tail >> OFFSET_BITS;
                let offset = offset_of(tail);
                if offset + words <= self.page_words() {
                    return Ok(LogicalAddress::new(page, offset as u64, self.page_words_log2));
                }
                if offset < self.page_words() {
                    // Only this allocation crossed the end of the page. It writes the marker that
                    // stops scans.
                    let address = LogicalAddress::new(page, offset as u64, self.page_words_log2);
                    Record::write_end_of_page(self.record(address).words());
                    let gap = (self.page_words() - offset) as u64;
                    self.page(page).gap_words.store(gap, Ordering::Relaxed);
                }
            } else {
                self.open_page(tail >> OFFSET_BITS, words, purpose)?;
            }
        }
    }

    /// Returns whether compaction is using frames it should give back first.
    #[inline]
    fn is_short(&self) -> bool {
        self.free_count.0.load(Ordering::Relaxed) + 1 < RESERVED_FRAMES as u64
    }

    /// Opens the page after `full`, unless another thread did.
    #[cold]
    fn open_page(&self, full: u64, words: usize, purpose: Purpose) -> Attempt<()> {
        let no_frames = || Err(Interrupt::NoFrames { words: words as u64 });
        let mut free = lock(&self.free);
        if self.tail_page() != full {
            return Ok(());
        }
        let reserved = match purpose {
            Purpose::Write => RESERVED_FRAMES,
            Purpose::Removal => RESERVED_FOR_COMPACTION,
            Purpose::Compaction => 0,
        };
        let page = full + 1;
        let last_page = (1_u64 << (LogicalAddress::BITS - self.page_words_log2).min(32)) - 1;
        let withheld = self.withheld.load(Ordering::Acquire) as usize;
        if free.len() <= reserved + withheld || page >= last_page {
            return no_frames();
        }
        let Some(frame) = free.pop() else { return no_frames() };
        self.count_free(&free);
        if !self.are_resident[frame as usize].swap(true, Ordering::Relaxed) {
            self.resident_frames.fetch_add(1, Ordering::Relaxed);
        }
        let state = self.page(page);
        state.frame.store(frame, Ordering::Release);
        state.dead_words.store(0, Ordering::Relaxed);
        state.unused_words.store(0, Ordering::Relaxed);
        state.gap_words.store(0, Ordering::Relaxed);
        state.closed_epoch.store(NOT_CLOSED, Ordering::Relaxed);
        self.tail.0.store(page << OFFSET_BITS, Ordering::Release);
        // Every allocation in the full page happened in this epoch or an earlier one.
        self.page(full).closed_epoch.store(self.epochs.bump(), Ordering::Release);
        Ok(())
    }

    /// Returns the epoch that must be safe before the records of a page may be scanned; `None`
    /// while the page is open.
    pub(crate) fn closed_epoch(&self, page: u64) -> Option<u64> {
        Some(self.page(page).closed_epoch.load(Ordering::Acquire)).filter(|&it| it != NOT_CLOSED)
    }

    /// Counts a record as dead. Returns whether its page's count has passed a multiple of half a
    /// page.
    pub(crate) fn count_dead(&self, address: LogicalAddress, words: usize) -> bool {
        let page = self.page(address.page(self.page_words_log2));
        let before = page.dead_words.fetch_add(words as u64, Ordering::Relaxed);
        (before ^ (before + words as u64)) >> (self.page_words_log2 - 1) != 0
    }

    /// Counts dead words whose page is unknown. They are charged to the tail page.
    pub(crate) fn count_dead_anywhere(&self, words: usize) {
        self.page(self.tail_page()).dead_words.fetch_add(words as u64, Ordering::Relaxed);
    }

    /// Undoes [`count_dead`](Self::count_dead) for a tombstone that became a value again.
    pub(crate) fn uncount_dead(&self, address: LogicalAddress, words: usize) {
        let page = self.page(address.page(self.page_words_log2));
        let _ = page.dead_words.try_update(Ordering::Relaxed, Ordering::Relaxed, |counted| {
            Some(counted.saturating_sub(words as u64))
        });
    }

    /// Returns the words of records known to be dead in a page that is in memory.
    pub(crate) fn dead_words_of(&self, page: u64) -> u64 {
        self.page(page).dead_words.load(Ordering::Relaxed)
    }

    /// Returns the words of records known to be dead, in all pages that are in memory.
    pub(crate) fn dead_words(&self) -> u64 {
        (self.head_page()..=self.tail_page())
            .map(|page| self.page(page).dead_words.load(Ordering::Relaxed))
            .sum()
    }

    /// Returns the words of all pages that are in memory.
    pub(crate) fn used_words(&self) -> u64 {
        (self.tail_page() + 1).saturating_sub(self.head_page()) << self.page_words_log2
    }

    /// Closes the page that grows, however little is in it, and opens the next one. Returns the new
    /// page: every record allocated before lies in an older one.
    ///
    /// # Errors
    /// `NoFrames` if no frame is free.
    pub(crate) fn close_tail(&self) -> Attempt<u64> {
        loop {
            let tail = self.tail.0.load(Ordering::Acquire);
            if offset_of(tail) == 0 {
                return Ok(tail >> OFFSET_BITS);
            }
            if offset_of(tail) > self.page_words() {
                self.open_page(tail >> OFFSET_BITS, self.page_words(), Purpose::Compaction)?;
                continue;
            }
            // Move the offset past the end of the page, like an allocation that did not fit.
            let full = (tail >> OFFSET_BITS) << OFFSET_BITS | (self.page_words() as u64 + 1);
            let closed =
                self.tail.0.compare_exchange(tail, full, Ordering::AcqRel, Ordering::Acquire);
            if closed.is_ok() && offset_of(tail) < self.page_words() {
                let log2 = self.page_words_log2;
                let end = LogicalAddress::new(tail >> OFFSET_BITS, offset_of(tail) as u64, log2);
                Record::write_end_of_page(self.record(end).words());
                let unused = (self.page_words() - offset_of(tail)) as u64;
                self.page(tail >> OFFSET_BITS).unused_words.store(unused, Ordering::Relaxed);
            }
        }
    }

    /// Returns about how many words of records lie in page `first`, which is in memory, and after
    /// it.
    pub(crate) fn words_from(&self, first: u64) -> u64 {
        let tail = self.tail();
        let log2 = self.page_words_log2;
        let closed = (first..tail.page(log2)).map(|page| self.used_words_of(page));
        closed.sum::<u64>() + tail.offset(log2) as u64
    }

    /// Returns the words of the records in a page that is in memory, without a gap at its end.
    pub(crate) fn record_words_of(&self, page: u64) -> u64 {
        let tail = self.tail();
        match page.cmp(&tail.page(self.page_words_log2)) {
            std::cmp::Ordering::Less => {
                let gap = self.page(page).gap_words.load(Ordering::Relaxed);
                self.used_words_of(page).saturating_sub(gap)
            }
            std::cmp::Ordering::Equal => tail.offset(self.page_words_log2) as u64,
            std::cmp::Ordering::Greater => 0,
        }
    }

    /// Returns the words of the records in a closed page that is in memory, and of a gap at its end.
    pub(crate) fn used_words_of(&self, page: u64) -> u64 {
        (1 << self.page_words_log2) - self.page(page).unused_words.load(Ordering::Relaxed)
    }

    /// Makes the pages before `page` read-only. Returns an epoch; in-place updates have ended once
    /// it is safe.
    pub(crate) fn set_read_only(&self, page: u64) -> u64 {
        self.read_only_page.0.fetch_max(page, Ordering::SeqCst);
        self.epochs.bump()
    }

    /// Evicts the oldest page in memory, which must be on disk. Its frame is free once the epoch is
    /// safe. Returns that epoch.
    pub(crate) fn evict_oldest(self: &Arc<Self>) -> u64 {
        let page = self.head_page();
        let frame = self.page(page).frame.load(Ordering::Acquire);
        self.head_page.0.store(page + 1, Ordering::SeqCst);
        self.defer_free(frame)
    }

    /// Gives up the pages before `page`, in which nothing lives any more.
    pub(crate) fn truncate(&self, page: u64) {
        self.begin_page.0.fetch_max(page, Ordering::SeqCst);
        self.expiries.truncate(page);
    }

    /// Gives up the oldest page of a log without a disk, in which nothing lives any more; its frame
    /// is free once the epoch is safe. Returns that epoch.
    pub(crate) fn release_oldest(self: &Arc<Self>) -> u64 {
        self.truncate(self.head_page() + 1);
        self.evict_oldest()
    }

    fn defer_free(self: &Arc<Self>, frame: u64) -> u64 {
        let log = Arc::clone(self);
        self.epochs.defer(Box::new(move || {
            log.expiries.settle();
            let mut free = lock(&log.free);
            if free.len() < log.withheld.load(Ordering::Acquire) as usize {
                log.give_back(frame);
            }
            free.push(frame);
            log.count_free(&free);
        }))
    }

    /// Returns whether an ordinary write of `words` words finds room without anything being freed.
    pub(crate) fn has_room(&self, words: u64) -> bool {
        let tail = self.tail.0.load(Ordering::Acquire);
        if self.is_short() {
            return false;
        }
        let in_page = (self.page_words() as u64).saturating_sub(offset_of(tail) as u64);
        // A large request is many records, each of which may leave the end of a page unused.
        let pages = words.div_ceil(self.page_words() as u64 / 2) as usize;
        words <= in_page || self.free_frames() >= RESERVED_FRAMES + pages
    }
}

#[inline]
const fn offset_of(tail: u64) -> usize {
    (tail & ((1 << OFFSET_BITS) - 1)) as usize
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::record::{Blueprint, Born};
    use super::*;

    fn log(frames: usize) -> Arc<RecordLog> {
        Arc::new(RecordLog::new((frames, 0), 6, Arc::new(Epochs::new(4)), Span::EMPTY).unwrap())
    }

    fn write(log: &RecordLog, address: LogicalAddress, value: &[u8]) {
        let plan = Blueprint {
            physical: 1,
            key: b"k",
            value,
            expire_at: 0,
            capacity: 0,
            has_room_for_expiry: false,
            is_tombstone: false,
            is_long: false,
        };
        log.record(address).write_new(&plan, LogicalAddress::NULL, Born::Free);
    }

    #[test]
    fn addresses_ascend_and_records_do_not_span_pages() {
        let log = log(8);
        let mut last = LogicalAddress::NULL;
        for _ in 0..12 {
            let address = log.allocate(20, Purpose::Write).unwrap();
            assert!(address > last);
            assert!(address.offset(6) + 20 <= 64);
            write(&log, address, b"v");
            last = address;
        }
        assert_eq!(log.tail_page(), FIRST_PAGE + 3);
    }

    #[test]
    fn writes_leave_the_reserve_to_compaction() {
        let log = log(6);
        let mut writes = 0;
        while log.allocate(64, Purpose::Write).is_ok() {
            writes += 1;
        }
        assert_eq!(writes, 3);
        assert!(log.allocate(64, Purpose::Compaction).is_ok());
        assert!(!log.has_room(1));
    }

    #[test]
    fn a_released_frame_is_reused_only_when_its_epoch_is_safe() {
        let log = log(5);
        assert!(log.allocate(64, Purpose::Write).is_ok());
        assert!(log.allocate(64, Purpose::Write).is_ok());
        assert!(log.allocate(64, Purpose::Write).is_err());
        let inside = log.epochs.enter();
        let epoch = log.release_oldest();
        log.epochs.run_actions();
        assert!(log.allocate(64, Purpose::Write).is_err(), "a thread may still read the page");
        assert!(!log.epochs.is_safe(epoch));
        drop(inside);
        assert!(log.allocate(64, Purpose::Write).is_ok());
    }

    #[test]
    fn frames_that_are_withheld_are_not_used() {
        let log = log(8);
        log.allow_frames(6);
        assert_eq!((log.free_frames(), log.frames_allowed()), (5, 6));
        let mut pages = 1;
        while log.allocate(64, Purpose::Compaction).is_ok() {
            pages += 1;
        }
        assert_eq!(pages - 1, 6);
        log.allow_frames(4);
        assert_eq!(log.frames_missing(1), 3, "two that are used too many, and the one");
        for _ in 0..2 {
            log.release_oldest();
            log.epochs.run_actions();
            assert!(log.allocate(64, Purpose::Compaction).is_err());
        }
        log.release_oldest();
        log.epochs.run_actions();
        assert_eq!((log.free_frames(), log.frames_missing(1)), (1, 0));
        log.allow_frames(8);
        assert_eq!(log.free_frames(), 5);
        assert!(log.allocate(64, Purpose::Compaction).is_ok());
    }

    #[test]
    fn a_closed_tail_takes_no_more() {
        let log = log(8);
        assert_eq!(log.close_tail().unwrap(), FIRST_PAGE, "there is nothing to close");
        let address = log.allocate(20, Purpose::Write).unwrap();
        write(&log, address, b"v");
        assert_eq!(log.close_tail().unwrap(), FIRST_PAGE + 1);
        assert!(log.closed_epoch(FIRST_PAGE).is_some());
        let end = LogicalAddress::new(FIRST_PAGE, 20, 6);
        assert_eq!(log.record(end).size_words(), 0, "whoever scans the page stops here");
        assert_eq!(log.allocate(20, Purpose::Write).unwrap().page(6), FIRST_PAGE + 1);
    }
}
