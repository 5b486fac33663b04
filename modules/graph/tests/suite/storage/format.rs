//! The stored format stays readable, and damaged entries do no harm.
//!
//! `FERROKIT_FIXTURE` names a directory for a new fixture. Add one for a new format, and keep the old.

use ferrokit_graph::GraphType;
use ferrokit_module::Db;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::building::{Running, check_abandoned, has_entries_of_indexes};
use super::feeds::apply;
use super::{GRAPH, QUERY_MEMORY, VERIFY, contents, dump, restore};
use crate::case::Case;

const FIXTURE: &[u8] = include_bytes!("../../fixtures/format-1.dump");
const UNFINISHED: &[u8] = include_bytes!("../../fixtures/unfinished-indexes.dump");
const VALUES: &str = "[true, false, 0, -9007199254740993, 1.5, 'é', [1, ['a']], range(1, 99), \
    point({latitude: 1, longitude: 2}), vecf32([1, 2]), date('2020-02-03'), duration('P1M2DT3S'), \
    reduce(text = '', i IN range(1, 50) | text + 'long')]";

/// It has every kind of entry.
fn sample() -> Case {
    let case = Case::in_memory();
    case.check(&format!(
        "CREATE INDEX FOR (n:A) ON (n.v, n.w)
         CREATE INDEX FOR ()-[e:S]-() ON (e.v)
         CREATE FULLTEXT INDEX FOR (n:Hub) ON (n.t)
         CREATE VECTOR INDEX FOR (n:Hub) ON (n.v) OPTIONS {{dimension: 2, similarityFunction: 'cosine'}}
         GRAPH.CONSTRAINT CREATE g UNIQUE NODE A PROPERTIES 2 v w
         GRAPH.CONSTRAINT CREATE g MANDATORY RELATIONSHIP S PROPERTIES 1 v
         CREATE (h:Hub:B:C:D:E:F:G:H:I:J:K:L:M:N:O:P:Q {{t: 'running dogs', v: vecf32([1, 2])}})
         MATCH (h:Hub) UNWIND {VALUES} AS v CREATE (h)-[:S {{v: v}}]->(:A {{v: v, w: 1}})
         MATCH (h:Hub) UNWIND range(1, 250) AS i CREATE (h)-[:R]->(h)
         WITH range(1, 50) AS v CREATE (n:Wide {{a: v, b: v, c: v}})-[:R {{a: v, b: v, c: v}}]->(n)
         CREATE (n)-[:R]->(n) DELETE n"
    ));
    case
}

fn restored() -> Case {
    let case = Case::in_memory();
    assert!(restore(&case, FIXTURE).unwrap());
    case
}

#[test]
fn a_stored_graph_is_read() {
    if let Ok(directory) = std::env::var("FERROKIT_FIXTURE") {
        #[expect(clippy::disallowed_methods, reason = "a file for the repository")]
        return std::fs::write(format!("{directory}/format-1.dump"), dump(&sample())).unwrap();
    }
    restored().check(&format!(
        "{VERIFY}
         UNWIND {VALUES} AS v MATCH (:Q)-[:S {{v: v}}]->(n:A {{v: v}}) RETURN count(n) => 13
         MATCH (n:Wide)-[e]->() RETURN n.c[49], e.b[0] => 50, 1
         MATCH (h:Hub)-[e:R]->(h) RETURN count(e) => 250
         CALL db.idx.fulltext.queryNodes('Hub', 'dog') YIELD node RETURN id(node) => 0
         CALL db.idx.vector.queryNodes('Hub', 'v', 1, vecf32([1, 1])) YIELD node RETURN id(node) => 0
         CREATE (:A {{v: 0, w: 1}}) => -unique constraint violation on node of type A
         CREATE ()-[:S]->() => -mandatory constraint violation: edge with relationship-type S missing property v
         CREATE (n)-[e:R]->(n) RETURN id(n), id(e) => 15, 264"
    ));
}

