//! Compactions that free space: they remove expired, deleted and overwritten versions even if no
//! level is too large. The properties of the tables show where these are.
//!
//! These compactions always make progress. Rewriting a table drops everything that is counted as
//! garbage here, because no snapshot needs it. Other tombstones move down level by level, and are
//! dropped on the last one.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::sort;

use super::picker::PickContext;
use super::plan::{Compaction, Work, overlap};
use super::split::sampled_keys;
use crate::config::{LEVELS, LsmConfig};
use crate::records::range_deletes::{RANGE_DELETES_MAX, RangeDelete};
use crate::tables::TableSet;
use crate::tables::sst::Table;
use crate::tables::sst::builder::VALUE_FILE_TABLES;
use crate::tables::value_log::ValueFile;

/// A table is rewritten if this part of it is garbage.
const REWRITE_SHARE: f64 = 0.25;
/// A table is pushed down if this part of its versions are tombstones.
pub(super) const DELETES_SHARE: f64 = 0.5;

/// The remaining values are moved out of a value file if this part of it is garbage; the second
/// value applies when writers are idle.
const EMPTIED_SHARE: f64 = 0.5;
const EMPTIED_SHARE_WHEN_IDLE: f64 = 0.2;
/// Value files smaller than this part of a table are merged into larger ones. Each flush creates
/// one, even for a single value.
const SMALL_SHARE: u64 = 4;

/// The tables that may have older versions of a table's keys.
fn older<'a>(
    table_set: &'a TableSet,
    level: usize,
    table: &'a Table,
) -> impl Iterator<Item = &'a Arc<Table>> {
    let facts = table.properties();
    let level0 = if level == 0 { table_set.level(0) } else { &[] };
    let in_level0 = level0.iter().filter(|other| {
        other.properties().sequence_max < facts.sequence_max && overlap(other, table)
    });
    let below = (level + 1..LEVELS)
        .flat_map(|below| table_set.overlapping(below, &facts.smallest, &facts.largest));
    in_level0.chain(below)
}

fn hides_older_versions(table_set: &TableSet, level: usize, table: &Table) -> bool {
    older(table_set, level, table).next().is_some()
}

/// The range deletes that rewriting a table would apply: no snapshot is older than them.
fn range_deletes(context: &PickContext<'_>, table: &Table) -> impl Iterator<Item = RangeDelete> {
    let pending = context.table_set.pending_range_deletes(table);
    pending.filter(|range_delete| !context.readers.has_snapshot_before(range_delete.sequence))
}

/// The part of a table that is hidden by such range deletes, estimated from a few of its keys.
fn range_deleted_share(context: &PickContext<'_>, table: &Table) -> f64 {
    if range_deletes(context, table).next().is_none() {
        return 0.0;
    }
    let keys = sampled_keys(table);
    let sequence = table.properties().sequence_max;
    let is_hidden = |key: &&Vec<u8>| {
        let newer = context.table_set.range_deletes.next_of(key, sequence);
        newer.is_some_and(|newer| !context.readers.has_snapshot_before(newer))
    };
    keys.iter().filter(is_hidden).count() as f64 / keys.len().max(1) as f64
}

/// The part of a table that rewriting it on its level would drop.
pub(super) fn garbage_share(context: &PickContext<'_>, level: usize, table: &Table) -> f64 {
    range_deleted_share(context, table) + obsolete_share(context, level, table)
}

fn obsolete_share(context: &PickContext<'_>, level: usize, table: &Table) -> f64 {
    let facts = table.properties();
    let Some(hints) = &facts.hints else { return 0.0 };
    let expired = context.readers.expired_by().map_or(0, |by| hints.expiries.expired_by(by));
    let keyspaces = facts.keyspaces.iter().filter(|(it, _)| !context.readers.may_read(**it));
    let mut versions: u64 = keyspaces.map(|(_, counts)| counts.puts + counts.deletes).sum();
    if !context.readers.has_snapshot_before(facts.sequence_max) {
        versions += facts.versions.saturating_sub(hints.keys);
        if facts.deletes > 0
            && !hides_older_versions(context.table_set, level, table)
            && !context.table_set.has_hole_in(table)
        {
            versions += facts.deletes;
        }
    }
    expired as f64 / facts.raw_bytes.max(1) as f64 + versions as f64 / facts.versions.max(1) as f64
}

