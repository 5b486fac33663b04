//! [`invoke`] runs the handler of a request, whatever its origin.

use std::fmt::Display;
use std::sync::atomic::Ordering;

use ferrokit_module::{Flags, Running};
use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;
use ferrokit_work as work;

use super::admission::{self, Admitted, Rejection};
use super::context::{Context, Origin, Request};
use super::effects::Effect;
use super::entry::{CommandEntry, Handler};
use super::many_arguments::{self, FEW_ARGUMENTS};
use super::seams::READ_ONLY;
use super::session::Modes;
use super::supervision::{self, Supervised};
use super::{
    large_commands, last_write, metering, module_call, redaction, relaying, slot_metering,
    tracked_reads,
};
use crate::access::audit::Event;
use crate::clients::monitor;

/// Runs the handler, and writes its reply or its refusal.
pub(crate) async fn invoke(cx: &mut Context<'_>, admitted: Admitted) {
    let entry = cx.entry;
    let mark = cx.reply.mark();
    if cx.session.modes.intersects(Modes::TRACKING | Modes::SLOT_METERING) {
        slot_metering::begin(cx);
        if cx.session.modes.contains(Modes::TRACKING) {
            tracked_reads::remember(cx);
        }
    }
    if entry.flags.contains(Flags::WRITE) && cx.db.store().has_shared_keys() {
        last_write::note(cx);
    }
    // Monitors see a script before its commands.
    if entry.script.is_some() && cx.services.clients.monitors.any() {
        show_to_monitors(cx, cx.request());
    }
    if relaying::may_read_feed(cx) {
        Box::pin(relaying::catch_up(cx)).await;
    }
    let began = metering::begin(cx);
    let had_room = !cx.reply.has_overflowed();
    let was_stoppable = work::replace_stoppable(entry.is_stoppable);
    let is_inside_stoppable = was_stoppable && !entry.is_stoppable;
    let held_before = is_inside_stoppable.then(|| cx.session.client.work.held_bytes());
    let supervised = Supervised::of(cx);
    let mut memory = work::Reservation::default();
    let mut outcome = match entry.handler(admitted) {
        _ if cx.args.len() > FEW_ARGUMENTS && many_arguments::reserve(cx, &mut memory).is_err() => {
            Err(work::Stop::NO_MEMORY.into())
        }
        handler if supervised.has_rules => supervised.run(start_under_rules(cx, handler)).await,
        Handler::Immediate(handler) => handler(cx),
        Handler::Async(handler) => supervised.run(handler.start(cx)).await,
        Handler::Module(handler) => {
            supervised.run(Box::pin(module_call::run(cx, &**handler))).await
        }
        Handler::Container => Err(Refusal::wrong_arity(entry.name)),
    };
    if memory.bytes() > 0 {
        many_arguments::keep_while_blocked(cx, memory);
    }
    let has_written_nothing = work::replace_stoppable(was_stoppable);
    if let Some(bytes) = held_before {
        supervision::stop_after_overdraft(&cx.session.client.work, bytes);
    }
    let has_failed = outcome.is_err() || cx.reply.has_overflowed();
    // The reads of a run that overflows run again, fewer at a time.
    let runs_again = cx.reply.has_overflowed()
        && matches!(cx.origin, Origin::Run(2..))
        && entry.flags.contains(Flags::READONLY);
    if has_failed && has_written_nothing && had_room && !runs_again {
        supervision::blame_stop(cx, mark, &mut outcome);
    }
    if !cx.origin.is_in_transaction() {
        cx.session.client.work.end_operation();
    }
    if cx.scratch.is_run_declined || runs_again {
        return;
    }
    if cx.reply.has_overflowed() && cx.origin.is_script() {
        cx.reply.recover(mark);
        outcome = Err(Refusal::text("ERR the reply is too large for a script"));
    }
    metering::end(cx, began, &outcome);
    large_commands::note(cx, mark);
    if cx.services.access.audit.is_on() && entry.is_audited() {
        audit(cx, cx.request(), outcome.is_ok());
    }
    if let Err(refusal) = outcome {
        fail(cx, mark, refusal);
    }
    if cx.services.clients.monitors.any() && !entry.flags.contains(Flags::SKIP_MONITOR) {
        show_to_monitors(cx, cx.request());
    }
}

