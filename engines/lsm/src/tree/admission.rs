//! Whether a write may begin, or has to wait: for memory, for compactions, for the log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{BatchOp, Error, ErrorKind, Op, Result, WriteBatch, is_shrinking};
use ferrokit_storage::SpaceEffect;

use super::Tree;
use super::counters::count;
use super::write_throttle::Load;

enum Admission {
    /// The write may begin, or it has failed.
    Now(Result<()>),
    /// The write may begin after this delay: memtables or level 0 are nearly full.
    After(Duration),
    /// The write may begin once the log has caught up.
    WhenLogged,
    /// The write may begin once a flush or a compaction has made room.
    WhenRelieved,
}

/// Whether a batch takes space or frees it.
pub(crate) fn effect_of(batch: &WriteBatch) -> SpaceEffect {
    match batch.iter().all(|op| matches!(op, BatchOp::Delete { .. })) {
        true => SpaceEffect::Frees,
        false => SpaceEffect::Takes,
    }
}

#[inline]
fn admission(tree: &Tree, effect: SpaceEffect) -> Admission {
    let checked = tree.core.check_open("lsm.write").and_then(|()| tree.core.check_healthy());
    if let Err(error) = checked {
        return Admission::Now(Err(error));
    }
    let load = Load::of(&tree.view.load());
    let is_held = tree.writer_holds.load(Ordering::Relaxed) > 0;
    let frees = effect == SpaceEffect::Frees || is_shrinking();
    if load.is_full(&tree.config) || is_held {
        let failure = if is_held { tree.flush_failure.get() } else { failure_at(tree, load) };
        let Some(error) = failure else { return Admission::WhenRelieved };
        // The job that would make room has failed: return its error instead of waiting, and let it
        // try again.
        tree.jobs.flush.wake();
        tree.retry_compactions();
        // Tombstones take little memory, and may be the only way to make room.
        let is_possible = frees && error.kind() == ErrorKind::OutOfSpace;
        if !is_possible || is_held || load.is_overfull(&tree.config) {
            return Admission::Now(Err(error));
        }
    }
    if load.is_high(&tree.config) && !(frees && tree.lacks_space()) {
        let now = tree.host.env.clock.monotonic();
        let delay = tree.throttle.delay(load, &tree.config, now);
        if !delay.is_zero() {
            return Admission::After(delay);
        }
    }
    if !tree.core.log().reserve().is_whole() && waits_for_reserve(tree) {
        return Admission::WhenRelieved;
    }
    match tree.core.room(effect) {
        Op::Ready(result) => Admission::Now(result),
        _ => Admission::WhenLogged,
    }
}

/// The failure of the job that would relieve a full load.
fn failure_at(tree: &Tree, load: Load) -> Option<Error> {
    match load.lacks_memtables(&tree.config) {
        true => tree.flush_failure.get(),
        false => tree.compaction_failure.get(),
    }
}

/// Whether a shrinking write finds no room only while a job uses the reserve.
#[cold]
fn waits_for_reserve(tree: &Tree) -> bool {
    is_shrinking()
        && matches!(tree.core.room(SpaceEffect::Takes), Op::Ready(Err(_)))
        && (tree.is_flushing(&tree.view.load()) || tree.is_compacting.load(Ordering::SeqCst))
}

/// Whether puts are refused, because the job that would make room for them has failed.
pub(crate) fn is_blocked(tree: &Tree) -> bool {
    let load = Load::of(&tree.view.load());
    load.is_full(&tree.config) && failure_at(tree, load).is_some()
}

/// Whether puts are refused for any lack of room.
pub(crate) fn refuses_puts(tree: &Tree) -> bool {
    !tree.core.log().reserve().is_whole() || is_blocked(tree)
}

/// Waits until a clear, a swap or a range delete may begin. It takes no memory and may be the only
/// way out, so it is accepted however many memtables a full device has left unflushed.
pub(crate) async fn room_for_range(tree: &Tree) -> Result<()> {
    match room(tree, SpaceEffect::Frees).await {
        Err(error)
            if error.kind() == ErrorKind::OutOfSpace
                && tree.writer_holds.load(Ordering::Relaxed) == 0 =>
        {
            tree.core.room(SpaceEffect::Frees).await
        }
        admitted => admitted,
    }
}

/// Whether a write may begin now; `None` if it has to wait.
#[inline]
pub(crate) fn room_now(tree: &Tree, effect: SpaceEffect) -> Option<Result<()>> {
    match admission(tree, effect) {
        Admission::Now(result) => Some(result),
        _ => None,
    }
}

/// Waits until a write may begin.
pub(crate) async fn room(tree: &Tree, effect: SpaceEffect) -> Result<()> {
    let mut was_slowed = false;
    loop {
        let ticket = tree.core.progress().ticket();
        match admission(tree, effect) {
            Admission::Now(result) => return result,
            // One delay is enough: later writes are delayed as well.
            Admission::After(_) if was_slowed => return tree.core.room(effect).await,
            Admission::After(delay) => {
                count(&tree.counters.slowed_writes);
                let micros = u64::try_from(delay.as_micros()).unwrap_or(u64::MAX);
                tree.counters.slowed_micros.fetch_add(micros, Ordering::Relaxed);
                tree.host.env.timer.sleep(delay).await;
                was_slowed = true;
            }
            Admission::WhenLogged => tree.core.room(effect).await?,
            Admission::WhenRelieved => {
                count(&tree.counters.stopped_writes);
                tree.jobs.flush.wake();
                tree.retry_compactions();
                tree.core.progress().changed(ticket).await;
            }
        }
    }
}
