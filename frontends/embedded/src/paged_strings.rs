//! Reads of the long strings that a server has [given pages](ferrokit_redis::paged_strings).
//!
//! This library never changes such a page. So a head stands for the same bytes at any later time.

use bytes::Bytes;
use ferrokit_engine::{CommitTicket, Direction, Entry, KeyRange, KvRead, ReadOptions, Result};
use ferrokit_redis::Value;
use ferrokit_redis::paged_strings::{StringHead, missing_page};

use crate::operations::owned;
use crate::scan::CHUNK_BYTES;

/// A string as a read of the engine has found it.
pub(crate) enum FoundString {
    Inline(Bytes),
    Paged(StringHead),
}

impl FoundString {
    /// Returns `None` for another type.
    #[inline]
    pub(crate) fn of(entry: Entry<'_>) -> Option<Self> {
        match Value::decode(entry.value).as_string() {
            Some(bytes) => Some(Self::Inline(owned(bytes))),
            None => StringHead::of(entry).map(Self::Paged),
        }
    }
}

/// Reads the pages of strings from the source that has shown their heads.
pub(crate) struct PageReader<'s> {
    source: &'s dyn KvRead,
    options: ReadOptions,
    /// Covers all that was read.
    pub(crate) ticket: CommitTicket,
    /// The key of a string whose page was not found.
    pub(crate) missing: Option<Bytes>,
}

impl<'s> PageReader<'s> {
    pub(crate) fn new(source: &'s dyn KvRead, options: ReadOptions) -> Self {
        Self { source, options, ticket: CommitTicket::NONE, missing: None }
    }

    /// Returns the bytes of a key's string.
    ///
    /// # Errors
    /// `Corruption` with the key, if its page is missing; the engine's errors.
    #[inline]
    pub(crate) async fn bytes(&mut self, key: &[u8], string: FoundString) -> Result<Bytes> {
        let head = match string {
            FoundString::Inline(bytes) => return Ok(bytes),
            FoundString::Paged(head) => head,
        };
        let mut bytes = Bytes::new();
        let read = Box::pin(head.read(self.source, &self.options, |it| bytes = owned(it))).await?;
        let Some(ticket) = read else {
            self.missing = Some(owned(key));
            return Err(missing_page(key));
        };
        self.ticket = self.ticket.join(ticket);
        Ok(bytes)
    }

    /// Returns the entries of a chunk of a scan over `range`. If their pages exceed a chunk, it
    /// returns only the first ones, and moves `rest` back to the others.
    pub(crate) async fn chunk(
        &mut self,
        found: Vec<(Bytes, FoundString)>,
        (range, direction): (&KeyRange, Direction),
        rest: &mut Option<KeyRange>,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let mut entries = Vec::with_capacity(found.len());
        let mut paged_bytes = 0;
        for (key, string) in found {
            let is_paged = matches!(string, FoundString::Paged(_));
            let value = self.bytes(&key, string).await?;
            paged_bytes += if is_paged { value.len() } else { 0 };
            let is_full = paged_bytes >= CHUNK_BYTES;
            if is_full {
                *rest = Some(range.after(&key, direction));
            }
            entries.push((key, value));
            if is_full {
                break;
            }
        }
        Ok(entries)
    }
}
