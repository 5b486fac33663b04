//! [`ServerArgs`]: the command line of `ferrokit-bench server`.

use std::collections::HashMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::ArgPredicate;
use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::{Host, IoBackend};

use super::command::Workload;
use super::grpc;
use super::limits::raise_descriptors;
use super::loads::{self, LoadArgs};
use super::locate::{BASELINE, Programs};
use super::output::{ServerSeries, introduce, json_file};
use super::plan::ServerPlan;
use super::product::Product;
use super::rounds::{Interleaved, Rounds};
use super::stop::Stop;
use super::subject::Subject;
use crate::distribution::Distribution;
use crate::plan::Promise;
use crate::record::{Machine, Record, write_record};

/// File descriptors in addition to those of the connections.
const SPARE_DESCRIPTORS: u64 = 256;
const ROUNDS_MAX: usize = 1000;
const OPERATIONS: u64 = 500_000;

/// What `ferrokit-bench server` is told.
#[derive(Debug, Args)]
pub struct ServerArgs {
    /// The servers, separated by commas: ferrokit (with each --engine), ferrokit:ENGINE, redis,
    /// valkey, kvrocks, memcached. Or those of gRPC: node, client, node-cluster, client-cluster, one-range,
    /// two-ranges and embedded (engines as for ferrokit), etcd, etcd-cluster, empty-grpc. A server
    /// that is not installed is skipped.
    #[arg(long, value_delimiter = ',', default_value = "ferrokit,redis,valkey,memcached")]
    servers: Vec<String>,
    /// The engines of ferrokit, by name or URL without a path, separated by commas. With --loads,
    /// the default is hybridlog.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "memory,lsm",
        default_value_if("loads", ArgPredicate::IsPresent, "hybridlog")
    )]
    engine: Vec<String>,
    /// The commands that the clients send.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "set,get",
        conflicts_with = "loads"
    )]
    commands: Vec<Workload>,
    /// Connections, all client threads together.
    #[arg(long, value_delimiter = ',', default_value = "50")]
    connections: Vec<usize>,
    /// Requests in flight on each connection.
    #[arg(long, value_delimiter = ',', default_value = "1,16")]
    pipeline: Vec<usize>,
    /// Measured operations in each run [default: 500000; with --loads 100000, or 50000 without a
    /// pipeline].
    #[arg(long)]
    operations: Option<u64>,
    /// Records loaded before each run.
    #[arg(long, default_value_t = 100_000)]
    records: u64,
    /// Bytes of a value. Keys have 16. Several sizes are separated by commas; with --loads, a last
    /// table then has the geometric mean at each.
    #[arg(long, value_delimiter = ',', default_value = "100")]
    value_size: Vec<usize>,
    /// The distribution of accesses over records.
    #[arg(long, value_enum, default_value = "uniform")]
    distribution: Distribution,
    /// What an answered write survives: nothing, the end of the process, or a power failure
    /// [default: memory; synced for the servers of gRPC; with --loads os, synced every second].
    #[arg(long, value_enum)]
    durability: Option<Promise>,
    /// Rounds of each command. The table has the medians.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The seed of data and requests.
    #[arg(long, default_value_t = 42)]
    seed: u64,
    /// Operations per second, begun at fixed times. "none" is as many as the server answers.
    #[arg(long, value_delimiter = ',', default_value = "none", value_parser = parse_rate)]
    rate: Vec<Rate>,
    /// The server that the others are compared with [default: redis if it is installed, or the
    /// first; with --loads the best peer in each].
    #[arg(long, value_name = "NAME")]
    baseline: Option<String>,
    /// Threads of the client.
    #[arg(long, default_value_t = 1, conflicts_with = "loads")]
    client_threads: usize,
    #[command(flatten)]
    programs: Programs,
    /// The program of ferrokit's node [default: the one beside this program].
    #[arg(long, value_name = "PATH")]
    ferrokit_node: Option<PathBuf>,
    /// Adds to a server's command line, and can be repeated: redis="--io-threads 2".
    #[arg(long, value_name = "SERVER=ARGUMENTS", value_parser = parse_arguments)]
    server_args: Vec<(String, Vec<String>)>,
    /// A file for the results, one JSON object per line. An existing file is replaced.
    #[arg(long)]
    json: Option<String>,
    /// The parent of the runs' directories, which are removed after each run.
    #[arg(long, default_value_t = default_directory())]
    directory: String,
    #[command(flatten)]
    loads: LoadArgs,
}

