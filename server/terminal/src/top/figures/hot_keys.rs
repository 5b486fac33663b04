//! [`HotKeys`]: the reply of `HOTKEYS GET`.

use std::collections::BTreeMap;

use super::shown_word;
use crate::client::Value;

pub(crate) struct HotKeys {
    pub(crate) is_running: bool,
    /// Whether this program has started the run.
    pub(crate) is_own: bool,
    pub(crate) began_unix_ms: u64,
    pub(crate) duration_ms: u64,
    pub(crate) keys: Vec<HotKey>,
}

/// The server has two rankings, and a key may be in only one.
#[derive(Default)]
pub(crate) struct HotKey {
    pub(crate) name: String,
    pub(crate) time_us: Option<u64>,
    pub(crate) traffic_bytes: Option<u64>,
}

impl HotKeys {
    /// `None` if the server has had no run.
    pub(crate) fn parse(reply: &Value, own_run: Option<u64>) -> Option<Self> {
        let report = reply.items().first()?;
        let mut keys = BTreeMap::<_, HotKey>::new();
        for (key, time) in report.field("by-cpu-time-us").pairs() {
            keys.entry(key.bytes()).or_default().time_us = Some(time.count());
        }
        for (key, traffic) in report.field("by-net-bytes").pairs() {
            keys.entry(key.bytes()).or_default().traffic_bytes = Some(traffic.count());
        }
        let began_unix_ms = report.field("collection-start-time-unix-ms").count();
        let named = keys.into_iter().map(|(key, it)| HotKey { name: shown_word(key), ..it });
        Some(Self {
            is_running: report.field("tracking-active").count() > 0,
            is_own: own_run == Some(began_unix_ms),
            began_unix_ms,
            duration_ms: report.field("collection-duration-ms").count(),
            keys: named.collect(),
        })
    }
}
