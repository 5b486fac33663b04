//! [`Batch`] runs the whole requests of an input in order.
//!
//! Consecutive GETs, or SETs, are collected in a [run](crate::commands::Run). A run writes no more
//! reply bytes than are sent at once. If the values are larger, it is given up before any of it is
//! answered, and shorter runs follow.
//!
//! Writes of a hot collection are [combined](combining). Most other requests of a pipeline run in a
//! [streak](streak).

mod combining;
mod errands;
mod prefetch;
mod slices;
mod streak;

use std::pin::pin;
use std::rc::Rc;

use ferrokit_module::Flags;
use ferrokit_protocol::{Command, ParseLimits, Parsed, parse_within};
use ferrokit_redis::{ClientId, Tally};

use self::combining::Unsettled;
use super::Worker;
use super::connection::ConnectionState;
use super::desk::Desk;
use super::fair_share::{Slice, Turn};
use super::hot_keys::WriteLoan;
use super::workspace::Workspace;
use crate::commands::{self, Caller, Lookup, NotFound, Session, Sharing, metering};
use crate::statistics::TimedCalls;

/// A batch pauses to send after this many bytes of replies.
const SEND_AT_BYTES: usize = 256 << 10;
/// Limits of a request before the client is authenticated.
const ARGUMENTS_BEFORE_AUTH: u32 = 10;
const BYTES_BEFORE_AUTH: u32 = 16 << 10;

/// How a batch ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchEnd {
    /// All whole requests have run. The next one needs `needed` unread bytes or more.
    All { needed: usize },
    /// There may be more whole requests, but replies must be sent first or other connections are
    /// due.
    Paused,
    /// CLIENT PAUSE delays the next request.
    Held,
    /// The next request waits until its slot has an owner that serves.
    Undecided,
    /// The last request is answered later; see [`Session::blocked`].
    Blocked,
    /// The connection ends once its replies are sent.
    Over,
}

/// The requests of one input.
pub(crate) struct Batch<'b> {
    worker: &'b Rc<Worker>,
    desk: &'b Desk,
    session: &'b mut Session,
    run_len_max: &'b mut usize,
    uncombined: &'b mut usize,
    workspace: &'b mut Workspace,
    turn: &'b mut Turn,
    /// Where this batch's replies begin.
    mark: usize,
    /// How many bytes of the unread input have run.
    pub offset: usize,
    /// Where the last request that was run begins.
    last: usize,
    pub commands: u64,
    /// Requests that were answered.
    pub(crate) replies: usize,
    /// Pushes are among the replies.
    pub(crate) has_pushes: bool,
    /// The batch has let the other ready connections run, at its end.
    pub(crate) has_followed: bool,
    unsettled: Option<Unsettled<'b>>,
    /// Bytes after `offset` that belong to the run.
    deferred: usize,
    /// Requests before this offset run one by one, because their run was declined.
    declined: usize,
    /// Requests before this offset were parsed ahead.
    prefetched: usize,
    /// The same for the pages of a hot collection.
    prefetched_pages: usize,
    /// Hits, misses and changes of the requests, and the ticket of their writes.
    pub tally: Tally,
}

impl<'b> Batch<'b> {
    pub(crate) fn new(
        worker: &'b Rc<Worker>,
        desk: &'b Desk,
        state: &'b mut ConnectionState,
        workspace: &'b mut Workspace,
        turn: &'b mut Turn,
    ) -> Self {
        workspace.run.clear();
        workspace.lookahead.clear();
        let mark = workspace.reply.mark();
        Self {
            worker,
            desk,
            session: &mut state.session,
            run_len_max: &mut state.run_len_max,
            uncombined: &mut state.uncombined,
            workspace,
            turn,
            mark,
            offset: 0,
            last: 0,
            commands: 0,
            replies: 0,
            has_pushes: false,
            has_followed: false,
            unsettled: None,
            deferred: 0,
            declined: 0,
            prefetched: 0,
            prefetched_pages: 0,
            tally: Tally::default(),
        }
    }

