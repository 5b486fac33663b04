//! The structures that hold values by the id of a document, and ids by value.
//!
//! What grows with the documents lies in arrays that can move to files. Sets of ids lie
//! behind an `Arc`, so that a query can keep them while they change. A change that fails for lack
//! of space can be repeated.

mod column;
mod dictionary;
mod heap;
mod members;
mod ranges;
mod tags;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use roaring::RoaringBitmap;

pub(crate) use self::column::{Column, Strings, code_of, number_of};
pub(crate) use self::dictionary::Dictionary;
pub(crate) use self::members::{Members, Union};
pub(crate) use self::ranges::Ranges;
pub(crate) use self::tags::{Postings, Tags};

/// A set of documents.
pub(crate) type Ids = Arc<RoaringBitmap>;

/// Estimates the memory of sets. Measuring them would cost a walk through each.
fn bitmap_bytes(bitmaps: usize, members: usize) -> usize {
    bitmaps * 160 + members * 4
}
