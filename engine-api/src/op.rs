//! [`Op`]: the result of an engine operation, ready or pending.
//!
//! If the data is in memory, the result is [`Op::Ready`], without an allocation or a task switch.
//! If the operation has to wait for a device, it is [`Op::Pending`]. This is the OK / PENDING
//! status of FASTER (Chandramouli et al., SIGMOD 2018), made awaitable.
//!
//! An `Op` can be dropped at any point. The I/O backend owns the buffers in flight. A dropped write
//! has taken effect or not, as a whole, and the next read of its keys tells which. Commits go on
//! without their caller. But a pending `Op` must be polled or dropped: other writes of its keys may
//! wait for it.

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;

use crate::error::{Error, Result};

/// The future inside a pending [`Op`].
pub type PendingOp<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// The result of an operation: ready now, or a future.
#[must_use = "an operation may not happen unless it is awaited"]
pub enum Op<'a, T> {
    /// The result.
    Ready(Result<T>),
    /// A future that returns the result.
    Pending(PendingOp<'a, T>),
    /// A poll has already returned the result.
    Taken,
}

impl<'a, T> Op<'a, T> {
    /// Returns a ready success.
    #[inline]
    pub const fn ok(value: T) -> Self {
        Self::Ready(Ok(value))
    }

    /// Returns a ready failure.
    #[inline]
    pub const fn err(error: Error) -> Self {
        Self::Ready(Err(error))
    }

    /// Returns a pending result.
    pub fn pending(future: impl Future<Output = Result<T>> + Send + 'a) -> Self {
        Self::Pending(Box::pin(future))
    }

    /// Runs a future until it has to wait. The result is ready if it does not.
    pub fn start(future: impl Future<Output = Result<T>> + Send + 'a) -> Self {
        let mut future = Box::pin(future);
        // The caller's first poll replaces this waker.
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Self::Ready(result),
            Poll::Pending => Self::Pending(future),
        }
    }

    /// Returns whether the result is ready.
    #[inline]
    pub const fn is_ready(&self) -> bool {
        matches!(self, Self::Ready(_))
    }

    /// Maps the value of a successful result.
    #[inline]
    pub fn map<U>(self, map: impl FnOnce(T) -> U + Send + 'a) -> Op<'a, U>
    where
        T: 'a,
    {
        match self {
            Self::Ready(result) => Op::Ready(result.map(map)),
            Self::Pending(future) => Op::Pending(Box::pin(async move { future.await.map(map) })),
            Self::Taken => Op::Taken,
        }
    }

    /// Blocks this thread until the result is ready. On an executor's threads, `.await` it instead.
    ///
    /// # Errors
    /// Those of the operation.
    #[inline]
    pub fn wait(mut self) -> Result<T> {
        if !self.is_ready() {
            self.settle();
        }
        // The result stays in the same place in both cases, so that the caller reads a ready one
        // without a copy. A copy directly after the result was written in parts would wait for the
        // store buffer.
        match self {
            Self::Ready(result) => result,
            _ => panic!("an Op was waited for after it had answered"),
        }
    }

    /// Waits until the result is ready.
    #[cold]
    #[inline(never)]
    fn settle(&mut self) {
        if let Self::Pending(future) = self {
            let _alone = WaitsAlone::begin();
            *self = Self::Ready(block_on(future));
        }
    }
}

thread_local! {
    /// Whether this thread only waits for one operation.
    static WAITS_ALONE: Cell<bool> = const { Cell::new(false) };
}

/// While it exists, the thread only waits for one operation, and [`may_block`] returns `true` on
/// it. [`Op::wait`] creates one. Other code that polls a single future on a thread of its own can
/// do the same.
#[derive(Debug)]
pub struct WaitsAlone {
    before: bool,
    /// The marker belongs to its thread.
    not_send: PhantomData<*const ()>,
}

impl WaitsAlone {
    /// Marks this thread until it is dropped.
    #[must_use = "it ends as it is dropped"]
    pub fn begin() -> Self {
        Self { before: WAITS_ALONE.replace(true), not_send: PhantomData }
    }
}

impl Drop for WaitsAlone {
    fn drop(&mut self) {
        WAITS_ALONE.set(self.before);
    }
}

/// Returns whether the calling thread [only waits](WaitsAlone) for the operation that calls this.
/// Then the operation's future may block the thread, which saves a switch to another thread and
/// back. It is `false` on an executor's threads.
pub fn may_block() -> bool {
    WAITS_ALONE.get()
}

impl<T> From<Result<T>> for Op<'_, T> {
    #[inline]
    fn from(result: Result<T>) -> Self {
        Self::Ready(result)
    }
}

// `Op` never pins its `T`: a ready value is only moved out.
impl<T> Unpin for Op<'_, T> {}

impl<T> Future for Op<'_, T> {
    type Output = Result<T>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Self::Pending(future) = &mut *self {
            return match future.as_mut().poll(cx) {
                Poll::Pending => Poll::Pending,
                Poll::Ready(result) => {
                    *self = Self::Taken;
                    Poll::Ready(result)
                }
            };
        }
        match std::mem::replace(&mut *self, Self::Taken) {
            Self::Ready(result) => Poll::Ready(result),
            _ => panic!("an Op was polled after it had answered"),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Op<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready(result) => f.debug_tuple("Ready").field(result).finish(),
            Self::Pending(_) => f.write_str("Pending(..)"),
            Self::Taken => f.write_str("Taken"),
        }
    }
}

/// Runs a future to its end on this thread, which is parked while it waits. It needs no runtime.
/// The blocking API and the engines' own threads use it.
pub fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
        fn wake_by_ref(self: &Arc<Self>) {
            self.0.unpark();
        }
    }
    let mut future = std::pin::pin!(future);
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut cx = Context::from_waker(&waker);
    loop {
        match future.as_mut().poll(&mut cx) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_answers_without_waiting() {
        assert_eq!(Op::ok(7).map(|n| n + 1).wait().unwrap(), 8);
    }

    #[test]
    fn pending_is_driven_to_its_end() {
        let mut polls = 0;
        let op: Op<'_, i32> = Op::pending(std::future::poll_fn(move |cx| {
            polls += 1;
            cx.waker().wake_by_ref();
            if polls < 3 { Poll::Pending } else { Poll::Ready(Ok(polls)) }
        }));
        assert!(!op.is_ready());
        assert_eq!(op.wait().unwrap(), 3);
    }

    #[test]
    fn only_a_thread_waiting_for_one_operation_may_block() {
        let asked = || Op::<'static, bool>::pending(async { Ok(may_block()) });
        assert!(asked().wait().unwrap());
        assert!(!may_block());
        assert!(!block_on(asked()).unwrap(), "an executor may have others to poll");
        let nested = Op::pending(async move { Ok((asked().wait()?, may_block())) });
        assert_eq!(nested.wait().unwrap(), (true, true));
    }

    #[test]
    fn a_result_stays_small() {
        // Errors are one pointer wide, so that a ready result is returned in registers.
        assert!(std::mem::size_of::<Op<'static, u64>>() <= 24);
    }
}
