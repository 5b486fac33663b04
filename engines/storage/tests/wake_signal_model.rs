//! The wake signal of background jobs under loom: every interleaving of wakes and sleeps.

/// Loom's replacements for the signal's primitives.
mod primitive {
    pub(crate) use loom::sync::atomic::{AtomicU8, Ordering};
    pub(crate) use loom::thread::{Thread, park};

    /// Yields instead of sleeping, because loom does not model time.
    pub(crate) fn park_a_little() {
        loom::thread::yield_now();
    }
}

#[path = "../src/background/wake_signal.rs"]
#[expect(dead_code, reason = "the model needs a part of it")]
mod wake_signal;

use loom::sync::Arc;
use loom::sync::atomic::{AtomicUsize, Ordering};
use loom::thread;
use wake_signal::{Call, WakeSignal};

struct Mailbox {
    signal: WakeSignal,
    /// The number of posts. Relaxed on purpose: the signal must provide the ordering.
    posted: AtomicUsize,
}

/// Returns a sleeper that steps until it has seen `total` posts.
fn sleeper(mailbox: &Arc<Mailbox>, total: usize) -> thread::JoinHandle<()> {
    let mailbox = Arc::clone(mailbox);
    thread::spawn(move || {
        while mailbox.signal.wait() == Call::Run {
            if mailbox.posted.load(Ordering::Relaxed) == total {
                return;
            }
        }
        panic!("stop was never requested");
    })
}

/// How a waker calls the sleeper.
type Wake = fn(&WakeSignal, &thread::Thread);

/// Two threads post and wake. After each wake the sleeper runs a step that sees the earlier post.
fn both_are_answered(first: Wake, second: Wake) {
    loom::model(move || {
        let mailbox = Arc::new(Mailbox { signal: WakeSignal::new(), posted: AtomicUsize::new(0) });
        let sleeper = sleeper(&mailbox, 2);
        let thread = sleeper.thread().clone();
        let other = {
            let mailbox = Arc::clone(&mailbox);
            let thread = thread.clone();
            thread::spawn(move || {
                mailbox.posted.fetch_add(1, Ordering::Relaxed);
                first(&mailbox.signal, &thread);
            })
        };
        mailbox.posted.fetch_add(1, Ordering::Relaxed);
        second(&mailbox.signal, &thread);
        other.join().expect("the other thread ends");
        // Were a wake lost, the sleeper would park forever: loom reports the deadlock.
        sleeper.join().expect("the sleeper ends");
    });
}

#[test]
fn every_wake_is_answered_by_a_step_that_sees_what_came_before_it() {
    both_are_answered(WakeSignal::wake, WakeSignal::wake);
}

#[test]
fn a_deferred_wake_causes_a_step() {
    both_are_answered(WakeSignal::wake_soon, WakeSignal::wake_soon);
}

#[test]
fn immediate_and_deferred_wakes_both_cause_a_step() {
    both_are_answered(WakeSignal::wake, WakeSignal::wake_soon);
}

#[test]
fn stop_ends_the_sleep() {
    loom::model(|| {
        let signal = Arc::new(WakeSignal::new());
        let sleeper = {
            let signal = Arc::clone(&signal);
            thread::spawn(move || while signal.wait() == Call::Run {})
        };
        signal.wake(sleeper.thread());
        signal.stop(sleeper.thread());
        sleeper.join().unwrap();
    });
}
