//! Snapshots and transactions: what they read, when they conflict, and what they leave in the
//! store.

use std::collections::BTreeMap;

use ferrokit_engine::*;
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_mvcc::{Mvcc, MvccOptions};
use ferrokit_storage::sim::SimMachine;

use crate::common::*;

#[test]
fn a_lost_update_is_refused() {
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        for Bench { engine, .. } in both() {
            put(&engine, b"n", b"1");
            let mut first = begin(&engine, isolation);
            let mut second = begin(&engine, isolation);
            assert_eq!(get(&*first, b"n"), get(&*second, b"n"));
            first.put(KS, b"n", b"first", None).unwrap();
            second.put(KS, b"n", b"second", None).unwrap();
            commit(second).unwrap();
            expect_conflict(first);
            assert_eq!(get(&*engine, b"n").as_deref(), Some(&b"second"[..]));
        }
    }
}

#[test]
fn write_skew_is_refused_where_transactions_are_serializable() {
    for (isolation, is_refused) in [(Isolation::Snapshot, false), (Isolation::Serializable, true)] {
        for Bench { engine, .. } in both() {
            put(&engine, b"a", b"on call");
            put(&engine, b"b", b"on call");
            let mut first = begin(&engine, isolation);
            let mut second = begin(&engine, isolation);
            assert!(get(&*first, b"b").is_some() && get(&*second, b"a").is_some());
            first.delete(KS, b"a").unwrap();
            second.delete(KS, b"b").unwrap();
            commit(first).unwrap();
            assert_eq!(commit(second).is_err(), is_refused, "{isolation:?}");
            assert_eq!(get(&*engine, b"b").is_some(), is_refused);
        }
    }
}

#[test]
fn reading_that_a_key_is_absent_is_a_read() {
    for Bench { engine, .. } in both() {
        put(&engine, b"deleted", b"1");
        engine.delete(KS, b"deleted", &WRITE).wait().unwrap();
        for key in [&b"never"[..], b"deleted"] {
            let mut transaction = begin(&engine, Isolation::Serializable);
            assert_eq!(get(&*transaction, key), None);
            transaction.put(KS, b"other", b"1", None).unwrap();
            put(&engine, key, b"appeared");
            // The conflict must be found even if the key is absent again.
            engine.delete(KS, key, &WRITE).wait().unwrap();
            expect_conflict(transaction);
        }
    }
}

#[test]
fn a_sweep_depends_on_the_whole_keyspace() {
    let Bench { engine, .. } = over_hybridlog();
    put(&engine, b"a", b"1");
    for (keyspace, is_refused) in [(KeyspaceId(1), false), (KS, true)] {
        let mut transaction = begin(&engine, Isolation::Serializable);
        sweep(&*transaction, KS);
        transaction.put(KS, b"count", b"1", None).unwrap();
        engine.put(keyspace, b"phantom", b"1", None, &WRITE).wait().unwrap();
        assert_eq!(commit(transaction).is_err(), is_refused);
    }
}

#[test]
fn more_reads_than_remembered_depend_on_the_keyspace() {
    let Bench { engine, .. } = over_memory(MvccOptions { max_reads: 4, ..MvccOptions::default() });
    for (reads, is_refused) in [(4, false), (5, true)] {
        let mut transaction = begin(&engine, Isolation::Serializable);
        for n in 0..reads {
            get(&*transaction, &[n]);
        }
        transaction.put(KS, b"mine", b"1", None).unwrap();
        put(&engine, b"unrelated", b"1");
        assert_eq!(commit(transaction).is_err(), is_refused, "{reads} reads");
    }
}

#[test]
fn many_reads_of_one_keyspace_leave_those_of_another_exact() {
    let Bench { engine, .. } = over_memory(MvccOptions { max_reads: 4, ..MvccOptions::default() });
    let other = KeyspaceId(1);
    for (keyspace, key, is_refused) in [(other, b"b", false), (other, b"a", true), (KS, b"b", true)]
    {
        let mut transaction = begin(&engine, Isolation::Serializable);
        get_in(&*transaction, other, b"a");
        (0..40).for_each(|n| _ = get(&*transaction, &[n]));
        transaction.put(KS, b"mine", b"1", None).unwrap();
        engine.put(keyspace, key, b"1", None, &WRITE).wait().unwrap();
        assert_eq!(commit(transaction).is_err(), is_refused, "{keyspace:?}, {key:?}");
    }
}

