//! [`Residence`]: the [resident pages](ResidentPages) of all latches. It is the engine's cache of
//! the pages that are [written behind](ferrokit_engine::write_behind).

use std::sync::{Arc, Mutex};

use ferrokit_engine::{BehindCache, CommitTicket, Op, WriteBehind};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use super::LATCHES;
use crate::drafts::{Budget, Residency, ResidentPages};
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::PAGES;
use crate::layout::pages::PageNumber;
use crate::store::Store;

/// The elements of a resident collection take at most this part of the budget. As pages they take
/// about twice as much. Keeping only the inner nodes of a larger one gains nothing.
const COLLECTION_SHARE: usize = 3;
/// The pages that one tick stores, in about a millisecond.
const STORED_PER_TICK: usize = 512;
/// The pages for which one expiry cycle waits. Each may take a read of the device.
const AWAITED_PER_CYCLE: usize = 64;

#[derive(Default)]
pub(crate) struct Residence {
    latches: Arc<Latches>,
    /// The longest page that the engine lets stay unstored; 0 if it does not write behind.
    unstored_len_max: usize,
    /// Idle pages that the last tick could not store without a wait.
    left_to_cycle: Mutex<Vec<(CollectionId, PageNumber)>>,
}

/// The part that the engine shares.
#[derive(Default)]
struct Latches {
    /// Empty in a store without resident pages.
    pages: Box<[Arc<ResidentPages>]>,
    budget: Arc<Budget>,
}

impl Latches {
    #[inline]
    fn of(&self, id: CollectionId) -> Option<&Arc<ResidentPages>> {
        self.pages.get(id as usize % LATCHES)
    }

    #[inline]
    fn look_at_unstored<T>(&self, key: &[u8], look: impl FnOnce(&[u8], u64) -> T) -> Option<T> {
        let page @ (id, _) = PageNumber::of_key(key)?;
        self.of(id)?.look_at_unstored(page, look)
    }
}

impl BehindCache for Latches {
    fn has(&self, key: &[u8]) -> bool {
        self.look_at_unstored(key, |_, _| ()).is_some()
    }

    fn copy(&self, key: &[u8], out: &mut Vec<u8>) -> Option<u64> {
        self.look_at_unstored(key, |bytes, version| {
            out.extend_from_slice(bytes);
            version
        })
    }

    fn visit_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        let unstored = self.pages.iter().flat_map(|pages| pages.unstored_pages());
        unstored.for_each(|(id, number)| visit(&number.key(id)));
    }

    fn note_stored(&self, key: &[u8], version: u64, len: usize) {
        if let Some(page @ (id, _)) = PageNumber::of_key(key)
            && let Some(pages) = self.of(id)
        {
            pages.note_stored(page, version, len);
        }
    }

    fn note_cleared(&self) {
        self.pages.iter().for_each(|pages| pages.clear());
    }

    fn bytes(&self) -> u64 {
        self.budget.unstored_bytes() as u64
    }

    fn growth(&self) -> i64 {
        self.budget.growth() as i64
    }
}

impl Residence {
    /// Counts a commit, whose writer has just taken the latch.
    #[inline]
    pub(super) fn note_commit(&self, id: CollectionId) {
        if let Some(pages) = self.latches.of(id) {
            pages.note_commit();
        }
    }

    /// See [`ResidentPages::enter`]. A large collection gets no pages.
    #[inline]
    pub(crate) fn enter(
        &self,
        id: CollectionId,
        paged_bytes: usize,
    ) -> Option<(Residency, CommitTicket)> {
        let fits = paged_bytes <= self.latches.budget.bytes_max() / COLLECTION_SHARE;
        self.latches.of(id).filter(|_| fits)?.enter(id)
    }

    #[inline]
    pub(crate) fn unstored_len_max(&self) -> usize {
        self.unstored_len_max
    }
}

impl Store {
    /// This store, but busy hashes, sets and sorted sets keep up to `bytes_max` of their pages in
    /// memory between writes. If the engine can, it only logs their edits, and stores the pages later.
    /// A [tick](Self::tick) drops those that were not used since the last one.
    /// All writes of the engine must then go through the store.
    #[must_use]
    pub fn with_resident_pages(mut self, bytes_max: usize) -> Self {
        let budget = Arc::<Budget>::default();
        let pages_of_latch = |_| Arc::new(ResidentPages::new(Arc::clone(&budget)));
        let pages = (0..LATCHES).map(pages_of_latch).collect();
        let latches = Arc::new(Latches { pages, budget });
        let attach = |engine: &dyn WriteBehind| engine.attach(PAGES, Arc::clone(&latches) as _);
        let unstored_len_max = self.write_behind().and_then(attach).unwrap_or(0);
        self.paging.residence = Residence { latches, unstored_len_max, ..Residence::default() };
        self.set_resident_bytes_max(bytes_max);
        self
    }

    /// Changes the limit of a store [with resident pages](Self::with_resident_pages).
    pub fn set_resident_bytes_max(&self, bytes: usize) {
        self.residence().latches.budget.set_bytes_max(bytes);
    }

    /// The memory that resident pages take.
    pub fn resident_bytes(&self) -> usize {
        self.residence().latches.budget.used_bytes()
    }

    #[inline]
    pub(crate) fn residence(&self) -> &Residence {
        &self.paging.residence
    }

    #[inline]
    pub(crate) fn write_behind(&self) -> Option<&dyn WriteBehind> {
        self.own_engine().as_edit_batches()?.as_write_behind()
    }

    /// Drops the pages that no write has used since the last call. Those that are unstored go to
    /// the engine first, some in each call.
    pub(crate) fn drop_idle_pages(&self) {
        if self.resident_bytes() == 0 {
            return;
        }
        let mut unstored = Vec::new();
        for pages in &self.residence().latches.pages {
            unstored.extend(pages.drop_if_idle(STORED_PER_TICK - unstored.len()));
        }
        let Some(engine) = self.write_behind() else { return };
        let is_left = |(id, number): &(CollectionId, PageNumber)| {
            !matches!(engine.store(&number.key(*id)), Op::Ready(Ok(())))
        };
        let left = unstored.into_iter().filter(is_left).take(AWAITED_PER_CYCLE).collect();
        *lock(&self.residence().left_to_cycle) = left;
    }

    /// Stores the pages that the last tick has left. Under a data limit, the engine reads the records
    /// that they replace.
    ///
    /// # Errors
    /// The engine's errors. The next tick tries those pages again.
    pub(crate) async fn store_idle_pages(&self) -> Result<()> {
        let Some(engine) = self.write_behind() else { return Ok(()) };
        let left = std::mem::take(&mut *lock(&self.residence().left_to_cycle));
        for (id, number) in left {
            engine.store(&number.key(id)).await?;
        }
        Ok(())
    }
}
