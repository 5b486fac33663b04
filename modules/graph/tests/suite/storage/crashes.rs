//! After a crash, a graph has all of a query or nothing.

use ferrokit_module::Db;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{
    GRAPH, QUERY_MEMORY, SMALL_BATCH_BYTES, SMALL_ENGINE, VERIFY, contents, dump, page_count,
    query, reclaim, restore,
};
use crate::case::Case;

const START: &str = "CREATE INDEX FOR (n:A) ON (n.x)
    GRAPH.CONSTRAINT CREATE g UNIQUE NODE A PROPERTIES 1 x
    CREATE (h:Hub) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R]->(:A {x: i})";
const SMALL: &str = "MATCH (h:Hub), (n:A) WHERE n.x < 9 CREATE (h)<-[:S]-(:A {x: -n.x}) DELETE n";
const TEXT_BYTES: usize = 400;
const MEMORY_BYTES: i64 = 256 << 10;

fn many_nodes(count: usize) -> String {
    let text = "t".repeat(TEXT_BYTES);
    format!(
        "MATCH (h:Hub) FOREACH (i IN range(1, {count}) | CREATE (h)-[:R]->(:A {{x: -i, t: '{text}'}}))"
    )
}

fn start(url: &str, machine: &SimMachine, payload: Option<&[u8]>) -> Case {
    let case = Case::open(url, machine);
    case.configure(QUERY_MEMORY, MEMORY_BYTES);
    payload.inspect(|payload| assert!(restore(&case, payload).unwrap()));
    case
}

fn first_graph() -> Vec<u8> {
    let case = Case::in_memory();
    case.check(START);
    dump(&case)
}

/// The first crash comes after the reply. The others are spread over the query's I/O.
fn crash_during(url: &str, payload: Option<&[u8]>, query: &str, crashes: u64) {
    let seed = ferrokit_testing::seed();
    let random = &mut SmallRng::seed_from_u64(seed);
    let machine = SimMachine::new(seed);
    let case = start(url, &machine, payload);
    let before = contents(&case);
    let first_io = machine.io_count();
    case.rows(query);
    let ios = machine.io_count() - first_io;
    let after = contents(&case);
    let case = Case::open(url, &machine.crash(CrashMode::Random(seed)));
    assert!(contents(&case) == after);
    case.check(VERIFY);
    let crashes = ferrokit_testing::effort(crashes, 8 * crashes);
    let mut failures = 0;
    for crash in 0..crashes {
        let machine = SimMachine::new(seed);
        let case = start(url, &machine, payload);
        machine
            .crash_at(machine.io_count() + (crash * ios + random.random_range(0..=ios)) / crashes);
        let has_failed = case.query(query).starts_with('-');
        let found = contents(&Case::open(url, &machine.crash(CrashMode::Random(random.random()))));
        assert!(found == after || has_failed && found == before, "crash {crash}");
        failures += usize::from(has_failed);
    }
    assert!(failures > 0);
}

#[test]
fn a_small_write() {
    let payload = first_graph();
    for url in [SMALL_ENGINE, "lsm:/data?memory=8MiB"] {
        crash_during(url, Some(&payload), SMALL, 4);
    }
}

#[test]
fn a_write_that_exceeds_a_batch() {
    let case = Case::open(SMALL_ENGINE, &SimMachine::new(1));
    assert!(case.store.engine().capabilities().max_batch_bytes <= SMALL_BATCH_BYTES);
    crash_during(
        SMALL_ENGINE,
        Some(&first_graph()),
        &many_nodes(SMALL_BATCH_BYTES / TEXT_BYTES),
        4,
    );
}

#[test]
fn a_write_that_spills() {
    crash_during(SMALL_ENGINE, Some(&first_graph()), &many_nodes(1200), 2);
}

#[test]
fn the_first_write_of_a_graph_spills() {
    crash_during(SMALL_ENGINE, None, &many_nodes(3000).replace("MATCH", "CREATE"), 1);
}

#[test]
fn a_query_that_fails_after_it_has_spilled_changes_nothing() {
    let machine = SimMachine::new(1);
    let case = start(SMALL_ENGINE, &machine, Some(&first_graph()));
    let before = contents(&case);
    let pages = page_count(&case);
    let query = many_nodes(1200) + " CREATE (:A {x: 1})";
    assert_eq!(case.query(&query), "-unique constraint violation on node of type A");
    assert!(page_count(&case) > 2 * pages, "it has not spilled");
    reclaim(&case);
    assert_eq!(page_count(&case), pages);
    assert!(contents(&case) == before);
}

#[test]
fn a_transaction_creates_a_graph_and_spills_it() {
    let machine = SimMachine::new(1);
    let case = start(SMALL_ENGINE, &machine, None);
    let texts = [
        "CREATE INDEX FOR (n:A) ON (n.x)",
        "CREATE (:Hub)",
        &many_nodes(20),
        &many_nodes(1200),
        &many_nodes(1),
    ];
    let transaction = async |db: &mut Db<'_>| {
        let mut scope = db.begin(db.key_set([GRAPH])).await;
        for text in texts {
            query(&case, &mut db.within(&mut scope), text).await?;
        }
        db.commit(scope).await
    };
    case.run(transaction).unwrap();
    reclaim(&case);
    let case = Case::open(SMALL_ENGINE, &machine.crash(CrashMode::Random(1)));
    case.check("MATCH (n:A) RETURN count(n) => 1221");
    case.check(VERIFY);
}
