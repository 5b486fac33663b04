//! `ferrokit-bench jobs`: the jobs of BullMQ and Celery for each second of the server's CPU.
//!
//! A driver in the library's language has the producers and the workers. For each number on its
//! stdin it runs so many jobs, and then prints "N jobs are done", with the total. It numbers its
//! jobs from 0. When it ends, the file `ran` has a line with that number for each run of a job.

use std::io::{self, PipeWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::{Error, Result};

use super::check::wrong_answer;
use super::control::parse_number;
use super::network::isolate;
use super::product::Product;
use super::running::RunningServer;
use super::testbed::{ENGINE, Instance, NO_REWRITES, Program, Testbed, TestbedArgs};
use crate::contest::{Better, Contest, failure, only_with};

#[derive(Debug, Args)]
pub(crate) struct JobArgs {
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "bullmq,celery")]
    parts: Vec<Part>,
    /// The engine of ferrokit. Its path is relative to each server's directory.
    #[arg(long, value_name = "URL", default_value = ENGINE)]
    engine: String,
    /// Jobs in a round [default: 3000 of BullMQ, 1000 of Celery].
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    jobs: Option<u32>,
    /// Bytes in each job.
    #[arg(long, default_value_t = 500)]
    payload_bytes: u32,
    /// The packages of Node.js, with BullMQ [default: tests/redis-programs/bullmq/node_modules].
    #[arg(long, value_name = "PATH")]
    node_modules: Option<PathBuf>,
    /// A Python that has Celery and redis-py [default: python3 on the PATH].
    #[arg(long, value_name = "PATH")]
    python: Option<PathBuf>,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// 4 producers add jobs one by one, and 2 workers run 8 at a time each.
    Bullmq,
    /// A producer sends 50 tasks at a time to a worker with 2 processes.
    Celery,
}

impl JobArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let has = |part| self.parts.contains(&part);
        only_with("--node-modules", self.node_modules.is_some(), "bullmq", has(Part::Bullmq))?;
        only_with("--python", self.python.is_some(), "celery", has(Part::Celery))?;
        if self.testbed.contest.seed.is_some() {
            return Err(Error::invalid("bench", "--seed has no effect: no job is random"));
        }
        // A library that falls back on its default address must not meet another server there.
        isolate()?;
        let benchmark = format!("jobs of {} bytes", self.payload_bytes);
        let testbed = Testbed::new(&self.testbed, &benchmark, &["redis", "valkey"], &self.engine)?;
        self.parts
            .iter()
            .try_for_each(|part| testbed.contest.part(&|| self.measure(&testbed, *part)))
    }

    fn measure(&self, testbed: &Testbed, part: Part) -> Result<()> {
        let contest = &testbed.contest;
        let (library, usual_jobs) = match part {
            Part::Bullmq => ("BullMQ", 3000),
            Part::Celery => ("Celery", 1000),
        };
        let jobs = contest.scaled(self.jobs.unwrap_or(usual_jobs) as usize);
        let mut queues = Vec::new();
        for program in &testbed.programs {
            let mut queue = self.start(testbed, program, part)?;
            // Not measured: it connects, loads the scripts, and fills the history of jobs.
            queue.run(contest, jobs.div_ceil(2))?;
            queues.push(queue);
        }
        let figure = format!("{jobs} jobs of {library}, jobs/cpu-s");
        for (round, index) in contest.turns(queues.len()) {
            let rate = queues[index].run(contest, jobs)?;
            contest.turn(round, queues[index].server.name).note(&figure, Better::Higher, rate)?;
        }
        queues.into_iter().try_for_each(|queue| queue.finish(contest))
    }

    fn start<'a>(&self, testbed: &'a Testbed, program: &Program, part: Part) -> Result<Queue<'a>> {
        let Contest { env, scratch, .. } = &testbed.contest;
        let is_peer = program.product != Product::Ferrokit;
        let server = testbed.start(program, if is_peer { &NO_REWRITES } else { &[] })?;
        let directory = scratch.directory()?;
        let mut command = self.install_driver(part, &directory).map_err(failed)?;
        command.env("REDIS_PORT", server.address.port().to_string());
        command.env("PAYLOAD_BYTES", self.payload_bytes.to_string());
        let (input, orders) = io::pipe().map_err(failed)?;
        let name = format!("the driver on {}", server.name);
        let driver =
            RunningServer::spawn_with_input(env, &name, command, input.into(), &directory)?;
        Ok(Queue { driver, server, orders, jobs: 0 })
    }

    /// Returns the command that runs it in `directory`.
    #[expect(clippy::disallowed_methods, reason = "another program's source, not an engine's file")]
    fn install_driver(&self, part: Part, directory: &Path) -> io::Result<Command> {
        match part {
            Part::Bullmq => {
                let usual = Path::new("tests/redis-programs/bullmq/node_modules");
                let packages = std::path::absolute(self.node_modules.as_deref().unwrap_or(usual))?;
                // Node.js looks for packages beside the file.
                std::os::unix::fs::symlink(packages, directory.join("node_modules"))?;
                std::fs::write(directory.join("bullmq.mjs"), include_str!("bullmq.mjs"))?;
                let mut command = Command::new("node");
                command.arg("bullmq.mjs");
                Ok(command)
            }
            Part::Celery => {
                std::fs::write(directory.join("celery_jobs.py"), include_str!("celery_jobs.py"))?;
                let python = self.python.as_deref().map(std::path::absolute).transpose()?;
                let mut command = Command::new(python.unwrap_or_else(|| "python3".into()));
                // Imported as the worker does it, which finds a job by the name of its module.
                command.args(["-c", "import celery_jobs; celery_jobs.main()"]);
                for (name, _) in std::env::vars_os() {
                    // These would overrule the driver's settings.
                    if name.as_encoded_bytes().starts_with(b"CELERY_") {
                        command.env_remove(name);
                    }
                }
                Ok(command)
            }
        }
    }
}

/// A driver and its server.
struct Queue<'a> {
    driver: RunningServer,
    server: Instance<'a>,
    orders: PipeWriter,
    /// All that were ordered.
    jobs: usize,
}

impl Queue<'_> {
    /// Returns the jobs for each second of the server's CPU.
    fn run(&mut self, contest: &Contest, jobs: usize) -> Result<f64> {
        let before = self.server.cpu_s()?;
        writeln!(self.orders, "{jobs}").map_err(failed)?;
        self.jobs += jobs;
        let done = format!("{} jobs are done", self.jobs);
        let waited = contest.wait_until(&done, 10, &mut || {
            if self.driver.has_ended()? {
                return Err(failure("it ended"));
            }
            Ok(self.driver.log().contains(&done))
        });
        self.server.explain(waited.map_err(|error| self.driver.explained(error)))?;
        Ok(jobs as f64 / (self.server.cpu_s()? - before))
    }

    /// Ends the driver, and checks that each job has run exactly once.
    fn finish(self, contest: &Contest) -> Result<()> {
        drop(self.orders);
        contest.wait_until("a driver has ended", 10, &mut || self.driver.has_ended())?;
        let ran = std::fs::read_to_string(self.driver.directory().join("ran"));
        self.driver.stop()?;
        let mut runs =
            ran.map_err(failed)?.lines().map(parse_number).collect::<Result<Vec<_>>>()?;
        runs.sort_unstable();
        if runs.into_iter().eq(0..self.jobs as u64) {
            return Ok(());
        }
        self.server.explain(Err(wrong_answer("a job has not run exactly once")))
    }
}

fn failed(error: io::Error) -> Error {
    Error::io("bench.jobs", error)
}
