//! Locks: a transaction blocks writers of its own keys, and no others.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use ferrokit_engine::{Entry, Env, KeyspaceId, KvEngine, block_on};
use ferrokit_redis::{ClientId, KeySet, ManyVisitor, Store, Tally, Transaction, WatchList};
use ferrokit_storage::{Host, IoBackend};

const DB0: KeyspaceId = KeyspaceId(0);
const ME: ClientId = ClientId(1);

fn store() -> Store {
    let host = Host::system(IoBackend::Threads).unwrap();
    let engine: Arc<dyn KvEngine> = ferrokit_engines::open(&host, "memory:").unwrap();
    Store::new(engine, &Env::system())
}

fn keys(names: &[String]) -> KeySet {
    KeySet::of(names.iter().map(|name| (DB0, name.as_bytes())))
}

/// Polls a future once.
fn now<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

struct Seen(usize);

impl ManyVisitor for Seen {
    fn restart(&mut self) {
        self.0 = 0;
    }
    fn visit(&mut self, _: usize, _: Entry<'_>) {
        self.0 += 1;
    }
}

#[test]
fn a_task_that_holds_a_transaction_writes_all_other_keys_at_once() {
    let store = store();
    for held in [1, 10, 1000] {
        let names: Vec<String> = (0..held).map(|number| format!("account:{number}")).collect();
        let transaction = block_on(Transaction::begin(&store, keys(&names)));
        let mut tally = Tally::default();
        let mut db = store.db(DB0, ME, &mut tally);
        for number in 0..5000 {
            let key = format!("audit:{number}");
            let other = format!("audit:{}", number + 1);
            let key = key.as_bytes();
            let other = other.as_bytes();
            now(db.set(key, b"1", None)).expect("set").unwrap();
            assert_eq!(now(db.incr_by(key, 1)).expect("incr").unwrap(), 2);
            now(db.set_many(&[(key, b"a"), (other, b"b")], false)).expect("mset").unwrap();
            let mut seen = Seen(0);
            now(db.read_many(&[key, other, b"account:0"], &mut seen)).expect("mget").unwrap();
            assert_eq!(seen.0, 2);
            assert_eq!(now(db.delete(&[key, other])).expect("del").unwrap(), 2);
        }
        let mut list = WatchList::default();
        now(store.watch(&mut list, DB0, b"audit", &mut tally)).expect("watch").unwrap();
        store.unwatch(&mut list);
        assert!(now(store.db(DB0, ME, &mut tally).set(b"account:0", b"1", None)).is_none());
        assert!(now(Transaction::begin(&store, keys(&names[..1]))).is_none());
        assert!(now(Transaction::begin(&store, KeySet::all())).is_none());
        drop(transaction);
        let mut db = store.db(DB0, ME, &mut tally);
        now(db.set(b"account:0", b"1", None)).expect("free again").unwrap();
        now(db.flush()).expect("all free again").unwrap();
    }
}

/// A waiting claim holds nothing. Otherwise a task that holds one key could wait for itself through
/// another task, which waits for that key and already holds the next.
#[test]
fn a_waiting_claim_holds_no_keys() {
    let store = store();
    let [a, b] = ["a", "b"].map(String::from);
    let held = block_on(Transaction::begin(&store, keys(std::slice::from_ref(&a))));
    let mut cx = Context::from_waker(Waker::noop());
    let mut both = pin!(Transaction::begin(&store, keys(&[a, b.clone()])));
    let mut all = pin!(Transaction::begin(&store, KeySet::all()));
    assert!(both.as_mut().poll(&mut cx).is_pending() && all.as_mut().poll(&mut cx).is_pending());
    let mut tally = Tally::default();
    now(store.db(DB0, ME, &mut tally).set(b"b", b"1", None)).expect("a write").unwrap();
    drop(block_on(Transaction::begin(&store, keys(&[b]))));
    drop(held);
    let Poll::Ready(both) = both.as_mut().poll(&mut cx) else { panic!("its keys are free") };
    assert!(now(store.db(DB0, ME, &mut tally).set(b"b", b"2", None)).is_none());
    assert!(all.as_mut().poll(&mut cx).is_pending());
    drop(both);
    assert!(all.as_mut().poll(&mut cx).is_ready());
}
