//! What a store tells a replicator, and what it refuses.

use std::sync::{Arc, Mutex};

use ferrokit_engine::{KeyspaceId, KvEngineExt, UnixMillis, WriteBatch, block_on};
use ferrokit_redis::changes::{Change, Changes, Item, Tap};
use ferrokit_redis::decimal::Number;
use ferrokit_redis::keyspaces::{POSITIONS, REGION, REGION_RECORD_KEY, SHADOWS, side_key};
use ferrokit_redis::shared::{Boxed, Commit, Replicator, SharedKeys};
use ferrokit_redis::strings::BoundedIncrement;
use ferrokit_redis::transfer::Selection;
use ferrokit_redis::{
    ClientId, CombinedWrite, Db, EvictionPolicy, Expiry, KeySet, Result, SetOptions, Store, Tally,
    Transaction, rdb,
};
use ferrokit_storage::sim::SimMachine;

const DATABASE: KeyspaceId = KeyspaceId(0);
const LATER: UnixMillis = UnixMillis(1 << 44);

/// Keeps a line for each change. As a replicator it shares the keys that begin with `s`.
#[derive(Default)]
struct Reader(Mutex<Vec<String>>);

impl Reader {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

impl Tap for Reader {
    fn committed(&self, changes: Changes<'_>, _: Option<u64>) {
        self.0.lock().unwrap().extend(changes.map(line_of));
    }

    fn lost(&self) {
        self.0.lock().unwrap().push("lost".into());
    }
}

impl Replicator for Reader {
    fn shared_keys(&self) -> SharedKeys {
        SharedKeys { databases: 1, prefixes: vec![b"s".into()] }
    }

    fn writer(&self) -> u64 {
        1
    }

    fn capture<'a>(&'a self, commit: Commit<'a>, _: &'a mut WriteBatch) -> Boxed<'a, Option<u64>> {
        self.committed(commit.changes, None);
        Box::pin(async { Ok(None) })
    }

    fn end(&self, _: u64, _: bool) {}
}

fn line_of(change: Change<'_>) -> String {
    let text = |bytes: &[u8]| bytes[..bytes.len().min(4)].escape_ascii().to_string();
    let mut words = vec![change.command.to_owned(), text(change.key)];
    words.extend(change.items().map(|item| match item {
        Item::Increment(it) => format!("{}+{}", text(it.old.unwrap_or_default()), text(it.amount)),
        Item::Unchanged(name, _) => format!("again:{}", text(name)),
        Item::Put(name, it) | Item::Scored(name, it) => format!("{}={}", text(name), text(it)),
        Item::Value(it) | Item::Added(it) | Item::Removed(it) => text(it),
        other => format!("{other:?}"),
    }));
    let tells_absence = change.command != "set" || !change.hints.sets_lifetime;
    words.extend((tells_absence && change.hints.was_absent).then(|| "absent".into()));
    words.extend(change.hints.sets_lifetime.then(|| "lifetime".into()));
    words.extend(change.hints.is_emptied.then(|| "emptied".into()));
    words.join(" ")
}

fn plain_store() -> Store {
    let host = SimMachine::new(1).host();
    Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env)
}

fn shared_store() -> (Store, Arc<Reader>) {
    let store = plain_store();
    let replicator = Arc::new(Reader::default());
    block_on(store.set_replicator(Some(replicator.clone()))).unwrap();
    (store, replicator)
}

fn tap(store: &Store) -> Arc<Reader> {
    let tap = Arc::new(Reader::default());
    block_on(store.set_tap(Some(tap.clone()))).unwrap();
    tap
}

fn run<T>(store: &Store, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
    block_on(commands(&mut store.db(DATABASE, ClientId(0), &mut Tally::default())))
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T>) {
    let text = outcome.err().unwrap().into_text();
    assert!(text.starts_with("NOMERGE "), "{text}");
}

