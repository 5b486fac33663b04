//! `request-max-memory`: a command without room waits or fails alone, and writes nothing.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::long_commands::expect_error;
use crate::support::*;

const OK: &str = "+OK\r\n";
const NO_ROOM: &str = "OOM the command needs more memory";
const MIB: usize = 1 << 20;

fn server() -> TestServer {
    TestServer::with("memory:", |config| _ = config.set("request-max-memory", "16mb").unwrap())
}

fn set(key: &str, bytes: usize) -> Vec<u8> {
    request(&["SET", key, &"v".repeat(bytes)])
}

fn reserved(client: &mut Client, field: &str) -> usize {
    info_field(client, field).parse().unwrap()
}

#[track_caller]
fn expect_no_room(client: &mut Client, words: &[&str]) {
    client.send(&request(words));
    expect_error(client, NO_ROOM);
    until("all is released", || reserved(client, "mem_requests") == 0);
}

/// Adds elements of 256 KiB.
fn fill_list(client: &mut Client, key: &str, count: usize) {
    for _ in 0..count {
        client.send(&request(&["RPUSH", key, &"e".repeat(MIB / 4)]));
        client.read_value().integer();
    }
}

#[test]
fn a_request_that_is_too_long_fails_alone() {
    let server = server();
    let mut client = server.client();
    let long = request(&["MSET", "a", &"v".repeat(8 * MIB), "b", "1"]);
    client.send(&[set("before", 1), long.clone(), set("after", 1)].concat());
    client.expect(OK.as_bytes());
    expect_error(&mut client, NO_ROOM);
    client.expect(OK.as_bytes());
    client.ask("MULTI");
    client.ask("SET queued 1");
    client.send(&long);
    expect_error(&mut client, NO_ROOM);
    client.send(&request(&["EXEC"]));
    expect_error(&mut client, "EXECABORT");
    client.check("EXISTS a b queued", ":0\r\n");
    assert_eq!(reserved(&mut client, "mem_requests_refusals"), 2);
}

#[test]
fn long_requests_wait_for_each_other_and_not_for_a_silent_client() {
    let server = server();
    let mut silent = server.client();
    let mut observer = server.client();
    let announced = set("late", 4 * MIB);
    silent.send(&announced[..100]);
    until("it has reserved", || reserved(&mut observer, "mem_requests_peak") >= 12 * MIB);
    std::thread::scope(|scope| {
        for key in ["a", "b", "c", "d"] {
            let mut client = server.client();
            scope.spawn(move || {
                client.send(&set(key, 3 * MIB));
                client.expect(OK.as_bytes());
            });
        }
    });
    silent.send(&announced[100..]);
    silent.expect(OK.as_bytes());
    assert!(reserved(&mut observer, "mem_requests_peak") <= 16 * MIB);
}

#[test]
fn a_reply_without_room_fails_and_its_transaction_writes_nothing() {
    let server = server();
    let mut client = server.client();
    fill_list(&mut client, "list", 48);
    expect_no_room(&mut client, &["LRANGE", "list", "0", "-1"]);
    for words in ["MULTI", "SET written 1", "LRANGE list 0 -1"] {
        client.ask(words);
    }
    expect_no_room(&mut client, &["EXEC"]);
    let script = "redis.call('set', 'written', 1) redis.pcall('lrange', 'list', 0, -1)";
    expect_no_room(&mut client, &["EVAL", script, "0"]);
    client.check("EXISTS written", ":0\r\n");
    expect_no_room(&mut client, &["LPOP", "list", "48"]);
    client.check("LLEN list", ":48\r\n");
    assert_eq!(client.ask("LRANGE list 0 7").array().len(), 8);
}

#[test]
fn a_small_request_cannot_make_a_large_write() {
    let server = server();
    let mut client = server.client();
    expect_no_room(&mut client, &["SETBIT", "bits", "80000000", "1"]);
    expect_no_room(&mut client, &["SETRANGE", "bits", "10000000", "x"]);
    let fills_lua = "local t = {} for i = 1, 1000 do t[i] = string.rep('x', 50000) .. i end";
    expect_no_room(&mut client, &["EVAL", fills_lua, "0"]);
    let fills_overlay =
        "local v = string.rep('x', 50000) for i = 1, 400 do redis.call('set', i, v) end";
    expect_no_room(&mut client, &["EVAL", fills_overlay, "0"]);
    client.check("DBSIZE", ":0\r\n");
    client.check("SETBIT bits 16000000 1", ":0\r\n");
}

#[test]
fn a_long_string_without_room_fails_its_whole_transaction() {
    let server = TestServer::on("hybridlog:{}");
    let mut client = server.client();
    client.send(&set("long", 3 * MIB));
    client.expect(OK.as_bytes());
    client.check("CONFIG SET request-max-memory 2mb", OK);
    for words in ["GET long", "SETRANGE far 3000000 x"] {
        for words in ["MULTI", "INCR counter", words] {
            client.ask(words);
        }
        expect_no_room(&mut client, &["EXEC"]);
    }
    client.check("DBSIZE", ":1\r\n");
}

