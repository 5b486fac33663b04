//! [`Snapshot`]: the pages of one collection or string as of one moment, for a reader that has given up the latch.
//!
//! A commit saves each page for the snapshots before it first changes that page. It holds the latch
//! meanwhile, so a reader that shares it for one page finds either the saved page or the unchanged one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use ferrokit_engine::{Entry, KeyspaceId, Parts, ReadOptions, Span};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::{Purpose, Reservation};

use crate::layout::header::CollectionId;
use crate::layout::keyspaces::PAGES;
use crate::layout::pages::{PageKey, id_of};
use crate::store::Store;

/// A reader fails beyond this, so that it costs the writers no more.
const SAVED_BYTES_MAX: usize = 256 << 20;
const BYTES_PER_PAGE: usize = 64;

pub(crate) const TOO_OLD: Refusal = Refusal::text(
    "ERR too much of the value was changed or removed while the command was reading it",
);

#[derive(Default)]
pub(crate) struct Snapshots {
    may_have_any: AtomicBool,
    open: Mutex<Vec<Weak<Snapshot>>>,
}

pub(crate) struct Snapshot {
    id: CollectionId,
    /// `None` once a page could not be saved.
    saved: Mutex<Option<SavedPages>>,
}

struct SavedPages {
    pages: HashMap<PageKey, Arc<[u8]>>,
    bytes: usize,
    /// It belongs to the reader, although the writers fill it.
    memory: Reservation,
}

impl SavedPages {
    /// Returns false if the reader may hold no more.
    fn try_add(&mut self, key: &PageKey, page: &Arc<[u8]>) -> bool {
        let has_room = self.try_reserve(page.len());
        self.bytes += BYTES_PER_PAGE + page.len();
        self.pages.insert(key.clone(), Arc::clone(page));
        has_room
    }

    /// Makes room for one more page of `len` bytes.
    fn try_reserve(&mut self, len: usize) -> bool {
        let bytes = self.bytes + BYTES_PER_PAGE + len;
        let is_bearable = self.pages.is_empty() || bytes <= SAVED_BYTES_MAX;
        is_bearable && self.memory.try_cover_if_owned(bytes).is_ok()
    }
}

impl Snapshots {
    /// The caller shares the latch, which also orders this before the next commit.
    pub(crate) fn take(&self, id: CollectionId) -> Arc<Snapshot> {
        let memory = Reservation::of_current(Purpose::Snapshots);
        let saved = SavedPages { pages: HashMap::new(), bytes: 0, memory };
        let snapshot = Arc::new(Snapshot { id, saved: Mutex::new(Some(saved)) });
        let mut open = lock(&self.open);
        open.retain(|it| it.strong_count() > 0);
        open.push(Arc::downgrade(&snapshot));
        self.may_have_any.store(true, Ordering::Relaxed);
        snapshot
    }

    #[inline]
    pub(crate) fn may_have_any(&self) -> bool {
        self.may_have_any.load(Ordering::Relaxed)
    }

    pub(crate) fn has_any_of(&self, id: CollectionId) -> bool {
        self.may_have_any() && self.all().iter().any(|it| it.id == id)
    }

    pub(super) fn end_all(&self) {
        self.all().iter().for_each(|it| *lock(&it.saved) = None);
    }

    fn all(&self) -> Vec<Arc<Snapshot>> {
        let mut open = lock(&self.open);
        open.retain(|it| it.strong_count() > 0);
        self.may_have_any.store(!open.is_empty(), Ordering::Relaxed);
        open.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Snapshot {
    /// `None` if the page is unchanged. The caller shares the latch.
    pub(crate) fn page(&self, key: &PageKey) -> Result<Option<Arc<[u8]>>> {
        Ok(lock(&self.saved).as_ref().ok_or(TOO_OLD)?.pages.get(key).cloned())
    }

    fn lacks(&self, key: &PageKey) -> bool {
        id_of(PAGES, key) == Some(self.id) && matches!(self.page(key), Ok(None))
    }

    /// Ends the snapshot unless it has room for one more page.
    fn reserve(&self, len: usize) {
        lock(&self.saved).take_if(|saved| !saved.try_reserve(len));
    }

    /// `None` is a page that could not be read.
    fn save(&self, key: &PageKey, page: Option<&Arc<[u8]>>) {
        let mut saved = lock(&self.saved);
        if !saved.as_mut().zip(page).is_some_and(|(saved, page)| saved.try_add(key, page)) {
            *saved = None;
        }
    }
}

/// Most pages fit into this span, and take one read.
const START: Span = Span::at(0, 16 << 10);

/// The pages among the keys of a write.
pub(crate) fn pages_among<'k>(keys: impl Iterator<Item = (KeyspaceId, &'k [u8])>) -> Vec<PageKey> {
    keys.filter(|(keyspace, _)| *keyspace == PAGES).map(|(_, key)| key.into()).collect()
}

impl Store {
    #[inline]
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.paging().snapshots
    }

    /// The caller excludes the readers of these pages, and is about to change them.
    pub(crate) async fn save_for_snapshots(&self, pages: Vec<PageKey>) {
        let snapshots = self.snapshots().all();
        for key in &pages {
            if !snapshots.iter().any(|it| it.lacks(key)) {
                continue;
            }
            // A page that does not exist yet is saved empty. No snapshot leads to it.
            let mut page: Arc<[u8]> = Arc::default();
            let mut len = 0;
            let mut keep_start = |parts: Parts<'_>| {
                len = parts.value_len();
                page = parts.span(START).unwrap_or_default().into();
            };
            let options = ReadOptions::APPLIED;
            let engine = self.engine();
            let mut read =
                engine.get_parts_with(PAGES, key, &[START], &options, &mut keep_start).await;
            if len > page.len() {
                // A page can be very long, so its memory is reserved before it is read.
                snapshots.iter().filter(|it| it.lacks(key)).for_each(|it| it.reserve(len));
                if !snapshots.iter().any(|it| it.lacks(key)) {
                    continue;
                }
                let mut keep = |entry: Entry<'_>| page = entry.value.into();
                read = engine.get_with(PAGES, key, &options, &mut keep).await;
            }
            for snapshot in snapshots.iter().filter(|it| it.lacks(key)) {
                snapshot.save(key, read.is_ok().then_some(&page));
            }
        }
    }
}
