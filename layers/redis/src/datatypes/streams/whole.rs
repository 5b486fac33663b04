//! A whole stream as the [steps](super::steps) that build it.
//!
//! An entry can be pending after it has left the stream, but no command makes it so. A placeholder
//! stands in for it while the copy has no other entries.

use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::directory::{Consumer, Group, Owner};
use super::entries::{self, EntryRef};
use super::groups::ConsumerName;
use super::idempotence::{Idempotence, Message};
use super::pending::{Cursor, Pending};
use super::queue::{self, Lane};
use super::state::State;
use super::steps;
use crate::collection::{Collection, Deque, End, StepSink};
use crate::layout::changes::Steps;
use crate::layout::stream_id::StreamId;

/// The entries that are read between two flushes.
const READ_AT_ONCE: usize = 64;

pub(crate) async fn list_steps(stream: &mut Collection<'_>, out: &mut dyn StepSink) -> Result<()> {
    list_part(stream, 0..Deque::len(stream), out).await
}

/// Lists the entries with these ranks. The first part also creates the groups, and the last one
/// gives them their state.
pub(crate) async fn list_part(
    stream: &mut Collection<'_>,
    ranks: Range<usize>,
    out: &mut dyn StepSink,
) -> Result<()> {
    if ranks.start == 0 {
        list_start(stream, out).await?;
    }
    for start in ranks.clone().step_by(READ_AT_ONCE) {
        let mut add = |entry: EntryRef<'_>| steps::add(out.steps(), entry.id, entry.fields());
        let end = ranks.end.min(start + READ_AT_ONCE);
        entries::visit_ranks(stream, start..end, End::Front, &mut add).await?;
        flush(stream, out).await?;
    }
    if ranks.end >= Deque::len(stream) {
        list_end(stream, out).await?;
    }
    out.flush().await
}

/// The bytes of the groups, the pending entries and the producers, which no part divides.
pub(crate) fn bytes_of_groups(stream: &Collection<'_>) -> usize {
    stream.stored_bytes().saturating_sub(Deque::bytes(stream))
}

async fn list_start(stream: &mut Collection<'_>, out: &mut dyn StepSink) -> Result<()> {
    let groups = Group::all(stream).await?;
    for (name, group) in &groups {
        list_group(stream, name, *group, out).await?;
    }
    if groups.is_empty() && Deque::len(stream) == 0 {
        steps::add_placeholder(out.steps(), StreamId::new(0, 1));
        steps::trim(out.steps(), StreamId::MIN);
    }
    Ok(())
}

async fn list_end(stream: &mut Collection<'_>, out: &mut dyn StepSink) -> Result<()> {
    let state = State::of(stream)?;
    steps::set_counters(out.steps(), &state);
    for (name, group) in &Group::all(stream).await? {
        steps::move_group(out.steps(), &state, name, *group);
        list_pending(stream, name, group.owner, out).await?;
    }
    list_messages(stream, out).await
}

/// Lists a group with its consumers, and the pending entries that the stream does not have.
async fn list_group(
    stream: &mut Collection<'_>,
    name: &[u8],
    group: Group,
    out: &mut dyn StepSink,
) -> Result<()> {
    steps::create_group(out.steps(), name, Group { entries_read: None, ..group });
    for (consumer, _) in Consumer::all(stream, group.owner).await? {
        steps::create_consumer(out.steps(), ConsumerName { group: name, consumer: &consumer });
        flush(stream, out).await?;
    }
    let mut has_placeholders = false;
    let mut cursor = Cursor::new(group.owner, group.owner, StreamId::MIN);
    while let Some(pending) = cursor.next(stream).await? {
        if entries::find(stream, pending.delivery.id).await?.is_none() {
            has_placeholders = true;
            steps::add_placeholder(out.steps(), pending.delivery.id);
            add_pending(stream, name, pending, out.steps()).await?;
        }
        flush(stream, out).await?;
    }
    if has_placeholders {
        steps::trim(out.steps(), StreamId::MIN);
        steps::set_counters(out.steps(), &State::default());
    }
    Ok(())
}

/// Lists the other pending entries, and releases entries in the order that they had.
async fn list_pending(
    stream: &mut Collection<'_>,
    name: &[u8],
    group: Owner,
    out: &mut dyn StepSink,
) -> Result<()> {
    let mut cursor = Cursor::new(group, group, StreamId::MIN);
    while let Some(pending) = cursor.next(stream).await? {
        if !pending.is_released() && entries::find(stream, pending.delivery.id).await?.is_some() {
            add_pending(stream, name, pending, out.steps()).await?;
        }
        flush(stream, out).await?;
    }
    for rank in queue::ranks(stream, group, Lane::Released).await? {
        let pending = queue::at(stream, group, rank).await?;
        add_pending(stream, name, pending, out.steps()).await?;
        flush(stream, out).await?;
    }
    flush(stream, out).await
}

async fn add_pending(
    stream: &mut Collection<'_>,
    group: &[u8],
    pending: Pending,
    out: &mut Steps,
) -> Result<()> {
    let delivery = pending.delivery;
    if pending.is_released() {
        steps::release(out, group, delivery.id, delivery.count);
    } else {
        let consumer = Consumer::name_of(stream, pending.consumer).await?;
        steps::deliver(out, ConsumerName { group, consumer: &consumer }, delivery);
    }
    Ok(())
}

/// No command records a message whose entry is gone, so those are left out.
async fn list_messages(stream: &mut Collection<'_>, out: &mut dyn StepSink) -> Result<()> {
    let Some(idempotence) = Idempotence::export(stream).await? else { return Ok(()) };
    steps::set_retention(out.steps(), idempotence.retention);
    for producer in &idempotence.producers {
        for (name, id) in &producer.messages {
            if entries::find(stream, *id).await?.is_some() {
                steps::record_message(out.steps(), Message { producer: &producer.name, name }, *id);
            }
            flush(stream, out).await?;
        }
    }
    Ok(())
}

async fn flush(stream: &mut Collection<'_>, out: &mut dyn StepSink) -> Result<()> {
    stream.drop_read_pages();
    out.flush().await
}
