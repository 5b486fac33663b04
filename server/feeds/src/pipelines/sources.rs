//! The streams that a pipeline reads, and its position in each: a consumer group.
//!
//! The group has no pending entries. Its last id is that of the last entry that the
//! pipeline is done with, and its count of read entries tells when some were removed unread.

use ferrokit_redis::feeds::Feed;
use ferrokit_redis::streams::{Backlog, GroupPosition, StreamId};
use ferrokit_redis::{Db, RefusalKind, Result};
use ferrokit_server_core::commands::Services;
use ferrokit_slots::slot_of;

use super::access::PipelineAccess;
use super::definition::{Definition, Target};
use super::mistake;

/// The keys of the streams that make up a pipeline's source: those of the feed with its name, or else
/// the named key. Other shards may own some of them.
pub(crate) fn keys(feeds: &[Feed], definition: &Definition) -> Vec<Vec<u8>> {
    let streams: Vec<_> =
        read_by(feeds, definition).flat_map(Feed::streams).map(Vec::from).collect();
    if streams.is_empty() { vec![definition.source.clone()] } else { streams }
}

/// Whether a write of a key in the pipeline's database adds an entry to its source.
pub(super) fn shows_writes_of(feeds: &[Feed], definition: &Definition, key: &[u8]) -> bool {
    definition.source == key
        || read_by(feeds, definition).any(|feed| feed.covers(definition.database, key))
}

fn read_by<'f>(feeds: &'f [Feed], definition: &Definition) -> impl Iterator<Item = &'f Feed> {
    feeds.iter().filter(|it| it.database == definition.database && it.name == definition.source)
}

/// Has the feed of a pipeline show the whole value of a renamed key, whose old name another
/// partition of the sink may have. The view must be outside a transaction.
pub(crate) async fn repeat_renamed(
    db: &mut Db<'_>,
    feeds: &[Feed],
    definition: &Definition,
) -> Result<()> {
    for feed in read_by(feeds, definition).filter(|feed| !feed.options.repeats_renamed) {
        let mut db = db.at(feed.database);
        Box::pin(db.alter_feed(&feed.name, |options| options.repeats_renamed = true)).await?;
    }
    Ok(())
}

/// Refuses `WHOLE` where it cannot work, or would show its user too much.
pub(crate) fn check_whole(
    services: &Services,
    feeds: &[Feed],
    definition: &Definition,
) -> Result<()> {
    if !definition.sends_whole_values {
        return Ok(());
    }
    // A key that has moved to another shard would seem deleted.
    if services.router.is_some() {
        return Err(mistake("WHOLE does not work in a cluster"));
    }
    let feed = read_by(feeds, definition).next();
    let feed = feed.ok_or_else(|| mistake("WHOLE needs a feed as the source"))?;
    let user = services.access.users.get(&definition.user);
    let permissions = &user.ok_or_else(|| mistake("the user does not exist"))?.permissions();
    PipelineAccess { services, permissions, definition }.check_captured(&feed.options.prefixes)
}

/// A receipt needs rising ids, and the entries of a shared stream arrive in any order.
pub(crate) fn check_order(services: &Services, definition: &Definition, key: &[u8]) -> Result<()> {
    let is_remote = |target: &Target| slot_of(&target.key) != slot_of(key);
    if services.router.is_some()
        && services.store().shares(definition.database, key)
        && definition.targets().any(is_remote)
    {
        return Err(mistake("regions share the source, so the other streams must lie in its slot"));
    }
    Ok(())
}

/// The position before a backlog's entries. It has lost none.
pub(crate) fn start_of(backlog: &Backlog) -> GroupPosition {
    GroupPosition { last_id: Some(backlog.position), entries_read: Some(backlog.passed) }
}

/// The position before all entries that a stream has ever had.
pub(crate) const ORIGIN: GroupPosition =
    GroupPosition { last_id: Some(StreamId::MIN), entries_read: Some(0) };

/// Moves a group. It creates the group and the stream if they are absent.
pub(crate) async fn set_position(
    db: &mut Db<'_>,
    key: &[u8],
    group: &[u8],
    position: GroupPosition,
) -> Result<()> {
    if has_group(db, key, group).await? {
        db.stream_move_group(key, group, position).await
    } else {
        db.stream_create_group(key, group, position, true).await
    }
}

/// False also for a key that is no stream.
pub(crate) async fn has_group(db: &mut Db<'_>, key: &[u8], group: &[u8]) -> Result<bool> {
    match db.stream_has_group(key, group).await {
        Err(refusal) if refusal.kind() == RefusalKind::WrongType => Ok(false),
        found => Ok(found? == Some(true)),
    }
}

/// Whether a pipeline may take entries from a source now. One that leads to a sink only drains it,
/// so it also runs on a full server.
pub(crate) fn may_deliver(services: &Services, definition: &Definition, key: &[u8]) -> bool {
    match definition.sink() {
        Some(_) => services.takes_draining_of(Some(key)),
        None => services.takes_write_of(Some(key)),
    }
}
