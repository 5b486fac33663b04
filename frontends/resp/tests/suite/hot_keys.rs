//! Commands on one collection share a write or a read, and no client can tell.

#![expect(clippy::unwrap_used, reason = "a test")]

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_testing::sample;

use crate::support::{
    Client, ENGINES, TestServer, Value, counter, on_each_engine, pipeline, request, until,
};

fn commands(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| text.to_string()).collect()
}

/// The elements of a collection of any type. Those of a table are sorted.
fn contents(client: &mut Client, key: &str) -> Vec<Value> {
    let (command, is_table) = match client.ask(&format!("TYPE {key}")).text() {
        "list" => (format!("LRANGE {key} 0 -1"), false),
        "zset" => (format!("ZRANGE {key} 0 -1 WITHSCORES"), false),
        "stream" => (format!("XRANGE {key} - +"), false),
        "hash" => (format!("HGETALL {key}"), true),
        _ => (format!("SMEMBERS {key}"), true),
    };
    let mut elements = client.ask(&command).array().to_vec();
    if is_table {
        elements.sort_by_key(|element| element.text().to_owned());
    }
    elements
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

/// A command on the key `KEY`. Some fail, some read, and the collection `grows` or shrinks.
fn random_command(kind: &str, grows: bool, step: usize, dice: &mut Dice) -> String {
    let number = dice.below(300);
    let member = format!("{number:0>70}");
    let roll = dice.below(40);
    let adds = (roll < 30) == grows;
    match (kind, roll) {
        ("hash", 0) => "SREM KEY wrong-type".into(),
        (_, 0) => "HDEL KEY wrong-type".into(),
        ("list", 1) => "LRANGE KEY 0 3".into(),
        ("list", 2) => format!("LSET KEY {number} x"),
        ("list", 3) => "LTRIM KEY 1 -1".into(),
        ("list", _) if adds => format!("{} KEY {member}", ["LPUSH", "RPUSH"][roll % 2]),
        ("list", _) => format!("{} KEY", ["LPOP", "RPOP"][roll % 2]),
        ("set", 1) => "SCARD KEY".into(),
        ("set", _) if adds => format!("SADD KEY {member}"),
        ("set", _) => format!("SREM KEY {member}"),
        ("hash", 1) => format!("HGET KEY {member}"),
        ("hash", 2..5) => format!("HINCRBY KEY {member} 1"),
        ("hash", _) if adds => format!("HSET KEY {member} {}", ["7", "text"][roll % 2]),
        ("hash", _) => format!("HDEL KEY {member}"),
        ("zset", 1) => format!("ZRANK KEY {member}"),
        // It changes the encoding of a small set, and then does not commit.
        ("zset", 2) => format!("ZADD KEY XX{}", " 1 absent".repeat(130)),
        ("zset", _) if adds => format!("ZADD KEY {} {number:0>40}", dice.below(1000)),
        ("zset", _) => ["ZPOPMIN KEY", "ZREMRANGEBYRANK KEY -2 -1"][roll % 2].into(),
        (_, 1) => "XRANGE KEY - + COUNT 2".into(),
        (_, 2) => "XADD KEY 0-1 too old".into(),
        (_, _) if adds => format!("XADD KEY MAXLEN ~ 150 {}-1 field {member}", step + 1),
        (_, _) => format!("XDEL KEY {}-1", dice.below(step + 1)),
    }
}

#[test]
fn a_pipeline_on_one_key_is_answered_as_its_single_commands_are() {
    sample(2, ENGINES).for_each(|engine| {
        println!("engine {engine}");
        let server = TestServer::on(engine);
        let mut client = server.client();
        for (seed, kind) in ["list", "set", "hash", "zset", "stream"].into_iter().enumerate() {
            println!("{kind}, seed {seed}");
            let mut dice = Dice(seed as u64);
            let all: Vec<_> =
                (0..700).map(|step| random_command(kind, step < 400, step, &mut dice)).collect();
            let on = |key: &str| all.iter().map(|it| it.replace("KEY", key)).collect::<Vec<_>>();
            let combined = pipeline(&mut client, &on("combined"));
            // A client that watches a key runs each command by itself.
            client.ask("WATCH nothing");
            let before = counter(&mut client, "combined_commands");
            let single = pipeline(&mut client, &on("single"));
            assert_eq!(counter(&mut client, "combined_commands"), before);
            client.ask("UNWATCH");
            for ((command, combined), single) in all.iter().zip(combined).zip(single) {
                assert_eq!(combined, single, "{command}");
            }
            assert_eq!(contents(&mut client, "combined"), contents(&mut client, "single"));
            client.ask("DEL combined single");
        }
        assert!(counter(&mut client, "combined_commands") > 0);
    });
}

#[test]
fn the_commands_of_several_clients_become_one_write() {
    let server = TestServer::with("memory:", |config| _ = config.set("workers", "1").unwrap());
    let mut observer = server.client();
    observer.ask("SADD set first");
    let mut clients: Vec<_> = (0..20).map(|_| server.client()).collect();
    // One slow command blocks the worker, which then finds the requests of all clients at once.
    observer.ask(&format!("MSET a {0}x b y{0}", "ab".repeat(700)));
    observer.send(b"LCS a b LEN\r\n");
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(&request(&["SADD", "set", &number.to_string()]));
    }
    clients.iter_mut().for_each(|client| client.expect(b":1\r\n"));
    observer.expect(b":1400\r\n");
    let commands = counter(&mut observer, "combined_commands");
    let writes = counter(&mut observer, "combined_writes");
    assert!(writes > 0 && commands >= 2 * writes, "{commands} commands in {writes} writes");
    observer.check("SCARD set", ":21\r\n");
}

