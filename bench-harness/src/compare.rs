//! Compares engines in interleaved rounds: A, B, C, A, B, C, ... Each run has a process of its own
//! and a fresh directory. So no engine inherits another's heap, threads or page tables, and memory
//! and processor time can be attributed to one engine.

use std::collections::HashMap;
use std::io::Write;
use std::process::{Command, Stdio};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::{Host, IoBackend};

use crate::cgroup::{self, MemoryGroup};
use crate::measurement::{Measurement, Outcome};
use crate::plan::Plan;
use crate::ratio::Ratio;
use crate::record::{Machine, RatioRecord, Record, RunRecord, json_error, write_record};
use crate::subject::{Adapter, url_of};
use crate::trace::Trace;
use crate::watch::Watch;
use crate::workload::Workload;

/// The comparison to run.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// The engines, by name or URL.
    pub engines: Vec<String>,
    /// The index of the baseline in `engines`.
    pub baseline: usize,
    /// The workloads, one after the other.
    pub workloads: Vec<Workload>,
    /// Whether the workloads of a round run one after the other on one load.
    pub has_one_load: bool,
    /// Rounds of each workload.
    pub rounds: usize,
    /// The number of operations for workloads whose writes are synced, if it differs.
    pub commits: Option<u64>,
    /// The sizes of the traces among the workloads; see [`read_traces`](Self::read_traces).
    pub traces: HashMap<String, TraceSize>,
    /// Whether engines are confined to a memory cgroup, where that is possible.
    pub is_confined: bool,
    /// All other settings. Each run replaces the engine and the workload. The directory is the
    /// parent of the runs' directories.
    pub plan: Plan,
}

/// The size of a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceSize {
    /// Records loaded before.
    pub records: u64,
    /// Operations that are replayed.
    pub operations: u64,
    /// Recorded commands that are not replayed.
    pub skipped: u64,
}

/// The outcomes of one engine on one workload.
#[derive(Debug, Clone, Default)]
pub struct Series {
    /// One per round; fewer if the engine cannot do the workload.
    pub measurements: Vec<Measurement>,
    /// Why the engine cannot do the workload, or how it failed.
    pub unsupported: Option<String>,
}

impl Series {
    /// One figure of every round.
    pub fn figures(&self, figure: impl Fn(&Measurement) -> f64) -> Vec<f64> {
        self.measurements.iter().map(figure).collect()
    }

    /// Operations per second, relative to `baseline`.
    pub fn ratio(&self, baseline: &Self) -> Option<Ratio> {
        let speed = |measurement: &Measurement| measurement.ops_per_s;
        Ratio::of(&self.figures(speed), &baseline.figures(speed))
    }
}

