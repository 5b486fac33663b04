//! The inventory, and the data limits that stand on it.

use ferrokit_engine::{
    Candidate, Change, ChangeBatch, DataLimit, Edit, EditBatch, EvictionPolicy, Inventory, Limited,
    TransactionOptions, Usage,
};
use ferrokit_storage::sim::CrashMode;

use super::prelude::*;

group! { eviction, __suite_eviction:
    the_usage_follows_the_entries: Inventory,
    a_cleared_keyspace_counts_no_more: Inventory | Keyspaces,
    a_count_beside_writes_is_right: Inventory,
    a_walk_meets_every_entry: Inventory | Keyspaces,
    without_eviction_writes_are_refused: Inventory,
    a_transaction_is_refused_at_the_limit: Inventory | Transactions,
    each_policy_holds_the_limit_and_spares_its_keys: Inventory | Simulated,
    a_key_that_has_lost_its_expiry_is_not_evicted: Inventory,
    expired_entries_make_room: Inventory,
    a_batch_does_not_evict_the_key_that_it_edits: Inventory | Edits,
    an_evicted_key_stays_away: Inventory | Synced | Simulated,
    an_eviction_is_in_the_feed: Inventory | Changes,
}

const VALUE_BYTES: usize = 100;
/// The entries that fit under the limit of a case.
const ROOM: usize = 100;
const HOUR_MILLIS: u64 = 3_600_000;

fn inventory(world: &World) -> &dyn Inventory {
    world.engine().as_inventory().expect("a need of the case")
}

fn counted(world: &World) -> Usage {
    while !world.wait(inventory(world).count()).unwrap() {}
    inventory(world).usage()
}

/// Checks the usage against the entries. A wrapper may keep a few entries of its own.
#[track_caller]
fn assert_usage(world: &World, empty: Usage, contents: &Contents) {
    let usage = counted(world);
    let entries = contents.len() as u64;
    let payload: u64 = contents.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
    let bytes_max = empty.bytes + 2 * payload + 256 * entries + 4096;
    assert!(
        (entries..=entries + 8).contains(&usage.entries)
            && (payload..=bytes_max).contains(&usage.bytes),
        "{usage:?} for {entries} entries of {payload} bytes; when empty {empty:?}"
    );
}

/// Opens an engine whose limit is just reached by the keys up to [`ROOM`].
fn full(
    lab: &Lab,
    policy: EvictionPolicy,
    ttl: impl Fn(usize) -> Option<u64>,
) -> (World, DataLimit) {
    let mut world = lab.open();
    (0..ROOM).for_each(|n| try_put(&world, n, ttl(n)).unwrap());
    let limit = DataLimit { bytes: counted(&world).bytes, policy };
    let limited = world.wait(Limited::new(world.handle(), limit, &world.host().env)).unwrap();
    world.adopt(limited);
    (world, limit)
}

fn try_put(world: &World, n: usize, ttl: Option<u64>) -> ferrokit_engine::Result<()> {
    let expire_at = ttl.map(|ttl| world.now().plus(ttl));
    let options = world.write_options();
    let key = key(n);
    let value = value(n, VALUE_BYTES);
    world.wait(world.engine().put(KS, &key, &value, expire_at, &options)).map(drop)
}

/// Puts new keys without an expiry until one is refused.
#[track_caller]
fn put_until_refused(world: &World) {
    expect_error(
        (1000..1000 + 3 * ROOM).try_for_each(|n| try_put(world, n, None)),
        ErrorKind::OutOfSpace,
    );
}

fn the_usage_follows_the_entries(lab: &Lab) {
    let mut world = lab.open();
    let empty = counted(&world);
    for len in [1000, 10, 600] {
        (0..40).for_each(|n| _ = world.put(&key(n), &value(n, len)));
        world.edit(&key(0), Edit::new().resize(world.long_len()), None);
        assert_usage(&world, empty, &world.contents(KS));
        world.churn(KS);
        world.reopen_if_durable();
        assert_usage(&world, empty, &world.contents(KS));
    }
    for n in 0..40 {
        let before = inventory(&world).usage();
        let key = key(n);
        world.wait(world.engine().delete(KS, &key, &world.write_options())).unwrap();
        assert!(inventory(&world).usage().bytes < before.bytes, "a delete counts at once");
    }
    assert_usage(&world, empty, &Contents::new());
}

