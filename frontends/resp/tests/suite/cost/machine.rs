//! A server on a machine that repeats itself: its wall clock stands still, its random numbers are
//! seeded, and its files are in memory.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Clock, Env, Random, UnixMillis};
use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::SimMachine;
use ferrokit_storage::{Host, ThreadBackground};

use super::meter::{Counters, Meter};

pub(super) struct StoppedWallClock {
    system: Arc<dyn Clock>,
    now: AtomicU64,
}

impl Default for StoppedWallClock {
    fn default() -> Self {
        Self { system: Env::system().clock, now: AtomicU64::new(1_800_000_000_000) }
    }
}

impl StoppedWallClock {
    pub(super) fn skip(&self, millis: u64) {
        self.now.fetch_add(millis, Ordering::Relaxed);
    }
}

impl Clock for StoppedWallClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(self.now.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

/// Random numbers decide which elements share a page. Commands have a sequence of their own, so that
/// the pace of background jobs does not change it.
#[derive(Default)]
pub(super) struct SeededRandom {
    of_commands: AtomicU64,
    of_jobs: AtomicU64,
}

impl SeededRandom {
    pub(super) fn seed_commands(&self, seed: impl Hash) {
        self.of_commands.store(hash(seed), Ordering::Relaxed);
    }
}

impl Random for SeededRandom {
    fn next_u64(&self) -> u64 {
        let thread = std::thread::current();
        let is_command = thread.name().is_some_and(|name| name.starts_with("ferrokit-worker"));
        let counter = if is_command { &self.of_commands } else { &self.of_jobs };
        hash(counter.fetch_add(1, Ordering::Relaxed))
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub(super) fn host(
    machine: &SimMachine,
    clock: Arc<StoppedWallClock>,
    random: Arc<SeededRandom>,
) -> Host {
    let env = Env { clock, random, ..Env::system() };
    let background = Arc::new(ThreadBackground::new(&env));
    Host { env, fs: machine.host().fs, background }
}

pub(super) fn start(
    host: &Host,
    engine: &str,
    further: &[(&str, &str)],
    counters: Arc<Counters>,
) -> Server {
    let mut config = Config::default();
    let settings = [
        ("port", "0"),
        ("engine", engine),
        ("workers", "1"),
        ("appendfsync", "no"),
        ("enable-debug-command", "yes"),
    ];
    for (name, value) in settings.iter().chain(further) {
        config.set(name, value).unwrap();
    }
    Server::start_wrapped(host, &config, |inner| Arc::new(Meter { inner, counters })).unwrap()
}
