//! Finds the programs of servers.

use std::env;
use std::path::{Path, PathBuf};

use super::product::Product;

/// Finds a server's program. `ferrokit-server` is looked for beside this program and in cargo's
/// directories, then on the `PATH`; the others only on the `PATH`.
pub(super) fn locate(product: Product) -> Option<PathBuf> {
    locate_program(product.program())
}

/// Like [`locate`], by the program's name.
pub(super) fn locate_program(name: &str) -> Option<PathBuf> {
    let beside = name.starts_with("ferrokit").then(beside_this_program).into_iter().flatten();
    let path = env::var_os("PATH").unwrap_or_default();
    beside
        .chain(env::split_paths(&path))
        .map(|directory| directory.join(name))
        .find(|program| is_program(program))
}

fn beside_this_program() -> Vec<PathBuf> {
    let mut directories = Vec::new();
    if let Some(own) = env::current_exe().ok().as_deref().and_then(Path::parent) {
        // Tests and examples are one directory below.
        directories.extend([Some(own), own.parent()].into_iter().flatten().map(Path::to_owned));
    }
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from);
    directories.push(target.join("release"));
    directories
}

fn is_program(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    path.metadata().is_ok_and(|data| data.is_file() && data.permissions().mode() & 0o111 != 0)
}
