//! Commit hooks, and the keyspaces that are allotted to them.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::{Durability, ErrorKind, KeyspaceId, KvEngineExt, WriteOptions};
use ferrokit_redis::commit::{Commit, CommitHook, HookWrites, KeyVersion};
use ferrokit_redis::dump::Contents;
use ferrokit_redis::keyspaces::{METADATA, SPARES};
use ferrokit_redis::types::{AnyContents, KeyType, TypeName, ValueType};
use ferrokit_redis::{
    ClientId, Condition, Db, End, Event, EventClass, EvictionPolicy, Interest, KeySet, Observer,
    Refusal, Result, SetOptions, Store, Type,
};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::collections::{Case, HYBRIDLOG, LSM};

const DB0: KeyspaceId = KeyspaceId(0);
const DB1: KeyspaceId = KeyspaceId(1);
const INDEX: KeyspaceId = KeyspaceId(48);
const LONG: usize = 140 << 10;

struct Tagged;

impl ValueType for Tagged {
    const NAME: TypeName = TypeName::new("test-tags");
}

/// Indexes the keys that do not begin with `_` by a tag. An entry is `label (1) | tag | = | key`.
///
/// Each database has a label, so that a swap or a flush changes one entry: the list of labels.
struct TagIndex;

const LABELS: &[u8] = b"\xFFlabels";
/// The labels of the databases 0 and 1, and the next unused one.
const FIRST_LABELS: [u8; 3] = [0, 1, 2];

async fn labels(store: &Store) -> Result<Vec<u8>> {
    Ok(store.engine().get(INDEX, LABELS).await?.map_or(FIRST_LABELS.to_vec(), Vec::from))
}

fn tag_of(contents: &AnyContents) -> Option<Vec<u8>> {
    Some(match contents {
        AnyContents::Builtin(Contents::Hash(fields)) => {
            fields.pairs().find(|(field, _)| *field == b"tag")?.1.to_vec()
        }
        AnyContents::Builtin(Contents::String(string)) => {
            format!("{}{:?}", string.len(), string.first()).into_bytes()
        }
        AnyContents::Builtin(Contents::List(elements)) => elements.len().to_string().into_bytes(),
        AnyContents::Builtin(_) => return None,
        AnyContents::Module(value) => value.state.clone(),
    })
}

/// Gives the same tag as `tag_of`, and reads less.
async fn read_tag(version: &mut KeyVersion<'_>) -> Result<Option<Vec<u8>>> {
    match version.type_of().await? {
        None | Some(KeyType::Builtin(Type::Hash)) => {
            let mut tag = None;
            version.hash_get(&[b"tag"], &mut |value| tag = value.map(<[u8]>::to_vec)).await?;
            Ok(tag)
        }
        Some(KeyType::Module(_)) => {
            Ok(Some(version.read_value::<Tagged>().await?.state().to_vec()))
        }
        Some(_) => Ok(version.contents().await?.as_ref().and_then(tag_of)),
    }
}

fn entry(label: u8, tag: &[u8], key: &[u8]) -> Vec<u8> {
    [&[label], tag, b"=", key].concat()
}

impl CommitHook for TagIndex {
    fn name(&self) -> &str {
        "tags"
    }

    fn covers(&self, _: KeyspaceId, key: &[u8]) -> bool {
        !key.starts_with(b"_")
    }

    async fn prepare(&self, commit: &mut Commit<'_>, writes: &mut HookWrites) -> Result<()> {
        let old_labels = labels(commit.store()).await?;
        let mut labels = old_labels.clone();
        for change in commit.databases() {
            labels[change.database.0 as usize] = match change.source {
                Some(source) => old_labels[source.0 as usize],
                None => {
                    labels[2] += 1;
                    labels[2] - 1
                }
            };
            writes.put(LABELS, &labels, None);
        }
        while let Some(mut change) = commit.next_key() {
            assert!(self.covers(change.database, change.key));
            let label = labels[change.database.0 as usize];
            if let Some(tag) = read_tag(&mut change.before).await? {
                writes.delete(&entry(label, &tag, change.key));
            }
            match read_tag(&mut change.after).await? {
                Some(tag) if tag == b"forbidden" => return Err(Refusal::text("ERR forbidden")),
                Some(tag) => {
                    let expire_at = change.after.expire_at().await?;
                    writes.put(&entry(label, &tag, change.key), &[], expire_at);
                }
                None => {}
            }
        }
        Ok(())
    }
}

