//! Writes that a feed captures, and the delay until a consumer has them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_engine::{Env, Result, block_on};
use rand::Rng;

use super::Trial;
use crate::contest::{Better, Turn, failure, joined};
use crate::server::client::{Pace, Schedule};
use crate::server::control::{Control, parse_number};
use crate::server::product::Product;
use crate::server::testbed::{Access, Batch, Instance, Traffic};

const KEYS: usize = 100_000;
const REQUESTS: usize = 200_000;
/// After so many passes of the load, a server has touched the memory and the files that it uses again.
const WARM_UP_PASSES: usize = 3;
const VALUE: &[u8] = &[b'v'; 100];
/// The feed is full from the first measured write on.
const ENTRIES_MAX: usize = KEYS;
const DELAY_MILLIS: usize = 3000;
/// The consumer surely waits after this.
const PROBE_PAUSE: Duration = Duration::from_millis(2);

/// A command on a key and a value.
struct Write {
    name: &'static str,
    command: &'static str,
    reply: &'static [u8],
    /// Those of the entry that a client adds for it.
    fields: &'static str,
}

const SET: Write = Write {
    name: "SET",
    command: "SET ? ?",
    reply: b"OK",
    fields: "op u key ? type string after ?",
};
const HSET: Write = Write {
    name: "HSET",
    command: "HSET ? field ?",
    reply: b"0",
    fields: "op u key ? type hash after.field ?",
};

/// The source of the entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Capture {
    None,
    Feed,
    /// The client sends MULTI, the write, XADD and EXEC.
    Client,
}

pub(super) fn run(trial: &Trial<'_>) -> Result<()> {
    let contest = &trial.testbed.contest;
    for write in [&SET, &HSET] {
        if trial.program.product != Product::Ferrokit {
            measure(trial, &trial.turn, write, Capture::Client)?;
            continue;
        }
        let plain =
            contest.turn(trial.turn.round, &format!("{} without a feed", trial.program.name));
        let mut turns = [(&trial.turn, Capture::Feed), (&plain, Capture::None)];
        turns.rotate_left(trial.turn.round % 2);
        turns.into_iter().try_for_each(|(turn, capture)| measure(trial, turn, write, capture))?;
    }
    Ok(())
}

fn measure(trial: &Trial<'_>, turn: &Turn<'_>, write: &Write, capture: Capture) -> Result<()> {
    let Trial { testbed, traffic, .. } = *trial;
    let contest = &testbed.contest;
    let server = testbed.start(trial.program, &[])?;
    let keys = contest.scaled(KEYS);
    let entries_max = contest.scaled(ENTRIES_MAX);
    if capture == Capture::Feed {
        server.ask(&format!("CDC.CREATE feed PREFIX order: MAXLEN {entries_max}"))?;
    }
    let mut fill = Batch::default();
    for number in 0..keys {
        let key = key_of(number);
        let arguments = [key.as_bytes(), VALUE];
        fill.push_query(write.command, &arguments);
        if capture == Capture::Client {
            fill.push_query(&format!("XADD feed * {}", write.fields), &arguments);
        }
    }
    server.send(&mut fill)?;

    let writes = contest.scaled(REQUESTS).next_multiple_of(traffic.wave());
    let mut rng = contest.rng();
    let mut next_pass = || load(trial, write, capture, writes, &mut rng);
    // The four requests of a write must go to one connection.
    let requests_per_write = if capture == Capture::Client { 4 } else { 1 };
    let traffic = Traffic { pipeline: traffic.pipeline * requests_per_write, ..traffic };
    let mut client = server.connect(traffic, Access::Plain)?;
    for _ in 0..WARM_UP_PASSES {
        server.explain(next_pass().send(&mut client))?;
    }
    drop(client);
    server.rest()?;
    let mut batch = next_pass();
    let has_all = || check_entries(&server, capture, keys + (WARM_UP_PASSES + 1) * writes);
    let rate = server.measure(traffic, &mut batch, &has_all)? / requests_per_write as f64;
    turn.note_cpu_rate(&format!("{} with an entry", write.name), rate)?;
    if capture == Capture::Feed && write.name == SET.name {
        measure_delay(trial, &server, batch, writes)?;
    }
    Ok(())
}

fn key_of(number: usize) -> String {
    format!("order:{number:08}")
}

