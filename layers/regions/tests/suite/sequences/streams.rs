use ferrokit_redis::streams::{References, Removal, StreamId};

use super::{race, read_group, two_regions};
use crate::harness::{Node, Regions};

fn with_group() -> Regions {
    let regions = two_regions();
    regions.run(0, "XGROUP k CREATE g 0; XADD k 110 a; XADD k 120 b; XADD k 130 c");
    regions.sync();
    regions
}

/// Reads the group to its end, which its lag must foretell.
fn drain(node: &Node) -> Vec<u64> {
    let groups = node.with_db(async |db| db.stream_groups(b"k").await).unwrap();
    let ids = read_group(node, usize::MAX, false);
    assert_eq!(groups[0].lag, Some(ids.len() as i64));
    ids.iter().map(|id| id.millis).collect()
}

#[test]
fn concurrent_commands_keep_what_the_other_has_not_seen() {
    for (commands, outcome) in [
        (["XADD k 30 a", "XADD k 20 b"], "stream x b a #g"),
        (["DEL k", "XADD k * a"], "stream a"),
        (["XADD k 30 a; XTRIM k 1", "XADD k 20 b"], "stream b a #g"),
        (["XTRIM k 0", "XGROUP k DESTROY g"], "stream"),
        (["XTRIM k 0", "DEL k"], "nil"),
        (["XGROUP k CREATE h 0", "XGROUP k CREATE i $"], "stream x #g #h #i"),
        (["XGROUP k CREATE h 0", "XGROUP k CREATE h 0"], "stream x #g #h"),
        (["DEL k", "XGROUP k CREATE h 0"], "stream #h"),
        (["RENAME k other; RENAME other k", "XADD k 20 b"], "stream x b #g"),
    ] {
        assert_eq!(race("XADD k 10 x; XGROUP k CREATE g 0", commands), outcome, "{commands:?}");
    }
}

#[test]
fn generated_ids_are_unique_and_others_are_refused() {
    let regions = two_regions();
    for _ in 0..2 {
        (0..2).for_each(|at| regions.run(at, "XADD k 5 a; XADD k 5-* a"));
        regions.sync();
    }
    for command in ["XADD k 6-0 b", "XADD k 6-1 b", "XSETID k 7-0"] {
        assert!(regions[0].try_run(command).unwrap_err().into_text().starts_with("NOMERGE"));
    }
    assert_eq!(regions.agreed("k"), "stream a a a a a a a a");
}

#[test]
fn only_the_acknowledged_prefix_reaches_another_region() {
    let cases: [(&[usize], &[u64]); 4] =
        [(&[], &[110, 120, 130]), (&[0, 2], &[120, 130]), (&[0, 2, 1], &[]), (&[2, 1, 0], &[])];
    for (acknowledged, left) in cases {
        let regions = with_group();
        let ids = read_group(&regions[0], 3, false);
        acknowledged.iter().for_each(|it| regions.run(0, &format!("XACK k g {}", ids[*it])));
        regions.sync();
        assert_eq!(drain(&regions[1]), left, "{acknowledged:?}");
    }
}

#[test]
fn an_entry_behind_a_group_is_delivered_until_some_region_acknowledges_it() {
    let regions = with_group();
    regions.run(1, "XADD k 140 d; XADD k 145 e");
    regions.run(0, "XADD k 150 f");
    assert_eq!(read_group(&regions[0], 9, true).len(), 4);
    regions.sync();
    let late = read_group(&regions[0], 1, true);
    assert_eq!(late[0].millis, 140);
    regions.sync();
    let unread = [StreamId::new(145, late[0].sequence)];
    let removed = regions[0]
        .with_db(async |db| db.stream_remove_with(b"k", &unread, References::Respect).await);
    assert_eq!(removed.unwrap(), [Removal::Referred]);
    assert_eq!([drain(&regions[0]), drain(&regions[1])], [[145]; 2]);
}

#[test]
fn a_store_with_gaps_shares_no_acknowledgement() {
    let regions = with_group();
    regions.run(0, "XADD k 140 d");
    regions.run(0, "XADD k 150 e");
    regions[1].local.set_awaits_merge(true);
    regions.deliver(&[(0, 2)], 1);
    assert_eq!(read_group(&regions[1], 9, true).len(), 4);
    regions.sync();
    assert_eq!(drain(&regions[1]), [140]);
    assert!(drain(&regions[0]).contains(&140));
}

#[test]
fn a_group_that_is_created_again_begins_again_everywhere() {
    let regions = with_group();
    read_group(&regions[1], 9, true);
    regions.run(0, "XGROUP k DESTROY g; XGROUP k CREATE g 115");
    regions.sync();
    assert_eq!([drain(&regions[0]), drain(&regions[1])], [[120, 130]; 2]);
}

#[test]
fn a_group_that_survives_a_deletion_keeps_its_pending_entries() {
    for wait in [Regions::sync, Regions::settle] {
        let regions = two_regions();
        regions.run(0, "XADD k 10 a");
        wait(&regions);
        regions.run(1, "XGROUP k CREATE g $; XADD k 20 b; XADD k 30 c");
        let ids = read_group(&regions[1], 1, false);
        regions.run(0, "DEL k");
        regions.settle();
        assert_eq!(drain(&regions[1]), [30]);
        let pending = regions[1].with_db(async |db| db.stream_acknowledge(b"k", b"g", &ids).await);
        assert_eq!(pending.unwrap(), 1);
    }
}

#[test]
fn many_entries_in_one_gap_are_in_order_and_can_be_trimmed_approximately() {
    let regions = two_regions();
    regions.run(0, "XADD k 1000 last");
    (1..400).for_each(|id| regions.run(1, &format!("XADD k {id} {id}")));
    regions.merge(1, 0);
    (0..4).for_each(|_| regions.run(0, "XTRIM k ~ 50 150"));
    regions.send(0, 1);
    let kept = String::from_iter((301..400).map(|id| format!(" {id}")));
    assert_eq!(regions.agreed("k"), format!("stream{kept} last"));
}