/// Operations per second, if they are bounded.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Rate(Option<f64>);

fn parse_rate(text: &str) -> Result<Rate, String> {
    match text {
        "none" => Ok(Rate(None)),
        _ => match text.parse() {
            Ok(rate) if rate > 0.0 => Ok(Rate(Some(rate))),
            _ => Err("a rate is a number of operations per second, or none".to_owned()),
        },
    }
}

fn parse_arguments(text: &str) -> Result<(String, Vec<String>), String> {
    let (name, words) = text.split_once('=').ok_or("as in redis=\"--io-threads 2\"")?;
    Ok((name.to_owned(), words.split_whitespace().map(str::to_owned).collect()))
}

pub(super) fn default_directory() -> String {
    std::env::temp_dir().join("ferrokit-bench").to_string_lossy().into_owned()
}

impl ServerArgs {
    /// Runs the comparison.
    ///
    /// # Errors
    /// `InvalidArgument` for invalid options, `NotFound` if no server is installed; the error of
    /// the first run that fails.
    pub fn run(&self) -> Result<()> {
        if !(1..=ROUNDS_MAX).contains(&self.rounds) {
            let message = format!("--rounds {} is not in 1 to {ROUNDS_MAX}", self.rounds);
            return Err(Error::invalid("bench.server", message));
        }
        self.programs.check(&self.servers, "--servers")?;
        // A load has its own commands, and takes only the sizes from a plan.
        let plans =
            self.plans(if self.loads.are_given() { &[Workload::Set] } else { &self.commands });
        match self.loads.are_given() {
            true => self.loads.check(&plans)?,
            false => plans.iter().try_for_each(ServerPlan::check)?,
        }
        let connections = plans.iter().map(|plan| plan.connections).max().unwrap_or(0) as u64;
        raise_descriptors(connections + SPARE_DESCRIPTORS)?;
        let host = Host::system(IoBackend::Auto)?;
        let parent = std::path::absolute(&self.directory)
            .map_err(|error| Error::io("bench.server", error).with_file(&self.directory))?;
        let directory = parent.join(format!("server-{}", std::process::id()));
        let done = match self.is_grpc() {
            _ if self.loads.are_given() => self.run_loads(&host, &directory, &plans),
            true => self.run_grpc(&host, &directory),
            false => self.run_plans(&host, &directory, plans),
        };
        remove_if_empty(&directory);
        remove_if_empty(&parent);
        done
    }

    fn is_grpc(&self) -> bool {
        self.servers.iter().any(|name| grpc::Kind::from_name(split_engine(name).0).is_some())
    }

    fn durability(&self) -> Promise {
        match self.durability {
            Some(promise) => promise,
            None if self.loads.are_given() => Promise::Os,
            None if self.is_grpc() => Promise::Synced,
            None => Promise::Memory,
        }
    }

    fn operations(&self, pipeline: usize) -> u64 {
        match self.operations {
            Some(operations) => operations,
            None if self.loads.are_given() => loads::default_operations(pipeline),
            None => OPERATIONS,
        }
    }

    fn run_loads(&self, host: &Host, directory: &Path, plans: &[ServerPlan]) -> Result<()> {
        if self.is_grpc() {
            return Err(Error::invalid("bench.server", "--loads is not for the servers of gRPC"));
        }
        let subjects = self.subjects(host, &directory.join("engine").display().to_string())?;
        let subjects = self.loads.prepare(subjects);
        let baseline = self.baseline(subjects.iter().map(|it| it.name.as_str()).collect())?;
        let (mut json, stop) = self.begin(host, directory)?;
        if let Some(plan) = plans.first() {
            subjects.iter().try_for_each(|subject| introduce(&mut json, subject, plan))?;
        }
        let has_baseline = self.baseline.is_some() || subjects[baseline].name == BASELINE;
        let comparison = loads::Comparison {
            env: &host.env,
            stop: &stop,
            options: &self.loads,
            subjects: &subjects,
            baseline: has_baseline.then_some(baseline),
            rounds: self.rounds,
            directory,
        };
        let mut sweeps = plans.chunks(self.value_size.len());
        sweeps.try_for_each(|sweep| comparison.run(sweep, &mut json))
    }

