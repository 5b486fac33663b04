//! What callers see when the device fails, or when there are too many requests.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use ferrokit_engine::{
    Change, ChangeBatch, Changes, Checkpoint, Durability, ErrorKind, KeyspaceId, KvEngine,
    KvEngineExt, UnixMillis, WriteBatch, WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn config() -> LsmConfig {
    LsmConfig {
        memtable_bytes: 1024,
        sealed_memtables_max: 1,
        log_segment_bytes: 4096,
        ..LsmConfig::new("data")
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

/// A writer that waits for a flush gets an error when the log fails.
#[test]
fn a_waiting_writer_gets_the_error_of_a_failed_log() {
    let machine = SimMachine::new(21);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    // No job runs until the host settles: the memtable is sealed, but not flushed.
    while engine.stats().get("sealed_memtables").unwrap() == 0 {
        let _ = engine.put(KS, b"k", &[1; 200], None, &SYNCED.applied()).wait().unwrap();
    }
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    let mut write = pin!(engine.put(KS, b"k", b"waits", None, &MEMORY));
    assert!(write.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    machine.set_faults(FaultPlan::new().on(OpKind::Write, "log", FaultKind::Error, 1));
    while machine.background().awake().iter().any(|name| name.contains("log")) {
        assert!(host.background.step());
    }
    host.settle();
    assert!(woken.0.load(Ordering::Acquire), "the writer was not woken");
    match write.as_mut().poll(&mut Context::from_waker(&waker)) {
        Poll::Ready(result) => assert_eq!(result.unwrap_err().kind(), ErrorKind::Poisoned),
        Poll::Pending => panic!("the writer still waits"),
    }
}

/// Writers are slowed to the rate of flushes long before no memtable is left.
#[test]
fn writers_are_slowed_before_they_have_to_stop() {
    let machine = SimMachine::new(20);
    let host = machine.host();
    let config = LsmConfig { sealed_memtables_max: 8, ..config() };
    let engine = LsmEngine::open(&host, config).unwrap();
    let stat = |name| engine.stats().get(name).unwrap();
    let mut written = 0;
    // No job runs, so the flush lasts as long as the test needs.
    while stat("slowed_writes") == 0 {
        machine.clock().advance(Duration::from_millis(10));
        let mut write = pin!(engine.put(KS, b"k", &[1; 200], None, &MEMORY));
        let polled = write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(polled.is_ready(), stat("slowed_writes") == 0);
        written += 1;
        assert!(stat("sealed_memtables") < 8, "{written} writes were not slowed");
    }
    assert!(stat("write_pace_bytes_per_s") > 0);
    host.settle();
    assert_eq!(stat("sealed_memtables"), 0);
    assert!(engine.put(KS, b"k", b"v", None, &MEMORY).is_ready(), "writers are no longer slowed");
}

/// A file that cannot be removed is removed later. Neither flushes nor the manifest fail because of
/// it.
#[test]
fn a_file_that_cannot_be_removed_is_harmless() {
    let machine = SimMachine::new(22);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    machine.set_faults(FaultPlan::new().on(OpKind::Remove, "", FaultKind::Error, u64::MAX));
    for n in 0..400u32 {
        host.wait(engine.put(KS, &n.to_be_bytes(), &[7; 100], None, &SYNCED)).unwrap();
    }
    host.settle();
    assert!(engine.stats().get("flushes").unwrap() > 3);
    host.wait(engine.close()).unwrap();
    drop(engine);
    machine.set_faults(FaultPlan::new());
    let engine = LsmEngine::open(&host, config()).unwrap();
    for n in 0..400u32 {
        assert!(host.wait(engine.get(KS, &n.to_be_bytes())).unwrap().is_some(), "{n}");
    }
}

/// Many concurrent checkpoints share their flushes. Their number is limited.
#[test]
fn concurrent_checkpoints_are_limited() {
    let host = SimMachine::new(23).host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    let written = host.wait(engine.put(KS, b"k", b"v", None, &MEMORY)).unwrap();
    let names: Vec<String> = (0..100).map(|n| format!("copy{n}")).collect();
    let mut waiting: Vec<_> = names.iter().map(|name| engine.checkpoint(name)).collect();
    let waker = Waker::from(Arc::new(Woken::default()));
    let mut refused = 0;
    waiting.retain_mut(|checkpoint| {
        match pin!(checkpoint).poll(&mut Context::from_waker(&waker)) {
            Poll::Pending => true,
            Poll::Ready(result) => {
                assert_eq!(result.unwrap_err().kind(), ErrorKind::Busy);
                refused += 1;
                false
            }
        }
    });
    assert_eq!((waiting.len(), refused), (64, 36));
    assert!(engine.stats().get("sealed_memtables").unwrap() <= 1, "each sealed a memtable");
    for checkpoint in waiting {
        host.wait(checkpoint).unwrap();
    }
    // New requests are accepted again, and there is nothing left to flush.
    let flushes = engine.stats().get("flushes").unwrap();
    let info = host.wait(engine.checkpoint("another")).unwrap();
    assert_eq!(info.sequence, written.sequence);
    assert_eq!(engine.stats().get("flushes").unwrap(), flushes);
}

/// The largest batch fits into the log even if every key replaces an expired entry.
#[test]
fn the_largest_batch_may_replace_expired_entries() {
    let machine = SimMachine::new(24);
    let host = machine.host();
    let config = LsmConfig { value_bytes_max: 64 << 20, ..LsmConfig::new("data") };
    let engine = LsmEngine::open(&host, config).unwrap();
    let key = |n: u32| {
        let mut key = vec![b'k'; 60 << 10];
        key.extend_from_slice(&n.to_be_bytes());
        key
    };
    let most = engine.capabilities().max_batch_bytes;
    let soon = UnixMillis(host.env.clock.now().0 + 10);
    let mut batch = WriteBatch::new();
    let mut count = 0;
    while batch.bytes() + key(0).len() <= most {
        batch.put(KS, &key(count), b"", Some(soon));
        count += 1;
    }
    host.wait(engine.write(&batch, &MEMORY)).unwrap();
    machine.clock().set_wall(UnixMillis(soon.0 + 1));
    let mut feed = host.wait(engine.subscribe(None)).unwrap();
    let mut batch = WriteBatch::new();
    for n in 0..count {
        batch.put(KS, &key(n), b"", None);
    }
    host.wait(engine.write(&batch, &SYNCED)).unwrap();
    let counts = Mutex::new((0, 0));
    while *counts.lock().unwrap() != (count, count) {
        let mut visit = |batch: &ChangeBatch<'_>| {
            for change in batch.changes {
                match change {
                    Change::Expired { .. } => counts.lock().unwrap().0 += 1,
                    Change::Put { .. } => counts.lock().unwrap().1 += 1,
                    other => panic!("{other:?}"),
                }
            }
        };
        host.wait(feed.next_with(1 << 20, &mut visit)).unwrap();
    }
}

/// After the limit on values was lowered, longer values still exist.
#[test]
fn values_above_a_lowered_limit_are_flushed_and_compacted() {
    let host = SimMachine::new(1).host();
    let config = LsmConfig { memtable_bytes: 256 << 10, ..LsmConfig::new("data") };
    let engine = LsmEngine::open(&host, config.clone()).unwrap();
    let key = |n: u32| n.to_be_bytes();
    // Longer than the spare room of a block.
    let long = vec![7; 100_000];
    for n in 0..4 {
        // The last one stays in the log.
        host.wait(engine.set(KS, &key(n), &long)).unwrap();
    }
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = LsmEngine::open(&host, LsmConfig { value_bytes_max: 1024, ..config }).unwrap();
    let refused = host.wait(engine.set(KS, &key(9), &long)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
    for round in 0..8 {
        host.wait(engine.delete(KS, &key(0), &SYNCED)).unwrap();
        host.wait(engine.checkpoint(&format!("copy{round}"))).unwrap();
    }
    host.settle();
    assert!(engine.stats().get("level6_written_bytes").unwrap() > 0);
    for n in 1..4 {
        assert_eq!(host.wait(engine.get(KS, &key(n))).unwrap().as_ref(), Some(&long));
    }
}

/// The device becomes full after a flush or a compaction has written its tables, but before the
/// manifest names them. That must be harmless.
#[test]
fn a_full_disk_while_the_manifest_is_written_is_harmless() {
    let machine = SimMachine::new(25);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    let tables = || {
        let files = host.fs.list("data").unwrap();
        files.iter().filter(|entry| entry.name.ends_with(".sst")).count() as u64
    };
    // More failures than the reserve can absorb.
    let full = FaultPlan::new().on(OpKind::Write, "MANIFEST", FaultKind::NoSpace, 8);
    let mut refused = 0;
    for n in 0..600u32 {
        if n % 50 == 0 {
            machine.set_faults(full.clone());
        }
        let put = || host.wait(engine.put(KS, &(n % 200).to_be_bytes(), &[7; 100], None, &SYNCED));
        while let Err(error) = put() {
            assert_eq!(error.kind(), ErrorKind::OutOfSpace);
            refused += 1;
            host.settle();
        }
    }
    machine.set_faults(FaultPlan::new());
    host.wait(engine.checkpoint("copy")).unwrap();
    host.settle();
    assert!(refused > 0 && engine.stats().get("compactions").unwrap() > 0);
    let levels = (0..7).map(|level| engine.stats().get(&format!("level{level}_files")).unwrap());
    assert_eq!(tables(), levels.sum::<u64>(), "no file stays behind");
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = LsmEngine::open(&host, config()).unwrap();
    for n in 0..200u32 {
        assert!(host.wait(engine.get(KS, &n.to_be_bytes())).unwrap().is_some(), "{n}");
    }
}

/// A long manifest, or one of an earlier format version, is replaced by a new one, and `CURRENT`
/// with it.
#[test]
fn a_full_disk_while_current_is_replaced_is_harmless() {
    const HEADER_OF_VERSION_1: &[u8] =
        include_bytes!("../fixtures/v1/MANIFEST-000001").first_chunk::<16>().unwrap();
    for kind in [OpKind::Create, OpKind::Write, OpKind::Sync, OpKind::Rename] {
        let machine = SimMachine::new(26);
        let host = machine.host();
        let engine = LsmEngine::open(&host, config()).unwrap();
        host.wait(engine.close()).unwrap();
        drop(engine);
        let manifest = host.fs.open("data/MANIFEST-000001", OpenMode::ReadWrite).unwrap();
        host.wait(manifest.write_at(0, HEADER_OF_VERSION_1.to_vec())).unwrap();
        let engine = LsmEngine::open(&host, config()).unwrap();
        // More failures than the reserve can absorb.
        machine.set_faults(FaultPlan::new().on(kind, "CURRENT", FaultKind::NoSpace, 8));
        let mut refused = 0;
        for n in 0..100u32 {
            let put = || host.wait(engine.put(KS, &n.to_be_bytes(), &[7; 100], None, &SYNCED));
            while let Err(error) = put() {
                assert_eq!(error.kind(), ErrorKind::OutOfSpace, "{kind:?}: {error}");
                refused += 1;
                host.settle();
            }
        }
        host.settle();
        assert!(refused > 0 && engine.stats().get("flushes").unwrap() > 0, "{kind:?}");
        assert!(host.fs.exists("data/MANIFEST-000002").unwrap(), "{kind:?}");
        host.wait(engine.close()).unwrap();
        drop(engine);
        let engine = LsmEngine::open(&host, config()).unwrap();
        for n in 0..100u32 {
            assert!(host.wait(engine.get(KS, &n.to_be_bytes())).unwrap().is_some(), "{n}");
        }
    }
}
