//! Vector sets in the server. `ferrokit-vector-sets` tests their contents, and
//! `scripts/redis-module-clients` the usual replies.

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, on_each_engine, orders, until,
};

const OK: &str = "+OK\r\n";
/// More than the head of a value holds.
const ELEMENTS: usize = 150;

fn vector(number: usize) -> String {
    let (x, y) = (number as f64).sin_cos();
    format!("VALUES 3 {x} {y} {}", number % 3)
}

pub(crate) fn addition(key: &str, name: &str, number: usize) -> String {
    format!(r#"VADD {key} {} {name} M 4 EF 16 SETATTR {{"n":{number}}}"#, vector(number))
}

/// A walk, whose best match is `e7`.
pub(crate) fn search(key: &str) -> String {
    format!("VSIM {key} {} EF 20 COUNT 5 WITHSCORES WITHATTRIBS", vector(7))
}

pub(crate) fn fill(client: &mut Client, key: &str) -> Value {
    for number in 0..ELEMENTS {
        client.check(&addition(key, &format!("e{number}"), number), ":1\r\n");
    }
    let found = client.ask(&search(key));
    assert_eq!(found.array()[0].text(), "e7");
    found
}

#[track_caller]
fn expect_error(client: &mut Client, words: &str, start: &str) {
    let reply = client.ask(words);
    assert!(matches!(&reply, Value::Error(it) if it.starts_with(start)), "{words}: {reply:?}");
}

#[test]
fn a_set_is_copied_renamed_dumped_and_expires() {
    on_each_engine(|server| {
        let mut client = server.client();
        let found = fill(&mut client, "a");
        client.check("TYPE a", "+vectorset\r\n");
        client.check("COPY a b", ":1\r\n");
        client.check("RENAME b copied", OK);
        let script = "return(redis.call('restore','restored',0,redis.call('dump','a')))";
        client.check(&format!("EVAL {script} 0"), OK);
        client.check("VREM a e7", ":1\r\n");
        assert_ne!(client.ask(&search("a")), found);
        for key in ["copied", "restored"] {
            assert_eq!(client.ask(&search(key)), found);
        }
        client.check("EXPIRE copied 1000", ":1\r\n");
        client.check("VREM copied e1", ":1\r\n");
        assert!(client.ask("TTL copied").integer() > 0);
        client.check("PEXPIRE restored 1", ":1\r\n");
        until("it has expired", || client.ask(&search("restored")).array().is_empty());
    });
}

#[test]
fn sets_survive_a_kill_and_are_in_a_checkpoint() {
    let directory = Directory::new();
    let path = directory.path();
    #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
    std::fs::create_dir_all(&path).unwrap();
    let options = ["--engine", "lsm:data", "--dir", &path, "--appendfsync", "always"];
    let server = ChildServer::start(&options);
    let mut client = server.client();
    let saved = fill(&mut client, "a");
    client.check("SAVE", OK);
    client.check("VREM a e7", ":1\r\n");
    let latest = client.ask(&search("a"));
    server.kill();

    let server = ChildServer::start(&options);
    assert_eq!(server.client().ask(&search("a")), latest);
    let server = ChildServer::start(&["--engine", &format!("lsm:{path}/checkpoint")]);
    assert_eq!(server.client().ask(&search("a")), saved);
}

#[test]
fn sets_are_evicted_and_their_caches_go_too() {
    let server = ChildServer::start(&["--engine", "memory:"]);
    let mut client = server.client();
    fill(&mut client, "a");
    assert_eq!(info_field(&mut client, "vset_cached_sets"), "1");
    client.check("CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru", OK);
    expect_error(&mut client, &addition("b", "e", 1), "OOM");
    client.check("VCARD a", ":0\r\n");
    assert_eq!(info_field(&mut client, "evicted_keys"), "1");
    until("the cache is gone", || info_field(&mut client, "vset_cache_bytes") == "0");
}

#[test]
fn transactions_and_scripts_see_their_own_writes_and_send_events() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    fill(&mut client, "a");
    let mut subscriber = server.client();
    client.check("CONFIG SET notify-keyspace-events Kd", OK);
    subscriber.ask("SUBSCRIBE __keyspace@0__:a");

    client.check_in_multi("MULTI", OK);
    let query = format!("VSIM a {} COUNT 1", vector(7));
    for words in ["VREM a e7", "VREM a absent", &addition("a", "new", 7), &query] {
        client.check_in_multi(words, "+QUEUED\r\n");
    }
    client.check("EXEC", "*4\r\n:1\r\n:0\r\n:1\r\n*1\r\n$3\r\nnew\r\n");
    let script = r#"redis.call('vsetattr','a','e9','{"x":1}')return(redis.call('vsim','a','ele','e1','filter','.x'))"#;
    client.check(&format!("EVAL {script} 1 a"), "*1\r\n$2\r\ne9\r\n");
    for event in ["vrem", "vadd", "vsetattr"] {
        assert_eq!(subscriber.read_value().array()[2].text(), event);
    }
}

