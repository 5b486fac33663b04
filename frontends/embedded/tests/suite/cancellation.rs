//! Pops, moves and reads whose futures are dropped after they have taken something.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ferrokit::End::{Back, Front};
use ferrokit::{Builder, Bytes, GroupStart, StreamId, Ttl};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{Case, many_names, url};

const HOUR: Duration = Duration::from_secs(3600);

/// The engines whose writes wait for a sync.
const DURABLE_URLS: [&str; 4] =
    ["lsm:data", "dash:data", "hybridlog:data?memory=64MiB", "mvcc+lsm:data"];

fn on_durable_engines(test: impl Fn(&Case)) {
    for url in DURABLE_URLS {
        let case = Case::open(url, SimMachine::new(7));
        test(&case);
        case.close();
    }
}

/// Polls a future once. No job runs, so a write is applied and waits for its sync.
#[track_caller]
fn begun<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    future
}

fn elements(case: &Case, key: &str) -> Vec<Bytes> {
    case.wait(case.kv.list(key).range(..).to_vec()).unwrap()
}

#[test]
fn a_dropped_pop_or_move_leaves_a_list_as_it_was() {
    on_durable_engines(|case| {
        let list = case.kv.list("k");
        for names in [vec!["only".to_owned()], many_names()] {
            case.wait(list.push_many(Back, &names)).unwrap();
            case.wait(case.kv.expire("k", HOUR)).unwrap();
            let empty = case.kv.list("empty");
            let drops: [&dyn Fn(); 8] = [
                &|| drop(begun(list.pop_front())),
                &|| drop(begun(list.pop_back())),
                &|| drop(begun(list.wait_pop_front(None))),
                &|| drop(begun(list.pop_many(Back, 7))),
                &|| drop(begun(list.pop_many(Front, usize::MAX))),
                &|| drop(begun(empty.wait_pop_any(["k"], Back, None))),
                &|| drop(begun(list.wait_move_to("empty", Front, Back, None))),
                &|| drop(begun(list.move_to("k", Front, Back))),
            ];
            for (number, begin_and_drop) in drops.into_iter().enumerate() {
                begin_and_drop();
                assert_eq!(elements(case, "k"), names, "{number}");
                assert!(case.wait(empty.is_empty()).unwrap(), "{number}");
                assert!(matches!(case.wait(case.kv.ttl("k")).unwrap(), Ttl::Left(_)), "{number}");
            }
            case.wait(case.kv.del("k")).unwrap();
        }
    });
}

#[test]
fn sets_and_strings_get_back_what_was_taken() {
    on_durable_engines(|case| {
        let kv = &case.kv;
        let set = kv.unordered_set("set");
        let sorted = kv.sorted_set("sorted");
        case.run(async {
            set.add_many(["a", "b"]).await?;
            drop(begun(set.pop_many(2)));
            assert_eq!(set.len().await?, 2);

            sorted.add_many([("a", 1.0), ("b", 2.0)]).await?;
            drop(begun(sorted.wait_pop_min(None)));
            let pop = begun(sorted.pop_max());
            sorted.add("b", 3.0).await?;
            drop(pop);
            assert_eq!(sorted.range(..).to_vec().await?, [("a".into(), 1.0), ("b".into(), 3.0)]);

            kv.set_ex("token", "old", HOUR).await?;
            drop(begun(kv.get_del("token")));
            assert!(matches!(kv.ttl("token").await?, Ttl::Left(_)));
            let get_del = begun(kv.get_del("token"));
            kv.set("token", "new").await?;
            drop(get_del);
            assert_eq!(kv.get_del("token").await?.unwrap(), "new");
            Ok(())
        });
    });
}

#[test]
fn pops_that_are_dropped_in_any_order_keep_the_order_of_the_list() {
    let case = Case::on("lsm");
    let list = case.kv.list("k");
    case.wait(list.push_many(Back, ["a", "b", "c", "d"])).unwrap();
    for end in [Front, Back] {
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let mut pops = [(); 3].map(|()| Some(begun(list.pop_many(end, 1))));
            order.into_iter().for_each(|index| pops[index] = None);
            assert_eq!(elements(&case, "k"), ["a", "b", "c", "d"], "{end:?} {order:?}");
        }
    }
}

#[test]
fn an_element_that_is_put_back_goes_to_a_waiter_and_survives_a_crash() {
    let case = Case::on("lsm");
    let list = case.kv.list("k");
    case.wait(list.push_back("job")).unwrap();
    let dropped = begun(list.pop_front());
    let waiter = begun(list.wait_pop_front(None));
    drop(dropped);
    assert_eq!(case.wait(waiter).unwrap().unwrap(), "job");

    case.wait(list.push_back("job")).unwrap();
    let dropped = begun(list.pop_front());
    case.host.settle();
    drop(dropped);
    case.host.settle();
    let case = Case::open(url("lsm"), case.machine.crash(CrashMode::DropUnsynced));
    assert_eq!(elements(&case, "k"), ["job"]);
}

#[test]
fn closing_puts_back_what_has_not_been_returned() {
    let case = Case::on("lsm");
    let list = case.kv.list("k");
    case.wait(list.push_many(Back, ["a", "b"])).unwrap();
    let dropped_later = begun(list.pop_front());
    let polled_later = begun(list.pop_front());
    case.wait(case.kv.close()).unwrap();
    drop(dropped_later);
    assert!(case.wait(polled_later).unwrap_err().is_closed());
    let case = Case::open(url("lsm"), case.machine.crash(CrashMode::DropUnsynced));
    assert_eq!(elements(&case, "k"), ["a", "b"]);
}

