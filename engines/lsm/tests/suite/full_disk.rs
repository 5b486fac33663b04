//! A full device: reads work, deletes and clears make room, and the tree can be opened.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{
    Bulk, Checkpoint, Edit, Entry, Env, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    Parts, ReadOptions, Snapshots, Update, WriteOptions, shrinking,
};
use ferrokit_lsm::{CompactionStyle, LsmConfig, LsmEngine};
use ferrokit_storage::Host;
use ferrokit_storage::background::ThreadBackground;
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::Deadline;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const SYNCED: WriteOptions = WriteOptions::with_durability(ferrokit_engine::Durability::Synced);
const CAPACITY_BYTES: u64 = 4 << 20;

fn config() -> LsmConfig {
    LsmConfig {
        memory_bytes: 1 << 20,
        memtable_bytes: 64 << 10,
        file_bytes: 64 << 10,
        log_segment_bytes: 64 << 10,
        value_log_bytes: 4096,
        ..LsmConfig::new("data")
    }
}

fn key(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

/// Puts entries until the device is full, and returns their number. Every third value is long.
fn fill(host: &Host, engine: &LsmEngine) -> u32 {
    for number in 0.. {
        let value = vec![number as u8; if number % 3 == 0 { 6000 } else { 300 }];
        match host.wait(engine.put(KS, &key(number), &value, None, &SYNCED)) {
            Ok(_) => {}
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::OutOfSpace, "{error}");
                return number;
            }
        }
    }
    unreachable!("a device has an end")
}

fn full(seed: u64) -> (SimMachine, Host, Arc<LsmEngine>, u32) {
    let machine = SimMachine::new(seed);
    let host = machine.host();
    full_on(machine, host)
}

fn full_on(machine: SimMachine, host: Host) -> (SimMachine, Host, Arc<LsmEngine>, u32) {
    let engine = LsmEngine::open(&host, config()).unwrap();
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let count = fill(&host, &engine);
    assert!(count > 500, "{count} entries filled the device");
    (machine, host, engine, count)
}

fn assert_whole(host: &Host, engine: &LsmEngine, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let value = host.wait(engine.get(KS, &key(number))).unwrap();
        assert_eq!(value.and_then(|value| value.first().copied()), Some(number as u8), "{number}");
    }
}

/// Whether puts succeed again after a while.
fn takes_puts(host: &Host, engine: &LsmEngine) -> bool {
    (0..20).any(|_| {
        host.settle();
        host.wait(host.env.timer.sleep(Duration::from_millis(200)));
        // Any write wakes the jobs. Outside of a simulation an alarm does.
        let _ = host.wait(engine.clear_keyspace(KeyspaceId(9), &SYNCED));
        host.settle();
        host.wait(engine.put(KS, b"new", b"v", None, &SYNCED)).is_ok()
    })
}

#[test]
fn reads_work_and_refused_writes_have_no_effect() {
    let (_machine, host, engine, count) = full(1);
    assert_whole(&host, &engine, 0..count);
    assert_eq!(host.wait(engine.get(KS, &key(count))).unwrap(), None);
    host.settle();
    assert_eq!(host.wait(engine.get(KS, &key(count))).unwrap(), None, "a refused write came late");
}

#[test]
fn deletes_make_room() {
    let (_machine, host, engine, count) = full(2);
    for number in 0..count * 3 / 4 {
        host.wait(engine.delete(KS, &key(number), &SYNCED)).unwrap();
    }
    assert!(takes_puts(&host, &engine), "after three quarters were deleted");
    assert_whole(&host, &engine, count * 3 / 4..count);
}

#[test]
fn deleting_an_edited_value_makes_room() {
    let machine = SimMachine::new(8);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    // The log's record leaves no room for the reserve that a flush of the value needs.
    machine.set_capacity_bytes(800_000);
    let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
        edit.resize(500_000);
        Update::Put { expire_at: None }
    };
    host.wait(engine.edit(KS, b"k", &[], &SYNCED, &mut change)).unwrap();
    host.settle();
    let put = || host.wait(engine.put(KS, b"long", &[7; 200_000], None, &SYNCED));
    assert_eq!(put().unwrap_err().kind(), ErrorKind::OutOfSpace);
    host.wait(engine.delete(KS, b"k", &SYNCED)).unwrap();
    assert!(takes_puts(&host, &engine));
    put().unwrap();
}

