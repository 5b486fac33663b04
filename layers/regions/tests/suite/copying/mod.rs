//! Copies to stores that join, and to stores that were restored from a backup.

mod histories;
mod pair;

use std::sync::Arc;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, Tally, WatchList};
use ferrokit_regions::Scope;
use ferrokit_regions::copying::{Receiver, Source, check_shareable};

use self::pair::{Pair, age, run};
use crate::harness::{Node, START};

/// A store with the state of a backup, whose source has gone on.
fn restored(backup: &str, backup_age: u64, since: &str, source_age: u64) -> Pair {
    let mut pair = Pair::new(1);
    run(&pair.source, backup);
    pair.exchange();
    pair.age_both(backup_age);
    run(&pair.source, since);
    age(&pair.source, source_age);
    pair
}

fn members(numbers: std::ops::Range<u32>) -> String {
    Vec::from_iter(numbers.map(|number| format!("{number:04}"))).join(" ")
}

#[test]
fn a_restored_store_keeps_only_its_late_changes() {
    for (backup, since, late, expected) in [
        ("INCRBY k 1", "INCRBY k 10", "INCRBY k 100", "111"),
        ("INCRBY k 1", "DEL k", "INCRBY k 100", "100"),
        ("", "INCRBY k 10", "INCRBY k 100", "110"),
        ("SET k old", "DEL k", "", "nil"),
        ("SET k old", "", "DEL k", "nil"),
        ("SET k old", "", "SET k late", "late"),
        ("SADD k a b c", "SREM k a, SADD k d", "SREM k b, SADD k e", "set c d e"),
        ("SADD k a", "", "DEL k, SADD k b", "set b"),
        ("HSET k a 1", "SET k new", "", "new"),
        ("SET k old", "DEL k, HSET k a 1", "", "hash a=1"),
        ("RPUSH k a b", "LPUSH k c", "RPUSH k d", "list c a b d"),
        ("SET k 1 PXAT 5", "PERSIST k", "", "1"),
        ("SET k 1 PXAT 50", "PEXPIREAT k 90", "INCRBY k 1", "2 @90"),
        ("SET k 1 PXAT 90", "", "PEXPIREAT k 50", "1 @50"),
        ("SET k 1 PXAT 90", "", "PEXPIREAT k 5", "1 @90"),
        ("HSET k f 1", "HPEXPIREAT k f 90", "", "hash f=1~90"),
        ("HSETEX k f 1 50", "HPERSIST k f", "", "hash f=1"),
        ("HSETEX k f 1 5", "HPEXPIREAT k f 90", "", "hash f=1~90"),
        ("HSETEX k f 1 90", "", "HPEXPIREAT k f 50", "hash f=1~50"),
        (
            r#"JSON.SET k $ {"a":{"b":1}}"#,
            "JSON.SET k $.a 2",
            "JSON.SET k $.c 3",
            r#"json {"a":2,"c":3}"#,
        ),
    ] {
        for (backup_age, source_age) in [(0, 1), (0, 9), (4, 2)] {
            let mut pair = restored(backup, backup_age, since, source_age);
            run(&pair.own, late);
            pair.pass(10);
            pair.own.expire();
            pair.begin(Scope::all());
            pair.complete();
            assert_eq!(pair.agreed(&["k"]), [expected], "{backup}; {since}; {late}; {source_age}");
        }
    }
}

#[test]
fn a_store_removes_no_expired_field_while_it_copies() {
    let mut pair = restored("HSETEX k f 1 5", 4, "HPEXPIREAT k f 90", 9);
    pair.pass(10);
    pair.begin(Scope::all());
    while pair.step() {
        pair.own.expire();
    }
    pair.complete();
    assert_eq!(pair.agreed(&["k"]), ["hash f=1~90"]);
}

