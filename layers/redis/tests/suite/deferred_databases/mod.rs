//! Transactions that swap databases, flush large ones or change libraries are whole or absent.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod interrupted;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Waker};

use ferrokit_engine::{Entry, KeyspaceId, KvEngineExt, PartitionId};
use ferrokit_primitives::pace::pausing_waker;
use ferrokit_redis::{
    ClientId, Db, End, KeySet, ManyVisitor, Result, Store, Tally, Transaction, WatchList,
};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use self::interrupted::{Interrupted, Interruption};

/// Their batches are small, so that a few keys make a large database.
const HYBRIDLOG: &str = "hybridlog:data?memory=256KiB&page=16KiB";
const LSM: &str = "lsm:data?value_max=64KiB&exact_len=true";
const DATABASES: [KeyspaceId; 3] = [KeyspaceId(0), KeyspaceId(1), KeyspaceId(2)];
const RECORDS: KeyspaceId = KeyspaceId(19);

/// The stored values of each database.
type State = [BTreeMap<Vec<u8>, Vec<u8>>; 3];

struct Case {
    store: Store,
    host: Host,
    machine: SimMachine,
}

impl Case {
    fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        let store = Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env);
        host.wait(store.finish_interrupted_commit()).unwrap();
        Self { store, host, machine }
    }

    fn interrupted(self, interruption: Interruption, writes: usize) -> Self {
        let inner = Arc::clone(self.store.engine());
        let engine = Interrupted { inner, interruption, writes_left: writes.into() };
        Self { store: Store::new(Arc::new(engine), &self.host.env), ..self }
    }

    fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let mut db = self.store.db(DATABASES[0], ClientId(0), &mut tally);
        let answer = self.host.wait(commands(&mut db))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    /// Runs commands as EXEC does.
    fn exec(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<()>) -> Result<()> {
        self.run(async |db| {
            let mut transaction = Transaction::begin(&self.store, KeySet::all()).await;
            transaction.overlay().freeze_time(self.store.now());
            transaction.overlay().defer_database_changes();
            commands(&mut db.at(DATABASES[0]).inside(transaction.overlay())).await?;
            transaction.commit(ClientId(0), db.tally()).await
        })
    }

    fn state(&self) -> State {
        self.run(state).unwrap()
    }

    fn assert_nothing_left(&self) {
        let engine = self.store.engine();
        assert_eq!(self.host.wait(engine.get(RECORDS, b"intent")).unwrap(), None);
        for spare in (32..48).map(KeyspaceId) {
            assert_eq!(self.host.wait(engine.keyspace_len(spare)).unwrap().entries, 0);
        }
    }
}

/// Reads the databases by a scan, and compares that with their lengths and with reads of their keys.
async fn state(db: &mut Db<'_>) -> Result<State> {
    let mut state = State::default();
    for (database, entries) in DATABASES.into_iter().zip(&mut state) {
        let mut db = db.at(database);
        let mut keep = |key: &[u8], it: Entry<'_>| _ = entries.insert(key.into(), it.value.into());
        let mut cursor = db.list(0, 100, &mut keep).await?;
        while cursor != 0 {
            cursor = db.list(cursor, 100, &mut keep).await?;
        }
        assert_eq!(db.len().await?.entries, entries.len() as u64);
        for (key, value) in entries.iter() {
            assert!(db.peek(key, &mut |entry| assert!(entry.value == value)).await?);
        }
    }
    Ok(state)
}

