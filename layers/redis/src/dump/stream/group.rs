//! A consumer group in a payload: its name and position, its pending entries, and its consumers.
//!
//! Each consumer lists the ids of its pending entries. In Redis 8.8 a last list has those that
//! XNACK has released. Every pending entry is in exactly one list.

use std::collections::BTreeMap;

use ferrokit_primitives::sort;

use super::{Revision, push_id, take_id, take_raw_id};
use crate::datatypes::streams::transfer::Counters;
use crate::datatypes::streams::{ConsumerContents, Delivery, GroupContents};
use crate::dump::budget::Budget;
use crate::dump::source::Source;
use crate::dump::{Compression, DumpError, Input, push_len, push_number, push_string, require};
use crate::layout::stream_id::StreamId;

/// Stands for a counter that is unknown, or a time that is not set.
const ABSENT: u64 = u64::MAX;

/// Returns a group and its released entries.
pub(super) fn read(
    input: &mut Input<'_>,
    budget: &mut Budget,
    revision: Revision,
    stream: &Counters,
) -> Result<(GroupContents, Vec<Delivery>), DumpError> {
    let mut group = read_start(input, budget.string_bytes_max, revision, stream)?;
    budget.spend(&group.name, size_of::<GroupContents>())?;
    let mut unowned = BTreeMap::new();
    for _ in 0..input.len()? {
        let delivery = read_delivery(input)?;
        require(unowned.insert(delivery.id, delivery).is_none())?;
    }
    let consumers = &mut group.consumers;
    for _ in 0..input.len()? {
        let mut consumer = read_consumer_start(input, budget.string_bytes_max, revision)?;
        budget.spend(&consumer.name, size_of::<ConsumerContents>())?;
        consumer.pending = read_owned(input, &mut unowned)?;
        consumers.push(consumer);
    }
    sort::by(consumers, |a, b| a.name.cmp(&b.name));
    let has_released = revision >= Revision::WithReleased;
    let released = if has_released { read_owned(input, &mut unowned)? } else { Vec::new() };
    require(unowned.is_empty() && consumers.is_sorted_by(|a, b| a.name < b.name))?;
    for consumer in consumers {
        sort::by_key(&mut consumer.pending, |delivery| delivery.id);
    }
    Ok((group, released))
}

/// Reads a list of ids, and takes their deliveries.
fn read_owned(
    input: &mut Input<'_>,
    unowned: &mut BTreeMap<StreamId, Delivery>,
) -> Result<Vec<Delivery>, DumpError> {
    let mut owned = Vec::new();
    for _ in 0..input.len()? {
        owned.push(unowned.remove(&take_raw_id(input)?).ok_or(DumpError::Format)?);
    }
    Ok(owned)
}

/// Reads a group up to the count of its pending entries.
pub(crate) fn read_start(
    input: &mut impl Source,
    name_bytes_max: usize,
    revision: Revision,
    stream: &Counters,
) -> Result<GroupContents, DumpError> {
    let name = input.string(name_bytes_max)?;
    let last_id = take_id(input)?;
    let entries_read = if revision >= Revision::WithCounters {
        unless_absent(input.number()?)
    } else {
        estimate_entries_read(stream, last_id)
    };
    Ok(GroupContents { name, last_id, entries_read, consumers: Vec::new() })
}

pub(crate) fn read_delivery(input: &mut impl Source) -> Result<Delivery, DumpError> {
    Ok(Delivery { id: take_raw_id(input)?, delivered_at: input.millis()?, count: input.number()? })
}

/// Reads a consumer up to the count of its pending entries.
pub(crate) fn read_consumer_start(
    input: &mut impl Source,
    name_bytes_max: usize,
    revision: Revision,
) -> Result<ConsumerContents, DumpError> {
    let name = input.string(name_bytes_max)?;
    let seen_at = input.millis()?;
    let active_at = if revision >= Revision::WithActiveTimes { input.millis()? } else { seen_at };
    Ok(ConsumerContents { name, seen_at, active_at: unless_absent(active_at), pending: Vec::new() })
}

/// The counter of a group from before Redis 7.0. Redis knows it only at the ends of the stream.
fn estimate_entries_read(stream: &Counters, last_read: StreamId) -> Option<u64> {
    if stream.len == 0 {
        return Some(0);
    }
    if last_read == stream.last_id {
        return Some(stream.entries_added);
    }
    (last_read <= stream.first_id).then_some(u64::from(last_read == stream.first_id))
}

fn unless_absent(number: u64) -> Option<u64> {
    (number != ABSENT).then_some(number)
}

/// `released` is `None` for a revision that has no such list.
pub(super) fn write(out: &mut Vec<u8>, group: &GroupContents, released: Option<&[Delivery]>) {
    push_start(out, group);
    let mut pending: Vec<&Delivery> = group.consumers.iter().flat_map(|it| &it.pending).collect();
    pending.extend(released.unwrap_or_default());
    sort::by_key(&mut pending, |delivery| delivery.id);
    push_len(out, pending.len());
    for delivery in pending {
        push_delivery(out, delivery);
    }
    push_len(out, group.consumers.len());
    for consumer in &group.consumers {
        push_consumer_start(out, consumer);
        push_ids(out, &consumer.pending);
    }
    released.into_iter().for_each(|released| push_ids(out, released));
}

/// Appends the count and the ids of some pending entries.
pub(crate) fn push_ids(out: &mut Vec<u8>, deliveries: &[Delivery]) {
    push_len(out, deliveries.len());
    out.extend(deliveries.iter().flat_map(|delivery| delivery.id.key()));
}

/// Appends what [`read_start`] reads.
pub(crate) fn push_start(out: &mut Vec<u8>, group: &GroupContents) {
    push_string(out, &group.name, Compression::Lzf);
    push_id(out, group.last_id);
    push_number(out, group.entries_read.unwrap_or(ABSENT));
}

pub(crate) fn push_delivery(out: &mut Vec<u8>, delivery: &Delivery) {
    out.extend_from_slice(&delivery.id.key());
    out.extend_from_slice(&delivery.delivered_at.to_le_bytes());
    push_number(out, delivery.count);
}

/// Appends what [`read_consumer_start`] reads.
pub(crate) fn push_consumer_start(out: &mut Vec<u8>, consumer: &ConsumerContents) {
    push_string(out, &consumer.name, Compression::Lzf);
    out.extend_from_slice(&consumer.seen_at.to_le_bytes());
    out.extend_from_slice(&consumer.active_at.unwrap_or(ABSENT).to_le_bytes());
}
