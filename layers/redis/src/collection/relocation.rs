//! Commands whose changes fit neither into one batch nor into memory.
//!
//! Such a command *relocates* its collection: it copies the pages to a new id, which no head names
//! yet. It can then write its changes in any number of batches. The commit writes the head, and the
//! old pages become orphans. After a crash or a failure the new ones are orphans instead.
//!
//! The claim of the key keeps the reclaimer away from the new pages. An optimistic transaction has
//! no claim, so it never relocates, and keeps its own limits.

use std::cmp::Reverse;

use ferrokit_engine::{Entry, ErrorKind, WriteBatch};
use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::{bytes_to_hold, unseen};

use super::Collection;
use crate::concurrency::Boxed;
use crate::concurrency::pace::note_work;
use crate::db::Db;
use crate::db::ownership::new_collection_id;
use crate::drafts::Change;
use crate::layout::header::{CollectionId, HEADER_BYTES_MAX};
use crate::layout::keyspaces::{OWNERS, PAGES};
use crate::layout::pages::{PageKind, PageNumber};
use crate::write_path::Write;

/// Any command may hold this many bytes of pages, if a batch can.
const HELD_BYTES_MIN: usize = 2 << 20;
const HELD_BYTES_MAX: usize = 128 << 20;
/// Between these two, a command relocates if that costs at most so many times what it holds.
const COPY_FACTOR_MAX: usize = 16;
/// The memory of a draft is measured again after this many more pages, or after an eighth more.
pub(super) const MEASURED_AFTER_PAGES: usize = 16;
/// The size of the batches that are written ahead of the commit.
const BATCH_BYTES: usize = 128 << 10;
const BATCH_WRITES: usize = 512;
const UNAWAITED_BYTES_MAX: usize = 1 << 20;
/// No key of a page is longer.
const PAGE_KEY_BYTES: usize = 13;

