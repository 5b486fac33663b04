//! A command that is running can be listed and ended, and then has written nothing.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use crate::support::*;

const OK: &str = "+OK\r\n";
const ENDLESS_WRITE: [&str; 4] =
    ["EVAL", "redis.call('set', KEYS[1], 1) while true do end", "1", "k"];

/// The field of each running command.
pub(crate) fn running(client: &mut Client, field: &str) -> Vec<Value> {
    let listed = client.ask("OPERATION LIST");
    let value_in = |map: &Value| {
        let pair = map.array().chunks(2).find(|pair| pair[0].text() == field);
        pair.map(|pair| pair[1].clone())
    };
    listed.array().iter().filter_map(value_in).collect()
}

/// Sends a command, and returns its client's id once it is listed.
pub(crate) fn start(client: &mut Client, observer: &mut Client, words: &[&str]) -> i64 {
    let id = client.ask("CLIENT ID");
    client.send(&request(words));
    until("it is listed", || running(observer, "id").contains(&id));
    id.integer()
}

#[track_caller]
pub(crate) fn expect_error(client: &mut Client, part: &str) {
    let reply = client.read_value();
    assert!(matches!(&reply, Value::Error(text) if text.contains(part)), "{reply:?} lacks {part}");
}

/// Without the reply BUSY, which would refuse the observer.
fn server() -> TestServer {
    TestServer::with("memory:", |config| _ = config.set("busy-reply-threshold", "0").unwrap())
}

#[test]
fn a_script_that_has_written_is_listed_and_undone() {
    let server = server();
    let [mut client, mut operator] = [(); 2].map(|()| server.client());
    let id = start(&mut client, &mut operator, &ENDLESS_WRITE);
    assert_eq!(running(&mut operator, "command")[0].text(), "eval");
    assert_eq!(running(&mut operator, "arguments")[0].text(), ENDLESS_WRITE[1..].join(" "));
    operator.check(&format!("OPERATION KILL {id}"), ":1\r\n");
    expect_error(&mut client, "OPERATION KILL");
    client.check("EXISTS k", ":0\r\n");
    operator.check(&format!("OPERATION KILL {id}"), ":0\r\n");
    client.check("HSET k a 1", ":1\r\n");
    operator.check("OPERATION LIST", "*0\r\n");
}

#[test]
fn a_command_that_waits_for_a_key_can_be_ended() {
    let server = server();
    let [mut holder, mut client, mut operator] = [(); 3].map(|()| server.client());
    let holder_id = start(&mut holder, &mut operator, &ENDLESS_WRITE);
    for words in [&["LPUSH", "k", "a"][..], &["INCR", "k"], &["EVAL", "return 1", "1", "k"]] {
        let id = start(&mut client, &mut operator, words);
        operator.check(&format!("OPERATION KILL {id}"), ":1\r\n");
        expect_error(&mut client, "OPERATION KILL");
    }
    operator.check(&format!("CLIENT KILL ID {holder_id}"), ":1\r\n");
    client.check("INCR k", ":1\r\n");
}

#[test]
fn the_requests_behind_that_of_a_killed_client_do_not_run() {
    let server = server();
    let [mut client, mut operator] = [(); 2].map(|()| server.client());
    let id = client.ask("CLIENT ID").integer();
    client.send(&[request(&ENDLESS_WRITE), request(&["SET", "later", "1"])].concat());
    until("it is listed", || !running(&mut operator, "id").is_empty());
    operator.check(&format!("CLIENT KILL ID {id}"), ":1\r\n");
    until("it has left", || info_field(&mut operator, "connected_clients") == "1");
    operator.check("EXISTS k later", ":0\r\n");
}

#[test]
fn a_transaction_fails_as_a_whole_at_its_timeout() {
    let server = server();
    let mut client = server.client();
    let mut subscriber = server.client();
    subscriber.ask("SUBSCRIBE news");
    client.check("CONFIG SET command-timeout 50", OK);
    client.ask("MULTI");
    for words in ["SET before 1", "PUBLISH news early", "SELECT 3"] {
        client.ask(words);
    }
    client.send(&request(&ENDLESS_WRITE));
    client.read_value();
    client.send(&request(&["EXEC"]));
    expect_error(&mut client, "command-timeout");
    client.check("CONFIG SET command-timeout 0", OK);
    assert!(client.ask("CLIENT INFO").text().contains(" db=0 "));
    client.check("EXISTS before", ":0\r\n");
    client.ask("PUBLISH news late");
    assert_eq!(subscriber.read_value().array()[2].text(), "late");
}

