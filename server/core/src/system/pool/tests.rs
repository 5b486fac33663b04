use std::collections::HashSet;
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use ferrokit_engine::{Env, Timer, block_on};
use tokio::sync::oneshot;

use super::{Lane, Pool, Stop, retry};

const ONE: Lane = Lane::new("one", 1);
const TWO: Lane = Lane::new("two", 2);

fn pool() -> Pool {
    Pool::new(&Env::system(), 8)
}

#[test]
fn futures_share_the_threads_of_their_lane_until_they_are_stopped() {
    let pool = pool();
    let work = async |stop: Stop| {
        stop.requested().await;
        thread::current().id()
    };
    let mut tasks = Vec::from_iter((0..1000).map(|_| pool.spawn(TWO, work).unwrap()));
    assert!(tasks.iter_mut().all(|task| !task.reap() && task.stop()));
    let threads: HashSet<_> = tasks.into_iter().map(|task| block_on(task).unwrap()).collect();
    assert_eq!(threads.len(), 2);
}

#[test]
fn a_full_lane_queues_its_own_calls_and_skips_the_stopped_ones() {
    let pool = pool();
    let hold = |stop: Stop| block_on(stop.requested());
    let holder = pool.spawn_blocking(ONE, hold).unwrap();
    let stopped = pool.spawn_blocking(ONE, |_| 1).unwrap();
    let mut waiting = pool.spawn_blocking(ONE, |_| 2).unwrap();
    let pause = async |_| tokio::time::sleep(Duration::from_millis(50)).await;
    block_on(pool.spawn(TWO, pause).unwrap()).unwrap();
    assert_eq!(block_on(pool.spawn_blocking(TWO, |_| 3).unwrap()).unwrap(), 3);
    assert!(!waiting.reap());
    stopped.stop();
    drop(holder);
    pool.drain(ONE, ferrokit_testing::PATIENCE);
    assert!(waiting.reap());
    assert!(block_on(stopped).is_err());
}

#[test]
fn a_blocked_future_holds_up_no_other_in_a_spreading_lane() {
    let pool = Pool::new(&Env::system(), 1);
    let lane = TWO.spreading();
    let _holder = pool.spawn(lane, async |stop: Stop| block_on(stop.requested())).unwrap();
    let mut other = pool.spawn(lane, async |_| ()).unwrap();
    ferrokit_testing::until("the other future has run", || other.reap());
}

#[test]
fn a_panic_fails_only_its_task() {
    let pool = pool();
    assert!(block_on(pool.spawn::<()>(ONE, async |_| panic!("planted")).unwrap()).is_err());
    assert!(block_on(pool.spawn_blocking::<()>(ONE, |_| panic!("planted")).unwrap()).is_err());
    assert_eq!(block_on(pool.spawn(ONE, async |_| 1).unwrap()).unwrap(), 1);
    assert_eq!(block_on(pool.spawn_blocking(ONE, |_| 2).unwrap()).unwrap(), 2);
}

#[test]
fn a_detached_future_lasts_until_the_shutdown() {
    let pool = pool();
    let (is_alive, held) = oneshot::channel::<()>();
    let work = async move |stop: Stop| {
        stop.cancels(pending::<()>()).await;
        drop(held);
    };
    pool.spawn(ONE, work).unwrap().detach();
    block_on(pool.spawn(ONE, async |_| tokio::task::yield_now().await).unwrap()).unwrap();
    assert!(!is_alive.is_closed());
    pool.shut_down();
    assert!(is_alive.is_closed());
    assert!(pool.spawn(ONE, async |_| ()).is_err());
}

#[derive(Default)]
struct Pauses(Mutex<Vec<u64>>);

impl Timer for Pauses {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.0.lock().unwrap().push(duration.as_secs());
        Box::pin(async {})
    }
}

#[test]
fn the_pause_between_attempts_doubles_up_to_its_limit() {
    let pauses = Arc::new(Pauses::default());

    let env = Env {
        timer: Arc::clone(&pauses) as _,
        ..ferrokit_storage::sim::SimMachine::new(1).host().env
    };
    let mut failures = 0..6;
    block_on(retry(&env, "planted", async || failures.next().map_or(Ok(()), Err)));
    assert_eq!(*pauses.0.lock().unwrap(), [1, 2, 4, 8, 10, 10]);
}
