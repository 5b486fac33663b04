//! Leveled compaction: the tables of a level do not overlap, and each level is larger than the one
//! above.
//!
//! The last level holds most of the data. The sizes of the others are derived from it, as with
//! RocksDB's dynamic level sizes. The growth factor is the same between all levels, from the size
//! of level 0 at a compaction down to the last level, and it is at most the multiplier. Levels that
//! would be smaller than level 0 stay empty. This keeps write amplification low at any size of the
//! tree.
//!
//! Sizes alone do not limit the space of overwritten entries: it could be as large as all levels
//! above the last one. So a compaction also runs if it frees a good part of what it rewrites
//! ([`most_gain`]). Samples of the tables' keys show how much that is.

use std::sync::Arc;

use ferrokit_primitives::sort;

use super::moves;
use super::picker::PickContext;
use super::plan::{Compaction, Work, range_of};
use super::tiered::similar_runs;
use crate::config::{LEVELS, LsmConfig};
use crate::tables::TableSet;
use crate::tables::sst::Table;
use crate::tables::sst::compaction_hints::KeySample;
use crate::tables::table_set::runs_of;

const LAST: usize = LEVELS - 1;

/// A compaction that frees this part of what it rewrites is worth running for that alone.
const GAIN_MIN: f64 = 0.15;
/// When writers are idle, compactions free space until less than this part of all versions is
/// obsolete.
const GAIN_WHEN_IDLE_MIN: f64 = 0.05;
/// When writers are idle, level 0 is merged down if the compaction rewrites at most this many times
/// its size.
const LEVEL0_REWRITE_MAX: u64 = 16;
/// While writers are active, the gain of this many tables is computed at a time.
const GAINS_MAX: usize = 16;

/// The target sizes of the levels.
pub(super) struct LevelTargets {
    /// The level that level 0 is merged into.
    base: usize,
    /// The first level that should hold data.
    first: usize,
    /// The target size of the level above the last one.
    above_last: f64,
    /// The growth factor between the levels above that one.
    growth: f64,
}

impl LevelTargets {
    pub(super) fn of(table_set: &TableSet, config: &LsmConfig) -> Self {
        // With another configuration most data may have been on another level: it moves down.
        let greatest = (1..LEVELS).map(|level| table_set.level_bytes(level)).max().unwrap_or(0);
        let multiplier = config.level_multiplier as f64;
        let above_last = greatest as f64 / multiplier;
        let least = match config.level_base_bytes {
            0 => config.memtable_bytes as f64 * config.level0_compact_files as f64,
            bytes => bytes as f64,
        };
        let mut first = LAST;
        let mut growth = 1.0;
        if above_last >= least {
            let steps = (above_last / least).log(multiplier).ceil().clamp(1.0, (LAST - 1) as f64);
            growth = (above_last / least).powf(1.0 / steps);
            first = LAST - steps as usize;
        }
        let in_use = (1..first).find(|level| !table_set.level(*level).is_empty());
        Self { base: in_use.unwrap_or(first), first, above_last, growth }
    }

    fn bytes_max(&self, level: usize) -> f64 {
        match LAST.checked_sub(level + 1) {
            None => f64::INFINITY,
            Some(_) if level < self.first => 0.0,
            Some(steps) => self.above_last / self.growth.powf(steps as f64),
        }
    }

    /// An estimate of the bytes to write until no level exceeds its size.
    pub(super) fn debt(&self, table_set: &TableSet, config: &LsmConfig) -> u64 {
        let bytes = |level| table_set.level_bytes(level) as f64;
        let is_due = table_set.level0_runs() >= config.level0_compact_files;
        let mut coming = if is_due { bytes(0) } else { 0.0 };
        let mut debt = if is_due { bytes(0) + bytes(self.base) } else { 0.0 };
        for level in self.base..LAST {
            // The excess moves down, together with a part of the next level.
            coming = (bytes(level) + coming - self.bytes_max(level)).max(0.0);
            debt += coming * (1.0 + bytes(level + 1) / bytes(level).max(1.0));
        }
        debt as u64
    }
}

