//! [`Collected`]: the copies of entries that a sweep makes inside an epoch, and visits outside.

use std::ops::Range;

use ferrokit_engine::{Op, damage};

use super::{LongValuesSwept, VisitKey};
use crate::disk::image::StoredRecord;
use crate::epoch::Guard;
use crate::index::table::{Access, Table};
use crate::interrupt::{Attempt, Interrupt, OwnedKeys};
use crate::log::record::{Copied, Record, Unreadable};
use crate::store::cold::answers::{ColdAnswers, ColdValue};
use crate::store::operations::chain::{Found, Lookup};
use crate::store::operations::read::lent;
use crate::store::{Name, Store};

/// A sweep of keys does not copy the value of a larger record.
const COPIED_BYTES_MAX: usize = 1024;

/// A record that a sweep meets.
pub(super) struct SweptRecord<'g> {
    pub(super) table: &'g Table,
    pub(super) record: Record<'g>,
    pub(super) physical: u64,
}

/// Copies of the entries of one bucket, or of one key.
#[derive(Default)]
pub(super) struct Collected {
    long_values: LongValuesSwept,
    bytes: Vec<u8>,
    /// The ranges of each key and its value in `bytes`.
    entries: Vec<(Range<usize>, Place)>,
    /// Keys that have expired, each with its physical keyspace.
    pub(super) expired: OwnedKeys,
    /// Keys that were skipped because their values are damaged.
    lost: Vec<Range<usize>>,
    /// Records that were looked at.
    pub(super) records: usize,
}

/// The range of a key's value; `None` if the key is absent.
type Place = Option<(Range<usize>, Copied)>;

impl Collected {
    pub(super) fn new(long_values: LongValuesSwept) -> Self {
        Self { long_values, ..Self::default() }
    }

    /// Calls `visit` for each present key. Returns their number.
    pub(super) fn visit(&self, visit: &mut VisitKey<'_>) -> usize {
        let mut visited = 0;
        for (key, value) in &self.entries {
            let Some((value, copied)) = value else { continue };
            visit(&self.bytes[key.clone()], lent(&self.bytes[value.clone()], *copied));
            visited += 1;
        }
        visited
    }

    /// The keys that the keyspace's count includes: also expired and damaged ones.
    pub(super) fn counted_keys(&self) -> impl Iterator<Item = &[u8]> {
        let present = self.entries.iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key);
        let keys = present.chain(&self.lost).map(|key| &self.bytes[key.clone()]);
        keys.chain(self.expired.iter().map(|(_, key)| &**key))
    }

    /// Returns what the sweep lends for a record on disk; `None` if its pieces must be read.
    pub(super) fn lent_value<'b>(&self, record: &StoredRecord<'b>) -> Option<&'b [u8]> {
        match record.header.is_long() {
            true => (self.long_values == LongValuesSwept::Empty).then_some(&[]),
            false => Some(if self.omits(record.value.len()) { &[] } else { record.value }),
        }
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
        self.expired.clear();
        self.lost.clear();
        self.records = 0;
    }

    /// Whether a value of this size is lent as empty.
    fn omits(&self, bytes: usize) -> bool {
        self.long_values == LongValuesSwept::Empty && bytes > COPIED_BYTES_MAX
    }

    /// Returns what was read of a key, or `None` if that is damaged and the caller skips damage.
    fn unless_lost<T>(&mut self, key: &Range<usize>, read: Attempt<T>) -> Attempt<Option<T>> {
        let Err(Interrupt::Failed(error)) = read else { return read.map(Some) };
        damage::skip(error.with_key(&self.bytes[key.clone()]))?;
        self.lost.push(key.clone());
        Ok(None)
    }

    fn has(&self, key: &[u8]) -> bool {
        self.entries.iter().any(|(range, _)| &self.bytes[range.clone()] == key)
    }

    /// Adds a key, and returns its range. Returns `None` if the key was added before.
    fn add_key(&mut self, append: impl FnOnce(&mut Vec<u8>)) -> Option<Range<usize>> {
        let start = self.bytes.len();
        append(&mut self.bytes);
        let key = start..self.bytes.len();
        if self.has(&self.bytes[key.clone()]) {
            self.bytes.truncate(start);
            return None;
        }
        Some(key)
    }
}

