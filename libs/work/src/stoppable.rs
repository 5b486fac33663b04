//! Whether the current operation can still end without a trace.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use crate::current::{check, stop, with_current};
use crate::work::Stop;

thread_local! {
    static IS_STOPPABLE: Cell<bool> = const { Cell::new(false) };
}

/// Whether the current operation may be dropped, or failed for lack of memory.
#[inline]
pub fn is_stoppable() -> bool {
    IS_STOPPABLE.get()
}

/// For the server, which calls it around each operation within [`Work::run`](crate::Work::run).
#[inline]
pub fn replace_stoppable(is_stoppable: bool) -> bool {
    IS_STOPPABLE.replace(is_stoppable)
}

/// Comes before each write. The operation then runs to its end.
#[inline]
pub fn note_write() {
    IS_STOPPABLE.set(false);
}

/// Takes back [`note_write`], after an update that has decided to change nothing.
#[inline]
pub fn note_nothing_written(was_stoppable: bool) {
    IS_STOPPABLE.set(was_stoppable);
}

/// Like [`note_write`], for a caller that can still give up.
///
/// # Errors
/// The stop of an operation that has written nothing.
#[inline]
pub fn begin_commit() -> Result<(), Stop> {
    if is_stoppable() {
        check()?;
        note_write();
    }
    Ok(())
}

/// Passes on why a step has failed, and keeps a stoppable operation from committing its other steps.
pub fn fail_with(reason: Stop) -> Stop {
    if is_stoppable() {
        stop(reason);
    }
    reason
}

/// Makes an operation of several commits stoppable again. What it has committed must do no harm if no
/// further step follows.
///
/// # Errors
/// The stop.
pub fn begin_step() -> Result<(), Stop> {
    with_current(|_| IS_STOPPABLE.set(true));
    check()
}

/// Runs writes that no client can see. The operation is not dropped during them, and is as
/// stoppable afterwards as before.
pub async fn unseen<T>(writes: impl Future<Output = T>) -> T {
    let was_stoppable = replace_stoppable(false);
    let outcome = writes.await;
    replace_stoppable(was_stoppable);
    outcome
}

/// Awaits `future`, but drops it if the operation is stoppable and should stop.
///
/// # Errors
/// The stop.
pub async fn unless_stopped<T>(future: impl Future<Output = T>) -> Result<T, Stop> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Ok(output)),
        Poll::Pending => match check() {
            Err(stop) if is_stoppable() => Poll::Ready(Err(stop)),
            _ => Poll::Pending,
        },
    })
    .await
}
