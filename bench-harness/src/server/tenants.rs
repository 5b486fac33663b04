//! `ferrokit-bench tenants`: what a quota, an idle tenant and a busy neighbour cost.
//! `docs/benchmarks/tenants.md` describes the method.

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use ferrokit_engine::{Error, Result};

use super::client::Pace;
use super::loads::LIMITER;
use super::locate::BASELINE;
use super::raw::take_idle_priority;
use super::testbed::{Access, Batch, ENGINE, Instance, Testbed, TestbedArgs, Traffic};
use crate::contest::{Better, Contest, cpu_rate_of, joined, only_with};
use crate::ratio::median;

const KEYS: usize = 100_000;
const REQUESTS: usize = 100_000;
const VALUE: &[u8] = &[b'v'; 100];
/// The names, the commands, and what their `?` stands for.
const LOADS: [(&str, &str, &[u8]); 14] = [
    ("SET", "SET k:# ?", VALUE),
    ("GET", "GET k:#", b""),
    ("SET EX", "SET e:# ? EX 3600", VALUE),
    ("INCR", "INCR n:#", b""),
    ("MSET", "MSET a:# ? b:# ? c:# ? d:# ?", VALUE),
    ("LPUSH", "LPUSH queue ?", VALUE),
    ("RPOP", "RPOP queue", b""),
    ("HSET", "HSET h:# name ? seen #", &[b'v'; 20]),
    ("HGETALL", "HGETALL h:#", b""),
    ("SADD", "SADD set m:#", b""),
    ("ZADD", "ZADD board # m:#", b""),
    ("ZRANGE", "ZRANGE board 100 109", b""),
    ("XADD", "XADD events MAXLEN ~ 10000 * body ?", VALUE),
    ("EVAL", "EVAL ? 2 l:# s:#", LIMITER.as_bytes()),
];
const IDLE_MILLIS: usize = 10_000;
const BUSY: Traffic = Traffic { connections: 500, pipeline: 16 };
const QUIET_GETS: usize = 20_000;
/// Fewer, because each waits behind the whole load.
const BUSY_GETS: usize = 300;

#[derive(Debug, Args)]
pub(crate) struct TenantArgs {
    /// What to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "loads,idle,neighbour")]
    parts: Vec<Part>,
    /// The tenants of idle [default: 10000].
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    tenants: Option<u32>,
    #[command(flatten)]
    testbed: TestbedArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// 14 commands without tenants and as a tenant with quotas. The baseline has no tenants, and is
    /// the same build by default. Only this part has one.
    Loads,
    /// The memory and the CPU time of tenants that sleep.
    Idle,
    /// The latency of a quiet tenant beside a busy one.
    Neighbour,
}

impl TenantArgs {
    pub(crate) fn run(&self) -> Result<()> {
        let has = |part| self.parts.contains(&part);
        let has_baseline = self.testbed.programs.baseline_server.is_some();
        only_with("--baseline-server", has_baseline, "loads", has(Part::Loads))?;
        only_with("--tenants", self.tenants.is_some(), "idle", has(Part::Idle))?;
        let testbed = &Testbed::new(&self.testbed, "tenants", &[], ENGINE)?;
        let contest = &testbed.contest;
        let tenants = contest.scaled(self.tenants.unwrap_or(10_000) as usize);
        self.parts.iter().try_for_each(|part| {
            contest.part(&|| match part {
                Part::Loads => loads(testbed),
                Part::Idle => (0..contest.rounds).try_for_each(|it| idle(testbed, it, tenants)),
                Part::Neighbour => (0..contest.rounds).try_for_each(|it| neighbour(testbed, it)),
            })
        })
    }
}

/// Returns the command that logs its user in.
fn add_tenant(server: &Instance<'_>, name: &str, quotas: &str) -> Result<String> {
    server.ask(format!("TENANT CREATE {name} {quotas}").trim_end())?;
    server.ask(&format!("ACL SETUSER {name} on >secret namespace:{name} ~* &* +@all"))?;
    Ok(format!("AUTH {name} secret"))
}

fn loads(testbed: &Testbed) -> Result<()> {
    let contest = &testbed.contest;
    let mut baseline = testbed.start(testbed.programs.get(1).unwrap_or(testbed.own()), &[])?;
    baseline.name = BASELINE;
    let plain = testbed.start(testbed.own(), &[])?;
    let shared = testbed.start(testbed.own(), &[])?;
    let login = add_tenant(&shared, "shop", "MAXBYTES 100gb MAXOPS 100000000 MAXCLIENTS 500")?;
    // The baseline stands in the rows of both others.
    let rows = ["without tenants", "as a tenant"];
    let mut subjects = [
        (baseline, Access::Plain, &rows[..], contest.rng()),
        (plain, Access::Plain, &rows[..1], contest.rng()),
        (shared, Access::Login(&login), &rows[1..], contest.rng()),
    ];
    let requests = contest.scaled(REQUESTS);
    for (name, command, value) in LOADS {
        for (round, index) in contest.turns(subjects.len()) {
            let (server, access, rows, rng) = &mut subjects[index];
            let mut batch = Batch::random(command, value, contest.scaled(KEYS), requests, rng);
            let mut client = server.connect(Traffic::usual(16), *access)?;
            let before = server.cpu_s()?;
            server.explain(batch.send(&mut client))?;
            let rate = requests as f64 / (server.cpu_s()? - before);
            let turn = contest.turn(round, server.name);
            rows.iter().try_for_each(|row| turn.note_cpu_rate(&format!("{name} {row}"), rate))?;
        }
    }
    for (server, _, rows, _) in subjects {
        for row in rows {
            let figures = LOADS.map(|(name, ..)| cpu_rate_of(&format!("{name} {row}")));
            contest.note_mean(&format!("the geometric mean {row}"), &figures, server.name)?;
        }
    }
    Ok(())
}

