//! The values of types that modules define.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::dump::{Strings, crc64};
use ferrokit_redis::types::{
    AnyContents, DumpError, KeyType, ModuleContents, PayloadReader, PayloadWriter,
    RegisterTypeError, TypeName, ValueReader, ValueType, ValueWriter,
};
use ferrokit_redis::{
    ClientId, Db, End, Event, EventClass, Interest, KeySet, Observer, RefusalKind, RestoreOptions,
    Result, WatchList,
};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};

use super::format::{load, save};
use super::{Case, HYBRIDLOG, LSM, PAGES, elements};

/// A type with all defaults.
struct Plain;

impl ValueType for Plain {
    const NAME: TypeName = TypeName::new("testplain");
}

/// A type with methods of its own. Its state is a number, which a copy begins again.
struct Gauge;

impl ValueType for Gauge {
    const NAME: TypeName = TypeName::new("ReJSON-RL");
    const PAYLOAD_VERSION: u16 = 3;

    async fn dump(&self, value: &mut ValueReader<'_>, payload: &mut PayloadWriter) -> Result<()> {
        payload.unsigned(value.state()[0].into());
        Ok(())
    }

    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        value.set_state(&[payload.unsigned()?.try_into().map_err(|_| DumpError::Format)?]);
        Ok(())
    }

    async fn copy(&self, copy: &mut ValueWriter<'_>) -> Result<()> {
        copy.set_state(&[0]);
        Ok(())
    }

    async fn size(&self, value: &mut ValueReader<'_>) -> Result<usize> {
        Ok(1000 + usize::from(value.state()[0]))
    }
}

fn with_types(mut case: Case) -> Case {
    case.store.register_type(Plain).unwrap();
    case.store.register_type(Gauge).unwrap();
    case
}

fn open(url: &str) -> Case {
    with_types(Case::open(url, SimMachine::new(1)))
}

/// Adds elements to all parts of a value.
async fn fill(db: &mut Db<'_>, key: &[u8], numbers: std::ops::Range<usize>) -> Result<()> {
    let mut value = db.write_value::<Plain>(key).await?;
    value.set_state(&numbers.end.to_le_bytes());
    for element in elements(numbers) {
        value.table_put(&element[..8], &element).await?;
        value.tree_put(&element[..8], &element).await?;
        value.deque_push(End::Back, &element).await?;
    }
    value.commit("plain.fill").await
}

async fn set_gauge(db: &mut Db<'_>, key: &[u8], number: u8) -> Result<()> {
    let mut value = db.write_value::<Gauge>(key).await?;
    value.set_state(&[number]);
    value.commit("gauge.set").await
}

fn contents(case: &Case, key: &[u8]) -> Option<ModuleContents> {
    match case.run(async |db| db.peek_any_contents(key).await).unwrap()? {
        AnyContents::Module(contents) => Some(contents),
        AnyContents::Builtin(contents) => panic!("{contents:?}"),
    }
}

/// Checks a value that `fill` has given the first `count` elements.
#[track_caller]
fn assert_filled(found: &ModuleContents, count: usize) {
    let elements = elements(0..count);
    let entries: BTreeMap<_, _> = elements.iter().map(|it| (&it[..8], &it[..])).collect();
    assert_eq!(found.state, count.to_le_bytes());
    assert!(found.table.pairs().eq(entries.clone()));
    assert!(found.tree.pairs().eq(entries));
    assert!(found.deque.iter().eq(&elements));
}

fn restore(case: &Case, key: &[u8], payload: &[u8]) -> Result<bool> {
    let options = RestoreOptions { replaces: true, ..RestoreOptions::default() };
    case.run(async |db| db.restore(key, payload, &options).await)
}

fn with_footer(body: &[u8]) -> Vec<u8> {
    let checked = [body, &[11, 0]].concat();
    [&checked[..], &crc64(&checked).to_le_bytes()].concat()
}

#[test]
fn a_name_is_registered_once() {
    struct Twin;
    impl ValueType for Twin {
        const NAME: TypeName = TypeName::new("TestPlain");
    }
    struct Impostor;
    impl ValueType for Impostor {
        const NAME: TypeName = Plain::NAME;
    }
    let mut case = open("memory:");
    assert_eq!(case.store.register_type(Plain), Err(RegisterTypeError::NameTaken(Plain::NAME)));
    assert_eq!(case.store.register_type(Twin), Err(RegisterTypeError::NameTaken(Twin::NAME)));
    assert!(case.run(async |db| db.write_value::<Impostor>(b"k").await.map(drop)).is_err());
}

