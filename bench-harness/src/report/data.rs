//! [`Report`]: the results, ordered by workload and engine.

use ferrokit_engine::{Error, Result};

use super::figures;
use super::input::Input;
use super::servers::ServerLoad;
use super::tables::Table;
use super::words::phrases;
use crate::measurement::Measurement;
use crate::ratio::{Ratio, TableRatio, median, ratio_of_medians};
use crate::record::{Machine, Parameters, RunRecord};

/// The content of a report.
pub(super) struct Report {
    /// Its title.
    pub(super) title: String,
    /// Where and how it was measured: one for each measuring process.
    pub(super) machines: Vec<Machine>,
    /// The engines, in the order they come in.
    pub(super) engines: Vec<Engine>,
    /// The index of the engine that the others are compared with.
    pub(super) baseline: usize,
    /// The workloads, each with its parameters, in the order they come in.
    pub(super) groups: Vec<Group>,
    /// The servers.
    pub(super) servers: Vec<Engine>,
    /// Which of them the others are relative to.
    pub(super) server_baseline: usize,
    /// The ways that servers were driven.
    pub(super) drives: Vec<ServerLoad>,
    /// The named figures: a title and a table for each benchmark.
    pub(super) figures: Vec<(String, Table)>,
}

/// An engine or a server.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Engine {
    /// Its name.
    pub(super) name: String,
    /// Its settings, each once.
    pub(super) settings: Vec<String>,
    /// Cases of the conformance suite that its adapter does not pass.
    pub(super) skipped_cases: String,
}

/// The runs with the same workload and parameters.
pub(super) struct Group {
    /// The workload's name.
    pub(super) workload: String,
    /// The same in words.
    pub(super) summary: String,
    /// Its parameters.
    pub(super) parameters: Parameters,
    /// The parameters in which it differs from other groups of its workload.
    pub(super) variant: String,
    /// One per engine that was asked for, in the engines' order.
    pub(super) series: Vec<Series>,
}

/// The time of a run: measuring process and round. Runs with the same moment were interleaved.
pub(super) type Moment = (usize, usize);

/// The runs of one engine in a group.
#[derive(Default)]
pub(super) struct Series {
    /// The engine's place in [`Report::engines`].
    pub(super) engine: usize,
    /// The runs.
    pub(super) runs: Vec<(Moment, Measurement)>,
    /// Why there are no runs.
    pub(super) unsupported: Option<String>,
}

/// A figure over the rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Spread {
    /// Its median.
    pub(super) median: f64,
    /// Its least value.
    pub(super) min: f64,
    /// Its greatest.
    pub(super) max: f64,
}

impl Spread {
    /// Summarises the figures; `None` if there are none.
    pub(super) fn of(figures: &[f64]) -> Option<Self> {
        Some(Self {
            median: median(figures)?,
            min: figures.iter().copied().fold(f64::INFINITY, f64::min),
            max: figures.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        })
    }
}

/// The ratio of the medians of `own` and `baseline`. Its spread is that of their common moments.
/// Without any, it has no rounds.
pub(super) fn ratio_of(own: &[(Moment, f64)], baseline: &[(Moment, f64)]) -> Option<TableRatio> {
    let figures =
        |runs: &[(Moment, f64)]| -> Vec<f64> { runs.iter().map(|(_, figure)| *figure).collect() };
    let of_medians = ratio_of_medians(&figures(own), &figures(baseline))?;
    let at = |moment: Moment| baseline.iter().find(|(other, _)| *other == moment);
    let pairs = own.iter().filter_map(|(moment, figure)| Some((*figure, at(*moment)?.1)));
    let (own, baseline): (Vec<f64>, Vec<f64>) = pairs.unzip();
    let no_rounds = Ratio { median: of_medians, min: of_medians, max: of_medians, rounds: 0 };
    let by_round = Ratio::of(&own, &baseline).unwrap_or(no_rounds);
    Some(TableRatio { of_medians, by_round })
}

