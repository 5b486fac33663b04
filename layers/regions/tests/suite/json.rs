//! The rules and the costs of shared documents.

use std::collections::BTreeSet;

use ferrokit_engine::KeyspaceId;
use ferrokit_json::{Layout, Path};
use ferrokit_regions::crdt::{Bytes, EncodedDelta, Kind};
use ferrokit_regions::views::{Update, view_of};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Node, Regions};

const DOCUMENT: &str = r#"{"l":[1],"o":{"n":10,"s":"x"}}"#;

fn regions_with(count: usize, document: &str) -> Regions {
    let regions = Regions::new(count, 1);
    regions.run(0, &format!("JSON.SET k $ {document}"));
    regions.sync();
    regions
}

/// The text of a value, with its members in their order.
fn get(node: &Node, path: &str) -> String {
    let paths = [Path::parse(path).unwrap()];
    let text =
        node.with_db(async |db| ferrokit_json::get(db, b"k", &paths, Layout::default()).await);
    String::from_utf8(text.unwrap().unwrap()).unwrap()
}

pub(crate) fn object_of(count: usize, value: &str) -> String {
    format!("{{{}}}", Vec::from_iter((0..count).map(|it| format!(r#""m{it}":{value}"#))).join(","))
}

#[test]
fn concurrent_writes_merge_by_member() {
    let cases = [
        ("SET k $.o.n 1", "SET k $.o.s 2", ".o", r#"{"n":1,"s":2}"#),
        ("SET k $.o.n 1", "SET k $.o.n 2", ".o.n", "2"),
        ("SET k $.o.n {}", "SET k $.o.n 2", ".o.n", "{}"),
        ("SET k $.o.n 1", "DEL k $", ".", r#"{"o":{"n":1}}"#),
        ("SET k $.o.n 1", "SET k $.o 2", ".o", r#"{"n":1}"#),
        ("SET k $.o.new 1", "CLEAR k $.o", ".o", r#"{"new":1}"#),
        ("DEL k $.o.n", "DEL k $.o", ".", r#"{"l":[1]}"#),
        ("NUMINCRBY k $.o.n 1", "NUMINCRBY k $.o.n 2.0", ".o.n", "13.0"),
        ("NUMINCRBY k $.o.n 1", "SET k $.o.n 50", ".o.n", "51"),
        ("NUMINCRBY k $.l[0] 1", "NUMINCRBY k $.l[0] 2", ".l", "[4]"),
        ("ARRAPPEND k $.l 2 {}", "ARRAPPEND k $.l 3", ".l", "[1,2,{},3]"),
        ("ARRAPPEND k $.l 2", "ARRPOP k $.l", ".l", "[2]"),
        ("ARRAPPEND k $.l 2", "SET k $.l true", ".l", "true"),
    ];
    for (earlier, later, path, expected) in cases {
        let regions = regions_with(2, DOCUMENT);
        regions.settle();
        regions.run(0, &format!("JSON.{earlier}"));
        regions.run(1, &format!("JSON.{later}"));
        regions.settle();
        regions.agreed("k");
        assert_eq!(get(&regions[0], path), expected, "{earlier} and {later}");
    }
}

#[test]
fn an_increment_within_an_array_finds_its_item() {
    let cart = r#"{"l":[{"is":"t,e\"a1","n":[1,-2.5]},{"is":"jam","n":[1]}],"m":[10,20,30]}"#;
    let cases = [
        ("NUMINCRBY k $.m[*] 1", "NUMINCRBY k $.m[1] 0.5", ".m", "[11,21.5,31]"),
        ("NUMINCRBY k $.m[2] 1", "ARRAPPEND k $.m 40", ".m", "[10,20,31,40]"),
        ("NUMINCRBY k $.m[2] 1", "SET k $.m[0] 5", ".m", "[5,20,31]"),
        ("NUMINCRBY k $.l[0].n[1] 1", "NUMINCRBY k $.l[0].n[*] 2", ".l[0].n", "[3,0.5]"),
        ("NUMINCRBY k $.l[1].n[0] 1", "DEL k $.l[0]", ".l", r#"[{"is":"jam","n":[2]}]"#),
        // The increment must not go to the item that has taken the place of its own.
        ("NUMINCRBY k $.l[0].n[0] 1", "DEL k $.l[0]", ".l", r#"[{"is":"jam","n":[1]}]"#),
        ("NUMINCRBY k $.m[0] 1", "DEL k $.m[0]", ".m", "[20,30]"),
    ];
    for (one, other, path, expected) in cases {
        for (earlier, later) in [(one, other), (other, one)] {
            let regions = regions_with(2, cart);
            regions.settle();
            regions.run(0, &format!("JSON.{earlier}"));
            regions.run(1, &format!("JSON.{later}"));
            regions.settle();
            regions.agreed("k");
            assert_eq!(get(&regions[0], path), expected, "{earlier} and {later}");
        }
    }
}

#[test]
fn no_increment_is_lost_while_regions_append_and_count() {
    let seed = ferrokit_testing::seed();
    let mut random = SmallRng::seed_from_u64(seed);
    for _ in 0..ferrokit_testing::effort(20, 500) {
        let regions = regions_with(3, r#"{"l":[0]}"#);
        let mut added = 0;
        for _ in 0..60 {
            let at = random.random_range(0..3);
            match random.random_range(0..8) {
                0 => regions.run(at, "JSON.ARRAPPEND k $.l 0"),
                1..4 => {
                    regions.run(at, "JSON.NUMINCRBY k $.l[-1] 1");
                    added += 1;
                }
                4 => regions.sync(),
                5 => _ = regions.send(at, (at + 1) % 3),
                _ => _ = regions.advance(at),
            }
        }
        regions.settle();
        regions.agreed("k");
        let numbers: Vec<u64> = serde_json::from_str(&get(&regions[0], ".l")).unwrap();
        assert_eq!(numbers.iter().sum::<u64>(), added, "seed {seed}: {numbers:?}");
    }
}

#[test]
fn an_increment_that_has_lost_its_item_stays_away() {
    for (at, later, expected) in [
        (0, "NUMINCRBY k $.l[0] 5", "[25,30]"),
        (0, "ARRAPPEND k $.l 40", "[20,30,40]"),
        (1, "ARRAPPEND k $.l 40; JSON.NUMINCRBY k $.l[0] 5", "[25,30,40]"),
    ] {
        let regions = regions_with(2, r#"{"l":[10,20,30]}"#);
        regions.run(0, "JSON.NUMINCRBY k $.l[0] 1");
        regions.run(1, "JSON.DEL k $.l[0]");
        regions.sync();
        regions.run(at, &format!("JSON.{later}"));
        regions.settle();
        assert_eq!(regions.agreed("k"), format!(r#"json {{"l":{expected}}}"#));
    }
}

#[test]
fn an_increment_within_a_deleted_array_leaves_the_next_value_alone() {
    let regions = regions_with(2, "[1]");
    regions.run(0, "JSON.NUMINCRBY k $[0] 1");
    regions.run(1, "DEL k");
    regions.run(1, "HSET k f v");
    regions.settle();
    assert_eq!(regions.agreed("k"), "hash f=v");
}

#[test]
fn increments_count_in_an_item_from_a_region_that_is_an_epoch_ahead() {
    let regions = regions_with(3, "[]");
    assert!(regions.advance(2));
    regions.run(2, "JSON.ARRAPPEND k $ 0");
    regions.sync();
    regions.run(0, "JSON.NUMINCRBY k $[0] 1");
    regions.run(1, "JSON.NUMINCRBY k $[0] 2");
    regions.settle();
    assert_eq!(regions.agreed("k"), "json [3]");
}

#[test]
fn increments_within_an_array_stay_short_while_a_region_is_away() {
    let regions = regions_with(2, r#"{"growing":[0],"queue":[]}"#);
    for round in 0..300 {
        regions.run(0, "JSON.ARRAPPEND k $.growing 0");
        regions.run(0, &format!(r#"JSON.ARRAPPEND k $.queue ["job-{round}",0]"#));
        for command in
            ["NUMINCRBY k $.growing[0] 1", "NUMINCRBY k $.queue[0][1] 1", "ARRPOP k $.queue"]
        {
            regions.run(0, &format!("JSON.{command}"));
            assert!(regions[0].commits().last().unwrap().1.len() < 200, "{command}");
        }
    }
    regions.settle();
    assert_eq!(get(&regions[1], ".growing[0]"), "300");
}

#[test]
fn members_arrive_in_their_order_and_without_conflicts() {
    let document = r#"{"z":1,"":{"y":[{"b":1,"a":2}],"a.b":null,"\"":"é"},"a":1e+300}"#;
    let regions = regions_with(2, document);
    assert_eq!(get(&regions[1], "."), get(&regions[0], "."));
    regions.run(0, r#"JSON.SET k $[""]["\""] {"x":1,"c":2}"#);
    regions.sync();
    assert_eq!(get(&regions[1], "."), get(&regions[0], "."));
    assert_eq!(regions[1].local.counters.conflicts.get(), 0);
    regions.run(0, r#"JSON.SET k $ {"new":1,"a":2,"z":3}"#);
    regions.sync();
    assert_eq!(get(&regions[1], "."), get(&regions[0], "."));
}

#[test]
fn a_removal_takes_the_members_that_it_has_only_heard_of() {
    let regions = regions_with(3, DOCUMENT);
    regions.run(0, "JSON.SET k $.o.first 1");
    regions.send(0, 1);
    regions.run(1, "JSON.SET k $.o.second 2");
    regions.send(1, 2);
    regions.run(2, "JSON.DEL k $.o");
    regions.settle();
    assert_eq!(regions.agreed("k"), r#"json {"l":[1]}"#);
}

#[test]
fn a_removal_that_overtakes_another_does_not_bring_its_object_back() {
    let regions = regions_with(3, DOCUMENT);
    regions.run(0, "JSON.DEL k $.o.n");
    regions.send(0, 1);
    regions.run(1, "JSON.SET k $.o 5");
    regions.send(1, 2);
    regions.settle();
    assert_eq!(regions.agreed("k"), r#"json {"l":[1],"o":5}"#);
}

#[test]
fn members_that_overtake_their_new_object_survive_the_removal_of_the_old_one() {
    let regions = regions_with(2, DOCUMENT);
    regions.run(0, r#"JSON.SET k $ {"o":{"new":1}}"#);
    let commit = regions[0].commits().last().unwrap().1.clone();
    let mut delta = EncodedDelta::split(&commit).next().unwrap().unwrap().decode().unwrap();
    delta.cells.retain(|(element, _)| element.name.ends_with(b"new"));
    let mut part = Vec::new();
    delta.encode(&mut part);
    regions[1].apply(&[part]);
    regions.settle();
    assert_eq!(regions.agreed("k"), r#"json {"o":{"new":1}}"#);
}

#[test]
fn a_large_document_is_merged_in_parts_and_a_change_of_it_is_short() {
    let regions = regions_with(2, &object_of(30, "{}"));
    let text = format!(r#""{}""#, "x".repeat(1000));
    regions.run(0, &format!("JSON.SET k $ {}", object_of(30, &object_of(10, &text))));
    regions.run(0, &format!("JSON.SET k $.l [{text},1]"));
    assert!(regions[0].export().len() > 1);
    regions.merge(0, 1);
    regions.agreed("k");
    for command in [
        "SET k $.m1.m2 1",
        "NUMINCRBY k $.m1.m2 1",
        "DEL k $.m3.m3",
        "ARRAPPEND k $.l 1",
        "NUMINCRBY k $.l[1] 1",
    ] {
        regions.run(1, &format!("JSON.{command}"));
        assert!(regions[1].commits().last().unwrap().1.len() < 200, "{command}");
    }
    regions.send(1, 0);
    regions.agreed("k");
}

#[test]
fn the_follower_of_an_index_learns_of_each_join() {
    let regions = Regions::new(2, 1);
    let follower = regions[1].store.follow(KeyspaceId(0), vec![b"k"[..].into()]).unwrap();
    follower.take_gap();
    for command in ["SET k $ {}", "SET k $.n 1", "NUMINCRBY k $.n 1", "DEL k $.n", "DEL k $"] {
        regions.run(0, &format!("JSON.{command}"));
        assert_eq!(follower.pending(), 0);
        regions.sync();
        assert_eq!(follower.take(2).concat(), b"k", "{command}");
    }
}

#[test]
fn a_scan_finds_the_elements_that_stay() {
    let text = format!(r#""{}""#, "x".repeat(3000));
    let regions = regions_with(1, &object_of(9, &object_of(9, &text)));
    let mut names = BTreeSet::new();
    let mut cursor = Some(Bytes::new());
    let mut steps = 0;
    while let Some(from) = cursor {
        let step = regions[0].with_db(async |db| view_of(Kind::Json).scan(db, b"k", &from).await);
        let step = step.unwrap();
        names.extend(step.elements.into_iter().map(|(name, _)| name));
        cursor = step.next;
        regions.run(0, &format!("JSON.DEL k $.m{steps}"));
        steps += 1;
    }
    assert_eq!((names.len(), steps), (1 + 9 + 81, 4));
}

#[test]
fn damaged_elements_are_refused() {
    let regions = regions_with(1, DOCUMENT);
    let cases: [(&[u8], &str); 6] = [
        (b"\x05a", "1"),
        (b"\x01\xFF", "1"),
        (b"\x01a", "[1"),
        (b"\x01a", r#"{"a":1}"#),
        (&[0; 128], "[]"),
        (&[0; 10_000], "1"),
    ];
    for (name, value) in cases {
        let updates = [Update { name: name.into(), value: Some(value.as_bytes().into()) }];
        let put = regions[0].with_db(async |db| view_of(Kind::Json).put(db, b"k", &updates).await);
        assert!(put.is_err(), "{name:?} {value}");
    }
    assert_eq!(get(&regions[0], "."), DOCUMENT);
}
