//! Bulk writes: range deletes, and ingestions of sorted entries.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{Change, ChangeBatch, Durability, Ingest, WriteOptions};
use ferrokit_storage::sim::CrashMode;

use super::prelude::*;
use crate::effort;

group! { bulk, __suite_bulk:
    there_is_none_without_the_capability: NotBulk,
    a_range_is_removed_with_its_bounds: Bulk,
    nothing_comes_back: Bulk,
    an_empty_range_removes_nothing: Bulk,
    a_range_of_too_long_a_key_is_refused: Bulk,
    other_keyspaces_keep_theirs: Bulk | Keyspaces,
    removed_entries_are_absent_to_writes: Bulk,
    ranges_over_ranges: Bulk,
    snapshots_keep_seeing_the_range: Bulk | Snapshots,
    a_range_leaves_the_count_exact: Bulk | ExactLen,
    expired_entries_go_with_their_range: Bulk,
    a_range_is_one_change: Bulk | Changes,
    a_range_goes_at_once: Bulk,
    ingested_entries_are_there_at_once: Bulk,
    they_replace_what_was_written_before: Bulk,
    later_writes_replace_them: Bulk,
    they_come_in_order_or_are_refused: Bulk,
    a_dropped_ingest_leaves_nothing: Bulk,
    ingested_entries_expire: Bulk,
    snapshots_do_not_see_them: Bulk | Snapshots,
    an_ingest_leaves_the_count_exact: Bulk | ExactLen,
    a_feed_tells_of_them_or_they_are_refused: Bulk | Changes,
    a_keyspace_that_changes_meanwhile: Bulk | Keyspaces,
    an_ingest_among_writers: Bulk,
    a_power_cut_at_every_io_of_an_ingest: Bulk | Synced | Simulated,
}

fn there_is_none_without_the_capability(lab: &Lab) {
    assert!(lab.open().engine().as_bulk().is_none());
}

fn fill(world: &World, keys: usize) -> Contents {
    let mut batch = WriteBatch::new();
    for n in 0..keys {
        batch.put(KS, &key(n), &value(n, 40), None);
    }
    world.write(&batch);
    (0..keys).map(|n| (key(n), value(n, 40))).collect()
}

/// Checks that every kind of read finds exactly `expected`.
fn check(world: &World, expected: &Contents, what: &str) {
    assert_eq!(&world.contents(KS), expected, "{what}: sweep");
    let mut all: Vec<_> = expected.clone().into_iter().collect();
    assert_eq!(world.scan(&KeyRange::ALL, Direction::Forward, 7), all, "{what}: scan");
    all.reverse();
    assert_eq!(world.scan(&KeyRange::ALL, Direction::Backward, 7), all, "{what}: back");
    let keys: Vec<Vec<u8>> = (0..120).map(key).collect();
    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    for (key, found) in keys.iter().zip(world.get_many(&keys)) {
        assert_eq!(found.as_ref(), expected.get(*key), "{what}: get_many");
        assert_eq!(world.get(key).as_ref(), expected.get(*key), "{what}: get");
    }
}

/// Checks now, after the engine's maintenance, and after reopening.
fn check_for_good(world: &mut World, expected: &Contents) {
    check(world, expected, "at once");
    world.churn(KS);
    check(world, expected, "churned");
    world.reopen_if_durable();
    if world.factory().durable() {
        check(world, expected, "reopened");
    }
}

fn a_range_is_removed_with_its_bounds(lab: &Lab) {
    let bounds = |n: usize| [Bound::Included(key(n)), Bound::Excluded(key(n)), Bound::Unbounded];
    for (at, start) in bounds(20).into_iter().enumerate() {
        for end in bounds(70) {
            let mut world = lab.open();
            let mut expected = fill(&world, 100);
            if at % 2 == 0 {
                world.churn(KS);
            }
            let range = KeyRange { start: start.clone(), end };
            world.delete_range(KS, &range);
            expected.retain(|key, _| !range.contains(key));
            check_for_good(&mut world, &expected);
        }
    }
}

