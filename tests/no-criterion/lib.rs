//! Empty on purpose. See `[patch.crates-io]` in the workspace's `Cargo.toml`.
