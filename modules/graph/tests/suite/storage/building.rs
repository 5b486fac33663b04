//! An index is built in steps beside other writers, and ends up complete or absent.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use ferrokit_graph::GraphType;
use ferrokit_module::store::{ClientId, KeyspaceId, Tally};
use ferrokit_module::{Db, Protocol};
use ferrokit_redis::feeds::FeedStart;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::feeds::{copy_of, create_feed};
use super::format::entries_of;
use super::{GRAPH, QUERY_MEMORY, SMALL_ENGINE, VERIFY, contents, dump, poll, query, restore};
use crate::case::{Answer, Case, KEY};

const RANGE: &str = "CREATE INDEX FOR (n:A) ON (n.x, n.t)";
const TEXT: &str = "CALL db.idx.fulltext.createNodeIndex('A', 't')";
const VECTOR: &str = "CREATE VECTOR INDEX FOR (n:A) ON (n.v) \
    OPTIONS {dimension: 2, similarityFunction: 'euclidean', M: 3, efConstruction: 6}";
const STATUS: &str = "CALL db.indexes() YIELD status";
const IS_CUT_OFF: &str =
    "-The index was dropped, or its graph was replaced, before it was complete";
/// A step then takes 128 entities.
const MEMORY_BYTES: i64 = 512 << 10;
const COUNT: u32 = 600;
const POLLS_MAX: usize = 100_000;

/// A request that only advances when it is told to.
pub(super) struct Running<'c> {
    case: &'c Case,
    future: Pin<Box<dyn Future<Output = Answer> + 'c>>,
    answer: Option<Answer>,
}

impl<'c> Running<'c> {
    pub(super) fn new(case: &'c Case, text: &'c str) -> Self {
        Self::with_option(case, text, "")
    }

    fn with_option(case: &'c Case, text: &'c str, option: &'c str) -> Self {
        let future = Box::pin(async move {
            let mut tally = Tally::default();
            let mut db = case.store.db(KeyspaceId(0), ClientId(1), &mut tally);
            let request = ["GRAPH.QUERY", KEY, text, option];
            Answer::of(case.call(&mut db, Protocol::Resp2, &request).await)
        });
        Self { case, future, answer: None }
    }

    /// Returns whether it is still running.
    fn poll(&mut self) -> bool {
        if self.answer.is_none()
            && let Poll::Ready(answer) = poll(self.future.as_mut())
        {
            self.answer = Some(answer);
        }
        self.answer.is_none()
    }

    /// Advances to the next pause between two steps. Returns `false` behind the last step.
    pub(super) fn step(&mut self) -> bool {
        let before = progress(self.case);
        assert!((0..POLLS_MAX).any(|_| !self.poll() || progress(self.case) != before));
        progress(self.case).is_some()
    }

    /// The first of its statistics, or its error.
    fn finish(mut self) -> String {
        assert!((0..POLLS_MAX).any(|_| !self.poll()));
        match self.answer.unwrap() {
            Answer::Array(items) => items[0].items()[0].to_string(),
            error => error.to_string(),
        }
    }
}

fn progress(case: &Case) -> Option<Vec<u8>> {
    let read = async |db: &mut Db<'_>| {
        let mut graph = db.read_value::<GraphType>(GRAPH).await?;
        Ok(graph.table_get(b"P\0").await?.map(<[u8]>::to_vec))
    };
    case.run(read).unwrap()
}

fn properties(number: &str) -> String {
    format!(
        "{{x: ({number}) % 41, t: 'running w' + ({number}) % 13, \
         v: vecf32([({number}) % 29, ({number}) / 29])}}"
    )
}

fn new_nodes(first: u32, count: u32) -> String {
    let properties = properties("i");
    format!(
        "UNWIND range({first}, {first} + {count} - 1) AS i \
         CREATE (n:A {properties})-[:A {properties}]->(n)"
    )
}

fn filled(case: Case) -> Case {
    case.check(&new_nodes(0, COUNT));
    // This name must not depend on the order of the later writes.
    case.check("CREATE (n:Other)-[:Other]->(n)");
    case.configure(QUERY_MEMORY, MEMORY_BYTES);
    case
}

fn begin<'c>(case: &'c Case, statement: &'c str) -> Running<'c> {
    let mut build = Running::new(case, statement);
    assert!(build.step(), "{statement} has only one step");
    build
}

fn in_transaction(case: &Case, text: &str) -> String {
    let transaction = async |db: &mut Db<'_>| {
        let mut scope = db.begin(db.key_set([GRAPH])).await;
        let reply = query(case, &mut db.within(&mut scope), text).await?;
        db.commit(scope).await?;
        Ok(reply)
    };
    Answer::of(case.run(transaction)).to_string()
}

