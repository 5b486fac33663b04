//! The engine's source lies in rooms, and each room uses only earlier ones.

use ferrokit_conformance::rooms;

/// In their order.
const ROOMS: &[&str] = &[
    "config",
    "records",
    "memory",
    "memtable",
    "cache",
    "tables",
    "manifest",
    "lookup",
    "tree",
    "operations",
    "output",
    "compaction",
    "maintenance",
    "engine",
    "tools",
    "fuzzing",
];

#[test]
fn a_room_uses_only_earlier_ones() {
    rooms::check_with_fixtures(env!("CARGO_MANIFEST_DIR"), ROOMS, &["LsmEngine"]);
}
