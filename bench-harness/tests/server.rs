//! Servers over sockets: fake ones that answer wrongly, and real ones from start to end.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]
#![expect(clippy::disallowed_methods, reason = "real threads, real files, real processes")]

#[path = "support/fake_server.rs"]
mod fake_server;
#[path = "support/hurried.rs"]
mod hurried;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Once;
use std::time::Duration;

use fake_server::{FakeServer, Quirk, Wire};
use ferrokit_bench::distribution::Distribution;
use ferrokit_bench::plan::Promise;
use ferrokit_bench::server::{
    ServerCommand, ServerKind, ServerMeasurement, ServerPlan, ServerUsage, Stop, Target, measure,
};
use ferrokit_engine::{Env, ErrorKind, Result, block_on};
use serde_json::Value;

const RECORDS: u64 = 200;
const OPERATIONS: u64 = 1000;

fn plan(command: ServerCommand) -> ServerPlan {
    ServerPlan {
        command,
        connections: 3,
        pipeline: 4,
        rate_per_s: None,
        operations: OPERATIONS,
        threads: 2,
        records: RECORDS,
        value_bytes: 64,
        distribution: Distribution::Uniform,
        durability: Promise::Memory,
        seed: 5,
    }
}

/// Measures a fake server that misbehaves at request number `occasion`.
fn run(wire: Wire, quirk: Quirk, occasion: u64, plan: &ServerPlan) -> Result<ServerMeasurement> {
    let kind = if wire == Wire::Resp { ServerKind::Redis } else { ServerKind::Memcached };
    let target = Target {
        address: FakeServer::start(wire, quirk, occasion),
        protocol: kind.protocol(),
        usage: &|| Ok(ServerUsage::default()),
    };
    measure(&hurried::env(), plan, &target, &Stop::default())
}

const WIRES: [Wire; 2] = [Wire::Resp, Wire::Memcached];
const SINGLE: [ServerCommand; 3] = [ServerCommand::Set, ServerCommand::Get, ServerCommand::Incr];

#[test]
fn an_honest_server_is_measured_however_its_replies_are_split() {
    let plan = |command| ServerPlan { records: 20, operations: 100, ..plan(command) };
    for wire in WIRES {
        for quirk in [Quirk::None, Quirk::SendsByteByByte] {
            for command in SINGLE {
                let measured = run(wire, quirk, 0, &plan(command)).unwrap();
                assert_eq!(measured.operations, 100);
                assert!(measured.ops_per_s() > 0.0);
                let latency = measured.latency_ns;
                assert!(0 < latency.p50 && latency.p50 <= latency.p99, "{latency:?}");
                assert!(latency.p999 <= latency.max, "{latency:?}");
            }
        }
    }
    run(Wire::Resp, Quirk::SendsByteByByte, 0, &plan(ServerCommand::Mset)).unwrap();
}

