//! Priority after conflicts, the error of the last attempt, and errors of the application.

use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Waker};

use ferrokit::{
    Builder, Env, Error, Ferrokit, OptimisticTransaction, Result, RetryPolicy, Transact, block_on,
    blocking,
};
use ferrokit_storage::sim::SimMachine;

use super::SECOND;
use crate::common::many_names;

type AppError = Box<dyn std::error::Error + Send + Sync>;

fn open(retries: u32) -> blocking::Ferrokit {
    let mut policy = RetryPolicy::default();
    policy.retries = retries;
    policy.immediate_retries = retries;
    Builder::new("memory:").retry_policy(policy).open_blocking().unwrap().into()
}

/// Runs a plain write, unless it would have to wait.
fn interfere<T>(write: impl Future<Output = Result<T>>) {
    _ = Box::pin(write).as_mut().poll(&mut Context::from_waker(Waker::noop()));
}

/// Counts the runs of a body. A lease may lapse on a busy machine, so this is the best of five.
fn runs_of(
    kv: &blocking::Ferrokit,
    mut body: impl FnMut(&blocking::OptimisticTransaction, u32) -> Result<()>,
) -> u32 {
    let mut count_runs = || {
        let mut runs = 0;
        let counting = |txn: &_| {
            runs += 1;
            body(txn, runs)
        };
        kv.transact(counting).unwrap();
        runs
    };
    (0..5).map(|_| count_runs()).min().unwrap()
}

#[test]
fn a_transaction_that_appends_beside_a_producer_gets_priority() {
    let kv = open(20);
    let outbox = kv.as_async().list("outbox");
    let runs = runs_of(&kv, |txn, run| {
        interfere(outbox.push_back("ping"));
        // A key that no earlier run has used is locked by the commit.
        txn.set(format!("order:{run}"), "")?;
        txn.list("outbox").push_back("order").map(drop)
    });
    assert_eq!(runs, 4);
    let all = kv.list("outbox").range(..).collect::<Result<Vec<_>>>().unwrap();
    assert_eq!(all.iter().filter(|element| *element == "order").count(), 5);
}

#[test]
fn priority_covers_keys_that_are_only_read_and_pages_but_no_other_keys() {
    let kv = open(20);
    let field = &many_names()[7];
    kv.hash("hash").set_many(many_names().iter().map(|name| (name, "0"))).unwrap();
    let mut all_runs = 0;
    let runs = runs_of(&kv, |txn, _| {
        all_runs += 1;
        interfere(kv.as_async().hash("hash").incr_by(field, 1));
        interfere(kv.as_async().incr("other"));
        txn.set("copy", txn.hash("hash").get(field)?.unwrap())
    });
    assert_eq!((runs, kv.incr_by("other", 0).unwrap()), (4, all_runs));
}

#[test]
fn a_transaction_that_reads_a_range_gets_priority_over_all_writers() {
    let kv = open(20);
    let mut inserted = 0;
    let runs = runs_of(&kv, |txn, _| {
        inserted += 1;
        interfere(kv.as_async().set(format!("item:{inserted}"), ""));
        txn.set("count", txn.range("item:".."item;").count().to_string())
    });
    assert_eq!(runs, 6);
}

#[test]
fn a_body_that_waits_for_a_writer_of_its_keys_does_not_deadlock() {
    let kv = open(5);
    let error = kv.transact(|txn| txn.incr_by("hot", 100).and(kv.incr("hot"))).unwrap_err();
    assert_eq!((error.key(), error.attempts()), (Some(&b"hot"[..]), Some(6)));
    assert!(error.to_string().ends_with("(key \"hot\"); gave up after 6 attempts"), "{error}");
    assert_eq!(kv.get("hot").unwrap().unwrap(), "6");
}

