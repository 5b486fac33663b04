//! The commands that leave work out still give the right answers.

use super::connection::{Connection, words};
use crate::support::{TestServer, info_field, on_each_engine, until};

/// Runs requests, and returns the items of the last reply as one text.
#[track_caller]
fn ask(client: &mut Connection, lines: &str) -> String {
    String::from_utf8_lossy(&client.ask(lines).join(&b' ')).into_owned()
}

fn waiting(server: &TestServer, request: &str) -> Connection {
    let mut observer = server.client();
    let before = info_field(&mut observer, "blocked_clients");
    let mut client = Connection::to(server.server.port());
    client.send(&[words(request)]);
    until("the client waits", || info_field(&mut observer, "blocked_clients") != before);
    client
}

/// The id of the first entry that a waiting client gets, or the code of its error.
fn outcome(client: &mut Connection) -> String {
    match client.read() {
        Ok(items) => String::from_utf8_lossy(&items[1]).into_owned(),
        Err(error) => error.split(' ').next().unwrap().to_owned(),
    }
}

#[test]
fn each_group_serves_its_waiters_in_their_order() {
    let server = TestServer::on("memory:");
    let mut client = Connection::to(server.server.port());
    client.ask("XGROUP CREATE s a $ MKSTREAM\nXGROUP CREATE s b $");
    let mut waiters = ["a 0", "a 1", "b 2", "a 3", "b 4", "a 5", "a 6", "b 7", "b 8"].map(|name| {
        waiting(&server, &format!("XREADGROUP GROUP {name} COUNT 1 BLOCK 0 STREAMS s >"))
    });
    let mut expect = |numbers: &[usize], expected: &str| {
        numbers.iter().for_each(|number| assert_eq!(outcome(&mut waiters[*number]), expected));
    };
    // Writes that wake no waiter surround those that do.
    client
        .ask("MULTI\nEXPIRE s 100\nXADD s 1-1 f v\nXADD s 2-1 f v\nXSETID s 3-1\nPERSIST s\nEXEC");
    expect(&[0, 2], "1-1");
    expect(&[1, 4], "2-1");
    client.ask("XACK s a 1-1\nXGROUP SETID s a 1-1");
    expect(&[3], "2-1");
    client.ask("XGROUP DESTROY s a");
    expect(&[5, 6], "NOGROUP");
    client.ask("PEXPIREAT s 1");
    expect(&[7, 8], "NOGROUP");
}

#[test]
fn a_reader_that_finds_nothing_does_not_speak_for_those_of_other_ids() {
    let server = TestServer::on("memory:");
    let mut client = Connection::to(server.server.port());
    let [mut late, mut twice, mut early, mut alike] = ["s 9-0", "s s 9-0 0-0", "s 0-0", "s 0-0"]
        .map(|streams| waiting(&server, &format!("XREAD BLOCK 0 STREAMS {streams}")));
    client.ask("XADD s 1-1 f v");
    assert_eq!([&mut twice, &mut early, &mut alike].map(outcome), ["1-1"; 3]);
    client.ask("SELECT 1\nXADD s 9-1 f v\nSWAPDB 1 0");
    assert_eq!(outcome(&mut late), "9-1");
}

#[test]
fn bitpos_finds_a_bit_on_either_side_of_each_attempt() {
    let server = TestServer::on("memory:");
    let mut client = Connection::to(server.server.port());
    // The first string gets a mark, because it is edited while it is short.
    client.ask("SETBIT marked 0 0\nSETBIT marked 79999 0");
    client.ask(&format!("SET plain {}", "\0".repeat(10_000)));
    for key in ["marked", "plain"] {
        for byte in [5, 1023, 1024, 1025, 1028, 1029, 8191, 8192, 8197, 9999] {
            let bit = 8 * byte + 3;
            client.ask(&format!("SETBIT {key} {bit} 1"));
            for range in ["", "5", "-9995", "-50000", "41 -1 BIT", &format!("0 {byte}")] {
                assert_eq!(ask(&mut client, &format!("BITPOS {key} 1 {range}")), bit.to_string());
            }
            assert_eq!(ask(&mut client, &format!("BITPOS {key} 1 0 {} BIT", bit - 1)), "-1");
            client.ask(&format!("SETBIT {key} {bit} 0"));
        }
    }
    client.ask("BITOP NOT ones plain");
    client.ask("CONFIG RESETSTAT");
    assert_eq!(ask(&mut client, "BITPOS ones 0"), "80000");
    assert_eq!(ask(&mut client, "BITPOS ones 0 0 -1"), "-1");
    assert_eq!(info_field(&mut server.client(), "keyspace_hits"), "2");
}

