//! Fields of hashes expire: against a model, over crashes, without any access, and as they are
//! stored. `FERROKIT_FIXTURE_FIELDS=FILE` writes a fixture of the present format.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, UnixMillis, WriteOptions};
use ferrokit_redis::hashes::{ExpiryOutcome, FieldSetOptions};
use ferrokit_redis::keyspaces::FIELD_TIMERS;
use ferrokit_redis::{Db, Expiry, Result, rdb};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{Case, HYBRIDLOG, LSM, OWNERS, PAGES, elements, format, slices};

const KEY: &[u8] = b"hash";
const FIRST: KeyspaceId = KeyspaceId(0);
const HOUR: Duration = Duration::from_secs(3600);

/// The value and the expiry of each field.
type Fields = BTreeMap<Vec<u8>, (Vec<u8>, Option<UnixMillis>)>;

async fn set(db: &mut Db<'_>, key: &[u8], fields: &[&[u8]], expiry: Expiry) -> Result<bool> {
    let pairs: Vec<_> = fields.iter().map(|field| (*field, b"1".as_slice())).collect();
    let mut options = FieldSetOptions::default();
    options.expiry = expiry;
    db.hash_set_with(key, &pairs, &options).await
}

impl Case {
    fn fields(&self, key: &[u8]) -> Fields {
        let read = async |db: &mut Db<'_>| {
            let mut values = BTreeMap::new();
            let mut cursor = 0;
            loop {
                let mut keep = |field: &[u8], value: &[u8]| {
                    assert!(values.insert(field.to_vec(), value.to_vec()).is_none());
                };
                cursor = db.hash_scan(key, cursor, 50, &mut keep).await?;
                if cursor == 0 {
                    break;
                }
            }
            let names: Vec<_> = values.keys().map(Vec::as_slice).collect();
            let expiries = db.hash_expire_times(key, &names).await?;
            assert_eq!(db.hash_len(key).await?, values.len());
            let fields = values.into_iter().zip(expiries);
            Ok(fields.map(|((field, value), at)| (field, (value, at.unwrap()))).collect())
        };
        self.run(read).unwrap()
    }

    fn stored(&self) -> BTreeSet<(Vec<u8>, Vec<u8>)> {
        [FIRST, PAGES].into_iter().flat_map(|keyspace| self.entries(keyspace)).collect()
    }

    fn assert_nothing_is_left(&self) {
        (0..3).for_each(|_| self.reclaim().unwrap());
        assert!((0..16).all(|number| self.entries(KeyspaceId(number)).is_empty()), "a key is left");
        assert_eq!(self.entries(PAGES).len(), 0, "pages are left");
        assert!(self.entries(OWNERS).iter().all(|(key, _)| key.len() < 8), "owners are left");
        assert_eq!(self.entries(FIELD_TIMERS), [], "timers are left");
    }
}

/// Runs one random write on the store and on the model.
async fn write(db: &mut Db<'_>, model: &mut Fields, names: &[Vec<u8>]) -> Result<()> {
    let random = &db.store().env().random;
    let below = |bound: usize| random.next_u64() as usize % bound;
    let first = below(names.len());
    let fields = slices(&names[first..names.len().min(first + 1 + below(names.len() / 4))]);
    let now = db.now();
    let at = now.plus(HOUR.as_millis() as u64 * (1 + below(6) as u64));
    let present = fields.iter().filter(|field| model.contains_key(**field)).count();
    match below(7) {
        0 => {
            let pairs: Vec<_> = fields.iter().map(|field| (*field, b"5".as_slice())).collect();
            assert_eq!(db.hash_set(KEY, &pairs).await?, fields.len() - present);
            model.extend(fields.iter().map(|field| (field.to_vec(), (b"5".to_vec(), None))));
        }
        1 | 2 => {
            set(db, KEY, &fields, Expiry::At(at)).await?;
            model.extend(fields.iter().map(|field| (field.to_vec(), (b"1".to_vec(), Some(at)))));
        }
        3 => {
            let outcomes = db.hash_expire(KEY, &fields, at, Default::default()).await?;
            for (field, outcome) in fields.iter().zip(outcomes) {
                let changed = model.get_mut(*field).map(|(_, expiry)| *expiry = Some(at));
                assert_eq!(outcome == ExpiryOutcome::Changed, changed.is_some());
            }
        }
        4 => {
            let outcome = db.hash_persist(KEY, &fields[..1]).await?[0];
            let old = model.get_mut(fields[0]).and_then(|(_, expiry)| expiry.take());
            assert_eq!(outcome == ExpiryOutcome::Changed, old.is_some());
        }
        5 => {
            assert_eq!(db.hash_remove(KEY, &fields).await?, present);
            fields.iter().for_each(|field| _ = model.remove(*field));
        }
        _ => {
            let (value, _) = model.entry(fields[0].to_vec()).or_insert((b"0".to_vec(), None));
            let sum = str::from_utf8(value).unwrap().parse::<i64>().unwrap() + 1;
            *value = sum.to_string().into_bytes();
            assert_eq!(db.hash_incr_by(KEY, fields[0], 1).await?, sum);
        }
    }
    Ok(())
}

