//! The output: the JSON lines, and the table on the terminal.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write;

use ferrokit_engine::{Error, ErrorKind, Result};
use serde::Serialize;

use super::loads::LoadFigures;
use super::measure::ServerMeasurement;
use super::plan::ServerPlan;
use super::subject::Subject;
use crate::distribution::Distribution;
use crate::measurement::Latency;
use crate::ratio::{TableRatio, median};

const MIB: f64 = (1 << 20) as f64;

/// The measurements of one server, one for each round.
pub struct ServerSeries {
    /// The server's name.
    pub name: String,
    /// Its command line.
    pub settings: String,
    /// One per round. Fewer if the server cannot do the command.
    pub measurements: Vec<ServerMeasurement>,
    /// Why the server cannot do the command.
    pub unsupported: Option<String>,
}

impl ServerSeries {
    pub(super) fn new(name: &str, settings: String) -> Self {
        Self { name: name.to_owned(), settings, measurements: Vec::new(), unsupported: None }
    }

    fn figures(&self, figure: impl Fn(&ServerMeasurement) -> f64) -> Vec<f64> {
        self.measurements.iter().map(figure).collect()
    }

    fn ratio(
        &self,
        baseline: &Self,
        figure: impl Fn(&ServerMeasurement) -> f64,
    ) -> Option<TableRatio> {
        TableRatio::of(&self.figures(&figure), &baseline.figures(&figure))
    }
}

/// One line of the JSON output.
#[derive(Serialize)]
#[serde(tag = "record", rename_all = "lowercase")]
enum Line<'a> {
    /// One server, in one round.
    Server {
        server: &'a str,
        settings: &'a str,
        workload: &'a str,
        parameters: Parameters,
        round: usize,
        seed: u64,
        operations: u64,
        elapsed_s: f64,
        ops_per_s: f64,
        latency_ns: Latency,
        cpu_s: f64,
        ops_per_cpu_s: f64,
        rss_bytes: u64,
        errors: u64,
        #[serde(flatten)]
        of_load: Option<&'a LoadFigures>,
    },
    /// The program of a server.
    #[serde(rename = "server_version")]
    Version { server: &'a str, version: Option<&'a str> },
    /// One server relative to the baseline, over all rounds.
    #[serde(rename = "server_ratio")]
    Ratio {
        workload: &'a str,
        server: &'a str,
        baseline: &'a str,
        parameters: Parameters,
        ops_per_s: Option<TableRatio>,
        ops_per_cpu_s: Option<TableRatio>,
    },
}

#[derive(Serialize)]
pub(super) struct Parameters {
    connections: usize,
    pipeline: usize,
    client_threads: usize,
    value_bytes: usize,
    records: u64,
    durability: &'static str,
    rate_per_s: Option<f64>,
    distribution: Distribution,
}

impl Parameters {
    pub(super) fn of(plan: &ServerPlan) -> Self {
        Self {
            connections: plan.connections,
            pipeline: plan.pipeline,
            client_threads: plan.threads,
            value_bytes: plan.value_bytes,
            records: plan.records,
            durability: plan.durability.name(),
            rate_per_s: plan.rate_per_s,
            distribution: plan.distribution,
        }
    }
}

/// Writes the line of a server in a round. There are no errors in it: one ends the run.
///
/// # Errors
/// `Io`.
pub fn write_measurement(
    json: &mut dyn Write,
    plan: &ServerPlan,
    series: &ServerSeries,
    round: usize,
    measurement: &ServerMeasurement,
) -> Result<()> {
    write_measurement_of(plan.command.name(), json, plan, series, round, measurement, None)
}

pub(super) fn write_measurement_of(
    workload: &str,
    json: &mut dyn Write,
    plan: &ServerPlan,
    series: &ServerSeries,
    round: usize,
    measurement: &ServerMeasurement,
    of_load: Option<&LoadFigures>,
) -> Result<()> {
    let line = Line::Server {
        server: &series.name,
        settings: &series.settings,
        workload,
        parameters: Parameters::of(plan),
        round,
        seed: plan.seed,
        operations: measurement.operations,
        elapsed_s: measurement.elapsed_s,
        ops_per_s: measurement.ops_per_s(),
        latency_ns: measurement.latency_ns,
        cpu_s: measurement.cpu_s,
        ops_per_cpu_s: measurement.ops_per_cpu_s(),
        rss_bytes: measurement.rss_bytes,
        errors: 0,
        of_load,
    };
    write_line(json, &line)
}

/// Prints a server's version and command line, and writes the line of its version.
pub(super) fn introduce(json: &mut dyn Write, subject: &Subject, plan: &ServerPlan) -> Result<()> {
    println!("  {}: {}", subject.name, subject.settings(plan));
    write_version(json, &subject.name, subject.version().as_deref())
}

/// Prints a server's version, and writes its line.
pub(super) fn write_version(
    json: &mut dyn Write,
    server: &str,
    version: Option<&str>,
) -> Result<()> {
    println!("    {}", version.unwrap_or("an unknown version"));
    write_line(json, &Line::Version { server, version })
}

