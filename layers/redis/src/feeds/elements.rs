//! The elements of a hash, a set, a sorted set, a list, an array or a stream as changes, a few at a time.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_protocol::score::push_score;

use crate::collection::sections::{FIELDS, MEMBERS};
use crate::collection::{Collection, Deque, End, scored};
use crate::datatypes::arrays::{self, INDEX_MAX, Indexes};
use crate::datatypes::{hashes, streams};
use crate::layout::changes::{Changes, Item, Steps, text_of};
use crate::layout::element::Element;
use crate::layout::kind::Kind;
use crate::layout::value::Type;

/// The most elements of one read, and about their most bytes.
const READ_AT_ONCE: usize = 256;
const READ_BYTES: usize = 128 << 10;

/// The order in which a sorted set is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    ByScore,
    /// It meets each member that stays, whatever is written between two reads.
    ByHash,
}

/// Whether [`read`] takes a value in short parts.
pub(super) fn has_parts(collection: &Collection<'_>) -> bool {
    match collection.kind() {
        Kind::Builtin(Type::Stream) => streams::whole::bytes_of_groups(collection) <= READ_BYTES,
        Kind::Builtin(Type::List) | Kind::Array => true,
        kind => has_names(kind),
    }
}

/// Whether its changes name the elements, and not their places.
pub(super) fn has_names(kind: Kind) -> bool {
    matches!(kind, Kind::Builtin(Type::Hash | Type::Set | Type::SortedSet))
}

/// Adds the steps of some elements. The first position is 0. Returns the next one, unless all are read.
pub(super) async fn read(
    collection: &mut Collection<'_>,
    position: u64,
    order: Order,
    steps: &mut Steps,
) -> Result<Option<u64>> {
    let bytes = collection.stored_bytes().max(1);
    let count_of = |len: usize| (len.saturating_mul(READ_BYTES) / bytes).clamp(1, READ_AT_ONCE);
    let next = match collection.kind() {
        Kind::Builtin(Type::Hash) => {
            let count = count_of(FIELDS.len(collection));
            read_hash(collection, position, count, steps).await?
        }
        Kind::Builtin(Type::Set) => {
            let count = count_of(MEMBERS.len(collection));
            let mut add = |member: Element<'_>| steps.add("sadd", &[], &[Item::Added(member.key)]);
            MEMBERS.scan(collection, position, count, &mut add).await?
        }
        Kind::Builtin(Type::SortedSet) => {
            let count = count_of(scored::len(collection));
            read_sorted_set(collection, (position, order), count, steps).await?
        }
        Kind::Builtin(Type::List) => {
            let len = Deque::len(collection);
            let ranks = position as usize..position as usize + count_of(len);
            let mut add = |element: Element<'_>| {
                steps.add("rpush", &[], &[Item::Pushed(element.value)]);
                ControlFlow::Continue(())
            };
            Deque::visit(collection, ranks.clone(), End::Front, &mut add).await?;
            if ranks.end < len { ranks.end as u64 } else { 0 }
        }
        Kind::Builtin(Type::Stream) => {
            let len = Deque::len(collection);
            let ranks = position as usize..len.min(position as usize + count_of(len));
            Box::pin(streams::whole::list_part(collection, ranks.clone(), steps)).await?;
            if ranks.end < len { ranks.end as u64 } else { 0 }
        }
        Kind::Array => read_array(collection, position, steps).await?,
        Kind::Builtin(Type::String) | Kind::Module(_) => {
            return Err(Refusal::WRONG_TYPE);
        }
    };
    Ok((next != 0).then_some(next))
}

/// The name of an element that these changes add, and that does not expire.
pub(super) fn lasting_name(changes: &[u8]) -> Option<&[u8]> {
    let items = || Changes::new(changes).flat_map(|change| change.items());
    let name_of = |item| match item {
        Item::Put(name, _) | Item::Scored(name, _) | Item::Added(name) => Some(name),
        _ => None,
    };
    let expiring_of = |item| if let Item::Field(name) = item { Some(name) } else { None };
    let expiring: BTreeSet<_> = items().filter_map(expiring_of).collect();
    items().filter_map(name_of).find(|name| !expiring.contains(name))
}

/// These three return 0 at the end.
async fn read_hash(
    hash: &mut Collection<'_>,
    cursor: u64,
    count: usize,
    steps: &mut Steps,
) -> Result<u64> {
    let mut expiring = Vec::new();
    let mut add = |field: &[u8], value: &[u8], expire_at: Option<_>| {
        steps.add("hset", &[], &[Item::Put(field, value)]);
        expiring.extend(expire_at.map(|at| (at, field.to_vec())));
    };
    // A shared field stays until its removal is recorded, so the other regions must get it too.
    let now = if hash.has_shared_key() { UnixMillis(0) } else { hash.now() };
    let next = hashes::scan_live(hash, now, cursor, count, &|_| true, &mut add).await?;
    sort::ascending(&mut expiring);
    for (at, field) in expiring {
        steps.add("hpexpireat", &[Item::Argument(&text_of(at))], &[Item::Field(&field)]);
    }
    Ok(next)
}

async fn read_sorted_set(
    set: &mut Collection<'_>,
    (position, order): (u64, Order),
    count: usize,
    steps: &mut Steps,
) -> Result<u64> {
    let mut text = Vec::new();
    let mut add = |member: &[u8], score: f64| {
        text.clear();
        push_score(&mut text, score);
        steps.add("zadd", &[], &[Item::Scored(member, &text)]);
    };
    if order == Order::ByHash {
        return scored::scan(set, position, count, &mut add).await;
    }
    let end = position as usize + count;
    scored::visit_ranks(set, position as usize..end, End::Front, &mut add).await?;
    Ok(if end < scored::len(set) { end as u64 } else { 0 })
}

async fn read_array(array: &mut Collection<'_>, start: u64, steps: &mut Steps) -> Result<u64> {
    let mut next = 0;
    let mut count = 0;
    let mut bytes = 0;
    let mut add = |index: u64, value: &[u8]| {
        if count == READ_AT_ONCE || bytes >= READ_BYTES {
            next = index;
            return ControlFlow::Break(());
        }
        count += 1;
        bytes += value.len();
        steps.add("armset", &[], &[Item::Put(index.to_string().as_bytes(), value)]);
        ControlFlow::Continue(())
    };
    arrays::elements::visit(array, Indexes { start, end: INDEX_MAX }, &mut add).await?;
    let cursor = arrays::elements::cursor(array)?;
    if next == 0 && cursor != 0 {
        steps.add_alone("arseek", &[Item::Argument(cursor.to_string().as_bytes())]);
    }
    Ok(next)
}
