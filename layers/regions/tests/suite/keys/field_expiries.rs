use ferrokit_engine::UnixMillis;
use ferrokit_regions::crdt::EncodedDelta;

use super::{assert_ends_as, next_epoch, regions_after};
use crate::harness::{Node, START};

#[test]
fn concurrent_writes_of_a_field_and_of_its_expiry_merge() {
    for (before, first, second, expected) in [
        ("HSET k f 1", "HPEXPIREAT k f 900", "HPEXPIREAT k f 500", "hash f=1~900"),
        ("HSETEX k f 1 900", "HPERSIST k f", "HPEXPIREAT k f 950", "hash f=1"),
        ("HSETEX k f 1 900", "HSET k f 2", "HPEXPIREAT k f 950", "hash f=2"),
        ("HSETEX k f 1 900", "HPEXPIREAT k f 500", "HSET k g 2", "hash f=1~500 g=2"),
        ("HSETEX k f 1 900", "HINCRBY k f 2", "HINCRBY k f 4; HPEXPIREAT k f 950", "hash f=7~950"),
        ("HSETEX k f 1 900", "HDEL k f", "HPEXPIREAT k f 950", "nil"),
        ("HSETEX k f 1 900", "HDEL k f", "HINCRBY k f 2", "hash f=2~900"),
        ("HSETEX k f 1 900", "DEL k", "HINCRBY k f 2", "hash f=2~900"),
        ("HSETEX k f 1 900", "SET k text", "HPEXPIREAT k f 950", "text"),
        ("HSETEX other f 1 900", "RENAME other k", "HSET k g 2", "hash f=1~900 g=2"),
    ] {
        for is_settled in [false, true] {
            println!("{before} | {first} | {second} | settled: {is_settled}");
            let regions = regions_after(2, before, is_settled);
            regions.run(0, first);
            regions.run(1, second);
            assert_ends_as(&regions, "k", expected);
        }
    }
}

#[test]
fn the_removal_of_an_expired_field_reaches_all_regions() {
    let regions = regions_after(2, "HSETEX k f 1 50; HSET k g 2; HSETEX lone f 1 50", true);
    regions.pass(100);
    regions[0].expire();
    assert_ends_as(&regions, "lone", "nil");
    // A field that was only hidden would return.
    regions.iter().for_each(|node| node.machine.clock().set_wall(START));
    assert_eq!(regions.agreed("k"), "hash g=2");
}

#[test]
fn a_renamed_hash_takes_its_expired_fields_along() {
    let regions = regions_after(2, "HSETEX old f 1 50", true);
    regions.pass(100);
    regions.run(0, "RENAME old k");
    assert_ends_as(&regions, "k", "hash ");
    regions[1].expire();
    assert_ends_as(&regions, "k", "nil");
}

#[test]
fn a_field_that_one_region_extends_survives_its_expiry_in_another() {
    for (is_settled, is_merged) in [(false, false), (false, true), (true, false), (true, true)] {
        let commands = "HSETEX k user ada 50; HINCRBY k hits 5; HPEXPIREAT k hits 50";
        let regions = regions_after(3, commands, is_settled);
        regions.run(0, "HPEXPIREAT k user 900; HPERSIST k hits");
        regions.pass(100);
        regions[1].expire();
        assert_eq!(regions[1].show("k"), "nil");
        regions.send(1, 2);
        if is_merged {
            // The merged cells then have the longer lives too.
            regions.send(0, 1);
            regions.merge(1, 0);
        }
        assert_ends_as(&regions, "k", "hash hits=5 user=ada~900");
    }
}

#[test]
fn a_rescue_undoes_no_later_command_of_the_region_where_the_field_has_expired() {
    for (later, expected) in [
        (&["DEL k"][..], "nil"),
        (&["DEL k", "SET k text"], "text"),
        (&["HSET k f new", "HDEL k f"], "hash g=1"),
        (&["HSET k f new"], "hash f=new~900 g=1"),
    ] {
        for is_settled in [false, true] {
            let regions = regions_after(3, "HSET k f old; HSET k g 1", is_settled);
            regions.run(0, "HPEXPIREAT k f 50");
            regions.run(1, "HPEXPIREAT k f 900");
            regions.send(1, 2);
            regions.pass(100);
            regions[0].expire();
            later.iter().for_each(|command| regions.run(0, command));
            assert_ends_as(&regions, "k", expected);
        }
    }
}

