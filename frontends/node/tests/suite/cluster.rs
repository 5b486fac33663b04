//! Clusters over real sockets, while their nodes and the network between them fail.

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
use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Result, Status};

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
        endure(&hosts, &[Fault::Kill, Fault::Pause, Fault::KillAll], &mut rng).await;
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
    let schedule = async {
        let mut faults = faults.to_vec();
        while !faults.is_empty() {
            cluster.await_commits(&run).await;
            let fault = faults.swap_remove(rng.below(faults.len()));
            cluster.strike(fault, rng);
            sleep(Duration::from_millis(FAULT_MILLIS[rng.below(FAULT_MILLIS.len())])).await;
            cluster.mend();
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

/// Where a node runs.
enum Host {
    Loopback(Ipv4Addr),
    /// A network namespace, which lasts as long as its holder.
    Namespace {
        ip: Ipv4Addr,
        holder: Process,
    },
}

impl Host {
    fn on_bridge(index: usize) -> Self {
        // `cat` ends with this process, which has the other end of its input.
        let holder = command("unshare --net cat").stdin(Stdio::piped()).spawn().unwrap();
        let pid = holder.id();
        let ip = Ipv4Addr::new(10, 0, 0, index as u8 + 1);
        let host = Self::Namespace { ip, holder: Process(holder) };
        let own = fs::read_link("/proc/self/ns/net").unwrap();
        eventually(|| fs::read_link(format!("/proc/{pid}/ns/net")).ok().filter(|it| *it != own));
        shell(&format!("ip link add node{index} type veth peer name eth0 netns {pid}"));
        shell(&format!("ip link set node{index} master bridge0 up"));
        host.shell(&format!("ip address add {ip}/24 dev eth0"));
        host.shell("ip link set eth0 up");
        host.shell("ip link set lo up");
        host.shell("nft add table ip faults");
        host.shell("nft add chain ip faults input { type filter hook input priority 0 ; }");
        host
    }

    fn ip(&self) -> Ipv4Addr {
        match self {
            Self::Loopback(ip) | Self::Namespace { ip, .. } => *ip,
        }
    }

    /// `nsenter` becomes the program, so signals reach that.
    fn enter(&self, inner: Command) -> Command {
        let Self::Namespace { holder, .. } = self else { return inner };
        let mut outer = command(&format!("nsenter --net --target {} --", holder.0.id()));
        outer.arg(inner.get_program()).args(inner.get_args());
        outer.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        if let Some(directory) = inner.get_current_dir() {
            outer.current_dir(directory);
        }
        outer
    }

    fn shell(&self, line: &str) {
        assert!(matches!(self, Self::Namespace { .. }), "this is the machine's own network");
        succeed(&mut self.enter(command(line)));
    }

    fn drop_packets_from(&self, source: Ipv4Addr) {
        self.shell(&format!("nft add rule ip faults input ip saddr {source} drop"));
    }

    fn accept_all_packets(&self) {
        if matches!(self, Self::Namespace { .. }) {
            self.shell("nft flush chain ip faults input");
        }
    }
}

/// The clients have the bridge's address, which no fault concerns.
fn make_bridge() {
    // Only a new namespace has no link that is up, not even loopback.
    let links = shell("ip link show up");
    assert!(links.trim().is_empty(), "this network is in use: run scripts/node-partitions");
    shell("ip link set lo up");
    shell("ip link add bridge0 type bridge");
    shell("ip address add 10.0.0.254/24 dev bridge0");
    shell("ip link set bridge0 up");
}

/// An address that other test processes do not use.
fn loopback(index: usize) -> Ipv4Addr {
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high % 254 + 1, low, index as u8 + 1)
}

fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    command.args(words);
    command
}

fn shell(line: &str) -> String {
    succeed(&mut command(line))
}

fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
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

/// Plain stubs, so that the workload alone chooses the node and resends.
struct Stubs(Vec<NodeClient<Channel>>);

impl Stubs {
    fn to(hosts: &[Host]) -> Self {
        let stub = |host: &Host| {
            let endpoint = Endpoint::from_shared(format!("http://{}:{CLIENT_PORT}", host.ip()));
            NodeClient::new(endpoint.unwrap().connect_lazy())
        };
        Self(hosts.iter().map(stub).collect())
    }

    fn of(&self, node: usize) -> NodeClient<Channel> {
        self.0[node % self.0.len()].clone()
    }
}

fn authorized<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let token = format!("Bearer {CLIENT_TOKEN}").parse().unwrap();
    request.metadata_mut().insert("authorization", token);
    request
}

async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(CALL_TIME, call).await.map_err(|_| Status::deadline_exceeded("no answer"))?
}

