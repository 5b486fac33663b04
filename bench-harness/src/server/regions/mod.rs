//! `ferrokit-bench regions`: what shared keys cost, and how soon another region has a write.
//! `docs/benchmarks/regions.md` describes the method.

mod links;
mod pair;
mod space;
mod writes;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::{Error, Result};

use super::network::isolate;
use super::testbed::{ENGINE, Testbed, TestbedArgs};
use crate::contest::only_with;
use pair::Setup;

#[derive(Debug, Args)]
#[command(mut_arg("rounds", |rounds| rounds.default_value("3")))]
pub(crate) struct RegionArgs {
    /// What to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "writes,lag,catching-up,metadata,levelling"
    )]
    parts: Vec<Part>,
    /// The engine. Its path is relative to each server's directory [default: hybridlog:./db, in
    /// levelling with small buffers and files].
    #[arg(long, value_name = "URL")]
    engine: Option<String>,
    /// The workers of each server.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    workers: u16,
    /// The region-settle-time of writes, lag and catching-up [default: 30000].
    #[arg(long, value_name = "MS")]
    settle_time: Option<u32>,
    /// TCP's congestion control on the delayed link of lag [default: that of the system].
    #[arg(long, value_name = "NAME")]
    congestion: Option<String>,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// SET, INCR, HSET and SADD on shared and on local keys.
    Writes,
    /// At half of the peak of SET, on loopback and with a delay of 200 ms each way. It needs a
    /// network namespace, the program ip, and /dev/net/tun.
    Lag,
    /// After a pause of the link: from the log, and by a merge.
    CatchingUp,
    /// The bytes that a shared string or element takes beyond a local one.
    Metadata,
    /// Disk and memory while both regions add and remove ever new keys and elements.
    Levelling,
}

impl RegionArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let has = |part| self.parts.contains(&part);
        let is_timed = has(Part::Writes) || has(Part::Lag) || has(Part::CatchingUp);
        only_with(
            "--settle-time",
            self.settle_time.is_some(),
            "writes, lag or catching-up",
            is_timed,
        )?;
        only_with("--congestion", self.congestion.is_some(), "lag", has(Part::Lag))?;
        if self.testbed.programs.baseline_server.is_some() {
            let message = "--baseline-server has no effect: compare two runs with `diff`";
            return Err(Error::invalid("bench", message));
        }
        if has(Part::Lag) {
            isolate()?;
        }
        let workers = self.workers;
        let settle_ms = self.settle_time.unwrap_or(30_000);
        let benchmark = format!("regions, workers {workers}, settle time {settle_ms} ms");
        let engine = self.engine.as_deref();
        let testbed = &Testbed::new(&self.testbed, &benchmark, &[], engine.unwrap_or(ENGINE))?;
        let setup = Setup { testbed, workers, settle_ms };
        for part in &self.parts {
            testbed.contest.part(&|| match part {
                Part::Writes => writes::run(setup),
                Part::Lag => links::lag(setup, self.congestion.as_deref()),
                Part::CatchingUp => links::catching_up(setup),
                Part::Metadata => space::metadata(setup),
                Part::Levelling => space::levelling(setup, engine),
            })?;
        }
        testbed.contest.check_bars()
    }
}