    fn run_plans(&self, host: &Host, directory: &Path, plans: Vec<ServerPlan>) -> Result<()> {
        if self.commands.contains(&Workload::Commit) {
            return Err(Error::invalid("bench.server", "commit is for node and embedded"));
        }
        let subjects = self.subjects(host, &directory.join("engine").display().to_string())?;
        let baseline = self.baseline(subjects.iter().map(|it| it.name.as_str()).collect())?;
        let (mut json, stop) = self.begin(host, directory)?;
        if let Some(plan) = plans.first() {
            subjects.iter().try_for_each(|subject| introduce(&mut json, subject, plan))?;
        }
        let rounds = Rounds {
            subjects,
            baseline,
            plans,
            rounds: self.rounds,
            directory: directory.to_owned(),
        };
        rounds.run(&host.env, &stop, &mut json, &mut |table| println!("{}", table.trim_end()))
    }

    fn run_grpc(&self, host: &Host, directory: &Path) -> Result<()> {
        if self.programs.baseline()?.is_some() {
            return Err(Error::invalid(
                "bench.server",
                "--baseline-server is not for the servers of gRPC",
            ));
        }
        let selection = grpc::Selection {
            engines: &self.engine,
            node: self.ferrokit_node.as_deref(),
            extra: self.extra_arguments()?,
            promise: self.durability(),
            scratch: directory.join("engine").display().to_string(),
        };
        let subjects = selection.subjects(host, &self.servers)?;
        let baseline = self.baseline(subjects.iter().map(|it| it.name.as_str()).collect())?;
        let (mut json, stop) = self.begin(host, directory)?;
        if let Some(plan) = self.plans(&self.commands).first() {
            subjects.iter().for_each(|it| println!("  {}: {}", it.name, it.settings(plan)));
        }
        for &workload in &self.commands {
            for plan in &self.plans(&[workload]) {
                let mut all: Vec<_> = subjects
                    .iter()
                    .map(|it| ServerSeries::new(&it.name, it.settings(plan)))
                    .collect();
                let run =
                    |index: usize| subjects[index].measure(host, workload, plan, directory, &stop);
                let interleaved =
                    Interleaved { workload: workload.name(), plan, rounds: self.rounds, baseline };
                println!("{}", interleaved.run(&mut all, &mut json, &run)?.trim_end());
            }
        }
        Ok(())
    }

    /// Begins both outputs, and takes over the signals.
    fn begin(&self, host: &Host, directory: &Path) -> Result<(Box<dyn Write>, Stop)> {
        let mut json = json_file(self.json.as_deref())?;
        let parent = directory.parent().unwrap_or(directory).display().to_string();
        write_record(&mut json, &Record::Machine(Machine::here(&host.env, &parent, false)))?;
        let stop = Stop::on_signals(&host.env)?;
        let figures = if self.rounds == 1 { "one round" } else { "medians of the rounds" };
        println!("{figures}; the servers:");
        Ok((json, stop))
    }

    /// Plans that differ only in the size of their values follow each other.
    fn plans(&self, workloads: &[Workload]) -> Vec<ServerPlan> {
        let mut plans = Vec::new();
        for command in workloads.iter().map(|workload| workload.command()) {
            for &connections in &self.connections {
                for &pipeline in &self.pipeline {
                    for rate in &self.rate {
                        plans.extend(self.value_size.iter().map(|&value_bytes| ServerPlan {
                            command,
                            connections,
                            pipeline,
                            rate_per_s: rate.0,
                            operations: self.operations(pipeline),
                            threads: self.client_threads,
                            records: self.records,
                            value_bytes,
                            distribution: self.distribution,
                            durability: self.durability(),
                            seed: self.seed,
                        }));
                    }
                }
            }
        }
        plans
    }

