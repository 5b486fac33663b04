//! The room that metadata takes, and that it does not pile up.

use std::time::Duration;

use ferrokit_engine::{Error, Result};

use super::pair::{LOCAL, LOOPBACK, Pair, SHARED, Setup, VALUE};
use crate::contest::{Bar, Better, failure};
use crate::server::script::Script;
use crate::server::testbed::{Access, Batch, Traffic};
use crate::usage::disk_bytes;

/// With a limit, `used_memory` counts the live entries of the engine.
const COUNTING: [&str; 2] = ["--maxmemory", "100gb"];
const TRAFFIC: Traffic = Traffic::single(500);

/// The command that adds each kind of item, and the bar of its settled bytes.
const KINDS: [(&str, &str, f64); 7] = [
    ("a string", "SET @string:{item} value", 24.0),
    ("a counter", "INCR @counter:{item}", 24.0),
    ("a field of a hash", "HSET @hash:{key} {item} value", 12.0),
    ("a member of a set", "SADD @set:{key} m{item}", 12.0),
    ("a member of a sorted set", "ZADD @zset:{key} {item} m{item}", 12.0),
    ("an element of a list", "RPUSH @list:{key} e{item}", 12.0),
    ("an entry of a stream", "XADD @stream:{key} * field {item}", 12.0),
];
const ITEMS: usize = 20_000;
const ELEMENTS_PER_KEY: usize = 100;

/// Small buffers and files reach their steady size early.
const SMALL_ENGINE: &str =
    "hybridlog:./db?memory=16MiB&segment=1MiB&checkpoint=4MiB&log_segment=1MiB";
const PERIODS: usize = 6;
const PERIOD_SECS: usize = 12;
/// The first third of the periods must outlast the settle time.
const PERIOD_SECS_MIN: usize = 5;
const STEP: Duration = Duration::from_millis(40);
const STEPS_PER_SAMPLE: usize = 6;
const ITEMS_PER_STEP: usize = 20;
const LIVE_ITEMS: usize = 1000;
const SIZES: [&str; 4] = ["shadows", "live kB", "resident kB", "disk kB"];
/// Whatever piles up at a steady rate is 1.67 times as much in the last third as in the second.
const GROWTH_MAX: f64 = 1.25;

pub(super) fn metadata(setup: Setup<'_>) -> Result<()> {
    let contest = &setup.testbed.contest;
    let count = contest.scaled(ITEMS);
    let figure = |kind, state| format!("metadata of {kind}, {state}, bytes");
    for round in 0..contest.rounds {
        let pair = Pair::start(setup, LOOPBACK, &COUNTING)?;
        for (kind, command, _) in KINDS {
            pair.set_settle_time(600_000)?;
            let before = live_bytes(&pair)?;
            fill(&pair, &command.replace('@', LOCAL), count)?;
            let without_metadata = 2.0 * live_bytes(&pair)? - before;
            fill(&pair, &command.replace('@', SHARED), count)?;
            pair.sync()?;
            let unsettled = (resting_bytes(&pair)? - without_metadata) / count as f64;
            pair.settle()?;
            let settled = (resting_bytes(&pair)? - without_metadata) / count as f64;
            if unsettled <= settled + 1.0 {
                return Err(failure("used_memory does not count the shadows"));
            }
            pair.turn(round).note(&figure(kind, "unsettled"), Better::Lower, unsettled)?;
            pair.turn(round).note(&figure(kind, "settled"), Better::Lower, settled)?;
        }
    }
    for (kind, _, bar) in KINDS {
        contest.judge(&figure(kind, "settled"), None, Bar::AtMost(bar));
    }
    Ok(())
}

fn fill(pair: &Pair<'_>, command: &str, count: usize) -> Result<()> {
    let mut batch = Batch::default();
    for item in 0..count {
        let key = (item / ELEMENTS_PER_KEY).to_string();
        batch.push_query(&command.replace("{key}", &key).replace("{item}", &item.to_string()), &[]);
    }
    pair.writer.time(TRAFFIC, &mut batch).map(drop)
}

fn live_bytes(pair: &Pair<'_>) -> Result<f64> {
    pair.writer.figure("memory", "used_memory")
}

fn resting_bytes(pair: &Pair<'_>) -> Result<f64> {
    let is_empty = &mut || pair.writer.shows("regions", "region_log_commits", "0");
    pair.contest.wait_until("the log is empty", 50, is_empty)?;
    pair.contest.wait_until("the size of the store is steady", 0, &mut || {
        let before = live_bytes(pair)?;
        // The entries of an empty log are deleted only after a quiet second.
        pair.contest.sleep(Duration::from_millis(1500))?;
        Ok(live_bytes(pair)? == before)
    })?;
    live_bytes(pair)
}

