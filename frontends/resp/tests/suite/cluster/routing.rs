//! What a client of a cluster sees.

use super::*;

#[test]
fn requests_run_where_their_slot_is() {
    let [low, high, replica] = cluster(STEADY);
    let mut client = low.client();
    assert_eq!(client.ask("CLUSTER KEYSLOT x{b}y"), Value::Integer(LOW.1.into()));
    assert_eq!(client.ask("MSET {b}1 one {b}2 two"), ok());
    for request in
        ["GET {a}", "SET {a} 1", "BLPOP {a} 0", "EVAL return 1 {a}", "SPUBLISH {a} x", "WATCH {a}"]
    {
        assert_eq!(client.ask(request), high.moved(HIGH.1), "{request}");
    }
    for request in ["MGET {b}1 c", "SORT {b} STORE c", "EVAL return 2 {b} c"] {
        assert_error(client.ask(request), "CROSSSLOT ");
    }
    for request in [
        "SELECT 1",
        "SWAPDB 0 1",
        "MOVE {b}1 1",
        "COPY {b}1 {b}3 DB 1",
        "SORT {b} BY x*",
        "FAILOVER",
    ] {
        assert_error(client.ask(request), "ERR ");
    }
    assert_eq!(client.ask("SORT {b} BY {b}*"), Value::Array(Vec::new()));

    // Reads that are answered together are routed one by one.
    client.send(b"GET {b}1\r\nGET {a}\r\nGET {b}2\r\n");
    assert_eq!(
        [(); 3].map(|()| client.read_value()),
        [text("one"), high.moved(HIGH.1), text("two")]
    );

    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));
    let mut reader = replica.client();
    assert_eq!(reader.ask("GET {b}1"), low.moved(LOW.1));
    assert_eq!(reader.ask("READONLY"), ok());
    assert_eq!(reader.ask("GET {b}1"), text("one"));
    assert_eq!(reader.ask("SET {b}1 x"), low.moved(LOW.1));
    assert_eq!(reader.ask("GET {a}"), high.moved(HIGH.1));

    assert_eq!(client.ask("CLUSTER COUNTKEYSINSLOT 3300"), Value::Integer(2));
    client.ask("DEL {b}1");
    client.ask("SET {b}0 zero");
    assert_eq!(client.ask("CLUSTER GETKEYSINSLOT 3300 9").array(), [text("{b}0"), text("{b}2")]);

    check_transactions_and_scripts(&mut client, &high);
    check_messages(&low, &high, &replica);
    check_descriptions(&low, &high, &replica);
}

#[test]
fn the_puts_of_a_pipeline_are_routed_one_by_one_and_share_their_writes() {
    let [low, high, replica] = cluster(STEADY);
    let mut client = low.client();
    let sets = [["{b}1", "1"], ["c", "2"], ["{a}", "3"], ["{b}2", "4"], ["c", "5"]];
    client.send(&sets.map(|[key, value]| crate::support::request(&["SET", key, value])).concat());
    assert_eq!(sets.map(|_| client.read_value()), [ok(), ok(), high.moved(HIGH.1), ok(), ok()]);
    let counts = ["batched_commands", "batched_writes"];
    assert_eq!(counts.map(|name| crate::support::info_field(&mut client, name)), ["4", "2"]);

    let msets = [["{b}1", "{b}2"], ["{b}1", "c"], ["{b}3", "{b}4"]];
    client.send(&msets.map(|[a, b]| crate::support::request(&["MSET", a, "6", b, "6"])).concat());
    let [first, across, last] = msets.map(|_| client.read_value());
    assert_eq!([first, last], [ok(), ok()]);
    assert_error(across, "CROSSSLOT ");
    assert_eq!(client.ask("GET c"), text("5"));
    assert_eq!(client.ask("WAIT 1 0"), Value::Integer(1));
    assert_eq!(replica.ask("DEBUG DIGEST"), low.ask("DEBUG DIGEST"));
}

fn check_transactions_and_scripts(client: &mut Client, high: &Member) {
    for (second, queued, executed) in
        [("SET c 1", text("QUEUED"), "CROSSSLOT "), ("SET {a} 1", high.moved(HIGH.1), "EXECABORT ")]
    {
        client.ask("MULTI");
        client.ask("SET {b}t 1");
        assert_eq!(client.ask(second), queued);
        assert_error(client.ask("EXEC"), executed);
    }
    assert_eq!(client.ask("GET {b}t"), Value::Null);

    assert_eq!(client.ask("EVAL return(redis.call('incr','c')) 1 {b}"), Value::Integer(1));
    assert_error(
        client.ask("EVAL redis.call('incr','{a}') 0"),
        "ERR Script attempted to access a non local key",
    );
    let other_slot = client.ask("EVAL #!lua\nredis.call('incr','c') 1 {b}");
    assert_error(
        other_slot,
        "ERR Script attempted to access keys that do not hash to the same slot",
    );
}

