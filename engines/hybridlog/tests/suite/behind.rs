//! Writing behind: no reader, crash, checkpoint or feed can tell that an edit was only logged.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_conformance::{Rng, effort};
use ferrokit_engine::{
    BehindCache, Changes, DeltaBatch, Durability, Edit, EditBatch, EditBatches, ErrorKind,
    KeyspaceId, KvEngine, KvEngineExt, Parts, Result, Span, WriteBehind, WriteOptions, deltas,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_primitives::lock;
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{get_many, sweep};
use crate::damage;
use crate::many_keys::{Modelled, large_index, small_index};
use crate::support::{KS, MEMORY, OS, config, stat};

const OTHER: KeyspaceId = KeyspaceId(1);
const KEYS: usize = 40;
const VALUE_BYTES: usize = 300;

type Versioned = (Vec<u8>, u64);
type Values = HashMap<Vec<u8>, Vec<u8>>;

#[derive(Default)]
struct Cache {
    unstored: Mutex<HashMap<Vec<u8>, Versioned>>,
    versions: AtomicU64,
}

impl BehindCache for Cache {
    fn has(&self, key: &[u8]) -> bool {
        lock(&self.unstored).contains_key(key)
    }

    fn copy(&self, key: &[u8], out: &mut Vec<u8>) -> Option<u64> {
        let unstored = lock(&self.unstored);
        let (value, version) = unstored.get(key)?;
        out.extend_from_slice(value);
        Some(*version)
    }

    fn visit_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        let mut keys: Vec<_> = lock(&self.unstored).keys().cloned().collect();
        keys.sort();
        keys.iter().for_each(|key| visit(key));
    }

    fn note_stored(&self, key: &[u8], version: u64, _: usize) {
        let mut unstored = lock(&self.unstored);
        if unstored.get(key).is_some_and(|(_, newest)| *newest == version) {
            unstored.remove(key);
        }
    }

    fn note_cleared(&self) {
        lock(&self.unstored).clear();
    }

    fn bytes(&self) -> u64 {
        // No test has a longer entry.
        (lock(&self.unstored).len() * (VALUE_BYTES + 1)) as u64
    }

    /// These tests set no data limit.
    fn growth(&self) -> i64 {
        0
    }
}

/// An engine with a cache, and the values that it has acknowledged.
struct Case {
    host: Host,
    engine: Arc<HybridLogEngine>,
    cache: Arc<Cache>,
    values: Values,
    options: WriteOptions,
}

impl Case {
    fn open(host: Host, options: WriteOptions) -> Self {
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        let cache = Arc::new(Cache::default());
        assert!(engine.attach(KS, Arc::clone(&cache) as _).unwrap() >= 2 * VALUE_BYTES);
        let mut case = Self { host, engine, cache, values: Values::new(), options };
        (0..KEYS).for_each(|key| case.put(&[key as u8], vec![0; VALUE_BYTES]).unwrap());
        case
    }

    /// All keys have an edit that is only logged, and `a` as their first byte.
    fn with_unstored(machine: &SimMachine) -> Self {
        let mut case = Self::open(machine.host(), OS);
        for key in 0..KEYS {
            let is_behind = (0..3).any(|_| {
                case.host.settle();
                case.edit(&[key as u8], Edit::new().write(0, b"a")).unwrap()
            });
            assert!(is_behind);
        }
        assert_eq!(lock(&case.cache.unstored).len(), KEYS);
        case
    }

    fn put(&mut self, key: &[u8], value: Vec<u8>) -> Result<()> {
        self.host.wait(self.engine.put(KS, key, &value, None, &self.options))?;
        self.values.insert(key.to_vec(), value);
        Ok(())
    }

    /// Returns whether the edit was only logged.
    fn edit(&mut self, key: &[u8], edit: &Edit) -> Result<bool> {
        let mut value = self.values[key].clone();
        edit.splices().apply(&mut value);
        let mut edits = EditBatch::new();
        edits.edit(KS, key, edit.splices(), None);
        let keep = || {
            let version = self.cache.versions.fetch_add(1, Ordering::Relaxed);
            lock(&self.cache.unstored).insert(key.to_vec(), (value.clone(), version));
        };
        let none = EditBatch::new();
        let behind = self.engine.write_behind(&none, &edits, &self.options, &keep);
        let is_behind = self.host.wait(behind)?.is_some();
        if !is_behind {
            self.host.wait(self.engine.write_edits(&edits, &self.options))?;
        }
        self.values.insert(key.to_vec(), value);
        Ok(is_behind)
    }