#[test]
fn a_transaction_sees_its_swaps_and_flushes_and_others_see_them_after_its_commit() {
    for url in [HYBRIDLOG, LSM, "memory:", "mvcc+memory:"] {
        let case = Case::open(url, SimMachine::new(1));
        let random = |below: usize| case.host.env.random.next_u64() as usize % below;
        let mut model = State::default();
        for round in 0..12 {
            let mut changed = model.clone();
            let outcome = case.exec(async |db| {
                for _ in 0..12 {
                    let [a, b] = [random(3), random(3)];
                    let mut db = db.at(DATABASES[a]);
                    let key = vec![b'a' + random(4) as u8];
                    match random(12) {
                        0 => db.flush().await.map(|()| changed[a].clear())?,
                        1..4 => db
                            .swap(DATABASES[a], DATABASES[b])
                            .await
                            .map(|()| changed.swap(a, b))?,
                        4 => db.delete(&[&key]).await.map(|_| _ = changed[a].remove(&key))?,
                        _ => {
                            db.append(&key, &[b'A' + round; 1100]).await?;
                            changed[a].entry(key).or_default().extend([b'A' + round; 1100]);
                        }
                    }
                    assert!(state(&mut db).await? == changed, "{url}");
                }
                let mut tally = Tally::default();
                assert!(
                    state(&mut case.store.db(DATABASES[0], ClientId(0), &mut tally)).await?
                        == model
                );
                if round % 4 == 3 { Err(ferrokit_redis::Refusal::SYNTAX) } else { Ok(()) }
            });
            model = if outcome.is_ok() { changed } else { model };
            assert!(case.state() == model, "{url}");
            case.assert_nothing_left();
        }
    }
}

/// Makes the first database so large that the deletes of its keys fit into no transaction.
async fn fill(db: &mut Db<'_>) -> Result<()> {
    let limits = db.store().engine().capabilities();
    let key_bytes = limits.max_key_bytes.min(2000);
    for number in 0..=limits.max_batch_bytes / 4 / key_bytes {
        db.set(format!("{number:0key_bytes$}").as_bytes(), b"old", None).await?;
    }
    db.at(DATABASES[1]).set(b"one", b"1", None).await?;
    db.at(DATABASES[2]).set(b"two", b"2", None).await
}

async fn change(db: &mut Db<'_>) -> Result<()> {
    db.set(b"flushed", b"", None).await?;
    db.at(DATABASES[1]).append(b"one", b"!").await?;
    db.flush().await?;
    db.set_libraries(&[b"code"]).await?;
    db.list_push(b"list", End::Back, &[&[7; 500][..]; 40], false).await?;
    db.swap(DATABASES[0], DATABASES[1]).await?;
    db.swap(DATABASES[0], DATABASES[2]).await?;
    db.set(b"last", b"", None).await?;
    assert_changed(&state(db).await?);
    Ok(())
}

#[track_caller]
fn assert_changed(state: &State) {
    let keys = state.each_ref().map(|it| it.keys().cloned().collect::<Vec<_>>().concat());
    assert_eq!(keys, [&b"lasttwo"[..], b"list", b"one"]);
    assert!(state[2][&b"one"[..]].ends_with(b"1!"));
}

/// Opens the store after a crash, and returns whether it has the [`change`]. If not, it is as `before`.
fn has_change(url: &str, machine: SimMachine, before: &State) -> bool {
    let case = Case::open(url, machine);
    case.host.wait(case.store.run_expiry_cycle(100)).unwrap();
    case.assert_nothing_left();
    if case.host.wait(case.store.libraries()).unwrap().is_empty() {
        assert!(case.state() == *before);
        return false;
    }
    assert_changed(&case.state());
    let mut elements = 0;
    let read = async |db: &mut Db<'_>| {
        db.at(DATABASES[1]).list_range(b"list", 0, -1, |_| elements += 1).await
    };
    case.run(read).unwrap();
    assert_eq!(elements, 40);
    true
}

#[test]
fn a_crash_leaves_the_whole_transaction_or_nothing() {
    for io in 0.. {
        let case = Case::open(HYBRIDLOG, SimMachine::new(1));
        case.run(fill).unwrap();
        let before = case.state();
        case.machine.crash_at(case.machine.io_count() + io);
        let is_done = case.exec(change).is_ok();
        let is_kept = has_change(HYBRIDLOG, case.machine.crash(CrashMode::Random(io)), &before);
        if is_done {
            assert!(is_kept);
            break;
        }
    }
}

