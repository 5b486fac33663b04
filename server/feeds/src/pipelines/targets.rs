//! Writes the streams of a pipeline: its destination and its dead letters.
//!
//! A stream in another slot than the source cannot be written in the transaction that moves the
//! position. It then has a *receipt*: the id of the last source entry that it has got. A receipt lies
//! in the stream, so it is written with the entries and moves with them. It is a consumer group at
//! the highest id, which holds back no entry. The name of its one consumer is `epoch/id`.

use ferrokit_redis::streams::{
    AddOptions, ConsumerName, GroupPosition, StreamEntry, StreamId, Threshold, Trim,
};
use ferrokit_redis::{Db, Result, Type};
use xxhash_rust::xxh3::xxh3_64;

use super::definition::{Definition, Target};
use super::sources::has_group;

const BEYOND_ALL: GroupPosition =
    GroupPosition { last_id: Some(StreamId::MAX), entries_read: None };

/// A printable name of a source stream, for receipts.
pub(crate) fn origin_of(source: &[u8]) -> String {
    format!("{:016x}", xxh3_64(source))
}

/// Adds entries under new ids. The view must be within a transaction.
pub(crate) async fn append(
    db: &mut Db<'_>,
    target: &Target,
    entries: &[StreamEntry],
) -> Result<()> {
    let len_max = target.len_max.map(|len| usize::try_from(len).unwrap_or(usize::MAX));
    let trim = len_max.map(|len| Trim::Exact(Threshold::MaxLen(len)));
    for (added, entry) in (1..).zip(entries) {
        let fields: Vec<_> = entry.fields.iter().map(|(name, value)| (&**name, &**value)).collect();
        let trim = trim.filter(|_| added == entries.len());
        db.stream_add(&target.key, &fields, AddOptions { trim, ..AddOptions::default() }).await?;
    }
    Ok(())
}

/// Adds the entries that the receipt of their origin does not cover, and renews the receipt. They
/// have the ids of the source, in rising order. The view must be within a transaction.
pub(crate) async fn append_once(
    db: &mut Db<'_>,
    (definition, target): (&Definition, &Target),
    origin: &[u8],
    entries: &[StreamEntry],
) -> Result<()> {
    let key = &target.key;
    let group = &[&receipt_prefix(definition), origin].concat();
    let epoch = format!("{}/", definition.epoch);
    let has_receipt = has_group(db, key, group).await?;
    let receipts = if has_receipt { db.stream_consumers(key, group).await? } else { Vec::new() };
    let ids = receipts.iter().filter_map(|it| it.name.strip_prefix(epoch.as_bytes()));
    let received = ids.filter_map(|id| StreamId::parse(id, 0)).max().unwrap_or(StreamId::MIN);
    let new = &entries[entries.partition_point(|entry| entry.id <= received)..];
    let Some(last) = new.last() else { return Ok(()) };
    append(db, target, new).await?;
    if !has_receipt {
        db.stream_create_group(key, group, BEYOND_ALL, false).await?;
    }
    for receipt in &receipts {
        db.stream_remove_consumer(key, ConsumerName { group, consumer: &receipt.name }).await?;
    }
    let receipt = format!("{epoch}{}", last.id);
    db.stream_create_consumer(key, ConsumerName { group, consumer: receipt.as_bytes() }).await?;
    Ok(())
}

pub(crate) async fn remove_receipts(
    db: &mut Db<'_>,
    definition: &Definition,
    key: &[u8],
) -> Result<()> {
    if db.key_info(key).await?.is_none_or(|info| info.kind != Some(Type::Stream)) {
        return Ok(());
    }
    let prefix = receipt_prefix(definition);
    for group in db.stream_groups(key).await?.iter().filter(|it| it.name.starts_with(&prefix)) {
        db.stream_remove_group(key, &group.name).await?;
    }
    Ok(())
}

/// The name of a pipeline has no slash, so no other group begins like this.
fn receipt_prefix(definition: &Definition) -> Vec<u8> {
    [&definition.group(), b"/".as_slice()].concat()
}
