//! Strings in transactions: conflicts, the stored form, ranges, savepoints and watches.

use ferrokit::{ErrorKind, KeyRange, Mutation, RangeOptions, StampAt, Ttl};

use super::{INVALID, SECOND, is_pending};
use crate::common::{Case, many_names, on_every_engine};

on_every_engine!(
    only_reads_conflict,
    commands_read_the_beginning_and_own_writes,
    mutations_keep_the_stored_form,
    stamps_land_where_they_are_asked_for,
    ranges_are_merged_validated_and_cleared,
    watches_tell_only_of_what_was_committed,
    a_commit_waits_for_a_locking_transaction,
    readers_keep_an_expired_key_on_the_engines_that_are_documented,
);

fn only_reads_conflict(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        for how in 0..5 {
            let txn = kv.begin().await?;
            match how {
                0 => _ = txn.get("k").await?,
                1 => _ = txn.without_conflicts().exists("k").await?,
                2 => txn.add_read_conflict("a".."z").await?,
                3 => _ = txn.without_conflicts().get("k").await?,
                _ => txn.add("k", 1).await?,
            }
            txn.set("k", "mine").await?;
            kv.set("k", "theirs").await?;
            assert_eq!(txn.clone().commit().await.is_err_and(|it| it.is_retryable()), how < 3);
            assert_eq!(kv.get("k").await?.unwrap(), if how < 3 { "theirs" } else { "mine" });
            assert_eq!(txn.commit().await.unwrap_err().kind(), ErrorKind::Refused);
        }
        let reader = kv.begin().await?;
        let writer = kv.begin().await?;
        reader.del("k").await?;
        writer.add_write_conflict(..).await?;
        writer.commit().await?;
        assert!(reader.commit().await.unwrap_err().is_retryable());
        Ok(())
    });
}

fn commands_read_the_beginning_and_own_writes(case: &Case) {
    let kv = &case.kv.db(3).unwrap();
    case.run(async {
        kv.set("long", [0xFA; 5000]).await?;
        let txn = kv.begin().await?;
        let earlier = kv.begin().await?;
        txn.set("n", "41").await?;
        assert_eq!((txn.incr_by("n", 1).await?, txn.append("long", [0xFA]).await?), (42, 5001));
        assert_eq!(txn.incr_by("long", 1).await.unwrap_err().kind(), ErrorKind::NotAnInteger);
        assert!(txn.expire("n", SECOND).await? && !kv.exists("n").await?);
        let too_long = vec![0; kv.capabilities().max_key_bytes + 1];
        assert!(txn.get(&too_long).await?.is_none() && !txn.exists(&too_long).await?);
        txn.commit().await?;
        assert_eq!(kv.get("long").await?.unwrap(), [0xFA; 5001][..]);
        assert!(matches!(kv.ttl("n").await?, Ttl::Left(_)));
        assert_eq!((earlier.ttl("n").await?, earlier.commit().await?), (Ttl::Absent, None));
        Ok(())
    });
}

fn mutations_keep_the_stored_form(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        kv.set_ex("n", 0xF6_u64.to_le_bytes(), SECOND).await?;
        for sum in 0xF7..0x102_u64 {
            kv.transact(|txn| async move { txn.add("n", 1).await }).await?;
            assert_eq!(kv.get("n").await?.unwrap(), sum.to_le_bytes()[..]);
        }
        assert!(matches!(kv.ttl("n").await?, Ttl::Left(_)));
        let txn = kv.begin().await?;
        txn.clear("n").await?;
        txn.mutate("list", Mutation::Append, "x").await?;
        kv.list("list").push_back("a").await?;
        assert_eq!(txn.commit().await.unwrap_err().kind(), ErrorKind::WrongType);
        assert!(kv.exists("n").await? && kv.list("list").len().await? == 1);
        Ok(())
    });
}

