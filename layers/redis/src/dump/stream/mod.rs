//! Streams in payloads: the [`node`]s with the entries, then ids and counters, then the [`group`]s.
//!
//! An id is either two numbers in the form of lengths, or *raw*: 16 bytes, big-endian.

pub(crate) mod group;
pub(crate) mod node;
pub(crate) mod producers;

use ferrokit_primitives::sort;

use super::Pacer;
use super::budget::Budget;
use super::source::Source;
use super::type_bytes::{STREAM_1, STREAM_2, STREAM_3, redis};
use super::{
    Compression, Dialect, DumpError, Input, packed, push_len, push_number, push_string, require,
};
use crate::datatypes::streams::idempotence::Idempotence;
use crate::datatypes::streams::transfer::Counters;
use crate::datatypes::streams::{Additions, StreamContents, StreamEntry};
use crate::layout::stream_id::StreamId;

const RAW_ID_BYTES: usize = 16;

/// The revisions of the encoding. Each adds to the previous one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Revision {
    /// Redis 5.0 to 6.2.
    First,
    /// Redis 7.0: the counters from which the lag of a group is computed.
    WithCounters,
    /// Redis 7.2: when each consumer last got an entry.
    WithActiveTimes,
    /// Redis 8.6: what `XADD ... IDMP` remembers of its producers.
    WithProducers,
    /// Redis 8.8: the pending entries that XNACK has released.
    WithReleased,
}

impl Revision {
    /// The revision that a byte names, if it names a stream.
    pub(crate) fn of(type_byte: u8, dialect: Dialect) -> Option<Self> {
        match (type_byte, dialect) {
            (STREAM_1, _) => Some(Self::First),
            (STREAM_2, _) => Some(Self::WithCounters),
            (STREAM_3, _) => Some(Self::WithActiveTimes),
            (redis::STREAM_4, Dialect::Redis) => Some(Self::WithProducers),
            (redis::STREAM_5, Dialect::Redis) => Some(Self::WithReleased),
            _ => None,
        }
    }
}

/// Reads the nodes of a stream one by one, and checks that they fit together.
pub(crate) struct NodeReader {
    nodes_left: u64,
    previous_base: Option<StreamId>,
    /// Of the entries so far.
    seen: Counters,
}

impl NodeReader {
    pub(crate) fn begin(input: &mut impl Source) -> Result<Self, DumpError> {
        Ok(Self { nodes_left: input.number()?, previous_base: None, seen: Counters::default() })
    }

    /// Appends the entries of the next node. Returns `false` if there is none. Without a budget for
    /// the whole stream, the node gets that of a payload of its size.
    pub(crate) fn read(
        &mut self,
        input: &mut impl Source,
        budget: Option<&mut Budget>,
        entries: &mut Vec<StreamEntry>,
    ) -> Result<bool, DumpError> {
        let Some(nodes_left) = self.nodes_left.checked_sub(1) else { return Ok(false) };
        self.nodes_left = nodes_left;
        let base = take_raw_id(&mut Input(&input.string(RAW_ID_BYTES)?))?;
        require(self.previous_base.replace(base) < Some(base))?;
        let bytes = input.string(packed::BYTES_MAX)?;
        let mut own = Budget::new(bytes.len(), usize::MAX);
        let known = entries.len();
        node::read(&bytes, base, budget.unwrap_or(&mut own), entries)?;
        for entry in &entries[known..] {
            require(self.seen.last_id < entry.id)?;
            if self.seen.len == 0 {
                self.seen.first_id = entry.id;
            }
            self.seen.last_id = entry.id;
            self.seen.len += 1;
        }
        Ok(true)
    }

    /// Reads the ids and counters that follow the last node.
    pub(crate) fn finish(
        self,
        input: &mut impl Source,
        revision: Revision,
    ) -> Result<Counters, DumpError> {
        let mut counters = self.seen;
        require(input.len()? == counters.len)?;
        counters.last_id = take_id(input)?;
        require(self.seen.last_id <= counters.last_id)?;
        if revision >= Revision::WithCounters {
            // The first id is known from the entries.
            take_id(input)?;
            counters.max_deleted_id = take_id(input)?;
            counters.entries_added = input.number()?;
        } else {
            counters.entries_added = counters.len as u64;
        }
        Ok(counters)
    }
}