pub(super) fn has_entries_of_indexes(case: &Case) -> bool {
    entries_of(case).iter().any(|(_, key, _)| b"PRS".contains(&key[0]))
}

/// The graph seems to have no index, and some writes make that true.
pub(super) fn check_abandoned(case: &Case) {
    case.check(VERIFY);
    assert_eq!(case.query(STATUS), "");
    for _ in 0..COUNT / 8 {
        case.check("MATCH (n) WHERE id(n) = 0 SET n.x = n.x + 1, n.v = vecf32([n.x, 0])");
    }
    assert!(!has_entries_of_indexes(case));
    case.check(VERIFY);
}

fn random_write(random: &mut SmallRng) -> String {
    let number = random.random_range(0..10_000);
    let properties = properties(&format!("id(it) + {number}"));
    let some = format!("WHERE id(it) % 37 = {}", number % 37);
    let pattern = *["(it)", "()-[it]->()"].choose(random).unwrap();
    match random.random_range(0..8) {
        0 => new_nodes(number, 30),
        1 => format!("MATCH {pattern} {some} DETACH DELETE it"),
        2 => format!("MATCH {pattern} {some} SET it = {{}}"),
        3 => format!("MATCH {pattern} {some} SET it.t = 1, it.v = 'a', it.x = [id(it)]"),
        4 => format!("MATCH (it) {some} REMOVE it:A"),
        5 => "MATCH (it) WHERE id(it) % 2 = 0 SET it:A".into(),
        _ => format!("MATCH {pattern} {some} SET it = {properties}"),
    }
}

/// Whether an entry has the links of a vector, or its level. These depend on the order of insertions.
fn has_shape(key: &[u8]) -> bool {
    matches!(key, [b'S', _, _, _, _, b'l', ..] | [b'S', _, _, _, _, b'm', _, _, _, _, _])
}

/// Each link leads to a vector of the index, and back.
fn check_links(case: &Case) {
    let mut links = BTreeSet::new();
    for (_, key, value) in entries_of(case) {
        let [b'S', _, _, _, _, b'l', id @ ..] = &key[..] else { continue };
        let id = u32::from_be_bytes(id.try_into().unwrap());
        let mut numbers = value.as_chunks().0.iter().copied().map(u32::from_le_bytes);
        let mut level = 0;
        while let Some(len) = numbers.next() {
            links.extend(numbers.by_ref().take(len as usize).map(|other| (level, id, other)));
            level += 1;
        }
    }
    assert!(links.iter().all(|&(level, id, other)| links.contains(&(level, other, id))));
}

/// Returns the graph that was built in steps, and one that was built at once behind the same writes.
fn beside_random_writes(statement: &str) -> [Case; 2] {
    let random = &mut SmallRng::seed_from_u64(ferrokit_testing::seed());
    let case = filled(Case::in_memory());
    let twin = filled(Case::in_memory());
    let mut build = begin(&case, statement);
    let mut steps = 1;
    loop {
        // A step without a write before it keeps its cache.
        for _ in 0..if steps == 2 { 0 } else { ferrokit_testing::effort(6, 20) } {
            let write = random_write(random);
            assert_eq!(case.rows(&write), twin.rows(&write));
        }
        assert_eq!(case.query(STATUS), "UNDER CONSTRUCTION");
        case.check(VERIFY);
        steps += 1;
        if !build.step() {
            break;
        }
    }
    assert!(steps > 2);
    assert!(build.finish().starts_with("Indices created"));
    assert_eq!(case.query(STATUS), "OPERATIONAL");
    assert!(in_transaction(&twin, statement).contains("Indices created"));
    let [mut found, mut expected] = [&case, &twin].map(entries_of);
    found.retain(|(_, key, _)| !has_shape(key));
    expected.retain(|(_, key, _)| !has_shape(key));
    assert!(found == expected, "{statement}");
    [case, twin]
}

fn on_edges(statement: &str) -> String {
    statement.replace("(n:A)", "()-[n:A]-()")
}

#[test]
fn a_range_index_beside_random_writes() {
    beside_random_writes(RANGE);
    beside_random_writes(&on_edges(RANGE));
}

#[test]
fn a_full_text_index_beside_random_writes() {
    beside_random_writes(TEXT);
    beside_random_writes("CREATE FULLTEXT INDEX FOR ()-[n:A]-() ON (n.t, n.x)");
}

