//! The old versions of a key that is never free are reclaimed.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::{Env, KeyspaceId, Timer};
use ferrokit_primitives::pace::pausing_waker;
use ferrokit_redis::eviction::EvictionStep;
use ferrokit_redis::{ClientId, End, EvictionPolicy, KeySet, Store, Tally, Transaction};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

const FIRST: KeyspaceId = KeyspaceId(0);
const OWNERS: KeyspaceId = KeyspaceId(17);

/// Its sleeps end when the test says so.
#[derive(Default)]
struct Deadline(Arc<AtomicBool>);

impl Timer for Deadline {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let has_passed = Arc::clone(&self.0);
        Box::pin(poll_fn(move |_| match has_passed.load(Ordering::Relaxed) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }))
    }
}

struct Case {
    deadline: Arc<Deadline>,
    store: Store,
    host: Host,
    machine: SimMachine,
}

#[allow(clippy::unwrap_used, reason = "helpers of tests")]
impl Case {
    fn new() -> Self {
        let machine = SimMachine::new(1);
        let host = machine.host();
        let deadline = Arc::new(Deadline::default());
        let env = Env { timer: deadline.clone(), ..host.env.clone() };
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &env);
        Self { deadline, store, host, machine }
    }

    /// Replaces a key by a list with pages.
    fn rebuild(&self, key: &[u8]) {
        let mut tally = Tally::default();
        let mut db = self.store.db(FIRST, ClientId(0), &mut tally);
        self.host.wait(db.delete(&[key])).unwrap();
        self.host.wait(db.list_push(key, End::Back, &[&[7; 1500][..]; 3], false)).unwrap();
    }

    fn hold(&self, key: &[u8]) -> Transaction<'_> {
        self.host.wait(Transaction::begin(&self.store, KeySet::of([(FIRST, key)])))
    }

    /// The collections that have pages, dead or alive.
    fn paged(&self) -> u64 {
        self.host.wait(self.store.engine().keyspace_len(OWNERS)).unwrap().entries - 1
    }
}

/// Polls a future often enough to pass its pauses. Returns its result, unless it waits.
fn drive<T>(mut future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    let waker = pausing_waker();
    (0..1000).find_map(|_| match future.as_mut().poll(&mut Context::from_waker(waker)) {
        Poll::Ready(done) => Some(done),
        Poll::Pending => None,
    })
}

#[test]
fn a_cycle_waits_for_a_busy_key_and_frees_all_its_old_versions() {
    let case = Case::new();
    (0..10).for_each(|_| case.rebuild(b"ranking"));
    let held = case.hold(b"ranking");
    let mut cycle = pin!(case.store.run_expiry_cycle(100));
    assert!(drive(cycle.as_mut()).is_none());
    assert_eq!(case.paged(), 10);
    drop(held);
    drive(cycle).unwrap().unwrap();
    assert_eq!(case.paged(), 1);
}

#[test]
fn a_key_that_stays_held_does_not_stop_the_cycle() {
    let case = Case::new();
    (0..10).for_each(|_| case.rebuild(b"ranking"));
    let held = case.hold(b"ranking");
    let mut cycle = pin!(case.store.run_expiry_cycle(100));
    assert!(drive(cycle.as_mut()).is_none());
    case.deadline.0.store(true, Ordering::Relaxed);
    drive(cycle).unwrap().unwrap();
    drop(held);
    case.host.wait(case.store.run_expiry_cycle(100)).unwrap();
    assert_eq!(case.paged(), 1);
}

#[test]
fn the_garbage_of_a_busy_key_goes_before_any_key_is_evicted() {
    let case = Case::new();
    case.rebuild(b"other");
    (0..2).for_each(|_| case.rebuild(b"ranking"));
    let held = case.hold(b"ranking");
    let mut tally = Tally::default();
    let mut reclaim = pin!(async {
        while case.paged() > 2 {
            let step = case.store.evict_step(EvictionPolicy::AllKeysRandom, 5, &mut tally).await;
            assert_eq!(step.unwrap(), EvictionStep::Searching);
        }
    });
    assert!(drive(reclaim.as_mut()).is_none());
    drop(held);
    drive(reclaim).unwrap();
}

#[test]
fn the_pages_of_an_expired_collection_go_before_any_key_is_evicted() {
    let case = Case::new();
    case.rebuild(b"other");
    case.rebuild(b"expiring");
    let mut tally = Tally::default();
    let mut db = case.store.db(FIRST, ClientId(0), &mut tally);
    case.host.wait(db.expire(b"expiring", case.store.now().plus(500), Default::default())).unwrap();
    case.host.wait(case.store.run_expiry_cycle(100)).unwrap();
    case.machine.clock().advance(Duration::from_secs(1));
    while case.paged() > 1 {
        let step = case.store.evict_step(EvictionPolicy::AllKeysRandom, 5, &mut tally);
        assert_eq!(case.host.wait(step).unwrap(), EvictionStep::Searching);
    }
}

#[test]
fn writers_that_outrun_the_cycle_reclaim_for_themselves() {
    let case = Case::new();
    for number in 0..1000_u16 {
        case.rebuild(&(number % 7).to_be_bytes());
    }
    assert!(case.paged() < 100, "{}", case.paged());
}