fn nothing_comes_back(lab: &Lab) {
    let mut world = lab.open();
    let mut expected = Contents::new();
    for round in 0..6 {
        // Versions of different ages, in files and in memory.
        expected.extend(fill(&world, 100));
        if round % 2 == 0 {
            world.churn(KS);
        }
        let range = KeyRange::half_open(&key(10 * round), &key(100 - 5 * round));
        world.delete_range(KS, &range);
        expected.retain(|key, _| !range.contains(key));
        // A key that is written after the delete must be present.
        world.put(&key(50), b"new");
        expected.insert(key(50), b"new".to_vec());
        check(&world, &expected, "at once");
        for _ in 0..2 {
            world.churn(KS);
            check(&world, &expected, "churned");
        }
        if world.factory().durable() {
            world.reopen();
            check(&world, &expected, "reopened");
        }
    }
}

fn an_empty_range_removes_nothing(lab: &Lab) {
    let world = lab.open();
    let expected = fill(&world, 30);
    for range in [
        KeyRange::half_open(&key(9), &key(9)),
        KeyRange::half_open(&key(20), &key(10)),
        KeyRange::half_open(b"", b""),
        KeyRange { start: Bound::Excluded(key(9)), end: Bound::Excluded(key(10)) },
    ] {
        world.delete_range(KS, &range);
        check(&world, &expected, "an empty range");
    }
}

fn a_range_of_too_long_a_key_is_refused(lab: &Lab) {
    let world = lab.open();
    let expected = fill(&world, 10);
    let long = vec![b'z'; world.capabilities().max_key_bytes + 1];
    let bulk = world.engine().as_bulk().expect("a capability");
    let range = KeyRange::half_open(b"", &long);
    let op = bulk.delete_range(KS, &range, &world.write_options());
    expect_error(world.wait(op), ErrorKind::InvalidArgument);
    let beyond = KeyspaceId(world.capabilities().max_keyspaces);
    let op = bulk.delete_range(beyond, &KeyRange::ALL, &world.write_options());
    expect_error(world.wait(op), ErrorKind::InvalidArgument);
    check(&world, &expected, "after refusals");
}

fn other_keyspaces_keep_theirs(lab: &Lab) {
    let world = lab.open();
    for id in 0..3 {
        for n in 0..30 {
            world.put_in(KeyspaceId(id), &key(n), &value(n, 30));
        }
    }
    let removed = KeyspaceId(1);
    world.delete_range(removed, &KeyRange::ALL);
    for churned in [false, true] {
        if churned {
            world.churn(removed);
        }
        let counts: Vec<usize> = (0..3).map(|id| world.contents(KeyspaceId(id)).len()).collect();
        assert_eq!(counts, [30, 0, 30]);
    }
    // A range delete stays with its entries when the keyspaces are swapped.
    world.delete_range(KeyspaceId(0), &KeyRange::half_open(&key(0), &key(10)));
    world.swap(KeyspaceId(0), KeyspaceId(2));
    world.churn(KeyspaceId(1));
    assert_eq!(world.contents(KeyspaceId(0)).len(), 30);
    assert_eq!(world.contents(KeyspaceId(2)).len(), 20);
}

fn removed_entries_are_absent_to_writes(lab: &Lab) {
    for churned in [false, true] {
        let world = lab.open();
        fill(&world, 60);
        if churned {
            world.churn(KS);
        }
        world.delete_range(KS, &KeyRange::half_open(&key(10), &key(50)));
        assert!(!world.delete(&key(20)), "a delete finds it absent");
        assert!(world.delete(&key(50)));
        let options = world.write_options().reporting_existed();
        let again = key(21);
        let put = world.engine().put(KS, &again, b"new", None, &options);
        assert_eq!(world.wait(put).unwrap().existed, Some(false));
        let written = world.update(&key(22), |current, out| {
            assert!(current.is_none(), "an update finds it absent");
            out.extend_from_slice(b"made");
            Update::Put { expire_at: None }
        });
        assert_eq!(written.existed, Some(false));
        assert_eq!(world.get(&key(22)).as_deref(), Some(&b"made"[..]));
        assert_eq!(world.contents(KS).len(), 10 + 9 + 2);
    }
}

