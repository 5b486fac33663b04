use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Waker};

use ferrokit_engine::{
    Bulk, Checkpoint, Direction, Env, KeyRange, KvEngine, KvEngineExt, KvRead, Ordered,
    ReadOptions, ScanLimits, block_on,
};
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::PATIENCE;

use super::modify::try_modify;
use super::newest::read_tables;
use super::*;
use crate::LsmEngine;
use crate::config::LsmConfig;

const KS: KeyspaceId = KeyspaceId::DEFAULT;

/// An ingest replaces older versions in the tables. An update that relied on an earlier read of the
/// tables would undo it.
#[test]
fn an_update_does_not_use_table_reads_from_before_an_ingest() {
    let host = SimMachine::new(7).host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    let tree = Arc::clone(engine.tree());
    host.wait(engine.set(KS, b"k", b"old")).unwrap();
    tree.seal(&tree.lock_writer(), tree.clock.now());
    host.settle();
    let table_read = host.wait(read_tables(&tree, KS, b"k", Needs::Value)).unwrap();

    let mut ingest = host.wait(engine.ingest(KS)).unwrap();
    host.wait(ingest.put(b"k", b"new", None)).unwrap();
    let mut finished = pin!(ingest.finish());
    let tables = || tree.view.load().table_set.tables().count();
    while tables() == 1 {
        // Run until the ingested tables are in place, but nothing was flushed since.
        assert!(finished.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(host.background.step());
    }
    let mut seen = Vec::new();
    let mut append = |entry: Option<Entry<'_>>, out: &mut Vec<u8>| {
        seen.push(entry.map(|entry| entry.value.to_vec()));
        out.extend_from_slice(b"newest");
        Update::Put { expire_at: None }
    };
    let options = WriteOptions::default();
    assert!(try_modify(&tree, KS, b"k", &options, Some(&table_read), |_| ()).is_none());
    host.wait(engine.update(KS, b"k", &options, &mut append)).unwrap();
    host.wait(finished).unwrap();
    assert_eq!(seen, [Some(b"new".to_vec())]);
}

/// A compaction drops a range delete together with the versions that it hides. Nothing hides such a
/// version in an earlier read of the tables then.
#[test]
fn an_update_does_not_use_table_reads_from_before_a_range_delete_was_dropped() {
    let host = SimMachine::new(9).host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    let tree = engine.tree();
    let options = WriteOptions::default();
    let range_deletes = || tree.view.load().table_set.range_deletes.len();
    host.wait(engine.set(KS, b"k", b"deleted")).unwrap();
    tree.seal(&tree.lock_writer(), tree.clock.now());
    host.settle();
    let memory = WriteOptions::with_durability(Durability::Memory);
    host.wait(engine.delete_range(KS, &KeyRange::ALL, &memory)).unwrap();
    tree.seal(&tree.lock_writer(), tree.clock.now());
    while range_deletes() == 0 {
        assert!(host.background.step());
    }
    let table_read = block_on(read_tables(tree, KS, b"k", Needs::Value)).unwrap();
    assert!(table_read.version.is_some());
    host.settle();
    assert_eq!(range_deletes(), 0);

    assert!(try_modify(tree, KS, b"k", &options, Some(&table_read), |_| ()).is_none());
}

/// Writers, flushes and compactions hold no lock that a reader takes.
#[test]
fn reads_take_no_lock_of_writers() {
    let host = SimMachine::new(8).host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    host.wait(engine.set(KS, b"flushed", b"old")).unwrap();
    host.wait(engine.checkpoint("copy")).unwrap();
    host.wait(engine.set(KS, b"k", b"new")).unwrap();
    let tree = engine.tree();
    let manifest = tree.lock_manifest();
    let writer = tree.lock_writer();
    let threads = Env::system().spawner;
    let (answers, seen) = mpsc::channel();
    let reader = Arc::clone(&engine);
    let read = move || {
        let mut count = 0;
        let read = ReadOptions::default();
        for key in [&b"k"[..], b"flushed"] {
            reader.get_with(KS, key, &read, &mut |_| count += 1).wait().unwrap();
        }
        let keys: [&[u8]; 2] = [b"k", b"flushed"];
        reader.get_many_with(KS, &keys, &read, &mut |_, _| count += 1).wait().unwrap();
        let all = KeyRange::ALL;
        let limits = ScanLimits::entries(9);
        let mut visit = |_: &[u8], _: Entry<'_>| count += 1;
        reader.scan_with(KS, &all, Direction::Forward, limits, &read, &mut visit).wait().unwrap();
        answers.send(count).unwrap();
    };
    threads.spawn("reads", Box::new(read)).unwrap();
    assert_eq!(seen.recv_timeout(PATIENCE), Ok(6), "readers wait for writers");
    drop(writer);
    // A manifest may be being written to the device: the thread that asks for a checkpoint must not
    // block on it.
    let (answers, seen) = mpsc::channel();
    let asking = Arc::clone(&engine);
    let ask = move || {
        let mut checkpoint = pin!(asking.checkpoint("another"));
        let polled = checkpoint.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        answers.send(polled.is_pending()).unwrap();
    };
    threads.spawn("asks", Box::new(ask)).unwrap();
    assert_eq!(seen.recv_timeout(PATIENCE), Ok(true), "it waits for the manifest");
    drop(manifest);
}
