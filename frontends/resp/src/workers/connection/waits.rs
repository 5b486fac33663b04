//! How a [`Connection`] waits while a request is delayed or [blocked](crate::commands::blocked).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_redis::{Refusal, Tally};

use super::Connection;
use super::exchange::{Exchanged, Purpose};
use crate::clients::client::ClientFlags;
use crate::commands::Caller;
use crate::commands::blocked::{Blocked, Waiting};

impl Connection {
    /// Waits until the CLIENT PAUSE that delays a request may be over. Replies and pushes are sent
    /// meanwhile.
    pub(super) async fn wait_for_pause(&mut self) -> Exchanged {
        let services = Arc::clone(&self.worker.services);
        let client = Arc::clone(&self.state.session.client);
        client.add_flags(ClientFlags::BLOCKED);
        let outcome = tokio::select! {
            outcome = self.exchange(Purpose::Hold, 0) => outcome,
            () = services.clients.pause.over(services.monotonic()) => Exchanged::Sent,
        };
        client.remove_flags(ClientFlags::BLOCKED);
        outcome
    }

    /// Waits until the last command is answered. Replies before it and pushes are sent meanwhile.
    pub(super) async fn wait_for_answer(&mut self) -> Exchanged {
        let Some(mut blocked) = self.state.session.blocked.take() else { return Exchanged::Sent };
        let services = Arc::clone(&self.worker.services);
        let client = Arc::clone(&self.state.session.client);
        let waiting = Waiting::begin(&client, &blocked);
        let mut over = pin!(waiting.over(blocked.timeout));
        let replicas = &services.replication.replicas;
        let quorum = blocked.reply.quorum();
        let mut acknowledged = pin!(async {
            match quorum {
                Some(quorum) => replicas.reached(quorum).await,
                None => std::future::pending().await,
            }
        });
        loop {
            let turn = async {
                match &mut blocked.retry {
                    Some(retry) => retry.waiter.turn(services.store()).await,
                    None => std::future::pending().await,
                }
            };
            // In this order, so that a client that has left takes no element.
            let turn = tokio::select! {
                biased;
                outcome = self.exchange(Purpose::Watch, 0) => return outcome,
                () = &mut over => break,
                () = &mut acknowledged => break,
                turn = turn => turn,
            };
            if self.use_turn(turn, &mut blocked).await {
                return if self.has_overflowed() { Exchanged::Cut } else { Exchanged::Sent };
            }
        }
        if let Some(workspace) = &mut self.workspace
            && let Some(error) = waiting.answer(&blocked, replicas, &mut workspace.reply)
        {
            self.worker.stats().count_errors(error, 1);
            if let Some(number) = client.last_command() {
                self.worker.stats().of(number).failed.add(1);
            }
        }
        Exchanged::Sent
    }

    /// Runs the blocked command again. Returns whether it is answered, durably.
    async fn use_turn(&mut self, turn: Result<(), Refusal>, blocked: &mut Blocked) -> bool {
        let (Some(workspace), Some(retry)) = (&mut self.workspace, &blocked.retry) else {
            return false;
        };
        let services = &self.worker.services;
        let session = &mut self.state.session;
        let reply = &mut workspace.reply;
        let mark = reply.mark();
        let mut tally = Tally::default();
        let caller =
            Caller { services, session, tally: &mut tally, reply, scratch: &mut workspace.scratch };
        let is_answered = turn.is_err() || caller.retry(retry).await;
        services.clients.tracking.flush();
        self.worker.stats().add(&tally);
        if !is_answered {
            return false;
        }
        session.client.remove_flags(ClientFlags::BLOCKED | ClientFlags::TIMED);
        session.client.last_active_at.store(services.instance.uptime(), Ordering::Relaxed);
        // The next waiter need not wait for the device.
        blocked.retry = None;
        if let Err(refusal) =
            turn.and(services.persistence.committed(tally.ticket).await.map_err(Refusal::from))
        {
            services.persistence.note_refusal(&refusal);
            let text = refusal.into_text();
            self.worker.stats().count_errors(&text, 1);
            reply.rewind(mark);
            reply.error(&text);
        }
        if !blocked.is_answered {
            reply.rewind(mark);
        }
        true
    }
}
