//! [`TableSet`]: the tables of the tree at one moment, by level. It also has the range deletes that
//! apply to them.

use std::sync::Arc;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::sort;

use super::sst::Table;
use super::sst::hole::Hole;
use crate::config::LEVELS;
use crate::records::expiring::Due;
use crate::records::key::{StoredRange, key_hash};
use crate::records::range_deletes::{RangeDelete, RangeDeletes};

/// The tables of the tree. It is immutable: a flush or a compaction makes a new one.
#[derive(Clone)]
pub(crate) struct TableSet {
    /// Level 0 sorted from newest to oldest. The tables of a deeper level are sorted by key and do
    /// not overlap.
    levels: Vec<Vec<Arc<Table>>>,
    /// The number of sorted runs on level 0.
    runs: usize,
    /// The range deletes that may still hide versions in the tables.
    pub(crate) range_deletes: Arc<RangeDeletes>,
    /// The damaged blocks that compactions have passed. A subset of the tables has none.
    pub(crate) holes: Arc<[Hole]>,
    /// No expiry cursor of a table is due before this time.
    pub(crate) due: Arc<Due>,
}

impl TableSet {
    pub(crate) fn empty() -> Self {
        Self {
            levels: vec![Vec::new(); LEVELS],
            runs: 0,
            due: Arc::new(Due::new(None)),
            range_deletes: Arc::default(),
            holes: Arc::default(),
        }
    }

    /// Raises `due` after cursors have moved.
    pub(crate) fn renew_due(&self) {
        self.due.set(earliest_due(&self.levels));
    }

    /// Whether there are no tables.
    pub(crate) fn is_empty(&self) -> bool {
        self.levels.iter().all(Vec::is_empty)
    }

    /// Whether tombstones of a table may have to stay, because they hide versions in a hole.
    pub(crate) fn has_hole_in(&self, table: &Table) -> bool {
        let facts = table.properties();
        self.holes.iter().any(|hole| hole.overlaps(&facts.smallest, &facts.largest))
    }

    pub(crate) fn levels(&self) -> &[Vec<Arc<Table>>] {
        &self.levels
    }

    pub(crate) fn level(&self, level: usize) -> &[Arc<Table>] {
        self.levels.get(level).map_or(&[], Vec::as_slice)
    }

    /// This set without the tables of `removed`, and with the tables of `added` on their levels.
    pub(crate) fn with(&self, removed: &[u64], added: Vec<(usize, Arc<Table>)>) -> Self {
        let mut levels = self.levels.clone();
        for tables in &mut levels {
            tables.retain(|table| !removed.contains(&table.id()));
        }
        for (level, table) in added {
            if let Some(tables) = levels.get_mut(level) {
                tables.push(table);
            }
        }
        for (level, tables) in levels.iter_mut().enumerate() {
            if level == 0 {
                sort::by_key(tables, |table| std::cmp::Reverse(table.properties().sequence_max));
            } else {
                sort::by(tables, |a, b| a.properties().smallest.cmp(&b.properties().smallest));
            }
        }
        Self {
            due: Arc::new(Due::new(earliest_due(&levels))),
            runs: runs_of(levels.first().into_iter().flatten()),
            levels,
            holes: Arc::clone(&self.holes),
            range_deletes: Arc::clone(&self.range_deletes),
        }
    }

    /// The number of sorted runs on level 0. Tables that were ingested together are one run.
    #[inline]
    pub(crate) fn level0_runs(&self) -> usize {
        self.runs
    }

    /// The bytes of a level's tables.
    pub(crate) fn level_bytes(&self, level: usize) -> u64 {
        self.level(level).iter().map(|table| table.file_bytes()).sum()
    }

