//! The section of INFO on change capture.

use ferrokit_server_core::commands::builtin::info::Text;
use ferrokit_server_core::commands::context::Context;

pub(crate) async fn feeds(cx: &Context<'_>, out: &mut Text) {
    let store = cx.db.store();
    let feeds = store.feeds().await.unwrap_or_default();
    let mut statuses = Vec::new();
    for feed in &feeds {
        statuses.extend(store.feed_status(feed).await.ok());
    }
    let relay = store.relay_status();
    out.section("CDC");
    out.field("cdc_feeds", feeds.len());
    out.field("cdc_pending_commits", relay.pending_commits);
    out.field("cdc_max_lag", statuses.iter().map(|it| it.lag).max().unwrap_or(0));
    out.field("cdc_max_lag_ms", statuses.iter().map(|it| it.lag_ms).max().unwrap_or(0));
    out.field("cdc_relay_status", if relay.failure.is_none() { "ok" } else { "err" });
    if let Some(failure) = relay.failure {
        out.field("cdc_relay_error", failure.replace(char::is_control, " "));
    }
}
