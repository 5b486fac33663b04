//! Replicas of a server with tenants.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{HYBRIDLOG, LSM, Node, check_channels, exhaust_quota, expect_error, fill, run};
use crate::support::{Value, request, until};

fn pair(engine: &str) -> [Node; 2] {
    let primary = Node::start(HYBRIDLOG, "");
    let replica = Node::start(engine, "");
    replica.follow(&primary);
    primary.create_tenants();
    primary.await_replica();
    [primary, replica]
}

#[track_caller]
fn expect_same(primary: &Node, replica: &Node) {
    assert_eq!(replica.ask("TENANT LIST"), primary.ask("TENANT LIST"));
    for name in primary.ask("TENANT LIST").array().iter().map(Value::text) {
        assert!(replica.contents(name) == primary.contents(name), "{name} differs");
    }
    assert_eq!(replica.info("sync_divergences"), "0");
}

#[test]
fn a_replica_follows_tenants_that_are_awake_and_wakes_no_other() {
    let [primary, replica] = pair(LSM);
    replica.order("CONFIG SET tenant-idle-time 1000");
    let mut reader = replica.login("shop");
    let mut bystander = replica.client();
    let mut blocked = replica.login("shop");
    run(&mut reader, "WATCH {b}string");
    run(&mut bystander, "WATCH {b}string");
    blocked.send(&request(&["XREAD", "BLOCK", "0", "STREAMS", "events", "0"]));

    let mut shop = primary.login("shop");
    run(&mut primary.login("blog"), "FLUSHALL");
    fill(&mut shop, "shop");
    fill(&mut primary.login("blog"), "blog");
    primary.order("TENANT ALTER blog MAXCLIENTS 7");
    primary.order("TENANT DROP idle");
    assert_eq!(shop.ask("WAIT 1 20000"), Value::Integer(1));

    assert_eq!(replica.field("blog", "state").text(), "asleep");
    assert_eq!(replica.field("blog", "maxclients").integer(), 7);
    until("the usage follows", || replica.field("blog", "commands").integer() > 0);
    for (client, expected) in [(&mut reader, Value::Null), (&mut bystander, Value::Array(vec![]))] {
        run(client, "MULTI");
        assert_eq!(client.ask("EXEC"), expected);
    }
    assert_eq!(reader.ask("FCALL_RO mark 0").text(), "shop");
    expect_error(reader.ask("SET a 1"), "READONLY");
    assert_eq!(shop.ask("ROLE").array()[1].integer(), 0);
    assert_eq!(reader.ask("ROLE").array()[4].integer(), 0);
    expect_same(&primary, &replica);
    run(&mut shop, "XADD events * a 1");
    assert_eq!(blocked.read_value().array().len(), 1);
    primary.order("TENANT DROP shop");
    reader.expect_end();
}

#[test]
fn messages_events_and_invalidations_reach_only_their_tenant_along_a_chain() {
    let [primary, middle] = pair(HYBRIDLOG);
    let last = Node::start(HYBRIDLOG, "");
    last.follow(&middle);
    check_channels(&primary, &last);

    let mut subscriber = last.login("shop");
    let mut cache = last.login("shop");
    run(
        &mut cache,
        &format!("CLIENT TRACKING ON BCAST REDIRECT {}", subscriber.ask("CLIENT ID").integer()),
    );
    run(&mut subscriber, "SUBSCRIBE __keyevent@0__:set");
    run(&mut subscriber, "SUBSCRIBE __redis__:invalidate");
    for name in ["blog", "shop"] {
        let mut writer = primary.login(name);
        run(&mut writer, "CONFIG SET notify-keyspace-events EA");
        run(&mut writer, &format!("SET {name} 1"));
    }
    for _ in 0..2 {
        assert!(format!("{:?}", subscriber.read_value()).contains("shop"));
    }
}

