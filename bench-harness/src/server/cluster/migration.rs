//! Moves slots back and forth between two shards, while clients send requests at a fixed rate.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use ferrokit_engine::{Env, Result};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::shards::{SHARDS, Shards, slots_of, strings_in};
use crate::contest::{Better, Contest, Turn, joined};
use crate::server::Stop;
use crate::server::client::{Schedule, latency_histogram};
use crate::server::control::{Control, field_of};
use crate::server::testbed::{Instance, Strings, Testbed, Verb};

const VALUE_BYTES: usize = 1024;
const MOVING_KEYS: usize = 1_000_000_000 / VALUE_BYTES;
const MOVING_SLOTS: Range<usize> = 0..4096;
/// The keys that stay with each of the two shards.
const STAYING_KEYS: usize = 10_000;
/// Two clients use the moving keys, and two the other keys of each shard.
const CLIENTS: u64 = 6;
const REQUESTS_PER_S: f64 = 2400.0;
/// The time in which the clients connect, and the time that they run before the move.
const LEAD: Duration = Duration::from_millis(300);
const BEFORE: Duration = Duration::from_secs(2);
/// The longest time in which both servers may redirect a request to each other.
const REDIRECT_PATIENCE: Duration = Duration::from_secs(10);

/// When a request was due, and how much later its reply came.
type Sample = (Duration, Duration);

struct Data {
    moving: Strings,
    staying: [Strings; 2],
}

pub(super) fn run(testbed: &Testbed) -> Result<()> {
    let contest = &testbed.contest;
    let strings = |slots, keys| strings_in(contest, slots, contest.scaled(keys), VALUE_BYTES);
    let staying = [MOVING_SLOTS.end..slots_of(0, SHARDS).end, slots_of(1, SHARDS)];
    let data = Data {
        moving: strings(MOVING_SLOTS, MOVING_KEYS),
        staying: staying.map(|slots| strings(slots, STAYING_KEYS)),
    };
    let clusters = Shards::form_all(testbed, SHARDS, &[])?;
    for cluster in &clusters {
        data.moving.fill(&cluster.servers[0])?;
        data.staying[0].fill(&cluster.servers[0])?;
        data.staying[1].fill(&cluster.servers[1])?;
        settle(testbed, cluster, &data)?;
    }
    for (round, index) in contest.turns(clusters.len()) {
        let cluster = &clusters[index];
        let observed = move_under_load(contest, &cluster.servers, &data, round)?;
        settle(testbed, cluster, &data)?;
        observed.note(&contest.turn(round, cluster.name))?;
    }
    Ok(())
}

fn settle(testbed: &Testbed, cluster: &Shards<'_>, data: &Data) -> Result<()> {
    for (primary, strings) in cluster.servers.iter().zip(&data.staying) {
        testbed.contest.wait_until("the old owner has deleted the keys", 100, &mut || {
            let info = primary.ask("CLUSTER INFO")?;
            Ok(field_of(&info, "cluster_slots_to_purge").unwrap_or("0") == "0")
        })?;
        primary.await_replica(&strings.key(0))?;
    }
    cluster.await_ready()?;
    testbed.rest(&cluster.servers)
}

fn move_under_load(
    contest: &Contest,
    servers: &[Instance<'_>],
    data: &Data,
    round: usize,
) -> Result<Observed> {
    let source = &servers[round % 2];
    let target = &servers[1 - round % 2];
    let clients = &Clients {
        env: &contest.env,
        stop: &contest.stop,
        seed: contest.seed.wrapping_add(round as u64 * CLIENTS),
        primaries: [servers[0].address, servers[1].address],
        start: contest.now(),
        end: OnceLock::new(),
    };
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for client in 0..CLIENTS {
            let staying = data.staying.get(client as usize % 3);
            let strings = staying.unwrap_or(&data.moving);
            threads.push((staying.is_some(), scope.spawn(move || clients.run(client, strings))));
        }
        let time = contest.sleep(LEAD + BEFORE).and_then(|()| move_slots(contest, source, target));
        clients.end.get_or_init(|| contest.now());
        let mut observed = Observed { time: time?, staying: Vec::new(), moving: Vec::new() };
        for (is_staying, thread) in threads {
            let samples = if is_staying { &mut observed.staying } else { &mut observed.moving };
            samples.extend(source.explain(joined(thread))?);
        }
        data.moving.confirm(target)?;
        Ok(observed)
    })
}

