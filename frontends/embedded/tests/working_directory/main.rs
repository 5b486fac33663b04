//! The tests that change the working directory. They take turns, in a process of their own.

#![expect(clippy::unwrap_used, reason = "a test")]

mod manual;
mod paths;
mod readme;

use std::env::set_current_dir;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Runs `body` in an empty working directory, and gives it that directory.
fn in_new_directory(body: impl FnOnce(&Path)) {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = std::env::temp_dir().join(format!("ferrokit-directory-{}", std::process::id()));
    // A test that has failed leaves its files.
    _ = std::fs::remove_dir_all(&directory);
    std::fs::DirBuilder::new().create(&directory).unwrap();
    set_current_dir(&directory).unwrap();
    body(&directory);
    set_current_dir("/").unwrap();
    std::fs::remove_dir_all(directory).unwrap();
}

/// The text of a page of the repository. `None` in a package, which has no such pages.
fn page(path: &str) -> Option<String> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    if package.join("Cargo.toml.orig").exists() {
        ferrokit_testing::skip("a package has no manual");
        return None;
    }
    Some(std::fs::read_to_string(package.join("../..").join(path)).unwrap())
}
