//! Whether a write may begin, or has to wait: for memory, for compactions, for the log.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{BatchOp, ErrorKind, Op, Result, WriteBatch};
use ferrokit_storage::SpaceEffect;

use crate::compaction;
use crate::counters::count;
use crate::tree::Tree;
use crate::write_throttle::Load;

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
    let is_held = tree.ingests.holds.load(Ordering::Relaxed) > 0;
    if load.is_full(&tree.config) || is_held {
        let needs_flush = is_held || load.lacks_memtables(&tree.config);
        let failure = if needs_flush { &tree.flush_failure } else { &tree.compaction_failure };
        let Some(error) = failure.get() else { return Admission::WhenRelieved };
        // The job that would make room has failed: return its error instead of waiting, and let it
        // try again.
        tree.jobs.wake_flush();
        compaction::wake(tree);
        // Tombstones take little memory, and may be the only way to make room.
        let frees = effect == SpaceEffect::Frees && error.kind() == ErrorKind::OutOfSpace;
        if !frees || is_held || load.is_overfull(&tree.config) {
            return Admission::Now(Err(error));
        }
    }
    if load.is_high(&tree.config) {
        let now = tree.host.env.clock.monotonic();
        let delay = tree.throttle.delay(load, &tree.config, now);
        if !delay.is_zero() {
            return Admission::After(delay);
        }
    }
    match tree.core.room(effect) {
        Op::Ready(result) => Admission::Now(result),
        _ => Admission::WhenLogged,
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
                tree.jobs.wake_flush();
                compaction::wake(tree);
                tree.core.progress().changed(ticket).await;
            }
        }
    }
}
