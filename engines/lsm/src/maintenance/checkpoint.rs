//! Checkpoints. A checkpoint is a directory with the tables and value files of the tree, and a
//! manifest of its own. The files are hard links, or copies if the file system cannot link.
//! `CURRENT` is written last: a directory with tables but without `CURRENT` is an unfinished
//! checkpoint, and cannot be opened.
//!
//! A checkpoint has no log. So all writes that have taken effect are flushed first.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{CheckpointInfo, Error, ErrorKind, Result, Sequence};
use ferrokit_primitives::lock;
use ferrokit_storage::atomic_file::{join, try_link};
use ferrokit_storage::{Fs, OpenMode, Progress as JobProgress, identity};

use super::flush::flush_all;
use crate::manifest::Manifest;
use crate::records::wal::LOG_DIRECTORY;
use crate::tables::sst::{self, Table, TableContext};
use crate::tables::{holes, value_log};
use crate::tree::Tree;

/// The number of checkpoints that may be requested at the same time.
const REQUESTS_MAX: usize = 64;
/// Files are copied in pieces of this size.
const COPY_BYTES: usize = 1 << 20;

/// A requested checkpoint, and its result.
struct Request {
    directory: String,
    /// An earlier checkpoint to share files with.
    base: Option<String>,
    answer: Mutex<Option<Result<CheckpointInfo>>>,
    _slot: RequestSlot,
}

/// Counts one of the [`REQUESTS_MAX`] requests. It is taken before the request seals a memtable,
/// and released when the checkpoint is done, even if the caller has gone. That limits both requests
/// and memtables.
struct RequestSlot(Arc<AtomicUsize>);

impl Drop for RequestSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The checkpoints that wait for the job.
#[derive(Default)]
pub(crate) struct CheckpointQueue {
    slots_taken: Arc<AtomicUsize>,
    requests: Mutex<VecDeque<Arc<Request>>>,
}

impl CheckpointQueue {
    fn reserve(&self) -> Result<RequestSlot> {
        let slot = RequestSlot(Arc::clone(&self.slots_taken));
        if self.slots_taken.fetch_add(1, Ordering::AcqRel) >= REQUESTS_MAX {
            return Err(Error::new(
                ErrorKind::Busy,
                "lsm.checkpoint",
                format!("{REQUESTS_MAX} checkpoints are under way"),
            ));
        }
        Ok(slot)
    }

    fn push(&self, request: Arc<Request>) {
        lock(&self.requests).push_back(request);
    }

    fn pop(&self) -> Option<Arc<Request>> {
        lock(&self.requests).pop_front()
    }
}

/// Has the job make a checkpoint. The paths are absolute, because the process may change
/// its directory.
pub(crate) async fn request(
    tree: &Arc<Tree>,
    queue: &CheckpointQueue,
    directory: String,
    base: Option<String>,
) -> Result<CheckpointInfo> {
    tree.core.check_open("lsm.checkpoint")?;
    let slot = queue.reserve()?;
    flush_all(tree).await?;
    let request = Arc::new(Request { directory, base, answer: Mutex::new(None), _slot: slot });
    queue.push(Arc::clone(&request));
    tree.jobs.checkpoint.wake();
    let answer = || lock(&request.answer).take();
    tree.wait_for("lsm.checkpoint", answer).await?
}

/// One step of the checkpoint job: makes one checkpoint.
pub(crate) fn run(tree: &Arc<Tree>, queue: &CheckpointQueue) -> JobProgress {
    let Some(request) = queue.pop() else { return JobProgress::Idle };
    let result = make(tree, &request.directory, request.base.as_deref());
    *lock(&request.answer) = Some(result);
    tree.core.progress().notify();
    JobProgress::More
}

fn make(tree: &Tree, directory: &str, base: Option<&str>) -> Result<CheckpointInfo> {
    let fs = &tree.host.fs;
    if fs.exists(directory)? && !fs.list(directory)?.is_empty() {
        return Err(Error::invalid(
            "lsm.checkpoint",
            "the directory is in use; name an absent or empty one",
        )
        .with_file(directory));
    }
    let made = fill(tree, directory, base);
    if made.is_err() {
        // The caller may try again with the same directory. Also, the links would keep the space of
        // replaced tables.
        for entry in fs.list(directory).unwrap_or_default() {
            let path = join(directory, &entry.name);
            let removed =
                if entry.is_dir { fs.remove_dir_all(&path) } else { fs.remove_file(&path) };
            if let Err(error) = removed {
                tracing::warn!(%error, "a file of a failed checkpoint could not be removed");
            }
        }
    }
    made
}

