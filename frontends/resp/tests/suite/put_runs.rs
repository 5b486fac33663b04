//! The SETs of a pipeline become one batch, and no client can tell.

#![expect(clippy::unwrap_used, reason = "a test")]

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{
    Client, TestServer, Value, counter, on_each_engine_with_stopped_clock, pipeline, request, until,
};

fn sets(count: usize, options: &str) -> Vec<String> {
    (0..count).map(|number| format!("SET k{number} {number}{options}")).collect()
}

fn is_error(reply: &Value) -> bool {
    matches!(reply, Value::Error(_))
}

#[test]
fn the_puts_of_a_pipeline_share_their_writes() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    for form in ["SET k v", "SET k v EX 9", "SETEX k 9 v", "PSETEX k 9 v", "MSET a 1 b 2"] {
        client.ask("CONFIG RESETSTAT");
        assert!(!pipeline(&mut client, &vec![form.to_owned(); 20]).iter().any(is_error));
        let counts = ["batched_commands", "batched_writes"].map(|it| counter(&mut client, it));
        assert_eq!(counts, [20, 1], "{form}");
        let name = form.split(' ').next().unwrap().to_lowercase();
        let statistics = client.ask("INFO commandstats");
        assert!(statistics.text().contains(&format!("cmdstat_{name}:calls=20,")), "{statistics:?}");
    }
}

#[test]
fn a_pipeline_of_puts_is_answered_as_its_single_commands_are() {
    let forms = [
        "SET KEY VALUE",
        "SET KEY VALUE EX TIME",
        "SET KEY VALUE px TIME",
        "SET KEY VALUE PXAT TIME",
        "SET KEY VALUE NX GET",
        "SETEX KEY TIME VALUE",
        "PSETEX KEY TIME VALUE",
        "MSET KEY VALUE KEYb VALUE",
        "MSET KEY VALUE KEYb",
        "RPUSH KEY VALUE",
    ];
    let fill = |step: usize| {
        let time = if step.is_multiple_of(23) { "0".into() } else { (step + 100).to_string() };
        let value = step.to_string().repeat(if step.is_multiple_of(41) { 9000 } else { 1 });
        let form = forms[step / 7 % forms.len()].replace("KEY", &format!("k{}", step % 11));
        form.replace("TIME", &time).replace("VALUE", &value)
    };
    on_each_engine_with_stopped_clock(|server| {
        let mut together = server.client();
        // A client that watches a key runs each command by itself.
        let mut single = server.client();
        single.ask("SELECT 1");
        single.ask("WATCH nothing");
        for first in (0..200).step_by(20) {
            let mut commands: Vec<_> = (first..first + 20).map(fill).collect();
            for key in (0..11).flat_map(|number| [format!("k{number}"), format!("k{number}b")]) {
                commands.extend([format!("GET {key}"), format!("PTTL {key}")]);
            }
            let replies = [&mut together, &mut single].map(|client| pipeline(client, &commands));
            assert!(replies[0] == replies[1], "from step {first}");
        }
        assert!(counter(&mut single, "batched_commands") > 0);
    });
}

#[test]
fn each_put_has_its_events_and_its_entry_in_the_slow_log() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    subscriber.ask("PSUBSCRIBE __keyevent@0__:*");
    for (classes, event) in [("E$", "set"), ("Eg", "expire"), ("En", "new"), ("Ex", "expired")] {
        client.ask("CONFIG SET notify-keyspace-events E");
        client.ask("FLUSHALL");
        client.ask(&format!("CONFIG SET notify-keyspace-events {classes}"));
        pipeline(&mut client, &sets(3, if event == "expired" { " PX 50" } else { " EX 999" }));
        for _ in 0..3 {
            assert_eq!(
                subscriber.read_value().array()[2].text(),
                format!("__keyevent@0__:{event}")
            );
        }
    }
    client.ask("CONFIG SET slowlog-log-slower-than 0");
    client.ask("SLOWLOG RESET");
    pipeline(&mut client, &sets(3, ""));
    client.check("SLOWLOG LEN", ":4\r\n");
}