impl Collection<'_> {
    /// Keeps the draft small. A removal whose arguments do not limit its size calls this between
    /// its elements.
    #[inline]
    pub(crate) async fn bound_memory(&mut self) -> Result<()> {
        if self.draft.page_count() < self.measured_at_pages {
            return Ok(());
        }
        self.flush_if_large().await
    }

    /// Moves the draft's changes to the engine if it holds more than `bytes_max`.
    pub(crate) async fn spill(&mut self, bytes_max: usize) -> Result<()> {
        if self.draft.held_bytes() <= bytes_max {
            return Ok(());
        }
        self.forget_pages(0);
        match self.draft.page_count() > 0 && self.may_relocate() {
            true => self.flush_pages().await,
            false => self.write_ahead().await,
        }
    }

    /// Leaves no more changes in the draft than the commit's batch can take.
    #[inline]
    pub(super) async fn fit_into_batch(&mut self) -> Result<()> {
        if self.is_relocated || self.draft.page_count() > 1 && self.exceeds_batch() {
            self.flush_before_commit().await?;
        }
        Ok(())
    }

    fn flush_if_large(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let batch_bytes = self.store().engine().capabilities().max_batch_bytes;
            let worth_copying = match self.is_relocated {
                true => 0,
                false => self.draft.header.paged_bytes() / COPY_FACTOR_MAX,
            };
            let wanted = worth_copying.min(bytes_to_hold());
            let limit = wanted.clamp(HELD_BYTES_MIN, HELD_BYTES_MAX).min(batch_bytes / 2);
            let held_bytes = self.draft.held_bytes();
            if held_bytes > limit && self.may_relocate() {
                match self.flush_pages().await {
                    // A full device has no room for a copy, but accepts a removal of one batch.
                    Err(Refusal::Engine(error))
                        if error.kind() == ErrorKind::OutOfSpace
                            && !self.is_relocated
                            && held_bytes <= HELD_BYTES_MAX.min(batch_bytes / 2) => {}
                    flushed => flushed?,
                }
            }
            let pages = self.draft.page_count();
            self.measured_at_pages = pages + MEASURED_AFTER_PAGES.max(pages / 8);
            Ok(())
        })
    }

    fn flush_before_commit(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            if self.is_empty() || !self.may_relocate() {
                return Ok(());
            }
            self.flush_pages().await?;
            // The head must be logged like its pages, and only a commit with a page always is.
            let kind = if self.draft.header.nodes > 0 { PageKind::Node } else { PageKind::Bucket };
            let place = self.load(PageNumber(kind, 0)).await?;
            let bytes = self.draft.bytes(place).to_vec();
            self.draft.set_page(PageNumber(kind, 0), &bytes, Change::Replaced);
            Ok(())
        })
    }

    /// An edit counts with the length of its result, as in the engines.
    fn exceeds_batch(&self) -> bool {
        let limits = self.store().engine().capabilities();
        let mut writes = 1;
        let mut bytes = self.key.len() + self.draft.head.bytes.len() + HEADER_BYTES_MAX;
        for (_, page) in self.draft.changed_pages() {
            writes += 1;
            bytes += PAGE_KEY_BYTES + page.bytes.len();
        }
        writes > limits.max_batch_ops || bytes > limits.max_batch_bytes
    }

    /// The commit writes a collection's first pages ahead by itself. A page that is too long for
    /// the engine makes the command fail in any case.
    fn may_relocate(&self) -> bool {
        let bytes_max = self.store().engine().capabilities().max_value_bytes;
        self.is_relocated
            || !self.has_new_id
                && self.db.base.is_none()
                && self.draft.changed_pages().all(|(_, page)| page.bytes.len() <= bytes_max)
    }

    /// Writes the changed pages under the new id, and drops all pages from the draft.
    async fn flush_pages(&mut self) -> Result<()> {
        self.admit_growth()?;
        let mut batches = Batches::default();
        if !self.is_relocated {
            self.relocate(&mut batches).await?;
        }
        let id = self.draft.header.id;
        let mut pages: Vec<_> = self.draft.changed_pages().collect();
        // In this order a crash leaves no gap in the numbers, which would hide orphans.
        sort::by_key(&mut pages, |(number, page)| match page.change {
            Change::Removed => (Some(Reverse(number.1)), 0),
            _ => (None, number.1),
        });
        for (number, page) in pages {
            let bytes = (page.change != Change::Removed).then_some(&page.bytes[..]);
            batches.add(&mut self.db, &number.key(id), bytes).await?;
        }
        batches.write(&mut self.db).await?;
        batches.wait_for_log(&mut self.db).await?;
        self.draft.drop_pages();
        Ok(())
    }

    /// Copies the pages as they were before this command, and gives the draft their new id.
    async fn relocate(&mut self, batches: &mut Batches) -> Result<()> {
        let id = self.register_copy(batches).await?;
        self.copy_pages_of(PageKind::Node, id, batches).await?;
        self.copy_pages_of(PageKind::Bucket, id, batches).await?;
        self.adopt_copy(id);
        Ok(())
    }

    /// Writes the owner record of a new id, and returns that.
    pub(super) async fn register_copy(&mut self, batches: &mut Batches) -> Result<CollectionId> {
        let id = new_collection_id(&mut self.db).await?;
        batches.batch.put(OWNERS, &id.to_be_bytes(), self.key, None);
        let written = batches.write(&mut self.db).await;
        // A write that fails may have taken effect.
        self.store().reclaimer().note_pages(id);
        written.map(|()| id)
    }

    pub(super) async fn copy_pages_of(
        &mut self,
        kind: PageKind,
        id: CollectionId,
        batches: &mut Batches,
    ) -> Result<()> {
        let mut page = Vec::new();
        for number in (0..).map(|number| PageNumber(kind, number)) {
            let mut keep = |entry: Entry<'_>| entry.value.clone_into(&mut page);
            if !self.db.at(PAGES).peek_entry(&number.key(self.draft.header.id), &mut keep).await? {
                break;
            }
            batches.add(&mut self.db, &number.key(id), Some(&page)).await?;
        }
        Ok(())
    }

    pub(super) fn adopt_copy(&mut self, id: CollectionId) {
        self.replaced_id = self.draft.header.pages();
        self.draft.header.id = id;
        // The commit forgets `replaced_id` if the collection gives up its new pages too.
        self.db.suspect(self.replaced_id);
        if self.draft.head.change == Change::None {
            self.draft.head.change = Change::Edited;
        }
        self.is_relocated = true;
        self.has_detached_now |= self.has_detached();
    }
}

/// Writes pages that no reader can reach, in small batches.
#[derive(Default)]
pub(super) struct Batches {
    batch: WriteBatch,
    /// The bytes written since the last wait for the log.
    unawaited_bytes: usize,
}

impl Batches {
    /// Adds the put of a page, or without bytes its delete.
    pub(crate) async fn add(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        bytes: Option<&[u8]>,
    ) -> Result<()> {
        let limits = db.store.engine().capabilities();
        let total = self.batch.bytes() + key.len() + bytes.map_or(0, <[u8]>::len);
        if total > BATCH_BYTES.min(limits.max_batch_bytes)
            || self.batch.len() >= BATCH_WRITES.min(limits.max_batch_ops)
        {
            self.write(db).await?;
        }
        match bytes {
            Some(bytes) => self.batch.put(PAGES, key, bytes, None),
            None => self.batch.delete(PAGES, key),
        };
        db.store.pause().await;
        Ok(())
    }

    pub(crate) async fn write(&mut self, db: &mut Db<'_>) -> Result<()> {
        if !self.batch.is_empty() {
            note_work(self.batch.len());
            let options = db.store.logged(&db.write_options());
            let write = async { db.store.commit(Write::Batch(&self.batch), &options).await };
            let written = unseen(write).await?;
            db.tally.join(written.ticket);
            self.unawaited_bytes += self.batch.bytes();
            self.batch.clear();
        }
        if self.unawaited_bytes >= UNAWAITED_BYTES_MAX {
            self.wait_for_log(db).await?;
        }
        Ok(())
    }

    /// No reply paces these writes, so they would fill the buffers of the engine's log.
    async fn wait_for_log(&mut self, db: &mut Db<'_>) -> Result<()> {
        self.unawaited_bytes = 0;
        Ok(db.store.committed(db.tally.ticket).await?)
    }
}
