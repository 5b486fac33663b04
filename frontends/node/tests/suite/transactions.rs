//! The client's transactions.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use ferrokit_client::{
    Bytes, ErrorKind, KeyRange, Mutation, RangeOptions, StampAt, Transact, Transaction, Txn,
};
use ferrokit_conformance::Rng;
use futures_util::FutureExt;
use tokio::time::timeout;

use crate::process::PATIENCE;
use crate::support::{LSM, Served, default, fill, kind, rounds, seed, until};

type Model = BTreeMap<Bytes, Bytes>;

fn some_bytes(rng: &mut Rng) -> Vec<u8> {
    (0..rng.below(4)).map(|_| [0, 1, 255][rng.below(3)]).collect()
}

fn some_range(rng: &mut Rng) -> KeyRange {
    let mut bound = || match rng.below(5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(some_bytes(rng)),
        _ => Bound::Excluded(some_bytes(rng)),
    };
    KeyRange { start: bound(), end: bound() }
}

async fn step(txn: &Transaction, model: &mut Model, rng: &mut Rng) {
    use Mutation::*;
    let key = Bytes::from(some_bytes(rng));
    let value = some_bytes(rng);
    let range = some_range(rng);
    match rng.below(16) {
        0 => {
            model.retain(|key, _| !range.contains(key));
            txn.clear_range(range).await.unwrap();
        }
        1 | 2 => {
            model.remove(&key);
            txn.clear(key).await.unwrap();
        }
        3..7 => {
            txn.set(&key, &value).await.unwrap();
            model.insert(key, value.into());
        }
        7..11 => {
            let mutation = [Add, And, Or, Xor, Min, Max, ByteMin, ByteMax, Append, CompareAndClear]
                [rng.below(10)];
            txn.mutate(&key, mutation, &value).await.unwrap();
            let new = mutation.apply(model.remove(&key).as_deref(), &value);
            model.extend(new.map(|new| (key, new.into())));
        }
        11 | 12 => assert_eq!(txn.get(&key).await.unwrap().as_ref(), model.get(&key)),
        _ => {
            let mut expected: Vec<_> =
                model.clone().into_iter().filter(|it| range.contains(&it.0)).collect();
            let limit = [0, 1, 2, 5, usize::MAX][rng.below(5)];
            let mut options = RangeOptions::default().limit(limit);
            if rng.one_in(2) {
                options = options.reverse();
                expected.reverse();
            }
            expected.truncate(limit);
            assert_eq!(txn.range_with(range, options).into_vec().await.unwrap(), expected);
        }
    }
}

#[tokio::test]
async fn a_transaction_reads_and_commits_its_writes_as_a_map_does() {
    let served = Served::new(LSM);
    let client = served.client().await;
    let mut rng = Rng::new(seed());
    let mut model = Model::new();
    for _ in 0..rounds(50) {
        let txn = client.begin().await.unwrap();
        for _ in 0..rng.below(50) {
            step(&txn, &mut model, &mut rng).await;
        }
        txn.clone().commit().await.unwrap();
        assert_eq!(kind(txn.get("a").await), ErrorKind::InvalidArgument);
        if rng.one_in(8) {
            let range = some_range(&mut rng);
            model.retain(|key, _| !range.contains(key));
            client.clear_range(range).await.unwrap();
        }
        let stored = client.range(KeyRange::ALL, default()).into_vec().await.unwrap();
        assert_eq!(stored, Vec::from_iter(model.clone()));
    }
}

#[tokio::test]
async fn a_commit_conflicts_with_exactly_what_was_read() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let one = RangeOptions::default().limit(1);
    let cases = [
        ("get", "c"),
        ("first", "ab"),
        ("last", "de"),
        ("by hand", "bc"),
        ("clear", "bc"),
        ("none", ""),
    ];
    for ((case, conflicting), key) in
        cases.into_iter().flat_map(|it| ["a", "b", "c", "d", "e"].map(|key| (it, key)))
    {
        client.clear_range(KeyRange::ALL).await.unwrap();
        client.set("b", "").await.and(client.set("d", "").await).unwrap();
        let txn = client.begin().await.unwrap();
        let range = KeyRange::half_open(b"b", b"d");
        txn.without_conflicts().range(KeyRange::ALL).into_vec().await.unwrap();
        match case {
            "get" => txn.get("c").await.map(drop),
            "first" => txn.range_with(KeyRange::ALL, one).into_vec().await.map(drop),
            "last" => txn.range_with(KeyRange::ALL, one.reverse()).into_vec().await.map(drop),
            "by hand" => txn.add_read_conflict(range).await,
            "clear" => txn.clear_range(range).await,
            _ => txn.add("c", 1).await,
        }
        .unwrap();
        client.set(key, "new").await.unwrap();
        assert_ne!(txn.without_conflicts().get(key).await.unwrap(), Some("new".into()));
        txn.set("a", "blind").await.unwrap();
        let expected = conflicting.contains(key).then_some(ErrorKind::Conflict);
        assert_eq!(txn.commit().await.err().map(|it| it.kind()), expected, "{case}, {key}");
    }
    let reader = client.begin().await.unwrap();
    reader.get("x").await.and(reader.set("y", "").await).unwrap();
    client
        .run_transaction(|txn| async move { txn.add_write_conflict(KeyRange::prefix(b"x")).await })
        .await
        .unwrap();
    assert_eq!(kind(reader.commit().await), ErrorKind::Conflict);
}

