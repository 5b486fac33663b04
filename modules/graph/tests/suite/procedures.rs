//! The procedures that describe a graph, and the algorithms.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::Case;

/// Its two ends, its weight and its cost.
type Road = [usize; 4];

fn small_graph() -> Case {
    let case = Case::in_memory();
    case.rows(
        "CREATE (a:N {i: 0}), (b:N {i: 1}), (c:N {i: 2}), (d:M {i: 3}), (:N {i: 4}),
        (a)-[:R {w: 0.5}]->(b), (b)-[:R]->(c), (a)-[:R {w: 2}]->(c), (a)-[:R {w: 3}]->(c),
        (c)-[:S]->(d), (c)-[:S {w: -1}]->(a)",
    );
    case
}

#[test]
fn the_catalog() {
    small_graph().check(
        "CALL DB.LABELS() => N; M
        CALL db.relationshipTypes() => R; S
        CALL db.propertyKeys() => i; w
        CALL db.meta.stats() => {N: 4, M: 1}, {R: 4, S: 2}, 6, 5, 2, 2, 2
        CALL dbms.procedures() YIELD name, mode WHERE mode = 'WRITE' RETURN name => db.idx.fulltext.createNodeIndex; db.idx.fulltext.drop
        CREATE INDEX FOR (n:N) ON (n.i)
        CALL db.idx.fulltext.createNodeIndex({label: 'N', language: 'dutch', stopwords: ['de']}, 't', 'i')
        CALL db.indexes() => N, [i, t], {i: [RANGE, FULLTEXT], t: [FULLTEXT]}, {i: {}, t: {}}, dutch, [de], NODE, OPERATIONAL, {numDocuments: 4}
        CREATE VECTOR INDEX FOR ()-[e:R]-() ON (e.v) OPTIONS {dimension: 3, similarityFunction: 'cosine'}
        CALL db.indexes() YIELD entitytype, options RETURN entitytype, options.v.dimension => RELATIONSHIP, 3; NODE, null
        GRAPH.CONSTRAINT CREATE g UNIQUE NODE N PROPERTIES 1 i
        GRAPH.CONSTRAINT CREATE g MANDATORY RELATIONSHIP R PROPERTIES 1 w
        CALL db.constraints() => UNIQUE, N, [i], NODE, OPERATIONAL; MANDATORY, R, [w], RELATIONSHIP, FAILED",
    );
}

#[test]
fn the_short_form_of_drop_index_also_finds_a_type() {
    Case::in_memory().check(
        "CREATE INDEX FOR ()-[e:X]-() ON (e.a)
        DROP INDEX FOR (n:X) ON (n.a) => -ERR Unable to drop index on :X(a): no such index.
        CREATE INDEX FOR (n:X) ON (n.a)
        DROP INDEX ON :X(a)
        CALL db.indexes() YIELD entitytype => RELATIONSHIP
        DROP INDEX ON :X(a) => Indices deleted: 1",
    );
}

#[test]
fn ranks_components_and_levels() {
    small_graph().check(
        "CALL algo.pageRank(null, null) YIELD score RETURN round(score * 1000) => 215; 172; 318; 215; 80
        CALL algo.pageRank('N', 'R') YIELD node, score RETURN node.i, round(score * 1000) => 0, 165; 1, 235; 2, 435; 4, 165
        CALL algo.pageRank('None', null) =>
        CALL algo.pageRank(1, null) => -Invalid arguments for procedure 'algo.pageRank': argument 1 must be a string or null
        CALL algo.WCC() YIELD componentId => 0; 0; 0; 0; 4
        CALL algo.WCC({nodeLabels: ['N'], relationshipTypes: ['S']}) YIELD componentId => 0; 1; 0; 4
        CALL algo.WCC({x: 1}) => -Invalid algo.WCC configuration: unknown key 'x', expected nodeLabels, relationshipTypes
        MATCH (a {i: 0}) CALL algo.BFS(a, -1, null) YIELD nodes, edges RETURN [n IN nodes | n.i], [e IN edges | type(e)] => [1, 2, 3], [R, R, S]
        MATCH (a) CALL algo.BFS(a, 1, 'R') YIELD nodes RETURN a.i, size(nodes) => 0, 2; 1, 1
        MATCH (a {i: 1}) CALL algo.BFS(a, 1, null) YIELD nodes RETURN size(nodes) => 1",
    );
}

#[test]
fn the_options_of_paths() {
    let case = small_graph();
    let paths = |options| {
        case.query(&format!(
            "MATCH (a {{i: 0}}), (c {{i: 2}})
            CALL algo.SPpaths({{sourceNode: a, targetNode: c, {options}}}) YIELD path, pathWeight
            RETURN [n IN nodes(path) | n.i], pathWeight"
        ))
    };
    assert_eq!(paths("weightProp: 'w', relTypes: ['R']"), "[0, 1, 2], 1.5");
    assert_eq!(paths("relTypes: ['S', 'None']"), "");
    assert_eq!(paths("relTypes: ['S'], relDirection: 'incoming'"), "[0, 2], 1");
    assert_eq!(paths("relDirection: 'both', pathCount: 0"), ["[0, 2], 1"; 3].join("; "));
    assert!(paths("relDirection: 'both', weightProp: 'w'").contains("has w = -1"));
    assert!(paths("pathCount: -1").ends_with("pathCount must be a non-negative integer"));
}