#[test]
fn a_third_region_takes_back_its_rescue_of_a_deleted_field() {
    for (removal, expected) in [("HDEL k f", "hash g=1"), ("DEL k", "nil")] {
        let regions = regions_after(3, "HSET k f 1; HSET k g 1", true);
        regions.run(0, "HPEXPIREAT k f 50");
        regions.run(1, "HPEXPIREAT k f 900");
        regions.send(1, 2);
        regions.run(1, removal);
        regions.pass(100);
        regions[0].expire();
        regions.send(0, 2);
        assert_eq!(regions[2].show("k"), "hash f=1~900 g=1");
        assert_ends_as(&regions, "k", expected);
    }
}

#[test]
fn two_regions_that_rescue_a_field_keep_it() {
    let regions = regions_after(3, "HSETEX k f 1 50", true);
    regions.run(1, "HPEXPIREAT k f 900");
    regions.send(1, 2);
    regions.pass(100);
    regions[0].expire();
    assert_ends_as(&regions, "k", "hash f=1~900");
}

#[test]
fn the_past_windows_of_a_rate_limiter_do_not_return() {
    let regions = regions_after(2, "HSET k other 1", true);
    regions.run(0, "HINCRBY k calls 5; HPEXPIREAT k calls 50");
    regions.pass(100);
    regions.run(0, "HINCRBY k calls 7; HPEXPIREAT k calls 150");
    assert_eq!(regions[0].show("k"), "hash calls=7~150 other=1");
    regions.pass(100);
    regions[0].expire();
    regions.run(1, "HINCRBY k calls 1; HPEXPIREAT k calls 900");
    assert_ends_as(&regions, "k", "hash calls=1~900 other=1");
}

#[test]
fn an_increment_of_an_expired_field_begins_at_zero() {
    let regions = regions_after(2, "HINCRBY k calls 5; HPEXPIREAT k calls 50", false);
    regions.pass(100);
    regions.run(0, "HINCRBY k calls 7");
    regions[1].expire();
    assert_ends_as(&regions, "k", "hash calls=7");
}

#[test]
fn a_deadline_counts_again_when_what_has_beaten_it_is_deleted() {
    let regions = regions_after(2, "HSETEX k f 1 500", false);
    regions.run(0, "HSET k f 2");
    regions.run(1, "HSETEX k f 3 900");
    regions.send(0, 1);
    assert_eq!(regions[1].show("k"), "hash f=3");
    regions.run(0, "DEL k");
    assert_ends_as(&regions, "k", "hash f=3~900");
}

#[test]
fn a_new_field_inherits_no_expiry_from_a_race() {
    for epochs in 0..7 {
        let regions = regions_after(2, "HSET k f 1; HSET k g 1", true);
        regions.run(0, "HDEL k f");
        regions.run(1, "HPEXPIREAT k f 900");
        regions.sync();
        for _ in 1..epochs {
            next_epoch(&regions);
        }
        // Only the writer has settled its last epoch.
        if epochs > 0 {
            regions.sync();
            assert!(regions.advance(0));
            regions[0].settle();
        }
        regions.run(0, "HINCRBY k f 2");
        assert_ends_as(&regions, "k", "hash f=2 g=1");
    }
}

#[test]
fn a_deadline_that_arrives_before_its_field_waits_for_it() {
    let regions = regions_after(3, "HSET k g 1", true);
    regions.run(0, "HSET k f 1");
    regions.send(0, 1);
    regions.run(1, "HPEXPIREAT k f 900");
    regions.send(1, 2);
    assert_ends_as(&regions, "k", "hash f=1~900 g=1");
}

#[test]
fn a_clock_that_is_far_ahead_removes_no_field() {
    let regions = regions_after(2, "HSETEX k f 1 500000", true);
    let elapsed_ms = regions[0].host.env.clock.monotonic().as_millis() as i64;
    regions[0].local.set_slowest_clock(Some(START.0 as i64 - elapsed_ms));
    regions[0].machine.clock().set_wall(UnixMillis(START.0 + 600_000));
    regions[0].expire();
    regions.sync();
    assert_eq!(regions[1].show("k"), "hash f=1~500000");
}

/// A release without expiries of fields knows the kinds up to 6, and refuses the delta.
#[test]
fn the_expiry_of_a_field_has_a_kind_of_its_own_in_a_delta() {
    let node = Node::new(0, 1);
    node.try_run("HSETEX k field 1 900").unwrap();
    let commit = node.commits()[0].1.clone();
    assert!(commit.windows(7).any(|bytes| bytes == b"\x07\x05field"));
    let delta = EncodedDelta::split(&commit).next().unwrap().unwrap().decode().unwrap();
    let reserved = &delta.cells[1].0.name;
    let written = node.with_db(async |db| db.hash_set(b"k", &[(reserved, b"1")]).await);
    assert!(written.unwrap_err().to_string().contains("NOMERGE"));
}
