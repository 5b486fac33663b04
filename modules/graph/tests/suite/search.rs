//! Full-text and vector indexes.

use std::collections::BTreeMap;

use ferrokit_graph::GraphType;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, KEY};

/// The sorted values of `i` of the matches, or the error.
fn matches(case: &Case, query: &str) -> String {
    let query = query.replace('\\', r"\\");
    case.query(&format!(
        "CALL db.idx.fulltext.queryNodes('D', '{query}') YIELD node RETURN node.i ORDER BY node.i"
    ))
}

#[track_caller]
fn check_matches(case: &Case, lines: &str) {
    for line in lines.trim().lines() {
        let (query, expected) = line.trim().split_once(" ->").unwrap();
        assert_eq!(matches(case, query), expected.trim(), "{query}");
    }
}

/// How many entries of the tree belong to these indexes, and how many the table has in all.
fn entry_counts(case: &Case) -> (usize, usize) {
    let counts = case.run(async |db| {
        let mut value = db.read_value::<GraphType>(KEY.as_bytes()).await?;
        Ok((value.tree_rank(b"T").await? - value.tree_rank(b"S").await?, value.table_len()))
    });
    counts.unwrap()
}

#[test]
fn the_syntax_of_queries() {
    let case = Case::in_memory();
    case.check(
        r"CREATE (:D {i: 0, t: 'The quick brown fox', b: 'running dogs'}), (:D {i: 3, t: 12})
        CREATE FULLTEXT INDEX FOR (n:D) ON (n.t, n.b) => Indices created: 2
        CREATE (:D {i: 1, t: 'fox, fox jumps', b: 'run _'}), (:D {i: 2, t: 'lazy dog', b: 'quick'})
        CREATE (:D {i: 4, t: 'Über x\\-y'}), (:Other {i: 5, t: 'fox'})",
    );
    check_matches(
        &case,
        r#"FOX -> 0; 1
        fox, dog? -> 0
        quick brown|lazy -> 0; 2
        fox (quick)|(lazy) -> 0
        quick -fox -> 2
        -quick fox -> 1; 2; 4
        quick ~fox -> 0; 2
        * -> 0; 1; 2; 4
        "quick brown fox" -> 0
        "quick fox" | "brown quick" | "fox running" ->
        runs -> 0; 1
        "run" -> 1
        ju* | *zy -> 1; 2
        *row* -> 0
        row* | *row | %quack2% | 12 ->
        %%quack2%% %lasy% -> 2
        @t:quick -> 0
        @t|b:quick -> 0; 2
        @t:lazy | @b:fox | @none:fox -> 2
        (@b:"\_"|"other") (fox | dog) -> 1
        über x\-y -> 4
        (fox -> -Syntax error at offset 4 of the full-text query: expected ')'
        fox | -> -Syntax error at offset 5 of the full-text query: expected a word"#,
    );
    assert_eq!(matches(&case, &"(-".repeat(9000)), "-The full-text query is nested too deeply");
    assert_eq!(matches(&case, &"a ".repeat(40_000)), "-A full-text query may have 65536 bytes");

    let dice = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let pieces = Vec::from_iter(r#"fox,é,«, ,(,),|,-,~,@t:,",*,%,\,=>{$weight:2}"#.split(','));
    for _ in 0..200 {
        let query: String = (0..5).map(|_| *pieces.choose(dice).unwrap()).collect();
        let answer = matches(&case, &query);
        assert!(!answer.starts_with('-') || answer.starts_with("-Syntax error at"), "{query}");
    }
}

#[test]
fn the_options_of_full_text_indexes() {
    let case = Case::in_memory();
    case.check(
        "CREATE (:D {i: 0, t: 'Häuser und Gärten'}), (:D {i: 1, b: 'Häuser'}), (:D {i: 2, c: 'Häuser'})
        CALL db.idx.fulltext.createNodeIndex({label: 'D', language: 'German', stopwords: ['Und']}, 't', {field: 'b', nostem: true})
        CREATE FULLTEXT INDEX FOR (n:D) ON (n.c)
        CREATE FULLTEXT INDEX FOR (n:D) ON (n.d) OPTIONS {language: 'french'} => -Can not override index configuration
        CALL db.idx.fulltext.createNodeIndex('E', {field: 'a', phonetic: 'dm:en'}) => -Phonetic search is not supported
        CALL db.idx.fulltext.createNodeIndex({label: 'E', language: 'x'}, 'a') => -Invalid full-text index configuration: Language is not supported",
    );
    check_matches(
        &case,
        r#"haus -> 0; 2
        und häuser -> 0; 1; 2
        und ->
        "und" häuser ->
        "häuser gärten" -> 0"#,
    );
    case.check("CALL db.idx.fulltext.drop('D') => Indices deleted: 3");
    assert_eq!(entry_counts(&case).0, 0);
}

#[test]
fn scores_follow_weights_frequencies_and_rarity() {
    Case::in_memory().check(
        "CALL db.idx.fulltext.createNodeIndex('D', 't', {field: 'b', weight: 3})
        CREATE (:D {i: 0, t: 'cat owl owl owl owl'}), (:D {i: 1, t: 'cats'}), (:D {i: 2, t: '', b: 'cat'})
        CALL db.idx.fulltext.queryNodes('D', 'cat') YIELD node, score RETURN node.i, score => 2, 3; 1, 0.5; 0, 0.25
        CALL db.idx.fulltext.queryNodes('D', 'cat ~owl=>{$weight: 2}') YIELD score RETURN score => 4.25; 3; 0.5",
    );
}

#[test]
fn a_long_text_keeps_its_words_and_their_order() {
    let case = Case::in_memory();
    case.check("CREATE FULLTEXT INDEX FOR (n:D) ON (n.t)");
    case.rows(&format!("CREATE (:D {{i: 0, t: '{}across pieces'}})", "é ".repeat(5460)));
    assert_eq!(matches(&case, r#""é across pieces""#), "0");
}

#[test]
fn a_full_text_index_follows_random_changes() {
    let dice = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let words = ["ant", "ants", "bee", "bees", "cow", "elk", "hen"];
    let case = Case::in_memory();
    case.check("CREATE FULLTEXT INDEX FOR (n:D) ON (n.t)");
    // With so many postings, a conjunction looks its candidates up.
    case.check("UNWIND range(100, 400) AS i CREATE (:D {i: i, t: 'common'})");
    assert_eq!(matches(&case, "common").split(';').count(), 301);
    let mut texts = BTreeMap::new();
    for _ in 0..100 {
        let i = dice.random_range(0..12);
        let mut text = Vec::from_iter((0..3).map(|_| *words.choose(dice).unwrap())).join(" ");
        text += if dice.random() { " common" } else { " " };
        let mut change = format!("SET n:D, n.t = '{text}'");
        texts.insert(i, text);
        if dice.random_bool(0.3) {
            change = ["DELETE n", "REMOVE n:D", "SET n.t = 1"].choose(dice).unwrap().to_string();
            texts.remove(&i);
        }
        case.rows(&format!("MERGE (n:N {{i: {i}}}) {change}"));
        let [a, b, c] = [(); 3].map(|()| *words.choose(dice).unwrap());
        let expected = texts.iter().filter(|(_, text)| {
            let has_words = text.contains("common") && text.contains(&a[..3]);
            (has_words && !text.contains(&b[..3])) || text.contains(&format!("{b} {c} "))
        });
        let expected = Vec::from_iter(expected.map(|(i, _)| i.to_string())).join("; ");
        assert_eq!(matches(&case, &format!(r#"(common {a} -{b}) | "{b} {c}""#)), expected);
    }
    case.check("MATCH (n) DELETE n");
    assert_eq!(entry_counts(&case).0, 0);
}

#[test]
fn edges_are_indexed_until_their_node_is_deleted() {
    Case::in_memory().check(
        "CREATE (:A)-[:R {t: 'red fox', v: vecf32([0, 2])}]->()
        CREATE FULLTEXT INDEX FOR ()-[e:R]-() ON (e.t)
        CREATE VECTOR INDEX FOR ()-[e:R]-() ON (e.v) OPTIONS {dimension: 2, similarityFunction: 'cosine'}
        CREATE (:R {t: 'fox'})-[:R {t: 'fox', v: vecf32([5, 0])}]->()-[:S {t: 'fox'}]->()
        CALL db.idx.fulltext.queryRelationships('R', 'fox') YIELD relationship AS e RETURN e.t => red fox; fox
        CALL db.idx.vector.queryRelationships('R', 'v', 9, vecf32([1, 0])) YIELD relationship AS e, score RETURN e.t, score => fox, 0; red fox, 1
        MATCH (a:A) DELETE a
        CALL db.idx.fulltext.queryRelationships('R', 'fox') YIELD relationship AS e RETURN e.t => fox
        CALL db.idx.vector.queryRelationships('R', 'v', 9, vecf32([1, 0])) YIELD score RETURN score => 0",
    );
}

#[test]
fn a_vector_index_takes_only_vectors_that_fit() {
    Case::in_memory().check(
        "CREATE VECTOR INDEX FOR (n:V) ON (n.v) OPTIONS {similarityFunction: 'cosine'} => -Invalid vector index configuration: dimension is required
        CREATE VECTOR INDEX FOR (n:V) ON (n.v) OPTIONS {dimension: 2, similarityFunction: 'euclidean'}
        CREATE (:V {v: vecf32([3, 4])}), (:V {v: [1, 1]}), (:V {v: vecf32([1])})
        CALL db.idx.vector.queryNodes('V', 'v', 9223372036854775807, vecf32([0, 0])) YIELD score RETURN score => 5
        CALL db.idx.vector.queryNodes('V', 'v', 1, vecf32([0])) => -Vector dimension mismatch, expected 2 but got 1
        CALL db.idx.vector.queryNodes('V', 'w', 1, vecf32([0])) => -Invalid arguments for procedure 'db.idx.vector.queryNodes': there is no vector index on :V(w)
        MATCH (n) SET n.v = vecf32([id(n), 0]) WITH count(n) AS k CALL db.idx.vector.queryNodes('V', 'v', k, vecf32([0, 0])) YIELD score RETURN score => 0; 1; 2",
    );
}

#[test]
fn the_recall_stays_high_over_updates_and_deletions() {
    let dice = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let len = if ferrokit_testing::is_soak() { 6000 } else { 450 };
    let mut vectors = |count| Vec::from_iter((0..count).map(|_| dice.random::<[u8; 6]>()));
    let case = Case::in_memory();
    case.check("CREATE VECTOR INDEX FOR (n:V) ON (n.v) OPTIONS {dimension: 6, similarityFunction: 'euclidean', M: 6, efConstruction: 24}");
    for change in [
        "UNWIND $all AS v CREATE (:V {v: vecf32(v)})",
        "MATCH (n) WHERE id(n) % 3 = 0 SET n.v = vecf32($all[id(n)])",
        "MATCH (n) WHERE id(n) % 2 = 0 DELETE n",
        "UNWIND $all[..100] AS v CREATE (:V {v: vecf32(v)})",
    ] {
        case.rows(&format!("CYPHER all={:?} {change}", vectors(len)));
        let mut recalled = 0;
        for query in vectors(10) {
            let query = format!("vecf32({query:?})");
            let exact = case.rows(&format!(
                "MATCH (n) RETURN id(n) ORDER BY vec.euclideanDistance(n.v, {query}) LIMIT 10"
            ));
            let found = case.rows(&format!(
                "CALL db.idx.vector.queryNodes('V', 'v', 10, {query}) YIELD node RETURN id(node)"
            ));
            recalled += exact.iter().filter(|id| found.contains(id)).count();
        }
        assert!(recalled >= 95, "{recalled} of 100 after {change}");
    }
    let (members, records) = entry_counts(&case);
    assert_eq!(members, len / 2 + 100);
    case.check("DROP VECTOR INDEX FOR (n:V) ON (n.v)");
    assert_eq!(entry_counts(&case), (0, records - 2 * members));
}