async fn check_reads(db: &mut Db<'_>, model: &Fields, names: &[Vec<u8>]) -> Result<()> {
    for name in names.iter().step_by(names.len() / 8) {
        let expected = model.get(name).map(|(value, _)| value.as_slice());
        db.hash_get(KEY, &[name], &mut |value| assert_eq!(value, expected)).await?;
        assert_eq!(db.hash_value_len(KEY, name).await?, expected.map(<[u8]>::len));
        assert_eq!(db.hash_contains(KEY, name).await?, expected.is_some());
    }
    let mut listed = 0;
    db.hash_scan_some_values(KEY, 0, usize::MAX, &|_| false, &mut |_, _| listed += 1).await?;
    assert_eq!(listed, model.len());
    for count in [3, 1000, -3, -200] {
        let mut picked = Vec::new();
        let mut keep = |field: &[u8], value: &[u8]| {
            assert_eq!(model[field].0, value);
            picked.push(field.to_vec());
            ControlFlow::Continue(())
        };
        db.hash_sample(KEY, count, &mut keep).await?;
        if count > 0 {
            assert_eq!(BTreeSet::from_iter(&picked).len(), picked.len());
            assert_eq!(picked.len(), model.len().min(count as usize));
        } else {
            assert_eq!(picked.len(), if model.is_empty() { 0 } else { -count as usize });
        }
    }
    Ok(())
}

#[test]
fn an_expired_field_is_absent_for_every_command_and_no_read_writes() {
    for (seed, url, size) in [(1, "memory:", 8), (2, HYBRIDLOG, 300), (3, LSM, 300), (4, LSM, 12)] {
        println!("{url}, seed {seed}");
        let case = Case::open(url, SimMachine::new(seed));
        let mut names = elements(1..size);
        names.extend([Vec::new(), vec![b'k'; if size > 8 { 5000 } else { 5 }]]);
        let mut model = Fields::new();
        for step in 0..120 {
            case.run(async |db| write(db, &mut model, &names).await).unwrap();
            if step % 8 == 7 {
                case.machine.clock().advance(HOUR * (1 + step % 3));
                let now = case.store.now();
                model.retain(|_, (_, at)| at.is_none_or(|at| now < at));
                let stored = case.stored();
                case.run(async |db| check_reads(db, &model, &names).await).unwrap();
                assert!(case.fields(KEY) == model, "step {step}");
                assert!(case.stored() == stored, "a read has written");
            }
            if step % 24 == 23 {
                case.reclaim().unwrap();
                assert!(case.fields(KEY) == model, "step {step}");
            }
        }
        case.run(async |db| set(db, KEY, &slices(&names), Expiry::At(db.now().plus(500))).await)
            .unwrap();
        // The timer of an earlier deadline stays until it is due.
        case.machine.clock().advance(7 * HOUR);
        case.assert_nothing_is_left();
    }
}

