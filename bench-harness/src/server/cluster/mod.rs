//! `ferrokit-bench cluster`: the server's cluster mode, beside Valkey's.
//!
//! Each shard has one replica. The clusters of a part live through all its rounds, and take turns.
//! `docs/benchmarks/server-cluster.md` describes the method.

mod detection;
mod migration;
mod shards;
mod throughput;

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::Result;

use super::testbed::{Testbed, TestbedArgs};

#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    /// What to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "throughput,move,failover,idle"
    )]
    parts: Vec<Part>,
    /// The engine of ferrokit. Its path is relative to each server's directory. With twice the
    /// moved data as memory, it holds them all there, as Valkey does.
    #[arg(long, value_name = "URL", default_value = "hybridlog:./db?memory=2GiB")]
    engine: String,
    /// Shards of the idle cluster.
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u16).range(1..=100))]
    idle_shards: u16,
    /// The length of each round of the idle cluster.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u16).range(1..))]
    idle_seconds: u16,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// GET and SET on three shards, also beside ferrokit without cluster mode.
    Throughput,
    /// A move of one gigabyte under load. It needs 20 GB of disk and 12 GB of memory.
    Move,
    /// The time from kill -9 of a primary until its replica takes a write.
    Failover,
    /// The CPU time of a cluster without keys and clients.
    Idle,
}

impl ClusterArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let testbed = &Testbed::new(&self.testbed, "cluster", &["valkey"], &self.engine)?;
        let idle_time = Duration::from_secs(self.idle_seconds.into());
        for part in &self.parts {
            testbed.contest.part(&|| match part {
                Part::Throughput => throughput::run(testbed),
                Part::Move => migration::run(testbed),
                Part::Failover => detection::failover(testbed),
                Part::Idle => detection::idle(testbed, self.idle_shards.into(), idle_time),
            })?;
        }
        Ok(())
    }
}
