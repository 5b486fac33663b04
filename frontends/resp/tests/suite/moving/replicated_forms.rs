//! The commands that Redis and Valkey send to replicas, as `scripts/redis-following` has found them.
//! An append-only file has the same ones, and the same code runs them.

use super::program::Place;
use crate::support::{TestServer, Value, request};

fn place_with(lines: &str) -> Place {
    let encode = |line: &str| request(&line.split_ascii_whitespace().collect::<Vec<_>>());
    Place::with(&[("sent.aof", &lines.lines().flat_map(encode).collect::<Vec<u8>>())])
}

pub(super) fn words(reply: &Value) -> String {
    match reply {
        Value::Array(items) => items.iter().map(words).collect::<Vec<_>>().join(" "),
        Value::Integer(number) => number.to_string(),
        Value::Text(text) | Value::Error(text) => text.clone(),
        _ => "null".to_owned(),
    }
}

/// Replays commands, and checks the replies to some requests.
#[track_caller]
pub(super) fn check(lines: &str, expected: &[(&str, &str)]) {
    let place = place_with(lines);
    place.expect("import sent.aof", 0, "commands");
    let server = place.serve("");
    let mut client = server.client();
    for (request, reply) in expected {
        assert_eq!(words(&client.ask(request)), *reply, "{request}");
    }
}

#[test]
fn the_options_that_a_primary_has_used_up_have_no_effect() {
    let sent = "XADD s 1 a 1\nXADD s 2 a 2\nXADD s 3 a 3\nXADD s 4 a 4\nXADD s 5 a 5
        XTRIM s MINID = 3-0 LIMIT 1
        XADD s NOMKSTREAM LIMIT 1 KEEPREF MAXLEN = 1 6-0 limit 6
        XADD s IDMP limit * 7-0 idmp 7
        XADD s IDMP limit * MAXLEN 0 * duplicate 7
        XADD s IDMPAUTO producer MAXLEN = 3 LIMIT 0 8-0 a 8
        XCFGSET s IDMP-MAXSIZE 5
        XIDMPRECORD s producer one 8-0";
    check(sent, &[("XRANGE s - +", "6-0 limit 6 7-0 idmp 7 8-0 a 8")]);
}

#[test]
fn the_messages_of_producers_are_remembered_as_the_primary_says() {
    // The primary had forgotten the first message when the second came.
    let sent = "XADD s IDMP p one 9000000000000-0 a 1\nXADD s IDMP p one 9000000000000-1 a 2
        XIDMPRECORD s p two 9000000000000-1\nXIDMPRECORD s p two 9000000000000-0";
    let known = [
        ("XADD s IDMP p one * a 3", "9000000000000-1"),
        ("XADD s IDMP p two * a 3", "9000000000000-0"),
        ("XLEN s", "2"),
    ];
    check(sent, &known);
}

#[test]
fn slots_that_have_moved_away_lose_their_keys() {
    let many: String = (0..1500).map(|number| format!("SET {{a}}{number} 1\n")).collect();
    let sent = "MSET {b} 1 {c} 1 stays 1\nSELECT 2\nMSET {b} 1 {c} 1\nSELECT 0
        CLUSTER SYNCSLOTS CONF ASM-TASK state
        TRIMSLOTS RANGES 2 0 1 15000 15495
        MULTI\nSET {b}before 1\nCLUSTER FLUSHSLOT 3300 ASYNC\nSET {b}after 1\nEXEC
        CLUSTER SYNCSLOTS FINISH STATE success NAME name";
    let left = [("KEYS *", "stays {b}after {c}"), ("SELECT 2", "OK"), ("KEYS *", "{c}")];
    check(&(many + sent), &left);
}

#[test]
fn keys_that_a_migration_brings_to_the_primary_arrive() {
    // The string "v" in version 11, without a checksum.
    let payload = "\0\x01v\x0b\0\0\0\0\0\0\0\0\0";
    let sent = format!("RESTORE-ASKING a 0 {payload}\nRESTORE b 0 {payload} ABSTTL");
    check(&sent, &[("MGET a b", "v v")]);
    let damaged = sent.replace("\0 ABSTTL", "\x01");
    place_with(&damaged).expect("import sent.aof", 1, "checksum are wrong");
}

#[test]
fn newer_writes_are_followed() {
    let sent = "ZADD a 5 x 6 y\nSADD b y
        HSETEX hash PXAT 9000000000000000000 FIELDS 1 far 1
        PFADD sketch a\nPFDEBUG TODENSE sketch
        ZUNIONSTORE union 2 a b AGGREGATE COUNT
        ZINTERSTORE both 2 a b WEIGHTS 2 3 AGGREGATE COUNT
        GEOADD places 1 1 inside 3 0.5 corner 3 3 beside -1 1 west
        GEOSEARCHSTORE found places BYPOLYGON 3 0 0 4 0 0 4";
    let expected = [
        ("ZRANGE union 0 -1 WITHSCORES", "x 1 y 2"),
        ("ZRANGE both 0 -1 WITHSCORES", "y 5"),
        ("PFDEBUG ENCODING sketch", "dense"),
        ("HPEXPIRETIME hash FIELDS 1 far", "9000000000000000000"),
        ("SORT found ALPHA", "corner inside"),
        ("GEOSEARCH places BYPOLYGON 3 0 0 4 0 0 4 DESC", "corner inside"),
        (
            "GEOSEARCH places BYPOLYGON 4 0 0 4 0 0 4",
            "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices",
        ),
    ];
    check(sent, &expected);
}