#[cfg(feature = "search")]
#[test]
fn the_index_of_a_tenant_follows_on_a_replica_whether_it_sleeps_or_not() {
    let [primary, replica] = pair(HYBRIDLOG);
    let mut shop = primary.login("shop");
    run(&mut shop, "FT.CREATE titles SCHEMA title TEXT");
    let mut reader = None;
    for count in 1..=4 {
        run(&mut shop, &format!("HSET {count} title lamp"));
        primary.await_replica();
        let client = reader.get_or_insert_with(|| replica.login("shop"));
        until("it is indexed", || {
            client.ask("FT.SEARCH titles lamp").array()[0].integer() == count
        });
        if count == 2 {
            reader = None;
            until("it sleeps", || replica.field("shop", "state").text() == "asleep");
        }
    }
}

#[test]
fn each_kind_of_full_sync_brings_the_tenants() {
    let primary = Node::with_tenants(HYBRIDLOG, "");
    fill(&mut primary.login("shop"), "shop");
    fill(&mut primary.login("blog"), "blog");
    for engine in [HYBRIDLOG, LSM] {
        let replica = Node::start(engine, &format!("--replicaof 127.0.0.1 {}", primary.port()));
        replica.await_info("master_link_status:up");
        expect_same(&primary, &replica);
    }
    for drops_first in ["no", "yes"] {
        let mut replica =
            Node::start(HYBRIDLOG, &format!("--replica-drop-data-first {drops_first}"));
        // Here `idle` has the partition that `blog` has there.
        let [mut kept, mut displaced] = ["shop", "idle"].map(|name| {
            replica.order(&format!("TENANT CREATE {name}"));
            let mut client = replica.login(name);
            fill(&mut client, "old");
            run(&mut client, "MOVE {b}hash 2");
            client
        });
        replica.follow(&primary);
        displaced.expect_end();
        if drops_first == "no" {
            assert_eq!(kept.ask("FCALL_RO mark 0").text(), "shop");
        }
        expect_same(&primary, &replica);
        until("the bytes are equal", || replica.bytes("shop") == primary.bytes("shop"));
        replica.restart();
        expect_same(&primary, &replica);
    }
}

#[test]
fn transactions_that_swap_databases_overlap_during_a_full_sync_and_after_it() {
    let primary = &Node::with_tenants(HYBRIDLOG, "--appendfsync no");
    let replica = Node::start(LSM, "--appendfsync no");
    let is_done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for name in ["shop", "blog"] {
            let mut client = primary.login(name);
            fill(&mut client, name);
            scope.spawn(move || {
                for _ in (0..20_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    for words in ["MULTI", "INCR a", "SWAPDB 0 1", "SWAPDB 1 2", "INCR b", "EXEC"] {
                        run(&mut client, words);
                    }
                    run(&mut client, "WAIT 1 5");
                }
            });
        }
        replica.follow(primary);
        for _ in 0..30 {
            // A reader would find the marker of a commit that is half done.
            assert!(replica.login("shop").scan("").iter().all(|key| !key.contains("swap")));
            primary.await_replica();
        }
        is_done.store(true, Ordering::Relaxed);
    });
    primary.await_replica();
    expect_same(primary, &replica);
    assert_eq!(primary.info("sync_full"), "1");
}

#[test]
fn after_a_failover_the_bytes_are_exact_and_the_quota_holds() {
    let [old, new] = pair(HYBRIDLOG);
    let mut on_old = old.login("shop");
    let mut on_new = new.login("shop");
    fill(&mut on_old, "shop");
    fill(&mut old.login("blog"), "blog");
    let bytes = [old.bytes("shop"), old.bytes("blog")];
    old.order(&format!("TENANT ALTER shop MAXBYTES {}", bytes[0] + 20_000));
    let mut blocked = old.login("blog");
    blocked.send(&request(&["BLPOP", "nothing", "0"]));
    until("it is blocked", || old.ask("CLIENT LIST").text().contains("flags=b"));

    old.order("FAILOVER");
    old.await_info("master_link_status:up");
    expect_error(blocked.read_value(), "UNBLOCKED");
    assert_eq!([new.bytes("shop"), new.bytes("blog")], bytes);
    expect_error(on_old.ask("SET a 1"), "READONLY");
    assert!((18..=20).contains(&exhaust_quota(&mut on_new)));
    new.await_replica();
    expect_same(&new, &old);
    assert_eq!(new.info("sync_full"), "0");
}

