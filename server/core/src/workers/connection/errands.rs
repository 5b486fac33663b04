//! How a [`Connection`] waits for the replies of other servers.

use std::sync::Arc;

use ferrokit_protocol::Reply;

use super::Connection;
use super::exchange::{Exchanged, Purpose};
use crate::commands::seams::{Carrier, Errand, Progress, Sender};

impl Connection {
    /// Has other servers answer the last commands.
    pub(super) async fn forward(&mut self, errand: Errand, is_answered: bool) -> Exchanged {
        let Some(workspace) = &self.workspace else { return Exchanged::Cut };
        let protocol = workspace.reply.protocol();
        let session = &self.state.session;
        let sender = Sender {
            services: Arc::clone(&self.desk.services),
            client: Arc::clone(&session.client),
            user: Arc::clone(session.login.user()),
            worker: session.worker,
            database: session.keyspace,
            is_answered,
        };
        loop {
            let mut answer = Reply::new(protocol, usize::MAX);
            let progress = match self.carry_out(errand, &sender, &mut answer).await {
                // The replies before this one are still sent.
                Ok(Progress::Lost) => return Exchanged::Ended,
                Ok(progress) => progress,
                Err(ended) => return ended,
            };
            match self.pass_on(&answer, is_answered).await {
                exchanged if progress == Progress::Done => return exchanged,
                Exchanged::Sent => {}
                // No later reply may take the place of those that are left.
                _ => return Exchanged::Cut,
            }
        }
    }

    /// Fails if the connection ends first.
    async fn carry_out(
        &mut self,
        errand: Errand,
        sender: &Sender,
        answer: &mut Reply,
    ) -> Result<Progress, Exchanged> {
        let mut router = self.state.session.routing.take();
        let rules = self.state.session.rules.latest.clone();
        let work = match rules.as_ref().filter(|_| errand.carrier == Carrier::Rules) {
            Some(rules) => rules.carry_out(sender, answer),
            None => router.carry_out(sender, answer),
        };
        let outcome = tokio::select! {
            biased;
            // The links end with the work, which ends a wait at the other server too.
            ended = self.exchange(Purpose::Watch, 0), if errand.may_block => Err(ended),
            progress = work => Ok(progress),
        };
        self.state.session.routing.put_back(router);
        outcome
    }

    /// Gives the client the replies of other servers.
    async fn pass_on(&mut self, answer: &Reply, is_answered: bool) -> Exchanged {
        if let Some(workspace) = self.workspace.as_mut().filter(|_| is_answered) {
            workspace.reply.raw(answer.unsent());
        }
        if self.has_overflowed() {
            return Exchanged::Cut;
        }
        if self.may_hold_replies() {
            Exchanged::Sent
        } else {
            self.exchange(Purpose::Relieve, 0).await
        }
    }
}