#[test]
fn a_crash_leaves_whole_commands_and_the_next_opening_removes_what_has_expired() {
    let names = elements(0..400);
    let names = slices(&names);
    for url in [HYBRIDLOG, LSM] {
        for io in (0..).step_by(3) {
            println!("{url}, seed 1, I/O {io}");
            let case = Case::open(url, SimMachine::new(1));
            let soon = case.store.now().plus(HOUR.as_millis() as u64);
            case.run(async |db| set(db, KEY, &names, Expiry::Remove).await).unwrap();
            case.machine.crash_at(case.machine.io_count() + io);
            let expiring = &names[1..];
            let expire = async |db: &mut Db<'_>| {
                db.hash_expire(KEY, expiring, soon, Default::default()).await
            };
            let is_acknowledged = case.run(expire).is_ok();
            case.machine.clock().advance(2 * HOUR);
            let is_done = is_acknowledged && case.reclaim().is_ok();
            let case = Case::open(url, case.machine.crash(CrashMode::Random(io)));
            case.machine.clock().set_wall(soon);
            let left = case.fields(KEY).len();
            assert!(left == 1 || left == names.len() && !is_acknowledged, "{left} fields");
            (0..3).for_each(|_| case.reclaim().unwrap());
            let info = case.run(async |db| db.key_info(KEY).await).unwrap().unwrap();
            assert!(left > 1 || info.value_bytes < 1000, "{} bytes are left", info.value_bytes);
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn the_cycle_follows_a_hash_to_other_keys_and_databases() {
    for size in [3, 600] {
        let case = Case::open("memory:", SimMachine::new(1));
        let names = elements(1..size);
        let at = Expiry::At(case.store.now().plus(60_000));
        case.run(async |db| set(db, b"swapped", &slices(&names), at).await).unwrap();
        case.run(async |db| db.swap(FIRST, KeyspaceId(5)).await).unwrap();
        // No sweep follows that could find the other keys.
        case.reclaim().unwrap();
        let spread = async |db: &mut Db<'_>| {
            set(db, KEY, &slices(&names), at).await?;
            db.copy(KEY, (KeyspaceId(1), b"copy"), false).await?;
            db.copy(KEY, (FIRST, b"moved"), false).await?;
            db.move_to(b"moved", KeyspaceId(2)).await?;
            db.rename(KEY, b"renamed", false).await
        };
        case.run(spread).unwrap();
        case.reclaim().unwrap();
        assert_eq!(case.fields(b"renamed").len(), names.len());
        case.machine.clock().advance(HOUR);
        case.assert_nothing_is_left();
    }
}

#[test]
fn hashes_whose_keys_are_longer_than_a_chunk_of_timers_are_found() {
    let case = Case::open("memory:", SimMachine::new(1));
    case.reclaim().unwrap();
    for key in (0..400).map(|number| format!("{number:030000}")) {
        let at = Expiry::At(case.store.now().plus(60_000));
        case.run(async |db| set(db, key.as_bytes(), &[b"field"], at).await).unwrap();
    }
    case.machine.clock().advance(HOUR);
    case.assert_nothing_is_left();
}

fn set_for(case: &Case, key: &[u8], millis: u64) {
    let at = Expiry::At(case.store.now().plus(millis));
    case.run(async |db| set(db, key, &[b"field"], at).await).unwrap();
}

#[test]
fn each_hash_goes_at_its_time_over_crashes_and_swaps() {
    // An engine that evicts by itself keeps its timers in memory.
    for url in [HYBRIDLOG, LSM, "lsm:data?data_limit=1GiB"] {
        println!("{url}, seed 1");
        let mut case = Case::open(url, SimMachine::new(1));
        let mut deadlines = Vec::new();
        for number in 0..600 {
            let millis = 1000 + case.host.env.random.next_u64() % (1000 << (number % 20));
            deadlines.push(case.store.now().plus(millis));
            set_for(&case, format!("{number:040}").as_bytes(), millis);
        }
        deadlines.sort();
        for (round, now) in deadlines.iter().step_by(23).enumerate() {
            if round % 5 == 3 {
                case.run(async |db| db.swap(FIRST, KeyspaceId(1)).await).unwrap();
                case = Case::open(url, case.machine.crash(CrashMode::DropUnsynced));
            }
            case.machine.clock().set_wall(*now);
            case.reclaim().unwrap();
            let left = case.entries(FIRST).len() + case.entries(KeyspaceId(1)).len();
            assert_eq!(left, deadlines.iter().filter(|at| *at > now).count(), "round {round}");
        }
        case.machine.clock().advance(1000 * HOUR);
        case.assert_nothing_is_left();
    }
}

#[test]
fn timers_pile_up_neither_by_renewals_nor_by_deletes() {
    let case = Case::open("memory:", SimMachine::new(1));
    let timer_bytes = || case.entries(FIELD_TIMERS).iter().map(|it| it.1.len()).sum::<usize>();
    (0..100).for_each(|number| set_for(&case, b"renewed", 1_000_000 + number));
    assert!(timer_bytes() < 100);
    for _ in 0..5000 {
        set_for(&case, KEY, 1_000_000);
        case.run(async |db| db.delete(&[KEY]).await).unwrap();
    }
    case.reclaim().unwrap();
    assert!(timer_bytes() < 100);
    case.machine.clock().advance(HOUR);
    case.assert_nothing_is_left();
}

#[test]
fn a_hash_that_a_crash_brings_back_after_an_unlogged_removal_goes_again() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    set_for(&case, KEY, 60_000);
    case.store.set_durability(Durability::Memory).unwrap();
    case.machine.clock().advance(HOUR);
    case.assert_nothing_is_left();
    case.host.wait(case.store.engine().sync(Durability::Synced)).unwrap();
    let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::DropUnsynced));
    assert_eq!(case.entries(FIRST).len(), 1);
    case.assert_nothing_is_left();
}

