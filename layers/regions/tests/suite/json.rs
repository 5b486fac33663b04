//! The rules and the costs of shared documents.

use std::collections::BTreeSet;

use ferrokit_engine::KeyspaceId;
use ferrokit_json::{Layout, Path};
use ferrokit_regions::crdt::{Bytes, EncodedDelta, Kind};
use ferrokit_regions::views::{Update, view_of};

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
        ("NUMINCRBY k $.l[0] 1", "NUMINCRBY k $.l[0] 2", ".l", "[3]"),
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
    regions.run(0, &format!("JSON.SET k $.l [{text}]"));
    assert!(regions[0].export().len() > 1);
    regions.merge(0, 1);
    regions.agreed("k");
    for command in
        ["SET k $.m1.m2 1", "NUMINCRBY k $.m1.m2 1", "DEL k $.m3.m3", "ARRAPPEND k $.l 1"]
    {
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
