//! Data that move to another engine.

use std::sync::Arc;

use ferrokit::EngineErrorKind::{Corruption, InvalidArgument, Locked, OutOfSpace, Unsupported};
use ferrokit::engine::{KeyspaceId, KvEngineExt, WriteOptions};
use ferrokit::{Builder, Durability, Host, KvEngine, Result};
use ferrokit_engines::{Phase, Progress, convert, copy};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};

use super::sample::{DURABLE, Scratch, assert_fails, builder, check, fill, open};

const KEYSPACE: KeyspaceId = KeyspaceId(3);

fn filled(url: &str) -> SimMachine {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let kv = open(&host, url, "old").unwrap();
    host.wait(fill(&kv)).unwrap();
    host.wait(kv.close()).unwrap();
    machine
}

fn engine_with_keys(host: &Host, url: &str, keys: u32) -> Arc<dyn KvEngine> {
    let engine = ferrokit_engines::open(host, url).unwrap();
    let options = WriteOptions::with_durability(engine.capabilities().strongest_durability);
    for number in 0..keys {
        host.wait(engine.put(KEYSPACE, &number.to_be_bytes(), b"v", None, &options)).unwrap();
    }
    engine
}

fn count_keys(host: &Host, engine: &dyn KvEngine) -> usize {
    let has = |number: &u32| host.wait(engine.contains(KEYSPACE, &number.to_be_bytes())).unwrap();
    (0..100).filter(has).count()
}

#[tokio::test]
async fn a_checkpoint_in_real_files_is_restored_into_another_engine() -> Result<()> {
    let scratch = Scratch::new("conversion");
    let pairs = [("hybridlog", "lsm"), ("lsm", "hybridlog"), ("hybridlog", "mvcc+hybridlog")];
    for (from, to) in pairs {
        let path = |name: &str| scratch.path(&format!("{name}-{from}-{to}"));
        let kv = ferrokit::open(format!("{from}:{}", path("old"))).await?;
        kv.list("jobs").push_back("one").await?;
        kv.checkpoint(path("backup")).await?;
        kv.close().await?;
        let kv =
            Builder::new(format!("{to}:{}", path("new"))).restore(path("backup")).open().await?;
        assert_eq!(kv.list("jobs").len().await?, 1);
        kv.close().await?;
    }
    Ok(())
}

/// Each engine reads what the one before has written. Stores of earlier versions name no engine.
#[test]
fn all_data_pass_through_all_engines() {
    let host = filled("logmap:DIR").host();
    let mut from = "old".to_owned();
    let urls = DURABLE.into_iter().chain(["mvcc+memory:DIR", "memory:DIR", DURABLE[4], DURABLE[0]]);
    for (number, url) in urls.enumerate() {
        let to = format!("new{number}");
        let kv = builder(&host, url, &to).restore(&from).open_blocking().unwrap();
        host.wait(check(&kv)).unwrap();
        host.wait(kv.close()).unwrap();
        if !url.contains("logmap") {
            host.fs.remove_file(&format!("{to}/IDENTITY")).unwrap();
        }
        from = to;
    }
    for url in ["dash:?capacity=64MiB", "memory:", "mvcc+hybridlog:?memory=64MiB&page=1MiB"] {
        let kv = builder(&host, url, "").restore(format!("lsm:{from}")).open_blocking().unwrap();
        host.wait(check(&kv)).unwrap();
    }
}

#[test]
fn timestamps_go_on_rising() {
    let host = SimMachine::new(1).host();
    let write = |url| {
        let engine = engine_with_keys(&host, url, 10);
        let written = host.wait(engine.put(KEYSPACE, b"k", b"v", None, &WriteOptions::default()));
        host.wait(engine.close()).unwrap();
        written.unwrap().sequence.unwrap()
    };
    // Each run begins after the timestamps that the one before has reserved.
    let last = (0..3).map(|_| write("mvcc+lsm:old")).max().unwrap();
    convert(&host, "old", "mvcc+logmap:new", &mut |_| {}).unwrap();
    assert!(write("mvcc+logmap:new") > last);
}

