//! The rules for which crate may depend on which.

use serde_json::json;

use crate::workspace::Workspace;

/// A crate may depend on the crates of its own folder, and of the folders before it.
const FOLDERS: &[&str] = &[
    "libs",
    "engine-api",
    "engines",
    "layers",
    "tests",
    "modules",
    "server",
    "frontends",
    "bench-harness",
];

#[test]
fn the_top_level_folders_import_in_one_direction() {
    let Some(workspace) = Workspace::read() else { return };
    let wrong = upward_imports(&workspace);
    assert!(wrong.is_empty(), "these go against the order {FOLDERS:?}: {wrong:#?}");
}

#[test]
fn the_core_of_the_server_depends_on_no_feature() {
    let Some(workspace) = Workspace::read() else { return };
    // Its languages of scripts, and what Redis' own commands and the object stores need.
    let allowed = "archive eviction geo http lua module primitives protocol redis redis-client service tls wasm work";
    let mut features = workspace.transitive_dependencies("ferrokit-server-core");
    features.retain(|name| !workspace.crates[*name].folder.starts_with("engine"));
    features.retain(|name| allowed.split(' ').all(|it| *name != format!("ferrokit-{it}")));
    assert!(features.is_empty(), "reach these through a seam: {features:?}");
}

#[test]
fn an_upward_import_is_found_unless_only_tests_have_it() {
    assert_eq!(upward_imports(&example()), ["low in libs imports high in server"]);
}

#[test]
fn dependencies_are_followed_through_other_crates() {
    assert_eq!(example().transitive_dependencies("top"), ["high", "low"].into());
    assert!(example().transitive_dependencies("high").is_empty());
}

fn upward_imports(workspace: &Workspace) -> Vec<String> {
    let mut found = Vec::new();
    for (name, importer) in &workspace.crates {
        let own_level = level(&importer.folder);
        for dependency in &importer.dependencies {
            let folder = &workspace.crates[dependency].folder;
            if level(folder) > own_level {
                found.push(format!(
                    "{name} in {} imports {dependency} in {folder}",
                    importer.folder
                ));
            }
        }
    }
    found
}

fn level(folder: &str) -> usize {
    let position = FOLDERS.iter().position(|it| *it == folder);
    position.unwrap_or_else(|| panic!("give the folder {folder} a place in FOLDERS"))
}

fn example() -> Workspace {
    let package = |folder: &str, name: &str, dependency: &str, kind: Option<&str>| {
        json!({
            "name": name,
            "manifest_path": format!("/checkout/{folder}/{name}/Cargo.toml"),
            "dependencies": [{"name": dependency, "kind": kind}, {"name": "foreign", "kind": null}],
        })
    };
    let packages = [
        package("libs", "low", "high", Some("build")),
        package("server", "high", "top", Some("dev")),
        package("frontends", "top", "low", None),
    ];
    Workspace::of(&json!({"workspace_root": "/checkout", "packages": packages}))
}
