//! Damaged blocks of tables: holes, and parts that can be done without.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::sync::Arc;

use ferrokit_engine::{
    Bulk, Checkpoint, Direction, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    WriteOptions, skipping_damage,
};
use ferrokit_lsm::{LsmConfig, LsmEngine, tools};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};
use ferrokit_storage::{Compression, Host, OpenMode};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const KEYS: usize = 200;

fn config(directory: &str) -> LsmConfig {
    LsmConfig {
        block_bytes: 256,
        index_split_bytes: 256,
        level0_compact_files: 3,
        log_segment_bytes: 16 << 10,
        compression: vec![Compression::None],
        exact_len: true,
        ..LsmConfig::new(directory).with_memory(4 << 20)
    }
}

fn key(n: usize) -> Vec<u8> {
    format!("key-{n:04}").into_bytes()
}

fn value(n: usize, age: &str) -> Vec<u8> {
    format!("{age}-{n:04}-{:30}", "").into_bytes()
}

struct Tree {
    host: Host,
    engine: Arc<LsmEngine>,
}

impl Tree {
    fn open(machine: &SimMachine, directory: &str) -> Self {
        let host = machine.host();
        Self { engine: LsmEngine::open(&host, config(directory)).unwrap(), host }
    }

    fn write_table(&self, numbers: impl IntoIterator<Item = usize>, age: &str) {
        for n in numbers {
            self.host.wait(self.engine.set(KS, &key(n), &value(n, age))).unwrap();
        }
        self.host.wait(self.engine.flush()).unwrap();
    }

    /// Has all tables merged.
    fn compact(&self) {
        (0..6).for_each(|_| self.write_table([0, KEYS - 2], "new"));
        self.host.settle();
    }

    /// The keys that cannot be read. The others must have their newest values.
    fn lost(&self) -> Vec<usize> {
        let is_lost = |n: &usize| {
            let many = self.host.wait(self.engine.get_many(KS, &[&key(*n)[..]]));
            let one = self.host.wait(self.engine.get(KS, &key(*n)));
            assert_eq!(many.is_ok(), one.is_ok(), "key {n}");
            let newest = value(*n, if n.is_multiple_of(2) { "new" } else { "old" });
            one.map(|found| assert_eq!(found, Some(newest), "key {n}")).is_err()
        };
        (0..KEYS).filter(is_lost).collect()
    }

    fn close(self) {
        self.host.wait(self.engine.close()).unwrap();
    }
}

/// A closed tree of two tables: all keys, and newer values of the even ones. Returns the path and the
/// bytes of the second.
fn two_tables() -> (SimMachine, String, Vec<u8>) {
    let machine = SimMachine::new(1);
    let tree = Tree::open(&machine, "data");
    tree.write_table(0..KEYS, "old");
    tree.write_table((0..KEYS).step_by(2), "new");
    tree.close();
    let fs = machine.host().fs;
    let newest =
        fs.list("data").unwrap().into_iter().rfind(|it| it.name.ends_with(".sst")).unwrap();
    let path = format!("data/{}", newest.name);
    let bytes = fs.open(&path, OpenMode::Read).unwrap().read_at(0, newest.bytes as usize).wait();
    (machine, path, bytes.unwrap())
}

fn overwrite(machine: &SimMachine, path: &str, at: usize, bytes: Vec<u8>) {
    let file = machine.host().fs.open(path, OpenMode::ReadWrite).unwrap();
    file.write_at(at as u64, bytes).wait().unwrap();
    file.sync_all().wait().unwrap();
}

fn with_damaged_value() -> SimMachine {
    let (machine, path, bytes) = two_tables();
    let at = bytes.windows(8).position(|it| it == b"new-0100").unwrap();
    overwrite(&machine, &path, at, vec![0]);
    machine
}

#[test]
fn a_block_whose_transfer_fails_three_times_is_no_hole() {
    for skipped in 0..12 {
        let (machine, ..) = two_tables();
        let tree = Tree::open(&machine, "data");
        let first = machine.read_count() + skipped;
        let flip = FaultKind::FlipBit { byte: Some(20), bit: 1 };
        let add = |plan: FaultPlan, number| plan.at_read(number, flip);
        machine.set_faults((first..first + 3).fold(FaultPlan::new(), add));
        tree.host.wait(tree.engine.as_compaction().unwrap().compact_all()).ok();
        machine.set_faults(FaultPlan::new());
        tree.compact();
        assert_eq!(tree.lost(), [0; 0], "from read {skipped} on");
    }
}