impl Series {
    /// A figure over the rounds.
    pub(super) fn spread(&self, figure: impl Fn(&Measurement) -> f64) -> Option<Spread> {
        let figures: Vec<f64> = self.runs.iter().map(|(_, run)| figure(run)).collect();
        Spread::of(&figures)
    }

    /// Its median.
    pub(super) fn median(&self, figure: impl Fn(&Measurement) -> f64) -> Option<f64> {
        self.spread(figure).map(|spread| spread.median)
    }

    /// The run whose throughput is the median, or next to it.
    pub(super) fn typical(&self) -> Option<&Measurement> {
        let mut runs: Vec<&Measurement> = self.runs.iter().map(|(_, run)| run).collect();
        runs.sort_by(|one, other| one.ops_per_s.total_cmp(&other.ops_per_s));
        runs.get(runs.len() / 2).copied()
    }

    /// The median over the rounds at each quantile of the latency curve that all rounds have.
    pub(super) fn latency_curve(&self) -> Vec<(f64, f64)> {
        let Some((_, first)) = self.runs.first() else { return Vec::new() };
        let at = |quantile: f64| {
            let found = self.runs.iter().map(|(_, run)| {
                let point = run.latency_curve.iter().find(|(other, _)| *other == quantile);
                point.map(|(_, latency)| *latency as f64)
            });
            Some((quantile, median(&found.collect::<Option<Vec<f64>>>()?)?))
        };
        first.latency_curve.iter().filter_map(|(quantile, _)| at(*quantile)).collect()
    }

    fn speeds(&self) -> Vec<(Moment, f64)> {
        self.runs.iter().map(|(moment, run)| (*moment, run.ops_per_s)).collect()
    }
}

impl Group {
    /// Operations per second of a series, relative to the baseline.
    pub(super) fn ratio(&self, series: &Series, baseline: usize) -> Option<TableRatio> {
        let baseline = self.series.iter().find(|series| series.engine == baseline)?;
        ratio_of(&series.speeds(), &baseline.speeds())
    }

    /// The most rounds that a series has.
    pub(super) fn rounds(&self) -> usize {
        self.series.iter().map(|series| series.runs.len()).max().unwrap_or(0)
    }

    /// Its name with its variant.
    pub(super) fn name(&self) -> String {
        match self.variant.is_empty() {
            true => self.workload.clone(),
            false => format!("{} · {}", self.workload, self.variant),
        }
    }
}

impl Report {
    /// Builds the report from the input. The baseline is the one named, else that of the input,
    /// else the first.
    ///
    /// # Errors
    /// `InvalidArgument` if there are no measurements, or none of the baseline named.
    pub(super) fn of(input: &Input, title: &str, baseline: Option<&str>) -> Result<Self> {
        if input.runs.is_empty() && input.servers.is_empty() && input.figures.is_empty() {
            return Err(Error::invalid("bench.report", "the files hold no measurements"));
        }
        let mut report = Self {
            title: title.to_owned(),
            machines: input.machines.clone(),
            engines: Vec::new(),
            baseline: 0,
            groups: Vec::new(),
            servers: Vec::new(),
            server_baseline: 0,
            drives: Vec::new(),
            figures: figures::tables(&input.figures),
        };
        for (process, run) in &input.runs {
            report.add_run(*process, run);
        }
        report.gather_groups();
        report.tell_groups_apart();
        (report.servers, report.drives) = ServerLoad::all_of(&input.servers);
        let place = |engines: &[Engine], name: Option<&str>| {
            engines.iter().position(|engine| Some(engine.name.as_str()) == name)
        };
        let in_engines = place(&report.engines, baseline.or(input.baseline.as_deref()));
        let in_servers = place(&report.servers, baseline.or(input.server_baseline.as_deref()));
        if let (Some(name), None, None) = (baseline, in_engines, in_servers) {
            let message = format!("--baseline {name} is none of the engines");
            return Err(Error::invalid("bench.report", message));
        }
        report.baseline = in_engines.unwrap_or(0);
        report.server_baseline = in_servers.unwrap_or(0);
        Ok(report)
    }