#[test]
fn a_vector_index_beside_random_writes() {
    for (statement, procedure) in [
        (VECTOR, "queryNodes('A', 'v', 2000, vecf32([1, 1])) YIELD node"),
        (
            &on_edges(VECTOR),
            "queryRelationships('A', 'v', 2000, vecf32([1, 1])) YIELD relationship",
        ),
    ] {
        let [case, twin] = beside_random_writes(statement);
        check_links(&case);
        let all = format!("CALL db.idx.vector.{procedure} AS it RETURN id(it) ORDER BY id(it)");
        assert_eq!(case.rows(&all), twin.rows(&all));
    }
}

#[test]
fn a_waiting_writer_gets_the_key_and_growth_does_not_prolong_the_build() {
    let case = filled(Case::in_memory());
    let more = new_nodes(COUNT, 200);
    let mut build = Running::new(&case, VECTOR);
    let mut writes = 0;
    while build.poll() {
        let mut write = Running::new(&case, &more);
        assert!((0..POLLS_MAX).any(|_| !write.poll() || !build.poll()));
        write.finish();
        writes += 1;
        assert!(writes < 20);
    }
    assert!(writes > 2);
    assert_eq!(build.finish(), "Indices created: 1");
    let counted = case.query("CALL db.indexes() YIELD info RETURN info.numDocuments");
    assert_eq!(counted, (COUNT + 200 * writes).to_string());
}

#[test]
fn an_index_is_used_only_when_it_is_complete() {
    let case = filled(Case::in_memory());
    let find = "MATCH (n:A {x: 1}) RETURN count(n)";
    let has_seek = || case.send(&["GRAPH.EXPLAIN", KEY, find]).to_string().contains("Index Scan");
    let build = begin(&case, RANGE);
    assert!(!has_seek());
    case.check(&format!(
        "{find} => 15
         GRAPH.CONSTRAINT CREATE g UNIQUE NODE A PROPERTIES 1 x => -missing supporting exact-match index"
    ));
    assert_eq!(build.finish(), "Indices created: 2");
    assert!(has_seek());
    assert_eq!(case.query(find), "15");

    let find = "CALL db.idx.fulltext.queryNodes('A', 'run') YIELD node RETURN count(node)";
    let build = begin(&case, TEXT);
    assert_eq!(case.query(find), "0");
    build.finish();
    assert_eq!(case.query(find), "600");

    let find = "CALL db.idx.vector.queryNodes('A', 'v', 1, vecf32([3, 20])) YIELD score";
    let build = begin(&case, VECTOR);
    assert!(case.query(find).contains("there is no vector index"));
    build.finish();
    assert_eq!(case.query(find), "0");
}

#[test]
fn a_second_statement_waits_for_the_first() {
    let case = filled(Case::in_memory());
    let first = begin(&case, RANGE);
    let mut second = Running::new(&case, RANGE);
    assert!((0..100).all(|_| second.poll()));
    assert_eq!(in_transaction(&case, RANGE), "-Attribute 'x' is already indexed");
    assert!(in_transaction(&case, TEXT).contains("Indices created: 1"));
    assert_eq!(first.finish(), "Indices created: 2");
    assert_eq!(second.finish(), "-Attribute 'x' is already indexed");
    case.check(VERIFY);
}

#[test]
fn a_query_with_further_clauses_is_one_write() {
    let case = filled(Case::in_memory());
    let find = "CALL db.idx.fulltext.queryNodes('A', 'run') YIELD node RETURN count(node)";
    assert_eq!(case.query(&format!("{TEXT} WITH 1 AS one {find}")), "600");
}

#[test]
fn an_unfinished_index_can_be_dropped() {
    for (statement, drop) in [
        (RANGE, "DROP INDEX ON :A(x, t)"),
        (TEXT, "CALL db.idx.fulltext.drop('A')"),
        (VECTOR, "DROP VECTOR INDEX FOR (n:A) ON (n.v)"),
    ] {
        let case = filled(Case::in_memory());
        let build = begin(&case, statement);
        assert!(case.query(drop).starts_with("Indices deleted"));
        assert_eq!(case.query(STATUS), "");
        assert_eq!(build.finish(), IS_CUT_OFF);
        assert!(!has_entries_of_indexes(&case));
    }
    let case = filled(Case::in_memory());
    let build = begin(&case, RANGE);
    case.check("DROP INDEX FOR (n:A) ON (n.x)");
    build.finish();
    case.check("CALL db.indexes() YIELD properties, status => [t], OPERATIONAL");
    case.check(VERIFY);
}

#[test]
fn a_build_ends_with_its_graph() {
    let case = filled(Case::in_memory());
    let other_build = begin(&case, TEXT);
    let payload = dump(&case);
    case.check("GRAPH.DELETE g");
    assert_eq!(other_build.finish(), "-ERR Invalid graph operation on empty key");
    assert!(contents(&case).is_none());

    let case = filled(case);
    let build = begin(&case, RANGE);
    restore(&case, &payload).unwrap();
    assert_eq!(build.finish(), IS_CUT_OFF);
    assert!(!has_entries_of_indexes(&case));
}

