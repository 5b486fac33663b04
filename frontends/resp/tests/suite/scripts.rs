//! Scripts and functions: isolation, persistence and long scripts. The interpreter's own tests are
//! in `ferrokit-lua`.

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, on_each_engine, request, sleep,
    until,
};

const OK: &str = "+OK\r\n";
const LIBRARY: &str =
    "#!lua name=own\nredis.register_function('twice', function(_, a) return 2 * a[1] end)";

fn ask(client: &mut Client, words: &[&str]) -> Value {
    client.send(&request(words));
    client.read_value()
}

fn eval(client: &mut Client, script: &str) -> Value {
    ask(client, &["EVAL", script, "0"])
}

fn fails_with(value: &Value, part: &str) -> bool {
    matches!(value, Value::Error(text) if text.contains(part))
}

fn until_busy(client: &mut Client) {
    until("the server is busy", || fails_with(&client.ask("PING"), "BUSY"));
}

#[test]
fn scripts_with_undeclared_keys_are_isolated() {
    // The loop is long enough for other scripts to run between the read and the writes.
    const INCREMENT: &str = "local seen = redis.call('get', ARGV[1]) or 0
        for i = 1, 200000 do end
        redis.call('set', ARGV[1], seen + 1)
        return redis.call('incr', ARGV[2]) - seen";
    on_each_engine(|server| {
        std::thread::scope(|scope| {
            for [first, second] in [["a", "b"], ["b", "a"], ["a", "b"], ["b", "a"]] {
                let mut client = server.client();
                scope.spawn(move || {
                    for _ in 0..10 {
                        assert_eq!(
                            ask(&mut client, &["EVAL", INCREMENT, "0", first, second]),
                            Value::Integer(1)
                        );
                    }
                });
            }
        });
        server.client().check("MGET a b", "*2\r\n$2\r\n40\r\n$2\r\n40\r\n");
    });
}

#[test]
fn a_script_that_runs_again_has_its_effects_once() {
    let server = TestServer::on("memory:");
    let [mut client, mut subscriber, mut monitor] = [(); 3].map(|()| server.client());
    subscriber.ask("SUBSCRIBE news");
    monitor.ask("MONITOR");
    let script = "return {redis.call('incr', 'n'), redis.call('publish', 'news', 'first'), redis.call('dbsize')}";
    assert_eq!(eval(&mut client, script), Value::Array(vec![Value::Integer(1); 3]));
    client.ask("PUBLISH news last");
    for message in ["first", "last"] {
        assert_eq!(subscriber.read_value().array()[2].text(), message);
    }
    for part in ["] \"EVAL\"", "lua] \"incr\"", "lua] \"publish\"", "lua] \"dbsize\"", "PUBLISH"] {
        assert!(monitor.read_value().text().contains(part), "{part}");
    }
    assert!(client.ask("INFO commandstats").text().contains("cmdstat_incr:calls=1,"));
}

#[test]
fn a_message_follows_the_writes_before_it_even_in_multi() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    subscriber.ask("SUBSCRIBE news");
    client.ask("MULTI");
    eval(&mut client, "redis.call('set', 'k', 'v') redis.call('publish', 'news', 'first')");
    eval(&mut client, "for i = 1, 5e6 do end");
    client.ask("PUBLISH news last");
    client.send(&request(&["EXEC"]));
    assert_eq!(subscriber.read_value().array()[2].text(), "first");
    server.client().check("GET k", "$1\r\nv\r\n");
    assert_eq!(subscriber.read_value().array()[2].text(), "last");
}

#[test]
fn a_key_does_not_expire_between_two_commands() {
    on_each_engine(|server| {
        let mut client = server.client();
        // Only INFO shows the time that passes.
        let wait = "local at = redis.call('pexpiretime', 'counter') * 1000
            while at >= 0 + redis.call('info', 'server'):match('server_time_usec:(%d+)') do end";
        let script = format!(
            "if not redis.call('get', 'counter') then return 0 end {wait} return redis.call('incr', 'counter')"
        );
        let count = ferrokit_testing::eventually(|| {
            client.check("SET counter 1 PX 60", OK);
            Some(eval(&mut client, &script).integer()).filter(|count| *count != 0)
        });
        assert_eq!(count, 2);
        assert_eq!(client.ask("EXISTS counter").integer(), 0);
    });
}