#[test]
fn random_changes_agree_with_a_model() {
    let case = open("memory:");
    let random = |bound: usize| case.host.env.random.next_u64() as usize % bound;
    let mut table = BTreeMap::new();
    let mut tree = BTreeMap::new();
    let mut deque = VecDeque::new();
    for round in 0..60 {
        let change = async |db: &mut Db<'_>| {
            let mut value = db.write_value::<Plain>(b"k").await?;
            value.set_state(&vec![1; 1 + random(20)]);
            for element in elements(round * 100..round * 100 + 100) {
                let key = random(3000).to_string().into_bytes();
                match random(10) {
                    0 => {
                        assert_eq!(value.table_remove(&key).await?, table.remove(&key).is_some());
                        assert_eq!(value.tree_remove(&key).await?, tree.remove(&key).is_some());
                        assert_eq!(value.deque_pop(End::Front).await?, deque.pop_front());
                    }
                    1 => {
                        let index = random(deque.len() + 1);
                        assert_eq!(
                            value.table_get(&key).await?,
                            table.get(&key).map(Vec::as_slice)
                        );
                        assert_eq!(value.tree_get(&key).await?, tree.get(&key).map(Vec::as_slice));
                        assert_eq!(value.tree_rank(&key).await?, tree.range(..key).count());
                        assert_eq!(
                            value.deque_get(index).await?,
                            deque.get(index).map(Vec::as_slice)
                        );
                        value.deque_insert(index, &element).await?;
                        deque.insert(index, element);
                    }
                    _ => {
                        value.table_put(&key, &element).await?;
                        value.tree_put(&key, &element).await?;
                        value.deque_push(End::Back, &element).await?;
                        table.insert(key.clone(), element.clone());
                        tree.insert(key, element.clone());
                        deque.push_back(element);
                    }
                }
            }
            if round % 20 == 19 {
                value.tree_remove_range(3..usize::MAX).await?;
                value.deque_remove_range(0..deque.len() - 3).await?;
                tree = std::mem::take(&mut tree).into_iter().take(3).collect();
                deque.drain(..deque.len() - 3);
            }
            value.commit("plain.change").await
        };
        case.run(change).unwrap();
        if round % 7 == 0 {
            case.reclaim().unwrap();
        }
    }
    let found = contents(&case, b"k").unwrap();
    let is = |found: &Strings, model: &BTreeMap<Vec<u8>, Vec<u8>>| {
        found.pairs().eq(model.iter().map(|(key, value)| (&key[..], &value[..])))
    };
    assert!(is(&found.table, &table) && is(&found.tree, &tree) && found.deque.iter().eq(&deque));
    case.run(async |db| db.write_value::<Plain>(b"k").await?.delete("plain.del").await).unwrap();
    assert_eq!(contents(&case, b"k"), None);
    case.assert_all_reclaimed();
}

#[test]
fn compaction_keeps_the_table() {
    let case = open("memory:");
    let grow = async |db: &mut Db<'_>| {
        let mut value = db.write_value::<Plain>(b"k").await?;
        for number in 0..1200_u32 {
            value.table_put(&(number % 200).to_be_bytes(), b"short").await?;
            value.tree_put(&number.to_be_bytes(), &[7; 2000]).await?;
        }
        value.commit("plain.grow").await?;
        let mut value = db.write_value::<Plain>(b"k").await?;
        value.tree_remove_range(5..usize::MAX).await?;
        value.commit("plain.trim").await
    };
    case.run(grow).unwrap();
    let before = contents(&case, b"k");
    (0..3).for_each(|_| case.reclaim().unwrap());
    assert!(case.entries(PAGES).len() < 50);
    assert_eq!(contents(&case, b"k"), before);
}