#[test]
fn clear_and_swap_conflict_with_what_was_touched() {
    let Bench { engine, .. } = over_hybridlog();
    let b = KeyspaceId(1);
    let c = KeyspaceId(2);
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        let changes: [&dyn Fn() -> Result<Written>; 2] =
            [&|| engine.clear_keyspace(KS, &WRITE).wait(), &|| {
                engine.swap_keyspaces(KS, b, &WRITE).wait()
            }];
        for change in changes {
            let mut touching = begin(&engine, isolation);
            let mut other = begin(&engine, isolation);
            touching.put(KS, b"k", b"v", None).unwrap();
            other.put(c, b"k", b"v", None).unwrap();
            change().unwrap();
            expect_conflict(touching);
            commit(other).unwrap();
        }
    }
}

#[test]
fn a_read_only_transaction_never_conflicts() {
    for Bench { engine, .. } in both() {
        put(&engine, b"a", b"old");
        let transaction = begin(&engine, Isolation::Serializable);
        assert_eq!(get(&*transaction, b"a").as_deref(), Some(&b"old"[..]));
        put(&engine, b"a", b"new");
        assert_eq!(get(&*transaction, b"a").as_deref(), Some(&b"old"[..]));
        commit(transaction).unwrap();
    }
}

#[test]
fn own_writes_are_read_and_savepoints_undo_them() {
    for Bench { engine, .. } in both() {
        put(&engine, b"a", b"0");
        put(&engine, b"b", b"0");
        let mut transaction = begin(&engine, Isolation::Serializable);
        transaction.put(KS, b"a", b"1", None).unwrap();
        transaction.delete(KS, b"b").unwrap();
        let mark = transaction.savepoint();
        transaction.put(KS, b"c", b"2", None).unwrap();
        transaction.put(KS, b"b", b"2", None).unwrap();
        let later = transaction.savepoint();
        transaction.put(KS, b"gone", b"", Some(UnixMillis(1))).unwrap();
        let all = sweep(&*transaction, KS);
        assert_eq!(all.keys().map(|key| key[0]).collect::<Vec<_>>(), b"abc");
        assert_eq!(all[&b"b"[..]], b"2");
        transaction.rollback_to(mark).unwrap();
        assert!(transaction.rollback_to(later).is_err());
        assert_eq!(get(&*transaction, b"a").as_deref(), Some(&b"1"[..]));
        assert_eq!((get(&*transaction, b"b"), get(&*transaction, b"c")), (None, None));
        assert_eq!(get(&*engine, b"a").as_deref(), Some(&b"0"[..]), "nothing is committed");
        commit(transaction).unwrap();
        assert_eq!(sweep(&*engine, KS), BTreeMap::from([(b"a".to_vec(), b"1".to_vec())]));
        let dropped = {
            let mut transaction = begin(&engine, Isolation::Snapshot);
            transaction.put(KS, b"a", b"never", None)
        };
        dropped.unwrap();
        assert_eq!(get(&*engine, b"a").as_deref(), Some(&b"1"[..]));
    }
}

#[test]
fn a_snapshot_keeps_its_moment_through_everything() {
    for Bench { engine, machine, .. } in both() {
        let soon = ferrokit_engine::Clock::now(machine.clock()).plus(1000);
        for n in 0..20u8 {
            put(&engine, &[n], &[n; 9]);
        }
        engine.put(KS, b"expires", b"v", Some(soon), &WRITE).wait().unwrap();
        engine.put(KeyspaceId(1), b"x", b"y", None, &WRITE).wait().unwrap();
        let before = sweep(&*engine, KS);
        let snapshot = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
        let check = |when: &str| {
            assert_eq!(sweep(&*snapshot, KS), before, "{when}");
            for (key, value) in &before {
                assert_eq!(get(&*snapshot, key).as_ref(), Some(value), "{when}");
            }
            assert_eq!(get(&*snapshot, b"new"), None);
        };
        for round in 0..5 {
            for n in (0..20u8).step_by(2) {
                put(&engine, &[n], b"newer");
                engine.delete(KS, &[n + 1], &WRITE).wait().unwrap();
            }
            put(&engine, b"new", b"");
            let other = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
            put(&engine, &[1], b"later still");
            assert_eq!(get(&*other, &[1]), None);
            check(&format!("round {round}"));
        }
        machine.clock().advance(std::time::Duration::from_millis(2000));
        assert_eq!(get(&*engine, b"expires"), None);
        check("expired");
        engine.swap_keyspaces(KS, KeyspaceId(1), &WRITE).wait().unwrap();
        check("swapped");
        engine.clear_keyspace(KeyspaceId(1), &WRITE).wait().unwrap();
        assert!(sweep(&*engine, KeyspaceId(1)).is_empty());
        check("cleared");
        engine.clear_keyspace(KS, &WRITE).wait().unwrap();
        put(&engine, &[0], b"after");
        check("cleared again");
        drop(snapshot);
        while engine.collect(100).wait().unwrap() > 0 {}
        assert_eq!(stat(&engine, "mvcc_versions_kept"), 0);
        assert_eq!(stat(&engine, "mvcc_views_open"), 0);
    }
}

