//! Collections under several clients: waiting pops, linearizability across pages, and kill -9.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::io::{Read, Write};
use std::sync::atomic::{AtomicI64, Ordering};

use ferrokit_testing::sample;
use porcupine_rs::{Model, Operation, check_operations};

use ferrokit_conformance::effort;

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, on_each_engine, until,
};

/// Connects a client that waits in a command.
fn waiting(server: &TestServer, command: &str) -> Client {
    let mut observer = server.client();
    let mut client = server.client();
    let before = info_field(&mut observer, "blocked_clients");
    client.send(format!("{command}\r\n").as_bytes());
    until("the client waits", || info_field(&mut observer, "blocked_clients") != before);
    client
}

fn texts(reply: &Value) -> Vec<&str> {
    reply.array().iter().map(Value::text).collect()
}

#[test]
fn waiters_are_served_in_their_order_before_the_pusher_goes_on() {
    on_each_engine(|server| {
        let mut mover = waiting(server, "BLMOVE inbox jobs LEFT LEFT 0");
        let mut waiters = [(); 4].map(|()| waiting(server, "BLPOP other jobs 0"));
        let mut pusher = server.client();
        pusher.send(b"RPUSH inbox 0\r\nEXISTS inbox jobs\r\nRPUSH jobs 1 2 3 4\r\nLLEN jobs\r\n");
        pusher.expect(b":1\r\n:0\r\n:4\r\n:1\r\n");
        assert_eq!(mover.read_value().text(), "0");
        for (number, waiter) in waiters.iter_mut().enumerate() {
            assert_eq!(texts(&waiter.read_value()), ["jobs", &number.to_string()]);
        }
    });
}

#[test]
fn a_waiter_that_has_left_takes_nothing() {
    let server = TestServer::on("memory:");
    let mut pusher = server.client();
    let mut waiter = waiting(&server, "BZPOPMIN k 0");
    // Further requests must not hide the end of the connection.
    waiter.send(&b"PING\r\n".repeat(400_000));
    drop(waiter);
    until("the waiter is gone", || info_field(&mut pusher, "total_blocking_keys") == "0");
    pusher.ask("ZADD k 1 a");
    assert_eq!(pusher.ask("ZCARD k").integer(), 1);
}

#[test]
fn a_waiter_that_sends_beyond_the_limit_is_disconnected() {
    let server = TestServer::on("memory:");
    let mut observer = server.client();
    observer.check("CONFIG SET client-query-buffer-limit 1mb", "+OK\r\n");
    let mut waiter = waiting(&server, "BLPOP k 0");
    waiter.send(&[b'\n'; (1 << 20) + 1]);
    until("the waiter is gone", || info_field(&mut observer, "total_blocking_keys") == "0");
}

#[test]
fn a_watched_key_with_an_expiry_does_not_outlive_a_flush_in_a_transaction() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut watcher = server.client();
    watcher.check("WATCH k", "+OK\r\n");
    for seconds in [30, 1000] {
        client.send(
            format!("SET k 5 EX {seconds}\r\nMULTI\r\nFLUSHDB\r\nINCR k\r\nEXEC\r\n").as_bytes(),
        );
        client.expect(b"+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n:1\r\n");
    }
}

#[test]
fn large_removals_succeed_alone_and_in_a_transaction() {
    let directory = Directory::new();
    let engine = format!("hybridlog:{}?memory=256KiB&page=16KiB", directory.path());
    let server = TestServer::on(&engine);
    let mut client = server.client();
    let [a, b] = ["a", "b"].map(|letter| letter.repeat(300));
    let push = format!("RPUSH list{}", format!(" {a} {b}").repeat(50));
    for is_in_transaction in [false, true] {
        for (removal, reply, left) in [
            (format!("LREM list 0 {a}"), ":1000\r\n", 1000),
            ("LTRIM list 7 9".into(), "+OK\r\n", 3),
        ] {
            client.ask("DEL list");
            (0..20).for_each(|_| drop(client.ask(&push)));
            if is_in_transaction {
                client.ask("MULTI");
                client.ask(&removal);
                client.check("EXEC", &format!("*1\r\n{reply}"));
            } else {
                client.check(&removal, reply);
            }
            assert_eq!(client.ask("LRANGE list 0 -1").array().len(), left);
        }
    }
}