#[test]
fn a_failing_script_keeps_its_writes_but_not_its_database() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let script = "redis.call('set', 'k', 'v') redis.call('select', 1) cjson.encode = nil";
    assert!(fails_with(&eval(&mut client, script), "Attempt to modify a readonly table"));
    client.check("GET k", "$1\r\nv\r\n");
}

#[test]
fn clients_track_the_keys_that_their_scripts_read() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut listener = server.client();
    let id = listener.ask("CLIENT ID").integer();
    listener.ask("SUBSCRIBE __redis__:invalidate");
    client.check(&format!("CLIENT TRACKING ON REDIRECT {id}"), OK);
    ask(&mut client, &["EVAL_RO", "return redis.call('get', 'read')", "1", "declared"]);
    server.client().check("MSET declared 1 read 1", OK);
    assert_eq!(listener.read_value().array()[2].array()[0].text(), "read");
}

#[expect(clippy::unwrap_used, reason = "a helper of tests")]
fn start_on(machine: &SimMachine) -> (Server, Client) {
    let mut config = Config::default();
    // A compaction after the start would fill a larger cache.
    let engine = "lsm:/data?memtable=64KiB&memory=512KiB";
    for (name, value) in
        [("port", "0"), ("engine", engine), ("appendfsync", "always"), ("workers", "1")]
    {
        config.set(name, value).unwrap();
    }
    let server = Server::start(&machine.threaded_host(), &config).unwrap();
    let client = Client::connect(server.port());
    (server, client)
}

#[test]
fn after_a_loss_of_power_functions_are_there_and_scripts_wait_for_the_device() {
    let machine = SimMachine::new(1);
    let (server, mut client) = start_on(&machine);
    assert_eq!(ask(&mut client, &["FUNCTION", "LOAD", LIBRARY]).text(), "own");
    for key in 1..=100 {
        eval(&mut client, &format!("redis.call('set', {key}, ('x'):rep(10000))"));
    }
    let machine = machine.crash(CrashMode::DropUnsynced);
    drop(server);
    let (_server, mut client) = start_on(&machine);
    client.check("FCALL twice 0 21", ":42\r\n");
    let reads = machine.read_count();
    let script = "local sum = 0
        for key = 1, 100 do sum = sum + #select(2, pcall(redis.call, 'get', key)) end
        return sum";
    assert_eq!(eval(&mut client, script), Value::Integer(1_000_000));
    assert!(machine.read_count() > reads, "the keys were in memory");
}

#[test]
fn functions_survive_flushall_and_are_in_checkpoints() {
    for engine in ["lsm", "hybridlog"] {
        let directory = Directory::new();
        let dir = directory.path();
        #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
        std::fs::create_dir_all(&dir).unwrap();
        let server = ChildServer::start(&["--engine", &format!("{engine}:data"), "--dir", &dir]);
        let mut client = server.client();
        ask(&mut client, &["FUNCTION", "LOAD", LIBRARY]);
        client.check("FLUSHALL", OK);
        client.check("SAVE", OK);
        client.check("FUNCTION DELETE own", OK);
        server.kill();
        for (name, functions) in [("data", "0"), ("checkpoint", "1")] {
            let server = ChildServer::start(&["--engine", &format!("{engine}:{dir}/{name}")]);
            assert_eq!(
                info_field(&mut server.client(), "number_of_functions"),
                functions,
                "{engine}"
            );
        }
    }
}

#[test]
fn a_long_script_shares_its_worker_and_can_be_killed() {
    let server = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let mut looping = server.client();
    let mut client = server.client();
    looping.send(&request(&["EVAL", "while true do end", "1", "held"]));
    until("the script runs", || fails_with(&client.ask("FUNCTION KILL"), "SCRIPT KILL"));
    assert_eq!(eval(&mut client, "return redis.call('incr', 'other')"), Value::Integer(1));
    assert_eq!(client.ask("CONFIG SET lua-time-limit 1").text(), "OK");
    until_busy(&mut client);
    assert_eq!(client.ask("SCRIPT KILL").text(), "OK");
    assert!(fails_with(&looping.read_value(), "killed by user"));
    client.check("SET held 1", OK);
}

