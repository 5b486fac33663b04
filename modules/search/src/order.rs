//! [`SortBy`]: a property to sort by, and [`SortKey`]: its value in one row.

use std::cmp::Ordering;

use ferrokit_module::Result;

use crate::codec::{Decoder, Encoder};
use crate::value::{Row, Value};
use crate::words::Words;

/// A property to sort by. Rows that lack it come last in either direction. Of a list, the first
/// element counts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SortBy {
    /// Its name, without `@`.
    pub property: String,
    /// Whether the greatest value comes first.
    pub is_descending: bool,
}

impl SortBy {
    /// The least value first.
    pub fn ascending(property: &str) -> Self {
        Self { property: property.to_owned(), is_descending: false }
    }

    /// The greatest value first.
    pub fn descending(property: &str) -> Self {
        Self { property: property.to_owned(), is_descending: true }
    }

    pub(crate) fn parse(words: &mut Words<'_>) -> Result<Self> {
        Ok(Self {
            property: words.property()?,
            is_descending: !words.take("ASC") && words.take("DESC"),
        })
    }

    pub(crate) fn key_of(&self, row: &Row) -> SortKey {
        SortKey {
            value: row.value(&self.property).first().clone(),
            is_descending: self.is_descending,
        }
    }
}

/// The lesser key comes first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SortKey {
    pub(crate) value: Value,
    pub(crate) is_descending: bool,
}

impl SortKey {
    pub(crate) fn ascending(value: Value) -> Self {
        Self { value, is_descending: false }
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.flag(self.is_descending);
        self.value.encode(out);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self { is_descending: input.flag()?, value: Value::decode(input)? })
    }
}

impl Ord for SortKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let order = self.value.cmp(&other.value);
        let order = if self.is_descending { order.reverse() } else { order };
        self.value.is_null().cmp(&other.value.is_null()).then(order)
    }
}

impl PartialOrd for SortKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
