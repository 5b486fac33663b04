//! Ingested tables: their levels, and what remains after failures and crashes.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use ferrokit_engine::{
    Bulk, Checkpoint, Durability, Entry, ErrorKind, Ingest, KeyspaceId, KvEngine, KvEngineExt,
    Result, Update, WriteOptions, Written,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn config() -> LsmConfig {
    LsmConfig {
        memtable_bytes: 64 << 10,
        file_bytes: 32 << 10,
        // So that only tables get ids.
        value_log_bytes: 0,
        ..LsmConfig::new("data")
    }
}

fn open(machine: &SimMachine) -> (Host, Arc<LsmEngine>) {
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    (host, engine)
}

fn value(n: u32) -> Vec<u8> {
    (0..25).flat_map(|at| (n ^ at).wrapping_mul(0x9e37_79b9).to_le_bytes()).collect()
}

fn ingest(host: &Host, engine: &LsmEngine, keys: impl Iterator<Item = u32>) -> Result<Written> {
    host.wait(async {
        let mut ingest = engine.ingest(KS).await?;
        for n in keys {
            ingest.put(&n.to_be_bytes(), &value(n), None).await?;
        }
        ingest.finish().await
    })
}

fn check(host: &Host, engine: &LsmEngine, keys: impl Iterator<Item = u32>) {
    for n in keys {
        let found = host.wait(engine.get(KS, &n.to_be_bytes())).unwrap();
        assert_eq!(found, Some(value(n)), "{n}");
    }
}

fn tables(host: &Host) -> usize {
    let files = host.fs.list("data").unwrap();
    files.iter().filter(|entry| entry.name.ends_with(".sst")).count()
}

fn stat(engine: &LsmEngine, name: &str) -> u64 {
    engine.stats().get(name).unwrap()
}

/// A later write that is durable makes the ingest durable, even if the manifest does not name its
/// tables yet.
#[test]
fn an_ingest_is_recovered_from_the_log() {
    let (host, engine) = open(&SimMachine::new(31));
    ingest(&host, &engine, 0..2000).unwrap();
    let made = tables(&host);
    let machine = SimMachine::new(31);
    let (host, engine) = open(&machine);
    host.wait(engine.put(KS, b"zzz", b"beside", None, &SYNCED)).unwrap();
    // The flush after the ingest fails, because its table cannot be written.
    let next = format!("{:06}.sst", made + 1);
    machine.set_faults(FaultPlan::new().on(OpKind::Write, &next, FaultKind::Error, u64::MAX));
    assert_eq!(ingest(&host, &engine, 0..2000).unwrap_err().kind(), ErrorKind::Io);
    assert_eq!(tables(&host), made);
    check(&host, &engine, 0..2000);
    host.wait(engine.put(KS, b"zzzz", b"behind", None, &SYNCED)).unwrap();
    let machine = machine.crash(CrashMode::DropUnsynced);
    for _ in 0..2 {
        let (host, engine) = open(&machine);
        check(&host, &engine, 0..2000);
        assert_eq!(host.wait(engine.get(KS, b"zzzz")).unwrap().as_deref(), Some(&b"behind"[..]));
        // The tables are not overwritten, and the manifest names them after a flush.
        for n in 3000..6000_u32 {
            host.wait(engine.put(KS, &n.to_be_bytes(), &value(n), None, &SYNCED)).unwrap();
        }
        host.settle();
        check(&host, &engine, (0..2000).chain(3000..6000));
        host.wait(engine.close()).unwrap();
    }
}

/// An update reads the tables without the write lock. Its result may be outdated when it takes the
/// lock.
#[test]
fn an_update_in_progress_sees_ingested_entries() {
    let machine = SimMachine::new(36);
    let (host, engine) = open(&machine);
    let key = 5_u32.to_be_bytes();
    host.wait(engine.put(KS, &key, b"old", None, &SYNCED)).unwrap();
    host.wait(engine.checkpoint("flushed")).unwrap();
    host.wait(engine.close()).unwrap();
    drop(engine);
    let (host, engine) = open(&machine);
    host.wait(engine.put(KS, b"zzz", b"beside", None, &SYNCED)).unwrap();
    // Reading the old version takes a while, and the flush after the ingest fails.
    let slow = FaultPlan::new().on(OpKind::Read, "000001.sst", FaultKind::Slow { polls: 3 }, 1);
    machine.set_faults(slow.on(OpKind::Write, "000003.sst", FaultKind::Error, u64::MAX));
    let mut seen = None;
    let mut change = |entry: Option<Entry<'_>>, value: &mut Vec<u8>| {
        seen = entry.map(|entry| entry.value.to_vec());
        value.extend_from_slice(b"new");
        Update::Put { expire_at: None }
    };
    {
        let mut update = pin!(engine.update(KS, &key, &SYNCED, &mut change));
        assert!(update.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(ingest(&host, &engine, 0..10).unwrap_err().kind(), ErrorKind::Io);
        check(&host, &engine, 0..10);
        host.wait(update).unwrap();
    }
    assert_eq!(seen, Some(value(5)));
}

