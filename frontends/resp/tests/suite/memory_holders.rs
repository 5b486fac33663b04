//! INFO divides the memory of the process among its holders, and requests get only what is left.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::long_commands::expect_error;
use crate::support::*;

const MIB: u64 = 1 << 20;

struct Memory(String);

impl Memory {
    fn of(client: &mut Client) -> Self {
        Self(client.ask("INFO memory").text().to_owned())
    }

    fn fields(&self, prefix: &str) -> impl Iterator<Item = u64> {
        let lines = self.0.lines().filter(move |line| line.starts_with(prefix));
        lines.map(|line| line.split_once(':').unwrap().1.parse().unwrap())
    }

    fn field(&self, name: &str) -> u64 {
        self.fields(&format!("{name}:")).next().unwrap()
    }

    /// The program's code would hide what is missing, so it is left out on both sides.
    #[track_caller]
    fn expect_sum_and_holder(&self, holder: &str, bytes_min: u64) {
        let files = self.field("mem_held_by_files");
        let sum = self.fields("mem_held_by_").sum::<u64>() - files;
        let resident = self.field("used_memory_rss") - files;
        assert!(sum.abs_diff(resident) <= resident * 15 / 100, "{}", self.0);
        assert!(self.field(&format!("mem_held_by_{holder}")) >= bytes_min, "{}", self.0);
    }
}

fn start(engine: &str, options: &[&str]) -> (ChildServer, Directory) {
    let directory = Directory::new();
    let engine = engine.replace("{}", &directory.path());
    let options = [&["--workers", "1", "--engine", &engine], options].concat();
    (ChildServer::start(&options), directory)
}

/// Sets keys of 16 KiB.
fn fill(client: &mut Client, mebibytes: u64) {
    let value = "v".repeat(16 << 10);
    for number in 0..mebibytes * 64 {
        client.send(&request(&["SET", &number.to_string(), &value]));
        client.read_value();
    }
}

#[test]
fn the_holders_add_up_to_the_process_on_each_engine() {
    for engine in ["hybridlog:{}", "lsm:{}", "dash:{}", "logmap:{}", "memory:", "mvcc+hybridlog:"] {
        println!("{engine}");
        let (server, _directory) = start(engine, &[]);
        let mut client = server.client();
        fill(&mut client, 48);
        Memory::of(&mut client).expect_sum_and_holder("engine", 16 * MIB);
    }
}

#[test]
fn queued_commands_and_scripts_have_their_holders() {
    let (server, _directory) = start("hybridlog:", &[]);
    let mut client = server.client();
    let mut observer = server.client();
    client.ask("MULTI");
    fill(&mut client, 48);
    Memory::of(&mut observer).expect_sum_and_holder("requests", 48 * MIB);
    for number in 0..20 {
        let script = format!("return {number} --{}", "c".repeat(MIB as usize));
        observer.send(&request(&["SCRIPT", "LOAD", &script]));
        observer.read_value();
    }
    Memory::of(&mut observer).expect_sum_and_holder("scripts", 20 * MIB);
}

#[test]
fn requests_get_only_what_the_process_leaves_of_the_budget() {
    let (server, _directory) = start("memory:", &["--memory-budget", "128mb"]);
    let mut client = server.client();
    let grow = "SETRANGE far 6000000 x";
    client.check(grow, ":6000001\r\n");
    client.check("DEL far", ":1\r\n");
    fill(&mut client, 104);
    client.send(&request(&Vec::from_iter(grow.split(' '))));
    expect_error(&mut client, "OOM");
    assert!(Memory::of(&mut client).field("mem_requests_usable") < 16 * MIB);
    client.check("SETRANGE near 200000 x", ":200001\r\n");
    client.check("FLUSHALL", "+OK\r\n");
    until("there is room again", || {
        Memory::of(&mut client).field("mem_requests_usable") == 32 * MIB
    });
    client.check(grow, ":6000001\r\n");
}

const LONG_BYTES: u64 = 8 * MIB;

