//! Time series in the server. Their crate tests the samples, the rules and the index.

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, request, until,
};

const OK: &str = "+OK\r\n";

/// A reply as one line, with arrays in brackets.
fn shown(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Text(text) | Value::Error(text) => text.clone(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" ")),
    }
}

#[track_caller]
fn check(client: &mut Client, words: &str, expected: &str) {
    assert_eq!(shown(&client.ask(words)), expected, "{words}");
}

#[track_caller]
fn refused(client: &mut Client, words: &str, why: &str) {
    let reply = client.ask(words);
    assert!(matches!(&reply, Value::Error(text) if text.contains(why)), "{words}: {reply:?}");
}

fn eval(client: &mut Client, script: &str) -> String {
    client.send(&request(&["EVAL", script, "0"]));
    shown(&client.read_value())
}

/// Makes `raw`, which has pages, and `counts`, which its rule fills.
fn fill(client: &mut Client) {
    client.check("TS.CREATE raw CHUNK_SIZE 48 LABELS unit watt", OK);
    client.check("TS.CREATE counts", OK);
    client.check("TS.CREATERULE raw counts AGGREGATION count 1000", OK);
    let samples: String = (0..2500).map(|at| format!(" raw {at} {}", at * at % 997)).collect();
    assert_eq!(client.ask(&format!("TS.MADD{samples}")).array().len(), 2500);
    client.check("TS.ADD raw 2500 0.5", ":2500\r\n");
}

#[track_caller]
fn check_filled(client: &mut Client) {
    check(client, "TS.RANGE raw - + AGGREGATION count,last 9999", "[[0 2501 0.5]]");
    check(client, "TS.RANGE counts - + LATEST", "[[0 1000] [1000 1000] [2000 501]]");
    check(client, "TS.MGET FILTER unit=watt", "[[raw [] [2500 0.5]]]");
}

#[test]
fn the_replies_have_the_types_of_each_protocol() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("TS.ADD k 1 2.5 LABELS a b", ":1\r\n");
    client.check("TS.ADD k 2 nan", ":2\r\n");
    client.check("TYPE k", "+TSDB-TYPE\r\n");
    client.check("TS.RANGE k - +", "*2\r\n*2\r\n:1\r\n+2.5\r\n*2\r\n:2\r\n+NaN\r\n");
    check(
        client,
        "TS.MRANGE 1 1 WITHLABELS FILTER a=b GROUPBY a REDUCE max",
        "[[a=b [[a b] [__reducer__ max] [__source__ k]] [[1 2.5]]]]",
    );
    assert!(shown(&client.ask("TS.INFO k DEBUG")).contains("Chunks [[startTimestamp 1 endT"));
    client.send(&request(&["HELLO", "3"]));
    client.send(&request(&["TS.MGET", "SELECTED_LABELS", "z", "FILTER", "a=b"]));
    let expected = b"%1\r\n$1\r\nk\r\n*2\r\n%1\r\n$1\r\nz\r\n_\r\n*2\r\n:2\r\n,nan\r\n";
    let mut replies = Vec::new();
    while !replies.ends_with(expected) {
        let mut byte = [0];
        std::io::Read::read_exact(&mut client.0, &mut byte).unwrap();
        replies.push(byte[0]);
    }
}

#[test]
fn wrong_requests_are_refused_and_make_no_key() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("TS.ADD k 100 1 RETENTION 10", ":100\r\n");
    client.check("SET string 1", OK);
    for (words, why) in [
        ("TS.ADD string 1 1", "WRONGTYPE"),
        ("TS.CREATE k", "key already exists"),
        ("TS.GET new", "the key does not exist"),
        ("TS.ADD k 100 2", "BLOCK mode"),
        ("TS.ADD k 89 2", "older than retention"),
        ("TS.ADD k 100 nan ON_DUPLICATE sum", "NaN"),
        ("TS.INCRBY k 1 TIMESTAMP 99", "equal to or higher"),
        ("TS.ADD new -1 1", "invalid timestamp"),
        ("TS.ADD new 1 inf", "invalid value"),
        ("TS.ADD new 1 1 CHUNK_SIZE 50", "multiple of 8"),
        ("TS.ADD new 1 1 LABELS a", "LABELS"),
        ("TS.ADD new 1 1 NONSENSE", "'NONSENSE'"),
        ("TS.INCRBY new nan", "NaN"),
        ("TS.ALTER k ENCODING uncompressed", "cannot be changed"),
        ("TS.MADD k 1 1 k", "wrong number"),
        ("TS.RANGE k - + EMPTY", "AGGREGATION"),
        ("TS.RANGE k - + AGGREGATION avg 0", "greater than zero"),
        ("TS.RANGE k - + ALIGN - AGGREGATION avg 5", "explicit start"),
        ("TS.MGET FILTER a!=b", "at least one matcher"),
        ("TS.MRANGE - + FILTER a=b GROUPBY a REDUCE twa", "reducer"),
        ("TS.NRANGE 9223372036854775807 k - +", "missing"),
        ("TS.READ k 0 BLOCK 1 1", "does not support"),
    ] {
        refused(client, words, why);
    }
    client.check("EXISTS new", ":0\r\n");
    check(client, "TS.MADD k 101 x k 102 1", "[ERR TSDB: invalid value 102]");
}

