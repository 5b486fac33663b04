//! The expiry lists of tables, and their cursors.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ferrokit_engine::{
    Checkpoint, Direction, Durability, ErrorKind, Expiries, ExpiryListener, KeyRange, KeyspaceId,
    KvEngine, KvEngineExt, KvRead, Ordered, ReadOptions, Result, ScanLimits, UnixMillis,
    WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine, tools};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Compression, Host, OpenMode};

use crate::formats::{files_below, files_of, fixture};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
/// In 2100, as in the fixtures.
const START: UnixMillis = UnixMillis(4_102_444_800_000);

#[derive(Default)]
struct Reports(AtomicU32);

impl ExpiryListener for Reports {
    fn expired(&self, _: KeyspaceId, _: &[u8]) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn needs_every_expiry(&self) -> bool {
        false
    }
}

struct Store {
    machine: SimMachine,
    host: Host,
    engine: Arc<LsmEngine>,
    reports: Arc<Reports>,
}

fn config() -> LsmConfig {
    LsmConfig {
        block_bytes: 256,
        index_split_bytes: 512,
        compression: vec![Compression::None],
        ..LsmConfig::new("data")
    }
}

impl Store {
    fn open(machine: SimMachine, config: LsmConfig) -> Self {
        let host = machine.host();
        let engine = LsmEngine::open(&host, config).unwrap();
        let reports = Arc::new(Reports::default());
        engine.listen(KS..KeyspaceId(2), Arc::downgrade(&reports) as _);
        Self { machine, host, engine, reports }
    }

    fn with_files(files: &[(&str, &[u8])]) -> Self {
        let machine = SimMachine::new(7);
        let fs = machine.host().fs;
        fs.create_dir_all("data").unwrap();
        for (name, bytes) in files {
            let file = fs.open(&format!("data/{name}"), OpenMode::CreateNew).unwrap();
            file.write_from(0, bytes).unwrap();
        }
        // Overdue tombstones would have the tables rewritten.
        Self::open(machine, LsmConfig { delete_age: Duration::ZERO, ..config() })
    }

    /// One table, of which one key expires in each millisecond after `START`, key 0 first.
    fn with_table(keys: u64) -> Self {
        let store = Self::open(SimMachine::new(7), config());
        (0..keys)
            .for_each(|key| store.put(key, Some(START.plus(1 + key * 7919 % keys)), &OS).unwrap());
        store.host.wait(store.engine.flush()).unwrap();
        store.reopen()
    }

    fn put(&self, key: u64, expire_at: Option<UnixMillis>, options: &WriteOptions) -> Result<()> {
        self.host
            .wait(self.engine.put(KS, &key.to_be_bytes(), &[7; 100], expire_at, options))
            .map(drop)
    }

    fn close(self) -> SimMachine {
        self.host.wait(self.engine.close()).unwrap();
        self.machine
    }

    fn reopen(self) -> Self {
        Self::open(self.close(), config())
    }

    /// Returns the number of reports.
    fn remove_until(&self, millis: u64) -> u32 {
        self.machine.clock().set_wall(START.plus(millis));
        while self.host.wait(self.engine.remove_due(100)).unwrap() {}
        self.reports.0.swap(0, Ordering::Relaxed)
    }

    fn expiring(&self) -> Option<u64> {
        self.engine.summary(KS).map(|summary| summary.entries)
    }
}

/// Changes the byte after the first `mark` in the store's files.
fn damage(host: &Host, mark: &[u8]) {
    let place = files_below(host, "data").into_iter().find_map(|(name, bytes)| {
        let at = bytes.windows(mark.len()).position(|window| window == mark)? + mark.len();
        Some((name, at, !bytes[at]))
    });
    let (name, at, byte) = place.unwrap();
    let file = host.fs.open(&format!("data/{name}"), OpenMode::ReadWrite).unwrap();
    file.write_from(at as u64, &[byte]).unwrap();
}

#[test]
fn a_removal_reads_the_list_and_no_data() {
    // The list has three series.
    let store = Store::with_table(4000);
    let before = store.machine.read_count();
    assert_eq!(store.remove_until(400), 400);
    assert!(store.machine.read_count() - before <= 40);
    assert_eq!(store.expiring(), Some(3600));
    assert!(tools::verify(&store.close().host(), "data").unwrap().damage.is_empty());
}

/// Begins a read of 400 expired keys that waits for a block, and flushes before it goes on. Returns
/// the number of reports by the time it completes.
fn reports_of_a_read_across_a_flush<F: Future>(store: &Store, read: impl FnOnce() -> F) -> u32 {
    store.machine.clock().set_wall(START.plus(400));
    let read = read();
    store.put(1000, None, &OS).unwrap();
    store.host.wait(store.engine.flush()).unwrap();
    assert_eq!(store.reports.0.load(Ordering::Relaxed), 0);
    store.host.wait(read);
    store.reports.0.load(Ordering::Relaxed)
}