#[test]
fn several_keys_at_once_are_no_request_of_memcached() {
    let error = run(Wire::Memcached, Quirk::None, 0, &plan(ServerCommand::Mset)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

#[test]
fn wrong_replies_end_the_run() {
    use Quirk::*;
    use ServerCommand::{Get, Incr, Mset, Set};
    let measured = RECORDS + OPERATIONS / 2;
    for (command, quirk, part) in [
        (Get, ForgetsRecords, "not there"),
        (Get, ReadsAnotherKey, "another key"),
        (Get, TearsValues, "never written"),
        (Get, CutsValues, "another length"),
        (Get, AnswersWithANumber, "another command"),
        (Get, AnswersTwice, "wrong answer"),
        (Set, AnswersWithANumber, "another command"),
        (Set, AnswersTwice, "wrong answer"),
        (Incr, LosesIncrements, "increments were answered"),
        (Mset, AnswersWithANumber, "another command"),
    ] {
        for wire in WIRES {
            if command == Mset && wire == Wire::Memcached {
                continue;
            }
            let error =
                run(wire, quirk, measured, &plan(command)).expect_err(&format!("{quirk:?}"));
            assert_eq!(error.kind(), ErrorKind::Corruption, "{wire:?} {quirk:?}: {error}");
            assert!(error.to_string().contains(part), "{wire:?} {quirk:?}: {error}");
        }
    }
}

#[test]
fn lost_writes_are_found_afterwards() {
    // Each record is written once more, by the operation that is lost.
    let each_once =
        ServerPlan { operations: 1, records: 1, connections: 1, ..plan(ServerCommand::Set) };
    for wire in WIRES {
        let error = run(wire, Quirk::LosesWrites, 1, &each_once).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corruption, "{error}");
        assert!(error.to_string().contains("another time"), "{error}");
    }
}

#[test]
fn a_server_that_refuses_or_hangs_up_ends_the_run() {
    for wire in WIRES {
        for occasion in [0, RECORDS + OPERATIONS / 2] {
            let refused =
                run(wire, Quirk::Refuses, occasion, &plan(ServerCommand::Set)).unwrap_err();
            assert!(refused.to_string().contains("no room"), "{refused}");
            let gone = run(wire, Quirk::HangsUp, occasion, &plan(ServerCommand::Get)).unwrap_err();
            assert_eq!(gone.kind(), ErrorKind::Io, "{gone}");
        }
    }
}

#[test]
fn an_open_loop_counts_requests_delayed_by_a_stall() {
    // 400 operations, of which one takes 300 ms. At 1000/s another 300 are due meanwhile.
    let open = ServerPlan {
        operations: 400,
        rate_per_s: Some(1000.0),
        connections: 1,
        threads: 1,
        pipeline: 1,
        ..plan(ServerCommand::Get)
    };
    let occasion = RECORDS + 40 + 50;
    let open = run(Wire::Resp, Quirk::Stalls, occasion, &open).unwrap().latency_ns;
    assert!(open.max > 290_000_000 && open.p50 > 20_000_000, "{open:?}");
}

#[test]
fn an_open_loop_keeps_its_rate() {
    let plan = ServerPlan { rate_per_s: Some(2000.0), operations: 250, ..plan(ServerCommand::Set) };
    let measured = run(Wire::Resp, Quirk::None, 0, &plan).unwrap();
    // Never faster. Slower only if the machine cannot keep up.
    assert!(measured.ops_per_s() < 2010.0, "{}", measured.ops_per_s());
    assert!(measured.elapsed_s >= 249.0 / 2000.0);
}

#[test]
fn a_stop_ends_a_run() {
    let stop = Stop::default();
    let readings = Cell::new(0);
    // The server settles with two readings. The third begins the measured part.
    let usage = || {
        readings.set(readings.get() + 1);
        if readings.get() == 3 {
            stop.tell();
        }
        Ok(ServerUsage::default())
    };
    let target = Target {
        address: FakeServer::start(Wire::Resp, Quirk::None, 0),
        protocol: ServerKind::Redis.protocol(),
        usage: &usage,
    };
    // It would take 1000 s.
    let plan = ServerPlan { rate_per_s: Some(1.0), ..plan(ServerCommand::Get) };
    let error = measure(&hurried::env(), &plan, &target, &stop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Closed);
}

/// The program that `variable` names, or else the one of this workspace.
fn program(name: &str, variable: &str) -> PathBuf {
    static BUILD: Once = Once::new();
    if let Some(path) = std::env::var_os(variable) {
        return path.into();
    }
    let profile_directory = Path::new(env!("CARGO_BIN_EXE_ferrokit-bench")).parent().unwrap();
    BUILD.call_once(|| build_programs(profile_directory));
    profile_directory.join(name)
}

/// Builds the programs for their own tests. Those have the features with which a test of the whole
/// workspace has already built them.
fn build_programs(profile_directory: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    // The build script of ring watches these. With a test's values, its dependents would be rebuilt.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo.args(["test", "-q", "--workspace", "--no-run", "--test", "suite", "--target-dir"]);
    cargo.arg(profile_directory.parent().unwrap());
    if !profile_directory.ends_with("debug") {
        cargo.arg("--profile").arg(profile_directory.file_name().unwrap());
    }
    assert!(cargo.status().unwrap().success());
}

fn ferrokit_server() -> PathBuf {
    program("ferrokit-server", "FERROKIT_SERVER")
}

struct Bench {
    directory: PathBuf,
    command: Command,
}

impl Bench {
    fn new(name: &str, arguments: &str) -> Self {
        let mut line = format!("server {arguments}");
        for (option, size) in [("--rounds", 2), ("--records", 100), ("--operations", 300)] {
            if !arguments.contains(option) {
                line += &format!(" {option} {size}");
            }
        }
        Self::of_command(name, &line)
    }

    fn of_command(name: &str, arguments: &str) -> Self {
        let directory = format!("ferrokit-bench-server-{name}-{}", std::process::id());
        let directory = std::env::temp_dir().join(directory);
        let mut command = Command::new(env!("CARGO_BIN_EXE_ferrokit-bench"));
        command
            .args(arguments.split_whitespace())
            .arg("--directory")
            .arg(&directory)
            .arg("--json")
            .arg(directory.with_extension("jsonl"));
        Self { directory, command }
    }

    fn run(&mut self) -> (Output, Vec<Value>) {
        let output = self.command.output().unwrap();
        assert!(!self.directory.exists(), "something is left");
        let json = self.directory.with_extension("jsonl");
        let lines = std::fs::read_to_string(&json).unwrap_or_default();
        let _ = std::fs::remove_file(&json);
        (output, lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
    }

    #[track_caller]
    fn fails(&mut self, part: &str) {
        let (output, _) = self.run();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{part}");
        assert!(text.contains(part), "{part}: {text}");
    }
}

fn of<'a>(lines: &'a [Value], record: &str) -> Vec<&'a Value> {
    lines.iter().filter(|line| line["record"] == record).collect()
}

