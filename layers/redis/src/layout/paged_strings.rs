//! Long strings that lie outside their key, so that RENAME and MOVE need not copy them.
//!
//! The key of a *paged string* has a [`StringHead`] and the expiry. The string lies in one page, in
//! its usual [stored form](crate::value). The id, the owner record, the latch and the reclaimer are
//! those of collections (`docs/collections.md`).
//!
//! The basic operations of a [`Db`](crate::Db) follow a head to its page. Only sweeps, scans and
//! the engine itself show heads.
//!
//! Only a store [with paged strings](crate::Store::with_paged_strings) makes or changes such pages. Any
//! other store puts a string back under its key when it changes it. There, a head stands for the
//! same bytes as long as it exists.
//!
//! # Lock order
//! The key, then the latch. A reader shares the latch, and reads the head again. A write that
//! moves the head or deletes the page takes the latch alone.

use ferrokit_engine::{
    CommitTicket, Entry, Error, ErrorKind, KeyspaceId, KvRead, Parts, ReadOptions, Span, UnixMillis,
};

use super::header::CollectionId;
use super::keyspaces::{PAGES, is_database};
use super::pages::first_page_key;
use super::value::{EXTENDED, Value};

/// A string whose stored form is longer gets a page.
pub const INLINE_BYTES_MAX: usize = 128 << 10;

/// The mark, and the id of the type.
const PREFIX: [u8; 2] = [EXTENDED, 0];
const HEAD_BYTES: usize = PREFIX.len() + size_of::<CollectionId>();
/// This key of [`OWNERS`](crate::keyspaces::OWNERS) exists once any string has had a page.
pub(crate) const HAS_PAGED_STRINGS: &[u8] = b"strings";

/// The entry under the key of a paged string: `0xFD | 0x00 | id (8, big-endian)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StringHead {
    pub(crate) id: CollectionId,
    pub(crate) expire_at: Option<UnixMillis>,
}

impl StringHead {
    /// The bytes of an entry that tell whether it is a head.
    pub(crate) const SPAN: Span = Span::at(0, HEAD_BYTES);

    /// Returns the head, if an entry of a database is one.
    #[inline]
    pub fn of(entry: Entry<'_>) -> Option<Self> {
        Some(Self { id: Self::id_in(entry.value)?, expire_at: entry.expire_at })
    }

    /// Whether two heads name the same page.
    pub fn has_page_of(self, other: Self) -> bool {
        self.id == other.id
    }

    /// Passes the string to `visit`. `source` is the engine, a snapshot or a transaction. Returns
    /// `None` if the page is gone, which in the engine it may be as soon as the head is.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn read(
        self,
        source: &dyn KvRead,
        options: &ReadOptions,
        mut visit: impl FnMut(&[u8]) + Send,
    ) -> ferrokit_engine::Result<Option<CommitTicket>> {
        let mut is_string = false;
        let mut decode = |page: Entry<'_>| {
            is_string = Value::decode(page.value).as_string().map(&mut visit).is_some();
        };
        let seen = source.get_with(PAGES, &first_page_key(self.id), options, &mut decode).await?;
        Ok(is_string.then_some(seen.ticket))
    }

    /// Returns the id, if a stored value is a head.
    #[inline]
    pub(crate) fn id_in(stored: &[u8]) -> Option<CollectionId> {
        stored.strip_prefix(&PREFIX)?.try_into().ok().map(u64::from_be_bytes)
    }

    /// Returns the head, if these parts show one.
    #[inline]
    pub(crate) fn in_parts(parts: Parts<'_>) -> Option<Self> {
        let stored = parts.span(Self::SPAN).filter(|_| parts.value_len() == HEAD_BYTES)?;
        Some(Self { id: Self::id_in(stored)?, expire_at: parts.expire_at })
    }

    /// Whether these parts show a head, or too little to rule one out.
    #[inline]
    pub(crate) fn may_be_in(parts: Parts<'_>) -> bool {
        parts.value_len() == HEAD_BYTES
            && parts.span(Self::SPAN).is_none_or(|stored| stored.starts_with(&PREFIX))
    }

    pub(crate) fn encode(id: CollectionId) -> [u8; HEAD_BYTES] {
        let mut head = [0; HEAD_BYTES];
        head[..PREFIX.len()].copy_from_slice(&PREFIX);
        head[PREFIX.len()..].copy_from_slice(&id.to_be_bytes());
        head
    }

    /// Gives the parts of the page the expiry of the string.
    pub(crate) fn lend(self, mut page: Parts<'_>) -> Parts<'_> {
        page.expire_at = self.expire_at;
        page
    }
}

/// Whether the entries of a keyspace may be heads. A page may have any bytes.
#[inline]
pub(crate) fn has_heads(keyspace: KeyspaceId) -> bool {
    is_database(keyspace)
}

/// The error for a head without its page.
#[cold]
pub fn missing_page(key: &[u8]) -> Error {
    let why = "the page of a long string is missing";
    Error::new(ErrorKind::Corruption, "string", why).with_key(key)
}
