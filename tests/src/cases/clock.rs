//! Expiry with a system clock that is wrong for a while. Once the clock is right again, entries are
//! present or expired as if it had never been wrong. An entry that a read has treated as expired
//! does not return.

use super::prelude::*;

group! { clock, __suite_clock:
    a_write_after_the_clock_was_ahead_is_found: SystemClock,
    a_write_after_it_was_ahead_is_found_after_reopening: SystemClock | Durable,
    updates_and_batches_go_by_the_present_clock: SystemClock,
    a_lock_is_given_once_after_the_clock_was_ahead: SystemClock,
    entries_expire_by_a_clock_that_was_set_back: SystemClock,
    entries_expire_by_a_clock_set_back_at_reopening: SystemClock | Durable,
    what_a_read_found_expired_does_not_return: SystemClock,
    what_a_scan_found_expired_does_not_return: SystemClock | Ordered,
    what_a_write_found_expired_does_not_return: SystemClock,
    what_was_found_expired_does_not_return_after_reopening: SystemClock | Durable,
    what_was_found_expired_does_not_return_after_a_crash: SystemClock | Synced | Simulated,
    what_was_found_expired_in_older_data_does_not_return: SystemClock,
    what_no_answer_missed_is_there_again: SystemClock,
    what_no_answer_missed_is_there_again_after_reopening: SystemClock | Durable,
    an_expiry_is_told_once_while_the_clock_jumps: SystemClock | Changes,
}

const HOUR: u64 = 3_600_000;
/// More expired entries than an engine remembers at a time.
const MANY: usize = 300;

fn has(world: &World, n: usize) -> bool {
    world.get(&key(n)).is_some()
}

/// Sets the clock an hour ahead for some writes and reads, then right again. Entries written before
/// must still be present.
fn be_ahead_for_a_while(world: &World) {
    let right = world.now();
    world.set_clock(right.plus(HOUR));
    world.put(b"written ahead", b"v");
    world.put_until(b"expired ahead", b"v", right.plus(HOUR + 10));
    world.pass_millis(10);
    assert_eq!(world.get(b"expired ahead"), None);
    world.put_at(world.strongest(), b"durable", b"v");
    world.set_clock(right);
}

/// Writes entries that expire within the hour, and finds them by every kind of read.
fn put_and_find(world: &World, from: usize) {
    let soon = world.now().plus(100_000);
    let mut batch = WriteBatch::new();
    for n in from..from + 20 {
        world.put_until(&key(n), b"v", soon);
        batch.put(KS, &key(n + 20), b"v", Some(soon));
    }
    let batches = world.capabilities().max_batch_ops >= batch.len();
    if batches {
        world.write(&batch);
    }
    let numbers = from..from + if batches { 40 } else { 20 };
    for n in numbers.clone() {
        assert_eq!(world.entry(KS, &key(n)).map(|it| it.expire_at), Some(Some(soon)), "key {n}");
    }
    let contents = world.contents(KS);
    assert!(numbers.clone().all(|n| contents.contains_key(&key(n))), "a sweep misses some");
    if world.engine().as_ordered().is_some() {
        let found: Contents =
            world.scan(&KeyRange::ALL, Direction::Backward, 7).into_iter().collect();
        assert_eq!(found, contents);
    }
}

fn a_write_after_the_clock_was_ahead_is_found(lab: &Lab) {
    let world = lab.open();
    be_ahead_for_a_while(&world);
    put_and_find(&world, 0);
    world.churn(KS);
    put_and_find(&world, 100);
}

fn a_write_after_it_was_ahead_is_found_after_reopening(lab: &Lab) {
    let mut world = lab.open();
    be_ahead_for_a_while(&world);
    world.reopen();
    put_and_find(&world, 0);
    // The same if the engine is opened while the clock is ahead.
    let right = world.now();
    world.close();
    world.set_clock(right.plus(HOUR));
    world.open_again();
    world.put_at(world.strongest(), b"durable", b"v");
    world.close();
    world.set_clock(right);
    world.open_again();
    put_and_find(&world, 100);
    world.reopen();
    assert!((100..120).all(|n| has(&world, n)));
}

