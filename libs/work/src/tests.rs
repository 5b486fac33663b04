use std::cell::{Cell, RefCell};
use std::future::{pending, ready};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::*;

const MB: usize = 1 << 20;
const ASKED: Stop = Stop("ERR asked");

fn pool_of(bytes: usize) -> Arc<Pool> {
    let pool = Pool::new(1);
    pool.set_limit(bytes);
    pool
}

fn client_of(share: &Arc<Share>) -> Arc<Work> {
    let work = Arc::<Work>::default();
    work.join(share);
    work
}

fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Runs a stoppable operation that never waits.
fn run<T>(work: &Arc<Work>, operation: impl Future<Output = T>) -> T {
    let task = pin!(async {
        replace_stoppable(true);
        operation.await
    });
    let Poll::Ready(output) = poll(pin!(Arc::clone(work).run(task))) else { panic!("it waits") };
    work.end_operation();
    output
}

fn take_all(work: &Arc<Work>) -> Reservation {
    run(work, async {
        let mut taken = Reservation::default();
        while taken.try_cover(Purpose::Values, taken.bytes() + MB).is_ok() {}
        taken
    })
}

#[test]
fn greedy_tenants_leave_room_for_the_next() {
    let pool = pool_of(960 * MB);
    let shares = Vec::from_iter((0..8).map(|_| pool.new_share()));
    let taken = Vec::from_iter(shares.iter().map(|share| take_all(&client_of(share))));
    let sizes = Vec::from_iter(taken.iter().map(|it| it.bytes() / MB));
    assert_eq!(sizes, [560, 233, 41, 13, 13, 13, 13, 13]);
    assert_eq!((pool.reserved() / MB, pool.reserved_for(Purpose::Values) / MB), (899, 899));
    drop(taken);
    assert_eq!((pool.reserved(), pool.peak() / MB, pool.refusals()), (0, 899, 8));
}

#[test]
fn a_greedy_client_leaves_room_for_the_small_requests_of_its_tenant() {
    let share = pool_of(64 * MB).new_share();
    let taken = take_all(&client_of(&share));
    assert_eq!(taken.bytes(), 56 * MB);
    let cover = async |bytes| Reservation::default().try_cover(Purpose::Replies, bytes);
    assert_eq!(run(&client_of(&share), cover(MB)), Ok(()));
    assert_eq!(run(&client_of(&share), cover(2 * MB)), Err(Stop::NO_MEMORY));
}

#[test]
fn a_refusal_keeps_its_operation_from_committing_and_no_later_one() {
    let work = client_of(&pool_of(MB).new_share());
    run(&work, async {
        assert_eq!(Reservation::default().cover(Purpose::Values, 2 * MB), Err(Stop::NO_MEMORY));
        assert_eq!(begin_commit(), Err(Stop::NO_MEMORY));
    });
    assert_eq!(run(&work, async { begin_commit() }), Ok(()));
}

#[test]
fn an_operation_that_has_written_overdraws_and_is_not_dropped() {
    let work = client_of(&pool_of(MB).new_share());
    run(&work, async {
        unseen(async { note_write() }).await;
        assert!(is_stoppable());
        begin_commit().unwrap();
        let mut memory = Reservation::default();
        assert_eq!(memory.cover(Purpose::Replies, 2 * MB), Ok(()));
        assert_eq!(work.held_bytes(), 2 * MB);
        stop(ASKED);
        assert_eq!(poll(pin!(unless_stopped(pending::<()>()))), Poll::Pending);
        assert_eq!(check(), Err(ASKED));
    });
}

#[test]
fn a_stop_reaches_only_the_listed_operation_and_a_close_reaches_all() {
    let work = Arc::<Work>::default();
    assert!(!work.stop_listed(ASKED));
    let outcome = run(&work, async {
        work.list(Operation { since: Duration::ZERO, description: Vec::new() });
        assert!(work.stop_listed(ASKED));
        unless_stopped(pending::<()>()).await
    });
    assert_eq!(outcome, Err(ASKED));
    assert_eq!(run(&work, async { check() }), Ok(()));
    work.close(ASKED);
    for _ in 0..2 {
        assert_eq!(run(&work, async { check() }), Err(ASKED));
    }
}