/// Returns how often a last argument of [`LONG_BYTES`] was in the allocator's memory at once.
fn copies_of_long_argument(client: &mut Client, command: &str) -> u64 {
    let long = "v".repeat(LONG_BYTES as usize);
    client.ask("CONFIG RESETSTAT");
    let before = Memory::of(client).field("allocator_allocated");
    client.send(&request(&Vec::from_iter(command.split(' ').chain([&*long]))));
    assert!(!matches!(client.read_value(), Value::Error(_)), "{command}");
    let peak = Memory::of(client).field("allocator_allocated_peak") - before;
    (peak + LONG_BYTES / 2) / LONG_BYTES
}

#[test]
fn a_long_value_is_held_at_most_twice_on_its_way_in() {
    for command in [
        "SET s",
        "MSET short v s",
        "APPEND a",
        "SETRANGE a 0",
        "RPUSH l",
        "RPUSH paged",
        "LSET short 1",
        "LSET paged 1",
        "LINSERT paged BEFORE element",
        "HSET h a",
        "SADD s",
        "XADD x * f",
    ] {
        // The buffer that the log keeps after a command would hide a copy of the next one.
        let (server, _directory) = start("hybridlog:{}", &[]);
        let mut client = server.client();
        client.ask("RPUSH short a b c");
        client.ask(&format!("RPUSH paged{}", " element".repeat(5000)));
        assert_eq!(copies_of_long_argument(&mut client, command), 2, "{command}");
    }
}

/// A server with a budget of 64 MiB, of which a table gets 4.
fn start_small() -> (ChildServer, Directory) {
    start("hybridlog:{}", &["--memory-budget", "64mb"])
}

fn ask(client: &mut Client, words: &[&str]) -> Value {
    client.send(&request(words));
    client.read_value()
}

#[test]
fn a_script_cannot_overdraw_by_commands_that_run_to_their_end() {
    let (server, _directory) = start_small();
    let mut client = server.client();
    let script = "redis.call('SET', 'k', 1) local s = string.rep('x', 1e5) \
        for i = 1, 1000 do redis.pcall('PUBLISH', 'c', s) end";
    client.send(&request(&["EVAL", script, "0"]));
    expect_error(&mut client, "request-max-memory");
    assert!(Memory::of(&mut client).field("mem_requests_peak") <= 17 * MIB);
    client.check("EXISTS k", ":0\r\n");
}

#[test]
fn scripts_libraries_and_tracked_keys_stay_within_their_part_of_the_budget() {
    let (server, _directory) = start_small();
    let mut client = server.client();
    let script = |number: i64| format!("return {number} --{}", "x".repeat(100_000));
    let loads = |client: &mut Client, number| {
        !matches!(ask(client, &["SCRIPT", "LOAD", &script(number)]), Value::Error(_))
    };
    for round in 0..2 {
        for number in 0..100 {
            let number = 1000 + number;
            assert_eq!(ask(&mut client, &["EVAL", &script(number), "0"]).integer(), number);
        }
        assert!(Memory::of(&mut client).field("number_of_cached_scripts") <= 41, "{round}");
        assert_eq!((0..100).take_while(|number| loads(&mut client, *number)).count(), 41);
    }
    let library = |number| {
        let function = format!("redis.register_function('f{number}', function() end)");
        format!("#!lua name=l{number}\n{function} --{}", "x".repeat(500_000))
    };
    let mut loads = |number| ask(&mut client, &["FUNCTION", "LOAD", &library(number)]);
    assert_eq!((0..20).take_while(|it| !matches!(loads(*it), Value::Error(_))).count(), 8);
    client.ask("CLIENT TRACKING ON");
    for number in 0..1000 {
        client.ask(&format!("GET {number:010000}"));
    }
    assert!((3 * MIB..=4 * MIB).contains(&Memory::of(&mut client).field("mem_held_by_tracking")));
}

#[test]
fn many_feeds_get_a_long_string_in_pieces() {
    // A small hybridlog would cut the string for its own sake.
    let (server, _directory) = start("memory:", &["--memory-budget", "64mb"]);
    let mut client = server.client();
    (0..10).for_each(|number| _ = client.ask(&format!("CDC.CREATE feed{number} PREFIX k BEFORE")));
    ask(&mut client, &["SET", "k", &"v".repeat(150_000)]);
    client.check("XLEN feed0", ":2\r\n");
}
