//! COMMANDLOG and HOTKEYS.

use crate::newer_commands::{run, shown};
use crate::support::{Client, TestServer, Value, request};

/// The size and the command of each entry, the newest first.
fn logged(client: &mut Client, log: &str) -> Vec<String> {
    let entries = client.ask(&format!("COMMANDLOG GET -1 {log}"));
    let describe =
        |entry: &[Value]| format!("{} {}", shown(&entry[2]), shown(&entry[3].array()[1]));
    entries.array().iter().map(|entry| describe(entry.array())).collect()
}

#[test]
fn large_requests_and_replies_are_logged() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.send(&request(&["SET", "long", &"x".repeat(1 << 20)]));
    client.expect(b"+OK\r\n");
    let pipeline = [request(&["GET", "short"]), request(&["GET", "long"])].concat();
    client.send(&pipeline);
    (0..2).for_each(|_| _ = client.read_value());
    assert_eq!(logged(&mut client, "LARGE-REQUEST"), ["1048611 long"]);
    assert_eq!(logged(&mut client, "LARGE-REPLY"), ["1048588 long"]);
    run(
        &mut client,
        "COMMANDLOG RESET large-reply -> OK\nCONFIG SET commandlog-reply-larger-than 5 -> OK\nSET short 1 -> OK",
    );
    client.send(&pipeline);
    (0..2).for_each(|_| _ = client.read_value());
    assert_eq!(logged(&mut client, "LARGE-REPLY"), ["1048588 long", "7 short"]);
    run(&mut client, "COMMANDLOG LEN large-request -> 1");
}

#[test]
fn the_keys_with_most_traffic_are_found() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut other = server.client();
    run(&mut client, "HOTKEYS GET -> null\nHOTKEYS START METRICS 1 NET COUNT 2 -> OK");
    run(&mut other, "SET a 1 -> OK\nMGET a b -> [1 null]\nGET c -> null");
    run(
        &mut client,
        "HOTKEYS RESET -> ERR hotkey tracking session in progress, stop tracking first\nHOTKEYS STOP -> OK",
    );
    run(&mut other, "GET c -> null");
    let report = shown(&client.ask("HOTKEYS GET"));
    assert!(report.starts_with("[[tracking-active 0 sample-ratio 1 selected-slots [[0 16383]]"));
    assert!(report.ends_with("by-net-bytes [a 54 c 25]]]"), "{report}");
    run(&mut client, "HOTKEYS RESET -> OK\nHOTKEYS GET -> null");
}