#[test]
fn ferrokit_is_measured_from_start_to_end() {
    let server = ferrokit_server();
    let mut bench = Bench::new(
        "whole",
        "--servers ferrokit --engine memory,lsm:?memtable=8MiB --commands get,mset \
         --connections 3 --pipeline 8 --client-threads 2",
    );
    let (output, lines) = bench.run_with(&server);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(lines[0]["record"], "machine");
    assert_eq!(lines[0]["schema"], 1);
    let runs = of(&lines, "server");
    assert_eq!(runs.len(), 2 * 2 * 2);
    let names: Vec<&str> = runs.iter().take(4).map(|run| run["server"].as_str().unwrap()).collect();
    let memory = "ferrokit:memory";
    let lsm = "ferrokit:lsm:?memtable=8MiB";
    assert_eq!(names, [memory, lsm, memory, lsm], "rounds are interleaved");
    for run in &runs {
        assert_eq!(run["operations"], 300);
        assert_eq!(run["parameters"]["connections"], 3);
        assert!(run["ops_per_s"].as_f64().unwrap() > 0.0);
        assert!(run["cpu_s"].as_f64().unwrap() > 0.0, "{run}");
        assert!(run["ops_per_cpu_s"].as_f64().unwrap() > 0.0);
        assert!(run["rss_bytes"].as_u64().unwrap() > 1 << 20, "{run}");
        assert!(run["latency_ns"]["p50"].as_u64() <= run["latency_ns"]["max"].as_u64());
        assert!(run["settings"].as_str().unwrap().contains("--appendfsync no"));
    }
    let ratios = of(&lines, "server_ratio");
    assert_eq!(ratios.len(), 2);
    assert!(ratios.iter().all(|ratio| ratio["baseline"] == memory && ratio["server"] == lsm));
    assert!(ratios.iter().all(|ratio| ratio["ops_per_cpu_s"]["rounds"] == 2));
    assert!(text.contains("ops/cpu-s") && text.contains("mset: 3 connections"), "{text}");
}

#[test]
fn a_durable_promise_is_kept_or_refused() {
    let server = ferrokit_server();
    for (durability, sync) in [("os", "--appendfsync no"), ("synced", "--appendfsync always")] {
        let mut bench = Bench::new(
            durability,
            &format!(
                "--servers ferrokit:lsm,ferrokit:memory --commands set --connections 2 --pipeline 4 \
                 --rate 2000 --durability {durability}"
            ),
        );
        let (output, lines) = bench.run_with(&server);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(text.contains("ferrokit:memory: cannot keep durability"), "{text}");
        let runs = of(&lines, "server");
        assert_eq!(runs.len(), 2);
        assert_eq!(runs[0]["server"], "ferrokit:lsm");
        assert_eq!(runs[0]["parameters"]["durability"], durability);
        assert_eq!(runs[0]["parameters"]["rate_per_s"], 2000.0);
        assert!(runs[0]["settings"].as_str().unwrap().contains(sync));
    }
}

impl Bench {
    fn run_with(&mut self, ferrokit_server: &Path) -> (Output, Vec<Value>) {
        self.command.arg("--ferrokit-server").arg(ferrokit_server);
        self.run()
    }
}

#[test]
fn redis_is_measured_where_it_is_and_left_out_where_it_is_not() {
    let server = ferrokit_server();
    let arguments = "--servers ferrokit:memory,redis --commands incr --connections 2 --pipeline 4";
    let mut without = Bench::new("no-redis", arguments);
    without.command.env("PATH", "/nonexistent");
    let (output, lines) = without.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("redis: absent"));
    assert_eq!(of(&lines, "server").len(), 2);

    if Command::new("redis-server").arg("--version").stdout(Stdio::null()).status().is_err() {
        ferrokit_testing::skip("redis-server is not installed");
        return;
    }
    let mut with = Bench::new("redis", arguments);
    let (output, lines) = with.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let runs = of(&lines, "server");
    assert_eq!(runs.len(), 4);
    assert_eq!(runs[1]["server"], "redis");
    assert!(runs[1]["settings"].as_str().unwrap().contains("--appendonly no"));
    assert_eq!(of(&lines, "server_ratio")[0]["baseline"], "redis");
}

