//! Steady loads: under a load of constant live size, disk, memory and the cost of a command level
//! off. Each load runs at a fixed rate on a server of its own, with four times `memory=` of data.
//!
//! # Environment
//! - `FERROKIT_STEADY_SECONDS`: how long the loads run, side by side (1200 unless set).
//! - `FERROKIT_STEADY_SERVER`: another server program than the one built with this test.

#![expect(clippy::disallowed_methods, reason = "it measures real processes and files")]

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Random;
use crate::wire::{Connection, Reply};

const MIB: u64 = 1 << 20;
const MEMORY_MIB: u64 = 16;
const DATA_MIB: u64 = 4 * MEMORY_MIB;
const ELEMENT_BYTES: u64 = 1024;
const ELEMENTS: u64 = DATA_MIB * MIB / ELEMENT_BYTES;
/// The elements that enter and leave in one round.
const ROUND_ELEMENTS: u64 = 128;
/// With this time for a round, the data are replaced twice a minute.
const ROUND_TIME: Duration = Duration::from_millis(60);
/// The rebuilt key is rebuilt by so many clients at once, in every eighth round.
const REBUILDERS: usize = 4;
/// What the disk may hold beyond 2.5 times the data: the journal, its reserve and a segment. These
/// loads stay below the constant that hybridlog's design states for any load.
const DISK_CONSTANT_MIB: u64 = 650;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Queue,
    CappedStream,
    SlidingWindow,
    RebuiltKey,
}

/// The figures of one third of a run.
#[derive(Debug, Default, Clone, Copy)]
struct Third {
    disk_mib_max: u64,
    memory_mib_max: u64,
    cpu_micros: u64,
    commands: u64,
}

impl Third {
    fn micros_per_command(&self) -> u64 {
        self.cpu_micros / self.commands.max(1)
    }
}

#[test]
#[ignore = "a soak of 20 minutes"]
fn disk_memory_and_cost_level_off() {
    let secs = std::env::var("FERROKIT_STEADY_SECONDS").map_or(1200, |it| it.parse().unwrap());
    let loads = [Load::Queue, Load::CappedStream, Load::SlidingWindow, Load::RebuiltKey];
    std::thread::scope(|scope| {
        for engine in ["hybridlog", "lsm"] {
            for load in loads {
                scope.spawn(move || soak(engine, load, Duration::from_secs(secs)));
            }
        }
    });
}

fn soak(engine: &str, load: Load, duration: Duration) {
    let mut run = Run::start(engine, load);
    run.fill();
    let thirds: [Third; 3] = std::array::from_fn(|_| run.measure(duration / 3));
    let name = format!("{load:?} on {engine}");
    println!(
        "{name}, by thirds: disk {:?} MiB, memory {:?} MiB, {:?} us of CPU a command; {} commands",
        thirds.map(|it| it.disk_mib_max),
        thirds.map(|it| it.memory_mib_max),
        thirds.map(|it| it.micros_per_command()),
        run.commands,
    );
    run.check_data();
    // The first third is for warming up.
    let [_, middle, last] = thirds;
    // A sorted set stores each member twice.
    let live_mib = if load == Load::SlidingWindow { 2 * DATA_MIB } else { DATA_MIB };
    assert!(last.disk_mib_max <= live_mib * 5 / 2 + DISK_CONSTANT_MIB, "{name}: too much disk");
    assert!(last.disk_mib_max <= middle.disk_mib_max * 11 / 10 + 32, "{name}: the disk grows");
    assert!(last.memory_mib_max <= middle.memory_mib_max * 11 / 10 + 8, "{name}: memory grows");
    let cost_max = middle.micros_per_command() * 3 / 2;
    assert!(last.micros_per_command() <= cost_max, "{name}: the cost grows");
}

/// One server under one load.
struct Run {
    load: Load,
    server: Child,
    directory: PathBuf,
    clients: Vec<Connection>,
    random: Random,
    /// Random text, which hardly compresses. Elements are parts of it.
    text: String,
    /// The elements written so far.
    written: u64,
    rounds: u64,
    commands: u64,
}

impl Run {
    fn start(engine: &str, load: Load) -> Self {
        let name = format!("steady-{}-{engine}-{load:?}", std::process::id());
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        std::fs::create_dir_all(&directory).unwrap();
        let program = std::env::var("FERROKIT_STEADY_SERVER");
        let program = program.as_deref().unwrap_or(env!("CARGO_BIN_EXE_ferrokit-server"));
        let mut command = Command::new(program);
        command.args(["--port", "0", "--logfile", "log", "--save", "", "--engine"]);
        command.arg(format!("{engine}:data?memory={MEMORY_MIB}MiB"));
        if load == Load::RebuiltKey {
            let limit = format!("{}mb", DATA_MIB * 3 / 2);
            command.args(["--maxmemory", &limit, "--maxmemory-policy", "allkeys-lru"]);
        }
        let server = command.current_dir(&directory).stdin(Stdio::null()).spawn().unwrap();
        let mut random = Random(1);
        let text = (0..MIB).map(|_| char::from(b'0' + (random.next() % 64) as u8)).collect();
        let mut run = Self {
            load,
            server,
            directory,
            clients: Vec::new(),
            random,
            text,
            written: 0,
            rounds: 0,
            commands: 0,
        };
        let port = run.port();
        run.clients = (0..REBUILDERS).map(|_| Connection::open(port).unwrap()).collect();
        while matches!(run.clients[0].ask(&["DBSIZE"]).unwrap(), Reply::Refused(_)) {
            std::thread::sleep(ROUND_TIME);
        }
        run
    }