/// A compaction of the level that exceeds its target by the greatest factor.
pub(super) fn pick(context: &PickContext<'_>) -> Option<Compaction> {
    let targets = LevelTargets::of(context.table_set, context.config);
    // Tables that are being compacted do not count.
    let free =
        |level| context.table_set.level(level).iter().filter(|table| !context.claims.hold(table));
    let excess = |level: usize| {
        let bytes: u64 = free(level).map(|table| table.file_bytes()).sum();
        if bytes == 0 { 0.0 } else { bytes as f64 / targets.bytes_max(level) }
    };
    let level0_runs = runs_of(free(0));
    let level0 = level0_runs as f64 / context.config.level0_compact_files as f64;
    let is_deferred = level0_runs < context.level0_runs_merged();
    let mut due: Vec<(f64, usize)> =
        std::iter::once((level0, 0)).chain((1..LAST).map(|level| (excess(level), level))).collect();
    due.retain(|(excess, _)| *excess >= 1.0);
    sort::by(&mut due, |a, b| b.0.total_cmp(&a.0));
    let mut level0_waits = false;
    for (_, level) in due {
        let picked = match level {
            0 if is_deferred => {
                from_level0(context, targets.base).filter(|it| it.work != Work::Merge)
            }
            0 => from_level0(context, targets.base),
            // This compaction would delay level 0 even longer.
            _ if level0_waits && level == targets.base => None,
            _ => least_overlap(context, level),
        };
        if picked.is_some() {
            return picked;
        }
        level0_waits |= level == 0 && !is_deferred;
    }
    if level0_waits && context.is_urgent() { within_level0(context) } else { None }
}

/// Moves or merges a table into the next level.
pub(super) fn push_down(
    context: &PickContext<'_>,
    level: usize,
    table: &Arc<Table>,
) -> Option<Compaction> {
    if level == 0 {
        return from_level0(context, LevelTargets::of(context.table_set, context.config).base);
    }
    let upper = vec![(level, Arc::clone(table))];
    if let Some(moved) = moves::down(context, upper.clone(), level + 1) {
        return Some(moved);
    }
    let below = with_below(context, upper, level + 1)?;
    context.claims.admit(&below).then_some(below)
}

/// A compaction that merges tables with those they overlap on a level.
fn with_below(
    context: &PickContext<'_>,
    mut inputs: Vec<(usize, Arc<Table>)>,
    level: usize,
) -> Option<Compaction> {
    let (smallest, largest) = range_of(inputs.iter().map(|(_, table)| table))?;
    let below = context.table_set.overlapping(level, smallest, largest);
    inputs.extend(below.iter().map(|table| (level, Arc::clone(table))));
    Some(Compaction::merge(inputs, level))
}

fn from_level0(context: &PickContext<'_>, base: usize) -> Option<Compaction> {
    let level0 = context.table_set.level(0);
    if level0.iter().any(|table| context.claims.hold(table)) {
        // Newer versions must never be below older ones.
        return None;
    }
    if let Some(moved) = moves::from_level0(context, base) {
        return Some(moved);
    }
    let upper = level0.iter().map(|table| (0, Arc::clone(table))).collect();
    with_below(context, upper, base).filter(|merge| context.claims.admit(merge))
}

/// Compacts the table of a level that overlaps the fewest bytes on the next level, relative to its
/// own size.
fn least_overlap(context: &PickContext<'_>, level: usize) -> Option<Compaction> {
    let cost = |table: &Arc<Table>| {
        let facts = table.properties();
        let below = context.table_set.overlapping(level + 1, &facts.smallest, &facts.largest);
        let is_free =
            !context.claims.hold(table) && !below.iter().any(|it| context.claims.hold(it));
        let bytes: u64 = below.iter().map(|table| table.file_bytes()).sum();
        is_free.then_some(bytes as f64 / table.file_bytes().max(1) as f64)
    };
    let tables = context.table_set.level(level).iter();
    let mut costs: Vec<_> = tables.filter_map(|table| Some((cost(table)?, table))).collect();
    sort::by(&mut costs, |a, b| a.0.total_cmp(&b.0));
    costs.into_iter().find_map(|(_, table)| push_down(context, level, table))
}

/// Merges the newest tables of level 0 with each other. Used when writers wait for level 0, but it
/// cannot be merged down yet.
pub(super) fn within_level0(context: &PickContext<'_>) -> Option<Compaction> {
    let free = context.table_set.level(0).iter().take_while(|table| !context.claims.hold(table));
    let sizes: Vec<u64> = free.map(|table| table.file_bytes()).collect();
    let count = similar_runs(&sizes);
    let inputs = context.table_set.level(0).iter().take(count).map(|table| (0, Arc::clone(table)));
    (count >= context.config.level0_compact_files.max(2))
        .then(|| Compaction::merge(inputs.collect(), 0))
}

