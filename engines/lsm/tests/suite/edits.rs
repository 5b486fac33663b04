//! What edits and partial reads cost, and that a replay finds the value of each logged edit.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_engine::{
    Checkpoint, Durability, Edit, KeyspaceId, KvEngine, KvEngineExt, Parts, ReadOptions, Span,
    Update, WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine, tools};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Compression, Host, OpenMode};

const KS: KeyspaceId = KeyspaceId(0);
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

fn open(machine: &SimMachine, memtable_bytes: usize) -> (Host, Arc<LsmEngine>) {
    let config = LsmConfig {
        memtable_bytes,
        compression: vec![Compression::None],
        ..LsmConfig::new("data")
    };
    (machine.host(), LsmEngine::open(&machine.host(), config).unwrap())
}

fn prepend(host: &Host, engine: &LsmEngine, bytes: &[u8]) {
    let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
        edit.splice(0, 0, bytes);
        Update::Put { expire_at: None }
    };
    host.wait(engine.edit(KS, b"k", &[], &WriteOptions::default(), &mut change)).unwrap();
}

#[test]
fn a_value_longer_than_a_memtable_is_logged_once() {
    let machine = SimMachine::new(1);
    let (host, engine) = open(&machine, 64 << 10);
    host.wait(engine.set(KS, b"k", &[7; 100_000])).unwrap();
    host.settle();
    prepend(&host, &engine, b"x");
    let stats = || ["log_bytes", "flushes"].map(|name| engine.stats().get(name).unwrap());
    let [logged, flushes] = stats();
    for _ in 0..10 {
        prepend(&host, &engine, b"x");
        host.settle();
    }
    assert!(stats()[0] - logged < 10 * 100 && stats()[1] == flushes, "{:?}", stats());
}

/// The second start has smaller memtables. Its flushes must not trim the value from under an edit.
#[test]
fn a_replay_keeps_an_edit_with_its_value() {
    let mut machine = SimMachine::new(2);
    let (host, engine) = open(&machine, 1 << 20);
    host.wait(engine.set(KS, b"k", &[7; 5000])).unwrap();
    prepend(&host, &engine, b"x");
    for len in [5001, 5002, 5003] {
        machine = machine.crash(CrashMode::DropUnsynced);
        let (host, engine) = open(&machine, 4096);
        assert_eq!(host.wait(engine.get(KS, b"k")).unwrap().unwrap().len(), len);
        prepend(&host, &engine, b"x");
        host.settle();
    }
}

#[test]
fn an_edit_after_an_unlogged_write_is_logged_whole() {
    for is_swap in [false, true] {
        let machine = SimMachine::new(3);
        let (host, engine) = open(&machine, 1 << 20);
        host.wait(engine.set(KS, b"k", &[1; 999])).unwrap();
        host.wait(engine.set(KeyspaceId(1), b"k", &[2; 999])).unwrap();
        let unlogged = match is_swap {
            true => engine.swap_keyspaces(KS, KeyspaceId(1), &MEMORY),
            false => engine.put(KS, b"k", &[2; 999], None, &MEMORY),
        };
        host.wait(unlogged).unwrap();
        prepend(&host, &engine, &[2]);
        let (host, engine) = open(&machine.crash(CrashMode::DropUnsynced), 1 << 20);
        assert_eq!(host.wait(engine.get(KS, b"k")).unwrap().unwrap(), [2; 1000]);
    }
}

#[test]
fn a_repair_drops_the_edits_after_a_lost_one() {
    let machine = SimMachine::new(4);
    let (host, engine) = open(&machine, 1 << 20);
    host.wait(engine.set(KS, b"k", &[7; 50_000])).unwrap();
    for bytes in ["a", "b", "c", "LOST", "d", "e", "f"] {
        prepend(&host, &engine, bytes.as_bytes());
    }
    host.wait(engine.close()).unwrap();
    let file = host.fs.open("data/log/log-0000000000000000.log", OpenMode::ReadWrite).unwrap();
    let bytes = host.wait(file.read_at(0, 50_600)).unwrap();
    let at = bytes.windows(4).position(|it| it == b"LOST").unwrap();
    host.wait(file.write_at(at as u64, vec![0])).unwrap();
    let compression = vec![Compression::None];
    tools::repair(&host, &LsmConfig { compression, ..LsmConfig::new("data") }).unwrap();
    let (host, engine) = open(&machine, 1 << 20);
    assert_eq!(host.wait(engine.get(KS, b"k")).unwrap().unwrap()[..4], *b"cba\x07");
    assert!(engine.stats().get("data_bytes").unwrap() < 120_000, "replaced versions were written");
}

#[test]
fn the_value_log_is_read_once_for_parts_and_never_for_a_length() {
    let machine = SimMachine::new(5);
    let (host, engine) = open(&machine, 1 << 20);
    host.wait(engine.set(KS, b"k", &[7; 100_000])).unwrap();
    host.wait(engine.checkpoint("flushed")).unwrap();
    let reads = |spans: &[Span]| {
        let before = machine.read_count();
        let mut visit = |parts: Parts<'_>| assert_eq!(parts.value_len(), 100_000);
        host.wait(engine.get_parts_with(KS, b"k", spans, &ReadOptions::APPLIED, &mut visit))
            .unwrap();
        machine.read_count() - before
    };
    reads(&[]);
    assert_eq!([reads(&[]), reads(&[Span::last(1)]), reads(&[Span::at(5, 1)])], [0, 1, 0]);
}