#[tokio::test]
async fn long_ranges_show_one_state_in_both_directions() {
    let served = Served::new(LSM);
    let client = served.client().await;
    for (options, first) in [(default(), 0), (RangeOptions::default().reverse(), 24)] {
        fill(&client, 25, 1).await;
        let txn = client.begin().await.unwrap();
        let mut ranges =
            [client.range(KeyRange::ALL, options), txn.range_with(KeyRange::ALL, options)];
        for range in &mut ranges {
            assert_eq!(range.next().await.unwrap().unwrap().0[..], [first]);
        }
        client.clear_range(KeyRange::ALL).await.unwrap();
        for range in ranges {
            assert!(
                range.into_vec().await.unwrap().iter().map(|it| it.0[0].abs_diff(first)).eq(1..25)
            );
        }
    }
}

#[tokio::test]
async fn versionstamps_are_those_of_the_commit() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let txn = client.begin().await.unwrap();
    txn.set_versionstamped("k..........", "v", StampAt::Key(1)).await.unwrap();
    txn.set_versionstamped("last", [0; 10], StampAt::Value(0)).await.unwrap();
    assert_eq!(kind(txn.get("last").await), ErrorKind::InvalidArgument);
    let stamp = txn.commit().await.unwrap().unwrap().0;
    assert_eq!(client.get("last").await.unwrap().unwrap()[..], stamp);
    assert_eq!(client.get([b"k", &stamp[..]].concat()).await.unwrap().unwrap(), "v");
    assert_eq!(served.calls("Begin") + served.calls("GetReadVersion"), 0);
}

#[tokio::test]
async fn a_watch_waits_for_another_writer() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let txn = client.begin().await.unwrap();
    let mut own = txn.watch("own").await.unwrap();
    let early = txn.watch("early").await.unwrap();
    txn.set("own", "1").await.and(txn.commit().await).unwrap();
    client.set("early", "1").await.and(early.await).unwrap();
    until(&|| served.metric("engine_mvcc_watches") == 1).await;
    client.get("own").await.unwrap();
    assert!(futures_util::FutureExt::now_or_never(&mut own).is_none());
    client.clear_range(KeyRange::ALL).await.and(own.await).unwrap();
    until(&|| served.metric("engine_mvcc_watches") == 0).await;
}

#[tokio::test]
async fn a_transaction_lasts_for_its_age_unless_writers_need_the_memory() {
    let served = Served::new("memory:?mvcc_versions=20");
    let client = served.client().await;
    let older = client.begin().await.unwrap();
    older.read_timestamp().await.unwrap();
    client.set("a", "").await.unwrap();
    served.machine.clock().advance(Duration::from_secs(2));
    let txn = client.begin().await.unwrap();
    txn.read_timestamp().await.unwrap();
    served.machine.clock().advance(Duration::from_secs(5));
    // The end of the older one shows that the node has seen the time.
    timeout(PATIENCE, async { while older.get("a").await.is_ok() {} }).await.unwrap();
    txn.get("a").await.unwrap();
    for key in 0..40 {
        client.set([key], "").await.unwrap();
    }
    assert_eq!(kind(txn.get("a").await), ErrorKind::TooOld);
}

#[tokio::test]
async fn a_dropped_first_read_of_a_range_holds_up_no_other_read() {
    let served = Served::new("memory:");
    let client = served.client().await;
    client.set("a", "1").await.unwrap();
    let txn = client.begin().await.unwrap();
    let mut range = txn.range(KeyRange::ALL);
    assert!(range.next().now_or_never().is_none());
    assert_eq!(timeout(PATIENCE, txn.get("a")).await.unwrap().unwrap().unwrap(), "1");
    assert_eq!(range.into_vec().await.unwrap().len(), 1);
}

#[tokio::test]
async fn the_closure_cannot_commit_by_itself() {
    let served = Served::new("memory:");
    let client = served.client().await;
    let outcome = client.run_transaction(|txn| async move {
        txn.add("count", 1).await?;
        txn.without_conflicts().commit().await
    });
    assert_eq!(kind(outcome.await), ErrorKind::InvalidArgument);
    assert_eq!(client.get("count").await.unwrap(), None);
}

#[tokio::test]
async fn a_closure_that_wraps_a_retryable_error_runs_again() {
    let served = Served::new("memory:");
    let machine = &served.machine;
    let client = &served.client().await;
    let mut runs = 0;
    let outcome = client.transact_with_error(|txn| {
        runs += 1;
        let is_slow = runs == 1;
        async move {
            txn.get("a").await?;
            if is_slow {
                client.set("a", "1").await?;
                machine.clock().advance(Duration::from_secs(3600));
                while txn.get("a").await?.is_none() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(txn.get("a").await?)
        }
    });
    assert_eq!(timeout(PATIENCE, outcome).await.unwrap().unwrap().unwrap(), "1");
    assert_eq!(runs, 2);
}

#[tokio::test]
async fn a_transaction_that_only_appends_commits_beside_a_plain_producer() {
    let served = Served::new(LSM);
    let client = &served.client().await;
    let mut runs = 0;
    let appends = client.run_transaction(|txn| {
        runs += 1;
        async move {
            txn.get("order").await?;
            txn.mutate("outbox", Mutation::Append, "order").await?;
            txn.set_versionstamped([0; 10], "order", StampAt::Key(0)).await?;
            client.set([0; 10], "ping").await?;
            client.set("outbox", "ping ").await
        }
    });
    appends.await.unwrap();
    assert_eq!(runs, 1);
    assert_eq!(client.get("outbox").await.unwrap().unwrap(), "ping order");
}