#[test]
fn valkey_is_driven_as_redis_where_it_is_and_left_out_where_it_is_not() {
    let server = ferrokit_server();
    let arguments = "--servers ferrokit:memory,valkey --commands get --connections 2 --pipeline 4";
    let programs = std::env::temp_dir().join(format!("ferrokit-valkey-{}", std::process::id()));
    std::fs::create_dir_all(&programs).unwrap();
    let mut without = Bench::new("no-valkey", arguments);
    without.command.env("PATH", &programs);
    let (output, lines) = without.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("valkey: absent (valkey-server is not installed)"), "{text}");
    assert!(of(&lines, "server").iter().all(|run| run["server"] == "ferrokit:memory"));

    // Redis stands in for Valkey: it takes the same command line and speaks the same protocol.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let redis = std::env::split_paths(&path).map(|directory| directory.join("redis-server"));
    if let Some(redis) = redis.into_iter().find(|program| program.is_file()) {
        std::os::unix::fs::symlink(redis, programs.join("valkey-server")).unwrap();
        let mut with = Bench::new("valkey", arguments);
        with.command.env("PATH", &programs);
        let (output, lines) = with.run_with(&server);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let runs = of(&lines, "server");
        assert_eq!((runs.len(), &runs[1]["server"]), (4, &"valkey".into()));
        assert!(runs[1]["settings"].as_str().unwrap().starts_with("valkey-server --port 0"));
    } else {
        ferrokit_testing::skip("there is no redis-server to stand in for it");
    }
    std::fs::remove_dir_all(&programs).unwrap();
}

#[test]
fn an_interrupted_run_cleans_up() {
    let server = ferrokit_server();
    let arguments = "--servers ferrokit:lsm --commands get --connections 2 --pipeline 1 --rate 1";
    let mut bench = Bench::new("interrupted", arguments);
    bench.command.arg("--ferrokit-server").arg(&server).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = bench.command.spawn().unwrap();
    let pid = i32::try_from(child.id()).unwrap();
    let find = || children_of(pid).pop();
    let server = until("a server", find);
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&child),
        rustix::process::Signal::INT,
    )
    .unwrap();
    let status = until("the end", || child.try_wait().unwrap());
    assert!(!status.success());
    assert!(!Path::new(&format!("/proc/{server}")).exists(), "the server is left");
    assert!(!bench.directory.exists(), "its directory is left");
    let _ = std::fs::remove_file(bench.directory.with_extension("jsonl"));
}

#[test]
fn a_server_dies_with_a_killed_run() {
    let server = ferrokit_server();
    let arguments = "--servers ferrokit:memory --commands get --connections 2 --rate 1";
    let mut bench = Bench::new("killed", arguments);
    bench.command.arg("--ferrokit-server").arg(&server).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = bench.command.spawn().unwrap();
    let pid = i32::try_from(child.id()).unwrap();
    let server = until("a server", || children_of(pid).pop());
    child.kill().unwrap();
    child.wait().unwrap();
    until("its end", || (state_of(server).is_none_or(|state| state == "Z")).then_some(()));
    let _ = std::fs::remove_dir_all(&bench.directory);
    let _ = std::fs::remove_file(bench.directory.with_extension("jsonl"));
}

/// The processes whose parent is `pid`, and that have become the program they are to run.
fn children_of(pid: i32) -> Vec<i32> {
    let numbers = std::fs::read_dir("/proc").unwrap();
    let numbers = numbers.filter_map(|entry| entry.unwrap().file_name().to_str()?.parse().ok());
    numbers.filter(|child| is_server_of(*child, pid)).collect()
}

fn is_server_of(child: i32, parent: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    after_name.split_whitespace().nth(1) == Some(&parent.to_string())
        && std::fs::read_to_string(format!("/proc/{child}/cmdline"))
            .is_ok_and(|it| it.contains("--port"))
}

fn state_of(pid: i32) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit(')').next()?.split_whitespace().next().map(str::to_owned)
}

fn until<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    for _ in 0..10_000 {
        if let Some(found) = found() {
            return found;
        }
        block_on(Env::system().timer.sleep(Duration::from_millis(20)));
    }
    panic!("in vain: {what}");
}

