//! A stream as a map of its entries, its groups and their acknowledged prefixes.
//!
//! `docs/sequences.md` has the reasons.

mod capture;
mod names;
mod record;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use async_trait::async_trait;
use ferrokit_engine::WriteBatch;
use ferrokit_redis::streams::{EntryRef, StreamId, StreamJoin};
use ferrokit_redis::{Db, End, Result};

use self::capture::Capture;
use self::names::{Name, decode_fields, encode_fields};
use self::record::Record;
use super::side::{READ_AT_ONCE, Side, malformed, scan_has_room};
use super::{Operation, Scanned, Update, View, Written};
use crate::crdt::Bytes;

/// The part of a stream's only side entry.
pub(super) const PART: &[u8] = b"s";

#[derive(Default)]
pub(super) struct StreamView {
    record: Option<Record>,
}

impl StreamView {
    async fn record(&mut self, db: &mut Db<'_>, key: &[u8]) -> Result<&mut Record> {
        let record = match self.record.take() {
            Some(record) => record,
            None => Record::open(db, key).await?,
        };
        Ok(self.record.insert(record))
    }
}

#[async_trait]
impl View for StreamView {
    async fn capture(&mut self, mut written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        let Written { key, local, .. } = written;
        if written.is_new {
            self.clear(&mut written.before, key).await?;
        }
        let record = self.record(&mut written.before, key).await?;
        let mut capture = Capture { store: written.before.store(), local, record, out };
        capture.keep_stream();
        for change in written.changes {
            capture.change(change)?;
            capture.store.pause().await;
        }
        Ok(())
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>> {
        let Name::Entry(id) = Name::decode(name).ok_or_else(|| malformed(key))? else {
            return Ok(self.record(db, key).await?.elements().get(name).cloned());
        };
        Ok(read(db, key, id..=id).await?.pop().map(|(_, fields)| fields))
    }

    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned> {
        let mut scanned = Scanned::default();
        let mut next = match Name::decode(cursor) {
            Some(Name::Entry(id)) => Some(id),
            _ => {
                scanned.elements.extend(self.record(db, key).await?.elements().clone());
                StreamId::MIN.successor()
            }
        };
        while let Some(first) = next.filter(|_| scan_has_room(&scanned)) {
            let entries = read(db, key, first..=StreamId::MAX).await?;
            next = entries.get(READ_AT_ONCE - 1).and_then(|(id, _)| id.successor());
            let named = entries.into_iter().map(|(id, fields)| (Name::Entry(id).encode(), fields));
            scanned.elements.extend(named);
        }
        scanned.next = next.map(|id| Name::Entry(id).encode());
        Ok(scanned)
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        let record = self.record(db, key).await?;
        let before = record.clone();
        let mut join = StreamJoin::default();
        for update in updates {
            sort_in(update, &mut join, record).ok_or_else(|| malformed(key))?;
        }
        add_groups(&mut join, &before, record, db.store().shared_writer());
        join.may_be_empty = !record.elements().is_empty();
        db.stream_join(key, &join).await?;
        let exists = join.may_be_empty || db.stream_len(key).await? > 0;
        record.set_exists(exists);
        Ok(Vec::new())
    }

    async fn clear(&mut self, db: &mut Db<'_>, key: &[u8]) -> Result<()> {
        self.record = Some(Record::removed(Side::of(db, key)));
        Ok(())
    }

    fn save(&mut self, batch: &mut WriteBatch) {
        self.record.iter_mut().for_each(|record| record.save(batch));
    }
}

/// Gives an entry to the join, and any other element to the record. `None` if it is malformed.
fn sort_in<'a>(update: &'a Update, join: &mut StreamJoin<'a>, record: &mut Record) -> Option<()> {
    match (Name::decode(&update.name)?, &update.value) {
        (Name::Entry(id), None) => _ = join.entries.insert(id, None),
        (Name::Entry(id), Some(value)) => {
            let fields = decode_fields(value).filter(|fields| !fields.is_empty())?;
            join.entries.insert(id, Some(fields));
        }
        (name, Some(value)) if !name.is_recorded_with(value) => return None,
        (_, value) => record.set(update.name.clone(), value.clone()),
    }
    Some(())
}

/// A group keeps its local state while one of its incarnations lives on.
fn add_groups<'a>(join: &mut StreamJoin<'a>, before: &'a Record, after: &'a Record, writer: u64) {
    let survivors = &before.incarnations() & &after.incarnations();
    let survivors: BTreeSet<_> = survivors.iter().map(|it| it.group).collect();
    join.groups = after.progress(writer);
    for (group, old) in before.progress(writer) {
        let Some(new) = join.groups.get_mut(group).filter(|_| survivors.contains(group)) else {
            join.destroyed.push(group);
            continue;
        };
        for (origin, &last) in &new.acknowledged {
            let old_last = old.acknowledged.get(origin).copied().unwrap_or_default();
            new.grown.extend((old_last < last).then_some(old_last..=last));
        }
    }
}

/// Returns the first few entries of a range, with their encoded fields.
async fn read(
    db: &mut Db<'_>,
    key: &[u8],
    ids: RangeInclusive<StreamId>,
) -> Result<Vec<(StreamId, Bytes)>> {
    let mut entries = Vec::new();
    let mut keep = |entry: EntryRef<'_>| entries.push((entry.id, encode_fields(entry.fields())));
    db.stream_range(key, ids, End::Front, READ_AT_ONCE, &mut keep).await?;
    Ok(entries)
}
