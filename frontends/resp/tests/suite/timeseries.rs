//! Time series in the server. Their crate tests the samples, the rules and the index.

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, info_field, orders, request, until,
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
        ("TS.READ k 0 BLOCK -1 1", "timeout"),
        ("TS.READ k 0 BLOCK 1 0", "COUNT"),
        ("TS.READ k 0 MAX_COUNT 1 BLOCK 1 2", "greater than MAX_COUNT"),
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

    let mut tail = waiting(|| replica.client(), "TS.READ raw $ BLOCK 0 2");
    client.check("TS.ADD raw 2501 1", ":2501\r\n");
    client.check("TS.ADD raw 3000 1", ":3000\r\n");
    assert_eq!(shown(&tail.read_value()), "[[2501 1] [3000 1]]");
    client.check("TS.ALTER counts LABELS unit samples", OK);
    client.check("CONFIG SET ts-retention-policy 9 ts-compaction-policy max:1s:1h", OK);
    client.check("TS.ADD new 1 1", ":1\r\n");
    client.check("WAIT 1 0", ":1\r\n");
    let expected = "9 4096 compressed block [] null [[new_MAX_1000 1000 MAX 0]] 0 0";
    assert_eq!(settings(reader, "new"), expected);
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

/// A field of TS.INFO.
fn described(client: &mut Client, key: &str, field: &str) -> String {
    let info = client.ask(&format!("TS.INFO {key}"));
    shown(&info.array().chunks(2).find(|pair| pair[0].text() == field).expect(field)[1])
}

#[test]
fn the_options_of_a_write_apply_in_every_order() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    let shared = ["LABELS a b", "RETENTION 70 CHUNK_SIZE 64", "IGNORE 5 2 DUPLICATE_POLICY max"];
    for (command, own, sample) in [
        ("TS.CREATE new", "ENCODING uncompressed", "[]"),
        ("TS.ALTER old", "ENCODING compressed", "[]"),
        ("TS.ADD new 1 2", "UNCOMPRESSED", "[1 2]"),
        ("TS.INCRBY new 2", "TIMESTAMP 9", "[9 2]"),
        ("TS.DECRBY new 2", "TIMESTAMP 9", "[9 -2]"),
    ] {
        let key = command.split(' ').nth(1).unwrap();
        for order in orders(&[&shared[..], &[own]].concat()) {
            client.ask("DEL new old");
            client.check("TS.CREATE old", OK);
            client.ask(&format!("{command} {order}"));
            let info = shown(&client.ask(&format!("TS.INFO {key}")));
            let is_plain = own.to_lowercase().contains("uncompressed");
            let encoding = if is_plain { "uncompressed" } else { "compressed" };
            let expected = format!(
                "chunkSize 64 chunkType {encoding} duplicatePolicy max labels [[a b]] sourceKey \
                 null rules [] ignoreMaxTimeDiff 5 ignoreMaxValDiff 2]"
            );
            assert!(info.contains("retentionTime 70 "), "{command} {order}: {info}");
            assert!(info.ends_with(&expected), "{command} {order}: {info}");
            check(client, &format!("TS.GET {key}"), sample);
        }
    }
    client.check("TS.ADD new 9 5 LABELS a b ON_DUPLICATE sum", ":9\r\n");
    check(client, "TS.GET new", "[9 3]");
}

#[test]
fn a_label_may_have_the_name_of_an_option_and_the_last_of_two_options_counts() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    for (options, retention, labels) in [
        ("RETENTION 1 RETENTION 2", "2", "[]"),
        ("LABELS retention 30 encoding utf8", "0", "[[retention 30] [encoding utf8]]"),
        ("labels a b retention 30", "30", "[[a b] [retention 30]]"),
        ("labels retention long ignore yes", "0", "[[retention long] [ignore yes]]"),
        ("LABELS ENCODING utf8 RETENTION 7", "7", "[[ENCODING utf8]]"),
        ("LABELS COMPRESSED yes UNCOMPRESSED RETENTION 7", "7", "[[COMPRESSED yes]]"),
        ("RETENTION 5 LABELS RETENTION 6", "5", "[[RETENTION 6]]"),
    ] {
        client.ask("DEL k");
        client.check(&format!("TS.CREATE k {options}"), OK);
        assert_eq!(described(client, "k", "retentionTime"), retention, "{options}");
        assert_eq!(described(client, "k", "labels"), labels, "{options}");
    }
    client.check("TS.INCRBY k 1 TIMESTAMP 1 TIMESTAMP 2", ":2\r\n");
    client.check("TS.ADD k 3 1", ":3\r\n");
    client.check("TS.ADD k 3 9 ON_DUPLICATE min ON_DUPLICATE max", ":3\r\n");
    check(client, "TS.RANGE k - + COUNT 1 COUNT 2", "[[2 1] [3 9]]");
    check(client, "TS.MGET FILTER a=b FILTER RETENTION=6", "[[k [] [3 9]]]");
}

