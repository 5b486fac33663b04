//! What came after Redis 7.2: the expiry of fields, conditional writes, and further options.

use crate::support::{Client, TestClock, TestServer, Value, until};

const LATER: &str = "7000000000000";

/// A reply in one line, with the items of arrays in brackets.
pub(crate) fn shown(reply: &Value) -> String {
    match reply {
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" ")),
        Value::Integer(number) => number.to_string(),
        Value::Null => "null".to_owned(),
        Value::Text(text) | Value::Error(text) => text.clone(),
    }
}

/// Runs lines of `request -> reply`.
#[track_caller]
pub(crate) fn run(client: &mut Client, lines: &str) {
    for line in lines.lines().map(str::trim) {
        let (request, reply) = line.split_once(" -> ").expect("a line has both");
        assert_eq!(shown(&client.ask(request)), reply, "{request}");
    }
}

pub(crate) fn with_debug(engine: &str) -> TestServer {
    TestServer::with_clock(engine, TestClock::stopped(), |config| {
        config.set("enable-debug-command", "yes").expect("it is known");
    })
}

pub(crate) fn in_memory(lines: &str) {
    run(&mut TestServer::with_clock("memory:", TestClock::stopped(), |_| {}).client(), lines);
}

#[test]
fn fields_get_keep_and_lose_their_expiries() {
    in_memory(&format!(
        "HSET h a 1 b 2 c 3 d 4 -> 4
         HPEXPIREAT h {LATER} FIELDS 3 a b x -> [1 1 -2]
         OBJECT ENCODING h -> listpackex
         HEXPIRE h 100 GT FIELDS 2 a c -> [0 0]
         HEXPIRE h 100 FIELDS 2 a c NX -> [0 1]
         HTTL h FIELDS 3 c d x -> [100 -1 -2]
         HINCRBY h a 1 -> 2
         HSET h b 5 -> 0
         COPY h twin -> 1
         HEXPIRETIME twin FIELDS 2 a b -> [7000000000 -1]
         HPERSIST h FIELDS 2 c d -> [1 -1]
         HSETEX h FNX FIELDS 2 a 0 e 0 -> 0
         HSETEX h NX FIELDS 1 e 0 -> 0
         HSETEX h XX FXX KEEPTTL FIELDS 1 a 7 -> 1
         HPEXPIRETIME h FIELDS 1 a -> [{LATER}]
         HGETEX h PERSIST FIELDS 2 a x -> [7 null]
         OBJECT ENCODING h -> listpack
         HSCAN h 0 NOVALUES MATCH [ab] -> [0 [a b]]
         HEXPIRE h 0 FIELDS 1 a -> [2]
         HGETEX h PXAT 1 FIELDS 1 b -> [5]
         HGETDEL h FIELDS 3 c d c -> [3 4 null]
         EXISTS h -> 0
         HEXPIRE h 1 FIELDS 2 a -> ERR wrong number of arguments
         HEXPIRE h -1 FIELDS 1 a -> ERR invalid expire time, must be >= 0
         HPEXPIREAT h 70368744177664 FIELDS 1 a -> ERR invalid expire time in 'hpexpireat' command
         HSETEX h FIELDS 1 a 1 EX -> ERR missing expire time"
    ));
}

#[test]
fn an_expired_field_is_hidden_at_once_and_its_removal_is_announced() {
    for engine in ["memory:", "hybridlog:{}", "lsm:{}?exact_len=true"] {
        let server = with_debug(engine);
        let mut client = server.client();
        let mut listener = server.client();
        listener.ask("SUBSCRIBE __keyspace@0__:h");
        run(
            &mut client,
            "CONFIG SET notify-keyspace-events KA -> OK
             DEBUG SET-ACTIVE-EXPIRE 0 -> OK
             RPUSH names h -> 1
             HSETEX h PX 200 FIELDS 1 f 1 -> 1",
        );
        server.clock.skip(200);
        run(&mut client, "HLEN h -> 0");
        run(
            &mut client,
            "SORT names BY NOSORT GET *->f -> [null]
             HGETALL h -> []
             HRANDFIELD h -> null
             DBSIZE -> 2
             DEBUG SET-ACTIVE-EXPIRE 1 -> OK",
        );
        for event in ["hset", "hexpire", "hexpired", "del"] {
            assert_eq!(listener.read_value().array()[2].text(), event);
        }
        run(&mut client, "EXISTS h -> 0");
    }
}

#[test]
fn a_digest_tells_which_fields_expire() {
    let server = with_debug("memory:");
    let mut client = server.client();
    client.ask("HSET h a 1 b 2");
    let plain = shown(&client.ask("DEBUG DIGEST"));
    client.ask("HEXPIRE h 100 FIELDS 1 a");
    assert_ne!(shown(&client.ask("DEBUG DIGEST")), plain);
    client.ask("HPERSIST h FIELDS 1 a");
    assert_eq!(shown(&client.ask("DEBUG DIGEST")), plain);
}

