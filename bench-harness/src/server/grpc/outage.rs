//! [`OutageArgs`]: `ferrokit-bench outage`, which kills a node and times the cluster's recovery.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, ValueEnum};
use ferrokit_client::{Client, ClusterDescription, GroupDescription, Txn};
use ferrokit_engine::{Error, Result};
use ferrokit_storage::{Host, IoBackend};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::layout::{self, Observer, REPLICAS, address_of, has_replica_on, is_replicated, ranges};
use super::members::{Launch, Members};
use super::{failed, runtime};
use crate::dataset::{Dataset, KeyOrder, Stamp};
use crate::ratio::median;
use crate::server::Stop;
use crate::server::args::{default_directory, remove_if_empty};
use crate::server::check::wrong_answer;
use crate::server::locate::locate_program;

const COUNTER: &str = "count";
const COMMITS_BEFORE_KILL: i64 = 100;
const SEED: u64 = 42;
const VALUE_BYTES: usize = 10_000;
const CALLS_IN_FLIGHT: usize = 64;
const REPAIR_PATIENCE: Duration = Duration::from_secs(3600);
/// The load is followed by splits and moves. They are over when the layout lasts so long.
const STEADY_TIME: Duration = Duration::from_secs(10);

/// What `ferrokit-bench outage` is told.
#[derive(Debug, Args)]
pub(crate) struct OutageArgs {
    /// What is timed.
    #[arg(value_enum)]
    scenario: Scenario,
    /// Each round has a new cluster.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// For repair: the megabytes of values on an average node.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    node_megabytes: u64,
    /// The program of ferrokit's node [default: the one beside this program].
    #[arg(long, value_name = "PATH")]
    ferrokit_node: Option<PathBuf>,
    /// Adds to the command line of each node.
    #[arg(long, value_name = "ARGUMENTS", default_value = "", allow_hyphen_values = true)]
    node_args: String,
    /// The parent of the nodes' directories, which are removed after each round.
    #[arg(long, default_value_t = default_directory())]
    directory: String,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Scenario {
    /// On three nodes: from the death of a range's leader to the next commit.
    Failover,
    /// On four nodes: from the state "dead" of one to full replication without it.
    Repair,
}

impl Scenario {
    fn nodes(self) -> usize {
        match self {
            Self::Failover => REPLICAS,
            Self::Repair => REPLICAS + 1,
        }
    }
}

/// The result of one round.
struct Recovery {
    time: Duration,
    circumstances: String,
}

impl OutageArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let host = Host::system(IoBackend::Auto)?;
        let parent = std::path::absolute(&self.directory).map_err(failed)?;
        let directory = parent.join(format!("outage-{}", std::process::id()));
        let done = self.run_rounds(&host, &directory);
        remove_if_empty(&directory);
        remove_if_empty(&parent);
        done
    }

    fn run_rounds(&self, host: &Host, directory: &Path) -> Result<()> {
        let missing = || Error::invalid("bench.outage", "ferrokit-node is not installed");
        let program = self.ferrokit_node.clone().or_else(|| locate_program("ferrokit-node"));
        let program = std::path::absolute(program.ok_or_else(missing)?).map_err(failed)?;
        let stop = Stop::on_signals(&host.env)?;
        let count = self.scenario.nodes();
        let launch = Launch { host, program: &program, count, parent: directory, stop: &stop };
        let mut seconds = Vec::new();
        for round in 1..=self.rounds {
            let members = launch.nodes(&engine, &|data| self.arguments(data))?;
            let recovery = runtime()?.block_on(self.run_round(&launch, &members));
            let Recovery { time, circumstances } = recovery.map_err(|it| members.explained(it))?;
            println!("round {round}: {:.3} s; {circumstances}", time.as_secs_f64());
            seconds.push(time.as_secs_f64());
        }
        let middle = median(&seconds).unwrap_or_default();
        let least = seconds.iter().copied().fold(middle, f64::min);
        let greatest = seconds.iter().copied().fold(middle, f64::max);
        println!("median: {middle:.3} s ({least:.3} to {greatest:.3})");
        Ok(())
    }

    fn arguments(&self, data: &str) -> Vec<String> {
        let engine = engine(data);
        let own = ["--listen", "127.0.0.1:0", "--engine", &engine];
        own.into_iter().chain(self.node_args.split_whitespace()).map(str::to_owned).collect()
    }

    async fn run_round(&self, launch: &Launch<'_>, members: &Members) -> Result<Recovery> {
        let client = layout::connect(&members.addresses()).await?;
        let observer = Observer { client: &client, env: &launch.host.env, stop: launch.stop };
        observer.until_ready(1).await?;
        match self.scenario {
            Scenario::Failover => failover(&observer, members).await,
            Scenario::Repair => {
                let bytes = self.node_megabytes * 1_000_000 * launch.count as u64 / REPLICAS as u64;
                repair(&observer, members, bytes.div_ceil(VALUE_BYTES as u64)).await
            }
        }
    }
}

fn engine(data: &str) -> String {
    format!("lsm:{data}")
}