#[test]
fn a_read_across_a_flush_removes_what_it_found_expired() {
    let options = ReadOptions::default();
    let one = 5_u64.to_be_bytes();
    let other = 300_u64.to_be_bytes();

    let store = Store::with_table(400);
    let visit = &mut |_: ferrokit_engine::Entry<'_>| {};
    let get = || {
        let visit = visit;
        store.engine.get_with(KS, &one, &options, visit)
    };
    assert_eq!(reports_of_a_read_across_a_flush(&store, get), 1);

    let store = Store::with_table(400);
    let keys = [&one[..], &other];
    let visit = &mut |_, _: ferrokit_engine::Entry<'_>| {};
    let get_many = || {
        let visit = visit;
        store.engine.get_many_with(KS, &keys, &options, visit)
    };
    assert_eq!(reports_of_a_read_across_a_flush(&store, get_many), 2);

    let store = Store::with_table(400);
    let visit = &mut |_: &[u8], _: ferrokit_engine::Entry<'_>| {};
    let limits = ScanLimits { entries: usize::MAX, bytes: usize::MAX };
    let all = KeyRange::ALL;
    let scan = || {
        let visit = visit;
        store.engine.scan_with(KS, &all, Direction::Forward, limits, &options, visit)
    };
    assert_eq!(reports_of_a_read_across_a_flush(&store, scan), 400);
}

#[test]
fn a_blind_write_reads_nothing_unless_a_listener_needs_it() {
    let store = Store::with_table(400);
    store.machine.clock().set_wall(START.plus(50));
    let before = store.machine.read_count();
    store.put(0, None, &OS.applied()).unwrap();
    assert_eq!(store.machine.read_count(), before);
}

#[test]
fn the_cursors_survive_a_restart_and_a_crash() {
    let store = Store::with_table(1000);
    assert_eq!(store.remove_until(10), 10);
    let store = store.reopen();
    assert_eq!((store.engine.next_due(), store.expiring()), (Some(START.plus(11)), Some(990)));
    assert_eq!(store.remove_until(20), 10);
    store.host.settle();
    store.host.wait(store.host.env.timer.sleep(Duration::from_secs(10)));
    store.machine.clock().set_wall(START.plus(20));
    // This wakes the job. Outside of a simulation an alarm does.
    drop(store.host.wait(store.engine.as_changes().unwrap().subscribe(None)));
    store.host.settle();
    let store = Store::open(store.machine.crash(CrashMode::DropUnsynced), config());
    assert_eq!(store.engine.next_due(), Some(START.plus(21)));
    store.machine.clock().set_wall(START);
    let is_present =
        |key: &u64| store.host.wait(store.engine.contains(KS, &key.to_be_bytes())).unwrap();
    assert_eq!((0..1000).filter(is_present).count(), 980, "the tombstones were not durable");
}

/// The fixture's cursors are those that the first half of this test writes.
#[test]
fn stored_cursors_are_read() {
    let files = fixture!(
        "v6": "EXPIRED", "000001.sst", "000002.val", "000003.sst", "000005.sst", "CURRENT",
        "MANIFEST-000001"
    );
    let store = Store::with_files(&files[1..]);
    store.remove_until(10);
    files_of(&store.close().host(), "data", "cursors");
    assert_eq!(Store::with_files(&files).engine.next_due(), Some(START.plus(14)));
}

#[test]
fn no_saved_cursor_relies_on_an_unlogged_write() {
    let store = Store::with_table(400);
    store.put(0, None, &WriteOptions::with_durability(Durability::Memory)).unwrap();
    assert_eq!(store.remove_until(1), 0);
    assert_eq!(store.reopen().remove_until(1), 1);
}

#[test]
fn a_damaged_file_of_cursors_is_ignored() {
    let store = Store::with_table(400);
    store.remove_until(10);
    let machine = store.close();
    damage(&machine.host(), b"FerroEXP");
    assert_eq!(Store::open(machine, config()).remove_until(400), 390);
}

#[test]
fn a_damaged_list_costs_its_block_until_a_repair() {
    for is_repaired in [false, true] {
        let machine = Store::with_table(400).close();
        damage(&machine.host(), b"\0EXPI");
        assert_eq!(tools::verify(&machine.host(), "data").unwrap().damage.len(), 1);
        if is_repaired {
            tools::repair(&machine.host(), &config()).unwrap();
        }
        let reported = Store::open(machine, config()).remove_until(400);
        assert!(reported >= 380 && is_repaired == (reported == 400), "{reported}");
    }
}