#[test]
fn released_entries_can_be_claimed_at_once() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    (1..=6).for_each(|id| _ = client.ask(&format!("XADD s {id} a 1")));
    client.ask("XGROUP CREATE s g 0");
    client.ask("XREADGROUP GROUP g first COUNT 4 STREAMS s >");
    for options in
        ["SILENT IDS 2 1 6", "FAIL IDS 1 2", "FATAL IDS 1 3", "FAIL FORCE IDS 2 5 9 RETRYCOUNT 7"]
    {
        client.check(&format!("XNACK s g {options}"), ":1\r\n");
    }
    let claimed = client.ask("XAUTOCLAIM s g second 3600000 0 JUSTID");
    assert_eq!(words(&claimed.array()[1]), "1-0 2-0 3-0 5-0");
    let pending = client.ask("XPENDING s g - + 9");
    let counts: Vec<i64> = pending.array().iter().map(|row| row.array()[3].integer()).collect();
    assert_eq!(counts, [0, 1, i64::MAX, 1, 7]);
}

#[cfg(feature = "search")]
#[test]
fn index_commands_may_be_repeated_or_name_an_index_that_only_redis_has() {
    let sent = "FT._CREATEIFNX books SCHEMA title TEXT
        FT._CREATEIFNX books SCHEMA other TEXT
        FT._ALTERIFNX books SCHEMA ADD year NUMERIC
        FT._ALTERIFNX books SCHEMA ADD year NUMERIC
        FT._ALIASADDIFNX kept books\nFT._ALIASADDIFNX kept books
        FT._ALIASADDIFNX gone books\nFT._ALIASDELIFX gone\nFT._ALIASDELIFX gone
        FT._ALIASADDIFNX moved books\nFT.ALIASUPDATE moved older
        FT._ALTERIFNX older SCHEMA ADD year NUMERIC\nFT.SYNUPDATE older group a b
        FT._DROPINDEXIFX older _FORCEKEEPDOCS\nFT._DROPIFX older KEEPDOCS
        FT._CREATEIFNX brief TEMPORARY 1000 SCHEMA title TEXT
        HSET book title emma year 1815
        MULTI\nFT._DROPINDEXIFX brief _FORCEKEEPDOCS\nEXEC";
    let found = ("FT.SEARCH kept @title:emma FILTER year 1815 1815 NOCONTENT", "1 book");
    check(sent, &[("FT._LIST", "books"), ("FT.ALIASLIST books", "kept"), found]);
    // Nothing tells which documents this has deleted.
    place_with("FT._DROPIFX older").expect("import sent.aof", 1, "no such index");
}

#[cfg(feature = "search")]
#[test]
fn a_suggestion_that_is_not_utf8_is_taken_from_redis() {
    let sent = b"*4\r\n$9\r\nFT.SUGADD\r\n$1\r\ns\r\n$4\r\ncaf\xe9\r\n$1\r\n1\r\n";
    Place::with(&[("sent.aof", sent)]).expect("import sent.aof", 0, "imported");
}

#[cfg(feature = "timeseries")]
#[test]
fn an_increment_without_a_time_gets_the_present() {
    let sent = "TS.ADD old 5 1\nTS.INCRBY old 2\nTS.DECRBY new 1 TIMESTAMP *";
    check(sent, &[("TS.DEL old 1000000 +", "1"), ("TS.DEL new 1000000 +", "1")]);
}

#[cfg(feature = "timeseries")]
#[test]
fn the_options_of_a_series_are_read_as_redis_has_read_them() {
    let sent = "TS.CREATE s UNKNOWN DUPLICATE_POLICY max DUPLICATE_POLICY min LABELS a b a c
        TS.ADD s 1 1 RETENTION never
        TS.ADD s 1 5
        TS.INCRBY s 1 TIMESTAMP 20 TIMESTAMP 30
        TS.ALTER s ENCODING UNCOMPRESSED
        TS.ADD t 1 1 LABELS a RETENTION 5 x
        TS.ADD t 9 1";
    let series = ("TS.MRANGE - + WITHLABELS FILTER a=b", "s a b 1 5 20 6");
    check(sent, &[series, ("TS.RANGE t - +", "9 1")]);
}

#[test]
fn clients_cannot_use_these_forms_and_malformed_ones_are_named() {
    let server = TestServer::on("memory:");
    for request in
        ["TRIMSLOTS RANGES 1 0 16383", "XTRIM s MAXLEN = 1 LIMIT 1", "XADD s IDMPAUTO p 1-1 a 1"]
    {
        assert!(matches!(server.client().ask(request), Value::Error(_)), "{request}");
    }
    for sent in [
        "TRIMSLOTS RANGES 2 0 1",
        "CLUSTER FLUSHSLOT 16384",
        "XTRIM s MAXLEN 1 LIMIT",
        "ARSET a x 0",
    ] {
        place_with(sent).expect("import sent.aof", 1, "fails here");
    }
}

#[test]
#[cfg(all(feature = "json", feature = "timeseries"))]
fn documents_and_series_get_what_the_modules_of_redis_have_made_of_a_command() {
    let sent = r#"JSON.SET j $ {"a":1,"b":[2,3]}
        JSON.MERGE j $.a null
        JSON.MERGE j $.c {"d":null}
        JSON.MSET j $.absent.e 1 j $..absent 1 j $.c.e 2
        JSON.ARRPOP j FORMAT EXPAND $.b
        TS.CREATE s LABELS a b retention 5 RETENTION 500 odd
        TS.MADD s 1 1 s 100 2"#;
    let document = r#"{"a":null,"b":[2],"c":{"d":null,"e":2}}"#;
    let series = "s a b retention 5 RETENTION 500 100 2";
    check(sent, &[("JSON.GET j", document), ("TS.MRANGE - + WITHLABELS FILTER a=b", series)]);
}
