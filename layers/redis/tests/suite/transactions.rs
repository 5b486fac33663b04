//! Long and large transactions: what they see, what they hold, and what a crash leaves of them.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferrokit_engine::{Direction, Entry, KeyRange, KeyspaceId, ScanLimits};
use ferrokit_redis::sets::SetOperation;
use ferrokit_redis::sort::SortOptions;
use ferrokit_redis::sorted_sets::{Combination, Interval, Selection};
use ferrokit_redis::{ClientId, Db, End, KeySet, Store, Tally, Transaction, Value};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

const HYBRIDLOG: &str = "hybridlog:data?memory=4MiB&page=64KiB";
const LSM: &str = "lsm:data?memtable=64KiB&exact_len=true";
const PAGES: KeyspaceId = KeyspaceId(16);

struct Case {
    store: Store,
    host: Host,
    machine: SimMachine,
}

impl Case {
    fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        let store = Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env);
        Self { store, host, machine }
    }

    /// Runs commands, and waits until they are durable.
    fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> T) -> T {
        let mut tally = Tally::default();
        let mut db = self.store.db(KeyspaceId(0), ClientId(0), &mut tally);
        let answer = self.host.wait(commands(&mut db));
        self.host.wait(self.store.committed(tally.ticket)).unwrap();
        answer
    }

    /// Runs commands as a script does, and returns their open transaction.
    fn begin(&self, commands: impl AsyncFnOnce(&mut Db<'_>)) -> Transaction<'_> {
        let mut transaction = self.host.wait(Transaction::begin(&self.store, KeySet::all()));
        transaction.overlay().freeze_time(self.store.now());
        self.run(async |db| {
            commands(&mut db.at(KeyspaceId(0)).inside(transaction.overlay())).await
        });
        transaction
    }

    fn commit(&self, transaction: Transaction<'_>) -> ferrokit_redis::Result<()> {
        self.run(async |db| transaction.commit(ClientId(0), db.tally()).await)
    }

    fn pages(&self) -> usize {
        self.run(async |db| keys(&mut db.at(PAGES)).await.len())
    }

    fn reclaim(&self) {
        (0..3).for_each(|_| self.host.wait(self.store.run_expiry_cycle(100)).unwrap());
    }
}

async fn keys(db: &mut Db<'_>) -> Vec<Vec<u8>> {
    db.keys(b"*", usize::MAX).await.unwrap().unwrap().into_iter().map(Vec::from).collect()
}

/// Members of 400 bytes.
fn members(numbers: std::ops::Range<usize>) -> Vec<Vec<u8>> {
    numbers.map(|number| format!("{number:0400}").into_bytes()).collect()
}

async fn add(db: &mut Db<'_>, key: &[u8], members: &[Vec<u8>]) {
    for members in members.chunks(500) {
        db.set_add(key, &members.iter().map(Vec::as_slice).collect::<Vec<_>>()).await.unwrap();
    }
}

fn string_of(entry: Entry<'_>) -> Vec<u8> {
    Value::decode(entry.value).as_string().unwrap().to_vec()
}

/// Compares every way to read a whole database with the model.
async fn assert_shows(db: &mut Db<'_>, model: &BTreeMap<Vec<u8>, Vec<u8>>) {
    let expected: Vec<_> = model.clone().into_iter().collect();
    assert_eq!(db.len().await.unwrap().entries, model.len() as u64);
    assert!(keys(db).await.iter().eq(model.keys()));
    let random = db.random_key().await.unwrap();
    assert!(random.map_or(model.is_empty(), |key| model.contains_key(&key)));

    let mut listed = Vec::new();
    let mut keep = |key: &[u8], it: Entry<'_>| listed.push((key.to_vec(), string_of(it)));
    let mut cursor = db.list(0, 3, &mut keep).await.unwrap();
    while cursor != 0 {
        cursor = db.list(cursor, 3, &mut keep).await.unwrap();
    }
    listed.sort();
    assert!(listed == expected);

    let mut rest = db.store().engine().as_ordered().map(|_| KeyRange::ALL);
    while let Some(range) = rest {
        let mut check = |key: &[u8], it: Entry<'_>| {
            assert!(listed.pop() == Some((key.to_vec(), string_of(it))));
        };
        let limits = ScanLimits::entries(2);
        let scanned = db.scan(&range, Direction::Backward, limits, &mut check).await.unwrap();
        assert!(scanned.visited <= 2);
        rest = scanned.rest;
        assert!(rest.is_some() || listed.is_empty());
    }
}

