//! REGION ADD lets no older value replace a newer one unasked.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::{add, await_exchange, await_settled, pair, region};
use crate::federation::run;
use crate::pipelines::expect_error;
use crate::support::{TestServer, info_field, until};

#[test]
fn of_two_regions_with_the_same_key_the_operator_chooses_one() {
    for kept in ["eu", "us"] {
        let servers = ["eu", "us"].map(|name| region(name, &[]));
        let [mut eu, mut us] = servers.each_ref().map(TestServer::client);
        run(&mut eu, "MSET price eu of:eu 1 -> OK");
        run(&mut us, "MSET price us of:us 1 -> OK");
        let port = servers[1].server.port();
        expect_error(add(&mut eu, port, ""), "both have the key 'price'");
        expect_error(add(&mut eu, port, "KEEP mars"), "KEEP names no region");
        run(&mut eu, "REGION LIST -> []\nGET price -> eu");
        [&mut eu, &mut us].into_iter().for_each(await_settled);
        // The figure of the metadata can be older than the write.
        let choice = format!("KEEP {kept}");
        crate::support::until("the region is added", || {
            !matches!(add(&mut eu, port, &choice), crate::support::Value::Error(_))
        });
        await_exchange(&mut eu, &mut us);
        for client in [&mut eu, &mut us] {
            run(client, &format!("MGET price of:eu of:us -> [{kept} 1 1]"));
        }
    }
}

#[test]
fn a_fresh_write_of_the_newcomer_does_not_replace_a_kept_value() {
    let servers = ["eu", "us"].map(|name| region(name, &[("region-settle-time", "600000")]));
    let [mut eu, mut us] = servers.each_ref().map(TestServer::client);
    run(&mut eu, "SET price eu -> OK");
    run(&mut us, "MSET price us of:us 1 -> OK");
    expect_error(add(&mut eu, servers[1].server.port(), "KEEP eu"), "just written the key 'price'");
}

#[test]
fn regions_with_different_keys_need_no_choice() {
    let servers = ["eu", "us"].map(|name| region(name, &[]));
    let [mut eu, mut us] = servers.each_ref().map(TestServer::client);
    run(&mut eu, "SET of:eu 1 -> OK");
    run(&mut us, "SET of:us 1 -> OK");
    assert_eq!(add(&mut eu, servers[1].server.port(), "").text(), "OK");
    await_exchange(&mut eu, &mut us);
    run(&mut eu, "MGET of:eu of:us -> [1 1]");
}

#[test]
fn the_writes_of_a_removed_region_win_only_on_request() {
    let (servers, [mut eu, mut us]) = pair(&[]);
    run(&mut eu, "REGION REMOVE us -> OK");
    until("it knows", || info_field(&mut us, "region_state") == "removed");
    run(&mut us, "SET price older -> OK");
    run(&mut eu, "SET price newer -> OK");
    await_settled(&mut eu);
    let port = servers[1].server.port();
    expect_error(add(&mut eu, port, ""), "region us has changed the key 'price'");
    run(&mut eu, "GET price -> newer");
    assert_eq!(add(&mut eu, port, "KEEP us").text(), "OK");
    await_exchange(&mut eu, &mut us);
    run(&mut eu, "GET price -> older");
}

fn readiness(server: &TestServer) -> String {
    let mut http = TcpStream::connect(server.server.metrics_address().unwrap()).unwrap();
    http.write_all(b"GET /ready HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut reply = String::new();
    http.read_to_string(&mut reply).unwrap();
    reply
}

#[test]
fn a_region_is_not_ready_while_it_copies() {
    let servers = ["eu", "us"].map(|name| region(name, &[("metrics-addr", "127.0.0.1:0")]));
    let [mut eu, mut us] = servers.each_ref().map(TestServer::client);
    run(&mut eu, "SET key 1 -> OK");
    run(&mut us, "CLIENT PAUSE 600000 WRITE -> OK");
    assert_eq!(add(&mut eu, servers[1].server.port(), "").text(), "OK");
    assert_eq!(info_field(&mut us, "region_state"), "copying");
    assert!(readiness(&servers[1]).starts_with("HTTP/1.1 503"));
    assert!(readiness(&servers[0]).starts_with("HTTP/1.1 200"));
    run(&mut us, "CLIENT UNPAUSE -> OK");
    await_exchange(&mut eu, &mut us);
    assert!(readiness(&servers[1]).starts_with("HTTP/1.1 200"));
}