#[test]
fn a_pattern_of_lua_can_be_ended() {
    let server = server();
    let [mut client, mut operator] = [(); 2].map(|()| server.client());
    let script = "return string.match(string.rep('word ', 200000), '(.*)(.*)@')";
    let id = start(&mut client, &mut operator, &["EVAL", script, "0"]);
    operator.check(&format!("OPERATION KILL {id}"), ":1\r\n");
    expect_error(&mut client, "OPERATION KILL");
}

#[cfg(feature = "graph")]
mod graphs {
    use super::*;

    const RUNAWAY: &str = "CREATE (:Half) WITH 1 AS one MATCH (a:N), (b:N), (c:N), (d:N) \
                           WHERE a.n + b.n + c.n + d.n = 0 SET a.n = 0";

    fn query(client: &mut Client, text: &str) -> Value {
        client.send(&request(&["GRAPH.QUERY", "g", text]));
        client.read_value()
    }

    fn start_runaway(client: &mut Client, operator: &mut Client) -> i64 {
        query(client, "UNWIND range(1, 1000) AS i CREATE (:N {n: i})");
        start(client, operator, &["GRAPH.QUERY", "g", RUNAWAY])
    }

    #[test]
    fn a_waiting_writer_keeps_its_timeout_and_goes_on_after_a_kill() {
        let server = server();
        let [mut client, mut other] = [(); 2].map(|()| server.client());
        let id = start_runaway(&mut client, &mut other);
        other.send(&request(&["GRAPH.QUERY", "g", "CREATE (:Other)", "TIMEOUT", "20"]));
        expect_error(&mut other, "timed out");
        other.check(&format!("CLIENT KILL ID {id}"), ":1\r\n");
        query(&mut other, "CREATE (:Other)");
        let counted = query(&mut other, "MATCH (n) RETURN count(n)");
        assert_eq!(counted.array()[1].array()[0].array()[0], Value::Integer(1001));
    }

    #[test]
    fn a_shutdown_does_not_wait_for_a_query() {
        let directory = Directory::new();
        let engine = format!("lsm:{}", directory.path());
        let options = ["--engine", &engine, "--shutdown-timeout", "1000"];
        let server = ChildServer::start(&options);
        let [mut client, mut operator] = [(); 2].map(|()| server.client());
        start_runaway(&mut client, &mut operator);
        operator.send(&request(&["SHUTDOWN"]));
        expect_error(&mut client, "shutting down");
        drop((client, operator));
        server.expect_success();
    }
}

#[test]
fn a_script_does_not_hold_up_the_writes_of_a_redis_primary() {
    let server = server();
    let [mut reader, mut observer] = [(); 2].map(|()| server.client());
    let primary = TcpListener::bind("127.0.0.1:0").unwrap();
    observer.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.local_addr().unwrap().port()));
    let mut link = primary.accept().unwrap().0;
    for line in BufReader::new(link.try_clone().unwrap()).lines() {
        match line.unwrap().as_str() {
            "PING" => link.write_all(b"+PONG\r\n").unwrap(),
            "REPLCONF" | "INFO" => link.write_all(OK.as_bytes()).unwrap(),
            "PSYNC" => break,
            _ => {}
        }
    }
    // An empty file, without a checksum.
    write!(link, "+FULLRESYNC {} 0\r\n$18\r\nREDIS0011", "a".repeat(40)).unwrap();
    link.write_all(b"\xff\0\0\0\0\0\0\0\0").unwrap();
    until("it follows", || info_field(&mut observer, "master_link_status") == "up");
    start(&mut reader, &mut observer, &["EVAL_RO", "while true do end", "1", "k"]);
    link.write_all(&request(&["SET", "k", "new"])).unwrap();
    expect_error(&mut reader, "held up replication");
    until("it is applied", || observer.ask("EXISTS k").integer() == 1);
}
