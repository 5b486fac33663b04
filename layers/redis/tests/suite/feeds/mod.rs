//! Feeds on a simulated machine: crashes, expiries, snapshots, large commits, and a tap.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod format;
mod retention;
mod snapshots;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Waker};
use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, WriteOptions};
use ferrokit_redis::changes::{Changes, Tap};
use ferrokit_redis::db::PlainPut;
use ferrokit_redis::feeds::{FeedOptions, FeedStart, WhenFull};
use ferrokit_redis::keyspaces::{DEADLINES, FEED_TIMERS, JOURNAL};
use ferrokit_redis::streams::{EntryRef, GroupPosition, StreamId};
use ferrokit_redis::{Db, End, Expiry, KeySet, Result, rdb};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::collections::{Case, HYBRIDLOG, LSM};

const FEED: &[u8] = b"feed";
const DB1: KeyspaceId = KeyspaceId(1);

type Entry = BTreeMap<String, String>;

fn open(url: &str, machine: SimMachine) -> Case {
    let case = Case::open(url, machine);
    case.host.wait(case.store.finish_interrupted_commit()).unwrap();
    case.host.wait(case.store.open_feeds()).unwrap();
    case
}

fn create(case: &Case, start: FeedStart) {
    let options = FeedOptions::default().prefix("k");
    case.run(async |db| db.create_feed(FEED, options, start).await).unwrap();
}

fn advance(case: &Case) -> Result<()> {
    case.host.wait(case.store.advance_feeds(Duration::MAX))
}

fn entries(case: &Case) -> Vec<Entry> {
    advance(case).unwrap();
    let mut entries = Vec::new();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut keep = |entry: EntryRef<'_>| {
        entries.push(entry.fields().map(|(name, value)| (text(name), text(value))).collect());
    };
    let all = StreamId::MIN..=StreamId::MAX;
    case.run(async |db| db.stream_range(FEED, all, End::Front, usize::MAX, &mut keep).await)
        .unwrap();
    entries
}

/// The op, the key, and the cause if there is one.
fn lines(case: &Case) -> Vec<String> {
    let line = |entry: &Entry| {
        let cause = entry.get("cause").map_or("", String::as_str);
        format!("{} {} {cause}", entry["op"], entry["key"]).trim().to_owned()
    };
    entries(case).iter().map(line).collect()
}

/// Only the lease and the progress are left.
#[track_caller]
fn assert_nothing_waits(case: &Case) {
    pass(case, 1000);
    advance(case).unwrap();
    assert_eq!(case.entries(JOURNAL).len(), 2);
}

fn pass(case: &Case, millis: u64) {
    case.machine.clock().advance(Duration::from_millis(millis));
}

async fn set_for(db: &mut Db<'_>, key: &[u8], millis: u64) -> Result<()> {
    let at = db.now().plus(millis);
    db.set(key, b"v", Some(at)).await
}

fn numbers(range: std::ops::Range<usize>, width: usize) -> Vec<Vec<u8>> {
    range.map(|number| format!("{number:0width$}").into_bytes()).collect()
}

fn slices(elements: &[Vec<u8>]) -> Vec<&[u8]> {
    elements.iter().map(Vec::as_slice).collect()
}

/// The elements that the feed has pushed to each list.
fn pushed(case: &Case) -> BTreeMap<String, Vec<String>> {
    let mut lists = BTreeMap::<String, Vec<String>>::new();
    for entry in entries(case).iter().filter(|it| it["command"] == "rpush") {
        let list = lists.entry(entry["key"].clone()).or_default();
        if entry["op"] != "u" {
            list.clear();
        }
        list.extend((0..).map_while(|index| entry.get(&format!("after.{index}")).cloned()));
    }
    lists
}