pub(crate) fn open(url: &str, machine: SimMachine) -> Case {
    let mut case = Case::open(url, machine);
    case.store = case.store.limited_to(2).with_paged_strings();
    case.store.register_type(Tagged).unwrap();
    assert_eq!(case.host.wait(case.store.register_hook(TagIndex)).unwrap(), INDEX);
    case
}

/// Checks that the index has an entry for each tagged key, and no other. Returns the entries.
#[track_caller]
pub(crate) fn assert_index_agrees(case: &Case, context: &str) -> Vec<Vec<u8>> {
    let labels = case.host.wait(labels(&case.store)).unwrap();
    let mut expected = Vec::new();
    for database in [DB0, DB1] {
        for (key, _) in case.entries(database) {
            let contents = case.run(async |db| db.at(database).peek_any_contents(&key).await);
            let tag = tag_of(&contents.unwrap().unwrap()).filter(|_| !key.starts_with(b"_"));
            expected.extend(tag.map(|tag| entry(labels[database.0 as usize], &tag, &key)));
        }
    }
    let mut found: Vec<_> = case.entries(INDEX).into_iter().map(|(key, _)| key).collect();
    found.retain(|key| labels[..2].contains(&key[0]));
    found.sort();
    expected.sort();
    let shown = |entries: &[Vec<u8>]| -> Vec<_> {
        entries.iter().map(|it| it.escape_ascii().to_string()).collect()
    };
    assert_eq!(shown(&found), shown(&expected), "{context}");
    found
}

const STEPS: usize = 26;
pub(crate) const STEPS_BEFORE_SWAP: usize = 21;

/// Takes each route that a write can take. Each step changes the index.
pub(crate) async fn step(db: &mut Db<'_>, number: usize) -> Result<()> {
    let if_present = SetOptions { condition: Condition::IfPresent, ..SetOptions::default() };
    let names: Vec<_> = (0..300).map(|number| format!("field {number}").into_bytes()).collect();
    let mut fields: Vec<(&[u8], &[u8])> = names.iter().map(|it| (&it[..], &it[..])).collect();
    fields.push((b"tag", &[b'a'; 70]));
    match number {
        0 => db.set(b"string", b"1", None).await?,
        1 => _ = db.incr_by(b"string", 10).await?,
        2 => _ = db.append(b"string", &[b'x'; 400]).await?,
        3 => _ = db.set_range(b"string", 0, b"y").await?,
        4 => _ = db.hash_set(b"small", &[(b"tag", b"red")]).await?,
        5 => _ = db.hash_set(b"small", &[(b"tag", b"blue")]).await?,
        6 => _ = db.hash_set(b"large", &fields).await?,
        // This changes a page, and not the head.
        7 => _ = db.hash_set(b"large", &[(b"tag", &[b'b'; 70])]).await?,
        8 => _ = db.list_push(b"list", End::Back, &[b"a", b"b"], false).await?,
        9 => _ = db.list_push(b"list", End::Back, &[b"c"], false).await?,
        10 => _ = db.list_pop(b"list", End::Front, 1, &mut |_| {}).await?,
        11 => db.set(b"long", &vec![b'a'; LONG], None).await?,
        12 => _ = db.set_range(b"long", 0, b"b").await?,
        13 => _ = db.set_with(b"long", &vec![b'c'; LONG], &if_present, |_| {}).await?,
        14 => _ = db.delete(&[b"long"]).await?,
        15 => {
            let mut value = db.write_value::<Tagged>(b"value").await?;
            value.set_state(b"green");
            value.commit("tags.set").await?;
        }
        16 => _ = db.rename(b"small", b"_hidden", false).await?,
        17 => _ = db.copy(b"large", (DB1, b"copy"), false).await?,
        18 => _ = db.move_to(b"value", DB1).await?,
        19 => _ = db.delete(&[b"large"]).await?,
        20 => _ = db.expire(b"list", db.now(), Default::default()).await?,
        STEPS_BEFORE_SWAP => db.swap(DB0, DB1).await?,
        22 => {
            let mut scope = db.begin(KeySet::all()).await;
            let mut inside = db.within(&mut scope);
            inside.hash_set(b"copy", &[(b"tag", b"before the swap")]).await?;
            inside.swap(DB0, DB1).await?;
            inside.append(b"string", b"after the swap").await?;
            db.commit(scope).await?;
        }
        23 => db.flush().await?,
        24 => {
            let mut scope = db.begin(KeySet::all()).await;
            db.within(&mut scope).flush_all().await?;
            db.within(&mut scope).set(b"last", b"1", None).await?;
            db.commit(scope).await?;
        }
        _ => assert!(db.store().evict_one(EvictionPolicy::AllKeysRandom, 5, db.tally()).await?),
    }
    Ok(())
}

