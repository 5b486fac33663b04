//! Reads of keys that may hold a paged string.

use ferrokit_engine::{Entry, Parts, Span};
use smallvec::SmallVec;

use super::{StringHead, missing_page};
use crate::collection::first_page_key;
use crate::db::Db;
use crate::keyspaces::PAGES;
use crate::parts::VisitParts;
use crate::refusal::Result;

/// What a key holds.
#[derive(Clone, Copy)]
pub(super) enum Found {
    Absent,
    Inline,
    Paged(StringHead),
}

impl Db<'_> {
    /// Reads spans of a key that has just shown a head, and returns whether the key exists.
    #[cold]
    pub(crate) async fn peek_paged(
        &mut self,
        key: &[u8],
        mut seen: Option<StringHead>,
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        let paging = &self.store.paging;
        loop {
            // Without the latch, the page could be renamed and then edited, or deleted. A
            // transaction has the key or a snapshot instead.
            let is_protected = self.overlay.is_some();
            let _latch = match seen.filter(|_| !is_protected) {
                Some(head) => Some(paging.share(head.id).await),
                None => None,
            };
            match self.peek_unless_paged(key, spans, visit).await? {
                Found::Absent => return Ok(false),
                Found::Inline => return Ok(true),
                Found::Paged(head) if is_protected || seen.is_some_and(|it| it.id == head.id) => {
                    return self.peek_page(key, head, spans, visit).await.map(|()| true);
                }
                Found::Paged(head) => seen = Some(head),
            }
        }
    }

    /// Returns what a key holds, without reading a string.
    pub(super) async fn peek_string_head(&mut self, key: &[u8]) -> Result<Found> {
        self.peek_unless_paged(key, &[], &mut |_| {}).await
    }

    /// Visits spans of a key's entry, unless that is a head.
    pub(super) async fn peek_unless_paged(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<Found> {
        let spans: SmallVec<[Span; 4]> = spans.iter().copied().chain([StringHead::SPAN]).collect();
        let mut found = Found::Absent;
        let mut look = |parts: Parts<'_>| {
            found = StringHead::in_parts(parts).map_or(Found::Inline, Found::Paged);
            if matches!(found, Found::Inline) {
                visit(parts);
            }
        };
        self.peek_entry_parts(key, &spans, &mut look).await?;
        Ok(found)
    }

    /// Visits spans of a page. The caller has the key, the latch or a snapshot.
    pub(super) async fn peek_page(
        &mut self,
        key: &[u8],
        head: StringHead,
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<()> {
        let page = first_page_key(head.id);
        let mut pages = self.at(PAGES);
        let is_there = if spans == [Span::ALL] {
            // An engine may copy the spans that it lends.
            let mut lend = |entry: Entry<'_>| visit(head.lend(Parts::of(entry, spans)));
            pages.peek_entry(&page, &mut lend).await?
        } else {
            pages.peek_entry_parts(&page, spans, &mut |parts| visit(head.lend(parts))).await?
        };
        if is_there { Ok(()) } else { Err(missing_page(key).into()) }
    }
}

impl Found {
    pub(super) fn exists(self) -> bool {
        !matches!(self, Self::Absent)
    }

    pub(super) fn head(self) -> Option<StringHead> {
        match self {
            Self::Paged(head) => Some(head),
            Self::Absent | Self::Inline => None,
        }
    }
}
