//! The current [`Work`] of a thread: that of the task which it is polling.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use crate::pool::Turn;
use crate::stoppable::replace_stoppable;
use crate::work::{Stop, Work};

/// An operation that can spill holds one part in so many of the pool.
const PARTS_TO_HOLD: usize = 16;
const HELD_BYTES_MIN: usize = 1 << 20;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Work>>> = const { RefCell::new(None) };
}

/// What a task has in the thread's variables while it is polled, and the thread has here meanwhile.
struct Scope {
    work: Option<Arc<Work>>,
    is_stoppable: bool,
}

impl Scope {
    #[inline]
    fn swap(&mut self) {
        self.work = CURRENT.replace(self.work.take());
        self.is_stoppable = replace_stoppable(self.is_stoppable);
    }
}

/// Swaps back, also after a panic.
struct Entered<'s>(&'s mut Scope);

impl Drop for Entered<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.swap();
    }
}

impl Work {
    /// Makes this work the current one whenever `task` is polled.
    pub fn run<F: Future + ?Sized>(
        self: Arc<Self>,
        mut task: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        let mut scope = Scope { work: Some(self), is_stoppable: false };
        poll_fn(move |cx| {
            scope.swap();
            let _entered = Entered(&mut scope);
            task.as_mut().poll(cx)
        })
    }
}

/// Lends the current work. `None` if there is none.
#[inline]
pub fn with_current<T>(look: impl FnOnce(&Arc<Work>) -> T) -> Option<T> {
    CURRENT.try_with(|current| current.borrow().as_ref().map(look)).ok().flatten()
}

/// Fails if the current operation should stop, even if it has written.
///
/// # Errors
/// The stop.
#[inline]
pub fn check() -> Result<(), Stop> {
    with_current(|work| work.requested_stop()).flatten().map_or(Ok(()), Err)
}

/// Asks the current operation to stop.
pub fn stop(stop: Stop) {
    with_current(|work| work.stop(stop));
}

/// The most that an operation should keep in memory if it can spill the rest.
pub fn bytes_to_hold() -> usize {
    let limit = with_current(|work| work.share()?.pool().limit()).flatten();
    limit.map_or(usize::MAX, |limit| (limit / PARTS_TO_HOLD).max(HELD_BYTES_MIN))
}

/// Waits until few other operations of the share are large. More of them would not end sooner, and
/// would all hold their memory meanwhile.
///
/// Those that wait may hold keys, so the holder of a turn must wait for none.
pub async fn large_turn() -> Option<Turn> {
    let share = with_current(|work| work.share()).flatten()?;
    Some(share.turn().await)
}