    fn add_run(&mut self, process: usize, run: &RunRecord) {
        let moment = (process, run.round);
        let group = self.group(run);
        // If an engine takes part twice in a round, it counts as two. That is how noise is
        // measured.
        let mut name = run.engine.clone();
        for occurrence in 2.. {
            let engine = self.engines.iter().position(|engine| engine.name == name);
            let is_taken = engine.is_some_and(|engine| {
                self.groups.get(group).is_some_and(|group| {
                    let own = group.series.iter().find(|series| series.engine == engine);
                    own.is_some_and(|own| own.runs.iter().any(|(other, _)| *other == moment))
                })
            });
            if !is_taken {
                break;
            }
            name = format!("{} ({occurrence})", run.engine);
        }
        let engine = note_engine(
            &mut self.engines,
            &name,
            run.measurement.as_ref().map(|measurement| measurement.settings.as_str()),
            &run.skipped_cases,
        );
        let Some(group) = self.groups.get_mut(group) else { return };
        let place = group.series.partition_point(|series| series.engine < engine);
        if group.series.get(place).is_none_or(|series| series.engine != engine) {
            group.series.insert(place, Series { engine, ..Series::default() });
        }
        let Some(series) = group.series.get_mut(place) else { return };
        match &run.measurement {
            Some(measurement) => series.runs.push((moment, measurement.clone())),
            None => series.unsupported = run.unsupported.clone(),
        }
    }

    fn group(&mut self, run: &RunRecord) -> usize {
        let workload = run.workload.to_string();
        let found = self
            .groups
            .iter()
            .position(|group| group.workload == workload && group.parameters == run.parameters);
        found.unwrap_or_else(|| {
            self.groups.push(Group {
                workload,
                summary: run.summary.clone(),
                parameters: run.parameters.clone(),
                variant: String::new(),
                series: Vec::new(),
            });
            self.groups.len() - 1
        })
    }

    /// Groups of the same workload come together, in the place of the first.
    fn gather_groups(&mut self) {
        let names: Vec<String> = self.groups.iter().map(|group| group.workload.clone()).collect();
        self.groups.sort_by_key(|group| names.iter().position(|name| *name == group.workload));
    }

    /// Finds the parameters in which groups of the same workload differ.
    fn tell_groups_apart(&mut self) {
        let all: Vec<(String, Vec<String>)> = self
            .groups
            .iter()
            .map(|group| (group.workload.clone(), phrases(&group.parameters)))
            .collect();
        for (group, (workload, own)) in self.groups.iter_mut().zip(&all) {
            let differs = |at: usize| {
                let others = all.iter().filter(|(other, _)| other == workload);
                others.into_iter().any(|(_, other)| other.get(at) != own.get(at))
            };
            let telling = own.iter().enumerate().filter(|(at, _)| differs(*at));
            let telling: Vec<&str> = telling.map(|(_, phrase)| phrase.as_str()).collect();
            group.variant = telling.join(", ");
        }
    }

    /// An engine's name.
    pub(super) fn engine_name(&self, engine: usize) -> &str {
        self.engines.get(engine).map_or("", |engine| engine.name.as_str())
    }
}

/// The index of an engine in a list. A new engine, and new settings, are added.
pub(super) fn note_engine(
    engines: &mut Vec<Engine>,
    name: &str,
    settings: Option<&str>,
    skipped_cases: &str,
) -> usize {
    let found = engines.iter().position(|engine| engine.name == name);
    let place = found.unwrap_or_else(|| {
        engines.push(Engine {
            name: name.to_owned(),
            settings: Vec::new(),
            skipped_cases: skipped_cases.to_owned(),
        });
        engines.len() - 1
    });
    if let (Some(settings), Some(engine)) = (settings, engines.get_mut(place))
        && !engine.settings.iter().any(|other| other == settings)
    {
        engine.settings.push(settings.to_owned());
    }
    place
}

/// The style sheet's class for the colour of an engine.
pub(super) fn colour(engine: usize) -> String {
    let dashes = if engine >= COLOURS { " dashed" } else { "" };
    format!("c{}{dashes}", engine % COLOURS)
}

/// The number of colours in the style sheet. Further engines reuse them with dashed lines.
const COLOURS: usize = 8;
