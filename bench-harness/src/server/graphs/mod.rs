//! `ferrokit-bench graphs`: queries on a social graph, beside FalkorDB.
//! `docs/benchmarks/graphs.md` describes the method.

mod device;
mod queries;
mod social;

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use ferrokit_engine::{Error, Result};
use rand::rngs::SmallRng;

use super::check::wrong_answer;
use super::testbed::{ENGINE, Instance, NO_REWRITES, Testbed, TestbedArgs, Traffic, expect};
use crate::contest::{Bar, Better, Contest, cpu_rate_of, only_with};
use queries::{CHECKSUM, LOADS, ONE_ROW, batch_of, new_edges, sorted_rows};
use social::SocialGraph;

const FALKORDB: &str = "falkordb";
/// Idle threads of OpenMP spin, and `CMD_INFO` writes every query to a stream. Both cost CPU time.
const FALKORDB_SETTINGS: [&str; 4] = ["OMP_THREAD_COUNT", "1", "CMD_INFO", "no"];
const LOADING: &str = "loading, edges/cpu-s";
const WHOLE: &str = "loading the whole graph with its nodes, edges/cpu-s";
const MEMORY: &str = "resident memory, MiB";
const MEAN: &str = "the geometric mean of the six with the bar 1";

#[derive(Debug, Args)]
#[command(mut_arg("scale", |scale| scale.help("Multiplies the number of queries")))]
pub(crate) struct GraphArgs {
    /// What to measure [default: all].
    #[arg(long, value_delimiter = ',', value_parser = load_names())]
    loads: Vec<String>,
    /// The size of the graph.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1000..))]
    edges: u32,
    /// Connections, each with one query under way [default: 16].
    #[arg(long, value_parser = value_parser!(u16).range(1..=500))]
    connections: Option<u16>,
    /// The engine of ferrokit in all loads but device [default: hybridlog:./db].
    #[arg(long, value_name = "URL")]
    engine: Option<String>,
    /// The module falkordb.so, which the peer redis loads. Without it there is no peer.
    #[arg(long, value_name = "PATH")]
    falkordb: Option<PathBuf>,
    #[command(flatten)]
    testbed: TestbedArgs,
}

fn load_names() -> PossibleValuesParser {
    PossibleValuesParser::new(LOADS.iter().map(|load| load.name).chain(["loading", "device"]))
}

impl GraphArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let has_queries = LOADS.iter().any(|load| self.has(load.name));
        let compares = has_queries || self.has("loading");
        only_with("--connections", self.connections.is_some(), "a load of queries", has_queries)?;
        only_with("--engine", self.engine.is_some(), "a load other than device", compares)?;
        only_with("--falkordb", self.falkordb.is_some(), "a load other than device", compares)?;
        let connections = self.connections.unwrap_or(16).into();
        let benchmark = format!("graphs, {} edges, {connections} connections", self.edges);
        let peer = self.falkordb.is_some().then_some("redis");
        let engine = self.engine.as_deref().unwrap_or(ENGINE);
        let testbed = &Testbed::new(&self.testbed, &benchmark, peer.as_slice(), engine)?;
        let mut rng = testbed.contest.rng();
        let graph = &SocialGraph::new(self.edges as usize, &mut rng)?;
        let median = graph.median_degree();
        let largest = graph.degrees.iter().max().unwrap_or(&0);
        println!("  {} nodes; outgoing edges: median {median}, most {largest}", graph.people());
        if compares {
            testbed
                .contest
                .part(&|| self.compare(testbed, graph, connections, &mut rng.clone()))?;
        }
        if self.has("device") {
            testbed.contest.part(&|| device::run(testbed, graph))?;
        }
        Ok(())
    }

    fn has(&self, load: &str) -> bool {
        self.loads.is_empty() || self.loads.iter().any(|it| it == load)
    }

    fn start<'a>(&self, testbed: &'a Testbed) -> Result<Rivals<'a>> {
        let mut servers = Vec::new();
        for program in testbed.builds_and(None) {
            let server = testbed.start(program, &[])?;
            println!("  {}: process {} on {}", server.name, server.process.pid(), server.address);
            servers.push(server);
        }
        if let Some(module) = &self.falkordb {
            let module = std::path::absolute(module).map_err(|it| Error::io("bench.graphs", it))?;
            let module = ["--loadmodule", &module.to_string_lossy()];
            let arguments = [&module[..], &FALKORDB_SETTINGS, &NO_REWRITES].concat();
            let mut server = testbed.start(testbed.redis()?, &arguments)?;
            server.name = FALKORDB;
            servers.push(server);
        }
        Ok(Rivals { contest: &testbed.contest, servers })
    }

    fn compare(
        &self,
        testbed: &Testbed,
        graph: &SocialGraph,
        connections: usize,
        rng: &mut SmallRng,
    ) -> Result<()> {
        let contest = &testbed.contest;
        let rivals = self.start(testbed)?;
        rivals.load(graph)?;
        rivals.note_memory(0)?;
        for (number, load) in LOADS.iter().filter(|load| self.has(load.name)).enumerate() {
            let warm_up = load.draw(graph, load.count.div_ceil(10), rng);
            rivals.ask(0, &warm_up, connections, load.row_words)?;
            for round in 0..contest.rounds {
                let queries = load.draw(graph, contest.scaled(load.count), rng);
                for (name, rate) in rivals.ask(round, &queries, connections, load.row_words)? {
                    contest.turn(round, name).note_cpu_rate(load.name, rate)?;
                }
            }
            rivals.judge(&cpu_rate_of(load.name), Bar::AtLeast(load.bar));
            rivals.note_memory(number + 1)?;
        }
        rivals.judge(MEMORY, Bar::AtMost(1.0));
        let short = LOADS.iter().filter(|load| load.bar == 1.0);
        if short.clone().all(|load| self.has(load.name)) {
            let figures: Vec<_> = short.map(|load| cpu_rate_of(load.name)).collect();
            rivals.servers.iter().try_for_each(|it| contest.note_mean(MEAN, &figures, it.name))?;
            rivals.judge(MEAN, Bar::AtLeast(1.5));
        }
        if rivals.servers.len() > 1 {
            rivals.ask(0, &[CHECKSUM.to_owned()], 1, ONE_ROW)?;
        }
        Ok(())
    }
}