#[test]
fn the_category_and_the_keys_of_a_user_count() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("ACL SETUSER writer on nopass ~mine +@vectorset +echo", OK);
    client.check("AUTH writer any", OK);
    client.check(&addition("mine", "e", 1), ":1\r\n");
    for words in ["GET mine", "VCARD other"] {
        expect_error(&mut client, words, "NOPERM");
    }
}

#[test]
fn faults_have_the_texts_of_redis() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("VADD a VALUES 2 1 0 e", ":1\r\n");
    client.check("VADD r REDUCE 1 VALUES 2 1 0 e", ":1\r\n");
    client.check("SET string 1", OK);
    client.check("VSIM a ELE e WITHSCORES", "*2\r\n$1\r\ne\r\n$1\r\n1\r\n");
    for (words, error) in [
        ("VCARD string", "WRONGTYPE"),
        ("VDIM absent", "ERR key does not exist"),
        ("VADD a VALUES 1 1 e", "ERR Vector dimension mismatch - got 1 but set has 2"),
        ("VADD a VALUES 2 1 0 e BIN", "ERR asked quantization mismatch"),
        ("VADD a VALUES 2 1 0 e M 8", "ERR asked M value mismatch"),
        ("VADD a VALUES 2 1 0 e M 3", "ERR invalid M"),
        ("VADD a VALUES 2 1 0 e EF 1000001", "ERR invalid EF"),
        ("VADD a VALUES 2 1 0 e EF", "ERR invalid option after element"),
        ("VADD a VALUES 2 1 inf e", "ERR invalid vector specification"),
        ("VADD a VALUES 99999999999 1 e", "ERR invalid vector specification"),
        ("VADD a FP32 abc e", "ERR invalid vector specification"),
        ("VADD a REDUCE 1 VALUES 2 1 0 e", "ERR cannot add projection"),
        ("VADD r REDUCE 1 VALUES 3 1 0 1 e", "ERR Input dimension mismatch for projection"),
        ("VSIM a ELE absent", "ERR element not found in set"),
        ("VSIM a ELE e COUNT 0", "ERR invalid COUNT"),
        ("VSIM a ELE e EPSILON 0", "ERR invalid EPSILON"),
        ("VSIM a ELE e FILTER (1", "ERR syntax error in FILTER expression"),
        ("VSIM a ELE e NONSENSE", "ERR syntax error in VSIM command"),
        ("VRANGE a e +", "ERR invalid start range format"),
        ("VRANGE a + -", "ERR '-' can only be used as first argument"),
    ] {
        expect_error(&mut client, words, error);
    }
}

#[test]
fn options_apply_in_every_order() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    for order in orders(&["NOQUANT CAS", "M 5", "EF 9", r#"SETATTR {"n":1}"#]) {
        client.ask("DEL k");
        client.check(&format!("VADD k VALUES 2 1 0 a {order}"), ":1\r\n");
        let info = client.ask("VINFO k");
        assert_eq!(info.array()[1].text(), "f32");
        assert_eq!(info.array()[3].integer(), 5);
        assert_eq!(client.ask("VGETATTR k a").text(), r#"{"n":1}"#);
    }
    for (name, vector) in [("b", "1 0"), ("c", "1 1"), ("d", "-1 0")] {
        client.check(
            &format!(r#"VADD k VALUES 2 {vector} {name} NOQUANT M 5 SETATTR {{"n":2}}"#),
            ":1\r\n",
        );
    }
    for limit in ["COUNT 1", "EPSILON 0.1"] {
        for order in
            orders(&[limit, "FILTER .n==2 FILTER-EF 9", "WITHSCORES TRUTH", "WITHATTRIBS EF 9"])
        {
            let found = client.ask(&format!("VSIM k ELE a {order}"));
            let found = Vec::from_iter(found.array().iter().map(Value::text));
            assert_eq!(found, ["b", "1", r#"{"n":2}"#], "{order}");
        }
    }
}

#[test]
fn a_write_needs_the_permission_to_read_too() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("ACL SETUSER writer on nopass %W~k +@all", OK);
    client.check("AUTH writer any", OK);
    for words in ["VADD k VALUES 1 1 a", "VREM k a", "VSETATTR k a {}"] {
        expect_error(client, words, "NOPERM");
    }
}
