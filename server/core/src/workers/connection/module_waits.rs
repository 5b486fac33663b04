//! How a [`Connection`] waits for a module's command that is [suspended](crate::commands::suspension).
//!
//! While it waits, it holds no lock and no pass of the cluster's gate. So it delays no other client,
//! no slot move and no failover.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::Wait;
use ferrokit_redis::{Tally, Waiter};
use tokio::time::Instant;

use super::Connection;
use super::exchange::{Exchanged, Purpose};
use crate::clients::client::ClientFlags;
use crate::clients::wait_state::UNBLOCKED;
use crate::commands::Caller;
use crate::commands::blocked::{Blocked, Waiting};
use crate::commands::suspension::{Delay, Resumption, SuspendedRequest, Suspension};

/// The expiry of a key wakes no waiter, so a handler that waits for keys also runs this often.
const RECHECK_PERIOD: Duration = Duration::from_secs(1);

/// What lasts through all waits of one request.
struct Suspended<'c> {
    request: SuspendedRequest,
    waiting: Waiting<'c>,
    is_answered: bool,
    /// Its place in the queues of its keys.
    waiter: Option<Waiter>,
    /// The end of its waits for keys, which the first one sets. The inner `None` is no limit.
    deadline: Option<Option<Instant>>,
}

impl Connection {
    /// Waits and runs the handler in turns, until the command is answered.
    pub(super) async fn wait_for_module(
        &mut self,
        suspension: Suspension,
        waiting: Waiting<'_>,
        is_answered: bool,
    ) -> Exchanged {
        let Suspension { request, mut wait } = suspension;
        let mut suspended =
            Suspended { request, waiting, is_answered, waiter: None, deadline: None };
        loop {
            match self.wait_and_resume(&mut suspended, wait).await {
                Continue(next) => wait = next,
                Break(exchanged) => return exchanged,
            }
        }
    }

    async fn wait_and_resume(
        &mut self,
        suspended: &mut Suspended<'_>,
        wait: Wait,
    ) -> ControlFlow<Exchanged, Wait> {
        let resumption = self.await_resumption(suspended, wait).await?;
        self.await_admission(suspended).await?;
        let Some(blocked) = self.resume(suspended, resumption).await else {
            let is_cut = self.has_overflowed() || !self.confirm().await;
            return Break(if is_cut { Exchanged::Cut } else { Exchanged::Sent });
        };
        if let Some(errand) = blocked.errand {
            suspended.waiter = None;
            return Break(Box::pin(self.forward(errand, suspended.is_answered)).await);
        }
        blocked.suspension.map_or(Break(Exchanged::Cut), |next| Continue(next.wait))
    }

    /// Waits for what the handler has asked for.
    async fn await_resumption(
        &mut self,
        suspended: &mut Suspended<'_>,
        wait: Wait,
    ) -> ControlFlow<Exchanged, Resumption> {
        let error = match wait {
            Wait::Work(work) => {
                suspended.waiter = None;
                tokio::select! {
                    biased;
                    ended = self.exchange(Purpose::Watch, 0) => return Break(ended),
                    () = suspended.waiting.over(None) => {}
                    state = work => return Continue(Resumption { state, may_wait: true }),
                }
                suspended.waiting.end().unwrap_or(UNBLOCKED)
            }
            Wait::Keys { timeout, state } => {
                let first = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
                let deadline = *suspended.deadline.get_or_insert(first);
                if self.await_keys(suspended, deadline).await? {
                    return Continue(Resumption { state, may_wait: true });
                }
                suspended.waiter = None;
                match suspended.waiting.end() {
                    Some(error) => error,
                    None => return Continue(Resumption { state, may_wait: false }),
                }
            }
        };
        if let Some(workspace) = self.workspace.as_mut().filter(|_| suspended.is_answered) {
            workspace.reply.error(error);
            self.count_failure(error);
        }
        Break(Exchanged::Sent)
    }

    /// Waits for a turn at a key, or for another reason to run the request again. Returns false if the
    /// time is over, or the client is unblocked.
    async fn await_keys(
        &mut self,
        suspended: &mut Suspended<'_>,
        deadline: Option<Instant>,
    ) -> ControlFlow<Exchanged, bool> {
        let services = Arc::clone(&self.desk.services);
        let session = &self.state.session;
        let join = || suspended.request.join_queues(&services, session);
        let waiter = suspended.waiter.get_or_insert_with(join);
        let rerouting = session.routing.rerouted(true);
        let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        // A stream of writes could always be ahead of a new timer.
        if left.is_some_and(|left| left.is_zero()) {
            return Continue(false);
        }
        // In this order, so that the handler takes nothing for a client that has left.
        tokio::select! {
            biased;
            ended = self.exchange(Purpose::Watch, 0) => Break(ended),
            () = suspended.waiting.over(left) => Continue(false),
            _ = waiter.turn(services.store()) => Continue(true),
            () = rerouting => Continue(true),
            () = tokio::time::sleep(RECHECK_PERIOD) => Continue(true),
        }
    }

    /// Waits while the request would be delayed if it were new. Afterwards the session is routing.
    async fn await_admission(&mut self, suspended: &mut Suspended<'_>) -> ControlFlow<Exchanged> {
        loop {
            let services = &self.desk.services;
            let session = &mut self.state.session;
            session.begin_routing(services);
            let Some(delay) = suspended.request.delay(services, session) else {
                return Continue(());
            };
            session.routing.end();
            // Writers and later waiters wait for its turn to end.
            suspended.waiter = None;
            let exchanged = match delay {
                Delay::Pause => self.wait_for_pause().await,
                Delay::Undecided => self.wait_for_owner().await,
            };
            if matches!(exchanged, Exchanged::Cut | Exchanged::Ended) {
                return Break(exchanged);
            }
            self.state.session.client.add_flags(ClientFlags::BLOCKED);
        }
    }

    /// Runs the handler again. Returns `None` if the command is answered, durably.
    async fn resume(
        &mut self,
        suspended: &mut Suspended<'_>,
        resumption: Resumption,
    ) -> Option<Box<Blocked>> {
        let services = &self.desk.services;
        let session = &mut self.state.session;
        let Some(workspace) = &mut self.workspace else {
            session.routing.end();
            return None;
        };
        let reply = &mut workspace.reply;
        let mark = reply.mark();
        let mut tally = Tally::default();
        let caller =
            Caller { services, session, tally: &mut tally, reply, scratch: &mut workspace.scratch };
        caller.resume(&suspended.request, resumption).await;
        session.routing.end();
        services.clients.tracking.flush();
        self.desk.count(&tally);
        if let Some(blocked) = session.blocked.take() {
            session.routing.forget_served();
            return Some(blocked);
        }
        // The next waiter need not wait for the device.
        suspended.waiter = None;
        self.finish_answer(Ok(tally.ticket), mark, suspended.is_answered).await;
        None
    }
}