/// Returns the time from the command until the target owns the slots.
fn move_slots(
    contest: &Contest,
    source: &Instance<'_>,
    target: &Instance<'_>,
) -> Result<Range<Duration>> {
    let id = target.ask("CLUSTER MYID")?;
    let last = MOVING_SLOTS.end - 1;
    let has_all =
        |run: &str| run.strip_prefix("0-").and_then(|end| end.parse::<usize>().ok()) >= Some(last);
    let begin = contest.now();
    source.ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {last} NODE {id}"))?;
    contest.wait_until("the slots have moved", 50, &mut || {
        source.check_alive()?;
        let nodes = target.ask("CLUSTER NODES")?;
        Ok(nodes.lines().any(|line| line.starts_with(&id) && line.split(' ').any(has_all)))
    })?;
    Ok(begin..contest.now())
}

/// What the clients of a move share. Each has one request in flight, and follows redirections.
struct Clients<'a> {
    env: &'a Env,
    stop: &'a Stop,
    seed: u64,
    primaries: [SocketAddr; 2],
    start: Duration,
    /// A client that is behind at this time still sends the requests that were due.
    end: OnceLock<Duration>,
}

impl Clients<'_> {
    /// Sends half GET and half SET. A request that waits for the one before counts that time too.
    fn run(&self, client: u64, strings: &Strings) -> Result<Vec<Sample>> {
        let now = || self.env.clock.monotonic();
        let interval_ns = 1e9 / REQUESTS_PER_S;
        let schedule = Schedule { start: self.start, interval_ns, client, clients: CLIENTS };
        let mut rng = SmallRng::seed_from_u64(self.seed.wrapping_add(client));
        let mut owner = Control::open(self.primaries[0])?;
        let mut other = Control::open(self.primaries[1])?;
        let mut samples = Vec::new();
        loop {
            let due = schedule.begin(samples.len() as u64);
            if self.end.get().is_some_and(|end| due > *end) {
                return Ok(samples);
            }
            let verb = if rng.random() { Verb::Get } else { Verb::Set };
            let index = rng.random_range(0..strings.count());
            #[expect(
                clippy::disallowed_methods,
                reason = "a timer's thread would add to the latency"
            )]
            std::thread::sleep(due.saturating_sub(now()));
            self.stop.check()?;
            let mut first_redirect = None;
            while let Err(error) = strings.call(&mut owner, verb, index) {
                let deadline = *first_redirect.get_or_insert_with(now) + REDIRECT_PATIENCE;
                if !error.to_string().contains("\"MOVED ") || now() > deadline {
                    return Err(error);
                }
                std::mem::swap(&mut owner, &mut other);
            }
            samples.push((due, now().saturating_sub(due)));
        }
    }
}

/// A move, and what the clients of both kinds of keys have seen of it.
struct Observed {
    time: Range<Duration>,
    staying: Vec<Sample>,
    moving: Vec<Sample>,
}

impl Observed {
    fn note(&self, turn: &Turn<'_>) -> Result<()> {
        let Range { start, end } = self.time;
        let before = quantile_ms(&self.staying, start - BEFORE..start, 0.99)?;
        let during = quantile_ms(&self.staying, start..end, 0.99)?;
        let longest = quantile_ms(&self.moving, start - BEFORE..Duration::MAX, 1.0)?;
        turn.note("the move, seconds", Better::Lower, (end - start).as_secs_f64())?;
        turn.note("p99 of the other clients before it, ms", Better::Lower, before)?;
        turn.note("p99 of the other clients during it, ms", Better::Lower, during)?;
        turn.note("p99 during it over p99 before it", Better::Unranked, during / before)?;
        turn.note("longest wait of a client of the moving slots, ms", Better::Lower, longest)
    }
}

/// A quantile of the waits of the requests that were due in `time`.
fn quantile_ms(samples: &[Sample], time: Range<Duration>, quantile: f64) -> Result<f64> {
    let mut waits_ns = latency_histogram()?;
    for (_, wait) in samples.iter().filter(|(due, _)| time.contains(due)) {
        waits_ns.saturating_record(wait.as_nanos() as u64);
    }
    Ok(waits_ns.value_at_quantile(quantile) as f64 / 1e6)
}
