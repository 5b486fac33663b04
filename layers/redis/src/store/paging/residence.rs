//! [`Residence`]: where the [resident pages](ResidentPages) of collections lie between two writes.
//!
//! Each latch has a place for one collection. Every writer of pages that a command can reach takes
//! their latch, which counts these commits. So pages are valid while the count is the one that they
//! have seen, whether the other writer was a transaction or a primary.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_primitives::lock;

use super::LATCHES;
use crate::drafts::{Budget, ResidentPages};
use crate::layout::header::CollectionId;
use crate::store::Store;

/// The elements of a resident collection take at most this part of the budget. As pages they take
/// about twice as much. Keeping only the inner nodes of a larger one gains nothing.
const COLLECTION_SHARE: usize = 3;

/// The places of all latches.
#[derive(Default)]
pub(crate) struct Residence {
    /// Empty in a store without resident pages.
    places: Box<[Place]>,
    budget: Arc<Budget>,
}

#[derive(Default)]
#[repr(align(64))]
struct Place {
    commits: AtomicU64,
    state: Mutex<PlaceState>,
}

#[derive(Default)]
struct PlaceState {
    /// The collection that was last opened for a write.
    last_id: CollectionId,
    pages: Option<Box<ResidentPages>>,
}

impl Residence {
    #[inline]
    fn place(&self, id: CollectionId) -> Option<&Place> {
        self.places.get(id as usize % LATCHES)
    }

    /// Counts a commit, whose writer has just taken the latch.
    #[inline]
    pub(super) fn note_commit(&self, id: CollectionId) {
        if let Some(place) = self.place(id) {
            place.commits.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Returns the pages for the holder of a collection's key, if the collection is small enough
    /// and was the last one of its latch to be opened. They may be none yet.
    pub(crate) fn take(&self, id: CollectionId, paged_bytes: usize) -> Option<Box<ResidentPages>> {
        let fits = paged_bytes <= self.budget.bytes_max() / COLLECTION_SHARE;
        let place = self.place(id).filter(|_| fits)?;
        let mut state = lock(&place.state);
        if std::mem::replace(&mut state.last_id, id) != id {
            return None;
        }
        let kept = state.pages.take();
        drop(state);
        let commits = place.commits.load(Ordering::SeqCst);
        let valid = kept.filter(|pages| pages.id == id && pages.commits == commits);
        let new = || Box::new(ResidentPages::new(id, commits, Arc::clone(&self.budget)));
        let mut pages = valid.unwrap_or_else(new);
        pages.is_in_use = true;
        Some(pages)
    }

    /// Keeps the pages for the next write, if they are still valid.
    pub(crate) fn give_back(&self, mut pages: Box<ResidentPages>) {
        let is_current = |place: &&Place| place.commits.load(Ordering::SeqCst) == pages.commits;
        let Some(place) = self.place(pages.id).filter(is_current) else { return };
        pages.count();
        // Other threads may have taken the same room meanwhile.
        if self.budget.used_bytes() > self.budget.bytes_max() {
            return;
        }
        let replaced = lock(&place.state).pages.replace(pages);
        // Freed outside the lock.
        drop(replaced);
    }

    /// Drops the pages that no write has used since the last call.
    pub(crate) fn drop_idle(&self) {
        if self.budget.used_bytes() == 0 {
            return;
        }
        for place in &self.places {
            let idle = lock(&place.state).pages.take_if(|it| !std::mem::take(&mut it.is_in_use));
            drop(idle);
        }
    }
}

impl Store {
    /// This store, but busy hashes, sets and sorted sets keep up to `bytes_max` of their pages in
    /// memory between writes. A [tick](Self::tick) drops those that were not used since the last one.
    /// All writes of the engine must then go through the store.
    #[must_use]
    pub fn with_resident_pages(mut self, bytes_max: usize) -> Self {
        self.paging.residence.places = (0..LATCHES).map(|_| Place::default()).collect();
        self.set_resident_bytes_max(bytes_max);
        self
    }

    /// Changes the limit of a store [with resident pages](Self::with_resident_pages).
    pub fn set_resident_bytes_max(&self, bytes: usize) {
        self.paging.residence.budget.set_bytes_max(bytes);
    }

    /// The memory that resident pages take.
    pub fn resident_bytes(&self) -> usize {
        self.paging.residence.budget.used_bytes()
    }

    #[inline]
    pub(crate) fn residence(&self) -> &Residence {
        &self.paging.residence
    }
}