#[test]
fn an_opening_finishes_a_commit_that_stopped_at_any_step() {
    for url in [HYBRIDLOG, LSM] {
        let filled = Case::open(url, SimMachine::new(1));
        filled.run(fill).unwrap();
        let before = filled.state();
        filled.host.wait(filled.store.engine().close()).unwrap();
        let mut finished_by_opening = 0;
        for writes in 0.. {
            println!("{url}, after {writes} writes");
            let machine = filled.machine.crash(CrashMode::KeepAll);
            let case = Case::open(url, machine).interrupted(Interruption::Failure, writes);
            if case.exec(change).is_ok() {
                break;
            }
            let takes_writes = case.run(async |db| db.delete(&[b"absent"]).await).is_ok();
            let is_kept = has_change(url, case.machine.crash(CrashMode::ProcessKill), &before);
            assert_eq!(is_kept, !takes_writes);
            finished_by_opening += usize::from(is_kept);
        }
        assert!(finished_by_opening > 5);
    }
}

#[test]
fn no_other_tenant_writes_after_half_a_commit_of_one() {
    let mut halves = 0;
    for writes in 0.. {
        let case = Case::open(HYBRIDLOG, SimMachine::new(1));
        let mut case = case.interrupted(Interruption::Failure, writes);
        let tenant = case.store.on_partition(PartitionId::new(3).unwrap()).unwrap();
        let whole = std::mem::replace(&mut case.store, tenant);
        let swap = async |db: &mut Db<'_>| {
            db.set(b"k", b"v", None).await?;
            db.swap(DATABASES[0], DATABASES[1]).await
        };
        if case.exec(swap).is_ok() {
            break;
        }
        case.store = whole;
        let takes_writes = case.run(async |db| db.set(b"other", b"v", None).await).is_ok();
        let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::ProcessKill));
        let unfinished = case.host.wait(case.store.partitions_within_commit()).unwrap();
        assert_eq!(takes_writes, unfinished.is_empty(), "after {writes} writes");
        halves += unfinished.len();
    }
    assert!(halves > 1);
}

/// The ways in which a reader reaches the engine.
enum Read {
    Get,
    Length,
    Each,
    Keys,
    Size,
}

struct NoVisitor;