    /// All sorted runs, newer data first: the tables of level 0 from newest to oldest, then one run
    /// per level.
    pub(crate) fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        let (level0, deeper) =
            self.levels.split_first().map_or((&[][..], &[][..]), |it| (it.0, it.1));
        let alone = level0.iter().map(std::slice::from_ref);
        alone.chain(deeper.iter().map(Vec::as_slice)).filter(|run| !run.is_empty()).map(Run)
    }

    /// The tables whose key range contains `key`, newer data first.
    pub(crate) fn tables_with<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = &'a Arc<Table>> + 'a {
        self.runs().filter_map(|run| run.table_with(key))
    }

    /// Whether a table or a hole may have a version of a key. It reads no block.
    pub(crate) fn may_hold(&self, key: &[u8]) -> bool {
        let hash = key_hash(key);
        self.tables_with(key).any(|table| table.may_contain(hash))
            || self.holes.iter().any(|hole| hole.may_hold(key))
    }

    /// The tables of a level below level 0 whose key ranges overlap `smallest..=largest`.
    pub(crate) fn overlapping(
        &self,
        level: usize,
        smallest: &[u8],
        largest: &[u8],
    ) -> &[Arc<Table>] {
        let tables = self.level(level);
        let start = tables.partition_point(|it| it.properties().largest.as_slice() < smallest);
        let rest = tables.get(start..).unwrap_or_default();
        let len = rest.partition_point(|it| it.properties().smallest.as_slice() <= largest);
        rest.get(..len).unwrap_or_default()
    }

    /// The tables of a level below level 0 that may have keys in `range`.
    pub(crate) fn within(&self, level: usize, range: &StoredRange) -> &[Arc<Table>] {
        let tables = self.level(level);
        let start = tables.partition_point(|table| range.is_before(&table.properties().largest));
        let rest = tables.get(start..).unwrap_or_default();
        let len = rest.partition_point(|table| !range.is_after(&table.properties().smallest));
        rest.get(..len).unwrap_or_default()
    }

    /// This set with only the tables that `is_kept` accepts.
    pub(crate) fn filtered(&self, is_kept: impl Fn(usize, &Table) -> bool) -> Self {
        let kept = |(level, tables): (usize, &Vec<Arc<Table>>)| {
            tables.iter().filter(|table| is_kept(level, table)).cloned().collect()
        };
        let levels = self.levels.iter().enumerate().map(kept).collect();
        Self {
            levels,
            runs: self.runs,
            due: Arc::new(Due::new(self.due.get())),
            holes: Arc::default(),
            range_deletes: Arc::clone(&self.range_deletes),
        }
    }

    /// This set with only the tables that may have keys in `range` and have versions newer than
    /// `sequence`.
    pub(crate) fn newer_within(&self, range: &StoredRange, sequence: u64) -> Self {
        let levels = (0..self.levels.len()).map(|level| {
            let tables = if level == 0 { self.level(0) } else { self.within(level, range) };
            let newer = tables.iter().filter(|it| it.properties().sequence_max > sequence);
            newer.cloned().collect()
        });
        Self {
            levels: levels.collect(),
            holes: Arc::default(),
            runs: self.runs,
            due: Arc::new(Due::new(self.due.get())),
            range_deletes: Arc::clone(&self.range_deletes),
        }
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| tables.iter().map(move |table| (level, table)))
    }

    /// If range deletes hide everything in a table: the newest one that is needed for that.
    pub(crate) fn covering_range_delete(&self, table: &Table) -> Option<u64> {
        let facts = table.properties();
        self.range_deletes.cover(&facts.smallest, &facts.largest, facts.sequence_max)
    }

    /// The range deletes that may still hide versions in a table, because they have not been
    /// applied to it.
    pub(crate) fn pending_range_deletes(&self, table: &Table) -> impl Iterator<Item = RangeDelete> {
        let facts = table.properties();
        self.range_deletes.next_in(&facts.smallest, &facts.largest, range_deletes_done(table))
    }

    /// The range deletes that may still hide versions in any table. `snapshots` are the sequences
    /// of the open snapshots, ascending.
    pub(crate) fn needed_range_deletes(&self, snapshots: &[u64]) -> RangeDeletes {
        self.range_deletes.needed(snapshots, |from, to| {
            let deeper =
                (1..self.levels().len()).flat_map(|level| self.overlapping(level, from, to));
            let tables = self.level(0).iter().chain(deeper).filter(|table| {
                let facts = table.properties();
                facts.smallest.as_slice() < to && facts.largest.as_slice() >= from
            });
            let holes = self.holes.iter().filter(|hole| hole.overlaps(from, to));
            let lost = holes.map(|hole| hole.sequence_max);
            tables.map(|table| range_deletes_done(table)).chain(lost).min().unwrap_or(u64::MAX)
        })
    }
}

fn earliest_due(levels: &[Vec<Arc<Table>>]) -> Option<UnixMillis> {
    levels.iter().flatten().filter_map(|table| table.expiries.due.get()).min()
}

/// Range deletes up to this sequence hide nothing in a table: they were applied to it, or are older
/// than its oldest version.
fn range_deletes_done(table: &Table) -> u64 {
    let facts = table.properties();
    facts.hints.as_ref().map_or(0, |hints| hints.range_deletes_done).max(facts.sequence_min)
}

/// The number of sorted runs that these tables of level 0 form. They come from newest to oldest.
pub(crate) fn runs_of<'a>(tables: impl Iterator<Item = &'a Arc<Table>>) -> usize {
    let mut last = None;
    let begins = |table: &&Arc<Table>| {
        let sequence = table.properties().sequence_max;
        last.replace(sequence) != Some(sequence)
    };
    tables.filter(begins).count()
}

/// A sorted run: tables sorted by key that do not overlap.
#[derive(Clone, Copy)]
pub(crate) struct Run<'v>(&'v [Arc<Table>]);

impl<'v> Run<'v> {
    /// The table whose key range contains `key`.
    #[inline]
    pub(crate) fn table_with(self, key: &[u8]) -> Option<&'v Arc<Table>> {
        let at = self.0.partition_point(|table| table.properties().largest.as_slice() < key);
        self.0.get(at).filter(|table| table.properties().smallest.as_slice() <= key)
    }
}
