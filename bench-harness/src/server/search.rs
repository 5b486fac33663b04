//! `ferrokit-bench search`: FT.HYBRID beside its two queries, and the wait for an index after
//! `kill -9`. `docs/benchmarks/modules.md` describes the data.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::Result;
use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::index::sample;
use rand_distr::Zipf;

use super::testbed::{Batch, ENGINE, Instance, Testbed, TestbedArgs, Traffic};
use crate::contest::{Better, Contest, failure, only_with};

const VOCABULARY: f64 = 50_000.0;
const WORDS_OF_TEXT: usize = 20;
const DIMENSIONS: usize = 128;
const QUERIES: usize = 2000;
/// The results that each of the two queries contributes.
const WINDOW: usize = 20;
/// The names, and their arguments before the window.
const FUSIONS: [(&str, &str); 2] = [("RRF", "2"), ("LINEAR", "6 ALPHA 0.5 BETA 0.5")];
const TRAFFIC: Traffic = Traffic::single(500);

#[derive(Debug, Args)]
pub(crate) struct SearchArgs {
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "hybrid,restart")]
    parts: Vec<Part>,
    /// The documents of hybrid [default: 50000].
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    vectors: Option<u32>,
    /// The documents of restart [default: 1000000].
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    documents: Option<u32>,
    /// The pause before each round of restart [default: 15].
    #[arg(long, value_name = "SECONDS")]
    rest: Option<u16>,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The CPU time of FT.HYBRID, and of its two queries.
    Hybrid,
    /// The time from the first GET after kill -9 until the first right query.
    Restart,
}

impl SearchArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let has = |part| self.parts.contains(&part);
        only_with("--vectors", self.vectors.is_some(), "hybrid", has(Part::Hybrid))?;
        only_with("--documents", self.documents.is_some(), "restart", has(Part::Restart))?;
        only_with("--rest", self.rest.is_some(), "restart", has(Part::Restart))?;
        let vectors = self.vectors.unwrap_or(50_000) as usize;
        let documents = self.documents.unwrap_or(1_000_000) as usize;
        let rest = Duration::from_secs(self.rest.unwrap_or(15).into());
        let benchmark = format!("search, {vectors} vectors, {documents} documents, rest {rest:?}");
        let testbed = &Testbed::new(&self.testbed, &benchmark, &[], ENGINE)?;
        let contest = &testbed.contest;
        self.parts.iter().try_for_each(|part| {
            contest.part(&|| match part {
                Part::Hybrid => hybrid(testbed, contest.scaled(vectors)),
                Part::Restart => restart(testbed, contest.scaled(documents), rest),
            })
        })
    }
}

fn text(rng: &mut SmallRng) -> Result<Vec<u8>> {
    let ranks = Zipf::new(VOCABULARY, 1.0).map_err(|error| failure(error.to_string()))?;
    let words = [(); WORDS_OF_TEXT].map(|()| format!("word{}", rng.sample(ranks) as u32));
    Ok(words.join(" ").into_bytes())
}

fn vector(rng: &mut SmallRng) -> Vec<u8> {
    (0..DIMENSIONS).flat_map(|_| rng.random::<f32>().to_le_bytes()).collect()
}

fn hybrid(testbed: &Testbed, count: usize) -> Result<()> {
    let contest = &testbed.contest;
    let rng = &mut contest.rng();
    let mut documents = Batch::default();
    for number in 0..count {
        documents.push(
            &format!("HSET {number} text ? vector ?"),
            &[&text(rng)?, &vector(rng)],
            b"2",
        );
    }
    let mut servers = Vec::new();
    for program in &testbed.programs {
        let server = testbed.start(program, &[])?;
        let field = format!("VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE");
        server.ask(&format!("FT.CREATE index SCHEMA text TEXT vector {field}"))?;
        server.time(TRAFFIC, &mut documents)?;
        let is_linked = &mut || Ok(server.ask("FT.INFO index")?.contains("vector_backlog 0"));
        contest.wait_until("the graph is linked", 50, is_linked)?;
        server.rest()?;
        servers.push(server);
    }
    let [mut texts, mut vectors, mut fused @ ..] = queries(contest.scaled(QUERIES), rng);
    for (round, index) in contest.turns(servers.len()) {
        let turn = contest.turn(round, servers[index].name);
        let measure = |query: &str, batch: &mut Batch| -> Result<f64> {
            let micros = 1e6 / servers[index].measure(TRAFFIC, batch, &|| Ok(()))?;
            turn.note(&format!("{query}, µs of CPU"), Better::Lower, micros)?;
            Ok(micros)
        };
        let of_text = measure("the query of the text", &mut texts)?;
        let of_vector = measure("the query of the vector", &mut vectors)?;
        for ((fusion, _), batch) in FUSIONS.iter().zip(&mut fused) {
            let query = format!("FT.HYBRID with {fusion}");
            let ratio = measure(&query, batch)? / (of_text + of_vector);
            turn.note(&format!("{query}, over the sum of its queries"), Better::Lower, ratio)?;
        }
    }
    Ok(())
}

