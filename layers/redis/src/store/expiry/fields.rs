//! [`FieldSchedule`]: the hashes whose fields expire next.
//!
//! It only tells the cycle where to look. The deadlines in the stored heads decide,
//! and a sweep over a database finds them again. So the schedule can drop its latest entries when
//! it is full, and then asks for a sweep at the earliest time that it has dropped.
//!
//! Lock order: `queue` is a leaf.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{KeyspaceId, SweepCursor, UnixMillis};
use ferrokit_primitives::lock;

use crate::concurrency::key_name::KeyName;

/// The memory of the entries. That is about 80,000 with short keys.
const BYTES_MAX: usize = 16 << 20;
/// The memory of an entry without the two copies of its key.
const ENTRY_BYTES: usize = 192;
const AT_ONCE: UnixMillis = UnixMillis(0);

/// The deadlines of hashes, and the state of the sweeps for them.
pub(crate) struct FieldSchedule {
    queue: Mutex<Queue>,
    /// Whether the store is known to have its mark.
    is_marked: AtomicBool,
}

impl FieldSchedule {
    /// At first any deadline may be missing.
    pub(crate) fn new(databases: u32) -> Self {
        Self::with_room(databases, BYTES_MAX)
    }

    pub(super) fn with_room(databases: u32, bytes: usize) -> Self {
        let queue = Queue {
            by_key: BTreeMap::new(),
            by_time: BTreeSet::new(),
            bytes_left: bytes,
            missing_from: (0..databases).map(|number| (KeyspaceId(number), AT_ONCE)).collect(),
            sweep: None,
        };
        Self { queue: Mutex::new(queue), is_marked: AtomicBool::new(false) }
    }

    /// Has the cycle look at a key at this time, or at an earlier one that it has for the key.
    pub(crate) fn add(&self, keyspace: KeyspaceId, key: &[u8], at: UnixMillis) {
        let name = KeyName::new(keyspace, key);
        let mut queue = lock(&self.queue);
        if queue.by_key.get(&name).is_some_and(|known| *known <= at) {
            return;
        }
        queue.remove(&name);
        while queue.bytes_left < bytes_of(&name) {
            match queue.by_time.last().cloned() {
                Some((latest, dropped)) if latest > at => {
                    queue.remove(&dropped);
                    queue.note_missing(dropped.keyspace, latest);
                }
                _ => return queue.note_missing(keyspace, at),
            }
        }
        queue.bytes_left -= bytes_of(&name);
        queue.by_key.insert(name.clone(), at);
        queue.by_time.insert((at, name));
    }

    /// Takes the entry with the earliest time, if that has come.
    pub(crate) fn take_due(&self, now: UnixMillis) -> Option<KeyName> {
        let mut queue = lock(&self.queue);
        let (_, name) = queue.by_time.first().filter(|(at, _)| *at <= now)?.clone();
        queue.remove(&name);
        Some(name)
    }

    /// Asks for a sweep over a database whose keys have changed without a call of
    /// [`add`](Self::add).
    pub(crate) fn sweep_again(&self, keyspace: KeyspaceId) {
        self.is_marked.store(false, Ordering::Release);
        lock(&self.queue).note_missing(keyspace, AT_ONCE);
    }

    pub(crate) fn is_empty(&self) -> bool {
        let queue = lock(&self.queue);
        queue.by_time.is_empty() && queue.missing_from.is_empty() && queue.sweep.is_none()
    }

    /// Returns the sweep that is under way, or begins one that is due.
    pub(crate) fn due_sweep(&self, now: UnixMillis) -> Option<(KeyspaceId, SweepCursor)> {
        let mut queue = lock(&self.queue);
        if queue.sweep.is_none() {
            let due = queue.missing_from.iter().filter(|(_, at)| **at <= now);
            let keyspace = *due.min_by_key(|(_, at)| **at)?.0;
            queue.missing_from.remove(&keyspace);
            queue.sweep = Some((keyspace, SweepCursor::start()));
        }
        queue.sweep.clone()
    }

    /// Records how far the sweep has come. `None` ends it.
    pub(crate) fn advance_sweep(&self, keyspace: KeyspaceId, next: Option<SweepCursor>) {
        lock(&self.queue).sweep = next.map(|cursor| (keyspace, cursor));
    }

    /// Ends a sweep that has failed, and has it begin again at a time.
    pub(crate) fn postpone_sweep(&self, keyspace: KeyspaceId, at: UnixMillis) {
        let mut queue = lock(&self.queue);
        queue.sweep = None;
        queue.note_missing(keyspace, at);
    }

    /// Whether the store is known to have the mark of field expiries.
    pub(crate) fn is_marked(&self) -> bool {
        self.is_marked.load(Ordering::Acquire)
    }

    pub(crate) fn note_marked(&self) {
        self.is_marked.store(true, Ordering::Release);
    }
}

struct Queue {
    by_key: BTreeMap<KeyName, UnixMillis>,
    by_time: BTreeSet<(UnixMillis, KeyName)>,
    bytes_left: usize,
    /// For each database, the earliest deadline that may be missing.
    missing_from: BTreeMap<KeyspaceId, UnixMillis>,
    /// The sweep that is under way.
    sweep: Option<(KeyspaceId, SweepCursor)>,
}

impl Queue {
    fn remove(&mut self, name: &KeyName) {
        if let Some((name, at)) = self.by_key.remove_entry(name) {
            self.bytes_left += bytes_of(&name);
            self.by_time.remove(&(at, name));
        }
    }

    fn note_missing(&mut self, keyspace: KeyspaceId, at: UnixMillis) {
        let earliest = self.missing_from.entry(keyspace).or_insert(at);
        *earliest = at.min(*earliest);
    }
}

fn bytes_of(name: &KeyName) -> usize {
    ENTRY_BYTES + 2 * name.key.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_schedule_keeps_the_earliest_and_sweeps_when_a_dropped_one_is_due() {
        let database = KeyspaceId(3);
        let schedule = FieldSchedule::with_room(0, 2 * (ENTRY_BYTES + 2));
        for (key, at) in [(b"c", 30), (b"a", 50), (b"a", 10), (b"a", 60), (b"b", 20), (b"d", 40)] {
            schedule.add(database, key, UnixMillis(at));
        }
        let take = |now| schedule.take_due(UnixMillis(now)).map(|name| name.key[0]);
        assert_eq!([9, 10, 19, 99, 99].map(take), [None, Some(b'a'), None, Some(b'b'), None]);
        assert!(schedule.due_sweep(UnixMillis(29)).is_none());
        assert_eq!(schedule.due_sweep(UnixMillis(30)).map(|(swept, _)| swept), Some(database));
        schedule.advance_sweep(database, None);
        assert!(schedule.due_sweep(UnixMillis(99)).is_none());
    }
}
