//! [`Table`]: a map from keys to values, for hashes, sets and the members of sorted sets.
//!
//! A small table lies in the head, in the order of insertion. A large one is a linear hash table
//! (Litwin, VLDB 1980) whose buckets are pages. It grows and shrinks by one bucket at a time, and a
//! lookup reads one bucket at any size. Values of the engine have any length, so a bucket needs no
//! overflow pages.

mod buckets;
mod building;
mod listing;
mod outside;

use std::ops::Range;

use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

pub(crate) use self::buckets::page_of;
pub(crate) use self::listing::LongValues;
use self::outside::{Reference, resolve};
use super::{Collection, pages};
use crate::drafts::{Place, UNCOPIED_BYTES_MIN};
use crate::layout::element::{Element, element_at, elements, find_key};
use crate::layout::header::{Encoding, Section};

/// A table of the [large](Encoding::Large) encoding leaves the head beyond these.
const HEAD_BYTES_MAX: usize = 8 << 10;
const HEAD_ELEMENTS_MAX: usize = 128;
const PREFETCHED_KEYS: usize = 16;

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
        Ok(Some(resolve(collection, place, range.start, &|_| true).await?.1.value))
    }

    /// Returns where the value of a key lies, until the table is used again.
    #[inline]
    pub(crate) async fn place_of_value(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<Option<(Place, Range<usize>)>> {
        let (place, Some(range)) = self.find(collection, key).await? else { return Ok(None) };
        let found = element_at(collection.draft.bytes(place), range.start);
        let (_, element) = found.ok_or_else(|| collection.damaged())?;
        match Reference::of(collection, element)? {
            None => Ok(Some((place, range.end - element.value.len()..range.end))),
            Some(reference) => Box::pin(reference.place_of_value(collection)).await.map(Some),
        }
    }

    /// Returns the length of a value, without a read of a long one.
    pub(crate) async fn value_len(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<Option<usize>> {
        let (place, Some(range)) = self.find(collection, key).await? else { return Ok(None) };
        let found = element_at(collection.draft.bytes(place), range.start);
        let (_, element) = found.ok_or_else(|| collection.damaged())?;
        Ok(Some(
            Reference::of(collection, element)?.map_or(element.value.len(), Reference::value_len),
        ))
    }

    pub(crate) async fn contains(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<bool> {
        Ok(self.find(collection, key).await?.1.is_some())
    }

    /// Comes before the lookup of the key at `index` among `count`. Now and then it announces the
    /// next buckets to the engine, so that the waits for their memory overlap.
    #[inline]
    pub(crate) fn look_ahead<'k>(
        self,
        collection: &Collection<'_>,
        index: usize,
        count: usize,
        key_at: impl Fn(usize) -> &'k [u8],
    ) {
        if index.is_multiple_of(PREFETCHED_KEYS) && count - index > 1 {
            let keys: SmallVec<[&[u8]; PREFETCHED_KEYS]> =
                (index..count).take(PREFETCHED_KEYS).map(key_at).collect();
            self.prefetch(collection, &keys);
        }
    }

    fn prefetch(self, collection: &Collection<'_>, keys: &[&[u8]]) {
        let header = &collection.draft.header;
        let buckets = header.sections[self.0].shape;
        if buckets == 0 || collection.draft.is_of_small_collection() {
            return;
        }
        let numbers: SmallVec<[_; PREFETCHED_KEYS]> =
            keys.iter().map(|key| page_of(key, header.seed, buckets)).collect();
        pages::prefetch(collection.store(), header, &numbers);
    }

    /// Stores a value, and returns whether the key is new.
    pub(crate) fn put(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
        value: &[u8],
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            if key.len() + value.len() >= UNCOPIED_BYTES_MIN && self.may_leave_head(collection) {
                // On its way through the head, the element would be copied twice more.
                self.balance(collection).await?;
            }
            let (place, found) = self.find(collection, key).await?;
            let is_new = found.is_none();
            let end = collection.draft.bytes(place).len();
            let range = found.unwrap_or(end..end);
            outside::free(collection, place, range.start)?;
            let encoded = if outside::is_long(key, value) && matches!(place, Place::Page(_)) {
                Box::pin(outside::store(collection, key, value)).await?
            } else {
                Element::new(key, value).encode()
            };
            self.splice(collection, place, range, &encoded);
            if self.is_unbalanced(collection) {
                self.balance(collection).await?;
            }
            Ok(is_new)
        })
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
    pub(crate) fn remove(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            let (place, Some(range)) = self.find(collection, key).await? else { return Ok(false) };
            outside::free(collection, place, range.start)?;
            self.splice(collection, place, range, &[]);
            if self.is_unbalanced(collection) {
                self.balance(collection).await?;
            }
            Ok(true)
        })
    }

    /// Returns where a key belongs, and its element if it has one.
    #[inline]
    fn find(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> impl Future<Output = Result<(Place, Option<Range<usize>>)>> {
        compiled_once(async move {
            let place = match self.section(collection).shape {
                0 => Place::Section(self.0),
                buckets => {
                    collection.draft.trim();
                    collection.load(page_of(key, collection.draft.header.seed, buckets)).await?
                }
            };
            let found = find_key(collection.draft.bytes(place), key, |it| !outside::has_key(it));
            if found.is_none() && key.len() > outside::KEY_BYTES_MAX {
                let start = Box::pin(outside::find(collection, place, key)).await?;
                let found =
                    start.and_then(|start| element_at(collection.draft.bytes(place), start));
                return Ok((place, found.map(|(range, _)| range)));
            }
            Ok((place, found))
        })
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
        (section.len > HEAD_BYTES_MAX || section.count > HEAD_ELEMENTS_MAX)
            && self.may_leave_head(collection)
    }

    fn may_leave_head(self, collection: &Collection<'_>) -> bool {
        collection.draft.header.sections[self.0].shape == 0
            && collection.encoding() == Encoding::Large
            && collection.store().may_page()
    }
}