/// The same questions for the text, for the vector, and for each fusion.
fn queries(count: usize, rng: &mut SmallRng) -> [Batch; 4] {
    let mut batches: [Batch; 4] = Default::default();
    let [texts, vectors, fused @ ..] = &mut batches;
    let page = format!("NOCONTENT LIMIT 0 {WINDOW} DIALECT 2");
    let nearest = format!("*=>[KNN {WINDOW} @vector $v]");
    for _ in 0..count {
        // Of the thousand most frequent words, without the first ten.
        let words: Vec<_> =
            sample(rng, 990, 3).iter().map(|it| format!("word{}", it + 11)).collect();
        let words = words.join("|");
        let near = vector(rng);
        texts.push_query(&format!("FT.SEARCH index {words} WITHSCORES {page}"), &[]);
        let search = format!("FT.SEARCH index ? PARAMS 2 v ? {page}");
        vectors.push_query(&search, &[nearest.as_bytes(), &near]);
        for ((fusion, arguments), batch) in FUSIONS.iter().zip(fused.iter_mut()) {
            let both = format!("SEARCH {words} VSIM @vector $v KNN 2 K {WINDOW}");
            let combine = format!("COMBINE {fusion} {arguments} WINDOW {WINDOW}");
            batch.push_query(&format!("FT.HYBRID index {both} {combine} PARAMS 2 v ?"), &[&near]);
        }
    }
    batches
}

fn restart(testbed: &Testbed, count: usize, rest: Duration) -> Result<()> {
    let contest = &testbed.contest;
    let mut servers = Vec::new();
    for program in &testbed.programs {
        let mut server = testbed.start(program, &[])?;
        let mut rng = contest.rng();
        server.ask("FT.CREATE index SCHEMA text TEXT tag TAG number NUMERIC")?;
        write(&server, (0..count).collect(), "first", &mut rng)?;
        let delay = delay_after_kill(contest, &mut server, "*", count)?;
        let figure = "the wait after a kill that ends the loading, s";
        contest.turn(0, server.name).note(figure, Better::Lower, delay)?;
        servers.push((server, rng));
    }
    let changed = count.div_ceil(100);
    for (round, index) in contest.turns(servers.len()) {
        let (server, rng) = &mut servers[index];
        contest.sleep(rest)?;
        let tag = format!("round{round}");
        write(server, sample(rng, count, changed).into_vec(), &tag, rng)?;
        let delay = delay_after_kill(contest, server, &format!("@tag:{{{tag}}}"), changed)?;
        let figure = "the wait after a kill that follows a change of 1 %, s";
        contest.turn(round, server.name).note(figure, Better::Lower, delay)?;
    }
    Ok(())
}

fn write(server: &Instance<'_>, numbers: Vec<usize>, tag: &str, rng: &mut SmallRng) -> Result<()> {
    let mut batch = Batch::default();
    for number in numbers {
        batch
            .push_query(&format!("HSET {number} text ? tag {tag} number {number}"), &[&text(rng)?]);
    }
    server.time(TRAFFIC, &mut batch).map(drop)
}

/// The seconds from the first answer to GET until the right answer to a query.
fn delay_after_kill(
    contest: &Contest,
    server: &mut Instance<'_>,
    query: &str,
    matches: usize,
) -> Result<f64> {
    server.process.respawn()?;
    let await_reply = |command: &str, reply: &str| {
        contest.wait_until(&format!("{command} gives {reply}"), 5, &mut || {
            server.check_alive()?;
            Ok(server.ask(command).is_ok_and(|it| it == reply))
        })
    };
    await_reply("GET absent", "(nil)")?;
    let begin = contest.now();
    await_reply(&format!("FT.SEARCH index {query} LIMIT 0 0 TIMEOUT 0"), &matches.to_string())?;
    Ok(contest.seconds_since(begin))
}
