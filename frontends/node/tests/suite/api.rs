//! The calls, their limits and their errors.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_client::{ErrorKind, KeyRange, Namespace, Transact, Txn};
use ferrokit_proto::v1::{self, CommitRequest, Operation, Reason, Write};
use futures_util::future::try_join_all;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;

use crate::support::{LSM, Served, commit, default, fill, kind, reason, until, write};

#[tokio::test]
async fn every_engine_serves_transactions_and_consistent_backups() {
    for engine in [LSM, "memory:", "logmap:/data", "hybridlog:/data?memory=32MiB", "dash:/data"] {
        println!("{engine}");
        let served = Served::new(engine);
        let client = served.client().await;
        let system = client.namespace(Namespace::System);
        fill(&client, 8, 1).await;
        let increment = || {
            system.run_transaction(|txn| async move {
                txn.set([0], [txn.get([0]).await?.map_or(1, |value| value[0] + 1)]).await
            })
        };
        try_join_all([(); 5].map(|()| increment())).await.unwrap();

        let mut backup = client.backup().await.unwrap();
        let mut entries = BTreeSet::new();
        served.machine.clock().advance(Duration::from_secs(3600));
        fill(&client, 9, 2).await;
        system.clear([0]).await.unwrap();
        while let Some(page) = backup.next().await.unwrap() {
            entries.extend(page.entries.iter().map(|it| (page.namespace, it.key[0], it.value[0])));
        }
        assert_eq!(entries, (0..8).map(|key| (0, key, 1)).chain([(1, 0, 5)]).collect());

        let refusal = (!client.status().await.unwrap().ordered).then_some(ErrorKind::Unsupported);
        let cleared = client.clear_range(KeyRange::ALL).await;
        let read = client
            .range(KeyRange::ALL, default())
            .into_vec()
            .await
            .map(|it| assert!(it.is_empty()));
        assert_eq!([cleared, read].map(|it| it.err().map(|it| it.kind())), [refusal; 2]);
    }
}

#[tokio::test]
async fn the_node_names_what_is_wrong_with_a_commit_and_applies_none_of_it() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let mut stub = served.stub();
    fill(&client, 101, 1).await;
    stub.begin(v1::BeginRequest::default()).await.unwrap();
    let set = |key, value| write(Operation::Set, vec![7; key], vec![7; value]);
    let adds = (0..101).map(|key| write(Operation::Add, vec![key], "1")).collect();
    for (mut request, expected) in [
        (commit(vec![set(10_001, 0)]), Reason::KeyTooLarge),
        (commit(vec![set(1, 100_001)]), Reason::ValueTooLarge),
        (commit(vec![write(Operation::Append, "\0", "x")]), Reason::ValueTooLarge),
        (commit(vec![set(0, 100_000); 100]), Reason::TransactionTooLarge),
        (commit(vec![set(0, 100_000); 130]), Reason::TransactionTooLarge),
        (commit(vec![default(); 100_000]), Reason::TransactionTooLarge),
        (commit(adds), Reason::TransactionTooLarge),
        (commit(vec![Write { operation: 99, ..default() }]), Reason::Invalid),
        (commit(vec![write(Operation::Clear, "a", "unused")]), Reason::Invalid),
        (commit(vec![write(Operation::SetVersionstampedKey, "short", "")]), Reason::Invalid),
        (CommitRequest { read_keys: vec!["a".into()], ..default() }, Reason::Invalid),
        (CommitRequest { read_timestamp: u64::MAX, ..default() }, Reason::Invalid),
        (CommitRequest { read_timestamp: 1, ..default() }, Reason::TooOld),
        (CommitRequest { transaction_id: "short".into(), ..default() }, Reason::Invalid),
        (CommitRequest { transaction_id: vec![255; 16].into(), ..default() }, Reason::IdExpired),
        (CommitRequest { after_timestamp: 7 << 60, ..default() }, Reason::Invalid),
        (CommitRequest { shard_epoch: 2, ..default() }, Reason::WrongEpoch),
        (CommitRequest { namespace: -1, ..default() }, Reason::Invalid),
    ] {
        request.writes.insert(0, write(Operation::Set, "first", ""));
        assert_eq!(reason(stub.commit(request).await), expected);
    }
    assert_eq!(client.get("first").await.unwrap(), None);
    assert_eq!(reason(stub.clear_range(v1::ClearRangeRequest::default()).await), Reason::Invalid);
    let long = v1::SetRequest { value: vec![0; 100_001].into(), ..default() };
    assert_eq!(reason(stub.set(long).await), Reason::ValueTooLarge);
    assert_eq!(
        served.metric(r#"node_failures_total{code="InvalidArgument",reason="ValueTooLarge"}"#),
        3
    );
}

