//! What damage costs: the keys of its block, and nothing else. See [`ferrokit_engine::damage`].
//!
//! The cases flip bits in every kind of file. They need an engine with a
//! [repair](crate::EngineFactory::repair).

use ferrokit_engine::damage::{DAMAGED_BLOCKS, LAST_DAMAGE};
use ferrokit_engine::{Durability, Error, Result, block_on, skipping_damage};
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::errors::collect_files;
use super::prelude::*;
use crate::effort;
use crate::world::{DIRECTORY, try_scan_all, try_sweep_all};

group! { damage, __suite_damage:
    a_flipped_bit_costs_only_its_block: Durable | Simulated,
    a_repair_saves_the_rest: Durable | Simulated,
}

const KEYS: usize = 300;
/// No block holds more of the keys.
const LOST_KEYS_MAX: usize = KEYS / 3;

/// Returns why these cases do not apply to a durable engine on a simulated machine.
pub(crate) fn obstacle(lab: &Lab) -> Option<String> {
    let mut world = lab.open();
    world.close();
    let repair = lab.factory().repair(&world.sim().host(), DIRECTORY, &lab.default_options());
    repair.is_none().then(|| "the engine has no repair".to_owned())
}

/// A closed store with data in every place that its engine has.
struct Sample {
    machine: SimMachine,
    contents: Contents,
    /// Every entry that was ever written.
    written: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

#[derive(Debug)]
struct Flip {
    path: String,
    offset: u64,
    bit: usize,
    /// Whether the bit is in a value, outside the log.
    is_in_value: bool,
}

impl Sample {
    fn new(lab: &Lab) -> Self {
        let mut world = lab.open();
        let mut contents = Contents::new();
        let mut written = BTreeSet::new();
        for step in 0..2 * KEYS {
            // The second round leaves older values behind newer ones and behind tombstones.
            let key = key(step * 7 % KEYS);
            if step < KEYS || step % 3 == 0 {
                let value = value(step, if step % 4 == 0 { 200 } else { 50 });
                world.put(&key, &value);
                written.insert((key.clone(), value.clone()));
                contents.insert(key, value);
            } else if step % 10 == 1 {
                world.delete(&key);
                contents.remove(&key);
            }
            if step == KEYS {
                world.settle();
                world.reopen();
            }
        }
        world.close();
        let machine = world.sim().clone();
        let damage = lab.factory().repair(&machine.host(), DIRECTORY, &lab.default_options());
        assert!(damage.unwrap().unwrap().is_empty(), "a sound store needs no repair");
        Self { machine, contents, written }
    }

    /// Chooses bits in each kind of file: at its start, at its end, anywhere, and in values.
    fn flips(&self, lab: &Lab) -> Vec<Flip> {
        let mut files = Vec::new();
        collect_files(&self.machine, DIRECTORY, &mut files);
        let mut kinds: BTreeMap<String, Vec<(String, Vec<u8>)>> = BTreeMap::new();
        for (path, len) in files {
            let file = self.machine.host().fs.open(&path, OpenMode::Read).unwrap();
            let bytes = file.read_at(0, len as usize).wait().unwrap();
            if !bytes.is_empty() {
                let kind = path.replace(|it: char| it.is_ascii_hexdigit(), "");
                kinds.entry(kind).or_default().push((path, bytes));
            }
        }
        let mut rng = lab.rng();
        let mut flips = Vec::new();
        for files in kinds.values() {
            for turn in 0..if lab.is_soak() { 200 } else { effort(4, 12) } {
                let (path, bytes) = &files[rng.below(files.len())];
                let used = used_offsets(bytes);
                let is_value = |at: &usize| bytes[*at..].starts_with(b"value-");
                let (offsets, is_in_value) = match turn % 4 {
                    0 => ((0..bytes.len().min(32)).collect(), false),
                    1 => (used.into_iter().rev().take(32).collect(), false),
                    2 => (used, false),
                    _ => (used.into_iter().filter(is_value).collect(), !path.contains("/log/")),
                };
                if !offsets.is_empty() {
                    let offset = offsets[rng.below(offsets.len())] as u64;
                    flips.push(Flip { path: path.clone(), offset, bit: rng.below(8), is_in_value });
                }
            }
        }
        flips
    }

