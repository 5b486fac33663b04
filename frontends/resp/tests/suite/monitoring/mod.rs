//! The dashboard, the alert rules and the manual name only metrics that servers have.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod refused_writes;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;

use crate::support::{Directory, TestServer, info_field, until};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const DASHBOARD: &str = "packaging/monitoring/dashboard.json";
const ALERTS: &str = "packaging/monitoring/alerts.yaml";
const MANUAL: &str = "docs/monitoring.md";

fn read(file: &str) -> String {
    std::fs::read_to_string(format!("{ROOT}/{file}")).unwrap()
}

fn observed(parameters: &[(&str, &str)]) -> TestServer {
    TestServer::with("hybridlog:{}?memory=16MiB&page=1MiB", |config| {
        config.set("metrics-addr", "127.0.0.1:0").unwrap();
        for (name, value) in parameters {
            config.set(name, value).unwrap();
        }
    })
}

fn get(server: &TestServer, path: &str) -> String {
    let mut http = TcpStream::connect(server.server.metrics_address().unwrap()).unwrap();
    write!(http, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
    let mut reply = String::new();
    http.read_to_string(&mut reply).unwrap();
    reply
}

/// The lines of `/metrics` that have a value.
fn scrape(server: &TestServer) -> Vec<String> {
    let reply = get(server, "/metrics");
    reply.lines().filter(|line| line.starts_with("ferrokit_")).map(str::to_owned).collect()
}

fn shows(server: &TestServer, sample: &str) -> bool {
    scrape(server).iter().any(|line| line == sample)
}

fn is_ready(server: &TestServer) -> bool {
    get(server, "/ready").starts_with("HTTP/1.1 200")
}

fn replica_of(primary: &TestServer) -> TestServer {
    observed(&[("replicaof", &format!("127.0.0.1 {}", primary.server.port()))])
}

fn names_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    words.filter(|word| word.starts_with("ferrokit_")).map(str::to_owned).collect()
}

#[test]
fn every_metric_in_the_files_is_served() {
    let archive = Directory::new();
    let primary = observed(&[("archive-url", &archive.path())]);
    let replica = replica_of(&primary);
    primary.client().check("CDC.CREATE feed", "+OK\r\n");
    primary.client().check("XADD source 1-1 a b", "$3\r\n1-1\r\n");
    primary.client().check("TENANT CREATE shop", "+OK\r\n");
    primary.client().check("PIPELINE.CREATE copy FROM source TO STREAM copied", "+OK\r\n");
    primary.client().check("SET k v", "+OK\r\n");
    until("the link is up", || shows(&replica, "ferrokit_primary_link_up 1"));
    let directory = Directory::new();
    let member = observed(&[("cluster-enabled", "yes"), ("dir", &directory.path())]);
    let [eu, us] = ["eu", "us"].map(|name| observed(&[("region", name)]));
    eu.client().check(&format!("REGION ADD 127.0.0.1 {}", us.server.port()), "+OK\r\n");
    until("it is online", || shows(&eu, "ferrokit_region_peer_online{peer=\"us\"} 1"));
    let served = names_in(&[&primary, &replica, &member, &eu].map(scrape).concat().join("\n"));
    for file in [DASHBOARD, ALERTS, MANUAL] {
        let named = names_in(&read(file));
        assert!(named.len() > 10, "{file} names only {named:?}");
        let unknown: Vec<_> = named.difference(&served).collect();
        assert!(unknown.is_empty(), "{file}: no server has {unknown:?}");
    }
}

#[test]
fn a_replica_is_ready_from_its_first_copy_on_and_shows_its_link() {
    let primary = observed(&[("requirepass", "secret")]);
    let replica = replica_of(&primary);
    assert!(is_ready(&primary) && !is_ready(&replica));
    assert!(shows(&replica, "ferrokit_is_replica 1"));
    assert!(shows(&replica, "ferrokit_primary_link_up 0"));

    replica.client().check("CONFIG SET masterauth secret", "+OK\r\n");
    let label = format!("{{replica=\"127.0.0.1:{}\"}}", replica.server.port());
    until("it is online", || shows(&primary, &format!("ferrokit_replica_online{label} 1")));
    until("it has all", || shows(&primary, &format!("ferrokit_replica_lag_bytes{label} 0")));
    until("the link is up", || shows(&replica, "ferrokit_primary_link_up 1"));
    assert!(is_ready(&replica) && shows(&primary, "ferrokit_full_syncs_total 1"));

    drop(primary);
    until("the link is down", || shows(&replica, "ferrokit_primary_link_up 0"));
    assert!(is_ready(&replica));
}

#[test]
fn the_manual_lists_every_alert() {
    let manual = read(MANUAL);
    let alerts = read(ALERTS);
    let names: Vec<_> =
        alerts.lines().filter_map(|it| it.trim().strip_prefix("- alert: ")).collect();
    assert!(names.len() > 10);
    for name in names {
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
fn a_scrape_needs_no_login_and_is_no_command() {
    let server = observed(&[("requirepass", "secret"), ("maxmemory", "1gb")]);
    let mut client = server.client();
    client.ask("AUTH wrong");
    client.ask("AUTH secret");
    scrape(&server);
    let samples = scrape(&server);
    for expected in [
        "ferrokit_failed_logins_total 1",
        "ferrokit_maxmemory_bytes 1073741824",
        "ferrokit_is_replica 0",
        "ferrokit_commands_total 2",
        "ferrokit_connected_clients 1",
        "ferrokit_command_calls_total{command=\"auth\"} 2",
        "ferrokit_command_duration_seconds_count 2",
    ] {
        assert!(samples.iter().any(|line| line == expected), "no {expected} in {samples:#?}");
    }
    assert_eq!(info_field(&mut client, "total_connections_received"), "1");
}
