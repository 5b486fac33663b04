//! The cost of a write to a shared key, in the writing server, until all has settled.

use ferrokit_engine::Result;

use super::pair::{LOCAL, LOOPBACK, Pair, SHARED, Setup};
use crate::contest::{Bar, Better, cpu_rate_of};
use crate::server::testbed::Traffic;

pub(super) const SET: &str = "SET @string:# ?";
/// Hashes and sets are single large keys, as in `redis-benchmark`. Each SADD adds a member.
const COMMANDS: [(&str, &str); 4] = [
    ("SET", SET),
    ("INCR", "INCR @counter:#"),
    ("HSET", "HSET @hash field:# ?"),
    ("SADD", "SADD @set #:#"),
];
/// The pipelines, and the requests of a turn.
const LOADS: [(usize, usize); 2] = [(1, 40_000), (16, 150_000)];
const LOCAL_KEYS: &str = "local keys";

pub(super) fn run(setup: Setup<'_>) -> Result<()> {
    let mut pair = Pair::start(setup, LOOPBACK, &[])?;
    let contest = pair.contest;
    let subjects = [(LOCAL_KEYS, LOCAL), (pair.writer.name, SHARED)];
    let mut measure = |command, prefix, (pipeline, requests)| -> Result<(f64, f64)> {
        let requests = contest.scaled(requests);
        let mut batch = pair.load(command, prefix, requests);
        pair.set_settle_time(setup.settle_ms)?;
        let before = pair.writer.cpu_s()?;
        let elapsed_s = pair.writer.time(Traffic::usual(pipeline), &mut batch)?;
        pair.sync()?;
        pair.settle()?;
        let cpu_s = pair.writer.cpu_s()? - before;
        Ok((requests as f64 / cpu_s, requests as f64 / elapsed_s))
    };
    for (name, command) in COMMANDS {
        for (_, prefix) in subjects {
            // Not measured: it creates most keys.
            measure(command, prefix, LOADS[1])?;
        }
        for (pipeline, requests) in LOADS {
            let load = format!("{name} at pipeline {pipeline}");
            for (round, index) in contest.turns(subjects.len()) {
                let (subject, prefix) = subjects[index];
                let (cpu_rate, rate) = measure(command, prefix, (pipeline, requests))?;
                let turn = contest.turn(round, subject);
                turn.note_cpu_rate(&load, cpu_rate)?;
                turn.note(&format!("{load}, ops/s"), Better::Higher, rate)?;
            }
            contest.judge(&cpu_rate_of(&load), Some(LOCAL_KEYS), Bar::AtLeast(0.6));
        }
    }
    Ok(())
}
