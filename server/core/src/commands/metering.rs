//! Counts and times the commands. Slow ones are added to the slow log and the latency monitor.

use std::time::Duration;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;

use super::context::{Context, Origin};
use super::effects::Effect;
use super::entry::{CommandEntry, Treatment};
use super::redaction;
use super::services::Services;
use super::session::{Modes, Session};
use crate::statistics::{SlowCommand, TimedCalls, slow_log};

/// If the threshold of the slow log is lower than this, commands are timed one by one.
const EXACT_MICROS: i64 = 1000;

/// When a command began.
#[derive(Clone, Copy)]
pub(super) struct Began {
    /// Absent if the session's meter times the command, or if a sample stands for it.
    timed: Option<Duration>,
    /// Present if the command gets a span.
    #[cfg(feature = "opentelemetry")]
    traced: Option<super::spans::Traced>,
}

/// Called before a handler runs.
#[inline]
pub(super) fn begin(cx: &mut Context<'_>) -> Began {
    Began {
        timed: begin_timing(cx),
        #[cfg(feature = "opentelemetry")]
        traced: super::spans::begin(cx),
    }
}

#[inline]
fn begin_timing(cx: &mut Context<'_>) -> Option<Duration> {
    if cx.origin.is_script() && try_use_sample(cx) {
        return None;
    }
    if !matches!(cx.origin, Origin::Client | Origin::Run(_)) {
        return Some(cx.services.monotonic());
    }
    if cx.session.meter.must_close_before(cx.entry.number) {
        close(cx.services, cx.session, None);
    }
    None
}

/// Most quick commands of scripts are not timed: the two readings of the clock are a large part of
/// such a call.
fn try_use_sample(cx: &Context<'_>) -> bool {
    is_quick(cx.entry)
        && !is_exact_time_asked(cx.services)
        && cx.stats().of(cx.entry.number).in_scripts.try_use()
}

/// Called after a handler has run, with what [`begin`] has returned.
#[inline]
#[cfg_attr(not(feature = "opentelemetry"), expect(unused_variables, reason = "only spans need it"))]
pub(super) fn end(cx: &mut Context<'_>, began: Began, outcome: &Outcome) {
    #[cfg(feature = "opentelemetry")]
    if let Some(traced) = began.traced {
        super::spans::end(cx, traced, outcome);
    }
    if let Some(began) = began.timed {
        return end_timed(cx, cx.services.monotonic().saturating_sub(began));
    }
    if cx.origin.is_script() {
        let number = cx.entry.number;
        let time = cx.stats().of(number).in_scripts.time();
        return cx.record(Effect::Ran(TimedCalls { number, calls: 1, time }, None));
    }
    let calls = u32::try_from(cx.calls()).unwrap_or(u32::MAX);
    let is_full = cx.session.meter.count(cx.entry.number, calls);
    let is_due = is_full || !is_quick(cx.entry) || is_exact_time_asked(cx.services);
    match cx.origin {
        _ if !is_due => {}
        // The arguments of a run are no request that the slow log could show. The replies of reads
        // end their batch, but only the clock ends one of writes.
        Origin::Run(_) if cx.entry.count_puts.is_none() => {}
        Origin::Run(_) => close(cx.services, cx.session, None),
        _ => close(cx.services, cx.session, Some(cx.args)),
    }
}

/// Counts a command that was timed by itself.
fn end_timed(cx: &mut Context<'_>, time: Duration) {
    let taken = TimedCalls { number: cx.entry.number, calls: 1, time };
    let is_slow = is_slow(cx.services, time);
    match cx.origin {
        Origin::Script(_) => {
            cx.stats().of(taken.number).in_scripts.set(taken);
            let shown = is_slow.then(|| shown_arguments(cx.session, cx.entry, cx.args));
            cx.record(Effect::Ran(taken, shown));
        }
        // It was counted at its first run.
        Origin::Retry if is_slow => note(cx.services, cx.session, taken, Some(cx.args)),
        Origin::Retry => {}
        _ => account(cx.services, cx.session, taken, Some(cx.args)),
    }
}

/// Begins a batch of commands. Returns the time.
#[inline]
pub fn begin_batch(services: &Services, session: &mut Session) -> Duration {
    let now = services.monotonic();
    session.meter.start(now);
    session.refresh_rules(services);
    // In a cluster, the routing of the batch sets the mode.
    if services.router.is_none() {
        session.modes.set(Modes::SLOT_METERING, services.statistics.hot_keys.is_active());
    }
    now
}

