//! Clusters over real sockets, while their nodes and the network between them fail.

mod client;
mod fixture;
mod hosts;
mod stubs;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ferrokit_client::{Client, ClusterDescription, Txn};
use ferrokit_conformance::Rng;
use ferrokit_node::{ClusterConfig, Config, Node};
use ferrokit_proto::v1::node_client::NodeClient;
use ferrokit_proto::v1::{BackupRequest, CommitRequest, GetRangeRequest, GetRequest, KeyValue};
use ferrokit_testing::effort;
use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Result, Status};

use self::hosts::*;
use self::stubs::Stubs;
use crate::process::{Directory, PATIENCE, Process, eventually};
use crate::support::{config, connect, rounds, seed, until};
use crate::workload::{Api, Run};

/// Each node has an IP address of its own, so it finds these ports free after a restart.
const CLIENT_PORT: u16 = 27_000;
const PEER_PORT: u16 = 27_001;
const CLIENT_TOKEN: &str = "for-clients";
const REPLICAS: usize = 3;
const MOST_NODES: usize = 4;
const CLIENTS: u64 = 6;
const CALL_TIME: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Shorter than an election, longer than one, and longer than the failure timeout.
const FAULT_MILLIS: [u64; 3] = [300, 1800, 2800];
const COMMITS_BETWEEN_FAULTS: usize = 40;

#[tokio::test]
async fn histories_stay_strictly_serializable_while_nodes_are_killed_and_paused() {
    let mut rng = Rng::new(seed());
    let hosts: Vec<_> = (0..MOST_NODES).map(|index| Host::Loopback(loopback(index))).collect();
    for _ in 0..rounds(1) {
        let faults = [Fault::Kill, Fault::Pause, Fault::KillAll];
        endure(&hosts, effort(&faults[..1], &faults), &mut rng).await;
    }
}

#[tokio::test]
#[ignore = "needs a private network: scripts/node-partitions"]
async fn histories_stay_strictly_serializable_while_the_network_is_partitioned() {
    let mut rng = Rng::new(seed());
    make_bridge();
    let hosts: Vec<_> = (0..MOST_NODES).map(Host::on_bridge).collect();
    let faults = [
        Fault::Isolate,
        Fault::Deafen,
        Fault::Mute,
        Fault::CutLink,
        Fault::CutLinkOneWay,
        Fault::IsolateAndKillAnother,
        Fault::Kill,
    ];
    for _ in 0..rounds(1) {
        endure(&hosts, &faults, &mut rng).await;
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_single_worker_shares_the_thread_of_the_replicas() {
    let directory = Directory::new();
    let options = "--peer-listen 127.0.0.1:0";
    assert!(directory.command(&format!("bootstrap {options}")).output().unwrap().status.success());
    for (threads, has_own_thread) in [(1, false), (2, true)] {
        let node =
            directory.spawn(&mut directory.command(&format!("{options} --threads {threads}")));
        node.ask("set key value");
        let tasks = fs::read_dir(format!("/proc/{}/task", node.process.0.id())).unwrap();
        let mut names =
            tasks.filter_map(|it| fs::read_to_string(it.ok()?.path().join("comm")).ok());
        assert_eq!(names.any(|name| name.starts_with("node-worker")), has_own_thread);
    }
}

/// Runs the workloads on a new cluster, while each fault strikes once.
///
/// A soak takes many clusters, because the check resends commits, whose ids last only minutes.
async fn endure(hosts: &[Host], faults: &[Fault], rng: &mut Rng) {
    let hosts = &hosts[..REPLICAS + rng.below(MOST_NODES - REPLICAS + 1)];
    let mut cluster = Cluster::found(hosts);
    cluster.await_health().await;
    let stubs = Stubs::to(hosts);
    let run = Run::default();
    let seed = rng.below(1 << 30) as u64;
    let clients = join_all((0..CLIENTS).map(|client| run.client(&stubs, seed ^ (client << 32))));
    let clients = async { tokio::join!(clients, run.reader(&stubs, !seed)) };
    let schedule = async {
        let mut faults = faults.to_vec();
        while !faults.is_empty() {
            cluster.await_commits(&run).await;
            let fault = faults.swap_remove(rng.below(faults.len()));
            cluster.strike(fault, rng);
            sleep(Duration::from_millis(FAULT_MILLIS[rng.below(FAULT_MILLIS.len())])).await;
            cluster.mend();
            let witness = run.witness(&stubs, rng.below(hosts.len()), rng.below(hosts.len()));
            timeout(PATIENCE, witness).await.expect("a commit gets no verdict");
        }
        cluster.await_commits(&run).await;
        run.is_ending.set(true);
        sleep(PATIENCE).await;
    };
    tokio::select! {
        _ = clients => {}
        () = schedule => panic!("a commit gets no verdict"),
    }
    cluster.await_health().await;
    timeout(PATIENCE, run.check(&stubs)).await.expect("the check ends").unwrap();
    cluster.members.iter().for_each(Member::assert_never_panicked);
    println!("{} commits on {} nodes", run.commits(), hosts.len());
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    KillAll,
    Pause,
    Isolate,
    /// No packet of another node reaches the node.
    Deafen,
    /// No packet of the node reaches another.
    Mute,
    CutLink,
    CutLinkOneWay,
    IsolateAndKillAnother,
}

/// Processes of the binary, with ranges so small that they split and merge all the time.
struct Cluster<'h> {
    members: Vec<Member<'h>>,
}

impl<'h> Cluster<'h> {
    fn found(hosts: &'h [Host]) -> Self {
        let seeds: Vec<_> = hosts.iter().map(|host| format!("{}:{PEER_PORT}", host.ip())).collect();
        let seeds = seeds.join(",");
        let members: Vec<_> = hosts.iter().map(|host| Member::new(host, &seeds)).collect();
        succeed(&mut members[0].command("bootstrap"));
        let mut cluster = Self { members };
        cluster.mend();
        cluster
    }

    fn strike(&mut self, fault: Fault, rng: &mut Rng) {
        let count = self.members.len();
        let victim = rng.below(count);
        let other = (victim + 1 + rng.below(count - 1)) % count;
        let others = (0..count).filter(|index| *index != victim);
        println!("{fault:?}: the victim has the index {victim}, and the other {other}");
        match fault {
            Fault::Kill => self.members[victim].kill(),
            Fault::KillAll => self.members.iter_mut().for_each(Member::kill),
            Fault::Pause => self.members[victim].signal(Signal::STOP),
            Fault::Isolate => others.for_each(|index| self.cut(victim, index)),
            Fault::Deafen => others.for_each(|index| self.drop_packets(index, victim)),
            Fault::Mute => others.for_each(|index| self.drop_packets(victim, index)),
            Fault::CutLink => self.cut(victim, other),
            Fault::CutLinkOneWay => self.drop_packets(victim, other),
            Fault::IsolateAndKillAnother => {
                others.for_each(|index| self.cut(victim, index));
                self.members[other].kill();
            }
        }
    }

    fn cut(&self, one: usize, other: usize) {
        self.drop_packets(one, other);
        self.drop_packets(other, one);
    }

    fn drop_packets(&self, from: usize, to: usize) {
        self.members[to].host.drop_packets_from(self.members[from].host.ip());
    }

    fn mend(&mut self) {
        for member in &mut self.members {
            member.host.accept_all_packets();
            match member.process {
                Some(_) => member.signal(Signal::CONT),
                None => member.start(),
            }
        }
    }

    async fn await_commits(&self, run: &Run) {
        let wanted = run.commits() + COMMITS_BETWEEN_FAULTS;
        until(&|| run.commits() >= wanted).await;
    }

    async fn await_health(&self) {
        await_health(self.members[0].host.ip(), self.members.len()).await;
    }
}

struct Member<'h> {
    /// It comes before the directory, so that it ends before its files are removed.
    process: Option<Process>,
    directory: Directory,
    host: &'h Host,
    options: String,
}