#[test]
fn chains_do_not_grow_and_nothing_is_left_behind() {
    let Bench { engine, inner, .. } = over_memory(MvccOptions::default());
    let stuck = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
    for n in 0..500u32 {
        put(&engine, b"hot", &n.to_le_bytes());
        drop(engine.as_snapshots().unwrap().snapshot().wait().unwrap());
    }
    // The key was absent when the oldest view was opened, so that view needs no version.
    assert!(stat(&engine, "mvcc_versions_kept") <= 1, "{:?}", engine.stats());
    assert_eq!(stat(&engine, "mvcc_oldest_view_timestamp"), stuck.sequence().unwrap().0);
    assert_eq!(get(&*stuck, b"hot"), None);
    engine.delete(KS, b"hot", &WRITE).wait().unwrap();
    drop(stuck);
    put(&engine, b"other", b"");
    while engine.collect(100).wait().unwrap() > 0 {}
    let history = inner.keyspace_len(KeyspaceId(1)).wait().unwrap().entries;
    let heads = inner.keyspace_len(KeyspaceId(2)).wait().unwrap().entries;
    assert_eq!((history, heads), (0, 1), "no older version, no tombstone");
}

#[test]
fn versions_kept_for_views_are_limited() {
    let limits = MvccOptions { max_versions: 10, max_views: 2, ..MvccOptions::default() };
    let Bench { engine, .. } = over_memory(limits);
    for n in 0..20 {
        put(&engine, &[n], b"old");
    }
    let snapshot = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
    let _transaction = begin(&engine, Isolation::Snapshot);
    let Err(error) = engine.as_snapshots().unwrap().snapshot().wait() else { panic!("a third") };
    assert_eq!(error.kind(), ErrorKind::Busy);
    let result =
        (0..20).try_for_each(|n| engine.put(KS, &[n], b"new", None, &WRITE).wait().map(|_| ()));
    let error = result.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Busy);
    assert!(error.to_string().contains("older versions"), "{error}");
    drop((snapshot, _transaction));
    put(&engine, &[15], b"new");
}

#[test]
fn a_store_that_is_wrapped_again_goes_on() {
    for Bench { engine, inner, machine } in both() {
        let a = engine.put(KS, b"a", b"1", None, &WRITE).wait().unwrap();
        engine.put(KeyspaceId(1), b"b", b"2", None, &WRITE).wait().unwrap();
        engine.put(KeyspaceId(2), b"c", b"3", None, &WRITE).wait().unwrap();
        engine.swap_keyspaces(KS, KeyspaceId(1), &WRITE).wait().unwrap();
        let snapshot = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
        engine.clear_keyspace(KeyspaceId(2), &WRITE).wait().unwrap();
        put(&engine, b"b", b"4");
        // A crash: the snapshot still holds the cleared physical keyspace and an older version.
        let again = wrap(&machine, &inner, MvccOptions::default());
        assert_eq!(get_in(&*again, KeyspaceId(1), b"a").as_deref(), Some(&b"1"[..]));
        assert_eq!(get(&*again, b"b").as_deref(), Some(&b"4"[..]));
        assert!(sweep(&*again, KeyspaceId(2)).is_empty());
        let next = again.put(KeyspaceId(2), b"d", b"5", None, &WRITE).wait().unwrap();
        assert!(next.sequence > a.sequence);
        for _ in 0..20 {
            again.clear_keyspace(KeyspaceId(2), &WRITE).wait().unwrap();
            assert!(
                sweep(&*again, KeyspaceId(2)).is_empty(),
                "a cleared physical keyspace is empty"
            );
        }
        assert_eq!(inner.keyspace_len(KeyspaceId(1)).wait().unwrap().entries, 0, "old versions");
        drop(snapshot);
    }
}

