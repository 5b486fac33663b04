//! Pops, moves and reads that wait.

use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use ferrokit::End::{Back, Front};
use ferrokit::{ErrorKind, GroupStart, StreamId};

use crate::common::{Case, on_every_engine};

on_every_engine!(
    waiters_are_served_in_order,
    a_waiter_that_gives_up_takes_nothing,
    commits_and_moves_wake_waiters,
    readers_of_streams_wait,
    nothing_waits_inside_a_transaction,
    closing_ends_a_wait
);

/// Polls a future until it can only be waiting for another caller.
#[track_caller]
fn waiting<F: Future>(case: &Case, future: F) -> Pin<Box<F>> {
    let mut future = Box::pin(future);
    for _ in 0..10 {
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        case.host.settle();
    }
    future
}

fn waiters_are_served_in_order(case: &Case) {
    let list = case.kv.list("k");
    let [first, second] =
        [None, Some(Duration::MAX)].map(|timeout| waiting(case, list.wait_pop_front(timeout)));
    case.wait(list.push_many(Back, ["a", "b", "c"])).unwrap();
    let late = waiting(case, list.wait_pop_front(None));
    assert_eq!([first, second, late].map(|pop| case.wait(pop).unwrap().unwrap()), ["a", "b", "c"]);
}

fn a_waiter_that_gives_up_takes_nothing(case: &Case) {
    let set = case.kv.sorted_set("k");
    let second = Duration::from_secs(1);
    assert_eq!(case.wait(set.wait_pop_min(Some(Duration::ZERO))).unwrap(), None);
    let start = case.kv.now();
    assert_eq!(case.wait(set.wait_pop_min(Some(second))).unwrap(), None);
    assert_eq!(case.kv.now().0 - start.0, 1000);
    let [dropped, patient] = [(); 2].map(|()| waiting(case, set.wait_pop_max(None)));
    case.wait(set.add_many([("a", 1.0), ("b", 2.0)])).unwrap();
    drop(dropped);
    assert_eq!(case.wait(patient).unwrap(), Some(("b".into(), 2.0)));
}

fn commits_and_moves_wake_waiters(case: &Case) {
    let source = case.kv.list("source");
    let empty = case.kv.list("empty");
    let moved = waiting(case, source.wait_move_to("next", Front, Back, None));
    let popped = waiting(case, empty.wait_pop_any(["next"], Front, None));
    case.run(async {
        let mut transaction = case.kv.transaction(["source"]).await;
        transaction.list("source").push_back("a").await?;
        transaction.commit().await?;
        assert_eq!(moved.await?.unwrap(), "a");
        assert_eq!(popped.await?, Some(("next".into(), "a".into())));
        Ok(())
    });
}

fn readers_of_streams_wait(case: &Case) {
    let stream = case.kv.stream("k");
    let group = stream.group("g");
    case.wait(group.create(GroupStart::New)).unwrap();
    let ada = group.consumer("ada");
    let [first, second] = [1, 1].map(|count| waiting(case, ada.wait_read(count, None)));
    let id = case.wait(stream.add([("n", "v")])).unwrap();
    assert_eq!(case.wait(first).unwrap()[0].id, id);
    let second = waiting(case, second);
    case.wait(case.kv.del("k")).unwrap();
    assert_eq!(case.wait(second).unwrap_err().kind(), ErrorKind::NoSuchGroup);

    let readers = [1, 9].map(|count| waiting(case, stream.wait_read(StreamId::MIN, count, None)));
    let id = case.wait(stream.add([("n", "v")])).unwrap();
    assert_eq!(readers.map(|read| case.wait(read).unwrap()[0].id), [id, id]);
}

fn nothing_waits_inside_a_transaction(case: &Case) {
    case.run(async {
        let mut transaction = case.kv.transaction(["k"]).await;
        assert_eq!(transaction.list("k").wait_pop_back(None).await?, None);
        assert_eq!(transaction.list("k").wait_move_to("k", Front, Back, None).await?, None);
        assert_eq!(transaction.sorted_set("k").wait_pop_min(None).await?, None);
        let stream = transaction.stream("k");
        stream.group("g").create(GroupStart::New).await?;
        assert!(stream.wait_read(StreamId::MIN, 1, None).await?.is_empty());
        assert!(stream.group("g").consumer("ada").wait_read(1, None).await?.is_empty());
        transaction.commit().await
    });
}

fn closing_ends_a_wait(case: &Case) {
    let list = case.kv.list("k");
    let pop = waiting(case, list.wait_pop_front(None));
    case.wait(case.kv.close()).unwrap();
    assert!(case.wait(pop).unwrap_err().is_closed());
}

#[test]
fn a_transaction_with_a_failed_move_does_not_commit() {
    let case = Case::on("lsm");
    let too_long = "k".repeat(case.kv.capabilities().max_key_bytes + 1);
    case.run(async {
        let mut transaction = case.kv.transaction(["k", &too_long]).await;
        transaction.list("k").push_back("a").await?;
        transaction.list("k").move_to(&too_long, Front, Back).await.unwrap_err();
        assert_eq!(transaction.commit().await.unwrap_err().kind(), ErrorKind::Refused);
        Ok(())
    });
}

#[test]
fn threads_get_each_element_once() {
    let list = ferrokit::blocking::open("memory:").unwrap().list("k");
    let pop = |_| list.wait_pop_front(Some(Duration::from_secs(60))).unwrap().unwrap()[0];
    std::thread::scope(|scope| {
        let workers = [(); 4].map(|()| scope.spawn(|| (0..50).map(pop).collect::<Vec<_>>()));
        (0..200).for_each(|number| _ = list.push_back([number]).unwrap());
        let mut popped = workers.map(|worker| worker.join().unwrap()).concat();
        popped.sort_unstable();
        assert!(popped.into_iter().eq(0..200));
    });
}
