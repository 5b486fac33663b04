//! GET and SET on three shards, for each CPU-second of all six servers.

use ferrokit_engine::Result;

use super::shards::{SHARDS, Shards, slots_of, strings_in};
use crate::contest::{failure, joined};
use crate::server::testbed::{Access, Instance, Strings, Testbed, Traffic, Verb};

const KEYS: usize = 262_144;
const VALUE_BYTES: usize = 100;
const CONNECTIONS_OF_SHARD: usize = 16;
/// The depths of pipelines, each with the requests that a shard gets.
const LOADS: [(usize, usize); 2] = [(1, 40_000), (16, 200_000)];

pub(super) fn run(testbed: &Testbed) -> Result<()> {
    let contest = &testbed.contest;
    let mut clusters = Shards::form_all(testbed, SHARDS, &[])?;
    clusters.push(Shards::standalone(testbed)?);
    let mut all = Vec::new();
    for shards in clusters {
        all.push(Filled::new(testbed, shards)?);
    }
    for (round, index) in contest.turns(all.len()) {
        let filled = &mut all[index];
        let turn = contest.turn(round, filled.shards.name);
        let syncs = filled.full_syncs()?;
        for (verb, name) in Verb::ALL {
            for (pipeline, requests) in LOADS {
                let rate = filled.measure(verb, pipeline, contest.scaled(requests))?;
                turn.note_cpu_rate(&format!("{name}, pipeline {pipeline}"), rate)?;
            }
        }
        if filled.full_syncs()? != syncs {
            return Err(failure("a replica fell behind, and needed a full sync"));
        }
        filled.on_primaries(Strings::confirm)?;
    }
    Ok(())
}

struct Filled<'a> {
    testbed: &'a Testbed,
    shards: Shards<'a>,
    /// The keys of each shard.
    strings: Vec<Strings>,
}

impl<'a> Filled<'a> {
    fn new(testbed: &'a Testbed, shards: Shards<'a>) -> Result<Self> {
        let contest = &testbed.contest;
        let keys = contest.scaled(KEYS / SHARDS);
        let of_shard = |shard| strings_in(contest, slots_of(shard, SHARDS), keys, VALUE_BYTES);
        let filled = Self { testbed, shards, strings: (0..SHARDS).map(of_shard).collect() };
        filled.on_primaries(Strings::fill)?;
        filled.await_replicas()?;
        testbed.rest(&filled.shards.servers)?;
        Ok(filled)
    }

    /// Each shard has a client thread of its own.
    fn measure(&mut self, verb: Verb, pipeline: usize, requests: usize) -> Result<f64> {
        let traffic = Traffic { connections: CONNECTIONS_OF_SHARD, pipeline };
        let servers = &self.shards.servers;
        let mut loads = Vec::new();
        for (strings, primary) in self.strings.iter_mut().zip(servers) {
            loads.push((strings.load(verb, requests), primary.connect(traffic, Access::Plain)?));
        }
        let cpu_s = self.testbed.cost(servers, &mut || {
            std::thread::scope(|scope| {
                let mut threads = Vec::new();
                for (batch, client) in &mut loads {
                    threads.push(scope.spawn(move || batch.send(client)));
                }
                for (thread, primary) in threads.into_iter().zip(servers) {
                    primary.explain(joined(thread))?;
                }
                self.await_replicas()
            })
        })?;
        Ok((SHARDS * requests) as f64 / cpu_s)
    }

    fn on_primaries(&self, work: fn(&Strings, &Instance<'_>) -> Result<()>) -> Result<()> {
        let mut shards = self.strings.iter().zip(&self.shards.servers);
        shards.try_for_each(|(strings, primary)| work(strings, primary))
    }

    fn await_replicas(&self) -> Result<()> {
        self.on_primaries(|strings, primary| primary.await_replica(&strings.key(0)))
    }

    fn full_syncs(&self) -> Result<Vec<String>> {
        self.shards.servers.iter().map(|server| server.info("stats", "sync_full")).collect()
    }
}
