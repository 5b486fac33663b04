//! How a collection reads, allocates and frees its [pages](crate::layout::pages).

use ferrokit_engine::{CommitTicket, Entry, Error, ErrorKind, KvRead, Parts, ReadOptions, Span};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::Collection;
use crate::concurrency::pace::note_bytes;
use crate::concurrency::{MaybeReady, if_ready, or_fail};
use crate::db::Db;
use crate::db::ownership::new_collection_id;
use crate::drafts::{Change, Draft, Place};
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

#[inline]
fn copy_page(draft: &mut Draft, number: PageNumber, bytes: &[u8]) -> Place {
    note_bytes(bytes.len());
    draft.set_page(number, bytes, Change::None)
}

impl<'s> Db<'s> {
    /// Where the pages lie that no overlay has.
    #[inline]
    fn pages(&self) -> &'s dyn KvRead {
        self.base.unwrap_or(&**self.store.engine())
    }
}

impl Collection<'_> {
    /// Reads a page into the draft, unless it is there.
    #[inline]
    pub(crate) fn load(&mut self, number: PageNumber) -> MaybeReady<'_, Place> {
        match or_fail!(self.try_load(number)) {
            Some(place) => MaybeReady::ok(place),
            None => self.fetch(number),
        }
    }

    /// Like [`load`](Self::load), but `None` if that would have to wait. [`fetch`](Self::fetch) does.
    #[inline]
    pub(super) fn try_load(&mut self, number: PageNumber) -> Result<Option<Place>> {
        match self.draft.index_of(number) {
            Some(index) => Ok(Some(Place::Page(index))),
            None => self.try_copy_page(number),
        }
    }

    fn try_copy_page(&mut self, number: PageNumber) -> Result<Option<Place>> {
        if let Some(place) = self.draft.copy_resident(number) {
            return Ok(Some(place));
        }
        if self.snapshot.is_some() {
            return Ok(None);
        }
        let key = number.key(self.draft.header.id);
        let mut place = None;
        let mut keep = |bytes: &[u8]| place = Some(copy_page(&mut self.draft, number, bytes));
        if let Some(pending) = self.db.overlay.as_deref().and_then(|it| it.get(PAGES, &key)) {
            pending.value.as_deref().into_iter().for_each(keep);
            return place.map(Some).ok_or_else(|| self.damaged());
        }
        let mut visit = |entry: Entry<'_>| keep(entry.value);
        let read = self.db.pages().get_with(PAGES, &key, &ReadOptions::APPLIED, &mut visit);
        let Some(seen) = if_ready(read) else { return Ok(None) };
        self.note_read(place, seen?.ticket).map(Some)
    }

    /// Waits for a page that [`try_load`](Self::try_load) has not got.
    pub(super) fn fetch(&mut self, number: PageNumber) -> MaybeReady<'_, Place> {
        if self.snapshot.is_some() {
            return MaybeReady::Later(self.load_from_snapshot(number));
        }
        MaybeReady::later(move || async move {
            self.db.store.note_cold_page(self.hash);
            let key = number.key(self.draft.header.id);
            let mut place = None;
            let mut visit =
                |entry: Entry<'_>| place = Some(copy_page(&mut self.draft, number, entry.value));
            let seen =
                self.db.pages().get_with(PAGES, &key, &ReadOptions::APPLIED, &mut visit).await?;
            self.note_read(place, seen.ticket)
        })
    }

    #[inline]
    fn note_read(&mut self, place: Option<Place>, ticket: CommitTicket) -> Result<Place> {
        self.db.tally.join(ticket);
        let place = place.ok_or_else(|| self.damaged())?;
        self.draft.offer_resident(place, ticket);
        Ok(place)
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
    pub(super) fn allocate<'a>(&'a mut self, bytes: &'a [u8]) -> MaybeReady<'a, u32> {
        if self.draft.header.pages().is_none() {
            return MaybeReady::later(move || async move {
                self.begin_paging().await?;
                self.allocate(bytes).await
            });
        }
        let node = match self.draft.header.first_free.checked_sub(1) {
            Some(node) => {
                let number = PageNumber(PageKind::Node, node);
                let Some(link) = or_fail!(self.try_load(number)) else {
                    return MaybeReady::later(move || async move {
                        self.fetch(number).await?;
                        self.allocate(bytes).await
                    });
                };
                self.draft.header.first_free = or_fail!(self.node_in(self.draft.bytes(link)));
                node
            }
            None => {
                let node = self.draft.header.nodes;
                self.draft.header.nodes = or_fail!(node.checked_add(1).ok_or(Self::TOO_LARGE));
                node
            }
        };
        self.draft.allocations += 1;
        self.draft.set_page(PageNumber(PageKind::Node, node), bytes, Change::Replaced);
        MaybeReady::ok(node)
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
