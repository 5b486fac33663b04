//! [`ResidentPages`]: pages of a busy collection that stay in memory from one write to the next.
//!
//! They show the last commit. A draft copies a page, and the commit copies its changes back. So a
//! draft that is discarded leaves no trace, and the engine can take an *unstored* page at any time:
//! one whose edits it has only [logged](ferrokit_engine::write_behind).
//!
//! Every writer of pages that a command can reach takes their latch, which counts these commits. A
//! stored page is valid until a commit that has not gone through a [`Residency`], such as that of a
//! transaction or of a primary. An unstored one is always valid, because the engine stores it before
//! any other write.
//!
//! # Lock order
//! The engine's latches, then `state`. No other lock is taken under that.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::atomic::{AtomicIsize, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_engine::CommitTicket;
use ferrokit_primitives::{lock, prefetch};

use super::buffer::{Buffer, Change};
use crate::concurrency::key_name::NameHasher;
use crate::layout::header::CollectionId;
use crate::layout::pages::PageNumber;

/// What the table and the allocator spend on a page.
const PAGE_OVERHEAD_BYTES: usize = 112;
const CACHE_LINE_BYTES: usize = 64;
/// A longer page has one long element, which few commands need.
const PAGE_BYTES_MAX: usize = 4 << 10;
/// A collection with fewer commits would store most pages after one edit.
const COMMITS_BEFORE_WRITING_BEHIND: u64 = 8;

/// The memory for the resident pages of all collections of a store.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    bytes_max: AtomicUsize,
    used_bytes: AtomicUsize,
    unstored_bytes: AtomicUsize,
    growth: AtomicIsize,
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

    #[inline]
    pub(crate) fn unstored_bytes(&self) -> usize {
        self.unstored_bytes.load(Ordering::Relaxed)
    }

    /// By how many bytes the unstored pages are longer than the engine's records of them.
    #[inline]
    pub(crate) fn growth(&self) -> isize {
        self.growth.load(Ordering::Relaxed)
    }
}

/// The resident pages of one latch. They belong to one of its collections at a time.
#[derive(Debug)]
#[repr(align(64))]
pub(crate) struct ResidentPages {
    commits: AtomicU64,
    /// The id of the collection while it has unstored pages, and otherwise 0.
    unstored_id: AtomicU64,
    state: Mutex<State>,
    budget: Arc<Budget>,
}

#[derive(Debug, Default)]
struct State {
    /// The collection that was last opened for a write.
    last_id: CollectionId,
    /// The collection that has the pages.
    id: CollectionId,
    pages: HashMap<PageNumber, Page, BuildHasherDefault<NameHasher>>,
    usage: Usage,
    /// What the budget knows of `usage`.
    counted: Usage,
    /// The count of the latch's commits when the pages were last used.
    commits_seen: u64,
    /// Stored pages of an earlier version are outdated.
    valid_from: u64,
    /// Rises with each commit.
    version: u64,
    own_commits: u64,
    /// Covers the writes that have made the pages.
    ticket: CommitTicket,
    /// Whether a write has come since the last [tick](crate::Store::tick).
    is_in_use: bool,
    has_residency: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Usage {
    bytes: usize,
    unstored_bytes: usize,
    /// See [`Budget::growth`].
    growth: isize,
}

#[derive(Debug, Default)]
struct Page {
    bytes: Vec<u8>,
    /// See [`Buffer::starts`].
    starts: Box<[u16]>,
    version: u64,
    /// The length of the engine's record, while the page is unstored.
    stored_len: Option<u32>,
}

impl Page {
    #[inline]
    fn usage(&self) -> Usage {
        let bytes = PAGE_OVERHEAD_BYTES + self.bytes.capacity() + size_of_val(&*self.starts);
        let Some(stored_len) = self.stored_len else { return Usage { bytes, ..Usage::default() } };
        let growth = self.bytes.len().cast_signed() - stored_len as isize;
        Usage { bytes, unstored_bytes: bytes, growth }
    }

