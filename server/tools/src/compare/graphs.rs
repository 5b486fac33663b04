//! Compares graphs by queries, because one payload of DUMP may not hold them.

use ferrokit_engine::Result;

use super::pair::{Difference, Pair};

const NODES_AT_ONCE: i64 = 256;

/// Compact replies have numbers in place of names, so the names must have the same order.
const DEFINITIONS: [(&str, &str); 5] = [
    ("the labels differ", "CALL db.labels()"),
    ("the types of edges differ", "CALL db.relationshipTypes()"),
    ("the names of properties differ", "CALL db.propertyKeys()"),
    ("the indexes differ", "CALL db.indexes() YIELD label, types, options RETURN *"),
    ("the constraints differ", "CALL db.constraints()"),
];

/// Each goes on from some nodes `n`. It returns one row, which no limit of results cuts off.
const CONTENTS: [(&str, &str); 2] = [
    ("the nodes differ", "WITH n ORDER BY id(n) RETURN collect(n)"),
    ("the edges differ", "WITH n MATCH (n)-[r]->() WITH r ORDER BY id(r) RETURN collect(r)"),
];

impl Pair<'_> {
    pub(super) fn compare_graphs(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        for (what, query) in DEFINITIONS {
            if let Some(difference) = self.compare_rows(key, what, query)? {
                return Ok(Some(difference));
            }
        }
        let replies = self.ask(&[b"GRAPH.RO_QUERY", key, b"MATCH (n) RETURN max(id(n))"])?;
        let last_ids = replies.iter().filter_map(|reply| reply.at(1).at(0).at(0).integer());
        let last_id = last_ids.max().unwrap_or(-1);
        for first in (0..=last_id).step_by(NODES_AT_ONCE as usize) {
            for (what, rest) in CONTENTS {
                let query = format!(
                    "CYPHER first={first} UNWIND range($first, $first + {NODES_AT_ONCE} - 1) AS i \
                     MATCH (n) WHERE id(n) = i {rest}"
                );
                if let Some(difference) = self.compare_rows(key, what, &query)? {
                    return Ok(Some(difference));
                }
            }
        }
        Ok(None)
    }

    fn compare_rows(&mut self, key: &[u8], what: &str, query: &str) -> Result<Option<Difference>> {
        let replies = self.ask(&[b"GRAPH.RO_QUERY", key, query.as_bytes(), b"--compact"])?;
        Ok(Difference::between(what, replies.each_ref().map(|reply| reply.at(1))))
    }
}