#[test]
fn long_values_of_a_hash_are_returned_where_they_are_asked_for() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let long = "v".repeat(9000);
    client.check(&format!("HSET hash field {long}"), ":1\r\n");
    client.check("HSTRLEN hash field", ":9000\r\n");
    assert_eq!(texts(&client.ask("HKEYS hash")), ["field"]);
    assert_eq!(texts(&client.ask("HVALS hash")), [&long]);
    assert_eq!(texts(&client.ask("HRANDFIELD hash 1")), ["field"]);
    assert_eq!(texts(&client.ask("HRANDFIELD hash 1 WITHVALUES")), ["field", &long]);
    assert_eq!(texts(&client.ask("HSCAN hash 0 MATCH f*").array()[1]), ["field", &long]);
    assert!(client.ask("HSCAN hash 0 MATCH x*").array()[1].array().is_empty());
}

#[test]
fn a_pusher_does_not_wait_for_consumers_that_return() {
    let server = TestServer::on("memory:");
    let rotations = "BLMOVE k k LEFT RIGHT 0\r\nINCR turns\r\n".repeat(3000);
    let _consumers = [(); 3].map(|()| waiting(&server, &rotations));
    let mut pusher = server.client();
    pusher.send(b"RPUSH k 1\r\nINCR turns\r\n");
    pusher.expect(b":1\r\n");
    assert!(pusher.read_value().integer() < 6000);
}

#[test]
fn a_write_that_keeps_the_expiry_keeps_the_event() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    client.ask("CONFIG SET notify-keyspace-events Ex");
    subscriber.ask("SUBSCRIBE __keyevent@0__:expired");
    for write in ["HINCRBY k field 1", "INCR k"] {
        client.send(format!("{write}\r\nPEXPIRE k 300\r\n{write}\r\n").as_bytes());
        assert_eq!(texts(&subscriber.read_value())[2], "k");
    }
}

/// A sorted set whose members all have one score, which each write replaces in all pages.
#[derive(Debug, Clone)]
enum Register {
    Wrote(Option<i64>),
    /// The different scores that one command has seen.
    Read(Vec<i64>),
}

impl Model for Register {
    type State = Option<i64>;
    type Op = Self;
    type Metadata = ();

    fn init() -> Option<i64> {
        None
    }

    fn step(before: &Option<i64>, op: &Self) -> (bool, Option<i64>) {
        match op {
            Self::Wrote(score) => (true, *score),
            Self::Read(scores) => (scores == before.as_slice(), *before),
        }
    }
}

fn use_register(client: &mut Client, number: i64) -> Register {
    const MEMBERS: usize = 200;
    let members =
        |score: &str| (0..MEMBERS).map(|it| format!("{score} {it:040}")).collect::<String>();
    let mut scores: Vec<i64> = match number % 7 {
        0 | 3 => {
            client.ask(&format!("ZADD k{}", members(&format!(" {number}")))).integer();
            return Register::Wrote(Some(number));
        }
        5 if number % 3 == 0 => {
            client.ask("DEL k").integer();
            return Register::Wrote(None);
        }
        1 => texts(&client.ask("ZRANGE k 0 -1 WITHSCORES"))
            .chunks(2)
            .map(|it| it[1].parse().unwrap())
            .collect(),
        _ => {
            let reply = client.ask(&format!("ZMSCORE k{}", members("")));
            reply
                .array()
                .iter()
                .filter(|it| **it != Value::Null)
                .map(|it| it.text().parse().unwrap())
                .collect()
        }
    };
    assert!([0, MEMBERS].contains(&scores.len()), "{} members", scores.len());
    scores.dedup();
    Register::Read(scores)
}

