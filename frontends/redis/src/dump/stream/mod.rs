//! Streams in payloads: the [`node`]s with the entries, then ids and counters, then the [`group`]s.
//!
//! An id is either two numbers in the form of lengths, or *raw*: 16 bytes, big-endian.

mod group;
mod node;

use super::budget::Budget;
use super::{Compression, DumpError, Input, packed, push_len, push_number, push_string, require};
use crate::streams::{StreamContents, StreamId};

const RAW_ID_BYTES: usize = 16;

/// The revisions of the encoding. Each adds to the previous one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Revision {
    /// Redis 5.0 to 6.2.
    First,
    /// Redis 7.0: the counters from which the lag of a group is computed.
    WithCounters,
    /// Redis 7.2: when each consumer last got an entry.
    WithActiveTimes,
}

/// Reads a stream. Entries, groups, consumers and deliveries are returned in ascending order.
pub(super) fn read(
    mut input: Input<'_>,
    mut budget: Budget,
    revision: Revision,
) -> Result<StreamContents, DumpError> {
    let mut stream = StreamContents::default();
    let mut previous_base = None;
    for _ in 0..input.len()? {
        let base = take_raw_id(&mut Input(&input.string(RAW_ID_BYTES)?))?;
        require(previous_base.replace(base) < Some(base))?;
        node::read(&input.string(packed::BYTES_MAX)?, base, &mut budget, &mut stream.entries)?;
    }
    require(input.len()? == stream.entries.len())?;
    stream.last_id = take_id(&mut input)?;
    require(stream.entries.last().is_none_or(|last| last.id <= stream.last_id))?;
    if revision >= Revision::WithCounters {
        // The first id is known from the entries.
        take_id(&mut input)?;
        stream.max_deleted_id = take_id(&mut input)?;
        stream.entries_added = input.number()?;
    } else {
        stream.entries_added = stream.entries.len() as u64;
    }
    for _ in 0..input.len()? {
        let group = group::read(&mut input, &mut budget, revision, &stream)?;
        stream.groups.push(group);
    }
    stream.groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    require(stream.groups.is_sorted_by(|a, b| a.name < b.name))?;
    Ok(stream)
}

/// Appends a stream in the latest revision. `None` if an entry is too large for a node.
pub(super) fn write(out: &mut Vec<u8>, stream: &StreamContents) -> Option<()> {
    let nodes = node::split(&stream.entries);
    push_len(out, nodes.len());
    for entries in nodes {
        push_string(out, &raw_id(entries.first()?.id), Compression::None);
        // Compression on top of shared names could exceed the budget of the reader.
        push_string(out, &node::write(entries)?, Compression::None);
    }
    push_len(out, stream.entries.len());
    push_id(out, stream.last_id);
    push_id(out, stream.entries.first().map(|first| first.id).unwrap_or_default());
    push_id(out, stream.max_deleted_id);
    push_number(out, stream.entries_added);
    push_len(out, stream.groups.len());
    for group in &stream.groups {
        group::write(out, group);
    }
    Some(())
}

fn take_id(input: &mut Input<'_>) -> Result<StreamId, DumpError> {
    Ok(StreamId { millis: input.number()?, sequence: input.number()? })
}

fn push_id(out: &mut Vec<u8>, id: StreamId) {
    push_number(out, id.millis);
    push_number(out, id.sequence);
}

fn take_raw_id(input: &mut Input<'_>) -> Result<StreamId, DumpError> {
    let millis = u64::from_be_bytes(input.array()?);
    Ok(StreamId { millis, sequence: u64::from_be_bytes(input.array()?) })
}

fn raw_id(id: StreamId) -> [u8; RAW_ID_BYTES] {
    ((u128::from(id.millis) << 64) | u128::from(id.sequence)).to_be_bytes()
}