#[test]
fn an_erasure_reaches_the_files_of_a_replica() {
    let nodes = pair(LSM);
    let has_value = |node: &Node| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rq", "Zq7confidential", &node.directory.path()]).status().unwrap().success()
    };
    fill(&mut nodes[0].login("shop"), "Zq7confidential");
    nodes[0].await_replica();
    assert!(nodes.iter().all(has_value));
    nodes[0].order("TENANT ERASE shop");
    for node in &nodes {
        until("it is erased", || {
            format!("{:?}", node.ask("TENANT ERASURES")).contains("\"erased\"")
        });
        assert!(!has_value(node));
    }
}

#[test]
fn a_server_whose_data_are_all_in_tenants_does_not_follow_an_empty_one() {
    let empty = Node::start(HYBRIDLOG, "");
    let mut node = Node::with_tenants(HYBRIDLOG, "");
    run(&mut node.login("shop"), "SET a 1");
    node.options.extend(["--replicaof".into(), "127.0.0.1".into(), empty.port().to_string()]);
    node.restart();
    node.await_info("master_refused:1");
    assert_eq!(node.login("shop").ask("GET a").text(), "1");
}

#[test]
fn a_replica_of_an_earlier_release_is_refused() {
    let primary = Node::start(HYBRIDLOG, "");
    let connect = || {
        let mut replica = primary.client();
        run(&mut replica, "REPLCONF capa ferrokit");
        (replica.ask("PSYNC ? -1"), replica)
    };
    let connected = connect();
    primary.await_info("connected_slaves:1");
    expect_error(primary.ask("TENANT CREATE shop"), "upgrade");
    drop(connected);
    primary.await_info("connected_slaves:0");
    primary.order("TENANT CREATE shop");
    expect_error(connect().0, "upgrade the replica");
}

#[test]
fn redis_neither_counts_as_a_copy_of_tenants_nor_replaces_them() {
    let node = Node::with_tenants(HYBRIDLOG, "");
    let mut replica = node.client();
    run(&mut replica, "REPLCONF listening-port 1 capa eof capa psync2");
    replica.send(&request(&["PSYNC", "?", "-1"]));
    until("it has all", || {
        replica.send(&request(&["REPLCONF", "ACK", &node.info("master_repl_offset")]));
        node.ask("WAIT 1 10") == Value::Integer(1)
    });
    assert_eq!(node.login("shop").ask("WAIT 1 10"), Value::Integer(0));
    expect_error(node.ask("FAILOVER"), "no tenants");

    let redis = TcpListener::bind("127.0.0.1:0").unwrap();
    node.order(&format!("REPLICAOF 127.0.0.1 {}", redis.local_addr().unwrap().port()));
    let (socket, _) = redis.accept().unwrap();
    for line in BufReader::new(&socket).lines().map_while(Result::ok) {
        let answer = match line.as_str() {
            "PING" | "REPLCONF" => "+OK\r\n",
            "INFO" => "$11\r\ndb0:keys=99\r\n",
            "PSYNC" => panic!("it asks for the data"),
            _ => "",
        };
        (&socket).write_all(answer.as_bytes()).unwrap();
    }
    node.await_info("which have no tenants");
}

#[test]
fn an_endless_script_of_a_tenant_does_not_stop_a_replica() {
    let [primary, replica] = pair(HYBRIDLOG);
    let mut shop = replica.login("shop");
    let mut other = replica.login("shop");
    run(&mut shop, "CONFIG SET busy-reply-threshold 1");
    shop.send(&request(&["EVAL_RO", "redis.call('get', 'k') while true do end", "1", "k"]));
    until("it runs", || matches!(other.ask("PING"), Value::Error(_)));
    run(&mut primary.login("shop"), "SET k 1");
    assert!(
        matches!(shop.read_value(), Value::Error(text) if text.contains("held up replication"))
    );
    primary.await_replica();
    assert_eq!(shop.ask("GET k").text(), "1");
}