fn ranges_over_ranges(lab: &Lab) {
    let mut world = lab.open();
    let mut rng = lab.rng();
    let mut expected = Contents::new();
    for round in 0..300 {
        let a = rng.below(120);
        let b = rng.below(120);
        if rng.one_in(3) {
            let range = KeyRange::half_open(&key(a.min(b)), &key(a.max(b).min(a.min(b) + 30)));
            world.delete_range(KS, &range);
            expected.retain(|key, _| !range.contains(key));
        } else {
            world.put(&key(a), &value(round, 30));
            expected.insert(key(a), value(round, 30));
        }
        if round % 50 == 20 {
            world.churn(KS);
        }
        if round % 100 == 70 && world.factory().durable() {
            world.reopen();
        }
        if round % 10 == 0 {
            check(&world, &expected, &format!("round {round}"));
        }
    }
}

fn snapshots_keep_seeing_the_range(lab: &Lab) {
    let world = lab.open();
    let snapshots = world.engine().as_snapshots().expect("a capability");
    let open = || world.wait(snapshots.snapshot()).unwrap();
    let mut views = Vec::new();
    let mut expected = fill(&world, 100);
    for (from, to) in [(10, 40), (30, 60), (0, 100)] {
        views.push((open(), expected.clone()));
        let range = KeyRange::half_open(&key(from), &key(to));
        world.delete_range(KS, &range);
        expected.retain(|key, _| !range.contains(key));
        views.push((open(), expected.clone()));
        world.put(&key(35), b"between");
        expected.insert(key(35), b"between".to_vec());
        world.churn(KS);
    }
    check(&world, &expected, "now");
    while !views.is_empty() {
        for (at, (view, expected)) in views.iter().enumerate() {
            assert_eq!(&sweep_all(&world, &**view, KS, 9), expected, "view {at}");
            let all = &KeyRange::ALL;
            let found = scan_all(&world, &**view, KS, all, Direction::Backward, 9);
            assert_eq!(&found.into_iter().collect::<Contents>(), expected, "view {at}");
            for n in 0..100 {
                let found = read_entry(&world, &**view, KS, &key(n)).map(|entry| entry.value);
                assert_eq!(found.as_ref(), expected.get(&key(n)), "view {at}, key {n}");
            }
        }
        // Dropping one view must not change what the others see.
        views.remove(views.len() / 2);
        world.churn(KS);
    }
    check(&world, &expected, "in the end");
}

fn a_range_leaves_the_count_exact(lab: &Lab) {
    let mut world = lab.open();
    fill(&world, 100);
    world.put(&key(20), b"twice");
    assert_eq!(world.len(KS), 100);
    world.delete_range(KS, &KeyRange::half_open(&key(10), &key(40)));
    assert_eq!(world.len(KS), 70);
    world.put(&key(15), b"again");
    world.delete(&key(16));
    world.delete(&key(50));
    assert_eq!(world.len(KS), 70);
    world.churn(KS);
    world.delete_range(KS, &KeyRange::half_open(&key(0), &key(20)));
    world.delete_range(KS, &KeyRange::half_open(&key(0), &key(45)));
    assert_eq!(world.len(KS), 54);
    world.reopen_if_durable();
    if world.factory().durable() {
        assert_eq!(world.len(KS), 54);
    }
    world.clear(KS);
    assert_eq!(world.len(KS), 0);
}

fn expired_entries_go_with_their_range(lab: &Lab) {
    let world = lab.open();
    fill(&world, 40);
    world.churn(KS);
    for n in 0..40 {
        world.put_until(&key(n), b"soon gone", world.now().plus(100));
    }
    world.pass_millis(100);
    world.delete_range(KS, &KeyRange::half_open(&key(0), &key(20)));
    for _ in 0..3 {
        check(&world, &Contents::new(), "all has gone, one way or the other");
        world.churn(KS);
    }
}

