//! The Rust client on three nodes in this process.

use super::*;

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
