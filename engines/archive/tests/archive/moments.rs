//! Which moments there are after restarts, crashes and restores.

use ferrokit_archive::{Target, note_unarchived_opening, time};
use ferrokit_engine::{
    Durability, Edit, EngineUrl, KeyspaceId, KvEngineExt, PartitionId, Parts, UnixMillis, Update,
    WriteOptions,
};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan};

use crate::support::{Case, HYBRIDLOG, LSM, OS, assert_refused, data_of, key, values};

#[test]
fn restarts_and_crashes_leave_no_gap_and_need_no_checkpoint() {
    for url in [LSM, HYBRIDLOG] {
        let mut case = Case::archived(url);
        let uploaded = case.set(0, "a");
        case.catch_up().unwrap();
        let before_close = case.set(0, "b");
        case.close();
        case.pass(5000);
        case.open().unwrap();
        case.catch_up().unwrap();
        assert_eq!(case.at(UnixMillis(before_close.0 + 4000)).unwrap(), values(&["b"]));
        let before_crash = case.set(0, "c");
        case.crash(CrashMode::KeepAll);
        case.open().unwrap();
        let last = case.set(0, "d");
        case.catch_up().unwrap();
        for (time, value) in
            [(uploaded, "a"), (before_close, "b"), (before_crash, "c"), (last, "d")]
        {
            assert_eq!(case.at(time).unwrap(), values(&[value]), "{url}");
        }
        assert_eq!(case.list().checkpoints.len(), 1);
        assert_eq!(case.archiver().status().gaps, 0);
    }
}

#[test]
fn writes_that_a_crash_has_lost_are_only_in_the_moments_before_it() {
    for url in [LSM, HYBRIDLOG] {
        let mut case = Case::archived(url);
        case.set(0, "kept");
        case.host().wait(case.engine().sync(Durability::Synced)).unwrap();
        let before = case.set(1, "lost");
        case.catch_up().unwrap();
        case.crash(CrashMode::DropUnsynced);
        case.open().unwrap();
        assert_eq!(data_of(&case.host(), &**case.engine()), values(&["kept"]));
        let after = case.set(0, "later");
        case.catch_up().unwrap();
        assert_eq!(case.at(before).unwrap(), values(&["kept", "lost"]));
        assert_eq!(case.at(after).unwrap(), values(&["later"]));
        assert_eq!(case.list().checkpoints.len(), 1);
    }
}

#[test]
fn a_restored_store_archives_to_the_same_place() {
    let mut case = Case::archived(LSM);
    let good = case.set(0, "good");
    let bad = case.set(1, "bad");
    case.catch_up().unwrap();
    let original = (case.archiver.take().unwrap(), case.engine.take().unwrap());
    case.url = case.restore_into("second", Target::at(good)).unwrap();
    case.open().unwrap();
    case.catch_up().unwrap();
    let later = case.set(0, "later");
    case.catch_up().unwrap();
    original.0.catch_up(crate::support::PATIENCE).unwrap();
    assert_eq!(case.at(bad).unwrap(), values(&["good", "bad"]));
    assert_eq!(case.at(later).unwrap(), values(&["later"]));
    assert_eq!(case.latest().unwrap(), values(&["later"]));
    let on_first = Target::at(later).on_timeline(case.list().spans[0].timeline);
    assert_eq!(case.restored(on_first, later).unwrap(), values(&["good", "bad"]));
}

#[test]
fn writes_that_were_never_logged_get_into_the_archive_by_a_checkpoint() {
    let mut case = Case::archived(HYBRIDLOG);
    case.close();
    let host = case.host();
    let engine = ferrokit_engines::open_parsed(&host, &case.url).unwrap();
    note_unarchived_opening(&host, "data").unwrap();
    let unlogged = WriteOptions::with_durability(Durability::Memory);
    host.wait(engine.put(KeyspaceId(0), &key(0), b"unlogged", None, &unlogged)).unwrap();
    host.wait(engine.close()).unwrap();
    case.open().unwrap();
    case.catch_up().unwrap();
    assert_eq!(case.latest().unwrap(), values(&["unlogged"]));
    assert_eq!(case.archiver().status().gaps, 1);
}

