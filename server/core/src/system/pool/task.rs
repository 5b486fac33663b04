//! [`Task`] and [`Stop`]: work in the pool, as its owner sees it and as it sees its owner.

use std::fmt::Display;
use std::future::pending;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::{Env, Error, Result};
use tokio::sync::{oneshot, watch};

use super::Lane;

const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause doubles up to this.
const DOUBLED_PAUSE_MAX: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Completes with the outcome of the work, or with an error if that has panicked or was dropped.
#[must_use = "dropping a task stops it"]
pub struct Task<T = ()> {
    lane: Lane,
    outcome: oneshot::Receiver<T>,
    stop: Option<watch::Sender<bool>>,
}

impl<T> Task<T> {
    pub(super) fn new(lane: Lane) -> (Self, Stop, oneshot::Sender<T>) {
        let (report, outcome) = oneshot::channel();
        let (stop, stopped) = watch::channel(false);
        (Self { lane, outcome, stop: Some(stop) }, Stop(stopped), report)
    }

    /// Asks the work to end. Returns whether this is the first time.
    pub fn stop(&self) -> bool {
        self.stop.as_ref().is_some_and(|stop| !stop.send_replace(true))
    }

    /// Asks the work to end, and waits for that.
    pub async fn finish(self) {
        self.stop();
        // The pool logs a panic.
        _ = self.await;
    }

    /// Lets the work go on without an owner.
    pub fn detach(mut self) {
        self.stop = None;
    }

    /// Whether the work is over. The task must then only be dropped.
    pub fn reap(&mut self) -> bool {
        !matches!(self.outcome.try_recv(), Err(oneshot::error::TryRecvError::Empty))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        let name = self.lane.name;
        let lost =
            |_| Error::io(name, std::io::Error::other("the task has panicked or was stopped"));
        Pin::new(&mut self.outcome).poll(cx).map_err(lost)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Tells work that its owner wants it to end. The work chooses where that is safe.
pub struct Stop(watch::Receiver<bool>);

impl Stop {
    pub fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    /// For a detached task, this never completes.
    pub async fn requested(&self) {
        if self.0.clone().wait_for(|is_requested| *is_requested).await.is_err() {
            pending().await
        }
    }

    /// Awaits `work`, or drops it at the stop and returns `None`.
    pub async fn cancels<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.requested() => None,
            done = work => Some(done),
        }
    }
}

/// Repeats an attempt until it succeeds, and logs `consequence` for each failure. An attempt may be
/// dear, so those that fail get only a tenth of the time.
pub async fn retry<T, E: Display>(
    env: &Env,
    consequence: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    let mut pause = PAUSE_MIN;
    loop {
        let began = env.clock.monotonic();
        match attempt().await {
            Ok(done) => return done,
            Err(error) => tracing::error!(%error, "{consequence}"),
        }
        let taken = env.clock.monotonic().saturating_sub(began);
        env.timer.sleep((10 * taken).clamp(pause, PAUSE_MAX)).await;
        pause = DOUBLED_PAUSE_MAX.min(2 * pause);
    }
}
