//! [`Table`]: a map from keys to values, for hashes, sets and the members of sorted sets.
//!
//! A small table lies in the head, in the order of insertion. A large one is a linear hash table
//! (Litwin, VLDB 1980) whose buckets are pages. It grows and shrinks by one bucket at a time, and a
//! lookup reads one bucket at any size. Values of the engine have any length, so a bucket needs no
//! overflow pages.

mod buckets;
mod listing;

use std::ops::Range;

use super::Collection;
use super::draft::Place;
use super::element::{Element, element_at, elements};
use super::header::{Encoding, Section};
use super::pages::{PageKind, PageNumber};
use crate::refusal::Result;

/// A table of the [large](Encoding::Large) encoding leaves the head beyond these.
const HEAD_BYTES_MAX: usize = 8 << 10;
const HEAD_ELEMENTS_MAX: usize = 128;
/// A longer value has a page of its own, so that commands on its neighbours do not read it.
const VALUE_BYTES_MAX: usize = 512;

/// The table in the section with this index. A collection has at most one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Table(pub(crate) usize);

impl Table {
    fn section<'a>(self, collection: &'a mut Collection<'_>) -> &'a mut Section {
        &mut collection.draft.header.sections[self.0]
    }

    pub(crate) fn len(self, collection: &Collection<'_>) -> usize {
        collection.draft.header.sections[self.0].count
    }

    pub(crate) async fn get<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &[u8],
    ) -> Result<Option<&'a [u8]>> {
        let (place, Some(range)) = self.find(collection, key).await? else { return Ok(None) };
        Ok(Some(resolve(collection, place, range.start).await?.1.value))
    }

    pub(crate) async fn contains(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<bool> {
        Ok(self.find(collection, key).await?.1.is_some())
    }

    /// Stores a value, and returns whether the key is new.
    pub(crate) async fn put(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool> {
        let (place, found) = self.find(collection, key).await?;
        let (is_new, end) = (found.is_none(), collection.draft.bytes(place).len());
        let range = found.unwrap_or(end..end);
        free_value(collection, place, range.start)?;
        let encoded = if value.len() > VALUE_BYTES_MAX && matches!(place, Place::Page(_)) {
            let node = Box::pin(collection.allocate(value)).await?;
            Element { key, value: &node.to_le_bytes(), is_outside: true }.encode()
        } else {
            Element::new(key, value).encode()
        };
        self.splice(collection, place, range, &encoded);
        if self.is_unbalanced(collection) {
            self.balance(collection).await?;
        }
        Ok(is_new)
    }

    /// Inserts a new key without a value before the first key that `follows` it. The encoding must
    /// be a small one.
    pub(crate) fn insert_sorted(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
        follows: impl Fn(&[u8]) -> bool,
    ) {
        debug_assert_ne!(collection.encoding(), Encoding::Large);
        let bytes = collection.draft.bytes(Place::Section(self.0));
        let at =
            elements(bytes).find(|(_, it)| follows(it.key)).map_or(bytes.len(), |(at, _)| at.start);
        self.splice(collection, Place::Section(self.0), at..at, &Element::new(key, &[]).encode());
    }

    /// Removes a key, and returns whether it existed.
    pub(crate) async fn remove(self, collection: &mut Collection<'_>, key: &[u8]) -> Result<bool> {
        let (place, Some(range)) = self.find(collection, key).await? else { return Ok(false) };
        free_value(collection, place, range.start)?;
        self.splice(collection, place, range, &[]);
        if self.is_unbalanced(collection) {
            self.balance(collection).await?;
        }
        Ok(true)
    }

    /// Removes keys, and returns how many existed.
    pub(crate) async fn remove_all(
        self,
        collection: &mut Collection<'_>,
        keys: &[&[u8]],
    ) -> Result<usize> {
        let mut removed = 0;
        for (done, key) in keys.iter().enumerate() {
            removed += usize::from(self.remove(collection, key).await?);
            collection.pace(done).await;
        }
        Ok(removed)
    }

    /// Returns where a key belongs, and its element if it has one.
    #[inline]
    async fn find(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<(Place, Option<Range<usize>>)> {
        let place = match self.section(collection).shape {
            0 => Place::Section(self.0),
            buckets => {
                collection.draft.trim();
                let bucket = buckets::bucket_of(buckets::hash(collection, key), buckets);
                collection.load(PageNumber(PageKind::Bucket, bucket)).await?
            }
        };
        // Keys tend to share their start, so the last byte tells most of them apart.
        let is_key = |other: &[u8]| other.last() == key.last() && other == key;
        let found = elements(collection.draft.bytes(place)).find(|(_, it)| is_key(it.key));
        Ok((place, found.map(|(range, _)| range)))
    }

    /// Replaces at most one element by at most one.
    fn splice(
        self,
        collection: &mut Collection<'_>,
        place: Place,
        range: Range<usize>,
        encoded: &[u8],
    ) {
        let section = self.section(collection);
        section.count = (section.count + usize::from(!encoded.is_empty()))
            .saturating_sub(usize::from(!range.is_empty()));
        section.weight = (section.weight + encoded.len()).saturating_sub(range.len());
        collection.draft.splice(place, range, encoded);
    }

    fn is_unbalanced(self, collection: &Collection<'_>) -> bool {
        let section = &collection.draft.header.sections[self.0];
        if section.shape > 0 {
            return buckets::are_crowded(section) || buckets::are_sparse(section);
        }
        collection.encoding() == Encoding::Large
            && (section.len > HEAD_BYTES_MAX || section.count > HEAD_ELEMENTS_MAX)
            && collection.store().may_page()
    }
}

/// Returns the node that has the value of the element at an offset, if that lies outside.
fn value_node(collection: &Collection<'_>, place: Place, start: usize) -> Result<Option<u32>> {
    let outside = element_at(collection.draft.bytes(place), start).filter(|(_, it)| it.is_outside);
    outside.map(|(_, element)| collection.node_in(element.value)).transpose()
}

fn free_value(collection: &mut Collection<'_>, place: Place, start: usize) -> Result<()> {
    value_node(collection, place, start)?.into_iter().for_each(|node| collection.free(node));
    Ok(())
}

/// Returns the element at an offset with its value, and the offset of the next element.
#[inline]
async fn resolve<'a>(
    collection: &'a mut Collection<'_>,
    place: Place,
    start: usize,
) -> Result<(usize, Element<'a>)> {
    let outside = match value_node(collection, place, start)? {
        Some(node) => Some(collection.load(PageNumber(PageKind::Node, node)).await?),
        None => None,
    };
    let draft = &*collection.draft;
    let (range, element) =
        element_at(draft.bytes(place), start).ok_or_else(|| collection.damaged())?;
    Ok((range.end, outside.map_or(element, |value| Element::new(element.key, draft.bytes(value)))))
}
