//! [`SlowLog`]: the slowest queries of each graph.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::time::Duration;

use ferrokit_module::store::KeyspaceId;
use ferrokit_primitives::lock;

const QUERIES_PER_GRAPH: usize = 10;
const GRAPHS_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct SlowLog {
    /// By the hashes of the keys, since those may be long. The graph that was slow last is the last.
    graphs: Mutex<VecDeque<(u64, Vec<SlowQuery>)>>,
    hasher: RandomState,
}

#[derive(Debug, Clone)]
pub(crate) struct SlowQuery {
    pub(crate) unix_seconds: u64,
    pub(crate) command: String,
    pub(crate) text: String,
    pub(crate) parameters: String,
    pub(crate) time: Duration,
}

impl SlowLog {
    /// Of the runs of one text, only the slowest stays.
    pub(crate) fn add(&self, database: KeyspaceId, key: &[u8], query: SlowQuery) {
        let hash = self.hasher.hash_one((database, key));
        let mut graphs = lock(&self.graphs);
        let place = graphs.iter().position(|(it, _)| *it == hash);
        let (_, mut queries) = place.and_then(|place| graphs.remove(place)).unwrap_or_default();
        match queries.iter_mut().find(|it| it.text == query.text && it.command == query.command) {
            Some(known) if known.time < query.time => *known = query,
            Some(_) => {}
            None => queries.push(query),
        }
        queries.sort_by_key(|it| it.time);
        if queries.len() > QUERIES_PER_GRAPH {
            queries.remove(0);
        }
        graphs.push_back((hash, queries));
        if graphs.len() > GRAPHS_MAX {
            graphs.pop_front();
        }
    }

    /// The slowest is the last.
    pub(crate) fn queries(&self, database: KeyspaceId, key: &[u8]) -> Vec<SlowQuery> {
        let hash = self.hasher.hash_one((database, key));
        let graphs = lock(&self.graphs);
        let found = graphs.iter().find(|(it, _)| *it == hash);
        found.map(|(_, queries)| queries.clone()).unwrap_or_default()
    }

    pub(crate) fn forget(&self, database: KeyspaceId, key: &[u8]) {
        let hash = self.hasher.hash_one((database, key));
        lock(&self.graphs).retain(|(it, _)| *it != hash);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(log: &SlowLog, key: &str, text: u64, millis: u64) {
        let query = SlowQuery {
            unix_seconds: 0,
            command: String::new(),
            text: text.to_string(),
            parameters: String::new(),
            time: Duration::from_millis(millis),
        };
        log.add(KeyspaceId(0), key.as_bytes(), query);
    }

    #[test]
    fn the_slowest_runs_of_the_latest_graphs_stay() {
        let log = SlowLog::default();
        (0..20).rev().for_each(|number| add(&log, "g", number, number));
        add(&log, "g", 12, 50);
        add(&log, "g", 19, 18);
        let times = log.queries(KeyspaceId(0), b"g").into_iter().map(|it| it.time.as_millis());
        assert_eq!(Vec::from_iter(times), [10, 11, 13, 14, 15, 16, 17, 18, 19, 50]);
        assert!(log.queries(KeyspaceId(1), b"g").is_empty());
        (0..GRAPHS_MAX).for_each(|number| add(&log, &number.to_string(), 0, 1));
        assert!(log.queries(KeyspaceId(0), b"g").is_empty());
    }
}