    pub(crate) async fn run(&mut self) -> BatchEnd {
        let now = metering::begin_batch(&self.desk.services, self.session);
        self.turn.begin_batch(&self.worker.fair_share, now);
        self.worker.fair_share.slice.set(Slice { began: now, follows_wait: false });
        let Self { worker, desk, .. } = *self;
        let ran = slices::run(pin!(self.run_all()), worker, desk).await;
        self.exclude_wait();
        if let Some(taken) = metering::end_batch(&self.desk.services, self.session) {
            self.note_slow(taken);
        }
        self.turn.end_batch(self.session.meter.seen());
        if self.unsettled.is_some() && self.settle_with_others().await.is_err() {
            return BatchEnd::Paused;
        }
        ran
    }

    /// Records the last command, which was slow. Its request is parsed once more for that.
    #[cold]
    fn note_slow(&mut self, taken: TimedCalls) {
        let Workspace { input, arguments, .. } = &mut *self.workspace;
        let request = input.unread().get(self.last..).unwrap_or_default();
        arguments.reset();
        let limits = self.desk.services.settings.parse_limits();
        if let Ok(Parsed::Request { .. }) = parse_within(&limits, request, arguments) {
            let args = arguments.command(request);
            metering::note_slow(&self.desk.services, self.session, taken, args);
        }
        arguments.reset();
    }

    /// A wait for the engine is not charged to the turn, since other connections ran meanwhile.
    #[inline]
    fn exclude_wait(&mut self) {
        let slice = &self.worker.fair_share.slice;
        if let Slice { began, follows_wait: true } = slice.get() {
            slice.set(Slice { began, follows_wait: false });
            self.turn.resume(began);
        }
    }

    async fn run_all(&mut self) -> BatchEnd {
        let services = &*self.desk.services;
        let mut limits = self.limits();
        loop {
            self.exclude_wait();
            // Only the output of this batch counts. Replies that the client has not read yet are no
            // reason to stop before the soft bound.
            let written = self.workspace.reply.mark() - self.mark;
            if self.must_pass_turn() || written > SEND_AT_BYTES {
                self.finish_run().await;
                return BatchEnd::Paused;
            }
            let Workspace { input, arguments, lookahead, .. } = &mut *self.workspace;
            let next = self.offset + self.deferred;
            let unread = input.unread().get(next..).unwrap_or_default();
            let parsed = lookahead.parse(&limits, unread, arguments);
            let lookup = match parsed {
                Ok(Parsed::Request { .. }) => services.registry.find(arguments.command(unread)),
                _ => Err(NotFound::Command),
            };
            let heat = self.heat(lookup, next);
            let slot = heat.slot();
            let is_end = matches!(parsed, Ok(Parsed::Incomplete { .. }));
            if !is_end && self.must_settle_before(slot) && self.settle().await.is_err() {
                continue;
            }
            let joins_run =
                |batch: &mut Self| slot.is_none() && batch.try_add_to_run(&parsed, lookup);
            let mut is_in_run = joins_run(self);
            if !is_in_run && self.deferred > 0 {
                if !self.finish_run().await {
                    continue;
                }
                is_in_run = joins_run(self);
            }
            if is_in_run {
                if self.workspace.run.len() >= *self.run_len_max {
                    self.finish_run().await;
                }
                continue;
            }
            match parsed {
                Ok(Parsed::Request { len }) => {
                    let request = self.request_at(self.offset);
                    if commands::is_paused(services, self.session, lookup, request) {
                        return BatchEnd::Held;
                    }
                    if commands::is_undecided(services, self.session, lookup, request) {
                        return BatchEnd::Undecided;
                    }
                    if self.offset >= self.prefetched {
                        self.prefetch(len, &limits);
                        // A combined write prefetches by itself.
                        if slot.is_none()
                            && lookup.is_ok_and(|it| it.flags.contains(Flags::COMBINES))
                        {
                            self.prefetch_entries(len);
                        }
                    }
                    let was_authenticated = self.session.is_authenticated;
                    let loan = match slot {
                        Some(slot) => self.borrow_write(slot, lookup).await,
                        None => Ok(None),
                    };
                    let Ok(loan) = loan else { continue };
                    self.run_one(len, lookup, loan).await;
                    drop(heat);
                    if !was_authenticated {
                        limits = self.limits();
                        self.workspace.lookahead.clear();
                    }
                    if !self.workspace.lookahead.is_empty() && self.session.may_go_on() {
                        self.run_streak().await;
                    }
                }
                Ok(Parsed::Incomplete { needed }) => return BatchEnd::All { needed },
                Err(error) => {
                    let text = match error {
                        _ if self.session.is_authenticated => error.text(),
                        error => error.text_unauthenticated(),
                    };
                    let text = format!("ERR {text}");
                    self.desk.stats().count_errors(&text, 1);
                    self.workspace.reply.error(&text);
                    return BatchEnd::Over;
                }
            }
            if self.session.is_closing {
                return BatchEnd::Over;
            }
            if self.session.blocked.is_some() {
                if self.session.rules.current.is_some() {
                    // Boxed, since it would make every connection larger.
                    Box::pin(self.extend_errand(&limits)).await;
                }
                return BatchEnd::Blocked;
            }
            if self.session.is_leaving_tenant() {
                return BatchEnd::Paused;
            }
        }
    }

