//! Erasure: removes every trace of the cleared keyspaces from the tree's files.
//!
//! Each step is an ordinary flush, compaction or removal, so a crash only leaves work for the next
//! erasure. The checkpoint job polls the erasures one after another, because they block on files.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, Waker};

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_primitives::lock;
use ferrokit_storage::atomic_file::{join, remove_if_present, remove_temporaries_of};
use ferrokit_storage::lost::refuse_lost_files;

use super::flush::flush_all;
use crate::compaction::erasure::Erased;
use crate::compaction::schedule::Schedule;
use crate::manifest::manifest_number;
use crate::operations::inventory;
use crate::records::key::split_stored_key;
use crate::records::keyspaces::KeyspaceMap;
use crate::tables::holes::{self, HOLES_FILE_NAME};
use crate::tables::{TableSet, sst, value_log};
use crate::tree::{Tree, alarm};

const OPERATION: &str = "lsm.erase_cleared";

struct Request {
    work: Op<'static, ()>,
    /// The erasure ends if its caller has gone.
    answer: Weak<OnceLock<Result<()>>>,
}

/// The erasures that have not ended.
#[derive(Default)]
pub(crate) struct Erasures(Mutex<VecDeque<Request>>);

impl Erasures {
    pub(crate) async fn request(&self, tree: &Arc<Tree>, schedule: &Arc<Schedule>) -> Result<()> {
        tree.core.check_running(OPERATION)?;
        let answer = Arc::new(OnceLock::new());
        let work = Op::pending(erase(Arc::clone(tree), Arc::clone(schedule)));
        lock(&self.0).retain(|request| request.answer.strong_count() > 0);
        lock(&self.0).push_back(Request { work, answer: Arc::downgrade(&answer) });
        tree.jobs.checkpoint.wake();
        tree.wait_for(OPERATION, || answer.get().cloned()).await?
    }

    /// Goes on until an erasure has to wait. Blocks.
    pub(super) fn poll(&self, tree: &Arc<Tree>) {
        loop {
            let Some(mut request) = lock(&self.0).pop_front() else { return };
            let Some(answer) = request.answer.upgrade() else { continue };
            let waker = alarm::waker(tree, |tree| tree.jobs.checkpoint.wake());
            let polled = Pin::new(&mut request.work).poll(&mut Context::from_waker(&waker));
            let Poll::Ready(result) = polled else {
                lock(&self.0).push_front(request);
                return;
            };
            answer.get_or_init(|| result);
            tree.core.progress().notify();
        }
    }
}

async fn erase(tree: Arc<Tree>, schedule: Arc<Schedule>) -> Result<()> {
    refuse_lost_files(&*tree.host.fs, &tree.config.directory, None)?;
    let map = Arc::clone(&tree.view.load().keyspaces);
    // While flushes fail, repeated erasures must not pile up memtables.
    flush_all(&tree).await?;
    let log = tree.core.log();
    let log_start = log.begin_erasure()?;
    // Even without a write, the manifest has to move to the new segment.
    tree.seal(&tree.lock_writer(), tree.clock.now());
    flush_all(&tree).await?;
    // An unfinished count has a snapshot, which no caller may be going to close.
    while tree.lock_writer_only().tally.is_counting() {
        inventory::count(&tree).await?;
    }
    let keyspaces = cleared_keyspaces(&tree.view.load_full().table_set, &map);
    rewrite_tables(&tree, &schedule, keyspaces).await?;
    let value_files = value_files_with_garbage(&tree.view.load_full().table_set);
    rewrite_tables(&tree, &schedule, value_files).await?;
    forget_key_ranges(&tree, &map)?;
    await_removals(&tree).await?;
    poll_fn(|context| log.poll_erasure(log_start, context.waker())).await
}

fn cleared_keyspaces(table_set: &TableSet, map: &KeyspaceMap) -> Erased {
    let stored = table_set.tables().flat_map(|(_, table)| table.properties().keyspaces.keys());
    let stored: BTreeSet<_> = stored.copied().collect();
    let keyspaces = stored.into_iter().filter(|keyspace| map.has_cleared(*keyspace)).collect();
    Erased { keyspaces, ..Erased::default() }
}

/// A value file does not say whose its unused values were.
fn value_files_with_garbage(table_set: &TableSet) -> Erased {
    let mut unused_bytes = HashMap::new();
    for (file, used) in table_set.tables().flat_map(|(_, table)| table.values().iter()) {
        let bytes = unused_bytes.entry(file.id()).or_insert(file.value_bytes());
        *bytes = bytes.saturating_sub(used.used_bytes);
    }
    unused_bytes.retain(|_, bytes| *bytes > 0);
    Erased { value_files: unused_bytes.into_keys().collect(), ..Erased::default() }
}