    #[inline]
    fn is_unstored(&self) -> bool {
        self.stored_len.is_some()
    }

    #[inline]
    fn copy_from(&mut self, buffer: &Buffer) {
        let len = buffer.bytes.len();
        if len > self.bytes.capacity() || len + 2 * CACHE_LINE_BYTES < self.bytes.capacity() / 2 {
            self.bytes = Vec::with_capacity(len.next_multiple_of(2 * CACHE_LINE_BYTES));
        }
        self.bytes.clear();
        self.bytes.extend_from_slice(&buffer.bytes);
        if buffer.starts.is_empty() {
            // Most pages have none, and `memcmp` takes a slow path for the address of an empty slice.
            self.starts = Box::default();
        } else if *self.starts != *buffer.starts {
            self.starts = buffer.starts[..].into();
        }
    }
}

impl Usage {
    #[inline]
    fn exchange(&mut self, old: Self, new: Self) {
        self.bytes = self.bytes + new.bytes - old.bytes;
        self.unstored_bytes = self.unstored_bytes + new.unstored_bytes - old.unstored_bytes;
        self.growth += new.growth - old.growth;
    }
}

impl State {
    /// Outdates the stored pages, unless the latch has seen only so many commits since the last use.
    #[inline]
    fn catch_up(&mut self, commits: u64, own_commits: u64) {
        if std::mem::replace(&mut self.commits_seen, commits) + own_commits != commits {
            self.version += 1;
            self.valid_from = self.version;
        }
    }

    #[inline]
    fn valid_page(&self, number: PageNumber) -> Option<&Page> {
        self.pages.get(&number).filter(|page| page.is_unstored() || page.version >= self.valid_from)
    }

    #[inline]
    fn set_page(&mut self, number: PageNumber, buffer: &Buffer, is_unstored: bool) {
        let mut old = None;
        let page = self.pages.entry(number).and_modify(|it| old = Some(it.usage())).or_default();
        page.copy_from(buffer);
        page.version = self.version;
        let stored_len = || page.stored_len.unwrap_or_else(|| buffer.len_before_splices() as u32);
        page.stored_len = is_unstored.then(stored_len);
        self.usage.exchange(old.unwrap_or_default(), page.usage());
    }

    /// Keeps a page that is as stored, if there is room for it. Otherwise it drops the old one.
    fn offer(&mut self, budget: &Budget, number: PageNumber, buffer: &Buffer) {
        let of_others = budget.used_bytes().saturating_sub(self.counted.bytes);
        let needed = buffer.bytes.len() + 2 * CACHE_LINE_BYTES + PAGE_OVERHEAD_BYTES;
        let fits = buffer.change != Change::Removed
            && buffer.bytes.len() <= PAGE_BYTES_MAX
            && of_others + self.usage.bytes + needed <= budget.bytes_max();
        if fits {
            self.set_page(number, buffer, false);
        } else if let Some(old) = self.pages.remove(&number) {
            self.usage.exchange(old.usage(), Usage::default());
        }
    }

    /// Returns the pages, so that they are freed outside the lock.
    fn take_pages(&mut self) -> impl Sized + use<> {
        self.usage = Usage::default();
        self.own_commits = 0;
        self.ticket = CommitTicket::NONE;
        std::mem::take(&mut self.pages)
    }
}

impl ResidentPages {
    pub(crate) fn new(budget: Arc<Budget>) -> Self {
        let state = Mutex::default();
        Self { commits: AtomicU64::new(0), unstored_id: AtomicU64::new(0), state, budget }
    }

    /// Counts a commit, whose writer has just taken the latch.
    #[inline]
    pub(crate) fn note_commit(&self) {
        self.commits.fetch_add(1, Ordering::SeqCst);
    }

