//! Checks that the bundled modules use only the named API, as the module of a third party would.

use std::fs;
use std::path::{Path, PathBuf};

/// The crates of this workspace that a module may depend on, beside other modules. The libraries
/// among them know no store.
const DEPENDENCIES: [&str; 7] =
    ["module", "cypher", "embedding", "fulltext", "primitives", "spill", "vectors"];

/// The deprecated paths, the crates behind them, and the ways to the engine.
const DETOURS: [&str; 6] = ["redis::", "engine::", "host::", "engine()", "::engine", "::redis"];

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn modules() -> Vec<PathBuf> {
    let mut modules = entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../modules"));
    modules.retain(|module| module.join("Cargo.toml").exists() && !module.ends_with("api"));
    assert!(!modules.is_empty());
    modules
}

#[test]
fn bundled_modules_depend_on_no_crate_behind_the_api() {
    let modules = modules();
    for module in &modules {
        let manifest = fs::read_to_string(module.join("Cargo.toml")).unwrap();
        let sections = manifest.split("\n[").filter(|it| !it.starts_with("dev-dependencies"));
        for line in sections.flat_map(str::lines).filter_map(|it| it.strip_prefix("ferrokit-")) {
            let name = line.split(['.', ' ']).next().unwrap();
            let is_module = modules.iter().any(|other| other.ends_with(name));
            assert!(is_module || DEPENDENCIES.contains(&name), "{module:?} needs ferrokit-{name}");
        }
    }
}

#[test]
fn bundled_modules_use_only_the_named_api() {
    let mut unvisited: Vec<_> = modules().iter().map(|module| module.join("src")).collect();
    let mut detours = Vec::new();
    while let Some(path) = unvisited.pop() {
        if path.is_dir() {
            unvisited.extend(entries(&path));
            continue;
        }
        for (number, line) in (1..).zip(fs::read_to_string(&path).unwrap().lines()) {
            if DETOURS.iter().any(|detour| line.contains(detour)) {
                detours.push(format!("{}:{number}: {}", path.display(), line.trim()));
            }
        }
    }
    assert!(detours.is_empty(), "add what these lines need to ferrokit-module: {detours:#?}");
}