/// Writes the lines of all servers relative to `baseline`.
///
/// # Errors
/// `Io`.
pub fn write_ratios(
    json: &mut dyn Write,
    plan: &ServerPlan,
    baseline: &ServerSeries,
    all: &[ServerSeries],
) -> Result<()> {
    write_ratios_of(plan.command.name(), json, plan, baseline, all)
}

pub(super) fn write_ratios_of(
    workload: &str,
    json: &mut dyn Write,
    plan: &ServerPlan,
    baseline: &ServerSeries,
    all: &[ServerSeries],
) -> Result<()> {
    for series in all.iter().filter(|series| series.name != baseline.name) {
        let ops_per_s = series.ratio(baseline, ServerMeasurement::ops_per_s);
        let ops_per_cpu_s = series.ratio(baseline, ServerMeasurement::ops_per_cpu_s);
        if ops_per_s.is_some() {
            let line = Line::Ratio {
                workload,
                server: &series.name,
                baseline: &baseline.name,
                parameters: Parameters::of(plan),
                ops_per_s,
                ops_per_cpu_s,
            };
            write_line(json, &line)?;
        }
    }
    Ok(())
}

/// Replaces the file of `--json`. Without one, the lines are dropped.
pub(crate) fn json_file(path: Option<&str>) -> Result<Box<dyn Write>> {
    let Some(path) = path else { return Ok(Box::new(std::io::sink())) };
    let file = OpenOptions::new().write(true).create(true).truncate(true).open(path);
    let file = file.map_err(|error| Error::io("bench.json", error).with_file(path))?;
    Ok(Box::new(file))
}

pub(crate) fn write_line(json: &mut dyn Write, line: &impl Serialize) -> Result<()> {
    let failed = |error: std::io::Error| Error::io("bench.json", error);
    let text = serde_json::to_string(line).map_err(|error| {
        Error::new(ErrorKind::Io, "bench.json", "a line cannot be written").with_source(error)
    })?;
    writeln!(json, "{text}").and_then(|()| json.flush()).map_err(failed)
}

/// The table of one command driven in one way: medians over the rounds.
pub fn table(plan: &ServerPlan, baseline: &ServerSeries, all: &[ServerSeries]) -> String {
    table_of(plan.command.name(), plan, baseline, all)
}

pub(super) fn table_of(
    workload: &str,
    plan: &ServerPlan,
    baseline: &ServerSeries,
    all: &[ServerSeries],
) -> String {
    let mut out = heading(workload, plan);
    let width = all.iter().map(|series| series.name.len()).max().unwrap_or(0).max(6);
    let _ = writeln!(
        out,
        "{:width$} {:>10} {:>18} {:>9} {:>9} {:>9} {:>12} {:>18} {:>8}",
        "server",
        "ops/s",
        "ratio (min-max)",
        "p50 us",
        "p99 us",
        "p99.9 us",
        "ops/cpu-s",
        "ratio (min-max)",
        "rss MiB",
    );
    for own in all {
        let name = &own.name;
        if let Some(reason) = &own.unsupported {
            let _ = writeln!(out, "{name:width$} cannot: {reason}");
            continue;
        }
        let middle = |figure: &dyn Fn(&ServerMeasurement) -> f64| {
            median(&own.figures(figure)).unwrap_or(f64::NAN)
        };
        let shown = |figure: fn(&ServerMeasurement) -> f64| match own.ratio(baseline, figure) {
            _ if own.name == baseline.name => "baseline".to_owned(),
            Some(ratio) => crate::table::shown(ratio),
            None => "-".to_owned(),
        };
        let _ = writeln!(
            out,
            "{name:width$} {:>10.0} {:>18} {:>9.1} {:>9.1} {:>9.1} {:>12.0} {:>18} {:>8.1}",
            middle(&ServerMeasurement::ops_per_s),
            shown(ServerMeasurement::ops_per_s),
            middle(&|m| m.latency_ns.p50 as f64 / 1e3),
            middle(&|m| m.latency_ns.p99 as f64 / 1e3),
            middle(&|m| m.latency_ns.p999 as f64 / 1e3),
            middle(&ServerMeasurement::ops_per_cpu_s),
            shown(ServerMeasurement::ops_per_cpu_s),
            middle(&|m| m.rss_bytes as f64 / MIB),
        );
    }
    out
}

fn heading(workload: &str, plan: &ServerPlan) -> String {
    format!(
        "\n{}: {}, durability {}, {} client threads\n{} records of {} + {} bytes, {} accesses, {} \
         operations, seed {}\n",
        workload,
        plan.driving(),
        plan.durability.name(),
        plan.threads,
        plan.records,
        crate::dataset::KEY_BYTES,
        plan.value_bytes,
        plan.distribution,
        plan.operations,
        plan.seed,
    )
}