fn load(
    trial: &Trial<'_>,
    write: &Write,
    capture: Capture,
    writes: usize,
    rng: &mut impl Rng,
) -> Batch {
    let contest = &trial.testbed.contest;
    let Write { command, reply, fields, .. } = *write;
    let add = format!("XADD feed MAXLEN ~ {} * {fields}", contest.scaled(ENTRIES_MAX));
    let mut batch = Batch::default();
    for _ in 0..writes {
        let key = key_of(rng.random_range(0..contest.scaled(KEYS)));
        // A value that stays the same would save the log its bytes.
        let mut value = VALUE.to_vec();
        rng.fill(value.as_mut_slice());
        let arguments = [key.as_bytes(), &value];
        if capture == Capture::Client {
            batch.push("MULTI", &[], b"OK");
            batch.push(command, &arguments, b"QUEUED");
            batch.push(&add, &arguments, b"QUEUED");
            batch.push_query("EXEC", &[]);
        } else {
            batch.push(command, &arguments, reply);
        }
    }
    batch
}

fn check_entries(server: &Instance<'_>, capture: Capture, expected: usize) -> Result<()> {
    if capture == Capture::None {
        return Ok(());
    }
    let info = server.ask("XINFO STREAM feed")?;
    let mut words = info.split(' ').skip_while(|word| *word != "entries-added");
    let added = parse_number(words.nth(1).unwrap_or_default())?;
    if added == expected as u64 {
        return Ok(());
    }
    Err(failure(format!("the feed has got {added} entries, and not {expected}")))
}

/// Runs the load at half of its peak. Meanwhile one key of a second feed is written, for which a
/// consumer waits. Both feeds share the relay.
fn measure_delay(
    trial: &Trial<'_>,
    server: &Instance<'_>,
    mut batch: Batch,
    writes: usize,
) -> Result<()> {
    let contest = &trial.testbed.contest;
    server.ask("CDC.CREATE probes PREFIX probe MAXLEN 1000")?;
    let mut client = server.connect(trial.traffic, Access::Plain)?;
    let sending_secs = server.explain(batch.send(&mut client))?;
    // The writers can outrun the relay for a while. This waits until it has caught up.
    let sent_at = contest.env.clock.monotonic();
    server.ask("XLEN feed")?;
    let relaying_secs = contest.env.clock.monotonic().saturating_sub(sent_at).as_secs_f64();
    let peak = writes as f64 / (sending_secs + relaying_secs);
    server.rest()?;
    let controls = [server.control()?, server.control()?];
    let is_over = AtomicBool::new(false);
    let env = &contest.env;
    let probes = std::thread::scope(|scope| {
        let probing = scope.spawn(|| probe(env, controls, &is_over));
        let schedule =
            Schedule { start: contest.now(), interval_ns: 2e9 / peak, client: 0, clients: 1 };
        let operations = (peak / 2000.0 * contest.scaled(DELAY_MILLIS) as f64).ceil() as u64;
        let loaded = client.run(&mut batch, Pace::Open(schedule), operations);
        is_over.store(true, Ordering::Relaxed);
        let probes = joined(probing)?;
        server.explain(loaded).map(|_| probes)
    })?;
    trial.turn.note("half of the peak of SET, ops/s", Better::Higher, peak / 2.0)?;
    note_percentiles(trial, "from a write to its reply", probes.replies)?;
    note_percentiles(trial, "from a write's reply to its consumer", probes.deliveries)
}

fn note_percentiles(trial: &Trial<'_>, name: &str, mut times: Vec<Duration>) -> Result<()> {
    times.sort_unstable();
    for percent in [50, 99] {
        let millis = times[times.len() * percent / 100].as_secs_f64() * 1000.0;
        trial.turn.note(&format!("{name}, p{percent}, ms"), Better::Lower, millis)?;
    }
    Ok(())
}

#[derive(Default)]
struct Probes {
    /// They show how long any request waits under this load.
    replies: Vec<Duration>,
    deliveries: Vec<Duration>,
}

fn probe(
    env: &Env,
    [mut writer, mut consumer]: [Control; 2],
    is_over: &AtomicBool,
) -> Result<Probes> {
    let clock = &env.clock;
    let mut probes = Probes::default();
    let mut last_id = "0".to_owned();
    while probes.deliveries.is_empty() || !is_over.load(Ordering::Relaxed) {
        consumer.send(&format!("XREAD BLOCK 0 STREAMS probes {last_id}"), &[])?;
        block_on(env.timer.sleep(PROBE_PAUSE));
        let sent = clock.monotonic();
        writer.ask("SET probe 1")?;
        let answered = clock.monotonic();
        probes.replies.push(answered.saturating_sub(sent));
        let entry = consumer.receive()?;
        probes.deliveries.push(clock.monotonic().saturating_sub(answered));
        String::from_utf8_lossy(&entry)
            .split(' ')
            .nth(1)
            .unwrap_or_default()
            .clone_into(&mut last_id);
    }
    Ok(probes)
}
