//! The commands of feeds, and what the server does for them.

use std::collections::BTreeMap;

use crate::support::{Client, TestServer, Value, info_field, on_each_engine, request, until};

pub(crate) type Entry = BTreeMap<String, String>;

fn entry_of(value: &Value) -> Entry {
    let pairs = value.array()[1].array().chunks(2);
    pairs.map(|pair| (pair[0].text().to_owned(), pair[1].text().to_owned())).collect()
}

pub(crate) fn entries(client: &mut Client) -> Vec<Entry> {
    client.ask("XRANGE feed - +").array().iter().map(entry_of).collect()
}

/// The op and the key of each entry, with its new string and its cause.
fn lines(client: &mut Client) -> Vec<String> {
    let line = |entry: &Entry| {
        let fields = ["op", "key", "after", "cause"].iter().filter_map(|name| entry.get(*name));
        fields.map(String::as_str).collect::<Vec<_>>().join(" ")
    };
    entries(client).iter().map(line).collect()
}

fn info(client: &mut Client, name: &str) -> i64 {
    let reply = client.ask("CDC.INFO feed");
    let pair = reply.array().chunks(2).find(|pair| pair[0].text() == name);
    pair.unwrap_or_else(|| panic!("no {name}"))[1].integer()
}

#[track_caller]
fn refuses(client: &mut Client, words: &str, start: &str) {
    let reply = client.ask(words);
    assert!(matches!(&reply, Value::Error(text) if text.starts_with(start)), "{words}: {reply:?}");
}

#[test]
fn a_reader_sees_each_acknowledged_write_at_once() {
    on_each_engine(|server| {
        let mut client = server.client();
        client.check("SET k0 old", "+OK\r\n");
        client.check("CDC.CREATE feed PREFIX k PREFIX j SNAPSHOT", "+OK\r\n");
        until("the snapshot ends", || info(&mut client, "snapshot-running") == 0);
        client.send(&[request(&["SET", "k1", "a"]), request(&["SET", "k1", "b"])].concat());
        client.expect(b"+OK\r\n+OK\r\n");
        client.check("MSET j x other y", "+OK\r\n");
        client.ask("EVAL redis.call('incr','k2');redis.call('incr','k2') 0");
        let expected = ["r k0 old", "m ", "c k1 a", "u k1 b", "c j x", "c k2 1", "u k2 2"];
        assert_eq!(lines(&mut client), expected);
        let entries = entries(&mut client);
        assert!(entries.iter().zip(1..).all(|(entry, seq)| entry["seq"] == format!("{seq}")));
        assert!(entries[5]["tx"] == entries[6]["tx"] && entries[4]["tx"] != entries[5]["tx"]);
    });
}

#[test]
fn a_waiting_consumer_is_woken_and_keeps_its_place_over_a_flush() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed", "+OK\r\n");
    client.check("XGROUP CREATE feed group 0", "+OK\r\n");
    let mut consumer = server.client();
    for (write, op) in [("SET k v", "c"), ("FLUSHALL", "t")] {
        let read = "XREADGROUP GROUP group one BLOCK 0 STREAMS feed >";
        consumer.send(&request(&read.split(' ').collect::<Vec<_>>()));
        until("it waits", || client.ask("INFO clients").text().contains("blocked_clients:1"));
        client.check(write, "+OK\r\n");
        let reply = consumer.read_value();
        assert_eq!(entry_of(&reply.array()[0].array()[1].array()[0])["op"], op);
    }
    assert_eq!(info(&mut client, "lag"), 2);
}

#[test]
fn only_consumers_and_the_commands_of_feeds_change_a_feed() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed", "+OK\r\n");
    client.check("SADD set a", ":1\r\n");
    let long = format!("SET feed {} XX", "x".repeat(200_000));
    for write in [
        "DEL feed",
        "SET feed v",
        "MSET a 1 feed v",
        &long,
        "EXPIRE feed 100",
        "RENAME feed other",
        "RENAME set feed",
        "COPY set feed REPLACE",
        "MOVE feed 1",
        "MIGRATE 127.0.0.1 0 feed 0 100",
        "SUNIONSTORE feed set",
        "XADD feed * a 1",
        "XSETID feed 99999999999999",
    ] {
        refuses(&mut client, write, "ERR this key is a feed");
    }
    assert_eq!(lines(&mut client), ["c set"]);
    refuses(&mut client, "CDC.CREATE feed", "BUSYKEY a feed");
    refuses(&mut client, "CDC.CREATE set", "BUSYKEY a key");
    for wrong in [
        "MAXLEN 0",
        "MAXLEN",
        "PREFIX",
        "ONFULL wait",
        "MAXBYTES x",
        "MAXAGE -1",
        "ACKED no",
        "OTHER",
    ] {
        refuses(&mut client, &format!("CDC.CREATE new {wrong}"), "ERR");
    }
    refuses(&mut client, "CDC.ALTER feed MAXLEN 5 BEFORE", "ERR syntax");
    refuses(&mut client, "CDC.DROP set", "ERR no such feed");
    client.check("CDC.LIST", "*1\r\n$4\r\nfeed\r\n");
    client.check("CDC.DROP feed", "+OK\r\n");
    client.check("SET feed v NX", "+OK\r\n");
}

