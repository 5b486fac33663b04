//! The commands and value types of a module are treated as the server's own.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use ferrokit_engine::KeyspaceId;
use ferrokit_server::module::Arity::Exactly;
use ferrokit_server::module::commit::{Commit, CommitHook, HookWrites};
use ferrokit_server::module::types::{TypeName, ValueType};
use ferrokit_server::module::{Access, Call, Flags, Keys, Module, Outcome, Refusal, Result};
use ferrokit_server::resp::parse_integer;
use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{Client, Value, request, until};

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";

fn try_start(machine: &SimMachine, modules: Vec<Module>) -> ferrokit_engine::Result<Server> {
    let mut config = Config::default();
    for (name, value) in [
        ("port", "0"),
        ("engine", "hybridlog:/data?memory=4MiB&page=64KiB"),
        ("appendfsync", "always"),
        ("workers", "1"),
        ("enable-debug-command", "yes"),
    ] {
        config.set(name, value)?;
    }
    Server::start_with_modules(&machine.threaded_host(), &config, modules)
}

fn start(machine: &SimMachine) -> (Server, Client) {
    let server = try_start(machine, vec![ferrokit_example_module::module()]).unwrap();
    let client = Client::connect(server.port());
    (server, client)
}

/// Pushes more elements than the head of a value can hold.
fn fill(client: &mut Client, key: &str) -> Value {
    let elements: Vec<String> = (0..3000).map(|number| format!("element-{number}")).collect();
    client.check(&format!("RING.PUSH {key} 2000 {}", elements.join(" ")), ":2000\r\n");
    Value::Array(elements[1000..].iter().cloned().map(Value::Text).collect())
}

#[test]
fn a_value_survives_dump_copy_rename_and_a_crash_and_then_expires() {
    let machine = SimMachine::new(1);
    let (server, mut client) = start(&machine);
    let elements = fill(&mut client, "a");
    client.check("COPY a b", ":1\r\n");
    client.check("RENAME b copied", "+OK\r\n");
    let script = "return redis.call('restore', 'restored', 0, redis.call('dump', 'a'))";
    client.send(&request(&["EVAL", script, "0"]));
    client.expect(b"+OK\r\n");
    client.check("RING.PUSH a 1 last", ":1\r\n");
    client.check("EXPIRE copied 100", ":1\r\n");
    let after = machine.crash(CrashMode::DropUnsynced);
    drop(server);

    let (_server, mut client) = start(&after);
    client.check("RING.ALL a", "*1\r\n$4\r\nlast\r\n");
    client.check("RING.PUSHED a", ":3001\r\n");
    for key in ["copied", "restored"] {
        assert_eq!(client.ask(&format!("RING.ALL {key}")), elements);
        client.check(&format!("RING.PUSHED {key}"), ":3000\r\n");
    }
    let digests = client.ask("DEBUG DIGEST-VALUE copied restored a");
    assert_eq!(digests.array()[0], digests.array()[1]);
    assert_ne!(digests.array()[0], digests.array()[2]);
    assert!(client.ask("MEMORY USAGE copied").integer() > 2000 * 10);
    client.check("PEXPIRE copied 1", ":1\r\n");
    after.clock().advance(std::time::Duration::from_secs(1));
    until("it has expired", || client.ask("EXISTS copied").integer() == 0);
    client.check("RING.ALL copied", "*0\r\n");
}

#[test]
fn a_value_has_its_type_also_without_its_module() {
    let machine = SimMachine::new(2);
    let (server, mut client) = start(&machine);
    client.check("RING.PUSH ring 2 a", ":1\r\n");
    client.check("SET string a", "+OK\r\n");
    client.check("RING.PUSH string 2 a", WRONG_TYPE);
    for command in ["GET ring", "LPUSH ring a", "SORT ring", "HSCAN ring 0 NONSENSE"] {
        client.check(command, WRONG_TYPE);
    }
    server.shutdown().unwrap();

    let server = try_start(&machine, Vec::new()).unwrap();
    let mut client = Client::connect(server.port());
    client.check("TYPE ring", "+demo-ring\r\n");
    assert_eq!(client.scan("TYPE DEMO-RING"), ["ring"]);
    client.check("DUMP ring", "-ERR the module of the value type 'demo-ring' is not loaded\r\n");
    client.check("DEL ring", ":1\r\n");
}