#[test]
fn the_index_follows_copy_rename_restore_expiry_and_flushes() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    fill(client);
    check_filled(client);
    client.check("COPY raw copy", ":1\r\n");
    client.check("RENAME copy renamed", OK);
    assert_eq!(
        eval(client, "return redis.call('restore','restored',0,redis.call('dump','raw'))"),
        "OK"
    );
    check(client, "TS.QUERYINDEX unit=watt", "[raw renamed restored]");
    for key in ["renamed", "restored"] {
        assert_eq!(client.ask(&format!("TS.RANGE {key} - +")), client.ask("TS.RANGE raw - +"));
        client.check(&format!("TS.ADD {key} 9000 1"), ":9000\r\n");
    }
    client.check("MOVE renamed 1", ":1\r\n");
    // An addition keeps the expiry.
    client.check("PEXPIRE restored 1000000", ":1\r\n");
    client.check("TS.ADD restored 9001 1", ":9001\r\n");
    server.clock.skip(1_000_000);
    client.check("EXISTS restored", ":0\r\n");
    check_filled(client);
    until("the job has dropped it", || {
        client.ask("TS.QUERYINDEX unit=watt");
        info_field(client, "timeseries_indexed_series") == "1"
    });
    client.check("SWAPDB 0 1", OK);
    check(client, "TS.QUERYINDEX unit=watt", "[renamed]");
    client.check("FLUSHALL", OK);
    check(client, "TS.QUERYINDEX unit=watt", "[]");
    until("the index is freed", || info_field(client, "timeseries_index_bytes") == "0");
}

#[test]
fn evicted_series_leave_the_index() {
    // With this engine the limit is about the whole process.
    let server = ChildServer::start(&["--engine", "memory:"]);
    let client = &mut server.client();
    check(client, "TS.QUERYINDEX a=b", "[]");
    let limit = info_field(client, "used_memory").parse::<u64>().unwrap() + 6_000_000;
    client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"), OK);
    let long = "x".repeat(20_000);
    for number in 0..600 {
        assert_eq!(client.ask(&format!("TS.ADD {number} 1 1 LABELS a b long {long}")).integer(), 1);
    }
    assert_ne!(info_field(client, "evicted_keys"), "0");
    until("the index has the keys that are left", || {
        let found = client.ask("TS.QUERYINDEX a=b").array().len();
        found == client.ask("DBSIZE").integer() as usize
            && found.to_string() == info_field(client, "timeseries_indexed_series")
    });
}

#[test]
fn transactions_and_scripts_see_their_own_writes() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    fill(client);
    check_filled(client);
    client.check_in_multi("MULTI", OK);
    for words in
        ["TS.ADD new 1 1 LABELS unit watt", "TS.ADD raw 3000 1", "TS.GET counts", "DEL raw"]
    {
        client.check_in_multi(words, "+QUEUED\r\n");
    }
    client.check_in_multi("TS.QUERYINDEX unit=watt", "+QUEUED\r\n");
    check(client, "EXEC", "[1 3000 [2000 501] 1 [new]]");
    let script = "redis.call('flushdb') redis.call('ts.create','last','labels','unit','watt')
        return redis.call('ts.queryindex','unit=watt')";
    assert_eq!(eval(client, script), "[last]");

    client.check("TS.ADD last 1 1", ":1\r\n");
    client.check("TS.ADD last 2 1", ":2\r\n");
    client.check("WATCH last", OK);
    server.client().check("TS.ADD last 3 1", ":3\r\n");
    client.check_in_multi("MULTI", OK);
    client.check("EXEC", "*-1\r\n");
}