#[test]
fn a_clear_makes_room() {
    // The jobs start by themselves when writers are idle.
    let machine = SimMachine::new(3);
    let env = Env::system();
    let background = Arc::new(ThreadBackground::new(&env));
    let host = Host { env, fs: Arc::new(machine.fs()), background };
    let (machine, host, engine, _) = full_on(machine, host);
    host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap();
    let is_half_empty = Deadline::start().wait(&mut || machine.used_bytes() < CAPACITY_BYTES / 2);
    assert!(is_half_empty, "{} bytes are left: {:?}", machine.used_bytes(), engine.stats());
    host.wait(engine.put(KS, b"new", b"v", None, &SYNCED)).unwrap();
}

#[test]
fn a_range_delete_makes_room() {
    let (_machine, host, engine, count) = full(4);
    let range = KeyRange::half_open(&key(0), &key(count - 10));
    host.wait(engine.delete_range(KS, &range, &SYNCED)).unwrap();
    assert!(takes_puts(&host, &engine), "after nearly all was removed");
    assert_whole(&host, &engine, count - 10..count);
}

/// The device never counts as full, and the writers never seem idle.
#[test]
fn a_range_delete_makes_room_for_long_puts_while_short_ones_go_on() {
    let machine = SimMachine::new(4);
    let host = machine.host();
    let config = LsmConfig { memory_bytes: 8 << 20, memtable_bytes: 1 << 20, ..config() };
    let engine = LsmEngine::open(&host, config).unwrap();
    let put = |number, len| host.wait(engine.put(KS, &key(number), &noise(1, len), None, &SYNCED));
    (0..500).for_each(|number| _ = put(number, 6000).unwrap());
    rest(&machine, &host, &engine);
    machine.set_capacity_bytes(machine.used_bytes() + (150 << 10));
    host.wait(engine.delete_range(KS, &KeyRange::half_open(&key(0), &key(500)), &SYNCED)).unwrap();
    let is_long_put_taken = || {
        machine.clock().advance(Duration::from_secs(1));
        put(500, 1).unwrap();
        let is_taken = put(501, 300_000).is_ok();
        host.settle();
        is_taken
    };
    assert!(!is_long_put_taken());
    assert!((0..5).any(|_| is_long_put_taken()), "{} bytes are used", machine.used_bytes());
}

#[test]
fn the_tree_opens_on_a_full_disk() {
    let (machine, host, engine, count) = full(5);
    // The process is killed, and another one uses up the rest of the device.
    drop(engine);
    machine.set_capacity_bytes(machine.used_bytes());
    for _ in 0..3 {
        let engine = LsmEngine::open(&host, config()).unwrap();
        assert_whole(&host, &engine, 0..count);
        drop(engine);
    }
    let engine = LsmEngine::open(&host, config()).unwrap();
    host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap();
    assert!(takes_puts(&host, &engine), "after a clear");
}

#[test]
fn a_checkpoint_on_a_full_disk_leaves_no_files() {
    let (machine, host, engine, count) = full(6);
    machine.set_capacity_bytes(machine.used_bytes());
    if host.wait(engine.checkpoint("copy")).is_err() {
        let left = host.fs.list("copy").map_or(0, |files| files.len());
        assert_eq!(left, 0);
    }
    assert_whole(&host, &engine, 0..count);
}