#[test]
fn its_declaration_is_all_that_transactions_scripts_and_limits_need() {
    let (server, mut client) = start(&SimMachine::new(3));
    let mut other = Client::connect(server.port());
    client.check("RING.ALL", "-ERR wrong number of arguments for 'ring.all' command\r\n");
    client.check_in_multi("RING.PUSH r 2 a b c", ":2\r\n");
    client.check("WATCH r", "+OK\r\n");
    other.check("RING.PUSH r 2 d", ":2\r\n");
    client.check_in_multi("MULTI", "+OK\r\n");
    client.check("EXEC", "*-1\r\n");

    let script = "return redis.call('ring.push', 'r', 2, 'e')";
    client.send(&request(&["EVAL", script, "0"]));
    client.expect(b":2\r\n");
    client.send(&request(&["EVAL_RO", script, "0"]));
    assert!(matches!(client.read_value(), Value::Error(it) if it.contains("read-only scripts")));

    client.check("CONFIG SET maxmemory 1", "+OK\r\n");
    assert!(matches!(client.ask("RING.PUSH r 2 f"), Value::Error(it) if it.starts_with("OOM")));
    client.check("RING.ALL r", "*2\r\n$1\r\nd\r\n$1\r\ne\r\n");

    client.check("COMMAND GETKEYS RING.PUSH r 2 a", "*1\r\n$1\r\nr\r\n");
    assert_eq!(client.ask("COMMAND LIST FILTERBY MODULE ring").array().len(), 3);
    assert_eq!(client.ask("MODULE LIST").array().last().unwrap().array()[1].text(), "ring");
    assert!(client.ask("INFO modules").text().contains("module:name=ring,ver=1\r\n"));
    assert!(client.ask("INFO commandstats").text().contains("cmdstat_ring.push:calls=3,"));
}

async fn nothing(call: &mut Call<'_>) -> Outcome {
    call.reply.ok();
    Ok(())
}

/// `TRANSFER from to outcome` moves one unit, in four steps between which other tasks run.
async fn transfer(call: &mut Call<'_>) -> Outcome {
    for (index, change) in [(1, -1), (2, 1)] {
        let key = call.args.at(index);
        let mut units = 0;
        call.db.get(key, |text| units = parse_integer(text).unwrap()).await?;
        tokio::task::yield_now().await;
        call.db.set(key, (units + change).to_string().as_bytes(), None).await?;
    }
    if call.args.is(3, "ok") {
        call.reply.ok();
    }
    if call.args.is(3, "error") { Err(Refusal::SYNTAX) } else { Ok(()) }
}

#[test]
fn a_handler_is_atomic_over_its_declared_keys() {
    let mut module = Module::new("bank", 1);
    module
        .command("transfer", Exactly(4), transfer)
        .flags(Flags::WRITE)
        .keys(Keys::range(1..=2, Access::CHANGED))
        .summary("Moves a unit.");
    module
        .command("careless", Exactly(4), transfer)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Forgets a key.");
    module
        .command("peek", Exactly(4), transfer)
        .flags(Flags::READONLY)
        .keys(Keys::range(1..=2, Access::READ))
        .summary("Claims to read.");
    let server = try_start(&SimMachine::new(6), vec![module]).unwrap();
    let mut clients = [(); 4].map(|()| Client::connect(server.port()));
    clients.iter_mut().for_each(|it| it.send(&b"TRANSFER a b ok\r\n".repeat(50)));
    clients.iter_mut().for_each(|it| it.expect(&b"+OK\r\n".repeat(50)));
    let [client, ..] = &mut clients;
    client.check("TRANSFER a b error", "-ERR syntax error\r\n");
    client.check(
        "TRANSFER a b silence",
        "-ERR the handler of 'transfer' did not write exactly one reply\r\n",
    );
    let undeclared = "-ERR a command wrote the key 'b' without declaring it\r\n";
    client.check("CARELESS a b ok", undeclared);
    client.send(b"MULTI\r\nINCR a\r\nCARELESS a b ok\r\nEXEC\r\n");
    client.expect(format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n{undeclared}").as_bytes());
    let unflagged = "-ERR the handler of 'peek' wrote without Flags::WRITE\r\n";
    client.check("PEEK a b ok", unflagged);
    client.send(&request(&["EVAL_RO", "return redis.pcall('peek', 'a', 'b', 'ok')", "0"]));
    client.expect(unflagged.as_bytes());
    client.check("MGET a b", "*2\r\n$4\r\n-200\r\n$3\r\n200\r\n");
}

#[test]
fn a_commit_without_a_change_touches_no_watch() {
    let mut module = Module::new("idle", 1);
    module.value_type(Twin);
    let set_state = async |call: &mut Call<'_>| {
        let mut value = call.db.write_value::<Twin>(call.args.at(1)).await?;
        value.set_state(call.args.at(2));
        call.reply.ok();
        value.commit("state").await
    };
    module
        .command("state", Exactly(3), set_state)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Sets the state.");
    let server = try_start(&SimMachine::new(7), vec![module]).unwrap();
    let mut client = Client::connect(server.port());
    client.check("STATE k a", "+OK\r\n");
    for (state, executed) in [("a", "*0"), ("b", "*-1")] {
        client.send(format!("WATCH k\r\nSTATE k {state}\r\nMULTI\r\nEXEC\r\n").as_bytes());
        client.expect(format!("+OK\r\n+OK\r\n+OK\r\n{executed}\r\n").as_bytes());
    }
}

