//! The steps of a feed build an equal copy, and cost what has changed.

use std::time::Duration;

use ferrokit_module::End;
use ferrokit_redis::feeds::{FeedOptions, FeedStart};
use ferrokit_redis::streams::{EntryRef, StreamId};
use ferrokit_storage::sim::SimMachine;

use super::{GRAPH, SMALL_ENGINE, VERIFY, contents};
use crate::case::{Case, KEY};

const FEED: &[u8] = b"feed";
const START: &str = "RETURN 1
    CREATE INDEX FOR (n:A) ON (n.x)
    CREATE FULLTEXT INDEX FOR (n:A) ON (n.t)
    CREATE VECTOR INDEX FOR (n:A) ON (n.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}
    CREATE (h:Hub {list: range(1, 12000)}) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R]->(:A {x: i})";
const CHANGES: &str = "MATCH (n:A) WHERE n.x < 9 SET n.t = 'some words', n.v = vecf32([n.x, 1])
    MATCH (n:A) WHERE n.x % 3 = 0 DELETE n
    DROP INDEX FOR (n:A) ON (n.x)
    GRAPH.CONSTRAINT CREATE g MANDATORY NODE A PROPERTIES 1 x
    MATCH (h:Hub), (n:A {x: 1}) CREATE (h)-[:R]->(n)";

pub(super) fn create_feed(case: &Case, start: FeedStart) {
    case.host.wait(case.store.open_feeds()).unwrap();
    case.run(async |db| db.create_feed(FEED, FeedOptions::default().prefix(KEY), start).await)
        .unwrap();
}

fn steps(case: &Case) -> Vec<Vec<u8>> {
    case.host.wait(case.store.advance_feeds(Duration::MAX)).unwrap();
    let mut steps = Vec::new();
    let mut keep = |entry: EntryRef<'_>| {
        steps.extend(entry.fields().filter(|it| it.0 == b"arg.0").map(|it| it.1.to_vec()));
    };
    let all = StreamId::MIN..=StreamId::MAX;
    case.run(async |db| db.stream_range(FEED, all, End::Front, usize::MAX, &mut keep).await)
        .unwrap();
    steps
}

pub(super) fn apply(case: &Case, step: &[u8]) -> String {
    case.send(&[b"GRAPH.APPLY", GRAPH, step]).to_string()
}

/// The copy has a feed too.
pub(super) fn copy_of(case: &Case) -> Case {
    let copy = Case::in_memory();
    create_feed(&copy, FeedStart::Now);
    for step in steps(case) {
        assert_eq!(apply(&copy, &step), "OK");
        // This leaves the schema of the moment in the cache.
        copy.query("MATCH (n:Absent) RETURN n");
    }
    assert!(contents(&copy) == contents(case));
    copy.check(VERIFY);
    copy
}

#[test]
fn the_changes_build_a_copy() {
    let case = Case::open(SMALL_ENGINE, &SimMachine::new(1));
    create_feed(&case, FeedStart::Now);
    case.check(START);
    case.check(CHANGES);
    let copy = copy_of(&copy_of(&case));
    copy.check("CALL db.idx.fulltext.queryNodes('A', 'words') YIELD node RETURN count(node) => 6");
    let last = steps(&case).pop().unwrap();
    assert!(last.len() < 400, "an edge takes {} bytes", last.len());
    assert_eq!(apply(&copy, &last), "-ERR the change was made for another state of the graph");
    for len in 0..last.len() {
        apply(&copy, &last[..len]);
    }
    assert!(contents(&copy) == contents(&case));
}

#[test]
fn a_snapshot_builds_a_copy_in_bounded_steps() {
    let case = Case::open(SMALL_ENGINE, &SimMachine::new(1));
    case.check(START);
    create_feed(&case, FeedStart::Snapshot);
    let longest = steps(&case).iter().map(Vec::len).max().unwrap();
    assert!(longest < 24 << 10, "{longest}");
    case.check(CHANGES);
    copy_of(&case);
}

#[test]
fn a_short_step_cannot_copy_a_long_entry_without_end() {
    let case = Case::in_memory();
    case.check(&format!(
        "CREATE (n) SET n = {{{}}}",
        Vec::from_iter((0..1000).map(|it| format!("k{it}: '{it:0100}'"))).join(", ")
    ));
    create_feed(&case, FeedStart::Now);
    case.check(&format!("MATCH (n) SET n.k999 = '{:0100}'", 998));
    let step = steps(&case).pop().unwrap();
    // The checksum does not reach the end of this record, so its patch can be repeated.
    let repeated = |count| [&step[..1], &step[1..].repeat(count)].concat();
    assert_eq!(apply(&case, &repeated(2)), "OK");
    assert!(apply(&case, &repeated(100_000)).contains("no change of a graph"));
}
