//! A consumer group in a payload: its name and position, its pending entries, and its consumers.
//!
//! Each consumer lists the ids of its pending entries. Every such entry has exactly one consumer.

use std::collections::BTreeMap;

use super::{Revision, push_id, raw_id, take_id, take_raw_id};
use crate::dump::budget::Budget;
use crate::dump::{Compression, DumpError, Input, push_len, push_number, push_string, require};
use crate::streams::{ConsumerContents, Delivery, GroupContents, StreamContents, StreamId};

/// Stands for a counter that is unknown, or a time that is not set.
const ABSENT: u64 = u64::MAX;

pub(super) fn read(
    input: &mut Input<'_>,
    budget: &mut Budget,
    revision: Revision,
    stream: &StreamContents,
) -> Result<GroupContents, DumpError> {
    let name = input.string(budget.string_bytes_max)?;
    budget.spend(&name, size_of::<GroupContents>())?;
    let last_id = take_id(input)?;
    let entries_read = if revision >= Revision::WithCounters {
        unless_absent(input.number()?)
    } else {
        estimate_entries_read(stream, last_id)
    };
    let mut unowned = BTreeMap::new();
    for _ in 0..input.len()? {
        let id = take_raw_id(input)?;
        let delivery = Delivery { id, delivered_at: take_time(input)?, count: input.number()? };
        require(unowned.insert(id, delivery).is_none())?;
    }
    let mut consumers = Vec::new();
    for _ in 0..input.len()? {
        consumers.push(read_consumer(input, budget, revision, &mut unowned)?);
    }
    consumers.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    require(unowned.is_empty() && consumers.is_sorted_by(|a, b| a.name < b.name))?;
    Ok(GroupContents { name, last_id, entries_read, consumers })
}

fn read_consumer(
    input: &mut Input<'_>,
    budget: &mut Budget,
    revision: Revision,
    unowned: &mut BTreeMap<StreamId, Delivery>,
) -> Result<ConsumerContents, DumpError> {
    let name = input.string(budget.string_bytes_max)?;
    budget.spend(&name, size_of::<ConsumerContents>())?;
    let seen_at = take_time(input)?;
    let active_at = if revision >= Revision::WithActiveTimes { take_time(input)? } else { seen_at };
    let mut pending = Vec::new();
    for _ in 0..input.len()? {
        pending.push(unowned.remove(&take_raw_id(input)?).ok_or(DumpError::Format)?);
    }
    pending.sort_unstable_by_key(|delivery| delivery.id);
    Ok(ConsumerContents { name, seen_at, active_at: unless_absent(active_at), pending })
}

/// The counter of a group from before Redis 7.0. Redis knows it only at the ends of the stream.
fn estimate_entries_read(stream: &StreamContents, last_read: StreamId) -> Option<u64> {
    let Some(first) = stream.entries.first() else { return Some(0) };
    if last_read == stream.last_id {
        return Some(stream.entries_added);
    }
    (last_read <= first.id).then_some(u64::from(last_read == first.id))
}

fn take_time(input: &mut Input<'_>) -> Result<u64, DumpError> {
    Ok(u64::from_le_bytes(input.array()?))
}

fn unless_absent(number: u64) -> Option<u64> {
    (number != ABSENT).then_some(number)
}

pub(super) fn write(out: &mut Vec<u8>, group: &GroupContents) {
    push_string(out, &group.name, Compression::Lzf);
    push_id(out, group.last_id);
    push_number(out, group.entries_read.unwrap_or(ABSENT));
    let mut pending: Vec<&Delivery> = group.consumers.iter().flat_map(|it| &it.pending).collect();
    pending.sort_unstable_by_key(|delivery| delivery.id);
    push_len(out, pending.len());
    for delivery in pending {
        out.extend_from_slice(&raw_id(delivery.id));
        out.extend_from_slice(&delivery.delivered_at.to_le_bytes());
        push_number(out, delivery.count);
    }
    push_len(out, group.consumers.len());
    for consumer in &group.consumers {
        push_string(out, &consumer.name, Compression::Lzf);
        out.extend_from_slice(&consumer.seen_at.to_le_bytes());
        out.extend_from_slice(&consumer.active_at.unwrap_or(ABSENT).to_le_bytes());
        push_len(out, consumer.pending.len());
        out.extend(consumer.pending.iter().flat_map(|delivery| raw_id(delivery.id)));
    }
}