    /// The servers that are installed and support the durability. The others are reported.
    fn subjects(&self, host: &Host, scratch: &str) -> Result<Vec<Subject>> {
        let extra = self.extra_arguments()?;
        let mut subjects: Vec<Subject> = Vec::new();
        for name in &self.servers {
            let (product_name, engine) = split_engine(name);
            let product = Product::from_name(product_name)
                .filter(|product| engine.is_none() || *product == Product::Ferrokit)
                .ok_or_else(|| unknown(name))?;
            let Some(program) = self.programs.find(product)? else {
                println!("{name}: absent ({} is not installed)", product.program());
                continue;
            };
            let engines: Vec<Option<&str>> = match (product, engine) {
                (_, Some(engine)) => vec![Some(engine)],
                (Product::Ferrokit, None) => {
                    self.engine.iter().map(|engine| Some(engine.as_str())).collect()
                }
                _ => vec![None],
            };
            let arguments = extra.get(product_name).copied().unwrap_or_default();
            for engine in engines {
                let program = program.clone();
                match Subject::of_product(
                    host,
                    product,
                    program,
                    engine,
                    self.durability(),
                    scratch,
                ) {
                    Ok(subject) if subjects.iter().any(|other| other.name == subject.name) => {
                        let message = format!("{} is named twice", subject.name);
                        return Err(Error::invalid("bench.server", message));
                    }
                    Ok(subject) => subjects.push(subject.with_arguments(arguments)),
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        let engine = engine.map_or(String::new(), |engine| format!(":{engine}"));
                        let promise = self.durability().name();
                        println!(
                            "{product_name}{engine}: cannot keep durability {promise}: {error}"
                        );
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        subjects.extend(self.other_build(&subjects)?);
        Ok(subjects)
    }

    /// The additional arguments by server. Each must belong to a server of this run.
    fn extra_arguments(&self) -> Result<HashMap<&str, &[String]>> {
        let mut extra = HashMap::new();
        for (name, words) in &self.server_args {
            let is_named = |server: &String| server.split(':').next() == Some(name);
            if !self.servers.iter().any(is_named) || extra.insert(&name[..], &words[..]).is_some() {
                let message = format!("--server-args {name}=: once, for one of the --servers");
                return Err(Error::invalid("bench.server", message));
            }
        }
        Ok(extra)
    }

    /// The build of --baseline-server, with the settings of the one ferrokit among `subjects`.
    fn other_build(&self, subjects: &[Subject]) -> Result<Option<Subject>> {
        let Some(program) = self.programs.baseline()? else { return Ok(None) };
        let mut own = subjects.iter().filter(|subject| subject.product == Product::Ferrokit);
        match (own.next(), own.next()) {
            (Some(own), None) => Ok(Some(own.with_program(BASELINE, program))),
            _ => Err(Error::invalid(
                "bench.server",
                "--baseline-server needs ferrokit with one --engine",
            )),
        }
    }

    fn baseline(&self, names: Vec<&str>) -> Result<usize> {
        if names.is_empty() {
            return Err(Error::new(
                ErrorKind::NotFound,
                "bench.server",
                "none of the servers is there; build ferrokit's with `cargo build --profile dist \
                 -p ferrokit-server -p ferrokit-node`",
            ));
        }
        let index_of = |name: &str| names.iter().position(|other| *other == name);
        match &self.baseline {
            None => Ok(index_of(BASELINE).or(index_of("redis")).unwrap_or(0)),
            Some(name) => index_of(name).ok_or_else(|| {
                let message = format!("--baseline {name} is none of {}", names.join(", "));
                Error::invalid("bench.server", message)
            }),
        }
    }
}

/// Splits `ferrokit:lsm` into the server and its engine.
pub(super) fn split_engine(name: &str) -> (&str, Option<&str>) {
    name.split_once(':').map_or((name, None), |(server, engine)| (server, Some(engine)))
}

fn unknown(name: &str) -> Error {
    let message = format!(
        "\"{name}\" is no server; there are ferrokit, ferrokit:ENGINE, redis, valkey, kvrocks, \
         memcached, {}",
        grpc::Kind::names()
    );
    Error::invalid("bench.server", message)
}

pub(crate) fn remove_if_empty(directory: &Path) {
    // Another run may still use the directory.
    let _ = std::fs::remove_dir(directory);
}