    /// Changes one value. A splice that is replayed twice, or never, gives another result.
    fn step(&mut self, rng: &mut Rng) -> Result<()> {
        let key = [rng.below(KEYS) as u8];
        let bytes = [rng.next_u64() as u8; 9];
        match rng.below(20) {
            0 => self.put(&key, vec![bytes[0]; VALUE_BYTES]),
            1 => self.host.wait(self.engine.store(&key)),
            // This pushes the records out of memory, and makes checkpoints due.
            2..6 => {
                let filler = self.engine.put(OTHER, &key, &[1; 2000], None, &self.options);
                self.host.wait(filler).map(drop)
            }
            _ => {
                let mut edit = Edit::new();
                edit.splice(rng.below(100), 0, &bytes).splice(VALUE_BYTES, bytes.len(), b"");
                self.edit(&key, &edit).map(drop)
            }
        }
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.host.wait(self.engine.get(KS, key)).unwrap()
    }
}

fn stored_values(host: &Host, directory: &str) -> Values {
    let config = HybridLogConfig { directory: directory.to_owned(), ..config() };
    values_of(host, &HybridLogEngine::open(host, config).unwrap())
}

fn values_of(host: &Host, engine: &Arc<HybridLogEngine>) -> Values {
    let entry = |key: u8| Some((vec![key], host.wait(engine.get(KS, &[key])).unwrap()?));
    (0..KEYS as u8).filter_map(entry).collect()
}

#[test]
fn many_edits_of_a_value_cost_one_write_of_its_record() {
    let mut case = Case::with_unstored(&SimMachine::new(1));
    let stored = stat(&case.engine, "behind_values_stored");
    for number in 0..100 {
        assert!(case.edit(&[0], Edit::new().write(1, &[number])).unwrap());
    }
    for _ in 0..2 {
        case.host.wait(case.engine.store(&[0])).unwrap();
    }
    assert_eq!(stat(&case.engine, "behind_values_stored"), stored + 1);
    assert!(!case.cache.has(&[0]));
    assert_eq!(case.get(&[0]).unwrap()[..2], [b'a', 99]);
}

#[test]
fn each_kind_of_read_sees_unstored_values() {
    let with_unstored = || Case::with_unstored(&SimMachine::new(1));
    let case = with_unstored();
    assert!(values_of(&case.host, &case.engine) == case.values);
    let spans = [Span::at(0, 2)];
    let mut found = Vec::new();
    let mut visit = |parts: Parts<'_>| found = parts.span(spans[0]).unwrap().to_vec();
    let options = Default::default();
    case.host.wait(case.engine.get_parts_with(KS, &[1], &spans, &options, &mut visit)).unwrap();
    assert_eq!(found, b"a\0");
    assert_eq!(lock(&case.cache.unstored).len(), KEYS, "a read of one key stores nothing");
    assert!(sweep(&case.engine, KS, 7) == case.values);
    let case = with_unstored();
    let expected = [1, 2].map(|key| Some(case.values[&vec![key]].clone()));
    assert_eq!(get_many(&case.engine, &[&[1], &[2]]), expected);
}

#[test]
fn each_kind_of_write_follows_the_logged_edits() {
    let machine = SimMachine::new(1);
    let mut case = Case::with_unstored(&machine);
    let mut second_byte = Edit::new();
    second_byte.write(1, b"b");
    case.put(&[0], b"new".to_vec()).unwrap();
    case.host.wait(case.engine.delete(KS, &[1], &OS)).unwrap();
    case.values.remove(&vec![1]);
    crate::edits::edit(&case.host, &case.engine, &[2], &second_byte, &OS);
    let mut batch = EditBatch::new();
    batch.edit(KS, &[3], second_byte.splices(), None);
    batch.writes.put(KS, &[4], b"new", None);
    case.host.wait(case.engine.write_edits(&batch, &OS)).unwrap();
    case.values.insert(vec![4], b"new".to_vec());
    for key in [2, 3] {
        case.values.get_mut(&vec![key]).unwrap()[1] = b'b';
    }
    assert!(values_of(&case.host, &case.engine) == case.values);
    assert!(stored_values(&machine.crash(CrashMode::ProcessKill).host(), "data") == case.values);
}

