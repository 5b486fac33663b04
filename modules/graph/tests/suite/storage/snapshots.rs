//! A long read sees one moment, and nobody waits for it.

use std::pin::pin;

use ferrokit_module::Db;
use ferrokit_module::store::{ClientId, KeyspaceId, Tally};
use ferrokit_storage::sim::SimMachine;

use super::{GRAPH, SMALL_BATCH_BYTES, SMALL_ENGINE, page_count, poll, query, reclaim};
use crate::case::{Answer, Case};

const START: &str = "CREATE INDEX FOR (n:A) ON (n.x)
    CREATE (h:Hub) WITH h UNWIND range(1, 300) AS i CREATE (h)-[:R {w: i}]->(:A {x: i})";
/// It reads the pages only after more than one turn.
const READ: &str = "UNWIND range(1, 40000) AS i WITH min(i) AS one
    MATCH (n:A) WHERE n.x >= one WITH n, one MATCH (n)<-[e:R]-(h)
    WITH h, sum(n.x + e.w) AS total MATCH (h)-->(m) RETURN total, count(m)";
const UNCHANGED: &str = "[[90300, 300]]";
const WRITES: [&str; 3] = [
    "MATCH ()-[e]->(n) SET e.w = 0, n.x = -n.x",
    "MATCH (n:A) WHERE n.x % 10 <> 0 DELETE n",
    "MATCH (h:Hub) UNWIND range(1, 300) AS i CREATE (h)-[:R {w: 7}]->(:A {x: 7})",
];

/// The rows of a read that stands still while `others` run.
fn read_beside(case: &Case, others: impl FnOnce()) -> String {
    case.check(START);
    let mut tally = Tally::default();
    let mut db = case.store.db(KeyspaceId(0), ClientId(1), &mut tally);
    let mut read = pin!(query(case, &mut db, READ));
    let mut tally = Tally::default();
    let mut db = case.store.db(KeyspaceId(0), ClientId(2), &mut tally);
    // The first pause may come before the graph is open.
    for _ in 0..2 {
        assert!(poll(read.as_mut()).is_pending());
    }
    let mut write = pin!(query(case, &mut db, "MATCH (n:A {x: 1}) SET n.x = 2"));
    assert!((0..100).any(|_| poll(write.as_mut()).is_ready()), "the writer waits");
    others();
    reclaim(case);
    match Answer::of(case.host.wait(read)) {
        Answer::Error(text) => text,
        answer => answer.items()[1].to_string(),
    }
}

#[test]
fn beside_writes() {
    let case = Case::in_memory();
    assert_eq!(read_beside(&case, || case.check(&WRITES.join("\n"))), UNCHANGED);
    assert_eq!(case.query(READ), "4200, 330");
}

#[test]
fn beside_a_transaction() {
    let case = Case::in_memory();
    let transaction = async |db: &mut Db<'_>| {
        let mut scope = db.begin(db.key_set([GRAPH])).await;
        for text in WRITES {
            query(&case, &mut db.within(&mut scope), text).await?;
        }
        db.commit(scope).await
    };
    assert_eq!(read_beside(&case, || case.run(transaction).unwrap()), UNCHANGED);
    case.check("MATCH (n:A) RETURN count(n) => 330");
}

#[test]
fn beside_a_write_that_exceeds_a_batch() {
    let case = Case::open(SMALL_ENGINE, &SimMachine::new(1));
    let write = format!("MATCH (n:A) SET n.x = '{}'", "t".repeat(SMALL_BATCH_BYTES / 300));
    assert_eq!(read_beside(&case, || case.check(&write)), UNCHANGED);
}

#[test]
fn beside_a_graph_that_shrinks_to_nothing() {
    let case = Case::in_memory();
    let writes = "DROP INDEX FOR (n:A) ON (n.x)\nMATCH (n) DETACH DELETE n";
    assert_eq!(read_beside(&case, || case.check(writes)), UNCHANGED);
}

#[test]
fn a_deleted_graph_keeps_its_pages_until_the_read_ends() {
    let case = Case::in_memory();
    let delete = || assert_eq!(case.run(async |db| db.delete(&[GRAPH]).await).unwrap(), 1);
    assert_eq!(read_beside(&case, delete), UNCHANGED);
    reclaim(&case);
    assert_eq!(page_count(&case), 0);
}

#[test]
fn a_flush_of_all_databases_gives_no_wrong_answer() {
    let case = Case::in_memory();
    let answer = read_beside(&case, || case.run(async |db| db.flush_all().await).unwrap());
    assert!(answer == UNCHANGED || answer.contains("changed or removed"), "{answer}");
}