    /// Returns a damaged copy of the machine.
    fn with(&self, flip: &Flip) -> SimMachine {
        let machine = self.machine.crash(CrashMode::KeepAll);
        let file = machine.host().fs.open(&flip.path, OpenMode::ReadWrite).unwrap();
        let mut byte = file.read_at(flip.offset, 1).wait().unwrap();
        byte[0] ^= 1 << flip.bit;
        file.write_at(flip.offset, byte).wait().unwrap();
        machine
    }

    /// Reads every key. Returns those that fail; the others must have their newest state.
    fn lost_keys(&self, world: &World) -> BTreeSet<Vec<u8>> {
        let is_lost = |key: &Vec<u8>| match try_read_entry(world, world.engine(), KS, key) {
            Ok(found) => {
                let found = found.map(|entry| entry.value);
                assert_eq!(found.as_ref(), self.contents.get(key), "{}", key.escape_ascii());
                false
            }
            failed => expect_error(failed, ErrorKind::Corruption).file().is_some(),
        };
        let lost: BTreeSet<_> = (0..KEYS).map(key).filter(is_lost).collect();
        assert!(lost.len() <= LOST_KEYS_MAX, "{} keys are lost", lost.len());
        lost
    }

    /// Checks that sweeps and scans show exactly the sound keys, and never hide that others are lost.
    fn check_listings(&self, world: &World, lost: &BTreeSet<Vec<u8>>) {
        let engine = world.engine();
        let mut sound = self.contents.clone();
        sound.retain(|key, _| !lost.contains(key));
        let check = |list: &dyn Fn() -> Result<Contents>| {
            let (listed, skipped) = skipping(list);
            assert!(listed.unwrap() == sound, "a listing differs from the sound keys");
            assert!(sound == self.contents || !skipped.is_empty(), "damage was skipped silently");
            match list() {
                Ok(listed) => assert!(listed == self.contents, "a copy would lack keys"),
                failed => drop(expect_error(failed, ErrorKind::Corruption)),
            }
        };
        check(&|| try_sweep_all(world, engine, KS, 10));
        for direction in [Direction::Forward, Direction::Backward] {
            if engine.as_ordered().is_some() {
                let scan = || try_scan_all(world, engine, KS, &KeyRange::ALL, direction, 9);
                check(&|| scan().map(Contents::from_iter));
            }
        }
        let stats = engine.stats();
        let is_shown = stats.get(DAMAGED_BLOCKS) > Some(0) && stats.label(LAST_DAMAGE).is_some();
        assert!(lost.is_empty() || is_shown, "the statistics show no damage");
    }
}

/// The offsets of the bytes that are not zero. Most of a file may be unused.
fn used_offsets(bytes: &[u8]) -> Vec<usize> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let pages = bytes.chunks(ZEROS.len()).enumerate().filter(|(_, page)| **page != ZEROS);
    let offsets = pages.flat_map(|(n, page)| (0..page.len()).map(move |at| n * ZEROS.len() + at));
    offsets.filter(|at| bytes[*at] != 0).collect()
}

/// Names the flip when a case fails.
struct Context<'a>(&'a Flip);

impl Drop for Context<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("after {:?}", self.0);
        }
    }
}

fn skipping<T>(reads: impl FnOnce() -> T) -> (T, Vec<Error>) {
    block_on(skipping_damage(async { reads() }))
}

fn open(lab: &Lab, machine: &SimMachine) -> Result<World> {
    let engine = lab.factory().open(&machine.host(), DIRECTORY, &lab.default_options())?;
    Ok(World::around(lab, machine.clone(), engine))
}

/// Writes and removes new keys between all others, so that background work passes the damage.
fn write_around(world: &World) {
    let keys: Vec<_> = (0..KEYS).step_by(3).map(|n| [key(n), b"+".to_vec()].concat()).collect();
    for round in 0..6 {
        keys.iter()
            .for_each(|key| _ = world.put_at(Durability::Os, key, &value(round, 40 + 11 * round)));
        world.settle();
    }
    keys.iter().for_each(|key| assert!(world.delete(key)));
    world.churn(KS);
}

