//! The entries of a stream, in a [`Deque`].
//!
//! ```text
//! key   = millis (8) sequence (8)           big-endian
//! value = node (len name len value)*        numbers are unsigned LEB128
//! ```

use std::ops::{ControlFlow, Range, RangeInclusive};

use ferrokit_primitives::compiled_once;
use ferrokit_primitives::leb128;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;
use smallvec::SmallVec;

use super::node::NODE_BYTES_MAX;
use super::shared;
use super::state::State;
use super::trim::Run;
use crate::collection::{Collection, Deque, End};
use crate::drafts::UNCOPIED_BYTES_MIN;
use crate::layout::element::{Element, encode_in_place, push_number};
use crate::layout::stream_id::StreamId;

/// A removal of up to this many entries visits them all to count their nodes.
pub(super) const COUNTED_ENTRIES_MAX: usize = 256;

/// Receives the entries of a stream.
pub type VisitEntries<'a, T = ()> = dyn FnMut(EntryRef<'_>) -> T + Send + 'a;

/// An entry of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct StreamEntry {
    /// Its id.
    pub id: StreamId,
    /// Names and values, in the order in which they were given. A name may repeat.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

impl StreamEntry {
    /// The memory that it takes in a list.
    pub(crate) fn held_bytes(&self) -> usize {
        let bytes_of = |(name, value): &(Vec<u8>, Vec<u8>)| name.len() + value.len();
        let fields = self.fields.iter().map(|field| size_of_val(field) + bytes_of(field));
        Holding::bytes_of_copy(fields.sum())
    }
}

/// An entry that is borrowed from its stream.
#[derive(Debug, Clone, Copy)]
pub struct EntryRef<'a> {
    /// Its id.
    pub id: StreamId,
    field_count: usize,
    encoded_fields: &'a [u8],
}

impl<'a> EntryRef<'a> {
    /// Returns the names and values.
    pub fn fields(self) -> impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> {
        let mut rest = self.encoded_fields;
        (0..self.field_count).map(move |_| take_field(&mut rest).unwrap_or_default())
    }

    pub(super) fn without_fields(id: StreamId) -> Self {
        Self { id, field_count: 0, encoded_fields: &[] }
    }

    fn decode(element: Element<'a>) -> Option<Self> {
        let mut rest = element.value;
        let id = StreamId::of_key(element.key)?;
        let _node = leb128::take(&mut rest)?;
        let mut entry = Self { id, field_count: 0, encoded_fields: rest };
        while !rest.is_empty() {
            take_field(&mut rest)?;
            entry.field_count += 1;
        }
        Some(entry)
    }
}

impl From<EntryRef<'_>> for StreamEntry {
    fn from(entry: EntryRef<'_>) -> Self {
        let fields = entry.fields().map(|(name, value)| (name.to_vec(), value.to_vec()));
        Self { id: entry.id, fields: fields.collect() }
    }
}

/// Adds an entry whose id is above all others.
pub(super) fn append(
    stream: &mut Collection<'_>,
    state: &mut State,
    id: StreamId,
    fields: &[(&[u8], &[u8])],
) -> impl Future<Output = Result<()>> {
    compiled_once(async move {
        let bytes: u64 = fields.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum();
        if bytes > NODE_BYTES_MAX {
            return Err(Refusal::text("ERR Elements are too large to be stored"));
        }
        if !state.last_node.has_room(stream.store(), bytes) {
            state.last_node.entries = 0;
            state.nodes = state.nodes.saturating_add(1);
        }
        state.last_node.add(id, fields);
        if Deque::len(stream) == 0 {
            state.first_id = id;
        }
        state.last_id = id;
        state.entries_added = state.entries_added.wrapping_add(1);
        let mut encoded = match encode(state.last_node.number, fields) {
            long if long.len() >= UNCOPIED_BYTES_MIN => encode_in_place(&id.key(), long.into_vec()),
            short => Element::new(&id.key(), &short).encode(),
        };
        Deque::push_encoded(stream, End::Back, &mut encoded).await
    })
}

/// Adds an entry that belongs at this rank. It joins the node of the next one.
pub(super) async fn insert(
    stream: &mut Collection<'_>,
    state: &mut State,
    (rank, id): (usize, StreamId),
    fields: &[(&[u8], &[u8])],
) -> Result<()> {
    if rank == Deque::len(stream) {
        let last_id = state.last_id.max(id);
        append(stream, state, id, fields).await?;
        state.last_id = last_id;
        return Ok(());
    }
    state.first_id = state.first_id.min(id);
    state.entries_added = state.entries_added.wrapping_add(1);
    state.front = Run::default();
    let value = encode(label_at(stream, rank).await?.node, fields);
    Deque::insert_with_key(stream, rank, Element::new(&id.key(), &value)).await
}

