//! The rows of [tables](crate::table), as bytes. `docs/tables.md` of this crate has the design.
//!
//! Every operation on a table is one [`Read`], and then at most one [`Change`] that depends on what
//! the read has [`Found`]. On the store and in a locking transaction both go straight to the
//! [stored] table. An optimistic transaction keeps its changes in a [`Draft`], and its reads in a
//! [`ReadSet`].
//!
//! Nothing here is generic, so a program compiles it once for all its tables.

mod change_counts;
mod draft;
mod read_set;
mod schema;
mod span;
pub(crate) mod stored;

use bytes::Bytes;

pub(crate) use self::change_counts::ChangeCounts;
pub(crate) use self::draft::{Draft, Edit};
pub(crate) use self::read_set::ReadSet;
pub(crate) use self::schema::Schema;
pub(crate) use self::span::Span;
use crate::{End, Result};

/// A key and its value.
pub(crate) type Row = (Bytes, Bytes);

/// What an operation reads.
pub(crate) enum Read {
    Nothing,
    /// Whether the table exists, and with which types.
    Schema,
    /// The number of rows.
    Len,
    /// The number of rows with this key, which is 0 or 1.
    Contains(Bytes),
    Row(Bytes),
    /// Up to `limit` rows, and at least one if the span has any.
    Rows {
        span: Span,
        from: End,
        limit: usize,
    },
}

/// The result of a [`Read`]. The fields that it has not asked for are empty.
#[derive(Default, PartialEq)]
pub(crate) struct Found {
    pub(crate) schema: Option<Schema>,
    pub(crate) count: usize,
    pub(crate) rows: Vec<Row>,
    /// The part of the span that may have further rows.
    pub(crate) rest: Option<Span>,
}

/// What an operation writes.
pub(crate) enum Change {
    /// Stores rows. An absent table is created with this schema.
    Insert(Schema, Vec<Row>),
    Remove(Bytes),
    RemoveSpan(Span),
    DropTable,
}

/// Chooses the change of an operation. No other writer comes between the read and that change.
pub(crate) type Decide<'a> = Box<dyn FnOnce(&Found) -> Result<Option<Change>> + Send + 'a>;

/// One operation on a table.
pub(crate) struct Request<'a> {
    /// The types that the table must have if it exists. `None` accepts any.
    pub(crate) expected: Option<&'a Schema>,
    pub(crate) read: Read,
    /// `None` if the operation only reads.
    pub(crate) decide: Option<Decide<'a>>,
}

impl Request<'_> {
    /// Fails unless the table has the expected types.
    pub(crate) fn check(&self, name: &[u8], actual: Option<&Schema>) -> Result<()> {
        self.expected.zip(actual).map_or(Ok(()), |(expected, actual)| actual.check(name, expected))
    }
}
