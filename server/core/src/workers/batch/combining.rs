//! The requests of a batch that take part in a [combined write](crate::workers::hot_keys).
//!
//! They are always the last ones that have run, because any other request ends the write first. So
//! if the write is discarded, the batch goes back to the first of them, and runs each by itself.

use ferrokit_protocol::Command;
use ferrokit_redis::{ClientId, Ending};

use super::Batch;
use crate::commands::{self, CommandEntry, Lookup, metering};
use crate::network::incoming::follow_ready_tasks;
use crate::workers::hot_keys::{Heat, Participant, WriteLoan, WriteSlot};

/// The last requests of a batch, whose combined write may not have ended.
pub(super) struct Unsettled<'b> {
    participant: Participant<'b>,
    before: Progress,
}

impl<'b> Unsettled<'b> {
    pub(super) fn participant(&self) -> &Participant<'b> {
        &self.participant
    }
}

/// How far a batch has come.
#[derive(Clone, Copy)]
pub(crate) struct Progress {
    offset: usize,
    mark: usize,
    commands: u64,
    replies: usize,
    changes: u64,
}

/// The batch has gone back to an earlier request.
pub(super) struct Rewound;

impl<'b> Batch<'b> {
    /// Whether the parsed request at `offset` can take part in a combined write.
    #[inline]
    pub(super) fn heat(&mut self, lookup: Lookup<'_>, offset: usize) -> Heat<'b> {
        let desk: &'b _ = self.desk;
        let Ok(entry) = lookup else { return Heat::Alone };
        let request = || self.request_at(offset);
        let is_put = offset == 0 && self.is_put_among_others(entry, request());
        if !is_put && !commands::may_combine(&desk.services, self.session, entry)
            || self.session.has_rule_for(entry, request())
        {
            return Heat::Alone;
        }
        if *self.uncombined > 0 {
            *self.uncombined -= 1;
            return Heat::Alone;
        }
        match is_put {
            true => desk.hot_keys.note_put(),
            false => desk.hot_keys.note_write(self.session.keyspace, self.request_at(offset).at(1)),
        }
    }

    /// Whether the first request is a put that other connections may join. A pipeline has its runs.
    #[inline]
    fn is_put_among_others(&self, entry: &CommandEntry, request: Command<'_>) -> bool {
        self.worker.fair_share.active() > 1
            && request.extent() == self.workspace.input.unread().len()
            && commands::may_combine_puts(&self.desk.services, self.session, entry, request)
    }

    /// Whether the earlier requests must be settled before one that belongs into this slot.
    #[inline]
    pub(super) fn must_settle_before(&self, slot: Option<&WriteSlot>) -> bool {
        let Some(unsettled) = &self.unsettled else { return false };
        slot.is_none_or(|slot| !unsettled.participant.continues_in(slot))
    }

    /// Borrows the combined write for the current request. `None` if that must run by itself.
    pub(super) async fn borrow_write(
        &mut self,
        slot: &'b WriteSlot,
        lookup: Lookup<'_>,
    ) -> Result<Option<WriteLoan<'b>>, Rewound> {
        let key = self.request_at(self.offset).at(1);
        if self.desk.services.store().should_read_ahead(self.session.keyspace, key) {
            // Boxed, since it would make every connection larger.
            Box::pin(self.read_ahead(lookup)).await;
        }
        loop {
            let mut loan = slot.lend().await;
            let store = self.desk.services.store();
            let key = self.request_at(self.offset).at(1);
            let loan = loan.write().accepts(store, self.session.keyspace, key).then_some(loan);
            // The write may have ended during the wait.
            if !self.must_settle_before(loan.as_ref().map(|_| slot)) {
                return Ok(loan);
            }
            drop(loan);
            self.settle().await?;
        }
    }

    #[inline]
    pub(crate) fn progress(&self) -> Progress {
        Progress {
            offset: self.offset,
            mark: self.workspace.reply.mark(),
            commands: self.commands,
            replies: self.replies,
            changes: self.tally.changes,
        }
    }

    /// Ends the loan for a request that began at `before`.
    #[inline]
    pub(super) fn give_back_write(&mut self, mut loan: WriteLoan<'b>, before: Progress) {
        if self.prefetched > self.prefetched_pages && loan.write().is_open() {
            self.prefetch_pages(loan.write(), before.offset);
        }
        if let Some(participant) = loan.give_back(self.unsettled.is_some()) {
            self.unsettled = Some(Unsettled { participant, before });
        }
    }

    /// Like [`settle`](Self::settle), at the end of the batch. Other connections take part first.
    pub(super) async fn settle_with_others(&mut self) -> Result<(), Rewound> {
        if self.unsettled.as_ref().is_some_and(|it| !it.participant.has_ended()) {
            follow_ready_tasks().await;
            self.has_followed = true;
        }
        let settled = self.settle().await;
        let now = metering::begin_batch(&self.desk.services, self.session);
        self.turn.skip_to(now);
        settled
    }

    /// Ends the combined write, and makes the replies of its requests true.
    pub(super) async fn settle(&mut self) -> Result<(), Rewound> {
        let Some(Unsettled { participant, before }) = self.unsettled.take() else { return Ok(()) };
        let services = &self.desk.services;
        let is_first = participant.is_first;
        let ending = participant.finish(services, ClientId(self.session.client.id)).await;
        let replies = self.replies - before.replies;
        match ending {
            Ending::Written(ticket) => {
                self.tally.join(ticket);
                self.desk.stats().combined_commands.add(replies as u64);
                self.desk.stats().combined_writes.add(is_first.into());
            }
            Ending::Failed(refusal) => {
                services.persistence.note_refusal(&refusal);
                let text = refusal.into_text();
                self.desk.stats().count_errors(&text, replies as u64);
                self.workspace.reply.rewind(before.mark);
                (0..replies).for_each(|_| self.workspace.reply.error(&text));
            }
            Ending::Discarded => {
                *self.uncombined = replies;
                self.rewind(before);
                return Err(Rewound);
            }
        }
        self.finish_request().await;
        Ok(())
    }

    #[cold]
    fn rewind(&mut self, to: Progress) {
        self.offset = to.offset;
        self.commands = to.commands;
        self.replies = to.replies;
        self.tally.changes = to.changes;
        self.prefetched = 0;
        self.workspace.reply.recover(to.mark);
        self.workspace.arguments.reset();
        self.workspace.lookahead.clear();
    }
}