#[test]
fn after_a_crash_at_any_write_the_feed_has_exactly_the_writes_that_survive() {
    for url in [LSM, HYBRIDLOG] {
        for crash_at in (1..).step_by(ferrokit_testing::effort(3, 1) as usize) {
            let case = open(url, SimMachine::new(crash_at));
            create(&case, FeedStart::Now);
            case.machine.crash_at(case.machine.io_count() + crash_at);
            let mut acknowledged = 0;
            let mut write = || -> Result<()> {
                for round in 0..6 {
                    // The record of this one is written ahead, in parts.
                    let count = if round == 2 { 200 } else { 1 };
                    let elements = numbers(acknowledged..acknowledged + count, 500);
                    case.run(async |db| {
                        db.list_push(b"k", End::Back, &slices(&elements), false).await
                    })?;
                    acknowledged += count;
                    if round % 2 == 1 {
                        advance(&case)?;
                    }
                }
                Ok(())
            };
            let is_whole = write().is_ok();
            let case = open(url, case.machine.crash(CrashMode::Random(crash_at)));
            let len = case.run(async |db| db.list_len(b"k").await).unwrap();
            assert!(len >= acknowledged, "{url}, crash at {crash_at}");
            let captured = pushed(&case).remove("k").unwrap_or_default();
            let captured = captured.iter().map(String::as_bytes);
            assert!(captured.eq(numbers(0..len, 500)), "{url}, crash at {crash_at}");
            assert_nothing_waits(&case);
            if is_whole {
                break;
            }
        }
    }
}

#[test]
fn an_expiry_appears_once_and_before_the_next_key_of_its_name() {
    let case = open(LSM, SimMachine::new(1));
    case.run(async |db| set_for(db, b"k-older", 9000).await).unwrap();
    create(&case, FeedStart::Now);
    case.run(async |db| {
        for key in [b"k-again", b"k-crash", b"k-kept-"] {
            set_for(db, key, 5000).await?;
        }
        db.get_ex(b"k-kept-", Expiry::Remove, |_| {}).await
    })
    .unwrap();
    advance(&case).unwrap();
    pass(&case, 5001);
    case.run(async |db| db.set(b"k-again", b"new", None).await).unwrap();
    let case = open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    advance(&case).unwrap();
    pass(&case, 9000);
    let expected = ["d k-again expired", "c k-again", "d k-crash expired", "d k-older expired"];
    assert_eq!(lines(&case)[4..], expected);
    assert_eq!(case.entries(DEADLINES), []);
}

#[test]
fn a_deadline_that_moves_appears_at_its_last_time() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    create(&case, FeedStart::Now);
    for (key, millis) in [(b"k-up", 1000), (b"k-dn", 9000), (b"k-up", 5000), (b"k-dn", 3000)] {
        case.run(async |db| set_for(db, key, millis).await).unwrap();
        advance(&case).unwrap();
    }
    let expected = ["d k-dn expired", "d k-up expired"];
    for count in 0..=2 {
        pass(&case, 2000);
        assert_eq!(lines(&case)[4..], expected[..count]);
    }
    pass(&case, 4000);
    assert_nothing_waits(&case);
    assert!(case.entries(FEED_TIMERS).iter().all(|(key, _)| key == b"timed"));
}

#[test]
fn deadlines_get_their_timers_after_a_release_without_timers_has_relayed() {
    let case = open(LSM, SimMachine::new(1));
    create(&case, FeedStart::Now);
    case.run(async |db| set_for(db, b"k1", 5000).await).unwrap();
    advance(&case).unwrap();
    let timers = case.entries(FEED_TIMERS);
    case.run(async |db| set_for(db, b"k2", 6000).await).unwrap();
    advance(&case).unwrap();
    let options = WriteOptions::with_durability(Durability::Synced);
    for (key, value) in &timers {
        case.host.wait(case.store.engine().put(FEED_TIMERS, key, value, None, &options)).unwrap();
    }
    let case = open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    advance(&case).unwrap();
    pass(&case, 9000);
    assert_eq!(lines(&case)[2..], ["d k1 expired", "d k2 expired"]);
}

