//! Long reads, which hold up no writer and keep few pages.

use ferrokit_engine::Entry;

use super::Collection;
use crate::concurrency::Boxed;
use crate::concurrency::pace::note_bytes;
use crate::drafts::{Change, Place};
use crate::layout::keyspaces::PAGES;
use crate::layout::pages::{PageKey, PageNumber};
use crate::store::TOO_OLD;

impl Collection<'_> {
    /// Exchanges a reader's latch for a snapshot.
    pub(crate) fn admit_writers(&mut self) {
        if self.latch.is_some() && self.db.base.is_none() {
            self.snapshot = Some(self.db.store.snapshots().take(self.draft.header.id));
            self.latch = None;
        }
    }

    /// Drops the copies of pages if they are more than `count_max`, and none is changed.
    pub(crate) fn forget_pages(&mut self, count_max: usize) {
        if self.draft.page_count() > count_max && self.draft.changed_pages().next().is_none() {
            self.draft.drop_pages();
        }
    }

    pub(super) fn load_from_snapshot(&mut self, number: PageNumber) -> Boxed<'_, Place> {
        Box::pin(async move {
            let id = self.draft.header.id;
            let key = number.key(id);
            let _latch = self.db.store.paging().share(id).await;
            if let Some(saved) = self.snapshot.as_ref().ok_or(TOO_OLD)?.page(&key)? {
                return Ok(self.draft.set_page(number, &saved, Change::None));
            }
            let mut place = None;
            let mut keep = |entry: Entry<'_>| {
                note_bytes(entry.value.len());
                place = Some(self.draft.set_page(number, entry.value, Change::None));
            };
            self.db.at(PAGES).peek_entry(&key, &mut keep).await?;
            // A flush of all databases takes the pages at once.
            place.ok_or(TOO_OLD)
        })
    }

    pub(super) fn changed_page_keys(&self) -> Vec<PageKey> {
        self.draft.changed_pages().map(|(number, _)| number.key(self.draft.header.id)).collect()
    }
}
