//! The process's limit on open files. It usually starts at 1,024 on Linux, and at 256 on macOS.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::platform;

/// Raises the process's limit on open files to `wanted`, or as near to it as the system allows.
/// Returns the limit that applies afterwards.
pub fn raise_open_files_limit(wanted: u64) -> u64 {
    raise(wanted, platform::open_files_max().unwrap_or(u64::MAX))
}

fn raise(wanted: u64, system_max: u64) -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX).min(system_max);
    let reachable = maximum.unwrap_or(u64::MAX).min(system_max).min(wanted);
    if reachable <= current {
        return current;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: Some(reachable), maximum }) {
        Ok(()) => reachable,
        Err(error) => {
            tracing::warn!(%error, "the limit of open files is not raised");
            current
        }
    }
}

/// Runs a call that needs a descriptor. If none is left, it raises the limit and calls again: a
/// store keeps a file open for each of its tables.
pub(super) fn with_descriptor<T>(call: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match call() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => {
            raise_open_files_limit(u64::MAX);
            call()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_of_the_system_counts_and_lowers_nothing() {
        let before = getrlimit(Resource::Nofile).current;
        assert_eq!(raise(u64::MAX, 20), 20);
        assert!(getrlimit(Resource::Nofile).current >= before);
    }
}
