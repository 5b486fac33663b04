//! JSON documents in the server. `ferrokit-json` tests their contents, and
//! `scripts/redis-module-clients` the usual replies.

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, on_each_engine, orders, request,
    until,
};

const OK: &str = "+OK\r\n";

/// A text without spaces that has a long string, a long array and a long object.
pub(crate) fn large_document() -> String {
    let elements: Vec<_> = (0..3000).map(|number| number.to_string()).collect();
    let members: Vec<_> = (0..500).map(|number| format!(r#""name{number}":{number}"#)).collect();
    let text = "t".repeat(10_000);
    format!(
        r#"{{"text":"{text}","array":[{}],"object":{{{}}}}}"#,
        elements.join(","),
        members.join(",")
    )
}

fn set(client: &mut Client, key: &str, document: &str) {
    assert_eq!(client.ask(&format!("JSON.SET {key} $ {document}")).text(), "OK");
}

#[track_caller]
fn expect_error(client: &mut Client, words: &str, start: &str) {
    let reply = client.ask(words);
    assert!(matches!(&reply, Value::Error(it) if it.starts_with(start)), "{words}: {reply:?}");
}

#[test]
fn a_document_is_copied_renamed_dumped_and_expires() {
    on_each_engine(|server| {
        let mut client = server.client();
        let document = large_document();
        set(&mut client, "a", &document);
        client.check("TYPE a", "+ReJSON-RL\r\n");
        client.check("COPY a b", ":1\r\n");
        client.check("RENAME b copied", OK);
        let script = "return(redis.call('restore','restored',0,redis.call('dump','a')))";
        client.check(&format!("EVAL {script} 0"), OK);
        client.check("JSON.CLEAR a $.*", ":2\r\n");
        for key in ["copied", "restored"] {
            assert_eq!(client.ask(&format!("JSON.GET {key}")).text(), document);
        }
        client.check("EXPIRE copied 1000", ":1\r\n");
        set(&mut client, "copied", "1");
        assert!(client.ask("TTL copied").integer() > 0);
        client.check("PEXPIRE restored 1", ":1\r\n");
        until("it has expired", || client.ask("JSON.GET restored") == Value::Null);
    });
}

#[test]
fn documents_survive_a_kill_and_are_in_a_checkpoint() {
    let directory = Directory::new();
    let path = directory.path();
    #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
    std::fs::create_dir_all(&path).unwrap();
    let options = ["--engine", "lsm:data", "--dir", &path, "--appendfsync", "always"];
    let server = ChildServer::start(&options);
    let mut client = server.client();
    set(&mut client, "a", &large_document());
    client.check("SAVE", OK);
    client.check("JSON.SET a $.array[2000] null", OK);
    server.kill();

    let server = ChildServer::start(&options);
    assert_eq!(server.client().ask("JSON.GET a $.array[1999:2002]").text(), "[1999,null,2001]");
    let server = ChildServer::start(&["--engine", &format!("lsm:{path}/checkpoint")]);
    assert_eq!(server.client().ask("JSON.GET a").text(), large_document());
}

#[test]
fn documents_are_evicted() {
    // With this engine the limit is about the whole process.
    let server = ChildServer::start(&["--engine", "memory:"]);
    let mut client = server.client();
    let limit = info_field(&mut client, "used_memory").parse::<u64>().unwrap() + 6_000_000;
    client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"), OK);
    let document = format!(r#"{{"text":"{}","inner":{}}}"#, "t".repeat(200_000), large_document());
    (0..60).for_each(|number| set(&mut client, &format!("key{number}"), &document));
    assert_ne!(info_field(&mut client, "evicted_keys"), "0");
    let keys = client.scan("TYPE ReJSON-RL");
    assert!((1..60).contains(&keys.len()), "{keys:?}");
    client.check("CONFIG SET maxmemory 1 maxmemory-policy noeviction", OK);
    expect_error(&mut client, "JSON.SET new $ 1", "OOM");
}

#[test]
fn a_failed_command_changes_nothing_also_in_a_transaction() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    set(&mut client, "a", "[9223372036854775807,1]");
    set(&mut client, "b", "{}");
    client.check_in_multi("MULTI", OK);
    for words in
        ["JSON.NUMINCRBY a $[*] 1", "JSON.MSET a $ 0 b $.x.y 0", "JSON.MSET b $.x {} b $.x.y 1"]
    {
        client.check_in_multi(words, "+QUEUED\r\n");
    }
    client.check(
        "EXEC",
        "*3\r\n-ERR numeric overflow\r\n-ERR Path '$.x.y' does not exist\r\n+OK\r\n",
    );
    assert_eq!(client.ask("JSON.GET a").text(), "[9223372036854775807,1]");
    assert_eq!(client.ask("JSON.GET b").text(), r#"{"x":{"y":1}}"#);
}

#[test]
fn a_script_works_on_a_document_of_the_greatest_depth() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let padding = "p".repeat(4090);
    let wrap = |inner, _| format!(r#"{{"padding":"{padding}","a":{inner}}}"#);
    let document = (0..128).fold("1".to_owned(), wrap);
    let script = "redis.call('json.set', KEYS[1], '$', ARGV[1])
                  redis.call('json.merge', KEYS[1], '$', ARGV[1])
                  return redis.call('json.get', KEYS[1])";
    client.send(&request(&["EVAL", script, "1", "deep", &document]));
    assert!(client.read_value().text() == document);
    client.check("JSON.DEL deep $.a", ":1\r\n");
}

#[test]
fn writes_send_events_and_touch_watches() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    client.check("CONFIG SET notify-keyspace-events Kd", OK);
    subscriber.ask("SUBSCRIBE __keyspace@0__:a");
    for words in [
        r#"JSON.SET a $ {"n":1,"on":true,"text":"","list":[]}"#,
        "JSON.SET a $.n 1",
        "JSON.MSET a $.n 2",
        "JSON.MERGE a $.n 3",
        "JSON.NUMINCRBY a $.n 1",
        "JSON.NUMMULTBY a $.n 2",
        "JSON.NUMPOWBY a $.n 2",
        "JSON.TOGGLE a $.on",
        r#"JSON.STRAPPEND a $.text "x""#,
        "JSON.ARRAPPEND a $.list 1 2",
        "JSON.ARRINSERT a $.list 0 0",
        "JSON.ARRPOP a $.list",
        "JSON.ARRTRIM a $.list 0 0",
        "JSON.CLEAR a $.list",
        "JSON.DEL a $.list",
    ] {
        client.ask(words);
        let name = words.split(' ').next().unwrap().to_lowercase();
        assert_eq!(subscriber.read_value().array()[2].text(), name);
    }
    for (words, executed) in
        [("JSON.DEL a $.absent", "*0\r\n"), ("JSON.SET a $.on false", "*-1\r\n")]
    {
        client.check("WATCH a", OK);
        server.client().ask(words);
        client.check_in_multi("MULTI", OK);
        client.check("EXEC", executed);
    }
}

#[test]
fn the_category_and_the_keys_of_a_user_count() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("ACL SETUSER writer on nopass ~mine* +@json +echo", OK);
    client.check("AUTH writer any", OK);
    client.check("JSON.MSET mine1 $ 1 mine2 $ 2", OK);
    client.check("JSON.MGET mine1 mine2 .", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
    for words in ["GET mine1", "JSON.MSET mine1 $ 1 other $ 2", "JSON.DEBUG MEMORY other"] {
        expect_error(&mut client, words, "NOPERM");
    }
}

#[test]
fn options_are_honoured_and_faults_are_named() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(r#"JSON.SET a $ {"v":[1.1,2],"w":[1.1,""],"e":{}} FPHA fp16 NX"#, OK);
    for (words, text) in [
        ("JSON.GET a", r#"{"v":[1.0996094,2.0],"w":[1.1,""],"e":{}}"#),
        ("JSON.GET a .e .v[1] .e", r#"{".e":{},".v[1]":2.0}"#),
        ("JSON.GET a .e $.x", r#"{".e":[{}],"$.x":[]}"#),
        (
            "JSON.GET a INDENT > NEWLINE / SPACE _ $.e $.v[1]",
            r#"{/>"$.e":_[/>>{}/>],/>"$.v[1]":_[/>>2.0/>]/}"#,
        ),
        ("JSON.NUMPOWBY a $..[1] 3", "[8.0,null]"),
    ] {
        assert_eq!(client.ask(words).text(), text);
    }
    client.check("SET string 1", OK);
    client.check("JSON.MGET string a absent .x", "*3\r\n$-1\r\n$-1\r\n$-1\r\n");
    client.check("JSON.SET a $.x.y 1", "$-1\r\n");
    for (words, error) in [
        ("JSON.GET string", "Existing key has wrong Redis type"),
        ("JSON.GET a .x", "ERR Path '.x' does not exist"),
        ("JSON.GET a $.v[0", "ERR Error occurred at position 6"),
        ("JSON.GET a INDENT", "ERR syntax error"),
        ("JSON.SET a $ [1,]", "ERR expected value at line 1 column 4"),
        ("JSON.SET a $ 1 NX XX", "ERR syntax error"),
        ("JSON.SET a $ 1 FPHA", "ERR FPHA takes"),
        ("JSON.SET a $ [1e6] FPHA FP16", "ERR value out of range for FP16"),
        ("JSON.SET absent $.x 1", "ERR new objects must be created at the root"),
        ("JSON.SET a $..x 1", "Err wrong static path"),
        ("JSON.SET a $.v[2] 1", "ERR array index out of range"),
        ("JSON.MSET a $ 1 b", "ERR wrong number of arguments for 'json.mset'"),
        ("JSON.ARRINSERT a $.v 3 1", "ERR index out of bounds"),
        ("JSON.ARRAPPEND a .e 1", "ERR Path '.e' does not exist or not an array"),
        (
            "JSON.STRLEN a .e",
            "WRONGTYPE wrong type of path value - expected string but found object",
        ),
        ("JSON.NUMMULTBY a $.v[1] 1e308", "ERR result is not a number"),
        (
            "JSON.TOGGLE absent $",
            "ERR could not perform this operation on a key that doesn't exist",
        ),
    ] {
        expect_error(&mut client, words, error);
    }
}

#[test]
fn options_apply_in_every_order() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    set(client, "k", r#"{"a":{"b":1},"format":2}"#);
    for order in orders(&["INDENT >", "NEWLINE /", "SPACE _ NOESCAPE", "FORMAT STRING", "$.a"]) {
        assert_eq!(client.ask(&format!("JSON.GET k {order}")).text(), r#"[/>{/>>"b":_1/>}/]"#);
    }
    assert_eq!(client.ask("JSON.GET k format a.b").text(), r#"{"format":2,"a.b":1}"#);
    for order in orders(&["NX", "FPHA FP16", "FORMAT JSON"]) {
        client.ask("DEL new");
        client.check(&format!("JSON.SET new $ [0.5001] {order}"), OK);
        client.check(&format!("JSON.SET new $ [7] {order}"), "$-1\r\n");
        assert_eq!(client.ask("JSON.GET new").text(), "[0.5]");
    }
    client.check("JSON.MERGE k $.a 3 FORMAT JSON", OK);
    expect_error(client, "JSON.MERGE k $.a 3 NX", "ERR wrong number");
    expect_error(client, "JSON.SET k $.a 3 FORMAT BSON", "ERR wrong format");
    expect_error(client, "JSON.GET k FORMAT BSON $", "ERR wrong reply format");
    expect_error(client, "JSON.GET k FORMAT EXPAND $", "ERR FORMAT argument is not supported");
}

#[test]
fn format_gives_values_in_the_types_of_resp3() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    set(client, "k", r#"[{"a":true},1.5,[null]]"#);
    client.send(b"CLIENT REPLY SKIP\r\nHELLO 3\r\n");
    for (words, reply) in [
        ("JSON.GET k FORMAT EXPAND $[0] .x", "*2\r\n*1\r\n%1\r\n$1\r\na\r\n#t\r\n*0\r\n"),
        ("JSON.GET k $[1:] FORMAT EXPAND1", "*1\r\n*2\r\n,1.5\r\n$6\r\n[null]\r\n"),
        ("JSON.GET absent FORMAT EXPAND", "_\r\n"),
        ("JSON.ARRPOP k FORMAT EXPAND $", "*1\r\n*1\r\n_\r\n"),
        ("JSON.ARRPOP k FORMAT STRINGS $ 1", "*1\r\n$3\r\n1.5\r\n"),
    ] {
        client.send(format!("{words}\r\n").as_bytes());
        client.expect(reply.as_bytes());
    }
}

#[test]
fn a_write_needs_the_permission_to_read_because_its_path_can_probe_the_document() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("ACL SETUSER writer on nopass %W~k +@all", OK);
    client.check("AUTH writer any", OK);
    for words in ["JSON.SET k $ 1", "JSON.MSET k $ 1", "JSON.MERGE k $ 1", "JSON.DEL k"] {
        expect_error(client, words, "NOPERM");
    }
}
