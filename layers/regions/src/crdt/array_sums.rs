//! [`ArraySums`]: what JSON.NUMINCRBY has added to the numbers within an array.
//!
//! The items of an array have no ids, and a concurrent write may move them. So a sum finds its item by
//! the item's *shape*, which is its text without the numbers, and by its rank among the items of that
//! shape. It is skipped if the array has lost one of those, because the rank may then mean another.
//!
//! ```text
//! sums = count (shape (8) rank number alike sum)*      in the order of their places
//! ```

use std::collections::BTreeMap;

use super::array_text::{items_of, numbers_in, shape_of};
use super::sum::Sum;
use super::wire::{Reader, put_number};
use super::{Arithmetic, Bytes};

/// Each sum becomes a run. A commit that changes more numbers assigns the array.
const SUMS_MAX: usize = 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ArraySums(BTreeMap<Place, Sum>);

/// Which number of an array is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    shape: u64,
    rank: u64,
    /// Counts the numbers in the item.
    number: u64,
    /// How many items of this shape the array had.
    alike: u64,
}

impl ArraySums {
    /// `None` if the arrays are equal, or differ in too many numbers or in anything else.
    pub(super) fn between(before: &[u8], after: &[u8]) -> Option<Self> {
        let old_items = items_of(before)?;
        let new_items = items_of(after)?;
        if old_items.clone().count() != new_items.clone().count() {
            return None;
        }
        let pairs = old_items.clone().zip(new_items);
        let mut scratch = Vec::new();
        let changed = pairs.clone().filter(|(old, new)| old != new).take(SUMS_MAX + 1);
        let mut shapes =
            Shapes::count(changed.map(|(old, _)| shape_of(old, &mut scratch)), old_items);
        let mut sums = BTreeMap::new();
        for (old, new) in pairs {
            let Some(item) = shapes.pass(old).filter(|_| old != new) else { continue };
            if shape_of(new, &mut scratch) != item.shape {
                return None;
            }
            for (number, (from, to)) in (0..).zip(numbers_in(old).zip(numbers_in(new))) {
                if old[from.clone()] != new[to.clone()] {
                    let sum = Sum::between(Arithmetic::Json, Some(&old[from]), &new[to])?;
                    sums.insert(item.place(number), sum);
                }
                if sums.len() > SUMS_MAX {
                    return None;
                }
            }
        }
        (!sums.is_empty()).then_some(Self(sums))
    }

    /// The array with all sums in this order, or `None` if the value is no array.
    pub(super) fn apply_all(value: Option<&[u8]>, all: &[&Self]) -> Option<Bytes> {
        let items = items_of(value?)?;
        let mut by_place = BTreeMap::<Place, Vec<&Sum>>::new();
        for (place, sum) in all.iter().flat_map(|sums| &sums.0) {
            by_place.entry(*place).or_default().push(sum);
        }
        let mut shapes = Shapes::count(by_place.keys().map(|place| place.shape), items.clone());
        let mut array = Bytes::from_slice(b"[");
        for (index, text) in items.enumerate() {
            if index > 0 {
                array.push(b',');
            }
            match shapes.pass(text) {
                Some(item) => item.push_with_sums(text, &by_place, &mut array),
                None => array.extend_from_slice(text),
            }
        }
        array.push(b']');
        Some(array)
    }

    /// For each of them, whether an array has the items that it needs.
    pub(super) fn fit(all: &[&Self], value: Option<&[u8]>) -> Vec<bool> {
        let wanted = all.iter().flat_map(|sums| sums.0.keys()).map(|place| place.shape);
        let shapes = Shapes::count(wanted, value.and_then(items_of).into_iter().flatten());
        let fits = |place: &Place| place.alike <= shapes.next[&place.shape].alike;
        all.iter().map(|sums| sums.0.keys().all(fits)).collect()
    }

    /// Each sum alone.
    pub(super) fn split(&self) -> impl Iterator<Item = Self> {
        self.0.iter().map(|(place, sum)| Self(BTreeMap::from([(*place, sum.clone())])))
    }

    pub(super) fn has_places_of(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    pub(super) fn followed_by(&self, next: &Self) -> Option<Self> {
        let mut both = self.clone();
        for (place, later) in &next.0 {
            let total = match self.0.get(place) {
                Some(earlier) => earlier.followed_by(later)?,
                None => later.clone(),
            };
            both.0.insert(*place, total);
        }
        Some(both)
    }

    pub(super) fn since(&self, earlier: &Self) -> Option<Self> {
        let mut rest = Self::default();
        for (place, total) in &self.0 {
            let sum = match earlier.0.get(place) {
                Some(earlier) if earlier == total => continue,
                Some(earlier) => total.since(earlier)?,
                None => total.clone(),
            };
            rest.0.insert(*place, sum);
        }
        Some(rest)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_number(out, self.0.len() as u64);
        for (place, sum) in &self.0 {
            out.extend_from_slice(&place.shape.to_le_bytes());
            put_number(out, place.rank);
            put_number(out, place.number);
            put_number(out, place.alike);
            sum.encode(out);
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        let mut sums = Self::default();
        for _ in 0..reader.number()? {
            let place = Place {
                shape: reader.word()?,
                rank: reader.number()?,
                number: reader.number()?,
                alike: reader.number()?,
            };
            sums.0.insert(place, Sum::decode(reader.byte()?, reader)?);
        }
        Some(sums)
    }
}

/// Ranks the items of some shapes, while the caller passes all items of an array in their order.
struct Shapes {
    /// The next item of each wanted shape.
    next: BTreeMap<u64, Item>,
    scratch: Vec<u8>,
}

#[derive(Clone, Copy)]
struct Item {
    shape: u64,
    rank: u64,
    alike: u64,
}

impl Shapes {
    fn count<'a>(wanted: impl Iterator<Item = u64>, items: impl Iterator<Item = &'a [u8]>) -> Self {
        let first_of = |shape| (shape, Item { shape, rank: 0, alike: 0 });
        let mut shapes = Self { next: BTreeMap::new(), scratch: Vec::new() };
        shapes.next.extend(wanted.map(first_of));
        for text in items {
            if let Some(first) = shapes.find(text) {
                first.alike += 1;
            }
        }
        shapes
    }

    /// `None` if the item has no wanted shape.
    fn pass(&mut self, text: &[u8]) -> Option<Item> {
        let next = self.find(text)?;
        let item = *next;
        next.rank += 1;
        Some(item)
    }

    fn find(&mut self, text: &[u8]) -> Option<&mut Item> {
        self.next.get_mut(&shape_of(text, &mut self.scratch))
    }
}

impl Item {
    fn place(self, number: u64) -> Place {
        Place { shape: self.shape, rank: self.rank, number, alike: self.alike }
    }

    fn push_with_sums(self, text: &[u8], sums: &BTreeMap<Place, Vec<&Sum>>, out: &mut Bytes) {
        let mut copied = 0;
        for (number, range) in (0..).zip(numbers_in(text)) {
            let place = self.place(number);
            let fitting = sums.range(Place { alike: 0, ..place }..=place);
            out.extend_from_slice(&text[copied..range.start]);
            copied = range.end;
            let mut value = Bytes::from_slice(&text[range]);
            for sum in fitting.flat_map(|(_, sums)| sums) {
                value = sum.apply(Some(&value)).unwrap_or(value);
            }
            out.extend_from_slice(&value);
        }
        out.extend_from_slice(&text[copied..]);
    }
}