fn a_range_is_one_change(lab: &Lab) {
    let world = lab.open();
    fill(&world, 50);
    let changes = world.engine().as_changes().expect("a capability");
    let mut feed = world.wait(changes.subscribe(None)).unwrap();
    world.delete_range(KS, &KeyRange::half_open(&key(10), &key(40)));
    let mut found = Vec::new();
    let mut visit = |batch: &ChangeBatch<'_>| {
        for change in batch.changes {
            match *change {
                Change::DeleteRange { keyspace, from, to } => {
                    found.push((keyspace, from.to_vec(), to.map(<[u8]>::to_vec)));
                }
                ref other => panic!("{other:?}"),
            }
        }
    };
    world.wait(feed.next_with(usize::MAX, &mut visit)).unwrap();
    assert_eq!(found, [(KS, key(10), Some(key(40)))]);
    assert_eq!(feed.position(), changes.position());
}

/// Readers see either all of a range or nothing of it, also while the engine flushes.
fn a_range_goes_at_once(lab: &Lab) {
    const KEYS: usize = 20;
    let world = lab.open_threaded();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for reader in 0..2 {
            let world = &world;
            let stop = &stop;
            scope.spawn(move || {
                let direction = [Direction::Forward, Direction::Backward][reader];
                while !stop.load(Ordering::SeqCst) {
                    let found = world.scan(&KeyRange::prefix(b"key"), direction, 1000);
                    assert!(found.len() == KEYS || found.is_empty(), "{} of {KEYS}", found.len());
                    let is_whole = found.iter().all(|(_, value)| *value == found[0].1);
                    assert!(is_whole, "values of two batches");
                }
            });
        }
        for round in 0..300 {
            let mut batch = WriteBatch::new();
            for n in 0..KEYS {
                batch.put(KS, &key(n), &value(round, 60), None);
            }
            world.write(&batch);
            world.delete_range(KS, &KeyRange::prefix(b"key"));
        }
        stop.store(true, Ordering::SeqCst);
    });
    assert!(world.scan(&KeyRange::ALL, Direction::Forward, 10).is_empty());
}

/// Entries with these numbers. Each value contains the round that wrote it.
fn entries(numbers: impl Iterator<Item = usize>, round: usize) -> Contents {
    numbers.map(|n| (key(n), value(round, 30 + n % 50))).collect()
}

fn ingested_entries_are_there_at_once(lab: &Lab) {
    let mut world = lab.open();
    let mut expected = Contents::new();
    // Ingests into an empty keyspace, beside, over and between existing entries.
    for (round, numbers) in [0..400, 600..800, 100..150, 390..610].into_iter().enumerate() {
        let new = entries(numbers.step_by(1 + round % 2), round);
        let written = world.ingest(KS, &new);
        assert_eq!(written.sequence.is_some(), world.capabilities().sequence_numbers);
        expected.extend(new);
        check(&world, &expected, "ingested");
        world.churn(KS);
        check(&world, &expected, "churned");
        world.reopen_if_durable();
        if world.factory().durable() {
            check(&world, &expected, "reopened");
        }
    }
    world.ingest(KS, &Contents::new());
    check(&world, &expected, "nothing was ingested");
}

fn they_replace_what_was_written_before(lab: &Lab) {
    let world = lab.open();
    let mut expected = fill(&world, 100);
    for round in 0..4 {
        world.put(&key(7), b"older");
        world.delete(&key(8));
        world.delete_range(KS, &KeyRange::half_open(&key(20), &key(30)));
        expected.retain(|name, _| *name != key(8) && !(key(20)..key(30)).contains(name));
        let new = entries((0..50).filter(|n| n % 3 != 2 || round == 2), round);
        if round % 2 == 0 {
            world.churn(KS);
        }
        world.ingest(KS, &new);
        expected.insert(key(7), b"older".to_vec());
        expected.extend(new);
        check(&world, &expected, "ingested");
    }
    world.churn(KS);
    check(&world, &expected, "churned");
}