impl Store {
    /// Replaces what is collected by the present entry of one key.
    pub(super) fn collect_key<'a>(
        &'a self,
        physical: u64,
        key: &'a [u8],
        collected: &'a mut Collected,
    ) -> Op<'a, ()> {
        self.run("sweep", move |guard, answers| {
            collected.clear();
            self.keyspaces.load(guard)?;
            let name = self.name(physical, key);
            let table = self.table_for(&name, guard)?;
            match self.find(table, &name, Access::Shared)? {
                Lookup::Absent(_) => Ok(()),
                Lookup::Found(Found { record, .. }) => {
                    self.collect_record(
                        SweptRecord { table, record, physical },
                        guard,
                        answers,
                        collected,
                    )?;
                    // The record's write has failed meanwhile, so an older one is the newest.
                    if collected.entries.is_empty() { Err(Interrupt::Again) } else { Ok(()) }
                }
                Lookup::Cold(cold) => {
                    let value = answers.require(&cold, &name)?.value.as_ref();
                    self.collect_cold(physical, key, value, answers, collected)
                }
            }
        })
    }

    /// Adds a record from the disk, unless its key is there. A tombstone has no value.
    pub(super) fn collect_cold(
        &self,
        physical: u64,
        key: &[u8],
        value: Option<&ColdValue>,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<()> {
        let Some(range) = collected.add_key(|bytes| bytes.extend_from_slice(key)) else {
            return Ok(());
        };
        let live = value.filter(|it| !self.is_expired(it.expire_at));
        if value.is_some() && live.is_none() {
            collected.expired.push((physical, key.into()));
        }
        let copied = match live {
            None => None,
            Some(live) if collected.omits(live.value.len()) => {
                Some(Copied { value_len: 0, ..live.copied() })
            }
            Some(live) => {
                collected.bytes.extend_from_slice(&live.value);
                let copied = self.swept_value(answers, physical, live.copied(), collected);
                collected.unless_lost(&range, copied)?
            }
        };
        let place = copied.map(|copied| (range.end..range.end + copied.value_len, copied));
        collected.entries.push((range, place));
        Ok(())
    }

    /// Adds a record in memory, unless it is removed or its key is there.
    pub(super) fn collect_record(
        &self,
        met: SweptRecord<'_>,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        collected: &mut Collected,
    ) -> Attempt<()> {
        let SweptRecord { table, record, physical } = met;
        let header = record.header();
        if header.is_dead() && !header.is_replaced() {
            return Ok(());
        }
        let Some(key) = collected.add_key(|bytes| record.copy_key(bytes)) else { return Ok(()) };
        let copied = match collected.omits(record.size_words() * 8) {
            true => record.read_spans(&[], &mut collected.bytes).map(|copied| {
                collected.bytes.truncate(key.end);
                Copied { value_len: 0, ..copied }
            }),
            false => record.read(&mut collected.bytes),
        };
        let read = match copied {
            Ok(copied) if !self.is_expired(copied.expire_at) => {
                let copied = self.swept_value(answers, physical, copied, collected);
                collected.unless_lost(&key, copied)?
            }
            Ok(_) => {
                let key = collected.bytes[key.clone()].into();
                collected.expired.push((physical, key));
                None
            }
            Err(Unreadable::Tombstone) => None,
            Err(Unreadable::Latched) => return Err(Interrupt::Again),
            // Its successor may lie where this sweep has been already.
            Err(Unreadable::Dead) => {
                let copy = collected.bytes[key.clone()].to_vec();
                let name = self.name(physical, &copy);
                let read = self.read_in(
                    table,
                    &name,
                    Access::Shared,
                    guard,
                    answers,
                    &mut collected.bytes,
                );
                collected.unless_lost(&key, read)?.flatten()
            }
        };
        let value = read.map(|copied| (key.end..key.end + copied.value_len, copied));
        if value.is_none() {
            collected.bytes.truncate(key.end);
        }
        collected.entries.push((key, value));
        Ok(())
    }

    /// If the last collected value is a manifest, replaces it by what the sweep lends.
    fn swept_value(
        &self,
        answers: &ColdAnswers,
        physical: u64,
        copied: Copied,
        collected: &mut Collected,
    ) -> Attempt<Copied> {
        let start = collected.bytes.len() - copied.value_len;
        if copied.is_long && collected.long_values == LongValuesSwept::Empty {
            return Ok(Copied { value_len: 0, ..copied });
        }
        self.resolve(answers, physical, copied, &mut collected.bytes, start)
    }

    /// The name of a stored record.
    pub(crate) fn name_of<'k>(&self, record: Record<'_>, key: &'k mut Vec<u8>) -> Name<'k> {
        key.clear();
        record.copy_key(key);
        self.name(record.physical(), key)
    }
}
