//! [`Blocked`]: a command that is answered later, as BLPOP and WAIT are. Until then its connection
//! runs no other command.
//!
//! The command puts a [`Blocked`] into its session. That ends the batch, and the replies before it
//! are sent. Then the connection waits for its turn at a key, for a timeout, for another client's
//! CLIENT UNBLOCK, or for its own end. Requests that arrive meanwhile run afterwards.

use std::future::poll_fn;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::Poll;
use std::time::Duration;

use ferrokit_redis::Waiter;

use crate::client::{Client, flag};
use crate::resp::{OwnedCommand, Reply};

/// The reply of a command whose timeout has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeferredReply {
    /// A command that waits for keys: a null array.
    Nothing,
    /// WAIT: the number of replicas that have the writes.
    Replicas(i64),
    /// WAITAOF: the number of logs that have the writes, of this server and of replicas.
    Logs { local: i64, replicas: i64 },
}

/// A command that waits.
pub(crate) struct Blocked {
    /// `None` for no limit.
    pub(crate) timeout: Option<Duration>,
    pub(crate) reply: DeferredReply,
    /// False after CLIENT REPLY OFF or SKIP.
    pub(crate) is_answered: bool,
    pub(crate) retry: Option<Retry>,
}

/// What a command that waits for keys needs to run again.
pub(crate) struct Retry {
    pub(crate) waiter: Waiter,
    pub(crate) request: OwnedCommand,
}

/// How CLIENT UNBLOCK ends a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Unblocking {
    /// As if the timeout had passed.
    Timeout = 2,
    /// With an error.
    Error = 3,
}

const IDLE: u8 = 0;
const WAITING: u8 = 1;

/// Whether a client is blocked, and how it was unblocked.
#[derive(Debug, Default)]
pub(crate) struct WaitState(AtomicU8);

impl WaitState {
    /// Ends the wait. Returns false if the client is not blocked.
    pub(crate) fn unblock(&self, how: Unblocking) -> bool {
        let order = Ordering::AcqRel;
        self.0.compare_exchange(WAITING, how as u8, order, Ordering::Acquire).is_ok()
    }

    fn begin(&self) {
        self.0.store(WAITING, Ordering::Release);
    }

    fn is_over(&self) -> bool {
        self.0.load(Ordering::Acquire) > WAITING
    }

    /// Clears the state. Returns whether the command is answered with an error.
    fn end(&self) -> bool {
        self.0.swap(IDLE, Ordering::AcqRel) == Unblocking::Error as u8
    }
}

/// Marks a client as blocked until it is dropped.
pub(crate) struct Waiting<'c>(&'c Client);

impl<'c> Waiting<'c> {
    pub(crate) fn begin(client: &'c Client, blocked: &Blocked) -> Self {
        client.waits.begin();
        client.set_flag(flag::BLOCKED, true);
        client.set_flag(flag::TIMED, blocked.timeout.is_some());
        Self(client)
    }

    /// Completes at the timeout, or when the client is unblocked.
    pub(crate) async fn over(&self, timeout: Option<Duration>) {
        // CLIENT UNBLOCK wakes the client's task.
        let unblocked = poll_fn(|_| match self.0.waits.is_over() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        match timeout {
            None => unblocked.await,
            Some(timeout) => tokio::select! {
                () = unblocked => {}
                () = tokio::time::sleep(timeout) => {}
            },
        }
    }

    /// Answers the command. Returns the error, if the reply is one.
    pub(crate) fn answer(&self, blocked: &Blocked, reply: &mut Reply) -> Option<&'static str> {
        let is_error = self.0.waits.end();
        if !blocked.is_answered {
            return None;
        }
        if is_error {
            reply.error(UNBLOCKED);
            return Some(UNBLOCKED);
        }
        match blocked.reply {
            DeferredReply::Nothing => reply.null_array(),
            DeferredReply::Replicas(count) => reply.integer(count),
            DeferredReply::Logs { local, replicas } => {
                reply.array(2);
                reply.integer(local);
                reply.integer(replicas);
            }
        }
        None
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waits.end();
        self.0.set_flag(flag::BLOCKED | flag::TIMED, false);
    }
}

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