fn stamps_land_where_they_are_asked_for(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let txn = kv.begin().await?;
        let marks = [0xF8; 11];
        txn.set_versionstamped("first", marks, StampAt::Value(0)).await?;
        txn.set_versionstamped("last", marks, StampAt::Value(1)).await?;
        txn.set_versionstamped(marks, marks, StampAt::Key(1)).await?;
        let beyond = txn.set_versionstamped("k", marks, StampAt::Value(usize::MAX)).await;
        assert_eq!(beyond.unwrap_err().kind(), INVALID);
        assert_eq!(txn.get("last").await.unwrap_err().kind(), INVALID);
        let stamp = &txn.commit().await?.unwrap().0[..];
        assert_eq!(kv.get("first").await?.unwrap(), [stamp, &[0xF8]].concat());
        assert_eq!(kv.get("last").await?.unwrap(), [&[0xF8], stamp].concat());
        assert_eq!(kv.get([&[0xF8], stamp].concat()).await?.unwrap(), marks[..]);
        Ok(())
    });
}

fn ranges_are_merged_validated_and_cleared(case: &Case) {
    let kv = &case.kv;
    let names = many_names();
    case.wait(kv.mset(names.iter().map(|name| (name, "")))).unwrap();
    case.run(async {
        let txn = kv.begin().await?;
        let loser = kv.begin().await?;
        if !kv.capabilities().ordered {
            assert!(txn.range(..).into_vec().await.unwrap_err().is_unsupported());
            assert!(txn.clear_range(..).await.unwrap_err().is_unsupported());
            return txn.commit().await.map(drop);
        }
        txn.set("own", [0xF9]).await?;
        txn.list("queue").push_back("skipped").await?;
        let backwards = |limit| txn.range_with(.., RangeOptions::default().reverse().limit(limit));
        assert_eq!(backwards(1).into_vec().await?, [("own".into(), vec![0xF9].into())]);
        for limit in [0, 299, usize::MAX] {
            assert_eq!(backwards(limit).into_vec().await?.len(), limit.min(301));
        }
        txn.set_versionstamped("stamp", [0; 10], StampAt::Value(0)).await?;
        txn.clear_range(..).await?;
        txn.set("phantom", "").await?;
        txn.commit().await?;
        assert_eq!(kv.keys().to_vec().await?, ["phantom"]);
        assert!(loser.range(KeyRange::prefix(b"ph")).into_vec().await?.is_empty());
        loser.set("k", "").await?;
        assert!(loser.commit().await.unwrap_err().is_retryable());
        Ok(())
    });
}

fn watches_tell_only_of_what_was_committed(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let mut kept = kv.watch("kept").await?;
        let mut undone = kv.watch("undone").await?;
        let txn = kv.begin().await?;
        let loser = kv.begin().await?;
        let mut changed = txn.watch("kept").await?;
        txn.set("kept", "1").await?;
        let first = txn.savepoint().await?;
        txn.set("kept", "2").await?;
        let second = txn.savepoint().await?;
        txn.list("undone").push_back("a").await?;
        assert_eq!(txn.watch("undone").await.err().unwrap().kind(), ErrorKind::WrongType);
        txn.rollback_to(first).await?;
        assert_eq!(txn.rollback_to(second).await.unwrap_err().kind(), INVALID);
        txn.commit().await?;
        loser.set("undone", loser.get("kept").await?.unwrap_or_default()).await?;
        assert!(loser.commit().await.is_err());
        assert_eq!(kept.next().await.unwrap()?.unwrap(), "1");
        assert!(is_pending(&mut Box::pin(undone.next())) && is_pending(&mut changed));
        kv.del("kept").await?;
        changed.await
    });
}

fn a_commit_waits_for_a_locking_transaction(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        let mut locking = kv.transaction(["k"]).await;
        let txn = kv.begin().await?;
        locking.append("k", "first").await?;
        txn.mutate("k", Mutation::Append, " second").await?;
        // So many writes are merged on the way.
        for _ in 0..1100 {
            txn.set("other", "").await?;
        }
        let mut commit = Box::pin(txn.commit());
        assert!(is_pending(&mut commit));
        locking.commit().await?;
        commit.await?;
        assert_eq!(kv.get("k").await?.unwrap(), "first second");
        Ok(())
    });
}

fn readers_keep_an_expired_key_on_the_engines_that_are_documented(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        kv.set_ex("k", "", SECOND).await?;
        let reader = kv.read_only().await?;
        let snapshot = kv.snapshot().await?;
        case.machine.clock().advance(SECOND);
        let is_kept = matches!(kv.capabilities().engine, "lsm" | "memory" | "mvcc");
        assert_eq!([reader.exists("k").await?, snapshot.exists("k").await?], [is_kept; 2]);
        reader.commit().await.map(drop)
    });
}