/// What TS.INFO shows from `retentionTime` on, without the count of chunks.
fn settings(client: &mut Client, key: &str) -> String {
    let info = client.ask(&format!("TS.INFO {key}"));
    let fields = info.array().chunks(2).skip(4).filter(|pair| pair[0].text() != "chunkCount");
    Vec::from_iter(fields.map(|pair| shown(&pair[1]))).join(" ")
}

#[test]
fn the_parameters_give_a_new_series_its_settings() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("TS.CREATE before", OK);
    let parameters = "CONFIG SET ts-retention-policy 70 ts-duplicate-policy LAST \
        ts-chunk-size-bytes 128 ts-ignore-max-time-diff 3 ts-ignore-max-val-diff 0.5 \
        ts-encoding UNCOMPRESSED ts-num-threads 4";
    client.check(parameters, OK);
    client.check("TS.CREATE created", OK);
    client.check("TS.ADD added 1 1 RETENTION 5 DUPLICATE_POLICY max", ":1\r\n");
    client.check("TS.ALTER before LABELS a b", OK);
    assert_eq!(settings(client, "created"), "70 128 compressed last [] null [] 3 0.5");
    assert_eq!(settings(client, "added"), "5 128 compressed max [] null [] 3 0.5");
    assert_eq!(settings(client, "before"), "0 4096 compressed block [[a b]] null [] 0 0");
    for wrong in [
        "ts-chunk-size-bytes 50",
        "ts-ignore-max-val-diff -1",
        "ts-ignore-max-val-diff nan",
        "ts-compaction-policy max:1M",
        "ts-compaction-policy max:0s:1h",
        "ts-compaction-policy max:1:1h",
        "ts-compaction-policy max:1s:1h;median:1s:1h",
        "ts-compaction-policy max:1s:999999999999d",
    ] {
        refused(client, &format!("CONFIG SET {wrong}"), "CONFIG SET failed");
    }
}

/// Redis Stack 7.4 gives the destinations these keys, settings and labels.
#[test]
fn the_compaction_policy_makes_destinations_with_the_first_sample() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    let policy = "sum:1M:1h;std.p:10s:0m:3s;SUM:60s:1d";
    client.check(&format!("CONFIG SET ts-compaction-policy {policy} ts-encoding uncompressed"), OK);
    client.check("TS.CREATE plain", OK);
    refused(client, "TS.INCRBY refused nan", "NaN");
    client.check("ACL SETUSER meter on nopass ~raw +@all", OK);
    let meter = &mut server.client();
    meter.check("AUTH meter any", OK);
    refused(meter, "TS.ADD raw 1 1", "NOPERM");
    client.check("DBSIZE", ":1\r\n");

    client.check("TS.ADD raw 1 2 LABELS a b", ":1\r\n");
    check(client, "TS.MADD raw 2 3 raw 60000 1", "[2 60000]");
    check(client, "TS.RANGE raw_SUM_60000 - +", "[[0 5]]");
    check(client, "TS.QUERYINDEX a=b", "[raw raw_STD.P_10000_3000 raw_SUM_60000]");
    assert_eq!(
        settings(client, "raw_SUM_60000"),
        "3600000 4096 uncompressed block [[a b] [aggregation SUM] [time_bucket 60000]] raw [] 0 0"
    );

    client.check("SET other_SUM_60000 taken", OK);
    assert_eq!(eval(client, "return redis.call('ts.incrby', 'other', 1, 'timestamp', 7)"), "7");
    assert_eq!(described(client, "other", "rules"), "[[other_STD.P_10000_3000 10000 STD.P 3000]]");
    client.check("GET other_SUM_60000", "$5\r\ntaken\r\n");
}