#[test]
fn a_refused_conversion_leaves_nothing() {
    let host = filled(DURABLE[0]).host();
    let kv = open(&host, DURABLE[0], "old").unwrap();
    host.wait(kv.set([b'k'; 20_000], "v")).unwrap();
    assert_fails(builder(&host, "lsm:new", "").restore("old").open_blocking(), Locked, "");
    assert_fails(builder(&host, "logmap:new", "").restore("old").open_blocking(), Locked, "");
    host.wait(kv.close()).unwrap();
    host.fs.create_dir_all("empty").unwrap();
    let before = (host.fs.list(".").unwrap(), host.fs.list("old").unwrap());
    let refusals = [
        (DURABLE[1], InvalidArgument, "key bytes: 20000"),
        ("mvcc+lsm:DIR?value_max=1KiB", InvalidArgument, "value bytes"),
        ("hybridlog:DIR?memory=64MiB&keyspaces=20", InvalidArgument, "keyspace 700"),
        ("logmap:DIR?data_limit=10KiB&eviction=allkeys-lru", OutOfSpace, ""),
        ("logmap:DIR?speed=9", InvalidArgument, "speed"),
        ("lsm:DIR?speed=9", InvalidArgument, "speed"),
        ("dash:DIR?backend=dax", Unsupported, "DAX"),
        ("logmap:old/inside", InvalidArgument, "outside"),
    ];
    for (url, kind, part) in refusals {
        for directory in ["new/deep", "empty"] {
            assert_fails(builder(&host, url, directory).restore("old").open_blocking(), kind, part);
        }
    }
    // The builder itself refuses this one, after the conversion.
    let weak = builder(&host, "memory:new", "").durability(Durability::Synced);
    assert_fails(weak.restore("old").open_blocking(), Unsupported, "durability");
    assert_eq!((host.fs.list(".").unwrap(), host.fs.list("old").unwrap()), before);
    assert_eq!(host.fs.list("empty").unwrap(), []);
}

#[test]
fn a_conversion_that_fails_or_is_killed_leaves_no_partial_store() {
    const OLD: &str = "hybridlog:old?memory=256KiB&page=16KiB&log_segment=64KiB&keyspaces=4";
    const NEW: &str = "logmap:new?log_segment=64KiB";
    let mut refused = 0;
    for cut in 0.. {
        let mut is_whole = true;
        for is_killed in [true, false] {
            let machine = SimMachine::new(cut);
            let host = machine.host();
            host.wait(engine_with_keys(&host, OLD, 20).close()).unwrap();
            let at = machine.io_count() + cut;
            match is_killed {
                true => machine.crash_at(at),
                false => machine.set_faults(FaultPlan::new().at_io(at, FaultKind::Error)),
            }
            let is_done = convert(&host, OLD, NEW, &mut |_| {}).is_ok();
            is_whole &= is_done;
            assert!(is_killed || is_done || !host.fs.exists("new").unwrap(), "failure at {cut}");
            let host = machine.crash(CrashMode::Random(cut)).host();
            let is_empty = host.fs.list("new").unwrap_or_default().is_empty();
            match ferrokit_engines::open(&host, NEW) {
                Ok(new) => assert!(count_keys(&host, &*new) == 20 || is_empty && !is_done, "{cut}"),
                Err(error) => {
                    assert!(error.kind() == Corruption && !is_done, "cut at {cut}: {error}");
                    refused += 1;
                }
            }
        }
        if is_whole {
            break;
        }
    }
    assert!(refused > 10, "{refused}");
}

#[test]
fn the_verification_finds_each_kind_of_difference() {
    let host = SimMachine::new(1).host();
    let source = engine_with_keys(&host, "dash:?capacity=64MiB", 20);
    let options = WriteOptions::with_durability(Durability::Memory);
    let key = 7_u32.to_be_bytes();
    let later = Some(host.env.clock.now().plus(3_600_000));
    for damage in 0..5 {
        let target = engine_with_keys(&host, "memory:", 0);
        let mut spoil = |progress: Progress| {
            if (progress.phase, progress.entries) == (Phase::Verifying, 0) {
                let write = match damage {
                    0 => target.delete(KEYSPACE, &key, &options),
                    1 => target.put(KEYSPACE, &key, b"w", None, &options),
                    2 => target.put(KEYSPACE, &key, b"v", later, &options),
                    3 => target.put(KEYSPACE, b"extra", b"v", None, &options),
                    _ => return,
                };
                host.wait(write).unwrap();
            }
        };
        let copied = copy(&host, &*source, &*target, &mut spoil).map_err(Into::into);
        if damage < 4 {
            assert_fails(copied, Corruption, "verification failed");
            assert_eq!(count_keys(&host, &*target), 0);
            continue;
        }
        assert_eq!(copied.unwrap().entries, 20);
        let again = copy(&host, &*source, &*target, &mut |_| {}).map_err(Into::into);
        assert_fails(again, InvalidArgument, "not empty");
        assert_eq!(count_keys(&host, &*target), 20);
    }
}

/// Long values after many short ones do not fit the chunk that the sweep has grown to.
#[test]
fn long_values_are_copied_in_bounded_chunks() {
    let host = SimMachine::new(1).host();
    let source = engine_with_keys(&host, "memory:", 70);
    let options = WriteOptions::with_durability(Durability::Memory);
    let value = vec![1; 3 << 20];
    for key in [b"x", b"y", b"z"] {
        host.wait(source.put(KEYSPACE, key, &value, None, &options)).unwrap();
    }
    let mut steps = Vec::new();
    let mut note = |it: Progress| steps.extend((it.phase == Phase::Copying).then_some(it.entries));
    let copied = copy(&host, &*source, &*engine_with_keys(&host, "memory:", 0), &mut note).unwrap();
    assert_eq!((copied.entries, copied.bytes), (73, 70 * 5 + 3 * (1 + (3 << 20))));
    assert!(steps.ends_with(&[71, 72, 73]), "{steps:?}");
}