#[test]
fn a_user_reaches_only_the_keys_of_its_patterns() {
    let server = TestServer::on("memory:");
    let admin = &mut server.client();
    fill(admin);
    admin.check("TS.CREATE secret LABELS unit watt owner boss", OK);
    admin.check("ACL SETUSER meter on nopass ~raw +@timeseries +echo", OK);
    let client = &mut server.client();
    client.check("AUTH meter any", OK);
    refused(client, "GET raw", "NOPERM");
    refused(client, "TS.GET secret", "NOPERM");
    check(client, "TS.QUERYINDEX unit=watt", "[raw]");
    check(client, "TS.QUERYLABELS LABELS", "[unit]");
    refused(client, "TS.MGET FILTER unit=watt", "NOPERM");
    check(client, "TS.MGET FILTER unit=watt owner=", "[[raw [] [2500 0.5]]]");
    client.check("TS.ADD raw 2501 1", ":2501\r\n");
    refused(client, "TS.ADD raw 3000 1", "NOPERM");
    admin.check("ACL SETUSER meter %W~counts", OK);
    client.check("TS.ADD raw 3000 1", ":3000\r\n");
    check(admin, "TS.GET counts", "[2000 502]");
}

#[test]
fn each_write_has_its_event() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    let listener = &mut server.client();
    client.check("CONFIG SET notify-keyspace-events Ed", OK);
    listener.ask("PSUBSCRIBE __keyevent@0__:*");
    for (words, events) in [
        ("TS.CREATE b", &["ts.create b"][..]),
        ("TS.ADD a 1 1", &["ts.add a"]),
        ("TS.ALTER a RETENTION 100", &["ts.alter a"]),
        ("TS.CREATERULE a b AGGREGATION sum 10", &["ts.createrule:src a", "ts.createrule:dest b"]),
        ("TS.INCRBY a 1 TIMESTAMP 2", &["ts.incrby a"]),
        ("TS.DECRBY a 1 TIMESTAMP 3", &["ts.decrby a"]),
        ("TS.MADD a 10 1", &["ts.add a", "ts.add:dest b"]),
        ("TS.DELETERULE a b", &["ts.deleterule:src a", "ts.deleterule:dest b"]),
        ("TS.DEL a - +", &["ts.del a"]),
    ] {
        client.ask(words);
        for event in events {
            let expected = format!("[pmessage __keyevent@0__:* __keyevent@0__:{event}]");
            assert_eq!(shown(&listener.read_value()), expected, "{words}");
        }
    }
}

#[test]
fn series_and_rules_reach_a_replica_a_checkpoint_and_a_restart() {
    let directories = [(); 2].map(|()| Directory::new());
    let start = |directory: &Directory| {
        #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
        std::fs::create_dir_all(directory.path()).unwrap();
        let engine = format!("lsm:{}/db", directory.path());
        ChildServer::start(&[
            "--engine",
            &engine,
            "--dir",
            &directory.path(),
            "--appendfsync",
            "always",
        ])
    };
    let [primary, replica] = directories.each_ref().map(start);
    let client = &mut primary.client();
    let reader = &mut replica.client();
    fill(client);
    check(reader, "TS.QUERYINDEX unit=watt", "[]");
    reader.check(&format!("REPLICAOF 127.0.0.1 {}", primary.port), OK);
    until("the replica is in sync", || info_field(reader, "master_link_status") == "up");
    check_filled(reader);
    client.check("SAVE", OK);

    client.check("TS.ADD raw 2501 1", ":2501\r\n");
    client.check("TS.ADD raw 3000 1", ":3000\r\n");
    client.check("TS.ALTER counts LABELS unit samples", OK);
    client.check("WAIT 1 0", ":1\r\n");
    check(reader, "TS.MGET FILTER unit=samples", "[[counts [] [2000 502]]]");
    refused(reader, "TS.ADD raw 3001 1", "READONLY");

    client.check("TS.ADD raw 3001 1", ":3001\r\n");
    primary.kill();
    let restarted = start(&directories[0]);
    check(&mut restarted.client(), "TS.MGET LATEST FILTER unit=samples", "[[counts [] [3000 2]]]");
    let checkpoint = format!("lsm:{}/checkpoint", directories[0].path());
    let restored = ChildServer::start(&["--engine", &checkpoint]);
    check_filled(&mut restored.client());
}