#[test]
fn an_index_follows_every_kind_of_write() {
    for url in ["memory:", LSM] {
        let case = open(url, SimMachine::new(1));
        let mut before = Vec::new();
        for number in 0..STEPS {
            case.run(async |db| step(db, number).await).unwrap();
            let after = assert_index_agrees(&case, &format!("{url}, step {number}"));
            // A swap changes only the labels.
            assert!(after != before || number == STEPS_BEFORE_SWAP, "step {number}");
            before = after;
        }
    }
}

#[test]
fn an_index_agrees_with_the_data_after_a_crash() {
    let run_steps = |case: &Case| {
        (0..STEPS).take_while(|number| case.run(async |db| step(db, *number).await).is_ok()).count()
    };
    let mut interrupted = BTreeMap::new();
    for (url, stride) in [(LSM, 1), (HYBRIDLOG, 3)] {
        for io in (0..).step_by(stride) {
            let case = open(url, SimMachine::new(1));
            case.machine.crash_at(case.machine.io_count() + io);
            let done = run_steps(&case);
            let case = open(url, case.machine.crash(CrashMode::Random(io)));
            assert_index_agrees(&case, &format!("{url}, I/O {io}, {done} steps"));
            interrupted.insert(done, io);
            if done == STEPS {
                break;
            }
        }
    }
    assert!(interrupted.len() > STEPS / 2, "{interrupted:?}");
}

#[test]
fn a_covered_write_is_logged_whatever_its_caller_asks() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    case.store.set_durability(Durability::Memory).unwrap();
    case.run(async |db| db.set(b"covered", b"1", None).await).unwrap();
    let case = open(HYBRIDLOG, case.machine.crash(CrashMode::ProcessKill));
    assert_eq!(assert_index_agrees(&case, "").len(), 1);
}

#[test]
fn entries_expire_with_their_key() {
    let case = open("memory:", SimMachine::new(1));
    case.run(async |db| db.hash_set(b"k", &[(b"tag", b"red")]).await).unwrap();
    case.run(async |db| db.expire(b"k", db.now().plus(1000), Default::default()).await).unwrap();
    assert_eq!(assert_index_agrees(&case, "before").len(), 1);
    case.machine.clock().advance(Duration::from_secs(2));
    assert_eq!(assert_index_agrees(&case, "after").len(), 0);
}

#[test]
fn the_error_of_a_hook_fails_the_whole_commit() {
    let case = open("memory:", SimMachine::new(1));
    let commands = async |db: &mut Db<'_>| {
        let mut scope = db.begin(KeySet::all()).await;
        db.within(&mut scope).set(b"first", b"1", None).await?;
        db.within(&mut scope).hash_set(b"second", &[(b"tag", b"forbidden")]).await?;
        db.commit(scope).await
    };
    assert_eq!(case.run(commands).unwrap_err().to_string(), "ERR forbidden");
    assert!(case.entries(DB0).is_empty() && case.entries(INDEX).is_empty());
}

#[test]
fn no_flush_bypasses_a_hook() {
    let case = open("memory:", SimMachine::new(1));
    let options = WriteOptions::with_durability(Durability::Memory);
    let spare = KeyspaceId(SPARES.start);
    case.store.engine().put(spare, b"of the program", b"", None, &options).wait().unwrap();
    case.run(async |db| db.set(b"k", b"1", None).await).unwrap();
    assert!(case.run(async |db| db.flush().await).is_err());
    assert_eq!(assert_index_agrees(&case, "").len(), 1);
}

#[derive(Default)]
struct Told(Mutex<Vec<String>>);

impl Observer for Told {
    fn event(&self, event: Event, database: KeyspaceId, key: &[u8]) {
        self.0.lock().unwrap().push(format!("{} {database:?} {key:?}", event.name));
    }

    fn modified(&self, database: KeyspaceId, key: &[u8], _: ClientId) {
        self.0.lock().unwrap().push(format!("modified {database:?} {key:?}"));
    }