/// Reads a stream. Entries, groups, consumers and deliveries are returned in ascending order.
pub(super) async fn read(
    input: &mut Input<'_>,
    budget: &mut Budget,
    revision: Revision,
) -> Result<(StreamContents, Additions), DumpError> {
    let mut entries = Vec::new();
    let mut nodes = NodeReader::begin(input)?;
    let mut pacer = Pacer::default();
    let mut unread = input.0.len();
    while nodes.read(input, Some(budget), &mut entries)? {
        pacer.spend(unread - input.0.len()).await;
        unread = input.0.len();
    }
    let counters = nodes.finish(input, revision)?;
    let mut groups = Vec::new();
    let mut additions = Additions::default();
    for _ in 0..input.len()? {
        let (group, released) = group::read(input, budget, revision, &counters)?;
        if !released.is_empty() {
            additions.released.insert(group.name.clone(), released);
        }
        groups.push(group);
    }
    sort::by(&mut groups, |a, b| a.name.cmp(&b.name));
    require(groups.is_sorted_by(|a, b| a.name < b.name))?;
    additions.idempotence = producers::read(input, budget, revision)?;
    let Counters { last_id, max_deleted_id, entries_added, .. } = counters;
    Ok((StreamContents { entries, last_id, max_deleted_id, entries_added, groups }, additions))
}

/// Appends a stream as Redis 7.2 does, or with additions as Redis 8.8 does. `None` if an entry is too
/// large for a node.
pub(super) fn write(
    out: &mut Vec<u8>,
    stream: &StreamContents,
    additions: Option<&Additions>,
) -> Option<()> {
    let nodes = node::split(&stream.entries);
    push_len(out, nodes.len());
    for entries in nodes {
        push_node(out, entries)?;
    }
    let StreamContents { last_id, max_deleted_id, entries_added, .. } = *stream;
    let len = stream.entries.len();
    let first_id = stream.entries.first().map(|first| first.id).unwrap_or_default();
    push_counters(out, &Counters { len, first_id, last_id, max_deleted_id, entries_added });
    push_len(out, stream.groups.len());
    for group in &stream.groups {
        let released =
            additions.map(|it| it.released.get(&group.name).map_or(&[][..], Vec::as_slice));
        group::write(out, group, released);
    }
    if let Some(additions) = additions {
        producers::write(out, additions.idempotence.as_ref().unwrap_or(&Idempotence::UNUSED));
    }
    Some(())
}

/// Appends a node with its base id. `None` if it is empty or too large.
pub(crate) fn push_node(out: &mut Vec<u8>, entries: &[StreamEntry]) -> Option<()> {
    push_string(out, &entries.first()?.id.key(), Compression::None);
    // Compression on top of shared names could exceed the budget of the reader.
    push_string(out, &node::write(entries)?, Compression::None);
    Some(())
}

pub(crate) fn push_counters(out: &mut Vec<u8>, counters: &Counters) {
    push_len(out, counters.len);
    push_id(out, counters.last_id);
    push_id(out, counters.first_id);
    push_id(out, counters.max_deleted_id);
    push_number(out, counters.entries_added);
}

fn take_id(input: &mut impl Source) -> Result<StreamId, DumpError> {
    Ok(StreamId { millis: input.number()?, sequence: input.number()? })
}

fn push_id(out: &mut Vec<u8>, id: StreamId) {
    push_number(out, id.millis);
    push_number(out, id.sequence);
}

pub(crate) fn take_raw_id(input: &mut impl Source) -> Result<StreamId, DumpError> {
    let millis = u64::from_be_bytes(input.array()?);
    Ok(StreamId { millis, sequence: u64::from_be_bytes(input.array()?) })
}