fn updates_and_batches_go_by_the_present_clock(lab: &Lab) {
    let world = lab.open();
    be_ahead_for_a_while(&world);
    let soon = world.now().plus(100_000);
    world.update(b"k", |entry, out| {
        assert!(entry.is_none());
        out.extend_from_slice(b"1");
        Update::Put { expire_at: Some(soon) }
    });
    let written = world.update(b"k", |entry, out| {
        assert_eq!(entry.map(|it| (it.value, it.expire_at)), Some((&b"1"[..], Some(soon))));
        out.extend_from_slice(b"2");
        Update::Put { expire_at: Some(soon) }
    });
    assert_eq!(written.existed, Some(true));
    assert_eq!(world.get(b"k").as_deref(), Some(&b"2"[..]));
    assert!(world.delete(b"k"));
}

fn a_lock_is_given_once_after_the_clock_was_ahead(lab: &Lab) {
    let world = lab.open();
    let take = || {
        let until = world.now().plus(100_000);
        let written = world.update(b"lock", |entry, out| match entry {
            Some(_) => Update::Keep,
            None => {
                out.extend_from_slice(b"mine");
                Update::Put { expire_at: Some(until) }
            }
        });
        written.existed == Some(false)
    };
    be_ahead_for_a_while(&world);
    assert!(take());
    assert!(!take(), "a lock was given twice");
}

fn entries_expire_by_a_clock_that_was_set_back(lab: &Lab) {
    let world = lab.open();
    let start = world.now();
    world.put_until(b"before", b"v", start.plus(1000));
    world.set_clock(UnixMillis(start.0 - HOUR));
    world.put_until(b"after", b"v", world.now().plus(1000));
    world.pass_millis(999);
    assert!(world.get(b"after").is_some());
    world.pass_millis(1);
    assert_eq!(world.get(b"after"), None);
    world.set_clock(start.plus(999));
    assert!(world.get(b"before").is_some());
    world.pass_millis(1);
    assert_eq!(world.get(b"before"), None);
}

fn entries_expire_by_a_clock_set_back_at_reopening(lab: &Lab) {
    let mut world = lab.open();
    let start = world.now();
    world.put_at(world.strongest(), b"durable", b"v");
    world.close();
    world.set_clock(UnixMillis(start.0 - HOUR));
    world.open_again();
    world.put_until(b"k", b"v", world.now().plus(1000));
    assert!(world.get(b"k").is_some());
    world.pass_millis(1000);
    assert_eq!(world.get(b"k"), None);
}

/// Writes many entries that expire in a second, and moves the clock past that. Returns a time at
/// which they were present.
fn expire_many(world: &World) -> UnixMillis {
    let start = world.now();
    for n in 0..MANY {
        world.put_until(&key(n), b"v", start.plus(1000));
    }
    world.pass_millis(1000);
    start
}

fn assert_none(world: &World) {
    let returned: Vec<usize> = (0..MANY).filter(|n| has(world, *n)).collect();
    assert!(returned.is_empty(), "{} entries returned: {returned:?}", returned.len());
    assert!(!world.contents(KS).contains_key(&key(0)));
}

fn what_a_read_found_expired_does_not_return(lab: &Lab) {
    let keys: Vec<Vec<u8>> = (0..MANY).map(key).collect();
    let slices: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    for way in ["get", "get_many", "sweep"] {
        let world = lab.open();
        let start = expire_many(&world);
        match way {
            "get" => assert!((0..MANY).all(|n| !has(&world, n))),
            "get_many" => assert!(world.get_many(&slices).iter().all(Option::is_none)),
            _ => assert!(world.contents(KS).is_empty()),
        }
        world.set_clock(start);
        assert_none(&world);
    }
}

fn what_a_scan_found_expired_does_not_return(lab: &Lab) {
    for direction in [Direction::Forward, Direction::Backward] {
        let world = lab.open();
        let start = expire_many(&world);
        assert!(world.scan(&KeyRange::ALL, direction, 10).is_empty());
        world.set_clock(start);
        assert!(world.scan(&KeyRange::ALL, direction, 10).is_empty());
        assert_none(&world);
    }
}