#[test]
fn a_transaction_sees_its_writes_in_whole_databases_and_writes_nothing_early() {
    for url in [HYBRIDLOG, LSM, "memory:"] {
        let case = Case::open(url, SimMachine::new(1));
        let mut model = BTreeMap::new();
        for round in 0..8 {
            let mut changed = model.clone();
            let transaction = case.begin(async |db| {
                for _ in 0..25 {
                    let random = case.host.env.random.next_u64();
                    let key = vec![b'a' + (random >> 32) as u8 % 12];
                    match random % 16 {
                        0 => {
                            db.flush().await.unwrap();
                            changed.clear();
                        }
                        1..5 => {
                            db.delete(&[&key]).await.unwrap();
                            changed.remove(&key);
                        }
                        _ => {
                            db.append(&key, &[b'0' + round; 300]).await.unwrap();
                            changed.entry(key).or_insert(Vec::new()).extend([b'0' + round; 300]);
                        }
                    }
                    assert_shows(db, &changed).await;
                }
            });
            case.run(async |db| assert_shows(db, &model).await);
            if round % 4 != 3 {
                case.commit(transaction).unwrap();
                model = changed;
            }
        }
    }
}

#[test]
fn an_edit_of_a_long_value_that_expires_soon_logs_only_the_edit() {
    for url in ["hybridlog:data?memory=64MiB&page=1MiB", "lsm:data"] {
        let case = Case::open(url, SimMachine::new(1));
        let at = case.store.now().plus(30_000);
        case.run(async |db| db.set(b"k", &[1; 200_000], Some(at)).await.unwrap());
        let bytes = case.machine.used_bytes();
        for _ in 0..100 {
            case.commit(case.begin(async |db| _ = db.append(b"k", b"x").await.unwrap())).unwrap();
        }
        assert!(case.machine.used_bytes().saturating_sub(bytes) < 5_000_000, "{url}");
    }
}

#[test]
fn long_values_outlive_their_expiry_in_a_transaction_that_has_used_them() {
    for url in [HYBRIDLOG, LSM] {
        let case = Case::open(url, SimMachine::new(1));
        let start = case.store.now();
        for key in [&b"read"[..], b"edited", b"kept"] {
            case.run(async |db| db.set(key, &[1; 9000], Some(start.plus(3000))).await.unwrap());
        }
        let transaction = case.begin(async |db| {
            db.strlen(b"read").await.unwrap();
            db.append(b"edited", b"x").await.unwrap();
            db.persist(b"kept").await.unwrap();
            for _ in 0..10 {
                case.machine.clock().advance(Duration::from_millis(500));
                db.maintain_transaction().await.unwrap();
            }
            assert_eq!(db.now(), start);
            assert_eq!(db.strlen(b"read").await.unwrap(), 9000);
            assert_eq!(db.append(b"edited", b"x").await.unwrap(), 9002);
            assert_eq!(keys(db).await.len(), 3);
        });
        case.commit(transaction).unwrap();
        assert_eq!(case.run(keys), [b"kept"]);
        assert_eq!(case.run(async |db| db.strlen(b"kept").await.unwrap()), 9000);
    }
}

#[test]
fn a_new_collection_leaves_a_growing_transaction_and_is_whole_or_absent() {
    for url in [HYBRIDLOG, LSM] {
        let case = Case::open(url, SimMachine::new(1));
        let fill = async |db: &mut Db<'_>| {
            for _ in 0..60 {
                db.list_push(b"list", End::Back, &[&[7; 50_000]], false).await.unwrap();
                db.maintain_transaction().await.unwrap();
            }
        };
        let transaction = case.begin(fill);
        assert!(case.pages() > 10, "{url}");
        case.reclaim();
        drop(transaction);
        case.reclaim();
        assert_eq!(case.pages(), 0, "{url}");

        let transaction = case.begin(fill);
        case.reclaim();
        case.commit(transaction).unwrap();
        case.reclaim();
        let case = Case::open(url, case.machine.crash(CrashMode::DropUnsynced));
        assert!(case.run(async |db| db.peek_contents(b"list").await.unwrap()).is_some());
        assert_eq!(case.run(async |db| db.list_len(b"list").await.unwrap()), 60);
    }
}