impl Comparison {
    /// Refuses an invalid comparison.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check(&self) -> Result<()> {
        if self.engines.is_empty() {
            return Err(Error::invalid("bench", "no engines"));
        }
        self.check_work()
    }

    /// Like [`check`](Self::check), without the engines, which may not be known yet.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check_work(&self) -> Result<()> {
        if self.workloads.is_empty() || self.rounds == 0 {
            return Err(Error::invalid("bench", "no workloads or no rounds"));
        }
        self.loads().try_for_each(|load| Plan::check_all(&self.plans_of(load, "memory:")))
    }

    /// The workloads, grouped by load.
    fn loads(&self) -> std::slice::Chunks<'_, Workload> {
        self.workloads.chunks(if self.has_one_load { self.workloads.len().max(1) } else { 1 })
    }

    /// The plans of the workloads that share a load, without a directory.
    fn plans_of(&self, load: &[Workload], engine: &str) -> Vec<Plan> {
        let plans = load.iter().enumerate().map(|(index, workload)| {
            let follows = load.get(..index).unwrap_or_default().to_vec();
            Plan { follows, ..self.plan_of(workload, engine) }
        });
        plans.collect()
    }

    /// Reads the traces among the workloads. So an invalid one is found before the first run, and
    /// the results can state its size.
    ///
    /// # Errors
    /// Those of [`Trace::read`].
    pub fn read_traces(&mut self) -> Result<()> {
        for workload in &self.workloads {
            let Workload::Replay(file) = workload else { continue };
            let trace = Trace::read(file)?;
            let size = TraceSize {
                records: trace.loaded,
                operations: trace.operations.len() as u64,
                skipped: trace.skipped,
            };
            self.traces.insert(file.clone(), size);
        }
        Ok(())
    }

    /// The plan of a run, without a directory.
    pub fn plan_of(&self, workload: &Workload, engine: &str) -> Plan {
        let mut plan =
            Plan { engine: url_of(engine), workload: workload.clone(), ..self.plan.clone() };
        if let (Some(commits), true) = (self.commits, workload.profile().is_synced) {
            plan.operations = commits;
            plan.warmup = plan.warmup.min(commits / 10);
        }
        if let Workload::Replay(file) = workload
            && let Some(trace) = self.traces.get(file)
        {
            plan.records = trace.records;
            plan.operations = trace.operations;
        }
        plan.fixed()
    }

    /// Runs everything. `json` gets a line for each run and each ratio as soon as it is known,
    /// `report` the results of a workload when its rounds are done, `watch` the progress. Returns
    /// the runs that failed. An engine that fails is left out of later rounds of that workload.
    ///
    /// # Errors
    /// `InvalidArgument`; `Io`; `Corruption` for the first wrong answer, which ends everything.
    pub fn run(
        &self,
        adapters: &[Adapter],
        json: &mut dyn Write,
        watch: &Watch,
        report: &mut dyn FnMut(&Workload, &[Series]) -> Result<()>,
    ) -> Result<Vec<String>> {
        self.check()?;
        let host = Host::system(IoBackend::Auto)?;
        let is_confined = self.is_confined && self.can_confine(watch);
        let machine = Machine::here(&host.env, &self.plan.directory, is_confined);
        write_record(json, &Record::Machine(machine))?;
        for (file, trace) in self.traces.iter().filter(|(_, trace)| trace.skipped > 0) {
            let skipped = trace.skipped;
            let operations = trace.operations;
            watch.note(&format!("{file}: {operations} operations; {skipped} others are left out"));
        }
        let mut failures = Vec::new();
        let ran = self.loads().try_for_each(|load| {
            // For each workload, the results of each engine.
            let mut all = vec![vec![Series::default(); self.engines.len()]; load.len()];
            for round in 0..self.rounds {
                for (index, engine) in self.engines.iter().enumerate() {
                    let own = all.iter_mut().filter_map(|series| series.get_mut(index));
                    let mut own: Vec<&mut Series> = own.collect();
                    if own.iter().all(|own| own.unsupported.is_some()) {
                        load.iter().for_each(|_| watch.skip());
                        continue;
                    }
                    // This includes workloads that the engine cannot do, because the others must be
                    // the same for every engine in every round.
                    let plans = self.plans_of(load, engine);
                    let runs = EngineRuns { engine, plans, round, index, is_confined };
                    let runs = self.run_engine(adapters, &host, watch, runs)?;
                    let able =
                        own.iter_mut().zip(runs).filter(|(own, _)| own.unsupported.is_none());
                    for (own, run) in able {
                        failures.extend(run.failure());
                        write_record(json, &Record::Run(Box::new(run.record.clone())))?;
                        own.unsupported = run.record.unsupported;
                        own.measurements.extend(run.record.measurement);
                    }
                }
            }
            load.iter().zip(&all).try_for_each(|(workload, series)| {
                self.write_ratios(json, workload, series)?;
                report(workload, series)
            })
        });
        // Runs that failed have left their directories.
        host.fs.remove_dir_all(&self.plan.directory)?;
        ran.map(|()| failures)
    }

    /// Runs the workloads of one load, in a directory of its own.
    fn run_engine(
        &self,
        adapters: &[Adapter],
        host: &Host,
        watch: &Watch,
        runs: EngineRuns<'_>,
    ) -> Result<Vec<RunResult>> {
        let EngineRuns { engine, mut plans, round, index, is_confined } = runs;
        let Some(first) = plans.first() else { return Ok(Vec::new()) };
        watch.begin(&format!("{} round {}/{} {engine}", names_of(&plans), round + 1, self.rounds));
        let name = first.workload.to_string().replace(['/', ':'], "_");
        let directory = format!("{}/{name}-{round}-{index}", self.plan.directory);
        host.fs.remove_dir_all(&directory)?;
        plans.iter_mut().for_each(|plan| plan.directory.clone_from(&directory));
        let outcomes = run_in_process(&plans, is_confined);
        host.fs.remove_dir_all(&directory)?;
        let outcomes = outcomes.inspect_err(|_| watch.end("it ends here"))?;
        let result = plans.iter().zip(outcomes).map(|(plan, outcome)| {
            let how = match &outcome {
                Outcome::Measured(measurement) => {
                    format!("{:.0} operations/s", measurement.ops_per_s)
                }
                Outcome::Unsupported { reason } => format!("cannot: {reason}"),
                Outcome::Failed { reason } => format!("FAILED: {reason}"),
            };
            match plans.len() {
                1 => watch.end(&how),
                _ => watch.end(&format!("{} {how}", plan.workload)),
            }
            let is_failure = matches!(outcome, Outcome::Failed { .. });
            let scheme = plan.engine.split(':').next().unwrap_or_default();
            let skips = adapters
                .iter()
                .find(|adapter| adapter.name == scheme)
                .map_or("", |adapter| adapter.skips);
            let record = RunRecord::new(engine, skips, plan, round, outcome);
            RunResult { record, is_failure }
        });
        Ok(result.collect())
    }

    fn can_confine(&self, watch: &Watch) -> bool {
        match MemoryGroup::create(cgroup::limit_bytes(self.plan.memory_bytes)) {
            Ok(_) => true,
            Err(error) => {
                watch.note(&format!("memory is not confined, page cache is free: {error}"));
                false
            }
        }
    }

    fn write_ratios(
        &self,
        json: &mut dyn Write,
        workload: &Workload,
        series: &[Series],
    ) -> Result<()> {
        let (Some(baseline), Some(baseline_series)) =
            (self.engines.get(self.baseline), series.get(self.baseline))
        else {
            return Ok(());
        };
        for (index, (engine, series)) in self.engines.iter().zip(series).enumerate() {
            let is_whole = series.unsupported.is_none() && index != self.baseline;
            if let (Some(ops_per_s), true) = (series.ratio(baseline_series), is_whole) {
                let engine = engine.clone();
                let baseline = baseline.clone();
                let workload = workload.clone();
                let ratio = RatioRecord { workload, engine, baseline, ops_per_s };
                write_record(json, &Record::Ratio(ratio))?;
            }
        }
        Ok(())
    }
}