    /// Gives the pages to the holder of a collection's key, if that was the last one of the latch
    /// to be opened. They may be none yet. The ticket covers the writes that have made them.
    pub(crate) fn enter(self: &Arc<Self>, id: CollectionId) -> Option<(Residency, CommitTicket)> {
        let mut state = lock(&self.state);
        let is_repeated = std::mem::replace(&mut state.last_id, id) == id;
        let may_take_over = is_repeated && state.usage.unstored_bytes == 0;
        if state.has_residency || state.id != id && !may_take_over {
            return None;
        }
        let of_another = (state.id != id).then(|| state.take_pages());
        state.id = id;
        state.is_in_use = true;
        state.has_residency = true;
        let ticket = state.ticket;
        let is_busy = state.own_commits >= COMMITS_BEFORE_WRITING_BEHIND;
        self.publish(state);
        drop(of_another);
        Some((Residency { pages: Arc::clone(self), id, is_busy }, ticket))
    }

    /// Drops the pages if no write has used them since the last call, or if they exceed the budget.
    /// Returns up to `count_max` pages that have to be stored before.
    pub(crate) fn drop_if_idle(&self, count_max: usize) -> Vec<(CollectionId, PageNumber)> {
        let mut state = lock(&self.state);
        let is_in_use = std::mem::take(&mut state.is_in_use);
        if state.has_residency || is_in_use && self.budget.used_bytes() <= self.budget.bytes_max() {
            return Vec::new();
        }
        if state.usage.unstored_bytes > 0 {
            return unstored_pages(&state).take(count_max).collect();
        }
        state.id = 0;
        let pages = state.take_pages();
        self.publish(state);
        drop(pages);
        Vec::new()
    }

    /// Shows a page to `look` if it is unstored, with its version.
    #[inline]
    pub(crate) fn look_at_unstored<T>(
        &self,
        (id, number): (CollectionId, PageNumber),
        look: impl FnOnce(&[u8], u64) -> T,
    ) -> Option<T> {
        if self.unstored_id.load(Ordering::Acquire) != id {
            return None;
        }
        let state = lock(&self.state);
        let page = state.pages.get(&number).filter(|page| page.is_unstored() && state.id == id)?;
        Some(look(&page.bytes, page.version))
    }

    pub(crate) fn unstored_pages(&self) -> Vec<(CollectionId, PageNumber)> {
        match self.unstored_id.load(Ordering::Acquire) {
            0 => Vec::new(),
            _ => unstored_pages(&lock(&self.state)).collect(),
        }
    }

    /// The engine has this version of a page, of `len` bytes.
    pub(crate) fn note_stored(
        &self,
        (id, number): (CollectionId, PageNumber),
        version: u64,
        len: usize,
    ) {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        let page = state.pages.get_mut(&number).filter(|it| state.id == id && it.is_unstored());
        if let Some(page) = page {
            let old = page.usage();
            page.stored_len = (page.version != version).then_some(len as u32);
            state.usage.exchange(old, page.usage());
        }
        self.publish(guard);
    }

    /// Drops all pages, since the engine has none any more.
    pub(crate) fn clear(&self) {
        let mut state = lock(&self.state);
        let pages = state.take_pages();
        self.publish(state);
        drop(pages);
    }

    /// Locks the state for the holder of the collection's key, which has made so many commits since.
    #[inline]
    fn state_after(&self, own_commits: u64) -> MutexGuard<'_, State> {
        let mut state = lock(&self.state);
        state.catch_up(self.commits.load(Ordering::SeqCst), own_commits);
        state
    }