    /// Waits for the line of the log that names the port.
    fn port(&mut self) -> u16 {
        loop {
            assert_eq!(self.server.try_wait().unwrap(), None, "the server has ended");
            let log = std::fs::read_to_string(self.directory.join("log")).unwrap_or_default();
            let port = log.split_whitespace().find_map(|word| word.strip_prefix("port="));
            if let Some(port) = port {
                return port.parse().unwrap();
            }
            std::thread::sleep(ROUND_TIME);
        }
    }

    fn fill(&mut self) {
        while self.written < ELEMENTS {
            let requests = self.additions();
            self.exchange(&requests);
        }
        if self.load == Load::RebuiltKey {
            for key in ["north", "south"] {
                let mut request = words(&["ZADD", key]);
                for score in 0..ROUND_ELEMENTS {
                    request.extend([score.to_string(), self.element()]);
                }
                self.exchange(&[request]);
            }
        }
    }

    fn measure(&mut self, duration: Duration) -> Third {
        let mut third = Third::default();
        let cpu_before = self.cpu_micros();
        let commands_before = self.commands;
        let start = Instant::now();
        let mut due = start;
        while start.elapsed() < duration {
            self.round();
            if self.rounds.is_multiple_of(16) {
                third.disk_mib_max = third.disk_mib_max.max(disk_bytes(&self.directory) / MIB);
                third.memory_mib_max = third.memory_mib_max.max(self.memory_bytes() / MIB);
            }
            due += ROUND_TIME;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        third.cpu_micros = self.cpu_micros() - cpu_before;
        third.commands = self.commands - commands_before;
        third
    }

    fn round(&mut self) {
        self.rounds += 1;
        if self.load == Load::RebuiltKey {
            return self.rebuild();
        }
        let mut requests = self.additions();
        match self.load {
            Load::Queue => requests.push(words(&["LPOP", "key", &ROUND_ELEMENTS.to_string()])),
            Load::SlidingWindow => {
                let last_removed = (self.written - ELEMENTS).to_string();
                requests.push(words(&["ZREMRANGEBYSCORE", "key", "-inf", &last_removed]));
            }
            Load::CappedStream | Load::RebuiltKey => {}
        }
        self.exchange(&requests);
    }

    fn rebuild(&mut self) {
        if !self.rounds.is_multiple_of(8) {
            return;
        }
        let request = [words(&["ZUNIONSTORE", "key", "2", "north", "south"])];
        for client in &mut self.clients {
            client.send(&request).unwrap();
        }
        for client in &mut self.clients {
            assert_eq!(client.receive().unwrap(), Reply::Integer(2 * ROUND_ELEMENTS as i64));
            self.commands += 1;
        }
    }

    /// The requests that add one round's elements. Those beside a rebuilt key are strings.
    fn additions(&mut self) -> Vec<Vec<String>> {
        let cap = ELEMENTS.to_string();
        let mut requests = Vec::new();
        for _ in 0..ROUND_ELEMENTS {
            self.written += 1;
            let number = self.written.to_string();
            let element = self.element();
            requests.push(match self.load {
                Load::Queue => words(&["RPUSH", "key", &element]),
                Load::CappedStream => words(&["XADD", "key", "MAXLEN", &cap, "*", "f", &element]),
                Load::SlidingWindow => words(&["ZADD", "key", &number, &element]),
                Load::RebuiltKey => words(&["SET", &number, &element]),
            });
        }
        requests
    }

    /// A text that no other element has.
    fn element(&mut self) -> String {
        let name = format!("{:016x}", self.random.next());
        let start = (self.random.next() % (MIB - ELEMENT_BYTES)) as usize;
        let rest = &self.text[start..][..ELEMENT_BYTES as usize - name.len()];
        name + rest
    }

    fn exchange(&mut self, requests: &[Vec<String>]) {
        let client = &mut self.clients[0];
        client.send(requests).unwrap();
        for request in requests {
            let reply = client.receive().unwrap();
            assert!(!matches!(reply, Reply::Refused(_)), "{}: {reply:?}", request[0]);
        }
        self.commands += requests.len() as u64;
    }

    /// Nothing has been lost or evicted.
    fn check_data(&mut self) {
        let (request, expected): (&[&str], _) = match self.load {
            Load::Queue => (&["LLEN", "key"], ELEMENTS),
            Load::CappedStream => (&["XLEN", "key"], ELEMENTS),
            Load::SlidingWindow => (&["ZCARD", "key"], ELEMENTS),
            Load::RebuiltKey => (&["ZCARD", "key"], 2 * ROUND_ELEMENTS),
        };
        let client = &mut self.clients[0];
        assert_eq!(client.ask(request).unwrap(), Reply::Integer(expected as i64));
        let stats = client.ask(&["INFO", "stats"]).unwrap();
        assert!(matches!(stats, Reply::Text(text) if text.contains("evicted_keys:0\r")));
    }

    fn cpu_micros(&mut self) -> u64 {
        let Reply::Text(info) = self.clients[0].ask(&["INFO", "cpu"]).unwrap() else {
            panic!("INFO is refused");
        };
        let secs = |name| field(&info, name).parse::<f64>().unwrap();
        ((secs("used_cpu_user:") + secs("used_cpu_sys:")) * 1e6) as u64
    }

    fn memory_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.server.id())).unwrap();
        field(&status, "RssAnon:").parse::<u64>().unwrap() << 10
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// The first word behind a name at the start of a line.
fn field<'t>(text: &'t str, name: &str) -> &'t str {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    rest.split_whitespace().next().unwrap()
}

/// The blocks of all files below a path. Files that vanish meanwhile count nothing.
fn disk_bytes(path: &Path) -> u64 {
    let own = path.metadata().map_or(0, |it| it.blocks() * 512);
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    own + entries.map(|entry| disk_bytes(&entry.path())).sum::<u64>()
}