#[test]
fn a_foreign_store_is_refused() {
    let machine = SimMachine::new(1);
    let inner = MemoryEngine::open(&machine.host(), MemoryConfig::default()).unwrap();
    inner.put(KS, b"user data", b"", None, &WRITE).wait().unwrap();
    let Err(error) = Mvcc::new(inner, MvccOptions::default()) else { panic!("not mvcc's") };
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
}

/// A store may have been written to without its wrapper. Foreign keys in the meta keyspace must not
/// make it unreadable.
#[test]
fn a_key_written_beside_the_wrapper_locks_nothing_out() {
    let machine = SimMachine::new(1);
    let inner = MemoryEngine::open(&machine.host(), MemoryConfig::default()).unwrap();
    let mvcc = Mvcc::new(inner.clone(), MvccOptions::default()).unwrap();
    mvcc.put(KS, b"user", b"ada", None, &WRITE).wait().unwrap();
    drop(mvcc);
    inner.put(KeyspaceId(0), b"other", b"x", None, &WRITE).wait().unwrap();
    let mvcc = Mvcc::new(inner, MvccOptions::default()).unwrap();
    assert_eq!(get(&*mvcc, b"user").as_deref(), Some(&b"ada"[..]));
}

#[test]
fn transfers_keep_the_sum() {
    const ACCOUNTS: u8 = 8;
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        for Bench { engine, .. } in both() {
            let mut batch = WriteBatch::new();
            for account in 0..ACCOUNTS {
                batch.put(KS, &[account], &100u64.to_le_bytes(), None);
            }
            engine.write(&batch, &WRITE).wait().unwrap();
            let sum = |reader: &dyn KvRead| -> u64 {
                let number = |value: &Vec<u8>| u64::from_le_bytes(value[..].try_into().unwrap());
                sweep(reader, KS).values().map(number).sum()
            };
            let commits: u64 = std::thread::scope(|scope| {
                let transfer = |seed: u64| {
                    let engine = &engine;
                    move || {
                        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
                        let mut commits = 0;
                        for _ in 0..300 {
                            random ^= random << 13;
                            random ^= random >> 7;
                            random ^= random << 17;
                            let from = (random % 8) as u8;
                            let to = (random >> 8 & 7) as u8;
                            let mut transaction = begin(engine, isolation);
                            let read = |transaction: &dyn Transaction, key| {
                                let value = get(transaction, &[key]).unwrap();
                                u64::from_le_bytes(value[..].try_into().unwrap())
                            };
                            let amount = read(&*transaction, from).min(random >> 20 & 15);
                            let left = read(&*transaction, from) - amount;
                            transaction.put(KS, &[from], &left.to_le_bytes(), None).unwrap();
                            let new = read(&*transaction, to) + amount;
                            transaction.put(KS, &[to], &new.to_le_bytes(), None).unwrap();
                            commits += u64::from(commit(transaction).is_ok());
                        }
                        commits
                    }
                };
                let threads: Vec<_> = (1..=4).map(|seed| scope.spawn(transfer(seed))).collect();
                for _ in 0..40 {
                    let snapshot = engine.as_snapshots().unwrap().snapshot().wait().unwrap();
                    assert_eq!(sum(&*snapshot), 100 * u64::from(ACCOUNTS));
                }
                threads.into_iter().map(|thread| thread.join().unwrap()).sum()
            });
            assert!(commits >= 300, "only {commits} transfers got through");
            assert_eq!(sum(&*engine), 100 * u64::from(ACCOUNTS));
        }
    }
}

#[test]
fn updates_of_one_key_by_many_threads_are_not_lost() {
    for Bench { engine, .. } in both() {
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        block_on(engine.incr(KS, b"n", 1, &WRITE)).unwrap();
                    }
                });
            }
        });
        assert_eq!(get(&*engine, b"n").as_deref(), Some(&b"800"[..]));
    }
}

#[test]
fn edits_reach_the_inner_engine_as_edits_beside_a_view() {
    let Bench { engine, inner, .. } = over_memory(MvccOptions::default());
    engine.put(KS, b"k", &[1; 999], None, &WRITE).wait().unwrap();
    let mut feed = inner.as_changes().unwrap().subscribe_deltas(None).wait().unwrap();
    let view = begin(&engine, Isolation::Snapshot);
    let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
        edit.write(0, b"x");
        Update::Put { expire_at: None }
    };
    for _ in 0..3 {
        engine.edit(KS, b"k", &[], &WRITE, &mut change).wait().unwrap();
    }
    let mut puts = Vec::new();
    let mut visit = |batch: &DeltaBatch<'_>| {
        if let [Delta::Change(Change::Put { value, .. })] = batch.deltas {
            puts.push(value.len());
        }
    };
    feed.next_with(usize::MAX, &mut visit).wait().unwrap();
    assert!(puts.is_empty() && get(&*view, b"k").unwrap() == [1; 999]);
}

