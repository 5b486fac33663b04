//! `cluster-forwarding`: clients that know no cluster.

use super::*;

const FORWARDING: &[&str] = &["--cluster-forwarding", "yes", "--cluster-secret", "s"];

fn steady_cluster<const N: usize>() -> [Member; N] {
    cluster(&[STEADY, FORWARDING].concat())
}

#[test]
fn any_server_answers_for_all_slots() {
    let [low, high, replica] = steady_cluster();
    for entry in [&low, &high, &replica] {
        let mut client = entry.client();
        assert_eq!(client.ask("MSET {a}1 a {b}1 b {a}2 aa c c"), ok());
        let values = [text("b"), text("a"), Value::Null, text("c"), text("aa")];
        assert_eq!(client.ask("MGET {b}1 {a}1 {a}none c {a}2").array(), values);
        assert_eq!(client.ask("INCR {a}n"), Value::Integer(1));
        assert_error(client.ask("LPUSH {a}1 x"), "WRONGTYPE ");
        assert_eq!(client.ask("DEL {a}1 {b}1 {a}2 c {a}n none"), Value::Integer(5));
        for request in ["MSETNX {a} 1 {b} 2", "RENAME {a} {b}", "MSETEX 2 {a} 1 {b} 2 NX"] {
            assert_error(client.ask(request), "CROSSSLOT ");
        }
    }

    let mut client = high.client();
    let digest = client.ask("SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    for count in [1, 2] {
        assert_eq!(
            client.ask(&format!("EVALSHA {} 1 {{b}}s", digest.text())),
            Value::Integer(count)
        );
        low.order("SCRIPT FLUSH");
    }
    client.ask("HSET {b}h f v");
    client.ask("HELLO 3");
    client.check("HGETALL {b}h", "%1\r\n$1\r\nf\r\n$1\r\nv\r\n");

    // WAIT covers the forwarded writes, and the other shard has no replica.
    let mut writer = replica.client();
    writer.ask("SET {b} 1");
    assert_eq!(writer.ask("WAIT 1 0"), Value::Integer(1));
    writer.ask("MSET {b} 1 {a} 1");
    for _ in 0..2 {
        assert_eq!(writer.ask("WAIT 1 50"), Value::Integer(0));
    }
}

#[test]
fn wait_asks_the_shards_that_were_written_also_when_it_is_repeated() {
    let [low, high, _replica] = steady_cluster();
    let mut writer = low.client();
    writer.ask("SET {a} 1");
    for _ in 0..2 {
        assert_eq!(writer.ask("WAIT 1 50"), Value::Integer(0));
        assert_error(writer.ask("WAITAOF 0 1 50"), "ERR WAITAOF does not cover");
    }

    let mut writer = high.client();
    writer.ask("SET {b} 1");
    assert_eq!(writer.ask("WAIT 1 0"), Value::Integer(1));
    writer.ask("SET {b} 2");
    writer.ask("SET {a} 2");
    for _ in 0..2 {
        assert_eq!(writer.ask("WAIT 1 50"), Value::Integer(0));
    }
}

#[test]
fn nothing_runs_twice_or_on_the_wrong_server() {
    let [low, _high] = steady_cluster();
    let mut client = low.client();
    let script = "redis.call('incr',KEYS[1]) return redis.error_reply('TRYAGAIN it is busy')";
    client.send(&crate::support::request(&["EVAL", script, "1", HIGH.0]));
    assert_error(client.read_value(), "TRYAGAIN it is busy");

    for request in ["MULTI", "GET {a}", "FLUSHALL"] {
        client.ask(request);
    }
    assert_error(client.ask("EXEC"), "EXECABORT ");
    assert_eq!(client.ask("GET {a}"), text("1"));
}

#[test]
fn transactions_waits_and_permissions_mean_the_same_through_another_server() {
    let [low, high] = steady_cluster();
    let mut client = low.client();
    for is_disturbed in [false, true] {
        assert_eq!(client.ask("WATCH {a}w"), ok());
        if is_disturbed {
            high.order("SET {a}w other");
        }
        client.ask("MULTI");
        assert_eq!(client.ask("INCR {a}n"), text("QUEUED"));
        let expected =
            if is_disturbed { Value::Null } else { Value::Array(vec![Value::Integer(1)]) };
        assert_eq!(client.ask("EXEC"), expected);
    }

    // A wait follows its slot, and ends with its client.
    let is_waiting = |member: &Member, count| {
        crate::support::info_field(&mut member.client(), "blocked_clients") == count
    };
    let mut leaver = low.client();
    leaver.send(b"BLPOP {a}queue 0\r\n");
    client.send(b"BLPOP {a}queue 0\r\n");
    until("both wait", || is_waiting(&high, "2"));
    drop(leaver);
    until("one waits", || is_waiting(&high, "1"));
    high.give("15495 15495", &low);
    assert_eq!(high.ask("RPUSH {a}queue job"), Value::Integer(1));
    assert_eq!(client.read_value().array(), [text("{a}queue"), text("job")]);
    client.send(b"BLPOP {a}queue 0\r\n");
    until("it waits", || is_waiting(&low, "1"));
    low.give("15495 15495", &high);
    assert_eq!(low.ask("RPUSH {a}queue second"), Value::Integer(1));
    assert_eq!(client.read_value().array(), [text("{a}queue"), text("second")]);

    [&low, &high].iter().for_each(|it| it.order("ACL SETUSER limited on >p ~{a}mine +@all"));
    assert_eq!(client.ask("AUTH limited p"), ok());
    assert_eq!(client.ask("SET {a}mine 1"), ok());
    assert_error(
        client.ask("EVAL redis.call('get','{a}n') 1 {a}mine"),
        "ERR ACL failure in script",
    );
    assert_error(high.ask("CLUSTER FORWARDED limited guess"), "WRONGPASS ");
}

