//! Recovery to a moment through the builder.

use std::sync::Arc;
use std::time::Duration;

use ferrokit::archive::{Archive, ArchiveOptions, Target};
use ferrokit::{Builder, Clock, Durability, Ferrokit, UnixMillis};
use ferrokit_storage::sim::{FaultKind, FaultPlan, SimMachine};
use ferrokit_testing::PATIENCE;

use crate::common::{many_names, text};

const URLS: [&str; 3] =
    ["lsm:?memtable=64KiB", "hybridlog:?memory=1MiB&page=16KiB&segment=128KiB", "mvcc+lsm:"];

fn builder(machine: &SimMachine, url: &str, directory: &str) -> Builder {
    Builder::new(url).directory(directory).host(machine.host())
}

fn open_archived(machine: &SimMachine, url: &str) -> Ferrokit {
    builder(machine, url, "data").archive_to(Archive::at("archive")).open_blocking().unwrap()
}

fn restoring(machine: &SimMachine, url: &str, moment: Target) -> Builder {
    builder(machine, url, "restored").restore_moment(Archive::at("archive"), moment)
}

#[test]
fn collections_and_transactions_are_restored_as_they_were() {
    for url in URLS {
        let machine = SimMachine::new(1);
        let host = machine.host();
        let kv = open_archived(&machine, url);
        let moment = host.wait(async {
            kv.sync_archive(PATIENCE).await?;
            for name in many_names() {
                kv.list("jobs").push_back(name).await?;
            }
            kv.transact(|txn| async move {
                let job = txn.list("jobs").pop_front().await?.unwrap();
                txn.set("running", job).await
            })
            .await?;
            machine.clock().advance(Duration::from_secs(1));
            let moment = machine.clock().now();
            machine.clock().advance(Duration::from_millis(1));
            kv.delete_all_keys_in_all_databases().await?;
            kv.close().await?;
            kv.close().await?;
            Ok::<_, ferrokit::Error>(moment)
        });
        let moment = moment.unwrap();
        assert!(kv.archive_status().unwrap().newest.unwrap() > moment);
        let kv = restoring(&machine, url, Target::at(moment)).open_blocking().unwrap();
        assert_eq!(text(host.wait(kv.get("running")).unwrap()).unwrap(), many_names()[0]);
        assert_eq!(host.wait(kv.list("jobs").len()).unwrap(), 299);
        assert_eq!(
            text(host.wait(kv.list("jobs").pop_back()).unwrap()).unwrap(),
            many_names()[299]
        );
        assert!(kv.archive_status().is_none());
    }
}

/// The writes are those of a server's `MULTI`, `SET`, `SWAPDB 0 1`, `EXEC`, cut after the first.
#[test]
fn a_commit_of_several_steps_is_restored_whole() {
    use ferrokit::engine::{KeyspaceId, WriteBatch, WriteOptions};
    const MARKER: &[u8] =
        b"\xffferrokit-swap-\x9c\x41\xe7\x0b\x5a\xd3\x86\x2f\xb8\x74\x1d\xc6\x63\xfa\x08\x95";
    let machine = SimMachine::new(1);
    let host = machine.host();
    let kv = open_archived(&machine, URLS[0]);
    host.wait(kv.set("moved", "yes")).unwrap();
    host.wait(kv.sync_archive(PATIENCE)).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(KeyspaceId(19), b"intent", &[0, 0, 0, 1], None).put(KeyspaceId(0), MARKER, &[], None);
    host.wait(kv.engine().write(&batch, &WriteOptions::default())).unwrap();
    host.wait(kv.close()).unwrap();
    // A reader could not finish the commit itself.
    let kv = restoring(&machine, URLS[0], Target::latest()).read_only().open_blocking().unwrap();
    assert_eq!(host.wait(kv.get("moved")).unwrap(), None);
    assert_eq!(text(host.wait(kv.db(1).unwrap().get("moved")).unwrap()).unwrap(), "yes");
}

#[test]
fn unlogged_writes_of_an_opening_without_the_archive_are_not_missed() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    host.wait(open_archived(&machine, URLS[1]).close()).unwrap();
    let kv =
        builder(&machine, URLS[1], "data").durability(Durability::Memory).open_blocking().unwrap();
    host.wait(kv.set("unlogged", "yes")).unwrap();
    host.wait(kv.close()).unwrap();
    host.wait(open_archived(&machine, URLS[1]).close()).unwrap();
    let kv = restoring(&machine, URLS[1], Target::latest()).open_blocking().unwrap();
    assert_eq!(text(host.wait(kv.get("unlogged")).unwrap()).unwrap(), "yes");
}

#[test]
fn closing_reports_a_failed_upload_and_closes_all_the_same() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let kv = open_archived(&machine, URLS[0]);
    machine.set_faults(FaultPlan::new().on(None, "archive/", FaultKind::Error, u64::MAX));
    host.wait(kv.set("greeting", "hello")).unwrap();
    assert!(host.wait(kv.close()).unwrap_err().to_string().contains("archive/"));
    assert!(kv.archive_status().unwrap().error.is_some());
    let kv = builder(&machine, URLS[0], "data").open_blocking().unwrap();
    assert_eq!(text(host.wait(kv.get("greeting")).unwrap()).unwrap(), "hello");
}

#[test]
fn unsuitable_options_are_refused() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let kv = open_archived(&machine, URLS[0]);
    host.wait(kv.sync_archive(PATIENCE)).unwrap();
    let archive = || Archive::at("archive");
    for (builder, why) in [
        (builder(&machine, "logmap:", "new").archive_to(archive()), "logmap cannot be archived"),
        (builder(&machine, "lsm:", "other").archive_to(archive()), "another store"),
        (builder(&machine, "lsm:", "new").archive_options(ArchiveOptions::default()), "archive_to"),
        (Builder::with_engine(Arc::clone(kv.engine())).archive_to(archive()), "are for URLs"),
        (restoring(&machine, "lsm:", Target::latest()).restore("data"), "not from both"),
        (restoring(&machine, "lsm:", Target::at(UnixMillis(5))), "cannot be restored"),
    ] {
        let error = builder.open_blocking().unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    assert!(!host.fs.exists("new").unwrap() && !host.fs.exists("restored").unwrap());
}
