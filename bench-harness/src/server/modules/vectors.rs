//! The nearest neighbours in vector sets and in search indexes, beside the vector sets of Redis.
//!
//! Speeds are compared at equal recall: each graph is searched with the least EF that reaches it.

use ferrokit_engine::Result;
use rand::seq::SliceRandom;

use super::embeddings::{DIMENSIONS, GROUPS, Mixture, NEIGHBOURS, Query, Vector, encode};
use super::numbers_of;
use crate::contest::{Better, Contest};
use crate::server::check::wrong_answer;
use crate::server::product::Product;
use crate::server::testbed::{Batch, Instance, Program, Testbed, Traffic};

const VECTORS: usize = 100_000;
const CLUSTERS: usize = 100;
const QUERIES: usize = 2_000;
const FILTERED_QUERIES: usize = 200;
const RECALL: f64 = 0.95;
const EF_MAX: usize = 2_560;

/// All kinds have the defaults M 16, and EF 200 for inserts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Set,
    QuantizedIndex,
    FloatIndex,
    /// The peer of all other kinds.
    RedisSet,
}

const OWN_KINDS: [(Kind, &str); 3] = [
    (Kind::Set, "vector set"),
    (Kind::QuantizedIndex, "index, 8 bits"),
    (Kind::FloatIndex, "index, float32"),
];

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    let contest = &testbed.contest;
    let mut graphs = Vec::new();
    // The builds are neighbours in the order of turns, so that they meet the same machine.
    for (kind, _) in OWN_KINDS {
        for program in testbed.builds_and(None) {
            graphs.push(Graph::start(testbed, program, kind, traffic)?);
        }
    }
    for program in testbed.programs.iter().filter(|it| it.product == Product::Redis) {
        graphs.push(Graph::start(testbed, program, Kind::RedisSet, traffic)?);
    }
    let count = contest.scaled(VECTORS).max(GROUPS).max(contest.rounds);
    let mut mixture = Mixture::new(contest.scaled(CLUSTERS), contest.rng());
    let mut vectors: Vec<Vector> = (0..count).map(|_| mixture.draw()).collect();
    let probes: Vec<Vector> =
        (0..contest.scaled(QUERIES).max(20)).map(|_| mixture.draw()).collect();
    let mut numbers: Vec<usize> = (0..count).collect();
    for (round, index) in contest.turns(graphs.len()) {
        let share = count * round / contest.rounds..count * (round + 1) / contest.rounds;
        let rate = graphs[index].store(&vectors, &numbers[share], Write::Insert)?;
        graphs[index].note(round, "inserts, ops/cpu-s", Better::Higher, rate)?;
    }
    measure_queries(contest, &mut graphs, &vectors, &probes)?;

    numbers.shuffle(&mut contest.rng());
    numbers.truncate(count / 2);
    numbers.iter().for_each(|number| vectors[*number] = mixture.draw());
    let queries = solve(contest, &vectors, &probes, |_| None)?;
    for graph in &graphs {
        graph.store(&vectors, &numbers, Write::Replace)?;
        graph
            .note_once("the recall after half were replaced", graph.recall(&queries, graph.ef)?)?;
        graph.note_once("the same with the default EF", graph.recall(&queries, None)?)?;
        graph.note_once("the least EF for 0.95 after that", graph.least_ef(&queries)? as f64)?;
    }
    Ok(())
}

