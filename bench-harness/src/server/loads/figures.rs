//! [`Measure`]: what a trial is about, and the figures that are compared for it.

use serde::Serialize;

use super::callgrind::Counts;
use crate::measurement::Latency;
use crate::server::measure::ServerMeasurement;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Measure {
    /// The server's CPU time for an operation.
    Cpu,
    /// Operations per second, CPU time, and the longest wait.
    Throughput,
    /// The bytes that an operation adds to the log.
    Log,
    /// Resident memory at the end.
    Memory,
    /// Latencies in an open loop, at --rate or half of the slowest server's peak.
    Latency,
    /// The same, with a checkpoint in each turn.
    Checkpoint,
    /// CPU time, and the waits of a PING every 5 ms on another connection.
    Ping,
    /// The share of reads that find their key, for the loads cache and cache-varied.
    Hits,
    /// Instructions, misses of the instruction cache and locked operations, counted by valgrind.
    Counts,
}

impl Measure {
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) fn is_open_loop(self) -> bool {
        matches!(self, Self::Latency | Self::Checkpoint)
    }

    pub(super) fn figures(self) -> &'static [Figure] {
        match self {
            Self::Cpu => &[CPU],
            Self::Throughput => &[RATE, CPU, LONGEST],
            Self::Log => &[LOG],
            Self::Memory => &[MEMORY],
            Self::Latency | Self::Checkpoint => &[P999, P50, LONGEST, RATE],
            Self::Ping => &[CPU, PING_P99, PING_LONGEST],
            Self::Hits => &[HITS, KEYS],
            Self::Counts => &[INSTRUCTIONS, CODE_MISSES, LOCKED],
        }
    }
}

/// The figures of a server in a trial.
#[derive(Debug, Clone)]
pub(super) struct Sample {
    pub(super) run: ServerMeasurement,
    pub(super) of_load: LoadFigures,
}

/// What a trial measures beyond a [`ServerMeasurement`].
#[derive(Debug, Clone, Serialize)]
pub(in crate::server) struct LoadFigures {
    pub(super) load: &'static str,
    pub(super) measure: Measure,
    /// The rate of an open loop.
    pub(super) offered_per_s: Option<f64>,
    pub(super) log_bytes: Option<u64>,
    pub(super) counts: Option<Counts>,
    pub(super) ping_latency_ns: Option<Latency>,
    pub(super) misses: Option<u64>,
    /// With `--maxmemory`: the keys at the end.
    pub(super) keys: Option<u64>,
    /// With `--maxmemory`: the keys evicted during the measured turns.
    pub(super) evicted_keys: Option<u64>,
}

/// How a figure becomes a ratio.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sense {
    /// More is better. The ratio is ours to the peer's.
    Gain,
    /// Less is better. The ratio is ours to the peer's.
    Cost,
    /// Less is better. The ratio is one of speeds: the peer's to ours.
    Time,
}

/// A number by which servers are compared.
pub(super) struct Figure {
    /// Its name in JSON.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) sense: Sense,
    /// Enough that dividing two printed figures gives the printed ratio.
    pub(super) decimals: usize,
    pub(super) of: fn(&Sample) -> Option<f64>,
}

const CPU: Figure = Figure {
    name: "cpu_us",
    title: "us of server CPU per operation",
    sense: Sense::Time,
    decimals: 3,
    of: |sample| Some(1e6 / sample.run.ops_per_cpu_s()),
};
const RATE: Figure = Figure {
    name: "ops_per_s",
    title: "operations per second",
    sense: Sense::Gain,
    decimals: 0,
    of: |sample| Some(sample.run.ops_per_s()),
};
const LOG: Figure = Figure {
    name: "log_bytes",
    title: "log bytes per operation",
    sense: Sense::Cost,
    decimals: 2,
    of: |sample| Some(sample.of_load.log_bytes? as f64 / sample.run.operations as f64),
};
const MEMORY: Figure = Figure {
    name: "rss_mib",
    title: "resident MiB",
    sense: Sense::Cost,
    decimals: 2,
    of: |sample| Some(sample.run.rss_bytes as f64 / f64::from(1 << 20)),
};
const HITS: Figure = Figure {
    name: "hits_percent",
    title: "hits in percent",
    sense: Sense::Gain,
    decimals: 2,
    of: |sample| Some(100.0 - 100.0 * sample.of_load.misses? as f64 / sample.run.operations as f64),
};
const KEYS: Figure = Figure {
    name: "keys",
    title: "keys at the end",
    sense: Sense::Gain,
    decimals: 0,
    of: |sample| Some(sample.of_load.keys? as f64),
};
const INSTRUCTIONS: Figure = Figure {
    name: "instructions",
    title: "instructions per operation",
    sense: Sense::Cost,
    decimals: 0,
    of: |sample| Some(sample.of_load.counts?.instructions as f64 / sample.run.operations as f64),
};
const CODE_MISSES: Figure = Figure {
    name: "code_misses",
    title: "misses of the instruction cache per operation",
    sense: Sense::Cost,
    decimals: 1,
    of: |sample| Some(sample.of_load.counts?.code_misses as f64 / sample.run.operations as f64),
};
const LOCKED: Figure = Figure {
    name: "locked",
    title: "locked operations per operation",
    sense: Sense::Cost,
    decimals: 2,
    of: |sample| Some(sample.of_load.counts?.locked as f64 / sample.run.operations as f64),
};
const P50: Figure = wait("p50_ms", "median wait in ms", |it| millis(it.run.latency_ns.p50));
const P999: Figure = wait("p999_ms", "p99.9 in ms", |it| millis(it.run.latency_ns.p999));
const LONGEST: Figure = wait("max_ms", "longest wait in ms", |it| millis(it.run.latency_ns.max));
const PING_P99: Figure =
    wait("ping_p99_ms", "p99 of a PING in ms", |it| millis(it.of_load.ping_latency_ns?.p99));
const PING_LONGEST: Figure =
    wait("ping_max_ms", "longest PING in ms", |it| millis(it.of_load.ping_latency_ns?.max));

const fn wait(name: &'static str, title: &'static str, of: fn(&Sample) -> Option<f64>) -> Figure {
    Figure { name, title, sense: Sense::Cost, decimals: 4, of }
}

fn millis(nanos: u64) -> Option<f64> {
    Some(nanos as f64 / 1e6)
}
