//! Space: it is reused, also by other sizes, and a full pool or device says so and can be emptied.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_dash::{DashConfig, DashEngine};
use ferrokit_engine::{
    Clock, Durability, Error, ErrorKind, KvEngine, KvEngineExt, Result, UnixMillis, WriteBatch,
    block_on, shrinking,
};
use ferrokit_storage::pmem::{
    EmulatedPmem, Pmem, PmemKind, PmemProvider, PmemRegion, ShadowProvider, StoreObserver, Survival,
};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Fs, OpenMode};

use crate::common::{Db, Directory, KEYSPACE, OneRegion, key};

const SMALL: &str = "dash:?capacity=4MiB";

/// Writes entries until the engine is full, and returns how many fitted.
fn fill(db: &Db, value_bytes: usize, expire_at: Option<UnixMillis>) -> u32 {
    let value = vec![1; value_bytes];
    let (count, error) =
        (0..).find_map(|it| Some((it, db.try_put(it, &value, expire_at).err()?))).unwrap();
    assert!(error.kind() == ErrorKind::OutOfSpace, "{error}");
    count
}

#[test]
fn replaced_records_give_their_space_back() {
    let db = Db::open(&SimMachine::new(1).host(), SMALL);
    (0..50_000).for_each(|round| db.put(round % 32, &vec![1; 100 + round as usize % 5 * 1000]));
    assert!(db.stat("region_taken_bytes") < 1 << 20);
}

#[test]
fn a_full_pool_says_so_and_keeps_what_it_has() {
    let db = Db::open(&SimMachine::new(1).host(), SMALL);
    let count = fill(&db, 200, None);
    assert!(count > 15_000, "{count} entries of 224 bytes in 4 MiB");
    let mut batch = WriteBatch::new();
    (0..10_000).for_each(|number| _ = batch.put(KEYSPACE, &key(number), &[2; 200], None));
    assert_eq!(
        db.engine.write(&batch, &db.options()).wait().unwrap_err().kind(),
        ErrorKind::OutOfSpace
    );
    assert!((0..count).all(|number| db.get(number) == Some(vec![1; 200])));
    assert_eq!(db.len(KEYSPACE), u64::from(count));
}

#[test]
fn a_full_pool_takes_shrinking_writes_and_a_batch_of_all_deletes() {
    let directory = Directory::new();
    let db = directory.open("backend=emulated&capacity=2MiB");
    let count = fill(&db, 300, None);
    let shrink = async { db.engine.put(KEYSPACE, &key(0), &[1; 90], None, &db.options()).await };
    db.host.wait(shrinking(true, shrink)).unwrap();
    let mut batch = WriteBatch::new();
    (0..count).for_each(|number| _ = batch.delete(KEYSPACE, &key(number)));
    db.engine.write(&batch, &db.options()).wait().unwrap();
    assert_eq!(db.len(KEYSPACE), 0);
}

#[test]
fn space_that_one_size_frees_serves_every_other() {
    let db = Db::open(&SimMachine::new(1).host(), SMALL);
    for value_bytes in [200, 100_000, 1000, 5000, 200] {
        let count = fill(&db, value_bytes, None);
        assert!(count as usize * value_bytes > 2_800_000, "{count} values of {value_bytes} bytes");
        (0..count).for_each(|number| db.delete(number));
    }
}

#[test]
fn expired_and_cleared_records_make_space_for_others() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), SMALL);
    let count = fill(&db, 200, Some(machine.clock().now().plus(1000)));
    machine.clock().advance(Duration::from_secs(2));
    let others =
        (1_000_000..).take_while(|number| db.try_put(*number, &[1; 200], None).is_ok()).count();
    assert!(others * 10 > count as usize * 9, "{others} after {count}");
    db.clear();
    assert_eq!(db.len(KEYSPACE), 0);
    assert!(fill(&db, 200, None) * 10 > count * 9);
}

#[test]
fn entries_that_expire_unread_do_not_make_the_pool_grow() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:");
    for number in 0..60_000 {
        db.try_put(number, &[1; 100], Some(machine.clock().now().plus(1000))).unwrap();
        machine.clock().advance(Duration::from_millis(1));
    }
    assert!(db.stat("region_taken_bytes") < 1 << 20);
}

#[test]
fn the_job_frees_what_was_cleared() {
    let db = Db::open(&SimMachine::new(1).host(), SMALL);
    (0..5000).for_each(|number| db.put(number, &[1; 100]));
    db.clear();
    assert!(db.stat("data_bytes") > 600_000);
    db.host.settle();
    assert!(db.stat("data_bytes") < 70_000);
}

