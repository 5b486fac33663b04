//! The sources keep to one write path.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::path::{Path, PathBuf};

/// Only the engine has methods of these names.
const UNIQUE_CALLS: [&str; 5] =
    [".write_edits(", ".clear_keyspace(", ".swap_keyspaces(", ".as_bulk(", ".as_transactions("];
/// Batches, tables and views have methods of these names too.
const COMMON_METHODS: [&str; 5] = ["put", "delete", "update", "edit", "write"];

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn writes_to_engine(source: &str) -> bool {
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = code.flat_map(str::split_whitespace).collect();
    let calls = |method: &&str| {
        ["engine.", "engine().", "KvEngine::"]
            .iter()
            .any(|it| code.contains(&format!("{it}{method}(")))
    };
    UNIQUE_CALLS.iter().any(|call| code.contains(call)) || COMMON_METHODS.iter().any(calls)
}

#[test]
fn only_the_commit_function_writes_to_the_engine() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut writers = Vec::new();
    sources(&root, &mut writers);
    // It is an engine itself, and passes its calls on.
    writers.retain(|path| !path.ends_with("replica/twins.rs"));
    writers.retain(|path| writes_to_engine(&std::fs::read_to_string(path).unwrap()));
    assert_eq!(writers, [root.join("commit/mod.rs")]);
}
