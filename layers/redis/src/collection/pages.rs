//! How a collection reads, allocates and frees its [pages](crate::layout::pages).

use ferrokit_engine::{Entry, Error, ErrorKind, Parts, ReadOptions, Span};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::Collection;
use crate::concurrency::pace::note_bytes;
use crate::db::ownership::new_collection_id;
use crate::drafts::{Change, Place};
use crate::layout::header::Header;
use crate::layout::keyspaces::PAGES;
use crate::layout::pages::{PageKind, PageNumber};
use crate::store::Store;

/// The first bytes of a page.
pub(super) struct Start {
    pub(super) bytes: Vec<u8>,
    pub(super) page_len: usize,
}

/// The error for stored bytes of this key that make no sense.
#[cold]
pub(super) fn damaged(key: &[u8]) -> Refusal {
    let why = "the collection is damaged, or a newer version has written it";
    Error::new(ErrorKind::Corruption, "collection", why).with_key(key).into()
}

/// Announces reads of pages to the engine, so that the waits for their memory overlap.
pub(super) fn prefetch(store: &Store, header: &Header, numbers: &[PageNumber]) {
    let pages: SmallVec<[_; 16]> = numbers.iter().map(|page| page.key(header.id)).collect();
    let keys: SmallVec<[&[u8]; 16]> = pages.iter().map(|key| &**key).collect();
    store.engine().prefetch(PAGES, &keys);
}

impl Collection<'_> {
    /// Reads a page into the draft, unless it is there.
    pub(crate) fn load(&mut self, number: PageNumber) -> impl Future<Output = Result<Place>> {
        compiled_once(async move {
            if let Some(index) = self.draft.index_of(number) {
                return Ok(Place::Page(index));
            }
            if let Some(place) = self.draft.take_resident(number) {
                return Ok(place);
            }
            if self.snapshot.is_some() {
                return self.load_from_snapshot(number).await;
            }
            let key = number.key(self.draft.header.id);
            let draft = &mut *self.draft;
            let mut place = None;
            let mut keep = |bytes: &[u8]| {
                note_bytes(bytes.len());
                place = Some(draft.set_page(number, bytes, Change::None));
            };
            match self.db.overlay.as_deref().and_then(|overlay| overlay.get(PAGES, &key)) {
                Some(pending) => pending.value.as_deref().into_iter().for_each(keep),
                None => {
                    let mut visit = |entry: Entry<'_>| keep(entry.value);
                    let source = self.db.base.unwrap_or(&**self.db.store.engine());
                    let read = source.get_with(PAGES, &key, &ReadOptions::APPLIED, &mut visit);
                    if !read.is_ready() {
                        self.db.store.note_cold_page(self.hash);
                    }
                    self.db.tally.join(read.await?.ticket);
                }
            }
            place.ok_or_else(|| self.damaged())
        })
    }

    /// Like [`load`](Self::load), but if a page is longer than `bytes_max`, returns so many bytes of
    /// it instead.
    pub(super) async fn load_unless_longer(
        &mut self,
        number: PageNumber,
        bytes_max: usize,
    ) -> Result<Option<Start>> {
        if self.snapshot.is_some() && self.draft.index_of(number).is_none() {
            self.load_from_snapshot(number).await?;
        }
        if let Some(index) = self.draft.index_of(number) {
            let page = self.draft.bytes(Place::Page(index));
            let start = || Start { bytes: page[..bytes_max].to_vec(), page_len: page.len() };
            return Ok((page.len() > bytes_max).then(start));
        }
        let key = number.key(self.draft.header.id);
        let span = Span::at(0, bytes_max);
        let draft = &mut *self.draft;
        let mut start = None;
        let mut keep = |page: Parts<'_>| {
            let bytes = page.span(span).unwrap_or_default();
            if bytes.len() == page.value_len() {
                draft.set_page(number, bytes, Change::None);
            } else {
                start = Some(Start { bytes: bytes.to_vec(), page_len: page.value_len() });
            }
        };
        let exists = self.db.at(PAGES).peek_entry_parts(&key, &[span], &mut keep).await?;
        if exists { Ok(start) } else { Err(self.damaged()) }
    }

    /// Returns the length of a page, without a copy of it.
    pub(super) async fn page_len(&mut self, number: PageNumber) -> Result<usize> {
        if self.snapshot.is_some() && self.draft.index_of(number).is_none() {
            self.load_from_snapshot(number).await?;
        }
        if let Some(index) = self.draft.index_of(number) {
            return Ok(self.draft.bytes(Place::Page(index)).len());
        }
        let key = number.key(self.draft.header.id);
        let mut len = None;
        self.db
            .at(PAGES)
            .peek_entry_parts(&key, &[], &mut |page| len = Some(page.value_len()))
            .await?;
        len.ok_or_else(|| self.damaged())
    }

    /// Stores bytes in a node that is free or new, and returns its number.
    pub(super) fn allocate(&mut self, bytes: &[u8]) -> impl Future<Output = Result<u32>> {
        compiled_once(async move {
            self.begin_paging().await?;
            self.draft.allocations += 1;
            let node = match self.draft.header.first_free.checked_sub(1) {
                Some(node) => {
                    let link = self.load(PageNumber(PageKind::Node, node)).await?;
                    self.draft.header.first_free = self.node_in(self.draft.bytes(link))?;
                    node
                }
                None => {
                    let node = self.draft.header.nodes;
                    self.draft.header.nodes = node.checked_add(1).ok_or(Self::TOO_LARGE)?;
                    node
                }
            };
            self.draft.set_page(PageNumber(PageKind::Node, node), bytes, Change::Replaced);
            Ok(node)
        })
    }

    /// Shrinks a node to a link of the list of free nodes.
    pub(super) fn free(&mut self, node: u32) {
        let next = std::mem::replace(&mut self.draft.header.first_free, node + 1);
        let number = PageNumber(PageKind::Node, node);
        if let Place::Page(index) =
            self.draft.set_page(number, &next.to_le_bytes(), Change::Replaced)
        {
            // One command may free more pages than memory holds.
            self.draft.buffers[index].bytes.shrink_to_fit();
        }
    }

    /// Gives the collection an id, unless it has one.
    pub(super) async fn begin_paging(&mut self) -> Result<()> {
        if self.draft.header.pages().is_none() {
            self.draft.header.id = new_collection_id(&mut self.db).await?;
            self.draft.header.seed = self.random() >> 32;
            self.has_new_id = true;
        }
        Ok(())
    }

    /// Parses the number of a node.
    pub(super) fn node_in(&self, bytes: &[u8]) -> Result<u32> {
        bytes.try_into().map(u32::from_le_bytes).map_err(|_| self.damaged())
    }

    /// The error for stored bytes that make no sense.
    #[cold]
    pub(crate) fn damaged(&self) -> Refusal {
        damaged(self.key)
    }

    const TOO_LARGE: Refusal = Refusal::text("ERR the collection has reached its largest size");
}