#[test]
fn commands_of_many_pages_are_linearizable() {
    on_each_engine(|server| {
        let time = AtomicI64::new(0);
        let record = |mut client: Client, first: i64| -> Vec<Operation<Register>> {
            let operation = |number| {
                let call_time = time.fetch_add(1, Ordering::SeqCst);
                let op = use_register(&mut client, number);
                Operation {
                    client_id: None,
                    call_time,
                    return_time: time.fetch_add(1, Ordering::SeqCst),
                    op,
                    metadata: None,
                }
            };
            (first..first + effort(14, 40)).map(operation).collect()
        };
        let history = std::thread::scope(|scope| {
            let clients = [0, 100, 200, 300].map(|first| (server.client(), first));
            clients
                .map(|(client, first)| scope.spawn(move || record(client, first)))
                .map(|it| it.join().unwrap())
                .concat()
        });
        assert!(check_operations(&history), "{history:?}");
    });
}

/// The commands of the load, of which every fourth is the same. The list grows by one in each
/// round.
fn load_command(number: usize) -> String {
    let round = number / 4;
    match number % 4 {
        0 => format!("LPUSH list {:050} {:050}\r\n", 2 * round, 2 * round + 1),
        1 => "RPOP list\r\n".to_owned(),
        2 => format!("ZADD zset INCR {} {round:050}\r\n", round + 1),
        _ => format!("XADD stream * round {round:050}\r\n"),
    }
}

/// Returns how many commands of the load the server has, and checks that they are its first ones.
fn commands_kept(client: &mut Client) -> usize {
    let numbers =
        |reply: Value| texts(&reply).iter().map(|it| it.parse().unwrap()).collect::<Vec<usize>>();
    let list = numbers(client.ask("LRANGE list 0 -1"));
    let scored = numbers(client.ask("ZRANGE zset 0 -1 WITHSCORES"));
    let entries = client.ask("XRANGE stream - +");
    let rounds =
        entries.array().iter().map(|entry| texts(&entry.array()[1])[1].parse::<usize>().unwrap());
    let pushed = list.first().map_or(0, |newest| newest + 1);
    let kept = pushed / 2 + (pushed - list.len()) + scored.len() / 2 + rounds.len();
    let of_kind = |kind: usize| (kept + 3 - kind) / 4;
    assert!(list.into_iter().rev().eq(of_kind(1)..2 * of_kind(0)));
    assert!(scored.into_iter().eq((0..of_kind(2)).flat_map(|round| [round, round + 1])));
    assert!(rounds.eq(0..of_kind(3)));
    kept
}

#[test]
fn kill_9_under_load_loses_and_doubles_nothing() {
    let kills = std::env::var("FERROKIT_KILL9_ROUNDS")
        .map_or(effort(1, 3), |rounds| rounds.parse().unwrap());
    let hybridlog = "hybridlog:DIR?memory=1MiB&page=16KiB";
    for engine in sample(
        2,
        [hybridlog, "lsm:DIR?memtable=64KiB", "mvcc+lsm:DIR", &format!("mvcc+{hybridlog}")],
    ) {
        let directory = Directory::new();
        let mut answered = 0;
        let engine = engine.replace("DIR", &directory.path());
        for kill in 0..=kills {
            let server = ChildServer::start(&["--engine", &engine, "--appendfsync", "always"]);
            let mut client = server.client();
            let kept = commands_kept(&mut client);
            assert!(kept >= answered, "{engine}: {kept} of {answered} answered commands");
            let mut socket = client.0.try_clone().unwrap();
            answered = kept + 700 + kill * 37;
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    (kept..kept + 5000)
                        .try_for_each(|it| socket.write_all(load_command(it).as_bytes()))
                });
                (kept..answered)
                    .for_each(|_| assert!(!matches!(client.read_value(), Value::Error(_))));
                server.kill();
            });
            // Replies that were on their way count too. The reset at their end does not matter.
            let mut rest = Vec::new();
            let _ = client.0.read_to_end(&mut rest);
            answered += rest.iter().filter(|byte| b":$".contains(byte)).count();
        }
    }
}
