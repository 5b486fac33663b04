//! [`StringReader`]: reads a long string piece by piece, as it was at one moment.
//!
//! The reader holds no lock, but a [`Snapshot`] of the string's page. A write that replaces or removes
//! the string leaves that page alone. One that edits it saves a copy first, in the reader's memory.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Parts, ReadOptions, Span};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::Db;
use crate::layout::keyspaces::PAGES;
use crate::layout::paged_strings::StringHead;
use crate::layout::pages::{PageKey, first_page_key};
use crate::layout::value::Value;
use crate::store::{Snapshot, Store, TOO_OLD};
use crate::write_path::transaction::{KeySet, Transaction};

/// Fewer bytes are not worth a reader.
pub const STREAMED_BYTES_MIN: usize = 1 << 20;
const LOCK_ATTEMPTS: usize = 32;
const LOCK_PAUSE: Duration = Duration::from_millis(1);

/// A range of a string that is yet to be read.
pub struct StringReader {
    snapshot: Arc<Snapshot>,
    page: PageKey,
    rest: Chosen,
}

/// A range of a string.
struct Chosen {
    range: Range<usize>,
    string_len: usize,
    /// What its stored form has before the string.
    mark_bytes: usize,
}

impl Db<'_> {
    /// Begins to read the range that `choose` picks for the length of a string. That counts as a read
    /// of the key.
    ///
    /// Returns `None` if the key must be read at once: it has no string with a page, the range is
    /// below [`STREAMED_BYTES_MIN`], a long transaction holds the key, or each piece would cost the
    /// engine the whole string.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn open_string(
        &mut self,
        key: &[u8],
        choose: impl Fn(usize) -> Range<usize> + Send + Sync,
    ) -> Result<Option<StringReader>> {
        let is_direct = self.overlay.is_none() && self.base.is_none();
        let is_cheap = self.store.engine().reads_parts_alone();
        if !is_direct || !is_cheap || self.long_range(key, &choose).await?.is_none() {
            return Ok(None);
        }
        // An edit in place takes no latch. None runs under this lock, and later ones see the snapshot.
        let Some(_locked) = lock_soon(self.store, self.key_set([key])).await else {
            return Ok(None);
        };
        let Some(head) = self.peek_string_head(key).await?.head() else { return Ok(None) };
        let _latch = self.store.paging().share(head.id).await;
        let Some((_, rest)) = self.long_range(key, &choose).await?.filter(|it| it.0 == head) else {
            return Ok(None);
        };
        let snapshot = self.store.snapshots().take(head.id);
        self.touch(key);
        self.looked_up(key, true);
        Ok(Some(StringReader { snapshot, page: first_page_key(head.id), rest }))
    }

    /// The head of a key, and the chosen range of its string, if that is long.
    async fn long_range(
        &mut self,
        key: &[u8],
        choose: &(impl Fn(usize) -> Range<usize> + Sync),
    ) -> Result<Option<(StringHead, Chosen)>> {
        let Some(head) = self.peek_string_head(key).await?.head() else { return Ok(None) };
        let mut chosen = None;
        let mut look = |page: Parts<'_>| {
            let first = page.get(0..1).unwrap_or_default();
            chosen = Value::decode(first).as_string().map(|string| {
                let mark_bytes = first.len() - string.len();
                let string_len = page.value_len() - mark_bytes;
                Chosen { range: choose(string_len), string_len, mark_bytes }
            });
        };
        let page = first_page_key(head.id);
        self.at(PAGES).peek_entry_parts(&page, &[Span::at(0, 1)], &mut look).await?;
        Ok(chosen.filter(|it| it.range.len() >= STREAMED_BYTES_MIN).map(|chosen| (head, chosen)))
    }
}

/// Other readers hold the key only for a moment. A read must not wait for a script.
async fn lock_soon(store: &Store, keys: KeySet) -> Option<Transaction<'_>> {
    for _ in 0..LOCK_ATTEMPTS {
        if let Some(locked) = Transaction::try_begin(store, keys.clone()).await {
            return Some(locked);
        }
        store.env().timer.sleep(LOCK_PAUSE).await;
    }
    None
}

impl StringReader {
    /// The bytes that are left.
    pub fn remaining(&self) -> usize {
        self.rest.range.len()
    }

    /// The place of the next byte in the string.
    pub(crate) fn offset(&self) -> usize {
        self.rest.range.start
    }

    /// The length of the whole string.
    pub(crate) fn string_len(&self) -> usize {
        self.rest.string_len
    }

    /// Passes on the next bytes, up to `len_max`. If `visit` is called twice, the last call counts.
    ///
    /// # Errors
    /// If the former string is lost, because there was no memory for it; the engine's errors.
    pub async fn read(
        &mut self,
        store: &Store,
        len_max: usize,
        mut visit: impl FnMut(&[u8]) + Send,
    ) -> Result<()> {
        let start = self.rest.mark_bytes + self.offset();
        let range = start..start + self.remaining().min(len_max);
        let mut len = None;
        if self.snapshot.page(&self.page)?.is_none() {
            let mut lend = |page: Parts<'_>| {
                len = page.get(range.clone()).inspect(|bytes| visit(bytes)).map(<[u8]>::len);
            };
            let spans = [Span::at(range.start, range.len())];
            let options = ReadOptions::APPLIED;
            let read =
                store.engine().get_parts_with(PAGES, &self.page, &spans, &options, &mut lend);
            read.await.map_err(Refusal::from)?;
        }
        // A writer saves the page before it changes it. So without a copy, the read above was in time.
        if let Some(saved) = self.snapshot.page(&self.page)? {
            len = saved.get(range.clone()).inspect(|bytes| visit(bytes)).map(<[u8]>::len);
        }
        self.rest.range.start += range.len();
        if len == Some(range.len()) { Ok(()) } else { Err(TOO_OLD) }
    }
}