async fn rewrite_tables(tree: &Arc<Tree>, schedule: &Schedule, erased: Erased) -> Result<()> {
    let erased = Arc::new(erased);
    schedule.erase(&erased);
    // Only a compaction that fails again is an error.
    tree.compaction_failure.set(tree, None);
    tree.retry_compactions();
    let look = || {
        let view = tree.view.load_full();
        let Some((_, table)) = view.table_set.tables().find(|(_, it)| erased.is_in(it)) else {
            return Some(Ok(()));
        };
        if let Some(file) = erased.value_files_of(table).find(|file| file.is_stuck()) {
            let what = "a value file cannot be rewritten; verify the store";
            return Some(Err(Error::corruption(OPERATION, what, file.path(), 0)));
        }
        tree.snapshots.wake_at_removal(progress_waker(tree));
        tree.jobs.compact.wake();
        tree.compaction_failure.get().map(Err)
    };
    tree.wait_for(OPERATION, look).await?
}

/// Drops the holes and range deletes of cleared keyspaces, whose bounds are keys. Old edits of the
/// manifest have such bounds too.
fn forget_key_ranges(tree: &Tree, map: &KeyspaceMap) -> Result<()> {
    let fs = &*tree.host.fs;
    let directory = &tree.config.directory;
    let is_cleared = |key: &[u8]| split_stored_key(key).is_some_and(|(it, _)| map.has_cleared(it));
    let mut manifest = tree.lock_manifest();
    let mut table_set = TableSet::clone(&tree.view.load().table_set);
    table_set.holes = table_set.holes.iter().filter(|it| !is_cleared(&it.from)).cloned().collect();
    table_set.range_deletes = Arc::new(table_set.range_deletes.without(is_cleared));
    holes::write(fs, directory, &table_set.holes)?;
    if table_set.holes.is_empty() {
        remove_if_present(fs, &join(directory, HOLES_FILE_NAME))?;
    }
    remove_temporaries_of(fs, directory, &[HOLES_FILE_NAME])?;
    let mut state = manifest.state().clone();
    state.range_deletes = Arc::clone(&table_set.range_deletes);
    let replaced = tree.core.log().reserve().with_room(|| manifest.replace_with(state.clone()));
    replaced.map_err(|error| match error.kind() {
        ErrorKind::OutOfSpace => error,
        _ => tree.core.set_poison(error),
    })?;
    let table_set = Arc::new(table_set);
    let before = tree.change_view(&tree.lock_writer_only(), |view| view.table_set = table_set);
    drop(before);
    for entry in fs.list(directory)? {
        if manifest_number(&entry.name).is_some_and(|number| number != manifest.number()) {
            fs.remove_file(&join(directory, &entry.name))?;
        }
    }
    Ok(())
}

/// Waits until each file outside the tree is gone, or has entered the tree. Readers keep the files
/// of replaced tables.
async fn await_removals(tree: &Arc<Tree>) -> Result<()> {
    let mut awaited = files_outside(tree)?;
    let mut are_gone = || {
        for path in tree.table_context.unremoved_files(progress_waker(tree)) {
            remove_if_present(&*tree.host.fs, &path)?;
        }
        awaited = &awaited & &files_outside(tree)?;
        Ok::<_, Error>(awaited.is_empty().then_some(()))
    };
    tree.wait_for(OPERATION, || are_gone().transpose()).await??;
    tree.host.fs.sync_dir(&tree.config.directory)
}

/// The numbers of the tables and value files that the current tree does not use.
fn files_outside(tree: &Tree) -> Result<HashSet<u64>> {
    let entries = tree.host.fs.list(&tree.config.directory)?;
    let ids = entries.iter().filter_map(|it| sst::id_of(&it.name).or(value_log::id_of(&it.name)));
    let mut ids: HashSet<u64> = ids.collect();
    for (_, table) in tree.view.load_full().table_set.tables() {
        ids.remove(&table.id());
        table.values().iter().for_each(|(file, _)| _ = ids.remove(&file.id()));
    }
    Ok(ids)
}

/// Makes [`Tree::wait_for`] look again.
fn progress_waker(tree: &Arc<Tree>) -> Waker {
    alarm::waker(tree, |tree| tree.core.progress().notify())
}