#[test]
fn a_sweep_replaces_damaged_timers() {
    for damages_root in [true, false] {
        let case = Case::open(LSM, SimMachine::new(1));
        set_for(&case, KEY, 60_000);
        let mut keys = case.entries(FIELD_TIMERS).into_iter().map(|(key, _)| key);
        let key = keys.find(|key| (key == b"root") == damages_root).unwrap();
        let options = WriteOptions::with_durability(Durability::Synced);
        let damage = case.store.engine().put(FIELD_TIMERS, &key, &[0xFF], None, &options);
        case.host.wait(damage).unwrap();
        let case = Case::open(LSM, case.machine.crash(CrashMode::DropUnsynced));
        case.machine.clock().advance(HOUR);
        (0..2).for_each(|_| case.reclaim().unwrap());
        assert_eq!(case.entries(FIRST), []);
    }
}

#[test]
fn a_key_whose_fields_have_expired_does_not_pass_on_its_own_expiry() {
    let case = Case::open("memory:", SimMachine::new(1));
    let now = case.store.now();
    case.run(async |db| set(db, KEY, &[b"a"], Expiry::At(now.plus(500))).await).unwrap();
    case.run(async |db| db.expire(KEY, now.plus(9_000_000), Default::default()).await).unwrap();
    case.machine.clock().advance(HOUR);
    case.run(async |db| db.hash_set(KEY, &[(b"b", b"2")]).await).unwrap();
    assert_eq!(case.run(async |db| db.expire_time(KEY).await).unwrap(), Some(None));
}

#[test]
fn a_hash_has_its_plain_form_again_after_its_last_expiry() {
    let case = Case::open("memory:", SimMachine::new(1));
    case.run(async |db| db.hash_set(KEY, &[(b"a", b"1")]).await).unwrap();
    let plain = case.stored();
    case.run(async |db| set(db, KEY, &[b"a"], Expiry::At(db.now().plus(60_000))).await).unwrap();
    assert_ne!(case.stored(), plain);
    case.run(async |db| db.hash_persist(KEY, &[b"a"]).await).unwrap();
    assert_eq!(case.stored(), plain);
}

#[test]
fn a_save_that_may_try_a_later_format_does_not_read_on() {
    let case = Case::open("memory:", SimMachine::new(1));
    (0..1500_u32).for_each(|number| set_for(&case, &number.to_be_bytes(), 60_000));
    let mut file = Vec::new();
    let save =
        rdb::save_until_unsupported(&case.store, &|_| true, &[], &mut file, Default::default());
    let Err(rdb::RdbError::Unsupported(keys)) = case.host.wait(save) else { panic!("it is saved") };
    assert!((1..1000).contains(&keys.count), "{}", keys.count);
}

const FIXTURE_TIME: UnixMillis = UnixMillis(4_000_000_000_000);
const FIXTURE_SIZES: [(&[u8], usize); 2] = [(b"small", 4), (b"paged", 140)];

/// Every other field expires, each at a time of its own.
fn fixture_fields(size: usize) -> Fields {
    let expiry = |number| (number % 2 == 1).then(|| FIXTURE_TIME.plus(number));
    let numbered = elements(1..size + 1).into_iter().zip(0..);
    numbered.map(|(name, number)| (name, (b"1".to_vec(), expiry(number)))).collect()
}

fn check_fixture(fixture: &[u8]) {
    let case = format::load(fixture);
    for (key, size) in FIXTURE_SIZES {
        assert!(case.fields(key) == fixture_fields(size));
    }
    case.machine.clock().set_wall(FIXTURE_TIME.plus(1000));
    case.reclaim().unwrap();
    // What the cycle has left would show again at an earlier time.
    case.machine.clock().set_wall(FIXTURE_TIME);
    for (key, size) in FIXTURE_SIZES {
        let mut kept = fixture_fields(size);
        kept.retain(|_, (_, at)| at.is_none());
        assert!(case.fields(key) == kept);
    }
    case.run(async |db| db.flush().await).unwrap();
    case.assert_nothing_is_left();
}

#[test]
fn the_fixture_with_expiring_fields_is_read_and_changed() {
    check_fixture(include_bytes!("format-fields.bin"));
    check_fixture(include_bytes!("format-field-timers.bin"));
}

#[test]
fn the_present_format_makes_a_fixture_with_expiring_fields() {
    let case = Case::open("memory:", SimMachine::new(5));
    for (key, size) in FIXTURE_SIZES {
        for (name, (_, at)) in fixture_fields(size) {
            let expiry = at.map_or(Expiry::Remove, Expiry::At);
            case.run(async |db| set(db, key, &[&name], expiry).await).unwrap();
        }
    }
    let keyspaces = [FIRST, PAGES, OWNERS, FIELD_TIMERS];
    check_fixture(&format::save_keyspaces(&case, &keyspaces, "FERROKIT_FIXTURE_FIELDS"));
}