#[test]
fn mistakes_end_with_an_error() {
    for (name, arguments, part) in [
        ("unknown", "--servers nosuch", "\"nosuch\" is no server"),
        ("redis-engine", "--servers redis:lsm", "\"redis:lsm\" is no server"),
        ("none", "--servers valkey --ferrokit-server x", "none of the servers is there"),
        ("rounds", "--rounds 0", "invalid value"),
        ("connections", "--connections 10001", "--connections 10001"),
        ("pipeline", "--pipeline 2000", "--pipeline 2000"),
        ("value", "--value-size 3", "--value-size 3"),
        ("rate", "--rate -5", "unexpected argument"),
        ("extra", "--server-args redis=--x --servers ferrokit", "--server-args redis"),
        ("program", "--servers ferrokit --kvrocks-server x", "kvrocks is none of the --servers"),
        ("builds", "--ferrokit-server x --baseline-server y", "with one --engine"),
        ("load", "--loads nosuch", "shows the loads"),
        ("both", "--loads get --commands get", "cannot be used with"),
        ("measure", "--measure log", "--loads"),
        ("few", "--loads core --records 109", "zrange: it needs --records 110"),
        ("short", "--loads get --value-size 15", "--value-size 15"),
        ("sizes", "--loads get --value-size 100,15", "--value-size 15"),
        ("evicted", "--loads get --maxmemory 1MiB", "would evict its data"),
        ("hits", "--loads get --measure hits", "is for cache"),
    ] {
        let mut bench = Bench::new(name, "");
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        bench.command = {
            let mut command = Command::new(env!("CARGO_BIN_EXE_ferrokit-bench"));
            command.arg("server").args(&arguments).env("PATH", "/nonexistent");
            command.arg("--directory").arg(&bench.directory);
            command
        };
        let part = if name == "rounds" { "--rounds 0" } else { part };
        bench.fails(part);
    }
}

#[test]
fn a_server_that_does_not_start_is_reported_with_its_log() {
    let arguments = "--servers ferrokit:memory --ferrokit-server /bin/cat";
    Bench::new("broken", arguments).fails("cat: ");
}

#[test]
fn the_node_and_its_baselines_run_the_commands_that_they_have() {
    let node = program("ferrokit-node", "FERROKIT_NODE");
    let arguments = "--servers node,embedded,empty-grpc --engine memory --durability memory \
                     --commands get,commit --connections 3 --pipeline 2 --rounds 1";
    let mut bench = Bench::new("node", arguments);
    bench.command.arg("--ferrokit-node").arg(node);
    let (output, lines) = bench.run();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let runs = of(&lines, "server");
    let count = |name: &str| runs.iter().filter(|run| run["workload"] == name).count();
    assert_eq!((count("get"), count("commit")), (3, 2));
    assert_eq!(of(&lines, "server_ratio").len(), 3);
}

#[test]
fn an_open_loop_over_grpc_keeps_to_its_rate() {
    let arguments =
        "--servers empty-grpc --commands get --connections 8 --pipeline 1 --rate 5000 --rounds 1";
    let (output, lines) = Bench::new("grpc-rate", arguments).run();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(of(&lines, "server")[0]["ops_per_s"].as_f64().unwrap() <= 5000.0 * 300.0 / 299.0);
    Bench::new("mixed", "--servers empty-grpc,redis").fails("\"redis\" is none of");
    Bench::new("commit", "--servers redis --commands commit").fails("commit is for node");
}

/// Runs loads on ferrokit, and on Redis if it is installed. Returns the output and the JSON lines.
fn loads(name: &str, arguments: &str) -> (String, Vec<Value>) {
    let arguments = format!("--servers ferrokit,redis --connections 2 --pipeline 4 {arguments}");
    let (output, lines) = Bench::new(name, &arguments).run_with(&ferrokit_server());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    (String::from_utf8_lossy(&output.stdout).into_owned(), lines)
}

#[test]
fn every_load_gets_its_replies() {
    let arguments = "--servers ferrokit:memory --durability memory --loads all --connections 2 \
                     --pipeline 4 --records 600 --value-size 16 --operations 60 --turns 1 --rounds 1";
    let (output, lines) = Bench::new("all-loads", arguments).run_with(&ferrokit_server());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let version = &of(&lines, "server_version")[0]["version"];
    assert!(version.as_str().unwrap().starts_with("ferrokit-server"), "{version}");
    let runs = of(&lines, "server");
    assert!(runs.len() >= 40, "{}", runs.len());
    assert_eq!((&runs[0]["workload"], &runs[0]["operations"]), (&"set/cpu".into(), &60.into()));
    assert!(runs.iter().all(|run| run["cpu_s"].as_f64().unwrap() > 0.0));
}