#[test]
fn a_write_is_visible_before_the_next_one_of_its_client() {
    let server = TestServer::on("memory:");
    let mut producer = server.client();
    let mut consumer = server.client();
    producer.ask("SET pushed 0");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..50 {
                let step = commands(&["RPUSH queue x", "RPUSH queue x", "INCRBY pushed 2"]);
                pipeline(&mut producer, &vec![step; 10].concat());
            }
        });
        let mut pushed = 0;
        while pushed < 1000 {
            let replies = pipeline(&mut consumer, &commands(&["GET pushed", "LLEN queue"]));
            pushed = replies[0].text().parse().unwrap();
            assert!(replies[1].integer() >= pushed, "{replies:?}");
        }
    });
}

#[test]
fn each_element_of_a_busy_queue_is_popped_once_and_in_order() {
    on_each_engine(|server| {
        let work = |producer: usize| {
            let mut client = server.client();
            let mut popped = Vec::new();
            for batch in 0..10 {
                let push = |index| format!("LPUSH queue {producer}:{:0>99}", batch * 16 + index);
                pipeline(&mut client, &(0..16).map(push).collect::<Vec<_>>());
                popped.extend(pipeline(&mut client, &commands(&["RPOP queue"; 16])));
            }
            popped.iter().map(|it| it.text().to_owned()).collect::<Vec<_>>()
        };
        let popped = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|number| scope.spawn(move || work(number))).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect::<Vec<_>>()
        });
        for (elements, producer) in popped.iter().flat_map(|it| (0..8).map(move |p| (it, p))) {
            assert!(
                elements.iter().filter(|it| it.starts_with(&format!("{producer}:"))).is_sorted()
            );
        }
        let all: std::collections::HashSet<_> = popped.iter().flatten().collect();
        assert_eq!(all.len(), 8 * 160);
        server.client().check("EXISTS queue", ":0\r\n");
    });
}

#[test]
fn waiters_are_served_after_each_single_command() {
    let server = TestServer::on("memory:");
    let mut producer = server.client();
    producer.ask("XGROUP CREATE stream group $ MKSTREAM");
    let mut consumers: Vec<_> = (0..4).map(|_| server.client()).collect();
    for (number, consumer) in consumers.iter_mut().enumerate() {
        consumer.send(
            format!("XREADGROUP GROUP group {number} BLOCK 0 STREAMS stream >\r\n").as_bytes(),
        );
    }
    until("all wait", || counter(&mut producer, "blocked_clients") == 4);
    pipeline(&mut producer, &commands(&["XADD stream * a b"; 4]));
    for consumer in &mut consumers {
        assert_eq!(consumer.read_value().array()[0].array()[1].array().len(), 1);
    }
}

#[test]
fn each_combined_command_has_its_event() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    client.ask("CONFIG SET notify-keyspace-events KA");
    subscriber.ask("SUBSCRIBE __keyspace@0__:list");
    let sent = ["RPUSH list a", "LPUSH list b", "RPUSH list c", "RPOP list", "LPOP list 2"];
    pipeline(&mut client, &commands(&sent));
    for event in ["rpush", "lpush", "rpush", "rpop", "lpop", "del"] {
        assert_eq!(subscriber.read_value().array()[2].text(), event);
    }
}

