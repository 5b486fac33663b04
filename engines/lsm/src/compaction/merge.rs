//! The merge of a compaction: writes the versions that a reader can still see into new tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Direction, Error, ErrorKind, Result};

use super::damage::record_holes;
use super::schedule::{RunningCompaction, Schedule};
use crate::lookup::merge::MergeIter;
use crate::output::gc::VersionGc;
use crate::output::table_files::{self, NewTable, UnfinishedTable};
use crate::output::warm::warm;
use crate::records::key::StoredRange;
use crate::tables::sst::{Table, TableBuilder};
use crate::tables::{LoadedBlocks, expect_loaded};
use crate::tree::Tree;

/// The job checks the rate limit each time it has written this many bytes.
const LIMITED_BYTES: u64 = 1 << 20;

/// An output table that is being written.
struct OpenOutput<'t> {
    unfinished: UnfinishedTable,
    builder: TableBuilder<'t>,
    /// The bytes of it that the rate limiter has counted.
    counted: u64,
}

/// Merges one key range of a compaction. After an error no file remains.
pub(super) fn merge(
    tree: &Tree,
    schedule: &Schedule,
    of: &RunningCompaction,
    range: &StoredRange,
) -> Result<Vec<NewTable>> {
    let mut merge = MergeIter::new(std::iter::empty(), &of.inputs, range, Direction::Forward);
    let mut blocks = LoadedBlocks::passing_damage();
    let mut gc = VersionGc::new(tree, Arc::clone(&tree.view.load().table_set.range_deletes));
    let mut bounds = OutputBounds::new(tree, of);
    let mut outputs = Vec::new();
    let mut open: Option<OpenOutput<'_>> = None;
    let mut last_key: Vec<u8> = Vec::new();
    let known_holes = Arc::clone(&tree.view.load().table_set.holes);
    let is_urgent = || of.is_urgent(tree, schedule);
    expect_loaded(merge.start(&mut blocks))?;
    while let Some((key, found)) = merge.current() {
        let may_lie_below = |key: &[u8]| {
            of.older.may_hold(key)
                || known_holes.iter().chain(blocks.holes()).any(|hole| hole.may_hold(key))
        };
        let mut kept = gc.decide(key, &found, may_lie_below);
        if let Some(newer) = &of.compaction.purged_by
            && newer.hide(gc.readers(), key, found.sequence)?
        {
            kept = None;
        }
        if let Some(kept) = kept {
            if let Some(full) =
                open.take_if(|it| bounds.is_due(it.builder.weight(), &last_key, key))
            {
                outputs.push(finish(tree, full, is_urgent)?);
            }
            if open.is_none() {
                open = Some(begin(tree, of, gc.range_deletes_done())?);
            }
            if let Some(OpenOutput { builder, counted, .. }) = &mut open {
                if merge.is_hot() {
                    builder.note_hot_version();
                }
                builder.add_found(key, &kept, |file| of.emptied.contains(&file.id()))?;
                let bytes = builder.bytes() + builder.value_bytes();
                if bytes >= *counted + LIMITED_BYTES {
                    tree.rate_limiter.hold_back(tree, bytes - *counted, is_urgent);
                    *counted = bytes;
                }
            }
            last_key.clear();
            last_key.extend_from_slice(key);
        }
        expect_loaded(merge.advance(&mut blocks))?;
        if tree.core.is_closing() || of.has_failed.load(Ordering::Acquire) || of.is_abandoned() {
            return Err(Error::new(
                ErrorKind::Closed,
                "lsm.compact",
                "the compaction was given up",
            ));
        }
    }
    if let Some(rest) = open.take() {
        outputs.push(finish(tree, rest, is_urgent)?);
    }
    record_holes(tree, blocks.holes().to_vec())?;
    gc.report_expired(tree);
    Ok(outputs)
}

fn begin<'t>(
    tree: &'t Tree,
    of: &RunningCompaction,
    range_deletes_done: u64,
) -> Result<OpenOutput<'t>> {
    let id = table_files::next_id(tree);
    let mut unfinished = UnfinishedTable::new(tree, id)?;
    let level = of.compaction.output_level;
    let mut builder = TableBuilder::new(&tree.config, level, unfinished.file(), id)?
        .with_deletes_since(of.deletes_since)
        .with_values(unfinished.values(tree, level)?);
    builder.set_range_deletes_done(range_deletes_done);
    Ok(OpenOutput { unfinished, builder, counted: 0 })
}

fn finish(tree: &Tree, open: OpenOutput<'_>, is_urgent: impl Fn() -> bool) -> Result<NewTable> {
    let built = open.builder.finish()?;
    let rest = (built.bytes + built.value_bytes).saturating_sub(open.counted);
    tree.rate_limiter.hold_back(tree, rest, is_urgent);
    let mut table = open.unfinished.publish(&built)?;
    warm(tree, table.table(), &built.hot)?;
    Ok(table)
}

/// Decides where one output ends and the next begins. An output ends when it is full. If it is at
/// least half full, it ends where a table of the next level begins, so that its own compaction will
/// overlap fewer tables.
struct OutputBounds<'a> {
    file_bytes: u64,
    next_level: &'a [Arc<Table>],
    /// Where the next table of the next level begins. Set once the output is half full.
    next_begin: Option<Option<&'a [u8]>>,
}

fn begin_of(table: &Table) -> &[u8] {
    &table.properties().smallest
}

impl<'a> OutputBounds<'a> {
    fn new(tree: &Tree, of: &'a RunningCompaction) -> Self {
        let level = of.compaction.output_level;
        // On level 0 several tables would be several sorted runs.
        let file_bytes = if level == 0 { u64::MAX } else { tree.config.file_bytes };
        Self { file_bytes, next_level: of.older.level(level + 1), next_begin: None }
    }

    /// Whether a table of this size should end before `key`. All versions of a key must be in one
    /// table, so that no two tables of a level share a key.
    fn is_due(&mut self, bytes: u64, last_key: &[u8], key: &[u8]) -> bool {
        if bytes < self.file_bytes / 2 || last_key == key {
            return false;
        }
        let next_begin = self.next_begin.get_or_insert_with(|| {
            let begun = self.next_level.partition_point(|it| begin_of(it) <= last_key);
            self.next_level.get(begun).map(|it| begin_of(it))
        });
        let is_due = bytes >= self.file_bytes || next_begin.is_some_and(|begin| begin <= key);
        if is_due {
            self.next_begin = None;
        }
        is_due
    }
}