#[test]
fn a_negative_weight_is_refused_even_beyond_the_search() {
    let search = "MATCH (a:A), (b:B) CALL algo.SPpaths({sourceNode: a, targetNode: b, weightProp: 'w'}) YIELD pathWeight RETURN pathWeight";
    let refusal = "-Invalid arguments for procedure 'algo.SPpaths': relationship 2 has w = -9, which must be at least 0";
    Case::in_memory().check(&format!(
        "CREATE (b:B)<-[:R {{w: 1, other: -1}}]-(:A {{w: -1}})-[:R {{w: 5}}]->()-[:S {{w: -9}}]->(b)
        {search} => {refusal}
        MATCH ()-[e:S]->() SET e.w = 0
        {search} => 1
        GRAPH.VERIFY g => OK
        MATCH ()-[e:S]->() SET e.w = -9
        {search} => {refusal}
        MATCH ()-[e:S]->() DELETE e
        {search} => 1"
    ));
}

#[test]
fn the_search_for_all_lightest_paths_ends_at_their_weight() {
    let case = Case::in_memory();
    case.check("CREATE (:B)<-[:R]-(:A)-[:R]->()-[:R]->(far) FOREACH (i IN range(1, 2000) | CREATE (far)-[:R]->())");
    case.configure("graph-query-mem-capacity", 100_000);
    case.check("MATCH (a:A), (b:B) CALL algo.SPpaths({sourceNode: a, targetNode: b, pathCount: 0}) YIELD pathWeight RETURN pathWeight => 1");
}

/// Adds the weight, cost, length and end of each simple path that extends `nodes`.
fn list_paths(roads: &[Road], nodes: &[usize], sums: [usize; 2], out: &mut Vec<[usize; 4]>) {
    for &[from, to, weight, cost] in roads {
        if nodes.last() == Some(&from) && !nodes.contains(&to) {
            let sums = [sums[0] + weight, sums[1] + cost];
            out.push([sums[0], sums[1], nodes.len(), to]);
            list_paths(roads, &[nodes, &[to]].concat(), sums, out);
        }
    }
}

#[test]
fn paths_are_the_best_of_all_simple_paths() {
    let dice = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    for _ in 0..15 {
        let case = Case::in_memory();
        let roads =
            Vec::from_iter((0..28).map(|_| [7, 7, 5, 5].map(|end| dice.random_range(0..end))));
        case.rows("UNWIND range(0, 6) AS i CREATE ({i: i})");
        case.rows(&format!(
            "UNWIND {roads:?} AS r MATCH (a {{i: r[0]}}), (b {{i: r[1]}})
            CREATE (a)-[:R {{w: r[2], c: r[3]}}]->(b)"
        ));
        let mut all = Vec::new();
        list_paths(&roads, &[0], [0, 0], &mut all);
        all.sort_unstable();
        (0..14).for_each(|round| check_paths(&case, dice, all.clone(), round % 7));
    }
}

/// The target 0 stands for any.
fn check_paths(case: &Case, dice: &mut SmallRng, mut paths: Vec<[usize; 4]>, target: usize) {
    let count = dice.random_range(0..12);
    let mut options = format!("sourceNode: a, weightProp: 'w', costProp: 'c', pathCount: {count}");
    for (name, column, end) in [("maxCost", 1, 10), ("maxLen", 2, 5)] {
        if dice.random() {
            let limit = dice.random_range(0..end);
            options += &format!(", {name}: {limit}");
            paths.retain(|path| path[column] <= limit);
        }
    }
    paths.retain(|path| target == 0 || path[3] == target);
    let lightest = paths.iter().take_while(|path| path[0] == paths[0][0]).count();
    paths.truncate(if count == 0 { lightest } else { count });
    let start = if target == 0 { "SSpaths({" } else { "SPpaths({targetNode: b, " };
    let query = format!(
        "MATCH (a {{i: 0}}), (b {{i: {target}}}) CALL algo.{start}{options}}})
        YIELD path, pathWeight, pathCost RETURN pathWeight, pathCost, length(path)"
    );
    let expected = paths.iter().map(|[weight, cost, len, _]| format!("{weight}, {cost}, {len}"));
    assert_eq!(case.query(&query), Vec::from_iter(expected).join("; "), "{query}");
}

#[test]
fn a_flood_of_paths_ends_at_the_limit_of_memory() {
    let case = Case::in_memory();
    case.check("UNWIND range(0, 19) AS i CREATE ({i: i})\nMATCH (a), (b) CREATE (a)-[:R]->(b)");
    case.configure("graph-query-mem-capacity", 300_000);
    case.check(
        "MATCH (a {i: 0}) CALL algo.SSpaths({sourceNode: a, pathCount: 1000000000}) YIELD path RETURN count(path) => -Query's mem consumption exceeded capacity
        MATCH (a {i: 0}), (b {i: 1}) CALL algo.SPpaths({sourceNode: a, targetNode: b, pathCount: 1000000000}) YIELD path RETURN count(path) => -Query's mem consumption exceeded capacity
        MATCH (a {i: 0}), (b) CALL algo.SPpaths({sourceNode: a, targetNode: b, pathCount: 2}) YIELD path RETURN count(path) => 38",
    );
}
