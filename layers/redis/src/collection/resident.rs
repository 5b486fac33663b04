//! How a [`Collection`] uses the [pages](crate::drafts::ResidentPages) that earlier writes have left,
//! and writes their edits [behind](ferrokit_engine::write_behind).

use ferrokit_engine::{CommitTicket, EditBatch, WriteOptions, Written};

use super::Collection;
use super::sections::TABLE;
use crate::drafts::Change;
use crate::layout::keyspaces::PAGES;
use crate::layout::kind::Kind;
use crate::layout::value::Type;

impl Collection<'_> {
    /// Takes the resident pages, if this command has locked the key. A queue gets none: it passes
    /// each of its pages only twice.
    #[inline]
    pub(super) fn take_resident(&mut self) {
        let store = self.db.store;
        let header = &self.draft.header;
        let is_scattered = match self.kind {
            Kind::Module(_) => header.sections[TABLE.0].shape > 0,
            kind => matches!(kind, Kind::Builtin(Type::Hash | Type::Set | Type::SortedSet)),
        };
        let Some(id) = header.pages().filter(|_| is_scattered && self.claim.is_some()) else {
            return;
        };
        // A primary's changes do not wait for the key.
        if !store.is_replica()
            && let Some((resident, ticket)) = store.residence().enter(id, header.paged_bytes())
        {
            self.db.tally.join(ticket);
            self.draft.resident = Some(resident);
        }
    }

    /// Whether the resident pages can keep the results of all edits of pages.
    #[inline]
    pub(super) fn may_write_behind(&self) -> bool {
        let len_max = self.store().residence().unstored_len_max();
        let Some(resident) = self.draft.residency().filter(|_| len_max > 0) else { return false };
        let lengths = self.draft.changed_pages().map(|(_, page)| page.bytes.len());
        let longest = lengths.max().unwrap_or(usize::MAX);
        longest <= len_max && resident.may_write_behind(self.draft.used_bytes(), longest)
    }

    /// Writes the head and the pages that are new or removed, and only logs the edits of the others.
    /// `None` if the engine has done nothing. The caller has the latch.
    pub(super) async fn write_behind(
        &mut self,
        batch: &mut EditBatch,
        options: &WriteOptions,
    ) -> ferrokit_engine::Result<Option<Written>> {
        let store = self.db.store;
        let mut behind = std::mem::take(&mut self.draft.behind);
        self.for_each_page_write(|write| match write.buffer.splices() {
            Some(splices) => _ = behind.edit(PAGES, write.key, splices, None),
            None => write.add_to_batch(store, batch),
        });
        if self.draft.head.change != Change::None {
            self.head_write().add_to_batch(store, batch);
        }
        let draft = &*self.draft;
        let edited = || draft.changed_pages().filter(|(_, page)| page.splices().is_some());
        let keep = || draft.resident.iter().for_each(|it| it.keep_unstored(edited()));
        let written = store.commit_behind(batch, &behind, options, &keep).await;
        if let (Ok(Some(written)), Some(resident)) = (&written, &draft.resident) {
            let stored = draft.changed_pages().filter(|(_, page)| page.splices().is_none());
            resident.end_commit(stored, written.ticket);
        }
        batch.clear();
        behind.clear();
        self.draft.behind = behind;
        written
    }

    /// Follows a commit that has taken the latch, and has given all changed pages to the engine.
    #[inline]
    pub(super) fn keep_stored_pages(&self, ticket: CommitTicket) {
        if let Some(resident) = self.draft.residency() {
            resident.end_commit(self.draft.changed_pages(), ticket);
        }
    }
}