#[test]
fn set_keeps_its_conditions_and_the_expiry_over_values_of_any_length_and_type() {
    on_each_engine(|server| {
        let mut client = Connection::to(server.server.port());
        let long = "x".repeat(10_000);
        let many = " element".repeat(1000);
        for before in ["SET k short", &format!("SET k {long}"), &format!("RPUSH k{many}")] {
            for (options, value, expires) in
                [("XX", "new", false), ("KEEPTTL", "new", true), ("XX KEEPTTL", "", true)]
            {
                client.ask(&format!("DEL k\n{before}\nEXPIRE k 1000"));
                assert_eq!(ask(&mut client, "SETNX k new"), "0");
                let mut request = words(&format!("SET k value {options}"));
                request[2] = value.into();
                assert_eq!(client.run(&[request]).unwrap(), [b"OK"]);
                assert_eq!(client.ask("GET k"), [value.as_bytes()]);
                assert_eq!(ask(&mut client, "TTL k") != "-1", expires);
            }
        }
        assert_eq!(ask(&mut client, "DEL k\nSET k new XX\nEXISTS k"), "0");
    });
}

#[test]
fn xpending_counts_alike_with_few_and_with_many_consumers() {
    let server = TestServer::on("memory:");
    let mut client = Connection::to(server.server.port());
    client.ask("XGROUP CREATE s g $ MKSTREAM");
    client.ask(&(1..=200).map(|id| format!("XADD s {id}-1 f v\n")).collect::<String>());
    client.ask("XREADGROUP GROUP g zoe COUNT 3 STREAMS s >\nXREADGROUP GROUP g amy STREAMS s >");
    for idle in [1, 20, 100] {
        let create = |number| format!("XGROUP CREATECONSUMER s g idle{number}\n");
        client.ask(&(0..idle).map(create).collect::<String>());
        assert_eq!(ask(&mut client, "XPENDING s g"), "200 1-1 200-1 amy 197 zoe 3");
        let consumers = ask(&mut client, "XINFO CONSUMERS s g");
        assert!(consumers.starts_with("name amy pending 197 "), "{consumers}");
        assert!(consumers.contains("name zoe pending 3 "), "{consumers}");
        assert_eq!(consumers.matches(" pending 0 ").count(), idle);
    }
}

#[test]
fn scan_finds_the_types_of_long_and_of_empty_values() {
    on_each_engine(|server| {
        let mut client = Connection::to(server.server.port());
        let long = "x".repeat(1 << 20);
        client.ask(&format!("SET long {long}\nRPUSH list {long}\nSET short v"));
        client.run(&[vec!["SET".into(), "empty".into(), Vec::new()]]).unwrap();
        assert_eq!(server.client().scan("TYPE string"), ["empty", "long", "short"]);
        assert_eq!(server.client().scan("TYPE list MATCH l*"), ["list"]);
    });
}

#[test]
fn a_string_with_a_page_looks_like_any_other() {
    let server = TestServer::on("memory:");
    let mut client = Connection::to(server.server.port());
    let mut watcher = Connection::to(server.server.port());
    let long = "m".repeat(200_000);
    assert_eq!(ask(&mut client, &format!("MSET a short b short\nSET a {long} GET")), "short");
    assert_eq!(ask(&mut client, "SCAN 0 TYPE string MATCH a COUNT 100"), "0 a");
    assert_eq!(ask(&mut client, "OBJECT ENCODING a"), "raw");
    assert!(ask(&mut client, "MGET b a b") == format!("short {long} short"));
    client.send(&["GET a", "GET b", "GET a"].map(words));
    for expected in [&long[..], "short", &long] {
        assert!(client.read().unwrap() == [expected.as_bytes()]);
    }
    let overwrite = format!("SET a {long}");
    for change in ["SETBIT a 0 1", "MULTI\nAPPEND a v\nEXEC", &overwrite, "GETEX a EX 99", "DEL a"]
    {
        watcher.ask("WATCH a");
        client.ask(change);
        watcher.ask("MULTI\nSET b changed\nEXEC");
        assert_eq!(ask(&mut client, "GET b"), "short", "{change:.20}");
    }
}
