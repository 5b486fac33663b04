//! A snapshot goes at the pace of its consumer, also within a value.

use std::collections::BTreeMap;

use ferrokit_redis::feeds::{FeedOptions, FeedStart, WhenFull};
use ferrokit_redis::streams::{AddOptions, ReadItem, StreamId};
use ferrokit_redis::{End, Result};
use ferrokit_storage::sim::SimMachine;

use super::retention::{acknowledge_all, status, with_group};
use super::{Entry, FEED, advance, entries, numbers, open, pass, slices};
use crate::collections::Case;

const MAX_BYTES: usize = 256 << 10;
const ELEMENTS: usize = 2000;

/// A consumer that applies entries as the manual says. A key has its fields, members or elements.
#[derive(Default)]
struct Mirror {
    keys: BTreeMap<String, Vec<String>>,
    sequence: u64,
    listings: usize,
    is_complete: bool,
}

impl Mirror {
    /// Takes and acknowledges all new entries.
    fn follow(&mut self, case: &Case) {
        for entry in entries(case) {
            let sequence: u64 = entry["seq"].parse().unwrap();
            assert!(sequence <= self.sequence + 1, "entries were dropped");
            if sequence > self.sequence {
                self.sequence = sequence;
                self.apply(&entry);
            }
        }
        acknowledge_all(case);
    }

    fn apply(&mut self, entry: &Entry) {
        let key = &entry["key"];
        self.is_complete |= entry["command"] == "snapshot-end";
        self.listings += usize::from(entry["op"] == "r");
        match entry["op"].as_str() {
            "c" | "r" => _ = self.keys.insert(key.clone(), Vec::new()),
            "d" => _ = self.keys.remove(key),
            _ => {}
        }
        let Some(elements) = self.keys.get_mut(key) else { return };
        let named = |prefix| entry.keys().filter_map(move |name| name.strip_prefix(prefix));
        match entry["command"].as_str() {
            "hset" | "sadd" | "zadd" => elements.extend(named("after.").map(str::to_owned)),
            "hdel" | "srem" => elements.retain(|it| !entry.contains_key(&format!("removed.{it}"))),
            "rpush" => {
                elements.extend((0..).map_while(|at| entry.get(&format!("after.{at}")).cloned()));
            }
            "armset" => {
                elements.extend(named("after.").map(|it| entry[&format!("after.{it}")].clone()))
            }
            "lpop" => _ = elements.remove(0),
            "xadd" => elements.push(entry["after.f"].clone()),
            _ => {}
        }
        if elements.is_empty() {
            self.keys.remove(key);
        }
    }

    fn finish(&mut self, case: &Case) {
        while !self.is_complete {
            self.follow(case);
        }
    }

    fn sorted(&self, key: &str) -> Vec<String> {
        let mut elements = self.keys[key].clone();
        elements.sort();
        elements.dedup();
        elements
    }
}

fn texts(elements: &[Vec<u8>]) -> Vec<String> {
    elements.iter().map(|it| String::from_utf8(it.clone()).unwrap()).collect()
}

/// A store whose key `k` has a megabyte, and a feed that has begun to list it.
fn listing(kind: &str, when_full: WhenFull) -> (Case, Vec<Vec<u8>>) {
    let case = open("memory:", SimMachine::new(1));
    let elements = numbers(0..ELEMENTS, 500);
    case.run(async |db| -> Result<()> {
        for (index, element) in elements.iter().enumerate() {
            match kind {
                "zset" => {
                    _ = db.sorted_set_add(b"k", &[(element, 1.0)], Default::default()).await?
                }
                "array" => _ = db.array_set(b"k", index as u64, &[element]).await?,
                "hash" => _ = db.hash_set(b"k", &[(element, b"value")]).await?,
                "set" => _ = db.set_add(b"k", &[element]).await?,
                "list" => _ = db.list_push(b"k", End::Back, &[element], false).await?,
                _ => _ = db.stream_add(b"k", &[(b"f", element)], AddOptions::default()).await?,
            }
        }
        Ok(())
    })
    .unwrap();
    let options = FeedOptions::default().keep(100_000, when_full).keep_bytes(MAX_BYTES);
    with_group(options, FeedStart::Snapshot, &case);
    (case, elements)
}

#[test]
fn a_large_value_is_listed_in_parts_that_leave_room_for_writers() {
    for kind in ["hash", "set", "zset", "list", "array", "stream"] {
        for when_full in [WhenFull::Drop, WhenFull::Refuse] {
            let (case, elements) = listing(kind, when_full);
            let mut mirror = Mirror::default();
            while !mirror.is_complete {
                advance(&case).unwrap();
                assert!(status(&case).lag_bytes < 400 << 10, "{kind}: {:?}", status(&case));
                case.run(async |db| db.set(b"k-other", &[b'v'; 50_000], None).await).unwrap();
                mirror.follow(&case);
            }
            assert_eq!(mirror.sorted("k"), texts(&elements), "{kind}");
        }
    }
}

