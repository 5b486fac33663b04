//! The sources keep to one write path.

use std::path::Path;

use crate::rooms::sources;

/// Only the engine has methods of these names.
const UNIQUE_CALLS: [&str; 5] =
    [".write_edits(", ".clear_keyspace(", ".swap_keyspaces(", ".as_bulk(", ".as_transactions("];
/// Batches, tables and views have methods of these names too.
const COMMON_METHODS: [&str; 5] = ["put", "delete", "update", "edit", "write"];

fn writes_to_engine(code: &str) -> bool {
    let code: String = code.split_whitespace().collect();
    let calls = |method: &&str| {
        ["engine.", "engine().", "KvEngine::"]
            .iter()
            .any(|it| code.contains(&format!("{it}{method}(")))
    };
    UNIQUE_CALLS.iter().any(|call| code.contains(call)) || COMMON_METHODS.iter().any(calls)
}

#[test]
fn only_the_commit_function_writes_to_the_engine() {
    let writers = sources().into_iter().filter(|source| writes_to_engine(&source.code));
    let writers: Vec<_> = writers.map(|source| source.path).collect();
    assert_eq!(writers, [Path::new("write_path/write.rs")]);
}

/// So a change of the write path need not touch any data type.
#[test]
fn no_data_type_locks_or_commits_by_itself() {
    for source in sources() {
        if source.path.starts_with("datatypes") || source.path.starts_with("extensions/types") {
            for step in ["Write::", ".stripes()", "needs_overlay"] {
                assert!(!source.code.contains(step), "{:?} uses {step}", source.path);
            }
        }
    }
}

/// A data type describes what it does, and the write path picks the readers. The exceptions answer
/// differently for a shared key, because regions could not merge what Redis does.
#[test]
fn no_data_type_asks_for_the_readers_of_its_key() {
    let of_recording = ["is_described(", "is_recording(", "wants_old_values(", ".readers("];
    let of_sharing = ["is_shared(", "has_shared_", ".shares("];
    let exceptions = ["datatypes/streams", "datatypes/hyperloglogs.rs"];
    let mut sources = sources();
    sources.retain(|it| it.path.starts_with("datatypes") || it.path.ends_with("scored.rs"));
    for source in sources {
        let is_exception = exceptions.iter().any(|path| source.path.starts_with(path));
        for question in of_sharing.iter().filter(|_| !is_exception).chain(&of_recording) {
            assert!(!source.code.contains(question), "{:?} asks {question}", source.path);
        }
    }
}
