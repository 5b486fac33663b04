//! The client learns the members of a cluster from one address.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ferrokit_client::{Client, ErrorKind, Options, Txn};
use ferrokit_node::{ClusterConfig, Config, Node, Prefix, Role, Tls};
use tokio::net::TcpListener;

use crate::permissions::{ALICE, user};
use crate::process::{Directory, PATIENCE};
use crate::relay::Relay;
use crate::support::{config, connect, default, kind, until};

/// One node has the data, and serves no clients. So proxies come and go without an election.
struct Cluster {
    storage: Node,
    directory: Directory,
}

impl Cluster {
    fn found() -> Self {
        let directory = Directory::new();
        let config =
            node_config(&directory, "storage", |it| it.roles.retain(|it| *it != Role::Proxy));
        Node::bootstrap(&config, 1).unwrap();
        Self { storage: Node::start(config).unwrap(), directory }
    }

    fn add_proxy(&self, name: &str, advertised: Option<String>) -> Node {
        let config = node_config(&self.directory, name, |cluster| {
            cluster.roles = vec![Role::Proxy];
            cluster.join = vec![self.storage.membership().unwrap().1.to_string()];
            cluster.client_address = advertised;
        });
        Node::start(config).unwrap()
    }
}

fn node_config(
    directory: &Directory,
    name: &str,
    change: impl FnOnce(&mut ClusterConfig),
) -> Config {
    let mut config = config(&format!("lsm:{}/{name}", directory.0.display()));
    config.threads = 1;
    config.tokens = vec!["root".into()];
    config.users = vec![user("shop", &[Prefix::user("key")], &[Prefix::user("key")])];
    config.tls =
        Some(Tls { certificate_pem: ALICE.into(), key_pem: ALICE.into(), client_ca_pem: None });
    let cluster = config.cluster.insert(default());
    cluster.peer_listen.set_port(0);
    cluster.log_bytes = 1 << 20;
    change(cluster);
    config
}

async fn client(address: SocketAddr, change: fn(&mut Options)) -> Client {
    let change = |options: &mut Options| {
        options.token = Some("shop".into());
        options.tls = Some(ferrokit_client::Tls { ca_pem: ALICE.into(), ..default() });
        options.members_period = Duration::from_millis(50);
        change(options);
    };
    connect(address, &change).await.unwrap()
}

fn address(node: &Node) -> SocketAddr {
    node.addresses()[0]
}

fn id(node: &Node) -> u64 {
    node.membership().unwrap().0
}

async fn asked_node(client: &Client) -> u64 {
    client.status().await.unwrap().stats["cluster_node"]
}

#[tokio::test]
async fn an_idle_client_follows_joins_and_removals_and_outlasts_its_address() {
    let cluster = Cluster::found();
    let first = cluster.add_proxy("first", None);
    let idle = client(address(&first), |_| ()).await;
    let second = cluster.add_proxy("second", None);
    until(&|| idle.members().len() == 2).await;
    assert_eq!(asked_node(&idle).await, id(&first));
    let unused = client(address(&first), |it| it.members_period = Duration::from_secs(3600)).await;
    let pinned = client(address(&first), |it| {
        it.follows_hints = false;
        it.timeout = Duration::from_secs(1);
    });
    let pinned = pinned.await;

    let removed = [id(&first), id(&second)];
    drop(first);
    unused.run_transaction(|txn| async move { txn.set("key", "value").await }).await.unwrap();
    assert_eq!(kind(pinned.get("key").await), ErrorKind::Unavailable);
    assert_eq!(asked_node(&client(address(&cluster.storage), |_| ()).await).await, id(&second));

    let third = cluster.add_proxy("third", None);
    let root = client(address(&third), |it| it.token = Some("root".into())).await;
    until(&|| idle.members().len() == 3).await;
    for node in removed {
        root.decommission(node).await.unwrap();
    }
    // The second node runs on, and never hears of this one.
    until(&|| second.monitor().health().is_err()).await;
    let fourth = cluster.add_proxy("fourth", None);
    let mut expected = [&third, &fourth].map(|node| address(node).to_string());
    expected.sort();
    until(&|| idle.members() == expected).await;
    assert_eq!(unused.get("key").await.unwrap().unwrap(), "value");
    assert_ne!(asked_node(&unused).await, id(&second));
}

#[tokio::test]
async fn a_forwarded_port_serves_while_the_advertised_addresses_are_of_no_use() {
    let cluster = Cluster::found();
    let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = [listen().await, listen().await];
    let [hidden, _other] = [0, 1].map(|index| {
        let advertised = silent[index].local_addr().unwrap().to_string();
        cluster.add_proxy(&index.to_string(), Some(advertised))
    });
    // The certificate lacks this name.
    let _misnamed =
        cluster.add_proxy("misnamed", Some(format!("localhost:{}", address(&hidden).port())));
    let time_between_tries = async || {
        let forward = Relay::to(address(&hidden)).await;
        let client = client(forward.address, |_| ()).await;
        until(&|| client.members().len() == 3).await;
        client.set("key", "value").await.unwrap();

        forward.cut(None);
        let recovery = async {
            let tried = async |index: usize| (silent[index].accept().await, Instant::now());
            let ((_socket, one), (_, other)) = tokio::join!(tried(0), tried(1));
            forward.cut(Some(address(&hidden)));
            one.max(other) - one.min(other)
        };
        let (value, between) = tokio::join!(client.get("key"), recovery);
        assert_eq!(value.unwrap().unwrap(), "value");
        between
    };
    // A search gives up on a learned address after 2 s, but tries the next one long before, unless a
    // busy machine delays it.
    let overlap = async { while time_between_tries().await >= Duration::from_millis(1900) {} };
    tokio::time::timeout(PATIENCE, overlap).await.unwrap();
}
