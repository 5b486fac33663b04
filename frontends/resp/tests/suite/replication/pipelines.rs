//! Pipelines through crashes and failovers.

use ferrokit_storage::sim::CrashMode;
use ferrokit_testing::seed;

use super::proxy::Proxy;
use super::{HYBRIDLOG, LSM, Node};
use crate::pipelines::receiver::Receiver;
use crate::pipelines::{add, await_property, drained, entries, numbered, order, property};
use crate::support::{Value, until};

#[test]
fn a_stream_gets_each_entry_once_through_power_failures() {
    let seed = seed();
    let mut node = Node::on(HYBRIDLOG);
    order(&mut node.client(), "PIPELINE.CREATE p FROM in TO STREAM out BATCH 2 PAUSED");
    add(&mut node.client(), "in", 1..=200);
    order(&mut node.client(), "PIPELINE.RESUME p");
    for round in 1..=4 {
        until("it gets on", || node.ask("XLEN out").integer() >= round * 20);
        node.crash(CrashMode::Random(seed.wrapping_add(round as u64)));
        node.start();
    }
    assert_eq!(drained(&mut node.client(), "out"), numbered(1..=200));
}

#[test]
fn an_entry_that_has_left_the_server_survives_a_power_failure() {
    let receiver = Receiver::start();
    let sink = receiver.declaration("");
    let mut node = Node::with(LSM, &[("appendfsync", "no"), ("pipeline-sinks", &sink)]);
    order(&mut node.client(), "PIPELINE.CREATE p FROM in TO SINK hook");
    add(&mut node.client(), "in", [1]);
    until("the entry arrives", || !receiver.accepted().is_empty());
    node.crash(CrashMode::DropUnsynced);
    node.start();
    assert_eq!(entries(&mut node.client(), "in"), numbered([1]));
}

#[test]
fn the_new_primary_continues_and_the_old_one_stops() {
    let first = Node::on(HYBRIDLOG);
    order(&mut first.client(), "PIPELINE.CREATE p FROM in TO STREAM out BATCH 1 PAUSED");
    add(&mut first.client(), "in", 1..=100);
    let second = Node::replica_of(first.port(), LSM);
    order(&mut first.client(), "PIPELINE.RESUME p");
    until("it gets on", || first.ask("XLEN out").integer() > 0);
    first.wait_until("the failover begins", || first.ask("FAILOVER") == Value::Text("OK".into()));
    second.wait_for("role", "master");
    add(&mut second.client(), "in", 101..=110);
    assert_eq!(drained(&mut second.client(), "out"), numbered(1..=110));
    first.expect_same_as(&second);
    assert_eq!(property(&mut first.client(), "state"), "held");
}

#[test]
fn an_entry_leaves_only_when_enough_replicas_have_it() {
    let receiver = Receiver::start();
    let primary = Node::with(HYBRIDLOG, &[("pipeline-sinks", &receiver.declaration(""))]);
    let client = &mut primary.client();
    add(client, "in", [1]);
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook REPLICAS 1");
    primary.wait_for("pipeline_p", "lag=1");
    let mut replica = Node::on(LSM);
    assert!(receiver.accepted().is_empty());
    replica.follow(Some(primary.port()));
    await_property(client, "delivered", "1");
}

#[test]
fn a_replica_that_is_online_has_what_a_sink_has_and_a_slow_one_is_given_up() {
    let receiver = Receiver::start();
    let primary = Node::with(HYBRIDLOG, &[("pipeline-sinks", &receiver.declaration(""))]);
    let client = &mut primary.client();
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook BATCH 1");
    let proxy = Proxy::to(primary.port());
    let replica = Node::replica_of(proxy.port, LSM);
    until("it acknowledges", || client.ask("WAIT 1 100") == Value::Integer(1));
    proxy.delay(300);
    for numbers in [1..=1, 2..=4] {
        let count = *numbers.end() as usize;
        add(client, "in", numbers);
        until("the entries arrive", || receiver.accepted().len() == count);
        assert_eq!(replica.ask("XLEN in").integer(), count as i64);
    }
    proxy.stall(true);
    add(client, "in", [5]);
    await_property(client, "delivered", "5");
}
