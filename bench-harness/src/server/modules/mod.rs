//! `ferrokit-bench modules`: JSON, search, vectors, time series and sketches, beside their peers.
//!
//! Each subject has a server of its own for all rounds of a part. `docs/benchmarks/modules.md`
//! describes the data.

mod corpus;
mod documents;
mod embeddings;
mod indexed_hset;
mod series;
mod sketches;
mod sqlite;
mod text;
mod vectors;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::Result;

use super::control::parse_number;
use super::testbed::{Testbed, TestbedArgs, Traffic};

#[derive(Debug, Args)]
pub(crate) struct ModuleArgs {
    /// What to measure.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "json,vectors,text,indexed-hset,timeseries,probabilistic"
    )]
    parts: Vec<Part>,
    /// The engine of ferrokit. Its path is relative to each server's directory.
    #[arg(long, value_name = "URL", default_value = "hybridlog:./db?memory=2GiB")]
    engine: String,
    /// Connections of each load.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=500))]
    connections: u16,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=1024))]
    pipeline: u16,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Part {
    /// JSON.SET and JSON.GET of one field, beside the peer kvrocks and beside hashes.
    Json,
    /// Inserts, queries and recall of vector sets and indexes, beside the peer redis.
    Vectors,
    /// The best ten texts by BM25, beside the peer sqlite, which runs in python3.
    Text,
    /// HSET with and without an index.
    IndexedHset,
    /// TS.ADD beside SET, and the size of a sample.
    Timeseries,
    /// Bloom filters and t-digests, beside the peer kvrocks and beside SET and GET.
    Probabilistic,
}

impl ModuleArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let Self { connections, pipeline, .. } = *self;
        let benchmark = format!("modules, {connections} connections, pipeline {pipeline}");
        let peers = ["kvrocks", "redis", sqlite::NAME];
        let testbed = Testbed::new(&self.testbed, &benchmark, &peers, &self.engine)?;
        let traffic = Traffic { connections: connections.into(), pipeline: pipeline.into() };
        for part in &self.parts {
            let run = match part {
                Part::Json => documents::run,
                Part::Vectors => vectors::run,
                Part::Text => text::run,
                Part::IndexedHset => indexed_hset::run,
                Part::Timeseries => series::run,
                Part::Probabilistic => sketches::run,
            };
            testbed.contest.part(&|| run(&testbed, traffic))?;
        }
        Ok(())
    }
}

/// The numbers in the reply to a search. A key counts as the number after its prefix.
fn numbers_of(reply: &[u8], prefix: &str) -> Result<Vec<usize>> {
    let number = |word: &str| Ok(parse_number(word.strip_prefix(prefix).unwrap_or(word))? as usize);
    String::from_utf8_lossy(reply).split_whitespace().map(number).collect()
}
