//! Finds the programs of servers.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ferrokit_engine::{Error, Result};

use super::product::Product;

/// The name of --baseline-server in results.
pub(super) const BASELINE: &str = "baseline";

#[derive(Debug, clap::Args)]
pub(super) struct Programs {
    /// The program of ferrokit's server [default: the one beside this program].
    #[arg(long, value_name = "PATH")]
    ferrokit_server: Option<PathBuf>,
    /// Another build of ferrokit's server, which takes part as `baseline` with the same settings.
    #[arg(long, value_name = "PATH")]
    pub(super) baseline_server: Option<PathBuf>,
    /// The program of Redis [default: the one on the PATH].
    #[arg(long, value_name = "PATH")]
    redis_server: Option<PathBuf>,
    /// The program of Valkey [default: the one on the PATH].
    #[arg(long, value_name = "PATH")]
    valkey_server: Option<PathBuf>,
    /// The program of Kvrocks [default: the one on the PATH].
    #[arg(long, value_name = "PATH")]
    kvrocks_server: Option<PathBuf>,
}

impl Programs {
    /// Refuses the program of a peer that `option` does not name.
    pub(super) fn check(&self, named: &[String], option: &str) -> Result<()> {
        for product in [Product::Redis, Product::Valkey, Product::Kvrocks] {
            let name = product.name();
            if self.given(product).is_some() && !named.iter().any(|it| it == name) {
                let message = format!("--{name}-server: {name} is none of the {option}");
                return Err(Error::invalid("bench.server", message));
            }
        }
        Ok(())
    }

    /// `None` if the product is not installed.
    pub(super) fn find(&self, product: Product) -> Result<Option<PathBuf>> {
        let given = self.given(product).map(Path::to_owned);
        let found = given.or_else(|| locate_program(product.program()));
        found.as_deref().map(absolute).transpose()
    }

    pub(super) fn baseline(&self) -> Result<Option<PathBuf>> {
        self.baseline_server.as_deref().map(absolute).transpose()
    }

    fn given(&self, product: Product) -> Option<&Path> {
        match product {
            Product::Ferrokit => self.ferrokit_server.as_deref(),
            Product::Redis => self.redis_server.as_deref(),
            Product::Valkey => self.valkey_server.as_deref(),
            Product::Kvrocks => self.kvrocks_server.as_deref(),
            Product::Memcached => None,
        }
    }
}

/// A server runs in a directory of its own, where a relative path would lead nowhere.
fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path)
        .map_err(|error| Error::io("bench.server", error).with_file(&path.display().to_string()))
}

/// The first line that a program prints for `--version`.
pub(super) fn version_of(program: &Path) -> Option<String> {
    let output = Command::new(program).arg("--version").stdin(Stdio::null()).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().filter(|_| output.status.success()).map(str::to_owned)
}

/// Finds a program. ferrokit's are looked for beside this program and in cargo's directories, then
/// on the `PATH`; the others only on the `PATH`.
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
    // Published figures are those of the profile `dist`.
    directories.extend(["dist", "release"].map(|profile| target.join(profile)));
    directories
}

fn is_program(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    path.metadata().is_ok_and(|data| data.is_file() && data.permissions().mode() & 0o111 != 0)
}
