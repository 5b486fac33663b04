//! Adds the commands with a large request or a large reply to their logs.

use ferrokit_module::Flags;

use super::context::{Context, Origin};
use super::redaction;
use super::services::Services;
use super::slot_metering::bytes_of;
use crate::statistics::{SlowCommand, SlowLog, slow_log};

/// Neither the requests of a [run](super::run::Run) nor its replies have more bytes together.
const RUN_BYTES_MAX: u64 = 256 << 10;

/// The sizes above which a request and a reply are logged. -1 becomes the highest number.
#[inline]
fn thresholds(services: &Services) -> [u64; 2] {
    let settings = &services.settings;
    let thresholds =
        [&settings.commandlog_request_larger_than, &settings.commandlog_reply_larger_than];
    thresholds.map(|threshold| threshold.get().cast_unsigned())
}

/// Whether a command of a run might have to be logged.
#[inline]
pub(super) fn needs_single_commands(services: &Services) -> bool {
    thresholds(services).into_iter().any(|bytes| bytes < RUN_BYTES_MAX)
}

/// Called after a handler has written its reply behind `mark`.
#[inline]
pub(super) fn note(cx: &Context<'_>, mark: usize) {
    let [request_max, reply_max] = thresholds(cx.services);
    let reply_bytes = (cx.reply.mark().saturating_sub(mark) + cx.session.streamed_bytes()) as u64;
    if cx.args.extent() as u64 > request_max || reply_bytes > reply_max {
        log(cx, reply_bytes);
    }
}

#[cold]
fn log(cx: &Context<'_>, reply_bytes: u64) {
    if matches!(cx.origin, Origin::Script(_) | Origin::Run(2..))
        || cx.entry.flags.contains(Flags::SKIP_SLOWLOG)
    {
        return;
    }
    let Services { settings, statistics, .. } = &**cx.services;
    let [request_max, reply_max] = thresholds(cx.services);
    let request_bytes = bytes_of(cx.args) as u64;
    if request_bytes > request_max && !matches!(cx.origin, Origin::Retry) {
        let len_max = settings.commandlog_large_request_max_len.get();
        push(cx, &statistics.large_requests, request_bytes, len_max);
    }
    if reply_bytes > reply_max {
        let len_max = settings.commandlog_large_reply_max_len.get();
        push(cx, &statistics.large_replies, reply_bytes, len_max);
    }
}

fn push(cx: &Context<'_>, log: &SlowLog, bytes: u64, len_max: i64) {
    let mut arguments = slow_log::shown(cx.args, redaction::hidden(cx.session, cx.entry, cx.args));
    if let (Origin::Run(_), Some(name)) = (cx.origin, arguments.first_mut()) {
        *name = cx.entry.name.as_bytes().to_vec();
    }
    let command = SlowCommand {
        id: 0,
        at_secs: cx.services.host.env.clock.now().0 / 1000,
        amount: bytes,
        arguments,
        client: cx.session.client.peer.to_string(),
        client_name: cx.session.client.identity().name,
    };
    log.push(command, usize::try_from(len_max).unwrap_or(0));
}
