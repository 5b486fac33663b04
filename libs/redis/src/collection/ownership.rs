//! Which key owns which pages: what DEL, RENAME and COPY have to know about pages.

use std::sync::atomic::Ordering;

use ferrokit_engine::{Entry, KeyspaceId, Parts, Span};

use super::header::{CollectionId, HEADER_BYTES_MAX, Header};
use super::kind::Kind;
use super::orphan;
use super::pages::{HAS_PAGED, PageKind, PageNumber};
use crate::commit::Write;
use crate::db::Db;
use crate::key_name::KeyName;
use crate::keyspaces::{DATABASES, OWNERS, PAGES};
use crate::paged_strings::StringHead;
use crate::refusal::{Result, unless_damaged};

impl Header {
    /// The bytes of a head that have its header.
    pub(crate) const SPAN: Span = Span::at(0, HEADER_BYTES_MAX);

    /// Returns the id of the pages of any value that has some. [`SPAN`](Self::SPAN) was read.
    pub(crate) fn pages_in(parts: Parts<'_>) -> Option<CollectionId> {
        parts.span(Self::SPAN).and_then(Self::pages_of)
    }

    /// Returns a stored value that has pages with another id for them.
    pub(crate) fn with_pages(stored: &[u8], id: CollectionId) -> Vec<u8> {
        let collection = Kind::split(stored).and_then(|(kind, mut contents)| {
            let header = Self { id, ..Self::take(&mut contents)? };
            Some([&header.encode(kind), contents].concat())
        });
        collection.unwrap_or_else(|| StringHead::encode(id).to_vec())
    }

    pub(crate) fn pages_of(stored: &[u8]) -> Option<CollectionId> {
        Self::of(stored).map_or_else(|| StringHead::id_in(stored), |header| header.pages())
    }
}

impl Db<'_> {
    /// Returns an id that no pages have. A random one needs no counter that outlives a crash.
    pub(crate) async fn new_collection_id(&mut self) -> Result<CollectionId> {
        Box::pin(self.store.help_reclaimer(self.tally)).await;
        let reclaimer = &self.store.paging.reclaimer;
        if !reclaimer.has_pages() || reclaimer.may_lack_marker.load(Ordering::Relaxed) {
            let options = self.store.logged(&self.write_options());
            self.store.commit(Write::put(OWNERS, HAS_PAGED, &[], None), &options).await?;
            reclaimer.may_lack_marker.store(false, Ordering::Relaxed);
        }
        loop {
            let id = self.store.env().random.next_u64();
            let is_taken = unless_damaged(self.at(OWNERS).has(&id.to_be_bytes()).await)?;
            if id != 0 && is_taken != Some(true) {
                return Ok(id);
            }
        }
    }

    /// Returns the key whose head has these pages, if there is one.
    pub(crate) async fn head_of(&mut self, id: CollectionId) -> Result<Option<KeyName>> {
        let Some(key) = orphan::owner(self, id).await? else { return Ok(None) };
        for keyspace in (0..DATABASES).map(KeyspaceId) {
            let mut is_head = false;
            let mut look = |head: Parts<'_>| is_head = Header::pages_in(head) == Some(id);
            self.at(keyspace).peek_entry_parts(&key, &[Header::SPAN], &mut look).await?;
            if is_head {
                return Ok(Some(KeyName::new(keyspace, &key)));
            }
        }
        Ok(None)
    }

    /// Records that this view's transaction moves a value to `key`.
    pub(crate) fn hand_pages_over(&mut self, stored: &[u8], key: &[u8]) {
        if let Some(id) = Header::pages_of(stored)
            && let Some(overlay) = self.overlay.as_deref_mut()
        {
            overlay.put(OWNERS, &id.to_be_bytes(), key, None);
        }
    }

    /// Copies the pages of a value within this view's transaction. Returns the value for `key`.
    pub(crate) async fn copy_pages(&mut self, stored: Vec<u8>, key: &[u8]) -> Result<Vec<u8>> {
        let Some((kind, mut contents)) = Kind::split(&stored) else {
            return Ok(stored);
        };
        let Some(header) = Header::take(&mut contents).filter(|it| it.pages().is_some()) else {
            return Ok(stored);
        };
        let old_id = header.id;
        let id = self.new_collection_id().await?;
        let head = [&Header { id, ..header }.encode(kind), contents].concat();
        self.overlay.iter_mut().for_each(|overlay| _ = overlay.new_collections.insert(id));
        self.hand_pages_over(&head, key);
        for kind in [PageKind::Node, PageKind::Bucket] {
            for number in 0.. {
                self.store.pause().await;
                let number = PageNumber(kind, number);
                let mut page = None;
                let mut visit = |entry: Entry<'_>| page = Some(entry.value.to_vec());
                self.at(PAGES).peek_entry(&number.key(old_id), &mut visit).await?;
                let (Some(page), Some(overlay)) = (page, self.overlay.as_deref_mut()) else {
                    break;
                };
                overlay.put(PAGES, &number.key(id), &page, None);
                self.maintain_transaction().await?;
            }
        }
        Ok(head)
    }
}
