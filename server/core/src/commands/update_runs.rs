//! [Runs](super::run) of commands that each update one key, such as INCR and HSET.
//!
//! As many as possible share one write of the engine. A request that needs more runs by itself, and
//! those after it share the next write.

use ferrokit_module::{Outcome, Running};
use ferrokit_work as work;
use smallvec::SmallVec;

use super::context::Context;
use super::invocation;

/// One item for each request of a run.
pub type PerRequest<T> = SmallVec<[T; 16]>;

/// The requests of a run of one command.
pub trait Updates {
    /// Runs and answers some requests from the one at `index` on, without a wait. `keys` are theirs.
    /// Returns how many.
    fn run_in_place(&self, cx: &mut Context<'_>, index: usize, keys: &[&[u8]]) -> usize;

    /// Runs and answers one request.
    fn run_alone(
        &self,
        cx: &mut Context<'_>,
        index: usize,
        key: &[u8],
    ) -> impl Future<Output = Outcome>;
}

/// The arguments of each request of the run, behind its name.
#[inline]
pub fn width(cx: &Context<'_>) -> usize {
    (cx.args.len() - 1) / cx.calls()
}

/// Answers each request. The first argument of each is its key.
///
/// Boxed, since it would make each single request larger.
pub fn run<'a>(cx: &'a mut Context<'_>, updates: impl Updates + 'a) -> Running<'a> {
    Box::pin(async move {
        let keys: PerRequest<&[u8]> = cx.args.from(1).step_by(width(cx)).collect();
        cx.db.store().prefetch_entries_and_locks(cx.db.keyspace(), &keys);
        let mut done = 0;
        while let Some(key) = keys.get(done) {
            let count = updates.run_in_place(cx, done, &keys[done..]);
            if count > 0 {
                cx.stats().batched_commands.add(count as u64);
                cx.stats().batched_writes.add(1);
            } else if let Err(refusal) = updates.run_alone(cx, done, key).await {
                // A stop is meant for all requests. Nothing is written yet.
                if work::is_stoppable() && work::check().is_err() {
                    return Err(refusal);
                }
                invocation::refuse(cx, refusal, 1);
            }
            done += count.max(1);
        }
        Ok(())
    })
}