#[test]
fn the_work_does_not_reach_other_tasks_of_the_thread() {
    let work = client_of(&pool_of(MB).new_share());
    let task = pin!(async {
        replace_stoppable(true);
        pending::<()>().await;
    });
    assert!(poll(pin!(work.run(task))).is_pending());
    assert!(!is_stoppable());
    let mut memory = Reservation::default();
    assert_eq!((memory.try_cover(Purpose::Input, 2 * MB), memory.bytes()), (Ok(()), 0));
}

#[test]
fn a_patient_reservation_waits_only_for_memory_that_may_come() {
    let share = pool_of(64 * MB).new_share();
    let taken = RefCell::new(take_all(&client_of(&share)));
    let slept = Cell::new(Duration::ZERO);
    let cover = |bytes, is_released: bool| {
        slept.set(Duration::ZERO);
        let sleep = |time| {
            slept.set(slept.get() + time);
            if is_released {
                taken.borrow_mut().release();
            }
            ready(())
        };
        let mut memory = Reservation::default();
        let outcome = run(&client_of(&share), memory.cover_patiently(Purpose::Input, bytes, sleep));
        (outcome, slept.get().as_secs())
    };
    assert_eq!(cover(60 * MB, false), (Err(Stop::NO_MEMORY), 0));
    assert_eq!(cover(8 * MB, false), (Err(Stop::NO_MEMORY), 5));
    assert_eq!(cover(8 * MB, true), (Ok(()), 0));
}

#[test]
fn large_operations_take_turns_within_their_share() {
    let pool = pool_of(MB);
    let work = client_of(&pool.new_share());
    let turn = run(&work, large_turn());
    assert!(run(&work, async { poll(pin!(large_turn())).is_pending() }));
    assert!(run(&client_of(&pool.new_share()), large_turn()).is_some());
    drop(turn);
    assert!(run(&work, large_turn()).is_some());
}

/// A pool of 64 MiB, in a process that has so many bytes left.
fn gauged_pool(room: &Arc<std::sync::atomic::AtomicUsize>) -> Arc<Pool> {
    let pool = pool_of(64 * MB);
    let room = Arc::clone(room);
    pool.set_gauge(Box::new(move |_| Some(room.load(std::sync::atomic::Ordering::Relaxed))));
    pool
}

fn try_reserve(work: &Arc<Work>, bytes: usize) -> Option<Reservation> {
    let mut memory = Reservation::default();
    run(work, async { memory.try_cover(Purpose::Values, bytes) }).ok().map(|()| memory)
}

#[test]
fn a_large_reservation_must_fit_into_what_the_process_has_left() {
    let room = Arc::new((32 * MB).into());
    let pool = gauged_pool(&room);
    let client = client_of(&pool.new_share());
    assert!(try_reserve(&client, 30 * MB).is_none());
    assert!(try_reserve(&client, 28 * MB).is_some());
    room.store(0, std::sync::atomic::Ordering::Relaxed);
    assert!(try_reserve(&client, 8 * MB).is_none());
    assert!(try_reserve(&client, 7 * MB).is_some(), "an eighth stays usable");
    room.store(usize::MAX, std::sync::atomic::Ordering::Relaxed);
    assert!(try_reserve(&client, 56 * MB).is_some());
    assert!(try_reserve(&client, 57 * MB).is_none());
}

#[test]
fn the_small_do_not_pay_when_the_process_runs_short() {
    for has_own_share in [false, true] {
        let room = Arc::new(usize::MAX.into());
        let pool = gauged_pool(&room);
        let share = pool.new_share();
        let quiet = client_of(&if has_own_share { pool.new_share() } else { Arc::clone(&share) });
        let _held = try_reserve(&client_of(&share), 32 * MB).unwrap();
        room.store(0, std::sync::atomic::Ordering::Relaxed);
        pool.read_gauge();
        assert_eq!(pool.usable(), Some(8 * MB));
        assert!(try_reserve(&quiet, MB).is_some());
        assert!(try_reserve(&quiet, 2 * MB).is_none());
    }
}
