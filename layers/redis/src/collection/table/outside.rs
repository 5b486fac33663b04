//! Long values and long keys of a [`Table`](super::Table), which have pages of their own.
//!
//! So commands on the other elements of their bucket do not read them. The bucket has a reference
//! in place of the value. If the key is long, the page has the key and then the value, and the
//! bucket has an empty key.
//!
//! ```text
//! reference = node (4) page_len (4) [key_len (4) key_hash (4)]        little-endian
//! ```

use std::borrow::Cow;
use std::ops::Range;

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::buckets;
use crate::collection::Collection;
use crate::concurrency::{MaybeReady, or_fail};
use crate::drafts::Place;
use crate::layout::element::{Element, Encoded, element_at, elements};
use crate::layout::pages::{PageKind, PageNumber};

const VALUE_BYTES_MAX: usize = 512;
pub(super) const KEY_BYTES_MAX: usize = 2048;

/// Names the page of an element.
#[derive(Clone, Copy)]
pub(super) struct Reference {
    node: u32,
    page_len: usize,
    /// 0 if the bucket has the key.
    key_len: usize,
    key_hash: u32,
}

impl Reference {
    /// Returns the reference of an element that has one.
    #[inline]
    pub(super) fn of(collection: &Collection<'_>, element: Element<'_>) -> Result<Option<Self>> {
        if !element.is_outside {
            return Ok(None);
        }
        Self::decode(element.value).map(Some).ok_or_else(|| collection.damaged())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let words = match bytes.as_chunks::<4>() {
            (&[node, page_len], []) => [node, page_len, [0; 4], [0; 4]],
            (words, []) => words.try_into().ok()?,
            _ => return None,
        };
        let [node, page_len, key_len, key_hash] = words.map(u32::from_le_bytes);
        (key_len <= page_len).then_some(Self {
            node,
            page_len: page_len as usize,
            key_len: key_len as usize,
            key_hash,
        })
    }

    pub(super) fn value_len(self) -> usize {
        self.page_len - self.key_len
    }

    /// Reads the page, and returns where it has the value.
    pub(super) async fn place_of_value(
        self,
        collection: &mut Collection<'_>,
    ) -> Result<(Place, Range<usize>)> {
        let page = collection.load(self.page()).await?;
        if collection.draft.bytes(page).len() != self.page_len {
            return Err(collection.damaged());
        }
        Ok((page, self.key_len..self.page_len))
    }

    fn page(self) -> PageNumber {
        PageNumber(PageKind::Node, self.node)
    }
}

/// Whether an element that goes into a bucket gets a page.
#[inline]
pub(super) fn is_long(key: &[u8], value: &[u8]) -> bool {
    value.len() > VALUE_BYTES_MAX || key.len() > KEY_BYTES_MAX
}

/// Whether the key of an element lies in its page.
#[inline]
pub(super) fn has_key(element: Element<'_>) -> bool {
    element.is_outside && element.value.len() > 8
}

/// Returns the hash of an element's key, wherever that lies.
pub(super) fn hash_of(collection: &Collection<'_>, element: Element<'_>) -> Result<u32> {
    Ok(match Reference::of(collection, element)?.filter(|_| has_key(element)) {
        Some(reference) => reference.key_hash,
        None => buckets::hash(collection, element.key),
    })
}

/// Gives an element its page, and returns what the bucket gets.
pub(super) async fn store(
    collection: &mut Collection<'_>,
    key: &[u8],
    value: &[u8],
) -> Result<Encoded> {
    let is_key_long = key.len() > KEY_BYTES_MAX;
    let page = if is_key_long { Cow::Owned([key, value].concat()) } else { Cow::Borrowed(value) };
    let node = collection.allocate(&[]).await?;
    collection.draft.header.outside_bytes += page.len();
    let mut words = SmallVec::<[u32; 4]>::from_slice(&[node, page.len() as u32]);
    collection.draft.move_into_page(PageNumber(PageKind::Node, node), page);
    if is_key_long {
        words.extend([key.len() as u32, buckets::hash(collection, key)]);
    }
    let reference: SmallVec<[u8; 16]> = words.into_iter().flat_map(u32::to_le_bytes).collect();
    let key = if is_key_long { &[] } else { key };
    Ok(Element { key, value: &reference, is_outside: true }.encode())
}

/// Frees the page of the element at an offset, if there is one.
pub(super) fn free(collection: &mut Collection<'_>, place: Place, start: usize) -> Result<()> {
    let Some((_, element)) = element_at(collection.draft.bytes(place), start) else {
        return Ok(());
    };
    if let Some(reference) = Reference::of(collection, element)? {
        collection.free(reference.node);
        let bytes = &mut collection.draft.header.outside_bytes;
        *bytes = bytes.saturating_sub(reference.page_len);
    }
    Ok(())
}

/// Returns the offset of the element of a bucket whose page has this long key.
pub(super) async fn find(
    collection: &mut Collection<'_>,
    place: Place,
    key: &[u8],
) -> Result<Option<usize>> {
    let hash = buckets::hash(collection, key);
    let mut candidates = Vec::new();
    for (range, element) in elements(collection.draft.bytes(place)) {
        let reference = Reference::of(collection, element)?;
        let reference = reference.filter(|it| it.key_len == key.len() && it.key_hash == hash);
        candidates.extend(reference.map(|reference| (range.start, reference.page())));
    }
    for (start, page) in candidates {
        let page = collection.load(page).await?;
        if collection.draft.bytes(page).starts_with(key) {
            return Ok(Some(start));
        }
    }
    Ok(None)
}

/// Returns the element at an offset with its key and value, and the offset of the next element. A
/// value that would need another read is empty, unless its key `wants_value`.
#[inline]
pub(super) fn resolve<'a>(
    collection: &'a mut Collection<'_>,
    place: Place,
    start: usize,
    wants_value: &(dyn Fn(&[u8]) -> bool + Sync),
) -> MaybeReady<'a, (usize, Element<'a>)> {
    let found = element_at(collection.draft.bytes(place), start);
    let (_, element) = or_fail!(found.ok_or_else(|| collection.damaged()));
    let reference = or_fail!(Reference::of(collection, element));
    let Some(reference) = reference.filter(|it| it.key_len > 0 || wants_value(element.key)) else {
        return MaybeReady::Ready(with_page(collection, place, start, None));
    };
    MaybeReady::later(move || async move {
        let page = collection.load(reference.page()).await?;
        with_page(collection, place, start, Some((page, reference.key_len)))
    })
}

/// Like [`resolve`]. `page` is the one of the element if that was read, with the length of its key.
#[inline]
fn with_page<'a>(
    collection: &'a Collection<'_>,
    place: Place,
    start: usize,
    page: Option<(Place, usize)>,
) -> Result<(usize, Element<'a>)> {
    let draft = &*collection.draft;
    let found = element_at(draft.bytes(place), start);
    let (range, element) = found.ok_or_else(|| collection.damaged())?;
    if !element.is_outside {
        return Ok((range.end, element));
    }
    let (page, key_len) = page.map_or((&[][..], 0), |(page, len)| (draft.bytes(page), len));
    let (key, value) = page.split_at_checked(key_len).ok_or_else(|| collection.damaged())?;
    Ok((range.end, Element::new(if key.is_empty() { element.key } else { key }, value)))
}
