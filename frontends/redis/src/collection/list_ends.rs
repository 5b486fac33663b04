//! Pushes and pops of one element that change only the head of a list.
//!
//! Queues consist of these. Each is one edit of the engine, so it needs neither a claim nor a
//! draft. Whatever needs a page, or makes or removes the list, is left to [`Deque`](super::Deque).

use std::ops::Range;
use std::pin::pin;

use ferrokit_engine::{Edit, Parts, Span, Update, shrinking};

use super::Sharing;
use super::deque::{self, End};
use super::element::{Element, Encoded, elements};
use super::header::Header;
use crate::db::Db;
use crate::events::{EventClass, Interest};
use crate::lists::list_encoding;
use crate::refusal::Result;
use crate::store::Store;
use crate::value::Type;

/// The bytes that a pop reads. They hold the header, the root and both buffers.
const POPPED_FROM: Span = Span::at(0, 5 << 10);

/// The start of a list's head, as an edit has read it.
struct Head<'a> {
    header: Header,
    header_len: usize,
    bytes: &'a [u8],
}

impl Db<'_> {
    /// Pushes an element, and returns the new length. `None` if nothing was done.
    pub(crate) async fn push_in_head(
        &mut self,
        key: &[u8],
        end: End,
        value: &[u8],
    ) -> Result<Option<usize>> {
        if value.len() > deque::HEAD_ELEMENT_BYTES_MAX {
            return Ok(None);
        }
        let store = self.store;
        let encoded = Element::new(&[], value).encode();
        let push = |head: Head<'_>, edit: &mut Edit| {
            let section = deque::section_for_push(&head.header, end, encoded.len())?;
            let at = end.ranks(0, head.header.sections[section].len);
            Some(head.splice(store, section, at, &encoded, edit))
        };
        self.edit_head(key, Header::SPAN, push).await
    }

    /// Pops an element. `None` if nothing was done.
    pub(crate) async fn pop_in_head(&mut self, key: &[u8], end: End) -> Result<Option<Encoded>> {
        let store = self.store;
        let pop = |head: Head<'_>, edit: &mut Edit| {
            let section = deque::section_for_pop(&head.header, end)?;
            let content = head.bytes.get(head.start_of(section)..)?;
            let mut content = elements(content.get(..head.header.sections[section].len)?);
            let (range, popped) = if end == End::Front { content.next() } else { content.last() }?;
            head.splice(store, section, range, &[], edit);
            Some(Encoded::from_slice(popped.value))
        };
        shrinking(true, pin!(self.edit_head(key, POPPED_FROM, pop))).await
    }

    /// Edits the head of a list, unless `change` returns `None`.
    async fn edit_head<T: Send>(
        &mut self,
        key: &[u8],
        span: Span,
        change: impl Fn(Head<'_>, &mut Edit) -> Option<T> + Sync,
    ) -> Result<Option<T>> {
        // Only a claim sends the events of several writers in the order of their writes.
        let has_event = self.store.interest().includes(Interest::in_events(EventClass::LIST));
        if has_event || self.overlay.is_some() || matches!(self.sharing, Sharing::Combined(_)) {
            return Ok(None);
        }
        let mut outcome = None;
        let mut if_possible = |current: Option<Parts<'_>>, edit: &mut Edit| {
            outcome = current.and_then(|parts| change(Head::of(parts, span)?, edit));
            match current.filter(|_| outcome.is_some()) {
                Some(parts) => Update::Put { expire_at: parts.expire_at },
                None => Update::Keep,
            }
        };
        // An attempt that fails must not count as a second access.
        self.at(self.keyspace)
            .without_touching()
            .edit_entry(key, &[span], &mut if_possible)
            .await?;
        if outcome.is_some() {
            self.touch(key);
            self.tally.changes += 1;
            self.store.tell_edited(self.keyspace, key, self.client);
        }
        Ok(outcome)
    }
}

impl<'a> Head<'a> {
    /// Returns `None` for another type, and for a damaged head.
    fn of(parts: Parts<'a>, span: Span) -> Option<Self> {
        let bytes = parts.span(span)?;
        let mut contents = bytes.strip_prefix(&[Type::List.mark()])?;
        let header = Header::take(&mut contents)?;
        let head = Self { header, header_len: bytes.len() - contents.len(), bytes };
        (head.start_of(head.header.sections.len()) == parts.value_len()).then_some(head)
    }

    fn start_of(&self, section: usize) -> usize {
        self.header.sections[..section].iter().fold(self.header_len, |start, it| start + it.len)
    }

    /// Inserts an element into a section, or removes the one in `range`. Returns the list's length.
    fn splice(
        mut self,
        store: &Store,
        section: usize,
        range: Range<usize>,
        encoded: &[u8],
        edit: &mut Edit,
    ) -> usize {
        edit.splice(self.start_of(section) + range.start, range.len(), encoded);
        let changed = &mut self.header.sections[section];
        changed.len = changed.len - range.len() + encoded.len();
        changed.count = if encoded.is_empty() { changed.count - 1 } else { changed.count + 1 };
        changed.weight = changed.len;
        let (len, bytes) = deque::size(&self.header);
        self.header.encoding = list_encoding(store, self.header.encoding, len, bytes);
        splice_difference(
            &self.bytes[..self.header_len],
            &self.header.encode(Type::List.into()),
            edit,
        );
        len
    }
}

/// Adds the one splice that turns the first bytes of a value from `old` into `new`.
fn splice_difference(old: &[u8], new: &[u8], edit: &mut Edit) {
    let is_equal = |(old, new): &(&u8, &u8)| old == new;
    let start = old.iter().zip(new).take_while(is_equal).count();
    let old = &old[start..];
    let new = &new[start..];
    let kept = old.iter().rev().zip(new.iter().rev()).take_while(is_equal).count();
    edit.splice(start, old.len() - kept, &new[..new.len() - kept]);
}