#[test]
fn a_dropped_transaction_gives_up_its_priority() {
    let kv = open(20).as_async().clone();
    let runs = &AtomicU32::new(0);
    let plain = &kv;
    let mut transaction = Box::pin(kv.transact(|txn| async move {
        if runs.fetch_add(1, Ordering::Relaxed) == 3 {
            std::future::pending::<()>().await;
        }
        plain.incr("n").await?;
        txn.incr_by("n", 100).await
    }));
    assert!(super::is_pending(&mut transaction));
    assert_eq!(runs.load(Ordering::Relaxed), 4);
    drop(transaction);
    assert!(!super::is_pending(&mut Box::pin(kv.incr("n"))));
}

#[test]
fn a_conflict_names_the_key_of_a_range_and_the_collection_of_a_page() {
    let kv = open(0);
    let field = &many_names()[7];
    kv.hash("hash").set_many(many_names().iter().map(|name| (name, "0"))).unwrap();
    let in_page = kv.transact(|txn| {
        kv.hash("hash").set(field, "1")?;
        txn.hash("hash").set(field, "2")
    });
    assert_eq!(in_page.unwrap_err().key(), Some(&b"hash"[..]));
    let txn = kv.begin().unwrap();
    txn.clear_range("a".."c").and(txn.set("k", "")).unwrap();
    kv.set("b", "").unwrap();
    let in_range = txn.commit().unwrap_err();
    assert_eq!((in_range.key(), in_range.attempts()), (Some(&b"b"[..]), None));
}

/// A store that has only the default methods of [`Transact`].
#[derive(Clone)]
struct Generic(Ferrokit);

impl Transact for Generic {
    type Error = Error;
    type Txn = OptimisticTransaction;

    async fn begin(&self) -> Result<Self::Txn> {
        self.0.begin().await
    }

    fn retry_policy(&self) -> (RetryPolicy, &Env) {
        self.0.retry_policy()
    }
}

#[test]
fn a_failed_transaction_runs_again_however_the_body_reports_it() {
    fn check(store: &impl Transact<Error = Error, Txn = OptimisticTransaction>, sim: &SimMachine) {
        let runs = &AtomicU32::new(0);
        let body = |txn: OptimisticTransaction, slow_runs| async move {
            if runs.fetch_add(1, Ordering::Relaxed) < slow_runs {
                sim.clock().advance(2 * SECOND);
            }
            Ok::<_, AppError>(txn.exists("k").await?)
        };
        let runs_so_far = || runs.swap(0, Ordering::Relaxed);

        let wrapped = store.try_transact(|txn| async move { Ok(body(txn, 1).await) });
        assert!(block_on(wrapped).unwrap().is_ok() && runs_so_far() == 2);
        let own_type = store.transact_with_error(|txn| body(txn, 1));
        assert!(block_on(own_type).is_ok() && runs_so_far() == 2);
        let ignored = store.transact(|txn| async move { Ok(body(txn, 1).await.is_ok()) });
        assert!(block_on(ignored).unwrap() && runs_so_far() == 2);
        let in_vain = block_on(store.transact_with_error(|txn| body(txn, 9))).unwrap_err();
        assert_eq!(in_vain.downcast_ref::<Error>().unwrap().attempts(), Some(3));
    }
    let machine = SimMachine::new(7);
    let mut policy = RetryPolicy::default();
    policy.retries = 2;
    let builder = Builder::new("memory:").host(machine.host()).retry_policy(policy);
    let kv = builder.transaction_age_max(Some(SECOND)).open_blocking().unwrap();
    check(&kv, &machine);
    check(&Generic(kv), &machine);
}

#[test]
fn an_error_of_the_application_rolls_back_without_a_retry() {
    let kv = open(20);
    let mut runs = 0;
    let refused = kv.transact_with_error(|txn| -> Result<(), AppError> {
        runs += 1;
        txn.set("k", "")?;
        Err("sold out".into())
    });
    assert_eq!((refused.unwrap_err().to_string(), runs), ("sold out".to_owned(), 1));
    assert!(!kv.exists("k").unwrap());
}
