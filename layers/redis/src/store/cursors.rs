//! SCAN: lists the keys of a database step by step.
//!
//! Each step returns a number, and the next step continues from there. The number stays valid while
//! other clients scan, while the database grows, and after a restart. Numbers are below 2^53,
//! because some clients store them as floating-point numbers.
//!
//! If the engine's cursor has a few bytes, the number contains it. Longer cursors contain keys.
//! They are kept in a bounded table, and the number is their hash. A cursor that is not used for a
//! second is also written to a keyspace of its own, from which it is read after a restart. An
//! unknown number starts at the beginning, so that no client misses a key.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, ReadOptions, SweepCursor};
use ferrokit_primitives::lock;
use ferrokit_protocol::refusal::Result;

use super::Store;
use crate::layout::keyspaces::SCAN_CURSORS;

/// How long a cursor must be unused before it is written.
const IDLE: Duration = Duration::from_secs(1);
/// Cursors that one step of the expiry cycle writes.
pub(crate) const CURSORS_PER_STEP: usize = 100;
/// The most cursors in memory, and the most bytes that they take.
const CURSORS_MAX: usize = 16 << 10;
const BYTES_MAX: usize = 64 << 20;

/// Set in numbers whose cursor is in the table.
const IN_TABLE: u64 = 1 << 52;

/// Where SCAN and RANDOMKEY continue.
#[derive(Default)]
pub(super) struct Cursors {
    scans: Mutex<Table>,
    random: Mutex<HashMap<KeyspaceId, SweepCursor>>,
}

#[derive(Debug)]
struct SavedCursor {
    keyspace: KeyspaceId,
    cursor: SweepCursor,
    drop_order: DropOrder,
    answered_at: Duration,
}

/// The order in which cursors are dropped. First are those that are not *open*: their client has
/// continued, or they are written. Then come the oldest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DropOrder {
    is_open: bool,
    number: u64,
}

#[derive(Debug, Default)]
struct Table {
    cursors: HashMap<u64, SavedCursor>,
    by_drop_order: BTreeMap<DropOrder, u64>,
    bytes: usize,
    last_number: u64,
}

impl Table {
    fn insert(&mut self, number: u64, keyspace: KeyspaceId, cursor: SweepCursor, now: Duration) {
        self.remove(number);
        self.bytes += cursor.as_bytes().len();
        self.last_number += 1;
        let drop_order = DropOrder { is_open: true, number: self.last_number };
        self.by_drop_order.insert(drop_order, number);
        self.cursors.insert(number, SavedCursor { keyspace, cursor, drop_order, answered_at: now });
        while self.cursors.len() > CURSORS_MAX || self.bytes > BYTES_MAX {
            let Some((_, first)) = self.by_drop_order.first_key_value() else { break };
            self.remove(*first);
        }
    }

    fn remove(&mut self, number: u64) {
        if let Some(saved) = self.cursors.remove(&number) {
            self.by_drop_order.remove(&saved.drop_order);
            self.bytes -= saved.cursor.as_bytes().len();
        }
    }

    /// Finds a cursor, and marks it as used: it need not be written.
    fn close(&mut self, number: u64) -> Option<&SavedCursor> {
        let saved = self.cursors.get_mut(&number)?;
        if saved.drop_order.is_open {
            self.by_drop_order.remove(&saved.drop_order);
            saved.drop_order.is_open = false;
            self.by_drop_order.insert(saved.drop_order, number);
        }
        Some(saved)
    }

    /// Open cursors that were returned before `then`, oldest first.
    fn idle(&self, then: Duration) -> Vec<u64> {
        let open = DropOrder { is_open: true, number: 0 };
        let is_idle =
            |number: &&u64| self.cursors.get(number).is_some_and(|saved| saved.answered_at <= then);
        let idle = self.by_drop_order.range(open..).map(|(_, number)| number).take_while(is_idle);
        idle.take(CURSORS_PER_STEP).copied().collect()
    }
}

impl Store {
    /// The number for a cursor from which a scan continues.
    pub(crate) fn number_of(&self, keyspace: KeyspaceId, cursor: SweepCursor) -> u64 {
        if let Some(number) = short_number(cursor.as_bytes()) {
            return number;
        }
        let seed = u64::from(keyspace.0);
        let hash = xxhash_rust::xxh3::xxh3_64_with_seed(cursor.as_bytes(), seed);
        let number = IN_TABLE | hash >> 12;
        lock(&self.cursors.scans).insert(number, keyspace, cursor, self.env().clock.monotonic());
        number
    }