#[test]
fn the_options_of_a_read_apply_in_every_order() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    client.check("TS.CREATE k LABELS a b", OK);
    client.ask("TS.MADD k 1 1 k 2 99 k 3 4 k 4 8 k 25 2 k 40 3");
    let options = [
        "FILTER_BY_TS 1 2 3 25 40 COUNT 3",
        "FILTER_BY_VALUE 0 9 EMPTY",
        "ALIGN 1 BUCKETTIMESTAMP +",
        "AGGREGATION sum 10",
    ];
    for order in orders(&options) {
        check(client, &format!("TS.RANGE k - + {order}"), "[[11 5] [21 0] [31 2]]");
        check(client, &format!("TS.REVRANGE k - + {order}"), "[[41 3] [31 2] [21 0]]");
        check(client, &format!("TS.NRANGE 1 k - + {order}"), "[[11 [5]] [21 [0]] [31 [2]]]");
    }
    let options =
        ["FILTER a=b", "SELECTED_LABELS a", "GROUPBY a REDUCE max", "AGGREGATION min 9", "COUNT 1"];
    for order in orders(&options) {
        check(client, &format!("TS.MRANGE - + {order}"), "[[a=b [[a b]] [[0 1]]]]");
    }
    for order in orders(&["FILTER a=b", "SELECTED_LABELS a", "LATEST"]) {
        check(client, &format!("TS.MGET {order}"), "[[k [[a b]] [40 3]]]");
    }
    for order in orders(&["BLOCK 0 1", "MAX_COUNT 2"]) {
        check(client, &format!("TS.READ k 3 {order}"), "[[3 4] [4 8]]");
    }
}

#[test]
fn each_aggregator_and_reducer_computes_what_its_name_says() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    for (at, value) in ["5", "nan", "1", "1", "5"].into_iter().enumerate() {
        client.ask(&format!("TS.ADD k {at} {value}"));
        client.ask(&format!("TS.ADD k{at} 0 {value} LABELS a b"));
    }
    client.ask("TS.ADD k 20 5");
    // The bucket from 10 to 20 is empty.
    for (name, full, empty) in [
        ("avg", "3", "NaN"),
        ("sum", "12", "0"),
        ("min", "1", "NaN"),
        ("max", "5", "NaN"),
        ("range", "4", "NaN"),
        ("count", "4", "0"),
        ("countNaN", "1", "0"),
        ("countAll", "5", "0"),
        ("std.p", "2", "NaN"),
        ("std.s", "2.309401076758503", "NaN"),
        ("var.p", "4", "NaN"),
        ("var.s", "5.333333333333333", "NaN"),
        ("first", "5", "NaN"),
        ("last", "5", "5"),
        ("twa", "4", "5"),
    ] {
        let range = format!("TS.RANGE k - + COUNT 2 AGGREGATION {name} 10 EMPTY");
        check(client, &range, &format!("[[0 {full}] [10 {empty}]]"));
        client.check(&format!("CONFIG SET ts-compaction-policy {name}:10m:0m"), OK);
        client.ask(&format!("TS.ADD {name} 0 1"));
        client.check(&format!("EXISTS {name}_{}_10", name.to_uppercase()), ":1\r\n");
        if !["first", "last", "twa"].contains(&name) {
            let groups = format!("TS.MRANGE - + FILTER a=b GROUPBY a REDUCE {name}");
            check(client, &groups, &format!("[[a=b [] [[0 {full}]]]]"));
        }
    }
}

/// A client that waits in a request, as the only one.
pub(crate) fn waiting(connect: impl Fn() -> Client, words: &str) -> Client {
    let mut client = connect();
    client.send(format!("{words}\r\n").as_bytes());
    let mut other = connect();
    until("it waits", || info_field(&mut other, "blocked_clients") == "1");
    client
}

#[test]
fn a_read_waits_for_enough_samples_for_its_timeout_or_for_the_end_of_its_key() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    for (read, writes, expected) in [
        ("k $ BLOCK 0 2", &["TS.ADD k 1 1", "TS.ADD k 2 2"][..], "[[1 1] [2 2]]"),
        ("k $ BLOCK 0 2", &["TS.ADD k 3 3", "TS.ADD k 0 0", "TS.ADD k 4 4"], "[[3 3] [4 4]]"),
        ("k + BLOCK 0 2 MAX_COUNT 2", &["TS.MADD k 5 5 k 6 6"], "[[4 4] [5 5]]"),
        ("k $ BLOCK 0 1", &["TS.INCRBY k 1 TIMESTAMP 7"], "[[7 7]]"),
        (
            "sums - BLOCK 0 1",
            &["TS.CREATE sums", "TS.CREATERULE k sums AGGREGATION sum 9", "TS.MADD k 8 8 k 9 9"],
            "[[0 8]]",
        ),
        ("k - BLOCK 0 99", &["DEL k"], "[]"),
        ("sums - BLOCK 0 99", &["PEXPIRE sums 1"], "[]"),
        ("k - BLOCK 0 99", &["TS.ADD k 1 1", "FLUSHALL"], "[]"),
    ] {
        let mut reader = waiting(|| server.client(), &format!("TS.READ {read}"));
        writes.iter().for_each(|words| _ = client.ask(words));
        assert_eq!(shown(&reader.read_value()), expected, "{read}");
    }
    client.ask("TS.ADD k 1 1");
    check(client, "TS.READ k - BLOCK 1 2", "[[1 1]]");
    let refusal = eval(client, "return redis.pcall('ts.read', 'k', 0, 'block', 0, 1)");
    assert!(refusal.contains("cannot BLOCK"), "{refusal}");
}

