//! The queue of a group: its pending entries in the order in which `XREADGROUP ... CLAIM` takes them.
//!
//! A queue has two *lanes*. Released entries come first, in the order of their release. The others
//! follow by the time of their delivery, but only from the first such command on a stream: no other
//! stream pays for them. A lane may have a *bookmark*: the stream has none of the entries up to that
//! key. All this lies in the tree of the pending entries.
//!
//! ```text
//! 0 group lane (1) delivered_at (8) place (8) id  -> nothing       big-endian; `group` is LEB128
//! 0 group 2 lane (1)                              -> bookmark
//! ```

use std::ops::Range;

use ferrokit_protocol::refusal::Result;

use super::PENDING;
use super::directory::{Bytes, Group, Owner, ranks_of_prefix};
use super::extras::Extras;
use super::pending::{Cursor, Pending};
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

const BOOKMARKS: u8 = 2;

/// A part of a queue.
#[derive(Clone, Copy)]
pub(super) enum Lane {
    Released = 0,
    Owned = 1,
}

impl Lane {
    pub(super) const ALL: [Self; 2] = [Self::Released, Self::Owned];

    fn of(pending: Pending) -> Self {
        if pending.is_released() { Self::Released } else { Self::Owned }
    }
}

pub(super) fn prefix(group: Owner, rest: &[u8]) -> Bytes {
    Owner::STREAM.key(&group.key(rest))
}

fn key(group: Owner, pending: Pending) -> Bytes {
    let mut key = prefix(group, &[Lane::of(pending) as u8]);
    key.extend_from_slice(&pending.delivery.delivered_at.to_be_bytes());
    key.extend_from_slice(&pending.place.to_be_bytes());
    key.extend_from_slice(&pending.delivery.id.key());
    key
}

fn bookmark_key(group: Owner, lane: Lane) -> Bytes {
    prefix(group, &[BOOKMARKS, lane as u8])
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
    let key = key(group, Pending { place, ..pending });
    PENDING.put(stream, &key, &[]).await?;
    // XCLAIM can date a delivery back, and so can a clock that was set back.
    let lane = Lane::of(pending);
    if PENDING.get(stream, &bookmark_key(group, lane)).await?.is_some_and(|it| *it >= *key) {
        // Without its last byte, the key lies right before the entry.
        set_bookmark(stream, group, lane, &key[..key.len() - 1]).await?;
    }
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

/// Removes the queue of a group.
pub(super) async fn clear(stream: &mut Collection<'_>, group: Owner) -> Result<()> {
    let ranks = ranks_of_prefix(stream, PENDING, prefix(group, &[])).await?;
    PENDING.remove_range(stream, ranks).await
}

pub(super) async fn ranks(
    stream: &mut Collection<'_>,
    group: Owner,
    lane: Lane,
) -> Result<Range<usize>> {
    ranks_of_prefix(stream, PENDING, prefix(group, &[lane as u8])).await
}

pub(super) async fn ranks_behind_bookmark(
    stream: &mut Collection<'_>,
    group: Owner,
    lane: Lane,
) -> Result<Range<usize>> {
    let all = ranks(stream, group, lane).await?;
    let bookmark = PENDING.get(stream, &bookmark_key(group, lane)).await?.map(Bytes::from_slice);
    let Some(bookmark) = bookmark else { return Ok(all) };
    let (below, is_found) = PENDING.rank(stream, &bookmark).await?;
    Ok(below + usize::from(is_found)..all.end)
}

pub(super) async fn set_bookmark(
    stream: &mut Collection<'_>,
    group: Owner,
    lane: Lane,
    bookmark: &[u8],
) -> Result<()> {
    PENDING.put(stream, &bookmark_key(group, lane), bookmark).await.map(drop)
}

/// Removes the bookmarks of all groups, because the ids of removed entries may be used again.
pub(super) async fn remove_bookmarks(stream: &mut Collection<'_>) -> Result<()> {
    if !Extras::of(stream).queues_all {
        return Ok(());
    }
    for (done, (_, group)) in Group::all(stream).await?.into_iter().enumerate() {
        for lane in Lane::ALL {
            PENDING.remove(stream, &bookmark_key(group.owner, lane)).await?;
        }
        stream.pace(done).await;
    }
    Ok(())
}

/// Returns the entry with one of the [ranks] of a lane.
pub(super) async fn at(stream: &mut Collection<'_>, group: Owner, rank: usize) -> Result<Pending> {
    let id = StreamId::of_key(PENDING.at(stream, rank).await?.key);
    let id = id.ok_or_else(|| stream.damaged())?;
    Pending::find(stream, group, id).await?.ok_or_else(|| stream.damaged())
}
