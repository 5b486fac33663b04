//! The first steps of a [`Collection`]: the lock of its key, the copy of its head, and the latch of its
//! pages. Each has a form that does not wait, and returns `false` if it would have to.

use ferrokit_engine::Entry;
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::Collection;
use crate::concurrency::claims::Claimed;
use crate::concurrency::key_name::KeyName;
use crate::drafts::{Change, Size};
use crate::layout::header::Header;
use crate::layout::kind::Kind;

impl Collection<'_> {
    /// Keeps other writers away, unless a transaction does.
    #[inline]
    pub(super) fn try_lock(&mut self) -> bool {
        if self.db.overlay.is_none() && self.claim.is_none() {
            self.claim = self.db.store.stripes().claim_at_once(self.claimed());
        }
        self.db.overlay.is_some() || self.claim.is_some()
    }

    /// Does nothing if the key is locked already.
    #[inline]
    pub(crate) fn lock(&mut self) -> impl Future<Output = ()> {
        compiled_once(async move {
            if self.db.overlay.is_none() && self.claim.is_none() {
                self.claim = Some(self.db.store.stripes().claim(self.claimed()).await);
            }
        })
    }

    #[inline]
    fn claimed(&self) -> Claimed {
        Claimed::One(KeyName::with_hash(self.hash, self.db.keyspace, self.key))
    }

    pub(super) fn try_read_head(&mut self) -> Result<bool> {
        let head = &mut self.draft.head;
        let mut visit = |entry: Entry<'_>| {
            self.expire_at = entry.expire_at;
            head.reset(head_of(self.kind, entry), Change::None);
        };
        let Some(exists) = self.db.try_peek_entry(self.key, &mut visit)? else { return Ok(false) };
        self.parse_head(exists).map(|()| true)
    }

    pub(super) fn read_head(&mut self) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let head = &mut self.draft.head;
            let mut visit = |entry: Entry<'_>| {
                self.expire_at = entry.expire_at;
                head.reset(head_of(self.kind, entry), Change::None);
            };
            let exists = self.db.peek_entry(self.key, &mut visit).await?;
            self.parse_head(exists)
        })
    }

    fn parse_head(&mut self, exists: bool) -> Result<()> {
        self.exists = exists;
        if !exists {
            self.expire_at = None;
            self.clear_head();
            return Ok(());
        }
        self.db.touch_hashed(self.hash);
        let head = &self.draft.head.bytes;
        let mut contents = self.kind.strip_from(head).ok_or(Refusal::WRONG_TYPE)?;
        let header = Header::take(&mut contents).ok_or_else(|| self.damaged())?;
        if header.contents_len() != contents.len() {
            return Err(self.damaged());
        }
        self.draft.header_len = head.len() - contents.len();
        self.draft.size_before = Size::of(&header, self.kind);
        self.draft.header = header;
        self.take_resident();
        Ok(())
    }

    #[inline]
    pub(super) fn try_read_head_latched(&mut self) -> Result<bool> {
        let store = self.db.store;
        let Some(version) = store.stripes().version(self.hash) else { return Ok(false) };
        if !self.try_read_head()? {
            return Ok(false);
        }
        let Some(id) = self.draft.header.pages().filter(|_| self.db.overlay.is_none()) else {
            return Ok(true);
        };
        let is_unchanged = |_: &_| store.stripes().version(self.hash) == Some(version);
        self.latch = store.paging().try_share(id).filter(is_unchanged);
        Ok(self.latch.is_some())
    }

    /// Reads the head, and shares the latch of the pages that belong to it.
    #[inline]
    pub(super) fn read_head_latched(&mut self) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let store = self.db.store;
            let mut latched_id = None;
            loop {
                let version = store.stripes().version(self.hash);
                self.read_head().await?;
                let Some(id) = self.draft.header.pages() else { return Ok(()) };
                if latched_id == Some(id) || self.db.overlay.is_some() {
                    return Ok(());
                }
                self.latch = None;
                self.latch = Some(store.paging().share(id).await);
                latched_id = Some(id);
                // After a write since the head was read, the pages may belong to a later head.
                if version.is_some() && store.stripes().version(self.hash) == version {
                    return Ok(());
                }
            }
        })
    }
}

/// A value of another kind may be long, and is not copied.
#[inline]
fn head_of(kind: Kind, entry: Entry<'_>) -> &[u8] {
    if kind.strip_from(entry.value).is_some() { entry.value } else { &[] }
}
