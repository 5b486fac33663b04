//! Pushes and pops of one element that change only the [head](crate::collection::head) of a list.
//!
//! Queues consist of these. Whatever needs a page, or makes or removes the list, is left to
//! [`Deque`](crate::collection::Deque).

use std::ops::Range;
use std::pin::pin;

use ferrokit_engine::{Edit, Span, shrinking};
use ferrokit_protocol::refusal::Result;

use super::list_encoding;
use crate::collection::head::{Head, edit_head};
use crate::collection::{End, deque};
use crate::db::Db;
use crate::layout::element::{Element, Encoded, elements};
use crate::layout::header::Header;
use crate::layout::value::Type;
use crate::listeners::events::EventClass;
use crate::store::Store;

const LIST: (Type, EventClass) = (Type::List, EventClass::LIST);
/// The bytes that a pop reads. They hold the header, the root and both buffers.
const POPPED_FROM: Span = Span::at(0, 5 << 10);

/// Pushes an element, and returns the new length. `None` if nothing was done.
pub(crate) async fn push_in_head(
    db: &mut Db<'_>,
    key: &[u8],
    end: End,
    value: &[u8],
) -> Result<Option<usize>> {
    if value.len() > deque::HEAD_ELEMENT_BYTES_MAX {
        return Ok(None);
    }
    let store = db.store;
    let push = |head: Head<'_>, edit: &mut Edit| {
        let encoded = Element::new(&[], value).encode();
        let section = deque::section_for_push(&head.header, end, encoded.len());
        let section = section.filter(|_| head.exists())?;
        let at = end.ranks(0, head.header.sections[section].len);
        Some(splice(head, store, section, at, &encoded, edit))
    };
    edit_head(db, key, LIST, Header::SPAN, push).await
}

/// Pops an element. `None` if nothing was done.
pub(crate) async fn pop_in_head(db: &mut Db<'_>, key: &[u8], end: End) -> Result<Option<Encoded>> {
    let store = db.store;
    let pop = |head: Head<'_>, edit: &mut Edit| {
        let section = deque::section_for_pop(&head.header, end)?;
        let mut content = elements(head.elements_of(section)?);
        let (range, popped) = if end == End::Front { content.next() } else { content.last() }?;
        splice(head, store, section, range, &[], edit);
        Some(Encoded::from_slice(popped.value))
    };
    shrinking(true, pin!(edit_head(db, key, LIST, POPPED_FROM, pop))).await
}

/// Inserts an element into a section, or removes the one in `range`. Returns the list's length.
fn splice(
    mut head: Head<'_>,
    store: &Store,
    section: usize,
    range: Range<usize>,
    encoded: &[u8],
    edit: &mut Edit,
) -> usize {
    edit.splice(head.start_of(section) + range.start, range.len(), encoded);
    head.count(section, &range, encoded);
    let (len, bytes) = deque::size(&head.header);
    head.header.encoding = list_encoding(store, head.header.encoding, len, bytes);
    head.write_header(Type::List, edit);
    len
}
