//! The engine's [`Compaction`], and [`FullCompaction`], the task that serves it with a directory.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::Poll;

use ferrokit_engine::{Compaction, Expiries, Op, Result};
use ferrokit_primitives::lock;
use ferrokit_storage::Progress;

use super::migration::Migration;
use super::rewrite::{Obstacle, Rewrite};
use super::{DiskStore, more_if};
use crate::engine::HybridLogEngine;
use crate::store::durability::checkpointer::Checkpointer;
use crate::store::tiers::Tiers;

const OPERATION: &str = "compact_all";
/// The caller's executor gets a turn after so many expired keys.
const EXPIRED_PER_TURN: usize = 1024;

/// Where a caller waits for its result, unless it has gone.
type Caller = Weak<OnceLock<Result<()>>>;

/// The callers that wait for the next full compaction.
#[derive(Default)]
pub(crate) struct CompactionRequests(Mutex<Vec<Caller>>);

impl Compaction for HybridLogEngine {
    fn compact_all(&self) -> Op<'_, ()> {
        Op::start(async move {
            self.check_open(OPERATION)?;
            let store = self.store();
            let Some(tiers) = &store.tiers else {
                let end = store.close_tail_in_memory();
                while store.compact_memory_before(OPERATION, end)? {
                    yield_now().await;
                    self.check_open(OPERATION)?;
                }
                return Ok(());
            };
            // Otherwise the compaction would leave a tombstone for each expired key.
            let now = store.clock.now();
            while self.next_due().is_some_and(|due| due <= now)
                && self.remove_due(EXPIRED_PER_TURN).await?
            {
                yield_now().await;
            }
            ask_job(tiers).await
        })
    }
}

async fn ask_job(tiers: &Tiers) -> Result<()> {
    let failures = tiers.job.failure_count();
    let result = Arc::new(OnceLock::new());
    lock(&tiers.job.compactions.0).push(Arc::downgrade(&result));
    tiers.job.wake();
    let look = || match result.get() {
        Some(result) => result.clone().map(Some),
        None => tiers.job.check_failure_since(failures).map(|()| None),
    };
    tiers.wait_until(look).await
}

async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The task. One rewrite serves all requests that were made before it began.
#[derive(Default)]
pub(super) struct FullCompaction {
    callers: Vec<Caller>,
    rewrite: Option<Rewrite>,
}

impl FullCompaction {
    /// As [`Rewrite::end_page`].
    pub(super) fn end_page(&self) -> u64 {
        self.rewrite.as_ref().map_or(0, Rewrite::end_page)
    }

    pub(super) fn step(
        &mut self,
        disk: DiskStore<'_>,
        checkpointer: &Checkpointer,
        migration: &Migration,
        obstacle: Obstacle<'_>,
    ) -> Progress {
        let tiers = disk.tiers;
        self.callers.retain(|caller| caller.strong_count() > 0);
        self.rewrite.take_if(|rewrite| self.callers.is_empty() || rewrite.has_failed(tiers));
        let Some(rewrite) = &mut self.rewrite else {
            self.callers = std::mem::take(&mut *lock(&tiers.job.compactions.0));
            self.rewrite = (!self.callers.is_empty()).then(|| Rewrite::begin(tiers));
            return more_if(self.rewrite.is_some());
        };
        let result = match rewrite.step(disk, checkpointer, migration, obstacle) {
            Ok(Progress::Finished) => Ok(()),
            Ok(progress) => return progress,
            Err(error) => Err(error),
        };
        self.rewrite = None;
        for caller in self.callers.drain(..).filter_map(|caller| caller.upgrade()) {
            caller.get_or_init(|| result.clone());
        }
        Progress::More
    }
}