#[test]
fn a_swap_takes_the_unstored_values_along_and_a_clear_drops_them() {
    let case = Case::with_unstored(&SimMachine::new(1));
    case.host.wait(case.engine.swap_keyspaces(KS, OTHER, &OS)).unwrap();
    assert_eq!(case.get(&[0]), None);
    assert!(sweep(&case.engine, OTHER, 7) == case.values);
    let case = Case::with_unstored(&SimMachine::new(1));
    case.host.wait(case.engine.clear_keyspace(KS, &OS)).unwrap();
    assert_eq!(case.get(&[0]), None);
}

#[test]
fn a_crash_at_any_time_loses_no_acknowledged_edit() {
    const STEPS: usize = 1500;
    let durable = WriteOptions::with_durability(Durability::Synced);
    let run = |case: &mut Case| {
        let mut rng = Rng::new(3);
        (0..STEPS).try_for_each(|_| {
            case.host.background.step();
            case.step(&mut rng)
        })
    };
    let machine = SimMachine::new(1);
    let mut whole = Case::open(machine.host(), durable);
    let first = machine.io_count();
    run(&mut whole).unwrap();
    assert!(stat(&whole.engine, "behind_edits") > STEPS as u64 / 4);
    assert!(stat(&whole.engine, "checkpoints") > 2);
    let end = machine.io_count();
    let stride = ((end - first) / effort(20, 400)) | 1;
    for io in (first..end).step_by(stride as usize) {
        println!("seed 1, I/O {io}");
        let machine = SimMachine::new(1);
        let mut case = Case::open(machine.host(), durable);
        machine.crash_at(io);
        let _ = run(&mut case);
        let found = stored_values(&machine.crash(CrashMode::Random(io)).host(), "data");
        // The step that was cut off may have taken effect. The model repeats it.
        let mut model = Case::open(SimMachine::new(1).host(), MEMORY);
        let mut rng = Rng::new(3);
        while found != case.values && model.values != case.values {
            model.step(&mut rng).unwrap();
        }
        while found != case.values && model.values == case.values {
            model.step(&mut rng).unwrap();
        }
        assert!(found == case.values || found == model.values);
    }
}

#[test]
fn a_backup_and_a_feed_have_the_logged_edits() {
    let mut case = Case::with_unstored(&SimMachine::new(1));
    let host = case.host.clone();
    let engine = Arc::clone(&case.engine);
    let mut feed = host.wait(engine.subscribe_deltas(None)).unwrap();
    host.wait(engine.as_checkpoint().unwrap().checkpoint("copy")).unwrap();
    let config = HybridLogConfig { directory: "copy".to_owned(), ..config() };
    let copy = HybridLogEngine::open(&host, config).unwrap();
    assert!(values_of(&host, &copy) == case.values);
    let before = stat(&engine, "behind_edits");
    let mut rng = Rng::new(5);
    for _ in 0..200 {
        case.step(&mut rng).unwrap();
        let mut apply = |batch: &DeltaBatch<'_>| {
            host.wait(deltas::apply(&*copy, batch.deltas, &MEMORY)).unwrap();
        };
        while feed.position() < engine.position() {
            host.wait(feed.next_with(1 << 16, &mut apply)).unwrap();
        }
    }
    assert!(stat(&engine, "behind_edits") > before);
    assert!(values_of(&host, &copy) == case.values);
}

/// Only the cold index knows these keys, so each stored value takes a slot of the index in memory.
#[test]
fn a_checkpoint_lets_the_index_grow_for_the_values_that_it_stores() {
    let mut store = Modelled::loaded(small_index(), 6000);
    store.host.wait(store.engine.close()).unwrap();
    store.config = large_index();
    store.crash(CrashMode::KeepAll);
    let Modelled { host, engine, model, .. } = store;
    let cache = Arc::new(Cache::default());
    engine.attach(KS, Arc::clone(&cache) as _).unwrap();
    let keys: Vec<_> = model.keys().cloned().collect();
    let mut case = Case { host, engine, cache, values: model.into_iter().collect(), options: OS };
    for key in &keys {
        case.edit(key, Edit::new().write(0, b"a")).unwrap();
    }
    assert!(lock(&case.cache.unstored).len() > 4000);
    let index_bytes = stat(&case.engine, "index_bytes");
    case.host.wait(case.engine.as_checkpoint().unwrap().flush()).unwrap();
    assert!(stat(&case.engine, "index_bytes") > index_bytes);
    assert!(lock(&case.cache.unstored).is_empty());
    assert!(keys.iter().all(|key| case.get(key).as_ref() == Some(&case.values[key])));
}

