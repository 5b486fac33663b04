//! The engine's maintenance jobs: how they are started, woken and stopped.
//!
//! The engine handle owns the [`JobHandle`]s. The jobs share the tree, which has only weak handles
//! to wake them. So dropping the engine ends its jobs.

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use ferrokit_engine::Result;
use ferrokit_storage::{JobHandle, Progress};

use crate::tree::Tree;
use crate::{alarm, checkpoint, compaction, expiry, flush};

/// The default number of parallel compactions is the number of cores, but at most this.
const COMPACTING_MAX: usize = 4;
/// The default on a simulated machine, whose behaviour must not depend on the real number of cores.
const COMPACTING_STEPPED: usize = 2;

/// The jobs of one kind.
type JobSlot = OnceLock<Vec<Weak<JobHandle>>>;

#[derive(Default)]
pub(crate) struct Jobs {
    flush: JobSlot,
    compact: JobSlot,
    expire: JobSlot,
    checkpoint: JobSlot,
    /// Jobs that have not ended yet.
    pub(crate) running: AtomicUsize,
}

impl Jobs {
    pub(crate) fn wake_flush(&self) {
        wake(&self.flush);
    }
    pub(crate) fn wake_compact(&self) {
        wake(&self.compact);
    }
    pub(crate) fn wake_expire(&self) {
        wake(&self.expire);
    }
    pub(crate) fn wake_checkpoint(&self) {
        wake(&self.checkpoint);
    }
    pub(crate) fn wake_all(&self) {
        for jobs in [&self.flush, &self.compact, &self.expire, &self.checkpoint] {
            wake(jobs);
        }
    }

    /// The number of compactions, or parts of one, that may run in parallel.
    pub(crate) fn compacting(&self) -> usize {
        self.compact.get().map_or(1, Vec::len)
    }
}

/// The name of a kind of jobs, where their handles go, their number, and their step function.
type JobRow<'a> = (&'a str, &'a JobSlot, usize, fn(&Arc<Tree>) -> Progress);

fn wake(jobs: &JobSlot) {
    for job in jobs.get().into_iter().flatten().filter_map(Weak::upgrade) {
        job.wake();
    }
}

fn compacting(tree: &Tree) -> usize {
    match tree.config.compaction_jobs {
        0 if tree.host.background.is_stepped() => COMPACTING_STEPPED,
        0 => std::thread::available_parallelism().map_or(1, NonZeroUsize::get).min(COMPACTING_MAX),
        jobs => jobs,
    }
}

/// Registers the jobs; they run until the engine is closed or the handles are dropped.
pub(crate) fn start(tree: &Arc<Tree>) -> Result<Vec<Arc<JobHandle>>> {
    let jobs = &tree.jobs;
    let table: [JobRow<'_>; 4] = [
        ("lsm-flush", &jobs.flush, 1, flush::run),
        ("lsm-compact", &jobs.compact, compacting(tree), compaction::run),
        ("lsm-expire", &jobs.expire, 1, expiry::run),
        ("lsm-checkpoint", &jobs.checkpoint, 1, checkpoint::run),
    ];
    let mut handles = Vec::new();
    for (name, slot, count, step) in table {
        let first = handles.len();
        for _ in 0..count {
            let shared = Arc::clone(tree);
            let body = move || {
                if shared.core.is_closing() {
                    compaction::close(&shared);
                    shared.jobs.running.fetch_sub(1, Ordering::AcqRel);
                    shared.core.progress().notify();
                    return Progress::Finished;
                }
                step(&shared)
            };
            handles.push(Arc::new(tree.host.background.register(name, Box::new(body))?));
            jobs.running.fetch_add(1, Ordering::AcqRel);
        }
        let same = handles.iter().skip(first).map(Arc::downgrade).collect();
        // The slot is empty, because jobs are started only once.
        let _ = slot.set(same);
    }
    tree.table_context.set_remover(alarm::waker(tree, |tree| tree.jobs.wake_compact()));
    Ok(handles)
}
