//! How a [`Connection`] waits while a request is delayed or [blocked](crate::blocking).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_redis::{Refusal, Tally};

use super::Connection;
use crate::blocking::{Blocked, Waiting};
use crate::client::flag;
use crate::commands::{self, Context};
use crate::exchange::{Exchanged, Purpose};

impl Connection {
    /// Waits until the CLIENT PAUSE that delays a request may be over. Replies and pushes are sent
    /// meanwhile.
    pub(super) async fn wait_for_pause(&mut self) -> Exchanged {
        let (shared, client) =
            (Arc::clone(&self.worker.shared), Arc::clone(&self.state.session.client));
        client.set_flag(flag::BLOCKED, true);
        let outcome = tokio::select! {
            outcome = self.exchange(Purpose::Hold, 0) => outcome,
            () = shared.pause.over(shared.host.env.clock.monotonic()) => Exchanged::Sent,
        };
        client.set_flag(flag::BLOCKED, false);
        outcome
    }

    /// Waits until the last command is answered. Replies before it and pushes are sent meanwhile.
    pub(super) async fn wait_for_answer(&mut self) -> Exchanged {
        let Some(mut blocked) = self.state.session.blocked.take() else { return Exchanged::Sent };
        let (shared, client) =
            (Arc::clone(&self.worker.shared), Arc::clone(&self.state.session.client));
        let waiting = Waiting::begin(&client, &blocked);
        let mut over = pin!(waiting.over(blocked.timeout));
        loop {
            let turn = async {
                match &mut blocked.retry {
                    Some(retry) => retry.waiter.turn(&shared.store).await,
                    None => std::future::pending().await,
                }
            };
            // In this order, so that a client that has left takes no element.
            let turn = tokio::select! {
                biased;
                outcome = self.exchange(Purpose::Watch, 0) => return outcome,
                () = &mut over => break,
                turn = turn => turn,
            };
            if self.use_turn(turn, &mut blocked).await {
                return if self.has_overflowed() { Exchanged::Cut } else { Exchanged::Sent };
            }
        }
        if let Some(workspace) = &mut self.workspace
            && let Some(error) = waiting.answer(&blocked, &mut workspace.reply)
        {
            self.worker.stats().count_errors(error, 1);
            commands::count_failed(self.worker.stats(), client.last_command_number());
        }
        Exchanged::Sent
    }

    /// Runs the blocked command again. Returns whether it is answered, durably.
    async fn use_turn(&mut self, turn: Result<(), Refusal>, blocked: &mut Blocked) -> bool {
        let (Some(workspace), Some(retry)) = (&mut self.workspace, &blocked.retry) else {
            return false;
        };
        let (shared, session, reply) =
            (&self.worker.shared, &mut self.state.session, &mut workspace.reply);
        let (mark, mut tally, request) =
            (reply.mark(), Tally::default(), retry.request.as_command());
        let mut cx =
            Context::new(shared, session, &mut tally, reply, &mut workspace.scratch, request);
        let is_answered = turn.is_err() || commands::retry(&mut cx).await;
        shared.tracking.flush();
        self.worker.stats().add(&tally);
        if !is_answered {
            return false;
        }
        session.client.set_flag(flag::BLOCKED | flag::TIMED, false);
        session.client.last_active_at.store(shared.uptime(), Ordering::Relaxed);
        // The next waiter need not wait for the device.
        blocked.retry = None;
        if let Err(refusal) = turn.and(shared.committed(tally.ticket).await.map_err(Refusal::from))
        {
            shared.note_refusal(&refusal);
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