#[test]
fn strings_are_written_under_conditions() {
    in_memory(&format!(
        "MSETEX 2 a 1 b 2 NX PXAT {LATER} -> 1
         MSETEX 2 a 3 c 3 XX -> 0
         MSETEX 2 a 3 c 3 KEEPTTL -> 1
         PEXPIRETIME a -> {LATER}
         PEXPIRETIME c -> -1
         COMMAND GETKEYS MSETEX 2 a 1 b 2 NX -> [a b]
         COMMAND GETKEYS MSETEX 9223372036854775807 a 1 -> ERR Invalid arguments specified for command
         MSETEX 2 a 1 NX -> ERR wrong number of key-value pairs
         SET a 4 IFEQ 0 -> null
         SET a 1 IFEQ 3 GET -> 3
         SET x 1 IFEQ 1 -> null
         SET x 1 IFNE 1 -> OK
         DIGEST a -> 65cd25028f98f158
         SET a c IFDEQ 65CD25028F98F158 -> OK
         DELEX a IFNE c -> 0
         DELEX a IFEQ c -> 1
         DELIFEQ b 2 -> 1
         BITOP DIFF d c x -> 1
         BITCOUNT d -> 1"
    ));
}

#[test]
fn the_keys_of_msetex_are_checked_and_locked() {
    in_memory(
        "ACL SETUSER u on +@all ~a* -> OK
         ACL DRYRUN u MSETEX 2 a1 x a2 y NX -> OK
         ACL DRYRUN u MSETEX 2 a1 x b y -> User u has no permissions to access the 'b' key
         EVAL return(redis.call('MSETEX',2,'a',1,'b',2)) 0 -> 1
         MULTI -> OK
         MSETEX 2 a 3 b 4 XX -> QUEUED
         MGET a b -> QUEUED
         EXEC -> [1 [3 4]]",
    );
}

#[test]
fn removals_from_a_stream_can_heed_its_groups() {
    in_memory(
        "XADD s 1 f a -> 1-0
         XADD s 2 f b -> 2-0
         XADD s 3 f c -> 3-0
         XADD s 4 f d -> 4-0
         XADD s 5 f e -> 5-0
         XGROUP CREATE s g 0 -> OK
         XREADGROUP GROUP g c COUNT 3 STREAMS s > -> [[s [[1-0 [f a]] [2-0 [f b]] [3-0 [f c]]]]]
         XDELEX s ACKED IDS 2 1 4 -> [2 2]
         XACK s g 2 -> 1
         XTRIM s MAXLEN 0 ACKED -> 1
         XACKDEL s g IDS 2 3 4 -> [1 -1]
         XADD s DELREF MINID 2 6 f f -> 6-0
         XPENDING s g - + 9 -> []
         XDELEX s IDS 2 6 7 -> [1 -1]
         XREAD STREAMS s absent + + -> [[s [[5-0 [f e]]]]]",
    );
}

#[test]
fn a_reader_of_the_last_entry_waits_for_the_first() {
    let server = TestServer::on("memory:");
    let mut waiter = server.client();
    let mut client = server.client();
    waiter.send(b"XREAD BLOCK 0 STREAMS s +\r\n");
    until("it waits", || client.ask("CLIENT LIST").text().contains("flags=b"));
    client.ask("XADD s 1 f v");
    assert_eq!(shown(&waiter.read_value()), "[[s [[1-0 [f v]]]]]");
}

#[test]
fn clients_are_killed_by_their_age() {
    let server = TestServer::on("memory:");
    let mut old = server.client();
    let mut client = server.client();
    run(&mut old, "PING -> PONG");
    run(&mut client, "CLIENT KILL MAXAGE 1000 -> 0");
    until("it is a second old", || client.ask("CLIENT KILL MAXAGE 1").integer() == 1);
    old.expect_end();
}

#[test]
fn scripts_have_a_clock_and_the_name_server() {
    in_memory(
        "EVAL return{type(os.clock()),server==redis,server.call('PING')} 0 -> [number 1 PONG]
         EVAL return{next(os),next(os,'clock')==nil,redis.REDIS_VERSION} 0 -> [clock 1 8.8.0]",
    );
}

