use std::time::Duration;

use super::{assert_ends_as, regions_after};
use crate::harness::{Regions, START};

#[test]
fn a_key_that_is_filled_again_lets_no_region_rescue_its_removed_members() {
    let regions = regions_after(3, "SADD k old", true);
    regions.run(0, "SREM k old");
    regions.send(0, 2);
    regions.run(1, "PEXPIREAT k 900000");
    regions.run(2, "SADD k new");
    regions.send(2, 1);
    assert_ends_as(&regions, "k", "set new @900000");
}

#[test]
fn a_session_that_one_region_extends_survives_its_expiry_in_an_offline_one() {
    for (is_settled, is_merged) in [(false, false), (false, true), (true, false), (true, true)] {
        let commands = "HSET k user ada; HINCRBY k hits 5; HSET k old 1; PEXPIREAT k 100";
        let regions = regions_after(3, commands, is_settled);
        regions.run(0, "HDEL k old");
        for deadline in [200, 300, 400, 500] {
            regions.run(0, &format!("HINCRBY k hits 1; PEXPIREAT k {deadline}"));
            regions.send(0, 1);
            regions.pass(100);
        }
        assert_eq!(regions[2].show("k"), "nil");
        if is_merged {
            regions.merge(0, 2);
            regions.merge(2, 0);
        }
        assert_ends_as(&regions, "k", "hash hits=9 user=ada @500");
    }
}

#[test]
fn a_rescue_yields_to_what_the_other_region_has_written_since() {
    let regions = regions_after(2, "HSET k a 1; HSET k b 1; HINCRBY k n 5; PEXPIREAT k 100", false);
    regions.run(0, "PERSIST k");
    regions.pass(200);
    regions.run(1, "HSET k a 2");
    regions.run(1, "HINCRBY k n 1");
    assert_ends_as(&regions, "k", "hash a=2 b=1 n=6");
}

#[test]
fn a_new_key_does_not_rescue_the_old_one_where_the_clock_is_behind() {
    for is_settled in [false, true] {
        let regions = regions_after(2, "INCRBY k 7; PEXPIREAT k 100", is_settled);
        regions[1].machine.clock().advance(Duration::from_millis(150));
        regions.run(1, "INCRBY k 1; PEXPIREAT k 300");
        assert_ends_as(&regions, "k", "1 @300");
    }
}

#[test]
fn a_rate_limiter_under_skewed_clocks_always_has_a_deadline() {
    for delay in [1, 4, 11] {
        let regions = Regions::new(3, ferrokit_testing::seed());
        regions[1].machine.clock().advance(Duration::from_millis(7));
        regions[2].machine.clock().advance(Duration::from_millis(40));
        for turn in 0..100 {
            let at = turn % 3;
            regions.run(at, "INCRBY k 1");
            if regions[at].show("k").split(' ').next() == Some("1") {
                let now = regions[at].store.now().0 - START.0;
                regions.run(at, &format!("PEXPIREAT k {}", now + 20));
            }
            if turn % delay == 0 {
                regions.send(at, (at + 1 + turn / 7 % 2) % 3);
            }
            for shown in regions.iter().map(|node| node.show("k")) {
                assert!(shown == "nil" || shown.contains('@'), "{shown} in turn {turn}");
            }
        }
        regions.pass(100);
        assert_ends_as(&regions, "k", "nil");
    }
}

#[test]
fn a_deadline_that_arrives_late_spares_the_writes_that_did_not_know_it() {
    let regions = regions_after(2, "SADD k old", true);
    regions.run(0, "SADD k doomed; PEXPIREAT k 100");
    regions.pass(200);
    regions.run(1, "SADD k offline");
    assert_ends_as(&regions, "k", "set offline");
}