/// Servers that get the same queries, and must give the same answers.
struct Rivals<'a> {
    contest: &'a Contest,
    servers: Vec<Instance<'a>>,
}

impl Rivals<'_> {
    /// Each round adds an equal part of the edges.
    fn load(&self, graph: &SocialGraph) -> Result<()> {
        let contest = self.contest;
        let edges = graph.edges.len() as f64;
        self.ask(0, &graph.node_queries(), 1, ONE_ROW)?;
        for round in 0..contest.rounds {
            let queries = graph.edge_queries(round, contest.rounds);
            let edges_per_query = edges / (contest.rounds * queries.len()) as f64;
            for (name, rate) in self.ask(round, &queries, 1, ONE_ROW)? {
                contest.turn(round, name).note(LOADING, Better::Higher, rate * edges_per_query)?;
            }
        }
        for server in &self.servers {
            contest.turn(0, server.name).note(WHOLE, Better::Higher, edges / server.cpu_s()?)?;
        }
        self.judge(LOADING, Bar::AtLeast(0.7));
        self.judge(WHOLE, Bar::AtLeast(0.7));
        Ok(())
    }

    /// Returns the name of each server, and its queries for each CPU-second.
    fn ask(
        &self,
        round: usize,
        queries: &[String],
        connections: usize,
        row_words: usize,
    ) -> Result<Vec<(&str, f64)>> {
        let traffic = Traffic { connections, pipeline: 1 };
        let mut batch = batch_of(queries);
        let mut rates = Vec::new();
        let mut first = None;
        for server in self.servers.iter().cycle().skip(round).take(self.servers.len()) {
            let rate = server.measure(traffic, &mut batch, &|| Ok(()))?;
            rates.push((server.name, rate));
            let replies = (0..queries.len()).map(|query| batch.reply(query));
            // Only the sum is certain: either of two equal MERGEs may come first.
            let edges: u64 = replies.clone().filter_map(new_edges).sum();
            let rows: Vec<_> = replies.map(|reply| sorted_rows(reply, row_words)).collect();
            let (first_rows, first_edges) = first.get_or_insert_with(|| (rows.clone(), edges));
            for ((query, found), expected) in queries.iter().zip(rows).zip(first_rows) {
                let what = format!("the answer of {} to {query:.200}", server.name);
                expect(&what, found.as_bytes(), expected.as_bytes())?;
            }
            if edges != *first_edges {
                return Err(wrong_answer(format!("{edges} new edges, and not {first_edges}")));
            }
        }
        Ok(rates)
    }

    /// The samples after the loads take the place of rounds.
    fn note_memory(&self, sample: usize) -> Result<()> {
        self.servers.iter().try_for_each(|server| {
            let resident = mib(server.process.usage()?.resident_bytes);
            self.contest.turn(sample, server.name).note(MEMORY, Better::Lower, resident)
        })
    }

    fn judge(&self, figure: &str, bar: Bar) {
        if self.servers.iter().any(|server| server.name == FALKORDB) {
            self.contest.judge(figure, Some(FALKORDB), bar);
        }
    }
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
