//! Expired entries are removed on time, even if no operation reads them.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_engine::{
    Bulk, Change, ChangeBatch, Changes, Checkpoint, Durability, KeyspaceId, KvEngine, KvEngineExt,
    UnixMillis, WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::SimMachine;
use ferrokit_storage::{Host, IoBackend};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

fn config() -> LsmConfig {
    LsmConfig { memtable_bytes: 16 << 10, file_bytes: 16 << 10, ..LsmConfig::new("data") }
}

fn put(host: &Host, engine: &LsmEngine, key: u32, expire_at: UnixMillis) {
    let value = [key as u8; 40];
    host.wait(engine.put(KS, &key.to_be_bytes(), &value, Some(expire_at), &MEMORY)).unwrap();
}

/// The expiries that the feed reports. Each must be reported once.
fn told(
    host: &Host,
    engine: &Arc<LsmEngine>,
    feed: &mut dyn ferrokit_engine::ChangeFeed,
) -> BTreeSet<u32> {
    let mut told = BTreeSet::new();
    let mut visit = |batch: &ChangeBatch<'_>| {
        for change in batch.changes {
            if let Change::Expired { key, .. } = change {
                assert!(told.insert(u32::from_be_bytes((*key).try_into().unwrap())));
            }
        }
    };
    while feed.position() < engine.position() {
        host.wait(feed.next_with(1 << 20, &mut visit)).unwrap();
    }
    told
}

/// A round is much shorter than the number of entries that expire. Some are in tables, others
/// are written later.
#[test]
fn a_change_feed_reports_expiries_on_time() {
    for expiry_queue in [50, 1 << 16] {
        let machine = SimMachine::new(61);
        let host = machine.host();
        let config = LsmConfig { expiry_queue, ..config() };
        let engine = LsmEngine::open(&host, config).unwrap();
        let start = host.env.clock.now();
        // Ten expire at a time, in random order, before and after the feed was opened.
        let when = |key: u32| start.plus(10_000 + u64::from(key * 7919 % 200) * 1000);
        (0..1000).for_each(|key| put(&host, &engine, key, when(key)));
        host.settle();
        let mut feed = host.wait(engine.subscribe(None)).unwrap();
        host.settle();
        (1000..2000).for_each(|key| put(&host, &engine, key, when(key)));
        for second in (0..=200).step_by(20) {
            machine.clock().set_wall(start.plus(10_000 + second * 1000));
            // Any operation wakes the job. Outside of a simulation an alarm does.
            host.wait(engine.get(KS, &0_u32.to_be_bytes())).unwrap();
            host.wait(engine.sync(Durability::Os)).unwrap();
            drop(host.wait(engine.subscribe(None)).unwrap());
            host.settle();
            let expected: BTreeSet<u32> = (0..2000)
                .filter(|key| {
                    let at = when(*key).0 - start.0 - 10_000;
                    at <= second * 1000 && (second == 0 || at > (second - 20) * 1000)
                })
                .collect();
            assert_eq!(
                told(&host, &engine, &mut *feed),
                expected,
                "after {second} s, {expiry_queue}"
            );
        }
    }
}

#[test]
fn keys_that_are_gone_before_their_flush_leave_the_length_alone() {
    let machine = SimMachine::new(61);
    let host = machine.host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    let now = host.env.clock.now();
    (0..1000).for_each(|key| put(&host, &engine, key * 5, now.plus(1 << 30)));
    host.wait(engine.flush()).unwrap();
    for key in (0..5000_u32).filter(|key| key % 5 > 0) {
        put(&host, &engine, key, now.plus(1000));
        if key % 2 == 0 {
            host.wait(engine.delete(KS, &key.to_be_bytes(), &MEMORY)).unwrap();
        }
    }
    machine.clock().set_wall(now.plus(1000));
    host.wait(engine.flush()).unwrap();
    let len = host.wait(engine.keyspace_len(KS)).unwrap().entries;
    assert!((950..=1000).contains(&len), "{len}");
}

#[test]
fn exact_counts_follow_expiry() {
    let host = Host::system(IoBackend::Threads).unwrap();
    let directory =
        format!("{}/ferrokit-expiry-{}", std::env::temp_dir().display(), std::process::id());
    let config = LsmConfig { exact_len: true, directory: directory.clone(), ..config() };
    let engine = LsmEngine::open(&host, config).unwrap();
    let soon = host.env.clock.now().plus(200);
    (0..500).for_each(|key| put(&host, &engine, key, soon));
    host.wait(engine.set(KS, b"stays", b"v")).unwrap();
    host.wait(async {
        let mut ingest = engine.ingest(KS).await?;
        for key in 1000..1500_u32 {
            ingest.put(&key.to_be_bytes(), b"v", Some(soon)).await?;
        }
        ingest.finish().await
    })
    .unwrap();
    // The entries are not read.
    ferrokit_testing::until("only one entry counts", || {
        host.wait(engine.keyspace_len(KS)).unwrap().entries == 1
    });
    host.wait(engine.close()).unwrap();
    drop(engine);
    host.fs.remove_dir_all(&directory).unwrap();
}
