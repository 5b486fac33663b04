//! Archives of format 1 must stay restorable. The fixtures are never written again.

use ferrokit_archive::Target;
use ferrokit_engine::{Durability, Edit, KeyspaceId, Parts, UnixMillis, Update};
use ferrokit_storage::atomic_file::{join, read_file};
use ferrokit_storage::sim::CrashMode;
use ferrokit_storage::{Host, IoBackend, replace_file};

use crate::support::{Case, HYBRIDLOG, LSM, OS, key, values};

const FIXTURES: [(&str, &str); 2] = [("v1-lsm", LSM), ("v1-hybridlog-encrypted", HYBRIDLOG)];

fn directory_of(fixture: &str) -> String {
    format!("{}/tests/fixtures/{fixture}", env!("CARGO_MANIFEST_DIR"))
}

fn case_of(fixture: &str, url: &str) -> Case {
    let mut case = Case::new(url, 1);
    if fixture.ends_with("encrypted") {
        let host = case.host();
        host.wait(replace_file(&*host.fs, ".", "key", vec![7; 32])).unwrap();
        case.archive = case.archive.clone().with_key_file("key");
    }
    case
}

#[test]
fn the_fixtures_are_restored() {
    let system = Host::system(IoBackend::Threads).unwrap();
    for (fixture, url) in FIXTURES {
        let case = case_of(fixture, url);
        let directory = directory_of(fixture);
        for entry in system.fs.list(&directory).unwrap() {
            let bytes =
                system.wait(read_file(&*system.fs, &join(&directory, &entry.name), 1 << 20));
            case.destination.write(&entry.name, bytes.unwrap());
        }
        let listing = case.list();
        assert_eq!(listing.spans.len(), 2, "{listing}");
        let edited = format!("edited {}", "v".repeat(100));
        assert_eq!(case.at(listing.spans[0].oldest).unwrap(), values(&[&"v".repeat(100)]));
        assert_eq!(case.at(listing.spans[0].newest).unwrap(), values(&[&edited, "lost"]));
        assert_eq!(case.at(UnixMillis(listing.flushes[0].0 - 1)).unwrap(), values(&[&edited]));
        assert_eq!(case.restored(Target::latest(), case.now()).unwrap(), values(&["last"]));
    }
}

#[test]
#[ignore = "it writes the fixtures of a new format"]
fn write_missing_fixtures() {
    let system = Host::system(IoBackend::Threads).unwrap();
    for (fixture, url) in FIXTURES {
        let directory = directory_of(fixture);
        if system.fs.exists(&directory).unwrap() {
            continue;
        }
        let mut case = case_of(fixture, url);
        case.open().unwrap();
        case.set(0, &"v".repeat(100));
        case.catch_up().unwrap();
        case.pass(10);
        let mut insert = |_: Option<Parts<'_>>, edit: &mut Edit| {
            edit.splice(0, 0, b"edited ");
            Update::Put { expire_at: None }
        };
        case.host()
            .wait(case.engine().edit(KeyspaceId(0), &key(0), &[], &OS, &mut insert))
            .unwrap();
        case.host().wait(case.engine().sync(Durability::Synced)).unwrap();
        case.set(1, "lost");
        case.catch_up().unwrap();
        case.crash(CrashMode::DropUnsynced);
        case.open().unwrap();
        case.pass(10);
        case.host().wait(case.engine().clear_keyspace(KeyspaceId(0), &OS)).unwrap();
        case.set(0, "last");
        case.catch_up().unwrap();
        system.fs.create_dir_all(&directory).unwrap();
        for name in case.destination.names("") {
            system
                .wait(replace_file(&*system.fs, &directory, &name, case.destination.read(&name)))
                .unwrap();
        }
    }
}
