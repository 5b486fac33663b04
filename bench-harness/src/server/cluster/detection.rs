//! How soon a cluster replaces a dead primary, and what its failure detection costs at rest.

use std::time::Duration;

use ferrokit_engine::Result;

use super::shards::{SHARDS, Shards, slots_of, strings_in};
use crate::contest::{Better, failure};
use crate::dataset::mix;
use crate::server::testbed::{Testbed, Verb, cpu_s};

const NODE_TIMEOUT_MS: u64 = 3000;
/// The keys that must survive a failover, and the length of their values.
const KEYS: usize = 100;
const VALUE_BYTES: usize = 100;

pub(super) fn failover(testbed: &Testbed) -> Result<()> {
    let contest = &testbed.contest;
    let options = ["--cluster-node-timeout", &NODE_TIMEOUT_MS.to_string()];
    let mut clusters = Shards::form_all(testbed, SHARDS, &options)?;
    for (round, index) in contest.turns(clusters.len()) {
        let cluster = &mut clusters[index];
        let shard = round % SHARDS;
        let primary = &cluster.servers[shard];
        let replica = &cluster.servers[SHARDS + shard];
        let strings = strings_in(contest, slots_of(shard, SHARDS), KEYS, VALUE_BYTES);
        strings.fill(primary)?;
        primary.await_replica(&strings.key(0))?;
        // The kill can meet any point between two heartbeats.
        let pause_ms = mix(contest.seed ^ round as u64) % (NODE_TIMEOUT_MS / 2);
        contest.sleep(Duration::from_millis(pause_ms))?;

        let mut control = replica.control()?;
        let begin = contest.now();
        primary.process.kill_group();
        contest.wait_until("the replica takes a write", 5, &mut || {
            replica.check_alive()?;
            Ok(strings.call(&mut control, Verb::Set, 0).is_ok())
        })?;
        let seconds = contest.seconds_since(begin);

        cluster.servers[shard].process.respawn()?;
        cluster.servers[shard].await_start()?;
        cluster.servers.swap(shard, SHARDS + shard);
        cluster.await_ready()?;
        strings.confirm(&cluster.servers[shard])?;
        let figure = "from kill -9 of a primary to the next write, seconds";
        contest.turn(round, cluster.name).note(figure, Better::Lower, seconds)?;
    }
    Ok(())
}

/// All clusters are measured at the same time. They leave the cores almost free.
pub(super) fn idle(testbed: &Testbed, shards: usize, time: Duration) -> Result<()> {
    let contest = &testbed.contest;
    let clusters = Shards::form_all(testbed, shards, &[])?;
    let figure = format!("an idle cluster of {} servers, CPU ms a second", 2 * shards);
    // The news of the forming must go round first.
    contest.sleep(time / 4)?;
    for round in 0..contest.rounds {
        let mut starts = Vec::new();
        for cluster in &clusters {
            starts.push((cpu_s(&cluster.servers)?, contest.now()));
        }
        contest.sleep(time)?;
        for (cluster, (before, begin)) in clusters.iter().zip(starts) {
            let cores = (cpu_s(&cluster.servers)? - before) / contest.seconds_since(begin);
            contest.turn(round, cluster.name).note(&figure, Better::Lower, 1e3 * cores)?;
        }
    }
    for cluster in &clusters {
        if !cluster.is_ready()? {
            return Err(failure(format!("the idle cluster of {} has fallen apart", cluster.name)));
        }
    }
    Ok(())
}