fn a_cleared_keyspace_counts_no_more(lab: &Lab) {
    let world = lab.open();
    let empty = counted(&world);
    (0..40).for_each(|n| _ = world.put(&key(n), &value(n, 1000)));
    world.put_in(KeyspaceId(2), b"stays", b"v");
    world.swap(KS, KeyspaceId(2));
    world.clear(KeyspaceId(2));
    assert_usage(&world, empty, &world.contents(KS));
    world.churn(KS);
    assert_usage(&world, empty, &world.contents(KS));
}

fn a_count_beside_writes_is_right(lab: &Lab) {
    const KEYS: usize = 1500;
    let empty = counted(&lab.open());
    let world = lab.open();
    let mut rng = lab.rng();
    let write = |numbers: &mut dyn Iterator<Item = usize>, len: Option<usize>| {
        let mut batch = WriteBatch::new();
        for n in numbers.take(50) {
            match len {
                Some(len) => batch.put(KS, &key(n), &value(n, len), None),
                None => batch.delete(KS, &key(n)),
            };
        }
        world.write(&batch);
    };
    (0..KEYS).step_by(50).for_each(|n| write(&mut (n..), Some(50)));
    while !world.wait(inventory(&world).count()).unwrap() {
        for len in [Some(200), None] {
            write(&mut (0..10).map(|_| rng.below(KEYS)), len);
        }
    }
    assert_usage(&world, empty, &world.contents(KS));
    (0..KEYS).step_by(50).for_each(|n| write(&mut (n..), None));
    assert_usage(&world, empty, &Contents::new());
}

fn a_walk_meets_every_entry(lab: &Lab) {
    let world = lab.open();
    let later = world.now().plus(HOUR_MILLIS);
    let mut unmet = BTreeSet::new();
    for n in 0..40 {
        world.put_until(&key(n), &value(n, if n == 7 { world.long_len() } else { 50 }), later);
        world.put_in(KeyspaceId(2), &key(n), b"v");
        unmet.extend([(KS, key(n), Some(later)), (KeyspaceId(2), key(n), None)]);
    }
    world.churn(KS);
    // A round may miss the entries that a job moves meanwhile.
    for _ in 0..if world.is_stepped() { 1 } else { 20 } {
        let mut next = Some(SweepCursor::start());
        while let Some(cursor) = next {
            let mut visit =
                |it: Candidate<'_>| _ = unmet.remove(&(it.keyspace, it.key.to_vec(), it.expire_at));
            next = world.wait(inventory(&world).walk(&cursor, 7, &mut visit)).unwrap();
        }
    }
    assert_eq!(unmet, BTreeSet::new());
}

fn without_eviction_writes_are_refused(lab: &Lab) {
    let (world, _) = full(lab, EvictionPolicy::NoEviction, |_| Some(HOUR_MILLIS));
    put_until_refused(&world);
    let before = world.contents(KS);
    let options = world.write_options();
    assert!((0..ROOM).all(|n| before.contains_key(&key(n))));
    let put = Update::Put { expire_at: None };
    let edited = world.try_edit((KS, &key(0)), &[], Edit::new().resize(999), put, &options);
    expect_error(edited, ErrorKind::OutOfSpace);
    expect_error(world.wait(world.engine().incr(KS, b"n", 1, &options)), ErrorKind::OutOfSpace);
    let batch = WriteBatch::new().put(KS, b"k", b"v", None).clone();
    expect_error(world.wait(world.engine().write(&batch, &options)), ErrorKind::OutOfSpace);
    assert_eq!(world.contents(KS), before);
    world.update(&key(0), |_, _| Update::Delete);
    world.delete(&key(1));
    try_put(&world, 0, None).expect("deletes make room at once");
}

fn a_transaction_is_refused_at_the_limit(lab: &Lab) {
    let (world, _) = full(lab, EvictionPolicy::NoEviction, |_| None);
    put_until_refused(&world);
    let options = TransactionOptions { isolation: world.capabilities().transactions.unwrap() };
    let mut transaction =
        world.wait(world.engine().as_transactions().unwrap().begin(&options)).unwrap();
    transaction.put(KS, b"k", b"v", None).unwrap();
    expect_error(world.wait(transaction.commit(&world.write_options())), ErrorKind::OutOfSpace);
    assert_eq!(world.get(b"k"), None);
}

