//! Atomic operations, conflict ranges, watches, and the limits of views.

use std::time::Duration;

use ferrokit_engine::*;
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions, ViewOptions};

use crate::common::*;

#[test]
fn mutations_conflict_only_if_the_key_is_read() {
    for Bench { engine, .. } in both() {
        let [first, second, reader] = [1, 2, 4].map(|operand| {
            let mut transaction = begin(&engine, Isolation::Serializable);
            transaction.mutate(KS, b"n", Mutation::Add, &[operand]).unwrap();
            transaction
        });
        assert_eq!(get(&*reader, b"n").unwrap(), [4]);
        commit(first).and(commit(second)).unwrap();
        expect_conflict(reader);
        assert_eq!(get(&*engine, b"n").unwrap(), [3]);
    }
}

#[test]
fn a_mutation_beyond_the_longest_value_fails_the_whole_commit() {
    let Bench { engine, .. } = over_hybridlog();
    put(&engine, b"long", &vec![0; engine.capabilities().max_value_bytes]);
    let mut transaction = begin(&engine, Isolation::Serializable);
    transaction.put(KS, b"a", b"", None).unwrap();
    transaction.mutate(KS, b"long", Mutation::Append, b"x").unwrap();
    assert_eq!(commit(transaction).unwrap_err().kind(), ErrorKind::InvalidArgument);
    assert_eq!(get(&*engine, b"a"), None);
}

#[test]
fn versionstamps_follow_the_order_of_commits() {
    let Bench { engine, .. } = over_memory(MvccOptions::default());
    let [first, second, reader] = [1, 2, 3].map(|n| {
        let mut transaction = start(&engine, BeginOptions::default());
        transaction.put_versionstamped(KS, b"q/..........!", &[n], None, StampAt::Key(2)).unwrap();
        transaction.put_versionstamped(KS, b"last", &[0; 10], None, StampAt::Value(0)).unwrap();
        transaction.put_versionstamped(KS, b"k", &[0; 10], None, StampAt::Value(1)).unwrap_err();
        transaction
    });
    let queue =
        |from: &dyn Ordered| scan(from, KS, &KeyRange::prefix(b"q/"), Direction::Forward, 9);
    let stamps = [second, first]
        .map(|it| Versionstamp::of(block_on(it.commit_with(WRITE)).unwrap().timestamp.unwrap()).0);
    let key = |stamp: &[u8]| [b"q/", stamp, b"!"].concat();
    assert_eq!(queue(&*engine), [(key(&stamps[0]), vec![2]), (key(&stamps[1]), vec![1])]);
    assert_eq!(get(&*engine, b"last").unwrap(), stamps[1]);
    assert_eq!(queue(&reader), []);
    expect_conflict(Box::new(reader));
}

#[test]
fn conflict_ranges_count_as_reads_and_writes() {
    for Bench { engine, .. } in both() {
        for (key, conflicts) in [(b"a", false), (b"b", true), (b"c", true), (b"d", false)] {
            let range = KeyRange::half_open(b"b", b"d");
            let [mut by_range, mut by_key, mut writer] =
                [(); 3].map(|()| begin(&engine, Isolation::Serializable));
            get(&*by_key, key);
            by_key.put(KS, b"x", b"", None).unwrap();
            writer.add_write_conflict(KS, &range).unwrap();
            commit(writer).unwrap();
            assert_eq!(commit(by_key).is_err(), conflicts);
            by_range.add_read_conflict(KeyspaceId(1), &range).unwrap();
            by_range.put(KS, b"y", b"", None).unwrap();
            engine.put(KeyspaceId(1), key, b"", None, &WRITE).wait().unwrap();
            assert_eq!(commit(by_range).is_err(), conflicts);
        }
    }
}

#[test]
fn a_range_is_deleted_with_the_own_writes_in_it() {
    let Bench { engine, .. } = over_memory(MvccOptions::default());
    [b"a", b"b", b"d"].into_iter().for_each(|key| put(&engine, key, b""));
    let mut transaction = start(&engine, BeginOptions::default());
    block_on(transaction.delete_range(KS, &KeyRange::ALL, 2)).unwrap_err();
    transaction.put(KS, b"c", b"", None).unwrap();
    block_on(transaction.delete_range(KS, &KeyRange::half_open(b"b", b"d"), 2)).unwrap();
    commit(Box::new(transaction)).unwrap();
    assert_eq!(Vec::from_iter(sweep(&*engine, KS).into_keys()), [b"a", b"d"]);
}

