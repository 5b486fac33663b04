//! A pipeline to a sink drains its source on a full server.

use ferrokit_server::{Config, Server};
use ferrokit_storage::sim::SimMachine;

use super::receiver::Receiver;
use super::{add, await_property, expect_error, order, property};
use crate::support::{Client, TestServer, Value, until};

#[test]
fn at_maxmemory_only_the_pipelines_to_streams_are_held() {
    let receiver = Receiver::start();
    let sink = receiver.declaration("");
    let server = TestServer::with("lsm:{}", |it| _ = it.set("pipeline-sinks", &sink).unwrap());
    let client = &mut server.client();
    add(client, "in", 1..=3);
    order(client, "PIPELINE.CREATE p FROM in TO SINK hook PAUSED");
    order(client, "PIPELINE.CREATE q FROM in TO STREAM out PAUSED");
    order(client, "CONFIG SET maxmemory 1");
    expect_error(client.ask("SET k v"), "OOM");
    order(client, "PIPELINE.RESUME q");
    order(client, "PIPELINE.RESUME p");
    await_property(client, "lag", "0");
    assert_eq!(receiver.accepted(), ["1", "2", "3"]);
    assert_eq!(property(client, "state"), "running");
    client.check("EXISTS out", ":0\r\n");
}

#[test]
fn a_device_that_a_backlog_has_filled_takes_writes_again_when_the_sink_returns() {
    for engine in ["lsm:/data?compression=none", "hybridlog:/data?memory=4MiB&page=64KiB"] {
        let receiver = Receiver::start();
        receiver.state().statuses.extend([503; 100_000]);
        let machine = SimMachine::new(1);
        let mut config = Config::default();
        let sink = receiver.declaration("");
        for (name, value) in [("port", "0"), ("engine", engine), ("pipeline-sinks", &sink)] {
            config.set(name, value).unwrap();
        }
        let server = Server::start(&machine.threaded_host(), &config).unwrap();
        let client = &mut Client::connect(server.port());
        order(client, "CDC.CREATE feed PREFIX k ONFULL REFUSE");
        order(client, "PIPELINE.CREATE p FROM feed TO SINK hook BACKOFF 20");
        machine.set_capacity_bytes(machine.used_bytes() + (12 << 20));
        let set = |key| format!("SET {key} {}", "v".repeat(20_000));
        let is_taken = |client: &mut Client, key| !matches!(client.ask(&set(key)), Value::Error(_));
        let written = (0..2000).take_while(|_| is_taken(client, "k")).count();
        assert!(written < 2000, "{engine}: the device never fills");

        receiver.state().statuses.clear();
        until("other keys take writes", || is_taken(client, "other"));
        until("all is delivered", || {
            property(client, "delivered").parse::<usize>().unwrap() >= written
        });
        assert_eq!(property(client, "lost"), "0");
    }
}