/// The number and size of the files do not grow with every start.
#[test]
fn repeated_opening_does_not_grow_the_directory() {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let mut sizes = Vec::new();
    for run in 0..40_u32 {
        let engine = LsmEngine::open(&host, config()).unwrap();
        host.wait(engine.put(KS, b"runs", &key(run), None, &SYNCED)).unwrap();
        if run % 2 == 0 {
            host.wait(engine.close()).unwrap();
        }
        drop(engine);
        let files = |directory| host.fs.list(directory).unwrap().len();
        sizes.push((files("data") + files("data/log"), machine.used_bytes()));
    }
    assert_eq!(sizes[3].0, sizes[39].0, "{sizes:?}");
    assert!(sizes[39].1 <= sizes[3].1 + 8192, "{sizes:?}");
}

/// Lets the jobs find the writers idle, without a further write.
fn rest(machine: &SimMachine, host: &Host, engine: &LsmEngine) {
    for _ in 0..4 {
        machine.clock().advance(Duration::from_secs(1));
        // A simulation has no alarms. Reading the statistics wakes the jobs of a full device.
        engine.stats();
        host.settle();
    }
}

fn refuses_writes(engine: &LsmEngine) -> bool {
    let stats = engine.stats();
    stats.get("device_full").unwrap() + stats.get("writes_blocked").unwrap() > 0
}

/// Bytes that do not compress.
fn noise(seed: u32, len: usize) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

/// A device that is full of tables which all overlap, so that merging them does not fit.
fn full_of_overlapping_tables(config: LsmConfig) -> (SimMachine, Host, Arc<LsmEngine>, Vec<u32>) {
    let machine = SimMachine::new(11);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config).unwrap();
    machine.set_capacity_bytes(1 << 20);
    let put = |number: &u32| {
        host.settle();
        host.wait(engine.put(KS, &key(*number), &noise(*number, 2000), None, &SYNCED)).is_ok()
    };
    let numbers = (0_u32..).map(|number| number.wrapping_mul(2_654_435_761));
    let numbers = numbers.take_while(put).collect();
    assert!(refuses_writes(&engine));
    (machine, host, engine, numbers)
}

#[test]
fn removing_all_keys_frees_a_device_on_which_compactions_fail() {
    for (is_clear, restarts) in [(true, false), (false, false), (false, true)] {
        let config = LsmConfig { level0_slow_files: 4, ..config() };
        let (machine, host, mut engine, _) = full_of_overlapping_tables(config.clone());
        match is_clear {
            true => host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap(),
            false => host.wait(engine.delete_range(KS, &KeyRange::ALL, &SYNCED)).unwrap(),
        };
        if restarts {
            drop(engine);
            engine = LsmEngine::open(&host, config).unwrap();
        }
        rest(&machine, &host, &engine);
        assert!(machine.used_bytes() < 400 << 10, "{} bytes are left", machine.used_bytes());
        assert!(!refuses_writes(&engine));
    }
}

#[test]
fn removing_all_keys_frees_a_device_on_which_a_flush_fails() {
    for is_clear in [true, false] {
        let machine = SimMachine::new(12);
        let host = machine.host();
        let engine = LsmEngine::open(&host, config()).unwrap();
        // The record fits, and a table with its value does not.
        machine.set_capacity_bytes(800_000);
        host.wait(engine.put(KS, b"k", &noise(1, 500_000), None, &SYNCED)).unwrap();
        host.settle();
        assert_eq!(engine.stats().get("sealed_memtables"), Some(1));
        match is_clear {
            true => host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap(),
            false => host.wait(engine.delete_range(KS, &KeyRange::ALL, &SYNCED)).unwrap(),
        };
        rest(&machine, &host, &engine);
        assert_eq!(engine.stats().get("sealed_memtables"), Some(0));
        host.wait(engine.put(KS, b"new", &noise(2, 100_000), None, &SYNCED)).unwrap();
        drop(engine);
        let engine = LsmEngine::open(&host, config()).unwrap();
        assert_eq!(host.wait(engine.get(KS, b"k")).unwrap(), None);
    }
}

