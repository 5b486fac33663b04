//! [`Workspace`]: the crates of the checkout and their dependencies, as cargo reads the manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use serde_json::Value;

pub(crate) struct Workspace {
    /// By the names of their packages.
    pub(crate) crates: BTreeMap<String, Crate>,
}

pub(crate) struct Crate {
    /// The top-level folder in which the crate lies.
    pub(crate) folder: String,
    /// The workspace's crates among its normal and build dependencies, for any feature and platform.
    pub(crate) dependencies: BTreeSet<String>,
}

impl Workspace {
    /// Skips the test in a published package, which has no workspace.
    pub(crate) fn read() -> Option<Self> {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        if package.join("Cargo.toml.orig").exists() {
            ferrokit_testing::skip("a package has no workspace");
            return None;
        }
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
        let output = cargo.current_dir(package).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Some(Self::of(&serde_json::from_slice(&output.stdout).unwrap()))
    }

    /// Takes the output of `cargo metadata`.
    pub(crate) fn of(metadata: &Value) -> Self {
        let root = metadata["workspace_root"].as_str().unwrap();
        let packages = metadata["packages"].as_array().unwrap();
        let members: BTreeSet<String> = packages.iter().map(name_of).collect();
        let mut crates = BTreeMap::new();
        for package in packages {
            let manifest = Path::new(package["manifest_path"].as_str().unwrap());
            let folder = manifest.strip_prefix(root).unwrap().iter().next().unwrap();
            let folder = folder.to_str().unwrap().to_owned();
            let declared = package["dependencies"].as_array().unwrap();
            let needed = declared.iter().filter(|it| it["kind"] != "dev").map(name_of);
            let dependencies = needed.filter(|name| members.contains(name)).collect();
            crates.insert(name_of(package), Crate { folder, dependencies });
        }
        Self { crates }
    }

    /// The workspace's crates that this one depends on, directly or through others.
    ///
    /// # Panics
    /// If there is no such crate.
    pub(crate) fn transitive_dependencies(&self, name: &str) -> BTreeSet<&str> {
        let mut found = BTreeSet::new();
        let mut pending = vec![self.crates.get(name).unwrap_or_else(|| panic!("no crate {name}"))];
        while let Some(next) = pending.pop() {
            for dependency in &next.dependencies {
                if found.insert(dependency.as_str()) {
                    pending.push(&self.crates[dependency]);
                }
            }
        }
        found
    }
}

fn name_of(package: &Value) -> String {
    package["name"].as_str().unwrap().to_owned()
}
