//! [`compiled_once`], and the unsafe code that pins and drops its future.

use std::mem::ManuallyDrop;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Wraps a future, so that the crates which await it share its code. It allocates nothing, and has
/// the size and the auto traits of `future`.
///
/// An optimized crate compiles each `async fn` that it awaits again, with all that this awaits and
/// with their drop glue. But rustc reuses an instance of an `#[inline(never)]` function that a
/// dependency has compiled. So the wrapper polls and drops through such functions.
///
/// Only a crate that runs the future compiles them. If the defining crate never does, two crates that
/// do not depend on each other still have a copy each; return a boxed future then.
#[inline(always)]
pub fn compiled_once<F: Future>(future: F) -> CompiledOnce<F> {
    CompiledOnce(ManuallyDrop::new(future))
}

/// The future of [`compiled_once`].
// `ManuallyDrop` keeps the drop glue of the future out of that of the wrapper.
#[must_use = "a future does nothing unless it is polled"]
pub struct CompiledOnce<F>(ManuallyDrop<F>);

impl<F: Future> Future for CompiledOnce<F> {
    type Output = F::Output;

    #[inline(never)]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // SAFETY: A pinned future must not move, or its references to itself would dangle. Nothing
        // moves it out of the wrapper, which drops it in place and is `Unpin` only if the future is.
        unsafe { Pin::new_unchecked(&mut *self.get_unchecked_mut().0) }.poll(context)
    }
}

impl<F> Drop for CompiledOnce<F> {
    #[inline(never)]
    fn drop(&mut self) {
        // SAFETY: The future must not be used or dropped again. This is its only drop, and the last
        // use of the wrapper.
        unsafe { ManuallyDrop::drop(&mut self.0) }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::rc::Rc;
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_future_is_dropped_once_whether_unstarted_suspended_or_done() {
        for polls in 0..=2 {
            let owner = Rc::new(7);
            let held = Rc::clone(&owner);
            let mut future = Box::pin(compiled_once(async move {
                let mut answers = [Poll::Pending, Poll::Ready(*held)].into_iter();
                poll_fn(|_| answers.next().unwrap()).await
            }));
            let mut context = Context::from_waker(Waker::noop());
            for expected in [Poll::Pending, Poll::Ready(7)].into_iter().take(polls) {
                assert_eq!(future.as_mut().poll(&mut context), expected);
            }
            drop(future);
            assert_eq!(Rc::strong_count(&owner), 1);
        }
    }
}