/// The runs of one engine on one load, in one round.
struct EngineRuns<'a> {
    engine: &'a str,
    plans: Vec<Plan>,
    round: usize,
    /// The index of the engine.
    index: usize,
    is_confined: bool,
}

/// The result of these runs.
struct RunResult {
    record: RunRecord,
    is_failure: bool,
}

impl RunResult {
    /// What failed, and why.
    fn failure(&self) -> Option<String> {
        let RunRecord { engine, workload, unsupported, .. } = &self.record;
        let reason = unsupported.as_deref().filter(|_| self.is_failure)?;
        Some(format!("{engine} on {workload}: {reason}"))
    }
}

/// The names of a load's workloads, shortened if there are many.
fn names_of(plans: &[Plan]) -> String {
    match plans {
        [] => String::new(),
        [only] => only.workload.to_string(),
        [first, others @ ..] => format!("{} and {} more", first.workload, others.len()),
    }
}

/// Runs plans on one load in a new process of this program, by the command `measure`.
fn run_in_process(plans: &[Plan], is_confined: bool) -> Result<Vec<Outcome>> {
    let Some(first) = plans.first() else { return Ok(Vec::new()) };
    let limit_bytes = cgroup::limit_bytes(first.memory_bytes);
    let group = match is_confined {
        true => Some(MemoryGroup::create(limit_bytes)?),
        false => None,
    };
    let mut plans = plans.to_vec();
    let name = group.as_ref().map(MemoryGroup::name);
    plans.iter_mut().for_each(|plan| plan.memory_group.clone_from(&name));
    let program = std::env::current_exe().map_err(|error| Error::io("bench.compare", error))?;
    let output = Command::new(program)
        .arg("measure")
        .arg(serde_json::to_string(&plans).map_err(json_error)?)
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| Error::io("bench.compare", error))?;
    if output.status.success() {
        return serde_json::from_slice(&output.stdout).map_err(json_error);
    }
    let all = |outcome: Outcome| Ok(vec![outcome; plans.len()]);
    if group.is_some_and(|group| group.was_exhausted()) {
        let reason = format!("it needs more than the {} MiB of its group", limit_bytes >> 20);
        return all(Outcome::Unsupported { reason });
    }
    let status = output.status;
    if status.code() != Some(EXIT_OF_AN_ERROR) {
        // A panic or a signal, caused by the engine's own code.
        return all(Outcome::Failed { reason: format!("its process ended with {status}") });
    }
    Err(Error::new(
        ErrorKind::Io,
        "bench.compare",
        format!("the run of {} on {} ended everything; see above", first.engine, names_of(&plans)),
    ))
}

/// The exit code of this program after an error that it has printed.
const EXIT_OF_AN_ERROR: i32 = 1;