impl ManyVisitor for NoVisitor {
    fn restart(&mut self) {}
    fn visit(&mut self, _: usize, _: Entry<'_>) {}
}

impl Read {
    async fn finds_key(self, store: &Store, database: KeyspaceId) -> Result<bool> {
        let mut tally = Tally::default();
        let mut db = store.db(database, ClientId(0), &mut tally);
        Ok(match self {
            Self::Get => db.get(b"k", |_| {}).await?,
            Self::Length => db.strlen(b"k").await? == 1,
            Self::Each => db.read_each(&[b"k"], &mut NoVisitor).await? == 1,
            Self::Keys => db.keys(b"*", usize::MAX).await?.is_some_and(|keys| keys.len() == 1),
            Self::Size => db.len().await?.entries == 1,
        })
    }
}

#[test]
fn readers_wait_for_the_last_step_and_a_dropped_commit_is_finished() {
    for writes in 0..4 {
        let case = Case::open("memory:", SimMachine::new(1));
        case.run(async |db| db.set(b"k", b"v", None).await).unwrap();
        let case = case.interrupted(Interruption::Wait, writes);
        let mut transaction = case.host.wait(Transaction::begin(&case.store, KeySet::all()));
        transaction.overlay().defer_database_changes();
        let swap = async |db: &mut Db<'_>| {
            db.at(DATABASES[0]).inside(transaction.overlay()).swap(DATABASES[0], DATABASES[1]).await
        };
        case.run(swap).unwrap();
        let mut tally = Tally::default();
        let mut commit = Box::pin(transaction.commit(ClientId(0), &mut tally));
        assert!(commit.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let reads = [Read::Get, Read::Length, Read::Each, Read::Keys, Read::Size];
        let mut readers = reads.map(|read| Box::pin(read.finds_key(&case.store, DATABASES[1])));
        // A task with the no-op waker does not give way.
        let waker = pausing_waker();
        for reader in &mut readers {
            assert!(reader.as_mut().poll(&mut Context::from_waker(waker)).is_pending());
        }
        drop(commit);
        assert!(readers.into_iter().all(|reader| case.host.wait(reader).unwrap()));
        assert_eq!(case.state().map(|it| it.len()), [0, 1, 0]);
        case.assert_nothing_left();
    }
}

/// Each line of the fixture is one entry: its keyspace, and its key and value in hexadecimal. They are
/// what a crash has left of `SWAPDB 0 1`, a flush of database 1 and a write to it. Each paragraph is
/// the state after one more step.
#[test]
fn the_stored_form_of_an_unfinished_commit_is_read() {
    let bytes = |text: &str| -> Vec<u8> {
        let digits = text.as_bytes().chunks(2).map(|pair| str::from_utf8(pair).unwrap());
        digits.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
    };
    for entries in include_str!("intent-0.txt").split("\n\n") {
        let case = Case::open(HYBRIDLOG, SimMachine::new(1));
        for line in entries.lines() {
            let words: Vec<_> = line.split(' ').chain([""]).collect();
            let keyspace = KeyspaceId(words[0].parse().unwrap());
            let key = bytes(words[1]);
            let value = bytes(words[2]);
            case.host.wait(case.store.engine().set(keyspace, &key, &value)).unwrap();
        }
        case.host.wait(case.store.finish_interrupted_commit()).unwrap();
        let one = |key: &[u8]| BTreeMap::from([(key.to_vec(), b"v".to_vec())]);
        assert_eq!(case.state(), [one(b"b"), one(b"c"), BTreeMap::new()]);
        case.assert_nothing_left();
    }
}

#[test]
fn watches_see_the_keys_that_a_swap_brings_or_takes() {
    let case = Case::open("memory:", SimMachine::new(1));
    case.run(async |db| db.set(b"leaves", b"", None).await).unwrap();
    case.run(async |db| db.at(DATABASES[1]).set(b"comes", b"", None).await).unwrap();
    let watches = ["leaves", "comes", "written", "absent"].map(|key| {
        let mut list = WatchList::default();
        let watch = async |db: &mut Db<'_>| {
            case.store.watch(&mut list, DATABASES[0], key.as_bytes(), db.tally()).await
        };
        case.run(watch).unwrap();
        list
    });
    let swap = async |db: &mut Db<'_>| {
        db.swap(DATABASES[0], DATABASES[1]).await?;
        db.set(b"written", b"", None).await
    };
    case.exec(swap).unwrap();
    assert_eq!(watches.map(|it| it.is_touched(case.store.now())), [true, true, true, false]);
}

#[test]
fn the_refusal_of_a_large_transaction_says_what_was_written() {
    for (keyspaces, is_split) in [(48, false), (47, true)] {
        let case = Case::open(&format!("{HYBRIDLOG}&keyspaces={keyspaces}"), SimMachine::new(1));
        let refusal = case.exec(async |db| {
            db.set(b"first", b"", None).await?;
            db.swap(DATABASES[0], DATABASES[1]).await?;
            for number in 0_u32.. {
                db.set(&number.to_le_bytes(), &[7; 4000], None).await?;
                db.maintain_transaction().await?;
            }
            Ok(())
        });
        assert_eq!(refusal.unwrap_err().into_text().contains("Nothing was written;"), !is_split);
        assert_eq!(case.state().map(|it| it.len()), [0, usize::from(is_split), 0]);
    }
}

#[test]
fn deletes_of_a_transaction_do_not_make_an_estimate_zero() {
    let case = Case::open("lsm:data", SimMachine::new(1));
    for key in [b"a", b"b", b"c"] {
        case.run(async |db| db.set(key, b"v", None).await).unwrap();
    }
    // Each of these deletes lowers the engine's estimate.
    for key in [b"t", b"u"] {
        let set_and_delete = async |db: &mut Db<'_>| {
            db.set(key, b"v", None).await?;
            db.delete(&[key]).await.map(drop)
        };
        case.exec(set_and_delete).unwrap();
    }
    let count = async |db: &mut Db<'_>| {
        db.delete(&[b"c"]).await?;
        assert_ne!(db.len().await?.entries, 0);
        Ok(())
    };
    case.exec(count).unwrap();
}