    /// Adds the parsed request, which follows those of the run.
    #[inline]
    fn try_add_to_run<E>(&mut self, parsed: &Result<Parsed, E>, lookup: Lookup<'_>) -> bool {
        let (&Ok(Parsed::Request { len }), Ok(entry)) = (parsed, lookup) else { return false };
        let Workspace { input, arguments, run, .. } = &mut *self.workspace;
        let start = self.offset + self.deferred;
        let services = &self.desk.services;
        let bytes = start..start + len;
        let is_added = start >= self.declined
            && run.try_add(services, self.session, entry, arguments, input.unread(), bytes);
        if is_added {
            self.deferred += len;
        }
        is_added
    }

    #[inline]
    fn must_pass_turn(&mut self) -> bool {
        let seen = self.session.meter.seen();
        if !self.turn.is_over_at(seen) {
            return false;
        }
        let is_end_near = self.prefetched >= self.workspace.input.unread().len();
        !(is_end_near && self.turn.try_grace_at(seen))
    }

    /// The parsed request, which begins at `offset`.
    #[inline]
    fn request_at(&self, offset: usize) -> Command<'_> {
        let Workspace { input, arguments, .. } = &*self.workspace;
        arguments.command(input.unread().get(offset..).unwrap_or_default())
    }

    /// The limits of a request. Before authentication there is room for little more than AUTH.
    fn limits(&self) -> ParseLimits {
        let limits = self.desk.services.settings.parse_limits();
        if self.session.is_authenticated {
            return limits;
        }
        ParseLimits { arguments: ARGUMENTS_BEFORE_AUTH, bulk_bytes: BYTES_BEFORE_AUTH, ..limits }
    }

    /// Runs the parsed request of `len` bytes at the offset.
    async fn run_one(&mut self, len: usize, lookup: Lookup<'b>, mut loan: Option<WriteLoan<'b>>) {
        let before = self.progress();
        let Workspace { input, arguments, reply, scratch, .. } = &mut *self.workspace;
        let request = arguments.command(input.unread().get(self.offset..).unwrap_or_default());
        self.last = self.offset;
        self.offset += len;
        if request.is_empty() {
            return;
        }
        self.commands += 1;
        let mark = reply.mark();
        let misses = self.tally.misses;
        let services = &self.desk.services;
        let read_key = request.get(1).filter(|_| lookup.is_ok_and(commands::reads_collection));
        let mut read =
            read_key.and_then(|key| self.desk.hot_keys.note_read(self.session.keyspace, key));
        let sharing = match (&mut loan, &mut read) {
            (Some(loan), _) => Sharing::Combined(loan.write()),
            (None, Some(read)) => Sharing::Read(read.kept()),
            (None, None) => Sharing::None,
        };
        let caller =
            Caller { services, session: self.session, tally: &mut self.tally, reply, scratch };
        ferrokit_redis::pace::begin_turn();
        caller.execute(lookup, request, sharing).await;
        drop(read);
        self.has_pushes |= self.session.has_pushed;
        let wants_reply = self.session.wants_reply();
        if !wants_reply {
            reply.rewind(mark);
        }
        if let Some(blocked) = &mut self.session.blocked {
            blocked.is_answered = wants_reply;
        }
        self.replies += usize::from(reply.mark() > mark);
        if let Some(loan) = loan {
            self.give_back_write(loan, before);
        }
        if self.unsettled.is_none() {
            self.follow_request(misses).await;
        }
    }

    /// Follows a request before which the batch had so many misses.
    #[inline]
    async fn follow_request(&mut self, misses: u64) {
        if self.tally.misses > misses && self.desk.services.store().has_due_expiries() {
            self.publish_expired().await;
        }
        self.finish_request().await;
    }

    /// Lets the last request have its effects on other clients, before the next one runs.
    #[inline]
    async fn finish_request(&mut self) {
        let store = &self.desk.services.store();
        if store.is_serving_waiters() && self.session.blocked.is_none() {
            store.waiters_served(ClientId(self.session.client.id)).await;
        }
        self.desk.services.clients.tracking.flush();
        let reply = &mut self.workspace.reply;
        if self.session.client.has_pushes() && self.session.streamed_bytes() == 0 {
            // After the reply to the command that may have caused them.
            self.session.client.take_pushes(reply);
            self.has_pushes = true;
        }
    }

    /// A key that was not found may have expired just now. Its event is published right after the
    /// reply, not at the next expiry cycle.
    #[cold]
    async fn publish_expired(&self) {
        // Boxed, since it would make every connection larger.
        if let Err(refusal) = Box::pin(self.desk.services.store().tell_expired()).await {
            tracing::debug!(%refusal, "expired keys are told of later");
        }
    }

    /// Answers the requests of the run. Returns false if their values are too large for one run,
    /// or if it is declined. Then nothing was answered, and the requests are to be parsed again.
    async fn finish_run(&mut self) -> bool {
        if self.deferred == 0 {
            return true;
        }
        let Workspace { input, arguments, lookahead, reply, run, scratch, .. } =
            &mut *self.workspace;
        let services = &self.desk.services;
        let len = run.len();
        let only_reads = run.only_reads();
        let limit_bytes = reply.limit();
        let mark = reply.mark();
        if len > 1 {
            let unsent = reply.unsent().len();
            reply.set_limit(limit_bytes.min(unsent + SEND_AT_BYTES));
        }
        let misses = self.tally.misses;
        let caller =
            Caller { services, session: self.session, tally: &mut self.tally, reply, scratch };
        let is_declined = !caller.execute_run(run, input.unread()).await;
        reply.set_limit(limit_bytes);
        let deferred = std::mem::take(&mut self.deferred);
        let is_too_large = only_reads && len > 1 && reply.has_overflowed();
        if is_declined || is_too_large {
            if is_too_large {
                reply.recover(mark);
                *self.run_len_max = (len / 8).max(1);
            } else {
                self.declined = self.offset + deferred;
            }
            arguments.reset();
            lookahead.clear();
            return false;
        }
        self.last = self.offset;
        self.commands += len as u64;
        self.replies += len;
        self.offset += deferred;
        if self.tally.misses > misses && services.store().has_due_expiries() {
            self.publish_expired().await;
        }
        if !only_reads {
            self.finish_request().await;
        }
        true
    }
}