/// Ends a batch of commands. Returns the last command if it was slow, so that the caller can record
/// it.
#[inline]
pub fn end_batch(services: &Services, session: &mut Session) -> Option<TimedCalls> {
    if !session.meter.is_open() {
        return None;
    }
    let taken = session.meter.close(services.monotonic())?;
    count(services, session, taken);
    is_slow(services, taken.time).then_some(taken)
}

/// Records a slow command that is counted already.
#[cold]
pub(crate) fn note_slow(
    services: &Services,
    session: &Session,
    taken: TimedCalls,
    args: Command<'_>,
) {
    note(services, session, taken, Some(args));
}

/// Whether a command usually takes microseconds.
pub(super) fn is_quick(entry: &CommandEntry) -> bool {
    // The time of PUBLISH depends on the number of subscribers.
    let is_fast = entry.flags & (Flags::FAST | Flags::PUBSUB) == Flags::FAST;
    is_fast || entry.treatment.contains(Treatment::QUICK)
}

pub(super) fn is_exact_time_asked(services: &Services) -> bool {
    let threshold = services.settings.slowlog_log_slower_than.get();
    (0..EXACT_MICROS).contains(&threshold) || services.settings.latency_monitor_threshold.get() > 0
}

/// Reads the clock, and counts the time of the commands since it was last read.
fn close(services: &Services, session: &mut Session, args: Option<Command<'_>>) {
    if let Some(taken) = session.meter.close(services.monotonic()) {
        account(services, session, taken, args);
    }
}

/// Counts calls, and records them if they were slow.
fn account(services: &Services, session: &Session, taken: TimedCalls, args: Option<Command<'_>>) {
    count(services, session, taken);
    if is_slow(services, taken.time) {
        note(services, session, taken, args);
    }
}

pub(super) fn count(services: &Services, session: &Session, taken: TimedCalls) {
    let stats = &services.statistics.workers[session.worker];
    stats.count_calls(taken);
    if services.settings.latency_tracking.get() {
        stats.count_latencies(taken);
    }
}

/// Whether commands that took this long together are slow.
fn is_slow(services: &Services, time: Duration) -> bool {
    let slower_than = services.settings.slowlog_log_slower_than.get();
    let micros = i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
    let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    let threshold = services.settings.latency_monitor_threshold.get();
    slower_than >= 0 && micros >= slower_than || threshold > 0 && millis >= threshold
}

/// Adds a command to the slow log and the latency monitor. Without `args` only its name is known:
/// several calls were timed together, and one of them was slow.
#[cold]
fn note(services: &Services, session: &Session, taken: TimedCalls, args: Option<Command<'_>>) {
    let entry = services.registry.by_number(taken.number);
    let arguments = match args {
        Some(args) => shown_arguments(session, entry, args),
        None => vec![entry.name.as_bytes().to_vec()],
    };
    note_shown(services, session, taken, arguments);
}

/// The arguments as the slow log has them. They are short, however long the request is.
#[cold]
fn shown_arguments(session: &Session, entry: &CommandEntry, args: Command<'_>) -> Vec<Vec<u8>> {
    slow_log::shown(args, redaction::hidden(session, entry, args))
}

/// Like [`note`], with the [shown arguments](shown_arguments).
#[cold]
pub(super) fn note_shown(
    services: &Services,
    session: &Session,
    taken: TimedCalls,
    arguments: Vec<Vec<u8>>,
) {
    let entry = services.registry.by_number(taken.number);
    let at_secs = services.host.env.clock.now().0 / 1000;
    let micros = u64::try_from(taken.time.as_micros()).unwrap_or(u64::MAX);
    let threshold = services.settings.latency_monitor_threshold.get_unsigned();
    if threshold > 0 && micros / 1000 >= threshold {
        let event = if entry.flags.contains(Flags::FAST) { "fast-command" } else { "command" };
        services.statistics.latency.add(event, at_secs, micros / 1000);
    }
    let slower_than = services.settings.slowlog_log_slower_than.get();
    // The commands of a transaction are logged, not EXEC. One that waits is logged when it is
    // served.
    let is_logged = u64::try_from(slower_than).is_ok_and(|slower_than| micros >= slower_than)
        && !entry.flags.contains(Flags::SKIP_SLOWLOG)
        && (!entry.flags.contains(Flags::BLOCKING) || session.blocked.is_none());
    if is_logged {
        let command = SlowCommand {
            id: 0,
            at_secs,
            amount: micros,
            arguments,
            client: session.client.peer.to_string(),
            client_name: session.client.identity().name,
        };
        let len_max = usize::try_from(services.settings.slowlog_max_len.get()).unwrap_or(0);
        services.statistics.slow_log.push(command, len_max);
    }
}
