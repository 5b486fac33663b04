//! The feeds of each released format stay readable, with the records that wait for the relay.
//!
//! `FERROKIT_FIXTURE_FEEDS=FILE` makes the test write a fixture of the present format.

use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, WriteOptions};
use ferrokit_redis::End;
use ferrokit_redis::feeds::{FeedOptions, FeedStart, WhenFull};
use ferrokit_redis::keyspaces::{DEADLINES, FEED_TIMERS, JOURNAL, METADATA, OWNERS, PAGES};
use ferrokit_storage::sim::SimMachine;

use super::{
    FEED, advance, assert_nothing_waits, lines, numbers, open, pass, pushed, set_for, slices,
};
use crate::collections::format::{load, save_keyspaces};

const KEYSPACES: [KeyspaceId; 7] =
    [KeyspaceId(0), PAGES, OWNERS, METADATA, JOURNAL, DEADLINES, FEED_TIMERS];

fn options() -> FeedOptions {
    FeedOptions::default().prefix("k").keep(500, WhenFull::Refuse).with_old_values()
}

fn with_limits() -> FeedOptions {
    options().keep_bytes(1 << 20).keep_for(Duration::from_secs(3600)).keep_until_acknowledged()
}

fn check(fixture: &[u8], options: &FeedOptions) {
    let case = load(fixture);
    case.host.wait(case.store.open_feeds()).unwrap();
    assert_eq!(case.host.wait(case.store.feeds()).unwrap()[0].options, *options);
    assert_eq!(pushed(&case)["k-list"].len(), 5);
    // A fixture has no expiries.
    let options = WriteOptions::with_durability(Durability::Memory);
    case.store.engine().delete(KeyspaceId(0), b"k-short", &options).wait().unwrap();
    pass(&case, 5001);
    let expected = ["c k-short", "c k-hash", "c k-list", "d k-hash", "d k-short expired"];
    assert_eq!(lines(&case), expected);
    assert_nothing_waits(&case);
}

#[test]
fn format_0_is_relayed() {
    check(include_bytes!("format-0.bin"), &options());
    check(include_bytes!("format-timers.bin"), &options());
}

#[test]
fn format_1_has_the_further_limits() {
    check(include_bytes!("format-1.bin"), &with_limits());
}

#[test]
fn the_present_format_makes_a_fixture() {
    let case = open("memory:", SimMachine::new(5));
    case.run(async |db| db.create_feed(FEED, with_limits(), FeedStart::Now).await).unwrap();
    case.run(async |db| set_for(db, b"k-short", 5000).await).unwrap();
    advance(&case).unwrap();
    case.run(async |db| {
        db.hash_set(b"k-hash", &[(b"field", b"value")]).await?;
        // Its record is too long for the ring.
        db.list_push(b"k-list", End::Back, &slices(&numbers(0..5, 900)), false).await?;
        db.delete(&[b"k-hash"]).await
    })
    .unwrap();
    check(&save_keyspaces(&case, &KEYSPACES, "FERROKIT_FIXTURE_FEEDS"), &with_limits());
}
