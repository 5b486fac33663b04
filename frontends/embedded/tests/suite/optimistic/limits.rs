//! Retries, the builder's limits, and operations that stop halfway.

use std::task::Context;

use ferrokit::{Builder, End, EngineErrorKind, ErrorKind, RetryPolicy, blocking};
use ferrokit_primitives::pace::pausing_waker;
use ferrokit_storage::sim::SimMachine;

use super::{INVALID, SECOND, is_pending};
use crate::common::{Case, many_names};

fn open(configure: impl FnOnce(Builder) -> Builder) -> (blocking::Ferrokit, SimMachine) {
    let machine = SimMachine::new(7);
    (
        configure(Builder::new("memory:").host(machine.host())).open_blocking().unwrap().into(),
        machine,
    )
}

#[test]
fn only_conflicts_are_retried_and_only_as_often_as_the_policy_says() {
    let mut policy = RetryPolicy::default();
    let mut runs = 0;
    policy.retries = 2;
    let (kv, _) = open(|builder| builder.retry_policy(policy));
    assert!(kv.transact(|txn| txn.incr_by("n", 100).and(kv.incr("n"))).unwrap_err().is_retryable());
    let failed = kv.transact(|txn| {
        runs += 1;
        txn.set("n", "text").and(txn.incr_by("n", 1))
    });
    assert_eq!((failed.unwrap_err().kind(), runs), (ErrorKind::NotAnInteger, 1));
    let escaped = kv.try_transact(|txn| txn.clear("n").map(|()| Err::<(), _>(txn.clone())));
    assert_eq!(escaped.unwrap().unwrap_err().commit().unwrap_err().kind(), ErrorKind::Refused);
    assert_eq!(kv.get("n").unwrap().unwrap(), "3");
}

#[test]
fn a_body_that_has_seen_a_key_vanish_runs_again_even_without_writes() {
    let (kv, machine) = open(|builder| builder);
    let read_twice = |txn: &blocking::OptimisticTransaction| {
        let first = txn.exists("lease")?;
        machine.clock().advance(SECOND);
        Ok([first, txn.exists("lease")?])
    };
    kv.set_ex("lease", "", SECOND).unwrap();
    assert_eq!(kv.transact(read_twice).unwrap(), [false; 2]);
    kv.set_ex("lease", "", SECOND).unwrap();
    assert_eq!(kv.try_transact(|txn| read_twice(txn).map(Err::<(), _>)).unwrap(), Err([false; 2]));
    kv.set_ex("lease", "", SECOND).unwrap();
    let txn = kv.begin().unwrap();
    let reader = kv.read_only().unwrap();
    assert_eq!(read_twice(&txn).unwrap(), [true, false]);
    assert!(txn.commit().unwrap_err().is_retryable());
    assert_eq!((read_twice(&reader).unwrap(), reader.commit().unwrap()), ([true; 2], None));
}

/// The first pages of a store are announced by a write outside the transaction.
#[test]
fn a_transaction_with_very_many_reads_makes_the_first_large_collection() {
    let case = Case::open("mvcc+memory:?mvcc_reads=32", SimMachine::new(7));
    case.run(async {
        let txn = case.kv.begin().await?;
        for number in 0..40 {
            txn.get(number.to_string()).await?;
        }
        txn.list("k").push_many(End::Back, many_names()).await?;
        txn.commit().await.map(drop)
    });
}

#[test]
fn writers_grow_too_old_and_readers_are_named() {
    let (kv, machine) = open(|builder| builder.transaction_age_max(Some(SECOND)));
    let reader = kv.read_only().unwrap();
    assert!(kv.as_async().stats().label("mvcc_oldest_view").unwrap().contains(file!()));
    let writer = kv.begin().unwrap();
    writer.set("k", "").unwrap();
    machine.clock().advance(2 * SECOND);
    assert!(writer.commit().unwrap_err().is_retryable());
    assert_eq!(reader.watch("k").err().unwrap().kind(), INVALID);
    assert_eq!((reader.get("k").unwrap(), reader.commit().unwrap()), (None, None));
}