fn each_policy_holds_the_limit_and_spares_its_keys(lab: &Lab) {
    // They are the oldest keys and the first in key order, so an engine offers them first.
    let lasting = 0..10;
    let used = 10..20;
    let late = 20..30;
    let ttl = |n| (!lasting.contains(&n)).then(|| HOUR_MILLIS << usize::from(late.contains(&n)));
    for &(name, policy) in EvictionPolicy::NAMES.iter().filter(|(name, _)| *name != "noeviction") {
        let (world, limit) = full(lab, policy, ttl);
        let use_keys = || used.clone().for_each(|n| _ = world.get(&key(n)));
        use_keys();
        use_keys();
        for n in ROOM..3 * ROOM {
            world.sim().clock().advance(std::time::Duration::from_millis(20));
            // Keys that were used often survive many others that are used once.
            if n % 10 == 0 && !policy.counts_frequencies() {
                use_keys();
            }
            try_put(&world, n, ttl(n)).unwrap();
            let usage = inventory(&world).usage();
            assert!(limit.tolerates(usage.bytes - 4 * VALUE_BYTES as u64), "{name}: {usage:?}");
        }
        let left = world.contents(KS);
        assert!(left.len() >= ROOM * 9 / 10, "{name} has left {} keys", left.len());
        let is_whole =
            |keys: &std::ops::Range<usize>| keys.clone().all(|n| left.contains_key(&key(n)));
        assert_eq!(
            [&lasting, &used, &late].map(is_whole),
            [policy.is_volatile(), policy.goes_by_use(), policy == EvictionPolicy::VolatileTtl],
            "{name}: the keys without an expiry, in use, and with a late expiry"
        );
    }
}

fn a_key_that_has_lost_its_expiry_is_not_evicted(lab: &Lab) {
    let mut world = lab.open();
    let unlimited = world.handle();
    (0..ROOM).for_each(|n| try_put(&world, n, Some(HOUR_MILLIS)).unwrap());
    let limit =
        DataLimit { bytes: counted(&world).bytes * 9 / 10, policy: EvictionPolicy::VolatileLru };
    let limited = world.wait(Limited::new(world.handle(), limit, &world.host().env)).unwrap();
    world.adopt(limited);
    // This write chooses more victims than it needs.
    try_put(&world, ROOM, None).unwrap();
    let lasting = world.contents(KS);
    for (key, value) in &lasting {
        world.wait(unlimited.put(KS, key, value, None, &world.write_options())).unwrap();
    }
    put_until_refused(&world);
    assert!(lasting.keys().all(|key| world.get(key).is_some()), "a key without an expiry is gone");
}

fn expired_entries_make_room(lab: &Lab) {
    let (world, _) = full(lab, EvictionPolicy::VolatileLfu, |_| Some(HOUR_MILLIS));
    world.pass_millis(2 * HOUR_MILLIS);
    for n in ROOM..ROOM * 3 / 2 {
        try_put(&world, n, None).unwrap();
        world.host().settle();
    }
    assert_eq!(world.contents(KS).len(), ROOM / 2);
}

fn a_batch_does_not_evict_the_key_that_it_edits(lab: &Lab) {
    let (world, _) = full(lab, EvictionPolicy::VolatileTtl, |n| Some(HOUR_MILLIS * (1 + n as u64)));
    world.put(b"beyond the limit", &value(0, 500));
    world
        .try_write_edits(EditBatch::new().edit(KS, &key(0), Edit::new().resize(1).splices(), None))
        .unwrap();
    assert!(world.get(&key(0)).is_some() && world.contents(KS).len() < ROOM);
}

fn an_evicted_key_stays_away(lab: &Lab) {
    let (mut world, _) = full(lab, EvictionPolicy::AllKeysRandom, |_| None);
    (ROOM..2 * ROOM).for_each(|n| try_put(&world, n, None).unwrap());
    let left = world.contents(KS);
    assert_eq!(world.engine().stats().get("entries_evicted"), Some((2 * ROOM - left.len()) as u64));
    world.crash(CrashMode::DropUnsynced);
    assert_eq!(world.contents(KS), left);
}

fn an_eviction_is_in_the_feed(lab: &Lab) {
    let (world, _) = full(lab, EvictionPolicy::AllKeysLru, |_| None);
    let changes = world.engine().as_changes().unwrap();
    let mut feed = world.wait(changes.subscribe(None)).unwrap();
    (ROOM..2 * ROOM).for_each(|n| try_put(&world, n, None).unwrap());
    let mut left: BTreeSet<_> = (0..2 * ROOM).map(key).collect();
    let mut visit = |batch: &ChangeBatch<'_>| {
        for change in batch.changes {
            if let Change::Delete { key, .. } = change {
                assert!(left.remove(*key), "a key was evicted twice");
            }
        }
    };
    while feed.position() < changes.position() {
        world.wait(feed.next_with(1000, &mut visit)).unwrap();
    }
    assert!(left.len() < 2 * ROOM && left.iter().eq(world.contents(KS).keys()));
}
