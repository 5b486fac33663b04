//! [`holding_logs`]: keeps the logs of an engine whole from its opening until a feed takes over.

use std::cell::RefCell;
use std::sync::Arc;

use super::LogReader;
use super::state::LogState;

thread_local! {
    static HELD: RefCell<Option<Vec<LogReader>>> = const { RefCell::new(None) };
}

/// Logs that are not trimmed until this is dropped.
pub struct HeldLogs {
    _readers: Vec<LogReader>,
}

/// Runs `open`, and holds each log that it opens on this thread. An engine may trim its log as soon
/// as it has replayed it, before its caller can subscribe to the records that a replica still lacks.
pub fn holding_logs<T>(open: impl FnOnce() -> T) -> (T, HeldLogs) {
    let outer = HELD.replace(Some(Vec::new()));
    let opened = open();
    (opened, HeldLogs { _readers: HELD.replace(outer).unwrap_or_default() })
}

/// Holds a log that is being opened, if the caller wants that.
pub(super) fn note_opened(log: &Arc<LogState>) {
    HELD.with_borrow_mut(|held| held.iter_mut().for_each(|it| it.push(LogReader::at_first(log))));
}