/// Drops the tables in which no reader can see anything. Either their keyspaces were cleared, or
/// range deletes hide all of them, or they hold only expired entries and tombstones that hide
/// nothing.
pub(super) fn invisible(context: &PickContext<'_>) -> Option<Compaction> {
    let is_cleared = |table: &Table| {
        table.properties().keyspaces.keys().all(|keyspace| !context.readers.may_read(*keyspace))
    };
    let holds_no_entry = |table: &Table| {
        let facts = table.properties();
        let expiries = facts.hints.as_ref().map(|hints| &hints.expiries);
        let have_expired = || {
            expiries
                .zip(context.readers.expired_by())
                .is_some_and(|(it, by)| it.have_all_expired(by))
        };
        facts.expiring + facts.deletes == facts.versions
            && (facts.expiring == 0 || have_expired())
            && (facts.deletes == 0 || !context.readers.has_snapshot_before(facts.sequence_max))
    };
    let is_range_deleted = |table: &Table| {
        let newer = context.table_set.covering_range_delete(table);
        newer.is_some_and(|it| {
            !context.readers.has_snapshot_between(table.properties().sequence_min, it)
        })
    };
    let free = |table: &Table| !context.claims.hold(table);
    let mut gone = HashSet::new();
    // Starts with the oldest tables: a tombstone that hides only their versions hides nothing
    // afterwards.
    let levels = context.table_set.levels().iter().enumerate().rev();
    for (level, table) in levels.flat_map(|(level, it)| it.iter().rev().map(move |it| (level, it)))
    {
        let hides_nothing = || {
            older(context.table_set, level, table).all(|other| gone.contains(&other.id()))
                && !context.table_set.has_hole_in(table)
        };
        let is_hidden = || is_cleared(table) || is_range_deleted(table);
        if free(table) && (is_hidden() || holds_no_entry(table) && hides_nothing()) {
            gone.insert(table.id());
        }
    }
    let tables = context.table_set.tables().filter(|(_, table)| gone.contains(&table.id()));
    let inputs: Vec<_> = tables.map(|(level, table)| (level, Arc::clone(table))).collect();
    (!inputs.is_empty())
        .then_some(Compaction { work: Work::Drop, ..Compaction::merge(inputs, LEVELS - 1) })
}

/// Pushes tombstones down that are older than `delete_age`. Tombstones that hide nothing are
/// dropped by rewriting their table.
pub(super) fn overdue(context: &PickContext<'_>) -> Option<Compaction> {
    let by = context.readers.now();
    let is_overdue = |table: &Table| when_overdue(context.config, table).is_some_and(|at| at <= by);
    let mut tables = context.table_set.tables().filter(|(_, table)| is_overdue(table));
    let overdue = tables.find_map(|(level, table)| {
        if hides_older_versions(context.table_set, level, table) {
            context.push_down(level, table)
        } else if context.readers.has_snapshot_before(table.properties().sequence_max)
            || context.table_set.has_hole_in(table)
        {
            None
        } else {
            rewrite(context, level, table)
        }
    });
    overdue.or_else(|| {
        let are_many = context.table_set.range_deletes.len() >= RANGE_DELETES_MAX / 4;
        // A few sampled keys can miss a range with long values.
        let are_urgent = are_many || context.is_reclaiming;
        let is_late = |range_delete: RangeDelete| {
            are_urgent || when_late(context.config, range_delete.made_at).is_some_and(|at| at <= by)
        };
        let mut tables = context.table_set.tables();
        tables.find_map(|(level, table)| {
            range_deletes(context, table).any(&is_late).then(|| rewrite(context, level, table))?
        })
    })
}

/// When the tombstones of a table become overdue.
fn when_overdue(config: &LsmConfig, table: &Table) -> Option<UnixMillis> {
    when_late(config, table.properties().hints.as_ref()?.deletes_since?)
}

fn when_late(config: &LsmConfig, since: UnixMillis) -> Option<UnixMillis> {
    let age = u64::try_from(config.delete_age.as_millis()).unwrap_or(u64::MAX);
    (age > 0).then(|| UnixMillis(since.0.saturating_add(age)))
}

/// Rewrites the table with the most garbage, or pushes down the table with the most tombstones, if
/// there is one above the limit.
pub(super) fn most_garbage(context: &PickContext<'_>) -> Option<Compaction> {
    let most_garbage = |weight: &dyn Fn(usize, &Table) -> f64, least: f64| {
        let weights = context.table_set.tables().map(|(level, it)| (weight(level, it), level, it));
        // Level 0 is about to be merged as a whole, unless writers are idle.
        let stays = |level: usize| level > 0 || context.writers_idle;
        let heavy = weights.filter(|(weight, level, _)| *weight >= least && stays(*level));
        heavy.filter(|(.., it)| !context.claims.hold(it)).max_by(|a, b| a.0.total_cmp(&b.0))
    };
    let garbage = most_garbage(&|level, table| garbage_share(context, level, table), REWRITE_SHARE);
    if let Some((_, level, table)) = garbage {
        return rewrite(context, level, table);
    }
    let deletes = |level: usize, table: &Table| {
        let facts = table.properties();
        let covers = facts.deletes > 0 && hides_older_versions(context.table_set, level, table);
        if covers { facts.deletes as f64 / facts.versions as f64 } else { 0.0 }
    };
    match most_garbage(&deletes, DELETES_SHARE) {
        Some((_, level, table)) => context.push_down(level, table),
        None => above_expired(context).or_else(|| empty_value_files(context)),
    }
}