/// A vector index is discarded, and two range indexes have the first 16 of 40 nodes.
fn dump_during_a_build() -> Vec<u8> {
    let case = Case::in_memory();
    case.check("UNWIND range(1, 40) AS i CREATE (:A {x: i, y: -i, v: vecf32([i, 1])})");
    case.configure(QUERY_MEMORY, 64 << 10);
    let vectors = "CREATE VECTOR INDEX FOR (n:A) ON (n.v) \
                   OPTIONS {dimension: 2, similarityFunction: 'euclidean', M: 2}";
    assert!(Running::new(&case, vectors).step());
    let mut build = Running::new(&case, "CREATE INDEX FOR (n:A) ON (n.x, n.y)");
    assert!(build.step());
    dump(&case)
}

#[test]
fn a_stored_graph_with_unfinished_indexes_is_read() {
    if let Ok(directory) = std::env::var("FERROKIT_FIXTURE") {
        let path = format!("{directory}/unfinished-indexes.dump");
        #[expect(clippy::disallowed_methods, reason = "a file for the repository")]
        return std::fs::write(path, dump_during_a_build()).unwrap();
    }
    let case = Case::in_memory();
    assert!(restore(&case, UNFINISHED).unwrap());
    assert!(has_entries_of_indexes(&case));
    case.check("MATCH (n:A) WHERE n.x > 10 RETURN count(n) => 30");
    check_abandoned(&case);
}

#[test]
fn a_graph_with_complete_indexes_has_the_first_format() {
    assert!(contents(&sample()) == contents(&restored()));
}

#[test]
fn a_payload_of_falkordb_is_refused() {
    let refusal = restore(&Case::in_memory(), include_bytes!("../../fixtures/falkordb.dump"));
    assert!(refusal.unwrap_err().to_string().contains("that this server cannot read"));
}

/// The entries of a graph, each with whether it lies in the tree.
pub(super) fn entries_of(case: &Case) -> Vec<(bool, Vec<u8>, Vec<u8>)> {
    let all = contents(case).unwrap();
    let parts = [(false, &all.table), (true, &all.tree)].into_iter();
    parts
        .flat_map(|(in_tree, part)| part.pairs().map(move |it| (in_tree, it.0.into(), it.1.into())))
        .collect()
}

/// Replaces or removes an entry. Returns whether RESTORE accepts the result.
fn tamper(case: &Case, in_tree: bool, key: &[u8], value: Option<&[u8]>) -> bool {
    replace(case, in_tree, key, value);
    restore(case, &dump(case)).is_ok()
}

fn replace(case: &Case, in_tree: bool, key: &[u8], value: Option<&[u8]>) {
    let change = async |db: &mut Db<'_>| {
        let mut graph = db.write_value::<GraphType>(GRAPH).await?;
        match (in_tree, value) {
            (true, Some(value)) => graph.tree_put(key, value).await?,
            (true, None) => graph.tree_remove(key).await?,
            (false, Some(value)) => graph.table_put(key, value).await?,
            (false, None) => graph.table_remove(key).await?,
        };
        graph.commit("test").await
    };
    case.run(change).unwrap();
}

#[test]
fn the_loss_of_any_kind_of_entry_is_found() {
    let mut entries = entries_of(&restored());
    entries.dedup_by_key(|(_, key, _)| key[0]);
    // A set's first bitmap is found without the tree.
    entries.retain(
        |(in_tree, key, _)| if *in_tree { b"OR".contains(&key[0]) } else { key[0] != b'S' },
    );
    assert_eq!(entries.len(), 19);
    for (in_tree, key, _) in entries {
        let case = restored();
        case.check("MATCH (n:Wide) RETURN count(n) => 1");
        assert!(tamper(&case, in_tree, &key, None));
        assert!(case.ask("GRAPH.VERIFY g").contains("damaged"), "{}", key.escape_ascii());
    }
}

fn damage(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    let at = random.random_range(0..=bytes.len()) >> random.random_range(0..3);
    match random.random_range(0..5) {
        0 => bytes.truncate(at),
        1 => drop(bytes.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0x0f])),
        _ if at == bytes.len() => bytes.push(random.random()),
        _ => bytes[at] ^= 1 << random.random_range(0..8),
    }
}