#[test]
fn commands_on_keys_work_on_small_and_large_values() {
    for count in [3, 1100] {
        let case = open("memory:");
        let other = KeyspaceId(1);
        let commands = async |db: &mut Db<'_>| {
            fill(db, b"a", 0..count).await?;
            assert_eq!(db.type_of(b"a").await?, Some(KeyType::Module(Plain::NAME)));
            assert_eq!(db.key_info(b"a").await?.unwrap().encoding, "raw");
            assert!(db.value_size(b"a").await?.unwrap() > count * 3 * 20);
            assert!(db.rename(b"a", b"b", false).await?);
            assert!(db.move_to(b"b", other).await?);
            assert!(db.at(other).copy(b"b", (KeyspaceId(0), b"copy"), false).await?);
            fill(&mut db.at(other), b"b", count..count + 5).await?;
            db.dump(b"copy").await
        };
        let payload = case.run(commands).unwrap().unwrap();
        assert!(restore(&case, b"restored", &payload).unwrap());
        assert_filled(&contents(&case, b"copy").unwrap(), count);
        assert_filled(&contents(&case, b"restored").unwrap(), count);
        let remove = async |db: &mut Db<'_>| {
            db.expire(b"copy", db.now().plus(1000), Default::default()).await?;
            fill(db, b"copy", count..count + 1).await?;
            db.delete(&[b"restored"]).await?;
            db.at(other).flush().await
        };
        case.run(remove).unwrap();
        case.machine.clock().advance(Duration::from_secs(2));
        assert_eq!(contents(&case, b"copy"), None);
        case.assert_all_reclaimed();
    }
}

#[test]
fn no_type_opens_the_value_of_another() {
    let case = open("memory:");
    let commands = async |db: &mut Db<'_>| {
        fill(db, b"plain", 0..3).await?;
        db.set(b"string", b"text", None).await?;
        db.hash_set(b"hash", &[(b"f", b"v")]).await?;
        let mut refusals = vec![
            db.get(b"plain", |_| {}).await.map(drop),
            db.append(b"plain", b"x").await.map(drop),
            db.incr_by(b"plain", 1).await.map(drop),
            db.list_push(b"plain", End::Back, &[b"x"], false).await.map(drop),
            db.hash_len(b"plain").await.map(drop),
        ];
        for key in [&b"plain"[..], b"string", b"hash"] {
            refusals.push(db.read_value::<Gauge>(key).await.map(drop));
            refusals.push(db.write_value::<Gauge>(key).await.map(drop));
        }
        Ok(refusals)
    };
    for refusal in case.run(commands).unwrap() {
        assert_eq!(refusal.unwrap_err().kind(), RefusalKind::WrongType);
    }
}

#[test]
fn a_type_dumps_restores_copies_and_measures_its_values() {
    let case = open("memory:");
    let commands = async |db: &mut Db<'_>| {
        set_gauge(db, b"a", 42).await?;
        db.copy(b"a", (KeyspaceId(0), b"copy"), false).await?;
        assert_eq!(db.value_size(b"a").await?, Some(1042));
        assert_eq!(db.value_size(b"copy").await?, Some(1000));
        db.dump(b"a").await
    };
    let payload = case.run(commands).unwrap().unwrap();
    // The id is the one that Redis gives to version 3 of this name.
    let id = [0x81, 0x45, 0xE2, 0x52, 0x38, 0xDF, 0x91, 0x2C, 0x03];
    assert_eq!(payload, with_footer(&[&[7], &id[..], &[2, 42, 0]].concat()));
    restore(&case, b"copy", &payload).unwrap();
    assert_eq!(contents(&case, b"copy").unwrap().state, [42]);

    let mut later = id;
    later[8] = 4;
    let refusal = restore(&case, b"b", &with_footer(&[&[7], &later[..], &[2, 42, 0]].concat()));
    assert!(refusal.unwrap_err().to_string().contains("later version of the type 'ReJSON-RL'"));
    for items in [&[2, 0x41, 0, 0][..], &[2, 1, 2, 1, 0], &[5, 1, b'x', 0], &[2, 1], &[0]] {
        let refusal = restore(&case, b"copy", &with_footer(&[&[7], &id[..], items].concat()));
        assert_eq!(refusal.unwrap_err().to_string(), "ERR Bad data format", "{items:?}");
    }
    assert_eq!(contents(&case, b"copy").unwrap().state, [42]);
}

