//! What the blocking commands share: their timeout, and the wait for a key.
//!
//! A handler tries its command, and calls [`wait`] if there is nothing to take. Each time that the
//! client has its [turn](ferrokit_redis::waiters), the same handler runs again.

use std::time::Duration;

use ferrokit_protocol::{Command, parse_integer};
use ferrokit_redis::score::parse_score;
use ferrokit_redis::{Awaited, Db, Refusal, Waiter};

use crate::commands::blocked::{Blocked, Retry};
use crate::commands::context::{Context, Origin};

/// How long a command waits. `None` is no limit.
pub type Timeout = Option<Duration>;

/// Parses a timeout in seconds, which may have a fraction or be hexadecimal.
pub fn seconds(cx: &Context<'_>, index: usize) -> Result<Timeout, Refusal> {
    let seconds = std::str::from_utf8(cx.args.at(index)).ok().and_then(|it| it.parse::<f64>().ok());
    let seconds = seconds
        .filter(|it| !it.is_nan())
        .or_else(|| parse_score(cx.args.at(index)))
        .ok_or(Refusal::text("ERR timeout is not a float or out of range"))?;
    of_millis(cx, (seconds * 1000.0).ceil() as i64)
}

/// Parses a timeout in milliseconds.
pub fn millis(cx: &Context<'_>, index: usize) -> Result<Timeout, Refusal> {
    let millis = parse_integer(cx.args.at(index));
    of_millis(cx, millis.ok_or(Refusal::text("ERR timeout is not an integer or out of range"))?)
}

fn of_millis(cx: &Context<'_>, millis: i64) -> Result<Timeout, Refusal> {
    if millis < 0 {
        return Err(Refusal::text("ERR timeout is negative"));
    }
    let end = millis.checked_add_unsigned(cx.services.host.env.clock.now().0);
    end.ok_or(Refusal::text("ERR timeout is out of range"))?;
    Ok((millis > 0).then_some(Duration::from_millis(millis.unsigned_abs())))
}

/// Whether the command runs outside of EXEC and of scripts, where none waits.
pub fn may_wait(cx: &Context<'_>) -> bool {
    !cx.origin.is_in_transaction()
}

/// Whether the command has waited, and runs again.
pub fn is_retry(cx: &Context<'_>) -> bool {
    matches!(cx.origin, Origin::Retry)
}

/// Whether a pop may be tried now. If not, what the keys hold is due to clients that came earlier.
pub fn may_try(cx: &Context<'_>, keys: &[&[u8]]) -> bool {
    !cx.db.has_earlier_waiters(keys) || is_retry(cx) || !may_wait(cx)
}

/// Makes the client wait for these keys, and then run `request`. The reply at the timeout is a null
/// array, which comes at once if the command may not wait.
pub fn wait(
    cx: &mut Context<'_>,
    keys: &[&[u8]],
    awaited: Awaited,
    timeout: Timeout,
    request: Command<'_>,
) {
    wait_as(cx, |db| db.wait_for(keys, awaited), timeout, request);
}

/// Like [`wait`], with the waiter that `join` makes.
pub fn wait_as(
    cx: &mut Context<'_>,
    join: impl FnOnce(&Db<'_>) -> Waiter,
    timeout: Timeout,
    request: Command<'_>,
) {
    if !may_wait(cx) {
        return cx.reply.null_array();
    }
    // A retry keeps its place in the queues.
    let retry = (!is_retry(cx)).then(|| Retry {
        waiter: join(&cx.db),
        number: cx.entry.number,
        request: request.to_owned(),
    });
    cx.session.blocked = Some(Box::new(Blocked { timeout, retry, ..Blocked::by(None) }));
}