async fn failover(observer: &Observer<'_>, members: &Members) -> Result<Recovery> {
    let client = observer.client;
    for _ in 0..COMMITS_BEFORE_KILL {
        increment(client).await?;
    }
    let cluster = observer.describe().await?;
    let leader = leader_of_counter(&cluster)?;
    let killed_at = observer.env.clock.monotonic();
    members.kill(address_of(&cluster, leader)?)?;
    increment(client).await?;
    let time = observer.env.clock.monotonic() - killed_at;

    let count = client.get(COUNTER).await.map_err(failed)?.unwrap_or_default();
    if count[..] != (COMMITS_BEFORE_KILL + 1).to_le_bytes() {
        return Err(wrong_answer("a commit was lost or applied twice"));
    }
    let led = cluster.groups.iter().filter(|group| group.leader == leader);
    let led: Vec<_> = led.map(|group| group.id).collect();
    Ok(Recovery { time, circumstances: format!("node {leader} led the groups {led:?}") })
}

async fn increment(client: &Client) -> Result<()> {
    client.run_transaction(|txn| async move { txn.add(COUNTER, 1).await }).await.map_err(failed)
}

fn leader_of_counter(cluster: &ClusterDescription) -> Result<u64> {
    let has_begun = |group: &&GroupDescription| {
        let start = group.start.clone().unwrap_or_default();
        start.namespace == 0 && start.key <= COUNTER
    };
    let range = ranges(cluster).iter().rfind(has_begun);
    Ok(range.ok_or_else(|| failed("no range has the counter"))?.leader)
}

async fn repair(observer: &Observer<'_>, members: &Members, records: u64) -> Result<Recovery> {
    let dataset = Dataset::new(SEED, KeyOrder::Hashed, VALUE_BYTES);
    for_each_item(observer, records, async |item| store(observer.client, &dataset, item).await)
        .await?;
    let cluster = until_steady(observer).await?;
    let victim = cluster.nodes.iter().map(|node| node.id).max_by_key(|id| bytes_on(&cluster, *id));
    let victim = victim.ok_or_else(|| failed("the cluster has no nodes"))?;

    let clock = &observer.env.clock;
    let killed_at = clock.monotonic();
    members.kill(address_of(&cluster, victim)?)?;
    let is_dead = |cluster: &ClusterDescription| {
        cluster.nodes.iter().any(|node| node.id == victim && node.state == "dead")
    };
    observer.until("the node is dead", REPAIR_PATIENCE, &is_dead).await?;
    let dead_at = clock.monotonic();
    let is_repaired = |cluster: &ClusterDescription| {
        let is_whole = |group| is_replicated(group) && !has_replica_on(group, victim);
        !ranges(cluster).is_empty() && cluster.groups.iter().all(is_whole)
    };
    observer.until("all replicas are replaced", REPAIR_PATIENCE, &is_repaired).await?;
    let time = clock.monotonic() - dead_at;

    for_each_item(observer, records, async |item| verify(observer.client, &dataset, item).await)
        .await?;
    let megabytes = bytes_on(&cluster, victim) / 1_000_000;
    let silence = (dead_at - killed_at).as_secs_f64();
    let circumstances =
        format!("node {victim} had {megabytes} MB, and was dead after {silence:.1} s");
    Ok(Recovery { time, circumstances })
}

async fn for_each_item(
    observer: &Observer<'_>,
    records: u64,
    action: impl AsyncFn(u64) -> Result<()>,
) -> Result<()> {
    let items = stream::iter(0..records).map(|item| observer.stop.check().map(|()| item));
    items.try_for_each_concurrent(CALLS_IN_FLIGHT, |item| action(item)).await
}

/// In a transaction, because that is resent if a range splits or moves under it.
async fn store(client: &Client, dataset: &Dataset, item: u64) -> Result<()> {
    let mut value = Vec::with_capacity(VALUE_BYTES);
    dataset.write_value(item, Stamp::LOADED, VALUE_BYTES, &mut value);
    let value = &value;
    let stored =
        client.run_transaction(|txn| async move { txn.set(dataset.key(item), value).await });
    stored.await.map_err(failed)
}

async fn verify(client: &Client, dataset: &Dataset, item: u64) -> Result<()> {
    let value = client.get(dataset.key(item)).await.map_err(failed)?;
    let value = value.ok_or_else(|| wrong_answer("a record that was written is not there"))?;
    dataset.check_value(item, &value).map(drop).map_err(wrong_answer)
}

async fn until_steady(observer: &Observer<'_>) -> Result<ClusterDescription> {
    let mut before = Vec::new();
    loop {
        let is_whole = |cluster: &ClusterDescription| cluster.groups.iter().all(is_replicated);
        let cluster = observer.until("all replicas are there", REPAIR_PATIENCE, &is_whole).await?;
        let nodes_of = |group: &GroupDescription| group.replicas.iter().map(|it| it.node).collect();
        let placement: Vec<Vec<u64>> = cluster.groups.iter().map(nodes_of).collect();
        if placement == before {
            return Ok(cluster);
        }
        before = placement;
        tokio::time::sleep(STEADY_TIME).await;
    }
}

fn bytes_on(cluster: &ClusterDescription, node: u64) -> u64 {
    ranges(cluster).iter().filter(|it| has_replica_on(it, node)).map(|it| it.bytes).sum()
}
