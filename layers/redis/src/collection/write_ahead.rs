//! Builds a collection that is larger than memory: its pages go to the engine before its head.
//!
//! No reader can reach these pages before the commit. Without a commit they are orphans, which the
//! reclaimer deletes once the key is no longer locked.

use std::sync::Arc;

use ferrokit_engine::EditBatch;
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::unseen;

use super::Collection;
use crate::concurrency::Boxed;
use crate::concurrency::pace::give_way;
use crate::db::Db;
use crate::drafts::{Buffer, Change, LentPage, UNCOPIED_BYTES_MIN};
use crate::layout::keyspaces::{OWNERS, PAGES};
use crate::store::Store;
use crate::write_path::{WRITTEN_AHEAD_BYTES, Write};

/// The elements that a command adds between two calls of [`Collection::write_ahead`].
pub(crate) const ADDED_AT_ONCE: usize = 1024;
/// A command may always hold this much.
const HELD_BYTES_MIN: usize = 1 << 20;
/// What a command may hold if the engine names no limit of its memory.
const HELD_BYTES_DEFAULT: usize = 16 << 20;
/// The part of the engine's memory for elements. Their pages take about twice as much again.
const HELD_SHARE: u64 = 8;

impl Store {
    /// How many of so many bytes of elements a command may hold in memory at once.
    pub(crate) fn bytes_to_hold(&self, bytes: usize) -> usize {
        if bytes <= HELD_BYTES_MIN {
            return bytes;
        }
        let limit = self.engine().stats().get("memory_limit_bytes").filter(|limit| *limit > 0);
        let share = limit.map_or(HELD_BYTES_DEFAULT, |limit| (limit / HELD_SHARE) as usize);
        share.min(ferrokit_work::bytes_to_hold()).clamp(HELD_BYTES_MIN, bytes)
    }
}

impl<'c> Collection<'c> {
    /// The view in which the collection is open. It shows the key as it was before.
    pub(crate) fn db(&mut self) -> &mut Db<'c> {
        &mut self.db
    }

    /// Moves the changed pages of a new collection to the engine, if it has grown too large to hold.
    pub(crate) fn write_ahead(&mut self) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let bytes = self.draft.header.paged_bytes();
            match self.may_write_ahead() && self.db.store.bytes_to_hold(bytes) < bytes {
                true => self.move_pages_to_engine().await,
                false => Ok(()),
            }
        })
    }

    /// The commit would copy all pages of a new collection without a pause.
    #[inline]
    pub(super) async fn write_ahead_of_commit(&mut self) -> Result<()> {
        match self.may_write_ahead() && self.draft.header.paged_bytes() > HELD_BYTES_MIN {
            true => Box::pin(self.move_pages_to_engine()).await,
            false => Ok(()),
        }
    }

    /// An optimistic transaction holds no lock that keeps the reclaimer away.
    #[inline]
    fn may_write_ahead(&self) -> bool {
        self.has_new_id && self.db.base.is_none()
    }

    async fn move_pages_to_engine(&mut self) -> Result<()> {
        let store = self.db.store;
        if store.is_too_long(self.key) {
            return Err(store.too_long(self.key));
        }
        self.admit_growth()?;
        let mut long_pages = Vec::new();
        let written = unseen(self.write_new_pages(&mut long_pages)).await;
        self.draft.end_lending(long_pages, written.is_ok());
        store.reclaimer().note_pages(self.draft.header.id);
        written?;
        for buffer in self.draft.buffers.iter_mut().filter(|it| it.change != Change::None) {
            let Buffer { bytes, .. } = std::mem::take(buffer);
            buffer.bytes = bytes;
        }
        self.draft.trim();
        Ok(())
    }

    /// Adds the pages that it takes out of the draft to `long_pages`.
    fn write_new_pages<'a>(&'a mut self, long_pages: &'a mut Vec<LentPage>) -> Boxed<'a, ()> {
        Box::pin(async move {
            let store = self.db.store;
            let id = self.draft.header.id;
            let options = store.logged(&self.db.write_options());
            let takes_edits = store.takes_edit_batches();
            let mut batch = EditBatch::new();
            let mut batch_bytes = 0;
            batch.writes.put(OWNERS, &id.to_be_bytes(), self.key, None);
            // The order of the pages must stay, so that a crash leaves no gap.
            for index in 0..self.draft.page_count() {
                let (number, buffer) = self.draft.page_at(index);
                if buffer.change == Change::None {
                    continue;
                }
                if batch_bytes >= WRITTEN_AHEAD_BYTES || buffer.bytes.len() >= UNCOPIED_BYTES_MIN {
                    store.commit(Write::EditBatch(&batch), &options).await?;
                    batch.clear();
                    batch_bytes = 0;
                    give_way().await;
                }
                let key = number.key(id);
                batch_bytes += key.len() + buffer.bytes.len();
                if let Some(page) = self.draft.lend_if_long(index) {
                    batch.writes.put_shared(PAGES, &key, Arc::clone(&page.bytes), None);
                    long_pages.push(page);
                    continue;
                }
                let (_, buffer) = self.draft.page_at(index);
                match buffer.splices().filter(|_| takes_edits) {
                    Some(splices) => _ = batch.edit(PAGES, &key, splices, None),
                    None if buffer.change == Change::Removed => {
                        _ = batch.writes.delete(PAGES, &key)
                    }
                    None => _ = batch.writes.put(PAGES, &key, &buffer.bytes, None),
                }
            }
            store.commit(Write::EditBatch(&batch), &options).await?;
            Ok(())
        })
    }
}
