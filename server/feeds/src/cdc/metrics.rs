//! The metrics of the feeds.

use std::fmt::Write;

use ferrokit_redis::Store;
use ferrokit_redis::feeds::{Feed, FeedStatus};
use ferrokit_service::metrics::{head, metric};

/// A metric of each feed: its name, its type, its description and its value.
type Row = (&'static str, &'static str, &'static str, fn(&Feed, &FeedStatus) -> f64);

#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("feed_entries", "gauge", "Entries that a feed has", |_, it| it.len as f64),
    ("feed_max_entries", "gauge", "Entries that a feed keeps at most", |feed, _| feed.options.max_len as f64),
    ("feed_bytes", "gauge", "Bytes that the entries of a feed take in the engine", |_, it| it.bytes as f64),
    ("feed_max_bytes", "gauge", "Bytes of entries that a feed keeps at most, or 0", |_, it| it.max_bytes.unwrap_or(0) as f64),
    ("feed_lag_bytes", "gauge", "Bytes of the entries that a group has not acknowledged", |_, it| it.lag_bytes as f64),
    ("feed_added_entries_total", "counter", "Entries that a feed has got", |_, it| it.entries_added as f64),
    ("feed_lag_entries", "gauge", "Entries from the oldest on that a group has not acknowledged", |_, it| it.lag as f64),
    ("feed_lag_seconds", "gauge", "The age of the oldest entry that a group has not acknowledged", |_, it| it.lag_ms as f64 / 1000.0),
    ("feed_snapshot_running", "gauge", "Whether a feed lists its keys", |_, it| it.is_listing.into()),
    ("feed_dropped_entries_total", "counter", "Entries dropped before a group had acknowledged them", |_, it| it.dropped_entries as f64),
    ("feed_full", "gauge", "Whether a feed refuses the writes of its keys", |_, it| it.is_full.into()),
    ("feed_refused_writes_total", "counter", "Writes that a full feed has refused", |_, it| it.refused_writes as f64),
];

pub(crate) async fn write(out: &mut String, store: &Store) {
    let relay = store.relay_status();
    let help = "Commits whose changes are not in their feeds yet";
    metric(out, "feed_pending_commits", "gauge", help, relay.pending_commits);
    let help = "Whether changes cannot be appended to their feeds";
    metric(out, "feed_relay_failing", "gauge", help, u64::from(relay.failure.is_some()));
    let mut feeds = Vec::new();
    for feed in store.feeds().await.unwrap_or_default() {
        feeds.extend(store.feed_status(&feed).await.ok().map(|status| (feed, status)));
    }
    for (name, kind, help, value) in ROWS {
        head(out, name, kind, help);
        for (feed, status) in &feeds {
            // The second escape is that of a label, which knows no other than of `\` and `"`.
            let label =
                feed.name.escape_ascii().to_string().replace('\\', r"\\").replace('"', "\\\"");
            let database = feed.database.0;
            let value = value(feed, status);
            // Writing to a string cannot fail.
            let _ = writeln!(out, "ferrokit_{name}{{db=\"{database}\",feed=\"{label}\"}} {value}");
        }
    }
}