fn later_writes_replace_them(lab: &Lab) {
    let mut world = lab.open();
    let mut expected = entries(0..200, 1);
    world.ingest(KS, &expected);
    for n in (0..200).step_by(3) {
        world.put(&key(n), b"later");
        expected.insert(key(n), b"later".to_vec());
    }
    assert!(world.delete(&key(1)));
    expected.remove(&key(1));
    world.update(&key(2), |current, out| {
        out.extend_from_slice(&current.expect("it was ingested").value[..7]);
        Update::Put { expire_at: None }
    });
    expected.insert(key(2), b"value-1".to_vec());
    let range = KeyRange::half_open(&key(50), &key(60));
    world.delete_range(KS, &range);
    expected.retain(|key, _| !range.contains(key));
    check_for_good(&mut world, &expected);
}

fn begin(world: &World) -> Box<dyn Ingest> {
    let bulk = world.engine().as_bulk().expect("a capability");
    world.wait(bulk.ingest(KS)).unwrap()
}

fn they_come_in_order_or_are_refused(lab: &Lab) {
    let world = lab.open();
    let refused = ErrorKind::InvalidArgument;
    let mut ingest = begin(&world);
    world.wait(ingest.put(b"b", b"1", None)).unwrap();
    for key in [&b"b"[..], b"a", b""] {
        expect_error(world.wait(ingest.put(key, b"2", None)), refused);
    }
    let long = vec![b'z'; world.capabilities().max_key_bytes + 1];
    expect_error(world.wait(ingest.put(&long, b"2", None)), refused);
    world.wait(ingest.put(b"c", b"3", None)).unwrap();
    world.wait(ingest.finish()).unwrap();
    let expected = Contents::from([(b"b".into(), b"1".into()), (b"c".into(), b"3".into())]);
    assert_eq!(world.contents(KS), expected);
    let bulk = world.engine().as_bulk().expect("a capability");
    let beyond = KeyspaceId(world.capabilities().max_keyspaces);
    expect_error(world.wait(bulk.ingest(beyond)).map(|_| ()), refused);
}

fn a_dropped_ingest_leaves_nothing(lab: &Lab) {
    let mut world = lab.open();
    let expected = fill(&world, 20);
    for polls in 0..20 {
        let mut ingest = begin(&world);
        for n in 0..300 {
            world.wait(ingest.put(&key(n), &[7; 100], None)).unwrap();
        }
        if polls == 0 {
            continue;
        }
        // The last step may also be dropped before it has taken effect.
        let mut finish = ingest.finish();
        for _ in 0..polls {
            if poll_once(&mut finish).is_ready() {
                break;
            }
            world.host().background.step();
        }
        drop(finish);
        world.settle();
        let found = world.contents(KS).len();
        assert!(found == 20 || found == 300, "{found} of 300 entries");
        world.delete_range(KS, &KeyRange::ALL);
        fill(&world, 20);
    }
    check(&world, &expected, "in the end");
    world.reopen_if_durable();
    if world.factory().durable() {
        check(&world, &expected, "reopened");
    }
}

fn ingested_entries_expire(lab: &Lab) {
    let world = lab.open();
    fill(&world, 10);
    let now = world.now();
    let soon = world.now().plus(100);
    let mut ingest = begin(&world);
    for n in 0..60 {
        let expire_at = [None, Some(soon), Some(now)][n % 3];
        world.wait(ingest.put(&key(n), b"v", expire_at)).unwrap();
    }
    world.wait(ingest.finish()).unwrap();
    assert_eq!(world.contents(KS).len(), 40);
    assert_eq!(world.entry(KS, &key(1)).unwrap().expire_at, Some(soon));
    world.pass_millis(100);
    for _ in 0..2 {
        assert_eq!(world.contents(KS).len(), 20);
        assert_eq!(world.get(&key(1)), None);
        world.churn(KS);
    }
}

fn snapshots_do_not_see_them(lab: &Lab) {
    let world = lab.open();
    let before = fill(&world, 50);
    let snapshots = world.engine().as_snapshots().expect("a capability");
    let view = world.wait(snapshots.snapshot()).unwrap();
    world.ingest(KS, &entries(20..90, 5));
    let mut after = before.clone();
    after.extend(entries(20..90, 5));
    let later = world.wait(snapshots.snapshot()).unwrap();
    world.ingest(KS, &entries(0..120, 6));
    for _ in 0..3 {
        for (view, expected) in [(&view, &before), (&later, &after)] {
            assert_eq!(&sweep_all(&world, &**view, KS, 9), expected);
            for direction in [Direction::Forward, Direction::Backward] {
                let found = scan_all(&world, &**view, KS, &KeyRange::ALL, direction, 9);
                assert_eq!(&found.into_iter().collect::<Contents>(), expected);
            }
            for n in 0..120 {
                let found = read_entry(&world, &**view, KS, &key(n)).map(|entry| entry.value);
                assert_eq!(found.as_ref(), expected.get(&key(n)), "key {n}");
            }
        }
        world.churn(KS);
    }
    check(&world, &entries(0..120, 6), "now");
}