fn check_messages(low: &Member, high: &Member, replica: &Member) {
    let mut subscribers = [low, high, replica].map(Member::client);
    subscribers.iter_mut().for_each(|subscriber| _ = subscriber.ask("SUBSCRIBE news"));
    subscribers[2].ask("SSUBSCRIBE {b}");
    let mut publisher = low.client();
    (0..50).for_each(|number| _ = publisher.ask(&format!("PUBLISH news {number}")));
    publisher.ask("SPUBLISH {b} last");
    for subscriber in &mut subscribers {
        (0..50).for_each(|number| {
            assert_eq!(subscriber.read_value().array()[2], text(&number.to_string()))
        });
    }
    assert_eq!(subscribers[2].read_value().array(), ["smessage", "{b}", "last"].map(text));
}

fn check_descriptions(low: &Member, high: &Member, replica: &Member) {
    low.order("CONFIG SET cluster-announce-hostname low.example cluster-announce-port 7");
    high.order("CONFIG SET cluster-preferred-endpoint-type hostname");
    until("the name is known", || {
        high.ask("GET {b}") == Value::Error("MOVED 3300 low.example:7".into())
    });
    low.order("CONFIG SET cluster-announce-port 0");
    until("the port is known", || {
        high.ask("CLUSTER NODES").text().contains(&format!(":{}@", low.port()))
    });

    let slots = high.ask("CLUSTER SLOTS");
    let [first, last, primary, copy] = slots.array()[0].array() else { panic!("{slots:?}") };
    assert_eq!([first, last].map(Value::integer), [0, 8191]);
    let further = Value::Array(vec![text("ip"), text("127.0.0.1")]);
    assert_eq!(
        primary.array(),
        [text("low.example"), Value::Integer(low.port().into()), text(&low.id()), further]
    );
    assert_eq!(copy.array()[2], text(&replica.id()));
    assert_eq!(high.ask("CLUSTER SHARDS").array().len(), 2);
    assert_eq!(low.ask("CLUSTER MYSHARDID"), replica.ask("CLUSTER MYSHARDID"));
    assert_eq!(low.ask("CLUSTER MYSHARDID").text().len(), 40);
}

#[test]
fn a_slot_without_an_owner_stops_the_others_unless_that_is_allowed() {
    let lone = Member::start(STEADY);
    assert_error(lone.ask("SET {b} 1"), "CLUSTERDOWN Hash slot not served");
    lone.order("CLUSTER ADDSLOTSRANGE 0 16383");
    lone.order("SET {b} 1");
    assert_error(lone.ask("CLUSTER ADDSLOTS 5"), "ERR Slot 5 is already busy");

    lone.order("CLUSTER DELSLOTS 5");
    assert_error(lone.ask("GET {b}"), "CLUSTERDOWN The cluster is down");
    lone.order("CONFIG SET cluster-allow-reads-when-down yes");
    assert_eq!(lone.ask("GET {b}"), text("1"));
    assert_error(lone.ask("SET {b} 2"), "CLUSTERDOWN ");
    lone.order("CONFIG SET cluster-require-full-coverage no");
    lone.order("SET {b} 2");

    lone.order("CLUSTER DELSLOTS 3300");
    lone.order("CLUSTER ADDSLOTS 5 3300");
    assert_eq!(lone.ask("GET {b}"), text("2"));
}

#[test]
fn a_fast_publisher_loses_no_message_on_the_way_to_another_server() {
    const MESSAGES: usize = 3000;
    let [low, _high] = cluster(&["--cluster-node-timeout", "30000"]);
    let mut publisher = low.client();
    let request = crate::support::request(&["PUBLISH", "news", &"x".repeat(64 << 10)]);
    (0..MESSAGES).for_each(|_| publisher.send(&request));
    (0..MESSAGES).for_each(|_| _ = publisher.read_value());
    assert_eq!(low.info("cluster_dropped_publications"), "0");
}

#[test]
fn compare_reads_a_server_whatever_its_slots() {
    let member = Member::start(&["--cluster-require-full-coverage", "no"]);
    member.order("CLUSTER ADDSLOTSRANGE 8192 16383");
    until("it serves", || member.ask("HSET {a} field 1") == Value::Integer(1));
    let address = format!("127.0.0.1:{}", member.port());
    let compared = crate::support::command(&["compare", &address, &address]).output().unwrap();
    assert!(compared.status.success(), "{compared:?}");
}

#[test]
fn a_shard_stops_following_a_cluster_that_is_resharded() {
    use std::io::{BufRead, BufReader, Write};

    let [low, _high] = cluster(STEADY);
    let redis = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    low.order(&format!("REPLICAOF 127.0.0.1 {}", redis.local_addr().unwrap().port()));
    let (mut link, _) = redis.accept().unwrap();
    for line in BufReader::new(link.try_clone().unwrap()).lines() {
        let reply = match line.unwrap().to_uppercase().as_str() {
            "PSYNC" => break,
            "PING" => "+PONG\r\n",
            "INFO" => "$21\r\nredis_version:8.8.0\r\n\r\n",
            "REPLCONF" => "+OK\r\n",
            _ => "",
        };
        link.write_all(reply.as_bytes()).unwrap();
    }
    write!(link, "+FULLRESYNC {} 0\r\n$18\r\n", "a".repeat(40)).unwrap();
    link.write_all(b"REDIS0011\xff\0\0\0\0\0\0\0\0CLUSTER SYNCSLOTS ESTABLISH\r\n").unwrap();
    until("it stops", || low.info("master_link_error").contains("slots move"));
}
