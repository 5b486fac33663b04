//! `ferrokit-bench hashing`: `dash` beside hash maps that persist nothing, and beside durable stores.
//!
//! Unlike the workloads of `compare`, these have values as short as 8 bytes, and read no clock for
//! single operations. The maps and LMDB take part if the program has their adapters.

mod run;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use clap::{Args, ValueEnum};
use ferrokit_engine::{Error, Result};

use crate::contest::{Contest, ContestArgs, Scratch, failure};
use crate::record::json_error;
use crate::server::raw::die_with_parent;
use crate::subject::{Adapter, url_of};
pub(crate) use run::Run;
use run::{Figures, Task};

const KEYS: usize = 5_000_000;
const EMULATED: &str = "dash:?backend=emulated&capacity=64GiB";
const FILE: &str = "dash:?backend=file&capacity=64GiB";

#[derive(Debug, Args)]
pub(crate) struct HashingArgs {
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "speed,synced,opening")]
    parts: Vec<Part>,
    /// Like --directory, on a file system in memory. It stands in for persistent memory.
    #[arg(long, default_value = "/dev/shm/ferrokit-bench")]
    memory_directory: String,
    #[command(flatten)]
    contest: ContestArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// Inserts and searches of 5 million keys by 2 threads, in memory.
    Speed,
    /// Synced inserts of 32 writers, on a disk.
    Synced,
    /// The time to the first read after kill -9, in memory and on a disk.
    Opening,
}

impl HashingArgs {
    pub(crate) fn run(&self, adapters: &[Adapter]) -> Result<()> {
        let contest = &Contest::begin(&self.contest, "hashing", "dash")?;
        let memory = &Scratch::create(&self.memory_directory, "memory")?;
        for part in &self.parts {
            contest.part(&|| match part {
                Part::Speed => speed(contest, memory, adapters),
                Part::Synced => synced(contest),
                Part::Opening => opening(contest, memory),
            })?;
        }
        Ok(())
    }
}

fn speed(contest: &Contest, memory: &Scratch, adapters: &[Adapter]) -> Result<()> {
    let mut engines = vec![EMULATED, "hybridlog", "lsm"];
    for peer in ["lmdb", "dashmap", "papaya", "scc"] {
        match adapters.iter().any(|adapter| adapter.name == peer) {
            true => engines.push(peer),
            false => println!("{peer}: absent (it is a feature of ferrokit-bench-peers)"),
        }
    }
    for value_bytes in [8, 100] {
        let variant = format!("values of {value_bytes} bytes");
        for (round, index) in contest.turns(engines.len()) {
            for task in [Task::Single, Task::Batched] {
                let run = Run { value_bytes, ..plan(contest, memory, task, engines[index])? };
                measure(contest, round, &variant, &run)?;
            }
        }
    }
    Ok(())
}

fn synced(contest: &Contest) -> Result<()> {
    let engines = [FILE, "lsm"];
    for (round, index) in contest.turns(engines.len()) {
        let run = plan(contest, &contest.scratch, Task::Synced, engines[index])?;
        measure(contest, round, "32 synced writers", &run)?;
    }
    Ok(())
}

fn opening(contest: &Contest, memory: &Scratch) -> Result<()> {
    let backends = [("emulated", EMULATED, memory), ("file", FILE, &contest.scratch)];
    for keys in [100_000, 1_000_000, 10_000_000] {
        let keys = contest.scaled(keys) as u64;
        for (round, index) in contest.turns(backends.len()) {
            let (backend, engine, place) = backends[index];
            let fill = Run { keys, value_bytes: 8, ..plan(contest, place, Task::Fill, engine)? };
            in_child(&fill)?;
            let open = Run { task: Task::Open, ..fill };
            measure(contest, round, &format!("{backend}, {keys} keys"), &open)?;
        }
    }
    Ok(())
}

fn plan(contest: &Contest, place: &Scratch, task: Task, engine: &str) -> Result<Run> {
    Ok(Run {
        task,
        engine: url_of(engine),
        directory: place.directory()?.display().to_string(),
        keys: contest.scaled(KEYS) as u64,
        value_bytes: 100,
        seed: contest.seed,
    })
}

/// Notes the figures of a run, and removes its files.
fn measure(contest: &Contest, round: usize, variant: &str, run: &Run) -> Result<()> {
    let turn = contest.turn(round, run.engine_name());
    for (figure, better, value) in in_child(run)? {
        turn.note(&format!("{variant}: {figure}"), better, value)?;
    }
    std::fs::remove_dir_all(&run.directory).map_err(os_error)
}

/// Each run has a process of its own, so that none inherits a warm heap. The process is killed
/// when it has printed its figures: an opening needs that, and dropping a map takes seconds.
fn in_child(run: &Run) -> Result<Figures> {
    let mut command = Command::new(std::env::current_exe().map_err(os_error)?);
    command.arg("hashing-run").arg(serde_json::to_string(run).map_err(json_error)?);
    die_with_parent(command.stdout(Stdio::piped()));
    let mut child = command.spawn().map_err(os_error)?;
    let line = child.stdout.take().and_then(|output| BufReader::new(output).lines().next());
    child.kill().map_err(os_error)?;
    child.wait().map_err(os_error)?;
    let line = line.ok_or_else(|| failure(format!("the run of {} has failed", run.engine)))?;
    serde_json::from_str(&line.map_err(os_error)?).map_err(json_error)
}

fn os_error(error: std::io::Error) -> Error {
    Error::io("bench.hashing", error)
}
