//! `ferrokit-bench specification`: Redis' own benchmarks, for each second of the server's CPU.
//!
//! | module | subject |
//! |---|---|
//! | `benchmark` | a file of the specification |
//! | `scaling` | how it is made smaller |
//! | `memtier` | the client that those files are written for |

mod benchmark;
mod memtier;
mod scaling;

use std::path::PathBuf;

use clap::{Args, value_parser};
use ferrokit_engine::{Error, ErrorKind, Result};

use self::benchmark::Benchmark;
use self::memtier::Memtier;
use super::check::wrong_answer;
use super::control::Control;
use super::locate::locate_program;
use super::network::isolate;
use super::product::Product;
use super::testbed::{ENGINE, Instance, NO_REWRITES, Program, Testbed, TestbedArgs};
use crate::contest::{cpu_rate_of, failure};

/// The most keys or elements that a benchmark gets at scale 1.
const SIZE_MAX: usize = 100_000;

#[derive(Debug, Args)]
pub(crate) struct SpecificationArgs {
    /// The folder `test-suites` of github.com/redis/redis-benchmarks-specification.
    #[arg(long, value_name = "PATH")]
    suites: PathBuf,
    /// The program memtier_benchmark [default: the one on the PATH].
    #[arg(long, value_name = "PATH")]
    memtier: Option<PathBuf>,
    /// Only the benchmarks whose names contain one of these texts, separated by commas.
    #[arg(long, value_name = "TEXT", value_delimiter = ',')]
    only: Vec<String>,
    /// Only one in so many benchmarks, in the order of their names.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    every: u16,
    /// The engine of ferrokit. Its path is relative to each server's directory.
    #[arg(long, value_name = "URL", default_value = ENGINE)]
    engine: String,
    #[command(flatten)]
    testbed: TestbedArgs,
}

/// How a benchmark has ended.
enum Ending {
    Measured,
    /// It does not fit this command, or a peer cannot run it.
    LeftOut(String),
    /// Only ferrokit cannot run it, or its process has ended.
    Failed(Error),
}

impl SpecificationArgs {
    pub(crate) fn run(&self) -> Result<()> {
        if self.testbed.contest.seed.is_some() {
            return Err(Error::invalid("bench", "--seed has no effect: memtier has its own"));
        }
        let files = self.files()?;
        let program = self.memtier_program()?;
        // A foreign file may name any host.
        isolate()?;
        let name = "Redis' benchmarks";
        let testbed = Testbed::new(&self.testbed, name, &["redis"], &self.engine)?;
        let contest = &testbed.contest;
        let memtier = Memtier { contest, program };
        // A wrong file should not end the run after an hour.
        let read =
            |(_, path): &(_, PathBuf)| Benchmark::read(path, contest.scaled(SIZE_MAX) as u64);
        let benchmarks = files.iter().map(read).collect::<Result<Vec<_>>>()?;
        let mut figures = Vec::new();
        let mut failures = Vec::new();
        for ((name, _), benchmark) in files.iter().zip(benchmarks) {
            let ending = match benchmark {
                Ok(benchmark) => measure(&testbed, &memtier, name, &benchmark)?,
                Err(why) => Ending::LeftOut(why.to_owned()),
            };
            match ending {
                Ending::Measured => figures.push(cpu_rate_of(name)),
                Ending::LeftOut(why) => println!("left out: {name}: {why}"),
                Ending::Failed(error) => failures.push(format!("{name}: {error}")),
            }
        }
        if !figures.is_empty() {
            let mean = format!("geometric mean of {} benchmarks, ops/cpu-s", figures.len());
            let note_mean = |it: &Program| contest.note_mean(&mean, &figures, it.name);
            contest.part(&|| testbed.programs.iter().try_for_each(note_mean))?;
        }
        if !failures.is_empty() {
            return Err(failure(format!("ferrokit cannot run these:\n{}", failures.join("\n"))));
        }
        if figures.is_empty() { Err(failure("all benchmarks were left out")) } else { Ok(()) }
    }

    /// The chosen benchmarks, by their names.
    fn files(&self) -> Result<Vec<(String, PathBuf)>> {
        let mut files = benchmark::list(&self.suites)?;
        files.retain(|(name, _)| {
            self.only.is_empty() || self.only.iter().any(|it| name.contains(it))
        });
        if files.is_empty() {
            let message = format!("{} has no such benchmark", self.suites.display());
            return Err(Error::invalid("bench", message));
        }
        Ok(files.into_iter().step_by(self.every.into()).collect())
    }

    fn memtier_program(&self) -> Result<PathBuf> {
        let found = self.memtier.clone().or_else(|| locate_program("memtier_benchmark"));
        // It runs in a directory of its own.
        let program = found.and_then(|path| path.canonicalize().ok());
        program.ok_or_else(|| failure("memtier_benchmark is not there; name it with --memtier"))
    }
}

/// Notes the figures only if all servers have one in each round.
fn measure(
    testbed: &Testbed,
    memtier: &Memtier<'_>,
    name: &str,
    benchmark: &Benchmark,
) -> Result<Ending> {
    let contest = &testbed.contest;
    let mut rates = Vec::new();
    let mut own_failure = None;
    for (round, index) in contest.turns(testbed.programs.len()) {
        let program = &testbed.programs[index];
        let is_peer = program.product != Product::Ferrokit;
        // Many loads use up their data, so each turn has a new server.
        let server = testbed.start(program, if is_peer { &NO_REWRITES } else { &[] })?;
        match rate_on(testbed, &server, memtier, benchmark) {
            Ok(rate) => rates.push((contest.turn(round, program.name), rate)),
            Err(error) if error.kind() == ErrorKind::Closed => return Err(error),
            Err(error) if is_peer => {
                return Ok(Ending::LeftOut(format!("{} cannot run it: {error}", program.name)));
            }
            Err(error) => match server.check_alive() {
                Ok(()) => own_failure = Some(error),
                // No failure of the peer excuses that.
                Err(end) => return Ok(Ending::Failed(end)),
            },
        }
    }
    if let Some(error) = own_failure {
        return Ok(Ending::Failed(error));
    }
    rates.iter().try_for_each(|(turn, rate)| turn.note_cpu_rate(name, *rate))?;
    Ok(Ending::Measured)
}

/// Fills an empty server, and returns the requests for each second of its CPU.
fn rate_on(
    testbed: &Testbed,
    server: &Instance<'_>,
    memtier: &Memtier<'_>,
    benchmark: &Benchmark,
) -> Result<f64> {
    let mut control = server.control()?;
    send_all(&mut control, &benchmark.settings)?;
    if let Some(arguments) = &benchmark.preload {
        memtier.run(server.address, arguments)?;
    }
    send_all(&mut control, &benchmark.commands)?;
    server.rest()?;
    let mut requests = 0;
    let cpu_s = testbed.cost(std::slice::from_ref(server), &mut || {
        requests = memtier.run(server.address, &benchmark.load)?;
        Ok(())
    })?;
    // memtier counts them as answers.
    match server.figure("stats", "total_error_replies")? {
        0.0 => Ok(requests as f64 / cpu_s),
        errors => Err(wrong_answer(format!("{errors} requests got an error"))),
    }
}

fn send_all(control: &mut Control, commands: &[Vec<String>]) -> Result<()> {
    for command in commands {
        let words: Vec<&[u8]> = command.iter().map(String::as_bytes).collect();
        control.call(&vec!["?"; words.len()].join(" "), &words)?;
    }
    Ok(())
}