#[test]
fn a_joiner_adds_its_data_and_takes_nothing_away() {
    for (regions, settled, unsettled, expected) in [
        ("", "SET k own PXAT 50", "", "own @50"),
        ("SET k theirs", "SET k own PXAT 50", "", "theirs"),
        ("SET k theirs", "", "SET k own PXAT 50", "own"),
        ("SET k theirs PXAT 50", "", "SET k own PXAT 90", "own @90"),
        ("SET k theirs", "SET k own", "DEL k", "theirs"),
        ("HSET k f theirs", "HSETEX k f own 50, HSETEX k g own 50", "", "hash f=theirs g=own~50"),
        ("HSETEX k f theirs 50", "HSETEX k f own 90", "", "hash f=theirs~50"),
        ("SET k theirs", "HSET k a 1", "HSET k b 1", "theirs"),
        ("SADD k a, PEXPIREAT k 50", "", "SET k own", "set a @50"),
        ("SADD k a b", "SADD k a c d", "SREM k a d, PEXPIREAT k 50", "set a b c"),
        ("SADD k a", "SADD k b", "DEL k, SADD k c", "set a c"),
        ("INCRBY k 1", "INCRBY k 10", "INCRBY k 100", "101"),
        ("", "INCRBY k 10", "INCRBY k 100", "110"),
        (
            r#"JSON.SET k $ {"a":{"b":1}}"#,
            "",
            r#"JSON.SET k $ {"a":2,"c":3}"#,
            r#"json {"a":{"b":1},"c":3}"#,
        ),
        (r#"JSON.SET k $ {"a":1}"#, r#"JSON.SET k $ {"a":{"b":2}}"#, "", r#"json {"a":1}"#),
    ] {
        for (source_age, own_age) in [(0, 30), (30, 4)] {
            let mut pair = Pair::new(1);
            run(&pair.source, regions);
            age(&pair.source, source_age);
            pair.pass(1);
            run(&pair.own, settled);
            age(&pair.own, own_age);
            run(&pair.own, unsettled);
            pair.begin(Scope::default());
            pair.complete();
            assert_eq!(pair.agreed(&["k"]), [expected], "{regions}; {settled}; {unsettled}");
        }
    }
}

#[test]
fn a_joiner_from_a_later_epoch_loses_no_write_before_its_adoption() {
    let mut pair = Pair::new(1);
    run(&pair.source, "INCRBY count 1, SET text theirs");
    pair.pass(1);
    age(&pair.own, 30);
    run(&pair.own, "INCRBY count 10, SET text old");
    pair.begin(Scope::default());
    run(&pair.own, "INCRBY count 100, INCRBY count 1000, SET text new");
    pair.complete();
    assert_eq!(pair.agreed(&["count", "text"]), ["1111", "new"]);
}

#[test]
fn a_large_key_arrives_in_parts_over_a_crash_and_never_lacks_what_stays() {
    let since = format!("SREM k {}, SADD k {}", members(0..600), members(700..1200));
    let mut pair = restored(&format!("SADD k {}", members(0..700)), 0, &since, 9);
    pair.begin(Scope::all());
    pair.take_first_part();
    assert!(pair.own.show("k").contains(&members(0..700)));
    run(&pair.own, "SADD k 1200");
    pair.crash();
    pair.complete();
    assert_eq!(pair.agreed(&["k"]), [format!("set {}", members(600..1201))]);
}

#[test]
fn a_deletion_between_two_parts_removes_both() {
    let mut pair = restored("", 0, &format!("SADD k {}", members(0..600)), 9);
    pair.begin(Scope::default());
    pair.take_first_part();
    run(&pair.source, "DEL k, SADD k new");
    pair.complete();
    assert_eq!(pair.agreed(&["k"]), ["set new"]);
}

#[test]
fn a_client_that_empties_a_half_copied_key_removes_only_what_it_has_seen() {
    let mut pair = restored("", 0, &format!("SADD k {}", members(0..600)), 9);
    pair.begin(Scope::default());
    pair.take_first_part();
    let seen = pair.own.show("k");
    run(&pair.own, &format!("{}, SADD k new", seen.replace("set", "SREM k")));
    pair.complete();
    let all = members(0..600);
    let unseen = Vec::from_iter(all.split(' ').filter(|member| !seen.contains(member)));
    assert_eq!(pair.agreed(&["k"]), [format!("set {} new", unseen.join(" "))]);
}

#[test]
fn a_second_attempt_does_not_adopt_what_the_first_has_brought() {
    let mut pair = restored("", 0, "SADD k a b", 9);
    pair.begin(Scope::default());
    pair.take_first_part();
    pair.crash();
    run(&pair.source, "SREM k a");
    pair.complete();
    assert_eq!(pair.agreed(&["k"]), ["set b"]);
}

#[test]
fn a_run_that_was_partly_heard_never_counts_twice() {
    for (source_age, expected) in [(1, "11"), (9, "1")] {
        let mut pair = Pair::new(1);
        run(&pair.own, "INCRBY k 1");
        pair.exchange();
        run(&pair.own, "INCRBY k 10");
        age(&pair.source, source_age);
        pair.begin(Scope::all());
        pair.complete();
        assert_eq!(pair.agreed(&["k"]), [expected]);
    }
}

#[test]
fn an_unchanged_value_is_not_written() {
    let backup =
        "SET a 1 PXAT 50, HSET b f 1, RPUSH c x, ZINCRBY d 0.1 m, JSON.SET e $ [1], SET changed 1";
    let mut pair = restored(backup, 0, "SET changed 2", 9);
    let watches = ["a", "b", "c", "d", "e", "changed"].map(|key| {
        let mut list = WatchList::default();
        let Node { host, store, .. } = &pair.own;
        host.wait(store.watch(&mut list, KeyspaceId(0), key.as_bytes(), &mut Tally::default()))
            .unwrap();
        list
    });
    pair.begin(Scope::all());
    pair.complete();
    assert_eq!(
        watches.map(|list| list.is_touched(START)),
        [false, false, false, false, false, true]
    );
}

#[test]
fn scopes_decide_what_is_stripped_and_what_is_adopted() {
    let mut pair = Pair::new(1);
    run(&pair.own, "SET old:gone 1, SET old:alone 2, SET new 3");
    age(&pair.own, 4);
    age(&pair.source, 9);
    pair.filter = &|_, key| key != b"old:alone";
    pair.begin(Scope::new(&[], &[b"old:".to_vec()]));
    pair.complete();
    assert_eq!(pair.agreed(&["old:gone", "new"]), ["nil", "3"]);
    assert_eq!(pair.own.show("old:alone"), "2");
}

#[test]
fn a_damaged_chunk_is_refused_and_changes_nothing() {
    let Pair { source, own, .. } = restored("", 0, "HSET k a 1", 0);
    let mut export = Source::default();
    let mut chunk = Vec::new();
    while source
        .host
        .wait(export.export_step(&source.keys, &source.store, &|_, _| true, &mut chunk))
        .unwrap()
    {}
    let take = |chunk: &[u8]| {
        own.host.wait(Receiver::new(Arc::default()).take(&own.keys, &own.store, chunk))
    };
    let cut = (1..chunk.len()).map(|len| chunk[..len].to_vec());
    let mislabelled = [[2, 4], [9, 4], [3, 99]].map(|start| [&start, &chunk[2..]].concat());
    for damaged in cut.chain(mislabelled) {
        assert!(take(&damaged).unwrap_err().is_damage());
    }
    assert_eq!(own.show("k"), "nil");
    take(&chunk).unwrap();
    assert_eq!(own.show("k"), "hash a=1");
}

#[test]
fn a_key_without_a_merge_rule_is_named() {
    Node::prepared(0, 1, &|host, store| {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(5), ClientId(0), &mut tally);
        host.wait(db.hash_set(b"visit", &[(b"field", b"value")])).unwrap();
        host.wait(check_shareable(store, &Scope::all())).unwrap();
        host.wait(db.array_set(b"visits", 0, &[b"1"])).unwrap();
        host.wait(check_shareable(store, &Scope::new(&[], &[b"other".to_vec()]))).unwrap();
        let refusal = host.wait(check_shareable(store, &Scope::all())).unwrap_err();
        assert!(refusal.into_text().starts_with("NOMERGE the key 'visits'"));
    });
}