#[test]
fn a_run_sends_the_events_of_its_puts_in_their_order() {
    let commands = ["SETEX a 99 1", "SETEX b 99 1", "MSET a 1 b 2", "MSET c 3 a 4"];
    let events =
        ["set a", "expire a", "set b", "expire b", "set a", "set b", "set c", "set a", "del c"];
    for has_feed in [false, true] {
        let server = TestServer::on("memory:");
        let mut client = server.client();
        let mut subscriber = server.client();
        if has_feed {
            client.check("CDC.CREATE changes", "+OK\r\n");
        }
        subscriber.ask("PSUBSCRIBE __keyspace@0__:?");
        client.ask("CONFIG SET notify-keyspace-events KA");
        pipeline(&mut client, &commands.map(str::to_owned));
        client.ask("DEL c");
        assert_eq!(counter(&mut client, "batched_commands"), commands.len());
        for event in events {
            let message = subscriber.read_value();
            let [.., channel, name] = message.array() else { panic!("{message:?}") };
            let channel = channel.text();
            assert_eq!(format!("{} {}", name.text(), &channel[channel.len() - 1..]), event);
        }
    }
}

#[test]
fn puts_in_a_run_touch_watches_and_invalidate_caches() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut watcher = server.client();
    let mut cache = server.client();
    watcher.ask("WATCH k1");
    let mut listener = server.client();
    let id = listener.ask("CLIENT ID").integer();
    listener.ask("SUBSCRIBE __redis__:invalidate");
    cache.check(&format!("CLIENT TRACKING ON REDIRECT {id}"), "+OK\r\n");
    cache.ask("GET k2");
    pipeline(&mut client, &sets(4, ""));
    assert_eq!(counter(&mut client, "batched_commands"), 4);
    assert_eq!(listener.read_value().array()[2].array()[0].text(), "k2");
    watcher.ask("MULTI");
    watcher.check("EXEC", "*-1\r\n");
}

#[test]
fn a_put_that_is_not_permitted_fails_alone() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.ask("ACL SETUSER some on nopass +@all ~k[013]");
    client.ask("AUTH some any");
    let errors: Vec<_> = pipeline(&mut client, &sets(4, "")).iter().map(is_error).collect();
    assert_eq!(errors, [false, false, true, false]);
    client.check("DBSIZE", ":3\r\n");
}

fn start(machine: &SimMachine) -> Server {
    let mut config = Config::default();
    let engine = "lsm:/data?compression=none";
    let settings = [("port", "0"), ("engine", engine), ("appendfsync", "always"), ("workers", "1")];
    for (name, value) in settings {
        config.set(name, value).unwrap();
    }
    Server::start(&machine.threaded_host(), &config).unwrap()
}

#[test]
fn exactly_the_answered_puts_survive_a_full_device_and_the_loss_of_power() {
    let machine = SimMachine::new(11);
    let server = start(&machine);
    let mut client = Client::connect(server.port());
    machine.set_capacity_bytes(machine.used_bytes() + (256 << 10));
    let mut numbers = 0..;
    let mut stored = 0;
    until("the device is full", || {
        let set = |number| format!("SET {number} {}", "v".repeat(2000));
        let commands: Vec<_> = numbers.by_ref().take(300).map(set).collect();
        let refused = pipeline(&mut client, &commands).iter().filter(|it| is_error(it)).count();
        stored += commands.len() - refused;
        refused > 0
    });
    assert!(counter(&mut client, "batched_commands") > 0);
    let after = machine.crash(CrashMode::DropUnsynced);
    drop(server);
    after.set_capacity_bytes(u64::MAX);
    let server = start(&after);
    assert_eq!(Client::connect(server.port()).ask("DBSIZE").integer(), stored as i64);
}

/// A client whose command keeps its worker busy for a moment. The answer is 1400.
fn blocking(port: u16) -> Client {
    let mut blocker = Client::connect(port);
    blocker.ask(&format!("MSET a {0}x b y{0}", "ab".repeat(700)));
    blocker.send(b"LCS a b LEN\r\n");
    blocker
}

/// Sends each command on a connection of its own, so that the one worker finds them all at once.
fn at_once(port: u16, commands: &[String]) -> Vec<Value> {
    let mut clients: Vec<_> = commands.iter().map(|_| Client::connect(port)).collect();
    clients.iter_mut().for_each(|client| client.check("PING", "+PONG\r\n"));
    let mut blocker = blocking(port);
    for (client, command) in clients.iter_mut().zip(commands) {
        client.send(&request(&command.split(' ').collect::<Vec<_>>()));
    }
    blocker.expect(b":1400\r\n");
    clients.iter_mut().map(Client::read_value).collect()
}

