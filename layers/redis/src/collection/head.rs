//! [`Head`]: the head of a collection, while the engine lends it.
//!
//! The most common commands on a small collection work on it directly. A read is then one read of
//! the engine, and a write is one edit. Neither needs a claim or a draft.

use std::ops::Range;

use ferrokit_engine::{Edit, Entry, Parts, Span, Update};
use ferrokit_protocol::refusal::Result;

use crate::db::Db;
use crate::drafts::Sharing;
use crate::layout::header::Header;
use crate::layout::kind::Kind;
use crate::layout::value::Type;
use crate::listeners::events::EventClass;

/// The start of a head, or all of it.
pub(crate) struct Head<'a> {
    pub(crate) header: Header,
    header_len: usize,
    bytes: &'a [u8],
}

/// Reads the head of a collection. Returns `false` unless it has this type and `read` returns
/// `true`; nothing is counted then.
#[inline]
pub(crate) async fn read_in_head(
    db: &mut Db<'_>,
    key: &[u8],
    kind: Type,
    mut read: impl FnMut(Head<'_>) -> bool + Send,
) -> Result<bool> {
    if !matches!(db.sharing, Sharing::None) || db.overlay.is_some() {
        return Ok(false);
    }
    let mut is_done = false;
    let mut visit = |entry: Entry<'_>| {
        is_done = Head::parse(entry.value, entry.value.len(), kind).is_some_and(&mut read);
    };
    let exists = db.peek_entry(key, &mut visit).await?;
    if !exists {
        is_done = read(Head::absent());
    } else if is_done {
        db.touch(key);
    }
    if is_done {
        db.looked_up(key, exists);
    }
    Ok(is_done)
}

/// Edits the head of a collection, unless it has another type or `change` returns `None`.
pub(crate) async fn edit_head<T: Send>(
    db: &mut Db<'_>,
    key: &[u8],
    (kind, class): (Type, EventClass),
    span: Span,
    change: impl Fn(Head<'_>, &mut Edit) -> Option<T> + Sync,
) -> Result<Option<T>> {
    if !db.may_edit_head(key, class) {
        return Ok(None);
    }
    let mut outcome = None;
    let mut existed = false;
    let mut if_possible = |current: Option<Parts<'_>>, edit: &mut Edit| {
        existed = current.is_some();
        let head = match current {
            Some(parts) => parts.span(span).and_then(|it| Head::parse(it, parts.value_len(), kind)),
            None => Some(Head::absent()),
        };
        outcome = head.and_then(|head| change(head, edit));
        match outcome {
            Some(_) => Update::Put { expire_at: current.and_then(|parts| parts.expire_at) },
            None => Update::Keep,
        }
    };
    // An attempt that fails must not count as a second access.
    db.at(db.keyspace).without_touching().edit_entry(key, &[span], &mut if_possible).await?;
    if outcome.is_some() && existed {
        db.touch(key);
    }
    if outcome.is_some() {
        db.tally.changes += 1;
        db.store.tell(db.keyspace, key, db.notice().of_edit());
    }
    Ok(outcome)
}

impl<'a> Head<'a> {
    /// Returns `None` for another type, and for a damaged head.
    #[inline]
    pub(crate) fn parse(bytes: &'a [u8], value_len: usize, kind: impl Into<Kind>) -> Option<Self> {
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

    pub(crate) fn exists(&self) -> bool {
        self.header_len > 0
    }

    /// The offset of a section's content.
    #[inline]
    pub(crate) fn start_of(&self, section: usize) -> usize {
        self.header.sections[..section].iter().fold(self.header_len, |start, it| start + it.len)
    }

    /// The elements of a section. `None` if they lie in pages, or beyond what was read.
    #[inline]
    pub(crate) fn elements_of(&self, section: usize) -> Option<&'a [u8]> {
        let len = Some(&self.header.sections[section]).filter(|it| it.shape == 0)?.len;
        self.bytes.get(self.start_of(section)..)?.get(..len)
    }

    /// Records in the header that a section has lost the element in `removed`, if any, and has
    /// gained `inserted`, if any.
    pub(crate) fn count(&mut self, section: usize, removed: &Range<usize>, inserted: &[u8]) {
        let changed = &mut self.header.sections[section];
        changed.len = changed.len - removed.len() + inserted.len();
        changed.count += usize::from(!inserted.is_empty());
        changed.count = changed.count.saturating_sub(usize::from(!removed.is_empty()));
        changed.weight = changed.len;
    }

    /// Adds the splice that writes the header. It must be the last one.
    pub(crate) fn write_header(&self, kind: impl Into<Kind>, edit: &mut Edit) {
        splice_difference(
            0,
            &self.bytes[..self.header_len],
            &self.header.encode(kind.into()),
            edit,
        );
    }
}

/// Adds the one splice that turns the bytes at an offset from `old` into `new`, if they differ.
pub(crate) fn splice_difference(offset: usize, old: &[u8], new: &[u8], edit: &mut Edit) {
    if old == new {
        return;
    }
    let is_equal = |(old, new): &(&u8, &u8)| old == new;
    let start = old.iter().zip(new).take_while(is_equal).count();
    let old = &old[start..];
    let new = &new[start..];
    let kept = old.iter().rev().zip(new.iter().rev()).take_while(is_equal).count();
    if old.len().max(new.len()) > kept {
        edit.splice(offset + start, old.len() - kept, &new[..new.len() - kept]);
    }
}
