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

use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

pub(crate) use self::buckets::page_of;
pub(crate) use self::listing::LongValues;
use self::outside::{Reference, resolve};
use super::{Collection, pages};
use crate::concurrency::{MaybeReady, or_fail};
use crate::drafts::{Place, UNCOPIED_BYTES_MIN};
use crate::layout::element::{Element, element_at, elements, find_key};
use crate::layout::header::{Encoding, Section};
use crate::layout::pages::PageNumber;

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

    pub(crate) fn get<'a, 'k>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'k [u8],
    ) -> MaybeReady<'k, Option<&'a [u8]>>
    where
        'a: 'k,
    {
        self.with_element(collection, key, |collection, place, found| {
            let Some(range) = found else { return MaybeReady::ok(None) };
            resolve(collection, place, range.start, &|_| true).map(|(_, it)| Some(it.value))
        })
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

    pub(crate) fn contains<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
    ) -> MaybeReady<'a, bool> {
        self.find(collection, key).map(|(_, found)| found.is_some())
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
    pub(crate) fn put<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
        value: &'a [u8],
    ) -> MaybeReady<'a, bool> {
        if outside::is_long(key, value) {
            return MaybeReady::later(move || self.put_long(collection, key, value));
        }
        self.with_element(collection, key, move |collection, place, found| {
            let is_new = found.is_none();
            let element = Element::new(key, value);
            let old =
                found.as_ref().and_then(|it| element_at(collection.draft.bytes(place), it.start));
            // The address of an empty slice is not mapped, and `memcmp` takes a slow path for that.
            let is_value =
                |old: &[u8]| if value.is_empty() { old.is_empty() } else { old == value };
            if old.is_some_and(|(_, old)| !old.is_outside && is_value(old.value)) {
                return MaybeReady::ok(false);
            }
            let range = or_fail!(vacate(collection, place, found));
            let encoded = element.encode();
            self.replace(collection, place, range, &encoded).map(move |()| is_new)
        })
    }

    async fn put_long(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool> {
        if key.len() + value.len() >= UNCOPIED_BYTES_MIN && self.may_leave_head(collection) {
            // On its way through the head, the element would be copied twice more.
            self.balance(collection).await?;
        }
        let (place, found) = self.find(collection, key).await?;
        let is_new = found.is_none();
        let range = vacate(collection, place, found)?;
        let encoded = match place {
            Place::Page(_) => outside::store(collection, key, value).await?,
            Place::Section(_) => Element::new(key, value).encode(),
        };
        self.replace(collection, place, range, &encoded).await?;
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
    pub(crate) fn remove<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
    ) -> MaybeReady<'a, bool> {
        self.with_element(collection, key, move |collection, place, found| {
            if found.is_none() {
                return MaybeReady::ok(false);
            }
            let range = or_fail!(vacate(collection, place, found));
            self.replace(collection, place, range, &[]).map(|()| true)
        })
    }

    /// Returns where a key belongs, and its element if it has one.
    #[inline]
    fn find<'a>(
        self,
        collection: &'a mut Collection<'_>,
        key: &'a [u8],
    ) -> MaybeReady<'a, (Place, Option<Range<usize>>)> {
        self.with_element(collection, key, |_, place, found| MaybeReady::ok((place, found)))
    }

    /// Calls `then` with the place where a key belongs, and with its element if it has one.
    #[inline(always)]
    fn with_element<'a: 'k, 'k, 'c, T: Send + 'k>(
        self,
        collection: &'a mut Collection<'c>,
        key: &'k [u8],
        then: impl FnOnce(&'a mut Collection<'c>, Place, Option<Range<usize>>) -> MaybeReady<'k, T>
        + Send
        + 'k,
    ) -> MaybeReady<'k, T> {
        let place = or_fail!(self.try_load_bucket(collection, key));
        if let Ok(place) = place
            && key.len() <= outside::KEY_BYTES_MAX
        {
            let found = search(collection, place, key);
            return then(collection, place, found);
        }
        MaybeReady::later(move || async move {
            let place = match place {
                Ok(place) => place,
                Err(absent) => collection.fetch(absent).await?,
            };
            let mut found = search(collection, place, key);
            if found.is_none() && key.len() > outside::KEY_BYTES_MAX {
                let start = outside::find(collection, place, key).await?;
                let element = start.and_then(|it| element_at(collection.draft.bytes(place), it));
                found = element.map(|(range, _)| range);
            }
            then(collection, place, found).await
        })
    }

    /// Returns the place where a key belongs, or else the page to wait for.
    fn try_load_bucket(
        self,
        collection: &mut Collection<'_>,
        key: &[u8],
    ) -> Result<Result<Place, PageNumber>> {
        let buckets @ 1.. = self.section(collection).shape else {
            return Ok(Ok(Place::Section(self.0)));
        };
        collection.draft.trim();
        let page = page_of(key, collection.draft.header.seed, buckets);
        Ok(collection.try_load(page)?.ok_or(page))
    }

    /// Like [`splice`](Self::splice), and then gives the table the buckets that suit its size.
    #[inline]
    fn replace<'a>(
        self,
        collection: &'a mut Collection<'_>,
        place: Place,
        range: Range<usize>,
        encoded: &[u8],
    ) -> MaybeReady<'a, ()> {
        self.splice(collection, place, range, encoded);
        if self.is_unbalanced(collection) {
            return MaybeReady::Later(self.balance(collection));
        }
        MaybeReady::ok(())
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

/// Returns the element of a key that is not outside. A command often seeks one key twice.
fn search(collection: &mut Collection<'_>, place: Place, key: &[u8]) -> Option<Range<usize>> {
    let (bytes, _, trace) = collection.draft.searched(place);
    let is_inside = |element: Element<'_>| !outside::has_key(element);
    if trace.found_at > 0
        && let Some((range, last)) = element_at(bytes, trace.found_at as usize)
        && last.key == key
        && is_inside(last)
    {
        return Some(range);
    }
    let found = find_key(bytes, key, is_inside)?;
    trace.found_at = u32::try_from(found.start).unwrap_or(0);
    Some(found)
}

/// Frees the page of an element that is about to go. Returns the bytes that the next one replaces.
#[inline]
fn vacate(
    collection: &mut Collection<'_>,
    place: Place,
    found: Option<Range<usize>>,
) -> Result<Range<usize>> {
    let Some(range) = found else {
        let end = collection.draft.bytes(place).len();
        return Ok(end..end);
    };
    if collection.draft.header.outside_bytes > 0 {
        outside::free(collection, place, range.start)?;
    }
    Ok(range)
}
