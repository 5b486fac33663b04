//! Lists a command that waits or gives way, and ends it early.
//!
//! A long command looks after itself whenever it has given way, so no other task needs a timer. To end
//! it, its future is dropped. That undoes its writes, as long as it has not begun its commit.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use ferrokit_module::{Flags, Outcome, Running};
use ferrokit_work::{self as work, Operation, Stop};

use super::context::{Context, Request};
use super::entry::{CommandEntry, Treatment};
use super::metering;
use super::services::Services;
use crate::clients::client::Ending;
use crate::scripts::OVERTIME;

/// For so long a command may hold up something urgent.
const GRACE: Duration = Duration::from_millis(250);
/// A command that has given way less often is short, or only waits for a longer one.
const LONG_TURNS: usize = 64;
const DESCRIPTION_BYTES_MAX: usize = 256;

const TIMED_OUT: Stop = Stop("ERR the command has exceeded command-timeout; nothing was written");
const SHUTDOWN: Stop =
    Stop("ERR the command was stopped, because the server is shutting down; nothing was written");
const CHANGE_OF_ROLE: Stop =
    Stop("TRYAGAIN the command was stopped for a change of the server's role; nothing was written");
const CHANGE_OF_OWNER: Stop =
    Stop("TRYAGAIN the command was stopped for a change of a slot's owner; nothing was written");
const HOLDS_UP_REPLICATION: Stop =
    Stop("ERR the command was stopped, because it held up replication");

impl CommandEntry {
    pub(super) fn changes_only_in_its_commit(&self) -> bool {
        let uses_data = self.flags.contains(Flags::READONLY)
            || self.flags.contains(Flags::WRITE) && self.has_keys()
            || self.runs_commands();
        uses_data && !self.treatment.contains(Treatment::CONNECTS)
    }

    /// EXEC and scripts change their session too, so they end by themselves and are never dropped.
    #[inline]
    fn runs_commands(&self) -> bool {
        self.script.is_some() || self.treatment.contains(Treatment::RUNS_QUEUE)
    }

    fn may_hold_keys(&self) -> bool {
        !self.flags.contains(Flags::READONLY | Flags::LOCKS_ITSELF)
    }
}

/// A command that cannot be stopped gets its memory in any case. The script or transaction that has
/// called it must not go on like that.
pub(super) fn stop_after_overdraft(work: &ferrokit_work::Work, held_before: usize) {
    if work.held_bytes() > held_before && work.is_overdrawn() {
        ferrokit_work::stop(Stop::NO_MEMORY);
    }
}

/// What is known of a call while its handler has the context.
#[derive(Clone, Copy)]
pub(super) struct Supervised<'c> {
    services: &'c Services,
    request: Request<'c>,
    pub(super) has_rules: bool,
}

/// The course of a call so far.
struct Course {
    since: Duration,
    turns: usize,
    urged_since: Option<Duration>,
}

impl<'c> Supervised<'c> {
    #[inline]
    pub(super) fn of(cx: &Context<'c>) -> Self {
        let has_rules = cx.session.rules.current.is_some();
        Self { services: cx.services, request: cx.request(), has_rules }
    }

    /// Awaits the handler, or drops it at a stop.
    #[inline]
    pub(super) fn run(&self, mut handler: Running<'_>) -> impl Future<Output = Outcome> {
        let mut course = None;
        poll_fn(move |cx| match handler.as_mut().poll(cx) {
            Poll::Pending => self.look(&mut course).map(|stop| Err(stop.into())),
            ready => ready,
        })
    }

    /// Follows each turn but the last. It is ready if the handler is to be dropped.
    #[inline(never)]
    fn look(&self, course: &mut Option<Box<Course>>) -> Poll<Stop> {
        let now = self.services.monotonic();
        let course = course.get_or_insert_with(|| {
            self.list(now);
            Box::new(Course { since: now, turns: 0, urged_since: None })
        });
        course.turns += 1;
        if let Some(stop) = self.lateness(now - course.since).or_else(|| self.urge(course, now)) {
            work::stop(stop);
        }
        match work::check() {
            Err(stop) if work::is_stoppable() && !self.request.entry.runs_commands() => {
                Poll::Ready(stop)
            }
            _ => Poll::Pending,
        }
    }

    /// A transaction is listed as a whole.
    fn list(&self, since: Duration) {
        if !self.request.origin.is_in_transaction() {
            work::with_current(|it| it.list(Operation { since, description: self.description() }));
        }
    }

    /// A quick command only waits, and is not worth a copy. A policy may redact any argument.
    fn description(&self) -> Vec<u8> {
        let Request { entry, args, .. } = self.request;
        if metering::is_quick(entry) || self.has_rules {
            return Vec::new();
        }
        let mut text = Vec::new();
        let first = 1 + usize::from(entry.container().is_some());
        for index in (first..args.len()).take_while(|index| !entry.is_secret(args, *index)) {
            text.extend((index > first).then_some(b' '));
            let argument = args.at(index);
            let room = DESCRIPTION_BYTES_MAX.saturating_sub(text.len());
            text.extend_from_slice(argument.get(..room).unwrap_or(argument));
            if text.len() >= DESCRIPTION_BYTES_MAX {
                break;
            }
        }
        text
    }

    fn lateness(&self, elapsed: Duration) -> Option<Stop> {
        let exceeds = |millis: u64| millis != 0 && elapsed >= Duration::from_millis(millis);
        // The watchdog of a script cannot look while one of its commands runs.
        let is_in_script = self.request.origin.is_script();
        if is_in_script && exceeds(self.services.scripts.running.time_limit_ms()) {
            return Some(OVERTIME);
        }
        exceeds(self.services.settings.command_timeout.get_unsigned()).then_some(TIMED_OUT)
    }

    /// The stop of a command that has held something up for too long.
    fn urge(&self, course: &mut Course, now: Duration) -> Option<Stop> {
        let stop = self.held_up();
        course.urged_since = stop.and(course.urged_since.or(Some(now)));
        let is_due = course.urged_since.is_some_and(|since| now - since >= GRACE);
        stop.filter(|_| is_due && course.turns >= LONG_TURNS)
    }

    fn held_up(&self) -> Option<Stop> {
        let services = self.services;
        let may_hold_keys = self.request.entry.may_hold_keys();
        if services.urgencies.shutdown.is_urged() {
            Some(SHUTDOWN)
        } else if services.router.as_ref().is_some_and(|router| router.awaits_commands()) {
            Some(CHANGE_OF_OWNER)
        } else if may_hold_keys && services.urgencies.change_of_role.is_urged() {
            Some(CHANGE_OF_ROLE)
        } else {
            (may_hold_keys && services.store().holds_up_applier()).then_some(HOLDS_UP_REPLICATION)
        }
    }
}

/// Replaces the failure of a command that has written nothing by its stop, if it has one. Its reply
/// begins at `mark`.
#[cold]
pub(super) fn blame_stop(cx: &mut Context<'_>, mark: usize, outcome: &mut Outcome) {
    let Err(stop) = work::check() else { return };
    cx.reply.recover(mark);
    *outcome = Err(stop.into());
    // It may have begun to block before its commit.
    cx.session.blocked = None;
    // Its later requests must not run without this one.
    cx.session.is_closing |= stop == SHUTDOWN || cx.session.client.ending() == Ending::Cut;
}
