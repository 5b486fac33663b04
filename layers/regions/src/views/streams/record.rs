//! [`Record`]: the elements of a stream that are no entries.
//!
//! ```text
//! record = format (1) (len name len value)*       the part is `s`; lengths are LEB128
//! ```

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_engine::WriteBatch;
use ferrokit_redis::streams::{SharedProgress, StreamId};
use ferrokit_redis::{Db, Result};

use super::PART;
use super::names::{
    Incarnation, Name, decode_fields, encode_fields, encode_numbers, id_in, number_at,
};
use crate::crdt::Bytes;
use crate::views::side::Side;

const FORMAT: u8 = 0;

/// The record of a locked key. Its changes stay in memory until it is saved.
#[derive(Clone)]
pub(super) struct Record {
    side: Side,
    elements: BTreeMap<Bytes, Bytes>,
    /// Whether the stream exists. One that has only entries has an empty record.
    exists: bool,
    is_changed: bool,
}

impl Record {
    /// The record of a key whose stream is removed.
    pub(super) fn removed(side: Side) -> Self {
        Self { side, elements: BTreeMap::new(), exists: false, is_changed: true }
    }

    pub(super) async fn open(db: &mut Db<'_>, key: &[u8]) -> Result<Self> {
        let mut record = Self { is_changed: false, ..Self::removed(Side::of(db, key)) };
        // What an expired stream has left is not read, and the first write replaces it.
        if db.key_info(key).await?.is_none() {
            return Ok(record);
        }
        if let Some(elements) = record.side.read(db.store(), PART, &decode).await? {
            return Ok(Self { elements, exists: true, ..record });
        }
        record.set_exists(true);
        record.set(Name::Stream.encode(), Some(Bytes::new()));
        for (group, start) in db.stream_acknowledged(key).await? {
            let name = Name::Group(Incarnation { group: &group, number: 0 });
            record.set(name.encode(), Some(encode_numbers(&[start.millis, start.sequence])));
        }
        Ok(record)
    }

    pub(super) fn elements(&self) -> &BTreeMap<Bytes, Bytes> {
        &self.elements
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Name<'_>, &[u8])> {
        self.elements.iter().filter_map(|(name, value)| Some((Name::decode(name)?, &**value)))
    }

    pub(super) fn incarnations(&self) -> BTreeSet<Incarnation<'_>> {
        let incarnation = |(name, _)| if let Name::Group(it) = name { Some(it) } else { None };
        self.iter().filter_map(incarnation).collect()
    }

    /// The groups, without what `writer` has acknowledged: that covers no entry that is yet to come.
    pub(super) fn progress(&self, writer: u64) -> BTreeMap<&[u8], SharedProgress> {
        let incarnations = self.incarnations();
        let mut groups = BTreeMap::new();
        for (name, value) in self.iter() {
            let id = id_in(value).unwrap_or_default();
            match name {
                Name::Group(it) => {
                    let first = SharedProgress { start: id, ..SharedProgress::default() };
                    let progress = groups.entry(it.group).or_insert(first);
                    progress.start = progress.start.min(id);
                }
                Name::Prefix(it, origin)
                    if incarnations.contains(&it) && number_at(value, 2) != Some(writer) =>
                {
                    let progress = groups.entry(it.group).or_default();
                    let last = progress.acknowledged.entry(origin).or_insert(StreamId::MIN);
                    *last = id.max(*last);
                }
                _ => {}
            }
        }
        groups
    }

    pub(super) fn set(&mut self, name: Bytes, value: Option<Bytes>) {
        self.is_changed |= self.elements.get(&name) != value.as_ref();
        match value {
            Some(value) => self.elements.insert(name, value),
            None => self.elements.remove(&name),
        };
    }

    pub(super) fn set_exists(&mut self, exists: bool) {
        self.is_changed |= self.exists != exists;
        self.exists = exists;
    }

    pub(super) fn save(&mut self, batch: &mut WriteBatch) {
        if !std::mem::take(&mut self.is_changed) {
            return;
        }
        if !self.exists {
            return self.side.delete(batch, PART);
        }
        let mut stored = encode_fields(self.elements.iter().map(|it| (&**it.0, &**it.1)));
        stored.insert(0, FORMAT);
        self.side.put(batch, PART, &stored);
    }
}

fn decode(stored: &[u8]) -> Option<BTreeMap<Bytes, Bytes>> {
    let check = |(name, value): (&[u8], &[u8])| {
        Name::decode(name)?.is_recorded_with(value).then(|| (name.into(), value.into()))
    };
    decode_fields(stored.strip_prefix(&[FORMAT])?)?.into_iter().map(check).collect()
}
