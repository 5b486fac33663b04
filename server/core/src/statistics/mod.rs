//! [`Statistics`]: how often commands run, and how long they take.
//!
//! | module | subject |
//! |---|---|
//! | [`counters`] | the counters of a worker |
//! | [`figures`] | metrics with a label |
//! | [`meter`] | times the commands of a session |
//! | [`sample`] | times some of the commands of scripts |
//! | [`histogram`] | the distribution of times |
//! | [`slow_log`] | the last slow or large commands |
//! | [`hot_keys`] | the keys that take the most time and traffic |
//! | [`latency`] | events that took longer than a threshold |
//! | [`thread_time`](mod@thread_time) | the processor time of a thread |

pub mod counters;
pub mod figures;
mod histogram;
pub(crate) mod hot_keys;
mod latency;
mod meter;
mod sample;
pub(crate) mod slow_log;
#[expect(unsafe_code, reason = "a system call that needs a further feature of rustix")]
mod thread_time;
#[cfg(feature = "opentelemetry")]
pub(crate) mod traces;

use self::counters::WorkerStats;
use self::hot_keys::HotKeys;

pub(crate) use histogram::{Distribution, Histogram};
pub(crate) use latency::{LatencyMonitor, Sample, Series};
pub(crate) use meter::{Meter, TimedCalls};
pub(crate) use slow_log::{SlowCommand, SlowLog};
pub(crate) use thread_time::thread_time;

/// The statistics of a server.
#[derive(Default)]
pub struct Statistics {
    /// One for each worker, of which the express one is the last. A further one is for the thread
    /// that applies a primary's changes.
    pub workers: Box<[WorkerStats]>,
    pub(crate) slow_log: SlowLog,
    pub(crate) large_requests: SlowLog,
    pub(crate) large_replies: SlowLog,
    pub(crate) hot_keys: HotKeys,
    pub(crate) latency: LatencyMonitor,
}

impl Statistics {
    /// Counters at zero, for this many workers and commands.
    pub fn new(workers: usize, commands: usize) -> Self {
        let workers = (0..=workers).map(|_| WorkerStats::new(commands)).collect();
        Self { workers, ..Self::default() }
    }

    pub(crate) fn of_express_worker(&self) -> &WorkerStats {
        &self.workers[self.applier_index() - 1]
    }

    pub(crate) fn applier_index(&self) -> usize {
        self.workers.len() - 1
    }

    pub fn of_applier(&self) -> &WorkerStats {
        &self.workers[self.applier_index()]
    }

    /// Keys changed since the server started.
    pub(crate) fn changes(&self) -> u64 {
        self.workers.iter().map(|stats| stats.changes.get()).sum()
    }

    /// The distribution of the times of the command with this number.
    pub(crate) fn distribution(&self, number: u16) -> Distribution {
        let mut distribution = Distribution::default();
        let latencies = self.workers.iter().filter_map(|it| it.of(number).latencies.get());
        latencies.for_each(|latencies| distribution.add(latencies));
        distribution
    }
}