fn what_a_write_found_expired_does_not_return(lab: &Lab) {
    let world = lab.open();
    let start = expire_many(&world);
    for n in 0..MANY {
        if n % 2 == 0 {
            let written = world.update(&key(n), |_, _| Update::Keep);
            assert_eq!(written.existed, Some(false));
        } else {
            assert!(!world.delete(&key(n)));
        }
    }
    world.set_clock(start);
    assert_none(&world);
}

fn what_was_found_expired_does_not_return_after_reopening(lab: &Lab) {
    for churned in [false, true] {
        let mut world = lab.open();
        let start = expire_many(&world);
        assert!((0..MANY / 2).all(|n| !has(&world, n)));
        assert!(world.contents(KS).is_empty());
        world.put_at(world.strongest(), b"other", b"v");
        if churned {
            world.churn(KS);
        }
        world.close();
        world.set_clock(start);
        world.open_again();
        assert_none(&world);
        assert_eq!(world.contents(KS).len(), 1);
    }
}

fn what_was_found_expired_does_not_return_after_a_crash(lab: &Lab) {
    use ferrokit_storage::sim::CrashMode;
    let mut world = lab.open();
    let start = expire_many(&world);
    assert!(world.contents(KS).is_empty());
    world.put_at(world.strongest(), b"other", b"v");
    world.set_clock(start);
    world.crash(CrashMode::DropUnsynced);
    assert_none(&world);
    assert!(world.get(b"other").is_some());
}

/// Expired entries in older files do not return, and neither do the versions below them.
fn what_was_found_expired_in_older_data_does_not_return(lab: &Lab) {
    let mut world = lab.open();
    for n in 0..MANY {
        world.put(&key(n), b"older");
    }
    world.churn(KS);
    let start = world.now();
    for n in 0..MANY {
        world.put_until(&key(n), b"v", start.plus(1000));
    }
    world.churn(KS);
    world.reopen_if_durable();
    world.pass_millis(1000);
    assert!((0..MANY).all(|n| !has(&world, n)));
    world.set_clock(start);
    assert_none(&world);
    world.churn(KS);
    assert_none(&world);
}

fn what_no_answer_missed_is_there_again(lab: &Lab) {
    let world = lab.open();
    let start = world.now();
    for n in 0..20 {
        world.put_until(&key(n), b"v", start.plus(1000));
    }
    world.settle();
    world.set_clock(start.plus(HOUR));
    world.set_clock(start);
    assert!((0..20).all(|n| has(&world, n)));
    world.pass_millis(1000);
    assert!((0..20).all(|n| !has(&world, n)));
}

fn what_no_answer_missed_is_there_again_after_reopening(lab: &Lab) {
    let mut world = lab.open();
    let start = world.now();
    for n in 0..20 {
        world.put_until(&key(n), b"v", start.plus(1000));
    }
    world.settle();
    world.set_clock(start.plus(HOUR));
    world.put_at(world.strongest(), b"written ahead", b"v");
    world.close();
    world.set_clock(start);
    world.open_again();
    // Maintenance may have removed some entries. Those that are left must have their value.
    assert!((0..20).all(|n| world.get(&key(n)).is_none_or(|value| value == b"v")));
    assert!(world.get(b"written ahead").is_some());
    put_and_find(&world, 100);
}

fn an_expiry_is_told_once_while_the_clock_jumps(lab: &Lab) {
    let world = lab.open();
    let changes = world.engine().as_changes().expect("a capability");
    let mut feed = world.wait(changes.subscribe(None)).unwrap();
    let start = world.now();
    world.put_until(b"k", b"v", start.plus(1000));
    for _ in 0..3 {
        world.set_clock(start.plus(HOUR));
        assert_eq!(world.get(b"k"), None);
        world.settle();
        world.set_clock(start);
        assert_eq!(world.get(b"k"), None);
        world.settle();
    }
    world.put(b"last", b"v");
    let mut told = 0;
    let mut is_over = false;
    while !is_over {
        let mut visit = |batch: &ferrokit_engine::ChangeBatch<'_>| {
            for change in batch.changes {
                told += usize::from(matches!(change, ferrokit_engine::Change::Expired { .. }));
                is_over |= matches!(change, ferrokit_engine::Change::Put { key: b"last", .. });
            }
        };
        world.wait(feed.next_with(1 << 20, &mut visit)).unwrap();
    }
    assert_eq!(told, 1);
}