#[test]
fn a_broken_link_is_never_reported_as_a_mistake_of_the_client() {
    let [low, high, _replica] = steady_cluster();
    let mut operator = low.client();
    let mut break_links = |waiting: &str| {
        until("they wait", || {
            crate::support::info_field(&mut operator, "blocked_clients") == waiting
        });
        operator.ask("CLIENT KILL TYPE normal");
    };

    // The connection ends after the earlier replies, and no later request runs.
    let mut worker = high.client();
    worker.send(b"PING\r\nBRPOP {b}jobs 0\r\nSET {a}later 1\r\n");
    let mut writer = high.client();
    writer.ask("SET {b} 1");
    writer.send(b"WAIT 2 0\r\n");
    break_links("2");
    worker.expect(b"+PONG\r\n");
    worker.expect_end();
    assert_eq!(high.ask("GET {a}later"), Value::Null);
    assert_eq!(writer.read_value(), Value::Integer(0));

    // A new link knows nothing of the writes, so it cannot confirm them.
    assert_eq!(writer.ask("SET {b} 2"), ok());
    break_links("0");
    until("the link is closed", || low.ask("CLIENT LIST TYPE normal").text().lines().count() == 2);
    assert_eq!(writer.ask("WAIT 1 0"), Value::Integer(0));

    // A primary without room for the link is tried again.
    assert_eq!(operator.ask("CONFIG SET maxclients 1"), ok());
    let mut reader = high.client();
    reader.send(b"GET {b}\r\n");
    until("it is refused", || {
        crate::support::info_field(&mut operator, "rejected_connections") != "0"
    });
    assert_eq!(operator.ask("CONFIG SET maxclients 100"), ok());
    assert_eq!(reader.read_value(), text("2"));
}

#[test]
fn a_replica_passes_writes_without_keys_to_its_primary() {
    let [low, high, replica] = steady_cluster();
    let mut client = replica.client();
    let library = "#!lua name=tools\nredis.register_function('answer', function() return 42 end)";
    client.send(&crate::support::request(&["FUNCTION", "LOAD", library]));
    assert_eq!(client.read_value(), text("tools"));
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));
    assert_eq!(client.ask("FCALL answer 0"), Value::Integer(42));
    assert_eq!(client.ask("FUNCTION DELETE tools"), ok());
    assert_eq!(low.ask("FUNCTION LIST").array(), []);

    for requests in ["FLUSHALL", "MULTI;FLUSHDB;EXEC", "MULTI;SET {b} 2;FLUSHALL;EXEC"] {
        client.ask("MSET {a} 1 {b} 1");
        requests.split(';').for_each(|request| _ = client.ask(request));
        assert_eq!(
            [low.ask("GET {b}"), high.ask("GET {a}")],
            [Value::Null, text("1")],
            "{requests}"
        );
    }
    replica.order("CONFIG SET cluster-forwarding no");
    assert_error(client.ask("FLUSHALL"), "READONLY ");
}

#[cfg(feature = "search")]
#[test]
fn a_replica_takes_definitions_of_indexes_also_without_forwarding() {
    let [low, high, replica] = cluster(STEADY);
    replica.order("FT.CREATE numbers SCHEMA n NUMERIC");
    assert_error(replica.ask("FT.ALTER numbers a b c d"), "ALTER must be followed");
    high.order("FT.ALIASADD alias numbers");

    high.give("8192 16383", &low);
    until("one shard has all slots", || replica.info("cluster_size") == "1");
    replica.order("FT.DROPINDEX numbers");
    assert_eq!(low.ask("FT._LIST").array(), []);
}

#[test]
fn a_read_whose_primary_dies_is_repeated_on_the_next_one() {
    let [mut low, high, _replica] = cluster(FORWARDING);
    let mut reader = high.client();
    reader.ask("SET {b} 1");
    assert_eq!(reader.ask("WAIT 1 0"), Value::Integer(1));
    low.order("CLIENT PAUSE 60000 ALL");
    reader.send(b"GET {b}\r\n");
    until("it is forwarded", || {
        crate::support::info_field(&mut high.client(), "cluster_forwarded_requests") == "3"
    });
    low.kill();
    assert_eq!(reader.read_value(), text("1"));
}
