//! [`SocialGraph`]: people who know each other, and the queries that create them.

use std::collections::HashSet;

use ferrokit_engine::Result;
use rand::Rng;
use rand::distr::weighted::WeightedIndex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::contest::failure;

const EDGES_PER_NODE: usize = 10;
const ROWS_PER_QUERY: usize = 10_000;

/// A Chung-Lu graph: both degrees of a person follow one power law with the exponent 3.
pub(super) struct SocialGraph {
    pub(super) edges: Vec<(usize, usize)>,
    /// The outgoing edges of each person.
    pub(super) degrees: Vec<usize>,
}

impl SocialGraph {
    pub(super) fn new(count: usize, rng: &mut SmallRng) -> Result<Self> {
        let people = count / EDGES_PER_NODE;
        let mut weights: Vec<f64> = (1..=people).map(|rank| (rank as f64).powf(-0.5)).collect();
        weights.shuffle(rng);
        let person = WeightedIndex::new(weights).map_err(|error| failure(error.to_string()))?;
        let mut graph = Self { edges: Vec::new(), degrees: vec![0; people] };
        let mut pairs = HashSet::new();
        while graph.edges.len() < count {
            let a = rng.sample(&person);
            let b = rng.sample(&person);
            // Without loops and mutual edges, no walk of three hops can use an edge twice.
            if a != b && pairs.insert((a.min(b), a.max(b))) {
                graph.edges.push((a, b));
                graph.degrees[a] += 1;
            }
        }
        Ok(graph)
    }

    pub(super) fn people(&self) -> usize {
        self.degrees.len()
    }

    pub(super) fn median_degree(&self) -> usize {
        *self.degrees.clone().select_nth_unstable((self.people() - 1) / 2).1
    }

    pub(super) fn node_queries(&self) -> Vec<String> {
        let rows = (0..self.people()).map(|id| format!("[{id},\"Person {id}\",{}]", 18 + id % 70));
        let mut queries = vec!["CREATE INDEX FOR (p:Person) ON (p.id)".to_owned()];
        queries
            .extend(unwind(rows.collect(), "CREATE (:Person {id: r[0], name: r[1], age: r[2]})"));
        queries
    }

    /// They create one of so many equal `parts` of the edges.
    pub(super) fn edge_queries(&self, part: usize, parts: usize) -> Vec<String> {
        let edges = self.edges.iter().skip(part).step_by(parts);
        let rows = edges.map(|(a, b)| format!("[{a},{b},{}]", 2000 + (a + b) % 25));
        let clauses = "MATCH (a:Person {id: r[0]}), (b:Person {id: r[1]}) \
                       CREATE (a)-[:KNOWS {since: r[2]}]->(b)";
        unwind(rows.collect(), clauses)
    }
}

fn unwind(rows: Vec<String>, clauses: &str) -> Vec<String> {
    let lists = rows.chunks(ROWS_PER_QUERY).map(|rows| rows.join(","));
    lists.map(|list| format!("CYPHER rows=[{list}] UNWIND $rows AS r {clauses}")).collect()
}
