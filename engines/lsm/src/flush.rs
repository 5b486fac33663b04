//! Flush: writes the oldest sealed memtable into a table of level 0.
//!
//! Crash safety: the table file and its name are synced before the manifest names it. The same edit
//! moves the position from which the log is replayed. So what the memtable held is durable even if
//! the log records of some of its writes are not.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Direction, Result};
use ferrokit_storage::Progress as JobProgress;

use crate::compaction::{self, gc::VersionGc};
use crate::counters::count;
use crate::key::StoredRange;
use crate::manifest::{Edit, Progress, TableRecord};
use crate::read::LoadedBlocks;
use crate::read::merge::MergeIter;
use crate::sst::{BuiltTable, Table, TableBuilder};
use crate::table_files;
use crate::table_set::TableSet;
use crate::tree::Tree;
use crate::view::SealedMemtable;
use crate::warm::warm;

/// One step of the flush job.
pub(crate) fn run(tree: &Arc<Tree>) -> JobProgress {
    tree.late_trim.poll(tree);
    tree.reserve_space();
    let Some(sealed) = tree.view.load().sealed.last().cloned() else { return JobProgress::Idle };
    if tree.core.poison().is_some() {
        // A writer that went to sleep before the log failed has to see the error.
        tree.core.progress().notify();
        return JobProgress::Idle;
    }
    // Prepared now, because the active memtable may be full before this flush ends.
    tree.prepare_memtable();
    let flushed = flush(tree, &sealed);
    let progress = match flushed {
        Ok(()) => {
            tree.flush_failure.set(tree, None);
            compaction::wake(tree);
            JobProgress::More
        }
        Err(error) => {
            table_files::remove_obsolete_files(tree);
            tree.core.log().refill_reserve();
            tracing::warn!(%error, "a flush failed; writers stop when no memtable is left");
            tree.flush_failure.set(tree, Some(error));
            // Compactions may wait for this flush.
            tree.jobs.wake_compact();
            JobProgress::Idle
        }
    };
    tree.ingests.wake();
    progress
}

fn flush(tree: &Tree, sealed: &SealedMemtable) -> Result<()> {
    // A flush lets the log be trimmed, so it may use the reserve of a full device.
    let table = tree.core.log().reserve().with_room(|| build(tree, sealed))?;
    let mut edit = Edit::default();
    if let Some((table, built)) = &table {
        let (id, bytes) = (table.id(), built.bytes);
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
        if let Some(unflushed) = sealed.memtable.range_deletes() {
            table_set.range_deletes = Arc::new(table_set.range_deletes.with(&unflushed.deletes));
        }
        let table_set = table_files::retire_range_deletes(tree, table_set, &mut edit);
        table_files::commit_edit(tree, &mut manifest, &edit, table.iter().map(|(table, _)| table))?;
        tree.change_view(&tree.lock_writer_only(), |view| {
            view.sealed.pop();
            view.table_set = table_set;
            view.flushes += 1;
            view.flushed_sequence = sealed.last_sequence;
            view.table_epoch += 1;
        })
    };
    drop(before);
    tree.cache.values.drop_unused();
    count(&tree.counters.flushes);
    tree.core.progress().notify();
    tree.late_trim.start(tree, sealed.log_end);
    if let Err(error) = tree.core.log().trim(sealed.log_end) {
        // The flush has succeeded. The next one trims the log.
        tracing::warn!(%error, "the log could not be trimmed");
    }
    Ok(())
}

/// Writes the versions that some reader can still see.
fn build(tree: &Tree, sealed: &SealedMemtable) -> Result<Option<(Arc<Table>, BuiltTable)>> {
    if sealed.memtable.is_empty() {
        return Ok(None);
    }
    let id = table_files::next_id(tree);
    let mut unfinished = table_files::UnfinishedTable::new(tree, id)?;
    let mut builder = TableBuilder::new(&tree.config, 0, unfinished.file(), id)?
        .with_deletes_since(sealed.time)
        .with_values(unfinished.values(tree, 0)?);
    // Tombstones are kept: the tables may hold older versions of their keys.
    let range_deletes = sealed.memtable.range_deletes().map(|it| Arc::new(it.deletes.clone()));
    let mut gc = VersionGc::new(tree, range_deletes.unwrap_or_default());
    builder.set_range_deletes_done(gc.range_deletes_done());
    let (memtables, no_tables) = (std::iter::once(&sealed.memtable), TableSet::empty());
    let all = StoredRange::all();
    let mut merge = MergeIter::new(memtables, &no_tables, &all, Direction::Forward);
    let mut blocks = LoadedBlocks::default();
    let mut versions = 0;
    // Whether the new blocks fit into the cache once the memtable's memory is free.
    let is_cached = tree.budget.has_room(0);
    table_files::expect_loaded(merge.start(&mut blocks))?;
    while let Some((key, found)) = merge.current() {
        if let Some(kept) = gc.decide(key, &found, |_| true) {
            if is_cached {
                builder.note_hot_version();
            }
            builder.add_found(key, &kept, |_| false)?;
            versions += 1;
        }
        table_files::expect_loaded(merge.advance(&mut blocks))?;
    }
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