/// Writers that keep writing the ingested keys are held back, but never because the caller of the
/// ingest is slow.
#[test]
fn a_slow_ingest_does_not_block_writers() {
    for looks in 1..12 {
        let (host, engine) = open(&SimMachine::new(37));
        let put = |n: u32| {
            host.wait(engine.put(KS, &5_u32.to_be_bytes(), &value(n), None, &SYNCED)).unwrap();
        };
        put(1);
        let mut ingest = host.wait(engine.ingest(KS)).unwrap();
        for n in 0..10_u32 {
            host.wait(ingest.put(&n.to_be_bytes(), &value(n), None)).unwrap();
        }
        let mut finish = pin!(ingest.finish());
        for n in 0..looks {
            let looked = finish.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            if looked.is_ready() {
                break;
            }
            put(n);
        }
        // On a simulated machine, waiting forever is a panic.
        (100..200).for_each(put);
        let found = host.wait(engine.get(KS, &5_u32.to_be_bytes())).unwrap();
        assert!(found == Some(value(199)) || found == Some(value(5)), "{looks}");
        host.wait(engine.close()).unwrap();
    }
}

#[test]
fn ingested_tables_go_to_the_deepest_possible_level() {
    let machine = SimMachine::new(32);
    let (host, engine) = open(&machine);
    ingest(&host, &engine, 0..4000).unwrap();
    let last = stat(&engine, "level6_files");
    assert!(last > 5, "{last} tables on the last level");
    // Tables beside the first ones go to the same level; tables that overlap them go above.
    ingest(&host, &engine, 4000..5000).unwrap();
    assert!(stat(&engine, "level6_files") > last);
    ingest(&host, &engine, 1000..2000).unwrap();
    assert_eq!(stat(&engine, "level0_files"), 0);
    assert!(stat(&engine, "level5_files") + stat(&engine, "compactions") > 0);
    assert_eq!(stat(&engine, "flushed_bytes"), 0, "no entry went through a memtable");
    check(&host, &engine, 0..5000);
}

/// On level 0 the tables of one ingest are a single run, so writers do not stop because of them.
#[test]
fn an_ingest_into_level_0_does_not_stop_writers() {
    let machine = SimMachine::new(33);
    let (host, engine) = open(&machine);
    let edges = [0_u32, 19_999];
    for n in edges {
        host.wait(engine.put(KS, &n.to_be_bytes(), &value(n), None, &SYNCED)).unwrap();
    }
    // The memtable has some of the keys, so it is flushed first. Its table covers the whole range.
    ingest(&host, &engine, 0..20_000).unwrap();
    let files = stat(&engine, "level0_files");
    assert!(files > LsmConfig::new("").level0_stop_files as u64, "{files} tables");
    for n in 30_000..30_100_u32 {
        host.wait(engine.put(KS, &n.to_be_bytes(), &value(n), None, &SYNCED)).unwrap();
    }
    assert_eq!(stat(&engine, "stopped_writes"), 0);
    check(&host, &engine, (0..20_000).chain(30_000..30_100));
}

#[test]
fn an_unfinished_ingest_leaves_no_files() {
    let machine = SimMachine::new(34);
    let (host, engine) = open(&machine);
    let begin = || host.wait(engine.ingest(KS));
    let mut begun: Vec<Box<dyn Ingest>> = (0..16).map(|_| begin().unwrap()).collect();
    assert_eq!(begin().map(drop).unwrap_err().kind(), ErrorKind::Busy);
    for ingest in &mut begun {
        for n in 0..12_000_u32 {
            host.wait(ingest.put(&n.to_be_bytes(), &value(n), None)).unwrap();
        }
    }
    host.settle();
    assert!(tables(&host) >= 16);
    let last = begun.pop().unwrap();
    drop(begun);
    host.settle();
    // Other ingests can start again.
    drop(begin().unwrap());
    host.wait(engine.close()).unwrap();
    assert_eq!(host.wait(last.finish()).unwrap_err().kind(), ErrorKind::Closed);
    drop(engine);
    let (host, engine) = open(&machine);
    assert_eq!(tables(&host), 0);
    assert_eq!(host.wait(engine.get(KS, &[0; 4])).unwrap(), None);
}

/// Ingested entries are counted later. Entries that are removed meanwhile are counted at once.
#[test]
fn deletes_right_after_an_ingest_are_counted() {
    let host = SimMachine::new(38).host();
    let config = LsmConfig { exact_len: true, compaction_jobs: 1, ..config() };
    let engine = LsmEngine::open(&host, config).unwrap();
    ingest(&host, &engine, 0..20).unwrap();
    for n in 5..8_u32 {
        host.wait(engine.delete(KS, &n.to_be_bytes(), &SYNCED)).unwrap();
    }
    assert_eq!(host.wait(engine.keyspace_len(KS)).unwrap().entries, 17);
}

#[test]
fn a_dropped_ingest_does_not_take_effect_after_a_read_has_missed_it() {
    let machine = SimMachine::new(37);
    let (host, engine) = open(&machine);
    for round in 0..300_u32 {
        let key = round.to_be_bytes();
        let mut ingest = host.wait(engine.ingest(KS)).unwrap();
        host.wait(ingest.put(&key, b"", None)).unwrap();
        let finish = ferrokit_engine::Op::start(ingest.finish());
        let before = machine.io_count();
        let read = std::thread::scope(|scope| {
            let job = scope.spawn(|| host.settle());
            // The drop must fall between the last writes of the table and its installation.
            while machine.io_count() <= before + u64::from(round % 4) && !job.is_finished() {}
            drop(finish);
            ferrokit_engine::Op::start(engine.get(KS, &key))
        });
        // Awaited only now: the other thread may have been running the job that it waits for.
        let found = host.wait(read).unwrap().is_some();
        assert_eq!(host.wait(engine.get(KS, &key)).unwrap().is_some(), found, "round {round}");
    }
}
