//! Which commands get a span, and what it says of them.

use std::time::Duration;

use ferrokit_module::Outcome;

use super::context::{Context, Origin};
use crate::clients::address::Address;
use crate::statistics::traces::CommandSpan;

/// The longest first word of an error that counts as its code.
const CODE_BYTES_MAX: usize = 24;

/// A command that gets a span.
#[derive(Clone, Copy)]
pub(super) struct Traced {
    began: Duration,
    /// Where its reply begins.
    mark: usize,
}

#[inline]
pub(super) fn begin(cx: &Context<'_>) -> Option<Traced> {
    // A script may run several times before it counts, and a retry had its chance when it came.
    let is_traced = !matches!(cx.origin, Origin::Script(_) | Origin::Retry)
        && cx.services.traces.samples(cx.session.worker);
    is_traced.then(|| Traced { began: cx.services.monotonic(), mark: cx.reply.mark() })
}

#[cold]
pub(super) fn end(cx: &Context<'_>, traced: Traced, outcome: &Outcome) {
    let time = cx.services.monotonic().saturating_sub(traced.began);
    let refusal = outcome.as_ref().err().map(ToString::to_string);
    // A script's error is written as its reply.
    let written = cx.reply.since(traced.mark).strip_prefix(b"-");
    let error = refusal.as_ref().map(String::as_bytes).or(written);
    let (client_address, client_port) = match &cx.session.client.peer {
        Address::Tcp(peer) => (peer.ip().to_canonical().to_string(), Some(peer.port())),
        Address::Unix(path) => (path.to_string(), None),
    };
    cx.services.traces.record(CommandSpan {
        name: cx.entry.name,
        database: cx.session.keyspace.0,
        calls: cx.calls(),
        client_address,
        client_port,
        error_code: error.map(|text| code(cx, text)),
        end_unix_micros: cx.services.instance.unix_micros(),
        time,
    });
}

/// The code of an error. A script can make an error of any text, so its word is not passed on.
fn code<'t>(cx: &Context<'_>, error: &'t [u8]) -> &'t str {
    let word = error.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    let word = std::str::from_utf8(word).unwrap_or_default();
    let is_code = (1..=CODE_BYTES_MAX).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_uppercase())
        && (cx.entry.script.is_none() || word == "NOSCRIPT");
    if is_code { word } else { "_OTHER" }
}
