//! [`ReadSet`]: what an optimistic transaction has read of one table.
//!
//! The commit compares these parts of the transaction's snapshot with the current table. Pages play
//! no role in that, so writers of other rows cause no conflict.

use std::collections::BTreeSet;

use ferrokit_redis::Result;
use ferrokit_redis::types::ValueReader;

use super::span::SpanSet;
use super::{Edit, Found, Read, Schema, Span, stored};
use crate::End;
use crate::scan::CHUNK_ENTRIES;

/// A transaction that reads more separate spans depends on the whole table.
const SPANS_MAX: usize = 1 << 16;

pub(crate) struct ReadSet {
    /// The schema in the snapshot. `None` if the table is absent there.
    original: Option<Schema>,
    /// The types that the first operation expected.
    expected: Option<Schema>,
    has_read_schema: bool,
    has_read_len: bool,
    rows: SpanSet,
    /// The spans that the transaction has written. The length that it sees depends on how many
    /// stored rows each has replaced.
    written: BTreeSet<Span>,
}

impl ReadSet {
    pub(crate) fn new(table: &ValueReader<'_>) -> Self {
        Self {
            original: stored::schema(table),
            expected: None,
            has_read_schema: false,
            has_read_len: false,
            rows: SpanSet::default(),
            written: BTreeSet::new(),
        }
    }

    pub(crate) fn was_absent(&self) -> bool {
        self.original.is_none()
    }

    /// Whether the table has left the snapshot, as it does when its key expires.
    pub(crate) fn has_lost(&self, snapshot: &ValueReader<'_>) -> bool {
        self.original.is_some() && !snapshot.exists()
    }

    pub(crate) fn note_types(&mut self, expected: Option<&Schema>) {
        match &self.expected {
            None => self.expected = expected.cloned(),
            Some(first) => self.has_read_schema |= Some(first) != expected,
        }
    }

    pub(crate) fn note_read(&mut self, read: &Read, found: &Found) {
        match read {
            Read::Nothing => {}
            Read::Schema => self.has_read_schema = true,
            Read::Len => self.has_read_len = true,
            Read::Contains(key) | Read::Row(key) => self.rows.insert(Span::only(key)),
            Read::Rows { span, from, .. } => match (found.rows.last(), &found.rest) {
                (Some((last, _)), Some(_)) => self.rows.insert(span.through(last, *from)),
                _ => self.rows.insert(span.clone()),
            },
        }
        if self.rows.len() > SPANS_MAX {
            self.rows.insert(Span::ALL);
        }
    }

    pub(crate) fn note_edit(&mut self, edit: &Edit) {
        let room = SPANS_MAX - self.written.len();
        self.written.extend(edit.spans().take(room));
    }

    /// Whether every check of the types would have the same result on the current table. Two
    /// transactions may both create a table, if they give it the same types.
    pub(crate) fn has_same_schema(&self, current: &ValueReader<'_>) -> bool {
        let schema = stored::schema(current);
        schema == self.original
            || self.original.is_none() && !self.has_read_schema && schema == self.expected
    }

    /// Whether every read of rows would have the same result on the current table.
    pub(crate) async fn has_same_rows(
        &self,
        snapshot: &mut ValueReader<'_>,
        current: &mut ValueReader<'_>,
    ) -> Result<bool> {
        if self.has_read_len {
            if snapshot.tree_len() != current.tree_len() {
                return Ok(false);
            }
            if self.written.len() == SPANS_MAX {
                return are_equal(snapshot, current, Span::ALL).await;
            }
            for span in &self.written {
                let replaced = stored::ranks(snapshot, span).await?.len();
                if replaced != stored::ranks(current, span).await?.len() {
                    return Ok(false);
                }
            }
        }
        for span in self.rows.iter() {
            if !are_equal(snapshot, current, span).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

async fn are_equal(a: &mut ValueReader<'_>, b: &mut ValueReader<'_>, span: Span) -> Result<bool> {
    let mut rest = Some(span);
    while let Some(span) = rest {
        let chunk = stored::rows(a, &span, End::Front, CHUNK_ENTRIES).await?;
        if chunk != stored::rows(b, &span, End::Front, CHUNK_ENTRIES).await? {
            return Ok(false);
        }
        rest = chunk.rest;
    }
    Ok(true)
}