    /// Brings the budget and `unstored_id` up to date, and unlocks the state.
    #[inline]
    fn publish(&self, mut state: MutexGuard<'_, State>) {
        let usage = state.usage;
        let counted = std::mem::replace(&mut state.counted, usage);
        if usage == counted {
            return;
        }
        let Budget { used_bytes, unstored_bytes, growth, .. } = &*self.budget;
        // Most commits change only the growth, and each addition locks a cache line.
        if usage.growth != counted.growth {
            growth.fetch_add(usage.growth - counted.growth, Ordering::Relaxed);
        }
        if usage.bytes != counted.bytes {
            used_bytes.fetch_add(usage.bytes.wrapping_sub(counted.bytes), Ordering::Relaxed);
        }
        if usage.unstored_bytes != counted.unstored_bytes {
            let more_unstored = usage.unstored_bytes.wrapping_sub(counted.unstored_bytes);
            unstored_bytes.fetch_add(more_unstored, Ordering::Relaxed);
        }
        let unstored_id = if usage.unstored_bytes > 0 { state.id } else { 0 };
        self.unstored_id.store(unstored_id, Ordering::Release);
    }
}

fn unstored_pages(state: &State) -> impl Iterator<Item = (CollectionId, PageNumber)> {
    let unstored = state.pages.iter().filter(|(_, page)| page.is_unstored());
    unstored.map(|(number, _)| (state.id, *number))
}

/// The use of resident pages by the holder of their collection's key. They stay with that collection
/// until it is dropped.
#[derive(Debug)]
pub(crate) struct Residency {
    pages: Arc<ResidentPages>,
    pub(crate) id: CollectionId,
    is_busy: bool,
}

impl Residency {
    /// Copies a page into a buffer. Returns `false` if it is not resident.
    #[inline]
    pub(super) fn copy_page(&self, number: PageNumber, buffer: &mut Buffer) -> bool {
        let state = self.pages.state_after(0);
        let Some(page) = state.valid_page(number) else { return false };
        buffer.reset(&page.bytes, Change::None);
        if !page.starts.is_empty() {
            buffer.starts.extend_from_slice(&page.starts);
        }
        true
    }

    /// Loads pages into the processor's cache, so that their misses overlap. Leaves only those in
    /// `numbers` that are not resident.
    pub(crate) fn prefetch(&self, numbers: &mut smallvec::SmallVec<[PageNumber; 16]>) {
        let state = self.pages.state_after(0);
        numbers.retain(|number| {
            let Some(page) = state.valid_page(*number) else { return true };
            page.bytes.iter().step_by(CACHE_LINE_BYTES).for_each(prefetch);
            false
        });
    }

    /// Keeps a page that was just read from the engine, with the ticket of that read.
    pub(crate) fn offer(&self, number: PageNumber, buffer: &Buffer, ticket: CommitTicket) {
        let mut state = self.pages.state_after(0);
        state.ticket = state.ticket.join(ticket);
        state.offer(&self.pages.budget, number, buffer);
        self.pages.publish(state);
    }

    /// Whether pages of so many bytes, of which none is longer than `longest`, may become unstored.
    #[inline]
    pub(crate) fn may_write_behind(&self, bytes: usize, longest: usize) -> bool {
        let budget = &self.pages.budget;
        self.is_busy
            && longest <= PAGE_BYTES_MAX
            && budget.used_bytes() + bytes <= budget.bytes_max()
    }

    /// Keeps pages whose edits the engine has only logged.
    pub(crate) fn keep_unstored<'a>(&self, pages: impl Iterator<Item = (PageNumber, &'a Buffer)>) {
        let mut state = lock(&self.pages.state);
        state.version += 1;
        pages.for_each(|(number, buffer)| state.set_page(number, buffer, true));
        self.pages.publish(state);
    }

    /// Ends a commit that has taken the latch once, with the changed pages that the engine has stored.
    pub(crate) fn end_commit<'a>(
        &self,
        stored: impl Iterator<Item = (PageNumber, &'a Buffer)>,
        ticket: CommitTicket,
    ) {
        let mut state = self.pages.state_after(1);
        state.own_commits += 1;
        state.ticket = state.ticket.join(ticket);
        stored.for_each(|(number, buffer)| state.offer(&self.pages.budget, number, buffer));
        self.pages.publish(state);
    }
}

impl Drop for Residency {
    fn drop(&mut self) {
        lock(&self.pages.state).has_residency = false;
    }
}