struct Twin;

impl ValueType for Twin {
    const NAME: TypeName = TypeName::new("DEMO-ring");
}

#[test]
fn a_faulty_module_stops_the_start_and_is_named() {
    let refusal = |declare: fn(&mut Module)| {
        let mut module = Module::new("faulty", 1);
        declare(&mut module);
        let modules = vec![ferrokit_example_module::module(), module];
        let error = try_start(&SimMachine::new(4), modules).err().unwrap().to_string();
        assert!(error.contains("the module 'faulty'"), "{error}");
        error
    };
    let taken = refusal(|it| _ = it.command("get", Exactly(1), nothing).summary("Again."));
    assert!(taken.contains("there is such a command already"), "{taken}");
    let foreign = refusal(|it| _ = it.command("client|x", Exactly(2), nothing).summary("More."));
    assert!(foreign.contains("container"), "{foreign}");
    let write =
        refusal(|it| _ = it.command("x", Exactly(2), nothing).keys(Keys::at(1, Access::RW)));
    assert!(write.contains("Flags::WRITE"), "{write}");
    let twin = refusal(|it| it.value_type(Twin));
    assert!(twin.contains("registered already"), "{twin}");
}

/// Counts the commits that change keys of a prefix.
struct Counting(Arc<AtomicI64>);

impl CommitHook for Counting {
    fn name(&self) -> &str {
        "counting"
    }

    fn covers(&self, _: KeyspaceId, key: &[u8]) -> bool {
        key.starts_with(b"seen:")
    }

    async fn prepare(&self, _: &mut Commit<'_>, _: &mut HookWrites) -> Result<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn a_hook_sees_the_commits_of_clients_and_shares_state_with_a_subcommand() {
    let commits = Arc::new(AtomicI64::new(0));
    let mut module = Module::new("counting", 1);
    module.hook(Counting(Arc::clone(&commits)));
    module.container("seen").summary("Shows what the hook has seen.");
    let count = async move |call: &mut Call<'_>| {
        call.reply.integer(commits.load(Ordering::Relaxed));
        Ok(())
    };
    module.command("seen|count", Exactly(2), count).summary("Counts the commits.");
    let server = try_start(&SimMachine::new(5), vec![module]).unwrap();
    let mut client = Client::connect(server.port());
    for command in ["SET seen:a 1", "SET other 1", "INCR seen:a", "LPUSH seen:b x", "DEL seen:a"] {
        assert!(!matches!(client.ask(command), Value::Error(_)), "{command}");
    }
    client.check("SEEN COUNT", ":4\r\n");
    assert_eq!(client.ask("SEEN HELP").array()[1].text(), "COUNT");
}

#[test]
#[cfg(feature = "json")]
fn a_module_of_the_program_replaces_a_bundled_one_with_the_same_command() {
    let mut module = Module::new("documents", 1);
    module.command("json.get", Exactly(1), nothing).summary("Answers OK.");
    let server = try_start(&SimMachine::new(6), vec![module]).unwrap();
    let mut client = Client::connect(server.port());
    client.check("JSON.GET", "+OK\r\n");
    client.check("COMMAND INFO json.set", "*1\r\n$-1\r\n");
}