#[test]
fn a_counter_stays_within_its_bounds() {
    in_memory(
        "INCREX n UBOUND 0 -> [0 0]
         EXISTS n -> 0
         INCREX n BYINT 5 UBOUND 3 SATURATE EX 100 -> [3 3]
         INCREX n EX 7 ENX -> [4 1]
         INCREX n LBOUND 9 PERSIST -> [4 0]
         TTL n -> 100
         INCREX n BYFLOAT 0.1 PERSIST -> [4.1 0.1]
         TTL n -> -1
         INCREX n BYFLOAT -9 LBOUND 2.5 SATURATE -> [2.5 -1.6]
         INCREX n -> ERR value is not an integer or out of range
         SET n 9223372036854775807 -> OK
         INCREX n -> [9223372036854775807 0]
         INCREX n UBOUND -2 SATURATE -> ERR applied increment would overflow
         INCREX n LBOUND 2 UBOUND 1 -> ERR LBOUND can't be greater than UBOUND
         INCREX n BYINT -7 PXAT 1 -> [9223372036854775800 -7]
         EXISTS n -> 0",
    );
}

#[test]
fn replaced_values_and_changed_fields_are_announced() {
    let server = TestServer::with_clock("memory:", TestClock::stopped(), |_| {});
    let mut client = server.client();
    let mut listener = server.client();
    client.ask("CONFIG SET notify-keyspace-events EhaocSTIV");
    listener.ask("PSUBSCRIBE *");
    for (request, expected) in [
        ("ARSET k 0 x", "keyevent@0__:arset k"),
        ("SET k 1", "keyevent@0__:overwritten k; keyevent@0__:type_changed k"),
        ("MSET k 2 other 3", "keyevent@0__:overwritten k"),
        ("RENAME other k", "keyevent@0__:overwritten k"),
        (
            "HSET h a 1 bc 2",
            "keyevent@0__:hset h; subkeyspace@0__:h hset|1:a,2:bc; \
             subkeyevent@0__:hset 1:h|1:a,2:bc; subkeyspaceitem@0__:h\na hset; \
             subkeyspaceitem@0__:h\nbc hset; subkeyspaceevent@0__:hset|h 1:a,2:bc",
        ),
        ("CONFIG SET notify-keyspace-events hS", ""),
        ("HDEL h a absent", "subkeyspace@0__:h hdel|1:a"),
        ("HPEXPIRE h 1 FIELDS 2 bc absent", "subkeyspace@0__:h hexpire|2:bc"),
    ] {
        client.ask(request);
        for message in expected.split_terminator("; ") {
            assert_eq!(shown(&listener.read_value()), format!("[pmessage * __{message}]"));
        }
    }
    server.clock.skip(2);
    assert_eq!(shown(&listener.read_value()), "[pmessage * __subkeyspace@0__:h hexpired|2:bc]");
}

#[test]
fn clients_are_listed_and_disconnected_by_any_filter() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut other = server.client();
    run(&mut other, "CLIENT SETNAME other -> OK\nSELECT 2 -> OK\nCLIENT CAPA new redirect -> OK");
    let mut listed =
        |filter: &str| client.ask(&format!("CLIENT LIST {filter}")).text().lines().count();
    for filter in ["NAME other", "NOT-NAME other", "DB 2 IP 127.0.0.1", "CAPA r", "SKIPME yes"] {
        assert_eq!(listed(filter), 1, "{filter}");
    }
    for filter in ["NAME other DB 0", "NOT-FLAGS N", "IDLE 1000", "NOT-TYPE normal", "LIB-VER 1"] {
        assert_eq!(listed(filter), 0, "{filter}");
    }
    assert_eq!(listed("NAME nobody NAME other"), 1);
    run(&mut client, "CLIENT KILL NOT-ID 900 901 NOT-DB 0 -> 1");
    other.expect_end();
}

#[test]
fn a_replica_sends_clients_that_follow_redirects_to_its_primary() {
    let primary = TestServer::on("memory:");
    let replica = TestServer::on("memory:");
    let port = primary.server.port();
    let mut client = replica.client();
    run(
        &mut client,
        &format!("CLIENT CAPA redirect -> OK\nGET k -> null\nREPLICAOF 127.0.0.1 {port} -> OK"),
    );
    let redirect = format!("REDIRECT 127.0.0.1:{port}");
    run(&mut client, &format!("GET k -> {redirect}\nREADONLY -> OK\nSET k 1 -> {redirect}"));
    assert_ne!(shown(&client.ask("GET k")), redirect);
}

#[test]
fn a_script_is_shown_and_scores_are_left_out() {
    in_memory(
        "SCRIPT LOAD return -> 63143b6f8007b98c53ca2149822777b3566f9241
         SCRIPT SHOW 63143b6f8007b98c53ca2149822777b3566f9241 -> return
         SCRIPT SHOW 0 -> NOSCRIPT No matching script.
         ZADD z 1 a -> 1
         ZSCAN z 0 NOSCORES -> [0 [a]]",
    );
}