#[test]
fn the_puts_of_several_clients_share_a_write() {
    let server = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let mut client = server.client();
    let mut commands = sets(20, " EX 999");
    commands[7] = "SETEX k7 0 invalid".into();
    commands[9] = "MSET k9 9 other 1".into();
    until("puts are combined", || {
        client.ask("FLUSHALL");
        client.ask("CONFIG RESETSTAT");
        let replies = at_once(server.server.port(), &commands);
        for (number, reply) in replies.iter().enumerate() {
            assert_eq!(is_error(reply), number == 7, "{reply:?}");
            let value = if number == 7 { "$-1\r\n".into() } else { bulk(number) };
            client.check(&format!("GET k{number}"), &value);
        }
        assert!(client.ask("TTL k19").integer() > 900);
        counter(&mut client, "combined_commands") > 2 * counter(&mut client, "combined_writes")
    });
}

fn bulk(number: usize) -> String {
    format!("${}\r\n{number}\r\n", number.to_string().len())
}

#[test]
fn combined_puts_replace_collections_and_have_their_events() {
    let server = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let mut client = server.client();
    let mut subscriber = server.client();
    let mut watcher = server.client();
    client.ask(&format!("RPUSH k5{}", " element".repeat(2000)));
    client.ask("CONFIG SET notify-keyspace-events K$");
    subscriber.ask("PSUBSCRIBE __keyspace@0__:k*");
    watcher.ask("WATCH k11");
    assert!(!at_once(server.server.port(), &sets(20, "")).iter().any(is_error));
    client.check("GET k5", &bulk(5));
    let channel = |_| subscriber.read_value().array()[2].text().to_owned();
    assert_eq!((0..20).map(channel).collect::<std::collections::HashSet<_>>().len(), 20);
    watcher.ask("MULTI");
    watcher.check("EXEC", "*-1\r\n");
}

#[test]
fn the_answered_puts_of_many_clients_survive_a_full_device_and_the_loss_of_power() {
    let machine = SimMachine::new(12);
    let server = start(&machine);
    let port = server.port();
    at_once(port, &[]);
    machine.set_capacity_bytes(machine.used_bytes() + (1 << 20));
    let mut numbers = 0..;
    // The client that blocks the worker has two keys.
    let mut stored = 2;
    until("the device is full", || {
        // A worker counts its active connections by the clock.
        machine.clock().advance(std::time::Duration::from_secs(1));
        let set = |number| format!("SET {number} {}", "v".repeat(2000));
        let commands: Vec<_> = numbers.by_ref().take(20).map(set).collect();
        let refused = at_once(port, &commands).iter().filter(|it| is_error(it)).count();
        stored += commands.len() - refused;
        refused > 0
    });
    assert!(counter(&mut Client::connect(port), "combined_commands") > 0);
    let after = machine.crash(CrashMode::DropUnsynced);
    drop(server);
    after.set_capacity_bytes(u64::MAX);
    let server = start(&after);
    assert_eq!(Client::connect(server.port()).ask("DBSIZE").integer(), stored as i64);
}

#[test]
fn no_combined_write_takes_effect_during_a_pause() {
    let server = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let mut pauser = server.client();
    pauser.ask("SADD set first");
    let mut writers: Vec<_> = (0..8).map(|_| server.client()).collect();
    let state = ["DBSIZE".to_owned(), "SCARD set".to_owned()];
    for round in 0..10 {
        let mut blocker = blocking(server.server.port());
        for (number, writer) in writers.iter_mut().enumerate() {
            let key = format!("{round}:{number}");
            writer.send(&request(&[["SET", &key, "v"], ["SADD", "set", &key]][round % 2]));
        }
        let pause = [&["CLIENT PAUSE 60000 WRITE".to_owned()], &state[..]].concat();
        let at_first = pipeline(&mut pauser, &pause);
        blocker.expect(b":1400\r\n");
        assert_eq!(pipeline(&mut pauser, &state), at_first[1..]);
        pauser.ask("CLIENT UNPAUSE");
        assert!(!writers.iter_mut().any(|writer| is_error(&writer.read_value())));
    }
    pauser.check("SCARD set", ":41\r\n");
}