/// Pushes down a table above one whose expired entries wait for their tombstones. The tombstones of
/// a few long values are too few for the other rules.
fn above_expired(context: &PickContext<'_>) -> Option<Compaction> {
    let by = context.readers.replaced_by()?;
    let has_much_expired = |table: &Table| {
        let facts = table.properties();
        let expired = facts.hints.as_ref().map_or(0, |hints| hints.expiries.expired_by(by));
        expired as f64 >= facts.raw_bytes.max(1) as f64 * REWRITE_SHARE
            && !context.readers.has_snapshot_before(facts.sequence_max)
    };
    let highest = usize::from(!context.writers_idle);
    let mut tables = context.table_set.tables().filter(|(_, table)| has_much_expired(table));
    tables.find_map(|(level, table)| {
        // The lowest first, so that newer tables cannot keep the tombstones from arriving.
        (highest..level).rev().find_map(|above| {
            let newer = context.table_set.level(above).iter().rfind(|it| overlap(it, table))?;
            Some(context.push_down(above, newer))
        })?
    })
}

/// Whether the remaining values should be moved out of a value file.
fn is_emptied(file: &ValueFile, writers_idle: bool) -> bool {
    let share = if writers_idle { EMPTIED_SHARE_WHEN_IDLE } else { EMPTIED_SHARE };
    !file.is_stuck() && file.garbage_share() >= share
}

/// The value files that a compaction moves the values out of, those with the most garbage first.
///
/// If all values are overwritten at the same rate, many value files reach the limit at about the
/// same time. Writers must not wait until all of them are rewritten. So one compaction moves no
/// more than fits into a new value file, or than it writes anyway. Nor does it fill the device with them.
pub(super) fn emptied_by(context: &PickContext<'_>, compaction: &Compaction) -> HashSet<u64> {
    let PickContext { config, writers_idle, room, .. } = *context;
    let is_small = |file: &ValueFile| file.file_bytes() < config.file_bytes / SMALL_SHARE;
    // With the number of bytes that the compaction would move.
    let mut files: HashMap<u64, (f64, u64)> = HashMap::new();
    for (file, used) in compaction.tables().flat_map(|table| table.values().iter()) {
        if is_emptied(file, writers_idle) || is_small(file) && !file.is_stuck() {
            files.entry(file.id()).or_insert((file.garbage_share(), 0)).1 += used.used_bytes;
        }
    }
    let mut files: Vec<(u64, (f64, u64))> = files.into_iter().collect();
    sort::by(&mut files, |(_, a), (_, b)| b.0.total_cmp(&a.0));
    let most = compaction.bytes().max(config.file_bytes.saturating_mul(VALUE_FILE_TABLES));
    let mut bytes = 0;
    let fits = |(_, (garbage_share, used)): &(u64, (f64, u64))| {
        // A compaction that was chosen to empty a file must make progress.
        let is_purpose = bytes == 0 && *garbage_share >= EMPTIED_SHARE_WHEN_IDLE;
        let has_room = bytes < most && (is_purpose || bytes + used <= room / 2);
        bytes += used;
        has_room
    };
    files.into_iter().take_while(fits).map(|(id, _)| id).collect()
}

/// Rewrites the table with the most values in value files that should be emptied. Each time fewer
/// values remain there.
fn empty_value_files(context: &PickContext<'_>) -> Option<Compaction> {
    let bytes = |table: &Table| -> u64 {
        let emptied =
            table.values().iter().filter(|(file, _)| is_emptied(file, context.writers_idle));
        emptied.map(|(_, used)| used.used_bytes).sum()
    };
    let tables = context.table_set.tables().filter(|(level, table)| {
        (*level > 0 || context.writers_idle) && !context.claims.hold(table)
    });
    let (bytes, level, table) =
        tables.map(|(level, it)| (bytes(it), level, it)).max_by_key(|it| it.0)?;
    if bytes > 0 { rewrite(context, level, table) } else { None }
}

/// Whether there are value files to empty when writers become idle.
pub(super) fn waits_for_idle(context: &PickContext<'_>) -> bool {
    let mut files = context.table_set.tables().flat_map(|(_, table)| table.values().iter());
    !context.writers_idle && files.any(|(file, _)| is_emptied(file, true))
}

/// Rewrites a table on its level.
pub(super) fn rewrite(
    context: &PickContext<'_>,
    level: usize,
    table: &Arc<Table>,
) -> Option<Compaction> {
    let compaction = Compaction::merge(vec![(level, Arc::clone(table))], level);
    context.claims.admit(&compaction).then_some(compaction)
}

/// How long it takes until another table has enough expired entries to be rewritten, or an overdue
/// delete.
pub(super) fn next_in(context: &PickContext<'_>) -> Option<Duration> {
    let now = context.readers.now();
    let moments = context.table_set.tables().flat_map(|(_, table)| {
        let facts = table.properties();
        let much = (facts.raw_bytes as f64 * REWRITE_SHARE) as u64;
        let expiries = facts.hints.as_ref().map(|hints| &hints.expiries);
        let expiries = expiries.filter(|_| context.readers.expired_by().is_some());
        let expired = expiries.and_then(|expiries| expiries.when_expired(much.max(1)));
        let range_delete =
            range_deletes(context, table).map(|range_delete| range_delete.made_at).min();
        let late = range_delete.and_then(|since| when_late(context.config, since));
        [expired, when_overdue(context.config, table), late]
    });
    let next = moments.flatten().filter(|at| *at > now).min()?;
    Some(Duration::from_millis(next.0 - now.0))
}