#[test]
fn a_put_back_waits_for_a_lock_and_the_holder_can_still_read() {
    on_durable_engines(|case| {
        let list = case.kv.list("k");
        case.run(async {
            list.push_many(Back, ["a", "b"]).await?;
            let has_taken = begun(list.pop_front());
            let mut transaction = case.kv.transaction(["k"]).await;
            let is_blocked = begun(list.pop_front());
            drop((has_taken, is_blocked));
            assert_eq!(list.len().await?, 1);
            transaction.list("k").push_back("c").await?;
            transaction.commit().await
        });
        assert_eq!(elements(case, "k"), ["a", "b", "c"]);
    });
}

#[test]
fn a_pop_that_is_dropped_at_any_poll_of_a_cold_list_loses_nothing() {
    for url in DURABLE_URLS {
        let mut case = Case::open(url, SimMachine::new(7));
        let names = many_names();
        case.wait(case.kv.list("k").push_many(Back, &names)).unwrap();
        for polls in 1.. {
            case.wait(case.kv.close()).unwrap();
            case = Case::open(url, case.machine.crash(CrashMode::DropUnsynced));
            let list = case.kv.list("k");
            let mut pop = Box::pin(list.pop_many(Front, 100));
            let popped = (0..polls).find_map(|_| {
                case.host.settle();
                match pop.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Ready(popped) => Some(popped.unwrap()),
                    Poll::Pending => None,
                }
            });
            drop(pop);
            let is_over = popped.is_some();
            assert_eq!([popped.unwrap_or_default(), elements(&case, "k")].concat(), names);
            if is_over {
                assert!(polls > 1);
                break;
            }
        }
    }
}

#[test]
fn elements_that_the_engine_refuses_go_to_the_next_pop_or_fail_the_close() {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let kv = host.wait(Builder::new(url("lsm")).host(host.clone()).versions_max(1).open()).unwrap();
    let case = Case { kv, machine, host };
    let list = case.kv.list("k");
    case.run(async {
        list.push_many(Back, ["a", "b", "c"]).await?;
        let pop = begun(list.pop_many(Front, 2));
        // The transaction needs the one version that is allowed, so other writes fail.
        let txn = case.kv.begin().await?;
        case.kv.set("other", "").await?;
        drop(pop);
        assert_eq!(list.len().await?, 1);
        assert_eq!(list.pop_front().await?.unwrap(), "a");
        assert!(case.kv.close().await.unwrap_err().to_string().contains("could not be put back"));
        txn.rollback().await;
        case.kv.close().await
    });
}

#[test]
fn the_next_read_of_a_consumer_returns_the_entries_of_a_dropped_one() {
    on_durable_engines(|case| {
        let stream = case.kv.stream("k");
        let group = stream.group("g");
        let ada = group.consumer("ada");
        let bob = group.consumer("bob");
        case.run(async {
            group.create(GroupStart::Oldest).await?;
            for number in 0..5 {
                stream.add([("n", [number])]).await?;
            }
            let all = stream.range(..).to_vec().await?;
            drop(begun(ada.read(3)));
            assert_eq!(bob.read(1).await?, all[3..4]);
            assert_eq!(bob.claim([all[1].id], Duration::ZERO).await?, all[1..2]);
            assert_eq!(ada.read(1).await?, all[..1]);
            assert_eq!(ada.read(1).await?, all[2..3]);

            let dropped = begun(ada.wait_read(9, None));
            let waiter = begun(ada.wait_read(9, None));
            drop(dropped);
            assert_eq!(waiter.await?, all[4..]);

            let id = stream.add([("n", "last")]).await?;
            drop(begun(bob.read(1)));
            assert_eq!(bob.read_pending(StreamId::MIN, 9).await?.pop().unwrap().id, id);
            assert!(bob.read(1).await?.is_empty());
            Ok(())
        });
    });
}

#[test]
fn a_pop_that_is_dropped_inside_a_transaction_takes_nothing() {
    on_durable_engines(|case| {
        let list = case.kv.list("k");
        case.run(async {
            // The first write and the first transaction of a store wait before they take effect.
            case.kv.begin().await?.rollback().await;
            case.kv.set("first", "").await?;

            // The pops wait until the pushes that they see are durable.
            drop(begun(list.push_back("a")));
            let mut transaction = case.kv.transaction(["k"]).await;
            drop(begun(transaction.list("k").pop_front()));
            transaction.commit().await?;

            drop(begun(list.push_back("b")));
            let txn = case.kv.begin().await?;
            drop(begun(txn.list("k").pop_front()));
            txn.commit().await.map(drop)
        });
        assert_eq!(elements(case, "k"), ["a", "b"]);
    });
}

#[test]
fn a_worker_that_is_interrupted_again_and_again_gets_each_job_in_order() {
    let case = Case::on("lsm");
    let jobs = case.kv.list("jobs");
    let names = many_names();
    case.wait(jobs.push_many(Back, &names)).unwrap();
    let mut done = Vec::new();
    while !case.wait(jobs.is_empty()).unwrap() {
        drop(begun(jobs.wait_pop_front(None)));
        assert!(!case.wait(jobs.is_empty()).unwrap());
        done.extend(case.wait(jobs.wait_pop_front(None)).unwrap());
    }
    assert_eq!(done, names);
}
