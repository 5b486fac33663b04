//! Starting, failing, draining, and how the client follows.

use std::cell::RefCell;
use std::time::Duration;

use ferrokit_client::{ErrorKind, KeyRange, Options, Transact, Txn};
use ferrokit_engine::{KeyspaceId, KvEngineExt};
use ferrokit_node::Node;
use ferrokit_proto::v1::{Reason, WatchRequest};
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};
use futures_util::FutureExt;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::process::PATIENCE;
use crate::relay::{Network, Relay};
use crate::support::{LSM, Served, config, connect, default, fill, host, kind, reason, until};

#[test]
fn unfit_stores_are_refused() {
    let host = host(&SimMachine::new(1));
    let foreign = ferrokit_engines::open(&host, LSM).unwrap();
    host.wait(foreign.set(KeyspaceId(9), b"a", b"")).unwrap();
    host.wait(foreign.close()).unwrap();
    for (engine, complaint) in [
        (LSM, "another program"),
        ("memory:?data_limit=1MiB&eviction=volatile-ttl", "eviction"),
        ("mvcc+memory:", "leave out"),
        ("memory:?mvcc_age=1s", "no option"),
        ("hybridlog:?durability=sync", "unsupported"),
    ] {
        let error = Node::start_on(host.clone(), config(engine)).map(drop).unwrap_err().to_string();
        assert!(error.contains(complaint), "{engine}: {error}");
    }
}

#[tokio::test]
async fn a_write_whose_sync_failed_is_never_shown() {
    let served = Served::new(LSM);
    let client = served.client().await;
    client.begin().await.unwrap().read_timestamp().await.unwrap();
    client.set("a", "durable").await.unwrap();
    served.machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, u64::MAX));
    let kinds = [
        kind(client.set("a", "lost").await),
        kind(client.get("a").await),
        kind(client.begin().await.unwrap().get("a").await),
        kind(client.range(KeyRange::ALL, default()).into_vec().await),
        kind(client.watch("a").await),
        kind(client.backup().await),
    ];
    assert_eq!(kinds, [ErrorKind::Storage; 6]);
    assert!(served.node.monitor().health().unwrap_err().contains("poisoned"));
}

#[tokio::test]
async fn a_commit_whose_sync_failed_is_not_acknowledged() {
    let served = Served::new(LSM);
    let client = served.client().await;
    let add = || client.run_transaction(|txn| async move { txn.add("count", 1).await });
    add().await.unwrap();
    served.machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, u64::MAX));
    assert_eq!(kind(add().await), ErrorKind::Storage);
}

#[tokio::test]
async fn a_full_store_can_be_read_and_emptied() {
    let served = Served::new("memory:?data_limit=250KiB");
    let client = served.client().await;
    fill(&client, 3, 1).await;
    assert_eq!(kind(client.set("a", "1").await), ErrorKind::Storage);
    assert_eq!(client.range(KeyRange::ALL, default()).into_vec().await.unwrap().len(), 3);
    client.clear([0]).await.and(client.set("a", "1").await).unwrap();
}

#[tokio::test]
async fn a_node_is_unhealthy_while_its_engine_refuses_writes() {
    let check = async |engine, value_bytes| {
        let served = Served::new(engine);
        let client = served.client().await;
        let mut health = HealthClient::new(served.channel());
        let mut states = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
        let mut next = async || states.message().await.unwrap().unwrap().status();
        assert_eq!(next().await, ServingStatus::Serving);
        // Nothing that the engine frees by itself gives room on such a device.
        served.machine.set_capacity_bytes(0);
        let mut keys = 0_u32..;
        while client.set(keys.next().unwrap().to_be_bytes(), vec![7; value_bytes]).await.is_ok() {}
        assert!(served.node.monitor().health().unwrap_err().contains("space"));
        assert_eq!(next().await, ServingStatus::NotServing);
        // The device stays full for longer than the period of the probes.
        tokio::time::sleep(Duration::from_millis(600)).await;
        let checked = health.check(HealthCheckRequest::default()).await.unwrap();
        assert_eq!(
            checked.get_ref().status(),
            ServingStatus::NotServing,
            "{engine}: after a probe"
        );
        served.machine.set_capacity_bytes(u64::MAX);
        client.clear([0; 4]).await.unwrap();
        assert_eq!(next().await, ServingStatus::Serving);
        client.set("a", "").await.unwrap();
    };
    // A log that refuses a long value may still have room for a probe. So its values are empty.
    let both = async { tokio::join!(check("memory:?data_limit=250KiB", 100_000), check(LSM, 0)) };
    tokio::time::timeout(PATIENCE, both).await.unwrap();
}

#[tokio::test]
async fn a_store_that_is_full_at_its_start_is_unhealthy() {
    let served = Served::new("logmap:/data?data_limit=250KiB");
    fill(&served.client().await, 3, 1).await;
    assert!(served.after_power_loss().node.monitor().health().unwrap_err().contains("space"));
}

#[tokio::test]
async fn the_health_of_an_unknown_service_can_be_watched() {
    let served = Served::new("memory:");
    let mut health = HealthClient::new(served.channel());
    let request = HealthCheckRequest { service: "other".into() };
    let mut states = health.watch(request.clone()).await.unwrap().into_inner();
    assert_eq!(states.message().await.unwrap().unwrap().status(), ServingStatus::ServiceUnknown);
    assert_eq!(health.check(request).await.unwrap_err().code(), tonic::Code::NotFound);
    assert_eq!(served.calls("HealthWatch"), 0, "the watch stays open");
}

