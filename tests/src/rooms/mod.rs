//! Checks that the source of a crate lies in *rooms* that import in one direction.
//!
//! A room is a module at the crate's root, usually a folder. It may use itself and earlier rooms.
//! A name that `lib.rs` exports counts for the room that it comes from. Links in comments are free.
//! So is the module `callbacks` of `lib.rs`, in which a crate declares its circles.

mod paths;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use paths::{NamedPath, paths_in};

/// What may lie in `src/` beside the rooms: the roots of the library and of programs.
const ROOTS: [&str; 3] = ["lib", "main", "bin"];

/// The text of each source file, with its path below `src/`.
type Sources = Vec<(PathBuf, String)>;

/// Checks the crate whose `Cargo.toml` is in `crate_directory`. `rooms` are in their order.
///
/// # Panics
/// With a list of all files outside the rooms, and of all uses of a later room.
#[track_caller]
pub fn check(crate_directory: impl AsRef<Path>, rooms: &[&str]) {
    check_with_fixtures(crate_directory, rooms, &[]);
}

/// As [`check`], but modules named `tests` may use these exports of `lib.rs` in any room. That lets
/// the unit test of a part open a whole store.
#[track_caller]
pub fn check_with_fixtures(crate_directory: impl AsRef<Path>, rooms: &[&str], fixtures: &[&str]) {
    let source = crate_directory.as_ref().join("src");
    let mut sources = Sources::new();
    read_sources(&source, Path::new(""), &mut sources);
    sources.sort();
    let violations = violations(&sources, rooms, fixtures);
    assert!(violations.is_empty(), "in {}:\n{}", source.display(), violations.join("\n"));
}

/// Returns the files below `src/` whose code has `word`, outside their comments and unit tests.
pub fn files_with(crate_directory: impl AsRef<Path>, word: &str) -> Vec<PathBuf> {
    let mut sources = Sources::new();
    read_sources(&crate_directory.as_ref().join("src"), Path::new(""), &mut sources);
    sources.sort();
    let has_word = |(file, text): &(PathBuf, String)| {
        let mut lines = text.lines().map(str::trim).take_while(|line| *line != "mod tests {");
        !module_of(file).contains(&"tests")
            && lines.any(|line| !line.starts_with("//") && line.contains(word))
    };
    sources.into_iter().filter(has_word).map(|(file, _)| file).collect()
}

fn read_sources(source: &Path, folder: &Path, sources: &mut Sources) {
    for entry in std::fs::read_dir(source.join(folder)).unwrap() {
        let entry = entry.unwrap();
        let name = folder.join(entry.file_name());
        if entry.path().is_dir() {
            read_sources(source, &name, sources);
        } else if name.extension().is_some_and(|it| it == "rs") {
            sources.push((name, std::fs::read_to_string(entry.path()).unwrap()));
        }
    }
}

fn violations(sources: &Sources, rooms: &[&str], fixtures: &[&str]) -> Vec<String> {
    let (_, root) = sources.iter().find(|(file, _)| file == Path::new("lib.rs")).unwrap();
    let levels = levels_of_root_names(root, rooms);
    let mut violations = Vec::new();
    for room in rooms {
        if !sources.iter().any(|(file, _)| module_of(file)[0] == *room) {
            violations.push(format!("the room `{room}` does not exist"));
        }
    }
    for (file, text) in sources {
        let module = module_of(file);
        let Some(own) = rooms.iter().position(|room| *room == module[0]) else {
            if !ROOTS.contains(&module[0]) {
                violations.push(format!("{} is in no room", file.display()));
            }
            continue;
        };
        for path in paths_in(text, &module) {
            let name = path.root_name();
            if name == "callbacks" || fixtures.contains(&name) && path.module.contains(&"tests") {
                continue;
            }
            let problem = match levels.get(name) {
                Some(&level) if level <= own => continue,
                Some(&level) => format!("the later room `{}`", rooms[level]),
                None => format!("`crate::{name}`, which belongs to no room"),
            };
            violations.push(format!("{}:{} uses {problem}", file.display(), path.line));
        }
    }
    violations.dedup();
    violations
}

/// The path of a file's module, from the crate's root.
fn module_of(file: &Path) -> Vec<&str> {
    let names = file.iter().map(|name| name.to_str().unwrap().trim_end_matches(".rs"));
    names.filter(|name| *name != "mod").collect()
}

/// For each name at the crate's root, the index of the first room that may use it.
fn levels_of_root_names<'a>(root: &'a str, rooms: &[&'a str]) -> HashMap<&'a str, usize> {
    let mut levels: HashMap<_, _> = rooms.iter().copied().zip(0..).collect();
    let paths = paths_in(root, &[]);
    // An export may name another export, which may come later in the file.
    loop {
        let before = levels.clone();
        for path in &paths {
            let Some(name) = exported_name(path).filter(|name| !rooms.contains(name)) else {
                continue;
            };
            // Every room may use what comes from another crate.
            let origin = before.get(path.root_name()).copied().unwrap_or(0);
            let level = levels.entry(name).or_default();
            *level = origin.max(*level);
        }
        if levels == before {
            return levels;
        }
    }
}

/// The name at the root that leads to a path of `lib.rs`: an inline module, or what a `use` binds.
fn exported_name<'a>(path: &NamedPath<'a>) -> Option<&'a str> {
    path.module.first().copied().or(path.binding).filter(|name| *name != "*")
}
