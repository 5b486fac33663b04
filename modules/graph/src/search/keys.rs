//! The keys of the indexes, and reads of their entries in the tree.

use std::ops::{ControlFlow, Range};

use ferrokit_cypher::Result;
use ferrokit_cypher::graph::Host;

use crate::run::{Entries, damaged};

const ENTRIES_PER_READ: usize = 256;
const BYTES_PER_READ: usize = 64 << 10;

/// Takes a key and its value. It may use the entries, but must not change the tree.
type Visit<'v> = dyn FnMut(&mut Entries<'_, '_>, &[u8], &[u8]) -> Result<()> + 'v;

/// The prefix of all keys of an index.
pub(super) fn index(number: u32) -> Vec<u8> {
    with_id(b"S", number)
}

/// The prefix of the keys of which each indexed node or edge has one.
pub(super) fn members(number: u32) -> Vec<u8> {
    of(number, b'm', &[])
}

pub(super) fn of(number: u32, tag: u8, rest: &[u8]) -> Vec<u8> {
    [b"S", &number.to_be_bytes()[..], &[tag], rest].concat()
}

pub(super) fn with_id(prefix: &[u8], id: u32) -> Vec<u8> {
    [prefix, &id.to_be_bytes()].concat()
}

/// The id with which a key ends.
pub(super) fn id_in(key: &[u8]) -> Result<u32> {
    key.last_chunk().copied().map(u32::from_be_bytes).ok_or_else(damaged)
}

/// The numbers of which a value consists.
pub(super) fn numbers_in(value: &[u8]) -> impl ExactSizeIterator<Item = u32> {
    value.as_chunks().0.iter().copied().map(u32::from_le_bytes)
}

/// Visits entries of the tree, and notes the work.
pub(super) fn visit(
    entries: &mut Entries<'_, '_>,
    mut ranks: Range<usize>,
    visit: &mut Visit<'_>,
) -> Result<()> {
    let mut bytes = Vec::new();
    let mut places = Vec::new();
    while !ranks.is_empty() {
        bytes.clear();
        let end = ranks.end.min(ranks.start + ENTRIES_PER_READ);
        entries.tree_visit(ranks.start..end, &mut |key, value| {
            let start = bytes.len();
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);
            places.push((start..bytes.len(), key.len()));
            let is_full = bytes.len() >= BYTES_PER_READ;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if places.is_empty() {
            return Err(damaged());
        }
        ranks.start += places.len();
        entries.work(bytes.len() / 8)?;
        for (place, key_len) in places.drain(..) {
            let (key, value) = bytes[place].split_at(key_len);
            visit(entries, key, value)?;
        }
    }
    Ok(())
}