#[test]
fn an_edit_finds_its_key_long_after_the_old_expiry() {
    for url in [LSM, HYBRIDLOG] {
        let case = Case::archived(url);
        let host = case.host();
        let long = "v".repeat(300);
        let expire_at = Some(UnixMillis(case.now().0 + 100));
        host.wait(case.engine().put(KeyspaceId(0), &key(0), long.as_bytes(), expire_at, &OS))
            .unwrap();
        let mut append = |_: Option<Parts<'_>>, edit: &mut Edit| {
            edit.write(300, b"!");
            Update::Put { expire_at: None }
        };
        host.wait(case.engine().edit(KeyspaceId(0), &key(0), &[], &OS, &mut append)).unwrap();
        case.catch_up().unwrap();
        case.pass(3_600_000);
        assert_eq!(case.latest().unwrap(), values(&[&format!("{long}!")]));
    }
}

#[test]
fn the_timestamps_of_a_wrapper_go_on_after_the_restored_ones() {
    let mut case = Case::archived(&format!("mvcc+{LSM}"));
    // Each opening skips many timestamps.
    for _ in 0..3 {
        case.set(0, "a");
        case.close();
        case.open().unwrap();
    }
    let write = |case: &Case| {
        let written = case.host().wait(case.engine().put(KeyspaceId(0), b"k", b"v", None, &OS));
        written.unwrap().sequence.unwrap()
    };
    let before = write(&case);
    case.catch_up().unwrap();
    case.close();
    case.url = case.restore_into("second", Target::latest()).unwrap();
    case.open().unwrap();
    assert!(write(&case) > before);
}

#[test]
fn a_clock_that_is_set_back_changes_no_archived_moment() {
    let case = Case::archived(LSM);
    case.pass(5000);
    let first = case.set(0, "first");
    case.catch_up().unwrap();
    case.machine.clock().set_wall(UnixMillis(first.0 - 3000));
    case.set(0, "second");
    case.catch_up().unwrap();
    assert_eq!(case.at(first).unwrap(), values(&["first"]));
    assert_eq!(case.latest().unwrap(), values(&["second"]));
    // After a long step, the new times count.
    case.machine.clock().set_wall(UnixMillis(first.0 - 3_600_000));
    case.catch_up().unwrap();
    let third = case.set(0, "third");
    case.set(0, "fourth");
    case.catch_up().unwrap();
    assert_eq!(case.at(third).unwrap(), values(&["third"]));
    assert_eq!(case.latest().unwrap(), values(&["fourth"]));
}

#[test]
fn a_refused_restore_says_what_is_possible() {
    let case = Case::archived(LSM);
    let first = case.now();
    let last = case.set(0, "a");
    case.catch_up().unwrap();
    let range = format!("has from {} to {}", time::format(first), time::format(last));
    assert_refused(case.at(UnixMillis(first.0 - 1)), &range);
    assert_refused(case.at(UnixMillis(last.0 + 1)), &range);
    assert_refused(case.restore_into("data", Target::latest()), "the directory is in use");
    let other = EngineUrl::parse("hybridlog:other").unwrap();
    let restored = case.archive.restore(&case.host(), Target::latest(), &other, |_| Ok(()));
    assert_refused(restored, "the archive is of lsm");
}

#[test]
fn a_crash_within_a_restore_leaves_no_half_store() {
    let mut case = Case::archived(LSM);
    case.set(0, "a");
    case.set(1, "b");
    case.catch_up().unwrap();
    case.close();
    let url = case.url.clone().with_path("restored").unwrap();
    for cut in 0.. {
        case.machine.crash_at(case.machine.io_count() + cut);
        let is_done = case.restore_into("restored", Target::latest()).is_ok();
        case.crash(CrashMode::Random(cut));
        let host = case.host();
        let is_empty = host.fs.list("restored").unwrap_or_default().is_empty();
        assert!(!(is_done && is_empty));
        match ferrokit_engines::open_parsed(&host, &url) {
            Ok(_) if is_empty => {}
            Ok(engine) => {
                assert_eq!(host.wait(engine.get(KeyspaceId(0), &key(1))).unwrap().unwrap(), b"b");
            }
            refused => assert_refused(refused, "did not finish"),
        }
        host.fs.remove_dir_all("restored").unwrap();
        host.fs.sync_dir(".").unwrap();
        if is_done {
            return assert!(cut > 20);
        }
    }
}

