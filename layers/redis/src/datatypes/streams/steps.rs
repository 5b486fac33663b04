//! The commands that repeat the changes of a stream, for the [record of changes](crate::changes).
//!
//! They depend neither on the clock nor on the nodes of the stream. Redis 7.2 has all but those for
//! released entries, for idempotent producers, and for trimming that has skipped entries.

use smallvec::SmallVec;

use super::directory::Group;
use super::groups::ConsumerName;
use super::idempotence::{Message, Retention};
use super::pending::Delivery;
use super::state::State;
use crate::layout::changes::Item::{self, Argument};
use crate::layout::changes::{STEP_ELEMENTS_MAX, Steps};
use crate::layout::stream_id::StreamId;

fn text(value: impl ToString) -> Vec<u8> {
    value.to_string().into_bytes()
}

pub(super) fn add<'a>(
    steps: &mut Steps,
    id: StreamId,
    fields: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) {
    let id = text(id);
    let mut items = SmallVec::<[Item<'_>; 16]>::new();
    items.push(Argument(&id));
    fields.for_each(|(name, value)| items.push(Item::Put(name, value)));
    steps.add_alone("xadd", &items);
}

/// Adds an entry of another region, whose id is not above the last one.
pub(super) fn insert(steps: &mut Steps, id: StreamId, fields: &[(&[u8], &[u8])]) {
    let id = text(id);
    let mut items = vec![Argument(&id)];
    items.extend(fields.iter().map(|(name, value)| Item::Put(name, value)));
    items.push(Item::Note(b"inserted", b"1"));
    steps.add_alone("xadd", &items);
}

/// Adds an entry that the original does not have. A trim must follow.
pub(super) fn add_placeholder(steps: &mut Steps, id: StreamId) {
    let note = Item::Note(b"placeholder", b"1");
    steps.add_alone("xadd", &[Argument(&text(id)), Argument(b"-"), Argument(b"-"), note]);
}

pub(super) fn remove(steps: &mut Steps, id: StreamId) {
    steps.add("xdel", &[], &[Item::Removed(&text(id))]);
}

/// Removes the entries before the first one of a state. That is `0-0` if none is left.
pub(super) fn trim(steps: &mut Steps, first_id: StreamId) {
    if first_id == StreamId::MIN {
        steps.add_alone("xtrim", &[Argument(b"MAXLEN"), Argument(b"0")]);
    } else {
        steps.add_alone("xtrim", &[Argument(b"MINID"), Argument(&text(first_id))]);
    }
}

/// Repeats a trim with ACKED that has removed these entries behind one that had to stay.
///
/// XDEL alone would raise the highest deleted id. It follows for a reader that does not know ACKED.
pub(super) fn trim_acknowledged(steps: &mut Steps, ids: &[StreamId]) {
    let Some(last) = ids.last() else { return };
    let first_kept = text(last.successor().unwrap_or(StreamId::MAX));
    steps.add_alone("xtrim", &[Argument(b"MINID"), Argument(&first_kept), Argument(b"ACKED")]);
    ids.iter().for_each(|id| remove(steps, *id));
}

pub(super) fn set_counters(steps: &mut Steps, state: &State) {
    let items = [
        Argument(&text(state.last_id)),
        Argument(b"ENTRIESADDED"),
        Argument(&text(state.entries_added)),
        Argument(b"MAXDELETEDID"),
        Argument(&text(state.max_deleted_id)),
    ];
    steps.add_alone("xsetid", &items);
}

pub(super) fn create_group(steps: &mut Steps, name: &[u8], group: Group) {
    let items = [
        Argument(name),
        Argument(&text(group.last_id)),
        Argument(b"MKSTREAM"),
        Argument(b"ENTRIESREAD"),
        Argument(&text_of_read(group)),
    ];
    steps.add_alone("xgroup create", &items);
}

pub(super) fn move_group(steps: &mut Steps, state: &State, name: &[u8], group: Group) {
    // XGROUP lowers the count to that of the added entries, which XSETID may have set below it.
    let excess = group.entries_read.filter(|read| *read > state.entries_added);
    if let Some(entries_added) = excess {
        set_counters(steps, &State { entries_added, ..state.clone() });
    }
    let items = [
        Argument(name),
        Argument(&text(group.last_id)),
        Argument(b"ENTRIESREAD"),
        Argument(&text_of_read(group)),
    ];
    steps.add_alone("xgroup setid", &items);
    if excess.is_some() {
        set_counters(steps, state);
    }
}

fn text_of_read(group: Group) -> Vec<u8> {
    group.entries_read.map_or_else(|| text(-1), text)
}

pub(super) fn remove_group(steps: &mut Steps, name: &[u8]) {
    steps.add_alone("xgroup destroy", &[Argument(name)]);
}

pub(super) fn create_consumer(steps: &mut Steps, name: ConsumerName<'_>) {
    steps.add_alone("xgroup createconsumer", &[Argument(name.group), Argument(name.consumer)]);
}

pub(super) fn remove_consumer(steps: &mut Steps, name: ConsumerName<'_>) {
    steps.add_alone("xgroup delconsumer", &[Argument(name.group), Argument(name.consumer)]);
}

pub(super) fn deliver(steps: &mut Steps, name: ConsumerName<'_>, delivery: Delivery) {
    deliver_all(steps, name, &[delivery.id], (delivery.delivered_at, delivery.count));
}

/// Makes entries pending, which the stream must have.
pub(super) fn deliver_all(
    steps: &mut Steps,
    name: ConsumerName<'_>,
    ids: &[StreamId],
    (delivered_at, count): (u64, u64),
) {
    let delivered_at = text(delivered_at);
    let count = text(count);
    let options: [&[u8]; 6] = [b"TIME", &delivered_at, b"RETRYCOUNT", &count, b"FORCE", b"JUSTID"];
    for ids in ids.chunks(STEP_ELEMENTS_MAX) {
        let ids: Vec<_> = ids.iter().map(text).collect();
        let mut items = vec![Argument(name.group), Argument(name.consumer), Argument(b"0")];
        items.extend(ids.iter().map(|id| Item::Field(id)));
        items.extend(options.map(Argument));
        steps.add_alone("xclaim", &items);
    }
}

pub(super) fn acknowledge(steps: &mut Steps, group: &[u8], id: StreamId) {
    steps.add("xack", &[Argument(group)], &[Item::Field(&text(id))]);
}

pub(super) fn release(steps: &mut Steps, group: &[u8], id: StreamId, count: u64) {
    let items = [
        Argument(group),
        Argument(b"FAIL"),
        Argument(b"IDS"),
        Argument(b"1"),
        Item::Field(&text(id)),
        Argument(b"RETRYCOUNT"),
        Argument(&text(count)),
        Argument(b"FORCE"),
    ];
    steps.add_alone("xnack", &items);
}

/// Remembers an entry as a message. The stream must have it.
pub(super) fn record_message(steps: &mut Steps, message: Message<'_>, id: StreamId) {
    let items = [Argument(message.producer), Argument(message.name), Item::Field(&text(id))];
    steps.add_alone("xidmprecord", &items);
}

pub(super) fn set_retention(steps: &mut Steps, retention: Retention) {
    let items = [
        Argument(b"IDMP-DURATION"),
        Argument(&text(retention.duration_secs)),
        Argument(b"IDMP-MAXSIZE"),
        Argument(&text(retention.messages_max)),
    ];
    steps.add_alone("xcfgset", &items);
}