fn measure_queries(
    contest: &Contest,
    graphs: &mut [Graph<'_>],
    vectors: &[Vector],
    probes: &[Vector],
) -> Result<()> {
    let plain = solve(contest, vectors, probes, |_| None)?;
    let probes = &probes[..FILTERED_QUERIES.min(probes.len())];
    let filtered = solve(contest, vectors, probes, |number| Some(number % GROUPS))?;
    for graph in &mut *graphs {
        let ef = graph.least_ef(&plain)?;
        graph.ef = Some(ef);
        graph.note_once("the least EF for a recall of 0.95", ef as f64)?;
    }
    for (name, queries, recall_min) in
        [("that EF", plain, RECALL), ("a filter that 1 % pass", filtered, 0.0)]
    {
        for (round, index) in contest.turns(graphs.len()) {
            let graph = &graphs[index];
            let mut batch = graph.searches(&queries, graph.ef);
            let rate = graph.server.measure(graph.traffic, &mut batch, &|| Ok(()))?;
            let recall = graph.recall_of(&queries, &batch)?;
            if recall < recall_min {
                return graph
                    .server
                    .explain(Err(wrong_answer(format!("the recall has sunk to {recall:.3}"))));
            }
            graph.note(round, &format!("queries with {name}, ops/cpu-s"), Better::Higher, rate)?;
            graph.note(round, &format!("the recall with {name}"), Better::Unranked, recall)?;
        }
    }
    Ok(())
}

fn solve(
    contest: &Contest,
    vectors: &[Vector],
    probes: &[Vector],
    group_of: fn(usize) -> Option<usize>,
) -> Result<Vec<Query>> {
    let mut queries = Vec::new();
    for (number, probe) in probes.iter().enumerate() {
        contest.stop.check()?;
        queries.push(Query::solve(vectors, probe, group_of(number)));
    }
    Ok(queries)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Write {
    Insert,
    Replace,
}

/// A server with one graph.
struct Graph<'a> {
    contest: &'a Contest,
    server: Instance<'a>,
    kind: Kind,
    traffic: Traffic,
    /// The EF of the measured queries. `None` is the server's default.
    ef: Option<usize>,
}

impl<'a> Graph<'a> {
    fn start(
        testbed: &'a Testbed,
        program: &Program,
        kind: Kind,
        traffic: Traffic,
    ) -> Result<Self> {
        let server = testbed.start(program, &[])?;
        let graph = Self { contest: &testbed.contest, server, kind, traffic, ef: None };
        if graph.is_index() {
            let options = if kind == Kind::QuantizedIndex { "8 COMPRESSION SQ8" } else { "6" };
            graph.server.ask(&format!(
                "FT.CREATE vectors ON HASH PREFIX 1 v: SCHEMA group TAG vector VECTOR HNSW \
                 {options} TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
            ))?;
        }
        Ok(graph)
    }

    fn is_index(&self) -> bool {
        matches!(self.kind, Kind::QuantizedIndex | Kind::FloatIndex)
    }

    fn note(&self, round: usize, figure: &str, better: Better, value: f64) -> Result<()> {
        let turn = self.contest.turn(round, self.server.name);
        for (kind, name) in OWN_KINDS {
            if self.kind == kind || self.kind == Kind::RedisSet {
                turn.note(&format!("{name}: {figure}"), better, value)?;
            }
        }
        Ok(())
    }

    /// Notes a figure that does not depend on the speed of the machine.
    fn note_once(&self, figure: &str, value: f64) -> Result<()> {
        self.note(0, figure, Better::Unranked, value)
    }

    /// Returns the vectors for each CPU-second.
    fn store(&self, vectors: &[Vector], numbers: &[usize], write: Write) -> Result<f64> {
        let mut batch = Batch::default();
        for number in numbers {
            let group = number % GROUPS;
            let (command, added) = match self.is_index() {
                true => (format!("HSET v:{number} vector ? group {group}"), b"2"),
                false => (format!("VADD set FP32 ? {number} SETATTR {{\"group\":{group}}}"), b"1"),
            };
            let reply = if write == Write::Insert { added } else { b"0" };
            batch.push(&command, &[&encode(&vectors[*number])], reply);
        }
        // A search waits until the graph has all vectors.
        let (command, arguments) = self.search(encode(&vectors[0]), None, Some(NEIGHBOURS));
        let search = || self.server.control()?.call(&command, &[&arguments[0], &arguments[1]]);
        self.server.measure(self.traffic, &mut batch, &|| search().map(drop))
    }

    /// A command and its arguments.
    fn search(
        &self,
        vector: Vec<u8>,
        group: Option<usize>,
        ef: Option<usize>,
    ) -> (String, [Vec<u8>; 2]) {
        if self.is_index() {
            let filter = group.map_or("*".to_owned(), |group| format!("(@group:{{{group}}})"));
            let ef = ef.map(|ef| format!(" EF_RUNTIME {ef}")).unwrap_or_default();
            let query = format!("{filter}=>[KNN {NEIGHBOURS} @vector $probe{ef}]");
            let command = "FT.SEARCH vectors ? PARAMS 2 probe ? NOCONTENT TIMEOUT 0 DIALECT 2";
            return (command.to_owned(), [query.into_bytes(), vector]);
        }
        let mut command = format!("VSIM set FP32 ? COUNT {NEIGHBOURS}");
        command.extend(ef.map(|ef| format!(" EF {ef}")));
        command.extend(group.map(|_| " FILTER ?"));
        if self.kind == Kind::RedisSet {
            // A thread for each query would cost Redis more CPU time.
            command += " NOTHREAD";
        }
        let filter = group.map(|group| format!(".group == {group}")).unwrap_or_default();
        (command, [vector, filter.into_bytes()])
    }

    fn searches(&self, queries: &[Query], ef: Option<usize>) -> Batch {
        let mut batch = Batch::default();
        for query in queries {
            let (command, arguments) = self.search(query.vector.clone(), query.group, ef);
            batch.push_query(&command, &[&arguments[0], &arguments[1]]);
        }
        batch
    }

    fn recall(&self, queries: &[Query], ef: Option<usize>) -> Result<f64> {
        let mut batch = self.searches(queries, ef);
        self.server.send(&mut batch)?;
        self.recall_of(queries, &batch)
    }

    fn recall_of(&self, queries: &[Query], answered: &Batch) -> Result<f64> {
        let mut hits = 0;
        let mut neighbours = 0;
        for (index, query) in queries.iter().enumerate() {
            let numbers = numbers_of(answered.reply(index), "v:")?;
            // The reply of an index begins with a count.
            let found = numbers.get(usize::from(self.is_index())..).unwrap_or_default();
            let passes = |number: &usize| query.group.is_none_or(|group| number % GROUPS == group);
            if found.len() > NEIGHBOURS || !found.iter().all(passes) {
                let what = format!("{found:?} are too many, or do not pass the filter");
                return self.server.explain(Err(wrong_answer(what)));
            }
            hits += query.nearest.iter().filter(|number| found.contains(number)).count();
            neighbours += query.nearest.len();
        }
        Ok(hits as f64 / neighbours as f64)
    }

    /// Doubles the EF until it is enough, and then bisects.
    fn least_ef(&self, queries: &[Query]) -> Result<usize> {
        let mut too_low = NEIGHBOURS - 1;
        let mut enough = NEIGHBOURS;
        while self.recall(queries, Some(enough))? < RECALL {
            if enough >= EF_MAX {
                let what = format!("with EF {enough}, the recall is still below {RECALL}");
                return self.server.explain(Err(wrong_answer(what)));
            }
            too_low = enough;
            enough *= 2;
        }
        while too_low + 1 < enough {
            let middle = too_low.midpoint(enough);
            match self.recall(queries, Some(middle))? < RECALL {
                true => too_low = middle,
                false => enough = middle,
            }
        }
        Ok(enough)
    }
}
