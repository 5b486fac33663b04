//! How a [`Connection`] waits while a request is delayed or [blocked](crate::commands::blocked).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::CommitTicket;
use ferrokit_redis::{Refusal, Tally};
use futures_util::future::OptionFuture;

use super::Connection;
use super::exchange::{Exchanged, Purpose};
use crate::clients::client::ClientFlags;
use crate::commands::Caller;
use crate::commands::blocked::{Blocked, Waiting};

impl Connection {
    /// Waits until the CLIENT PAUSE that delays a request may be over. Replies and pushes are sent
    /// meanwhile.
    pub(super) async fn wait_for_pause(&mut self) -> Exchanged {
        let services = Arc::clone(&self.desk.services);
        let client = Arc::clone(&self.state.session.client);
        client.add_flags(ClientFlags::BLOCKED);
        let outcome = tokio::select! {
            outcome = self.exchange(Purpose::Hold, 0) => outcome,
            () = services.clients.pause.over(services.monotonic()) => Exchanged::Sent,
        };
        client.remove_flags(ClientFlags::BLOCKED);
        outcome
    }

    /// Waits until the slot of a request may have an owner that serves.
    pub(super) async fn wait_for_owner(&mut self) -> Exchanged {
        let decided = self.state.session.routing.rerouted(false);
        tokio::select! {
            outcome = self.exchange(Purpose::Hold, 0) => outcome,
            () = decided => Exchanged::Sent,
        }
    }

    /// Whether this server serves what a waiting command waits for.
    fn serves(&mut self, blocked: &Blocked, tenure: u64) -> bool {
        let services = &self.desk.services;
        let session = &mut self.state.session;
        session.begin_routing(services);
        let serves = match &blocked.retry {
            Some(retry) => Caller::serves(services, session, retry),
            None => session.routing.tenure() == tenure,
        };
        session.routing.end();
        serves
    }

    /// Waits until the last command is answered. Replies before it and pushes are sent meanwhile.
    pub(super) async fn wait_for_answer(&mut self) -> Exchanged {
        let Some(mut blocked) = self.state.session.blocked.take() else { return Exchanged::Sent };
        if let Some(errand) = blocked.errand {
            return Box::pin(self.forward(errand, blocked.is_answered)).await;
        }
        match blocked.string.take() {
            Some(string) if blocked.is_answered => return Box::pin(self.stream(string)).await,
            Some(_) => return Exchanged::Sent,
            None => {}
        }
        let services = Arc::clone(&self.desk.services);
        let client = Arc::clone(&self.state.session.client);
        let waiting = Waiting::begin(&client, &blocked);
        if let Some(suspension) = blocked.suspension.take() {
            return Box::pin(self.wait_for_module(suspension, waiting, blocked.is_answered)).await;
        }
        let mut over = pin!(waiting.over(blocked.timeout));
        let deferred = blocked.reply.clone();
        let mut acknowledged = pin!(async {
            match deferred {
                Some(deferred) => deferred.acknowledged().await,
                None => std::future::pending().await,
            }
        });
        let tenure = self.state.session.routing.tenure();
        // While its slot is held, the command may miss its turn.
        let mut was_served = true;
        loop {
            let rerouting = self.state.session.routing.rerouted(was_served);
            let new_rules = services.rules_version.changed_since(self.state.session.rules.version);
            let delay = self.state.session.retries_after.take();
            let is_due = OptionFuture::from(delay.map(tokio::time::sleep));
            let turn = blocked.retry.as_mut().map(|retry| retry.waiter.turn(services.store()));
            // In this order, so that a client that has left takes no element.
            let turn = tokio::select! {
                biased;
                outcome = self.exchange(Purpose::Watch, 0) => return outcome,
                () = &mut over => break,
                () = &mut acknowledged => break,
                Some(turn) = OptionFuture::from(turn) => Some(turn),
                Some(()) = is_due => Some(Ok(())),
                () = rerouting => None,
                // Its keys may belong to another server now.
                () = new_rules => {
                    self.state.session.refresh_rules(&services);
                    blocked.retry.as_ref().map(|_| Ok(()))
                }
            };
            let is_served = services.router.is_none() || self.serves(&blocked, tenure);
            let has_news = !(std::mem::replace(&mut was_served, is_served) && is_served);
            if !is_served && blocked.retry.is_none() {
                blocked.reply = blocked.reply.map(|it| it.unreachable());
                break;
            }
            let runs_again = has_news || delay.is_some();
            let Some(turn) = turn.or(runs_again.then_some(Ok(()))) else { continue };
            let serial = self.state.session.routing.serial();
            if self.use_turn(turn, &mut blocked).await {
                let is_cut = self.has_overflowed() || !self.confirm().await;
                return if is_cut { Exchanged::Cut } else { Exchanged::Sent };
            }
            if let Some(errand) = self.state.session.blocked.take().and_then(|it| it.errand) {
                blocked.retry = None;
                return Box::pin(self.forward(errand, blocked.is_answered)).await;
            }
            was_served &= self.state.session.routing.serial() == serial;
        }
        if let Some(workspace) = &mut self.workspace
            && let Some(error) = waiting.answer(&blocked, &mut workspace.reply)
        {
            self.count_failure(error);
        }
        Exchanged::Sent
    }

    /// Counts the error with which a wait has ended.
    pub(super) fn count_failure(&self, error: &str) {
        self.desk.stats().count_errors(error, 1);
        if let Some(number) = self.state.session.client.last_command() {
            self.desk.stats().of(number).failed.add(1);
        }
    }

    pub(crate) async fn confirm(&mut self) -> bool {
        self.state.session.routing.confirmed(&self.desk.services).await
    }

    /// Runs the blocked command again. Returns whether it is answered, durably.
    async fn use_turn(&mut self, turn: Result<(), Refusal>, blocked: &mut Blocked) -> bool {
        let (Some(workspace), Some(retry)) = (&mut self.workspace, &blocked.retry) else {
            return false;
        };
        let services = &self.desk.services;
        let session = &mut self.state.session;
        let reply = &mut workspace.reply;
        let mark = reply.mark();
        let mut tally = Tally::default();
        session.begin_routing(services);
        let caller =
            Caller { services, session, tally: &mut tally, reply, scratch: &mut workspace.scratch };
        let is_answered = turn.is_err() || caller.retry(retry).await;
        session.routing.end();
        services.clients.tracking.flush();
        self.desk.count(&tally);
        if !is_answered {
            session.routing.forget_served();
            return false;
        }
        // The next waiter need not wait for the device.
        blocked.retry = None;
        self.finish_answer(turn.map(|()| tally.ticket), mark, blocked.is_answered).await;
        true
    }

    /// Waits until the reply behind `mark` is durable, or replaces it by an error.
    pub(super) async fn finish_answer(
        &mut self,
        ticket: Result<CommitTicket, Refusal>,
        mark: usize,
        is_answered: bool,
    ) {
        let Some(workspace) = &mut self.workspace else { return };
        let services = &self.desk.services;
        let client = &self.state.session.client;
        let reply = &mut workspace.reply;
        client.remove_flags(ClientFlags::BLOCKED | ClientFlags::TIMED);
        client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        let outcome = match ticket {
            Ok(ticket) => services.persistence.committed(ticket).await.map_err(Refusal::from),
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = outcome {
            services.persistence.note_refusal(&refusal);
            let text = refusal.into_text();
            self.desk.stats().count_errors(&text, 1);
            reply.rewind(mark);
            reply.error(&text);
        }
        if !is_answered {
            reply.rewind(mark);
        }
    }
}