#[test]
fn a_read_of_a_hot_key_sees_every_kind_of_write() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let members: String = (0..300).map(|number| format!(" {number} {number:0>30}")).collect();
    for write in ["ZADD board -1 new", "DEL board", "FLUSHDB", "SWAPDB 0 1", "RENAME board other"] {
        client.ask("FLUSHALL");
        client.ask(&format!("ZADD board{members}"));
        let read = "ZRANGE board 0 0";
        let replies = pipeline(&mut client, &commands(&[read, read, read, write, read]));
        assert_eq!(replies[0], replies[2]);
        assert_ne!(replies[2], replies[4], "{write}");
    }
}

fn start(machine: &SimMachine) -> Server {
    start_on(machine, "lsm:/data")
}

fn start_on(machine: &SimMachine, engine: &str) -> Server {
    let mut config = Config::default();
    for (name, value) in [("port", "0"), ("engine", engine), ("appendfsync", "always")] {
        config.set(name, value).unwrap();
    }
    Server::start(&machine.threaded_host(), &config).unwrap()
}

#[test]
fn answered_commands_survive_the_loss_of_power() {
    let mut machine = SimMachine::new(11);
    for round in 0..3 {
        let server = start(&machine);
        assert_eq!(Client::connect(server.port()).ask("ZCARD board").integer(), round * 400);
        std::thread::scope(|scope| {
            for writer in 0..4 {
                let mut client = Client::connect(server.port());
                let add = move |score| format!("ZADD board {score} {round}:{writer}:{score}");
                scope.spawn(move || pipeline(&mut client, &(0..100).map(add).collect::<Vec<_>>()));
            }
        });
        let after = machine.crash(CrashMode::DropUnsynced);
        drop(server);
        machine = after;
    }
}

#[test]
fn writers_read_ahead_only_while_pages_come_from_the_device() {
    for (memory, is_cold) in [("64MiB", false), ("256KiB", true)] {
        let machine = SimMachine::new(13);
        let server = start_on(&machine, &format!("hybridlog:/data?memory={memory}&page=16KiB"));
        let mut client = Client::connect(server.port());
        let set = |number| format!("HSET hash {number} {number:0>400}");
        let all: Vec<_> = (0..1200).map(set).collect();
        pipeline(&mut client, &all);
        let slow = FaultKind::Slow { polls: 2 };
        machine.set_faults(FaultPlan::new().on(OpKind::Read, "", slow, u64::MAX));
        assert_eq!(pipeline(&mut client, &all[..100]), vec![Value::Integer(0); 100]);
        assert_eq!(counter(&mut client, "read_aheads") > 0, is_cold);
    }
}

/// The combined write grows the list, so the device refuses it. Its pops must succeed all the same.
#[test]
fn on_a_full_device_each_command_gets_its_own_answer() {
    let machine = SimMachine::new(12);
    let server = start_on(&machine, "lsm:/data?compression=none");
    let mut client = Client::connect(server.port());
    let mut len = client.ask(&format!("RPUSH queue{}", " job".repeat(50))).integer();
    machine.set_capacity_bytes(machine.used_bytes() + (256 << 10));
    let is_error = |reply: &Value| matches!(reply, Value::Error(_));
    let mut fillers = 0..;
    // The engine may find space again in the background.
    until("the device stays full during a pipeline", || {
        for bytes in [16 << 10, 500] {
            let fill = |number| client.ask(&format!("SET {number} {}", "v".repeat(bytes)));
            fillers.by_ref().map(fill).find(is_error);
        }
        let step = commands(&["RPUSH queue a", "RPUSH queue b", "LPOP queue"]);
        let replies = pipeline(&mut client, &vec![step; 4].concat());
        assert!(replies.chunks(3).all(|step| !is_error(&step[2])), "{replies:?}");
        let refused = replies.iter().filter(|reply| is_error(reply)).count();
        len += 4 - refused as i64;
        assert_eq!(client.ask("LLEN queue").integer(), len);
        refused == 8
    });
}

#[test]
fn the_pages_of_a_busy_set_are_resident_unless_they_would_count_against_maxmemory() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let adds: Vec<_> = (0..400).map(|number| format!("SADD set {number:0>70}")).collect();
    until("pages are resident", || {
        pipeline(&mut client, &adds);
        counter(&mut client, "mem_resident_pages") > 0
    });
    client.ask("CONFIG SET maxmemory 100gb");
    until("no page is resident", || {
        pipeline(&mut client, &adds);
        counter(&mut client, "mem_resident_pages") == 0
    });
}