/// When writers are idle, merges level 0 down even if it is small, so that reads have to search
/// fewer runs. Not if that would rewrite much more than level 0 holds.
pub(super) fn merge_small_level0(context: &PickContext<'_>) -> Option<Compaction> {
    if !context.writers_idle || context.table_set.level(0).is_empty() {
        return None;
    }
    let merge = from_level0(context, LevelTargets::of(context.table_set, context.config).base)?;
    (context.table_set.level_bytes(0) * LEVEL0_REWRITE_MAX >= merge.bytes()).then_some(merge)
}

/// Whether so many versions are obsolete that compactions should free their space when writers are
/// idle.
pub(super) fn has_obsolete_versions(context: &PickContext<'_>) -> bool {
    let all: Vec<&Arc<Table>> = context.table_set.tables().map(|(_, table)| table).collect();
    gain(&all, &[]) >= GAIN_WHEN_IDLE_MIN
}

/// The compaction that frees the most space relative to what it rewrites, if that is enough. The
/// freed space is that of overwritten versions.
pub(super) fn most_gain(context: &PickContext<'_>) -> Option<Compaction> {
    if context.writers_idle && !has_obsolete_versions(context) {
        return None;
    }
    let mut candidates: Vec<MergeCandidate<'_>> = Vec::new();
    if context.writers_idle {
        candidates.extend(MergeCandidate::new(context, 0, context.table_set.level(0)));
    }
    for level in 1..LAST {
        let tables = context.table_set.level(level).iter();
        candidates.extend(
            tables.filter_map(|it| MergeCandidate::new(context, level, std::slice::from_ref(it))),
        );
    }
    let (least, most) =
        if context.writers_idle { (f64::MIN_POSITIVE, usize::MAX) } else { (GAIN_MIN, GAINS_MAX) };
    candidates.retain(|it| it.gain_max >= least);
    sort::by(&mut candidates, |a, b| b.gain_max.total_cmp(&a.gain_max));
    let known = candidates.into_iter().take(most).map(|it| (gain(&it.tables, &it.below), it));
    let mut worth: Vec<(f64, MergeCandidate<'_>)> =
        known.filter(|(gain, _)| *gain >= least).collect();
    sort::by(&mut worth, |a, b| b.0.total_cmp(&a.0));
    worth.into_iter().find_map(|(_, it)| push_down(context, it.level, it.tables.first()?))
}

/// Tables that would be merged down together, and the tables that they overlap below.
struct MergeCandidate<'a> {
    level: usize,
    tables: Vec<&'a Arc<Table>>,
    below: Vec<&'a Arc<Table>>,
    /// The part of all versions that would be dropped if the tables below had all their keys.
    gain_max: f64,
}

impl<'a> MergeCandidate<'a> {
    fn new(context: &PickContext<'a>, level: usize, tables: &'a [Arc<Table>]) -> Option<Self> {
        let (smallest, largest) = range_of(tables.iter())?;
        let below = (level + 1..LEVELS)
            .flat_map(|below| context.table_set.overlapping(below, smallest, largest))
            .collect();
        let tables: Vec<_> = tables.iter().collect();
        let below: Vec<_> = below;
        let versions = |tables: &[&Arc<Table>]| -> u64 {
            tables.iter().map(|table| table.properties().versions).sum()
        };
        let upper = versions(&tables);
        let gain_max = upper as f64 / (upper + versions(&below)).max(1) as f64;
        Some(Self { level, tables, below, gain_max })
    }
}

/// The part of all versions that would be dropped by merging these tables with those below.
fn gain(tables: &[&Arc<Table>], below: &[&Arc<Table>]) -> f64 {
    KeySample::share_dropped_by_merge(&samples_of(tables), &samples_of(below))
}

fn samples_of<'a>(tables: &[&'a Arc<Table>]) -> Vec<&'a KeySample> {
    let hints = tables.iter().filter_map(|table| table.properties().hints.as_ref());
    hints.map(|hints| &hints.sample).collect()
}
