//! `ferrokit-bench redis-replica`: SETs for each second of the primary's CPU, while a Redis is its
//! replica. A turn ends when the replica has acknowledged all writes.

use clap::{Args, value_parser};
use ferrokit_engine::Result;
use rand::Rng;

use super::product::Product;
use super::testbed::{Batch, ENGINE, NO_REWRITES, Testbed, TestbedArgs, Traffic, expect};
use crate::contest::{Bar, cpu_rate_of};

/// The pipelines, and the requests of a turn.
const LOADS: [(usize, usize); 2] = [(1, 50_000), (16, 400_000)];

#[derive(Debug, Args)]
pub(crate) struct RedisReplicaArgs {
    /// The engine of ferrokit. Its path is relative to each server's directory.
    #[arg(long, value_name = "URL", default_value = ENGINE)]
    engine: String,
    /// The repl-backlog-size of each primary.
    #[arg(long, value_name = "SIZE", default_value = "10mb")]
    backlog: String,
    /// The keys that are written.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// Bytes of a value.
    #[arg(long, default_value_t = 100)]
    value_size: u16,
    /// The exit code is 1 if a ratio to Redis is below this.
    #[arg(long, default_value_t = 1.0)]
    bar: f64,
    #[command(flatten)]
    testbed: TestbedArgs,
}

impl RedisReplicaArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let Self { backlog, keys, value_size, .. } = self;
        let benchmark =
            format!("redis-replica, backlog {backlog}, {keys} keys, values of {value_size} bytes");
        let testbed = Testbed::new(&self.testbed, &benchmark, &["redis"], &self.engine)?;
        testbed.contest.part(&|| self.measure(&testbed))?;
        testbed.contest.check_bars()
    }

    fn measure(&self, testbed: &Testbed) -> Result<()> {
        let contest = &testbed.contest;
        let redis = testbed.redis()?;
        let mut pairs = Vec::new();
        for program in &testbed.programs {
            let mut arguments = vec!["--repl-backlog-size", &self.backlog];
            if program.product == Product::Redis {
                arguments.extend(NO_REWRITES);
            }
            let primary = testbed.start(program, &arguments)?;
            let replica = testbed.start(redis, &["--appendonly", "no"])?;
            replica.follow(&primary)?;
            pairs.push((primary, replica, contest.rng()));
        }
        let keys = contest.scaled(self.keys as usize);
        let mut value = vec![0; self.value_size.into()];
        contest.rng().fill(value.as_mut_slice());
        for (pipeline, requests) in LOADS {
            let requests = contest.scaled(requests);
            let mut rate_of = |index: usize| -> Result<f64> {
                let (primary, _, rng) = &mut pairs[index];
                let mut batch = Batch::random("SET key:# ?", &value, keys, requests, rng);
                let before = primary.cpu_s()?;
                primary.time(Traffic::usual(pipeline), &mut batch)?;
                primary.await_replica(b"marker")?;
                Ok(requests as f64 / (primary.cpu_s()? - before))
            };
            // Not measured: it creates the keys.
            (0..testbed.programs.len()).try_for_each(|index| rate_of(index).map(drop))?;
            let load = format!("SET at pipeline {pipeline}");
            for (round, index) in contest.turns(testbed.programs.len()) {
                let rate = rate_of(index)?;
                contest.turn(round, testbed.programs[index].name).note_cpu_rate(&load, rate)?;
            }
            contest.judge(&cpu_rate_of(&load), Some(redis.name), Bar::AtLeast(self.bar));
        }
        pairs.iter().try_for_each(|(primary, ..)| {
            let syncs = primary.info("stats", "sync_full")?;
            primary.explain(expect("the number of full syncs", syncs.as_bytes(), b"1"))
        })
    }
}