#[test]
fn a_build_goes_on_in_an_earlier_state_of_its_graph() {
    let case = filled(Case::in_memory());
    let mut build = begin(&case, VECTOR);
    let payload = dump(&case);
    assert!(build.step());
    restore(&case, &payload).unwrap();
    assert_eq!(build.finish(), "Indices created: 1");
    case.check("CALL db.indexes() YIELD info RETURN info.numDocuments => 600");
    check_links(&case);
}

#[test]
fn a_copy_lacks_the_unfinished_index() {
    let case = filled(Case::in_memory());
    let build = begin(&case, VECTOR);
    case.check("GRAPH.COPY g h");
    assert_eq!(case.send(&["GRAPH.QUERY", "h", STATUS]).items()[1].to_string(), "[]");
    assert_eq!(build.finish(), "Indices created: 1");
    case.check("GRAPH.DELETE g\nGRAPH.COPY h g");
    check_abandoned(&case);
}

#[test]
fn a_feed_builds_an_equal_copy_at_each_step() {
    let case = Case::in_memory();
    create_feed(&case, FeedStart::Now);
    let case = filled(case);
    drop(begin(&case, VECTOR));
    let mut build = begin(&case, RANGE);
    case.check("MATCH (n:A) WHERE id(n) % 50 = 0 SET n.x = -1");
    assert!(build.step());
    copy_of(&case);
    build.finish();
    assert_eq!(copy_of(&case).query(STATUS), "OPERATIONAL");
}

#[test]
fn a_dropped_build_is_removed_and_can_be_repeated() {
    for statement in [RANGE, TEXT, VECTOR] {
        let case = filled(Case::in_memory());
        drop(begin(&case, statement));
        check_abandoned(&case);
        drop(begin(&case, statement));
        assert!(case.query(statement).starts_with("Indices created"));
        case.check(VERIFY);
    }
}

#[test]
fn all_steps_share_a_timeout_but_not_the_default_one() {
    let machine = SimMachine::new(1);
    let case = filled(Case::open("memory:", &machine));
    // No step takes the whole time.
    let slowly = |option| {
        let mut build = Running::with_option(&case, VECTOR, option);
        assert!(build.step());
        while build.poll() {
            machine.clock().advance(Duration::from_millis(1));
        }
        build.finish()
    };
    assert_eq!(slowly("timeout 20"), "-Query timed out");
    assert!(!has_entries_of_indexes(&case));
    case.configure("graph-timeout-max", 20);
    assert_eq!(slowly(""), "-Query timed out");
    assert!(!has_entries_of_indexes(&case));
    case.configure("graph-timeout-max", 0);
    case.configure("graph-timeout-default", 20);
    assert_eq!(slowly(""), "Indices created: 1");
}

#[test]
fn a_build_that_fails_leaves_nothing() {
    let case = filled(Case::in_memory());
    let words = Vec::from_iter((0..9000).map(|it| format!("w{it}"))).join(" ");
    case.check(&format!("CREATE (:A {{t: '{words}'}})"));
    assert_eq!(begin(&case, TEXT).finish(), "-Query's mem consumption exceeded capacity");
    assert!(!has_entries_of_indexes(&case));
}

#[test]
fn after_a_crash_an_index_is_complete_or_absent() {
    let seed = ferrokit_testing::seed();
    let random = &mut SmallRng::seed_from_u64(seed);
    let mut unfinished = 0;
    for statement in [RANGE, VECTOR] {
        let machine = SimMachine::new(seed);
        let case = filled(Case::open(SMALL_ENGINE, &machine));
        let first_io = machine.io_count();
        case.rows(statement);
        let ios = machine.io_count() - first_io;
        let counts = "CALL db.indexes() YIELD status, info";
        let complete = case.query(counts);
        for _ in 0..ferrokit_testing::effort(2, 20) {
            let machine = SimMachine::new(seed);
            let case = filled(Case::open(SMALL_ENGINE, &machine));
            machine.crash_at(machine.io_count() + random.random_range(ios / 4..=ios));
            let has_failed = case.query(statement).starts_with('-');
            let case = Case::open(SMALL_ENGINE, &machine.crash(CrashMode::Random(random.random())));
            case.check(VERIFY);
            unfinished += usize::from(progress(&case).is_some());
            if has_failed && case.query(counts).is_empty() {
                case.rows(statement);
            }
            assert_eq!(case.query(counts), complete);
            case.check(VERIFY);
        }
    }
    assert!(unfinished > 0);
}