fn write_all_kinds<'a>(db: &'a mut Db<'_>) -> Boxed<'a, ()> {
    Box::pin(async move {
        let keeping = SetOptions { expiry: Expiry::Keep, ..SetOptions::default() };
        let getting = SetOptions { gets: true, ..SetOptions::default() };
        let bounded = BoundedIncrement {
            delta: 9,
            lower: None,
            upper: Some(7),
            saturates: true,
            expiry: Expiry::At(LATER),
            keeps_expiry: false,
        };
        db.set_many(&[(b"sa", b"1"), (b"own", b"2")], false).await?;
        db.set_with(b"sa", b"2", &keeping, |_| {}).await?;
        db.set_with(b"sa", b"3", &getting, |_| {}).await?;
        db.append(b"sa", b"0").await?;
        db.incr_by(b"sn", 5).await?;
        db.incr_within(b"sn", bounded).await?;
        db.incr_by_float(b"sn", Number::parse(b".5").unwrap()).await?;
        db.hash_set(b"sh", &[(b"f", b"1")]).await?;
        db.hash_set(b"sh", &[(b"f", b"1")]).await?;
        db.hash_incr_by(b"sh", b"f", -3).await?;
        db.hash_remove(b"sh", &[b"f"]).await?;
        db.set_add(b"ss", &[b"a", b"a", b"b"]).await?;
        db.set_add(b"ss", &[b"a"]).await?;
        db.sorted_set_incr_by(b"sz", b"m", 2.0, Default::default()).await?;
        db.sorted_set_incr_by(b"sz", b"m", 0.0, Default::default()).await?;
        db.sorted_set_add(b"sz", &[(b"m", 2.0)], Default::default()).await?;
        db.pf_add(b"sp", &[]).await?;
        db.pf_add(b"sp", &[b"a"]).await.map(drop)
    })
}

const ALL_KINDS: &[&str] = &[
    "set sa 1 lifetime",
    "set sa 2",
    "set sa 3 lifetime",
    "set sa 30",
    "set sn +5 5 absent",
    "set sn 5+2 7 lifetime",
    "set sn 7+0.5 7.5",
    "hset sh f=1 absent",
    "hset sh f=1",
    "hset sh 1+-3 f=-2",
    "hdel sh f",
    "del sh emptied",
    "sadd ss a again:a b absent",
    "sadd ss again:a",
    "zadd sz +2 m=2 absent",
    "zadd sz 2+0 again:m",
    "zadd sz again:m",
    "set sp + HYLL absent",
    r"set sp HYLL+1\xa7\x02 HYLL",
];

#[test]
fn only_the_replicator_gets_the_hidden_parts_on_each_route() {
    let plain = plain_store();
    let plain_tap = tap(&plain);
    run(&plain, async |db| write_all_kinds(db).await).unwrap();
    let visible = plain_tap.take();
    for (is_atomic, has_tap) in [(false, false), (false, true), (true, false), (true, true)] {
        let (store, replicator) = shared_store();
        let tap = has_tap.then(|| tap(&store));
        let written = run(&store, async |db| {
            if !is_atomic {
                return write_all_kinds(db).await;
            }
            let mut scope = db.begin(KeySet::all()).await;
            write_all_kinds(&mut db.within(&mut scope)).await?;
            db.commit(scope).await
        });
        written.unwrap();
        assert_eq!(replicator.take(), ALL_KINDS, "{is_atomic} {has_tap}");
        tap.into_iter().for_each(|tap| assert_eq!(tap.take(), visible));
    }
}

#[test]
fn a_combined_write_keeps_additions_that_change_nothing() {
    let (store, replicator) = shared_store();
    let mut combined = CombinedWrite::default();
    for _ in 0..3 {
        let mut tally = Tally::default();
        let mut db = store.db(DATABASE, ClientId(0), &mut tally).combining(&mut combined);
        block_on(db.set_add(b"ss", &[b"a"])).unwrap();
    }
    assert_eq!(replicator.take(), ["sadd ss a absent"]);
    _ = block_on(combined.commit(&store, ClientId(0)));
    assert_eq!(replicator.take(), ["sadd ss again:a"; 2]);
}

#[test]
fn a_rename_repeats_its_value_and_a_count_writes_nothing() {
    let (store, replicator) = shared_store();
    run(&store, async |db| write_all_kinds(db).await).unwrap();
    replicator.take();
    run(&store, async |db| db.pf_count(&[b"sp"]).await).unwrap();
    run(&store, async |db| db.rename(b"sz", b"ss", false).await).unwrap();
    assert_eq!(replicator.take(), ["del sz", "zadd ss m=2 lifetime"]);
}