#[tokio::test]
async fn a_drain_ends_watches_and_lets_a_backup_finish() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let monitor = served.node.monitor();
    fill(&client, 20, 1).await;
    let mut backup = client.backup().await.unwrap();
    let mut watch = served.stub().watch(WatchRequest::default()).await.unwrap().into_inner();
    let mut health = HealthClient::new(served.channel())
        .watch(HealthCheckRequest::default())
        .await
        .unwrap()
        .into_inner();
    watch.message().await.unwrap();
    assert_eq!(health.message().await.unwrap().unwrap().status(), ServingStatus::Serving);

    let drain = tokio::task::spawn_blocking(move || served.node.drain(PATIENCE));
    assert_eq!(reason(watch.message().await), Reason::Draining);
    assert_eq!(health.message().await.unwrap().unwrap().status(), ServingStatus::NotServing);
    for _ in 0..20 {
        backup.next().await.unwrap().unwrap();
    }
    assert!(backup.next().await.unwrap().is_none());
    drain.await.unwrap().unwrap();
    assert!(monitor.metrics().contains("\nferrokit_node_healthy 0\n"));
}

#[tokio::test]
async fn the_client_fails_over_to_the_same_store_only() {
    let served = Served::new("memory:");
    let other = Served::new("memory:");
    let dead = Relay::to(served.address()).await;
    let first = Relay::to(served.address()).await;
    dead.cut(None);
    let url = format!(
        "cluster://{},{},{},{}",
        dead.address,
        first.address,
        other.address(),
        served.address()
    );
    let client = ferrokit_client::connect(&url).await.unwrap();
    let mut watch = client.watch("a").await.unwrap();
    assert_eq!(watch.next().await.unwrap(), None);
    first.cut(None);
    served.client().await.set("a", "1").await.unwrap();
    assert_eq!(client.get("a").await.unwrap().unwrap(), "1");
    assert_eq!(watch.next().await.unwrap().unwrap(), "1");

    let address = served.address();
    for wrong in
        [format!("{address}"), format!("cluster://{address},"), format!("cluster://{address}/a")]
    {
        assert_eq!(kind(ferrokit_client::connect(&wrong).await), ErrorKind::InvalidArgument);
    }
}

#[tokio::test]
async fn a_cut_backup_never_looks_complete() {
    let served = Served::new("memory:");
    let relay = Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    fill(&client, 20, 1).await;
    let mut backup = client.backup().await.unwrap();
    relay.cut(None);
    while let Ok(page) = backup.next().await {
        assert!(page.is_some());
    }
    assert_eq!(kind(backup.next().await), ErrorKind::Unavailable);
}

#[tokio::test]
async fn streams_that_outlast_a_drain_never_look_complete() {
    let served = Served::new("memory:");
    let client = served.client().await;
    fill(&client, 20, 1).await;
    let mut backup = client.backup().await.unwrap();
    let mut range = client.range(KeyRange::ALL, default());
    range.next().await.unwrap().unwrap();
    let drain = move || served.node.drain(Duration::ZERO);
    tokio::task::spawn_blocking(drain).await.unwrap().unwrap();
    assert_eq!(kind(range.into_vec().await), ErrorKind::Unavailable);
    while let Ok(page) = backup.next().await {
        assert!(page.is_some());
    }
}

#[tokio::test]
async fn a_silent_address_leaves_time_for_the_others() {
    let served = Served::new("memory:");
    let silent = Relay::to(served.address()).await;
    silent.set(Network::LosesAnswers);
    let mut options = Options::default();
    options.timeout = Duration::from_secs(8);
    // With many addresses, the wait for the first is short.
    let url =
        format!("cluster://{}{}", silent.address, format!(",{}", served.address()).repeat(15));
    ferrokit_client::connect_with(&url, options).await.unwrap();
}

#[tokio::test]
async fn a_range_that_is_put_aside_holds_up_no_reconnection() {
    let served = Served::new("memory:");
    let relay = Relay::to(served.address()).await;
    let client = connect(relay.address, &|_| ()).await.unwrap();
    relay.set(Network::LosesAnswers);
    let (lost, ()) = tokio::join!(client.set("a", "1"), async {
        until(&|| served.calls("Set") == 1).await;
        relay.cut(Some(served.address()));
    });
    assert_eq!(kind(lost), ErrorKind::OutcomeUnknown);
    let mut range = client.range(KeyRange::ALL, default());
    assert!(range.next().now_or_never().is_none());
    assert_eq!(client.get("a").await.unwrap().unwrap(), "1");
    assert_eq!(range.into_vec().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_watch_reconnects_although_each_wait_is_dropped() {
    let served = Served::new("memory:");
    let relay = Relay::to(served.address()).await;
    let mut watch = connect(relay.address, &|_| ()).await.unwrap().watch("a").await.unwrap();
    assert_eq!(watch.next().await.unwrap(), None);
    relay.cut(Some(served.address()));
    served.client().await.set("a", "1").await.unwrap();
    let watch = RefCell::new(watch);
    let glance = || watch.borrow_mut().next().now_or_never();
    until(&|| glance().is_some_and(|value| value.unwrap().unwrap() == "1")).await;
}
