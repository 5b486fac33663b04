//! [`Activity`]: what a server has done between two samples of its counters.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Histogram, Info, Reading, property};

pub(crate) struct Sample {
    pub(crate) taken: Instant,
    pub(crate) info: Info,
    /// `INFO commandstats`.
    pub(crate) commands: Info,
    pub(crate) histograms: Reading<BTreeMap<String, Histogram>>,
    /// How often `top` itself has run each command. These calls are not shown.
    pub(crate) own_calls: BTreeMap<String, u64>,
}

pub(crate) struct Activity {
    pub(crate) rates: Rates,
    pub(crate) commands: Vec<CommandRates>,
    /// Why there are no percentiles.
    pub(crate) latency_missing: Option<String>,
}

/// Per second, unless the name says otherwise.
#[derive(Clone, Copy)]
pub(crate) struct Rates {
    pub(crate) commands: Option<f64>,
    pub(crate) errors: Option<f64>,
    pub(crate) bytes_in: Option<f64>,
    pub(crate) bytes_out: Option<f64>,
    pub(crate) connections: Option<f64>,
    pub(crate) expired: Option<f64>,
    pub(crate) evicted: Option<f64>,
    pub(crate) cold_reads: Option<f64>,
    pub(crate) hit_share: Option<f64>,
    pub(crate) busy_cores: Option<f64>,
    pub(crate) p50_us: Option<u64>,
    pub(crate) p99_us: Option<u64>,
}

pub(crate) struct CommandRates {
    pub(crate) name: String,
    pub(crate) calls: f64,
    pub(crate) time_us: f64,
    pub(crate) errors: f64,
    pub(crate) mean_us: Option<f64>,
    pub(crate) p99_us: Option<u64>,
    pub(crate) calls_ever: u64,
}

impl Activity {
    pub(crate) fn between(earlier: &Sample, later: &Sample) -> Self {
        let secs = (later.taken - earlier.taken).as_secs_f64().max(1e-3);
        let span = Span { earlier, later, secs };
        let mut times = Histogram::default();
        let names = later.commands.family("cmdstat_").map(|(name, _)| name);
        let commands = names.filter_map(|name| span.command(name, &mut times)).collect();
        let own_calls: u64 = later.own_calls.keys().map(|name| span.own_calls(name)).sum();
        let sum = |a, b| Some(span.rate(a)? + span.rate(b)?);
        let lookups = sum("keyspace_hits", "keyspace_misses").filter(|it| *it > 0.0);
        let calls = span.growth("total_commands_processed");
        let rates = Rates {
            commands: calls.map(|calls| (calls - own_calls as f64).max(0.0) / secs),
            errors: span.rate("total_error_replies"),
            bytes_in: span.rate("total_net_input_bytes"),
            bytes_out: span.rate("total_net_output_bytes"),
            connections: span.rate("total_connections_received"),
            expired: span.rate("expired_keys"),
            evicted: span.rate("evicted_keys"),
            cold_reads: span.rate("engine_cold_reads"),
            hit_share: span.rate("keyspace_hits").zip(lookups).map(|(hits, all)| hits / all),
            busy_cores: sum("used_cpu_user", "used_cpu_sys"),
            p50_us: times.percentile_us(50),
            p99_us: times.percentile_us(99),
        };
        Self { rates, commands, latency_missing: later.histograms.as_ref().err().cloned() }
    }
}

struct Span<'s> {
    earlier: &'s Sample,
    later: &'s Sample,
    secs: f64,
}

impl Span<'_> {
    /// A counter that has been reset has not grown.
    fn growth(&self, field: &str) -> Option<f64> {
        let read = |it: &Sample| it.info.text(field)?.parse::<f64>().ok();
        let growth = read(self.later)? - read(self.earlier)?;
        growth.is_finite().then(|| growth.max(0.0))
    }

    fn rate(&self, field: &str) -> Option<f64> {
        Some(self.growth(field)? / self.secs)
    }

    fn own_calls(&self, name: &str) -> u64 {
        let read = |it: &Sample| it.own_calls.get(name).copied().unwrap_or(0);
        read(self.later).saturating_sub(read(self.earlier))
    }

    /// Also adds the times of its calls to `all_times`. `None` if only `top` has called it.
    fn command(&self, name: &str, all_times: &mut Histogram) -> Option<CommandRates> {
        let field = format!("cmdstat_{name}");
        let read = |it: &Sample, figure| -> u64 {
            property(it.commands.text(&field).unwrap_or_default(), ',', figure).parse().unwrap_or(0)
        };
        let growth = |figure| read(self.later, figure).saturating_sub(read(self.earlier, figure));
        let calls = growth("calls").saturating_sub(self.own_calls(name));
        let calls_ever = read(self.later, "calls");
        let errors = growth("failed_calls").saturating_add(growth("rejected_calls"));
        if calls == 0 && errors == 0 && (calls_ever == 0 || self.later.own_calls.contains_key(name))
        {
            return None;
        }
        let times = match (&self.earlier.histograms, &self.later.histograms) {
            (Ok(earlier), Ok(later)) => later.get(name).map(|it| it.since(earlier.get(name))),
            _ => None,
        };
        let times = times.unwrap_or_default();
        all_times.add(&times);
        let mean_us = (calls > 0).then(|| growth("usec") as f64 / growth("calls") as f64);
        let calls = calls as f64 / self.secs;
        Some(CommandRates {
            name: name.replace('|', " "),
            calls,
            time_us: calls * mean_us.unwrap_or(0.0),
            errors: errors as f64 / self.secs,
            mean_us,
            p99_us: times.percentile_us(99),
            calls_ever,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::client::decoded;

    fn sample(taken: Instant, info: &str, histograms: &str, own_infos: u64) -> Sample {
        let info = Info::parse(info.replace(' ', "\n").as_bytes());
        Sample {
            taken,
            commands: info.clone(),
            info,
            histograms: Ok(Histogram::by_command(&decoded(histograms))),
            own_calls: [("info".to_owned(), own_infos)].into(),
        }
    }

    #[test]
    fn activity_is_that_of_the_interval_and_of_other_clients() {
        let start = Instant::now();
        let earlier = sample(
            start,
            "total_commands_processed:1002 keyspace_hits:0 keyspace_misses:0 expired_keys:9 \
             evicted_keys:0 cmdstat_get:calls=1000,usec=9000 cmdstat_info:calls=2,usec=5",
            "%1 +get %1 +histogram_usec %1 :512 :1000",
            2,
        );
        let later = sample(
            start + Duration::from_secs(2),
            "total_commands_processed:1104 keyspace_hits:75 keyspace_misses:25 expired_keys:0 \
             evicted_keys:inf cmdstat_get:calls=1100,usec=9300 cmdstat_info:calls=4,usec=9",
            "%2 +get %1 +histogram_usec %3 :2 :98 :16 :99 :512 :1100 \
                +info %1 +histogram_usec %1 :9999 :4",
            4,
        );
        let Activity { rates, commands, .. } = Activity::between(&earlier, &later);
        assert_eq!((rates.commands, rates.hit_share), (Some(50.0), Some(0.75)));
        assert_eq!((rates.expired, rates.evicted, rates.errors), (Some(0.0), None, None));
        assert_eq!((rates.p50_us, rates.p99_us), (Some(2), Some(16)));
        let [get] = commands.as_slice() else { panic!("the monitor's own INFO is shown") };
        assert_eq!((get.calls, get.time_us, get.mean_us), (50.0, 150.0, Some(3.0)));
    }
}
