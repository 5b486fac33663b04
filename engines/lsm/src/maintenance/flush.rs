//! Flush: writes the oldest sealed memtable into a table of level 0.
//!
//! If that table does not fit on the device, the later memtables are flushed with it. Their deletes
//! and clears then remove what would have been written.
//!
//! Crash safety: the table file and its name are synced before the manifest names it. The same edit
//! moves the position from which the log is replayed. So what the memtable held is durable even if
//! the log records of some of its writes are not.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Direction, ErrorKind, Result};
use ferrokit_storage::Progress as JobProgress;

use super::late_trim::LateTrim;
use crate::lookup::merge::MergeIter;
use crate::lookup::{SealedMemtable, View};
use crate::manifest::{Edit, Progress, TableRecord};
use crate::memtable::Memtable;
use crate::output::gc::VersionGc;
use crate::output::table_files;
use crate::output::warm::warm;
use crate::records::key::StoredRange;
use crate::records::range_deletes::RangeDeletes;
use crate::tables::sst::{BuiltTable, Table, TableBuilder};
use crate::tables::{Found, LoadedBlocks, TableSet, expect_loaded};
use crate::tree::Tree;
use crate::tree::counters::count;

/// Starts a flush of everything that has taken effect. Returns the value of
/// [`View::flushes`] at which it is done.
pub(crate) fn begin_flush(tree: &Tree) -> u64 {
    let target = {
        let writer = tree.lock_writer();
        let view = tree.view.load_full();
        // Clears and swaps have sequences, too. The manifest records them with a flush, even if the
        // memtable is empty.
        let sealed = view.sealed.first();
        let sealed_up_to = sealed.map_or(view.flushed_sequence, |sealed| sealed.last_sequence);
        let is_sealed = sealed_up_to == writer.last_sequence;
        if !is_sealed {
            tree.seal(&writer, tree.clock.now());
        }
        view.flushes + view.sealed.len() as u64 + u64::from(!is_sealed)
    };
    if tree.flush_failure.get().is_some() {
        // The flush is tried again, and callers get an error only if it fails again.
        tree.flush_failure.set(tree, None);
        tree.jobs.flush.wake();
    }
    target
}

/// Waits until everything that has taken effect is in tables.
pub(crate) async fn flush_all(tree: &Tree) -> Result<()> {
    let target = begin_flush(tree);
    tree.wait_for("lsm.flush", || {
        if tree.view.load().flushes >= target {
            return Some(Ok(()));
        }
        tree.flush_failure.get().map(Err)
    })
    .await?
}

/// One step of the flush job. Calls `on_end` after a flush, even one that has failed.
pub(crate) fn run(tree: &Arc<Tree>, late_trim: &LateTrim, on_end: impl FnOnce()) -> JobProgress {
    late_trim.poll(tree);
    tree.reserve_space();
    let flushed_max = if tree.flush_failure.is_out_of_space() { usize::MAX } else { 1 };
    let Some(batch) = Batch::of(&tree.view.load(), flushed_max) else { return JobProgress::Idle };
    if tree.core.poison().is_some() {
        // A writer that went to sleep before the log failed has to see the error.
        tree.core.progress().notify();
        return JobProgress::Idle;
    }
    // Prepared now, because the active memtable may be full before this flush ends.
    tree.prepare_memtable();
    let flushed = flush(tree, &batch, late_trim);
    let progress = match flushed {
        Ok(()) => {
            tree.flush_failure.set(tree, None);
            tree.retry_compactions();
            JobProgress::More
        }
        Err(error) => {
            table_files::remove_obsolete_files(tree);
            tree.core.log().refill_reserve();
            tracing::warn!(%error, "a flush failed; writers stop when no memtable is left");
            let is_out_of_space = error.kind() == ErrorKind::OutOfSpace;
            tree.flush_failure.set(tree, Some(error));
            // Compactions may wait for this flush.
            tree.jobs.compact.wake();
            match is_out_of_space && can_be_widened(tree, &batch) {
                true => JobProgress::More,
                false => JobProgress::Idle,
            }
        }
    };
    on_end();
    progress
}

/// The oldest sealed memtables, which become one table.
struct Batch {
    /// Newest first.
    memtables: Vec<Arc<Memtable>>,
    newest: Arc<SealedMemtable>,
}

impl Batch {
    /// Up to `count_max` memtables. The batch ends at an ingest, whose tables are newer than it.
    fn of(view: &View, count_max: usize) -> Option<Self> {
        let to_ingest = view.sealed.iter().rev().take_while(|it| it.ingested.is_empty()).count();
        let first = view.sealed.len().saturating_sub(count_max.min(to_ingest + 1));
        let sealed = view.sealed.get(first..)?;
        let memtables = sealed.iter().map(|sealed| Arc::clone(&sealed.memtable)).collect();
        Some(Self { memtables, newest: Arc::clone(sealed.first()?) })
    }
}

fn range_deletes_of(memtables: &[Arc<Memtable>]) -> Arc<RangeDeletes> {
    let lists = memtables.iter().filter_map(|memtable| memtable.range_deletes());
    Arc::new(lists.fold(RangeDeletes::default(), |all, list| all.with(&list.deletes)))
}