#[test]
fn an_index_partition_is_rebuilt_across_expiry_blocks() {
    let mut machine = Store::with_table(1700).close();
    let files = files_below(&machine.host(), "data");
    let (name, bytes) = files.iter().find(|(name, _)| name.ends_with(".sst")).unwrap();
    let blocks: Vec<_> =
        (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"\0EXPI")).collect();
    let series_end = blocks.windows(2).find(|pair| pair[1] - pair[0] > 1000).unwrap()[0];
    let file = machine.host().fs.open(&format!("data/{name}"), OpenMode::ReadWrite).unwrap();
    // Some of these bytes are in the next partitions.
    for at in (series_end..series_end + 12_000).step_by(400) {
        file.write_from(at as u64, &[!bytes[at]]).unwrap();
        let store = Store::open(machine, config());
        let is_lost =
            |key: &u64| store.host.wait(store.engine.get(KS, &key.to_be_bytes())).is_err();
        assert!((1400..1700).filter(is_lost).count() <= 3, "more than a block is lost at {at}");
        machine = store.close();
        file.write_from(at as u64, &[bytes[at]]).unwrap();
    }
}

#[test]
fn a_small_summary_is_exact_after_a_flush() {
    let store = Store::with_table(3);
    store.put(0, Some(START.plus(99)), &OS).unwrap();
    store.put(1, None, &OS).unwrap();
    assert_eq!(store.expiring(), Some(2));
    store.put(0, None, &OS).unwrap();
    store.put(2, None, &OS).unwrap();
    store.host.wait(store.engine.flush()).unwrap();
    assert_eq!(store.expiring(), None);
}

#[test]
fn tables_of_an_earlier_format_gain_their_lists() {
    let store = Store::with_files(&fixture!(
        "v5": "000001.sst", "000002.val", "000003.sst", "000005.sst", "CURRENT", "MANIFEST-000001"
    ));
    let expiring = (0..400).filter(|n| n % 7 == 0 && n % 5 > 0).count();
    assert_eq!(store.remove_until(400), expiring as u32);
}

#[test]
fn expiry_frees_a_full_device_and_reports_every_entry() {
    let machine = SimMachine::new(7);
    machine.set_capacity_bytes(2 << 20);
    let small = LsmConfig {
        memtable_bytes: 64 << 10,
        file_bytes: 64 << 10,
        log_segment_bytes: 64 << 10,
        ..config()
    };
    let store = Store::open(machine, small);
    let fill = |expire_at| {
        (0..).take_while(|n| store.put(n * 7919 % 100_003, expire_at, &OS).is_ok()).count()
    };
    let stored = fill(Some(START));
    store.machine.clock().set_wall(START);
    let is_done = |_| {
        let removed = store.host.wait(store.engine.remove_due(100));
        store.host.settle();
        removed
            .inspect_err(|error| assert_eq!(error.kind(), ErrorKind::OutOfSpace))
            .is_ok_and(|has_more| !has_more)
    };
    assert!((0..2000).any(is_done));
    assert_eq!(store.remove_until(0), stored as u32);
    assert!(fill(None) > stored / 2);
}

#[test]
fn the_job_stands_in_for_a_listener_that_removes_nothing() {
    let store = Store::with_table(4000);
    store.put(4000, Some(START), &OS).unwrap();
    store.machine.clock().set_wall(START.plus(60_000));
    // The flush has to keep the expired entry, and wakes the job for it.
    store.host.wait(store.engine.flush()).unwrap();
    store.host.settle();
    assert_eq!(store.reports.0.load(Ordering::Relaxed), 4001);
}

/// Lets 10,000 keys expire among 1,000 that stay, and checks the length after each step.
fn check_length_during_expiry(is_flushed_first: bool) {
    let store = Store::open(SimMachine::new(7), config());
    let flush = || store.host.wait(store.engine.flush()).unwrap();
    let check = |live: u64| {
        let len = store.host.wait(store.engine.keyspace_len(KS)).unwrap().entries;
        assert!((live * 9 / 10..=11_000).contains(&len), "{len} for {live} keys");
    };
    (0..1000).for_each(|key| store.put(key * 11, None, &OS).unwrap());
    flush();
    for key in (0..11_000).filter(|key| key % 11 > 0) {
        store.put(key, Some(START.plus((1 + key % 4) * 1000)), &OS).unwrap();
    }
    if is_flushed_first {
        store.host.wait(store.engine.as_compaction().unwrap().compact_all()).unwrap();
    }
    for step in 1..=4 {
        let live = 11_000 - step * 2500;
        assert_eq!(store.remove_until(step * 1000), 2500);
        check(live);
        if step % 2 == 0 {
            flush();
            check(live);
        }
        while store.host.background.step() {
            check(live);
        }
    }
    let len = store.host.wait(store.engine.keyspace_len(KS)).unwrap().entries;
    assert!(len <= 1100, "{len} at the end");
}

#[test]
fn the_length_keeps_the_live_keys_while_others_expire_in_a_memtable() {
    check_length_during_expiry(false);
}

#[test]
fn the_length_keeps_the_live_keys_while_others_expire_in_a_table() {
    check_length_during_expiry(true);
}