#[tokio::test]
async fn the_largest_transaction_commits() {
    let served = Served::with(LSM, |config| config.buffer_bytes = 64 << 20);
    let client = served.client().await;
    let txn = client.begin().await.unwrap();
    for key in 0..100 {
        txn.set(vec![key; 10_000], vec![key; 90_000]).await.unwrap();
    }
    assert_eq!(kind(txn.clear("x").await), ErrorKind::TooLarge);
    txn.commit().await.unwrap();
    let entries = client.begin().await.unwrap().range(KeyRange::ALL).into_vec().await.unwrap();
    assert_eq!(entries.len(), 100);
}

#[tokio::test]
async fn the_internal_namespaces_are_closed() {
    let served = Served::new("memory:");
    for namespace in [Namespace::InternalCoord, Namespace::InternalTxn] {
        let client = served.client().await.namespace(namespace);
        let kinds = [
            kind(client.get("a").await),
            kind(client.set("a", "").await),
            kind(client.clear("a").await),
            kind(client.clear_range(KeyRange::ALL).await),
            kind(client.range(KeyRange::ALL, default()).into_vec().await),
            kind(client.watch("a").await),
            kind(client.run_transaction(|txn| async move { txn.clear("a").await }).await),
        ];
        assert_eq!(kinds, [ErrorKind::Denied; 7]);
    }
}

#[tokio::test]
async fn watches_and_backups_are_limited_in_number() {
    let served = Served::with("memory:", |it| (it.max_watches, it.max_backups) = (300, 1));
    let client = served.client().await;
    let mut stub = served.stub();
    fill(&client, 8, 1).await;
    // More than one connection carries.
    let mut watches = try_join_all((0..300).map(|_| client.watch("a"))).await.unwrap();
    let backup = client.backup().await.unwrap();
    assert_eq!(reason(stub.watch(v1::WatchRequest::default()).await), Reason::Busy);
    assert_eq!(reason(stub.backup(v1::BackupRequest::default()).await), Reason::Busy);
    client.set("a", "1").await.unwrap();
    for watch in &mut watches {
        assert_eq!(
            [watch.next().await.unwrap(), watch.next().await.unwrap()],
            [None, Some("1".into())]
        );
    }
    drop((watches, backup));
    until(&|| served.metric("engine_mvcc_watches") + served.metric("engine_mvcc_views_open") == 0)
        .await;
    client.watch("a").await.and(client.backup().await).unwrap();
}

#[tokio::test]
async fn reflection_describes_the_services() {
    let served = Served::new("memory:");
    let questions = [
        MessageRequest::ListServices(default()),
        MessageRequest::FileContainingSymbol("ferrokit.v1.Node".into()),
    ];
    let questions =
        questions.map(|it| ServerReflectionRequest { message_request: Some(it), ..default() });
    let mut client = ServerReflectionClient::new(served.channel());
    let mut answers = client
        .server_reflection_info(futures_util::stream::iter(questions))
        .await
        .unwrap()
        .into_inner();
    for part in ["grpc.health.v1.Health", "Makes the commit idempotent"] {
        let answer = prost::Message::encode_to_vec(&answers.message().await.unwrap().unwrap());
        assert!(String::from_utf8_lossy(&answer).contains(part), "{part}");
    }
}

#[tokio::test]
async fn ranges_are_cleared_while_a_transaction_holds_back_the_range_deletes_of_lsm() {
    let served = Served::new(LSM);
    let client = served.client().await;
    client.begin().await.unwrap().read_timestamp().await.unwrap();
    // Nested ranges soon reach lsm's limit of fragments.
    for last in 1..100 {
        client.set([0], "").await.and(client.set([last - 1], "").await).unwrap();
        client.clear_range(KeyRange::half_open(&[], &[last])).await.unwrap();
    }
    assert_eq!(client.get([0]).await.unwrap(), None);
}
