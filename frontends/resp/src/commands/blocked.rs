//! [`Blocked`]: a command that is answered later, as BLPOP and WAIT are. Until then its connection
//! runs no other command.
//!
//! The command puts a [`Blocked`] into its session. That ends the batch, and the replies before it
//! are sent. Then the connection waits for its turn at a key, for a timeout, for another client's
//! CLIENT UNBLOCK, or for its own end. Requests that arrive meanwhile run afterwards.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use ferrokit_protocol::{OwnedCommand, Reply};
use ferrokit_redis::Waiter;

use super::services::Services;
use super::suspension::Suspension;
use crate::clients::client::{Client, ClientFlags};
use crate::cluster::forwarding::errand::Errand;
use crate::regions::RegionQuorum;
use crate::replication::replicas::Quorum;

/// The reply of a command whose wait has ended without a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeferredReply {
    /// A command that waits for keys: a null array.
    Nothing,
    /// WAIT: the number of replicas that have the writes.
    Replicas(Quorum),
    /// WAITAOF: the number of logs that have the writes, of this server and of replicas.
    Logs { local: i64, replicas: Quorum },
    /// REGION WAIT: the number of other regions that have the writes.
    Regions(RegionQuorum),
}

impl DeferredReply {
    /// The replicas whose acknowledgements end the wait.
    pub(crate) fn quorum(self) -> Option<Quorum> {
        match self {
            Self::Nothing | Self::Regions(_) => None,
            Self::Replicas(quorum) | Self::Logs { replicas: quorum, .. } => Some(quorum),
        }
    }

    /// Completes when enough replicas or regions have acknowledged the writes.
    pub(crate) async fn acknowledged(self, services: &Services) {
        match (self, self.quorum()) {
            (_, Some(quorum)) => services.replication.replicas.reached(quorum).await,
            (Self::Regions(quorum), _) => services.regions.reached(quorum).await,
            _ => std::future::pending().await,
        }
    }

    /// The same reply for writes that may be lost, whatever the replicas have.
    pub(crate) fn unreachable(self) -> Self {
        let beyond = |quorum| Quorum { offset: u64::MAX, ..quorum };
        match self {
            Self::Nothing => self,
            Self::Replicas(quorum) => Self::Replicas(beyond(quorum)),
            Self::Logs { replicas, .. } => Self::Logs { local: 0, replicas: beyond(replicas) },
            Self::Regions(quorum) => Self::Regions(RegionQuorum { run: None, ..quorum }),
        }
    }

    pub(crate) fn write(self, services: &Services, reply: &mut Reply) {
        let replicas = &services.replication.replicas;
        match self {
            Self::Nothing => reply.null_array(),
            Self::Regions(quorum) => reply.count(services.regions.count_having(quorum)),
            Self::Replicas(quorum) => reply.count(replicas.count_having(quorum)),
            Self::Logs { local, replicas: quorum } => {
                reply.array(2);
                reply.integer(local);
                reply.count(replicas.count_having(quorum));
            }
        }
    }
}

/// A command that waits.
pub(crate) struct Blocked {
    /// `None` for no limit.
    pub(crate) timeout: Option<Duration>,
    pub(crate) reply: DeferredReply,
    /// False after CLIENT REPLY OFF or SKIP.
    pub(crate) is_answered: bool,
    pub(crate) retry: Option<Retry>,
    /// Present if other servers answer it.
    pub(crate) errand: Option<Errand>,
    /// Present if the handler of a module answers it.
    pub(crate) suspension: Option<Suspension>,
}

impl Blocked {
    /// A command that waits only for other servers.
    pub(crate) fn by(errand: Option<Errand>) -> Self {
        let reply = DeferredReply::Nothing;
        Self { timeout: None, reply, is_answered: true, retry: None, errand, suspension: None }
    }
}

/// What a command that waits for keys needs to run again.
pub(crate) struct Retry {
    pub(crate) waiter: Waiter,
    /// The number of its command.
    pub(super) number: u16,
    pub(super) request: OwnedCommand,
}

/// Marks a client as blocked until it is dropped.
pub(crate) struct Waiting<'c>(&'c Client);

impl<'c> Waiting<'c> {
    pub(crate) fn begin(client: &'c Client, blocked: &Blocked) -> Self {
        client.waits.begin();
        client.add_flags(ClientFlags::BLOCKED);
        client.set_flag(ClientFlags::TIMED, blocked.timeout.is_some());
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

    /// Ends the wait. Returns the error with which the client was unblocked, if any.
    pub(crate) fn end(&self) -> Option<&'static str> {
        self.0.waits.end()
    }

    /// Answers the command. Returns the error, if the reply is one.
    pub(crate) fn answer(
        &self,
        blocked: &Blocked,
        services: &Services,
        reply: &mut Reply,
    ) -> Option<&'static str> {
        let error = self.end();
        if !blocked.is_answered {
            return None;
        }
        match error {
            Some(error) => reply.error(error),
            None => blocked.reply.write(services, reply),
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
