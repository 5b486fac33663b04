//! Trivial moves: a table that overlaps nothing on the target level is moved there by an edit of
//! the manifest, without being rewritten.

use std::sync::Arc;

use super::garbage;
use super::picker::PickContext;
use super::plan::{Compaction, Work, overlap};
use crate::config::LEVELS;
use crate::tables::sst::Table;

/// A table with a larger part of garbage is rewritten instead of moved.
const GARBAGE_SHARE_MAX: f64 = 1.0 / 16.0;

/// Moves tables of level 0 to `level` or below. An older table of level 0 must not overlap them.
pub(super) fn from_level0(context: &PickContext<'_>, level: usize) -> Option<Compaction> {
    let level0 = context.table_set.level(0);
    let free = level0.iter().enumerate().filter(|(at, table)| {
        let mut older = level0.iter().skip(at + 1);
        older.all(|older| !overlap(older, table))
    });
    down(context, free.map(|(_, table)| (0, Arc::clone(table))).collect(), level)
}

/// Moves those of the tables that fit into `level`, to the deepest level where all of them fit. The
/// tables do not overlap each other.
pub(super) fn down(
    context: &PickContext<'_>,
    mut tables: Vec<(usize, Arc<Table>)>,
    level: usize,
) -> Option<Compaction> {
    tables.retain(|(from, table)| {
        fits(context, table, level)
            && garbage::garbage_share(context, *from, table) < GARBAGE_SHARE_MAX
    });
    let to = |output_level| Compaction {
        work: Work::Move,
        ..Compaction::merge(tables.clone(), output_level)
    };
    let fit = |level: &usize| {
        let mut all = tables.iter();
        all.all(|(_, table)| fits(context, table, *level)) && context.claims.admit(&to(*level))
    };
    (level..LEVELS).take_while(fit).last().map(to)
}

/// Whether a table overlaps nothing on a level and has the level's compression.
fn fits(context: &PickContext<'_>, table: &Table, level: usize) -> bool {
    let facts = table.properties();
    let compression = facts.hints.as_ref().map(|hints| hints.compression);
    compression == Some(context.config.compression_of(level))
        && context.table_set.overlapping(level, &facts.smallest, &facts.largest).is_empty()
}
