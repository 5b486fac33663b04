//! What must hold before any command runs: the client is authenticated, the engine is open, the
//! last checkpoint did not fail, no script is busy.
//!
//! The usual case takes one check: all of the above holds, and the session is in no [`special`]
//! state, such as being subscribed.

use super::table::{self, flag};
use super::{Context, Handler, Refusal, scripting, transactions};
use crate::pause::Paused;
use crate::resp::{Command, Protocol};
use crate::session::{Session, special};
use crate::shared::{Shared, special as shared_special};

pub(super) const UNSAVED: Refusal = Refusal::text(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to \
     persist to disk. Commands that may modify the data set are disabled, because this \
     instance is configured to report errors during writes if RDB snapshotting fails \
     (stop-writes-on-bgsave-error option). Please check the Redis logs for details about \
     the RDB error.",
);

/// Refuses the current command if it may not run now.
#[inline]
pub(super) fn check(cx: &Context<'_>) -> Result<(), Refusal> {
    let is_ready = cx.shared.special() & (shared_special::LOADING | shared_special::BUSY) == 0;
    let is_saved = !cx.shared.saves.has_failed();
    if cx.session.special == 0 && cx.session.is_authenticated && is_ready && is_saved {
        return Ok(());
    }
    check_special(cx)
}

#[cold]
fn check_special(cx: &Context<'_>) -> Result<(), Refusal> {
    if !cx.session.is_authenticated && cx.info.flags & flag::NO_AUTH == 0 {
        return Err(Refusal::text("NOAUTH Authentication required."));
    }
    if is_stopped_unsaved(cx) {
        return Err(UNSAVED);
    }
    let is_subscribed = cx.session.special & special::SUBSCRIBED != 0;
    if is_subscribed && cx.reply.protocol() == Protocol::Resp2 && !is_allowed_subscribed(cx) {
        return Err(Refusal::Text(
            format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                 RESET are allowed in this context",
                cx.info.name
            )
            .into(),
        ));
    }
    if cx.shared.is_loading() && !is_allowed_loading(cx) {
        return Err(Refusal::text("LOADING Redis is loading the dataset in memory"));
    }
    if cx.shared.special() & shared_special::BUSY != 0
        && cx.info.flags & flag::ALLOW_BUSY == 0
        && let Some(kind) = cx.shared.scripts.running.busy()
    {
        return Err(kind.busy());
    }
    Ok(())
}

/// Whether the current command writes although the configured checkpoints fail. PING reports this
/// state, too.
fn is_stopped_unsaved(cx: &Context<'_>) -> bool {
    stops_writes(cx.shared)
        && (transactions::flags(cx) & flag::WRITE != 0 || cx.info.handler == Handler::Ping)
}

/// Whether writes are refused, because the configured checkpoints fail.
pub(super) fn stops_writes(shared: &Shared) -> bool {
    let settings = &shared.settings;
    shared.saves.has_failed()
        && settings.stop_writes_on_bgsave_error.get()
        && !settings.save.get().points.is_empty()
}

/// Redis allows DEBUG while it loads. Here DEBUG needs data that is not there yet.
fn is_allowed_loading(cx: &Context<'_>) -> bool {
    cx.info.flags & flag::LOADING != 0 && cx.info.name != "debug"
}

/// Whether CLIENT PAUSE delays the request. A request that will be refused is not delayed.
pub(crate) fn is_paused(shared: &Shared, session: &Session, request: Command<'_>) -> bool {
    let Some(what) = shared.paused() else { return false };
    let Ok(info) = table::find(request) else { return false };
    let is_write =
        scripting::flags_of(shared, info, request) & (flag::WRITE | flag::MAY_REPLICATE) != 0;
    let is_refused = !session.is_authenticated && info.flags & flag::NO_AUTH == 0;
    (what == Paused::All || is_write) && !is_refused
}

/// In RESP2 a subscriber could not tell other replies from messages.
fn is_allowed_subscribed(cx: &Context<'_>) -> bool {
    matches!(
        cx.info.handler,
        Handler::Subscribe
            | Handler::Unsubscribe
            | Handler::PSubscribe
            | Handler::PUnsubscribe
            | Handler::SSubscribe
            | Handler::SUnsubscribe
            | Handler::Ping
            | Handler::Quit
            | Handler::Reset
    )
}