#[test]
fn only_the_measured_requests_count_in_the_log() {
    let arguments =
        "--loads rpop-long,hset-new,hget --measure log --value-size 1000 --rounds 1 --turns 2";
    let (text, lines) = loads("log", arguments);
    let runs = of(&lines, "server");
    if runs[1]["server"] == "redis" {
        let bytes = |run: &Value| run["log_bytes"].as_f64().unwrap();
        let ratios = of(&lines, "load_ratio");
        assert_eq!(ratios.len(), 3, "two writes and their mean: {text}");
        let ratio = ratios[0]["ratio"]["median"].as_f64().unwrap();
        assert!((ratio - bytes(runs[0]) / bytes(runs[1])).abs() < 1e-6, "{text}");
    }
    for run in runs {
        assert!(run["settings"].as_str().unwrap().contains("--appendfsync everysec"));
        let bytes = run["log_bytes"].as_u64().unwrap();
        match (run["load"].as_str().unwrap(), run["server"].as_str().unwrap()) {
            ("hget", _) => assert_eq!(bytes, 0),
            ("hset-new", _) => assert!(bytes > 300 * 1000, "{run}"),
            (_, "redis") => {
                assert_eq!(bytes, 300 * b"*2\r\n$4\r\nRPOP\r\n$1\r\nk\r\n".len() as u64)
            }
            _ => assert!(bytes > 0, "{run}"),
        }
    }
}

#[test]
fn all_servers_get_one_rate_beside_their_checkpoints() {
    let (_, lines) =
        loads("checkpoint", "--loads overwrite --measure checkpoint --turns 2 --rounds 1");
    let runs = of(&lines, "server");
    let offered = runs[0]["offered_per_s"].as_f64().unwrap();
    for run in runs {
        assert_eq!(run["offered_per_s"], offered);
        assert!(run["ops_per_s"].as_f64().unwrap() < offered * 1.02, "{run}");
    }
    // A checkpoint that fails ends the run, which shows that one is taken.
    let arguments =
        "--servers ferrokit:memory --durability memory --loads ping --measure checkpoint";
    let mut bench = Bench::new("no-checkpoint", arguments);
    bench.command.arg("--ferrokit-server").arg(ferrokit_server());
    bench.command.args(["--server-args", "ferrokit=--dir /proc"]);
    bench.fails("BGSAVE has failed");
}

#[test]
fn a_cache_is_measured_at_its_limit() {
    let arguments = "--loads cache --measure ping --maxmemory 400KiB --records 1000 --value-size 2000 \
                     --turns 1 --rounds 1";
    let (_, lines) = loads("cache", arguments);
    for run in of(&lines, "server") {
        let figure = |name: &str| run[name].as_u64().unwrap();
        assert!((1..=200).contains(&figure("keys")), "{run}");
        assert!((200..300).contains(&figure("misses")), "{run}");
        assert!(figure("evicted_keys") > 100, "{run}");
        assert!(run["ping_latency_ns"]["max"].as_u64().unwrap() > 0, "{run}");
    }
}

#[test]
fn loads_run_in_each_setup() {
    for setup in ["cluster", "tls", "replica", "full"] {
        let arguments = format!("--loads mset,eval --setup {setup} --turns 1 --rounds 1");
        let (_, lines) = loads(setup, &arguments);
        let runs = of(&lines, "server");
        assert!(runs.len() >= 2, "{setup}");
        assert_eq!(runs[0]["workload"], format!("mset/cpu/{setup}"));
        let evicted = runs[0]["evicted_keys"].as_u64().unwrap_or(0);
        assert_eq!(evicted > 0, setup == "full", "{setup}: {evicted} keys were evicted");
    }
}

#[test]
fn a_load_whose_writes_are_lost_ends_with_an_error() {
    let server = ferrokit_server();
    let evicts = "ferrokit=--maxmemory 1mb --maxmemory-policy allkeys-random";
    for (load, part) in [("get", "`GET k:{item}` of item"), ("insert", "`GET k:{serial}` of item")]
    {
        // The load must outlast the server's first count of its data, before which nothing is evicted.
        let size = if load == "get" { "--operations 100000" } else { "--operations 5000" };
        let arguments =
            format!("--servers ferrokit --loads {load} --value-size 50000 --turns 1 {size}");
        let mut bench = Bench::new("lost", &arguments);
        bench.command.arg("--ferrokit-server").arg(&server).args(["--server-args", evicts]);
        bench.fails(part);
    }
}

#[test]
fn data_on_disk_gets_the_memory_that_is_asked_for() {
    let (text, lines) =
        loads("on-disk", "--loads hget --memory 32MiB --measure throughput --rounds 1");
    let runs = of(&lines, "server");
    assert_eq!(runs.len(), 1, "Redis keeps all data in memory");
    assert!(runs[0]["settings"].as_str().unwrap().contains("?memory=33554432"));
    assert!(text.contains("in a cgroup of 104 MiB") || text.contains("not confined"), "{text}");
    if !text.contains("in a cgroup of") {
        ferrokit_testing::skip("the server is not confined, since no memory cgroup may be made");
    }
}

