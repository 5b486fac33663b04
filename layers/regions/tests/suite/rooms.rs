//! The source lies in rooms, and each room uses only earlier ones.

/// In the order of `docs/design.md`.
const ROOMS: &[&str] =
    &["planted", "crdt", "state", "log", "shadows", "views", "keys", "copying", "links", "region"];

#[test]
fn a_room_uses_only_earlier_ones() {
    ferrokit_conformance::rooms::check(env!("CARGO_MANIFEST_DIR"), ROOMS);
}