    /// The cursor for a number. An unknown number is the start.
    pub(crate) async fn cursor_of(&self, keyspace: KeyspaceId, number: u64) -> Result<SweepCursor> {
        if number & IN_TABLE == 0 {
            return Ok(short_cursor(number).unwrap_or_default());
        }
        if let Some(saved) = lock(&self.cursors.scans).close(number) {
            let is_here = saved.keyspace == keyspace;
            return Ok(if is_here { saved.cursor.clone() } else { SweepCursor::start() });
        }
        if !self.writes_cursors() {
            return Ok(SweepCursor::start());
        }
        let mut cursor = SweepCursor::start();
        let mut visit = |entry: Entry<'_>| {
            if let Some((of, bytes)) = entry.value.split_first_chunk::<4>()
                && u32::from_le_bytes(*of) == keyspace.0
            {
                cursor = SweepCursor::from_bytes(bytes);
            }
        };
        let key = cursor_key(number);
        self.engine().get_with(SCAN_CURSORS, &key, &ReadOptions::APPLIED, &mut visit).await?;
        Ok(cursor)
    }

    pub(crate) fn writes_cursors(&self) -> bool {
        self.has_keyspace(SCAN_CURSORS)
    }

    /// Closes the cursors that were not used lately, and returns their numbers and records.
    pub(crate) fn take_idle_cursors(&self) -> Vec<(u64, Vec<u8>)> {
        let Some(then) = self.env().clock.monotonic().checked_sub(IDLE) else { return Vec::new() };
        let mut table = lock(&self.cursors.scans);
        let idle = table.idle(then);
        let record = |number| {
            let saved = table.close(number)?;
            let bytes = [&saved.keyspace.0.to_le_bytes(), saved.cursor.as_bytes()].concat();
            Some((number, bytes))
        };
        idle.into_iter().filter_map(record).collect()
    }

    /// The cursor from which RANDOMKEY continues.
    pub(crate) fn random_cursor(&self, keyspace: KeyspaceId) -> SweepCursor {
        let cursors = lock(&self.cursors.random);
        cursors.get(&keyspace).cloned().unwrap_or_default()
    }

    pub(crate) fn keep_random_cursor(&self, keyspace: KeyspaceId, next: Option<SweepCursor>) {
        let mut cursors = lock(&self.cursors.random);
        match next {
            Some(next) => cursors.insert(keyspace, next),
            None => cursors.remove(&keyspace),
        };
    }
}

/// The number that contains a short cursor: the count of leading zeros (4 bits), the length of the
/// rest (3 bits), the rest (40 bits).
fn short_number(cursor: &[u8]) -> Option<u64> {
    let zeros = cursor.iter().take_while(|byte| **byte == 0).count();
    let rest = cursor.get(zeros..).filter(|rest| (1..=5).contains(&rest.len()) && zeros < 16)?;
    let bytes = rest.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    Some((zeros as u64) << 43 | (rest.len() as u64) << 40 | bytes)
}

/// The short cursor in a number. `None` if the number contains none.
fn short_cursor(number: u64) -> Option<SweepCursor> {
    let zeros = (number >> 43) as usize;
    let len = (number >> 40 & 7) as usize;
    let bytes = (number & ((1 << 40) - 1)).to_be_bytes();
    let rest = bytes.get(8_usize.checked_sub(len)?..)?;
    let cursor = [vec![0; zeros.min(16)], rest.to_vec()].concat();
    (short_number(&cursor) == Some(number)).then(|| SweepCursor::from_bytes(&cursor))
}

pub(crate) fn cursor_key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_cursors_are_their_numbers() {
        for cursor in [&[1, 0, 0, 0, 0][..], &[1, 0, 0, 0x80, 0x7F], &[0, 0, 0, 0, 9, 8, 7, 6, 63]]
        {
            let number = short_number(cursor).unwrap();
            assert!(number < IN_TABLE && number > 0, "{number}");
            assert_eq!(short_cursor(number), Some(SweepCursor::from_bytes(cursor)));
        }
        assert_eq!(short_number(&[1; 6]), None);
        for number in [1, 77, 1 << 39, 6 << 40, IN_TABLE - 1, u64::MAX] {
            assert_eq!(short_cursor(number), None, "{number}");
        }
    }

    #[test]
    fn a_full_table_drops_closed_cursors_first() {
        let mut table = Table::default();
        let zero = Duration::ZERO;
        let ms = Duration::from_millis;
        let saved = || SweepCursor::from_bytes(b"a long cursor");
        for number in 0..CURSORS_MAX as u64 {
            table.insert(number, KeyspaceId(0), saved(), ms(number));
        }
        assert!(table.close(7).is_some());
        assert_eq!(table.idle(ms(7)), [0, 1, 2, 3, 4, 5, 6]);
        table.insert(1 << 30, KeyspaceId(0), saved(), zero);
        assert!(table.close(7).is_none() && table.close(0).is_some());
        table.insert(1 << 31, KeyspaceId(0), saved(), zero);
        assert!(table.close(0).is_none() && table.close(1).is_some());
        assert_eq!(table.cursors.len(), table.by_drop_order.len());
        assert_eq!(table.bytes, CURSORS_MAX * saved().as_bytes().len());
    }
}
