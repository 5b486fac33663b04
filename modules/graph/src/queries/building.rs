//! The course of a statement that creates indexes: short writes, between which others get the key.

use std::time::Duration;

use ferrokit_cypher::graph::Host;
use ferrokit_cypher::syntax::tree::{Clause, Statement};
use ferrokit_module::store::{Store, commit_bytes_max};
use ferrokit_module::{Refusal, pace, work};

use super::execution::{Body, EVENT, IfAbsent, Target};
use super::refusals::{Failure, TIMED_OUT};
use crate::procedures;
use crate::run::Limits;
use crate::storage::{Build, StepSize};

/// It is well below the size at which any write spills.
const STEP_BYTES_MAX: usize = 96 << 20;
/// A pause is so many times shorter than the step before it.
const STEP_PER_PAUSE: u32 = 4;
/// A statement looks so often whether an earlier build of its graph has ended.
const RETRY_TIME: Duration = Duration::from_millis(5);

/// Any further clause could use the new indexes, or write something that must be atomic with them.
pub(super) fn only_creates_indexes(statement: &Statement) -> bool {
    let Statement::Query(query) = statement else {
        return matches!(statement, Statement::CreateIndex { .. });
    };
    let [branch] = &query.branches[..] else { return false };
    let [Clause::Call(call)] = &branch[..] else { return false };
    procedures::creates_indexes(call.procedure)
}

/// Up to `bytes_max`, as far as the engine and the limit of memory allow.
pub(super) fn step_size(store: &Store, limits: Limits, bytes_max: usize) -> StepSize {
    let memory_bytes = work::bytes_to_hold().min(limits.bytes.unwrap_or(usize::MAX));
    StepSize(bytes_max.min(commit_bytes_max(store)).min(memory_bytes))
}

impl Target<'_, '_> {
    /// Runs a statement that only creates indexes, outside of a transaction.
    pub(super) fn build(
        &mut self,
        timeout: Option<Duration>,
        statement: &mut Body<'_>,
    ) -> Result<(), Failure> {
        let graphs = self.graphs;
        let permit = loop {
            match graphs.builders.permit(self.db.keyspace(), self.key) {
                Some(permit) => break permit,
                None => self.sleep(RETRY_TIME),
            }
        };
        let size = self.step_size();
        let mut build = None;
        let time = self.step(IfAbsent::BeginEmpty, &mut |graph| {
            build = graph.begin_build(size, &mut |graph| statement(graph))?;
            Ok(())
        })?;
        if build.is_none() {
            return Ok(());
        }
        let outcome = self.complete(build, time, graphs.settings.build_time_max(timeout));
        drop(permit);
        // If this fails, the later writers of the graph do it.
        _ = self.clear_up();
        outcome
    }

    /// Runs the steps behind the first, which has taken `time`.
    fn complete(
        &mut self,
        mut build: Option<Build>,
        mut time: Duration,
        total_max: Option<Duration>,
    ) -> Result<(), Failure> {
        let size = self.step_size();
        let mut total = time;
        while build.is_some() {
            work::begin_step().map_err(Refusal::from)?;
            self.sleep(time / STEP_PER_PAUSE);
            // Between two steps no lock is held, and any error abandons the build.
            if total_max.is_some_and(|limit| total > limit) {
                return Err(TIMED_OUT.into());
            }
            time = self.step(IfAbsent::Refuse, &mut |graph| {
                build = build.take().map_or(Ok(None), |it| graph.continue_build(size, it))?;
                Ok(())
            })?;
            total += time;
        }
        Ok(())
    }

    /// Removes all that is left of abandoned and dropped indexes.
    fn clear_up(&mut self) -> Result<(), Failure> {
        let size = self.step_size();
        self.limits.time = None;
        loop {
            // The statement may have succeeded, so it must not be dropped any more.
            work::check().map_err(Refusal::from)?;
            let mut is_done = true;
            let time = self.step(IfAbsent::Refuse, &mut |graph| {
                graph.clear_discarded(size)?;
                is_done = graph.schema().discarded.is_empty();
                Ok(())
            })?;
            if is_done {
                return Ok(());
            }
            self.sleep(time / STEP_PER_PAUSE);
        }
    }

    fn step_size(&self) -> StepSize {
        step_size(self.db.store(), self.limits, STEP_BYTES_MAX)
    }

    /// Returns the time of the write, without the wait for the key.
    fn step(&mut self, if_absent: IfAbsent, body: &mut Body<'_>) -> Result<Duration, Failure> {
        let mut time = Duration::ZERO;
        self.write(if_absent, EVENT, &mut |graph| {
            body(graph)?;
            time = graph.elapsed();
            Ok(())
        })?;
        Ok(time)
    }

    /// A lock has no queue. Without a sleep, the build would have its key again before a writer on
    /// another thread has woken up.
    fn sleep(&self, time: Duration) {
        self.waiter.wait(pace::give_way());
        self.waiter.wait(self.db.store().env().timer.sleep(time));
    }
}
