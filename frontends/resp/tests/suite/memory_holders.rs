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