#[test]
fn a_full_feed_drops_its_oldest_entries_or_refuses_writes() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed PREFIX k MAXLEN 3", "+OK\r\n");
    client.check("XGROUP CREATE feed group 0", "+OK\r\n");
    (0..5).for_each(|_| _ = client.ask("INCR k"));
    assert_eq!(entries(&mut client)[0]["seq"], "3");
    until("it is counted", || info(&mut client, "dropped-entries") == 2);

    client.check("CDC.ALTER feed ONFULL REFUSE", "+OK\r\n");
    refuses(&mut client, "INCR k", "FEEDFULL");
    refuses(&mut client, "HSET k2 f v", "FEEDFULL");
    client.check("INCR other", ":1\r\n");
    let read = client.ask("XREADGROUP GROUP group one COUNT 1 STREAMS feed >");
    refuses(&mut client, "INCR k", "FEEDFULL");
    let id = read.array()[0].array()[1].array()[0].array()[0].text();
    client.check(&format!("XACK feed group {id}"), ":1\r\n");
    client.check("INCR k", ":6\r\n");
    assert_eq!(lines(&mut client), ["u k 4", "u k 5", "u k 6"]);
    assert_eq!(info(&mut client, "refused-writes"), 3);
}

#[test]
fn evictions_are_captured_and_spare_the_feed() {
    let server = TestServer::on("hybridlog:{}?memory=16MiB&page=1MiB");
    let mut client = server.client();
    client.check("CDC.CREATE feed PREFIX k", "+OK\r\n");
    client.check("MSET k1 a k2 b", "+OK\r\n");
    client.check("CONFIG SET maxmemory-policy allkeys-random maxmemory 1", "+OK\r\n");
    until("both are evicted", || client.ask("EXISTS k1 k2").integer() == 0);
    let mut lines = lines(&mut client);
    lines.sort();
    assert_eq!(lines, ["c k1 a", "c k2 b", "d k1 evicted", "d k2 evicted"]);
}

#[test]
fn a_user_gets_feeds_only_of_the_keys_that_they_may_use() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed-of-all", "+OK\r\n");
    client.check("CDC.CREATE hidden", "+OK\r\n");
    client.check("ACL SETUSER ada on nopass +@all ~feed* %R~order:* ~cart:*", "+OK\r\n");
    client.check("AUTH ada any", "+OK\r\n");
    for wrong in ["", " PREFIX order", " PREFIX order: PREFIX x", " PREFIX order: ONFULL REFUSE"] {
        refuses(&mut client, &format!("CDC.CREATE feed{wrong}"), "NOPERM");
    }
    refuses(&mut client, "CDC.SNAPSHOT feed-of-all", "NOPERM");
    refuses(&mut client, "CDC.ALTER feed-of-all BEFORE YES", "NOPERM");
    client.check("CDC.CREATE feed PREFIX order:1", "+OK\r\n");
    refuses(&mut client, "CDC.ALTER feed ONFULL REFUSE", "NOPERM");
    client.check("CDC.CREATE feed2 PREFIX cart: ONFULL REFUSE", "+OK\r\n");
    assert_eq!(client.ask("CDC.LIST").array().len(), 3);
}

#[test]
fn the_commands_of_streams_do_not_show_other_keys_through_a_feed() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed PREFIX order:", "+OK\r\n");
    client.check("ACL SETUSER worker on nopass ~* +@stream +echo", "+OK\r\n");
    client.check("AUTH worker any", "+OK\r\n");
    for change in ["CREATE all", "SNAPSHOT feed", "ALTER feed BEFORE YES", "DROP feed"] {
        refuses(&mut client, &format!("CDC.{change}"), "NOPERM");
    }
    assert_eq!(client.ask("CDC.PARTS feed").array().len(), 1);
}