#[test]
fn a_false_payload_changes_nothing() {
    let case = open("memory:");
    case.run(async |db| fill(db, b"k", 1..4).await).unwrap();
    let before = contents(&case, b"k");
    let payload = case.run(async |db| db.dump(b"k").await).unwrap().unwrap();
    let body = &payload[..payload.len() - 10];
    let mut bodies: Vec<_> = (0..body.len()).map(|len| body[..len].to_vec()).collect();
    let empty = [5, 0, 2, 0, 2, 0, 2, 0, 0];
    let repeated_key = [5, 0, 2, 2, 5, 0, 5, 0, 5, 0, 5, 0, 2, 0, 2, 0, 0];
    let endless = [5, 0, 2, 0x81, 255, 255, 255, 255, 255, 255, 255, 255, 0];
    bodies.extend([&empty[..], &repeated_key, &endless].map(|items| [&body[..10], items].concat()));
    for body in bodies {
        assert!(restore(&case, b"k", &with_footer(&body)).is_err(), "{body:?}");
    }
    assert_eq!(contents(&case, b"k"), before);
}

#[derive(Default)]
struct Told(Mutex<Vec<&'static str>>);

impl Observer for Told {
    fn event(&self, event: Event, _: KeyspaceId, _: &[u8]) {
        self.0.lock().unwrap().push(event.name);
    }

    fn modified(&self, _: KeyspaceId, _: &[u8], _: ClientId) {
        self.0.lock().unwrap().push("modified");
    }

    fn flushed(&self, _: Option<KeyspaceId>, _: ClientId) {}
}

#[test]
fn a_commit_is_told_and_a_transaction_is_whole_or_absent() {
    let case = open("memory:");
    let told = Arc::new(Told::default());
    assert!(case.store.set_observer(Arc::<Told>::clone(&told)).is_ok());
    case.store.set_interest(Interest::in_events(EventClass::MODULE).and(Interest::MODIFICATIONS));
    let mut watches = WatchList::default();
    let commands = async |db: &mut Db<'_>| {
        case.store.watch(&mut watches, KeyspaceId(0), b"k", db.tally()).await?;
        let mut dropped = db.begin(KeySet::all()).await;
        fill(&mut db.within(&mut dropped), b"k", 0..500).await?;
        drop(dropped);
        assert!(!db.read_value::<Plain>(b"k").await?.exists());
        assert!(!watches.is_touched(db.now()));
        let mut scope = db.begin(KeySet::all()).await;
        fill(&mut db.within(&mut scope), b"k", 0..200).await?;
        fill(&mut db.within(&mut scope), b"k", 200..400).await?;
        db.commit(scope).await?;
        assert!(watches.is_touched(db.now()));
        assert_send(fill(db, b"k", 400..401)).await
    };
    case.run(commands).unwrap();
    assert_filled(&contents(&case, b"k").unwrap(), 401);
    let expected = ["modified", "plain.fill", "plain.fill", "modified", "plain.fill"];
    assert_eq!(*told.0.lock().unwrap(), expected);
}

fn assert_send<T: Send>(future: T) -> T {
    future
}

#[test]
fn a_crash_leaves_a_whole_command() {
    for io in 0.. {
        let case = open(HYBRIDLOG);
        case.run(async |db| fill(db, b"k", 0..200).await).unwrap();
        case.machine.crash_at(case.machine.io_count() + io);
        let is_done = case.run(async |db| fill(db, b"k", 200..400).await).is_ok();
        let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::Random(io)));
        let found = contents(&case, b"k").unwrap();
        assert_filled(&found, if is_done || found.deque.len() > 200 { 400 } else { 200 });
        if is_done {
            return assert!(io > 0);
        }
    }
}

#[test]
fn a_change_that_has_failed_forbids_the_commit() {
    let case = open(LSM);
    case.run(async |db| fill(db, b"k", 0..1500).await).unwrap();
    case.run(async |db| fill(db, b"other", 0..1500).await).unwrap();
    while case.host.background.step() {}
    case.host.wait(case.store.engine().close()).unwrap();
    let case = with_types(Case::open(LSM, case.machine.crash(CrashMode::KeepAll)));
    let change = async |db: &mut Db<'_>| {
        let mut value = db.write_value::<Plain>(b"k").await?;
        value.set_state(b"changed");
        let next_read = case.machine.read_count();
        case.machine.set_faults(FaultPlan::new().at_read(next_read, FaultKind::Error));
        assert!(value.tree_remove_range(100..700).await.is_err());
        value.commit("plain.trim").await
    };
    assert!(case.run(change).unwrap_err().to_string().contains("none is stored"));
}

/// `FERROKIT_FIXTURE_MODULE=FILE` makes this test write a fixture.
#[test]
fn the_present_format_makes_a_fixture() {
    let case = open("memory:");
    case.run(async |db| fill(db, b"large", 0..200).await).unwrap();
    case.run(async |db| fill(db, b"small", 0..3).await).unwrap();
    check_fixture(&save(&case, "FERROKIT_FIXTURE_MODULE"));
}