#[test]
fn a_key_that_expires_everywhere_needs_no_repair() {
    let regions = regions_after(2, "SET k 1 PXAT 100", false);
    regions.pass(200);
    regions.run(0, "SET k 2 PXAT 300");
    regions.sync();
    regions.pass(200);
    assert_ends_as(&regions, "k", "nil");
    assert!(regions.iter().all(|node| node.local.counters.repairs.get() == 0));
}

#[test]
fn a_key_that_was_emptied_loses_its_deadline() {
    let regions = regions_after(2, "SADD k a b; PEXPIREAT k 100", true);
    regions.run(0, "SREM k a");
    regions.run(1, "SREM k b");
    regions.sync();
    regions.run(0, "SADD k c");
    assert_ends_as(&regions, "k", "set c");
}

#[test]
fn an_addition_that_races_with_the_last_removal_keeps_the_deadline() {
    let regions = regions_after(3, "SADD k a", false);
    regions.run(1, "PEXPIREAT k 100");
    regions.sync();
    regions.run(1, "SREM k a");
    regions.run(2, "SADD k b");
    assert_ends_as(&regions, "k", "set b @100");
}

#[test]
fn a_clock_that_is_far_ahead_removes_no_key_elsewhere() {
    for is_settled in [false, true] {
        let regions = regions_after(2, "HSET k a 1; PEXPIREAT k 600000", is_settled);
        let ahead = &regions[1];
        let elapsed_ms = ahead.host.env.clock.monotonic().as_millis() as i64;
        ahead.local.set_slowest_clock(Some(START.0 as i64 - elapsed_ms));
        ahead.machine.clock().set_wall(START.plus(3_600_000));
        for command in ["SET s 1 PXAT 600000", "INCRBY s 1", "HINCRBY k b 2"] {
            regions.run(0, command);
            regions.sync();
            regions.merge(1, 0);
        }
        assert_eq!([regions[0].show("s"), ahead.show("s")], ["2 @600000", "nil"]);
        assert!(ahead.commits().is_empty() && ahead.local.take_early_expiry());
        regions.run(0, "PERSIST k");
        regions.sync();
        ahead.machine.clock().set_wall(START);
        regions.run(0, "INCRBY s 1");
        assert_ends_as(&regions, "k", "hash a=1 b=2");
        assert_eq!(regions[0].show("s"), "3 @600000");
    }
}

#[test]
fn the_windows_that_have_expired_during_a_partition_do_not_return() {
    for past_writers in [1, 2] {
        let regions = Regions::new(3, ferrokit_testing::seed());
        let count = |at: usize, window: usize| {
            let end = window * 100 + 50;
            regions.run(at, &format!("INCRBY n 1; SADD s {at}.{window}"));
            regions.run(at, &format!("PEXPIREAT n {end}; PEXPIREAT s {end}"));
            regions.send(1, 2);
        };
        for window in 0..3 {
            (0..past_writers).for_each(|at| count(at, window));
            regions.pass(100);
        }
        count(0, 3);
        count(1, 3);
        assert_ends_as(&regions, "n", "2 @350");
        assert_eq!(regions.agreed("s"), "set 0.3 1.3 @350");
    }
}

#[test]
fn a_rescue_does_not_outlast_a_removal_that_was_on_its_way() {
    let many = String::from_iter((0..1300).map(|member| format!("SADD k {member}; ")));
    let cases = [
        ("SET k ada; ", "DEL k", "nil"),
        ("INCRBY k 5; ", "DEL k; INCRBY k 1", "1"),
        ("SADD k a; SADD k b; ", "SREM k a", "set b @900000"),
        (&many, "DEL k", "nil"),
    ];
    for (writes, removal, expected) in cases {
        let regions = regions_after(3, &format!("{writes}PEXPIREAT k 10000"), false);
        regions.run(0, "PEXPIREAT k 900000");
        regions.send(0, 1);
        regions.pass(20_000);
        regions.send(0, 2);
        regions.run(0, removal);
        regions.send(2, 1);
        assert_ends_as(&regions, "k", expected);
    }
}