#[test]
fn a_full_device_says_so_opens_again_and_can_be_emptied() {
    for clears in [false, true] {
        let machine = SimMachine::new(1);
        machine.set_capacity_bytes(4 << 20);
        let db = Db::open(&machine.host(), "dash:data");
        let count = (0..3).fold(0, |count, _| {
            db.host.settle();
            (count..).find(|number| db.try_put(*number, &[1; 200], None).is_err()).unwrap()
        });
        // The log's segment has the rest.
        assert!(count > 5000, "{count} entries filled the device");
        assert_eq!(
            db.try_put(count, &[1; 3_000_000], None).unwrap_err().kind(),
            ErrorKind::OutOfSpace
        );
        db.host.wait(db.engine.sync(Durability::Synced)).unwrap();
        // Another program takes the rest.
        let machine = machine.crash(CrashMode::DropUnsynced);
        machine.set_capacity_bytes(machine.used_bytes());
        let db = Db::open(&machine.host(), "dash:data");
        assert_eq!(db.len(KEYSPACE), u64::from(count));
        match clears {
            true => db.clear(),
            false => (0..count).for_each(|number| db.delete(number)),
        }
        let takes_puts = |_| {
            db.host.settle();
            (0..20).all(|number| db.try_put(number, &[2; 200], None).is_ok())
        };
        assert!((0..5).any(takes_puts), "{:?}", db.engine.stats());
    }
}

#[test]
fn under_a_steady_load_the_files_level_off() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:data?log=64KiB");
    let used_bytes = |rounds: u32| {
        let put = |round| {
            db.put(round % 500, &[round as u8; 300]);
            machine.used_bytes()
        };
        (0..rounds).map(put).max().unwrap()
    };
    let early = used_bytes(3000);
    assert!(used_bytes(6000) <= early + (64 << 10) && early < 1 << 20, "{early}");
}

#[test]
fn a_region_is_opened_again_and_never_formatted_over() {
    let host = SimMachine::new(1).host();
    let provider = ShadowProvider::new();
    let open = || DashEngine::open_on(&host, DashConfig { capacity_bytes: 1 << 20 }, &provider);
    let engine = open().unwrap();
    host.wait(engine.set(KEYSPACE, b"k", b"v")).unwrap();
    assert_eq!(open().err().unwrap().kind(), ErrorKind::Locked);
    provider.crash(Survival::Fenced);
    // The magic number, the version, and the checksum of the header.
    for offset in [0, 8, 24] {
        let flip = || {
            let region = PmemRegion::new(provider.open("table.dash", 1 << 20).unwrap());
            region.store_persist(offset, region.load(offset) ^ 4).unwrap();
        };
        flip();
        assert_eq!(open().err().unwrap().kind(), ErrorKind::Corruption);
        flip();
        assert_eq!(host.wait(open().unwrap().get(KEYSPACE, b"k")).unwrap().unwrap(), b"v");
    }
}

/// Persistent memory whose fences fail after a given number.
struct Failing {
    memory: EmulatedPmem,
    fences_left: AtomicU32,
}

impl Pmem for Failing {
    fn kind(&self) -> PmemKind {
        self.memory.kind()
    }
    fn words(&self) -> &[AtomicU64] {
        self.memory.words()
    }
    fn observer(&self) -> Option<&dyn StoreObserver> {
        None
    }
    fn grow(&self, bytes: u64) -> Result<()> {
        self.memory.grow(bytes)
    }
    fn flush(&self, offset: u64, len: u64) {
        self.memory.flush(offset, len);
    }
    fn fence(&self) -> Result<()> {
        let left = self
            .fences_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1));
        left.map(drop).map_err(|_| Error::io("pmem.fence", std::io::Error::other("planted")))
    }
    fn stream(&self, first_word: usize, values: &[u64]) {
        self.memory.stream(first_word, values);
    }
}

