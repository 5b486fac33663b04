//! [`Rounds`]: runs every plan on every server in interleaved rounds: A, B, C, A, B, C, ...

use std::io::Write;
use std::path::PathBuf;

use ferrokit_engine::{Env, Error, ErrorKind, Result};

use super::measure::{ServerMeasurement, Target, measure};
use super::output::{ServerSeries, table_of, write_measurement_of, write_ratios_of};
use super::plan::ServerPlan;
use super::running::RunningServer;
use super::stop::Stop;
use super::subject::Subject;

/// What is compared.
pub struct Rounds {
    /// The servers.
    pub subjects: Vec<Subject>,
    /// The index of the server that the others are compared with.
    pub baseline: usize,
    /// What each of them does.
    pub plans: Vec<ServerPlan>,
    /// How often.
    pub rounds: usize,
    /// Where the runs' directories are made; each is removed after its run.
    pub directory: PathBuf,
}

impl Rounds {
    /// Runs everything. `json` gets a line for each run and each ratio as soon as it is known,
    /// `report` the table of each plan; progress goes to stderr.
    ///
    /// # Errors
    /// The error of the first run that fails; `Closed` on a stop.
    pub fn run(
        &self,
        env: &Env,
        stop: &Stop,
        json: &mut dyn Write,
        report: &mut dyn FnMut(&str),
    ) -> Result<()> {
        self.plans.iter().try_for_each(ServerPlan::check)?;
        for plan in &self.plans {
            let mut all: Vec<ServerSeries> = self
                .subjects
                .iter()
                .map(|s| ServerSeries::new(&s.name, s.settings(plan)))
                .collect();
            let run = |index: usize| self.run_one(env, stop, &self.subjects[index], plan);
            let interleaved = Interleaved {
                workload: plan.command.name(),
                plan,
                rounds: self.rounds,
                baseline: self.baseline,
            };
            report(&interleaved.run(&mut all, json, &run)?);
        }
        Ok(())
    }

    fn run_one(
        &self,
        env: &Env,
        stop: &Stop,
        subject: &Subject,
        plan: &ServerPlan,
    ) -> Result<ServerMeasurement> {
        stop.check()?;
        let directory = self.directory.join(subject.product.name());
        let server = RunningServer::start(env, subject, plan, &directory, stop)?;
        let target = Target {
            address: server.address(),
            protocol: subject.kind.protocol(),
            usage: &|| server.usage(),
        };
        match measure(env, plan, &target, stop) {
            Ok(measurement) => server.stop().map(|()| measurement),
            Err(error) if error.kind() == ErrorKind::Unsupported => Err(error),
            Err(error) => Err(server.explained(error)),
        }
    }
}

/// The rounds of one plan.
pub(super) struct Interleaved<'a> {
    pub(super) workload: &'a str,
    pub(super) plan: &'a ServerPlan,
    pub(super) rounds: usize,
    pub(super) baseline: usize,
}

impl Interleaved<'_> {
    /// Returns the table. `run_one` measures the server with an index of `all`.
    pub(super) fn run(
        &self,
        all: &mut [ServerSeries],
        json: &mut dyn Write,
        run_one: &dyn Fn(usize) -> Result<ServerMeasurement>,
    ) -> Result<String> {
        let workload = self.workload;
        let plan = self.plan;
        for round in 0..self.rounds {
            for (index, series) in all.iter_mut().enumerate() {
                if series.unsupported.is_some() {
                    continue;
                }
                eprint!(
                    "{}, {}, {} B, round {}/{} {} ... ",
                    workload,
                    plan.driving(),
                    plan.value_bytes,
                    round + 1,
                    self.rounds,
                    series.name
                );
                match run_one(index) {
                    Ok(measurement) => {
                        eprintln!("{:.0} operations/s", measurement.ops_per_s());
                        write_measurement_of(
                            workload,
                            json,
                            plan,
                            series,
                            round,
                            &measurement,
                            None,
                        )?;
                        series.measurements.push(measurement);
                    }
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        eprintln!("cannot: {error}");
                        series.unsupported = Some(error.to_string());
                    }
                    Err(error) => {
                        eprintln!("failed");
                        return Err(error);
                    }
                }
            }
        }
        let baseline = all
            .get(self.baseline)
            .ok_or_else(|| Error::invalid("bench.server", "the baseline is none of the servers"))?;
        write_ratios_of(workload, json, plan, baseline, all)?;
        Ok(table_of(workload, plan, baseline, all))
    }
}
