//! The cost law for what no command waits for: an idle server, a restart, and the background jobs.
//!
//! The store has many times its memory on disk, and much of that expires tomorrow. Each job has a little
//! work, and may read the device only in proportion to that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::keyspaces::OWNERS;
use ferrokit_server::Server;
use ferrokit_storage::sim::SimMachine;

use super::connection::Connection;
use super::machine::{self, StoppedWallClock, hash};
use super::meter::Counters;
use crate::support::{Client, await_housekeeping, info_field, until};

const STRINGS: usize = 6000;
const HASHES: usize = 600;
/// The keys that a job has to work on.
const TOUCHED: usize = 5;
/// A pass over the store takes more than twice as many.
const READS_MAX: u64 = 30 * TOUCHED as u64;
/// A restart may also fill the memory.
const LOADED_PAGES_MAX: u64 = 64;
/// When a store first grows after a restart, hybridlog measures its garbage by a sample.
const SURVEY_READS_MAX: u64 = 512;
/// A pass over the hashes or the deadlines takes more than twice as many.
const SWEEP_STEPS_MAX: u64 = 16;
/// While a feed has deadlines, its task looks at its progress once a second.
const IDLE_BYTES_MAX: u64 = 64;

struct Bench {
    client: Client,
    server: Server,
    machine: SimMachine,
    clock: Arc<StoppedWallClock>,
    counters: Arc<Counters>,
}

impl Bench {
    fn start(url: &str, machine: SimMachine) -> Self {
        let counters = Arc::<Counters>::default();
        let clock = Arc::<StoppedWallClock>::default();
        let host = machine::host(&machine, Arc::clone(&clock), Arc::default());
        let server = machine::start(&host, url, &[], Arc::clone(&counters));
        Self { client: Client::connect(server.port()), server, machine, clock, counters }
    }

    fn load(&self, count: usize, line: impl Fn(usize) -> String) {
        let lines: Vec<_> = (0..count).map(line).collect();
        let mut connection = Connection::to(self.server.port());
        lines.chunks(200).for_each(|lines| _ = connection.ask(&lines.join("\n")));
    }

    /// The reads of the device, the steps of sweeps, and the bytes that the engine has lent so far.
    fn counts(&self) -> [u64; 3] {
        let Counters { sweep_steps, read_bytes, .. } = &*self.counters;
        let reads = self.machine.read_count();
        [reads, sweep_steps.load(Ordering::Relaxed), read_bytes.load(Ordering::Relaxed)]
    }

    /// Fails unless a whole round of the periodic jobs comes to do nothing.
    fn await_rest(&mut self) -> [u64; 3] {
        until("the idle server leaves its engine alone", || {
            let before = self.counts();
            await_housekeeping(&mut self.client);
            let after = self.counts();
            after[..2] == before[..2] && after[2] - before[2] <= IDLE_BYTES_MAX
        });
        self.counts()
    }

    /// `is_done` must not do the job's work.
    fn check_job(
        &mut self,
        job: &str,
        begin: impl FnOnce(&mut Self),
        is_done: impl Fn(&mut Self) -> bool,
    ) {
        let before = self.counts();
        assert!(!is_done(self), "{job} has nothing to do");
        begin(self);
        until(job, || is_done(self));
        let after = self.await_rest();
        let reads = after[0] - before[0];
        let steps = after[1] - before[1];
        println!("{job}: {reads} reads, {steps} steps of sweeps");
        assert!(reads <= READS_MAX && steps <= SWEEP_STEPS_MAX, "{job} costs too much");
    }

    fn pass_a_minute(&mut self) {
        self.clock.skip(60_000);
    }

    fn entries_in(&self, keyspace: KeyspaceId) -> u64 {
        self.server.engine().keyspace_len(keyspace).wait().unwrap().entries
    }
}

/// A kilobyte that compresses to no less than half.
fn noise(seed: usize) -> String {
    (0..64).map(|part| format!("{:016x}", hash((seed, part)))).collect()
}

fn check(url: &str) {
    let mut bench = Bench::start(url, SimMachine::new(1));
    bench.client.check("CDC.CREATE feed PREFIX fed:", "+OK\r\n");
    bench.load(TOUCHED, |number| format!("SET soon:{number} 1 EX 60"));
    bench.load(TOUCHED, |number| format!("HSETEX fed:hash:{number} EX 120 FIELDS 1 field 1"));
    bench.load(TOUCHED, |number| format!("SET fed:soon:{number} 1 EX 180"));
    bench.load(8 * TOUCHED, |number| format!("RPUSH list {}", noise(number)));
    bench.load(HASHES, |number| format!("HSETEX hash:{number} EX 86400 FIELDS 1 field 1"));
    bench.load(HASHES, |number| format!("SET fed:{number} 1 EX 86400"));
    bench.load(STRINGS, |number| format!("SET string:{number} {} EX 86400", noise(number)));
    bench.await_rest();
    bench.server.shutdown().unwrap();

    let reads_before = bench.machine.read_count();
    let mut bench = Bench::start(url, bench.machine);
    let [reads, steps, _] = bench.await_rest();
    println!("a restart: {} reads, {steps} steps of sweeps", reads - reads_before);
    assert!(reads - reads_before <= LOADED_PAGES_MAX + READS_MAX && steps <= SWEEP_STEPS_MAX);

    bench.client.check("SELECT 5", "+OK\r\n");
    bench.client.check("SET cached 1", "+OK\r\n");
    let flush = |bench: &mut Bench| bench.client.check("FLUSHDB", "+OK\r\n");
    bench.check_job("a flush", flush, |bench| bench.client.ask("DBSIZE").integer() == 0);
    bench.client.check("SELECT 0", "+OK\r\n");

    let [before, ..] = bench.counts();
    bench.load(STRINGS / 50, |number| format!("SET new:{number} {}", noise(number)));
    let [after, ..] = bench.await_rest();
    assert!(after - before <= SURVEY_READS_MAX + READS_MAX, "{} reads", after - before);

    bench.check_job("the expiry of keys", Bench::pass_a_minute, |bench| {
        info_field(&mut bench.client, "expired_keys") == TOUCHED.to_string()
    });
    for job in ["the expiry of fields", "the expiry of captured keys"] {
        let entries = bench.client.ask("XLEN feed").integer() + TOUCHED as i64;
        let is_done = |bench: &mut Bench| bench.client.ask("XLEN feed").integer() >= entries;
        bench.check_job(job, Bench::pass_a_minute, is_done);
    }
    let owners = bench.entries_in(OWNERS);
    let replace = |bench: &mut Bench| bench.client.check("SET list 1", "+OK\r\n");
    bench.check_job("reclaiming", replace, |bench| bench.entries_in(OWNERS) < owners);
    let rewrite = |bench: &mut Bench| _ = bench.client.ask("BGREWRITEAOF");
    bench.check_job("a checkpoint", rewrite, |bench| {
        info_field(&mut bench.client, "aof_rewrites") == "1"
    });
}

#[test]
fn background_work_costs_what_it_touches_on_hybridlog() {
    check("hybridlog:data?memory=1MiB&page=16KiB&mapped=0");
}

#[test]
fn background_work_costs_what_it_touches_on_lsm() {
    check("lsm:data?memory=2MiB&memtable=256KiB");
}
