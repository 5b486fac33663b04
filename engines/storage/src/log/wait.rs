//! The futures that wait for the log: for room in the buffer, for a commit, for records to read.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use ferrokit_engine::{CommitTicket, Op, Result};

use super::state::{Effect, LogState, closed};
use super::waiters::{Event, WaitKey};

impl LogState {
    pub(super) fn wait_for_room(self: &Arc<Self>, effect: Effect) -> Op<'static, ()> {
        self.counters.room_waits.fetch_add(1, Ordering::Relaxed);
        let check: Check = match effect {
            Effect::Ordinary => |shared, _| shared.room_now(Effect::Ordinary),
            Effect::Freeing => |shared, _| shared.room_now(Effect::Freeing),
        };
        Op::pending(Wait::new(self, Event::Room, 0, check))
    }

    pub(super) fn wait_for_commit(self: &Arc<Self>, ticket: CommitTicket) -> Op<'static, ()> {
        // Synced records are also written, so `os` needs its own wait only if it is higher.
        let os = CommitTicket { os: ticket.os, synced: 0 };
        let synced = Wait::new(self, Event::Synced, ticket.synced, |shared, position| {
            settled(shared.is_committed(CommitTicket { os: 0, synced: position }))
        });
        if ticket.os <= ticket.synced {
            return Op::pending(synced);
        }
        let os = Wait::new(self, Event::Os, os.os, |shared, position| {
            settled(shared.is_committed(CommitTicket { os: position, synced: 0 }))
        });
        if ticket.synced == 0 {
            return Op::pending(os);
        }
        Op::pending(async move {
            synced.await?;
            os.await
        })
    }

    /// Completes when something after `position` is readable.
    pub(super) fn wait_for_readable(
        self: &Arc<Self>,
        position: u64,
    ) -> impl Future<Output = Result<()>> + Send + 'static {
        Wait::new(self, Event::Readable, position + 1, |shared, position| {
            if shared.readable() >= position {
                return Some(Ok(()));
            }
            if let Some(poison) = shared.poison() {
                return Some(Err(poison));
            }
            let is_closed = shared.buffer().closing.is_some();
            let is_over = shared.is_abandoned() || (is_closed && shared.readable() == shared.end());
            is_over.then(|| Err(closed("log.read")))
        })
    }
}

fn settled(answer: Result<bool>) -> Option<Result<()>> {
    match answer {
        Ok(false) => None,
        Ok(true) => Some(Ok(())),
        Err(error) => Some(Err(error)),
    }
}

type Check = fn(&LogState, u64) -> Option<Result<()>>;

/// A future that completes when `check` returns a result.
struct Wait {
    shared: Arc<LogState>,
    event: Event,
    position: u64,
    check: Check,
    key: Option<WaitKey>,
}

impl Wait {
    fn new(shared: &Arc<LogState>, event: Event, position: u64, check: Check) -> Self {
        Self { shared: Arc::clone(shared), event, position, check, key: None }
    }

    fn unregister(&mut self) {
        if let Some(key) = self.key.take() {
            self.shared.waiters.remove(key);
        }
    }
}

impl Future for Wait {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(result) = (self.check)(&self.shared, self.position) {
            return Poll::Ready(result);
        }
        self.unregister();
        self.key = Some(self.shared.waiters.register(self.event, self.position, cx.waker()));
        // Check again: an event just before the registration did not wake this task.
        match (self.check)(&self.shared, self.position) {
            Some(result) => Poll::Ready(result),
            None => Poll::Pending,
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.unregister();
    }
}