#[test]
fn what_only_a_view_can_see_is_not_in_the_usage() {
    let Bench { engine, .. } = over_hybridlog();
    for keyspace in (0..3).map(KeyspaceId) {
        engine.put(keyspace, b"k", &[1; 10_000], None, &WRITE).wait().unwrap();
    }
    let values = || {
        while !engine.count().wait().unwrap() {}
        engine.usage().bytes / 10_000
    };
    let view = engine.snapshot().wait().unwrap();
    engine.delete(KS, b"k", &WRITE).wait().unwrap();
    assert_eq!(values(), 2);
    engine.clear_keyspace(KeyspaceId(1), &WRITE).wait().unwrap();
    assert!(values() <= 1);
    drop(view);
    assert_eq!(values(), 1);
}

fn counted(engine: &Mvcc) -> Usage {
    while !engine.count().wait().unwrap() {}
    engine.usage()
}

/// Earlier releases kept tombstones and older versions in the store, and cleared by a new map.
#[test]
fn what_an_earlier_release_kept_for_its_views_is_removed() {
    let Bench { machine, inner, engine } = over_memory(MvccOptions::default());
    put(&engine, b"cleared", &[1; 10_000]);
    let store = |keyspace, key: &[u8], flags: u64, numbers: &[u64], value: &[u8]| {
        let words = std::iter::once(1 | flags << 8).chain(numbers.iter().copied());
        let mut bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
        let checksum = xxhash_rust::xxh3::xxh3_64(&bytes).to_le_bytes();
        bytes[4..8].copy_from_slice(&checksum[..4]);
        inner
            .put(KeyspaceId(keyspace), key, &[&bytes, value].concat(), None, &WRITE)
            .wait()
            .unwrap();
    };
    store(0, b"k\0\0\0\0", 0, &[1363], b"");
    store(0, b"r\0\0\0\0", 0, &[0], b"");
    store(1, b"older", 0, &[3, 0, 0], &[1; 10_000]);
    store(1365, b"deleted", 1, &[5, 3, 0], b"");
    store(1365, b"linked", 0, &[6, 4, 0], b"v");
    let engine = wrap(&machine, &inner, MvccOptions::default());
    assert_eq!(sweep(&*engine, KS), BTreeMap::from([(b"linked".to_vec(), b"v".to_vec())]));
    assert!(counted(&engine).bytes < 10_000);
    assert_eq!(engine.keyspace_len(KS).wait().unwrap().entries, 1);
}

#[test]
fn a_feed_reports_a_clear_beside_a_view_and_reaches_the_end_of_the_log() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = wrap(
        &machine,
        &crate::engines::open(&host, "hybridlog", "data").unwrap(),
        MvccOptions::default(),
    );
    host.wait(engine.set(KS, b"k", b"v")).unwrap();
    let changes = engine.as_changes().unwrap();
    let mut feed = host.wait(changes.subscribe(None)).unwrap();
    let view = host.wait(engine.snapshot()).unwrap();
    host.wait(engine.clear_keyspace(KS, &WRITE)).unwrap();
    drop(view);
    host.wait(engine.collect(1)).unwrap();
    let mut found = Vec::new();
    while feed.position() < changes.position() {
        host.wait(
            feed.next_with(1, &mut |it| found.push(it.changes == [Change::Clear { keyspace: KS }])),
        )
        .unwrap();
    }
    assert_eq!(found, [true]);
}

#[test]
fn a_step_of_a_walk_meets_few_long_values() {
    let Bench { engine, .. } = over_memory(MvccOptions::default());
    (0..20).for_each(|n| put(&engine, &[n], &[n; 300_000]));
    counted(&engine);
    let mut next = Some(SweepCursor::start());
    let mut steps = Vec::new();
    while let Some(cursor) = next {
        let mut met = 0;
        next = engine.walk(&cursor, 256, &mut |_| met += 1).wait().unwrap();
        steps.push(met);
    }
    assert!(steps.iter().sum::<u32>() == 20 && steps.iter().all(|met| *met < 5), "{steps:?}");
}