#[test]
fn queries_on_damaged_entries_end_without_a_panic() {
    let random = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let entries = entries_of(&restored());
    let case = Case::in_memory();
    for _ in 0..ferrokit_testing::effort(20, 1000) {
        let (in_tree, mut key, mut value) = entries.iter().choose(random).unwrap().clone();
        damage(if value.is_empty() { &mut key } else { &mut value }, random);
        restore(&case, FIXTURE).unwrap();
        tamper(&case, in_tree, &key, Some(&value));
        case.ask("GRAPH.VERIFY g");
        for query in [
            "MATCH (a:A)<-[e]-(b) WHERE a.w > 0 RETURN a, e, outdegree(b)",
            "MATCH (a:Hub), (b:A) MERGE (a)-[:T]->(b) SET b.w = 2, b:Q CREATE (:A)",
            "CALL algo.WCC(null) YIELD node RETURN node",
            "MATCH (n) DETACH DELETE n",
        ] {
            case.query(query);
        }
    }
}

#[test]
fn the_largest_counts_cost_neither_time_nor_memory() {
    let case = restored();
    let largest = [0xff, 0xff, 0xff, 0xff, 0x0f];
    let counts = [&largest[..], &largest, &[1], &largest].concat().repeat(2);
    assert_eq!(apply(&case, &[&[1, 5, counts.len() as u8], &counts[..]].concat()), "OK");
    case.check(
        "CREATE () => -A graph has at most 4294967295 nodes, and as many relationships
         MATCH (n) RETURN max(id(n)) => 14
         MATCH (a:Hub), (b:Wide) RETURN shortestPath((a)-[*]->(b)) => null
         GRAPH.VERIFY g => -The graph is damaged: its counts do not match its records",
    );
    for query in [
        "MATCH (n) WHERE id(n) = 4294967294 RETURN n",
        "CALL algo.WCC(null)",
        "CALL algo.pageRank(null, null)",
    ] {
        case.query(query);
    }
}

#[test]
fn searches_in_damaged_indexes_end_without_a_panic() {
    let random = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let case = Case::in_memory();
    // With fewer vectors, a search would not follow their links.
    case.check(
        "CREATE FULLTEXT INDEX FOR (n:D) ON (n.t)
         CREATE VECTOR INDEX FOR (n:D) ON (n.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean', M: 2, efConstruction: 4}
         UNWIND range(0, 209) AS i CREATE (:D {v: vecf32([i % 15, i / 15])})
         MATCH (n) WHERE id(n) < 40 SET n.t = 'running dogs w' + id(n)",
    );
    let sound = dump(&case);
    let mut entries = entries_of(&case);
    entries.retain(|(_, key, _)| key[0] == b'S');
    let mut refusals = 0;
    for _ in 0..ferrokit_testing::effort(10, 1000) {
        restore(&case, &sound).unwrap();
        for _ in 0..8 {
            let (in_tree, mut key, mut value) = entries.iter().choose(random).unwrap().clone();
            damage(if in_tree && random.random() { &mut key } else { &mut value }, random);
            replace(&case, in_tree, &key, random.random_bool(0.8).then_some(&value));
        }
        for query in [
            r#"CALL db.idx.fulltext.queryNodes('D', '(run -w1*) | *ogs | %dig% | "running dogs"')"#,
            "UNWIND [3, 99] AS k CALL db.idx.vector.queryNodes('D', 'v', k, vecf32([7, 7])) YIELD node RETURN node",
            "MATCH (n) WHERE id(n) % 16 = 0 SET n.t = 'dog', n.v = vecf32([id(n) / 16, 3])",
            "DROP VECTOR INDEX FOR (n:D) ON (n.v)",
        ] {
            let answer = case.query(query);
            assert!(!answer.starts_with('-') || answer.contains("damaged"), "{query}: {answer}");
            refusals += usize::from(answer.starts_with('-'));
        }
    }
    assert!(refusals > 0);
}