#[test]
fn a_feed_leaves_most_of_maxmemory_to_the_keys() {
    let server = TestServer::on("hybridlog:{}?memory=16MiB&page=1MiB");
    let mut client = server.client();
    client.check("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru", "+OK\r\n");
    client.check("CDC.CREATE feed", "+OK\r\n");
    let value = "v".repeat(20_000);
    for number in 0..400 {
        client.check(&format!("SET k{number} {value}"), "+OK\r\n");
    }
    assert!(info(&mut client, "length") < 200);
    assert!(client.ask("DBSIZE").integer() > 50);
}

#[test]
fn a_backlog_evicts_no_key_and_refuses_only_the_writes_of_its_own() {
    let server = TestServer::on("hybridlog:{}?memory=16MiB&page=1MiB");
    let mut client = server.client();
    client.check("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru", "+OK\r\n");
    let value = "v".repeat(3000);
    for number in 0..1200 {
        client.check(&format!("SET session{number} {value}"), "+OK\r\n");
    }
    client.check("CDC.CREATE feed PREFIX k ONFULL REFUSE", "+OK\r\n");
    let mut write = || client.ask(&format!("SET k {value}"));
    let taken = (0..1000).take_while(|_| !matches!(write(), Value::Error(_))).count();
    assert!((300..350).contains(&taken), "{taken} writes fill a quarter of maxmemory");
    refuses(&mut client, "SET k v", "FEEDFULL");
    client.check("SET other v", "+OK\r\n");
    assert_eq!(info_field(&mut client, "evicted_keys"), "0");
    let apart: i64 = info_field(&mut client, "mem_not_counted_for_evict").parse().unwrap();
    assert!(apart >= info(&mut client, "bytes") && info(&mut client, "lag-bytes") > 900_000);

    client.check("CDC.ALTER feed MAXBYTES 2mb MAXAGE 9000 ACKED DROP", "+OK\r\n");
    client.check("SET k v", "+OK\r\n");
    let limits = ["maxbytes", "maxage", "drops-acked"].map(|name| info(&mut client, name));
    assert_eq!(limits, [2 << 20, 9000, 1]);
    client.check("XGROUP CREATE feed group $", "+OK\r\n");
    until("it drops what is acknowledged", || info(&mut client, "length") == 0);
}

#[test]
fn what_a_group_never_acknowledges_counts_as_data() {
    let server = TestServer::on("hybridlog:{}?memory=16MiB&page=1MiB");
    let mut client = server.client();
    client.check("CONFIG SET maxmemory 200kb", "+OK\r\n");
    client.check("CDC.CREATE feed MAXLEN 500", "+OK\r\n");
    client.check("XGROUP CREATE feed group 0", "+OK\r\n");
    let write = format!("MSET{}", String::from_iter((0..200).map(|key| format!(" {key} v"))));
    until("the data exceed maxmemory", || {
        client.ask("XREADGROUP GROUP group one STREAMS feed >");
        assert!(info(&mut client, "bytes") < 200_000);
        matches!(client.ask(&write), Value::Error(text) if text.starts_with("OOM"))
    });
}

#[test]
fn a_long_old_element_is_omitted_and_does_not_refuse_its_removal() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(&format!("HSET k long {} short 1", "v".repeat(5 << 20)), ":2\r\n");
    client.check("CDC.CREATE feed PREFIX k BEFORE", "+OK\r\n");
    for number in 1..128 {
        client.check(&format!("CDC.CREATE feed{number} PREFIX k"), "+OK\r\n");
    }
    client.check("HDEL k long", ":1\r\n");
    let entries = entries(&mut client);
    assert!(entries[0].contains_key("removed.long") && entries[0].contains_key("before_omitted"));
}

#[test]
fn a_snapshot_waits_for_the_groups_of_a_feed_that_drops_entries() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("CDC.CREATE feed PREFIX k MAXLEN 4000", "+OK\r\n");
    let pairs: String = (0..10_000).map(|number| format!(" k{number} v")).collect();
    client.check(&format!("MSET{pairs}"), "+OK\r\n");
    assert_eq!(client.ask("XLEN feed").integer(), 4000);
    client.check("XGROUP CREATE feed group $", "+OK\r\n");
    client.check("CDC.SNAPSHOT feed", "+OK\r\n");
    until("it pauses", || info(&mut client, "lag") >= 2000);
    until("it ends", || {
        assert!(info(&mut client, "lag") < 4000);
        client.ask("XREADGROUP GROUP group one NOACK COUNT 200 STREAMS feed >");
        info(&mut client, "snapshot-running") == 0
    });
    assert_eq!(info(&mut client, "dropped-entries"), 0);
}
