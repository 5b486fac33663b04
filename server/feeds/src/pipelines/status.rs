//! [`Status`]: what one pipeline has done on this server since its start.

use std::collections::BTreeMap;
use std::sync::Mutex;

use ferrokit_server_core::statistics::counters::Counter;
use ferrokit_server_core::statistics::figures::{Figure, Figures};
use ferrokit_server_core::system::lock;

/// The figures of a pipeline, and why it does not get on.
#[derive(Default)]
pub(crate) struct Status {
    pub(crate) delivered: Counter,
    pub(crate) filtered: Counter,
    pub(crate) failed: Counter,
    pub(crate) retries: Counter,
    pub(crate) throttled: Counter,
    pub(crate) gaps: Counter,
    pub(crate) lost: Counter,
    /// These two are measured several times a second.
    pub(crate) lag: Counter,
    pub(crate) paused: Counter,
    /// By source stream, from a failure until the next success.
    errors: Mutex<BTreeMap<Vec<u8>, String>>,
}

pub(crate) const FIGURES: Figures<Status> =
    Figures { label: "pipeline", gauges: &GAUGES, counters: &COUNTERS };

/// The figures that only grow.
pub(crate) const COUNTERS: [Figure<Status>; 7] = [
    ("delivered", "Entries that the destination has taken", |it| it.delivered.get()),
    ("filtered", "Entries that the function has dropped", |it| it.filtered.get()),
    ("failed", "Entries that went to the dead letters", |it| it.failed.get()),
    ("retries", "Attempts that have failed", |it| it.retries.get()),
    ("gaps", "Gaps in the source that were passed", |it| it.gaps.get()),
    ("lost", "Entries that were missing in those gaps", |it| it.lost.get()),
    ("throttled", "Attempts that the sink has put off", |it| it.throttled.get()),
];

const GAUGES: [Figure<Status>; 3] = [
    ("lag", "Entries that wait in the source", |it| it.lag.get()),
    ("paused", "Whether the pipeline is paused", |it| it.paused.get()),
    ("stalled", "Whether its last attempt has failed", |it| it.error().is_some().into()),
];

impl Status {
    /// The error of one of the sources.
    pub(crate) fn error(&self) -> Option<String> {
        lock(&self.errors).values().next().cloned()
    }

    /// Returns the earlier error of this source.
    pub(crate) fn set_error(&self, source: &[u8], error: Option<String>) -> Option<String> {
        let mut errors = lock(&self.errors);
        match error {
            Some(error) => errors.insert(source.to_vec(), error),
            None => errors.remove(source),
        }
    }
}