/// Writes the files of a checkpoint into an empty directory.
fn fill(tree: &Tree, directory: &str, base: Option<&str>) -> Result<CheckpointInfo> {
    let fs = &tree.host.fs;
    fs.create_dir_all(directory)?;
    // The manifest lock ensures that both belong together. Holding the view keeps the files of its
    // tables.
    let (state, view) = {
        let manifest = tree.lock_manifest();
        (manifest.state().clone(), tree.view.load_full())
    };
    let mut added = Added::default();
    let mut value_files = BTreeSet::new();
    let in_force = |table: &&Arc<Table>| state.tables.contains_key(&table.id());
    for table in view.table_set.tables().map(|(_, table)| table).filter(in_force) {
        let name = sst::file_name(table.id());
        added.add(tree, directory, base, &name, |_, old| is_same(&**fs, old, table))?;
        for (file, _) in table.values().iter() {
            if value_files.insert(file.id()) {
                let name = value_log::file_name(file.id());
                added.add(tree, directory, base, &name, |own, old| {
                    value_log::is_same(&**fs, own, old)
                })?;
            }
        }
    }
    holes::write(&**fs, directory, &view.table_set.holes)?;
    identity::copy(&**fs, &tree.config.directory, directory)?;
    let log = join(directory, LOG_DIRECTORY);
    tree.core.log().history().write_origin(&**fs, &log, state.progress.log)?;
    fs.sync_dir(directory)?;
    let Added { files, bytes, written_bytes } = added;
    let sequence = state.progress.last_sequence;
    let mut state = state;
    state.log_absent = true;
    Manifest::create(fs, directory, 1, state)?;
    let sequence = Some(Sequence(sequence));
    Ok(CheckpointInfo { sequence, bytes, written_bytes, files: files + 2 })
}

/// The files that were added to a checkpoint.
#[derive(Default)]
struct Added {
    files: usize,
    bytes: u64,
    /// The bytes of files that had to be copied.
    written_bytes: u64,
}

impl Added {
    /// Adds a file of the tree. If it cannot be linked, the file of the earlier checkpoint at
    /// `base` is linked instead, provided that `is_same` finds it equal.
    fn add(
        &mut self,
        tree: &Tree,
        directory: &str,
        base: Option<&str>,
        name: &str,
        is_same: impl Fn(&str, &str) -> bool,
    ) -> Result<()> {
        let fs = &*tree.host.fs;
        let own = join(&tree.config.directory, name);
        let new = join(directory, name);
        let bytes = fs.open(&own, OpenMode::Read)?.len()?;
        let is_linked = try_link(fs, &own, &new)?
            || match base.map(|base| join(base, name)) {
                Some(old) => is_same(&own, &old) && try_link(fs, &old, &new)?,
                None => false,
            };
        if !is_linked {
            copy(fs, &own, &new)?;
            self.written_bytes += bytes;
        }
        self.bytes += bytes;
        self.files += 1;
        tree.core.check_open("lsm.checkpoint")
    }
}

/// Whether the file of an earlier checkpoint is equal to that of a table. `false` if it cannot be
/// read.
fn is_same(fs: &dyn Fs, path: &str, table: &Table) -> bool {
    let digest = |table: &Table| table.properties().hints.as_ref().map(|hints| hints.digest);
    let table_context = Arc::new(TableContext::default());
    let old =
        fs.open(path, OpenMode::Read).and_then(|it| Table::open(it, table.id(), &table_context));
    old.is_ok_and(|old| {
        digest(table).is_some()
            && digest(&old) == digest(table)
            && old.file_bytes() == table.file_bytes()
    })
}

pub(crate) fn link_or_copy(fs: &dyn Fs, from: &str, to: &str) -> Result<()> {
    if try_link(fs, from, to)? { Ok(()) } else { copy(fs, from, to) }
}

fn copy(fs: &dyn Fs, from: &str, to: &str) -> Result<()> {
    let source = fs.open(from, OpenMode::Read)?;
    let bytes = source.len()?;
    let target = fs.open(to, OpenMode::CreateNew)?;
    let mut at = 0;
    while at < bytes {
        let len = usize::try_from(bytes - at).unwrap_or(COPY_BYTES).min(COPY_BYTES);
        let part = source.read_at(at, len).wait()?;
        target.write_at(at, part).wait()?;
        at += len as u64;
    }
    target.sync_all().wait()
}