pub(super) fn levelling(setup: Setup<'_>, engine: Option<&str>) -> Result<()> {
    let contest = &setup.testbed.contest;
    let engine = ["--engine", engine.unwrap_or(SMALL_ENGINE)];
    let arguments = [COUNTING, engine, ["--enable-debug-command", "local"]];
    let growth = |size| format!("{size}, the last third over the second");
    for round in 0..contest.rounds {
        let pair =
            Pair::start(Setup { settle_ms: 2000, ..setup }, LOOPBACK, arguments.as_flattened())?;
        for (size, means) in SIZES.iter().zip(churn(&pair, round)?) {
            let thirds: Vec<f64> = means.chunks(PERIODS / 3).map(|it| it.iter().sum()).collect();
            pair.turn(round).note(&growth(size), Better::Lower, thirds[2] / thirds[1])?;
        }
        contest.wait_until("the regions are equal", 300, &mut || {
            Ok(pair.writer.ask("DEBUG DIGEST")? == pair.peer.ask("DEBUG DIGEST")?)
        })?;
        pair.settle()?;
    }
    SIZES.iter().for_each(|size| contest.judge(&growth(size), None, Bar::AtMost(GROWTH_MAX)));
    Ok(())
}

/// Writes to both regions. Returns for each of `SIZES` its mean in each period.
fn churn(pair: &Pair<'_>, round: usize) -> Result<[Vec<f64>; 4]> {
    let contest = pair.contest;
    let turn = pair.turn(round);
    let period_secs = contest.scaled(PERIOD_SECS).max(PERIOD_SECS_MIN);
    let mut clients = [
        ("writer", pair.writer.connect(TRAFFIC, Access::Plain)?),
        ("peer", pair.peer.connect(TRAFFIC, Access::Plain)?),
    ];
    let mut means: [Vec<f64>; 4] = Default::default();
    let mut step = 0;
    let mut writes = 0;
    let begin = contest.now();
    for until in (1..=PERIODS).map(|period| period * period_secs) {
        let mut samples = Vec::new();
        while samples.is_empty() || contest.seconds_since(begin) < until as f64 {
            let end = contest.now() + STEP;
            for (region, client) in &mut clients {
                let mut batch = renewals(pair, region, step);
                batch.send(client)?;
                writes += batch.len();
            }
            pair.sync()?;
            if step % STEPS_PER_SAMPLE == 0 {
                samples.push(sizes(pair)?);
            }
            step += 1;
            contest.sleep(end.saturating_sub(contest.now()))?;
        }
        turn.note(&format!("until {until} s, writes so far"), Better::Unranked, writes as f64)?;
        for (index, size) in SIZES.iter().enumerate() {
            let mean = samples.iter().map(|it| it[index]).sum::<f64>() / samples.len() as f64;
            turn.note(&format!("until {until} s, {size}"), Better::Lower, mean)?;
            means[index].push(mean);
        }
    }
    Ok(means)
}

/// Adds keys and elements with new names, and removes earlier ones.
fn renewals(pair: &Pair<'_>, region: &str, step: usize) -> Batch {
    let items = pair.contest.scaled(ITEMS_PER_STEP).min(ITEMS_PER_STEP);
    let live = pair.contest.scaled(LIVE_ITEMS);
    let mut batch = Batch::default();
    for number in step * items..(step + 1) * items {
        let new = format!("{region}:{number}");
        let old = format!("{region}:{}", number as i64 - live as i64);
        let commands = format!(
            "SET @string:{new} ?; INCR @counter:{new}; RPUSH @list:{new} a b; \
             DEL @string:{old} @counter:{old} @list:{old}; \
             SET @expiring:{new} ? PX 500; \
             HSET @hash {new} ?; HDEL @hash {old}; \
             SADD @set {new}; SREM @set {old}; \
             ZINCRBY @zset 1 {new}; ZREM @zset {old}; \
             RPUSH @list {new}; LTRIM @list -{live} -1; \
             XADD @stream MAXLEN {live} * field {new}"
        );
        commands.replace('@', SHARED).split("; ").for_each(|it| batch.push_query(it, &[VALUE]));
    }
    batch
}

/// The `SIZES` of one region.
fn sizes(pair: &Pair<'_>) -> Result<[f64; 4]> {
    let on_disk = disk_bytes(pair.writer.process.directory());
    Ok([
        pair.writer.figure("regions", "region_shadow_entries")?,
        live_bytes(pair)? / 1000.0,
        pair.writer.figure("memory", "used_memory_rss")? / 1000.0,
        on_disk.map_err(|error| Error::io("bench.regions", error))? as f64 / 1000.0,
    ])
}
