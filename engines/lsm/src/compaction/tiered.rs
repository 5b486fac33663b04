//! Tiered compaction: sorted runs are merged when there are several of similar size. RocksDB calls
//! it universal compaction.
//!
//! A sorted run is a table of level 0, several tables of level 0 that were ingested together, or
//! all tables of a deeper level. Older runs are on deeper levels. A compaction always merges the
//! newest runs, as many as are of similar size. The output goes to the level directly above the
//! next older run. If there is none, it becomes one table on level 0.

use std::sync::Arc;

use super::moves;
use super::picker::PickContext;
use super::plan::Compaction;
use crate::config::{LEVELS, LsmConfig};
use crate::tables::TableSet;
use crate::tables::sst::Table;

const LAST: usize = LEVELS - 1;

struct Run<'a> {
    level: usize,
    tables: &'a [Arc<Table>],
}

impl Run<'_> {
    fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.file_bytes()).sum()
    }
}

/// The sorted runs, newest first.
fn runs(table_set: &TableSet) -> Vec<Run<'_>> {
    let is_same =
        |a: &Arc<Table>, b: &Arc<Table>| a.properties().sequence_max == b.properties().sequence_max;
    let level0 = table_set.level(0).chunk_by(is_same).map(|tables| Run { level: 0, tables });
    let below = (1..LEVELS).map(|level| Run { level, tables: table_set.level(level) });
    level0.chain(below.filter(|run| !run.tables.is_empty())).collect()
}

/// How many of the newest runs to merge now, given the sizes of the runs from newest to oldest.
/// `is_all` says that these are all runs.
fn due(sizes: &[u64], is_all: bool, config: &LsmConfig) -> Option<usize> {
    let (oldest, newer) = sizes.split_last()?;
    let newer: u64 = newer.iter().sum();
    let allowed = *oldest as f64 * config.runs_space_percent as f64;
    if is_all && newer as f64 * 100.0 > allowed {
        Some(sizes.len())
    } else if sizes.len() >= config.runs_max {
        Some(similar_runs(sizes).max(2))
    } else {
        None
    }
}

pub(super) fn pick(context: &PickContext<'_>) -> Option<Compaction> {
    let runs = runs(context.table_set);
    // Older runs may be in a running compaction.
    let is_free = |run: &&Run<'_>| !run.tables.iter().any(|table| context.claims.hold(table));
    let sizes: Vec<u64> = runs.iter().take_while(is_free).map(Run::bytes).collect();
    let count = due(&sizes, sizes.len() == runs.len(), context.config)?;
    // A table of level 0 that overlaps nothing can join an older run.
    let first = (1..LAST).find(|level| !context.table_set.level(*level).is_empty()).unwrap_or(LAST);
    moves::from_level0(context, first).or_else(|| merge(context, &runs, 0, count))
}

/// The bytes that the next compaction will write.
pub(super) fn debt(table_set: &TableSet, config: &LsmConfig) -> u64 {
    let sizes: Vec<u64> = runs(table_set).iter().map(Run::bytes).collect();
    due(&sizes, true, config).map_or(0, |count| sizes.iter().take(count).sum())
}

/// Merges the run that contains a table with all older runs.
pub(super) fn push_down(
    context: &PickContext<'_>,
    level: usize,
    table: &Arc<Table>,
) -> Option<Compaction> {
    let runs = runs(context.table_set);
    let holds =
        |run: &Run<'_>| run.level == level && run.tables.iter().any(|it| Arc::ptr_eq(it, table));
    let start = runs.iter().position(holds)?;
    merge(context, &runs, start, runs.len())
}

/// Merges the runs from `start` to before `end`.
fn merge(
    context: &PickContext<'_>,
    runs: &[Run<'_>],
    start: usize,
    end: usize,
) -> Option<Compaction> {
    let output_level = match runs.get(end) {
        None => LAST,
        Some(older) => older.level.saturating_sub(1),
    };
    let merged = runs.get(start..end)?.iter();
    let inputs = merged.flat_map(|run| run.tables.iter().map(|it| (run.level, Arc::clone(it))));
    let compaction = Compaction::merge(inputs.collect(), output_level);
    context.claims.admit(&compaction).then_some(compaction)
}

/// How many of the newest runs are of similar size: each is at most twice as large as all newer
/// ones together. So a byte that is rewritten ends up in a run that is much larger than before, and
/// is rewritten rarely.
pub(super) fn similar_runs(sizes: &[u64]) -> usize {
    let mut newer = 0_u64;
    let is_alike = |size: &&u64| {
        let fits = newer == 0 || **size <= newer.saturating_mul(2);
        newer = newer.saturating_add(**size);
        fits
    };
    sizes.iter().take_while(is_alike).count()
}