/// Removes one or more entries that the stream has.
pub(super) async fn remove(
    stream: &mut Collection<'_>,
    state: &mut State,
    ranks: Range<usize>,
) -> Result<()> {
    stream
        .describe_for_merge_by_reading(|stream| shared::describe_removal(stream, ranks.clone()))
        .await?;
    if ranks.start == 0
        && ranks.len() > COUNTED_ENTRIES_MAX
        && skip_front(stream, state, ranks.end).await?
    {
        return Deque::remove_range(stream, ranks).await;
    }
    // A node survives if one of the two neighbours belongs to it.
    let with_neighbours = ranks.start.saturating_sub(1)..ranks.end + 1;
    let mut rank = with_neighbours.start;
    let mut next_id = None;
    let mut seen = NodeCount::default();
    let mut kept = NodeCount::default();
    let mut count = |entry: Label| {
        seen.add(entry.node);
        if !ranks.contains(&rank) {
            kept.add(entry.node);
        }
        next_id = (rank == ranks.end).then_some(entry.id);
        rank += 1;
        ControlFlow::Continue(())
    };
    search_labels(stream, with_neighbours, End::Front, &mut count).await?;
    state.nodes = state.nodes.saturating_sub(seen.nodes - kept.nodes);
    state.front = Run::default();
    if ranks.start == 0 {
        state.first_id = next_id.unwrap_or_default();
    }
    if seen.last != kept.last {
        state.last_node.entries = 0;
    }
    Deque::remove_range(stream, ranks).await
}

/// Gives the state what it has without the first `count` entries, if that is possible without a
/// visit of them. It is not after XDEL has emptied a node between others.
async fn skip_front(stream: &mut Collection<'_>, state: &mut State, count: usize) -> Result<bool> {
    let len = Deque::len(stream);
    if count == len {
        state.nodes = 0;
        state.first_id = StreamId::default();
        state.last_node.entries = 0;
    } else {
        let first = label_at(stream, 0).await?;
        let last = label_at(stream, len - 1).await?;
        if last.node.wrapping_sub(first.node).wrapping_add(1) != state.nodes {
            return Ok(false);
        }
        let next = label_at(stream, count).await?;
        state.nodes = last.node.wrapping_sub(next.node).wrapping_add(1);
        state.first_id = next.id;
    }
    state.front = Run::default();
    Ok(true)
}

/// Returns the rank of the first entry of the node that has the entry with this rank.
pub(super) async fn start_of_node(stream: &mut Collection<'_>, rank: usize) -> Result<usize> {
    let mut node = None;
    let mut start = rank + 1;
    let mut step_back = |label: Label| {
        if *node.get_or_insert(label.node) != label.node {
            return ControlFlow::Break(());
        }
        start -= 1;
        ControlFlow::Continue(())
    };
    search_labels(stream, 0..rank + 1, End::Back, &mut step_back).await?;
    Ok(start)
}

/// An entry without its fields.
#[derive(Clone, Copy)]
pub(super) struct Label {
    pub(super) id: StreamId,
    pub(super) node: u64,
}

pub(super) async fn label_at(stream: &mut Collection<'_>, rank: usize) -> Result<Label> {
    let mut found = None;
    let mut keep = |label: Label| {
        found = Some(label);
        ControlFlow::Break(())
    };
    search_labels(stream, rank..rank + 1, End::Front, &mut keep).await?;
    found.ok_or_else(|| stream.damaged())
}

/// Like [`search`], for a visitor that needs no fields.
pub(super) async fn search_labels(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    visit: &mut (dyn FnMut(Label) -> ControlFlow<()> + Send),
) -> Result<()> {
    let mut is_damaged = false;
    let mut decode = |mut element: Element<'_>| {
        let Some((id, node)) = StreamId::of_key(element.key).zip(leb128::take(&mut element.value))
        else {
            is_damaged = true;
            return ControlFlow::Break(());
        };
        visit(Label { id, node })
    };
    Deque::visit_starts(stream, ranks, from, 0, &mut decode).await?;
    if is_damaged { Err(stream.damaged()) } else { Ok(()) }
}

/// Returns the rank of an entry as a range, if the stream has the entry.
pub(super) async fn find(
    stream: &mut Collection<'_>,
    id: StreamId,
) -> Result<Option<Range<usize>>> {
    let (rank, is_found) = Deque::rank(stream, &id.key()).await?;
    Ok(is_found.then_some(rank..rank + 1))
}