#[test]
fn a_flushed_key_does_not_expire_and_its_deadline_goes() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    create(&case, FeedStart::Now);
    case.run(async |db| {
        let mut scope = db.begin(KeySet::all()).await;
        let mut inside = db.within(&mut scope);
        set_for(&mut inside, b"k1", 5000).await?;
        inside.flush_all().await?;
        set_for(&mut inside, b"k2", 5000).await?;
        db.commit(scope).await
    })
    .unwrap();
    advance(&case).unwrap();
    assert_eq!(case.entries(DEADLINES).len(), 1);
    pass(&case, 5001);
    assert_eq!(lines(&case), ["c k1", "t", "c k2", "d k2 expired"]);
}

#[test]
fn a_snapshot_finds_a_key_that_is_renamed_meanwhile_and_goes_on_after_a_crash() {
    let case = open(LSM, SimMachine::new(1));
    let keys: Vec<_> = (0..600).map(|number| format!("k{number:03}")).collect();
    case.run(async |db| {
        for key in &keys {
            db.list_push(key.as_bytes(), End::Back, &[key.as_bytes()], false).await?;
        }
        Ok(())
    })
    .unwrap();
    create(&case, FeedStart::Snapshot);
    case.host.wait(case.store.feed_step()).unwrap();
    // The sweep has passed the new name, and has not reached the old one.
    case.run(async |db| db.rename(b"k599", b"k", false).await).unwrap();
    assert_eq!(pushed(&case)["k"], ["k599"]);

    case.run(async |db| db.snapshot_feed(FEED).await).unwrap();
    case.host.wait(case.store.feed_step()).unwrap();
    let case = open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    let entries = entries(&case);
    let again = entries.rsplit(|entry| entry["op"] == "t").next().unwrap();
    let listed: std::collections::BTreeSet<_> = again.iter().map(|it| &it["key"]).collect();
    assert_eq!(listed.len(), 601);
    assert_eq!(again.last().unwrap()["command"], "snapshot-end");
}

#[test]
fn a_feed_stays_in_its_database_and_lists_the_keys_that_a_swap_brings() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    create(&case, FeedStart::Now);
    case.run(async |db| {
        db.set(b"k0", b"v", None).await?;
        db.at(DB1).set(b"k1", b"v", None).await?;
        db.at(DB1).set(FEED, b"in the way", None).await?;
        assert!(db.swap(KeyspaceId(0), DB1).await.is_err());
        db.at(DB1).delete(&[FEED]).await?;
        db.swap(KeyspaceId(0), DB1).await
    })
    .unwrap();
    assert_eq!(lines(&case), ["c k0", "t  swap", "r k1", "m"]);
    assert_eq!(case.entries(DB1).len(), 1);
}

#[test]
fn a_value_that_no_batch_holds_is_captured_when_it_is_renamed_into_the_feed() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    let count = 2 * case.store.engine().capabilities().max_batch_bytes / 1000;
    let elements = numbers(0..count, 1000);
    create(&case, FeedStart::Now);
    case.run(async |db| {
        for chunk in elements.chunks(16) {
            db.list_push(b"outside", End::Back, &slices(chunk), false).await?;
        }
        db.rename(b"outside", b"k1", false).await
    })
    .unwrap();
    assert!(pushed(&case)["k1"].iter().map(String::as_bytes).eq(&elements));
    let before = entries(&case).len();
    case.run(async |db| db.rename(b"k1", b"k2", false).await).unwrap();
    assert_eq!(lines(&case)[before..], ["c k2", "d k1 renamed"]);
    assert_nothing_waits(&case);
}

