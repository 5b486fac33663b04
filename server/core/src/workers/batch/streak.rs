//! A *streak*: consecutive requests on keys that need nothing between them.
//!
//! Most requests of a pipeline are parsed already, find their session in its usual state, and leave
//! nothing for their connection to do. They go from admission to invocation in one short loop, and
//! share the loan of a combined write. The first request that needs more ends the streak.

use ferrokit_protocol::Command;

use super::{Batch, SEND_AT_BYTES};
use crate::commands::{self, Caller, CommandEntry, Sharing};
use crate::workers::hot_keys::{Heat, WriteLoan};
use crate::workers::workspace::Workspace;

impl<'b> Batch<'b> {
    /// Runs the requests that were parsed ahead, as long as they fit. It follows a request that has
    /// left the session free to go on.
    pub(super) async fn run_streak(&mut self) {
        let desk: &'b _ = self.desk;
        let services = &desk.services;
        let mut loan = self.borrow_open_write();
        if *self.uncombined > 0 || self.unsettled.is_some() && loan.is_none() {
            return;
        }
        let misses = self.tally.misses;
        let Workspace { input, lookahead, reply, scratch, .. } = &mut *self.workspace;
        let mut unread = input.unread().get(self.offset..).unwrap_or_default();
        let mut count = 0;
        while let Some((args, len)) = lookahead.get(count, unread)
            && let Ok(entry) = services.registry.find(args)
            && commands::may_join_streak(services, self.session, entry, args)
            && !self.turn.is_over_at(self.session.meter.seen())
            && reply.mark() - self.mark <= SEND_AT_BYTES
        {
            unread = &unread[len..];
            let keyspace = self.session.keyspace;
            let key = args.get(1).unwrap_or_default();
            let mut heat = Heat::Alone;
            let mut read = None;
            let sharing = match &mut loan {
                Some(loan) => {
                    let write = loan.write();
                    if !entry.combines() || !write.accepts(services.store(), keyspace, key) {
                        break;
                    }
                    Sharing::Combined(write)
                }
                None if begins_run(entry, args, lookahead.get(count + 1, unread)) => break,
                None if entry.combines() => {
                    heat = desk.hot_keys.note_write(keyspace, key);
                    if heat.slot().is_some() {
                        break;
                    }
                    Sharing::None
                }
                None if commands::reads_collection(entry) => {
                    read = desk.hot_keys.note_read(keyspace, key);
                    read.as_mut().map_or(Sharing::None, |read| Sharing::Read(read.kept()))
                }
                None => Sharing::None,
            };
            let mark = reply.mark();
            let caller =
                Caller { services, session: self.session, tally: &mut self.tally, reply, scratch };
            let Some(admitted) = caller.admit(entry, args) else { break };
            ferrokit_redis::pace::begin_turn();
            commands::invoke(&mut caller.into_client_context(entry, args, sharing), admitted).await;
            drop((heat, read));
            count += 1;
            self.last = self.offset;
            self.offset += len;
            self.replies += usize::from(reply.mark() > mark);
            let is_write_open = loan.as_mut().map(|loan| loan.write().is_open());
            let has_aftermath = is_write_open.map_or_else(
                || {
                    self.tally.misses > misses && services.store().has_due_expiries()
                        || services.store().is_serving_waiters()
                        || self.session.client.has_pushes()
                },
                |is_open| !is_open,
            );
            if has_aftermath
                || self.session.blocked.is_some()
                || self.session.is_closing
                || self.worker.fair_share.slice.get().follows_wait
            {
                break;
            }
        }
        lookahead.skip(count);
        self.commands += count as u64;
        if let Some(loan) = loan {
            loan.give_back(true);
        }
        if let Some(blocked) = &mut self.session.blocked {
            blocked.is_answered = true;
        }
        if count > 0 && self.unsettled.is_none() {
            self.follow_request(misses).await;
        }
    }

    /// Borrows the combined write that the last request has taken part in, if the next ones can too.
    fn borrow_open_write(&self) -> Option<WriteLoan<'b>> {
        let key = self.request_at(self.last).get(1)?;
        let participant = self.unsettled.as_ref()?.participant();
        let reads_ahead = self.desk.services.store().should_read_ahead(self.session.keyspace, key);
        if reads_ahead { None } else { participant.try_borrow() }
    }
}

/// Whether a request and the next one are better off in a [run](commands::Run).
#[inline]
fn begins_run(entry: &CommandEntry, args: Command<'_>, next: Option<(Command<'_>, usize)>) -> bool {
    entry.takes_runs() && next.is_some_and(|(next, _)| next.get(0) == args.get(0))
}
