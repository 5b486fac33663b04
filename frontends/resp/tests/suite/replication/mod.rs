//! Replicas of ferrokit servers. `scripts/redis-replication` tests with Redis, Valkey and Sentinel.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod chaos;
mod exchange;
mod failover;
mod feeds;
mod following;
mod limits;
pub(crate) mod load;
mod mistakes;
mod pipelines;
mod proxy;
mod random_mistakes;
mod syncing;

use std::sync::Arc;

use ferrokit_engine::Env;
use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Host, IoBackend};
use ferrokit_testing::{Deadline, effort, seed, variable};

use crate::support::{Client, TestClock, Value, info_field};

const HYBRIDLOG: &str = "hybridlog:/data?memory=8MiB&page=64KiB&segment=1MiB&log_segment=256KiB";
const LSM: &str = "lsm:/data?memory=8MiB";

const DASH: &str = "dash:/data";

/// A server with a real clock. Its disk is simulated, unless it has the parameter `dir`.
struct Node {
    machine: SimMachine,
    clock: Arc<TestClock>,
    server: Option<Server>,
    parameters: Vec<(String, String)>,
}

impl Node {
    fn on(engine: &str) -> Self {
        Self::with(engine, &[])
    }

    fn with(engine: &str, parameters: &[(&str, &str)]) -> Self {
        let appendfsync = if engine.contains("/data") { "always" } else { "no" };
        let usual = [
            ("port", "0"),
            ("engine", engine),
            ("workers", "1"),
            ("appendfsync", appendfsync),
            ("enable-debug-command", "yes"),
        ];
        let all = usual.iter().chain(parameters);
        let parameters = all.map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let clock = Arc::new(TestClock::running());
        let mut node = Self { machine: SimMachine::new(1), clock, server: None, parameters };
        node.start();
        node
    }

    fn replica_of(port: u16, engine: &str) -> Self {
        let mut replica = Self::on(engine);
        replica.follow(Some(port));
        replica.wait_for("master_link_status", "up");
        replica
    }

    fn start(&mut self) {
        let mut config = Config::default();
        self.parameters.iter().for_each(|(name, value)| _ = config.set(name, value).unwrap());
        let mut host = Host { env: Env::system(), ..self.machine.threaded_host() };
        if self.parameters.iter().any(|(name, _)| name == "dir") {
            host = Host::system(IoBackend::Auto).unwrap();
        }
        host.env.clock = self.clock.clone();
        self.server = Some(Server::start(&host, &config).unwrap());
    }

    fn crash(&mut self, mode: CrashMode) {
        let after = self.machine.crash(mode);
        // The replicas must not get the orderly end of a server that is dropped.
        self.client().ask("CLIENT KILL TYPE replica");
        self.server = None;
        self.machine = after;
    }

    fn stop(&mut self) {
        self.server.take().unwrap().shutdown().unwrap();
    }

    /// Restarts after a kill. Returns a snapshot of the volume.
    fn snapshot(&mut self) -> SimMachine {
        let snapshot = self.machine.crash(CrashMode::KeepAll);
        self.crash(CrashMode::KeepAll);
        self.start();
        snapshot
    }

    /// Restarts on a copy of a volume that is not in use.
    fn restart_on(&mut self, volume: &SimMachine) {
        self.crash(CrashMode::KeepAll);
        self.machine = volume.crash(CrashMode::KeepAll);
        self.start();
    }

    /// Sets a parameter for the next start.
    fn configure(&mut self, name: &str, value: &str) {
        self.parameters.push((name.to_owned(), value.to_owned()));
    }

    /// Sends REPLICAOF, and keeps that for the next start.
    fn follow(&mut self, port: Option<u16>) {
        let primary = port.map_or("no one".to_owned(), |port| format!("127.0.0.1 {port}"));
        assert!(self.ask(&format!("REPLICAOF {primary}")).text().starts_with("OK"));
        self.configure("replicaof", &primary);
    }

    fn port(&self) -> u16 {
        self.server.as_ref().unwrap().port()
    }

    fn client(&self) -> Client {
        Client::connect(self.port())
    }

    fn ask(&self, words: &str) -> Value {
        self.client().ask(words)
    }

    fn info(&self, field: &str) -> String {
        info_field(&mut self.client(), field)
    }

    #[track_caller]
    fn wait_until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let has_happened = Deadline::start().wait(&mut is_so);
        assert!(has_happened, "in vain: {what}\n{}", self.ask("INFO replication").text());
    }

    /// Waits until a field of INFO has this text.
    #[track_caller]
    fn wait_for(&self, field: &str, text: &str) {
        let mut client = self.client();
        let has = |line: &str| {
            line.split_once(':').is_some_and(|(name, it)| name == field && it.contains(text))
        };
        self.wait_until(&format!("{field}:{text}"), || client.ask("INFO").text().lines().any(has));
    }

    /// Waits until this replica has all that the first primary of its chain has, and compares them.
    #[track_caller]
    fn expect_same_as(&self, primary: &Self) {
        let mut own = self.client();
        let mut theirs = primary.client();
        self.wait_for("master_link_status", "up");
        // A digest may meet an expiry, or a link that has not noticed its end yet.
        self.wait_until("equal offsets and equal data", || {
            let offset = |client: &mut Client| info_field(client, "master_repl_offset");
            let digest = |client: &mut Client| client.ask("DEBUG DIGEST");
            offset(&mut own) == offset(&mut theirs)
                && matches!((digest(&mut own), digest(&mut theirs)), (Value::Text(a), Value::Text(b)) if a == b)
        });
        assert_eq!(self.info("sync_divergences"), "0");
    }

    /// The full syncs and the resumptions that it has served since its start.
    fn syncs(&self) -> [u64; 2] {
        ["sync_full", "sync_partial_ok"].map(|field| self.info(field).parse().unwrap())
    }
}

/// The seed of a random test, and the number of its rounds.
pub(crate) fn seed_and_rounds(usual_rounds: u64) -> (u64, u64) {
    (seed(), variable("FERROKIT_ROUNDS").unwrap_or(effort(1, 4) * usual_rounds))
}

#[track_caller]
fn expect_error(reply: Value, start: &str) {
    assert!(matches!(&reply, Value::Error(text) if text.starts_with(start)), "{reply:?}");
}
