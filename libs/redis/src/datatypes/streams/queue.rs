//! The queue of a group: its pending entries in the order in which `XREADGROUP ... CLAIM` takes them.
//!
//! Released entries come first, in the order of their release. The others follow by the time of
//! their delivery, but only from the first such command on a stream: no other stream pays for them.
//! The keys lie in the tree of the pending entries, and have no values.
//!
//! ```text
//! 0 group is_owned (1) delivered_at (8) place (8) id          big-endian, but `group` is LEB128
//! ```

use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::PENDING;
use super::directory::{Bytes, Group, Owner, ranks_of_prefix};
use super::extras::Extras;
use super::pending::{Cursor, Pending};
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

const RELEASED: u8 = 0;
const OWNED: u8 = 1;

fn prefix(group: Owner) -> Bytes {
    Owner::STREAM.key(&group.key(&[]))
}

fn key(group: Owner, pending: Pending) -> Bytes {
    let mut key = prefix(group);
    key.push(if pending.is_released() { RELEASED } else { OWNED });
    key.extend_from_slice(&pending.delivery.delivered_at.to_be_bytes());
    key.extend_from_slice(&pending.place.to_be_bytes());
    key.extend_from_slice(&pending.delivery.id.key());
    key
}

/// Whether the queue of its group has an entry, or will have it.
#[inline]
pub(super) fn holds(stream: &Collection<'_>, pending: Pending) -> bool {
    pending.is_released() || Extras::of(stream).queues_all
}

/// Adds an entry behind those of the same time, and returns its place.
pub(super) async fn add(
    stream: &mut Collection<'_>,
    group: Owner,
    pending: Pending,
) -> Result<u64> {
    let extras = Extras::of(stream);
    let place = extras.last_place.wrapping_add(1);
    Extras { last_place: place, ..extras }.save(stream)?;
    PENDING.put(stream, &key(group, Pending { place, ..pending }), &[]).await?;
    Ok(place)
}

pub(super) async fn remove(
    stream: &mut Collection<'_>,
    group: Owner,
    pending: Pending,
) -> Result<()> {
    PENDING.remove(stream, &key(group, pending)).await.map(drop)
}

/// Adds the entries that consumers own to the queues of all groups, unless that was done before.
pub(super) async fn include_all(stream: &mut Collection<'_>) -> Result<()> {
    let extras = Extras::of(stream);
    if extras.queues_all {
        return Ok(());
    }
    Extras { queues_all: true, ..extras }.save(stream)?;
    for (_, Group { owner, .. }) in Group::all(stream).await? {
        let mut cursor = Cursor::new(owner, owner, StreamId::MIN);
        while let Some(pending) = cursor.next(stream).await? {
            PENDING.put(stream, &key(owner, pending), &[]).await?;
            stream.bound_memory().await?;
        }
    }
    Ok(())
}

pub(super) async fn ranks(stream: &mut Collection<'_>, group: Owner) -> Result<Range<usize>> {
    ranks_of_prefix(stream, PENDING, prefix(group)).await
}

pub(super) async fn released_ranks(
    stream: &mut Collection<'_>,
    group: Owner,
) -> Result<Range<usize>> {
    let mut prefix = prefix(group);
    prefix.push(RELEASED);
    ranks_of_prefix(stream, PENDING, prefix).await
}

/// Returns the entry with one of the [ranks] of a group's queue.
pub(super) async fn at(stream: &mut Collection<'_>, group: Owner, rank: usize) -> Result<Pending> {
    let id = StreamId::of_key(PENDING.at(stream, rank).await?.key);
    let id = id.ok_or_else(|| stream.damaged())?;
    Pending::find(stream, group, id).await?.ok_or_else(|| stream.damaged())
}