#[test]
fn a_clear_takes_effect_when_a_failed_flush_succeeds_without_it() {
    let machine = SimMachine::new(13);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    let cleared = KeyspaceId(1);
    host.wait(engine.put(cleared, b"k", &noise(1, 300_000), None, &SYNCED)).unwrap();
    host.settle();
    // The record fits, and a table with its value does not.
    machine.set_capacity_bytes(machine.used_bytes() + 700_000);
    host.wait(engine.put(KS, b"k", &noise(2, 500_000), None, &SYNCED)).unwrap();
    host.settle();
    host.wait(engine.clear_keyspace(cleared, &SYNCED)).unwrap();
    rest(&machine, &host, &engine);
    assert_eq!(engine.stats().get("sealed_memtables"), Some(1));
    let flushes = || engine.stats().get("flushes").unwrap();
    let before = flushes();
    machine.set_capacity_bytes(CAPACITY_BYTES);
    rest(&machine, &host, &engine);
    assert_eq!(flushes(), before + 2, "the failed flush, and that of the clear");
}

#[test]
fn the_first_memtable_is_flushed_in_a_pause() {
    let machine = SimMachine::new(14);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    host.settle();
    host.wait(engine.put(KS, b"k", &noise(1, 20_000), None, &SYNCED)).unwrap();
    machine.clock().advance(Duration::from_secs(1));
    host.settle();
    assert_eq!(engine.stats().get("flushes"), Some(1));
}

#[test]
fn scattered_deletes_and_shrinking_puts_free_a_device_on_which_compactions_fail() {
    for (compaction, is_put) in [(CompactionStyle::Leveled, true), (CompactionStyle::Tiered, false)]
    {
        let config = LsmConfig { compaction, ..config() };
        let (machine, host, engine, numbers) = full_of_overlapping_tables(config.clone());
        let before = machine.used_bytes();
        for number in numbers.iter().step_by(2) {
            let key = key(*number);
            let write = async {
                match is_put {
                    true => engine.put(KS, &key, b"", None, &SYNCED).await,
                    false => engine.delete(KS, &key, &SYNCED).await,
                }
            };
            host.wait(shrinking(is_put, write)).unwrap();
        }
        rest(&machine, &host, &engine);
        assert!(machine.used_bytes() < before * 4 / 5, "{} of {before}", machine.used_bytes());
        assert!(!refuses_writes(&engine));
        drop(engine);
        let engine = LsmEngine::open(&host, config).unwrap();
        for (index, number) in numbers.iter().enumerate() {
            let removed = is_put.then(Vec::new);
            let expected = if index % 2 == 0 { removed } else { Some(noise(*number, 2000)) };
            assert_eq!(host.wait(engine.get(KS, &key(*number))).unwrap(), expected);
        }
    }
}

#[test]
fn a_snapshot_keeps_its_versions_on_a_full_device() {
    let (machine, host, engine, numbers) = full_of_overlapping_tables(config());
    let snapshot = host.wait(engine.snapshot()).unwrap();
    for number in numbers.iter().step_by(2) {
        host.wait(engine.delete(KS, &key(*number), &SYNCED)).unwrap();
    }
    rest(&machine, &host, &engine);
    for number in numbers {
        let mut value = Vec::new();
        let mut copy = |entry: Entry<'_>| value = entry.value.to_vec();
        host.wait(snapshot.get_with(KS, &key(number), &ReadOptions::default(), &mut copy)).unwrap();
        assert_eq!(value, noise(number, 2000));
    }
    drop(snapshot);
    rest(&machine, &host, &engine);
    assert!(!refuses_writes(&engine));
}

#[test]
fn puts_that_only_claim_to_shrink_leave_room_for_a_clear() {
    let (machine, host, engine, _) = full_of_overlapping_tables(config());
    let is_refused = |number| {
        let value = noise(number, 2000);
        let put = async { engine.put(KS, &key(number), &value, None, &SYNCED).await };
        host.wait(shrinking(true, put)).is_err()
    };
    assert!((1..1000).any(is_refused));
    host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap();
    rest(&machine, &host, &engine);
    assert!(!refuses_writes(&engine));
}
