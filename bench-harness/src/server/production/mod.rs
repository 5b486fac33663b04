//! `ferrokit-bench production`: users, TLS, import, replicas and feeds, beside Redis and Valkey.
//!
//! Each turn has fresh servers, which run alone. `docs/benchmarks/production.md` describes the method.

mod bulk;
mod feeds;
mod serving;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::Result;

use super::certificate::Certificate;
use super::testbed::{ENGINE, Program, Testbed, TestbedArgs, Traffic};
use crate::contest::Turn;
use crate::dataset::VALUE_BYTES_MIN;
use bulk::Dump;

#[derive(Debug, Args)]
pub(crate) struct ProductionArgs {
    /// What to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "users,tls,replica,import,sync,feeds"
    )]
    parts: Vec<Part>,
    /// Connections of each load.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u16).range(1..=500))]
    connections: u16,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=1024))]
    pipeline: u16,
    /// Bytes of a value in the RDB file of import and sync.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u16).range(VALUE_BYTES_MIN as i64..))]
    value_size: u16,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// GET and SET of a user with key patterns, and of the default user.
    Users,
    /// GET and SET over TLS. It needs the program openssl.
    Tls,
    /// SET with a replica.
    Replica,
    /// The import of an RDB file of one gigabyte.
    Import,
    /// The full sync of those data to a new and to a running replica.
    Sync,
    /// SET and HSET with a feed. The peers get MULTI and XADD from the client.
    Feeds,
}

/// One program in one round.
struct Trial<'a> {
    testbed: &'a Testbed,
    program: &'a Program,
    traffic: Traffic,
    turn: Turn<'a>,
}

impl ProductionArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let Self { connections, pipeline, value_size, .. } = *self;
        let benchmark = format!(
            "production, {connections} connections, pipeline {pipeline}, \
             RDB values of {value_size} bytes"
        );
        let testbed = &Testbed::new(&self.testbed, &benchmark, &["redis", "valkey"], ENGINE)?;
        self.parts
            .iter()
            .try_for_each(|part| testbed.contest.part(&|| self.run_part(testbed, *part)))
    }

    fn run_part(&self, testbed: &Testbed, part: Part) -> Result<()> {
        let contest = &testbed.contest;
        let traffic =
            Traffic { connections: self.connections.into(), pipeline: self.pipeline.into() };
        let take_turns = |run: &dyn Fn(&Trial<'_>) -> Result<()>| {
            contest.turns(testbed.programs.len()).try_for_each(|(round, index)| {
                let program = &testbed.programs[index];
                run(&Trial { testbed, program, traffic, turn: contest.turn(round, program.name) })
            })
        };
        match part {
            Part::Users => take_turns(&serving::users),
            Part::Replica => take_turns(&serving::replica),
            Part::Feeds => take_turns(&feeds::run),
            Part::Tls => {
                let certificate = Certificate::create(&contest.scratch.directory()?)?;
                take_turns(&|trial| serving::tls(trial, &certificate))
            }
            Part::Import => {
                let dump = Dump::write(contest, self.value_size.into())?;
                take_turns(&|trial| bulk::import(trial, &dump))
            }
            Part::Sync => {
                let dump = Dump::write(contest, self.value_size.into())?;
                take_turns(&|trial| bulk::full_syncs(trial, &dump))
            }
        }
    }
}
