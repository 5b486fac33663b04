//! What a derived index relies on: followers and records.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::follow::Follower;
use ferrokit_redis::records::{self, Records};
use ferrokit_redis::{Db, KeySet, Result};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::collections::{Case, HYBRIDLOG, LSM};

const DB0: KeyspaceId = KeyspaceId(0);
const DB1: KeyspaceId = KeyspaceId(1);

fn follow(case: &Case) -> Follower {
    case.store.follow(DB0, vec![Box::from(*b"doc:")]).unwrap()
}

fn taken(follower: &Follower) -> Vec<String> {
    let keys = follower.take(usize::MAX).into_iter();
    let mut keys: Vec<String> = keys.map(|key| String::from_utf8(key.into()).unwrap()).collect();
    keys.sort();
    keys
}

fn one_record() -> Records {
    Records::from([(b"name".to_vec(), b"value".to_vec())])
}

async fn in_transaction(
    db: &mut Db<'_>,
    commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<()>,
) -> Result<()> {
    let mut scope = db.begin(KeySet::all()).await;
    commands(&mut db.within(&mut scope)).await?;
    db.commit(scope).await
}

#[test]
fn a_follower_gets_the_committed_keys_of_its_prefix_and_database() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let follower = follow(&case);
    case.run(async |db| {
        db.set(b"doc:a", b"1", None).await?;
        db.set(b"doc:a", b"2", None).await?;
        db.hash_set(b"doc:b", &[(b"field", b"1")]).await?;
        db.set(b"other", b"1", None).await?;
        db.at(DB1).set(b"doc:c", b"1", None).await
    })
    .unwrap();
    assert_eq!(taken(&follower), ["doc:a", "doc:b"]);

    let write = async |db: &mut Db<'_>| {
        db.set(b"doc:d", b"1", None).await?;
        assert_eq!(db.uncommitted_keys(), [Box::from(*b"doc:d")]);
        assert!(follower.is_idle());
        Ok(())
    };
    case.run(async |db| in_transaction(db, write).await).unwrap();
    assert_eq!(taken(&follower), ["doc:d"]);
}

#[test]
fn a_flush_or_a_swap_of_its_database_is_a_gap() {
    let case = Case::open(LSM, SimMachine::new(1));
    let follower = follow(&case);
    case.run(async |db| db.at(DB1).flush().await).unwrap();
    assert!(!follower.take_gap());
    case.run(async |db| db.swap(DB1, DB0).await).unwrap();
    assert!(follower.take_gap());
    case.run(async |db| in_transaction(db, async |db| db.flush_all().await).await).unwrap();
    assert!(follower.take_gap());
    assert!(follower.is_idle());
}

#[test]
fn a_follower_that_falls_behind_delays_writers_and_then_forgets_its_keys() {
    let case = Case::open("memory:", SimMachine::new(1));
    let follower = follow(&case);
    let write = |count: usize, padding: &str| {
        for number in 0..count {
            let key = format!("doc:{number}{padding}");
            case.run(async |db| db.set(key.as_bytes(), b"", None).await).unwrap();
        }
    };
    write(100, "");
    assert_eq!(case.store.take_write_delay(), None);
    write(5000, "");
    assert!(case.store.take_write_delay().is_some());
    assert!(!follower.take_gap());
    write(1200, &"x".repeat(60_000));
    assert!(follower.take_gap());
    assert!(follower.pending() < 1000);
}

#[test]
fn records_commit_with_their_transaction_and_survive_a_crash() {
    let case = Case::open(LSM, SimMachine::new(1));
    let version = || case.run(async |db| Ok(db.records_version())).unwrap();
    let before = version();
    case.run(async |db| {
        let mut scope = db.begin(KeySet::all()).await;
        let mut inside = db.within(&mut scope);
        inside.set_records(&one_record()).await?;
        assert_eq!(inside.records().await?, one_record());
        assert_eq!(inside.records_version(), None);
        Ok(())
    })
    .unwrap();
    assert_eq!(case.run(async |db| db.records().await).unwrap(), Records::new());
    assert_eq!(version(), before);

    case.run(async |db| db.set_records(&one_record()).await).unwrap();
    assert_ne!(version(), before);
    let recovered = Case::open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    assert_eq!(recovered.run(async |db| db.records().await).unwrap(), one_record());
}

#[test]
fn a_flush_of_database_0_removes_the_records_in_the_order_of_commands() {
    let case = Case::open(HYBRIDLOG, SimMachine::new(1));
    let stored = || case.run(async |db| db.records().await).unwrap();
    let flush_and_set = async |db: &mut Db<'_>| {
        db.flush_all().await?;
        db.set_records(&one_record()).await
    };
    case.run(async |db| in_transaction(db, flush_and_set).await).unwrap();
    case.run(async |db| db.at(DB1).flush().await).unwrap();
    assert_eq!(stored(), one_record());
    case.run(async |db| db.flush().await).unwrap();
    assert_eq!(stored(), Records::new());

    let set_and_flush = async |db: &mut Db<'_>| {
        db.set_records(&one_record()).await?;
        db.flush_all().await
    };
    case.run(async |db| in_transaction(db, set_and_flush).await).unwrap();
    assert_eq!(stored(), Records::new());
}

#[test]
fn the_stored_form_of_records_stays_readable() {
    let stored = b"\0\x04\0\0\0name\x05\0\0\0value";
    assert_eq!(records::decode(stored).unwrap(), one_record());
    assert_eq!(records::encode(&one_record()), stored);
    assert!(records::decode(&stored[..stored.len() - 1]).is_err());
    assert!(records::decode(b"\x01").is_err());
}

#[test]
fn an_orderly_close_changes_nothing_but_the_least_write_does() {
    for url in [HYBRIDLOG, LSM, "mvcc+lsm:data"] {
        let case = Case::open(url, SimMachine::new(1));
        case.run(async |db| db.set(b"key", b"1", None).await).unwrap();
        let sealed = case.store.version().unwrap();
        case.host.wait(case.store.engine().close()).unwrap();

        let case = Case::open(url, case.machine);
        let opened = case.store.version().unwrap();
        assert!(case.store.is_unchanged_between(sealed, opened), "{url}");
        case.run(async |db| db.set(b"", b"", None).await).unwrap();
        assert!(!case.store.is_unchanged_between(opened, case.store.version().unwrap()), "{url}");
    }
}
