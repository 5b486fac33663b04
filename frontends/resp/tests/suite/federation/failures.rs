//! Upstreams that are down, hang, or lead back.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use ferrokit_testing::PATIENCE;

use super::{configure, figure, front_of, pair, run};
use crate::newer_commands::shown;
use crate::support::{Client, TestServer, request, until};

/// An upstream whose replies the test writes.
struct Mock(TcpListener);

impl Mock {
    fn with_front() -> (Self, TestServer) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let front = front_of(listener.local_addr().unwrap().port(), "default/o:*=old");
        (Self(listener), front)
    }

    /// Takes a link as Redis 5 does, and reads these requests.
    fn accept(&self, requests: &[&str]) -> Client {
        let mut accepted = None;
        until("a link is opened", || {
            accepted = self.0.accept().ok();
            accepted.is_some()
        });
        let mut link = Client(accepted.unwrap().0);
        link.0.set_nonblocking(false).unwrap();
        link.0.set_read_timeout(Some(PATIENCE)).unwrap();
        link.expect(&request(&["HELLO", "2", "SETNAME", "ferrokit-hop-1"]));
        link.send(b"-ERR unknown command\r\n");
        requests.iter().for_each(|it| assert_eq!(shown(&link.read_value()), format!("[{it}]")));
        link
    }
}

#[track_caller]
fn expect_error(client: &mut Client, start: &str) {
    let reply = shown(&client.read_value());
    assert!(reply.starts_with(start), "{reply}");
}

#[test]
fn after_a_broken_link_a_read_is_repeated_and_a_write_is_not() {
    let (mock, front) = Mock::with_front();
    let mut client = front.client();
    client.send(b"INCR o:a\r\nINCR o:b\r\nGET o:c\r\nPING\r\n");
    // All three arrive before the first reply.
    mock.accept(&["INCR o:a", "INCR o:b", "GET o:c"]).send(b":1\r\n");
    client.expect(b":1\r\n");
    (0..2).for_each(|_| expect_error(&mut client, "UPSTREAMLOST"));
    client.expect(b"+PONG\r\n");
    assert_eq!(["lost", "failing"].map(|name| figure(&front, name)), [2, 1]);

    client.send(b"GET o:a\r\nGET o:b\r\n");
    mock.accept(&["GET o:a", "GET o:b"]).send(b"no RESP\r\n");
    mock.accept(&["GET o:a", "GET o:b"]).send(b"$1\r\n1\r\n-MOVED 1 elsewhere\r\n");
    client.expect(b"$1\r\n1\r\n");
    expect_error(&mut client, "ERR the upstream redirects");
    assert_eq!(figure(&front, "failing"), 0);
}

#[test]
fn an_upstream_that_hangs_costs_the_time_limit() {
    for words in [["INCRBY", "o:k", "1"], ["BLPOP", "o:k", "0"]] {
        let (mock, front) = Mock::with_front();
        let mut client = front.client();
        client.send(b"GET o:k\r\n");
        let mut link = mock.accept(&["GET o:k"]);
        run(&mut front.client(), "SET local 1 -> OK");
        link.send(b"$-1\r\n");
        client.expect(b"$-1\r\n");
        run(&mut client, "CONFIG SET federation-timeout 50 -> OK");
        run(&mut client, &format!("{} -> UPSTREAMLOST...", words.join(" ")));
        // A late reply must reach no other request.
        link.expect(&request(&words));
        link.expect_end();
        assert_eq!(figure(&front, "timeouts"), 1);
        run(&mut client, "SET o:k 1 -> UPSTREAMDOWN...");

        let mut http = TcpStream::connect(front.server.metrics_address().unwrap()).unwrap();
        http.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut metrics = String::new();
        http.read_to_string(&mut metrics).unwrap();
        for name in ["failing", "lost_total", "unsent_total"] {
            assert!(metrics.contains(&format!("ferrokit_upstream_{name}{{upstream=\"old\"}} 1\n")));
        }
    }
}

#[test]
fn a_wait_outlasts_the_time_limit_and_closed_links_are_replaced() {
    let (front, old) = pair("default/o:*=old");
    let mut client = front.client();
    run(&mut client, "CONFIG SET federation-timeout 1500 -> OK\nBLPOP o:jobs 2 -> null");
    assert!(old.client().ask("CLIENT KILL TYPE normal").integer() > 0);
    run(&mut client, "GET o:n -> null\nINCR o:n -> 1");
}

#[test]
fn a_loop_of_routes_ends_with_an_error() {
    let (front, old) = pair("default/o:*=old");
    let back = format!("back=redis://127.0.0.1:{}", front.server.port());
    assert_eq!(configure(&mut old.client(), "federation-upstreams", &back), "OK");
    assert_eq!(configure(&mut old.client(), "federation-routes", "default/o:loop*=back"), "OK");
    let outer = front_of(front.server.port(), "default/*=old");
    run(&mut outer.client(), "SET o:chain 1 -> OK");
    assert!(shown(&outer.client().ask("SET o:loop 1")).ends_with("the routes form a loop"));
    assert_eq!(old.client().scan("MATCH o:c*"), ["o:chain"]);
}

#[test]
fn large_replies_of_a_pipeline_are_passed_on_as_they_come() {
    let (mock, front) = Mock::with_front();
    let mut client = front.client();
    let large = format!("${}\r\n{}\r\n", 1 << 20, "x".repeat(1 << 20));
    let requests = ["GET o:a", "GET o:b", "XREAD STREAMS o:c 0"];
    for last in ["", ":3\r\n"] {
        client.send(format!("{}\r\nPING\r\n", requests.join("\r\n")).as_bytes());
        let mut link = mock.accept(&requests);
        for _ in 0..2 {
            link.send(large.as_bytes());
            client.expect(large.as_bytes());
        }
        link.send(last.as_bytes());
        drop(link);
        match last {
            "" => expect_error(&mut client, "UPSTREAMLOST"),
            _ => client.expect(last.as_bytes()),
        }
        client.expect(b"+PONG\r\n");
    }
    assert_eq!(["requests", "lost"].map(|name| figure(&front, name)), [6, 1]);
}

#[test]
fn clients_of_a_slow_upstream_wait_for_the_links_of_the_pool() {
    let (front, old) = pair("default/o:*=old");
    run(&mut front.client(), "CONFIG SET federation-pool-size 20 -> OK");
    run(&mut old.client(), "CLIENT PAUSE 60000 WRITE -> OK");
    let mut clients = [(); 50].map(|()| front.client());
    clients.iter_mut().for_each(|client| client.send(b"SET o:k v\r\n"));
    until("all have asked", || figure(&front, "requests") == 50);
    run(&mut old.client(), "CLIENT UNPAUSE -> OK");
    clients.iter_mut().for_each(|client| client.expect(b"+OK\r\n"));
    assert_eq!(figure(&front, "connects"), 20);
}

#[test]
fn a_link_that_was_in_use_ends_with_its_upstream() {
    let (mock, front) = Mock::with_front();
    let mut client = front.client();
    client.send(b"GET o:k\r\n");
    let mut link = mock.accept(&["GET o:k"]);
    // It holds the old rules.
    let mut idle = front.client();
    run(&mut idle, "PING -> PONG");
    for name in ["federation-routes", "federation-upstreams"] {
        assert_eq!(configure(&mut front.client(), name, ""), "OK");
    }
    link.send(b"$-1\r\n");
    client.expect(b"$-1\r\n");
    link.expect_end();
}