#[test]
fn a_rule_follows_a_rename_in_a_transaction_and_in_a_script() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    fill(client);
    client.send(b"MULTI\r\nRENAME counts a\r\nRENAMENX a b\r\nEXEC\r\n");
    client.expect(b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n:1\r\n");
    assert_eq!(eval(client, "return redis.call('rename', 'raw', 'source')"), "OK");
    client.check("TS.ADD source 3000 1", ":3000\r\n");
    check(client, "TS.GET b", "[2000 501]");
}

/// Redis Stack 7.4 has saved the file. It had got the samples of `raw` and `jumps` that this test
/// computes, and the rules after the third sample. The values of the rules are its answers.
#[test]
fn a_file_of_redis_brings_its_series_and_their_rules_go_on() {
    let directory = Directory::new();
    let path = directory.path();
    #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
    {
        std::fs::create_dir_all(&path).unwrap();
        let file = include_bytes!("../fixtures/timeseries-of-redis-stack-7.4.rdb");
        std::fs::write(format!("{path}/dump.rdb"), file).unwrap();
    }
    let server = ChildServer::start(&["--dir", &path]);
    let client = &mut server.client();
    until("it has loaded", || info_field(client, "loading") == "0");
    let samples = |client: &mut Client, key: &str| -> Vec<(i64, f64)> {
        let sample =
            |row: &Value| (row.array()[0].integer(), row.array()[1].text().parse().unwrap());
        client.ask(&format!("TS.RANGE {key} - +")).array().iter().map(sample).collect()
    };
    let raw = (99..150_u32).map(|step| {
        let value = match step % 9 {
            0 => 1.0 / f64::from(step + 1),
            _ => f64::from(step * step % 301) / 100.0,
        };
        (i64::from(100 * step + step * step % 37), value)
    });
    assert_eq!(samples(client, "raw"), Vec::from_iter(raw));
    let are_close = |one: f64, other: f64| (one / other - 1.0).abs() < 1e-12;
    let jumps = samples(client, "jumps");
    assert_eq!(jumps.len(), 40);
    for (step, (timestamp, value)) in (0..).zip(jumps) {
        assert_eq!(timestamp, 3_i64.pow(step));
        assert!(are_close(value, (-1.5_f64).powf(f64::from(step / 2 * 31))), "{step}");
    }
    check(client, "TS.GET empty", "[]");
    check(client, "TS.QUERYINDEX room=hall unit=watt", "[raw]");
    let settings = ["retentionTime", "duplicatePolicy", "ignoreMaxTimeDiff", "ignoreMaxValDiff"];
    assert_eq!(settings.map(|it| described(client, "raw", it)), ["5000", "max", "3", "0.5"]);
    assert_eq!(described(client, "sum", "chunkType"), "uncompressed");

    // The open bucket has samples that have expired.
    client.check("TS.ADD raw 16500 1", ":16500\r\n");
    for (aggregator, expected) in [
        ("min", 0.006_896_551_724_137_931),
        ("max", 2.98),
        ("sum", 93.852_956_529_786_64),
        ("avg", 1.340_756_521_854_094_9),
        ("count", 70.0),
        ("first", 0.79),
        ("last", 2.28),
        ("range", 2.973_103_448_275_862_3),
        ("std.p", 0.980_314_275_638_886_3),
        ("std.s", 0.987_392_448_969_797_4),
        ("var.p", 0.961_016_079_021_394_3),
        ("var.s", 0.974_943_848_282_574),
        ("twa", 1.402_305_528_275_047_4),
    ] {
        let buckets = samples(client, aggregator);
        let is_right = matches!(buckets[..], [(7, _), (8007, it)] if are_close(it, expected));
        assert!(is_right, "{aggregator}: {buckets:?}");
    }
}