#[test]
fn a_failed_fence_poisons_and_its_batch_is_whole_or_absent() {
    for fences in 0..4 {
        let memory = EmulatedPmem::new(4 << 20).unwrap();
        let region = Arc::new(Failing { memory, fences_left: AtomicU32::new(u32::MAX) });
        let open = || {
            let host = SimMachine::new(1).host();
            let provider = OneRegion(Arc::clone(&region) as _);
            Db {
                engine: DashEngine::open_on(&host, DashConfig::default(), &provider).unwrap(),
                host,
            }
        };
        let db = open();
        let mut batch = WriteBatch::new();
        for number in 0..3 {
            db.put(number, &[1; 100]);
            batch.put(KEYSPACE, &key(number), &[2; 100], None);
        }
        region.fences_left.store(fences, Ordering::Relaxed);
        let is_written = db.engine.write(&batch, &db.options()).wait().is_ok();
        assert_eq!(is_written, fences == 3);
        region.fences_left.store(u32::MAX, Ordering::Relaxed);
        let errors = [
            db.try_put(9, &[3; 100], None).err(),
            block_on(db.engine.get(KEYSPACE, &key(0))).err(),
        ];
        assert_eq!(
            errors.map(|it| it.map(|error| error.kind())),
            [(!is_written).then_some(ErrorKind::Poisoned); 2]
        );
        let db = open();
        let values = [0, 1, 2].map(|number| db.get(number).unwrap());
        assert!(
            values == [[2; 100]; 3] || !is_written && values == [[1; 100]; 3],
            "{fences} fences"
        );
    }
}

#[test]
fn a_batch_that_the_device_refuses_leaves_the_store_usable() {
    let machine = SimMachine::new(1);
    machine.set_capacity_bytes(4 << 20);
    let db = Db::open(&machine.host(), "dash:data?log=256KiB");
    let mut batch = WriteBatch::new();
    (0..8000).for_each(|number| _ = batch.put(KEYSPACE, &key(number), &[1; 1000], None));
    let refusal = db.host.wait(db.engine.write(&batch, &db.options())).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::OutOfSpace);
    // By this, frontends tell a full device from a limit of the engine.
    assert!(std::error::Error::source(&refusal).unwrap().is::<std::io::Error>());
    db.close();
    let db = Db::open(&machine.host(), "dash:data?log=256KiB");
    for number in 0..2000 {
        db.put(number, &[2; 1000]);
        db.host.settle();
    }
}

#[test]
fn zeroize_erases_a_cleared_keyspace_on_a_full_device() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:data?zeroize=true&log=256KiB");
    (0..5000).for_each(|number| db.put(number, b"a secret"));
    db.host.settle();
    machine.set_capacity_bytes(machine.used_bytes());
    db.clear();
    db.close();
    let file = machine.fs().open("data/dash.pool", OpenMode::Read).unwrap();
    let pool = file.read_now(0, file.len().unwrap() as usize).unwrap();
    assert!(!pool.windows(8).any(|bytes| bytes == b"a secret"));
}

#[test]
fn reads_that_remove_expired_entries_keep_the_log_short() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:data?log=16KiB");
    let expire_at = Some(machine.clock().now().plus(1000));
    (0..4000).for_each(|number| db.try_put(number, b"value", expire_at).unwrap());
    machine.clock().advance(Duration::from_secs(2));
    while db.len(KEYSPACE) > 0 {
        assert!(db.contents(KEYSPACE).is_empty());
        assert!(db.stat("log_backlog_bytes") < 33 << 10);
        db.host.settle();
    }
}

#[test]
fn two_writes_that_find_the_pool_full_share_one_purge() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:?capacity=2MiB");
    let expire_at = Some(machine.clock().now().plus(1000));
    let count = (0..).find(|number| db.try_put(*number, &[1; 100], expire_at).is_err()).unwrap();
    machine.clock().advance(Duration::from_secs(2));
    db.put(count, &[3; 100]);
    assert!(db.len(KEYSPACE) > u64::from(count) / 2, "a write purges only as much as it needs");
    let long_value = vec![2; 1 << 20];
    let first = db.engine.put(KEYSPACE, b"first", &long_value, None, &db.options());
    assert!(!first.is_ready());
    db.put(count + 1, &long_value[..100_000]);
}

#[test]
fn on_a_device_that_is_half_full_a_flush_works_and_a_checkpoint_fails_at_once() {
    let machine = SimMachine::new(1);
    let db = Db::open(&machine.host(), "dash:data?log=256KiB");
    (0..200).for_each(|number| db.put(number, &[1; 10_000]));
    machine.set_capacity_bytes(machine.used_bytes() + (1 << 20));
    let checkpoints = db.engine.as_checkpoint().unwrap();
    db.host.wait(checkpoints.flush()).unwrap();
    assert_eq!(db.stat("log_backlog_bytes"), 0);
    let error = db.host.wait(checkpoints.checkpoint("copy")).unwrap_err();
    let cause = std::error::Error::source(&error).unwrap().to_string();
    assert!(error.kind() == ErrorKind::OutOfSpace && cause.contains("a copy of the pool needs"));
}