#[test]
fn a_shutdown_discards_the_writes_of_a_busy_script() {
    let directory = Directory::new();
    let options = ["--engine", &format!("lsm:{}", directory.path()), "--busy-reply-threshold", "1"];
    let server = ChildServer::start(&options);
    let mut looping = server.client();
    let mut client = server.client();
    looping.send(&request(&["EVAL", "redis.call('set', 'half', 1) while true do end", "0"]));
    until_busy(&mut client);
    assert!(fails_with(&client.ask("SCRIPT KILL"), "UNKILLABLE"));
    assert!(fails_with(&client.ask("SHUTDOWN"), "BUSY"));
    client.send(&request(&["SHUTDOWN", "NOSAVE"]));
    assert!(fails_with(&looping.read_value(), "shutting down"));
    drop((looping, client));
    server.expect_success();
    ChildServer::start(&options).client().check("EXISTS half", ":0\r\n");
}

#[test]
fn a_script_that_uses_whole_databases_is_not_half_kept() {
    let directory = Directory::new();
    let options = ["--engine", &format!("lsm:{}", directory.path()), "--lua-time-limit", "300"];
    let server = ChildServer::start(&options);
    let mut client = server.client();
    client.check("RPUSH todo job", ":1\r\n");
    let script = "redis.call('lpop', 'todo')
        redis.call('scan', 0) redis.call('keys', '*') redis.call('dbsize') redis.call('randomkey')
        redis.call('info', 'keyspace') redis.call('memory', 'stats') redis.call('flushall')
        redis.call('set', 'half', 1)
        while true do end";
    let mut looping = server.client();
    looping.send(&request(&["EVAL", script, "0"]));
    until_busy(&mut client);
    // A shutdown syncs all that has reached the engine.
    client.send(&request(&["SHUTDOWN", "NOSAVE"]));
    assert!(fails_with(&looping.read_value(), "shutting down"));
    drop((looping, client));
    server.expect_success();
    let server = ChildServer::start(&options);
    server.client().check("LLEN todo", ":1\r\n");
    server.client().check("EXISTS half", ":0\r\n");
}

#[test]
fn the_clock_stands_still_in_a_script() {
    let server = TestServer::on("memory:");
    let script = "local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end
        local start = now()
        redis.call('set', 'k', 'v', 'px', 1)
        while start + 5000 > 0 + redis.call('info', 'server'):match('server_time_usec:(%d+)') do end
        local id = redis.call('xadd', 's', '*', 'f', 'v')
        local millis = math.floor(start / 1000)
        return {now() - start, redis.call('pttl', 'k') - 1, id:match('%d+') - millis,
            redis.call('pexpiretime', 'k') - millis - 1}";
    assert_eq!(eval(&mut server.client(), script), Value::Array(vec![Value::Integer(0); 4]));
}

#[test]
fn a_script_that_outgrows_a_batch_ends_at_once_and_writes_nothing() {
    let server = TestServer::on("hybridlog:?memory=8MiB&page=1MiB");
    let mut client = server.client();
    for write in ["'set', i, ('x'):rep(1e5)", "'set', i, i"] {
        let script = format!("for i = 1, 1e9 do redis.pcall({write}) end");
        let reply = eval(&mut client, &script);
        assert!(fails_with(&reply, "more than the engine can commit at once"), "{reply:?}");
        client.check("DBSIZE", ":0\r\n");
    }
    for words in ["MULTI", "SET first 1"] {
        client.ask(words);
    }
    (0..1000).for_each(|key| _ = client.ask(&format!("SETRANGE {key} 1000000 x")));
    assert!(fails_with(&client.ask("EXEC"), "Nothing was written"));
    client.check("DBSIZE", ":0\r\n");
}

#[test]
fn a_busy_script_stays_busy_when_it_begins_again_with_all_keys() {
    let server = TestServer::on("memory:");
    let mut runner = server.client();
    let mut other = server.client();
    other.check("CONFIG SET busy-reply-threshold 20", "+OK\r\n");
    let script = "for i = 1, 2e7 do end redis.call('dbsize') while true do end";
    runner.send(&request(&["EVAL", script, "0"]));
    let mut is_busy = || matches!(other.ask("PING"), Value::Error(_));
    until("the script is busy", &mut is_busy);
    let gaps = (0..500).inspect(|_| sleep(2)).filter(|_| !is_busy()).count();
    assert_eq!(other.ask("SCRIPT KILL").text(), "OK");
    assert_eq!(gaps, 0);
}