#[test]
fn results_larger_than_memory_are_written_ahead() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    case.run(async |db| add(db, b"a", &members(0..6000)).await);
    case.run(async |db| add(db, b"b", &members(5000..7000)).await);
    // A list packs more members into a page than a set does.
    case.run(async |db| add(db, b"large", &members(0..12_000)).await);
    let pages = case.pages();
    let both: &[&[u8]] = &[b"a", b"b"];
    let union = Combination::from(SetOperation::Union);
    for command in 0..4 {
        let transaction = case.begin(async |db| {
            match command {
                0 => db.set_combine_into(SetOperation::Union, both, b"to").await.map(drop),
                1 => db.sorted_set_combine_into(&union, both, b"to").await.map(drop),
                2 => db.copy(b"a", (KeyspaceId(0), b"to"), true).await.map(drop),
                _ => db.sort_into(b"large", &SortOptions::default(), b"to").await.map(drop),
            }
            .unwrap();
        });
        assert!(case.pages() > pages + 500, "command {command}");
        drop(transaction);
        case.reclaim();
        assert_eq!(case.pages(), pages, "command {command}");
    }
}

#[test]
fn a_long_result_that_fits_into_memory_is_not_copied_into_the_transaction() {
    let case = Case::open("memory:", SimMachine::new(1));
    case.run(async |db| add(db, b"a", &members(0..7000)).await);
    let pages = case.pages();
    let transaction = case.begin(async |db| {
        db.set_combine_into(SetOperation::Union, &[b"a"], b"to").await.unwrap();
    });
    assert!(case.pages() > pages + 500);
    drop(transaction);
    case.reclaim();
    assert_eq!(case.pages(), pages);
}

#[test]
fn results_larger_than_memory_are_right() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let both: &[&[u8]] = &[b"a", b"b"];
    case.run(async |db| {
        add(db, b"a", &members(0..4000)).await;
        add(db, b"b", &members(3000..6000)).await;
        for (operation, numbers, destination) in [
            (SetOperation::Intersection, 3000..4000, &b"to"[..]),
            (SetOperation::Difference, 0..3000, b"to"),
            (SetOperation::Union, 0..6000, b"a"),
        ] {
            let combination = Combination::from(operation);
            db.sorted_set_combine_into(&combination, both, b"sorted").await.unwrap();
            let stored = db.sorted_set_combine(&combination, &[b"sorted"]).await.unwrap();
            assert_eq!(stored.len(), numbers.len());
            let selection = Selection::all(Interval::Ranks(1, -1), End::Front);
            db.sorted_set_range_into(b"sorted", selection, b"sorted").await.unwrap();
            assert!(
                stored[1..] == db.sorted_set_combine(&combination, &[b"sorted"]).await.unwrap()
            );
            assert!(stored == db.sorted_set_combine(&combination, both).await.unwrap());

            let len = db.set_combine_into(operation, both, destination).await.unwrap();
            assert_eq!(len, numbers.len());
            let mut stored = BTreeSet::new();
            let mut keep = |member: &[u8]| _ = stored.insert(member.to_vec());
            db.set_scan(destination, 0, usize::MAX, &mut keep).await.unwrap();
            assert!(stored.into_iter().eq(members(numbers)));
        }
    });
}

#[test]
fn a_difference_reads_each_set_once() {
    let case = Case::open(LSM, SimMachine::new(1));
    let all: Vec<Vec<u8>> = (0..6000).map(|number| format!("m{number:020}").into_bytes()).collect();
    let names: Vec<[u8; 1]> = (0..21).map(|number| [b'a' + number]).collect();
    case.run(async |db| add(db, &names[0], &all[..2000]).await);
    for (name, members) in names[1..].iter().zip(all[1900..].chunks(200)) {
        case.run(async |db| add(db, name, members).await);
    }
    let names: Vec<&[u8]> = names.iter().map(|name| &name[..]).collect();
    let pages = case.pages() as u64;
    let reads = || {
        let stats = case.store.engine().stats();
        stats.get("cache_hits").unwrap() + stats.get("cache_misses").unwrap()
    };
    let before = reads();
    case.run(async |db| {
        let difference = SetOperation::Difference;
        assert_eq!(db.set_combine(difference, &names, usize::MAX).await.unwrap().len(), 1900);
        assert_eq!(db.sorted_set_combine(&difference.into(), &names).await.unwrap().len(), 1900);
    });
    let reads = reads() - before;
    assert!((1..4 * pages).contains(&reads), "{reads} reads of {pages} pages");
}