/// Whether the next flush takes more memtables than one that has failed. Seals the active memtable
/// if its writes shrink the table by a quarter, which also bounds the number of such seals.
fn can_be_widened(tree: &Tree, failed: &Batch) -> bool {
    let view = tree.view.load_full();
    if !failed.newest.ingested.is_empty() {
        return false;
    }
    if view.sealed.len() > failed.memtables.len() {
        return true;
    }
    let kept_bytes = |memtables: &[Arc<Memtable>], keyspaces| {
        let mut gc = VersionGc::of_flush(tree, range_deletes_of(memtables), keyspaces);
        let mut bytes = 0;
        let visited = visit_kept(tree, memtables, &mut gc, |key, kept| {
            bytes += key.len() + kept.stored_len();
            Ok(())
        });
        visited.ok().map(|()| bytes)
    };
    let all: Vec<_> = view.memtables().cloned().collect();
    let shrinks = tree.visible.now() > failed.newest.last_sequence
        && kept_bytes(&all, &view.keyspaces)
            .zip(kept_bytes(&failed.memtables, &failed.newest.keyspaces))
            .is_some_and(|(with_active, without)| with_active < without / 4 * 3);
    if shrinks {
        tree.seal_if_active(&view.active);
    }
    shrinks
}

fn flush(tree: &Tree, batch: &Batch, late_trim: &LateTrim) -> Result<()> {
    let sealed = &batch.newest;
    let range_deletes = range_deletes_of(&batch.memtables);
    // A flush lets the log be trimmed, so it may use the reserve of a full device.
    let table = tree.core.log().reserve().with_room(|| build(tree, batch, &range_deletes))?;
    let mut edit = Edit::default();
    if let Some((table, built)) = &table {
        let id = table.id();
        let bytes = built.bytes;
        edit.added.push(TableRecord { level: 0, id, bytes, sequence: None });
        let written = bytes + built.value_bytes;
        tree.counters.flushed_bytes.fetch_add(written, Ordering::Relaxed);
        tree.rate_limiter.count(tree, written);
    }
    // Readers have seen these tables since the memtable was sealed.
    edit.added.extend(&sealed.ingested);
    edit.progress = Some(Progress {
        log: sealed.log_end,
        last_sequence: sealed.last_sequence,
        next_table_id: tree.next_table_id.load(Ordering::Acquire),
        time: sealed.time,
        keyspaces: Arc::clone(&sealed.keyspaces),
    });
    let before = {
        let mut manifest = tree.lock_manifest();
        // The manifest lock protects changes of the table set, so writers do not wait while the new
        // set is made.
        let added = table.iter().map(|(table, _)| (0, Arc::clone(table))).collect();
        let mut table_set = tree.view.load().table_set.with(&[], added);
        if !range_deletes.is_empty() {
            table_set.range_deletes = Arc::new(table_set.range_deletes.with(&range_deletes));
        }
        let table_set = table_files::retire_range_deletes(tree, table_set, &mut edit);
        table_files::commit_edit(tree, &mut manifest, &edit, table.iter().map(|(table, _)| table))?;
        tree.change_view(&tree.lock_writer_only(), |view| {
            view.sealed.truncate(view.sealed.len() - batch.memtables.len());
            view.table_set = table_set;
            view.flushes += batch.memtables.len() as u64;
            view.flushed_sequence = sealed.last_sequence;
            view.table_epoch += 1;
        })
    };
    drop(before);
    tree.cache.values.drop_unused();
    count(&tree.counters.flushes);
    tree.core.progress().notify();
    late_trim.start(tree, sealed.log_end);
    if let Err(error) = tree.core.log().trim(sealed.log_end) {
        // The flush has succeeded. The next one trims the log.
        tracing::warn!(%error, "the log could not be trimmed");
    }
    Ok(())
}

/// Writes the versions that some reader can still see.
fn build(
    tree: &Tree,
    batch: &Batch,
    range_deletes: &Arc<RangeDeletes>,
) -> Result<Option<(Arc<Table>, BuiltTable)>> {
    if batch.memtables.iter().all(|memtable| memtable.is_empty()) {
        return Ok(None);
    }
    let id = table_files::next_id(tree);
    let mut unfinished = table_files::UnfinishedTable::new(tree, id)?;
    let mut builder = TableBuilder::new(&tree.config, 0, unfinished.file(), id)?
        .with_deletes_since(batch.newest.time)
        .with_values(unfinished.values(tree, 0)?);
    let mut gc = VersionGc::of_flush(tree, Arc::clone(range_deletes), &batch.newest.keyspaces);
    builder.set_range_deletes_done(gc.range_deletes_done());
    let mut versions = 0;
    // Whether the new blocks fit into the cache once the memtable's memory is free.
    let is_cached = tree.budget.has_room(0);
    visit_kept(tree, &batch.memtables, &mut gc, |key, kept| {
        if is_cached {
            builder.note_hot_version();
        }
        versions += 1;
        builder.add_found(key, kept, |_| false)
    })?;
    gc.report_expired(tree);
    if versions == 0 {
        return Ok(None);
    }
    let built = builder.finish()?;
    let mut table = unfinished.publish(&built)?;
    warm(tree, table.table(), &built.hot)?;
    // From here on the manifest may name the table.
    Ok(Some((table.keep(), built)))
}

/// Visits the versions of memtables that a flush writes.
fn visit_kept(
    tree: &Tree,
    memtables: &[Arc<Memtable>],
    gc: &mut VersionGc,
    mut visit: impl FnMut(&[u8], &Found<'_>) -> Result<()>,
) -> Result<()> {
    let no_tables = TableSet::empty();
    let all = StoredRange::all();
    let mut merge = MergeIter::new(memtables.iter(), &no_tables, &all, Direction::Forward);
    let mut blocks = LoadedBlocks::default();
    // No older memtable is left. The view is not held, so that compactions can free their inputs.
    let may_lie_below = |key: &[u8]| tree.view.load().table_set.may_hold(key);
    expect_loaded(merge.start(&mut blocks))?;
    while let Some((key, found)) = merge.current() {
        if let Some(kept) = gc.decide(key, &found, may_lie_below) {
            visit(key, &kept)?;
        }
        expect_loaded(merge.advance(&mut blocks))?;
    }
    Ok(())
}