#[test]
fn versions_are_limited() {
    for (kv, _) in [open(|it| it.versions_max(1)), open(|it| it.version_bytes_max(1))] {
        let txn = kv.begin().unwrap();
        let full = kv.set("a", "").and(kv.set("b", "")).unwrap_err();
        assert_eq!(full.kind(), ErrorKind::Engine(EngineErrorKind::Busy));
        txn.rollback();
        kv.set("b", "").unwrap();
    }
    assert_eq!(
        Builder::new("memory:").versions_max(0).open_blocking().unwrap_err().kind(),
        INVALID
    );
}

#[test]
fn half_an_operation_is_never_committed() {
    let waker = pausing_waker();
    let case = Case::on("memory");
    let kv = &case.kv;
    let names = (0..3000).map(|number| number.to_string()).collect::<Vec<_>>();
    case.wait(kv.mset(names.iter().map(|name| (name, "")))).unwrap();
    case.wait(kv.list("k").push_many(End::Back, many_names())).unwrap();
    let cut_short = |mut future: std::pin::Pin<Box<dyn Future<Output = ()> + '_>>| {
        (0..2).for_each(|_| {
            assert!(future.as_mut().poll(&mut Context::from_waker(waker)).is_pending())
        });
    };
    let txn = case.wait(kv.begin()).unwrap();
    cut_short(Box::pin(async { _ = txn.unordered_set("set").add_many(&names).await }));
    let too_long = vec![0; kv.capabilities().max_key_bytes + 1];
    assert!(case.wait(txn.list("k").move_to(too_long, End::Front, End::Back)).is_err());
    assert_eq!(case.wait(txn.commit()).unwrap(), None);

    let txn = case.wait(kv.begin()).unwrap();
    cut_short(Box::pin(async { _ = txn.clear_range(..).await }));
    assert_eq!(case.wait(txn.commit()).unwrap_err().kind(), ErrorKind::Refused);
}

#[test]
fn a_dropped_read_of_a_range_holds_nothing_and_loses_nothing() {
    let case = Case::on("memory");
    let waker = pausing_waker();
    case.wait(case.kv.set("k", "v")).unwrap();
    let txn = case.wait(case.kv.begin()).unwrap();
    let set = txn.unordered_set("set");
    let mut entries = txn.range(..);
    let mut long = Box::pin(set.add_many((0..5000).map(|number| number.to_string())));
    for _ in 0..2 {
        assert!(long.as_mut().poll(&mut Context::from_waker(waker)).is_pending());
    }
    assert!(is_pending(&mut Box::pin(entries.next())));
    let mut behind = Box::pin(txn.get("k"));
    assert!(is_pending(&mut behind));
    drop(long);
    assert!(!is_pending(&mut behind));
    assert_eq!(case.wait(entries.into_vec()).unwrap(), [("k".into(), "v".into())]);
}

#[test]
fn a_body_cannot_commit_by_itself() {
    let (kv, _) = open(|builder| builder);
    let refused = kv.transact(|txn| txn.set("k", "").and(txn.clone().commit())).unwrap_err();
    assert_eq!((refused.kind(), kv.get("k").unwrap()), (ErrorKind::Refused, None));
}

#[test]
fn only_a_url_limits_the_age_of_the_engines_transactions() {
    for (url, age, is_limited) in
        [("mvcc+memory:", 61, false), ("mvcc+memory:?mvcc_age=1s", 2, true)]
    {
        let case = Case::open(url, SimMachine::new(7));
        let transactions = case.kv.engine().as_transactions().unwrap();
        let mut raw = case.wait(transactions.begin(&Default::default())).unwrap();
        raw.put(ferrokit::engine::KeyspaceId::DEFAULT, b"a", b"", None).unwrap();
        let txn = case.wait(case.kv.begin()).unwrap();
        case.wait(txn.set("b", "")).unwrap();
        case.machine.clock().advance(age * SECOND);
        let options = ferrokit::engine::WriteOptions::with_durability(ferrokit::Durability::Memory);
        assert_eq!(case.wait(raw.commit(&options)).is_err(), is_limited, "{url}");
        assert!(case.wait(txn.commit()).unwrap_err().is_retryable(), "{url}");
    }
}

#[test]
fn closing_ends_watches_and_commits() {
    let (kv, _) = open(|builder| builder);
    let txn = kv.begin().unwrap();
    let mut changed = txn.set("a", "").and(txn.watch("k")).unwrap();
    kv.close().unwrap();
    assert!(!is_pending(&mut changed));
    assert!(txn.commit().unwrap_err().is_closed());
}
