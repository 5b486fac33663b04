//! [`World`]: a server with one ballast, on which rows are measured.
//!
//! The wall clock stands still, and the server's periodic jobs are paused. The engine's own jobs run
//! below the [meter](super::meter). Of the modules' jobs, it counts only those of search.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::block_on;
use ferrokit_redis::Tally;
use ferrokit_server::Server;
use ferrokit_storage::sim::SimMachine;

use super::Cost;
use super::ballast::{self, Ballast, KEYS, ORIGINALS};
use super::connection::{Connection, Reply, Request, words};
use super::machine::{self, SeededRandom};
use super::meter::Counters;
use super::row::Row;
use crate::support::until;

const CALLING_SCRIPT: &str = "return redis.call(unpack(ARGV))";
const LIBRARY: &str = "#!lua name=library
    local function length(keys) return redis.call('STRLEN', keys[1]) end
    redis.register_function{function_name = 'length', callback = length, flags = {'no-writes'}}";

pub(super) struct World {
    client: Connection,
    waiting: Vec<Connection>,
    server: Server,
    counters: Arc<Counters>,
    random: Arc<SeededRandom>,
    ballast: Ballast,
    /// The keys that are as their originals, and that were written since `flushes` last changed.
    restored: BTreeSet<&'static str>,
    flushes: [Option<u64>; 2],
}

impl World {
    pub(super) fn new(engine: &str, settings: &[(&str, &str)], ballast: Ballast) -> Self {
        let counters = Arc::new(Counters::default());
        let random = Arc::new(SeededRandom::default());
        let host = machine::host(&SimMachine::new(1), Arc::default(), Arc::clone(&random));
        let server = machine::start(&host, engine, settings, Arc::clone(&counters));
        let mut client = Connection::to(server.port());
        client.ask("DEBUG PAUSE-CRON 1");
        random.seed_commands("originals");
        client.ask(&ballast.requests());
        let mut world = Self {
            client,
            waiting: Vec::new(),
            server,
            counters,
            random,
            ballast,
            restored: BTreeSet::new(),
            flushes: [None; 2],
        };
        world.restore(KEYS);
        world.add_waiters();
        world
    }

    pub(super) fn command_names(&mut self) -> Vec<String> {
        let names = self.client.ask("COMMAND LIST");
        names.into_iter().map(|name| String::from_utf8(name).unwrap()).collect()
    }

    pub(super) fn measure(&mut self, row: Row) -> Cost {
        let keys = row.keys();
        let requests = self.requests_of(row);
        let mut attempt = 0;
        loop {
            self.flushes_have_changed();
            self.restore(&keys);
            self.reclaim();
            // A row that is repeated needs other numbers, because they also name new collections.
            self.random.seed_commands((row.label(), attempt));
            attempt += 1;
            let before = self.total();
            let reply = self.run(row, &requests);
            let cost = self.total().minus(before);
            let lacks_rule = reply.as_ref().is_err_and(|error| error.contains("NOMERGE"));
            assert_eq!(
                reply.is_err(),
                row.is_refused() || lacks_rule,
                "{}: {:?}",
                row.label(),
                reply.err()
            );
            if cost.logged_bytes > 0 {
                self.restored.retain(|key| !keys.contains(key));
            }
            if keys.is_empty() || !self.flushes_have_changed() {
                return cost;
            }
        }
    }

    /// The cost of some requests, one in each line.
    pub(super) fn cost_of(&mut self, lines: &str) -> Cost {
        self.reclaim();
        let before = self.total();
        self.client.ask(lines);
        self.total().minus(before)
    }

    /// lsm logs the first edit of a value in each memtable whole. That is a cost of the memtable
    /// and not of the command, so the keys are written again after each flush.
    fn flushes_have_changed(&mut self) -> bool {
        let stats = self.server.engine().stats();
        let flushes = ["flushes", "sealed_memtables"].map(|name| stats.get(name));
        let have_changed = std::mem::replace(&mut self.flushes, flushes) != flushes;
        if have_changed {
            self.restored.clear();
        }
        have_changed
    }

