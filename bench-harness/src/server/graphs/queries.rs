//! The measured queries, and what two servers must agree on in their replies.

use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::index::sample;

use super::social::SocialGraph;
use crate::server::testbed::Batch;

pub(super) const KEY: &str = "social";
pub(super) const ONE: &str = "MATCH (a:Person {id: $a})";
const BOTH: &str = "MATCH (a:Person {id: $a}), (b:Person {id: $b})";
pub(super) const CHECKSUM: &str = "MATCH (a)-[e:KNOWS]->(b) \
    RETURN count(e), toInteger(sum((a.id * 31 + b.id) * e.since % 1009))";
/// In place of the words of a row, for a reply that needs no sorting.
pub(super) const ONE_ROW: usize = usize::MAX;
/// The first words of the lines that follow the rows.
const STATISTICS: [&str; 7] =
    ["Labels", "Nodes", "Properties", "Relationships", "Indices", "Cached", "Query"];

pub(super) struct Load {
    pub(super) name: &'static str,
    /// The queries of a turn.
    pub(super) count: usize,
    /// Of the ratio to FalkorDB.
    pub(super) bar: f64,
    /// The words of each row in a flattened reply, where a cell is a type and a value.
    pub(super) row_words: usize,
    query: [&'static str; 2],
}

/// The writes come last, so that the reads find the generated graph.
pub(super) const LOADS: [Load; 8] = [
    Load::new("lookup", 5000, 1.0, [ONE, " RETURN a.name, a.age"]),
    Load::new("one-hop", 3000, 1.0, [ONE, "-[:KNOWS]->(b) RETURN b.name"]).with_rows_of(3),
    Load::new("two-hops", 1000, 1.0, [ONE, "-[:KNOWS]->()-[:KNOWS]->(c) RETURN count(DISTINCT c)"]),
    Load::new(
        "three-hops",
        200,
        0.7,
        [ONE, "-[:KNOWS]->()-[:KNOWS]->()-[:KNOWS]->(d) RETURN count(DISTINCT d)"],
    ),
    Load::new("path", 50, 1.0, [BOTH, " RETURN length(shortestPath((a)-[:KNOWS*]->(b)))"]),
    Load::new("aggregation", 1, 0.7, ["MATCH ()-[e:KNOWS]->()", " RETURN e.since, count(e)"])
        .with_rows_of(4),
    Load::new("create", 1000, 1.0, [BOTH, " CREATE (a)-[:KNOWS {since: 2030}]->(b)"]),
    Load::new("merge", 1000, 1.0, [BOTH, " MERGE (a)-[e:KNOWS]->(b) ON CREATE SET e.since = 2031"]),
];

impl Load {
    const fn new(name: &'static str, count: usize, bar: f64, query: [&'static str; 2]) -> Self {
        Self { name, count, bar, row_words: ONE_ROW, query }
    }

    const fn with_rows_of(self, row_words: usize) -> Self {
        Self { row_words, ..self }
    }

    pub(super) fn draw(
        &self,
        graph: &SocialGraph,
        count: usize,
        rng: &mut SmallRng,
    ) -> Vec<String> {
        let query = |number| {
            let (a, b) = if self.name == "merge" && number % 2 == 1 {
                graph.edges[rng.random_range(0..graph.edges.len())]
            } else {
                let pair = sample(rng, graph.people(), 2);
                (pair.index(0), pair.index(1))
            };
            format!("CYPHER a={a} b={b} {}", self.query.concat())
        };
        (0..count).map(query).collect()
    }
}

pub(super) fn batch_of(queries: &[String]) -> Batch {
    let mut batch = Batch::default();
    for query in queries {
        batch.push_query("GRAPH.QUERY ? ? --compact", &[KEY.as_bytes(), query.as_bytes()]);
    }
    batch
}

/// A reply without its statistics, and with its rows sorted.
pub(super) fn sorted_rows(reply: &[u8], row_words: usize) -> String {
    let reply = String::from_utf8_lossy(reply);
    let words: Vec<_> = reply.split(' ').take_while(|word| !STATISTICS.contains(word)).collect();
    // From the end, because the header has another length.
    let mut rows: Vec<_> = words.rchunks(row_words).collect();
    rows.sort_unstable();
    rows.concat().join(" ")
}

pub(super) fn new_edges(reply: &[u8]) -> Option<u64> {
    let (_, rest) = str::from_utf8(reply).ok()?.split_once("Relationships created: ")?;
    rest.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_may_differ_in_the_order_of_rows_but_not_within_them() {
        let rows = |reply: &str| sorted_rows(reply.as_bytes(), 4);
        let reply = rows("1 year 1 count 3 2000 3 7 3 2001 3 9 Cached execution: 0");
        assert_eq!(reply, rows("1 year 1 count 3 2001 3 9 3 2000 3 7 Cached execution: 1"));
        assert_ne!(reply, rows("1 year 1 count 3 2000 3 9 3 2001 3 7 Cached execution: 0"));
        assert_eq!(new_edges(b"Properties set: 2 Relationships created: 12 Cached"), Some(12));
    }
}
