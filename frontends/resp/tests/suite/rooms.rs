//! The server's source lies in rooms, and each room uses only earlier ones.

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
    "commands",
    "links",
    "workers",
    "server",
];

#[test]
fn a_room_uses_only_earlier_ones() {
    ferrokit_conformance::rooms::check(env!("CARGO_MANIFEST_DIR"), ROOMS);
}