#[test]
fn the_released_format_is_read_and_changed() {
    check_fixture(include_bytes!("format-module.bin"));
}

fn check_fixture(fixture: &[u8]) {
    let case = with_types(load(fixture));
    assert_filled(&contents(&case, b"small").unwrap(), 3);
    case.run(async |db| fill(db, b"large", 200..300).await).unwrap();
    assert_filled(&contents(&case, b"large").unwrap(), 300);
    let mut last = Vec::new();
    let mut keep = |element: &[u8]| {
        last = element.to_vec();
        ControlFlow::Break(())
    };
    let read = async |db: &mut Db<'_>| {
        db.read_value::<Plain>(b"large").await?.deque_visit(0..999, End::Back, &mut keep).await
    };
    case.run(read).unwrap();
    assert_eq!([last], *elements(299..300));
}

#[test]
fn a_store_keeps_names_and_reclaims_the_values_of_a_missing_module() {
    let fixture = include_bytes!("format-module.bin");
    let payload = with_types(load(fixture)).run(async |db| db.dump(b"small").await);
    let case = load(fixture);
    case.reclaim().unwrap();
    assert_filled(&contents(&case, b"large").unwrap(), 200);
    let commands = async |db: &mut Db<'_>| {
        assert_eq!(db.type_of(b"large").await?.unwrap().name(), "testplain");
        assert!(db.value_size(b"large").await?.unwrap() > 10_000);
        Ok([
            db.dump(b"large").await.map(drop),
            db.copy(b"large", (KeyspaceId(0), b"copy"), false).await.map(drop),
            db.restore(b"new", &payload?.unwrap(), &RestoreOptions::default()).await.map(drop),
            db.read_value::<Plain>(b"large").await.map(drop),
        ])
    };
    for refusal in case.run(commands).unwrap() {
        let text = refusal.unwrap_err().to_string();
        assert_eq!(text, "ERR the module of the value type 'testplain' is not loaded");
    }
    assert_eq!(case.run(async |db| db.delete(&[b"large", b"small"]).await).unwrap(), 2);
    case.assert_all_reclaimed();
}

#[test]
fn pieces_of_an_entry_are_overwritten_wherever_it_lies() {
    for (others, len) in [(0, 100), (2000, 100), (2000, 3000)] {
        let case = open(HYBRIDLOG);
        let overwrite = async |db: &mut Db<'_>, key: &[u8], offset| {
            let mut value = db.write_value::<Plain>(b"k").await?;
            value.table_overwrite(key, &[(1, b"ab"), (offset, b"cd")]).await?;
            value.commit("plain.set").await
        };
        let mut entry = vec![b'.'; len];
        case.run(async |db| {
            fill(db, b"k", 0..others).await?;
            let mut value = db.write_value::<Plain>(b"k").await?;
            value.table_put(b"entry", &entry).await?;
            value.commit("plain.set").await?;
            overwrite(db, b"entry", len - 2).await?;
            overwrite(db, b"entry", len - 1).await.unwrap_err();
            overwrite(db, b"absent", 0).await.unwrap_err();
            entry[1..3].copy_from_slice(b"ab");
            entry[len - 2..].copy_from_slice(b"cd");
            let mut value = db.read_value::<Plain>(b"k").await?;
            assert_eq!(value.table_get(b"entry").await?, Some(&entry[..]));
            Ok(())
        })
        .unwrap();
    }
}

#[test]
fn the_commit_of_a_long_new_value_lets_other_tasks_run() {
    const BYTES: usize = 4 << 20;
    const ENTRY: [u8; 1024] = [b'.'; 1024];
    let mut polls = 0;
    let create = async |db: &mut Db<'_>| {
        let mut value = db.write_value::<Plain>(b"k").await?;
        for number in 0..BYTES / ENTRY.len() {
            value.table_put(&number.to_be_bytes(), &ENTRY).await?;
        }
        let mut commit = pin!(value.commit("plain.set"));
        poll_fn(|cx| {
            polls += 1;
            commit.as_mut().poll(cx)
        })
        .await
    };
    open("memory:").run(create).unwrap();
    assert!(BYTES / polls <= 256 << 10, "{polls} polls");
}