#[test]
fn times_are_read_and_written_as_rfc_3339() {
    for (text, millis) in [
        ("1970-01-01T00:00:00Z", 0),
        ("2027-01-05T10:00:00Z", 1_799_143_200_000),
        ("2027-01-05t11:30:00.25+01:30", 1_799_143_200_250),
        ("2027-01-04 23:00:00.123999999-11:00", 1_799_143_200_123),
        ("2000-02-29T23:59:60z", 951_868_800_000),
        ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
    ] {
        assert_eq!(time::parse(text).unwrap(), UnixMillis(millis), "{text}");
        assert_eq!(time::parse(&time::format(UnixMillis(millis))).unwrap().0, millis);
    }
    assert_eq!(time::format(UnixMillis(1_799_143_200_250)), "2027-01-05T10:00:00.250Z");
    for text in [
        "",
        "2027-01-05",
        "2027-01-05T10:00:00",
        "2027-01-05T10:00:00.Z",
        "2027-01-05T24:00:00Z",
        "2027-01-05T10:00:00Zx",
        "2100-02-29T00:00:00Z",
        "2027-00-05T10:00:00Z",
        "1970-01-01T00:00:00+00:01",
        "２０２７-01-05T10:00:00Z",
    ] {
        assert_refused(time::parse(text), "such as 2027-01-05T10:00:00Z");
    }
}

#[test]
fn a_segment_that_spans_a_checkpoint_is_replayed_only_after_it() {
    for url in [LSM, HYBRIDLOG] {
        let case = Case::archived(url);
        let insert = |text: &str| {
            let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
                edit.splice(0, 0, text.as_bytes());
                Update::Put { expire_at: None }
            };
            let key = key(0);
            case.host()
                .wait(case.engine().edit(KeyspaceId(0), &key, &[], &OS, &mut change))
                .unwrap();
        };
        let long = "v".repeat(300);
        case.set(0, &long);
        case.catch_up().unwrap();
        // The log's upload is stuck at an earlier segment while the checkpoint is taken.
        case.destination.0.set_faults(FaultPlan::new().on(
            None,
            "/log-",
            FaultKind::Error,
            u64::MAX,
        ));
        case.set(1, "stuck");
        case.catch_up().unwrap_err();
        insert("before ");
        case.pass(case.options.checkpoint_interval.as_millis() as u64);
        case.catch_up().unwrap_err();
        insert("after ");
        case.destination.come_back();
        case.catch_up().unwrap();
        assert_eq!(case.list().checkpoints.len(), 2);
        assert_eq!(case.latest().unwrap(), values(&[&format!("after before {long}"), "stuck"]));
    }
}

#[test]
fn a_moment_has_the_partitions_that_were_erased_later() {
    let case = Case::archived(LSM);
    let host = case.host();
    let keyspace = PartitionId::new(7).unwrap().keyspaces().start;
    host.wait(case.engine().put(keyspace, b"key", b"value", None, &OS)).unwrap();
    let before = case.set(0, "a");
    case.pass(10);
    host.wait(case.engine().clear_keyspace(keyspace, &OS)).unwrap();
    case.catch_up().unwrap();
    host.wait(case.engine().as_partitions().unwrap().erase_cleared()).unwrap();
    let after = case.set(0, "b");
    case.catch_up().unwrap();
    for (directory, time) in [("before", before), ("after", after)] {
        let url = case.restore_into(directory, Target::at(time)).unwrap();
        let engine = ferrokit_engines::open_parsed(&host, &url).unwrap();
        assert_eq!(host.wait(engine.get(keyspace, b"key")).unwrap().is_some(), time == before);
    }
}

#[test]
fn a_flush_is_listed_with_the_time_of_its_intent() {
    let records = KeyspaceId(1);
    let case = Case::archived(LSM);
    let host = case.host();
    let engine = case.engine();
    let clear_later = |keyspace| {
        case.pass(500);
        host.wait(engine.clear_keyspace(KeyspaceId(keyspace), &OS)).unwrap();
        case.now()
    };
    let mut beginnings = Vec::new();
    for is_in_one_segment in [true, false] {
        case.set(0, "a");
        case.pass(500);
        beginnings.push(case.now());
        host.wait(engine.put(records, b"intent", b"", None, &OS)).unwrap();
        if !is_in_one_segment {
            case.catch_up().unwrap();
        }
        clear_later(0);
        clear_later(2);
        case.catch_up().unwrap();
        // Neither of these segments has a clear, so the listing does not read the first.
        host.wait(engine.delete(records, b"intent", &OS)).unwrap();
        case.catch_up().unwrap();
        case.set(0, "b");
        case.catch_up().unwrap();
    }
    beginnings.push(clear_later(0));
    case.catch_up().unwrap();
    let listing = case.archive.list_with_intents(&host, |_, key| key == b"intent").unwrap();
    assert_eq!(listing.flushes, beginnings);
}
