//! The source of the server's crates lies in rooms, and each room uses only earlier ones.

use std::path::{Path, PathBuf};

use ferrokit_conformance::rooms;

/// Each crate, with its rooms in their order.
const CRATES: &[(&str, &[&str])] = &[
    (
        "core",
        &[
            "system",
            "configuration",
            "statistics",
            "access",
            "clients",
            "persistence",
            "scripts",
            "network",
            "tenants",
            "commands",
            "workers",
            "server",
        ],
    ),
    ("replication", &["parameters", "state", "links", "commands", "info", "feature"]),
    ("regions", &["parameters", "state", "links", "commands", "info", "metrics", "feature"]),
    (
        "cluster",
        &["parameters", "state", "forwarding", "routing", "agent", "commands", "shard", "feature"],
    ),
    ("federation", &["parameters", "upstream", "prefixes", "feature"]),
    ("feeds", &["parameters", "cdc", "pipelines", "delivery", "commands", "parting", "feature"]),
    ("tenants", &["users", "hosting", "importing", "commands", "metrics", "feature"]),
];

fn directory(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../server").join(name)
}

#[test]
fn a_room_uses_only_earlier_ones() {
    CRATES.iter().for_each(|(name, order)| rooms::check(directory(name), order));
}

/// On a worker that waits in its ring, tokio's function would keep the other clients waiting.
#[test]
fn long_jobs_pause_by_next_round() {
    let names = CRATES.iter().map(|(name, _)| *name).chain([
        "collections",
        "tools",
        "lite",
        "../frontends/resp",
    ]);
    let users = names.flat_map(|name| rooms::files_with(directory(name), "yield_now"));
    assert_eq!(Vec::from_iter(users), [Path::new("system/rounds.rs")]);
}

/// The workers are no background work, and tools compile WebAssembly without a server.
#[test]
fn all_background_work_runs_in_the_pool() {
    let users = |word| {
        let names = CRATES.iter().map(|(name, _)| *name).chain(["collections"]);
        Vec::from_iter(names.flat_map(|name| rooms::files_with(directory(name), word)))
    };
    let spawners =
        ["scripts/wasm/present.rs", "server/mod.rs", "system/pool/mod.rs", "workers/mod.rs"];
    assert_eq!(users("spawner.spawn("), spawners.map(Path::new));
    assert_eq!(
        users("new_current_thread"),
        ["system/pool/mod.rs", "workers/mod.rs"].map(Path::new)
    );
}
