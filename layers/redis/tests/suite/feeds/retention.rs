//! What a feed keeps, and what it tells its store of that.

use std::time::Duration;

use ferrokit_redis::Result;
use ferrokit_redis::feeds::{FeedOptions, FeedStart, FeedStatus, WhenFull};
use ferrokit_redis::streams::{GroupPosition, StreamId};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use super::{FEED, advance, lines, open, pass};
use crate::collections::{Case, LSM};

pub(super) fn with_group(options: FeedOptions, start: FeedStart, case: &Case) {
    case.run(async |db| {
        db.create_feed(FEED, options.prefix("k"), start).await?;
        db.stream_create_group(FEED, b"group", at(StreamId::MIN), false).await
    })
    .unwrap();
}

fn case_with(options: FeedOptions) -> Case {
    let case = open(LSM, SimMachine::new(1));
    with_group(options, FeedStart::Now, &case);
    case
}

fn at(id: StreamId) -> GroupPosition {
    GroupPosition { last_id: Some(id), entries_read: None }
}

/// The group takes all entries that the feed has.
pub(super) fn acknowledge_all(case: &Case) {
    case.run(async |db| {
        let last_id = db.stream_info(FEED, None).await?.last_id;
        db.stream_move_group(FEED, b"group", at(last_id)).await
    })
    .unwrap();
}

fn set(case: &Case, key: &str, bytes: usize) -> Result<()> {
    case.run(async |db| db.set(key.as_bytes(), &vec![b'v'; bytes], None).await)?;
    advance(case)
}

pub(super) fn status(case: &Case) -> FeedStatus {
    let feed = &case.host.wait(case.store.feeds()).unwrap()[0];
    case.host.wait(case.store.feed_status(feed)).unwrap()
}

/// What the feed has once a review was due.
fn kept(case: &Case) -> Vec<String> {
    pass(case, 100);
    lines(case)
}

#[test]
fn a_feed_keeps_its_bytes_however_they_are_spread() {
    let case = case_with(FeedOptions::default().keep_bytes(100_000));
    (0..1000).for_each(|_| set(&case, "k-short", 1).unwrap());
    (0..9).for_each(|_| set(&case, "k-long", 10_000).unwrap());
    assert_eq!(kept(&case).iter().filter(|it| it.ends_with("k-long")).count(), 9);
    assert!((90_000..=100_000).contains(&status(&case).lag_bytes), "{:?}", status(&case));
    set(&case, "k-long", 60_000).unwrap();
    assert_eq!(kept(&case), ["u k-long"; 4]);
}

#[test]
fn a_refusing_feed_refuses_only_its_own_keys_at_its_bytes() {
    let case = case_with(FeedOptions::default().keep(1000, WhenFull::Refuse));
    case.store.set_feed_bytes_default(1 << 20);
    let taken = (0..200).take_while(|_| set(&case, "k", 10_000).is_ok()).count();
    assert!((100..=105).contains(&taken), "{taken}");
    let refusal = set(&case, "k", 1).unwrap_err().into_text();
    assert!(refusal.starts_with("FEEDFULL") && refusal.contains("1048576 bytes"), "{refusal}");
    assert!(status(&case).is_full);
    set(&case, "other", 10_000).unwrap();
    acknowledge_all(&case);
    set(&case, "k", 10_000).unwrap();
    assert_eq!((status(&case).is_full, status(&case).dropped_entries), (false, 0));
}

#[test]
fn only_the_default_share_yields_to_the_limit_of_a_feed() {
    let case = case_with(FeedOptions::default().keep_bytes(8 << 20));
    case.store.set_feed_bytes_default(1 << 20);
    assert_eq!(status(&case).max_bytes, Some(8 << 20));
    case.store.set_feed_bytes_max(2 << 20);
    assert_eq!(status(&case).max_bytes, Some(2 << 20));
}

#[test]
fn old_entries_go_without_a_write_unless_a_refusing_feed_owes_them() {
    for when_full in [WhenFull::Drop, WhenFull::Refuse] {
        let options = FeedOptions::default().keep(100, when_full);
        let case = case_with(options.keep_for(Duration::from_secs(10)));
        set(&case, "k1", 1).unwrap();
        pass(&case, 6000);
        set(&case, "k2", 1).unwrap();
        assert_eq!(kept(&case), ["c k1", "c k2"]);
        pass(&case, 4000);
        if when_full == WhenFull::Refuse {
            assert_eq!(kept(&case), ["c k1", "c k2"]);
            acknowledge_all(&case);
        }
        assert_eq!(kept(&case), ["c k2"]);
        pass(&case, 6000);
        assert!(kept(&case).is_empty());
        assert_eq!(status(&case).dropped_entries, if when_full == WhenFull::Drop { 2 } else { 0 });
    }
}

#[test]
fn acknowledged_entries_go_if_the_feed_says_so_or_the_engine_is_full() {
    for is_told in [true, false] {
        let plain = FeedOptions::default();
        let case = case_with(if is_told { plain.keep_until_acknowledged() } else { plain });
        set(&case, "k1", 1).unwrap();
        acknowledge_all(&case);
        if !is_told {
            assert_eq!(kept(&case), ["c k1"]);
            case.store.set_lack_of_space(true);
        }
        assert!(kept(&case).is_empty());
        set(&case, "k2", 1).unwrap();
        assert_eq!(kept(&case), ["c k2"]);
    }
}

#[test]
fn the_backlog_of_a_store_is_what_its_feeds_take_also_after_an_opening() {
    let case = case_with(FeedOptions::default());
    let data_bytes = |case: &Case| {
        let inventory = case.store.engine().as_inventory().unwrap();
        while !case.host.wait(inventory.count()).unwrap() {}
        inventory.usage().bytes.cast_signed() - case.store.backlogs().bytes().stored.cast_signed()
    };
    // The ring of the journal has each of them too.
    (0..1000).for_each(|_| set(&case, "k", 1000).unwrap());
    assert!(case.store.backlogs().bytes().stored > 2_000_000);
    assert!(data_bytes(&case).abs() < 100_000, "{}", data_bytes(&case));
    super::assert_nothing_waits(&case);
    let case = open(LSM, case.machine.crash(CrashMode::DropUnsynced));
    assert!(data_bytes(&case).abs() < 100_000, "{}", data_bytes(&case));
    case.run(async |db| db.drop_feed(FEED).await).unwrap();
    assert!(case.store.backlogs().bytes().stored < 10_000);
}
