//! [`WorkerStats`]: counters, one set per worker on its own cache lines.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use ferrokit_redis::Tally;

use super::sample::Sample;
use super::{Histogram, TimedCalls};
use crate::system::lock;

/// A counter that one thread adds to and any thread reads.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn raise_to(&self, count: u64) {
        self.0.fetch_max(count, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, count: u64) {
        self.0.store(count, Ordering::Relaxed);
    }
}

/// One worker's counters of one command.
#[derive(Default)]
pub struct CommandStats {
    pub(crate) calls: Counter,
    pub nanos: Counter,
    /// Calls that ended in an error.
    pub failed: Counter,
    /// Requests that were refused before they ran.
    pub(crate) rejected: Counter,
    /// Created when the first time is counted.
    pub(crate) latencies: OnceLock<Histogram>,
    pub(crate) in_scripts: Sample,
}

impl CommandStats {
    fn reset(&self) {
        self.in_scripts.reset();
        for counter in [&self.calls, &self.nanos, &self.failed, &self.rejected] {
            counter.set(0);
        }
        if let Some(latencies) = self.latencies.get() {
            latencies.clear();
        }
    }
}

/// At most this many error codes are counted separately.
const ERROR_CODES_MAX: usize = 128;
/// The name under which all other codes are counted.
const OTHER_ERRORS: &str = "OTHERS";

/// One worker's counters.
#[derive(Default)]
#[repr(align(128))]
pub struct WorkerStats {
    pub(crate) connections: Counter,
    pub(crate) rejected_connections: Counter,
    pub commands: Counter,
    pub errors: Counter,
    /// Reads from clients, and writes to them.
    pub reads: Counter,
    pub writes: Counter,
    pub input_bytes: Counter,
    pub output_bytes: Counter,
    pub(crate) keyspace_hits: Counter,
    pub(crate) keyspace_misses: Counter,
    /// Keys changed.
    pub changes: Counter,
    /// Commands that have taken part in combined writes, and those writes.
    pub(crate) combined_commands: Counter,
    pub(crate) combined_writes: Counter,
    /// Commands whose strings were written in runs, and those runs.
    pub(crate) batched_commands: Counter,
    pub(crate) batched_writes: Counter,
    /// Writes that have read their pages before they locked their key.
    pub(crate) read_aheads: Counter,
    /// The processor time that commands have taken while the latency monitor was on, and the most of
    /// it without giving way.
    pub(crate) slice_micros: Counter,
    pub(crate) longest_slice_micros: Counter,
    /// Requests that other servers of the cluster have answered.
    pub forwarded: Counter,
    /// Commands in the last whole second.
    pub commands_per_second: Counter,
    pub(crate) input_bytes_per_second: Counter,
    pub(crate) output_bytes_per_second: Counter,
    /// Clients disconnected at an output limit.
    pub(crate) output_disconnections: Counter,
    /// Denied requests, by what was lacking.
    pub(crate) denials: [Counter; 5],
    /// The counters of each command, by its number.
    by_command: Box<[CommandStats]>,
    /// Errors by their code.
    errors_by_code: Mutex<BTreeMap<String, u64>>,
}

impl WorkerStats {
    /// Counters at zero, for commands with numbers below `numbers`.
    pub fn new(numbers: usize) -> Self {
        let by_command = (0..numbers).map(|_| CommandStats::default()).collect();
        Self { by_command, ..Self::default() }
    }

    /// The counters of the command with this number.
    #[inline]
    pub fn of(&self, number: u16) -> &CommandStats {
        &self.by_command[usize::from(number)]
    }

    /// Counts calls of a command.
    #[inline]
    pub(crate) fn count_calls(&self, taken: TimedCalls) {
        let stats = self.of(taken.number);
        stats.calls.add(u64::from(taken.calls));
        stats.nanos.add(taken.nanos());
    }

    /// Adds calls of a command to its histogram.
    #[inline]
    pub(crate) fn count_latencies(&self, taken: TimedCalls) {
        let calls = u64::from(taken.calls);
        let latencies = self.of(taken.number).latencies.get_or_init(Histogram::default);
        latencies.count(taken.nanos() / calls.max(1), calls);
    }

    /// Counts error replies with that text.
    pub fn count_errors(&self, text: &str, errors: u64) {
        self.errors.add(errors);
        let code = text.split([' ', '\r', '\n']).next().unwrap_or_default();
        let mut by_code = lock(&self.errors_by_code);
        if let Some(count) = by_code.get_mut(code) {
            *count += errors;
        } else {
            let code = if by_code.len() < ERROR_CODES_MAX { code } else { OTHER_ERRORS };
            *by_code.entry(code.to_owned()).or_default() += errors;
        }
    }

    /// Adds the errors by their code to `sums`.
    pub(crate) fn add_errors_to(&self, sums: &mut BTreeMap<String, u64>) {
        let by_code = lock(&self.errors_by_code);
        for (code, count) in &*by_code {
            *sums.entry(code.clone()).or_default() += count;
        }
    }

    /// Adds what commands have counted.
    pub fn add(&self, tally: &Tally) {
        for (counter, count) in [
            (&self.keyspace_hits, tally.hits),
            (&self.keyspace_misses, tally.misses),
            (&self.changes, tally.changes),
        ] {
            if count > 0 {
                counter.add(count);
            }
        }
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset(&self) {
        for counter in [
            &self.connections,
            &self.rejected_connections,
            &self.commands,
            &self.errors,
            &self.reads,
            &self.writes,
            &self.input_bytes,
            &self.output_bytes,
            &self.keyspace_hits,
            &self.keyspace_misses,
            &self.output_disconnections,
            &self.combined_commands,
            &self.combined_writes,
            &self.batched_commands,
            &self.batched_writes,
            &self.read_aheads,
            &self.slice_micros,
            &self.longest_slice_micros,
            &self.forwarded,
        ] {
            counter.set(0);
        }
        self.denials.iter().for_each(|counter| counter.set(0));
        self.by_command.iter().for_each(CommandStats::reset);
        lock(&self.errors_by_code).clear();
    }
}

/// Derives the rates of a worker from its counters.
pub struct Rates<'s> {
    /// Each counter, its rate, and its value at the last tick.
    rates: [(&'s Counter, &'s Counter, u64); 3],
}

impl<'s> Rates<'s> {
    pub fn new(stats: &'s WorkerStats) -> Self {
        let rates = [
            (&stats.commands, &stats.commands_per_second),
            (&stats.input_bytes, &stats.input_bytes_per_second),
            (&stats.output_bytes, &stats.output_bytes_per_second),
        ];
        Self { rates: rates.map(|(count, rate)| (count, rate, count.get())) }
    }

    /// Call it once a second.
    pub fn tick(&mut self) {
        for (count, rate, before) in &mut self.rates {
            let now = count.get();
            rate.set(now.saturating_sub(*before));
            *before = now;
        }
    }
}