#[test]
fn a_join_reaches_the_tap_and_not_the_replicator() {
    let (store, replicator) = shared_store();
    let tap = tap(&store);
    let mut tally = Tally::default();
    let mut join = block_on(Transaction::begin_join(&store, KeySet::all()));
    let mut db = store.db(DATABASE, ClientId(0), &mut tally).inside(join.overlay());
    block_on(db.incr_by(b"sn", 1)).unwrap();
    join.add_beside(WriteBatch::new().put(SHADOWS, b"name", b"", None));
    block_on(join.commit(ClientId(0), &mut tally)).unwrap();
    assert_eq!(tap.take(), ["set sn 1"]);
    assert!(replicator.take().is_empty());
    assert!(block_on(store.engine().contains(SHADOWS, b"name")).unwrap());
}

#[test]
fn a_refused_command_leaves_its_transaction_alone() {
    let (store, replicator) = shared_store();
    let committed = run(&store, async |outside| {
        let mut scope = outside.begin(KeySet::all()).await;
        let mut db = outside.within(&mut scope);
        db.hash_set(b"sh", &[(b"f", b"1")]).await?;
        db.array_set(b"array", 0, &[b"1"]).await?;
        db.at(KeyspaceId(1)).flush().await?;
        assert_refused(db.array_set(b"sa", 0, &[b"1"]).await);
        assert_refused(db.rename(b"array", b"sa", false).await);
        assert_refused(db.flush().await);
        assert_refused(db.swap(KeyspaceId(1), DATABASE).await);
        outside.commit(scope).await
    });
    committed.unwrap();
    assert_eq!(replicator.take(), ["hset sh f=1 absent"]);
    assert_eq!(store.refused_shared_writes(), 4);
}

#[test]
fn the_data_of_a_region_take_no_write_without_a_replicator() {
    let store = plain_store();
    block_on(store.write_beside(WriteBatch::new().put(REGION, REGION_RECORD_KEY, b"", None)))
        .unwrap();
    block_on(store.open_feeds()).unwrap();
    assert_refused(run(&store, async |db| db.set(b"a", b"1", None).await));
    assert_refused(run(&store, async |db| db.incr_by(b"a", 1).await));
    assert_refused(run(&store, async |db| db.append(b"a", b"1").await));
    assert_refused(run(&store, async |db| db.set_add(b"a", &[b"1"]).await));
    assert_refused(block_on(rdb::begin_load(&store)));
    assert_refused(block_on(store.bypass_feeds()));
    block_on(store.forget_region()).unwrap();
    assert_eq!(block_on(store.export_region()).unwrap(), None);
    assert_eq!(run(&store, async |db| db.incr_by(b"a", 1).await).unwrap(), 1);
}

#[test]
fn eviction_takes_all_local_keys_and_then_ends() {
    let (store, replicator) = shared_store();
    for key in (0..200).map(|it| [b's', it]).chain((0..9).map(|it| [b'l', it])) {
        run(&store, async |db| db.set(&key, b"1", None).await).unwrap();
    }
    replicator.take();
    let evict = || block_on(store.evict_one(EvictionPolicy::AllKeysLru, 5, &mut Tally::default()));
    assert_eq!((0..300).take_while(|_| evict().unwrap()).count(), 9);
    assert!(replicator.take().is_empty());
}

#[test]
fn a_purge_removes_the_entries_beside_its_keys_unseen() {
    let (store, replicator) = shared_store();
    run(&store, async |db| db.set(b"sa", b"1", None).await).unwrap();
    replicator.take();
    let mut batch = WriteBatch::new();
    for (keyspace, key) in [(POSITIONS, b"sa"), (SHADOWS, b"sb"), (SHADOWS, b"sc")] {
        batch.put(keyspace, &side_key(DATABASE, key, b"part"), b"", None);
    }
    block_on(store.write_beside(&batch)).unwrap();
    let moved: Selection = Arc::new(|key| key != b"sc");
    block_on(store.remove_beside_moved(&moved)).unwrap();
    block_on(store.remove_moved(&[b"sa".as_slice().into()], &mut Tally::default())).unwrap();
    let count = |keyspace| block_on(store.engine().keyspace_len(keyspace)).unwrap().entries;
    assert_eq!([DATABASE, POSITIONS, SHADOWS].map(count), [0, 0, 1]);
    assert!(replicator.take().is_empty());
}