/// While entries are counted, storing a value reads the record that it replaces.
#[test]
fn a_checkpoint_stores_a_value_whose_old_record_is_damaged() {
    let key = damage::key(200);
    let value = damage::value(200, 2);
    let zero = |bytes: &mut [u8], at: usize| bytes[at / 512 * 512..][..512].fill(0);
    let host = damage::changed(&damage::closed(&config()), &value, zero).host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    // The count fails at the damage, or passes it. Either way it has begun.
    host.wait(engine.as_inventory().unwrap().count()).ok();
    let cache = Arc::new(Cache::default());
    engine.attach(KS, Arc::clone(&cache) as _).unwrap();
    let values = Values::from([(key.clone(), value)]);
    let mut case = Case { host, engine, cache, values, options: OS };
    assert!(case.edit(&key, Edit::new().write(0, b"a")).unwrap());
    case.host.wait(case.engine.as_checkpoint().unwrap().flush()).unwrap();
    assert!(lock(&case.cache.unstored).is_empty());
    assert_eq!(case.get(&key).as_ref(), Some(&case.values[&key]));
}

#[test]
fn edits_are_applied_at_once_if_a_replay_or_a_feed_could_not_follow_them() {
    let edit = |case: &mut Case| case.edit(&[0], Edit::new().write(1, b"b")).unwrap();
    let mut case = Case::with_unstored(&SimMachine::new(1));
    case.host.wait(case.engine.put(KS, &[0], &case.values[&vec![0]], None, &MEMORY)).unwrap();
    assert!(!edit(&mut case));
    let mut case = Case::with_unstored(&SimMachine::new(1));
    let _feed = case.host.wait(case.engine.subscribe(None)).unwrap();
    assert!(!edit(&mut case));
    assert_eq!(case.get(&[0]).unwrap()[..2], *b"ab");
}

#[test]
fn a_full_device_has_room_for_the_unstored_values() {
    let machine = SimMachine::new(1);
    machine.set_capacity_bytes(2 << 20);
    let mut case = Case::with_unstored(&machine);
    let full = (0..u32::MAX).find_map(|number| {
        let key = [(number as usize % KEYS) as u8];
        let edited = case.edit(&key, Edit::new().splice(9, 0, &[number as u8]).splice(99, 1, b""));
        let filler = number.to_le_bytes();
        let filled = case.host.wait(case.engine.put(OTHER, &filler, &[1; 500], None, &OS));
        edited.and(filled).err()
    });
    assert_eq!(full.unwrap().kind(), ErrorKind::OutOfSpace);
    for key in 0..KEYS {
        case.host.wait(case.engine.store(&[key as u8])).unwrap();
    }
    assert!(values_of(&case.host, &case.engine) == case.values);
    assert!(stored_values(&machine.crash(CrashMode::ProcessKill).host(), "data") == case.values);
}

#[test]
fn a_reader_never_goes_back_while_other_threads_store_values() {
    let mut case = Case::open(SimMachine::new(1).threaded_host(), OS);
    let host = case.host.clone();
    let engine = Arc::clone(&case.engine);
    let is_done = AtomicBool::new(false);
    let store_and_read = || {
        let mut last = 0;
        while !is_done.load(Ordering::Relaxed) {
            host.wait(engine.store(&[0])).unwrap();
            let value = host.wait(engine.get(KS, &[0])).unwrap().unwrap();
            let number = u64::from_le_bytes(value[..8].try_into().unwrap());
            assert!(number >= last, "{number} after {last}");
            last = number;
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(store_and_read);
        scope.spawn(store_and_read);
        let is_each_seen = (1..effort(5000, 100_000)).map(u64::to_le_bytes).all(|number| {
            case.edit(&[0], Edit::new().write(0, &number)).is_ok()
                && case.get(&[0]).is_some_and(|value| value.starts_with(&number))
        });
        is_done.store(true, Ordering::Relaxed);
        assert!(is_each_seen);
    });
    assert!(stat(&engine, "behind_edits") > 0);
}

#[test]
fn only_edits_of_the_one_cache_can_stay_behind() {
    let case = Case::with_unstored(&SimMachine::new(1));
    assert_eq!(case.engine.attach(OTHER, Arc::new(Cache::default())), None);
    let mut edits = EditBatch::new();
    edits.edit(OTHER, &[0], Edit::new().write(0, b"x").splices(), None);
    let none = EditBatch::new();
    let refused = case.host.wait(case.engine.write_behind(&none, &edits, &OS, &|| ()));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidArgument);
}