#[test]
fn another_build_is_the_baseline_of_loads() {
    let server = ferrokit_server();
    let mut bench = Bench::new(
        "other-build",
        "--servers ferrokit --loads get --pipeline 4 --rounds 1 --turns 1",
    );
    bench.command.arg("--baseline-server").arg(&server);
    let (output, lines) = bench.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let runs = of(&lines, "server");
    assert_eq!(runs[0]["settings"], runs[1]["settings"]);
    assert_eq!(of(&lines, "load_ratio")[0]["peer"], "baseline");
}

#[test]
fn a_sweep_of_sizes_has_the_same_means_in_its_table_and_in_the_plot() {
    let server = ferrokit_server();
    let arguments = "--servers ferrokit:memory --durability memory --loads get --connections 2 \
                     --pipeline 4 --value-size 16,300 --rounds 1 --turns 1";
    let mut bench = Bench::new("sweep", arguments);
    bench.command.arg("--baseline-server").arg(&server);
    let (output, lines) = bench.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let (_, table) = text.split_once("all sizes").unwrap();
    let plot = plot_of(&lines, &bench.directory);
    let mut means = of(&lines, "load_ratio");
    means.retain(|line| line["load"].is_null());
    assert_eq!(means.len(), 2);
    for (line, size) in means.into_iter().zip([16, 300]) {
        assert_eq!(line["parameters"]["value_bytes"], size);
        let mean = line["ratio"]["of_medians"].as_f64().unwrap();
        let row = table.lines().find(|row| row.starts_with(&format!("{size} "))).unwrap();
        assert!(row.contains(&format!(" {mean:.2} (")), "{mean}: {table}");
        assert!(plot.contains(&format!(">{mean:.2}×<")), "{mean}: {plot}");
    }
}