#[test]
fn writers_of_a_table_go_on_between_its_parts() {
    let (case, mut elements) = listing("set", WhenFull::Drop);
    let mut mirror = Mirror::default();
    mirror.follow(&case);
    // The first listed member keeps the copy from becoming empty, and no entry tells which it is.
    let listed = mirror.sorted("k");
    let is_listed = |it: &Vec<u8>| listed.iter().any(|listed| listed.as_bytes() == it);
    let unlisted = Vec::from_iter(elements.iter().filter(|it| !is_listed(it)).take(300).cloned());
    let added = numbers(ELEMENTS..2 * ELEMENTS, 5);
    case.run(async |db| db.set_remove(b"k", &slices(&unlisted)).await).unwrap();
    mirror.follow(&case);
    case.run(async |db| db.set_add(b"k", &slices(&added)).await).unwrap();
    mirror.finish(&case);
    elements.retain(|it| !unlisted.contains(it));
    elements.extend(added);
    elements.sort();
    assert_eq!((mirror.sorted("k"), mirror.listings), (texts(&elements), 1));
}

#[test]
fn a_value_is_listed_again_if_its_parts_no_longer_fit_together() {
    let (case, mut elements) = listing("hash", WhenFull::Drop);
    let mut mirror = Mirror::default();
    mirror.follow(&case);
    let listed = Vec::from_iter(mirror.sorted("k").into_iter().map(String::into_bytes));
    case.run(async |db| db.hash_remove(b"k", &slices(&listed)).await).unwrap();
    mirror.finish(&case);
    elements.retain(|it| !listed.contains(it));
    assert_eq!(mirror.sorted("k"), texts(&elements));

    let (case, elements) = listing("list", WhenFull::Drop);
    let mut mirror = Mirror::default();
    mirror.follow(&case);
    case.run(async |db| db.list_pop(b"k", End::Front, 1, &mut |_| {}).await).unwrap();
    mirror.finish(&case);
    assert_eq!(mirror.keys["k"], texts(&elements[1..]));
}

#[test]
fn a_value_that_must_be_listed_whole_may_exceed_its_feed_for_a_while() {
    for when_full in [WhenFull::Drop, WhenFull::Refuse] {
        let (case, _) = listing("stream", when_full);
        let mut mirror = Mirror::default();
        mirror.follow(&case);
        let entry: &[(&[u8], &[u8])] = &[(b"f", b"last")];
        case.run(async |db| db.stream_add(b"k", entry, AddOptions::default()).await).unwrap();
        advance(&case).unwrap();
        case.run(async |db| db.set(b"k-other", b"v", None).await).unwrap();
        pass(&case, 1000);
        mirror.finish(&case);
        assert_eq!((mirror.keys["k"].len(), mirror.listings), (ELEMENTS + 1, 2));
        assert!(entries(&case).len() < ELEMENTS / 4);
    }
}

#[test]
fn without_a_group_it_waits_for_the_last_reader_but_not_for_ever() {
    let case = open("memory:", SimMachine::new(1));
    case.run(async |db| {
        for number in 0..1000 {
            db.set(format!("k{number}").as_bytes(), b"v", None).await?;
        }
        db.create_feed(FEED, FeedOptions::default().keep(100, WhenFull::Drop), FeedStart::Snapshot)
            .await
    })
    .unwrap();
    let mut after = StreamId::MIN;
    for step in 1..=3 {
        advance(&case).unwrap();
        assert_eq!(status(&case).entries_added, step * 50);
        for _ in 0..2 {
            let start = &mut [Some(after)];
            let mut note = |item: ReadItem<'_>| {
                if let ReadItem::Entry(entry) = item {
                    after = entry.id;
                }
            };
            case.run(async |db| db.stream_read(&[FEED], start, usize::MAX, &mut note).await)
                .unwrap();
        }
    }
    advance(&case).unwrap();
    pass(&case, 60_000);
    assert_eq!(entries(&case).last().unwrap()["command"], "snapshot-end");
}

#[test]
fn a_value_with_an_element_that_no_entry_holds_is_skipped() {
    let case = open("hybridlog:data?memory=8MiB&page=256KiB", SimMachine::new(1));
    let limits = case.store.engine().capabilities();
    let long = vec![b'v'; limits.max_value_bytes.min(limits.max_batch_bytes) * 3 / 5];
    case.run(async |db| db.hash_set(b"k", &[(b"long", &long), (b"short", b"v")]).await).unwrap();
    with_group(FeedOptions::default(), FeedStart::Snapshot, &case);
    let markers = entries(&case).into_iter().filter(|entry| entry["op"] == "m");
    assert!(markers.map(|entry| entry["command"].clone()).eq(["skipped", "snapshot-end"]));
}