struct AtRest {
    allocated_bytes: f64,
    resident_bytes: f64,
    percent_of_core: f64,
}

fn at_rest(contest: &Contest, server: &Instance<'_>) -> Result<AtRest> {
    let time = Duration::from_millis(contest.scaled(IDLE_MILLIS) as u64);
    contest.sleep(time / 2)?;
    let before = server.cpu_s()?;
    contest.sleep(time)?;
    Ok(AtRest {
        percent_of_core: 100.0 * (server.cpu_s()? - before) / time.as_secs_f64(),
        allocated_bytes: server.figure("memory", "allocator_allocated")?,
        resident_bytes: server.figure("memory", "used_memory_rss")?,
    })
}

fn idle(testbed: &Testbed, round: usize, tenants: usize) -> Result<()> {
    let contest = &testbed.contest;
    let server = testbed.start(testbed.own(), &["--tenant-idle-time", "0"])?;
    let before = at_rest(contest, &server)?;
    let mut wakings_ms = Vec::new();
    for number in 0..tenants {
        contest.stop.check()?;
        let login = add_tenant(&server, &format!("t{number}"), "MAXBYTES 1gb")?;
        let mut control = server.control()?;
        let begin = contest.now();
        control.ask(&login)?;
        control.call("SET key ?", &[VALUE])?;
        wakings_ms.push(1000.0 * contest.seconds_since(begin));
    }
    let last = format!("TENANT INFO t{}", tenants - 1);
    contest
        .wait_until("all tenants sleep", 50, &mut || Ok(server.ask(&last)?.contains("asleep")))?;
    let after = at_rest(contest, &server)?;
    let kb_of_each = |bytes: f64| bytes / tenants as f64 / 1000.0;
    let turn = contest.turn(round, server.name);
    for (figure, value) in [
        ("allocated for each, kB", kb_of_each(after.allocated_bytes - before.allocated_bytes)),
        ("resident for each, kB", kb_of_each(after.resident_bytes - before.resident_bytes)),
        ("% of a core with them", after.percent_of_core),
        ("% of a core without them", before.percent_of_core),
        ("a login and a write that wake one, ms", median(&wakings_ms).unwrap_or_default()),
    ] {
        turn.note(&format!("{tenants} idle tenants: {figure}"), Better::Lower, value)?;
    }
    Ok(())
}

fn neighbour(testbed: &Testbed, round: usize) -> Result<()> {
    let contest = &testbed.contest;
    let server = testbed.start(testbed.own(), &["--workers", "1"])?;
    let quiet = add_tenant(&server, "quiet", "")?;
    let busy = add_tenant(&server, "busy", "")?;
    let (alone_ms, _) = probe(contest, &server, &quiet, QUIET_GETS)?;
    let keys = contest.scaled(KEYS);
    let mut sets = Batch::random("SET k:# ?", VALUE, keys, 5 * keys, &mut contest.rng());
    let mut client = server.connect(BUSY, Access::Login(&busy))?;
    let measure = || {
        contest.sleep(Duration::from_secs(1))?;
        let (within_ms, rate_alone) = probe(contest, &server, &busy, BUSY_GETS)?;
        let (beside_ms, rate_beside) = probe(contest, &server, &quiet, QUIET_GETS)?;
        let beside = contest.turn(round, server.name);
        let alone = contest.turn(round, "alone");
        for (turn, p99_ms, rate) in
            [(&beside, beside_ms, rate_beside), (&alone, alone_ms, rate_alone)]
        {
            turn.note("GET of the quiet tenant, p99, ms", Better::Lower, p99_ms)?;
            turn.note("SET of the busy tenant, ops/s", Better::Higher, rate)?;
        }
        beside.note("GET of the busy tenant, p99, ms", Better::Lower, within_ms)
    };
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            // It must not keep the measuring client from a core.
            take_idle_priority().map_err(|error| Error::io("bench.tenants", error))?;
            client.run(&mut sets, Pace::Closed, u64::MAX).map(drop)
        });
        let measured = measure();
        if load.is_finished() {
            server.explain(joined(load))?;
        }
        // The load ends with its server.
        server.process.kill_group();
        measured
    })
}

/// Sends one GET after the other. Returns their p99 in milliseconds, and the commands per second of
/// all other clients meanwhile.
fn probe(contest: &Contest, server: &Instance<'_>, login: &str, gets: usize) -> Result<(f64, f64)> {
    let gets = contest.scaled(gets);
    let mut batch = Batch::random("GET k:#", b"", contest.scaled(KEYS), gets, &mut contest.rng());
    let mut client = server.connect(Traffic::single(1), Access::Login(login))?;
    let commands = || server.figure("stats", "total_commands_processed");
    let begin = contest.now();
    let before = commands()?;
    let timed = server.explain(client.run(&mut batch, Pace::Closed, gets as u64))?;
    let rate = (commands()? - before - gets as f64) / contest.seconds_since(begin);
    Ok((timed.latency_ns.value_at_quantile(0.99) as f64 / 1e6, rate))
}
