//! The metrics of commands: calls and time by name, and one histogram of all times.

use std::fmt::Write;

use ferrokit_service::metrics::head;

use crate::commands::Services;
use crate::statistics::Distribution;
use crate::statistics::counters::{CommandStats, Counter};
use crate::statistics::figures::series;

/// The bounds of the buckets are powers of two, in nanoseconds: from 2 µs to half a second. The
/// statistics do not tell longer times than a second apart.
const BOUND_POWERS: std::ops::RangeInclusive<u32> = 11..=29;

pub(super) fn write(out: &mut String, services: &Services) {
    let workers = &services.statistics.workers;
    let sum = |number: u16, counter: fn(&CommandStats) -> &Counter| -> u64 {
        workers.iter().map(|stats| counter(stats.of(number)).get()).sum()
    };
    let mut calls = Vec::new();
    let mut times = Vec::new();
    let mut all_nanos = 0;
    let mut distribution = Distribution::default();
    for (number, entry) in (0..).zip(services.registry.entries()) {
        let count = sum(number, |it| &it.calls);
        if count == 0 {
            continue;
        }
        let nanos = sum(number, |it| &it.nanos);
        all_nanos += nanos;
        calls.push((entry.name, count));
        times.push((entry.name, seconds(nanos)));
        for histogram in workers.iter().filter_map(|stats| stats.of(number).latencies.get()) {
            distribution.add(histogram);
        }
    }
    series(out, "command_calls_total", "counter", "Calls of a command", "command", calls);
    let help = "Time that a command has run";
    series(out, "command_seconds_total", "counter", help, "command", times);
    if services.settings.latency_tracking.get() {
        write_histogram(out, &distribution, all_nanos);
    }
}

fn write_histogram(out: &mut String, distribution: &Distribution, nanos: u64) {
    let name = "command_duration_seconds";
    head(out, name, "histogram", "Times of commands, without the wait for the log");
    let steps = distribution.by_doubling_micros();
    for bound in BOUND_POWERS.map(|power| 1_u64 << power) {
        // A step lies less than 1 % above its power of two.
        let within = steps.iter().take_while(|(micros, _)| micros * 1000 <= bound + bound / 100);
        let count = within.last().map_or(0, |(_, count)| *count);
        // Writing to a string cannot fail.
        let _ = writeln!(out, "ferrokit_{name}_bucket{{le=\"{}\"}} {count}", seconds(bound));
    }
    let count = distribution.total();
    let _ = writeln!(out, "ferrokit_{name}_bucket{{le=\"+Inf\"}} {count}");
    let _ = writeln!(out, "ferrokit_{name}_sum {}", seconds(nanos));
    let _ = writeln!(out, "ferrokit_{name}_count {count}");
}

fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::statistics::Histogram;

    #[test]
    fn a_bucket_counts_all_times_up_to_its_bound() {
        let histogram = Histogram::default();
        histogram.count(3_000, 5);
        histogram.count(100_000, 2);
        histogram.count(7_000_000_000, 1);
        let mut distribution = Distribution::default();
        distribution.add(&histogram);
        let mut out = String::new();
        write_histogram(&mut out, &distribution, 0);
        for (bound, count) in [
            ("0.000002048", 0),
            ("0.000004096", 5),
            ("0.000065536", 5),
            ("0.000131072", 7),
            ("0.536870912", 7),
            ("+Inf", 8),
        ] {
            assert!(out.contains(&format!("{{le=\"{bound}\"}} {count}\n")), "{bound}: {out}");
        }
    }
}
