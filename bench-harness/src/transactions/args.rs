//! The options of `ferrokit-bench transactions`, and the order of its rows.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::{Durability, Error, Result};

use super::peer::TransactionAdapter;
use super::rig::Rig;
use super::store::Stores;
use super::{contention, overhead, views};
use crate::cli::{default_directory, parse_bytes};

/// The records that a thread needs for itself, to find different keys quickly.
const OWN_RECORDS_MIN: u64 = 16;

#[derive(Debug, Args)]
pub(crate) struct TransactionArgs {
    /// What to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "single,plain,synced,conflicts,versions"
    )]
    rows: Vec<Row>,
    /// The engines under the wrapper.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "hybridlog-memory,hybridlog,lsm"
    )]
    engines: Vec<Engine>,
    /// Keys in each store.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=4_000_000_000))]
    pub(super) records: u64,
    /// Bytes of a value.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(32..))]
    pub(super) value_size: u16,
    /// Threads that do not wait for a sync.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..=1000))]
    pub(super) threads: u64,
    /// Threads whose commits are synced.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u64).range(1..=1000))]
    pub(super) clients: u64,
    /// Interleaved rounds.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    /// The time of each contender in a round.
    #[arg(long, default_value = "0.5", value_parser = parse_seconds)]
    pub(super) round_seconds: Duration,
    /// How long the view of `long-view` stays open.
    #[arg(long, default_value = "600", value_parser = parse_seconds)]
    pub(super) view_seconds: Duration,
    /// Does not wait for background work between rounds. The figures are then unreliable.
    #[arg(long)]
    pub(super) no_settle: bool,
    /// Caches and buffers of each store.
    #[arg(long, default_value = "512MiB", value_parser = parse_bytes)]
    pub(super) memory: u64,
    /// The seed of keys and values.
    #[arg(long, default_value_t = 42)]
    pub(super) seed: u64,
    /// Where the stores are created.
    #[arg(long, default_value_t = default_directory())]
    pub(super) directory: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Row {
    /// Single-key transactions, against the bare engine's updates.
    Single,
    /// Plain gets and puts through the wrappers.
    Plain,
    /// Synced transactions of 5 reads and 2 writes over lsm, beside the peers.
    Synced,
    /// Goodput over lsm when a tenth of the attempts conflict.
    Conflicts,
    /// A view that stays open while all keys are overwritten.
    LongView,
    /// The versions of lsm, against those of the wrapper.
    Versions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Engine {
    HybridlogMemory,
    Hybridlog,
    Lsm,
}

impl TransactionArgs {
    pub(crate) fn run(&self, peers: &[TransactionAdapter]) -> Result<()> {
        if self.records / self.threads.max(self.clients) < OWN_RECORDS_MIN {
            let what = format!("--records must give each thread {OWN_RECORDS_MIN} keys");
            return Err(Error::invalid("bench", what));
        }
        if self.has(&[Row::Synced, Row::Conflicts, Row::Versions])
            && !self.engines.contains(&Engine::Lsm)
        {
            let what = "the rows synced, conflicts and versions need lsm among the --engines";
            return Err(Error::invalid("bench", what));
        }
        let Self { records, value_size, rounds, round_seconds, seed, .. } = self;
        println!(
            "{records} records of {value_size} bytes, {} MiB for each store, seed {seed}, \
             median of {rounds} rounds of {round_seconds:?}",
            self.memory >> 20
        );
        let rig = Rig::new(self)?;
        self.engines.iter().try_for_each(|engine| self.run_engine(&rig, *engine, peers))
    }

    fn has(&self, rows: &[Row]) -> bool {
        rows.iter().any(|row| self.rows.contains(row))
    }

    fn run_engine(
        &self,
        rig: &Rig<'_>,
        engine: Engine,
        peers: &[TransactionAdapter],
    ) -> Result<()> {
        let (url, durability) = match engine {
            Engine::HybridlogMemory => ("hybridlog:", Durability::Memory),
            Engine::Hybridlog => ("hybridlog:", Durability::Os),
            Engine::Lsm => ("lsm:", Durability::Os),
        };
        let lsm_has = |row| engine == Engine::Lsm && self.has(&[row]);
        if self.has(&[Row::LongView]) {
            views::long_view(rig, url, durability)?;
        }
        if self.has(&[Row::Single, Row::Plain]) || lsm_has(Row::Synced) || lsm_has(Row::Conflicts) {
            let stores = Stores::load(rig, url, durability)?;
            if self.has(&[Row::Single]) {
                overhead::single(rig, &stores)?;
            }
            if lsm_has(Row::Synced) {
                contention::synced(rig, &stores, peers)?;
            }
            if lsm_has(Row::Conflicts) {
                contention::conflicts(rig, &stores, Durability::Synced, self.clients)?;
                contention::conflicts(rig, &stores, Durability::Os, self.threads)?;
            }
            // Before the puts, which reset the counters.
            stores.check_counters(rig)?;
            if self.has(&[Row::Plain]) {
                overhead::plain(rig, &stores)?;
            }
            stores.close()?;
        }
        if lsm_has(Row::Versions) {
            views::versions(rig)?;
        }
        Ok(())
    }
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| (0.001..=1e6).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| "not 0.001 to 1000000 seconds".to_owned())
}
