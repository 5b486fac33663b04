//! Many connections, most of them idle and some hostile. The honest clients must get correct
//! answers, hardly later than without hostile ones.
//!
//! # Environment
//! - `FERROKIT_SOAK=1`: 10,000 connections, 500 of them hostile, for half a minute, in a release
//!   build; the honest ones' median must stay within four times what it was.
//! - `FERROKIT_CROWD_SECONDS`: how long each phase takes.
//!
//! The median shows whether a worker shares its time. The tail does not: it includes steps that
//! are not interrupted, such as the growth of a large buffer, and follows the machine's cost of
//! page faults.
//!
//! Without `FERROKIT_SOAK` the test runs a few hundred connections briefly. Latencies mean little
//! beside other tests, so only a wrong or missing answer fails it.

#![expect(clippy::unwrap_used, reason = "a test")]

mod honest;
mod hostile;
#[path = "../support/mod.rs"]
mod support;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_testing::{effort, is_soak, variable};
use honest::{Honest, Latencies};
use hostile::{KINDS, harass};
use support::{ChildServer, info_field};

/// The number of clients and the time of each phase.
struct Crowd {
    connections: usize,
    hostile: usize,
    phase: Duration,
    is_soak: bool,
}

impl Crowd {
    fn of_environment() -> Self {
        let is_soak = is_soak();
        let (connections, hostile, secs) =
            if is_soak { (10_000, 500, 20.0) } else { (300, 45, effort(0.4, 2.0)) };
        let phase = Duration::from_secs_f64(variable("FERROKIT_CROWD_SECONDS").unwrap_or(secs));
        Self { connections, hostile, phase, is_soak }
    }
}

/// Descriptors for the clients, which are in this process.
fn raise_descriptors(wanted: usize) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Nofile).maximum;
    let wanted = wanted as u64 + 200;
    assert!(
        maximum.is_none_or(|maximum| maximum >= wanted),
        "the limit of open files is {maximum:?}"
    );
    setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).unwrap();
}

#[test]
fn hostile_clients_hardly_slow_the_others() {
    let crowd = Crowd::of_environment();
    raise_descriptors(crowd.connections);
    // One worker, because the clients need a core, too.
    let server = ChildServer::start(&[
        "--engine",
        "memory:",
        "--workers",
        "1",
        "--maxclients",
        "11000",
        "--maxmemory-clients",
        "512mb",
    ]);
    let mut watcher = server.client();
    let mut rss = || info_field(&mut watcher, "used_memory_rss").parse::<u64>().unwrap();
    let at_first = rss();
    let mut honest = Honest::connect(server.port, crowd.connections - crowd.hostile);
    let each = rss().saturating_sub(at_first) / honest.len() as u64;
    println!("{each} bytes of the server's memory for each idle connection");
    // With few connections the server's fixed memory distorts the mean, so only a soak test checks
    // it.
    assert!(!crowd.is_soak || each < 4 << 10, "{each} bytes for each idle connection");
    // The same number of idle connections instead of hostile ones.
    let idle = Honest::connect(server.port, crowd.hostile);
    // Once to warm up.
    honest.ask_for(crowd.phase / 4);
    let before = honest.ask_for(crowd.phase);
    println!("before:     {before}");
    drop(idle);

    let is_over = AtomicBool::new(false);
    let during = std::thread::scope(|scope| {
        for (index, kind) in KINDS.iter().enumerate() {
            let share =
                crowd.hostile / KINDS.len() + usize::from(index < crowd.hostile % KINDS.len());
            let port = server.port;
            let is_over = &is_over;
            scope.spawn(move || harass(kind, share, port, is_over));
        }
        // The hostile clients are stopped even after a failure, or the test would wait for them
        // forever.
        let stop = Stop(&is_over);
        honest.ask_for(crowd.phase / 4);
        let during = honest.ask_for(crowd.phase);
        drop(stop);
        during
    });
    println!("harassed:   {during}");
    let at_worst = info_field(&mut watcher, "used_memory_peak").parse::<u64>().unwrap();
    println!("the server took {} MiB at most", at_worst >> 20);
    assert!(at_worst < 3 << 30, "{at_worst} bytes");
    let after = honest.ask_for(crowd.phase / 4);
    println!("afterwards: {after}");
    check(&crowd, &before, &during);
}

fn check(crowd: &Crowd, before: &Latencies, during: &Latencies) {
    if crowd.is_soak && !cfg!(debug_assertions) {
        let tail = during.percentile(99.9);
        assert!(tail <= Duration::from_secs(1), "{tail:?} is a standstill");
        let median = during.percentile(50.0);
        let bound = before.percentile(50.0) * 4;
        assert!(median <= bound, "the median of {median:?} is more than {bound:?}");
    }
}

struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
