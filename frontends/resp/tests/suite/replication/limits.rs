//! Replication at the limits of devices, engines and links.

use ferrokit_storage::sim::CrashMode;

use super::proxy::Proxy;
use super::{HYBRIDLOG, LSM, Node};
use crate::support::{Value, request, until};

const UNLOGGED: [(&str, &str); 2] = [("appendonly", "no"), ("save", "")];

#[test]
fn a_restart_that_takes_data_from_before_the_first_replica_is_noticed() {
    for engine in [LSM, HYBRIDLOG] {
        let mut primary = Node::with(engine, &UNLOGGED);
        primary.ask("SET unlogged 1");
        let link = Proxy::to(primary.port());
        let replica = Node::replica_of(link.port, HYBRIDLOG);
        link.lead_to(0);
        primary.crash(CrashMode::KeepAll);
        primary.start();
        link.lead_to(primary.port());
        replica.wait_for("master_link_error", "has lost its data");
        replica.client().check("EXISTS unlogged", ":1\r\n");
    }
}

fn fill_device(node: &Node) {
    node.machine.set_capacity_bytes(node.machine.used_bytes() + (24 << 20));
    let mut client = node.client();
    for bytes in [16 << 10, 100] {
        let set = |number| client.ask(&format!("SET {bytes}:{number} {}", "v".repeat(bytes)));
        (0..).map(set).find(|reply| matches!(reply, Value::Error(_)));
    }
}

#[test]
fn a_full_device_stops_no_full_sync_that_relieves_it() {
    let full = Node::on(HYBRIDLOG);
    fill_device(&full);
    let mut relief = Node::replica_of(full.port(), LSM);
    relief.expect_same_as(&full);
    relief.follow(None);
    relief.ask("FLUSHALL");
    full.ask(&format!("REPLICAOF 127.0.0.1 {}", relief.port()));
    full.wait_until("no keys", || full.ask("DBSIZE") == Value::Integer(0));
}

#[test]
fn a_full_device_takes_the_backlog_of_an_absent_replica() {
    let primary = Node::on(HYBRIDLOG);
    let link = Proxy::to(primary.port());
    let replica = Node::replica_of(link.port, HYBRIDLOG);
    link.lead_to(0);
    primary.wait_for("connected_slaves", "0");
    primary.machine.set_capacity_bytes(primary.machine.used_bytes() + (24 << 20));
    let mut client = primary.client();
    let set = format!("SET key {}", "v".repeat(16 << 10));
    // The log of these writes is twice as large as the device.
    for _ in 0..3000 {
        until("the write is taken", || !matches!(client.ask(&set), Value::Error(_)));
    }
    link.lead_to(primary.port());
    replica.expect_same_as(&primary);
}

#[test]
fn a_feed_without_a_limit_gets_a_quarter_of_the_device_or_of_the_memory() {
    for (engine, bytes) in [(HYBRIDLOG, 16 << 20), (LSM, 16 << 20), ("memory:", 64 << 20)] {
        let mut node = Node::with(engine, &[("memory-budget", "256mb")]);
        node.machine.set_capacity_bytes(64 << 20);
        node.crash(CrashMode::KeepAll);
        node.start();
        node.ask("CDC.CREATE feed");
        let info = node.ask("CDC.INFO feed");
        let limit = info.array().chunks(2).find(|pair| pair[0].text() == "maxbytes").unwrap();
        assert_eq!(limit[1].integer(), bytes, "{engine}");
    }
}

#[test]
fn a_command_beyond_the_largest_batch_of_the_replicas_engine_is_applied() {
    let primary = Node::on("memory:");
    let replica = Node::replica_of(primary.port(), "dash:/data");
    let pairs: Vec<_> = (0..140_000).map(|number| number.to_string()).collect();
    let words: Vec<_> = std::iter::once("MSET").chain(pairs.iter().map(String::as_str)).collect();
    let mut client = primary.client();
    client.send(&request(&words));
    client.expect(b"+OK\r\n");
    replica.wait_until("all keys", || replica.ask("DBSIZE") == Value::Integer(70_000));
}

#[test]
fn the_backlog_in_memory_refuses_no_large_batch() {
    let primary = Node::on("memory:?change_log=1MiB");
    let replica = Node::replica_of(primary.port(), "memory:");
    let mut client = primary.client();
    let pairs: Vec<_> = (0..2000).map(|number| format!("{number:01000}")).collect();
    let words: Vec<_> = std::iter::once("MSET").chain(pairs.iter().map(String::as_str)).collect();
    client.send(&request(&words));
    assert_eq!(client.read_value().text(), "OK");
    replica.wait_until("all keys", || replica.ask("DBSIZE") == Value::Integer(1000));
}

#[test]
fn whole_values_in_the_log_slow_the_writers_instead_of_ending_a_full_sync() {
    let engine = "hybridlog:/data?memory=64MiB&page=1MiB";
    let primary = Node::with(engine, &[("repl-log-limit", "40mb"), ("appendfsync", "no")]);
    let mut client = primary.client();
    let value = "v".repeat(32 << 10);
    (0..1500).for_each(|number| _ = client.ask(&format!("SET key{number} {value}")));
    let link = Proxy::to(primary.port());
    link.slow_down(true);
    let mut replica = Node::with(engine, &[("repl-compression", "no"), ("appendfsync", "no")]);
    replica.follow(Some(link.port));
    primary.wait_for("sync_full", "1");
    let offset = || primary.info("master_repl_offset").parse::<u64>().unwrap();
    let end = offset() + (56 << 20);
    // On a busy machine the sync can end first. Each write then adds only a few bytes to the log.
    let is_syncing = || replica.info("master_link_status") != "up";
    while offset() < end && is_syncing() && primary.info("sync_full") == "1" {
        (0..8).for_each(|_| _ = client.ask("SETRANGE key0 1 w"));
    }
    link.slow_down(false);
    replica.expect_same_as(&primary);
    assert_eq!(primary.syncs(), [1, 0]);
}

#[test]
fn pages_are_reclaimed_after_a_full_sync_from_a_primary_without_any() {
    let elements: String = (0..2000).map(|number| format!(" element{number}")).collect();
    let primary = Node::on(HYBRIDLOG);
    let mut replica = Node::on(HYBRIDLOG);
    replica.ask(&format!("SADD paged{elements}"));
    replica.follow(Some(primary.port()));
    replica.wait_for("master_link_status", "up");
    replica.follow(None);
    replica.ask(&format!("SADD paged{elements}"));
    replica.stop();
    replica.start();
    replica.ask("SET paged overwritten");
    let engine = replica.server.as_ref().unwrap().engine();
    let pages = || engine.keyspace_len(ferrokit_redis::keyspaces::PAGES).wait().unwrap().entries;
    replica.wait_until("the pages go", || pages() == 0);
}

#[test]
fn a_full_sync_that_has_ended_survives_a_power_failure_of_the_replica() {
    let primary = Node::on(HYBRIDLOG);
    primary.ask("MSET swept 1 too 2");
    for engine in [HYBRIDLOG, LSM] {
        let mut replica = Node::replica_of(primary.port(), engine);
        replica.crash(CrashMode::DropUnsynced);
        replica.start();
        replica.expect_same_as(&primary);
    }
    assert_eq!(primary.syncs(), [2, 2]);
}
