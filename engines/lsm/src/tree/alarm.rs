//! [`Alarm`]: wakes maintenance jobs at a set time.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use ferrokit_primitives::lock;

use super::Tree;

pub(crate) struct Alarm {
    wake: fn(&Tree),
    /// The future that wakes the jobs. It was polled once, which registered the waker.
    sleep: Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>,
}

struct Jobs(Weak<Tree>, fn(&Tree));

impl Wake for Jobs {
    fn wake(self: Arc<Self>) {
        if let Some(tree) = self.0.upgrade() {
            (self.1)(&tree);
        }
    }
}

/// A waker that calls `wake`, and does not keep the tree alive.
pub(crate) fn waker(tree: &Arc<Tree>, wake: fn(&Tree)) -> Waker {
    Waker::from(Arc::new(Jobs(Arc::downgrade(tree), wake)))
}

impl Alarm {
    /// An alarm that calls `wake`.
    pub(crate) fn new(wake: fn(&Tree)) -> Self {
        Self { wake, sleep: Mutex::new(None) }
    }

    /// Sets the alarm to go off after this time, or not at all. Replaces the previous setting.
    pub(crate) fn set(&self, tree: &Arc<Tree>, after: Option<Duration>) {
        let waker = waker(tree, self.wake);
        let sleep = after.map(|after| tree.host.env.timer.sleep(after)).and_then(|mut sleep| {
            let is_pending = sleep.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
            is_pending.then_some(sleep)
        });
        let before = {
            let mut place = lock(&self.sleep);
            std::mem::replace(&mut *place, sleep)
        };
        drop(before);
    }
}
