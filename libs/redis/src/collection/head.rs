//! [`Head`]: the head of a collection, while the engine lends it.
//!
//! The most common commands on a small collection work on it directly. A read is then one read of
//! the engine, and a write is one edit. Neither needs a claim or a draft.

use std::ops::Range;

use ferrokit_engine::{Edit, Entry, Parts, Span, Update};

use super::Sharing;
use super::header::Header;
use super::kind::Kind;
use crate::db::Db;
use crate::events::{EventClass, Interest};
use crate::refusal::Result;
use crate::value::Type;

/// The start of a head, or all of it.
pub(super) struct Head<'a> {
    pub(super) header: Header,
    header_len: usize,
    bytes: &'a [u8],
}

impl Db<'_> {
    /// Reads the head of a collection. Returns `false` unless it has this type and `read` returns
    /// `true`; nothing is counted then.
    #[inline]
    pub(super) async fn read_in_head(
        &mut self,
        key: &[u8],
        kind: Type,
        mut read: impl FnMut(Head<'_>) -> bool + Send,
    ) -> Result<bool> {
        if !matches!(self.sharing, Sharing::None) || self.overlay.is_some() {
            return Ok(false);
        }
        let mut is_done = false;
        let mut visit = |entry: Entry<'_>| {
            is_done = Head::parse(entry.value, entry.value.len(), kind).is_some_and(&mut read);
        };
        let exists = self.peek_entry(key, &mut visit).await?;
        if !exists {
            is_done = read(Head::absent());
        } else if is_done {
            self.touch(key);
        }
        if is_done {
            self.looked_up(key, exists);
        }
        Ok(is_done)
    }

    /// Whether a write whose event has this class may do without a claim.
    #[inline]
    pub(super) fn may_edit_head(&self, class: EventClass) -> bool {
        // Only a claim sends the events of several writers in the order of their writes.
        let has_event = self.store.interest().includes(Interest::in_events(class));
        !has_event && self.overlay.is_none() && !matches!(self.sharing, Sharing::Combined(_))
    }

    /// Edits the head of a collection, unless it has another type or `change` returns `None`.
    pub(super) async fn edit_head<T: Send>(
        &mut self,
        key: &[u8],
        (kind, class): (Type, EventClass),
        span: Span,
        change: impl Fn(Head<'_>, &mut Edit) -> Option<T> + Sync,
    ) -> Result<Option<T>> {
        if !self.may_edit_head(class) {
            return Ok(None);
        }
        let mut outcome = None;
        let mut existed = false;
        let mut if_possible = |current: Option<Parts<'_>>, edit: &mut Edit| {
            existed = current.is_some();
            let head = match current {
                Some(parts) => {
                    parts.span(span).and_then(|it| Head::parse(it, parts.value_len(), kind))
                }
                None => Some(Head::absent()),
            };
            outcome = head.and_then(|head| change(head, edit));
            match outcome {
                Some(_) => Update::Put { expire_at: current.and_then(|parts| parts.expire_at) },
                None => Update::Keep,
            }
        };
        // An attempt that fails must not count as a second access.
        self.at(self.keyspace)
            .without_touching()
            .edit_entry(key, &[span], &mut if_possible)
            .await?;
        if outcome.is_some() && existed {
            self.touch(key);
        }
        if outcome.is_some() {
            self.tally.changes += 1;
            self.store.tell_edited(self.keyspace, key, self.client);
        }
        Ok(outcome)
    }
}

impl<'a> Head<'a> {
    /// Returns `None` for another type, and for a damaged head.
    #[inline]
    pub(super) fn parse(bytes: &'a [u8], value_len: usize, kind: impl Into<Kind>) -> Option<Self> {
        let mut contents = kind.into().strip_from(bytes)?;
        let header = Header::take(&mut contents)?;
        let header_len = bytes.len() - contents.len();
        (header_len + header.contents_len() == value_len).then_some(Self {
            header,
            header_len,
            bytes,
        })
    }

    fn absent() -> Self {
        Self { header: Header::default(), header_len: 0, bytes: &[] }
    }

    pub(super) fn exists(&self) -> bool {
        self.header_len > 0
    }

    /// The offset of a section's content.
    #[inline]
    pub(super) fn start_of(&self, section: usize) -> usize {
        self.header.sections[..section].iter().fold(self.header_len, |start, it| start + it.len)
    }

    /// The elements of a section. `None` if they lie in pages, or beyond what was read.
    #[inline]
    pub(super) fn elements_of(&self, section: usize) -> Option<&'a [u8]> {
        let len = Some(&self.header.sections[section]).filter(|it| it.shape == 0)?.len;
        self.bytes.get(self.start_of(section)..)?.get(..len)
    }

    /// Records in the header that a section has lost the element in `removed`, if any, and has
    /// gained `inserted`, if any.
    pub(super) fn count(&mut self, section: usize, removed: &Range<usize>, inserted: &[u8]) {
        let changed = &mut self.header.sections[section];
        changed.len = changed.len - removed.len() + inserted.len();
        changed.count += usize::from(!inserted.is_empty());
        changed.count = changed.count.saturating_sub(usize::from(!removed.is_empty()));
        changed.weight = changed.len;
    }

    /// Adds the splice that writes the header. It must be the last one.
    pub(super) fn write_header(&self, kind: impl Into<Kind>, edit: &mut Edit) {
        splice_difference(
            0,
            &self.bytes[..self.header_len],
            &self.header.encode(kind.into()),
            edit,
        );
    }
}

/// Adds the one splice that turns the bytes at an offset from `old` into `new`, if they differ.
pub(super) fn splice_difference(offset: usize, old: &[u8], new: &[u8], edit: &mut Edit) {
    let is_equal = |(old, new): &(&u8, &u8)| old == new;
    let start = old.iter().zip(new).take_while(is_equal).count();
    let old = &old[start..];
    let new = &new[start..];
    let kept = old.iter().rev().zip(new.iter().rev()).take_while(is_equal).count();
    if old.len().max(new.len()) > kept {
        edit.splice(offset + start, old.len() - kept, &new[..new.len() - kept]);
    }
}