fn plot_of(lines: &[Value], directory: &Path) -> String {
    let results = directory.join("results");
    std::fs::create_dir_all(&results).unwrap();
    let lines: Vec<String> = lines.iter().map(Value::to_string).collect();
    std::fs::write(results.join("server.jsonl"), lines.join("\n")).unwrap();
    std::fs::write(results.join("headlines.json"), r#"{"server": [], "quoted": []}"#).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferrokit-bench"));
    let output = command.args(["pictures", "--directory"]).arg(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let plot = std::fs::read_to_string(directory.join("value-sizes.svg")).unwrap();
    std::fs::remove_dir_all(directory).unwrap();
    plot
}

/// Runs a command at a tiny size, and returns the number of its figures.
fn figures(name: &str, command: &str) -> usize {
    let line = format!("{command} --peers none --scale 0.001 --rounds 1");
    let (output, lines) = Bench::of_command(name, &line).run_with(&ferrokit_server());
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    of(&lines, "figure").len()
}

#[test]
fn a_search_index_and_a_time_series_get_their_replies() {
    assert_eq!(figures("modules", "modules --parts text,timeseries --connections 2"), 3 + 4);
    Bench::of_command("peers", "modules --peers valkey").fails("valkey is none of kvrocks");
}

#[test]
fn a_replica_and_an_import_hold_their_data() {
    assert_eq!(figures("production", "production --parts replica,import --connections 2"), 2 + 2);
}

#[test]
fn a_feed_gets_an_entry_for_each_write() {
    assert_eq!(figures("feeds", "production --parts feeds --connections 2"), 4 + 5);
}

#[test]
fn two_builds_agree_on_a_graph() {
    let server = ferrokit_server();
    let line = "graphs --edges 1000 --loads aggregation,merge --scale 0.01 --rounds 1";
    let mut bench = Bench::of_command("graphs", line);
    bench.command.arg("--baseline-server").arg(&server);
    let (output, lines) = bench.run_with(&server);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(of(&lines, "figure").len(), 2 * (2 + 2 + 3));
}

#[test]
fn an_index_answers_hybrid_queries_and_survives_a_kill() {
    assert_eq!(figures("search", "search --rest 0"), 6 + 2);
}

#[test]
fn tenants_take_all_loads_and_fall_asleep() {
    assert_eq!(figures("tenants", "tenants --parts loads,idle"), 4 * (14 + 1) + 5);
}

/// The data fit into memory, and the reserve of so small a store misses the bar for the disk.
#[test]
fn both_data_sets_are_measured_in_a_control_group() {
    let line =
        "capacity --peers none --scale 0.0002 --rounds 2 --idle 1 --settle 1 --memory 256MiB";
    let (output, lines) = Bench::of_command("capacity", line).run_with(&ferrokit_server());
    let text = String::from_utf8_lossy(&output.stderr);
    if text.contains("needs control groups") {
        return ferrokit_testing::skip("no control group can limit memory and count reads here");
    }
    assert!(text.contains("a bar is missed"), "{text}");
    assert!(!output.status.success());
    assert_eq!(of(&lines, "figure").len(), 2 * (3 + 2 + 4 + 3 + 3 * 3 + 5 + 2), "{text}");
    let verdicts = String::from_utf8_lossy(&output.stdout);
    assert!(verdicts.contains("**misses** the bar ≤ 0.7"), "{verdicts}");
    assert!(verdicts.contains("small: a miss, device reads: 0.00 meets"), "{verdicts}");
}

#[test]
fn a_region_catches_up_in_both_ways() {
    let line = "regions --parts catching-up --scale 0.001 --rounds 1";
    let (output, lines) = Bench::of_command("regions", line).run_with(&ferrokit_server());
    assert_eq!(of(&lines, "figure").len(), 2 * 2, "{}", String::from_utf8_lossy(&output.stderr));
    let has_missed = String::from_utf8_lossy(&output.stdout).contains("**misses**");
    assert_eq!(output.status.success(), !has_missed);
}

#[test]
fn a_redis_follows_and_a_missed_bar_fails_the_run() {
    let version = Command::new("redis-server").arg("--version").output().map(|it| it.stdout);
    let version = String::from_utf8(version.unwrap_or_default()).unwrap();
    let (_, number) = version.split_once("v=").unwrap_or_default();
    if number.split('.').map_while(|part| part.parse::<u32>().ok()).lt([7, 2]) {
        return ferrokit_testing::skip("it needs redis-server 7.2 or later");
    }
    let line = "redis-replica --scale 0.001 --rounds 1 --bar 1000";
    let (output, lines) = Bench::of_command("redis-replica", line).run_with(&ferrokit_server());
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(text.contains("a bar is missed"), "{text}");
    assert_eq!(of(&lines, "figure").len(), 2 * 2);
}

/// A shell script takes the place of Python with Celery.
#[test]
fn each_job_must_run_exactly_once() {
    for fault in ["", "twice"] {
        let line = "jobs --parts celery --python tests/support/fake_jobs --peers none --rounds 1";
        let mut bench = Bench::of_command("jobs", line);
        bench.command.env("FAULT", fault);
        let (output, lines) = bench.run_with(&ferrokit_server());
        let text = String::from_utf8_lossy(&output.stderr);
        if text.contains("needs a network namespace") {
            return ferrokit_testing::skip("no network namespace can be made");
        }
        assert_eq!(of(&lines, "figure").len(), 1, "{text}");
        assert_eq!(output.status.success(), fault.is_empty(), "{text}");
        assert_eq!(text.contains("not run exactly once"), !fault.is_empty(), "{text}");
    }
}

/// A shell script takes the place of memtier.
#[test]
fn a_benchmark_of_redis_is_measured_left_out_or_reported() {
    let line = "specification --suites tests/support/suites --memtier tests/support/fake_memtier \
                --peers none --rounds 2";
    for (only, is_well) in [("filled,dataset", true), ("filled,refused,dataset", false)] {
        let mut bench = Bench::of_command("specification", &format!("{line} --only {only}"));
        let (output, lines) = bench.run_with(&ferrokit_server());
        let errors = String::from_utf8_lossy(&output.stderr);
        if errors.contains("needs a network namespace") {
            return ferrokit_testing::skip("no network namespace can be made");
        }
        let figures = Vec::from_iter(of(&lines, "figure").iter().map(|it| it["figure"].clone()));
        let rate = "filled, ops/cpu-s";
        let mean = "geometric mean of 1 benchmarks, ops/cpu-s";
        assert_eq!(figures, [rate, rate, mean, mean], "{errors}");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("left out: with-dataset: it needs a download"), "{text}");
        assert_eq!(output.status.success(), is_well, "{errors}");
        assert_eq!(errors.contains("1 requests got an error"), !is_well, "{errors}");
    }
}

#[test]
fn an_option_without_an_effect_is_refused() {
    for line in [
        "capacity --parts scan --idle 1",
        "graphs --loads device --engine lsm:db",
        "graphs --loads loading --connections 2",
        "jobs --parts bullmq --python python",
        "jobs --seed 1",
        "regions --parts writes --congestion cubic",
        "regions --parts metadata --settle-time 1000",
        "regions --baseline-server old",
        "search --parts hybrid --rest 1",
        "specification --suites none --seed 1",
        "tenants --parts idle --baseline-server old",
    ] {
        Bench::of_command("no-effect", line).fails("has no effect");
    }
    Bench::of_command("no-effect", "search --peers redis").fails("has no peers");
}
