//! From one stream to another: positions, gaps, and what holds a pipeline back.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::{add, await_error, await_property, drained, entries, numbered, order, property};
use crate::support::{TestServer, info_field, on_each_engine, until};

#[test]
fn a_pipeline_is_paused_rewound_altered_and_dropped() {
    on_each_engine(|server| {
        let client = &mut server.client();
        order(client, "SELECT 2");
        add(client, "in", 1..=5);
        order(client, "PIPELINE.CREATE p FROM in TO STREAM out START 1 BATCH 3");
        assert_eq!(drained(client, "out"), numbered(2..=5));
        add(client, "in", [6]);
        assert_eq!(drained(client, "out"), numbered(2..=6));

        order(client, "PIPELINE.PAUSE p");
        add(client, "in", 7..=8);
        assert_eq!([property(client, "state"), property(client, "lag")], ["paused", "2"]);
        client.check("PIPELINE.REWIND p $", ":0\r\n");
        client.check("PIPELINE.REWIND p 3", ":5\r\n");
        order(client, "PIPELINE.ALTER p TO STREAM other MAXLEN 4");
        order(client, "PIPELINE.RESUME p");
        assert_eq!(drained(client, "other"), numbered(5..=8));
        assert_eq!(entries(client, "out"), numbered(2..=6));

        order(client, "PIPELINE.DROP p");
        client.check("XINFO GROUPS in", "*0\r\n");
        client.check("PIPELINE.LIST", "*0\r\n");
    });
}

#[test]
fn entries_that_were_removed_unread_stall_a_pipeline_or_are_counted() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    add(client, "in", 1..=4);
    order(client, "XTRIM in MAXLEN 3");
    order(client, "PIPELINE.CREATE p FROM in TO STREAM out BACKOFF 5");
    assert_eq!(drained(client, "out"), numbered(2..=4));
    await_property(client, "lag", "0");
    // What was delivered may go.
    order(client, "XTRIM in MAXLEN 0");

    order(client, "PIPELINE.PAUSE p");
    add(client, "in", 5..=9);
    order(client, "XTRIM in MAXLEN 3");
    order(client, "XDEL in 8");
    order(client, "PIPELINE.RESUME p");
    await_error(client, "removed unread: 3;");
    assert_eq!(property(client, "state"), "stalled");
    assert_eq!(entries(client, "out"), numbered(2..=4));
    order(client, "PIPELINE.ALTER p ONGAP CONTINUE");
    assert_eq!(drained(client, "out"), numbered([2, 3, 4, 7, 9]));
    await_property(client, "gaps", "1");
    assert_eq!(property(client, "lost"), "3");

    order(client, "DEL in");
    add(client, "in", [1]);
    await_property(client, "gaps", "2");
    assert_eq!(drained(client, "out"), numbered([2, 3, 4, 7, 9, 1]));
}

#[test]
fn a_definition_survives_a_flush_which_is_a_gap() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "PIPELINE.CREATE p FROM in TO STREAM out BACKOFF 5");
    order(client, "FLUSHALL");
    add(client, "in", [1]);
    await_error(client, "was removed");
    client.check("PIPELINE.REWIND p 0", ":1\r\n");
    assert_eq!(drained(client, "out"), numbered([1]));
    await_property(client, "state", "running");
}

#[test]
fn a_destination_of_another_type_stalls_a_pipeline_and_loses_nothing() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "SET out text");
    add(client, "in", 1..=3);
    order(client, "PIPELINE.CREATE p FROM in TO STREAM out DEADLETTER dead BACKOFF 5");
    await_error(client, "WRONGTYPE");
    order(client, "DEL out");
    assert_eq!(drained(client, "out"), numbered(1..=3));
    client.check("EXISTS dead", ":0\r\n");
}

#[test]
fn a_pipeline_writes_only_while_clients_may() {
    let server = TestServer::on("memory:");
    let client = &mut server.client();
    order(client, "PIPELINE.CREATE p FROM in TO STREAM out");
    let stops = [
        ("CLIENT PAUSE 600000 WRITE", "CLIENT UNPAUSE"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
    ];
    for (number, (stop, go_on)) in (1..).zip(stops) {
        // The entry appears only when the writes are stopped already.
        for words in ["MULTI", &format!("XADD in {number} n {number}"), stop, "EXEC"] {
            order(client, words);
        }
        assert_eq!(property(client, "state"), "held", "{stop}");
        let measured = "lag=1,paused=0,stalled=0";
        until("the lag is measured", || info_field(client, "pipeline_p").starts_with(measured));
        assert_eq!(entries(client, "out"), numbered(1..number), "{stop}");
        order(client, go_on);
        assert_eq!(drained(client, "out"), numbered(1..=number), "{stop}");
        until("the lag is measured", || info_field(client, "pipeline_p").starts_with("lag=0"));
    }
}

#[test]
fn the_metrics_have_the_figures_of_each_pipeline() {
    let server =
        TestServer::with("memory:", |it| _ = it.set("metrics-addr", "127.0.0.1:0").unwrap());
    let client = &mut server.client();
    add(client, "in", 1..=3);
    order(client, "PIPELINE.CREATE p FROM in TO STREAM out");
    order(client, "PIPELINE.CREATE idle FROM in TO STREAM other PAUSED");
    let has = |line: &str| {
        let mut http = TcpStream::connect(server.server.metrics_address().unwrap()).unwrap();
        http.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut metrics = String::new();
        http.read_to_string(&mut metrics).unwrap();
        metrics.contains(line)
    };
    for line in [
        "ferrokit_pipeline_delivered_total{pipeline=\"p\"} 3\n",
        "ferrokit_pipeline_lag{pipeline=\"idle\"} 3\n",
        "ferrokit_pipeline_paused{pipeline=\"idle\"} 1\n",
    ] {
        until(line, || has(line));
    }
    order(client, "PIPELINE.DROP idle");
    until("the metrics are gone", || !has("pipeline=\"idle\""));
}
