//! The source lies in rooms, and each room uses only earlier ones.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// In the order of `docs/design.md`.
const ROOMS: &[&str] = &[
    "algorithms",
    "layout",
    "concurrency",
    "listeners",
    "drafts",
    "store",
    "write_path",
    "db",
    "collection",
    "datatypes",
    "dump",
    "extensions",
    "commands",
    "feeds",
    "shared",
    "maintenance",
    "tenants",
    "replica",
    "transfer",
    "rdb",
];

/// A file of the crate, without its lines of comments.
pub(crate) struct Source {
    /// Relative to `src`.
    pub(crate) path: PathBuf,
    pub(crate) code: String,
    level: usize,
}

pub(crate) fn sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut sources = Vec::new();
    for (level, room) in ROOMS.iter().enumerate() {
        for file in rust_files_in(&root.join(room)) {
            let text = std::fs::read_to_string(&file).unwrap();
            let code = text.split_inclusive('\n').filter(|it| !it.trim_start().starts_with("//"));
            let path = file.strip_prefix(&root).unwrap().into();
            sources.push(Source { path, code: code.collect(), level });
        }
    }
    sources
}

fn rust_files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|it| if it.is_dir() { rust_files_in(&it) } else { vec![it] });
    files.filter(|file| file.extension().is_some_and(|it| it == "rs")).collect()
}

fn ends_name(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}

fn first_name(code: &str) -> &str {
    code.split(ends_name).next().unwrap()
}

/// The top-level blocks of a file, each with its type if it is an `impl`.
fn blocks(code: &str) -> impl Iterator<Item = (Option<&str>, &str)> {
    code.split("\n}\n").map(|block| {
        let header = block.lines().find(|line| line.starts_with("impl"));
        (header.and_then(|line| line.rsplit(' ').nth(1)).map(first_name), block)
    })
}

#[test]
fn a_room_uses_only_earlier_ones() {
    ferrokit_conformance::rooms::check(env!("CARGO_MANIFEST_DIR"), ROOMS);
}

/// Later rooms add methods to `Store` and `Db`, and a call needs no import. The name of the receiver
/// tells its type.
#[test]
fn a_room_calls_no_method_of_a_later_one() {
    let sources = sources();
    let mut levels = HashMap::new();
    for source in &sources {
        for (owner, block) in blocks(&source.code).filter(|(owner, _)| owner.is_some()) {
            for method in block.split(" fn ").skip(1).map(first_name) {
                levels.entry((owner, method)).or_insert(source.level);
            }
        }
    }
    let mut calls = 0;
    for Source { path, code, level } in &sources {
        for (owner, block) in blocks(code) {
            for (before, after) in block.split('.').zip(block.split('.').skip(1)) {
                let receiver = before.trim_end().trim_end_matches("()").rsplit(ends_name).next();
                let receiver_type = match receiver {
                    Some("self") => owner,
                    Some("store") => Some("Store"),
                    Some("db") => Some("Db"),
                    Some("overlay") => Some("Overlay"),
                    Some("collection") => Some("Collection"),
                    _ => continue,
                };
                let method = first_name(after);
                if after[method.len()..].starts_with(['(', ':'])
                    && let Some(defined) = levels.get(&(receiver_type, method))
                {
                    assert!(defined <= level, "{path:?} calls {method} of {}", ROOMS[*defined]);
                    calls += 1;
                }
            }
        }
    }
    assert!(calls > 1000, "only {calls} calls were found");
}
