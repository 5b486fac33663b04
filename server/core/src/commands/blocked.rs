//! [`Blocked`]: a command that is answered later, as BLPOP and WAIT are. Until then its connection
//! runs no other command.
//!
//! The command puts a [`Blocked`] into its session. That ends the batch, and the replies before it
//! are sent. Then the connection waits for its turn at a key, for a timeout, for another client's
//! CLIENT UNBLOCK, or for its own end. Requests that arrive meanwhile run afterwards.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_protocol::{OwnedCommand, Reply};
use ferrokit_redis::Waiter;
use ferrokit_redis::strings::StringReader;
use ferrokit_work::Reservation;

use super::seams::Errand;
use super::suspension::Suspension;
use crate::clients::client::{Client, ClientFlags};

/// The reply of a command that waits until other servers have the client's writes.
#[async_trait(?Send)]
pub trait DeferredReply: Send + Sync {
    /// Completes when enough of them have.
    async fn acknowledged(&self);

    /// The same reply for writes that may be lost, whatever the other servers have.
    fn unreachable(&self) -> Arc<dyn DeferredReply>;

    fn write(&self, reply: &mut Reply);
}

/// A command that waits.
pub struct Blocked {
    /// `None` for no limit.
    pub(crate) timeout: Option<Duration>,
    /// Without it, a wait that ends without a key is answered with a null array.
    pub(crate) reply: Option<Arc<dyn DeferredReply>>,
    /// False after CLIENT REPLY OFF or SKIP.
    pub is_answered: bool,
    pub(crate) retry: Option<Retry>,
    /// Present if other servers answer it.
    pub errand: Option<Errand>,
    /// Present if the handler of a module answers it.
    pub(crate) suspension: Option<Suspension>,
    /// Present if the reply has only its header yet. Nothing may come between the two.
    pub(crate) string: Option<StringReader>,
    /// That of very many keys.
    pub(super) memory: Reservation,
}

impl Blocked {
    /// A command that waits only for other servers.
    pub fn by(errand: Option<Errand>) -> Self {
        Self {
            timeout: None,
            reply: None,
            is_answered: true,
            retry: None,
            errand,
            suspension: None,
            string: None,
            memory: Reservation::default(),
        }
    }

    /// A command that waits for acknowledgements.
    pub fn until(reply: impl DeferredReply + 'static, timeout: Option<Duration>) -> Self {
        Self { timeout, reply: Some(Arc::new(reply)), ..Self::by(None) }
    }
}

/// What a command that waits for keys needs to run again.
pub struct Retry {
    pub(crate) waiter: Waiter,
    /// The number of its command.
    pub number: u16,
    pub request: OwnedCommand,
}

/// Marks a client as blocked until it is dropped.
pub struct Waiting<'c>(&'c Client);

impl<'c> Waiting<'c> {
    pub fn begin(client: &'c Client, blocked: &Blocked) -> Self {
        client.waits.begin();
        client.add_flags(ClientFlags::BLOCKED);
        client.set_flag(ClientFlags::TIMED, blocked.timeout.is_some());
        Self(client)
    }

    /// Completes at the timeout, or when the client is unblocked.
    pub async fn over(&self, timeout: Option<Duration>) {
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

    /// Ends the wait. Returns the error with which the client was unblocked, if any.
    pub fn end(&self) -> Option<&'static str> {
        self.0.waits.end()
    }

    /// Answers the command. Returns the error, if the reply is one.
    pub(crate) fn answer(&self, blocked: &Blocked, reply: &mut Reply) -> Option<&'static str> {
        let error = self.end();
        if !blocked.is_answered {
            return None;
        }
        match (error, &blocked.reply) {
            (Some(error), _) => reply.error(error),
            (None, Some(deferred)) => deferred.write(reply),
            (None, None) => reply.null_array(),
        }
        error
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waits.end();
        self.0.remove_flags(ClientFlags::BLOCKED | ClientFlags::TIMED);
    }
}
