//! The string methods of both kinds of transaction, and the two formats of counters.

use std::time::Duration;

use ferrokit::{ErrorKind, Mutation, Swap, Ttl, Type, UnixMillis, blocking};

use crate::common::{Case, on_every_engine};

on_every_engine!(both_kinds_have_the_string_methods, several_keys_are_read_as_of_the_beginning);

/// The two kinds of transaction share no trait.
macro_rules! check_string_methods {
    ($kv:expr, $begin:expr) => {{
        $kv.mset([("n", "1"), ("text", &"x".repeat(5000)), ("gone", "old")]).await?;
        #[allow(unused_mut, reason = "a locking transaction needs it")]
        let mut txn = $begin;
        assert_eq!([txn.incr("n").await?, txn.incr("n").await?, txn.decr("n").await?], [2, 3, 2]);
        assert_eq!(txn.incr_by_float("n", 0.5).await?, 2.5);
        assert_eq!(txn.set_range("text", 1, "yz").await?, 5000);
        assert_eq!(txn.get_range("text", 0, 3).await?, "xyzx");
        assert_eq!(txn.strlen("text").await?, 5000);
        assert_eq!(txn.get_del("gone").await?.unwrap(), "old");
        assert_eq!(txn.key_type("gone").await?, None);
        assert_eq!(txn.key_type("n").await?, Some(Type::String));
        assert!(!txn.mset_nx([("gone", ""), ("n", "")]).await?);
        txn.mset([("a", "1"), ("b", "2")]).await?;
        assert_eq!(txn.compare_and_swap("a", None, None).await?, Swap::Found(Some("1".into())));
        assert!(txn.compare_and_swap("a", Some(b"1"), Some(b"3")).await?.is_done());
        assert!(txn.expire_at("b", UnixMillis($kv.now().0 + 60_000)).await?);
        let expected = [Some("2.5".into()), None, Some("3".into()), Some("2".into())];
        assert_eq!(txn.mget(["n", "gone", "a", "b"]).await?, expected);
        assert_eq!($kv.get("n").await?.unwrap(), "1");
        txn.commit().await?;
        assert_eq!($kv.mget(["n", "gone", "a", "b"]).await?, expected);
        assert_eq!($kv.get("text").await?.unwrap(), format!("xyz{}", "x".repeat(4997)));
        assert!(matches!($kv.ttl("b").await?, Ttl::Left(_)));
        $kv.delete_all_keys().await?;
    }};
}

fn both_kinds_have_the_string_methods(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        check_string_methods!(kv, kv.begin().await?);
        check_string_methods!(kv, kv.transaction(["n", "text", "gone", "a", "b"]).await);
        let mut txn = kv.transaction(["a"]).await;
        let refused = [txn.mset([("a", ""), ("b", "")]).await.err(), txn.mget(["b"]).await.err()];
        assert_eq!(refused.map(|it| it.unwrap().kind()), [ErrorKind::NotInTransaction; 2]);
        txn.commit().await?;
        assert!(!kv.exists("a").await?);
        Ok(())
    });
}

fn several_keys_are_read_as_of_the_beginning(case: &Case) {
    let kv = &case.kv;
    case.run(async {
        kv.mset([("a", "old"), ("b", "old")]).await?;
        let txn = kv.begin().await?;
        kv.set("b", "newer").await?;
        assert_eq!(txn.mget(["a", "b"]).await?, [Some("old".into()), Some("old".into())]);
        txn.set("c", "").await?;
        assert_eq!(txn.commit().await.unwrap_err().key(), Some(&b"b"[..]));
        Ok(())
    });
}

#[test]
fn add_refuses_a_decimal_counter_and_leaves_it_unchanged() {
    let kv = blocking::open("memory:").unwrap();
    for number in ["5", "-17", "12345678", "1234567890123", "0.25"] {
        kv.set("n", number).unwrap();
        let refusals = [
            kv.transact(|txn| txn.set("other", "").and(txn.add("n", 1))),
            kv.transact(|txn| txn.mutate("n", Mutation::Max, 1_i64.to_le_bytes())),
            kv.transact(|txn| txn.incr("other").and(txn.add("other", 1))),
        ];
        for error in refusals.map(Result::unwrap_err) {
            assert_eq!(error.kind(), ErrorKind::NotAnInteger);
            assert!(error.to_string().contains("incr_at_commit"), "{error}");
        }
        assert_eq!(kv.mget(["n", "other"]).unwrap(), [Some(number.into()), None]);
    }
}

#[test]
fn a_little_endian_counter_passes_the_digits_and_is_no_decimal_one() {
    let kv = blocking::open("memory:").unwrap();
    for _ in 0..64 {
        kv.transact(|txn| txn.add("n", 1)).unwrap();
    }
    assert_eq!(kv.incr("n").unwrap_err().kind(), ErrorKind::NotAnInteger);
    let refused = kv.transact(|txn| txn.incr_at_commit("n", 1)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::NotAnInteger);
    assert_eq!(kv.get("n").unwrap().unwrap(), 64_i64.to_le_bytes()[..]);
}

#[test]
fn incr_at_commit_shares_a_counter_with_incr_without_a_conflict() {
    let kv = blocking::open("memory:").unwrap();
    let txn = kv.begin().unwrap();
    txn.incr_at_commit("n", 10).and(txn.incr_at_commit("absent", -1)).unwrap();
    kv.incr("n").and(kv.expire("n", Duration::from_secs(60))).unwrap();
    txn.commit().unwrap();
    assert_eq!([kv.incr("n").unwrap(), kv.decr("absent").unwrap()], [12, -2]);
    assert!(matches!(kv.ttl("n").unwrap(), Ttl::Left(_)));
    let beyond = kv.transact(|txn| txn.incr_at_commit("n", i64::MAX)).unwrap_err();
    assert_eq!(beyond.kind(), ErrorKind::Overflow);
}