#[test]
fn a_watch_ends_with_the_write_of_another() {
    for Bench { engine, .. } in both() {
        let mut transaction = begin(&engine, Isolation::Serializable);
        put(&engine, b"early", b"");
        assert!(poll(&mut transaction.watch(KS, b"early")).is_ready());
        let [mut written, mut cleared, dropped] =
            [b"a", b"b", b"c"].map(|key| transaction.watch(KS, key));
        let closed = transaction.watch(KeyspaceId(1), b"a");
        transaction.put(KS, b"a", b"own", None).unwrap();
        commit(transaction).unwrap();
        drop(dropped);
        // Without watches, so many writes would end their tracking.
        (0..3000).for_each(|_| put(&engine, b"other", b""));
        assert_eq!(stat(&engine, "mvcc_watches"), 3);
        put(&engine, b"a", b"");
        assert!(poll(&mut written).is_ready() && poll(&mut cleared).is_pending());
        engine.clear_keyspace(KS, &WRITE).wait().unwrap();
        assert!(poll(&mut cleared).is_ready());
        engine.close().wait().unwrap();
        assert_eq!(closed.wait().unwrap_err().kind(), ErrorKind::Closed);
    }
}

#[test]
fn an_old_transaction_gives_way_and_a_read_only_one_is_named() {
    let Bench { machine, inner, .. } = over_hybridlog();
    let url =
        EngineUrl::parse("mvcc+x:?mvcc_age=5s&mvcc_version_memory=4KiB&mvcc_watches=0").unwrap();
    let options = MvccOptions { clock: machine.host().env.clock, ..MvccOptions::default() };
    let engine =
        Mvcc::with_views(inner, options, ViewOptions::default().with_url(&url).unwrap()).unwrap();
    let fill = |byte| {
        (0..9).try_for_each(|n| engine.put(KS, &[n], &[byte; 999], None, &WRITE).wait().map(drop))
    };
    fill(1).unwrap();
    let mut old = begin(&engine, Isolation::Serializable);
    assert_eq!(old.watch(KS, b"k").wait().unwrap_err().kind(), ErrorKind::Busy);
    old.put(KS, b"k", b"", None).unwrap();
    assert_eq!(fill(2).unwrap_err().kind(), ErrorKind::Busy);
    machine.clock().advance(Duration::from_secs(6));
    fill(2).unwrap();
    expect_conflict(old);

    let report = start(&engine, BeginOptions::default().read_only().name("report"));
    machine.clock().advance(Duration::from_secs(60));
    assert!(fill(3).unwrap_err().to_string().contains("report #2, open for 60000 ms"));
    assert_eq!(engine.stats().label("mvcc_oldest_view"), Some("report #2"));
    assert!(sweep(&report, KS).values().all(|value| *value == [2; 999]));
}

#[test]
fn short_views_leave_nothing_behind_a_long_one() {
    let Bench { engine, .. } = over_hybridlog();
    let long = engine.snapshot().wait().unwrap();
    for n in 0..500_u32 {
        let _short = engine.snapshot().wait().unwrap();
        put(&engine, &[n as u8 % 10], &n.to_le_bytes());
    }
    assert_eq!((stat(&engine, "mvcc_versions_kept"), sweep(&*long, KS).len()), (10, 0));
}

#[test]
fn a_view_reads_through_more_changed_keys_than_a_step_takes() {
    for Bench { engine, .. } in both() {
        let keys = (0..5000_u16).map(u16::to_be_bytes);
        keys.clone().step_by(2400).for_each(|key| put(&engine, &key, b"old"));
        let before = sweep(&*engine, KS);
        let view = begin(&engine, Isolation::Snapshot);
        for key in keys {
            put(&engine, &key, b"new");
            engine.delete(KS, &key, &WRITE).wait().unwrap();
        }
        assert_eq!(sweep(&*view, KS), before);
    }
}

