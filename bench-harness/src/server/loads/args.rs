//! [`LoadArgs`]: the options of loads, and what they require of a server.

use clap::Args;
use ferrokit_engine::{Error, Result};

use super::catalog;
use super::figures::Measure;
use super::load::Load;
use super::setup::Setup;
use super::template::VALUE_BYTES_MIN;
use crate::cli::parse_bytes;
use crate::distribution::Distribution;
use crate::plan::Promise;
use crate::server::plan::ServerPlan;
use crate::server::product::Product;
use crate::server::subject::Subject;

#[derive(Debug, Args)]
#[command(next_help_heading = "Loads on all types")]
pub(in crate::server) struct LoadArgs {
    /// Loads or groups of them, in place of --commands. `ferrokit-bench list` shows them.
    #[arg(long, value_delimiter = ',', value_parser = parse_loads)]
    loads: Vec<Loads>,
    /// What is compared.
    #[arg(long, value_enum, default_value = "cpu", requires = "loads")]
    pub(super) measure: Measure,
    /// The parts into which a run is cut, at least. The servers take turns after each.
    #[arg(long, default_value_t = 4, requires = "loads", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) turns: u64,
    /// Makes the servers caches with this much room, and measures them at that limit.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, requires = "loads")]
    pub(super) maxmemory: Option<u64>,
    /// A setting of production that all servers get.
    #[arg(long, value_enum, requires = "loads", conflicts_with = "maxmemory")]
    pub(super) setup: Option<Setup>,
    /// What they evict at --maxmemory.
    #[arg(long, value_name = "POLICY", default_value = "allkeys-lru", requires = "maxmemory")]
    pub(super) maxmemory_policy: String,
    /// Memory for caches and buffers, for data that stays on disk. A cgroup enforces a quarter more
    /// and 64 MiB, if the machine allows it.
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, requires = "loads")]
    pub(super) memory: Option<u64>,
}

/// One load, or those of a group.
#[derive(Debug, Clone)]
struct Loads(Vec<&'static Load>);

fn parse_loads(name: &str) -> Result<Loads, &'static str> {
    catalog::find(name).map(Loads).ok_or("`ferrokit-bench list` shows the loads")
}

/// Enough for a run of about a second.
pub(in crate::server) fn default_operations(pipeline: usize) -> u64 {
    if pipeline > 1 { 100_000 } else { 50_000 }
}

impl LoadArgs {
    pub(in crate::server) fn are_given(&self) -> bool {
        !self.loads.is_empty()
    }

    /// Whether the servers are measured at `maxmemory`.
    pub(super) fn evict(&self) -> bool {
        self.maxmemory.is_some() || self.setup == Some(Setup::Full)
    }

    /// The loads, each once.
    pub(super) fn loads(&self) -> Vec<&'static Load> {
        let mut loads: Vec<&Load> = Vec::new();
        for load in self.loads.iter().flat_map(|Loads(group)| group) {
            if loads.iter().all(|other| other.name != load.name) {
                loads.push(load);
            }
        }
        loads
    }

    /// Refuses what cannot be measured as asked.
    pub(in crate::server) fn check(&self, plans: &[ServerPlan]) -> Result<()> {
        for plan in plans {
            plan.check_with_values_from(VALUE_BYTES_MIN)?;
            for load in self.loads() {
                if let Some(objection) = self.objection(load, plan) {
                    return Err(Error::invalid(
                        "bench.server",
                        format!("{}: {objection}", load.name),
                    ));
                }
            }
        }
        Ok(())
    }

    fn objection(&self, load: &Load, plan: &ServerPlan) -> Option<String> {
        let is_cache = load.on_miss.is_some();
        let objection = if plan.records < load.records_min() {
            return Some(format!("it needs --records {} or more", load.records_min()));
        } else if load.has_distinct_items && plan.distribution != Distribution::Uniform {
            "it takes each item in turn, and has no --distribution"
        } else if self.maxmemory.is_some() && !load.tolerates_eviction() {
            "--maxmemory would evict its data"
        } else if self.setup == Some(Setup::Full) && is_cache {
            "it fills the server by itself; use --maxmemory"
        } else if self.measure == Measure::Hits && !is_cache {
            "--measure hits is for cache and cache-varied"
        } else if is_cache && (self.measure.is_open_loop() || plan.rate_per_s.is_some()) {
            "its writes wait for its reads, so it has no open loop"
        } else if self.measure == Measure::Counts && plan.rate_per_s.is_some() {
            "--measure counts slows the servers down, so it has no --rate"
        } else if self.measure == Measure::Log && plan.durability == Promise::Memory {
            "--durability memory has no log to measure"
        } else {
            return None;
        };
        Some(objection.to_owned())
    }

    /// Sets the servers up for these options. Those that cannot follow them are reported.
    pub(in crate::server) fn prepare(&self, mut subjects: Vec<Subject>) -> Vec<Subject> {
        subjects.retain_mut(|subject| {
            let prepared = self.prepare_one(subject);
            prepared.inspect_err(|error| println!("{}: cannot: {error}", subject.name)).is_ok()
        });
        subjects
    }

    fn prepare_one(&self, subject: &mut Subject) -> Result<()> {
        let cannot = |why| Err(Error::unsupported("bench.server", why));
        match (subject.product, self.measure) {
            (Product::Memcached, _) => return cannot("it has only strings"),
            (Product::Kvrocks, Measure::Log) => {
                return cannot("it does not tell its log's size");
            }
            (Product::Kvrocks, _) if self.maxmemory.is_some() => {
                return cannot("it evicts nothing");
            }
            (Product::Kvrocks, _) if self.setup.is_some() => {
                return cannot("it has no --setup");
            }
            // A rewrite of their own accord would shrink the log, or make them refuse a checkpoint.
            (Product::Redis | Product::Valkey, Measure::Log | Measure::Checkpoint) => {
                subject.preset(&[("--auto-aof-rewrite-percentage", "0")]);
            }
            _ => {}
        }
        subject.sync_every_second();
        self.memory.map_or(Ok(()), |bytes| subject.limit_memory(bytes))
    }
}
