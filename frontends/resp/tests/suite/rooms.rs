//! The server's source lies in rooms, and each room uses only earlier ones.

use std::path::Path;

/// In their order.
const ROOMS: &[&str] = &[
    "system",
    "configuration",
    "statistics",
    "access",
    "clients",
    "persistence",
    "scripts",
    "network",
    "replication",
    "cluster",
    "regions",
    "pipelines",
    "tenants",
    "commands",
    "links",
    "delivery",
    "hosting",
    "workers",
    "server",
];

#[test]
fn a_room_uses_only_earlier_ones() {
    ferrokit_conformance::rooms::check(env!("CARGO_MANIFEST_DIR"), ROOMS);
}

/// On a worker that waits in its ring, tokio's function would keep the other clients waiting.
#[test]
fn long_jobs_pause_by_next_round() {
    let users = ferrokit_conformance::rooms::files_with(env!("CARGO_MANIFEST_DIR"), "yield_now");
    assert_eq!(users, [Path::new("system/rounds.rs")]);
}