#[test]
fn the_expiry_of_a_read_entry_is_a_conflict_where_the_transaction_could_notice_it() {
    for (has_headers, mutates) in [(false, false), (true, false), (true, true)] {
        let Bench { machine, inner, engine } = over_memory(MvccOptions::default());
        let engine = if has_headers { engine } else { transparent(&machine, &inner) };
        engine.put(KS, b"n", &[10], Some(machine.clock().now().plus(10)), &WRITE).wait().unwrap();
        let mut transaction = Box::new(start(&engine, BeginOptions::default()));
        assert_eq!(get(&*transaction, b"n").unwrap(), [10]);
        match mutates {
            true => transaction.mutate(KS, b"n", Mutation::Add, &[1]).unwrap(),
            false => transaction.put(KS, b"k", b"", None).unwrap(),
        }
        machine.clock().advance(Duration::from_millis(10));
        assert_eq!(commit(transaction).is_ok(), has_headers && !mutates);
    }
}

#[test]
fn one_batch_cannot_exceed_the_memory_for_versions() {
    let mut views = ViewOptions::default();
    let mut batch = WriteBatch::new();
    views.version_bytes = 2 << 20;
    let inner = over_memory(MvccOptions::default()).inner;
    let engine = Mvcc::with_views(inner, MvccOptions::default(), views).unwrap();
    for n in 0..4 {
        put(&engine, &[n], &vec![0; 1 << 20]);
        batch.delete(KS, &[n]);
    }
    let _view = begin(&engine, Isolation::Snapshot);
    assert_eq!(engine.write(&batch, &WRITE).wait().unwrap_err().kind(), ErrorKind::Busy);
}

#[test]
fn a_savepoint_of_another_transaction_is_refused() {
    let engine = over_hybridlog().engine;
    let [mut one, mut other] = [Isolation::Serializable; 2].map(|it| begin(&engine, it));
    let own = one.savepoint();
    let foreign = other.savepoint();
    assert_eq!(one.rollback_to(foreign).unwrap_err().kind(), ErrorKind::InvalidArgument);
    one.rollback_to(own).unwrap();
}

#[test]
fn a_transparent_wrapper_keeps_expired_entries_where_the_inner_transactions_do() {
    for Bench { machine, engine, .. } in both() {
        let engine = transparent(&machine, &(engine as _));
        let soon = UnixMillis(machine.host().env.clock.now().0 + 1000);
        engine.put(KS, b"k", b"old", Some(soon), &WRITE).wait().unwrap();
        let [mut first, mut second] = [Isolation::Serializable; 2].map(|it| begin(&engine, it));
        machine.clock().advance(std::time::Duration::from_secs(2));
        assert_eq!(get(&*engine, b"k"), None);
        assert_eq!(get(&*first, b"k").unwrap(), b"old");
        first.put(KS, b"k", b"new", None).unwrap();
        commit(first).unwrap();
        assert_eq!(sweep(&*second, KS), [(b"k".to_vec(), b"old".to_vec())].into());
        second.put(KS, b"other", b"", None).unwrap();
        expect_conflict(second);
    }
}

#[test]
fn a_data_limit_passes_on_every_operation_of_a_transaction() {
    let Bench { machine, engine, .. } = over_memory(MvccOptions::default());
    let limit = DataLimit { bytes: 1 << 20, policy: EvictionPolicy::NoEviction };
    let limited = block_on(Limited::new(engine.clone(), limit, &machine.host().env)).unwrap();
    let [mut writer, mut reader] = [(); 2].map(|()| {
        limited.as_transactions().unwrap().begin(&TransactionOptions::default()).wait().unwrap()
    });
    let range = KeyRange::prefix(b"r");
    let mut watch = reader.watch(KS, b"n");
    reader.add_read_conflict(KS, &range).unwrap();
    reader.put(KS, b"other", b"", None).unwrap();
    writer.add_write_conflict(KS, &range).unwrap();
    writer.mutate(KS, b"n", Mutation::Add, &[1]).unwrap();
    writer.put_versionstamped(KS, b"stamp", &[0; 10], None, StampAt::Value(0)).unwrap();
    assert!(poll(&mut watch).is_pending());
    commit(writer).unwrap();
    watch.wait().unwrap();
    expect_conflict(reader);
    assert_eq!(get(&*engine, b"n").unwrap(), [1]);
    assert_eq!(get(&*engine, b"stamp").unwrap(), Versionstamp::of(engine.last_timestamp()).0);
}
