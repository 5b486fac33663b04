//! [`Buffer`]: what a transaction has read and written. A refused write leaves it unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use ferrokit_proto::RangeSet;
use ferrokit_proto::v1::{CommitRequest, Limits, Operation, Range, Write};
use ferrokit_transact::{Mutation, StampAt};

use crate::error::{Error, Result};

/// What a transaction does to one key.
#[derive(Clone)]
pub(super) enum Own {
    /// `None` removes it.
    Value(Option<Bytes>),
    Mutations(Vec<(Mutation, Bytes)>),
    /// A value with the offset of its versionstamp.
    Stamped(Bytes, usize),
}

static UNTOUCHED: Own = Own::Mutations(Vec::new());
static CLEARED: Own = Own::Value(None);

#[derive(Default)]
pub(super) struct Buffer {
    pub(super) is_finished: bool,
    limits: Limits,
    /// These are applied before `keys`.
    cleared: RangeSet,
    keys: BTreeMap<Bytes, Own>,
    stamped_keys: Vec<Write>,
    write_conflicts: RangeSet,
    read_keys: BTreeSet<Bytes>,
    read_ranges: RangeSet,
    /// Without the sets of ranges, which know their own.
    size: Size,
    /// Reads beyond the limit are not noted. The transaction can then only commit without writes.
    overflow: Option<tonic::Status>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    items: usize,
    bytes: usize,
}

impl Size {
    fn item(bytes: usize) -> Self {
        Self { items: 1, bytes }
    }

    fn plus(self, other: Self) -> Self {
        Self { items: self.items + other.items, bytes: self.bytes + other.bytes }
    }

    fn minus(self, other: Self) -> Self {
        Self { items: self.items - other.items, bytes: self.bytes - other.bytes }
    }
}

impl Own {
    pub(super) fn needs_stored(&self) -> bool {
        matches!(self, Self::Mutations(_))
    }

    /// What the transaction sees of a key.
    pub(super) fn apply(&self, stored: Option<Bytes>) -> Result<Option<Bytes>> {
        match self {
            Self::Value(value) => Ok(value.clone()),
            Self::Mutations(list) => Ok(list.iter().fold(stored, |value, (mutation, operand)| {
                mutation.apply(value.as_deref(), operand).map(Bytes::from)
            })),
            Self::Stamped(..) => {
                Err(Error::invalid("a versionstamped value is unknown before the commit"))
            }
        }
    }

    fn size(&self, key: &[u8]) -> Size {
        let of = |value: &[u8]| Size::item(key.len() + value.len());
        match self {
            Self::Value(None) => of(&[]),
            Self::Value(Some(value)) | Self::Stamped(value, _) => of(value),
            Self::Mutations(list) => {
                list.iter().map(|it| of(&it.1)).fold(Size::default(), Size::plus)
            }
        }
    }
}

impl Buffer {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    pub(super) fn own(&self, key: &Bytes) -> &Own {
        self.keys
            .get(key)
            .unwrap_or_else(|| if self.cleared.contains(key) { &CLEARED } else { &UNTOUCHED })
    }

    pub(super) fn keys_in(&self, range: &Range) -> impl DoubleEndedIterator<Item = &Bytes> {
        // A `BTreeMap` panics if its bounds are inverted.
        let end = range.end.as_ref().map_or(Unbounded, |end| Excluded(end.max(&range.begin)));
        self.keys.range::<Bytes, _>((Included(&range.begin), end)).map(|(key, _)| key)
    }

    pub(super) fn note_key(&mut self, key: Bytes) {
        if self.overflow.is_none() && !self.read_keys.contains(&key) {
            self.overflow = self.resize(self.size.plus(Size::item(key.len()))).err();
            self.read_keys.insert(key);
        }
    }

