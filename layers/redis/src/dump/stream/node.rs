//! A node of a stream: a listpack of consecutive entries, whose ids are relative to a base id.
//!
//! | part | items |
//! |---|---|
//! | header | counts of live entries, deleted entries and shared field names; those names; 0 |
//! | each entry | flags; the two parts of the id; its fields; the count of these items |
//! | fields with the shared names | the values |
//! | other fields | their count; names and values in turn |

use crate::datatypes::streams::StreamEntry;
use crate::dump::budget::Budget;
use crate::dump::listpack::{ListpackReader, ListpackWriter};
use crate::dump::packed::Item;
use crate::dump::{DumpError, require};
use crate::layout::stream_id::StreamId;

const DELETED: i64 = 1;
const SHARES_NAMES: i64 = 2;
/// Redis keeps restored nodes as they are, so they get about the size that it uses by default.
const ENTRIES_MAX: usize = 100;
const BYTES_MAX: usize = 4096;

/// Appends the live entries of a node to those of the previous nodes.
pub(super) fn read(
    bytes: &[u8],
    base: StreamId,
    budget: &mut Budget,
    entries: &mut Vec<StreamEntry>,
) -> Result<(), DumpError> {
    let mut node = ListpackReader::new(bytes)?;
    let live = node.size()?;
    let deleted = node.size()?;
    let shared_count = node.size()?;
    let shared_names = node.clone();
    for _ in 0..shared_count {
        node.item()?;
    }
    require(node.integer()? == 0)?;
    for _ in 0..live.saturating_add(deleted) {
        let start = node.position();
        let flags = node.integer()?;
        let is_live = flags & DELETED == 0;
        let shares_names = flags & SHARES_NAMES != 0;
        let id = StreamId {
            millis: base.millis.wrapping_add_signed(node.integer()?),
            sequence: base.sequence.wrapping_add_signed(node.integer()?),
        };
        let count = if shares_names { shared_count } else { node.size()? };
        let mut names = shared_names.clone();
        let mut fields = Vec::new();
        for _ in 0..count {
            let name = if shares_names { names.item()? } else { node.item()? };
            let value = node.item()?;
            if is_live {
                fields.push((copy(name, budget)?, copy(value, budget)?));
            }
        }
        let items = node.position() - start;
        require(node.size()? == items)?;
        if is_live {
            require(count > 0 && entries.last().map(|last| last.id).unwrap_or_default() < id)?;
            budget.spend(&[], size_of::<StreamEntry>())?;
            fields.shrink_to_fit();
            entries.push(StreamEntry { id, fields });
        }
    }
    node.finish()
}

fn copy(item: Item<'_>, budget: &mut Budget) -> Result<Vec<u8>, DumpError> {
    let mut scratch = Vec::new();
    let text = item.text(&mut scratch);
    budget.spend(text, size_of::<Vec<u8>>())?;
    Ok(text.to_vec())
}

/// Decides, entry by entry, where nodes begin.
#[derive(Default)]
pub(crate) struct Divider {
    entries: usize,
    bytes: usize,
}

impl Divider {
    /// Counts the next entry, whose fields have so many bytes. Returns whether it begins a node.
    pub(crate) fn begins_node(&mut self, bytes: usize) -> bool {
        let fits = (1..ENTRIES_MAX).contains(&self.entries) && self.bytes + bytes <= BYTES_MAX;
        if !fits {
            *self = Self::default();
        }
        self.entries += 1;
        self.bytes += bytes;
        !fits
    }
}

/// Divides entries into nodes, none of them empty.
pub(super) fn split(entries: &[StreamEntry]) -> Vec<&[StreamEntry]> {
    let bytes_of = |entry: &StreamEntry| -> usize {
        entry.fields.iter().map(|(name, value)| name.len() + value.len()).sum()
    };
    let mut divider = Divider::default();
    if let Some(first) = entries.first() {
        divider.begins_node(bytes_of(first));
    }
    entries.chunk_by(|_, next| !divider.begins_node(bytes_of(next))).collect()
}

/// Returns a node whose first entry gives the base id and the shared names. `None` if it is too
/// large.
pub(super) fn write(entries: &[StreamEntry]) -> Option<Vec<u8>> {
    let first = entries.first()?;
    let mut node = ListpackWriter::default();
    for count in [entries.len(), 0, first.fields.len()] {
        node.push_integer(count as i64);
    }
    names_of(first).for_each(|name| node.push(name));
    node.push_integer(0);
    for entry in entries {
        let start = node.position();
        let shares_names = names_of(entry).eq(names_of(first));
        node.push_integer(if shares_names { SHARES_NAMES } else { 0 });
        node.push_integer(entry.id.millis.wrapping_sub(first.id.millis) as i64);
        node.push_integer(entry.id.sequence.wrapping_sub(first.id.sequence) as i64);
        if !shares_names {
            node.push_integer(entry.fields.len() as i64);
        }
        for (name, value) in &entry.fields {
            if !shares_names {
                node.push(name);
            }
            node.push(value);
        }
        node.push_integer((node.position() - start) as i64);
    }
    node.finish()
}

fn names_of(entry: &StreamEntry) -> impl Iterator<Item = &[u8]> {
    entry.fields.iter().map(|(name, _)| name.as_slice())
}