/// Returns how many entries have a lower id. Beyond the ends of the stream, no page is read.
pub(super) async fn count_below(
    stream: &mut Collection<'_>,
    state: &State,
    id: StreamId,
) -> Result<usize> {
    if id <= state.first_id {
        Ok(0)
    } else if id > state.last_id {
        Ok(Deque::len(stream))
    } else {
        Ok(Deque::rank(stream, &id.key()).await?.0)
    }
}

/// Visits up to `count` entries from one end of a range, and returns how many.
pub(super) async fn visit_ids(
    stream: &mut Collection<'_>,
    ids: RangeInclusive<StreamId>,
    from: End,
    count: usize,
    visit: &mut VisitEntries<'_>,
) -> Result<usize> {
    let state = State::of(stream)?;
    let start = count_below(stream, &state, *ids.start()).await?;
    let end = match ids.end().successor() {
        Some(beyond) => count_below(stream, &state, beyond).await?,
        None => Deque::len(stream),
    };
    let part = from.ranks(count, end.saturating_sub(start));
    visit_ranks(stream, start + part.start..start + part.end, from, visit).await?;
    Ok(part.len())
}

/// Visits up to `count` entries that follow an id, and returns how many.
pub(super) async fn visit_after(
    stream: &mut Collection<'_>,
    id: StreamId,
    count: usize,
    visit: &mut VisitEntries<'_>,
) -> Result<usize> {
    let Some(first) = id.successor() else { return Ok(0) };
    visit_ids(stream, first..=StreamId::MAX, End::Front, count, visit).await
}

/// Returns copies of up to `count` entries at an end.
pub(super) async fn copy(
    stream: &mut Collection<'_>,
    end: End,
    count: usize,
) -> Result<Vec<StreamEntry>> {
    let ranks = end.ranks(count, Deque::len(stream));
    let mut copies = Vec::new();
    let mut memory = Holding::default();
    let mut keep = |entry: EntryRef<'_>| {
        let copy = StreamEntry::from(entry);
        memory.note(copy.held_bytes());
        copies.push(copy);
    };
    visit_ranks(stream, ranks, end, &mut keep).await?;
    Ok(copies)
}

/// Visits the entries with these ranks, as far as the stream has them.
pub(super) fn visit_ranks(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    visit: &mut VisitEntries<'_>,
) -> impl Future<Output = Result<()>> {
    compiled_once(async move {
        let mut visit = |entry: EntryRef<'_>| {
            visit(entry);
            ControlFlow::Continue(())
        };
        search(stream, ranks, from, &mut visit).await
    })
}

/// Like [`visit_ranks`], but the visitor can end the visit.
pub(super) fn search(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    visit: &mut VisitEntries<'_, ControlFlow<()>>,
) -> impl Future<Output = Result<()>> {
    compiled_once(async move {
        let mut is_damaged = false;
        let mut decode = |element: Element<'_>| {
            let Some(entry) = EntryRef::decode(element) else {
                is_damaged = true;
                return ControlFlow::Break(());
            };
            visit(entry)
        };
        Deque::visit(stream, ranks, from, &mut decode).await?;
        if is_damaged { Err(stream.damaged()) } else { Ok(()) }
    })
}

/// Counts the different nodes of ascending entries.
#[derive(Default)]
struct NodeCount {
    nodes: u64,
    last: Option<u64>,
}

impl NodeCount {
    fn add(&mut self, node: u64) {
        self.nodes += u64::from(self.last.replace(node) != Some(node));
    }
}

fn encode(node: u64, fields: &[(&[u8], &[u8])]) -> SmallVec<[u8; 256]> {
    let bytes: usize = fields.iter().map(|(name, value)| name.len() + value.len()).sum();
    // Most lengths take up to two bytes.
    let lengths_bytes = leb128::BYTES_MAX + 4 * fields.len();
    // A long value also gets room for the start of its element.
    let mut encoded = SmallVec::with_capacity(lengths_bytes + bytes + bytes / 1024);
    push_number(&mut encoded, node);
    for string in fields.iter().flat_map(|(name, value)| [*name, *value]) {
        match u8::try_from(string.len()) {
            Ok(len @ ..0x80) => encoded.push(len),
            _ => push_number(&mut encoded, string.len() as u64),
        }
        encoded.extend_from_slice(string);
    }
    encoded
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    Some((leb128::take_bytes(bytes)?, leb128::take_bytes(bytes)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_read_back_unless_it_is_cut_off() {
        let fields: [(&[u8], &[u8]); 2] = [(b"", b""), (b"name", &[7; 300])];
        let key = StreamId::MAX.key();
        let value = encode(200, &fields);
        let entry = EntryRef::decode(Element::new(&key, &value)).unwrap();
        assert_eq!(entry.id, StreamId::MAX);
        assert!(entry.fields().eq(fields));
        assert!(EntryRef::decode(Element::new(&key, &value[..100])).is_none());
    }
}