fn an_ingest_leaves_the_count_exact(lab: &Lab) {
    let world = lab.open();
    fill(&world, 50);
    world.ingest(KS, &entries(30..130, 1));
    assert_eq!(world.len(KS), 130);
    world.delete(&key(100));
    world.put(&key(101), b"again");
    assert_eq!(world.len(KS), 129);
    world.ingest(KS, &entries((0..200).step_by(2), 2));
    world.churn(KS);
    assert_eq!(world.len(KS), 130 + 35);
}

fn a_feed_tells_of_them_or_they_are_refused(lab: &Lab) {
    let world = lab.open();
    let changes = world.engine().as_changes().expect("a capability");
    let bulk = world.engine().as_bulk().expect("a capability");
    let mut begun = begin(&world);
    world.wait(begun.put(b"k", b"v", None)).unwrap();
    let mut feed = world.wait(changes.subscribe(None)).unwrap();
    let is_told = match world.wait(begun.finish()) {
        Ok(_) => true,
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
            expect_error(world.wait(bulk.ingest(KS)).map(|_| ()), ErrorKind::Unsupported);
            false
        }
    };
    let position = feed.position();
    world.put(b"other", b"v");
    let mut told = BTreeSet::new();
    let mut visit = |batch: &ChangeBatch<'_>| {
        for change in batch.changes {
            match change {
                Change::Put { key, .. } => told.insert(key.to_vec()),
                other => panic!("{other:?}"),
            };
        }
    };
    while !told_all(&*feed, changes.position()) {
        world.wait(feed.next_with(usize::MAX, &mut visit)).unwrap();
    }
    assert_eq!(told.len(), 1 + usize::from(is_told));
    if !is_told {
        // A feed can be opened afterwards. One from an earlier position reports that it misses
        // entries.
        let holder = world.wait(changes.subscribe(Some(position))).unwrap();
        drop(feed);
        drop(holder);
        world.ingest(KS, &entries(0..10, 1));
        assert_eq!(world.contents(KS).len(), 11);
        if let Ok(mut late) = world.wait(changes.subscribe(Some(position))) {
            let mut visit = |_: &ChangeBatch<'_>| {};
            let end = changes.position();
            let missed = loop {
                match world.wait(late.next_with(1, &mut visit)) {
                    Ok(at) => assert!(at < end, "the feed passed over the entries in silence"),
                    Err(error) => break error,
                }
            };
            assert_eq!(missed.kind(), ErrorKind::NotFound, "{missed}");
        }
    }
}

fn told_all(feed: &dyn ferrokit_engine::ChangeFeed, end: ferrokit_engine::ChangePosition) -> bool {
    feed.position() >= end
}

fn a_keyspace_that_changes_meanwhile(lab: &Lab) {
    for swaps in [false, true] {
        let world = lab.open();
        world.put_in(KeyspaceId(1), b"one", b"v");
        let mut ingest = begin(&world);
        world.wait(ingest.put(b"k", b"v", None)).unwrap();
        if swaps {
            world.swap(KS, KeyspaceId(1));
        } else {
            world.clear(KS);
        }
        let before = world.contents(KS).len();
        // The entries go into the keyspace with this number, or the ingestion reports a conflict.
        match world.wait(ingest.finish()) {
            Ok(_) => assert_eq!(world.contents(KS).len(), before + 1),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::Conflict, "{error}");
                assert_eq!(world.contents(KS).len(), before);
            }
        }
    }
}