#[inline(never)]
fn start_under_rules<'a>(cx: &'a mut Context<'_>, handler: &'a Handler) -> Running<'a> {
    match cx.session.rules.current.clone() {
        Some(rules) => rules.run(cx, handler),
        None => call(cx, handler),
    }
}

/// Runs only the handler.
pub fn call<'a>(cx: &'a mut Context<'_>, handler: &'a Handler) -> Running<'a> {
    match handler {
        Handler::Immediate(handler) => Box::pin(async move { handler(cx) }),
        Handler::Async(handler) => handler.start(cx),
        Handler::Module(handler) => Box::pin(module_call::run(cx, &**handler)),
        Handler::Container => Box::pin(async move { Err(Refusal::wrong_arity(cx.entry.name)) }),
    }
}

/// Tells the audit log and the monitors of a queued command that goes to another server.
pub fn note_forwarded(cx: &mut Context<'_>, request: Request<'_>) {
    if request.entry.is_audited() && cx.services.access.audit.is_on() {
        audit(cx, request, true);
    }
    if cx.services.clients.monitors.any() {
        show_to_monitors(cx, request);
    }
}

/// Admits a request that needs no further step, and invokes it.
pub(super) async fn admit_and_invoke(cx: &mut Context<'_>) {
    match admission::admit(cx.services, cx.session, cx.request()) {
        Ok(admitted) => invoke(cx, admitted).await,
        Err(rejection) => {
            let effect = reject(cx.reply, Some(cx.entry), rejection);
            cx.record(effect);
        }
    }
}

/// Answers a request that is refused before it runs. Returns what the statistics must count.
#[cold]
pub(super) fn reject(
    reply: &mut Reply,
    entry: Option<&CommandEntry>,
    rejection: Rejection,
) -> Effect {
    let text = rejection.refusal.into_text();
    reply.error(&text);
    Effect::Rejected(entry.map(|entry| entry.number), text, rejection.denial)
}

/// Replaces what a handler has written since `mark` by its refusal.
#[cold]
fn fail(cx: &mut Context<'_>, mark: usize, refusal: Refusal) {
    cx.reply.rewind(mark);
    refuse(cx, refusal, cx.calls());
}

/// Answers so many requests of the call with a refusal.
#[cold]
pub(super) fn refuse(cx: &mut Context<'_>, refusal: Refusal, requests: usize) {
    cx.services.persistence.note_refusal(&refusal);
    // The write was admitted just before the server became a replica.
    let is_late = cx.services.store().is_replica()
        && !cx.session.modes.contains(Modes::APPLIES)
        && cx.entry.flags.contains(Flags::WRITE)
        && !cx.session.routing.replica_scatters(cx.services, cx.session, cx.request());
    let text = if is_late { READ_ONLY } else { refusal }.into_text();
    // A script may expect an error.
    if !cx.origin.is_script() {
        cx.session.note_failure(&text);
    }
    for _ in 0..requests {
        cx.reply.error(&text);
        cx.record(Effect::Failed(cx.entry.number, text.clone()));
    }
}

#[cold]
fn audit(cx: &mut Context<'_>, request: Request<'_>, has_succeeded: bool) {
    let arguments = redaction::arguments(cx.session, request.entry, request.args);
    cx.record(Effect::Audit(Event::command(arguments, has_succeeded)));
}

/// Administrative commands and passwords are not shown.
#[cold]
fn show_to_monitors(cx: &mut Context<'_>, request: Request<'_>) {
    let client = &cx.session.client;
    let origin: &dyn Display = match request.origin {
        _ if request.entry.flags.contains(Flags::ADMIN) => return,
        // A retry was shown when it came, and a run began before the monitor did.
        Origin::Retry | Origin::Run(_) => return,
        Origin::Script(_) => &"lua",
        Origin::Client | Origin::Exec => &client.peer,
    };
    let arguments = redaction::arguments(cx.session, request.entry, request.args);
    let database = client.database.load(Ordering::Relaxed);
    let line = monitor::line(cx.services.host.env.clock.now(), database, origin, arguments);
    cx.record(Effect::MonitorLine(line));
}