#[test]
fn a_client_that_reads_only_after_its_last_request_goes_on_when_there_is_memory_again() {
    let server = server();
    let mut client = server.client();
    let mut operator = server.client();
    std::thread::scope(|scope| {
        let message = "m".repeat(10_000);
        let requests = request(&["ECHO", &message]).repeat(4000);
        let sender = &mut client;
        scope.spawn(move || sender.send(&requests));
        until("its replies wait", || reserved(&mut operator, "mem_requests_replies") > 4 * MIB);
        operator.check("CONFIG SET request-max-memory 1gb", OK);
    });
    (0..4000).for_each(|_| assert_eq!(client.read_value().text().len(), 10_000));
}

#[test]
fn a_queue_without_room_spoils_its_transaction() {
    let server = server();
    let mut client = server.client();
    client.ask("MULTI");
    let is_refused = |index: usize| {
        client.send(&set(&index.to_string(), 10_000));
        matches!(client.read_value(), Value::Error(text) if text.starts_with(NO_ROOM))
    };
    assert!((0..2000).any(is_refused));
    client.send(&request(&["EXEC"]));
    expect_error(&mut client, "EXECABORT");
    client.check("DBSIZE", ":0\r\n");
}

#[test]
fn a_client_that_reads_late_gets_all_its_replies() {
    let server = server();
    let mut client = server.client();
    let mut observer = server.client();
    client.send(&set("k", 100_000));
    client.expect(OK.as_bytes());
    client.send(&request(&["GET", "k"]).repeat(400));
    until("its replies wait", || reserved(&mut observer, "mem_requests_replies") > MIB);
    for _ in 0..400 {
        assert_eq!(client.read_value().text().len(), 100_000);
    }
    assert_eq!(reserved(&mut observer, "mem_requests_refusals"), 0);
}

#[test]
fn a_subscriber_without_room_is_cut_off() {
    let server = server();
    let mut publisher = server.client();
    publisher.send(&request(&["CONFIG", "SET", "client-output-buffer-limit", "pubsub 0 0 0"]));
    publisher.expect(OK.as_bytes());
    let mut subscriber = server.client();
    subscriber.ask("SUBSCRIBE channel");
    let publish = format!("PUBLISH channel {}", "m".repeat(10_000));
    assert!((0..6000).any(|_| publisher.ask(&publish).integer() == 0));
    until("all is released", || reserved(&mut publisher, "mem_requests") == 0);
}

#[test]
fn watches_subscriptions_and_waits_keep_their_memory_reserved() {
    let server = server();
    let mut observer = server.client();
    let names: Vec<String> = (0..40_000).map(|number| number.to_string()).collect();
    let of = |command, count: usize| {
        let names = names[..count].iter().map(String::as_str);
        Vec::from_iter([command].into_iter().chain(names).chain(["0"]))
    };
    for command in ["WATCH", "SUBSCRIBE", "BLPOP"] {
        let mut client = server.client();
        client.send(&request(&of(command, 5000)));
        until("it is reserved", || reserved(&mut observer, "mem_requests") > MIB);
        drop(client);
        until("it is released", || reserved(&mut observer, "mem_requests") == 0);
        let mut client = server.client();
        client.send(&request(&of(command, names.len())));
        expect_error(&mut client, NO_ROOM);
    }
}

#[test]
fn a_watch_without_room_aborts_its_transaction() {
    let server = server();
    let mut client = server.client();
    let keys: Vec<String> = (0..60_000).map(|number| number.to_string()).collect();
    for keys in keys.chunks(200) {
        client.send(&request(&Vec::from_iter(
            ["WATCH"].into_iter().chain(keys.iter().map(|it| &**it)),
        )));
        client.read_value();
    }
    assert!(reserved(&mut client, "mem_requests_refusals") > 0);
    client.ask("MULTI");
    client.ask("SET written 1");
    client.ask("EXEC");
    client.check("EXISTS written", ":0\r\n");
}

#[test]
fn small_commands_reserve_nothing() {
    let server = server();
    let mut client = server.client();
    for words in ["SET k v", "GET k", "HSET h a 1", "MULTI", "INCR n", "EXEC", "EVAL return(1) 0"] {
        client.ask(words);
    }
    assert_eq!(reserved(&mut client, "mem_requests_peak"), 0);
}

#[cfg(feature = "graph")]
#[test]
fn a_query_fails_without_room_and_a_large_write_spills() {
    let server = server();
    let mut client = server.client();
    let text = "x".repeat(100);
    let collects = format!("UNWIND range(1, 200000) AS i RETURN size(collect('{text}' + i))");
    expect_no_room(&mut client, &["GRAPH.QUERY", "g", &collects]);
    let text = "x".repeat(4000);
    let creates = format!("UNWIND range(1, 5000) AS i CREATE (:N {{text: '{text}'}})");
    client.send(&request(&["GRAPH.QUERY", "g", &creates]));
    assert!(format!("{:?}", client.read_value()).contains("Nodes created: 5000"));
}