fn check_counts(world: &World) {
    world.len(KS);
    let Some(inventory) = world.engine().as_inventory() else { return };
    while !world.wait(inventory.count()).unwrap() {}
    let mut next = Some(SweepCursor::start());
    let mut met = 0;
    while let Some(cursor) = next {
        next = world.wait(inventory.walk(&cursor, 50, &mut |_| met += 1)).unwrap();
    }
    assert!(met >= KEYS / 2, "a walk has met {met} entries");
}

/// Overwrites or deletes each damaged key, alone or in a batch.
fn check_healing(mut world: World, lost: &BTreeSet<Vec<u8>>, first_way: usize) {
    let snapshots = world.engine().as_snapshots();
    let snapshot = snapshots.map(|snapshots| world.wait(snapshots.snapshot()).unwrap());
    let ways = || lost.iter().zip(first_way..).map(|(key, way)| (key, way % 4));
    for (key, way) in ways() {
        let mut batch = WriteBatch::new();
        match way {
            0 => _ = world.put(key, b"new"),
            1 => _ = world.write(batch.put(KS, key, b"new", None)),
            2 => _ = world.delete(key),
            _ => _ = world.write(batch.delete(KS, key)),
        }
        if let Some(snapshot) = &snapshot {
            expect_error(try_read_entry(&world, &**snapshot, KS, key), ErrorKind::Corruption);
        }
    }
    drop(snapshot);
    write_around(&world);
    world.reopen();
    ways().for_each(|(key, way)| assert_eq!(world.get(key), (way < 2).then(|| b"new".to_vec())));
    world.clear(KS);
    assert!(world.contents(KS).is_empty());
    world.close();
}

fn a_flipped_bit_costs_only_its_block(lab: &Lab) {
    let sample = Sample::new(lab);
    for (number, flip) in sample.flips(lab).iter().enumerate() {
        let _context = Context(flip);
        let mut world = match open(lab, &sample.with(flip)) {
            Ok(world) => world,
            refused => {
                let error = expect_error(refused, ErrorKind::Corruption);
                // A wrapper's own entries may share the block.
                let has_wrapper = lab.capabilities().transactions.is_some();
                assert!(!flip.is_in_value || has_wrapper, "a value stops the opening: {error}");
                continue;
            }
        };
        let lost = sample.lost_keys(&world);
        sample.check_listings(&world, &lost);
        if world.engine().stats().get(DAMAGED_BLOCKS).unwrap_or(0) == 0 && !flip.is_in_value {
            continue;
        }
        check_counts(&world);
        write_around(&world);
        world.reopen();
        let lost_later = sample.lost_keys(&world);
        assert!(lost_later.is_subset(&lost), "background work has lost further keys");
        sample.check_listings(&world, &lost_later);
        check_counts(&world);
        check_healing(world, &lost_later, number);
        check_healing(open(lab, &sample.with(flip)).unwrap(), &lost, number + 2);
    }
}

fn a_repair_saves_the_rest(lab: &Lab) {
    let sample = Sample::new(lab);
    for flip in &sample.flips(lab) {
        let _context = Context(flip);
        let machine = sample.with(flip);
        if flip.is_in_value
            && let Ok(mut world) = open(lab, &machine)
        {
            write_around(&world);
            world.close();
        }
        let host = machine.host();
        let repair = || lab.factory().repair(&host, DIRECTORY, &lab.default_options()).unwrap();
        let damage = repair().unwrap();
        let left = repair().unwrap();
        assert!(left.is_empty(), "a repair has left {left:?}");
        let mut world = open(lab, &machine).unwrap();
        let saved = world.contents(KS);
        let is_lost = |key: &Vec<u8>| world.get(key).as_ref() != sample.contents.get(key);
        let lost = (0..KEYS).map(key).filter(is_lost).count();
        assert!(lost <= LOST_KEYS_MAX, "{lost} keys are lost after {damage:?}");
        assert!(lost == 0 || !damage.is_empty(), "{lost} keys are lost without a report");
        assert!(saved.into_iter().all(|entry| sample.written.contains(&entry)));
        world.put(b"new", b"value");
        world.close();
    }
}
