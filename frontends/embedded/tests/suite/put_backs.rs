//! Dropped pops that cannot be undone at once, and pops on a full device.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use ferrokit::End::{Back, Front};
use ferrokit::{Builder, Bytes};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};

use crate::common::{Case, many_names, url};

const SMALL_URLS: [&str; 2] = [
    "hybridlog:data?memory=256KiB&page=16KiB",
    "lsm:data?memory=1MiB&memtable=64KiB&compression=none",
];

fn poll<F: Future>(future: &mut Pin<Box<F>>, waker: &Waker) -> Poll<F::Output> {
    future.as_mut().poll(&mut Context::from_waker(waker))
}

/// Polls a future once. No job runs, so a write is applied and waits for its sync.
#[track_caller]
fn begun<F: Future>(future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    assert!(poll(&mut future, Waker::noop()).is_pending());
    future
}

/// Fills the device with a queue, and returns the queue's length.
fn fill_device(case: &Case) -> usize {
    let queue = case.kv.list("queue");
    case.machine.set_capacity_bytes(case.machine.used_bytes() + (1 << 20));
    while case.wait(queue.push_many(Back, [[7; 1000]; 20])).is_ok() {
        case.host.settle();
    }
    while case.wait(queue.push_back([7; 1000])).is_ok() {}
    case.wait(queue.len()).unwrap()
}

/// Drops pops while the engine refuses all writes.
fn strand(case: &Case, pops: impl Sized) {
    // The transaction needs the one version that is allowed.
    let txn = case.wait(case.kv.begin()).unwrap();
    case.wait(case.kv.set("other", "")).unwrap();
    drop(pops);
    case.wait(txn.rollback());
}

fn with_one_version() -> Case {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let kv = host.wait(Builder::new(url("lsm")).host(host.clone()).versions_max(1).open()).unwrap();
    Case { kv, machine, host }
}

#[test]
fn a_full_device_takes_back_the_element_of_a_dropped_pop() {
    for url in SMALL_URLS {
        let case = Case::open(url, SimMachine::new(7));
        let jobs = fill_device(&case);
        let queue = case.kv.list("queue");
        // The log may have to make room first.
        case.wait(queue.pop_front()).unwrap();
        drop(begun(queue.pop_front()));
        assert_eq!(case.wait(queue.len()).unwrap(), jobs - 1, "{url}");
        case.host.settle();
        let case = Case::open(url, case.machine.crash(CrashMode::ProcessKill));
        assert_eq!(case.wait(case.kv.list("queue").len()).unwrap(), jobs - 1, "{url}");
    }
}

#[test]
fn transactions_drain_a_queue_on_a_full_device_and_cannot_add_to_it() {
    for url in SMALL_URLS {
        let case = Case::open(url, SimMachine::new(7));
        let jobs = fill_device(&case);
        let pop_and_store = case.kv.transact(|txn| async move {
            txn.list("queue").pop_front().await?;
            txn.set("result", [7; 5000]).await
        });
        assert!(case.wait(pop_and_store).is_err(), "{url}");
        for _ in 0..jobs.div_ceil(20) {
            case.run(case.kv.transact(|txn| async move {
                txn.list("queue").pop_many(Front, 20).await?;
                txn.clear("lease").await
            }));
        }
        assert!(case.wait(case.kv.list("queue").is_empty()).unwrap(), "{url}");
    }
}

#[test]
fn a_stranded_element_wakes_a_waiter() {
    struct Flag(AtomicBool);
    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    for end in [Front, Back] {
        let case = with_one_version();
        let list = case.kv.list("k");
        case.wait(list.push_back("job")).unwrap();
        let dropped = begun(list.pop_front());
        let is_woken = Arc::new(Flag(AtomicBool::new(false)));
        let mut waiter = begun(list.wait_pop_any(["k2"], end, None));
        assert!(poll(&mut waiter, &Waker::from(Arc::clone(&is_woken))).is_pending());
        strand(&case, dropped);
        assert!(is_woken.0.load(Ordering::Relaxed));
        assert_eq!(case.wait(waiter).unwrap().unwrap().1, "job");
    }
}

#[test]
fn stranded_elements_keep_their_places() {
    let case = with_one_version();
    let list = case.kv.list("list");
    case.wait(list.push_many(Back, ["a", "b", "c", "d", "e"])).unwrap();
    strand(&case, [begun(list.pop_many(Front, 2)), begun(list.pop_many(Front, 2))]);
    assert_eq!(case.wait(list.len()).unwrap(), 1);
    let popped = [Back, Back, Front, Back, Back].map(|end| case.wait(list.pop_many(end, 1)));
    assert_eq!(popped.map(Result::unwrap).concat(), ["e", "d", "a", "c", "b"].map(Bytes::from));

    let sorted = case.kv.sorted_set("sorted");
    case.wait(sorted.add_many([("a", 1.0), ("b", 2.0)])).unwrap();
    strand(&case, begun(sorted.pop_min()));
    let popped = [(); 2].map(|()| case.wait(sorted.pop_max()).unwrap().unwrap());
    assert_eq!(popped, [("b".into(), 2.0), ("a".into(), 1.0)]);
}

/// Whether a future ends while only it and the jobs run.
fn ends(case: &Case, future: impl Future) -> bool {
    let mut future = Box::pin(future);
    (0..50).any(|_| {
        case.host.settle();
        poll(&mut future, Waker::noop()).is_ready()
    })
}

#[test]
fn other_keys_do_not_wait_for_a_put_back() {
    let case = Case::open(SMALL_URLS[0], SimMachine::new(7));
    let list = case.kv.list("k");
    case.wait(list.push_many(Back, many_names())).unwrap();
    // This pushes the pages out of memory, so a pop holds the key while it reads them.
    for key in 0..200 {
        case.wait(case.kv.set([0, key], [7; 5000])).unwrap();
    }
    case.wait(list.pop_back()).unwrap();
    let dropped = begun(list.pop_back());
    let slow = FaultKind::Slow { polls: 3 };
    case.machine.set_faults(FaultPlan::new().at_read(case.machine.read_count(), slow));
    let unpolled = begun(list.pop_many(Front, 200));
    drop(dropped);
    assert!(!ends(&case, list.len()), "the put-back waits for its key");
    assert!(ends(&case, case.kv.get("string")));
    assert!(ends(&case, case.kv.list("other").len()));
    assert!(ends(&case, case.kv.list("other").pop_front()));
    drop(unpolled);
    assert_eq!(case.wait(list.len()).unwrap(), many_names().len() - 1);
}
