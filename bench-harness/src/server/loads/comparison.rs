//! [`Comparison`]: runs all loads in rounds, and reports them.

use std::io::Write;
use std::path::Path;

use ferrokit_engine::{Env, Result};
use serde::Serialize;

use super::args::LoadArgs;
use super::callgrind::{Callgrind, SlowClock};
use super::figures::{Figure, Measure, Sample};
use super::setup::Setup;
use super::summary::{Row, Summary, table_of_sizes};
use super::trial::Trial;
use crate::cgroup::{self, MemoryGroup};
use crate::ratio::TableRatio;
use crate::server::output::{Parameters, ServerSeries, write_line, write_measurement_of};
use crate::server::plan::ServerPlan;
use crate::server::product::Product;
use crate::server::stop::Stop;
use crate::server::subject::Subject;

/// What all trials share.
pub(in crate::server) struct Comparison<'a> {
    pub(in crate::server) env: &'a Env,
    pub(in crate::server) stop: &'a Stop,
    pub(in crate::server) options: &'a LoadArgs,
    pub(in crate::server) subjects: &'a [Subject],
    /// The one server that the others are compared with, in place of the best peer.
    pub(in crate::server) baseline: Option<usize>,
    pub(in crate::server) rounds: usize,
    /// Where the servers' directories are made.
    pub(in crate::server) directory: &'a Path,
}

/// The samples of a load: by server, then by round.
struct Samples {
    load: &'static str,
    of_servers: Vec<Vec<Sample>>,
}

/// The JSON line of a ratio. That of the geometric mean has no load and no peer.
#[derive(Serialize)]
#[serde(tag = "record", rename = "load_ratio")]
struct RatioLine<'a> {
    load: Option<&'a str>,
    measure: Measure,
    #[serde(skip_serializing_if = "Option::is_none")]
    setup: Option<&'a str>,
    figure: &'a str,
    server: &'a str,
    peer: Option<&'a str>,
    parameters: Parameters,
    ratio: TableRatio,
}