    fn flushed(&self, database: Option<KeyspaceId>, _: ClientId) {
        self.0.lock().unwrap().push(format!("flushed {database:?}"));
    }
}

#[test]
fn a_hook_changes_no_notification() {
    let notifications = |case: Case| {
        let told = Arc::new(Told::default());
        assert!(case.store.set_observer(Arc::<Told>::clone(&told)).is_ok());
        let letters = EventClass::LETTERS.iter().filter(|(letter, _)| !b"oc".contains(letter));
        let classes = letters.map(|(_, class)| Interest::in_events(*class));
        case.store.set_interest(classes.fold(Interest::MODIFICATIONS, Interest::and));
        (0..22).for_each(|number| case.run(async |db| step(db, number).await).unwrap());
        told.0.lock().unwrap().clone()
    };
    let mut plain = Case::open("memory:", SimMachine::new(1));
    plain.store = plain.store.with_paged_strings();
    plain.store.register_type(Tagged).unwrap();
    assert_eq!(notifications(open("memory:", SimMachine::new(1))), notifications(plain));
}

#[test]
fn a_name_keeps_its_keyspace() {
    let allot = |case: &mut Case, name| case.host.wait(case.store.allot_keyspace(name)).unwrap().0;
    let mut case = Case::open(LSM, SimMachine::new(1));
    case.run(async |db| db.at(KeyspaceId(49)).set(b"of the program", b"", None).await).unwrap();
    assert_eq!([allot(&mut case, "a"), allot(&mut case, "bc")], [48, 50]);
    let mut case = Case::open(LSM, case.machine.crash(CrashMode::Random(1)));
    assert_eq!(["bc", "d", "a"].map(|name| allot(&mut case, name)), [50, 51, 48]);
    // The stored form.
    let record = b"\x00\x30\x01a\x32\x02bc\x33\x01d";
    assert_eq!(case.entries(METADATA), [(b"keyspaces".to_vec(), record.to_vec())]);
}

#[test]
fn a_hook_is_refused_where_it_could_not_keep_its_entries() {
    let refusal = |mut case: Case| match case.host.wait(case.store.register_hook(TagIndex)) {
        Err(Refusal::Engine(error)) => error.kind(),
        other => panic!("{other:?}"),
    };
    assert_eq!(refusal(open("memory:", SimMachine::new(1))), ErrorKind::InvalidArgument);
    for url in ["memory:?data_limit=1MiB", "hybridlog:?memory=1MiB&page=16KiB&keyspaces=48"] {
        assert_eq!(refusal(Case::open(url, SimMachine::new(1))), ErrorKind::Unsupported, "{url}");
    }
}

/// Covers the key `covered`, and records its calls.
struct Recorder(Arc<Mutex<Vec<&'static str>>>);

impl CommitHook for Recorder {
    fn name(&self) -> &str {
        "recorder"
    }

    fn covers(&self, _: KeyspaceId, key: &[u8]) -> bool {
        self.0.lock().unwrap().push("covers");
        key == b"covered"
    }

    async fn prepare(&self, _: &mut Commit<'_>, _: &mut HookWrites) -> Result<()> {
        self.0.lock().unwrap().push("prepare");
        Ok(())
    }
}

/// Such a store has no list of hooks, so a write that looked at it would panic.
#[test]
fn no_write_looks_for_hooks_in_a_store_without_any() {
    let mut case = Case::open("memory:", SimMachine::new(1));
    case.store = case.store.with_paged_strings();
    case.store.register_type(Tagged).unwrap();
    for number in 0..STEPS {
        case.run(async |db| step(db, number).await).unwrap();
    }
}

#[test]
fn a_write_of_another_key_asks_the_hook_once_and_takes_no_overlay() {
    let calls = Arc::default();
    let mut case = Case::open("memory:", SimMachine::new(1));
    case.host.wait(case.store.register_hook(Recorder(Arc::clone(&calls)))).unwrap();
    let take_calls = || std::mem::take(&mut *calls.lock().unwrap());
    case.run(async |db| db.set(b"string", b"1", None).await).unwrap();
    assert_eq!(take_calls(), ["covers"]);
    case.run(async |db| db.list_push(b"list", End::Back, &[b"a", b"b"], false).await).unwrap();
    assert_eq!(take_calls(), ["covers"]);
    case.run(async |db| db.set(b"covered", b"1", None).await).unwrap();
    assert_eq!(take_calls().last(), Some(&"prepare"));
}