    pub(super) fn note_range(&mut self, range: Range) {
        if self.overflow.is_none() {
            self.read_ranges.insert(range);
            self.overflow = self.check(self.size).err();
        }
    }

    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        self.check_entry(&key, value.as_deref().unwrap_or_default())?;
        self.replace(key, Own::Value(value))
    }

    pub(super) fn mutate(&mut self, key: Bytes, mutation: Mutation, operand: Bytes) -> Result<()> {
        self.check_entry(&key, &operand)?;
        let own = self.own(&key);
        if !own.needs_stored() {
            let value = mutation.apply(own.apply(None)?.as_deref(), &operand);
            return self.set(key, value.map(Bytes::from));
        }
        self.resize(self.size.plus(Size::item(key.len() + operand.len())))?;
        match self.keys.get_mut(&key) {
            Some(Own::Mutations(list)) => list.push((mutation, operand)),
            _ => _ = self.keys.insert(key, Own::Mutations(vec![(mutation, operand)])),
        }
        Ok(())
    }

    pub(super) fn set_versionstamped(
        &mut self,
        key: Bytes,
        value: Bytes,
        place: StampAt,
    ) -> Result<()> {
        self.check_entry(&key, &value)?;
        place.check(&key, &value)?;
        match place {
            StampAt::Value(offset) => self.replace(key, Own::Stamped(value, offset)),
            StampAt::Key(offset) => {
                self.resize(self.size.plus(Size::item(key.len() + value.len())))?;
                self.stamped_keys.push(write(
                    Operation::SetVersionstampedKey,
                    &key,
                    &value,
                    offset,
                ));
                Ok(())
            }
        }
    }

    pub(super) fn clear_range(&mut self, range: Range) -> Result<()> {
        self.check(self.size.plus(Size::item(range.bytes())))?;
        for key in self.keys_in(&range).cloned().collect::<Vec<_>>() {
            self.size = self.size_without(&key);
            self.keys.remove(&key);
        }
        self.cleared.insert(range);
        Ok(())
    }

    pub(super) fn add_write_conflict(&mut self, range: Range) -> Result<()> {
        self.check(self.size.plus(Size::item(range.bytes())))?;
        self.write_conflicts.insert(range);
        Ok(())
    }

    /// Ends the transaction. Returns its reads and writes, if it has writes.
    pub(super) fn finish(&mut self) -> Result<Option<CommitRequest>> {
        self.is_finished = true;
        let none = &Bytes::new();
        let clear =
            |Range { begin, end }| Write { end, ..write(Operation::ClearRange, &begin, none, 0) };
        let mut writes: Vec<_> = self.cleared.iter().map(clear).collect();
        for (key, own) in &self.keys {
            let mut push =
                |operation, value, offset| writes.push(write(operation, key, value, offset));
            match own {
                Own::Value(Some(value)) => push(Operation::Set, value, 0),
                Own::Value(None) => push(Operation::Clear, none, 0),
                Own::Stamped(value, at) => push(Operation::SetVersionstampedValue, value, *at),
                Own::Mutations(list) => list.iter().for_each(|it| push(it.0.into(), &it.1, 0)),
            }
        }
        writes.append(&mut self.stamped_keys);
        if writes.is_empty() && self.write_conflicts.iter().next().is_none() {
            return Ok(None);
        }
        self.overflow.take().map_or(Ok(()), Err)?;
        Ok(Some(CommitRequest {
            read_keys: std::mem::take(&mut self.read_keys).into_iter().collect(),
            read_ranges: self.read_ranges.iter().collect(),
            writes,
            write_conflict_ranges: self.write_conflicts.iter().collect(),
            ..Default::default()
        }))
    }

    fn replace(&mut self, key: Bytes, own: Own) -> Result<()> {
        self.resize(self.size_without(&key).plus(own.size(&key)))?;
        self.keys.insert(key, own);
        Ok(())
    }

    fn size_without(&self, key: &Bytes) -> Size {
        self.keys.get(key).map_or(self.size, |own| self.size.minus(own.size(key)))
    }

    fn resize(&mut self, size: Size) -> tonic::Result<()> {
        self.check(size).map(|()| self.size = size)
    }

    fn check(&self, size: Size) -> tonic::Result<()> {
        let sets = [&self.cleared, &self.write_conflicts, &self.read_ranges];
        let sizes = sets.map(|set| Size { items: set.iter().len(), bytes: set.bytes() });
        let Size { items, bytes } = sizes.into_iter().fold(size, Size::plus);
        self.limits.check_transaction(items, bytes)
    }

    fn check_entry(&self, key: &[u8], value: &[u8]) -> tonic::Result<()> {
        self.limits.check_key(key).and_then(|()| self.limits.check_value(value))
    }
}

fn write(operation: Operation, key: &Bytes, value: &Bytes, stamp_offset: usize) -> Write {
    let key = key.clone();
    let value = value.clone();
    let stamp_offset = stamp_offset as u32;
    Write { operation: operation.into(), key, value, end: None, stamp_offset }
}
