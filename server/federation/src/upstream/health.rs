//! The failures of an upstream, and the figures that show them.

use std::io::{self, ErrorKind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_server_core::statistics::figures::{Figure, Figures};
use ferrokit_server_core::system::lock;
use tokio::time::Instant;

use super::Upstream;

/// After a link could not be opened, no other is tried for this long. Otherwise each part of a
/// long pipeline would wait out the time limit.
const DOWN_TIME: Duration = Duration::from_millis(250);

pub(crate) const FIGURES: Figures<Upstream> =
    Figures { label: "upstream", gauges: &GAUGES, counters: &COUNTERS };

const GAUGES: [Figure<Upstream>; 2] = [
    ("failing", "1 if the last request has failed", |it| {
        it.health.is_failing.load(Ordering::Relaxed).into()
    }),
    ("idle_links", "Links in the pools", |it| it.pools.iter().map(|it| it.count() as u64).sum()),
];

pub(crate) const COUNTERS: [Figure<Upstream>; 5] = [
    ("requests", "Requests for the upstream", |it| it.health.requests.load(Ordering::Relaxed)),
    ("unsent", "Requests that could not be sent", |it| it.health.unsent.load(Ordering::Relaxed)),
    ("lost", "Sent requests without a reply", |it| it.health.lost.load(Ordering::Relaxed)),
    ("timeouts", "Requests that failed at the time limit", |it| {
        it.health.timeouts.load(Ordering::Relaxed)
    }),
    ("connects", "Links that were opened", |it| it.health.connects.load(Ordering::Relaxed)),
];

/// Why requests have no reply.
pub enum Fault {
    /// They were not sent, because there is no link.
    Unreachable(io::Error),
    /// They were not sent, for this reason.
    Refused(String),
    /// They may have run.
    Lost(io::Error),
}

impl Fault {
    /// Only the code of the error is kept. Its text may repeat a password.
    pub(super) fn unless_accepted(command: &str, reply: &[u8]) -> Result<(), Self> {
        let Some(error) = reply.strip_prefix(b"-") else { return Ok(()) };
        let known = ["WRONGPASS", "NOAUTH", "NOPERM", "NOPROTO", "DENIED", "BUSY", "LOADING"];
        let mut known = known.into_iter().chain(["ERR max number of clients"]);
        let code = known.find(|code| error.starts_with(code.as_bytes())).unwrap_or("ERR");
        Err(Self::Refused(format!("it refuses {command} with {code}")))
    }

    /// The error for the client. A tenant does not learn the address or the names of files.
    pub fn text(&self, name: &str) -> String {
        let cause = |error: &io::Error| match error.kind() {
            ErrorKind::TimedOut => "federation-timeout has passed",
            _ => "the connection has failed",
        };
        let unsent = format!("UPSTREAMDOWN The request was not sent to the upstream '{name}'");
        match self {
            Self::Unreachable(error) => format!("{unsent}: {}", cause(error)),
            Self::Refused(why) => format!("{unsent}: {why}"),
            Self::Lost(error) => format!(
                "UPSTREAMLOST The request may or may not have run on the upstream '{name}': {}",
                cause(error)
            ),
        }
    }

    fn error(&self) -> Option<&io::Error> {
        match self {
            Self::Unreachable(error) | Self::Lost(error) => Some(error),
            Self::Refused(_) => None,
        }
    }

    pub(super) fn is_timeout(&self) -> bool {
        self.error().is_some_and(|error| error.kind() == ErrorKind::TimedOut)
    }
}

#[derive(Default)]
pub(super) struct Health {
    pub(super) requests: AtomicU64,
    pub(super) connects: AtomicU64,
    /// While it grows, the upstream needs no probe.
    pub answers: AtomicU64,
    unsent: AtomicU64,
    lost: AtomicU64,
    timeouts: AtomicU64,
    is_failing: AtomicBool,
    down_until: Mutex<Option<Instant>>,
}

impl Upstream {
    pub(super) fn note_answer(&self) {
        let Health { answers, is_failing, .. } = &self.health;
        answers.fetch_add(1, Ordering::Relaxed);
        if is_failing.swap(false, Ordering::Relaxed) {
            tracing::info!(upstream = self.url.name, "an upstream answers again");
        }
    }

    pub(super) fn note_fault(&self, fault: &Fault, requests: u64) {
        let Health { lost, unsent, timeouts, is_failing, .. } = &self.health;
        let counter = if matches!(fault, Fault::Lost(_)) { lost } else { unsent };
        counter.fetch_add(requests, Ordering::Relaxed);
        if fault.is_timeout() {
            timeouts.fetch_add(requests, Ordering::Relaxed);
        }
        if !is_failing.swap(true, Ordering::Relaxed) {
            let upstream = &self.url.name;
            let error = fault.error().map_or_else(|| fault.text(upstream), ToString::to_string);
            tracing::warn!(upstream, error, "an upstream fails");
        }
    }

    pub(super) fn note_down(&self) {
        *lock(&self.health.down_until) = Some(Instant::now() + DOWN_TIME);
    }

    pub(super) fn is_down(&self) -> bool {
        lock(&self.health.down_until).is_some_and(|until| Instant::now() < until)
    }
}