#[test]
fn a_snapshot_waits_while_its_feed_is_full() {
    let case = open(LSM, SimMachine::new(1));
    case.run(async |db| {
        for number in 0..1000 {
            db.set(format!("k{number}").as_bytes(), b"v", None).await?;
        }
        let options = FeedOptions::default().keep(10, WhenFull::Refuse);
        db.create_feed(FEED, options, FeedStart::Snapshot).await
    })
    .unwrap();
    assert_eq!(entries(&case).len(), 5);
    // Nobody makes room, so the consumer may be waiting for more.
    pass(&case, 60_000);
    assert_eq!(entries(&case).len(), 10);
    case.run(async |db| db.alter_feed(FEED, |options| options.max_len = 2004).await).unwrap();
    assert_eq!(entries(&case).len(), 1001);
}

#[test]
fn records_that_outnumber_the_ring_survive_a_crash() {
    let case = open(LSM, SimMachine::new(1));
    create(&case, FeedStart::Now);
    advance(&case).unwrap();
    let elements = numbers(0..2200, 4);
    case.run(async |db| {
        for element in &elements {
            db.list_push(b"k", End::Back, &[element], false).await?;
        }
        Ok(())
    })
    .unwrap();
    let case = open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    assert!(pushed(&case)["k"].iter().map(String::as_bytes).eq(&elements));
    assert_nothing_waits(&case);
}

#[derive(Default)]
struct Commands(Mutex<Vec<String>>);

impl Tap for Commands {
    fn committed(&self, changes: Changes<'_>, _: Option<u64>) {
        let mut keep = |words: &[&[u8]]| {
            self.0.lock().unwrap().push(String::from_utf8_lossy(&words.join(&b' ')).into_owned());
        };
        changes.for_each(|change| change.commands(&mut keep));
    }

    fn lost(&self) {
        self.0.lock().unwrap().push("lost".to_owned());
    }
}

#[test]
fn a_tap_gets_commands_and_nothing_is_stored_for_it() {
    let case = open(LSM, SimMachine::new(1));
    let tap = Arc::new(Commands::default());
    case.host.wait(case.store.set_tap(Some(Arc::clone(&tap) as _))).unwrap();
    case.run(async |db| {
        db.incr_by(b"n", 5).await?;
        db.set_add(b"s", &[b"a"]).await?;
        db.set_pop(b"s", 1, &mut |_| {}).await
    })
    .unwrap();
    case.host.wait(case.store.set_tap(None)).unwrap();
    case.run(async |db| db.set(b"unseen", b"", None).await).unwrap();
    assert_eq!(*tap.0.lock().unwrap(), ["set n 5", "unlink s", "sadd s a", "srem s a", "del s"]);
    assert_eq!(case.entries(JOURNAL), []);
}

#[test]
fn bypassed_feeds_begin_one_new_snapshot_at_the_next_opening() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    create(&case, FeedStart::Now);
    case.run(async |db| db.set(b"k", b"v", None).await).unwrap();
    case.host.wait(case.store.bypass_feeds()).unwrap();
    for _ in 0..2 {
        case.host.wait(case.store.open_feeds()).unwrap();
        assert_eq!(lines(&case), ["c k", "t  snapshot", "r k", "m"]);
    }
}

#[test]
fn a_bypassed_feed_whose_key_has_another_type_is_dropped_and_the_others_go_on() {
    let case = open(HYBRIDLOG, SimMachine::new(1));
    create(&case, FeedStart::Now);
    let options = FeedOptions::default().prefix("k");
    case.run(async |db| db.create_feed(b"taken", options, FeedStart::Now).await).unwrap();
    let case = Case::open(HYBRIDLOG, case.machine.crash(CrashMode::DropUnsynced));
    case.run(async |db| db.set(b"taken", b"v", None).await).unwrap();
    case.host.wait(case.store.bypass_feeds()).unwrap();
    case.host.wait(case.store.open_feeds()).unwrap();

    let refusal = case.host.wait(case.store.feed_step()).unwrap_err();
    assert!(refusal.to_string().ends_with("no streams: 'taken'"), "{refusal}");
    case.run(async |db| db.append(b"taken", b"w").await).unwrap();
    assert_eq!(lines(&case), ["t  snapshot", "m"]);
}

