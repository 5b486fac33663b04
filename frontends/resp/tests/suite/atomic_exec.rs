//! EXEC with SWAPDB and changes of the libraries takes effect as a whole or not at all.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use ferrokit_engine::{KeyspaceId, KvEngineExt};
use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{Client, Value, request};

const ENGINE: &str = "hybridlog:/data?memory=256KiB&page=16KiB";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";

fn start(machine: &SimMachine) -> Server {
    let mut config = Config::default();
    for (name, value) in [("port", "0"), ("engine", ENGINE), ("appendfsync", "always")] {
        config.set(name, value).unwrap();
    }
    Server::start(&machine.threaded_host(), &config).unwrap()
}

/// Runs a transaction whose last command is a script.
fn exec(client: &mut Client, script: &str) -> Value {
    let commands: [&[&str]; 6] = [
        &["MULTI"],
        &["FUNCTION", "LOAD", LIBRARY],
        &["SET", "k", "new"],
        &["SWAPDB", "0", "1"],
        &["FCALL", "f", "0"],
        &["EVAL", script, "0"],
    ];
    for command in commands {
        client.send(&request(command));
        client.read_value();
    }
    client.ask("EXEC")
}

#[test]
fn a_refused_exec_changes_nothing_and_an_answered_one_survives_a_crash() {
    let machine = SimMachine::new(1);
    let server = start(&machine);
    let mut client = Client::connect(server.port());
    client.check("SET k old", "+OK\r\n");
    let refusal = exec(&mut client, "for i = 1, 1e6 do redis.call('set', i, ('x'):rep(4000)) end");
    assert!(matches!(refusal, Value::Error(text) if text.contains("Nothing was written;")));
    client.check("GET k", "$3\r\nold\r\n");
    client.check("FCALL f 0", "-ERR Function not found\r\n");

    let replies = exec(&mut client, "return redis.call('exists', 'k')");
    assert_eq!(replies.array()[3..], [Value::Integer(7), Value::Integer(0)]);
    client.check("FCALL f 0", ":7\r\n");
    let after = machine.crash(CrashMode::DropUnsynced);
    drop(server);
    let server = start(&after);
    let mut client = Client::connect(server.port());
    client.check("FCALL f 0", ":7\r\n");
    client.check("SELECT 1", "+OK\r\n");
    client.check("GET k", "$3\r\nnew\r\n");
}

#[test]
fn a_start_finishes_an_interrupted_commit() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = ferrokit_engines::open(&host, ENGINE).unwrap();
    // Database 0 has been swapped with its spare, which is not cleared yet.
    host.wait(engine.set(KeyspaceId(19), b"intent", &[0, 0, 0, 32])).unwrap();
    host.wait(engine.set(KeyspaceId(32), b"flushed", b"")).unwrap();
    host.wait(engine.close()).unwrap();
    let machine = machine.crash(CrashMode::KeepAll);
    let server = start(&machine);
    let host = machine.crash(CrashMode::DropUnsynced).host();
    drop(server);
    let engine = ferrokit_engines::open(&host, ENGINE).unwrap();
    assert_eq!(host.wait(engine.get(KeyspaceId(32), b"flushed")).unwrap(), None);
}
