//! Transactions across crashes and restarts.

use ferrokit::{Durability, End, UnixMillis};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::is_pending;
use crate::common::{Case, many_names, url};

const DURABLE: [&str; 4] = [
    "lsm:data?memtable=64KiB",
    "hybridlog:data?memory=64MiB&page=1MiB",
    "logmap:data",
    "mvcc+lsm:data",
];

#[test]
fn a_crash_keeps_acknowledged_transactions_and_halves_none() {
    for url in DURABLE {
        let mut acknowledged = 0;
        for seed in 0.. {
            if std::mem::take(&mut acknowledged) == 5 {
                assert!(seed > 5, "{url}");
                break;
            }
            let case = Case::open(url, SimMachine::new(seed));
            case.machine.crash_at(case.machine.io_count() + seed);
            let step = || {
                case.kv.transact(|txn| async move {
                    txn.list("k").push_back([b'x'; 5000]).await?;
                    txn.incr_by("n", 1).await
                })
            };
            while acknowledged < 5 && case.wait(step()).is_ok() {
                acknowledged += 1;
            }
            let case = Case::open(url, case.machine.crash(CrashMode::Random(seed)));
            let count = case.wait(case.kv.incr_by("n", 0)).unwrap() as usize;
            let elements = case.wait(case.kv.list("k").range(..).to_vec()).unwrap();
            assert_eq!(elements.len(), count, "{url}, seed {seed}");
            assert!((acknowledged..=acknowledged + 1).contains(&count), "{url}, seed {seed}");
        }
    }
}

#[test]
fn versionstamps_rise_across_a_restart_with_the_clock_set_back() {
    for url in DURABLE {
        let mut machine = SimMachine::new(7);
        let mut last = None;
        for wall in [3_000_000, 2_000_000, 1_000_000] {
            machine.clock().set_wall(UnixMillis(wall));
            let case = Case::open(url, machine);
            case.run(async {
                let txn = case.kv.begin().await?;
                txn.list("k").push_many(End::Back, many_names()).await?;
                let stamp = txn.commit().await?;
                assert!(stamp > std::mem::replace(&mut last, stamp), "{url}");
                // Neither this nor the reclaimer may take the counter.
                case.kv.delete_all_keys_in_all_databases().await
            });
            crate::pages::let_time_pass(&case);
            machine = case.machine.crash(CrashMode::DropUnsynced);
        }
    }
}

#[test]
fn what_leaves_a_transaction_is_durable_even_after_a_rollback() {
    for how in 0..5 {
        let case = Case::on("lsm");
        let kv = &case.kv;
        let list = case.kv.list("k");
        // The write takes effect; the log's job has not run.
        assert!(is_pending(&mut Box::pin(list.push_back("new"))));
        case.run(async {
            let has_seen = match how {
                0 => kv.begin().await?.exists("k").await?,
                1 => kv.transact(|txn| async move { txn.exists("k").await }).await?,
                2 => kv.transact(|txn| async move { txn.get("k").await }).await.is_err(),
                3 => kv.transact(|txn| async move { txn.add("k", 1).await }).await.is_err(),
                _ => kv.read_only().await?.exists("k").await?,
            };
            assert!(has_seen, "{how}");
            Ok(())
        });
        let case = Case::open(url("lsm"), case.machine.crash(CrashMode::DropUnsynced));
        assert!(case.wait(case.kv.exists("k")).unwrap(), "{how}");
    }
}

#[test]
fn a_commit_has_the_durability_of_its_handle_but_pages_are_logged() {
    let case = Case::on("lsm");
    let kv = case.kv.with_durability(Durability::Memory).unwrap();
    case.run(async {
        kv.transact(|txn| async move { txn.list("k").push_many(End::Back, many_names()).await })
            .await?;
        kv.transact(|txn| async move { txn.set("lost", "").await }).await
    });
    let case = Case::open(url("lsm"), case.machine.crash(CrashMode::ProcessKill));
    assert_eq!(case.wait(case.kv.keys().to_vec()).unwrap(), ["k"]);
}

#[test]
fn the_store_opens_without_the_wrapper_as_the_server_does_it() {
    let case = Case::on("lsm");
    case.run(case.kv.transact(|txn| async move { txn.set("k", "v").await }));
    case.run(case.kv.close());
    let engine = ferrokit_engines::open(&case.host, url("lsm")).unwrap();
    let store = ferrokit_redis::Store::new(engine, &case.host.env);
    let mut tally = ferrokit_redis::Tally::default();
    let mut db = store.db(store.database(0).unwrap(), Default::default(), &mut tally);
    assert!(case.wait(db.get(b"k", |value| assert_eq!(value, b"v"))).unwrap());
}
