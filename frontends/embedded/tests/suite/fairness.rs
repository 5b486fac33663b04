//! Tests that long work on data in memory yields to the other tasks of its thread.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ferrokit::{Batch, Builder, Ferrokit, block_on};
use ferrokit_engine::{Env, StoppableClock};
use tokio::time::timeout;

fn open() -> Ferrokit {
    block_on(ferrokit::open("memory:")).unwrap()
}

/// How often `work` yields to other tasks.
async fn turns(work: impl Future) -> usize {
    let turns = Cell::new(0);
    let mut work = pin!(work);
    poll_fn(|cx| {
        let polled = work.as_mut().poll(cx);
        turns.set(turns.get() + usize::from(polled.is_pending()));
        polled.map(|_| ())
    })
    .await;
    turns.get()
}

#[test]
fn long_work_yields_often() {
    const ENTRIES: u32 = 50_000;
    let kv = open();
    let keys = || (0..ENTRIES).map(|number| number.to_be_bytes());
    let expect = |what: &str, turns: usize| {
        assert!(turns >= ENTRIES as usize / 4096, "{what}: {turns} turns");
    };
    block_on(async {
        let sets = async {
            for key in keys() {
                kv.set(key, "v").await.unwrap()
            }
        };
        expect("set", turns(sets).await);
        let gets = async {
            for key in keys() {
                kv.get(key).await.unwrap();
            }
        };
        expect("get", turns(gets).await);
        expect("scan", turns(kv.scan(..).unwrap().to_vec()).await);
        expect("keys", turns(kv.keys().to_vec()).await);
        expect("mget", turns(kv.mget(keys())).await);
        expect("mset", turns(kv.mset(keys().map(|key| (key, "w")))).await);
        let mut batch = Batch::new();
        keys().for_each(|key| {
            batch.set(key.to_vec(), "x");
        });
        expect("batch", turns(kv.write(&batch)).await);
        let mut transaction = kv.transaction(keys()).await;
        let edits = async {
            for key in keys() {
                transaction.append(key, "y").await.unwrap();
            }
        };
        expect("transaction", turns(edits).await);
        drop(transaction);
        let snapshot = block_on(kv.snapshot()).unwrap();
        expect("snapshot", turns(snapshot.scan(..).unwrap().to_vec()).await);
        expect("snapshot mget", turns(snapshot.mget(keys())).await);
        expect("del_many", turns(kv.del_many(keys())).await);
        let large = vec![0; 1 << 20];
        let copies = async {
            for _ in 0..50 {
                kv.set("large", &large).await.unwrap()
            }
        };
        expect("large values", turns(copies).await);
        assert!(kv.set("k", "v").await.is_ok());
    });
}

/// If the work did not yield, the timeout could never fire.
#[test]
fn a_timeout_ends_endless_work() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let kv = open();
    let endless = async {
        for number in 0..u64::MAX {
            kv.set((number % 1000).to_be_bytes(), "v").await.unwrap();
        }
    };
    let ended = runtime.block_on(async { timeout(Duration::from_millis(10), endless).await });
    assert!(ended.is_err());
}

#[test]
fn collecting_many_expired_keys_yields_often() {
    const ENTRIES: usize = 50_000;
    const LIFETIME: Duration = Duration::from_secs(3600);
    let clock = Arc::new(StoppableClock::stopped(Env::system().clock));
    let env = Env { clock: Arc::clone(&clock) as _, ..Env::system() };
    block_on(async {
        let kv = Builder::new("memory:").env(env).open().await.unwrap();
        for number in 0..ENTRIES {
            kv.set_ex(number.to_be_bytes(), "v", LIFETIME).await.unwrap();
        }
        clock.set_stopped(false);
        let turns = turns(kv.collect_expired(ENTRIES)).await;
        assert!(turns >= ENTRIES / 4096, "{turns} turns");
    });
}
