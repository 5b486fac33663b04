//! The SETs of a pipeline become one batch, and no client can tell.

#![expect(clippy::unwrap_used, reason = "a test")]

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{
    Client, TestServer, Value, info_field, on_each_engine_with_stopped_clock, request, until,
};

/// Sends commands in one write, and returns their replies.
fn pipeline(client: &mut Client, commands: &[String]) -> Vec<Value> {
    let requests = commands.iter().flat_map(|it| request(&it.split(' ').collect::<Vec<_>>()));
    client.send(&requests.collect::<Vec<_>>());
    commands.iter().map(|_| client.read_value()).collect()
}

fn sets(count: usize, options: &str) -> Vec<String> {
    (0..count).map(|number| format!("SET k{number} {number}{options}")).collect()
}

fn counter(client: &mut Client, name: &str) -> usize {
    info_field(client, name).parse().unwrap()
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
    for (name, value) in [("port", "0"), ("engine", engine), ("appendfsync", "always")] {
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
