//! [`Pacer`]: pauses a long loop, so that the other tasks of its thread can run.

use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake, Waker};

/// Counts the work of a loop, and pauses it after each `TURN` units. Every step costs `OVERHEAD`
/// units beside its own.
#[derive(Debug, Default)]
pub struct Pacer<const TURN: usize, const OVERHEAD: usize = 0> {
    spent: usize,
}

impl<const TURN: usize, const OVERHEAD: usize> Pacer<TURN, OVERHEAD> {
    /// Counts a step, and pauses if it ends the turn.
    #[inline]
    pub fn spend(&mut self, units: usize) -> Pause {
        Pause { is_due: self.count(units).is_some() }
    }

    /// Pauses, and begins a new turn.
    pub fn end_turn(&mut self) -> Pause {
        self.spend(TURN)
    }

    /// Counts a step, for a caller that pauses in its own way. Returns the work of the turn if the
    /// step ends it.
    #[inline]
    #[must_use]
    pub fn count(&mut self, units: usize) -> Option<usize> {
        self.spent += OVERHEAD + units;
        (self.spent >= TURN).then(|| std::mem::take(&mut self.spent))
    }
}

/// Lets the other tasks of this thread run once.
pub async fn give_way() {
    Pause { is_due: true }.await;
}

/// For a caller that polls again without being woken. It wakes nothing, but a [`Pause`] pauses under it.
pub fn pausing_waker() -> &'static Waker {
    struct Stepper;

    #[expect(clippy::manual_noop_waker, reason = "it must differ from `Waker::noop`")]
    impl Wake for Stepper {
        fn wake(self: Arc<Self>) {}

        fn wake_by_ref(self: &Arc<Self>) {}
    }

    static WAKER: LazyLock<Waker> = LazyLock::new(|| Arc::new(Stepper).into());
    &WAKER
}

/// If it is due, it wakes its task and is pending once.
///
/// It never pauses under [`Waker::noop`], because such a caller may not poll again.
#[derive(Debug)]
#[must_use = "a pause does nothing unless it is awaited"]
pub struct Pause {
    is_due: bool,
}

impl Future for Pause {
    type Output = ();

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if !std::mem::take(&mut self.is_due) || !can_wake(cx.waker()) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// A waker without data has no task to wake.
fn can_wake(waker: &Waker) -> bool {
    !waker.data().is_null()
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn pauses_of_a_loop(waker: &Waker) -> usize {
        let mut work = pin!(async {
            let mut pacer = Pacer::<10, 2>::default();
            for _ in 0..7 {
                pacer.spend(3).await;
            }
        });
        let mut cx = Context::from_waker(waker);
        (0..100).take_while(|_| work.as_mut().poll(&mut cx).is_pending()).count()
    }

    #[test]
    fn a_loop_pauses_once_a_turn_if_it_can_be_woken() {
        let wakes = Arc::new(Wakes::default());
        assert_eq!(pauses_of_a_loop(&Arc::clone(&wakes).into()), 3);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 3);
        assert_eq!(pauses_of_a_loop(pausing_waker()), 3);
        assert_eq!(pauses_of_a_loop(Waker::noop()), 0);
    }
}
