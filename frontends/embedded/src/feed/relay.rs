//! [`Relay`]: the thread that appends the changes to the feeds. A store without a feed has none.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::thread::JoinHandle;

use async_lock::OnceCell;
use ferrokit_engine::block_on;
use ferrokit_primitives::lock;
use ferrokit_redis::Store;

use crate::{EngineError, Result};

#[derive(Default)]
enum State {
    #[default]
    Unneeded,
    Running(JoinHandle<()>),
    /// The machine has no threads.
    Missing,
    Stopped,
}

/// Dropping it stops the thread.
#[derive(Default)]
pub(crate) struct Relay {
    state: Mutex<State>,
    stop: Arc<OnceCell<()>>,
}

impl Relay {
    pub(crate) fn start(&self, store: &Arc<Store>) -> Result<()> {
        let mut state = lock(&self.state);
        if !matches!(*state, State::Unneeded) {
            return Ok(());
        }
        let shared = Arc::clone(store);
        let stop = Arc::clone(&self.stop);
        let body = Box::new(move || block_on(run(&shared, &stop)));
        *state = match store.env().spawner.spawn("ferrokit-feeds", body) {
            Ok(thread) => State::Running(thread),
            Err(error) if error.kind() == std::io::ErrorKind::Unsupported => State::Missing,
            Err(error) => return Err(EngineError::io("feeds", error).into()),
        };
        Ok(())
    }

    /// Whether the readers have to do the thread's work.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(*lock(&self.state), State::Missing)
    }

    /// The thread ends at its next pause. What it has not appended stays in the journal.
    pub(crate) fn stop(&self) {
        let state = std::mem::replace(&mut *lock(&self.state), State::Stopped);
        _ = self.stop.set_blocking(());
        // A task that the thread has woken may drop the last handle.
        if let State::Running(thread) = state
            && thread.thread().id() != std::thread::current().id()
        {
            // A panic has been printed by its thread.
            _ = thread.join();
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn run(store: &Store, stop: &OnceCell<()>) {
    // A reader gets the failure from its own attempt.
    let mut work = pin!(store.run_feeds(&|| true, &|_| {}));
    let mut stopped = pin!(stop.wait());
    poll_fn(|cx| match stopped.as_mut().poll(cx) {
        Poll::Ready(_) => Poll::Ready(()),
        Poll::Pending => work.as_mut().poll(cx).map(|never| match never {}),
    })
    .await;
}