impl<'h> Member<'h> {
    fn new(host: &'h Host, seeds: &str) -> Self {
        let directory = Directory::new();
        directory.write("tokens", CLIENT_TOKEN);
        directory.write("cluster-tokens", "for-nodes");
        let ip = host.ip();
        let options = format!(
            "--listen {ip}:{CLIENT_PORT} --peer-listen {ip}:{PEER_PORT} --join {seeds} \
            --token-file tokens --cluster-token-file cluster-tokens --threads 1 --loglevel warn \
            --range-bytes 4KiB --merge-delay 1s --log-bytes 256KiB --failure-timeout 2s"
        );
        Self { process: None, directory, host, options }
    }

    fn command(&self, subcommand: &str) -> Command {
        self.host.enter(self.directory.command(&format!("{subcommand} {}", self.options)))
    }

    fn start(&mut self) {
        let path = self.directory.0.join("log");
        let log = fs::File::options().create(true).append(true).open(path).unwrap();
        self.process = Some(Process(self.command("").stderr(log).spawn().unwrap()));
    }

    fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("the node runs").signal(signal);
    }

    fn kill(&mut self) {
        let mut process = self.process.take().expect("the node runs");
        assert_eq!(process.0.try_wait().unwrap(), None, "the node has ended by itself");
        process.0.kill().unwrap();
    }

    fn assert_never_panicked(&self) {
        let log = self.directory.read("log");
        assert!(!String::from_utf8_lossy(&log).contains("panicked"), "a node has panicked");
    }
}

async fn client_of(ip: Ipv4Addr) -> ferrokit_client::Result<Client> {
    let address = SocketAddr::from((ip, CLIENT_PORT));
    connect(address, &|options| options.token = Some(CLIENT_TOKEN.into())).await
}

/// Waits until so many nodes are alive, and every group has a leader and all its voters.
async fn await_health(ip: Ipv4Addr, nodes: usize) -> ClusterDescription {
    let mut last = None;
    let polls = async {
        loop {
            let answer = async { client_of(ip).await?.describe_cluster().await }.await;
            match answer {
                Ok(description) if is_healthy(&description, nodes) => return description,
                other => last = Some(other),
            }
            sleep(POLL_PERIOD).await;
        }
    };
    let outcome = timeout(PATIENCE, polls).await;
    outcome.unwrap_or_else(|_| panic!("the cluster is not healthy: {last:?}"))
}

fn is_healthy(description: &ClusterDescription, nodes: usize) -> bool {
    let alive = description.nodes.iter().filter(|node| node.state == "alive").count();
    let has_range = description.groups.iter().any(|group| group.start.is_some());
    let are_whole = description.groups.iter().all(|group| {
        let voters = group.replicas.iter().filter(|replica| replica.is_voter).count();
        group.leader != 0 && voters >= REPLICAS
    });
    alive == nodes && has_range && are_whole
}
