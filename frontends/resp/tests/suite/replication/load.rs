//! Random writes of all types, and reads that notice half a command.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use ferrokit_engine::Random;
use ferrokit_storage::sim::SimRandom;
use ferrokit_testing::PATIENCE;

use super::proxy::spawn;
use crate::support::{Client, Value, request};

pub(crate) struct Dice(SimRandom);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SimRandom::new(seed))
    }

    pub(crate) fn below(&self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// Commands that leave the session as it was. They keep the rules of [`check_whole`].
    pub(super) fn commands(&self) -> Vec<String> {
        let key = self.below(6);
        let number = self.below(400);
        let text = "x".repeat(1 + self.below(120) as usize);
        let one = |command: String| vec![command];
        let all = |commands: &[&str]| commands.iter().map(|it| it.to_string()).collect();
        let many = |form: &dyn Fn(u64) -> String| (0..60).map(form).collect::<Vec<_>>().join(" ");
        match self.below(40) {
            0..4 => one(format!("SET string{number} {text}")),
            4 => one(format!("SET short{number} {text} PX {}", 1 + self.below(60))),
            5 => one(format!("APPEND appended{key} {text}")),
            6 => one(format!("SETRANGE long{} {} {text}", key % 2, 130_000 + number)),
            7..10 => one(format!(
                "HSET hash{key} {}",
                many(&|it| format!("f{} {text}", it * number % 500))
            )),
            10 => one(format!("HSET hash{key} f{number} {text}")),
            11 => one(format!("HPEXPIRE hash{key} {} FIELDS 1 f{number}", 1 + self.below(50))),
            12..14 => one(format!("RPUSH list{key} {}", many(&|it| format!("{it}{text}")))),
            14 => one(format!("LTRIM list{key} {number} -1")),
            15 => one(format!("LMOVE list{key} list{} LEFT RIGHT", self.below(6))),
            16..18 => {
                one(format!("SADD set{key} {}", many(&|it| format!("m{}", it * number % 900))))
            }
            18 => one(format!("SPOP set{key} 20")),
            19..21 => one(format!(
                "ZADD zset{key} {}",
                many(&|it| format!("{number} m{}", it * number % 700))
            )),
            21 => one(format!("ZREMRANGEBYRANK zset{key} 0 {number}")),
            22..24 => one(format!("XADD stream{key} MAXLEN 200 * field {text}")),
            24 => one(format!("PFADD sketch{key} {number}")),
            25 => one(format!("DEL hash{key} list{key} string{number}")),
            26 => one(format!(
                "PEXPIRE {}{key} {}",
                ["hash", "zset", "list"][number as usize % 3],
                5 + self.below(60)
            )),
            27 => one(format!("PERSIST {}{key}", ["hash", "zset", "list"][number as usize % 3])),
            28 => one(format!("COPY hash{key} copy{key} DB {} REPLACE", 1 + number % 2)),
            29 => one(format!("SUNIONSTORE union set{key} set{}", self.below(6))),
            30 => one("SWAPDB 1 2".to_owned()),
            31 if number < 100 => all(&["SELECT 2", "FLUSHDB", "SELECT 0"]),
            32 => all(&["MULTI", "INCR left", "SWAPDB 1 2", "INCR right", "EXEC"]),
            33..36 => all(&["MULTI", "INCR left", "INCR right", "EXEC"]),
            _ => one(format!(
                "HSET even {}",
                (0..40).map(|it| format!("f{it} {number:0>80}")).collect::<Vec<_>>().join(" ")
            )),
        }
    }
}

/// Sends so many random commands.
pub(super) fn write(client: &mut Client, dice: &Dice, count: usize) {
    for command in (0..count).flat_map(|_| dice.commands()) {
        let reply = client.ask(&command);
        assert!(!matches!(reply, Value::Error(_)), "{command}: {reply:?}");
    }
}

/// A connection whose server may end at any time.
struct Doomed(BufReader<TcpStream>);

impl Doomed {
    fn connect(port: u16) -> Option<Self> {
        let socket = TcpStream::connect(("127.0.0.1", port)).ok()?;
        socket.set_nodelay(true).ok()?;
        socket.set_read_timeout(Some(PATIENCE)).ok()?;
        Some(Self(BufReader::new(socket)))
    }

    /// Returns the lines of the replies.
    fn ask(&mut self, commands: &[String]) -> Option<Vec<String>> {
        let requests = commands.iter().map(String::as_str).chain(["ECHO ~"]);
        let bytes: Vec<u8> =
            requests.flat_map(|it| request(&it.split(' ').collect::<Vec<_>>())).collect();
        self.0.get_mut().write_all(&bytes).ok()?;
        let mut lines = Vec::new();
        loop {
            let line = (&mut self.0).lines().next()?.ok()?;
            if line == "~" || line.starts_with("-LOADING") {
                return (line == "~").then_some(lines);
            }
            lines.push(line);
        }
    }
}

/// A thread that runs until it is stopped, or its server has ended.
pub(super) struct Background {
    is_over: Arc<AtomicBool>,
    results: std::sync::mpsc::Receiver<u64>,
    thread: JoinHandle<()>,
}

impl Background {
    fn start(
        port: u16,
        mut step: impl FnMut(&mut Doomed) -> Option<Option<u64>> + Send + 'static,
    ) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let (sender, results) = std::sync::mpsc::channel();
        let over = Arc::clone(&is_over);
        let mut connection = Doomed::connect(port).unwrap();
        let thread = spawn(move || {
            while !over.load(Ordering::SeqCst)
                && let Some(result) = step(&mut connection)
            {
                result.into_iter().for_each(|number| _ = sender.send(number));
            }
        });
        Self { is_over, results, thread }
    }

    /// Writes at random. Its results are the members of the set `receipts` that WAIT has acknowledged.
    pub(super) fn writer(port: u16, seed: u64) -> Self {
        let dice = Dice::new(seed);
        Self::start(port, move |connection| {
            connection.ask(&dice.commands())?;
            if dice.below(4) > 0 {
                return Some(None);
            }
            let receipt = dice.below(u64::MAX);
            let replies =
                connection.ask(&[format!("SADD receipts {receipt}"), "WAIT 1 10".to_owned()])?;
            Some((replies[0] == ":1" && [":1", ":2"].contains(&&*replies[1])).then_some(receipt))
        })
    }

    /// Checks that it sees whole commands. It has a result for each check.
    pub(super) fn reader(port: u16) -> Self {
        Self::start(port, |connection| check_whole(connection).map(|()| Some(0)))
    }

    pub(super) fn stop(self) -> Vec<u64> {
        self.is_over.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
        self.results.iter().collect()
    }
}

/// Two counters change together, and so do all fields of a hash with many pages.
fn check_whole(connection: &mut Doomed) -> Option<()> {
    let reads: [&[&str]; 4] = [
        &["MGET left right"],
        &["MULTI", "GET left", "GET right", "EXEC"],
        &["HVALS even"],
        &["MULTI", "HGET even f0", "HGET even f17", "HGET even f39", "EXEC"],
    ];
    for commands in reads {
        let commands: Vec<_> = commands.iter().map(|it| it.to_string()).collect();
        let lines = connection.ask(&commands)?;
        let is_damaged = |line: &String| line.contains("damaged");
        assert!(!lines.iter().any(is_damaged), "{lines:?}");
        let values: Vec<_> = lines.iter().filter(|it| it.starts_with(char::is_numeric)).collect();
        assert!(
            values.len() != 1 && values.windows(2).all(|it| it[0] == it[1]),
            "{commands:?}: {values:?}"
        );
    }
    Some(())
}
