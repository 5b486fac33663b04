//! [`ExpirySchedule`]: which entries expire next, so that the expiry job removes them on time, even
//! if no operation reads them. It is used only while a change feed is open or entries are counted.
//!
//! The schedule knows all entries that expire before its *horizon*. Writes add their own. When the
//! horizon is reached, the next entries are read from the memtables, and from the tables whose
//! properties show that something expires soon. The new horizon is chosen so that about half of the
//! schedule is filled.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Direction, Result, UnixMillis};
use ferrokit_primitives::lock;

use super::Tree;
use crate::lookup::merge::MergeIter;
use crate::memtable::Memtable;
use crate::records::Kind;
use crate::records::key::{StoredKey, StoredRange};
use crate::tables::sst::Table;
use crate::tables::{LoadedBlocks, TableSet, expect_loaded};

/// Expiry, key and sequence. The schedule is sorted in this order, because many entries may expire
/// at the same time.
type Entry = (UnixMillis, StoredKey, u64);

/// Sorts before all entries that expire at `time`.
fn at(time: UnixMillis) -> Entry {
    (time, StoredKey::new(), 0)
}

#[derive(Default)]
pub(crate) struct ExpirySchedule {
    state: Mutex<State>,
}

struct State {
    entries: BTreeSet<Entry>,
    horizon: Entry,
    /// The tables that still have to be read, and the horizon afterwards.
    reading: Option<(Vec<Arc<Table>>, Entry)>,
}

impl Default for State {
    fn default() -> Self {
        Self { entries: BTreeSet::new(), horizon: at(UnixMillis(0)), reading: None }
    }
}

impl State {
    /// Entries from here on are not kept.
    fn limit(&mut self) -> &mut Entry {
        self.reading.as_mut().map_or(&mut self.horizon, |(_, until)| until)
    }

    fn add(&mut self, entry: Entry, most: usize) {
        if entry < *self.limit() {
            self.entries.insert(entry);
        }
        if self.entries.len() > most
            && let Some(last) = self.entries.pop_last()
            && last < *self.limit()
        {
            *self.limit() = last;
        }
    }
}

/// What the expiry job does next.
pub(crate) enum Next {
    /// Remove the version of this key with this sequence, if it is still the newest.
    Collect(StoredKey, u64),
    /// Read more entries into the schedule.
    Read,
    /// Wait until this time.
    Wait(UnixMillis),
}

impl ExpirySchedule {
    /// Whether expired entries have to be removed on time.
    #[inline]
    pub(crate) fn is_wanted(tree: &Tree) -> bool {
        tree.logs_expiries() && tree.config.expiry_queue > 0
    }

    /// Empties the schedule. Needed when it was not in use for a while, and writes did not add
    /// their entries.
    pub(crate) fn restart(&self) {
        *lock(&self.state) = State::default();
    }

    /// Adds an entry that is being written.
    pub(crate) fn note(&self, tree: &Tree, key: &StoredKey, sequence: u64, expire_at: UnixMillis) {
        let mut state = lock(&self.state);
        state.add((expire_at, key.clone(), sequence), tree.config.expiry_queue);
        let is_next = state.entries.first().is_some_and(|first| first.2 == sequence);
        drop(state);
        if is_next {
            // The job may be sleeping for longer than that.
            tree.jobs.expire.wake();
        }
    }

    /// Moves the horizon back to `time`: entries that expire later were added to the tree, but not
    /// to the schedule.
    pub(crate) fn forget_from(&self, time: UnixMillis) {
        let mut state = lock(&self.state);
        state.reading = None;
        state.horizon = at(time).min(state.horizon.clone());
    }

    pub(crate) fn next(&self, now: UnixMillis) -> Next {
        let mut state = lock(&self.state);
        let first = state.entries.first().map_or(UnixMillis(u64::MAX), |first| first.0);
        if first <= now
            && let Some((_, key, sequence)) = state.entries.pop_first()
        {
            return Next::Collect(key, sequence);
        }
        match state.reading {
            None if state.horizon.0 > now => Next::Wait(first.min(state.horizon.0)),
            _ => Next::Read,
        }
    }

    /// Does the next step of reading entries beyond the horizon.
    pub(crate) fn read(&self, tree: &Tree) -> Result<()> {
        let most = tree.config.expiry_queue;
        let all = StoredRange::all();
        let mut state = lock(&self.state);
        let known = state.horizon.clone();
        let Some((tables, until)) = &mut state.reading else {
            let planned = tree.view.load_full();
            state.reading = Some(plan(&planned.table_set, known.0, most));
            drop(state);
            // Later writes add their entries themselves. Earlier ones are in the tables of the
            // plan, in its memtables, which may have been flushed by now, or in a memtable that was
            // added since.
            let now = tree.view.load_full();
            let is_new = |it: &&Arc<Memtable>| !planned.memtables().any(|old| Arc::ptr_eq(old, it));
            let memtables = planned.memtables().chain(now.memtables().filter(is_new));
            return self.read_some(memtables, &TableSet::empty(), &all, &known, most);
        };
        match tables.pop() {
            Some(table) => {
                drop(state);
                let table = TableSet::empty().with(&[], vec![(0, table)]);
                self.read_some(std::iter::empty(), &table, &all, &known, most)
            }
            None => {
                state.horizon = until.clone();
                state.reading = None;
                Ok(())
            }
        }
    }

    fn read_some<'m>(
        &self,
        memtables: impl Iterator<Item = &'m Arc<Memtable>>,
        tables: &'m TableSet,
        range: &'m StoredRange,
        known: &Entry,
        most: usize,
    ) -> Result<()> {
        let mut merge = MergeIter::new(memtables, tables, range, Direction::Forward);
        let mut blocks = LoadedBlocks::passing_damage();
        expect_loaded(merge.start(&mut blocks))?;
        while let Some((key, found)) = merge.current() {
            if let (Kind::Put, Some(expire_at)) = (found.kind, found.expire_at) {
                let entry = (expire_at, StoredKey::from_slice(key), found.sequence);
                if entry >= *known {
                    lock(&self.state).add(entry, most);
                }
            }
            expect_loaded(merge.advance(&mut blocks))?;
        }
        Ok(())
    }
}

/// Chooses the next horizon, and the tables in which something expires before it.
fn plan(table_set: &TableSet, from: UnixMillis, most: usize) -> (Vec<Arc<Table>>, Entry) {
    let mut points: Vec<(UnixMillis, u64)> = Vec::new();
    for (_, table) in table_set.tables() {
        let facts = table.properties();
        let entry_bytes = (facts.raw_bytes / facts.versions.max(1)).max(1);
        let expiries = facts.hints.iter().flat_map(|hints| hints.expiries.points());
        points.extend(expiries.map(|(time, bytes)| (time, bytes.div_ceil(entry_bytes))));
    }
    points.retain(|(time, _)| *time > from);
    points.sort_unstable();
    let mut count = 0_u64;
    let enough = points.into_iter().find(|(_, entries)| {
        count = count.saturating_add(*entries);
        count > most as u64 / 2
    });
    let until = enough.map_or(UnixMillis(u64::MAX), |(time, _)| time);
    let is_due = |table: &&Arc<Table>| {
        table.properties().expire_at_min.is_some_and(|earliest| earliest < until)
    };
    (table_set.tables().map(|(_, table)| table).filter(is_due).cloned().collect(), at(until))
}