impl Comparison<'_> {
    /// Runs plans that differ only in the size of their values. Prints a table for each of them and
    /// each figure of the measure, and one of its first figure over the sizes.
    pub(in crate::server) fn run(&self, sweep: &[ServerPlan], json: &mut dyn Write) -> Result<()> {
        if self.options.measure != Measure::Counts {
            return self.run_sweep(sweep, json);
        }
        let clock = SlowClock::build(self.directory)?;
        let launch = |subject| Callgrind::launch(subject, &clock);
        let subjects: Vec<Subject> = self.subjects.iter().map(launch).collect();
        Comparison { subjects: &subjects, ..*self }.run_sweep(sweep, json)
    }

    fn run_sweep(&self, sweep: &[ServerPlan], json: &mut dyn Write) -> Result<()> {
        let figures = self.options.measure.figures();
        let mut by_size = Vec::new();
        for plan in sweep {
            let all = self.measure(plan, json)?;
            println!("\n{}", self.heading(plan));
            for figure in figures {
                self.report(json, plan, &self.summary(figure, &all))?;
            }
            by_size.push((plan.value_bytes, self.summary(&figures[0], &all)));
        }
        if let Some(table) = table_of_sizes(&by_size) {
            print!("\nall sizes: {}\n{table}", self.driving(&sweep[0]));
        }
        Ok(())
    }

    /// Progress goes to stderr.
    fn measure(&self, plan: &ServerPlan, json: &mut dyn Write) -> Result<Vec<Samples>> {
        let loads = self.options.loads();
        let empty = |load| Samples { load, of_servers: vec![Vec::new(); self.subjects.len()] };
        let mut all: Vec<Samples> = loads.iter().map(|load| empty(load.name)).collect();
        for round in 0..self.rounds {
            for (load, samples) in loads.iter().zip(&mut all) {
                eprint!(
                    "{}, {}, {} B, round {}/{} ... ",
                    load.name,
                    plan.driving(),
                    plan.value_bytes,
                    round + 1,
                    self.rounds
                );
                let trial = Trial::start(self, plan, load).and_then(Trial::run);
                let trial = trial.inspect_err(|_| eprintln!("failed"))?;
                eprintln!("{}", self.progress(&trial));
                for (index, sample) in trial.into_iter().enumerate() {
                    self.write_sample(json, plan, &self.subjects[index], round, &sample)?;
                    samples.of_servers[index].push(sample);
                }
            }
        }
        Ok(all)
    }

    fn progress(&self, trial: &[Sample]) -> String {
        let figure = &self.options.measure.figures()[0];
        let values = trial.iter().filter_map(figure.of);
        let values: Vec<String> = values.map(|it| format!("{it:.0$}", figure.decimals)).collect();
        format!("{} {}", values.join(", "), figure.title)
    }

    fn write_sample(
        &self,
        json: &mut dyn Write,
        plan: &ServerPlan,
        subject: &Subject,
        round: usize,
        sample: &Sample,
    ) -> Result<()> {
        // `report` and `diff` put runs with the same workload and parameters together.
        let mut workload = format!("{}/{}", sample.of_load.load, self.options.measure.name());
        if let Some(setup) = self.options.setup {
            workload += &format!("/{}", setup.name());
        }
        let series = ServerSeries::new(&subject.name, subject.settings(plan));
        write_measurement_of(
            &workload,
            json,
            plan,
            &series,
            round,
            &sample.run,
            Some(&sample.of_load),
        )
    }

    fn driving(&self, plan: &ServerPlan) -> String {
        let mut driving = plan.driving();
        if self.options.measure.is_open_loop() {
            driving = driving.replace("closed loop", "half of the slowest server's peak");
        }
        driving
    }

    fn heading(&self, plan: &ServerPlan) -> String {
        let driving = self.driving(plan);
        let mut heading = format!(
            "{}: {driving}, durability {}\n{} records, values of {} bytes, {} accesses, {} \
             operations, seed {}",
            self.options.measure.name(),
            plan.durability.name(),
            plan.records,
            plan.value_bytes,
            plan.distribution,
            plan.operations,
            plan.seed,
        );
        if let Some(setup) = self.options.setup {
            heading += &format!("\nin the setup {}", setup.name());
        }
        if let Some(bytes) = self.options.maxmemory {
            heading += &format!("\nat a limit of {bytes} bytes, {}", self.options.maxmemory_policy);
        }
        if let Some(bytes) = self.options.memory {
            let factor = plan.records as f64 * plan.value_bytes as f64 / bytes as f64;
            let limit_bytes = cgroup::limit_bytes(bytes);
            let group = match MemoryGroup::create(limit_bytes) {
                Ok(_) => format!("in a cgroup of {} MiB", limit_bytes >> 20),
                Err(error) => format!("not confined, so the page cache is free: {error}"),
            };
            heading += &format!(
                "\nvalues of {factor:.1} times the {} MiB of memory, {group}",
                bytes >> 20
            );
        }
        heading
    }

    fn summary(&self, figure: &'static Figure, all: &[Samples]) -> Summary<'_> {
        let values = |samples: &Vec<Sample>| samples.iter().filter_map(figure.of).collect();
        let row = |it: &Samples| Row {
            load: it.load,
            values: it.of_servers.iter().map(values).collect(),
        };
        let is_peer = |index: usize| match self.baseline {
            Some(baseline) => index == baseline,
            None => self.subjects[index].product != Product::Ferrokit,
        };
        Summary {
            figure,
            names: self.subjects.iter().map(|subject| subject.name.as_str()).collect(),
            peers: (0..self.subjects.len()).filter(|index| is_peer(*index)).collect(),
            rows: all.iter().map(row).collect(),
        }
    }

    fn report(&self, json: &mut dyn Write, plan: &ServerPlan, summary: &Summary<'_>) -> Result<()> {
        print!("\n{}", summary.table());
        for server in summary.compared() {
            let mut write = |load, peer: Option<usize>, ratio| {
                let line = RatioLine {
                    load,
                    measure: self.options.measure,
                    setup: self.options.setup.map(Setup::name),
                    figure: summary.figure.name,
                    server: summary.names[server],
                    peer: peer.map(|peer| summary.names[peer]),
                    parameters: Parameters::of(plan),
                    ratio,
                };
                write_line(json, &line)
            };
            for row in &summary.rows {
                if let Some(ratio) = summary.ratio(row, server) {
                    write(Some(row.load), summary.best_peer(row), ratio)?;
                }
            }
            if let Some(mean) = summary.geometric_mean(server) {
                write(None, None, mean)?;
            }
        }
        Ok(())
    }
}