impl Api for Stubs {
    fn now_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
    }

    async fn get(&self, node: usize, request: GetRequest) -> Result<(Option<Bytes>, u64)> {
        let mut stub = self.of(node);
        let answer = in_time(stub.get(authorized(request))).await?.into_inner();
        Ok((answer.value, answer.read_timestamp))
    }

    async fn get_range(
        &self,
        node: usize,
        request: GetRangeRequest,
    ) -> Result<(Vec<KeyValue>, u64)> {
        let mut stub = self.of(node);
        let mut pages = in_time(stub.get_range(authorized(request))).await?.into_inner();
        let first = in_time(pages.message()).await?.expect("even an empty range has a page");
        let mut entries = first.entries;
        while let Some(page) = in_time(pages.message()).await? {
            entries.extend(page.entries);
        }
        Ok((entries, first.read_timestamp))
    }

    async fn commit(&self, node: usize, request: CommitRequest) -> Result<Bytes> {
        let mut stub = self.of(node);
        let answer = in_time(stub.commit(authorized(request))).await?.into_inner();
        Ok(answer.versionstamp)
    }

    async fn backup(&self, node: usize) -> Result<Vec<KeyValue>> {
        let mut stub = self.of(node);
        let request = authorized(BackupRequest::default());
        let mut pages = in_time(stub.backup(request)).await?.into_inner();
        let mut entries = Vec::new();
        while let Some(page) = in_time(pages.message()).await? {
            entries.extend(page.entries);
        }
        Ok(entries)
    }
}

#[test]
fn the_client_follows_hints_and_outlasts_its_node_and_the_leader() {
    let directory = Directory::new();
    let config = |index| local_config(&directory, index);
    Node::bootstrap(&config(0), REPLICAS as u32).unwrap();
    let start = |index| Some(Node::start(config(index)).unwrap());
    let mut nodes: Vec<_> = (0..REPLICAS).map(start).collect();
    let runtime = Runtime::new().unwrap();

    // The leadership of a new cluster may still move, and then another follower is needed.
    let (client, follower) = eventually(|| {
        let leader = runtime.block_on(range_leader());
        let follower = (leader + 1) % REPLICAS;
        let client = runtime.block_on(client_of(local_ip(follower))).unwrap();
        let leader = nodes[leader].as_ref().unwrap();
        runtime.block_on(reads_reach(&client, leader)).then_some((client, follower))
    });

    nodes[follower] = None;
    // This call has no key, and so no hint.
    let status = runtime.block_on(client.status()).unwrap();
    assert_ne!(status.stats["cluster_node"], follower as u64 + 1);
    let set = client.run_transaction(|txn| async move { txn.set("key", "old").await });
    runtime.block_on(set).unwrap();
    nodes[follower] = start(follower);

    let leader = runtime.block_on(range_leader());
    let leader = &Mutex::new(nodes[leader].take());
    runtime.block_on(async {
        let mut watch = client.watch("key").await.unwrap();
        assert_eq!(watch.next().await.unwrap().unwrap(), "old");
        let append = client.run_transaction(|txn| async move {
            let old = txn.get("key").await?.unwrap();
            let running = leader.lock().unwrap().take();
            tokio::task::spawn_blocking(move || drop(running)).await.unwrap();
            let new = [&old[..], &b" and new"[..]].concat();
            txn.set("key", new).await
        });
        append.await.unwrap();
        let change = timeout(PATIENCE, watch.next()).await.expect("the watch goes on");
        assert_eq!(change.unwrap().unwrap(), "old and new");
        assert_eq!(client.get("key").await.unwrap().unwrap(), "old and new");
    });
}

/// The address of a node in this process.
fn local_ip(index: usize) -> Ipv4Addr {
    loopback(MOST_NODES + index)
}

fn local_config(directory: &Directory, index: usize) -> Config {
    let mut cluster = ClusterConfig::default();
    cluster.peer_listen = (local_ip(index), PEER_PORT).into();
    cluster.join = vec![format!("{}:{PEER_PORT}", local_ip(0))];
    cluster.log_bytes = 1 << 20;
    let mut config = config(&format!("lsm:{}/{index}", directory.0.display()));
    config.listen = vec![(local_ip(index), CLIENT_PORT).into()];
    config.tokens = vec![CLIENT_TOKEN.into()];
    config.cluster = Some(cluster);
    config
}

/// The index of the node in this process that leads the only range. They joined in order.
async fn range_leader() -> usize {
    let description = await_health(local_ip(0), REPLICAS).await;
    let range = description.groups.iter().find(|group| group.start.is_some()).unwrap();
    range.leader as usize - 1
}

/// Whether the client soon sends its reads to this node. A forwarded read counts only at its proxy.
async fn reads_reach(client: &Client, node: &Node) -> bool {
    let before = get_calls(node);
    for _ in 0..10 {
        assert_eq!(client.get("key").await.unwrap(), None);
        if get_calls(node) > before {
            return true;
        }
        sleep(POLL_PERIOD).await;
    }
    false
}

fn get_calls(node: &Node) -> u64 {
    let metrics = node.monitor().metrics();
    let name = "ferrokit_node_call_seconds_count{method=\"Get\"} ";
    let count = metrics.lines().find_map(|line| line.strip_prefix(name));
    count.map_or(0, |count| count.parse().unwrap())
}