    fn restore(&mut self, keys: &[&'static str]) {
        let mut lines = String::new();
        for &key in keys.iter().filter(|key| self.restored.insert(key)) {
            lines += &match KEYS.contains(&key) {
                true => format!("SELECT {ORIGINALS}\nCOPY {key} {key} DB 0 REPLACE\n"),
                false => format!("DEL {key}\n"),
            };
            // MOVE has left its key there.
            lines += &format!("SELECT 2\nDEL {key}\nSELECT 0\n");
        }
        self.client.ask(&lines);
    }

    /// Does the paused cycle's work. Otherwise the measured command would help with it.
    fn reclaim(&self) {
        let store = self.server.store();
        while store.may_reclaim() {
            block_on(store.reclaim_step(&mut Tally::default())).unwrap();
        }
    }

    fn add_waiters(&mut self) {
        for request in self.ballast.waiting_requests() {
            let mut connection = Connection::to(self.server.port());
            connection.send(&[words(&request)]);
            self.waiting.push(connection);
        }
        self.wait_for_info(&format!("blocked_clients:{}", self.waiting.len()));
        // The replies to these writes come after the first turns of all waiters.
        self.client.ask("MSET queue 1 ranking 1\nDEL queue ranking");
        self.restored.clear();
        self.restore(&["stream"]);
    }

    fn wait_for_info(&mut self, line: &str) {
        until(line, || {
            let info = self.client.ask("INFO clients persistence");
            String::from_utf8_lossy(&info[0]).lines().any(|it| it == line)
        });
    }

    fn requests_of(&mut self, row: Row) -> Vec<Request> {
        let mut requests = Vec::new();
        for text in row.requests.split(" ; ") {
            let mut request = Request::new();
            if row.is_in_script {
                request = vec!["EVAL".into(), CALLING_SCRIPT.into()];
                request.extend(words(&format!("{} {}", row.keys().len(), row.keys().join(" "))));
            }
            text.split(' ').for_each(|word| request.extend(self.expand(word)));
            requests.push(request);
        }
        requests
    }

    fn expand(&mut self, word: &str) -> Request {
        match word {
            "{far}" => words(&(2 * self.ballast.string_bytes()).to_string()),
            "{far_bit}" => words(&(16 * self.ballast.string_bytes()).to_string()),
            "{sets}" => ballast::small_sets().map(Vec::from).collect(),
            "{payload}" => self.client.ask("DUMP small0"),
            "{sha}" => self.client.ask("SCRIPT LOAD return(redis.call('STRLEN',KEYS[1]))"),
            "{library}" => vec![LIBRARY.into()],
            "{libraries}" => self.client.ask("FUNCTION DUMP"),
            _ => words(word),
        }
    }

    fn run(&mut self, row: Row, requests: &[Request]) -> Reply {
        if !row.keys().is_empty() {
            return self.client.run(requests);
        }
        // These rows may change the state of their connection, or end it.
        let mut connection = Connection::to(self.server.port());
        let mut reply = connection.run(requests)?;
        let mut last = requests[requests.len() - 1].clone();
        while last[0] == b"SCAN" && reply[0] != b"0" {
            last[1] = reply.swap_remove(0);
            reply = connection.run(std::slice::from_ref(&last))?;
        }
        if last[0].starts_with(b"BG") {
            self.wait_for_info("rdb_bgsave_in_progress:0");
            self.wait_for_info("aof_rewrite_in_progress:0");
        }
        Ok(reply)
    }

    /// Returns the counts so far, once the waiters have come to rest.
    fn total(&self) -> Cost {
        let store = self.server.store();
        until("the waiters are served", || !store.is_serving_waiters());
        Cost {
            operations: self.counters.operations.load(Ordering::Relaxed),
            sweep_steps: self.counters.sweep_steps.load(Ordering::Relaxed),
            read_bytes: self.counters.read_bytes.load(Ordering::Relaxed),
            logged_bytes: store.engine().stats().get("log_bytes").unwrap(),
            wake_ups: store.wake_ups(),
        }
    }
}