#[test]
fn a_load_makes_the_feeds_begin_a_new_snapshot() {
    let case = open(LSM, SimMachine::new(1));
    create(&case, FeedStart::Now);
    advance(&case).unwrap();
    let case = Case::open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    case.host.wait(rdb::begin_load(&case.store)).unwrap();
    case.run(async |db| db.set(b"k", b"v", None).await).unwrap();
    case.host.wait(rdb::finish_load(&case.store)).unwrap();
    case.host.wait(case.store.open_feeds()).unwrap();
    assert_eq!(lines(&case), ["t  snapshot", "r k", "m"]);
}

#[test]
fn exported_feeds_are_adopted_whole_or_not_at_all() {
    /// As the first version has exported it, with a lease of 4,096.
    const EXPORTED: &[u8] = b"\0\0\0\0\0\0\x10\0\0\x01\x07\0\0\x64\0\x04feed\x04feed\x01\x01k\0";
    let case = Case::open(LSM, SimMachine::new(1));
    case.run(async |db| db.set(b"k", b"v", None).await).unwrap();
    for len in 1..EXPORTED.len() {
        assert!(case.host.wait(case.store.adopt_feeds(&EXPORTED[..len])).is_err(), "{len}");
    }
    case.host.wait(case.store.adopt_feeds(EXPORTED)).unwrap();
    case.host.wait(case.store.open_feeds()).unwrap();
    assert_eq!(lines(&case), ["t  snapshot", "r k", "m"]);
    assert_eq!(entries(&case)[0]["tx"], "4096");
}

#[test]
fn a_snapshot_gives_up_a_stalled_group_only_for_the_sake_of_another() {
    let case = open(LSM, SimMachine::new(1));
    let at = |id| GroupPosition { last_id: Some(id), entries_read: None };
    case.run(async |db| {
        for number in 0..1000 {
            db.set(format!("k{number}").as_bytes(), b"v", None).await?;
        }
        let options = FeedOptions::default().keep(400, WhenFull::Drop);
        db.create_feed(FEED, options, FeedStart::Snapshot).await?;
        db.stream_create_group(FEED, b"stalled", at(StreamId::MIN), false).await
    })
    .unwrap();
    let is_complete_after = |millis| {
        pass(&case, millis);
        entries(&case).last().unwrap()["command"] == "snapshot-end"
    };
    assert!(!is_complete_after(0));
    assert!(!is_complete_after(59_000));
    case.run(async |db| db.stream_create_group(FEED, b"quick", at(StreamId::MAX), false).await)
        .unwrap();
    assert!(!is_complete_after(0));
    case.run(async |db| db.stream_remove_group(FEED, b"quick").await).unwrap();
    assert!(!is_complete_after(2000));
    case.run(async |db| db.stream_create_group(FEED, b"quick", at(StreamId::MAX), false).await)
        .unwrap();
    assert!(is_complete_after(0));
}

#[test]
fn the_relay_does_not_sleep_before_it_has_caught_up() {
    let case = open("memory:", SimMachine::new(1));
    create(&case, FeedStart::Now);
    advance(&case).unwrap();
    let keys = Vec::from_iter((0..64).map(|number| format!("k{number}")));
    let put = |key| PlainPut { key, value: b"v", expire_at: None };
    let puts = Vec::from_iter(keys.iter().map(String::as_bytes).map(put));
    for _ in 0..20 {
        assert!(case.run(async |db| db.try_put_together(&puts).await).unwrap());
    }
    // Only a sleep moves the clock.
    let clock = &case.host.env.clock;
    let start = clock.monotonic();
    let caught_up_at = OnceLock::new();
    let may_write = || {
        if case.store.relay_status().pending_commits == 0 {
            caught_up_at.get_or_init(|| clock.monotonic());
        }
        true
    };
    let mut work = pin!(case.store.run_feeds(&may_write, &|_| {}));
    for _ in 0..1000 {
        _ = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    }
    assert_eq!(caught_up_at.get(), Some(&start));
}