/// Other threads write the same keys, and read, while entries are ingested again and again.
fn an_ingest_among_writers(lab: &Lab) {
    const KEYS: usize = 200;
    let world = lab.open_threaded();
    world.ingest(KS, &entries(0..KEYS, 0));
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let world = &world;
        let stop = &stop;
        scope.spawn(move || {
            let mut n = 0;
            while !stop.load(Ordering::SeqCst) {
                n += 1;
                world.put(&key(KEYS + n % 50), b"beside");
                world.put(&key(n % KEYS * 2 + 1000), b"behind");
            }
        });
        scope.spawn(move || {
            while !stop.load(Ordering::SeqCst) {
                let range = KeyRange::half_open(b"", &key(KEYS));
                let found = world.scan(&range, Direction::Forward, 1000);
                assert_eq!(found.len(), KEYS);
                let round = crate::world::value_number(&found[0].1);
                let is_whole =
                    found.iter().all(|(_, value)| crate::world::value_number(value) == round);
                assert!(is_whole, "entries of two ingests");
            }
        });
        for round in 1..30 {
            // The writer keeps overwriting the last of these keys.
            let new = entries(0..KEYS + 50 * (round % 2), round);
            world.ingest(KS, &new);
            assert_eq!(world.get(&key(3)), new.get(&key(3)).cloned());
        }
        stop.store(true, Ordering::SeqCst);
    });
}

fn a_power_cut_at_every_io_of_an_ingest(lab: &Lab) {
    let synced = WriteOptions::with_durability(Durability::Synced);
    let os = WriteOptions::with_durability(Durability::Os);
    let old = entries(0..60, 0);
    let new = entries((0..300).step_by(2), 1);
    // Writes at `Os`, then an ingestion, then a synced write. A crash must leave a prefix of them.
    let run = |world: &World| {
        let done = |result: ferrokit_engine::Result<ferrokit_engine::Written>| result.is_ok();
        for (key, value) in &old {
            let put = world.engine().put(KS, key, value, None, &os);
            if !done(world.wait(put)) {
                return 0;
            }
        }
        let bulk = world.engine().as_bulk().expect("a capability");
        let ingested = world.wait(async {
            let mut ingest = bulk.ingest(KS).await?;
            for (key, value) in &new {
                ingest.put(key, value, None).await?;
            }
            ingest.finish().await
        });
        if !done(ingested) {
            return 0;
        }
        let last = world.engine().put(KS, b"last", b"v", None, &synced);
        1 + usize::from(done(world.wait(last)))
    };
    let world = lab.open();
    let first = world.sim().io_count();
    assert_eq!(run(&world), 2);
    let last = world.sim().io_count();
    let step = if lab.is_soak() { 1 } else { ((last - first) / effort(10, 50)).max(1) };
    for place in (first..=last).step_by(step as usize) {
        let mut world = lab.open();
        world.sim().crash_at(place);
        let acknowledged = run(&world);
        world.drop_engine();
        for mode in [CrashMode::DropUnsynced, CrashMode::KeepAll, CrashMode::Random(place)] {
            let what = format!("cut at I/O {place} of {first}..{last}, {mode:?}");
            let mut after = world.after_crash(lab, mode);
            after.open_again();
            for _ in 0..2 {
                let found = after.contents(KS);
                let has_ingested = found.contains_key(&key(298));
                let has_last = found.contains_key(&b"last"[..]);
                assert!(has_ingested || acknowledged == 0, "{what}: it was acknowledged");
                assert!(has_last || acknowledged < 2, "{what}: the last write was acknowledged");
                assert!(has_ingested || !has_last, "{what}: the last one without it");
                let kept = old.keys().take_while(|key| found.contains_key(*key)).count();
                let mut expected: Contents = old
                    .iter()
                    .take(kept)
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect();
                if has_ingested {
                    assert!(kept == old.len(), "{what}: {kept} of the writes before it");
                    expected.extend(new.clone());
                }
                expected.extend(has_last.then(|| (b"last".to_vec(), b"v".to_vec())));
                assert_eq!(found, expected, "{what}");
                // The engine works on, through flushes, compactions and reopening.
                after.churn(KS);
                after.reopen();
            }
        }
    }
}