#[test]
fn a_hole_outlives_its_table_and_goes_into_checkpoints() {
    let machine = with_damaged_value();
    let tree = Tree::open(&machine, "data");
    let lost = tree.lost();
    assert!(lost.contains(&100) && lost.len() < 6 && lost.iter().all(|n| n % 2 == 0), "{lost:?}");
    tree.compact();
    assert!(tree.host.fs.exists("data/HOLES").unwrap());
    assert_eq!(tree.lost(), lost);
    tree.host.wait(tree.engine.checkpoint("copy")).unwrap();
    let copy = Tree::open(&machine, "copy");
    assert_eq!((copy.engine.stats().get("damaged_blocks"), copy.lost()), (Some(1), lost));
    copy.close();
    assert_eq!(tools::verify(&tree.host, "copy").unwrap().damage.len(), 1);
    overwrite(&machine, "copy/HOLES", 20, vec![0xA5; 4]);
    let refusal = LsmEngine::open(&tree.host, config("copy")).err().unwrap();
    assert_eq!(refusal.kind(), ErrorKind::Corruption);
    tools::repair(&tree.host, &config("copy")).unwrap();
    assert!(tools::verify(&tree.host, "copy").unwrap().damage.is_empty());
}

#[test]
fn a_range_delete_ends_the_doubt_for_good() {
    let machine = with_damaged_value();
    let tree = Tree::open(&machine, "data");
    tree.compact();
    let range = KeyRange::half_open(&key(80), &key(120));
    tree.host.wait(tree.engine.delete_range(KS, &range, &WriteOptions::default())).unwrap();
    tree.compact();
    assert_eq!(tree.host.wait(tree.engine.get(KS, &key(100))).unwrap(), None);
    let all = tree.host.wait(tree.engine.scan(KS, &KeyRange::ALL, Direction::Backward));
    assert_eq!(all.unwrap().len(), KEYS - 40);
}

/// Copies leave out a keyspace whose length is 0.
#[test]
fn a_keyspace_with_only_damaged_keys_is_not_empty() {
    let machine = with_damaged_value();
    let tree = Tree::open(&machine, "data");
    for n in (0..KEYS).filter(|n| *n != 100) {
        tree.host.wait(tree.engine.delete(KS, &key(n), &WriteOptions::default())).unwrap();
    }
    assert_eq!(tree.host.wait(tree.engine.keyspace_len(KS)).unwrap().entries, 1);
}

/// The stretches cover index partitions and the filter, alone and with their neighbours.
#[test]
fn a_damaged_stretch_costs_the_data_blocks_in_it() {
    let (sound, path, bytes) = two_tables();
    let top_index = u64::from_le_bytes(*bytes[bytes.len() - 32..].first_chunk().unwrap()) as usize;
    let mut harmless = 0;
    for at in (0..top_index - 40).step_by(70) {
        let machine = sound.crash(CrashMode::KeepAll);
        overwrite(&machine, &path, at, vec![0xA5; 40]);
        let tree = Tree::open(&machine, "data");
        let mut lost = tree.lost();
        assert!(lost.len() <= 12, "at {at}: {lost:?}");
        harmless += usize::from(lost.is_empty());
        for direction in [Direction::Forward, Direction::Backward] {
            let scan = async { tree.engine.scan(KS, &KeyRange::ALL, direction).await };
            let (entries, damage) = tree.host.wait(skipping_damage(scan));
            assert_eq!(entries.unwrap().len() + lost.len(), KEYS, "at {at}");
            assert_eq!(damage.is_empty(), lost.is_empty(), "at {at}");
        }
        tree.compact();
        lost.retain(|n| ![0, KEYS - 2].contains(n));
        assert_eq!(tree.lost(), lost, "at {at}");
    }
    assert!(harmless >= 5, "{harmless}");
}
